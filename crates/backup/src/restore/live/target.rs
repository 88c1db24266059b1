//! The running target: its primaries, the links to them, and writing through redirections and failovers.

use super::batch::Write;
use super::evictions::Evictions;
use super::link::{ConnectionId, TargetLink};
use super::position::StreamEnd;
use super::versions::dialect_of;
use crate::restore::databases::Databases;
use crate::restore::error::live::LiveError;
use crate::restore::slots::Slots;
use base::slots::Slot;
use client::group::{Layout, Primary};
use client::listing::Address;
use client::reply::Redirection;
use client::topology::{Discovery, Node, Role, Standing, Topology};
use client::waiting::Pause;
use client::{Admission, Failure, Info, Refusal, waiting};
use options::values::RdbDialect;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The time between two looks at the target.
const POLL: Duration = Duration::from_millis(10);
/// The pause before a step is tried again.
const PAUSE: Pause = Pause::doubling(POLL, Duration::from_millis(500));
/// A shorter wait, as for a slot that moves, is not worth a message.
const QUIET_WAIT: Duration = Duration::from_millis(500);
/// How often a write follows a redirection before the cluster is asked for its layout again.
const REDIRECTIONS_MAX: usize = 5;
/// A server that is silent for so long may have been replaced. One that was only slow gets the batch again.
const REPLY_WAIT: Duration = Duration::from_secs(20);
/// The sections of `INFO` that follow each batch.
const AFTER_WRITES: &[&str] = &["replication", "stats"];

type Result<T> = std::result::Result<T, LiveError>;

pub struct Target {
    discovery: Discovery,
    /// The last topology that had a layout. A topology from the middle of a failover may lack nodes.
    topology: Topology,
    layout: Layout,
    /// The slots that the restore is confined to.
    slots: Option<Slots>,
    /// The databases that the restore is confined to.
    databases: Databases,
    /// The form of payloads that each primary of the layout reads.
    dialects: Vec<RdbDialect>,
    /// Something suggests that the layout has changed.
    is_stale: bool,
    links: BTreeMap<Address, TargetLink>,
    /// Closed links whose requests a server may still have in its buffers.
    abandoned: Vec<ConnectionId>,
    /// Where the stream of each primary ended after the last write that it has acknowledged.
    written: BTreeMap<Address, StreamEnd>,
    evictions: Evictions,
    /// How many additions have found that their key exists.
    existing_keys: u64,
    /// How long the target may take no writes.
    patience: Duration,
}

/// Runs `step` until it gives anything but a passing error. Its argument says whether it has failed before.
fn persist<T>(patience: Duration, mut step: impl FnMut(bool) -> Result<T>) -> Result<T> {
    let mut since = None;
    let mut is_told = false;

    waiting::poll(PAUSE, || {
        let why = match step(since.is_some()) {
            Err(LiveError::Passing(why)) => why,
            outcome => return outcome.map(Some),
        };

        let waited = since.get_or_insert_with(Instant::now).elapsed();
        if waited >= patience {
            return Err(LiveError::Lasting(why, patience.as_secs()));
        }

        if waited >= QUIET_WAIT && !is_told {
            is_told = true;
            eprintln!("Waiting: {why}");
        }
        Ok(None)
    })
}

fn layout_of(topology: &Topology, slots: Option<&Slots>) -> Result<(Layout, Vec<RdbDialect>)> {
    let layout = match slots {
        Some(slots) => Layout::of_slots(topology, slots.set()),
        None => Layout::of(topology),
    };
    let layout = layout.map_err(|unsettled| LiveError::Passing(unsettled.to_string()))?;
    let dialects = layout.primaries().iter().map(|primary| dialect_of(&primary.report)).collect();
    Ok((layout, dialects))
}

