//! What outlives a server's process: its configuration, its files and its clocks.

use super::check::Checker;
use super::driver::{NodeDisk, Snapshot};
use super::faults::{Clocks, Loss};
use super::plan::{Persistence, Plan, ServerPlan};
use super::store::{Command, Store, ancestry_in, record_in};
use crate::aof_files::AofFiles;
use crate::{Time, disk, sharing};
use aof::{AofError, Claim, Damage, Forks, Preamble, RecoverOptions, Refusal, Replay};
use base::rng::Rng;
use member::files::{SnapshotHeader, Source, choose};
use member::{Loaded, quorum};
use persist::disk::{Cursor, Disk, Mode};
use std::convert::Infallible;
use std::time::{Duration, UNIX_EPOCH};

/// A simulated host, which keeps a server's configuration, files and clocks across restarts.
#[derive(Debug)]
pub struct Machine {
    pub options: ServerPlan,
    /// `replicaof` in the configuration file.
    pub follows: Option<usize>,
    /// `quorum-voters` there.
    pub voters: u8,
    /// `quorum-group` there.
    pub group: String,
    /// `replica-announce-ip` outside a cluster.
    pub name: String,
    /// Its replicas take it for another product: it does not know `REPLCONF quorum`.
    pub is_other_product: bool,
    pub aof: AofFiles,
    rdb: Option<(Snapshot, SnapshotHeader)>,
    pub voter_file: Option<String>,
    /// The server whose configuration file it has, if it is a clone.
    pub original: Option<usize>,
    pub commit_note: String,
    pub sentinels_file: Option<String>,
    /// It is a node of a cluster. No loss takes this away, so that a node can come back with its id and without its data.
    pub node: Option<NodeDisk>,
    /// It runs without cluster mode in a world of shards.
    pub is_unconverted: bool,
    /// It has `group-shard` whenever it runs in cluster mode.
    pub has_shard_option: bool,
    disk_fault: disk::Fault,
    /// The process has tried to change its voter file and could not, or has had no time for it.
    pub is_claim_stuck: bool,
    pub slow_job_ms: Option<u64>,
    /// How long each sync takes while the disk is slow, and until when the disk hangs. Both also delay a change of the voter file.
    pub slow_sync_ms: Option<u64>,
    pub hangs_until: Time,
    /// Its files may have lost data that it has acknowledged.
    pub has_bad_disk: bool,
    /// A fault of the disk has spoiled a rollback of the running process.
    pub has_failed_rollback: bool,
    /// Each save of `nodes.conf` fails.
    pub refuses_node_file: bool,
    /// Counts the starts of its kernel.
    pub boots: u32,
    /// Counts the starts of its process.
    pub runs: u32,
    /// It answers nothing, not even with a reset.
    pub is_off: bool,
    /// It never starts again.
    pub is_retired: bool,
    /// How long it stays down after a clean stop, milliseconds.
    pub down_ms: u64,
    /// By how many seconds its time of day is ahead.
    pub clock_error_s: i64,
    /// For how long the steady clock and `CLOCK_BOOTTIME` have stood still, milliseconds.
    stood_ms: (u64, u64),
}

/// Rebuilds the data from an append-only file.
struct Rebuild<'a> {
    check: &'a mut Checker,
    store: Store,
    forks: Forks,
    /// The reader passes a command on before it has seen the mark after it, so this counts only if the files load.
    damaged_record: Option<String>,
}

impl Replay for Rebuild<'_> {
    fn preamble(&mut self, _: Cursor) -> Result<Preamble, Box<persist::RdbError>> {
        panic!("the model's bases are commands")
    }

    fn forks(&mut self) -> Forks {
        self.forks.clone()
    }

    fn commands(&mut self, _: usize, commands: &[resp::Args]) -> Result<(), (usize, Refusal)> {
        let Self { check, store, damaged_record, .. } = self;
        for (index, args) in commands.iter().enumerate() {
            store.table = check.tables.replay(store.table, args).map_err(|refusal| (index, refusal))?;
            if &args[0] == b"BASE" {
                *store = Store::from_base(args);
            } else if &args[0] == b"RECORD" {
                store.record = Some(check.record_named(&String::from_utf8_lossy(&args[1])));
            } else if let Some(number) = sharing::number_in(args) {
                store.version = check.tree.after(store.version, number);
            } else if let Some(text) = ancestry_in(args) {
                store.ancestry = Some(check.ancestry_named(text));
            } else if let Some(text) = record_in(args) {
                match check.find_record(text) {
                    Some(record) => store.take_record(&mut check.tree, record),
                    None => *damaged_record = Some(text.to_owned()),
                }
            } else if let Some((command, number)) = Command::decode(args) {
                store.run(&mut check.tree, command, number);
            }
        }
        Ok(())
    }
}

