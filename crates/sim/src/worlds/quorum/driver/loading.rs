//! The loads that may cut the append-only file: that of a start, and that of a rollback.

use super::{Driver, Exit, Input};
use crate::quorum::faults::Moment;
use crate::quorum::recoveries::ReplicaFacts;
use crate::quorum::store::Store;
use crate::quorum::wire::Socket;
use crate::replication::erasure::Replaced;
use aof::{AofError, Claim, Forks, Rollback};
use member::{Event, Loaded, ReloadError};
use node::Host;

impl Driver<'_> {
    /// The load of the start has had its time. The files were read at once, so they are read again if forks have come.
    pub(super) fn end_load(&mut self, mut files: Box<Loaded>) {
        let forks = std::mem::take(&mut self.p.forks);
        let passed = files.position.and_then(|(id, end)| {
            let fork = forks.iter().find(|fork| fork.id == id && fork.offset < end)?;
            Some((fork.offset, end))
        });

        if let Some((offset, end)) = passed
            && files.is_replayed
        {
            let old = self.p.loaded;
            self.judge_rollback(&old, end, offset);

            let Ok((store, cut)) = self.cut_and_load(&old, self.machine.recall(self.s).claim(), Forks::OfGroup(forks))
            else {
                // A server exits if its disk fails at the start, and its supervisor tries again.
                self.p.exit.get_or_insert(Exit { loss: crate::quorum::Loss::Process, down_ms: 100, disk: None });
                return;
            };
            self.check.counts.rollbacks_at_start += u64::from(cut.position != files.position);
            self.p.loaded = store;
            *files = cut;
        }
        self.handle(Event::Loaded(files));
    }

    /// Notes whether the files that were just installed have left the server without its ancestry.
    pub(super) fn excuse_lost_ancestry(&mut self) {
        let member = self.p.member();
        let has_group_data = self.check.group_of(&self.p.store).is_some();
        self.check.recoveries.has_lost_ancestry |=
            has_group_data && !member.is_voter() && member.quorum_ancestry_text().is_none();
    }

    pub(super) fn begin_reload(&mut self, fork: aof::Position, claim: Claim) {
        let old = self.p.store;
        self.judge_rollback(&old, self.p.member().offset(), fork.offset);

        self.p.loaded = old;
        self.replace_data(Store::EMPTY);
        self.reach(Moment::FullSync);
        self.later(self.plan.snapshot_ms, Input::Reload(fork, claim));
    }

    pub(super) fn reload(&mut self, fork: aof::Position, claim: Claim) {
        let old = self.p.loaded;
        let (store, files) = match self.cut_and_load(&old, Some(claim), Forks::Own(fork)) {
            Ok((store, files)) => (store, Ok(Box::new(files))),
            Err(error) => (Store::EMPTY, Err(ReloadError::Files(error))),
        };

        if self.change(|member, now| member.reloaded(now, files)) {
            self.check.counts.rollbacks += u64::from(self.p.member().offset() == fork.offset);
            self.replace_data(store);
        }
    }

    fn judge_rollback(&mut self, old: &Store, end: u64, offset: u64) {
        let old = self.check.without_failed_closing(old);
        let epoch = self.check.judge_rollback(self.s, &old, end, offset);
        self.check.roll_back(self.s, &old, (epoch, offset));
    }

    /// A crash that waits for the server's next store strikes after any step of the cut.
    fn cut_and_load(&mut self, old: &Store, claim: Option<Claim>, forks: Forks) -> Result<(Store, Loaded), AofError> {
        let crash = self.p.crashes_at_store.take();
        if crash.is_some() {
            self.machine.aof.disk.take_images();
        }

        let result = self.machine.replay(claim, forks, self.plan, self.check);
        if let Some((loss, down_ms)) = crash {
            let mut images = self.machine.aof.disk.take_images();
            images.push(self.machine.aof.disk.image());
            let image = images.swap_remove(self.wire.rng.below(images.len() as u64) as usize);
            self.p.exit.get_or_insert(Exit { loss, down_ms, disk: Some(image) });
        }

        let (store, files) = result?;
        match &files.aof.as_ref().expect("the files were replayed").rollback {
            Rollback::Done { .. } => {
                let group = self.check.group_of(&self.check.without_failed_closing(old));
                self.check.judge_full_sync(self.s, Replaced::by_rollback(old.version), group, &store);
                self.note_synced(String::new());
            }
            Rollback::Failed(AofError::Disk { .. }) => self.machine.has_failed_rollback = true,
            Rollback::Failed(_) | Rollback::None => {}
        }
        Ok((store, files))
    }

    /// Tells the checker what this server has as it sends `PSYNC`.
    pub(super) fn note_psync(&mut self, socket: Socket) {
        let report = self.p.report();
        if !report.has_data {
            return;
        }

        let aof = self.p.member().aof();
        let is_on = matches!(self.machine.options.persistence, crate::quorum::Persistence::Aof(_));
        let has_fault = self.machine.has_bad_disk || self.machine.has_failed_rollback || aof.hangs();
        // The server gives up a rollback before the same round's append can show that the disk works again.
        let is_healthy = aof.is_healthy() && !self.p.had_failing_files;
        let base_offset = match self.machine.aof.directory() {
            Some(directory) if is_on && is_healthy && !has_fault => Some(directory.manifest().base_offset()),
            Some(_) | None => None,
        };

        let offset = self.p.member().offset();
        let facts = ReplicaFacts { store: self.p.store, offset, promised: report.promised_epoch, base_offset };
        self.check.recoveries.replicas.insert(socket.number(), facts);
    }
}
