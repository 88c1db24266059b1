//! How a primary brings its entries to the other primaries of a cluster, and when the reply to a change is released.
//!
//! ```text
//!   a change ─► its entries ─► the digests differ ─► a pause ─┐
//!   a primary appears, returns, or has its turn ──────────────┴─► an empty record ─► the digests differ ─► all entries
//! ```
//! Entries are only pushed, so a primary that lacks some gets them when another primary checks it. At most one exchange with each primary
//! runs at a time, and the changes that are made meanwhile travel together in the next exchange.
//!
//! No reply waits for a failing primary. So a primary that has just started, stalled or been cut off may lack changes, until each reachable
//! primary has answered with a matching digest.
//!
//! A primary takes each of the two steps of [`Table::forgetting`] when all other shards have answered with its digest.

use crate::mutants::{Mutant, breaks, is_any_broken};
use crate::record::{Key, Record};
use crate::table::Table;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::{Discriminant, discriminant};
use std::ops::Bound;

/// One primary is checked in each such period, in turn.
const CHECK_PERIOD_MS: i64 = 2000;
/// Concurrent changes make digests differ for a moment. They get this long to arrive before all entries are sent.
const SETTLE_MS: i64 = 200;
/// The delay after a failed exchange doubles from the start of this range up to its end.
const RETRY_MS: std::ops::RangeInclusive<i64> = 100..=5000;
/// The most exchanges at a time. The server has a thread for each.
const EXCHANGES_MAX: usize = 16;
/// A transient failure is logged only after this many failures in a row.
const QUIET_FAILURES: u32 = 6;
/// Forgetting sends all entries to all primaries, so deletions are collected for this long first.
const COLLECT_MS: i64 = 2000;
/// Once the deletions reach this size, they are forgotten without waiting for `COLLECT_MS`, so that they cannot fill the table.
const COLLECTED_BYTES_MAX: usize = crate::TABLE_BYTES_MAX / 16;

/// Another primary, as the cluster's bus shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Primary<Id> {
    /// The primary's node ID.
    pub id: Id,
    /// The primary is flagged as failing, so no reply waits for it.
    pub is_failing: bool,
    /// The primary serves slots.
    pub has_slots: bool,
}

/// Why a primary has not merged a record, with a message for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// No answer has come.
    Silent(String),
    /// The peer accepts no writes now: it is loading, has no commit quorum, or has become a replica.
    Unready(String),
    /// The peer refuses until an operator acts, for example because the login fails or lacks permissions.
    Refused(String),
    /// The peer shares nothing: it is another product, or has sharing turned off.
    Unsupported(String),
}

/// Why a reply is released although a reachable primary may lack the change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shortfall<Id> {
    /// This primary has refused the change.
    Refused(Id, String),
    /// This primary has not confirmed the change in time. The text describes its last trouble, if it had any.
    Late(Id, Option<String>),
    /// This node has stopped spreading entries.
    Stopped,
}

/// What a [`Spreader`] is told. A `Waiter` is whatever its driver needs to send a reply.
#[derive(Debug)]
pub enum Event<Id, Waiter> {
    /// This node is a primary that shares, and these are the others.
    Primaries {
        /// This node's id.
        own: Id,
        /// All other primaries.
        others: Vec<Primary<Id>>,
    },
    /// This node is no longer a primary that shares.
    Stopped,
    /// This node has stalled for so long that the others may have flagged it as failing.
    Stalled,
    /// A client has changed entries, and the table has them.
    Changed {
        /// The keys of the changed entries.
        keys: Vec<Key>,
        /// The handle for the reply, which is returned in exactly one [`Action::Release`].
        waiter: Waiter,
        /// The longest time for which the reply is held.
        patience_ms: i64,
    },
    /// An exchange has ended. Each [`Action::Send`] must lead to one of these.
    Answered {
        /// The primary.
        from: Id,
        /// The number of the exchange.
        exchange: u64,
        /// The primary's cluster digest after the merge, or why it has not merged the record.
        answer: Result<u64, Trouble>,
    },
    /// Time has passed.
    Tick,
}

/// What the driver of a [`Spreader`] has to do.
#[derive(Debug, PartialEq, Eq)]
pub enum Action<Id, Waiter> {
    /// Have a primary merge a record.
    Send {
        /// The primary.
        to: Id,
        /// The number for [`Event::Answered`].
        exchange: u64,
        /// The entries, which the driver passes through [`Table::sealed`]. An empty record only asks for the digest.
        record: Record,
    },
    /// Answer the client of a change.
    Release(Waiter, Result<(), Shortfall<Id>>),
    /// Every shard has confirmed the table's deletions: apply [`Table::forgetting`], before any other change.
    Forget {
        /// Whether the cluster has another shard.
        has_other_shards: bool,
    },
    /// Log that a primary has a new kind of trouble, or has recovered (`None`).
    Report(Id, Option<Trouble>),
}