impl Machine {
    pub fn new(options: ServerPlan, follows: Option<usize>, voters: u8) -> Self {
        Self {
            options,
            follows,
            voters,
            group: String::new(),
            name: String::new(),
            is_other_product: false,
            aof: AofFiles::default(),
            rdb: None,
            voter_file: None,
            original: None,
            commit_note: String::new(),
            sentinels_file: None,
            node: None,
            is_unconverted: false,
            has_shard_option: false,
            disk_fault: disk::Fault::None,
            is_claim_stuck: false,
            slow_job_ms: None,
            slow_sync_ms: None,
            hangs_until: 0,
            has_bad_disk: false,
            has_failed_rollback: false,
            refuses_node_file: false,
            boots: 0,
            runs: 0,
            is_off: false,
            is_retired: false,
            down_ms: 0,
            clock_error_s: 0,
            stood_ms: (0, 0),
        }
    }

    /// `replica-announce-ip`. The voters of a cluster announce their names, if they have any.
    pub fn announced_host(&self) -> String {
        self.node
            .as_ref()
            .filter(|_| self.voters > 0)
            .map_or_else(|| self.name.clone(), |node| node.settings.endpoint.hostname.clone())
    }

    /// `availability-zone`.
    pub fn zone(&self) -> String {
        self.options.zone.map_or("", |zone| super::zones::ZONES[zone]).into()
    }

    /// `site`.
    pub fn site(&self) -> String {
        super::sites::SITES[self.options.site].into()
    }

    // Clocks. Each has its own origin, so that mixing two shows.

    fn counted_us(&self, ms: Time) -> u64 {
        ms * self.options.clock_rate
    }

    pub fn steady_ms(&self, now: Time) -> i64 {
        (20_000 + self.counted_us(now - self.stood_ms.0) / 1000) as i64
    }

    pub fn steady_ns(&self, now: Time) -> u64 {
        7_000_000_000 + self.counted_us(now - self.stood_ms.0) * 1000
    }

    pub fn boot_ms(&self, now: Time) -> i64 {
        (300_000 + self.counted_us(now - self.stood_ms.1) / 1000) as i64
    }

    /// After how many milliseconds of the world its clocks have counted this much.
    pub fn world_ms(&self, wait: Duration) -> u64 {
        (wait.as_nanos() as u64).div_ceil(1000 * self.options.clock_rate)
    }

    /// A freeze of `ms` has ended.
    pub fn thaw(&mut self, clocks: Clocks, ms: u64) {
        match clocks {
            Clocks::All => {}
            Clocks::Boot => self.stood_ms.0 += ms,
            Clocks::None => self.stood_ms = (self.stood_ms.0 + ms, self.stood_ms.1 + ms),
        }
    }

    // Files.

    pub fn set_disk_fault(&mut self, fault: disk::Fault) {
        self.disk_fault = fault;
        self.aof.disk.set_fault(fault);
    }

    pub fn repair_disk(&mut self) {
        self.set_disk_fault(disk::Fault::None);
        (self.slow_job_ms, self.slow_sync_ms, self.hangs_until) = (None, None, 0);
        self.refuses_node_file = false;
    }

    /// Whether a small file is replaced, and whether that is known to have worked. An I/O error may come after the change.
    pub fn try_write(&self, rng: &mut Rng) -> (bool, bool) {
        match self.disk_fault {
            disk::Fault::None => (true, true),
            disk::Fault::Full | disk::Fault::ReadOnly => (false, false),
            disk::Fault::ErrorAfter(_) => [(true, true), (true, false), (false, false)][rng.below(3) as usize],
        }
    }

    /// Replaces or removes the voter file, and returns whether that is known to have worked.
    pub fn store_voter_file(&mut self, text: Option<String>, rng: &mut Rng) -> bool {
        let needs_no_room = text.is_none() && self.disk_fault == disk::Fault::Full;
        let (is_changed, is_stored) = if needs_no_room { (true, true) } else { self.try_write(rng) };
        if is_changed {
            self.voter_file = text;
        }
        self.is_claim_stuck = !is_changed;
        is_stored
    }

    /// Whether the disk takes a snapshot.
    pub fn can_save(&self) -> bool {
        !matches!(self.disk_fault, disk::Fault::Full | disk::Fault::ReadOnly)
    }

    /// Saves the RDB file, and returns whether that worked. `was_appended`: the append-only file holds the same data.
    pub fn save(&mut self, snapshot: Snapshot, was_appended: bool) -> bool {
        let works = self.can_save();
        if works {
            self.rdb = Some((snapshot, SnapshotHeader { created_s: Some(self.aof.disk.clock_s()), was_appended }));
        }
        works
    }

    /// The process has ended.
    pub fn lose(&mut self, loss: Loss, rng: &mut Rng) {
        // The claim `boot` assumes that the kernel keeps what was written. A failed sync breaks that, and only a change of the voter file
        // can tell the next start. Without one the operator has to restart the machine, as the manual says.
        let must_reboot = std::mem::take(&mut self.is_claim_stuck) && self.aof.disk.image().has_failed_sync();
        self.boots += u32::from(must_reboot);
        self.aof.kill();
        self.has_failed_rollback = false;
        if let Some(node) = &mut self.node {
            node.interrupt(rng);
        }
        self.repair_disk();
        match loss {
            Loss::Process => return,
            Loss::Power => self.aof.lose_power(rng),
            Loss::Disk | Loss::Machine => {
                (self.aof, self.rdb, self.voter_file, self.sentinels_file) = (AofFiles::default(), None, None, None);
            }
        }
        self.commit_note.clear();
        (self.boots, self.is_off) = (self.boots + 1, true);
        self.is_retired |= loss == Loss::Machine;
    }