/// Refuses a replica that no sentinel, quorum or cluster ties to its primary: the operator may take it for a server of
/// its own.
fn check_first(topology: &Topology) -> Result<()> {
    let is_managed =
        topology.is_cluster() || topology.nodes.iter().any(|node| node.is_voter || node.role == Role::Sentinel);
    let first = topology.nodes.iter().find(|node| node.standing == Standing::First);
    match first.and_then(|node| node.link).filter(|_| !is_managed) {
        Some(link) => Err(LiveError::IsReplica(topology.nodes[link.primary].address.clone())),
        None => Ok(()),
    }
}

impl Target {
    pub fn open(discovery: Discovery, slots: Option<Slots>, patience: Duration) -> Result<Self> {
        let mut topology = discovery.discover().map_err(LiveError::Discovery)?;
        check_first(&topology)?;
        let (layout, dialects) = persist(patience, |has_failed| {
            if has_failed {
                topology = discovery.refresh(&topology);
            }
            layout_of(&topology, slots.as_ref())
        })?;
        // The default user may have rights that the operator has not meant the restore to have.
        if let Some(open) =
            layout.primaries().iter().find(|primary| primary.report.admission == Admission::OpenAfterRefusal)
        {
            return Err(LiveError::Refused(open.address.clone(), Failure::LoginRefused));
        }
        let (links, written, evictions) = (BTreeMap::new(), BTreeMap::new(), Evictions::default());
        let mut target = Self {
            discovery,
            topology,
            layout,
            slots,
            databases: Databases::All,
            dialects,
            is_stale: false,
            links,
            abandoned: Vec::new(),
            written,
            evictions,
            existing_keys: 0,
            patience,
        };
        target.note_evictions();
        Ok(target)
    }

    fn note_evictions(&mut self) {
        for node in self.topology.nodes.iter().filter(|node| node.is_server()) {
            let is_bystander = self.layout.find(&node.asked_at).is_some_and(|at| !self.is_concerned(at));
            if let Ok(report) = &node.report
                && !is_bystander
            {
                self.evictions.note(&node.asked_at, report.info.get("run_id"), &report.info);
            }
        }
    }

    /// Forgets the evictions so far, since they cannot have hit a restored key.
    pub fn forget_evictions(&mut self) {
        self.evictions.forget();
    }

    /// Fails if a primary has evicted keys since [`Target::forget_evictions`].
    pub fn check_evictions(&self) -> Result<()> {
        self.evictions.counted().map_or(Ok(()), |(primary, keys)| Err(LiveError::Evicted(primary, keys)))
    }

    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    pub fn slots(&self) -> Option<&Slots> {
        self.slots.as_ref()
    }

    /// The databases that the restore covers, and in which a primary may have keys.
    pub fn databases(&self, primary: &Primary) -> BTreeSet<usize> {
        let used = primary.report.info.numbered("db").map(|(db, _)| db as usize).chain([0]);
        used.filter(|db| self.databases.contains(*db)).collect()
    }

    /// From now on, no key of another database is looked at or deleted.
    pub fn confine(&mut self, databases: Databases) {
        self.databases = databases;
    }

    /// All servers and sentinels.
    pub fn nodes(&self) -> &[Node] {
        &self.topology.nodes
    }

    /// Whether the primary at this position of the layout has a slot that the restore covers.
    fn is_concerned(&self, primary: usize) -> bool {
        let Some(view) = &self.layout.primaries()[primary].report.cluster else { return true };
        let mut own = view.myself.slots.iter().chain(view.myself.importing.keys().copied());
        self.slots().is_none_or(|chosen| own.any(|slot| chosen.set().contains(slot)))
    }

    /// The primaries of the slots that the restore covers.
    pub fn primaries(&self) -> Vec<Primary> {
        let all = self.layout.primaries().iter().enumerate();
        all.filter(|(at, _)| self.is_concerned(*at)).map(|(_, primary)| primary.clone()).collect()
    }

    /// The form of payloads that the owner of a slot reads.
    pub fn dialect(&self, slot: Slot) -> RdbDialect {
        self.dialects[self.layout.owner(slot)]
    }

    /// How many servers the target has, replicas included.
    pub fn servers(&self) -> usize {
        self.topology.nodes.iter().filter(|node| node.is_server()).count()
    }

