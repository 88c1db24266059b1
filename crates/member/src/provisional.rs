//! A *provisional replica*: a server whose file makes it a primary, and that follows its sentinels' choice instead.
//!
//! Nobody has told this server its role, so nobody else will correct it or write it down. It does both itself:
//!
//! | it finds | it does |
//! |---|---|
//! | a link to a server that is a primary | writes `replicaof` into its file, as a sentinel would have made it do |
//! | a *ring*: the servers that it follows lead back to itself | takes the role that its file gave it |
//! | that the sentinels name this server now | the same |
//!
//! Both of the last two arise when a tool such as Ansible puts the first day's files back. Redis would have started as a
//! primary then. While the sentinels still name another server, they first get time to end a ring by a failover if
//! they could choose better data.
//!
//! The server stops being provisional when somebody changes its role, or when it joins a commit quorum. A sentinel's
//! order in the first seconds after the start is an exception: see `Restart::note_order`.

use crate::api::{Action, HostPort};
use crate::context::Context;
use crate::discovery::Answer;
use crate::sentinels::KnownSentinels;
use base::restart_timers::Timer;
use repl::mutants::{Mutant, breaks};

/// The most servers in a ring, besides this one.
const HOPS_MAX: usize = 16;
/// The pause between two looks soon after a loss of the link, and at other times.
const SOON_MS: i64 = 200;
const LATER_MS: i64 = 1000;
/// For how long after a loss of the link the shorter pause applies.
const SOON_FOR_MS: i64 = 10_000;

/// What a server has said about its place in replication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Upstream {
    /// The address leads to the server that asks.
    Itself,
    /// The server is a primary.
    Primary,
    /// The server is a replica without a link.
    Unlinked {
        /// The server that it tries to follow.
        follows: HostPort,
        /// How far its data goes.
        offset: u64,
    },
    /// The server has a link, is loading or handing over, or has not answered.
    Other,
}

/// A look at the servers that this one follows, from the nearest on.
#[derive(Debug)]
struct Walk {
    /// The attempt of the link when the walk began.
    attempt: u64,
    hops: usize,
    /// The greatest offset among the servers so far.
    furthest: u64,
}

#[derive(Clone, Copy, Debug)]
struct Ring {
    first_seen_ms: i64,
    last_seen_ms: i64,
    /// Another server in the ring has more data than this one.
    is_behind: bool,
}

/// The answers of the sentinels so far, in one round of questions.
#[derive(Debug)]
struct Round {
    missing: usize,
    name_this: usize,
    name_other: usize,
}

/// What is known about the servers that this one follows.
#[derive(Debug, Default)]
struct Chain {
    walk: Option<Walk>,
    walked_ms: i64,
    ring: Option<Ring>,
}

impl Chain {
    fn begin_walk(&mut self, cx: &mut Context, primary: HostPort) {
        self.walk = Some(Walk { attempt: cx.node.attempt(), hops: 0, furthest: 0 });
        cx.push(Action::AskUpstream(primary));
    }

    /// Takes an answer. Returns whether it shows that this server is linked to a primary.
    fn hear(&mut self, now_ms: i64, cx: &mut Context, upstream: Upstream) -> bool {
        let Some(walk) = self.walk.take() else { return false };
        self.walked_ms = now_ms;

        match upstream {
            Upstream::Unlinked { follows, offset } if walk.hops < HOPS_MAX => {
                self.walk = Some(Walk { hops: walk.hops + 1, furthest: walk.furthest.max(offset), ..walk });
                cx.push(Action::AskUpstream(follows));
                false
            }
            Upstream::Itself => {
                let first_seen_ms = self.ring.map_or(now_ms, |ring| ring.first_seen_ms);
                let is_behind = walk.furthest > cx.node.offset();
                self.ring = Some(Ring { first_seen_ms, last_seen_ms: now_ms, is_behind });
                false
            }
            Upstream::Primary | Upstream::Unlinked { .. } | Upstream::Other => {
                self.ring = None;
                let is_same_link = cx.node.is_linked() && walk.attempt == cx.node.attempt();
                upstream == Upstream::Primary && walk.hops == 0 && is_same_link
            }
        }
    }
}

/// Whom the sentinels name.
#[derive(Debug)]
struct Recheck {
    /// The sentinels' name for the primary.
    name: String,
    /// The sentinels that were asked at the start.
    sentinels: Vec<HostPort>,
    /// They come from `sentinel-hint`, so no others are asked.
    is_hint: bool,
    round: Option<Round>,
    asked_ms: i64,
    /// When the first and the last round ended, of those in a row in which the sentinels have named this server.
    named_ms: Option<(i64, i64)>,
}

impl Recheck {
    fn begin_round(&mut self, cx: &mut Context, known: &KnownSentinels) {
        // A sentinel that has started from its first day's file may also have a new address.
        let mut sentinels = self.sentinels.clone();
        if !self.is_hint && known.name() == self.name {
            sentinels.extend(known.sentinels());
        }
        sentinels.sort();
        sentinels.dedup();

        self.round = Some(Round { missing: sentinels.len(), name_this: 0, name_other: 0 });
        cx.push(Action::RecheckSentinels { name: self.name.clone(), sentinels });
    }

