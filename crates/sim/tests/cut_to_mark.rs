//! A voter's append-only file keeps its position through any crash: `RecoverOptions::claim`. It notices any flipped bit.

use aof::{
    Action, Aof, Claim, ClaimedEnd, Context, Directory, FileDoubt, Forks, Fsync, Job, Lane, Location, Opened, Preamble,
    RecoverOptions, Refusal, Replay, Rollback, Settings,
};
use base::rng::Rng;
use persist::RdbError;
use persist::disk::{Cursor, Disk, Mode};
use repl::mutants::{self, Mutant};
use repl::{Node, ReplicationId};
use resp::Args;
use sim::disk::{Fault, SimDisk};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The offset of the empty data set.
const START: u64 = 100;
const CLAIM: Claim = Claim { end: ClaimedEnd::LastMark, epoch: 3, stored_offset: 0 };
pub const OPTIONS: RecoverOptions =
    RecoverOptions { cuts_torn_end: false, claim: Some(CLAIM), backlog_bytes: 0, retention: None };

/// The data is the bytes of all commands but `MULTI` and `EXEC`.
#[derive(Default)]
pub struct Data(pub Vec<u8>, pub Forks);

impl Replay for Data {
    fn preamble(&mut self, _: Cursor) -> Result<Preamble, Box<RdbError>> {
        unreachable!("the bases are commands")
    }

    fn forks(&mut self) -> Forks {
        self.1.clone()
    }

    fn base_db(&self) -> Option<usize> {
        Some(0)
    }

    fn commands(&mut self, _: usize, commands: &[Args]) -> Result<(), (usize, Refusal)> {
        commands.iter().for_each(|args| self.0.extend_from_slice(args.raw()));
        Ok(())
    }
}

pub fn directory(disk: &SimDisk) -> Directory {
    let mut directory = Directory::new(Arc::new(disk.clone()), Location { dir: "aof".into(), stem: "a".into() });
    directory.find().unwrap();
    directory
}

fn recover(disk: &SimDisk) -> (Opened, Vec<u8>) {
    let mut data = Data::default();
    (aof::recover(&mut directory(disk), OPTIONS, &mut data).unwrap(), data.0)
}

fn read(disk: &SimDisk, path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    Cursor::new(disk.open(path, Mode::Read).unwrap()).read_to_end(&mut bytes).unwrap();
    bytes
}

/// A server under `appendfsync always`.
pub struct Voter {
    pub disk: SimDisk,
    pub directory: Directory,
    pub node: Node,
    pub aof: Aof,
    pub data: Vec<u8>,
    /// The length of the data at each offset between two writes.
    versions: Vec<(u64, usize)>,
    snapshot: Vec<u8>,
    /// If set, it takes the jobs of the background lane, which then do not run.
    held: Option<Vec<Job>>,
    pub now_ms: i64,
}

impl Voter {
    pub fn new(timestamps: bool) -> Self {
        let (disk, mut node) = (SimDisk::default(), Node::new([1; 20], repl::Settings::default()));
        let mut directory = directory(&disk);
        let opened = aof::create(&mut directory, false, |_| Ok(())).unwrap();
        node.restore(ReplicationId::from_random([2; 20]), START);
        let settings = Settings { enabled: true, fsync: Fsync::Always, timestamps, ..Settings::default() };
        let aof = Aof::resume(opened, settings, &mut node, &Context::default());
        let versions = vec![(START, 0)];
        let mut voter = Self {
            disk,
            directory,
            node,
            aof,
            data: Vec::new(),
            versions,
            snapshot: Vec::new(),
            held: None,
            now_ms: 0,
        };
        voter.sync_all();
        voter
    }

    /// A command, or a transaction of several.
    fn write(&mut self, commands: u64) {
        self.write_values(&(0..commands).map(|n| n.to_string()).collect::<Vec<_>>());
    }

    /// The same with values of random lengths that no other write has, so that any gap shows.
    pub fn write_unique(&mut self, rng: &mut Rng) {
        let number = self.versions.len();
        let values: Vec<_> =
            (0..1 + rng.below(3)).map(|_| format!("{number}{}", "v".repeat(rng.below(150) as usize))).collect();
        self.write_values(&values);
    }

