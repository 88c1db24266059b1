//! The archiver's decisions: what to ask a server for, when an object ends, when it is uploaded, and when a new base is due.
//!
//! The driver owns the links, the spool's files and the store. After each call it carries out [`Archiver::take_actions`], in order. The
//! bytes of a base do not pass through the archiver. The driver writes them into space that it reserves in the spool, so that a slow store
//! does not keep the server waiting. A base that does not fit into the spool is streamed directly to the store.

use crate::catalog::{Catalog, Route};
use crate::format::name::{Base, Name, Position, Scope};
use crate::format::object::BLOCK_BYTES;
use crate::format::store::Entry;
use crate::mutants::{Mutant, breaks, is_any_broken};
use crate::recording::clock::Now;
use crate::recording::cutter::{Cutter, Sample};
use crate::recording::recorder::Recorder;
use crate::recording::settings::{Settings, ShardId};
use crate::recording::spool::{Action, FileId, Lane, Spool};
use crate::recording::timeline::Timeline;
use crate::upkeep::note::Unknown;
use repl::ReplicationId;
use std::collections::{BTreeMap, VecDeque};

/// The least time between two cuts of a cluster.
const CUT_MS: i64 = 200;
/// The maximum number of samples per shard that wait for the stream to reach their offsets.
const SAMPLES_MAX: usize = 32;
/// The first delay after a failed full sync. The delay doubles, because each full sync makes a Redis server fork.
const SYNC_PAUSE_MIN_MS: i64 = 1000;
const SYNC_PAUSE_MAX_MS: i64 = 60_000;
/// A stream counts as having outgrown its base only beyond this size and the age below, so that a small data set is not copied all the
/// time.
const OUTGROWN_BYTES_MIN: u64 = 16 << 20;
const OUTGROWN_MS_MIN: i64 = 300_000;
/// The minimum interval between two bases that are taken because of an unknown command. A source may send such commands all the time.
const UNKNOWN_PAUSE_MS: i64 = 3_600_000;

/// What a shard without a link asks its server for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ask {
    /// Nothing for now.
    Wait,
    /// A partial resync after this position. The server may answer with a full sync.
    Resume(Position),
    /// A full sync, once the store has shown that it takes writes.
    Everything,
}

/// Why the driver must close a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Break {
    /// The spool is full. The link is reopened when there is room.
    SpoolFull,
    /// One command or transaction fills the spool. A new base is taken in place of that part of the stream.
    TooLarge,
    /// The bytes are not a valid command stream. A new base follows.
    Malformed,
}

/// Where a base has come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A full sync on the shard's link. The stream continues from this base.
    Link,
    /// A full sync on the shard's link, whose base is still in this draft in the spool.
    Spooled(FileId),
    /// A full sync on a separate connection, while the shard's link stays open.
    Renewal,
}

/// How old a shard's newest base is.
#[derive(Debug, Default)]
struct BaseAge {
    /// When the base was taken, on the steady clock.
    at_ms: i64,
    bytes: u64,
    /// The size of the segments that an earlier run has stored after the base.
    earlier_bytes: u64,
    /// The recorder's `volume` when the base was stored.
    volume: (u64, u64),
    /// The store can no longer restore the stream.
    is_lost: bool,
    /// Since when a new base is due, on the steady clock.
    due_ms: Option<i64>,
}

impl BaseAge {
    /// Whether a new base is due for the stream of `recorder`. `base_ms` is the maximum age of a base.
    fn is_due(&self, now: Now, recorder: &Recorder, base_ms: i64) -> bool {
        let ((bytes, writes), age_ms) = (recorder.volume(), now.steady_ms - self.at_ms);
        let stream_bytes = self.earlier_bytes + bytes.saturating_sub(self.volume.0);
        let is_outgrown = stream_bytes > self.bytes.max(OUTGROWN_BYTES_MIN) && age_ms >= OUTGROWN_MS_MIN;
        let is_old = age_ms >= base_ms && (writes > self.volume.1 || self.earlier_bytes > 0);
        self.is_lost || is_outgrown || is_old
    }
}

