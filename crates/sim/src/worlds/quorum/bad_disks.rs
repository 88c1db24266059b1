//! One server's disk is bad: bits flip, files lose their ends, syncs are slow or hang. These faults are mixed with all others.
//!
//! Two losses are outside the promise, and do not happen here: a file whose size is cut exactly at a mark, and a lost end in a list of fewer than
//! three voters.

use super::driver::Order;
use super::faults::{Fault, FaultKind, Loss, Target, Way};
use super::plan::{Persistence, Plan, Sentinels, between, pick};
use super::world::World;
use crate::Time;
use base::rng::Rng;
use persist::disk::{Disk, Mode};

/// How the violation of a group on slow disks begins.
pub const SLOW_DISKS_FAIL: &str = "slow disks stop the writes";
/// The same for a disk that hangs.
pub const HUNG_DISK_COUNTS: &str = "a voter whose disk hangs still counts";
/// On slow disks, writes resume this soon after a rewrite or the loss of the primary, milliseconds.
const RESUME_MS: u64 = 15_000;
/// A disk that hangs is noticed this soon, milliseconds: a second until the next sync, and ten seconds on a slow clock.
const NOTICE_MS: u64 = 12_500;
/// A fault of a trial lasts to the end of the run.
const FOR_EVER: u64 = 1_000_000;

/// The file in which a bit flips.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamagedFile {
    /// One of the listed incremental files. The bases of this world have no checksum.
    Increment,
    /// The manifest.
    Manifest,
    /// The voter file.
    Voter,
}

/// What a healthy group's disks do at the end of a run.
#[derive(Clone, Copy, Debug)]
pub enum DiskTrial {
    /// Each sync takes so many milliseconds, and the primary rewrites its file.
    SlowRewrite(u64),
    /// The same, and the primary dies.
    SlowFailover(u64),
    /// The disk of a voter that is not the primary hangs.
    Hang,
    /// A voter resumes from the primary's files, in which bits have flipped.
    ReadBack,
}

impl Plan {
    /// The same plan with one bad disk. Most of these groups sync each write, as those of `init` do.
    pub fn with_bad_disk(mut self) -> Self {
        let rng = &mut Rng::new(self.seed ^ 0x0D15_CBAD);
        let always = Persistence::Aof(aof::Fsync::Always);
        let (count, is_like_init) = (self.servers.len(), rng.below(4) > 0);
        let bad = pick(rng, &[0, 1, count - 1]);
        for (s, server) in self.servers.iter_mut().enumerate() {
            if is_like_init || s == bad && !matches!(server.persistence, Persistence::Aof(_)) {
                server.persistence = always;
            }
        }
        (self.resumes_from_files, self.backlog_bytes) = (true, pick(rng, &[300, self.backlog_bytes]));
        for _ in 0..between(rng, 1, 3) {
            let (at, ms) = (between(rng, 1200, self.heal_at - 300), between(rng, 200, 2000));
            let other = (bad + between(rng, 1, count as u64 - 1) as usize) % count;
            let mut add = |at, ms, s, kind| {
                self.faults.push(Fault { at, waits_for: None, ms, target: Target::Server(s), kind });
            };
            let end = pick(
                rng,
                &[FaultKind::Crash(Loss::Process), FaultKind::Crash(Loss::Power), FaultKind::Outage(Loss::Power)],
            );
            match rng.below(8) {
                0..3 => {
                    // Another server lags, and may read the flipped bit back.
                    add(at - 900, 900 + ms, other, FaultKind::Crash(Loss::Process));
                    // After a start, only the backlog of the stream is in memory.
                    let before = [FaultKind::Order(Order::Rewrite), FaultKind::Crash(Loss::Process)];
                    add(at - 200, 50, bad, pick(rng, &before));
                    let files = [DamagedFile::Manifest, DamagedFile::Voter, DamagedFile::Increment];
                    add(at, 0, bad, FaultKind::FlippedBit(files[(rng.below(8) as usize).min(2)]));
                    if rng.below(3) > 0 {
                        add(at + pick(rng, &[0, 50, 1000]), ms, bad, end);
                    }
                }
                3..6 => {
                    // Another server lags, and a third is down when those two meet.
                    add(at - 500, 500, other, FaultKind::Isolate(0, Way::Both));
                    let third = (0..count).find(|s| ![bad, other].contains(s)).expect("a group has three servers");
                    add(at, ms + 1500, third, end);
                    add(at, ms / 4, bad, FaultKind::LostEnd(pick(rng, &[30, 300, 1500])));
                }
                6 => {
                    let kind = FaultKind::SlowSyncs(pick(rng, &[50, 200, 500]));
                    (0..count).filter(|s| *s == bad || rng.below(2) == 0).for_each(|s| add(at, ms, s, kind));
                }
                _ => add(at, ms, bad, FaultKind::HungDisk),
            }
        }
        let is_plain = self.sentinels == Sentinels::None && self.zone_trial.is_none() && self.site_trial.is_none();
        if is_like_init && is_plain && self.failover_after_ms > 0 {
            let sync_ms = pick(rng, &[500, 700]);
            let trials = [
                DiskTrial::SlowRewrite(sync_ms),
                DiskTrial::SlowFailover(sync_ms),
                DiskTrial::Hang,
                DiskTrial::ReadBack,
            ];
            (self.disk_trial, self.tries_full_disk, self.timeout_ms) = (Some(pick(rng, &trials)), false, 5000);
        }
        self
    }
}