    pub fn write_values(&mut self, values: &[String]) {
        let writes: String =
            values.iter().map(|value| format!("*2\r\n$1\r\nW\r\n${}\r\n{value}\r\n", value.len())).collect();
        let (multi, exec) = if values.len() > 1 { ("*1\r\n$5\r\nMULTI\r\n", "*1\r\n$4\r\nEXEC\r\n") } else { ("", "") };
        self.node.record(format!("{multi}{writes}{exec}").as_bytes());
        self.data.extend_from_slice(writes.as_bytes());
        self.versions.push((self.node.offset(), self.data.len()));
    }

    pub fn round(&mut self, expects_writers: bool) {
        let unix_s = self.versions.len() as i64;
        let context =
            Context { now_ms: self.now_ms, unix_s, can_snapshot: true, expects_writers, ..Context::default() };
        self.aof.observe(&mut self.node, &mut Vec::new(), &context);
        self.aof.advance(&mut self.node, &context);
        while let Some(action) = self.aof.poll_action() {
            match action {
                Action::Run(job) => match &mut self.held {
                    Some(held) if job.lane() == Lane::Background => held.push(job),
                    Some(_) | None => self.aof.job_done(job.run(&mut self.directory), &context),
                },
                Action::Snapshot { .. } => self.snapshot.clone_from(&self.data),
                Action::WriteBase { rewrite, file } => {
                    file.write_at(&self.snapshot, 0).unwrap();
                    self.aof.base_written(rewrite, aof::finish_base(&file), &context);
                }
                Action::CancelBase | Action::Scrub(_) | Action::Close(_) | Action::Log(..) => {}
            }
        }
    }

    pub fn sync_all(&mut self) {
        (0..6).for_each(|_| self.round(false));
        assert_eq!(self.aof.synced_offset(), Some(self.node.offset()));
    }

    pub fn last_file(&self) -> PathBuf {
        self.directory.path(self.directory.manifest().increments.last().unwrap())
    }

    /// Recovers, checks that the data is that of the position, and returns the offset.
    fn offset_after(&self, crashed: &SimDisk) -> (u64, Opened) {
        let (opened, data) = recover(crashed);
        let offset = opened.position.expect("the files prove a position").0.offset;
        let (_, len) = self.versions.iter().find(|(at, _)| *at == offset).expect("a write ends there");
        assert_eq!(data, self.data[..*len]);
        (offset, opened)
    }
}

#[test]
fn a_file_that_ends_at_any_byte_goes_back_to_its_last_whole_append() {
    for timestamps in [false, true] {
        let mut voter = Voter::new(timestamps);
        voter.write(1);
        voter.aof.request_rewrite();
        voter.sync_all();
        let (path, mut appends) = (voter.last_file(), vec![(0, voter.node.offset())]);
        for batch in [&[][..], &[1], &[3], &[1, 2, 1]] {
            batch.iter().for_each(|commands| voter.write(*commands));
            voter.sync_all();
            appends.push((read(&voter.disk, &path).len(), voter.node.offset()));
        }
        let whole = read(&voter.disk, &path);
        for (len, zeros) in (0..=whole.len()).flat_map(|len| [(len, 0), (len, 70)]) {
            let (crashed, bytes) = (voter.disk.image().after_kill(), [&whole[..len], &vec![0; zeros]].concat());
            crashed.open(&path, Mode::Create).unwrap().write_at(&bytes, 0).unwrap();
            let (kept, expected) = *appends.iter().rfind(|(end, _)| *end <= len).unwrap();
            let (offset, opened) = voter.offset_after(&crashed);
            assert_eq!(opened.doubt.may_lack_end, kept < bytes.len());
            assert_eq!(recover(&crashed.image().after_kill()).0.doubt, opened.doubt, "the doubt outlasts the cut");
            let copy = opened.cut.map_or(Vec::new(), |cut| read(&crashed, &cut.copy));
            assert_eq!((offset, &read(&crashed, &path)[..], &copy[..]), (expected, &bytes[..kept], &bytes[kept..]));
        }
    }
}

#[test]
fn a_synced_offset_is_recovered_with_a_position_after_any_power_loss() {
    for seed in 0..30 {
        let mut rng = Rng::new(seed);
        let mut voter = Voter::new(seed % 2 == 0);
        voter.disk.take_images();
        // Writers that keep arriving delay the first mark of a new file.
        let gathers_percent = rng.below(100);
        for _ in 0..30 {
            let before = voter.aof.synced_offset().unwrap();
            match rng.below(8) {
                0 => voter.aof.request_rewrite(),
                1..5 => voter.write(1 + rng.below(3)),
                _ => {}
            }
            voter.round(rng.below(100) < gathers_percent);
            let images = voter.disk.take_images().into_iter().map(|image| (image, before));
            for (image, synced) in images.chain([(voter.disk.image(), voter.aof.synced_offset().unwrap())]) {
                assert!(voter.offset_after(&image.after_power_loss(&mut rng)).0 >= synced, "seed {seed}");
            }
        }
    }
}