/// How many of the other primaries are not known to have this node's entries, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Primaries that are failing, silent or not ready, or whose last digest differed.
    pub behind: usize,
    /// See [`Trouble::Refused`].
    pub refusing: usize,
    /// See [`Trouble::Unsupported`].
    pub skipped: usize,
}

/// What a record holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Content {
    Changes,
    Nothing,
    Everything,
}

#[derive(Clone, Copy, Debug)]
struct Exchange {
    number: u64,
    content: Content,
    /// The number of the last change that the record covers.
    through: u64,
}

#[derive(Debug)]
struct Peer {
    is_failing: bool,
    has_slots: bool,
    /// The peer has confirmed the changes up to this number.
    confirmed: u64,
    /// The number of the last change that the peer has answered for. `trouble` applies to the changes up to this number.
    answered: u64,
    trouble: Option<Trouble>,
    differs: bool,
    /// The digest in the peer's last answer.
    digest: Option<u64>,
    /// The peer has no change that this node missed while it was away, or will never send one.
    is_caught_up: bool,
    /// What to send to the peer when no change waits for it, and the earliest time to send it.
    repair: Option<(Content, i64)>,
    exchange: Option<Exchange>,
    failures: u32,
    retry_ms: i64,
    /// The kind of trouble that the log has last named.
    reported: Option<Discriminant<Trouble>>,
}

impl Peer {
    /// A peer whose entries are unknown: it may have restarted without them.
    fn new<Id>(now_ms: i64, primary: &Primary<Id>, reported: Option<Discriminant<Trouble>>) -> Self {
        Self {
            is_failing: primary.is_failing,
            has_slots: primary.has_slots,
            confirmed: 0,
            answered: 0,
            trouble: None,
            differs: false,
            digest: None,
            is_caught_up: false,
            repair: Some((Content::Nothing, now_ms)),
            exchange: None,
            failures: 0,
            retry_ms: now_ms,
            reported,
        }
    }

    /// Whether the peer's last failure is of a kind that waiting would not fix.
    fn has_final_trouble(&self) -> bool {
        match self.trouble {
            Some(Trouble::Refused(_) | Trouble::Unsupported(_)) => true,
            // A new node stays unready until it has its replicas, and it serves nobody meanwhile.
            Some(Trouble::Unready(_)) => !self.has_slots,
            Some(Trouble::Silent(_)) | None => false,
        }
    }

    /// Whether the reply to a change has to wait for this peer.
    fn holds_back(&self, change: u64) -> bool {
        !self.is_failing && self.confirmed < change && !(self.has_final_trouble() && self.answered >= change)
    }

    /// Whether to send to this peer. A failing primary with slots is tried too: after a restart it serves its slots for a while before its
    /// flag is cleared, and must not keep a deleted user during that time.
    fn is_worth_trying(&self) -> bool {
        !self.is_failing || self.has_slots
    }

    /// Whether deletions are kept until this peer has confirmed them. A failing primary without slots is exempt, because its shard has
    /// replaced it.
    fn must_confirm(&self) -> bool {
        self.is_worth_trying() && !matches!(self.trouble, Some(Trouble::Unsupported(_)))
    }

    fn merged(&mut self, now_ms: i64, exchange: Exchange, differs: bool) {
        self.confirmed = self.confirmed.max(exchange.through);
        (self.trouble, self.failures, self.differs) = (None, 0, differs);
        self.repair = match exchange.content {
            _ if !differs => None,
            // A repair that is due is not put off by further changes.
            Content::Changes => self.repair.or(Some((Content::Nothing, now_ms + SETTLE_MS))),
            Content::Nothing => Some((Content::Everything, now_ms)),
            // The peer has entries that this node lacks, and will send them when it checks this node.
            Content::Everything => None,
        };
    }