#[derive(Debug, Default)]
struct Shard {
    recorder: Option<Recorder>,
    /// Samples that the stream has not reached, oldest first.
    samples: VecDeque<Sample>,
    /// The end of what the store has confirmed.
    stored: Option<Position>,
    /// The spool's last file before the chain began. Up to that file, segments belong to an earlier chain.
    last_foreign_file: u64,
    /// The chain's first base, while it waits in the spool.
    spooled_base: Option<Base>,
    /// The time of the last sample that the stream has reached.
    reached_ms: i64,
    base: BaseAge,
    /// The first and the last unknown command after the newest base.
    unknown: Option<(Unknown, Unknown)>,
    /// When a new base last superseded an unknown command, on the steady clock.
    passed_unknown_ms: Option<i64>,
    sync_pause_ms: i64,
    /// The earliest time for the next full sync, on the steady clock.
    sync_at_ms: i64,
}

impl Shard {
    fn check_invariants(&self) {
        assert!(self.samples.len() <= SAMPLES_MAX, "the waiting samples are limited");
        let Some(recorder) = &self.recorder else {
            assert!(self.stored.is_none() && self.spooled_base.is_none(), "a shard without a chain has no position");
            return;
        };
        recorder.check_invariants();
        assert!(self.stored.is_some() != self.spooled_base.is_some(), "a chain's base is either stored or spooled");
        if let Some(stored) = self.stored.filter(|stored| stored.id == recorder.sealed().id) {
            assert!(stored.offset <= recorder.sealed().offset, "the store has only what was sealed");
        }
    }
}

/// The archiver of one source.
#[derive(Debug)]
pub struct Archiver {
    settings: Settings,
    /// The latest time so far, which may be a millisecond ahead of the clock.
    now_ms: i64,
    /// The last time at which the archive's time and the system clock disagreed. A sample taken up to then makes no moment restorable.
    skewed_ms: i64,
    shards: BTreeMap<ShardId, Shard>,
    cutter: Cutter,
    spool: Spool,
    /// The next seal and the next cut, on the steady clock.
    seal_at_ms: i64,
    cut_at_ms: i64,
    /// The cuts are due to be sealed, but wait for a segment that is in the middle of a long command.
    is_sealing_cuts: bool,
    unknown: Vec<Unknown>,
}

/// Converts a past time to the steady clock. An archive may contain times in the future, which count as now.
fn steady_time(now: Now, at_ms: i64) -> i64 {
    now.steady_ms - (now.ms - at_ms).max(0)
}

impl Archiver {
    /// Creates an archiver without shards. `left` lists the sealed files that an earlier run has left in the spool, in order.
    pub fn new(settings: Settings, now: Now, left: &[(FileId, Entry)]) -> Self {
        let mut spool = Spool::new(settings.spool_bytes);
        for (file, entry) in left {
            spool.push(*file, entry.name, entry.bytes, Lane::Recovered);
        }
        Self {
            settings,
            now_ms: now.ms,
            skewed_ms: i64::MIN,
            shards: BTreeMap::new(),
            cutter: Cutter::new(now.ms),
            spool,
            seal_at_ms: now.steady_ms + settings.segment_ms,
            cut_at_ms: now.steady_ms,
            is_sealing_cuts: false,
            unknown: Vec::new(),
        }
    }

    /// Checks the rules that hold between any two events. Debug builds call this in [`Self::take_actions`], which follows each event.
    ///
    /// # Panics
    /// With the rule that is broken.
    pub fn check_invariants(&self) {
        assert!(self.skewed_ms <= self.now_ms, "a skew is seen only in the past");
        let mut draft_bytes = self.cutter.draft_bytes();
        for shard in self.shards.values() {
            shard.check_invariants();
            draft_bytes += shard.recorder.as_ref().map_or(0, Recorder::draft_bytes);
        }
        self.spool.check_invariants(draft_bytes);
    }