#[test]
fn writes_after_the_position_was_given_up_are_not_cut_off() {
    let voter = Voter::new(false);
    let (crashed, path, write) = (voter.disk.image().after_kill(), voter.last_file(), "*1\r\n$1\r\nW\r\n");
    let end = read(&crashed, &path).len() as u64;
    crashed.open(&path, Mode::Write).unwrap().write_at(format!("#POS:none\r\n{write}").as_bytes(), end).unwrap();
    let (opened, data) = recover(&crashed);
    assert!(opened.position.is_none() && opened.cut.is_none() && data == write.as_bytes());
}

/// A voter with three appends in a file that follows a rewrite.
fn voter_with_appends() -> Voter {
    let mut voter = Voter::new(false);
    voter.write(1);
    voter.aof.request_rewrite();
    for commands in [1, 2, 1] {
        voter.sync_all();
        voter.write(commands);
    }
    voter.sync_all();
    voter
}

/// Starts on a disk as a member does. Returns the data and its offset, unless the files are set aside, and the doubt.
fn start(disk: &SimDisk) -> (Option<(u64, Vec<u8>)>, FileDoubt) {
    let mut directory = Directory::new(Arc::new(disk.clone()), Location { dir: "aof".into(), stem: "a".into() });
    let mut data = Data::default();
    let recovered = match directory.find() {
        Ok(Some(_)) => aof::recover(&mut directory, OPTIONS, &mut data).map(Some),
        Ok(None) => Ok(None),
        Err(error) => Err(error),
    };
    match recovered {
        Ok(Some(opened)) => return (opened.position.map(|(at, _)| (at.offset, data.0)), opened.doubt),
        Ok(None) => {}
        Err(error) => {
            assert!(aof::is_damage(&directory, &error), "{error}");
            aof::set_aside(&mut directory, CLAIM, &error).unwrap();
            assert_eq!(directory.find().unwrap(), None);
        }
    }
    (None, aof::create(&mut directory, false, |_| Ok(())).unwrap().doubt)
}

#[test]
fn after_any_flipped_bit_the_data_is_right_and_what_it_lacks_is_in_doubt() {
    let voter = voter_with_appends();
    let (end, mut outcomes) = (voter.node.offset(), std::collections::BTreeSet::new());
    for path in [voter.last_file(), "aof/a.manifest".into()] {
        let whole = read(&voter.disk, &path);
        for (at, bit) in (0..whole.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let disk = voter.disk.image().after_kill();
            disk.open(&path, Mode::Write).unwrap().write_at(&[whole[at] ^ 1 << bit], at as u64).unwrap();
            let ((data, doubt), place) = (start(&disk), format!("{}, byte {at}, bit {bit}", path.display()));
            match &data {
                Some((offset, data)) => {
                    let (_, len) = voter.versions.iter().find(|(at, _)| at == offset).expect(&place);
                    assert!(*data == voter.data[..*len] && (*offset == end || doubt == FileDoubt::END), "{place}");
                }
                None => assert!(
                    doubt.last_mark == Some((3, end)) || doubt.last_mark.is_some() && doubt.may_lack_end,
                    "{place}"
                ),
            }
            outcomes.insert((data.is_some(), doubt.may_lack_end));
        }
    }
    assert_eq!(outcomes.len(), 4, "{outcomes:?}");
}

#[test]
fn a_power_loss_while_files_are_cut_or_set_aside_loses_no_doubt() {
    let voter = voter_with_appends();
    let (path, end, mut rng) = (voter.last_file(), voter.node.offset(), Rng::new(1));
    let len = read(&voter.disk, &path).len() as u64;
    for at in [90, len - 30] {
        let disk = voter.disk.image().after_kill();
        let file = disk.open(&path, Mode::Write).unwrap();
        file.write_at(b"?", at).and_then(|()| file.sync()).unwrap();
        disk.take_images();
        start(&disk);
        for image in disk.take_images().into_iter().flat_map(|image| vec![image; 4]) {
            let (data, doubt) = start(&image.after_power_loss(&mut rng));
            assert_eq!(
                (data.is_some(), doubt.last_mark),
                if at == 90 { (false, Some((3, end))) } else { (true, None) }
            );
            assert!(at == 90 || doubt.may_lack_end);
        }
    }
}