    /// Records a failed exchange. Returns whether the trouble should be logged.
    fn failed(&mut self, now_ms: i64, exchange: Exchange, trouble: &Trouble) -> bool {
        self.answered = self.answered.max(exchange.through);
        self.retry_ms = now_ms + (RETRY_MS.start() << self.failures.min(10)).min(*RETRY_MS.end());
        self.failures = self.failures.saturating_add(1);
        self.trouble = Some(trouble.clone());
        let (is_retried, is_lasting) = match trouble {
            Trouble::Silent(_) | Trouble::Unready(_) => (true, self.failures >= QUIET_FAILURES && !self.is_failing),
            Trouble::Refused(_) => (true, true),
            Trouble::Unsupported(_) => (false, true),
        };
        self.repair = is_retried.then_some((Content::Nothing, now_ms));
        is_lasting && self.reported.replace(discriminant(trouble)) != Some(discriminant(trouble))
    }
}

/// A change that some primary may still lack.
#[derive(Debug)]
struct Change<Waiter> {
    number: u64,
    keys: Vec<Key>,
    waiter: Waiter,
    deadline_ms: i64,
}

/// One node's part in bringing all shards to the same entries.
#[derive(Debug)]
pub struct Spreader<Id, Waiter> {
    peers: BTreeMap<Id, Peer>,
    /// The changes whose replies are held, oldest first.
    changes: VecDeque<Change<Waiter>>,
    last_change: u64,
    last_exchange: u64,
    /// The primary that the periodic check visited last. `None` while this node spreads nothing.
    turn: Option<Id>,
    next_turn_ms: i64,
    /// See [`Spreader::is_current`].
    is_current: bool,
    /// When the deletions that the table has now may be forgotten.
    forget_ms: Option<i64>,
}

impl<Id, Waiter> Default for Spreader<Id, Waiter> {
    fn default() -> Self {
        Self {
            peers: BTreeMap::new(),
            changes: VecDeque::new(),
            last_change: 0,
            last_exchange: 0,
            turn: None,
            next_turn_ms: 0,
            is_current: false,
            forget_ms: None,
        }
    }
}

impl<Id: Copy + Ord, Waiter> Spreader<Id, Waiter> {
    /// Handles an event. `now_ms` comes from a monotonic clock, and `table` is this node's table.
    pub fn handle(&mut self, now_ms: i64, table: &Table, event: Event<Id, Waiter>) -> Vec<Action<Id, Waiter>> {
        let mut actions = Vec::new();
        match event {
            Event::Primaries { own, others } => self.set_primaries(now_ms, own, &others),
            Event::Stopped => (self.peers, self.turn, self.is_current) = (BTreeMap::new(), None, false),
            Event::Stalled => {
                self.is_current = false;
                for (id, peer) in &mut self.peers {
                    let primary = Primary { id, is_failing: peer.is_failing, has_slots: peer.has_slots };
                    *peer = Peer::new(now_ms, &primary, peer.reported);
                }
            }
            Event::Changed { keys, waiter, patience_ms } => {
                self.last_change += 1;
                let deadline_ms = now_ms.saturating_add(patience_ms);
                self.changes.push_back(Change { number: self.last_change, keys, waiter, deadline_ms });
                for peer in self.peers.values_mut() {
                    if peer.is_failing {
                        peer.repair.get_or_insert((Content::Nothing, now_ms));
                    } else {
                        peer.retry_ms = now_ms;
                    }
                }
            }
            Event::Answered { from, exchange, answer } => {
                actions.extend(self.take_answer(now_ms, table, from, exchange, answer));
            }
            Event::Tick => self.take_turn(now_ms),
        }
        self.review(now_ms, table);
        self.release(now_ms, &mut actions);
        self.send(now_ms, table, &mut actions);
        actions.extend(self.forget(now_ms, table));
        // Skip the check while a fault is planted: the simulator's checkers must find that fault.
        if cfg!(debug_assertions) && !is_any_broken() {
            self.check_invariants();
        }
        actions
    }

    /// Checks the rules that hold between any two events. Debug builds call this after their events.
    ///
    /// # Panics
    /// With the rule that is broken.
    pub fn check_invariants(&self) {
        if self.turn.is_none() {
            let is_idle = self.peers.is_empty() && self.changes.is_empty() && self.forget_ms.is_none();
            assert!(is_idle && !self.is_current, "a node that spreads nothing holds no reply and knows no peer");
        }
        let numbers = self.changes.iter().rev().map(|change| change.number);
        assert!(numbers.eq((1..=self.last_change).rev().take(self.changes.len())), "replies are released in order");
        if let Some(oldest) = self.changes.front() {
            let has_cause = self.peers.values().any(|peer| peer.holds_back(oldest.number));
            assert!(has_cause, "a reply is held only for a peer that lacks the change");
        }
        let mut running = BTreeSet::new();
        for peer in self.peers.values() {
            assert!(peer.confirmed.max(peer.answered) <= self.last_change, "a peer answers only for existing changes");
            assert_eq!(peer.trouble.is_some(), peer.failures > 0, "a peer has trouble until an exchange succeeds");
            if let Some(Exchange { number, through, .. }) = peer.exchange {
                assert!(number <= self.last_exchange && running.insert(number), "each exchange has its own number");
                assert!(through <= self.last_change, "an exchange covers only existing changes");
            }
        }
        assert!(running.len() <= EXCHANGES_MAX, "the running exchanges are limited");
    }