    /// What the member learns at the start of server `s`, apart from its seeds.
    pub fn recall(&self, s: usize) -> quorum::Start {
        quorum::Start {
            voters: self.voters,
            commit_note: self.commit_note.clone().into_bytes(),
            voter_file: self.voter_file.clone().map(String::into_bytes),
            group: self.group.clone(),
            site: self.site(),
            owner: format!("files-{}", self.original.unwrap_or(s)),
            boot_id: Some(format!("boot-{}", self.boots)),
            ..quorum::Start::default()
        }
    }

    /// Reads the files of a start. A member sets damaged ones aside.
    pub fn load(&mut self, s: usize, plan: &Plan, check: &mut Checker) -> Result<(Store, Loaded), AofError> {
        let claim = self.recall(s).claim();
        let (error, claim) = match (self.read_files(claim, plan, check), claim) {
            (Err(error), Some(claim)) if self.has_bad_disk => (error, claim),
            (files, _) => return files,
        };
        let is_left_to_operator = is_refused_after_last_mark(&self.aof.disk, &error);
        let directory = self.aof.attach();
        _ = directory.attach();
        if !aof::is_damage(directory, &error) && !is_left_to_operator {
            return Err(error);
        }
        aof::set_aside(directory, claim, &error)?;
        self.rdb = None;
        check.counts.set_aside += 1;
        let (store, loaded) = self.read_files(Some(claim), plan, check)?;
        Ok((store, Loaded { was_damaged: true, ..loaded }))
    }

    /// Replays the append-only file of the running process.
    pub fn replay(
        &mut self,
        claim: Option<Claim>,
        forks: Forks,
        plan: &Plan,
        check: &mut Checker,
    ) -> Result<(Store, Loaded), AofError> {
        let options = RecoverOptions {
            cuts_torn_end: true,
            backlog_bytes: plan.backlog_bytes,
            retention: plan.retention(),
            claim,
        };
        let mut rebuild = Rebuild { check, store: Store::EMPTY, forks, damaged_record: None };
        let opened = aof::recover(self.aof.directory().expect("the files were found"), options, &mut rebuild)?;
        let Rebuild { store, damaged_record, .. } = rebuild;
        if let Some(text) = damaged_record {
            check.fail(format!("a damaged record is replayed: {text}"));
        }

        let snapshot = Snapshot { store, position: opened.position.map(|(at, _)| (at.id, at.offset)) };
        Ok(describe(snapshot, Loaded { aof: Some(opened), is_replayed: true, ..Loaded::default() }, check))
    }

    fn read_files(
        &mut self,
        claim: Option<Claim>,
        plan: &Plan,
        check: &mut Checker,
    ) -> Result<(Store, Loaded), AofError> {
        let snapshot = self.rdb.map_or(Snapshot::EMPTY, |(snapshot, _)| snapshot);
        let mut loaded = Loaded::default();
        if matches!(self.options.persistence, Persistence::Aof(_)) {
            let directory = self.aof.attach();
            let saved_s = self.rdb.and_then(|(_, header)| header.created_s);
            let modified = saved_s.map(|seconds| UNIX_EPOCH + Duration::from_secs(seconds as u64));
            let Ok(source) = choose(directory.find()?, modified, || Ok::<_, Infallible>(self.rdb));
            if source == Source::Aof {
                return self.replay(claim, Forks::Unknown, plan, check);
            }

            let base = snapshot.base(check);
            loaded.aof = Some(aof::create(directory, false, |file| crate::aof_files::write_base(&file, &base))?);
        }
        Ok(describe(snapshot, loaded, check))
    }
}

/// No checksum covers what follows a file's last mark. A server does not start if it refuses a command there, so its
/// operator sets the files aside.
fn is_refused_after_last_mark(disk: &dyn Disk, error: &AofError) -> bool {
    let AofError::Damaged { path, offset, damage: Damage::Refused(_), .. } = error else { return false };
    let file = disk.open(path, Mode::Read).expect("it was just read");
    let (marked_len, damage) = aof::verify_marks(&file, path);
    damage.is_none() && *offset >= marked_len
}

/// Completes what the member is told about this data.
fn describe(snapshot: Snapshot, mut loaded: Loaded, check: &Checker) -> (Store, Loaded) {
    let store = Store { record: snapshot.position.and(snapshot.store.record), ..snapshot.store };
    loaded.position = snapshot.position;
    loaded.quorum_record = store.record.map(|record| check.records[record].text.clone());
    loaded.quorum_ancestry = store.ancestry.map(|ancestry| check.ancestries[ancestry].clone());
    (store, loaded)
}