    /// What is to be done to the spool's files.
    pub fn take_actions(&mut self) -> Vec<Action> {
        // Skip the check while a fault is planted: the simulator's checkers must find that fault.
        if cfg!(debug_assertions) && !is_any_broken() {
            self.check_invariants();
        }
        self.spool.take_actions()
    }

    fn set_time(&mut self, now: Now) -> i64 {
        self.now_ms = self.now_ms.max(now.ms);
        if !now.agrees_with_system {
            self.skewed_ms = self.now_ms;
        }
        self.now_ms
    }

    fn shard(&mut self, shard: ShardId) -> &mut Shard {
        self.shards.get_mut(&shard).expect("the shard was added")
    }

    fn recorder(&mut self, shard: ShardId) -> (&mut Recorder, &mut Spool) {
        let recorder = self.shards.get_mut(&shard).and_then(|shard| shard.recorder.as_mut());
        (recorder.expect("a link begins with a base or a known position"), &mut self.spool)
    }

    /// Adds a shard. If the archive has the shard's history, pass its `route`, and recording continues at the route's end.
    pub fn add_shard(&mut self, now: Now, shard: ShardId, route: Option<&Route>) {
        let (now_ms, mut state) = (self.set_time(now), Shard::default());
        if let Some(route) = route {
            state.recorder = Some(Recorder::new(shard, &self.settings, route.end(), Timeline::new(now_ms)));
            state.stored = Some(route.end());
            let earlier_bytes = route.bytes() - route.base_bytes;
            state.base = BaseAge {
                at_ms: steady_time(now, route.base.at_ms),
                bytes: route.base_bytes,
                earlier_bytes,
                ..BaseAge::default()
            };
        }
        assert!(self.shards.insert(shard, state).is_none(), "a shard is added once");
    }

    /// Whether the source is being archived as a cluster.
    pub fn scope(&self) -> Scope {
        self.settings.scope
    }

    /// A group has become a cluster, or a group again. Its chain continues without a new base.
    ///
    /// Returns false, and changes nothing, while there are several shards or a long command is arriving.
    pub fn change_scope(&mut self, now: Now, scope: Scope) -> bool {
        let mut recorders = self.shards.values().filter_map(|state| state.recorder.as_ref());
        if self.shards.len() > 1 || recorders.any(Recorder::has_long_half) {
            return false;
        }

        let now_ms = self.set_time(now);
        for state in self.shards.values_mut() {
            state.samples.clear();
            if let Some(recorder) = &mut state.recorder {
                recorder.change_scope(now_ms, scope, &mut self.spool);
            }
        }

        self.cutter.seal(now_ms, true, &mut self.spool);
        self.cutter = Cutter::new(now_ms);
        self.is_sealing_cuts = false;
        self.settings.scope = scope;
        true
    }

    /// The shard has left the cluster, and its link is closed.
    pub fn remove_shard(&mut self, now: Now, shard: ShardId) {
        self.end_chain(now, shard);
        self.shards.remove(&shard);
        self.cutter.remove(shard);
    }

    fn end_chain(&mut self, now: Now, shard: ShardId) {
        let now_ms = self.set_time(now);
        if let Some(mut recorder) = self.shard(shard).recorder.take() {
            recorder.rewind(now_ms, &mut self.spool);
            recorder.seal(now_ms, &mut self.spool);
        }
        let state = self.shard(shard);
        (state.stored, state.spooled_base) = (None, None);
    }

    /// What a shard without a link asks for now.
    pub fn ask(&self, now: Now, shard: ShardId) -> Ask {
        let state = &self.shards[&shard];
        match &state.recorder {
            Some(recorder) if self.spool.has_room() => Ask::Resume(recorder.position()),
            None if self.spool.has_room() && now.steady_ms >= state.sync_at_ms => Ask::Everything,
            Some(_) | None => Ask::Wait,
        }
    }