    /// The user that the restore logs in as.
    pub fn user(&self) -> &str {
        self.discovery.login.as_ref().and_then(|login| login.user.as_deref()).unwrap_or("default")
    }

    pub fn patience(&self) -> Duration {
        self.patience
    }

    /// The restore begins again, so it does not matter what has become of its writes.
    pub fn forget_writes(&mut self) {
        self.written.clear();
        self.is_stale = true;
    }

    /// Runs a step, and after a passing error finds the primaries and runs all of it again.
    pub fn retry<T>(&mut self, mut step: impl FnMut(&mut Self) -> Result<T>) -> Result<T> {
        persist(self.patience, |has_failed| {
            if has_failed || self.is_stale {
                self.refresh()?;
            }
            step(self)
        })
    }

    /// Like [`Target::retry`], but also repeats the step if slots have moved. A step that visits each primary would
    /// miss their keys.
    pub fn retry_unmoved<T>(&mut self, mut step: impl FnMut(&mut Self) -> Result<T>) -> Result<T> {
        self.is_stale = true;
        self.retry(|target| {
            let (before, moving) =
                (target.layout.clone(), || LiveError::Passing("slots of the target are moving".into()));
            if before.has_open_slots() {
                return Err(moving());
            }
            let outcome = step(target)?;
            target.refresh()?;
            if target.layout.is_same(&before) && !target.layout.has_open_slots() { Ok(outcome) } else { Err(moving()) }
        })
    }

    /// Asks all servers who the primaries are, and makes sure that those have all that was written.
    pub fn refresh(&mut self) -> Result<()> {
        let topology = self.discovery.refresh(&self.topology);
        (self.layout, self.dialects) = layout_of(&topology, self.slots())?;
        (self.topology, self.is_stale) = (topology, false);
        self.note_evictions();
        let is_current = |address: &Address, link: &TargetLink| {
            self.layout.find(address).is_some_and(|at| self.layout.primaries()[at].run_id() == link.run_id())
        };
        self.links.retain(|address, link| is_current(address, link));
        for (address, position) in std::mem::take(&mut self.written) {
            let within = |primary: &Primary| {
                Some((primary.address.clone(), position.within(primary.run_id(), &primary.report.info)?))
            };
            let (heir, position) =
                self.layout.primaries().iter().find_map(within).ok_or(LiveError::LostWrites(address))?;
            self.written.insert(heir, position);
        }
        Ok(())
    }

    /// Takes the link to a primary out, or opens one. [`Target::put_back`] must follow.
    fn take_link(&mut self, address: &Address) -> std::result::Result<TargetLink, Failure> {
        if let Some(link) = self.links.remove(address) {
            return Ok(link);
        }
        let mut link = self.open_link(address)?;
        // A server that has stalled would run the rest of the old batch among the commands of the new one.
        while let Some(at) = self.abandoned.iter().position(|old| old.run_id == link.run_id()) {
            let id = self.abandoned[at].client_id.clone()?.to_string();
            link.session.run("client|kill", &[b"ID", id.as_bytes()])?;
            self.abandoned.remove(at);
        }
        Ok(link)
    }

    /// A link to another process than the layout has would delete or scan the wrong server.
    fn open_link(&self, address: &Address) -> std::result::Result<TargetLink, Failure> {
        for primary in self.layout.primaries().iter().filter(|primary| primary.address == *address) {
            for way in primary.ways() {
                let link =
                    TargetLink::open(&self.discovery.endpoint(way, Standing::Member), REPLY_WAIT.min(self.patience))?;
                if link.run_id() == primary.run_id() {
                    return Ok(link);
                }
            }
        }
        Err(Failure::Unreachable(
            "another server answers than before. If the address leads to several, name one of them".into(),
        ))
    }

    fn put_back(&mut self, address: &Address, link: TargetLink) {
        if link.session.is_idle() {
            self.links.insert(address.clone(), link);
        } else {
            self.abandoned.push(link.identity);
        }
    }