    fn forget(&mut self, now_ms: i64, table: &Table) -> Option<Action<Id, Waiter>> {
        if self.turn.is_none() || table.forgettable_bytes() == 0 {
            self.forget_ms = None;
            return None;
        }
        let due_ms = *self.forget_ms.get_or_insert(now_ms + COLLECT_MS);
        let has_confirmed = |peer: &Peer| peer.digest == Some(table.cluster_digest());
        if (now_ms < due_ms && table.forgettable_bytes() < COLLECTED_BYTES_MAX)
            || !(self.peers.values().filter(|peer| peer.must_confirm()).all(has_confirmed)
                || breaks(Mutant::ForgetsUnconfirmed))
        {
            return None;
        }
        self.forget_ms = None;
        for peer in self.peers.values_mut() {
            peer.digest = None;
            peer.repair.get_or_insert((Content::Nothing, now_ms));
        }
        Some(Action::Forget { has_other_shards: !self.peers.is_empty() })
    }

    /// Whether this node has each change that the other shards have acknowledged. An edit of an older entry would undo such a change.
    pub fn is_current(&self) -> bool {
        self.is_current
    }

    fn review(&mut self, now_ms: i64, table: &Table) {
        let owners = || self.peers.values().filter(|peer| peer.has_slots);
        if 2 * owners().filter(|peer| peer.is_failing).count() > owners().count() {
            self.is_current = false;
            for peer in self.peers.values_mut().filter(|peer| !peer.is_failing) {
                (peer.digest, peer.is_caught_up) = (None, false);
            }
        } else if !self.is_current && self.turn.is_some() {
            for peer in self.peers.values_mut().filter(|peer| !peer.is_failing) {
                peer.is_caught_up |= peer.digest == Some(table.cluster_digest()) || peer.has_final_trouble();
                if !peer.is_caught_up && peer.digest.is_none() && peer.exchange.is_none() {
                    peer.repair.get_or_insert((Content::Nothing, now_ms));
                }
            }
            self.is_current = self.peers.values().all(|peer| peer.is_failing || peer.is_caught_up);
        }
    }

    /// Counts the other primaries that are not known to have this node's entries.
    pub fn standing(&self) -> Standing {
        let mut standing = Standing::default();
        for peer in self.peers.values() {
            match peer.trouble {
                Some(Trouble::Refused(_)) => standing.refusing += 1,
                Some(Trouble::Unsupported(_)) => standing.skipped += 1,
                Some(Trouble::Silent(_) | Trouble::Unready(_)) => standing.behind += 1,
                None => standing.behind += usize::from(peer.differs || peer.is_failing),
            }
        }
        standing
    }

    fn set_primaries(&mut self, now_ms: i64, own: Id, others: &[Primary<Id>]) {
        // Each node begins its periodic checks at the ID after its own, so that they do not all check the same primary at once.
        self.turn.get_or_insert(own);
        let mut old = std::mem::take(&mut self.peers);
        for primary in others {
            let peer = match old.remove(&primary.id) {
                Some(peer) if (peer.is_failing, peer.has_slots) == (primary.is_failing, primary.has_slots) => peer,
                other => Peer::new(now_ms, primary, other.and_then(|peer| peer.reported)),
            };
            self.peers.insert(primary.id, peer);
        }
    }

    fn take_answer(
        &mut self,
        now_ms: i64,
        table: &Table,
        from: Id,
        number: u64,
        answer: Result<u64, Trouble>,
    ) -> Option<Action<Id, Waiter>> {
        let peer = self.peers.get_mut(&from)?;
        let exchange = peer.exchange.take_if(|exchange| exchange.number == number)?;
        match answer {
            Ok(digest) => {
                peer.digest = Some(digest);
                peer.merged(now_ms, exchange, digest != table.cluster_digest());
                peer.reported.take().map(|_| Action::Report(from, None))
            }
            Err(trouble) => peer.failed(now_ms, exchange, &trouble).then_some(Action::Report(from, Some(trouble))),
        }
    }