    /// The server has accepted a partial resync (`+CONTINUE`), with the replication ID `id` if it named one.
    pub fn handle_continue(&mut self, now: Now, shard: ShardId, id: Option<ReplicationId>) {
        let now_ms = self.set_time(now);
        if let Some(id) = id {
            let (recorder, spool) = self.recorder(shard);
            recorder.fork(now_ms, id, spool);
        }
        self.match_samples(shard);
    }

    /// The server begins a full sync on the shard's link. The old chain ends, and stays restorable.
    ///
    /// Returns the timestamp for the new base. That time is after the old chain's end, so that the base is the latest data even if no write
    /// follows.
    pub fn handle_full_sync(&mut self, now: Now, shard: ShardId) -> i64 {
        self.end_chain(now, shard);
        self.set_time(Now { ms: self.now_ms + 1, ..now })
    }

    /// Builds the name of the snapshot at `position` that a server announces at `at_ms`. `primary` is the primary's position just before or
    /// after the announcement.
    ///
    /// Redis lets a replica join a save that began earlier, and a replica may lag, so the snapshot may be older than its announcement.
    pub fn name_base(&self, at_ms: i64, position: Position, primary: Option<Position>) -> Base {
        let is_current = primary.is_some_and(|primary| primary.id == position.id && primary.offset <= position.offset);
        let is_timely = (is_current && at_ms > self.skewed_ms) || breaks(Mutant::OldSnapshotIsTimely);
        Base { at_ms, scope: self.settings.scope, position, is_timely }
    }

    /// Allocates the ID of a draft that the driver writes a base into.
    pub fn new_draft(&mut self) -> FileId {
        self.spool.new_file()
    }

    /// Reserves room in the spool for more bytes of a base. Returns whether they fit.
    pub fn reserve(&mut self, bytes: u64) -> bool {
        self.spool.reserve(bytes)
    }

    /// Gives reserved room back.
    pub fn release(&mut self, bytes: u64) {
        self.spool.release(bytes);
    }

    /// A base of this size is in the store, or in the spool if `origin` says so.
    pub fn handle_base(&mut self, now: Now, shard: ShardId, base: &Base, bytes: u64, origin: Origin) {
        let (now_ms, settings) = (self.set_time(now), self.settings);
        if let Origin::Spooled(draft) = origin {
            self.spool.adopt(draft, Name::Base(*base), bytes, Lane::Shard(shard));
        }
        let last_file = self.spool.last_file();
        let state = self.shard(shard);
        if origin != Origin::Renewal {
            state.last_foreign_file = last_file.0;
            assert!(state.recorder.is_none(), "the old chain has ended");
            let timeline =
                if base.is_timely { Timeline::from_snapshot(base.at_ms.min(now_ms)) } else { Timeline::new(now_ms) };
            state.recorder = Some(Recorder::new(shard, &settings, base.position, timeline));
            state.stored = (origin == Origin::Link).then_some(base.position);
            state.spooled_base = (origin != Origin::Link).then_some(*base);
        }
        let has_passed =
            |unknown: &Unknown| origin != Origin::Renewal || unknown.position.offset <= base.position.offset;
        let mut later = None;
        if let Some((_, last)) = state.unknown.take_if(|(first, _)| has_passed(first)) {
            later = Some(last).filter(|last| !has_passed(last));
            (state.unknown, state.passed_unknown_ms) = (later.zip(later), Some(now.steady_ms));
        }
        let volume = state.recorder.as_ref().map_or((0, 0), Recorder::volume);
        state.base = BaseAge { at_ms: steady_time(now, base.at_ms), bytes, volume, ..BaseAge::default() };
        (state.sync_pause_ms, state.sync_at_ms) = (0, now.steady_ms + SYNC_PAUSE_MIN_MS);
        self.unknown.extend(later);
        self.match_samples(shard);
    }