    fn hear(&mut self, now_ms: i64, answer: &Answer) {
        let Some(round) = &mut self.round else { return };
        round.missing -= 1;
        match answer {
            Answer::Ours => round.name_this += 1,
            Answer::Other(_) => round.name_other += 1,
            Answer::Nobody(_) | Answer::Refused(_) | Answer::Silent | Answer::Unasked(_) => {}
        }
        if round.missing > 0 {
            return;
        }

        // A single sentinel that names another server may have a newer configuration, which the rest will adopt.
        let is_named = round.name_this > self.sentinels.len() / 2 && round.name_other == 0;
        let first_ms = self.named_ms.map_or(now_ms, |(first_ms, _)| first_ms);
        self.named_ms = is_named.then_some((first_ms, now_ms));
        self.asked_ms = now_ms;
        self.round = None;
    }
}

/// The state of a provisional replica.
#[derive(Debug)]
pub(crate) struct Provisional {
    chain: Chain,
    recheck: Recheck,
    /// When the server began to serve, once it has.
    serves_since_ms: Option<i64>,
    /// When the server had `replicaof` written into its file, once it has.
    recorded_ms: Option<i64>,
}

impl Provisional {
    /// The server follows the choice of these sentinels, which have this `name` for the primary.
    pub fn new(name: String, mut sentinels: Vec<HostPort>, is_hint: bool) -> Self {
        sentinels.sort();
        sentinels.dedup();
        let recheck = Recheck { name, sentinels, is_hint, round: None, asked_ms: 0, named_ms: None };
        Self { chain: Chain::default(), recheck, serves_since_ms: None, recorded_ms: None }
    }

    /// A sentinel has told the server whom to follow, `served_ms` after its start. The sentinel has the file rewritten,
    /// and its order stands unless the server finds a ring.
    pub fn demoted_early(now_ms: i64, served_ms: i64) -> Self {
        let asking_nobody = Self::new(String::new(), Vec::new(), true);
        Self { serves_since_ms: Some(now_ms - served_ms), recorded_ms: Some(now_ms), ..asking_nobody }
    }

    /// For how long the server has served since its start.
    pub fn served_ms(&self, now_ms: i64) -> Option<i64> {
        self.serves_since_ms.map(|since_ms| now_ms - since_ms)
    }

    /// Asks the questions that are due. Call it at each tick while the server serves.
    pub fn tick(&mut self, now_ms: i64, cx: &mut Context, known: &KnownSentinels) {
        let Some(link) = cx.node.link() else { return };
        let serves_since_ms = *self.serves_since_ms.get_or_insert(now_ms);
        let primary = link.primary().clone();
        let is_linked = link.is_up();
        let is_findable = known.has_named(&primary);
        let is_served = is_linked || link.receiving().is_some();

        let changed_ms = link.down_since_ms().unwrap_or(serves_since_ms);
        let pause_ms = if now_ms - changed_ms < SOON_FOR_MS { SOON_MS } else { LATER_MS };
        if is_served {
            self.chain.ring = None;
        }
        let wants_walk = !is_served || (is_linked && self.recorded_ms.is_none());
        if wants_walk && self.chain.walk.is_none() && now_ms >= self.chain.walked_ms + pause_ms {
            self.chain.begin_walk(cx, primary);
        }

        // A server that is served keeps its role once Redis's sentinels would have demoted it. It also keeps its role
        // if it can lead Rekindle's sentinels to its primary, which loses no write.
        let is_young = now_ms - serves_since_ms < Timer::FenceUnconfirmed.ms();
        let may_be_named = !is_served || (is_young && !is_findable);
        let pause_ms = if is_served { LATER_MS } else { pause_ms };
        if !may_be_named || self.recheck.sentinels.is_empty() {
            self.recheck.named_ms = None;
        } else if self.recheck.round.is_none() && now_ms >= self.recheck.asked_ms + pause_ms {
            self.recheck.begin_round(cx, known);
        }
    }

    /// Takes the answer to [`Action::AskUpstream`].
    pub fn hear_upstream(&mut self, now_ms: i64, cx: &mut Context, upstream: Upstream) {
        let follows_primary = self.chain.hear(now_ms, cx, upstream);
        if follows_primary && self.recorded_ms.is_none() && !breaks(Mutant::RoleIsNotRecorded) {
            self.recorded_ms = Some(now_ms);
            cx.notice("The server that the sentinels have named is a primary: recording that this one is its replica");
            cx.push(Action::Replication(repl::Action::SaveRole));
        }
    }

    /// Takes one answer to [`Action::RecheckSentinels`].
    pub fn hear_sentinel(&mut self, now_ms: i64, answer: &Answer) {
        self.recheck.hear(now_ms, answer);
    }

    /// Why the server is to become a primary now, if it is.
    pub fn reason_to_lead(&self) -> Option<&'static str> {
        if breaks(Mutant::ProvisionalForEver) {
            return None;
        }

        // Each finding must be seen to last, so that no passing state counts, such as that within a handover.
        let named_for_ms = self.recheck.named_ms.map(|(first_ms, last_ms)| last_ms - first_ms);
        if let Some(ring) = self.chain.ring {
            let is_old = self.recorded_ms.is_some_and(|at_ms| ring.first_seen_ms - at_ms > Timer::ForgetPeer.ms());
            let leaves_choice = named_for_ms.is_none() && (ring.is_behind || is_old);
            let wait_ms = if leaves_choice { Timer::RingAwaitsSentinels.ms() } else { SOON_MS };
            if ring.last_seen_ms - ring.first_seen_ms >= wait_ms {
                return Some("the server that it follows leads back to it, so the group has no primary");
            }
        }

        let is_named = named_for_ms.is_some_and(|ms| ms >= Timer::SentinelsSettle.ms());
        is_named.then_some("its sentinels name it as the primary now")
    }
}