    /// Closes the link to a primary. The restore must not have written yet, so that no abandoned request can change
    /// data.
    pub fn drop_link(&mut self, address: &Address) {
        self.links.remove(address);
        self.abandoned.clear();
    }

    /// Uses the link to a primary for requests that change no data.
    pub fn ask<T>(
        &mut self,
        address: &Address,
        work: impl FnOnce(&mut TargetLink) -> std::result::Result<T, Failure>,
    ) -> Result<T> {
        let mut link = self.take_link(address).map_err(|failure| LiveError::of(address, failure))?;
        let outcome = work(&mut link);
        self.put_back(address, link);
        outcome.map_err(|failure| LiveError::of(address, failure))
    }

    /// Runs a command without keys that changes the data of a primary.
    pub fn change(&mut self, address: &Address, command: &'static str, args: &[&[u8]]) -> Result<()> {
        self.change_with(address, |link| link.session.run(command, args).map(drop))
    }

    /// Uses the link to a primary for requests that change its data.
    pub fn change_with(
        &mut self,
        address: &Address,
        work: impl FnOnce(&mut TargetLink) -> std::result::Result<(), Failure>,
    ) -> Result<()> {
        let (run_id, info) = self.ask(address, |link| {
            work(link)?;
            Ok((link.run_id().to_owned(), link.session.info(AFTER_WRITES)?))
        })?;
        self.confirm(address, &run_id, &info)
    }

    /// Takes the `INFO` that has followed acknowledged writes.
    fn confirm(&mut self, address: &Address, run_id: &str, info: &Info) -> Result<()> {
        self.evictions.note(address, run_id, info);
        if !info.is_primary() {
            return Err(LiveError::Passing(format!("{address} has become a replica")));
        }
        if self.written.get(address).is_some_and(|earlier| earlier.within(run_id, info).is_none()) {
            // The refresh finds out whether another server has the earlier writes.
            return Err(LiveError::Passing(format!("{address} has another history than before")));
        }
        self.written.insert(address.clone(), StreamEnd::of(run_id, info));
        Ok(())
    }

    /// How many keys [`Write::addition`] has left as they were.
    pub fn existing_keys(&self) -> u64 {
        self.existing_keys
    }

    /// Makes these writes in one database. No two are for the same key.
    pub fn write(&mut self, db: usize, mut writes: Vec<Write>) -> Result<()> {
        self.retry(|target| target.try_write(db, &mut writes))
    }

    /// One try of [`Target::write`], for use inside [`Target::retry`]. `writes` keeps those that are still to be made.
    pub fn try_write(&mut self, db: usize, writes: &mut Vec<Write>) -> Result<()> {
        writes.iter_mut().for_each(|write| write.redirection = None);
        for _ in 0..=REDIRECTIONS_MAX {
            self.write_once(db, writes)?;
            if writes.is_empty() {
                return Ok(());
            }
        }
        Err(LiveError::Passing("the nodes redirect a key to each other".into()))
    }

    /// Gives each primary its share, all at once.
    fn write_once(&mut self, db: usize, writes: &mut Vec<Write>) -> Result<()> {
        let route = |write: &Write| match &write.redirection {
            Some(Redirection { to, .. }) => {
                self.layout.find(to).ok_or_else(|| LiveError::Passing(format!("{to} is no known primary")))
            }
            None => Ok(self.layout.owner(write.slot())),
        };
        let routes = writes.iter().map(route).collect::<Result<Vec<usize>>>()?;
        let mut shares: BTreeMap<usize, Vec<Write>> = BTreeMap::new();
        for (at, write) in routes.into_iter().zip(writes.drain(..)) {
            shares.entry(at).or_default().push(write);
        }
        let mut turns = Vec::new();
        for (at, share) in shares {
            let address = self.layout.primaries()[at].address.clone();
            turns.push(Turn { link: self.take_link(&address), address, share });
        }
        let outcomes = Turn::run_all(&mut turns, db);
        let mut worst = Ok(());
        for (turn, outcome) in turns.into_iter().zip(outcomes) {
            let judged = self.judge(db, turn, outcome, writes);
            if matches!(worst, Ok(()) | Err(LiveError::Passing(_))) && judged.is_err() {
                worst = judged;
            }
        }
        worst
    }