impl World {
    /// Whether the group has had so few voters that one bad disk is too many.
    fn has_had_short_list(&self) -> bool {
        self.check.records.iter().any(|record| record.voters.len() < 3)
    }

    pub(super) fn flip_bit(&mut self, s: usize, file: DamagedFile) {
        if self.has_had_short_list() {
            return;
        }
        let (machine, rng) = (&mut self.servers[s].machine, &mut self.wire.rng);
        let paths = machine.aof.paths();
        let path = match (file, &mut machine.voter_file) {
            (DamagedFile::Voter, Some(text)) => {
                let mut bytes = std::mem::take(text).into_bytes();
                let at = rng.below(bytes.len() as u64) as usize;
                bytes[at] ^= 1 << rng.below(7);
                machine.has_bad_disk = true;
                return *text = String::from_utf8(bytes).expect("seven bits stay ASCII");
            }
            (DamagedFile::Manifest, Some(_)) if !paths.is_empty() => &paths[0],
            (DamagedFile::Increment, Some(_)) if paths.len() > 1 => {
                &paths[between(rng, 1, paths.len() as u64 - 1) as usize]
            }
            (DamagedFile::Voter | DamagedFile::Manifest | DamagedFile::Increment, _) => return,
        };
        let at = machine.aof.disk.flip_bit(path, rng);
        machine.has_bad_disk = true;
        self.wire.tell(|| format!("server {s}: a bit FLIPS in {} at {at:?}", path.display()));
        if file == DamagedFile::Manifest {
            self.wire.tell(|| format!("it is now: {}", machine.aof.disk.read(path).unwrap_or_default().escape_ascii()));
        }
    }

    /// The last file of a stopped server loses up to `most` bytes.
    pub(super) fn lose_end(&mut self, s: usize, most: u64) {
        let Some(path) = self.servers[s].machine.aof.paths().into_iter().skip(1).next_back() else { return };
        let (has_short_list, machine) = (self.has_had_short_list(), &mut self.servers[s].machine);
        let Ok(bytes) = machine.aof.disk.read(&path) else { return };
        let file = machine.aof.disk.open(&path, Mode::Write).expect("it was just read");
        let len = bytes.len().saturating_sub(between(&mut self.wire.rng, most / 2, most) as usize);

        // What stays never ends in a line feed, and so never in a mark.
        let Some(last) = bytes[..len.max(1).min(bytes.len())].iter().rposition(|byte| *byte != b'\n') else { return };
        if !has_short_list {
            file.truncate(last as u64 + 1).and_then(|()| file.sync()).expect("the disk of a stopped server works");
            machine.has_bad_disk = true;
        }
    }