    /// A base has not reached the store.
    pub fn handle_base_failure(&mut self, now: Now, shard: ShardId) {
        let state = self.shard(shard);
        state.sync_pause_ms = (state.sync_pause_ms * 2).clamp(SYNC_PAUSE_MIN_MS, SYNC_PAUSE_MAX_MS);
        state.sync_at_ms = now.steady_ms + state.sync_pause_ms;
    }

    /// Whether the driver should fetch a new base now, over a separate connection.
    pub fn wants_base(&self, now: Now, shard: ShardId) -> bool {
        let Shard { base, stored, sync_at_ms, .. } = &self.shards[&shard];
        base.due_ms.is_some() && stored.is_some() && now.steady_ms >= *sync_at_ms && !self.spool.is_failing()
    }

    /// Takes bytes of a shard's stream, and returns whether the primary asks for an acknowledgement.
    ///
    /// # Errors
    /// The driver closes the link, and calls [`Self::handle_link_lost`].
    pub fn handle_bytes(&mut self, now: Now, shard: ShardId, bytes: &[u8]) -> Result<bool, Break> {
        let (now_ms, mut wants_ack) = (self.set_time(now), false);
        for chunk in bytes.chunks(BLOCK_BYTES) {
            let (recorder, spool) = self.recorder(shard);
            let outcome = if !spool.is_full() {
                recorder.feed(now_ms, chunk, spool).map_err(|_| Break::Malformed)
            } else if spool.has_room() && recorder.has_long_half() {
                Err(Break::TooLarge)
            } else {
                Err(Break::SpoolFull)
            };
            if matches!(outcome, Err(Break::Malformed | Break::TooLarge)) {
                self.end_chain(now, shard);
                self.handle_base_failure(now, shard);
            }
            wants_ack |= outcome?;
            let state = self.shard(shard);
            if let Some(position) = state.recorder.as_mut().and_then(Recorder::take_unknown) {
                let (last, first) = (Unknown { at_ms: now_ms, position }, state.unknown.map(|(first, _)| first));
                state.unknown = Some((first.unwrap_or(last), last));
                self.unknown.extend(first.is_none().then_some(last));
            }
        }
        self.match_samples(shard);
        Ok(wants_ack)
    }

    /// Takes the unknown commands that have not been reported yet: at most one after each base.
    pub fn take_unknown(&mut self) -> Vec<Unknown> {
        std::mem::take(&mut self.unknown)
    }

    /// The shard's link is closed.
    pub fn handle_link_lost(&mut self, now: Now, shard: ShardId) {
        let now_ms = self.set_time(now);
        if let Some(recorder) = self.shards.get_mut(&shard).and_then(|state| state.recorder.as_mut()) {
            recorder.rewind(now_ms, &mut self.spool);
        }
    }

    /// Takes a sample in which the shard's primary has reported its position.
    pub fn handle_sample(&mut self, now: Now, shard: ShardId, sample: Sample) {
        self.set_time(now);
        let samples = &mut self.shard(shard).samples;
        if samples.len() == SAMPLES_MAX {
            // Keep the oldest samples, so that a stream that is far behind still reaches some.
            samples.remove(SAMPLES_MAX / 2);
        }
        samples.retain(|older| older.position.id == sample.position.id);
        samples.push_back(sample);
        self.match_samples(shard);
    }

    /// Passes the samples that the stream has reached on to the recorder and the cutter.
    fn match_samples(&mut self, shard: ShardId) {
        let Some(Shard { recorder: Some(recorder), samples, reached_ms, .. }) = self.shards.get_mut(&shard) else {
            return;
        };
        while samples.front().is_some_and(|sample| recorder.has_reached(sample.position))
            && let Some(sample) = samples.pop_front()
        {
            *reached_ms = sample.asked_ms;
            if sample.asked_ms > self.skewed_ms {
                recorder.prove(self.now_ms, sample.asked_ms, &mut self.spool);
            }
            if let (Scope::Shard, Some(position)) = (self.settings.scope, recorder.equivalent(sample.position)) {
                self.cutter.add(shard, Sample { position, ..sample });
            }
        }
    }