#[test]
fn writes_are_synced_while_a_new_base_is_installed_and_survive_a_crash_at_any_step_of_that() {
    let (mut voter, mut rng) = (Voter::new(false), Rng::new(1));
    voter.write(2);
    voter.held = Some(Vec::new());
    voter.aof.request_rewrite();
    voter.sync_all();
    for _ in 0..3 {
        voter.write(1);
        voter.sync_all();
    }
    assert!(voter.aof.is_rewriting());
    let [install] = <[Job; 1]>::try_from(voter.held.take().unwrap()).unwrap();
    voter.disk.take_images();
    voter.aof.job_done(install.run(&mut voter.directory), &Context::default());
    assert!(!voter.aof.is_rewriting());
    let images = voter.disk.take_images();
    assert!(images.len() > 3);
    for image in images.iter().flat_map(|image| [image; 10]) {
        assert_eq!(voter.offset_after(&image.clone().after_power_loss(&mut rng)).0, voter.node.offset());
    }
}

/// Pads the last file from byte `from` on, with an end line that states the present length of the data.
fn pad(disk: &SimDisk, path: &Path, from: u64) {
    let file = disk.open(path, Mode::Write).unwrap();
    let len = file.stat().unwrap().len;
    let text = format!("#END:{len:020}");
    let end_line = format!("\n{text} {:08x}\n", aof::crc32c(text.as_bytes()));

    let line_at = (len + 256).next_multiple_of(64) - end_line.len() as u64;
    let ends_line = |at: u64| at > from && at % 64 == 63;
    let comments: Vec<u8> = (from..line_at).map(|at| if ends_line(at) { b'\n' } else { b'#' }).collect();
    file.write_at(&[&comments, end_line.as_bytes()].concat(), from).unwrap();
}

#[test]
fn a_padded_file_leaves_a_doubt_only_if_padding_has_replaced_a_write() {
    let mut voter = Voter::new(false);
    let path = voter.last_file();
    let ends = [(); 2].map(|()| {
        voter.write(2);
        voter.sync_all();
        (read(&voter.disk, &path).len() as u64, voter.node.offset())
    });

    for ((len, offset), doubt) in ends.into_iter().zip([FileDoubt::END, FileDoubt::default()]) {
        let disk = voter.disk.image().after_kill();
        pad(&disk, &path, len);
        let (recovered, opened) = voter.offset_after(&disk);
        assert_eq!((recovered, opened.doubt), (offset, doubt));
        assert_eq!(read(&disk, &path).len() as u64, len);
    }
}

/// Whether a power loss keeps all that counts as synced, after an error at any step of an append or its sync.
fn synced_offset_survives_errors() -> bool {
    (0..8).all(|step| {
        let mut voter = Voter::new(false);
        voter.disk.set_fault(Fault::ErrorAfter(step));

        (0..6).all(|_| {
            voter.write(2);
            voter.round(false);
            let crashed = voter.disk.image().after_power_loss(&mut Rng::new(step));
            voter.aof.synced_offset().is_none_or(|synced| voter.offset_after(&crashed).0 >= synced)
        })
    })
}

#[test]
fn nothing_counts_as_synced_past_a_failed_sync() {
    assert!(synced_offset_survives_errors());
    assert!(!mutants::with(Mutant::AofRetriesSync, synced_offset_survives_errors));
}

fn roll_back(disk: &SimDisk, forks: Forks) -> Result<Opened, aof::AofError> {
    let mut directory = Directory::new(Arc::new(disk.clone()), Location { dir: "aof".into(), stem: "a".into() });
    directory.find()?;
    aof::recover(&mut directory, OPTIONS, &mut Data(Vec::new(), forks))
}

/// A voter with appends of several writes in two incremental files, since its second rewrite never ends.
fn voter_with_two_files(timestamps: bool) -> Voter {
    let mut voter = Voter::new(timestamps);
    voter.write(1);
    for _ in 0..2 {
        voter.aof.request_rewrite();
        voter.sync_all();
        voter.held.get_or_insert_default();
        for batch in [&[1][..], &[1, 3, 1], &[2]] {
            for commands in batch {
                voter.write(*commands);
            }
            voter.sync_all();
        }
    }
    assert_eq!(voter.directory.manifest().increments.len(), 2);
    voter
}

fn fork_at(voter: &Voter, offset: u64) -> aof::Position {
    aof::Position { id: voter.node.history().id, offset }
}