    /// Runs a trial in a calm group, unless the group is too small for it.
    pub fn try_disks(&mut self, trial: DiskTrial) {
        let primary = self.leader().expect("a trial needs a primary");
        let Some(voter) = self.successor_for_trial(primary) else { return };
        self.lurking.clear();
        self.plan.heal_at = Time::MAX;
        // Many commands change nothing, and one that waits for slow disks must not keep its client from the next.
        for habits in &mut self.plan.clients {
            (habits.patience_ms, habits.window) = (6000, habits.window.max(4));
        }
        self.check.counts.disk_trials += 1;
        match trial {
            DiskTrial::SlowRewrite(sync_ms) => self.try_slow_disks(trial, sync_ms, FaultKind::Order(Order::Rewrite)),
            DiskTrial::SlowFailover(sync_ms) => self.try_slow_disks(trial, sync_ms, FaultKind::Crash(Loss::Process)),
            DiskTrial::Hang => self.try_hung_disk(primary, voter),
            DiskTrial::ReadBack => self.try_reading_back(primary, voter),
        }
    }

    /// Another voter that may lead, if all voters are up and all servers sync each write.
    pub(super) fn successor_for_trial(&self, primary: usize) -> Option<usize> {
        let options = |s: usize| self.servers[s].machine.options;
        let all_sync = self.processes().all(|(s, _)| options(s).persistence == Persistence::Aof(aof::Fsync::Always));
        if !self.has_all_voters(primary) || !all_sync {
            return None;
        }

        let is_voter = |s| self.report(s).is_some_and(|report| report.is_voter);
        self.processes().map(|(s, _)| s).find(|&s| s != primary && options(s).priority > 0 && is_voter(s))
    }

    pub(super) fn has_all_voters(&self, primary: usize) -> bool {
        let Some(report) = self.report(primary) else { return false };
        report.is_record_committed && report.voters_up >= 3 && report.voters_up == report.voters.len()
    }

    fn try_slow_disks(&mut self, trial: DiskTrial, sync_ms: u64, blow: FaultKind) {
        // The tiny limits of these worlds would add a rewrite to each blow, and end the links during it.
        (self.plan.replication_timeout_ms, self.plan.rewrites_by_size) = (60_000, false);
        let servers: Vec<usize> = self.processes().map(|(s, _)| s).collect();
        for s in servers {
            // Any change of an option hands all of them to the member.
            self.strike(s, FaultKind::Order(Order::SetFsync(Some(aof::Fsync::Always))), 0);
            self.strike(s, FaultKind::SlowSyncs(sync_ms), FOR_EVER);
        }
        // The first slow sync may already depose the primary.
        self.expect_writes(trial);
        self.run_for(2000);
        // That election may have begun a change of the voters, in which the list is too short to lose one.
        if let Some(primary) = self.leader().filter(|primary| self.has_all_voters(*primary)) {
            // A scrub may have begun a rewrite, and the trial allows the time for only one.
            let is_rewriting = self.servers[primary].process.as_ref().is_some_and(|p| p.member().aof().is_rewriting());
            if !is_rewriting || blow != FaultKind::Order(Order::Rewrite) {
                self.strike(primary, blow, FOR_EVER);
            }
        }
        self.expect_writes(trial);
    }

    fn expect_writes(&mut self, trial: DiskTrial) {
        // A write that is called a second later cannot have been on its way.
        self.run_for(1000);
        let first_call = self.check.history.calls.len() as u32;
        if !self.run_until(RESUME_MS - 1000, 50, |world| world.check.last_write >= Some(first_call)) {
            self.check.fail(format!("{SLOW_DISKS_FAIL}: {trial:?}"));
        }
    }

    /// Each read from the files is compared with what was written to them.
    fn try_reading_back(&mut self, primary: usize, voter: usize) {
        self.strike(voter, FaultKind::Crash(Loss::Process), 4000);
        self.run_for(1500);
        // After a start, only the backlog of the stream is in memory.
        self.strike(primary, FaultKind::Crash(Loss::Process), 50);
        self.run_for(2400);
        (0..3).for_each(|_| self.flip_bit(primary, DamagedFile::Increment));
        self.run_for(2000);
    }

    fn try_hung_disk(&mut self, primary: usize, voter: usize) {
        let id = self.report(voter).expect("the voter runs").id;
        self.strike(voter, FaultKind::HungDisk, FOR_EVER);
        let is_noticed = |world: &mut Self| {
            let Some(report) = world.report(primary) else { return false };
            report.voters_up < report.voters.len() || report.voters.iter().all(|(listed, _)| *listed != id)
        };
        if !self.run_until(NOTICE_MS, 100, is_noticed) {
            self.check.fail(HUNG_DISK_COUNTS.into());
        }
    }
}