    /// Adds what a primary has not taken of its share to `left`.
    fn judge(&mut self, db: usize, turn: Turn, outcome: Outcome, left: &mut Vec<Write>) -> Result<()> {
        let Turn { address, link, share } = turn;
        let run_id = link.as_ref().map_or("", TargetLink::run_id).to_owned();
        link.into_iter().for_each(|link| self.put_back(&address, link));
        let confirmed = outcome
            .map_err(|failure| LiveError::of(&address, failure))
            .and_then(|(errors, info)| self.confirm(&address, &run_id, &info).map(|()| errors));
        let errors = match confirmed {
            Ok(errors) => errors,
            Err(error) => {
                left.extend(share);
                return Err(error);
            }
        };
        let mut outcome = Ok(());
        for (mut write, refusal) in share.into_iter().zip(errors).filter_map(|(write, error)| Some((write, error?))) {
            match refusal.redirection(&address.host) {
                Some(redirection) => {
                    self.is_stale |= !redirection.is_asking;
                    write.redirection = Some(redirection);
                }
                None if refusal.text.starts_with("BUSYKEY") => {
                    self.existing_keys += 1;
                    continue;
                }
                None if refusal.is_transient() => {
                    outcome = Err(LiveError::Passing(format!("{address}: {}", refusal.text)))
                }
                None => return Err(LiveError::KeyRefused(address, db, write.key().into(), refusal)),
            }
            left.push(write);
        }
        outcome
    }

    /// Waits until the replicas have all that was written, so that a failover cannot undo it. Returns how many still
    /// lack some of it.
    pub fn await_replicas(&mut self) -> Result<usize> {
        let deadline = Instant::now() + self.patience;
        self.retry(|target| {
            let mut lagging = 0;
            for (address, position) in target.written.clone() {
                lagging += target.ask(&address, |link| lagging_replicas(link, &position, deadline))?;
            }
            target.refresh().map(|()| lagging)
        })
    }
}

fn lagging_replicas(
    link: &mut TargetLink,
    position: &StreamEnd,
    deadline: Instant,
) -> std::result::Result<usize, Failure> {
    waiting::poll(POLL, || {
        let (done, all) = position.replicated(&link.session.info(&["replication"])?);
        if done == all || Instant::now() >= deadline {
            return Ok(Some(all - done));
        }

        // This only makes the replicas acknowledge at once, so the user need not have the right.
        _ = link.session.try_run("wait", &[all.to_string().as_bytes(), b"100"])?;
        Ok(None)
    })
}

/// The first error of each write, and the `INFO` after the last one.
type Outcome = std::result::Result<(Vec<Option<Refusal>>, Info), Failure>;

/// One primary's share of a batch.
struct Turn {
    address: Address,
    link: std::result::Result<TargetLink, Failure>,
    share: Vec<Write>,
}

impl Turn {
    fn run(&mut self, db: usize) -> Outcome {
        let link = self.link.as_mut().map_err(|failure| failure.clone())?;
        link.session.select(db)?;
        Ok((link.write(&self.share)?, link.session.info(AFTER_WRITES)?))
    }

    fn run_all(turns: &mut [Self], db: usize) -> Vec<Outcome> {
        if let [turn] = turns {
            return vec![turn.run(db)];
        }
        std::thread::scope(|scope| {
            let start = |turn| {
                std::thread::Builder::new().name("rk-restore".into()).spawn_scoped(scope, move || Self::run(turn, db))
            };
            let threads: Vec<_> = turns.iter_mut().map(start).collect();
            threads
                .into_iter()
                .map(|thread| thread?.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
                .collect()
        })
    }
}