/// Rolls back to each write after the base, and returns whether each power loss on the way has left sound files.
fn survives_power_losses(voter: &Voter) -> bool {
    let mut rng = Rng::new(1);
    for &(offset, _) in &voter.versions[1..voter.versions.len() - 1] {
        let disk = voter.disk.image().after_kill();
        let forks = Forks::OfGroup(vec![fork_at(voter, offset)]);
        disk.take_images();
        let Rollback::Done { copy, bytes, .. } = roll_back(&disk, forks.clone()).unwrap().rollback else {
            panic!("nothing is cut at {offset}")
        };
        assert_eq!(bytes, voter.node.offset() - offset);

        let (_, kept) = recover(&disk.image().after_power_loss(&mut rng));
        let writes_in = |bytes: &[u8]| bytes.iter().filter(|byte| **byte == b'W').count();
        assert_eq!(writes_in(&kept) + writes_in(&read(&disk, &copy)), writes_in(&voter.data));

        for image in disk.take_images().iter().flat_map(|image| std::iter::repeat_n(image, 4)) {
            let crashed = image.clone().after_power_loss(&mut rng);
            let (found, opened) = voter.offset_after(&crashed.image().after_kill());
            if found < offset || !opened.doubt.is_none() {
                return false;
            }

            roll_back(&crashed, forks.clone()).unwrap();
            assert_eq!(voter.offset_after(&crashed.image().after_kill()).0, offset);
        }
    }
    true
}

#[test]
fn a_rollback_to_any_write_survives_a_power_loss_after_any_step() {
    for timestamps in [false, true] {
        assert!(survives_power_losses(&voter_with_two_files(timestamps)));
    }
    assert!(!mutants::with(Mutant::RollbackUnsynced, || survives_power_losses(&voter_with_two_files(false))));
}

#[test]
fn a_rollback_that_meets_an_error_at_any_step_keeps_the_data_before_the_fork() {
    let voter = voter_with_two_files(false);
    for &(offset, _) in &voter.versions[2..4] {
        for steps in 0..40 {
            let disk = voter.disk.image().after_kill();
            disk.set_fault(sim::disk::Fault::ErrorAfter(steps));
            _ = roll_back(&disk, Forks::Own(fork_at(&voter, offset)));

            let (found, opened) = voter.offset_after(&disk.image().after_kill());
            assert!(found >= offset && opened.doubt.is_none(), "after {steps} steps");
        }
    }
}

#[test]
fn a_fork_in_the_base_in_a_write_or_in_another_history_cuts_nothing() {
    let voter = voter_with_two_files(false);
    let is_boundary = |offset| voter.versions[1..].iter().any(|(end, _)| *end == offset);
    let wrong_offsets = (START..voter.node.offset() + 2).filter(|offset| !is_boundary(*offset));
    let foreign = aof::Position { id: ReplicationId::from_random([9; 20]), offset: voter.versions[2].0 };

    for fork in wrong_offsets.map(|offset| fork_at(&voter, offset)).chain([foreign]) {
        let opened = roll_back(&voter.disk.image().after_kill(), Forks::OfGroup(vec![fork])).unwrap();
        assert_eq!(opened.position.unwrap().0.offset, voter.node.offset(), "{fork:?}");
    }
}

#[test]
fn a_rollback_ignores_an_earlier_history_that_has_used_the_same_offsets() {
    let mut voter = Voter::new(false);
    for _ in 0..3 {
        voter.write(1);
        voter.sync_all();
    }

    voter.disk = voter.disk.image().after_kill();
    voter.directory = directory(&voter.disk);
    let opened = aof::recover(&mut voter.directory, OPTIONS, &mut Data::default()).unwrap();
    voter.node = Node::new([3; 20], repl::Settings::default());
    voter.node.restore(ReplicationId::from_random([4; 20]), START);
    let settings = Settings { enabled: true, fsync: Fsync::Always, ..Settings::default() };
    voter.aof = Aof::resume(opened, settings, &mut voter.node, &Context::default());
    for _ in 0..2 {
        voter.write(1);
        voter.sync_all();
    }
    assert_eq!(voter.directory.manifest().increments.len(), 1);

    let (offset, len) = voter.versions[4];
    let disk = voter.disk.image().after_kill();
    let opened = roll_back(&disk, Forks::OfGroup(vec![fork_at(&voter, offset)])).unwrap();
    assert!(matches!(opened.rollback, Rollback::Done { .. }));
    assert_eq!(recover(&disk.image().after_kill()).1, voter.data[..len]);
}