    /// Makes the cuts and seals the objects that are due, and notes when a new base is due. Call this many times a second.
    pub fn handle_tick(&mut self, now: Now) {
        let now_ms = self.set_time(now);
        let is_due = now.steady_ms >= self.seal_at_ms;
        if is_due {
            self.seal_at_ms =
                (self.seal_at_ms + self.settings.segment_ms).max(now.steady_ms + self.settings.segment_ms / 2);
        }
        if !self.is_sealing_cuts && !self.cutter.has_turned(now_ms) && (is_due || now.steady_ms >= self.cut_at_ms) {
            self.cut_at_ms = now.steady_ms + CUT_MS;
            self.cutter.cut(now_ms, self.skewed_ms, &mut self.spool);
        }
        let seals = is_due || (!self.is_sealing_cuts && self.cutter.has_turned(now_ms));
        for Shard { recorder, base, unknown, passed_unknown_ms, .. } in self.shards.values_mut() {
            // After a command that a restore does not know, take a new base. Restoring a moment after that base replays no earlier command.
            let has_unknown =
                unknown.is_some() && passed_unknown_ms.is_none_or(|ms| now.steady_ms - ms >= UNKNOWN_PAUSE_MS);
            if recorder
                .as_ref()
                .is_some_and(|recorder| has_unknown || base.is_due(now, recorder, self.settings.base_ms))
            {
                base.due_ms.get_or_insert(now.steady_ms);
            }
        }
        let mut is_overdue = false;
        for recorder in self.shards.values_mut().filter_map(|state| state.recorder.as_mut()) {
            recorder.advance(now_ms, &mut self.spool);
            if seals {
                recorder.seal_writes(now_ms, &mut self.spool);
            }
            is_overdue |= recorder.is_overdue();
        }
        self.is_sealing_cuts |= seals;
        if self.is_sealing_cuts && !is_overdue {
            self.is_sealing_cuts = false;
            self.cutter.seal(now_ms, false, &mut self.spool);
        }
    }

    /// Whether every write from before this time has arrived. A slot that is moving needs two samples, so a cluster takes longer.
    pub fn has_all_before(&self, at_ms: i64) -> bool {
        let has_arrived = self.shards.values().all(|state| state.recorder.is_some() && state.reached_ms > at_ms);
        has_arrived && (self.settings.scope == Scope::Server || self.cutter.seen_ms() > Some(at_ms))
    }

    /// Seals all that has arrived. The driver has closed the links, and only uploads from now on.
    pub fn handle_stop(&mut self, now: Now) {
        let now_ms = self.set_time(now);
        if !self.cutter.has_turned(now_ms) {
            self.cutter.cut(now_ms, self.skewed_ms, &mut self.spool);
        }
        for shard in self.shards.keys().copied().collect::<Vec<_>>() {
            self.end_chain(now, shard);
        }
        self.cutter.seal(now_ms, true, &mut self.spool);
    }

    /// A file to upload now. Several uploads may run at once.
    pub fn next_upload(&mut self, now: Now) -> Option<(FileId, Name)> {
        self.spool.next_upload(now.steady_ms)
    }

