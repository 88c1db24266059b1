//! The member's work on the disk: the voter file, and the jobs and scrubs of the append-only file.

use super::{Driver, Exit, Input, Point, Snapshot, settings};
use crate::Time;
use crate::quorum::faults::Clocks;
use member::{Event, SaveState, quorum};
use node::Host;
use repl::ReplicaId;

/// A replaced file is synced, and then its directory.
const SYNCS_OF_A_STORE: u64 = 2;

impl Driver<'_> {
    /// How long so many syncs take beyond the usual time of a job.
    fn disk_delay_ms(&self, syncs: u64) -> u64 {
        let hang_ms = if syncs > 0 { self.machine.hangs_until.saturating_sub(self.wire.now) } else { 0 };
        hang_ms + syncs * self.machine.slow_sync_ms.unwrap_or(0)
    }

    /// The event loop waits for the disk, so what it sends in this round leaves later.
    fn stall_for(&mut self, ms: u64) {
        if ms > 0 {
            self.wire.sockets(self.s).into_iter().for_each(|socket| self.wire.delay(socket.peer(), ms));
            self.p.freeze(Point::BetweenRounds, Clocks::All, self.wire.now + ms);
        }
    }

    /// A server on a bad disk may be back with less than it has acknowledged. What the group has answered must survive all the same.
    pub(super) fn excuse_bad_disk(&mut self) {
        self.check.counts.doubts += u64::from(self.p.report().doubt.may_lack_end);
        if self.machine.has_bad_disk {
            self.check.forget_acknowledged(self.id());
        }
    }

    /// Reads the stream for a replica from the append-only files, and compares it with what was written to them.
    pub(super) fn read_from_files(&mut self, replica: ReplicaId, position: u64, len: usize) -> Option<Vec<u8>> {
        let mut feeder = self.p.node.member_mut().feeder();
        // Reading to the end of a stretch leaves nothing in the cache of the index.
        let mut read = |disk| {
            let mut bytes = Vec::new();
            feeder.read_aof(&disk, position, usize::MAX, &mut bytes).ok().map(|_| bytes)
        };
        let written = self.machine.aof.disk.without_flips().and_then(&mut read);
        let mut bytes = read(self.machine.aof.disk.clone())?;
        if written.is_some_and(|written| written != bytes) {
            self.check.fail(format!("server {} sends a damaged byte from its files", self.s));
            return None;
        }
        bytes.truncate(len);
        feeder.fed(replica, bytes.len());
        self.check.counts.reads_from_files += 1;
        Some(bytes)
    }

    fn scrub(&mut self, scrub: aof::Scrub) {
        let voter_file = self.machine.voter_file.as_ref();
        if voter_file.is_some_and(|text| quorum::StoredVoter::parse(text.as_bytes()).is_none()) {
            self.later(1, Input::Member(Event::Quorum(quorum::Event::DamagedVoterFile).into()));
        }
        let result = scrub.run(&self.machine.aof.disk, |_| {});
        if let Err(error) = &result {
            self.check.counts.scrubbed_damages += 1;
            if !self.machine.has_bad_disk && !self.machine.aof.disk.image().has_failed_sync() {
                self.check.fail(format!("server {} finds damage on a good disk: {error}", self.s));
            }
        }
        self.later(self.plan.sync_ms, Input::Member(Event::Scrubbed(result).into()));
    }

    /// Only a server with save points refuses writes after a failed snapshot, so it has some for that time.
    pub(super) fn end_save(&mut self, has_failed: bool) {
        let mut settings = settings(self.plan, self.machine);
        settings.has_save_points |= has_failed;
        self.handle(Event::Configure(Box::new(settings)));
        self.handle(Event::Saving(SaveState { is_running: false, last_failed: has_failed }));
    }

    /// Gives a store to the thread that runs them in order.
    pub(super) fn store_voter_file(&mut self, text: Option<String>) {
        let now = self.wire.now;
        let free_at = self.p.stores.back().map_or(now, |(ends_at, _)| now.max(*ends_at));
        let takes_ms = self.plan.store_ms + SYNCS_OF_A_STORE * self.machine.slow_sync_ms.unwrap_or(0);
        let ends_at = free_at.max(self.machine.hangs_until) + takes_ms;

        self.p.stores.push_back((ends_at, text));
        if ends_at == now {
            self.end_stores(now);
        } else {
            self.later(ends_at - now, Input::StoreDue);
        }
    }

    /// The event loop waits for all stores.
    pub(super) fn await_stores(&mut self) {
        if let Some(&(ends_at, _)) = self.p.stores.back() {
            self.stall_for(ends_at.saturating_sub(self.wire.now));
            self.end_stores(ends_at);
        }
    }

    /// Ends the stores that are due by this time.
    pub(super) fn end_stores(&mut self, until: Time) {
        while self.p.stores.front().is_some_and(|(ends_at, _)| *ends_at <= until) {
            let (_, text) = self.p.stores.pop_front().expect("it was just seen");
            self.end_store(text);
        }
    }

    fn end_store(&mut self, text: Option<String>) {
        let crash = self.p.crashes_at_store.take();
        let is_skipped = self.has_crashed() || crash.is_some() && self.wire.rng.below(2) == 0;
        self.tell(|| format!("stores {text:?}"));
        let is_stored = is_skipped || self.machine.store_voter_file(text, &mut self.wire.rng);
        if let Some((loss, down_ms)) = crash {
            self.p.exit = Some(Exit { loss, down_ms, disk: Some(self.machine.aof.disk.image()) });
        }
        self.handle(Event::Quorum(quorum::Event::Stored { is_stored }));
    }

    pub(super) fn work_on_aof(&mut self, action: aof::Action) {
        match action {
            aof::Action::Run(job) => {
                let (delay_ms, lane) = (self.disk_delay_ms(job.is_sync().into()), job.lane());
                self.machine.aof.queue(job);
                self.later(self.machine.slow_job_ms.unwrap_or(self.plan.sync_ms) + delay_ms, Input::JobDone(lane));
            }
            aof::Action::Snapshot { position, .. } => {
                let snapshot = self.snapshot();
                if position.is_some_and(|at| Some((at.id, at.offset)) != snapshot.position) {
                    self.check.fail(format!("server {} has moved on before the snapshot of its rewrite", self.s));
                }
                let snapshot = Snapshot { position: position.and(snapshot.position), ..snapshot };
                self.machine.aof.snapshot = Some(snapshot.base(self.check));
            }
            aof::Action::WriteBase { rewrite, file } => {
                self.machine.aof.base = Some((rewrite, file));
                self.later(self.plan.snapshot_ms, Input::BaseWritten);
            }
            aof::Action::CancelBase => (self.machine.aof.snapshot, self.machine.aof.base) = (None, None),
            aof::Action::Scrub(scrub) => self.scrub(scrub),
            aof::Action::Close(_) => {}
            aof::Action::Log(_, text) => self.tell(|| text),
        }
    }

    /// Half of the full syncs leave a file that can be the base. The others need a rewrite.
    pub(super) fn offer_base(&mut self, attempt: u64, snapshot: &Snapshot) {
        let Some((id, offset)) = snapshot.position else { return };
        if !self.p.member().aof().is_on() || (attempt + offset).is_multiple_of(2) {
            return;
        }

        let position = Some((aof::Position { id, offset }, 0));
        let Some(file) = self.machine.aof.receive(attempt, &snapshot.base(self.check), position) else { return };
        let record = snapshot.store.record.map(|record| self.check.records[record].text.clone());
        _ = self.change(|member, now| member.adopt_base(now, file, record.as_deref()));
    }

    pub(super) fn write_base(&mut self) {
        if let Some((rewrite, result)) = self.machine.aof.write_base() {
            self.handle(Event::BaseWritten(rewrite, result));
        }
    }

    /// Runs the job of the append-only file that is due in a lane, if any.
    pub(super) fn run_job(&mut self, lane: aof::Lane) -> bool {
        let syncs_before = self.machine.aof.disk.syncs();
        let Some((outcome, is_sync)) = self.machine.aof.run_job(lane) else { return false };
        let sync_ms = self.plan.sync_ms + self.machine.slow_sync_ms.unwrap_or(0);
        let event = Event::JobDone { outcome, sync_ns: is_sync.then_some(sync_ms * 1_000_000) };
        // Only a plain sync has waited for the disk before it ran.
        match self.disk_delay_ms(if is_sync { 0 } else { self.machine.aof.disk.syncs() - syncs_before }) {
            0 => self.handle(event),
            delay_ms => self.later(delay_ms, Input::Member(event.into())),
        }
        true
    }
}