    /// Schedules the periodic check of the next primary. A quick restart from an old file loses entries without any sign on the bus.
    fn take_turn(&mut self, now_ms: i64) {
        let Some(last) = self.turn.filter(|_| now_ms >= self.next_turn_ms) else { return };
        self.next_turn_ms = now_ms + CHECK_PERIOD_MS;
        let mut ring = self.peers.range((Bound::Excluded(last), Bound::Unbounded)).chain(self.peers.range(..=last));
        let Some((&id, _)) = ring.find(|(_, peer)| peer.is_worth_trying()) else { return };
        self.turn = Some(id);
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.repair.get_or_insert((Content::Nothing, now_ms));
        }
    }

    fn release(&mut self, now_ms: i64, actions: &mut Vec<Action<Id, Waiter>>) {
        while let Some(outcome) = self.changes.front().and_then(|change| self.outcome_of(now_ms, change)) {
            actions.extend(self.changes.pop_front().map(|change| Action::Release(change.waiter, outcome)));
        }
    }

    /// `None` while the reply has to wait.
    fn outcome_of(&self, now_ms: i64, change: &Change<Waiter>) -> Option<Result<(), Shortfall<Id>>> {
        if self.turn.is_none() {
            return Some(Err(Shortfall::Stopped));
        }
        if let Some((id, peer)) = self.peers.iter().find(|(_, peer)| peer.holds_back(change.number)) {
            let late = || Err(Shortfall::Late(*id, peer.trouble.as_ref().map(|trouble| trouble.text().into())));
            return (now_ms >= change.deadline_ms).then(late);
        }
        for (id, peer) in self.peers.iter().filter(|(_, peer)| !peer.is_failing && peer.confirmed < change.number) {
            if let Some(Trouble::Refused(why)) = &peer.trouble {
                return Some(Err(Shortfall::Refused(*id, why.clone())));
            }
        }
        Some(Ok(()))
    }

    /// Starts the exchanges that are due. Exchanges for which a reply waits come first.
    fn send(&mut self, now_ms: i64, table: &Table, actions: &mut Vec<Action<Id, Waiter>>) {
        let (newest, mut running) = (self.changes.back().map(|change| change.number), 0);
        let (mut awaited, mut repairs) = (Vec::new(), Vec::new());
        for (id, peer) in &self.peers {
            let has_cause = table.cluster_digest() != 0 || !(self.is_current || peer.is_failing);
            let repair = peer.repair.filter(|(_, from_ms)| now_ms >= *from_ms && has_cause);
            if peer.exchange.is_some() {
                running += 1;
            } else if !peer.is_worth_trying() || now_ms < peer.retry_ms {
                continue;
            } else if newest.is_some_and(|newest| peer.holds_back(newest)) {
                awaited.push((peer.failures, *id, Content::Changes));
            } else if let Some((content, _)) = repair {
                repairs.push((peer.failures, *id, content));
            }
        }
        // Sort by failures, so that primaries that keep failing cannot occupy all concurrent exchanges.
        awaited.sort_by_key(|(failures, ..)| *failures);
        repairs.sort_by_key(|(failures, ..)| *failures);
        for (_, to, content) in awaited.into_iter().chain(repairs).take(EXCHANGES_MAX - running) {
            let Some(peer) = self.peers.get_mut(&to) else { continue };
            let (record, through) = match content {
                Content::Changes => (entries_after(&self.changes, peer.confirmed, table), self.last_change),
                Content::Nothing => (Record::default(), 0),
                Content::Everything => (table.for_cluster(), self.last_change),
            };
            self.last_exchange += 1;
            peer.exchange = Some(Exchange { number: self.last_exchange, content, through });
            actions.push(Action::Send { to, exchange: self.last_exchange, record });
        }
    }
}

/// The current entries for the changes numbered above `confirmed`. If an entry has changed again since, only its newer value is sent.
fn entries_after<Waiter>(changes: &VecDeque<Change<Waiter>>, confirmed: u64, table: &Table) -> Record {
    let mut keys = BTreeSet::new();
    for change in changes.iter().rev().take_while(|change| change.number > confirmed) {
        for key in &change.keys {
            keys.insert(key);
            if key.is_user() {
                keys.extend(table.losses(&key.name).map(|note| &note.key));
            }
        }
    }
    Record { is_whole: false, entries: keys.into_iter().filter_map(|key| table.get(key).cloned()).collect() }
}

impl Trouble {
    /// The message for the operator.
    pub fn text(&self) -> &str {
        match self {
            Self::Silent(text) | Self::Unready(text) | Self::Refused(text) | Self::Unsupported(text) => text,
        }
    }
}