    /// An upload has ended. One that failed is repeated after a pause.
    pub fn handle_upload(&mut self, now: Now, file: FileId, is_stored: bool) {
        let Some((Lane::Shard(shard), name)) = self.spool.end_upload(now.steady_ms, file, is_stored) else { return };
        let Some(state) = self.shards.get_mut(&shard) else { return };
        match (name, &mut state.stored) {
            (Name::Base(base), stored) if state.spooled_base == Some(base) => {
                (*stored, state.spooled_base) = (Some(base.position), None);
            }
            // After a full sync from a server that lags, the earlier chain may have a segment that begins at the new base.
            (Name::Segment(_), _) if file.0 <= state.last_foreign_file => {}
            (Name::Segment(segment), Some(stored))
                if segment.first() == *stored
                    || (segment.parent, segment.start) == (Some(stored.id), stored.offset) =>
            {
                *stored = segment.last();
            }
            (Name::Base(_) | Name::Segment(_) | Name::Cuts(_), _) => {}
        }
    }

    /// The offset that the shard's stream has reached, and the offset up to which all writes are in the store, if that is known.
    pub fn offsets(&self, shard: ShardId) -> Option<(u64, Option<u64>)> {
        let state = self.shards.get(&shard)?;
        let recorder = state.recorder.as_ref()?;
        let Some(stored) = state.stored else { return Some((recorder.position().offset, None)) };
        let is_complete = stored == recorder.sealed() || breaks(Mutant::SpooledIsStored);
        let is_known = !state.base.is_lost && !self.has_recovered_files();
        let offset = if is_complete { recorder.settled_offset() } else { stored.offset };
        Some((recorder.position().offset, is_known.then_some(offset)))
    }

    /// The age of the shard's newest base in the store, and for how long a new one has been due, in milliseconds.
    pub fn base_age(&self, now: Now, shard: ShardId) -> Option<(i64, i64)> {
        let base = &self.shards.get(&shard).filter(|state| state.stored.is_some())?.base;
        Some((now.steady_ms - base.at_ms, base.due_ms.map_or(0, |due_ms| now.steady_ms - due_ms)))
    }

    fn has_recovered_files(&self) -> bool {
        self.spool.names().next().is_some_and(|(lane, _)| lane == Lane::Recovered)
    }

    /// The positions that the store has confirmed. Take them before a listing, for [`Self::handle_listing`].
    pub fn stored(&self) -> Vec<(ShardId, Position)> {
        let shards = self.shards.iter().filter(|_| !self.has_recovered_files());
        shards.filter_map(|(shard, state)| Some((*shard, state.stored?))).collect()
    }

    /// Schedules a new base for each shard that the store can no longer restore, because objects are damaged or gone. Returns those shards.
    pub fn handle_listing(&mut self, stored: &[(ShardId, Position)], catalog: &Catalog) -> Vec<ShardId> {
        let mut lost = Vec::new();
        for (shard, position) in stored.iter().filter(|(_, position)| !catalog.reaches(*position, i64::MAX)) {
            // A base beyond the confirmed position repairs the chain as soon as the stream gets there.
            let is_repaired =
                catalog.bases().any(|base| base.position.id == position.id && base.position.offset > position.offset);
            if let Some(state) = self.shards.get_mut(shard).filter(|_| !is_repaired) {
                state.base.is_lost = true;
                lost.push(*shard);
            }
        }
        lost
    }

    /// The positions that future objects depend on, which retention must keep restorable.
    pub fn anchors(&self) -> Vec<Position> {
        let spooled = self.spool.names().filter_map(|(_, name)| match name {
            Name::Segment(segment) => {
                Some(Position { id: segment.parent.unwrap_or(segment.id), offset: segment.start })
            }
            Name::Base(_) | Name::Cuts(_) => None,
        });
        let stored = self.shards.values().filter_map(|state| state.stored);
        stored.chain(spooled).chain(self.cutter.positions()).collect()
    }

    /// How many objects wait in the spool, and the size of the spool.
    pub fn backlog(&self) -> (usize, u64) {
        (self.spool.names().count(), self.spool.bytes())
    }

    /// Whether a cluster's present moment is being recorded for all slots.
    pub fn has_timely_cuts(&self) -> bool {
        self.cutter.is_timely()
    }
}
