//! Startup: replay the files, cut a torn end, find the position, and reopen the last file for appending.
//!
//! ```text
//!   Directory::find ─┬─ there are files ─► recover ─┬─► Opened ─► Aof::resume
//!                    └─ none: load RDB ──► create ──┘
//! ```

use crate::files::directory::{Directory, NextIncrement, finish_base};
use crate::files::increment::OpenIncrement;
use crate::files::{cut_files, doubt_file};
use crate::format::doubt::FileDoubt;
use crate::format::error::{AofError, Damage, Operation};
use crate::format::manifest::{Entry, Manifest};
use crate::format::marks::{Marks, Verified, last_whole_append};
use crate::format::padding::data_len;
use crate::format::reader::{End, LastMark, Replay, Trail, has_preamble, read_file};
use crate::format::recent::Recent;
use crate::format::record::{Position, unexpected};
use crate::format::stream_index::StreamIndex;
use crate::recovery::damage::{self, Claim, ClaimedEnd};
use crate::recovery::rollback::{self, Rollback};
use persist::SinkError;
use persist::disk::{Disk, Handle, Mode};
use repl::DiskLimit;
use repl::mutants::{Mutant, breaks};
use std::path::{Path, PathBuf};

/// How to recover.
#[derive(Clone, Copy, Debug)]
pub struct RecoverOptions {
    /// `aof-load-truncated`.
    pub cuts_torn_end: bool,
    /// The last run was a member of a commit quorum, so the marks are verified before any command runs. Under [`ClaimedEnd::LastMark`], what
    /// follows the last good mark is cut off, whatever `cuts_torn_end` says, so that the data keeps a position.
    pub claim: Option<Claim>,
    /// `repl-backlog-size`, bytes.
    pub backlog_bytes: u64,
    /// `repl-backlog-disk`: history files are indexed too, until the index has this much of the stream.
    pub retention: Option<DiskLimit>,
}

/// The end of a file that [`cut`] removed.
#[derive(Debug)]
pub struct Cut {
    /// The file.
    pub path: PathBuf,
    /// Its new size in bytes.
    pub len: u64,
    /// How many bytes it lost.
    pub bytes: u64,
    /// The file that holds those bytes now.
    pub copy: PathBuf,
    /// [`RecoverOptions::claim`] asked for the cut, so it may have removed whole commands.
    pub is_to_mark: bool,
}

/// An append-only file that holds the loaded data and is ready for more.
#[derive(Debug)]
pub struct Opened {
    /// The position of the data and the stream's database there, if the files prove them.
    pub position: Option<(Position, usize)>,
    /// The last bytes of the stream before that position.
    pub backlog: Vec<u8>,
    /// The torn end that was removed.
    pub cut: Option<Cut>,
    /// What the data may lack of all that a voter has acknowledged.
    pub doubt: FileDoubt,
    /// The uncommitted end that was removed.
    pub rollback: Rollback,
    /// The directory has more cut files than a member keeps.
    pub(crate) has_old_cuts: bool,
    /// See [`Manifest::base_offset`].
    pub(crate) base_offset: u64,
    pub(crate) increment: OpenIncrement,
    pub(crate) stream_index: StreamIndex,
    /// The size of the files before the open file, bytes.
    pub(crate) closed_bytes: u64,
    /// The size of the base, bytes. Growth is measured from it, so that restarts do not postpone the automatic rewrite.
    pub(crate) base_bytes: u64,
    /// The files do not join where the manifest says, so they prove no position until they are rewritten.
    pub(crate) is_disjointed: bool,
}

/// Opens the files that a manifest lists, so that a missing one is reported before any time is spent on loading.
///
/// # Errors
/// If one cannot be opened or is no regular file, or an incremental file holds RDB data.
pub fn open_listed(disk: &dyn Disk, dir: &Path, manifest: &Manifest) -> Result<Vec<(PathBuf, Handle)>, AofError> {
    let open = |(index, entry): (usize, &Entry)| {
        let path = dir.join(&entry.name);
        // Opening a pipe would block.
        let regular = disk
            .stat(&path)
            .and_then(|stat| if stat.is_file { Ok(()) } else { Err(std::io::Error::other("not a regular file")) });
        let file = regular.and_then(|()| disk.open(&path, Mode::Read)).map_err(Operation::Open.on(&path))?;
        if index > 0 && has_preamble(&file) {
            return Err(AofError::Damaged {
                path,
                offset: 0,
                intact: 0,
                damage: unexpected("commands", b"an RDB file"),
            });
        }
        Ok((path, file))
    };
    manifest.files().enumerate().map(open).collect()
}

/// Replays the files of a directory for which [`Directory::find`] returned true.
///
/// # Errors
/// If a file is missing or damaged, or the last one cannot be reopened. Damaged files are left as they are.
pub fn recover(
    directory: &mut Directory,
    options: RecoverOptions,
    replay: &mut dyn Replay,
) -> Result<Opened, AofError> {
    if let Some(claim) = options.claim {
        damage::check_manifest(directory, claim)?;
    }
    let cuts_to_mark = options.claim.is_some_and(|claim| claim.end.cuts_to_mark());
    rollback::remove_leftover(directory);

    let mut manifest = directory.manifest().clone();
    let mut files = open_listed(directory.disk(), &directory.location().dir, &manifest)?;
    let mut stream_index = StreamIndex::default();
    let (mut position, mut joint, mut is_disjointed) = (None, None, false);
    let mut bytes = 0;
    let mut base_bytes = 0;
    let mut torn = None;
    let mut last = None;
    let mut rollback = Rollback::None;
    let mut verified = Verified::default();
    for index in 0.. {
        if index == 1 && options.claim.is_some_and(|claim| claim.end == ClaimedEnd::LastMark) {
            rollback = rollback::run(directory, &replay.forks(), &mut verified)?;
            if !matches!(rollback, Rollback::None) {
                verified = Verified::default();
                manifest = directory.manifest().clone();
                files = open_listed(directory.disk(), &directory.location().dir, &manifest)?;
            }
        }

        let Some((entry, (path, file))) = manifest.files().zip(&files).nth(index) else { break };
        let is_base = manifest.base.as_ref() == Some(entry);
        is_disjointed |= !is_base && entry.position.is_some() && entry.position != joint;
        if is_disjointed && options.claim.is_some_and(|claim| claim.end != ClaimedEnd::Unknown) {
            return Err(damage::gap_in_manifest(directory));
        }
        let is_open = !is_base && index + 1 == files.len();
        if matches!(rollback, Rollback::Done { .. }) {
            // The rollback has verified the marks, and has left files that end in one.
        } else if cuts_to_mark && is_open {
            torn = cut_to_mark(directory, path, file, position.is_some(), &verified)?;
        } else if let Some(claim) = options.claim.filter(|_| !is_base) {
            if let (Err(error), _) = verified.verify(file, path) {
                // A member can have padding before its voter file guarantees anything, and a power loss can tear that.
                let may_be_torn = is_open && claim.end == ClaimedEnd::Unknown;
                if !may_be_torn {
                    return Err(error);
                }
                torn = cut_to_mark(directory, path, file, position.is_some(), &verified)?;
            }
        } else if options.claim.is_some() && entry.name.ends_with(".base.rdb") && !has_preamble(file) {
            // An empty file would pass for a base of no commands.
            return Err(AofError::Damaged { path: path.clone(), offset: 0, intact: 0, damage: Damage::Changed });
        }

        if is_open {
            stream_index.recent = Recent::new(options.backlog_bytes, file.stat().map_or(0, |stat| stat.len));
        }
        let scan = read_file(file, path, replay, &mut stream_index)?;
        if scan.end != End::Whole {
            if !options.cuts_torn_end || index + 1 < files.len() {
                return Err(AofError::Damaged {
                    path: path.clone(),
                    offset: scan.intact,
                    intact: scan.intact,
                    damage: Damage::Truncated,
                });
            }
            torn = Some(cut(directory.disk(), path, scan.intact)?);
        }
        if is_base {
            base_bytes = scan.intact;
            joint = scan.preamble.map_or(entry.position, |preamble| preamble.position);
            // The crash may have come before the first mark of the next file was written.
            let is_all_snapshot = scan.preamble.is_none_or(|preamble| preamble.len == scan.intact);
            let is_of_member = cuts_to_mark || replay.has_record();
            position = joint.zip(replay.base_db()).filter(|_| is_of_member && is_all_snapshot && torn.is_none());
        } else {
            match scan.trail {
                Trail::Unchanged => {}
                Trail::Unknown => {
                    position = None;
                    joint = None;
                    // The next file has another history, whatever its offsets are.
                    stream_index.clear();
                }
                Trail::Known(at, db) => {
                    position = Some((at, db));
                    joint = Some(at);
                }
            }
            last = Some((entry.clone(), scan));
        }
        bytes += scan.intact;
    }
    if let Some((path, file)) = files.last() {
        remove_padding(directory.disk(), path, file)?;
    }

    // After `kill -9` the replayed bytes, and the manifest, may exist only in the page cache.
    if !breaks(Mutant::AofRecoveredUnsynced) {
        for (path, file) in &files {
            file.sync().map_err(Operation::Sync.on(path))?;
        }
        directory.sync_dir(&directory.location().dir)?;
    }
    if manifest.is_outdated {
        directory.store(Manifest { is_outdated: false, ..manifest })?;
    }
    let increment = match last {
        Some((entry, scan)) => {
            let path = directory.path(&entry);
            let file = directory.disk().open(&path, Mode::Write).map_err(Operation::Open.on(&path))?;
            directory.append_to(entry, file, scan.intact, scan.checksum)
        }
        None => directory.add_increment(true, None)?,
    };
    let position = position.filter(|_| !is_disjointed);
    if position.is_none() {
        if options.claim.is_some_and(|claim| claim.end == ClaimedEnd::Forgotten) {
            return Err(damage::gap_in_manifest(directory));
        }
        stream_index.clear();
    } else if let Some(retention) = options.retention {
        index_history(directory, retention.bytes_for(base_bytes), options.backlog_bytes, &mut stream_index);
    }
    let stored_offset = options.claim.filter(|_| cuts_to_mark).map_or(0, |claim| claim.stored_offset);
    if position.is_some_and(|(at, _)| at.offset < stored_offset) {
        doubt_file::add(directory, FileDoubt::END)?;
    }
    let backlog = read_backlog(directory.disk(), &mut stream_index, options.backlog_bytes).unwrap_or_default();
    Ok(Opened {
        position,
        backlog,
        cut: torn,
        rollback,
        has_old_cuts: !cut_files::surplus(directory).is_empty(),
        base_offset: directory.manifest().base_offset(),
        doubt: doubt_file::read(directory)?,
        closed_bytes: bytes - increment.len(),
        base_bytes,
        increment,
        stream_index,
        is_disjointed,
    })
}

/// Appends continue at the end of the data, so any padding after it has to go.
fn remove_padding(disk: &dyn Disk, path: &Path, file: &Handle) -> Result<(), AofError> {
    let len = data_len(file).map_err(Operation::Read.on(path))?;
    if len == file.stat().map_err(Operation::Read.on(path))?.len {
        return Ok(());
    }

    let file = disk.open(path, Mode::Write).map_err(Operation::Open.on(path))?;
    file.truncate(len).map_err(Operation::Write.on(path))
}

/// Cuts off what an interrupted or damaged append has left after the last mark, and stores that the end is in doubt. `has_start`: the files
/// before this one prove a position.
fn cut_to_mark(
    directory: &Directory,
    path: &Path,
    file: &Handle,
    has_start: bool,
    verified: &Verified,
) -> Result<Option<Cut>, AofError> {
    let (verdict, marked_len) = verified.verify(file, path);
    let good_len = marked_len.or(has_start.then_some(0));
    let len = match (verdict, good_len) {
        (Ok(scan), Some(len)) if scan.last_mark != LastMark::Void && (len < scan.intact || scan.end != End::Whole) => {
            len
        }
        (Ok(_), _) => return Ok(None),
        (Err(error @ AofError::Damaged { .. }), Some(len)) => {
            let last = last_whole_append(file).map_err(Operation::Read.on(path))?;
            if last.is_some_and(|last| last.end > len) {
                return Err(error);
            }
            len
        }
        (Err(error), _) => return Err(error),
    };
    doubt_file::add(directory, FileDoubt::END)?;
    Ok(Some(Cut { is_to_mark: true, ..cut(directory.disk(), path, len)? }))
}

impl Opened {
    /// The first offset in `backlog` at which a command is known to begin.
    pub fn first_boundary(&self) -> Option<u64> {
        let end = self.stream_index.offsets()?.end;
        self.stream_index.boundary_from(end - self.backlog.len() as u64)
    }
}

fn read_backlog(disk: &dyn Disk, stream_index: &mut StreamIndex, bytes: u64) -> Option<Vec<u8>> {
    let recent = std::mem::take(&mut stream_index.recent);
    let offsets = stream_index.offsets()?;
    let start = offsets.end.saturating_sub(bytes).max(offsets.start);
    let mut recent = recent.finish(start..offsets.end);
    let missing = (offsets.end - start) as usize - recent.len();
    if missing == 0 {
        return Some(recent);
    }

    // Reading whole stretches leaves nothing in the cache of the index.
    let mut backlog = Vec::new();
    while backlog.len() < missing {
        stream_index.read(disk, start + backlog.len() as u64, usize::MAX, &mut backlog).ok()?;
    }

    backlog.truncate(missing);
    backlog.append(&mut recent);
    Some(backlog)
}

/// Extends the index of the listed files back through the history files, until it has `wanted_bytes` of the stream or
/// meets a gap. The other files are not read. That only costs a replica its partial resync.
fn index_history(directory: &Directory, wanted_bytes: u64, backlog_bytes: u64, stream_index: &mut StreamIndex) {
    let manifest = directory.manifest();
    let history = manifest.history.iter().filter(|entry| entry.is_increment());
    let newest_first: Vec<_> = manifest.increments.first().into_iter().chain(history).collect();

    for pair in newest_first.windows(2) {
        let indexed_bytes = stream_index.offsets().map(|offsets| offsets.end - offsets.start);
        if indexed_bytes >= Some(wanted_bytes) {
            return;
        }

        let path = directory.path(pair[1]);
        let Ok(file) = directory.disk().open(&path, Mode::Read) else { return };
        let missing_bytes = backlog_bytes.saturating_sub(indexed_bytes.unwrap_or(0));
        let mut earlier = StreamIndex::default();
        earlier.recent = Recent::new(missing_bytes, file.stat().map_or(0, |stat| stat.len));
        let scan = read_file(&file, &path, &mut Marks::default(), &mut earlier).ok();

        let leads_on =
            scan.is_some_and(|scan| matches!(scan.trail, Trail::Known(end, _) if Some(end) == pair[0].position));
        if !leads_on || !stream_index.prepend(earlier) {
            return;
        }
    }
}

/// Starts an append-only file with a base that `write_base` fills: RDB data if `rdb`, otherwise commands.
///
/// # Errors
/// If a file cannot be written.
pub fn create(
    directory: &mut Directory,
    rdb: bool,
    write_base: impl FnOnce(Handle) -> Result<(), SinkError>,
) -> Result<Opened, AofError> {
    let (base, increment) = directory.prepare(NextIncrement::AfterGap { was_off: false }, rdb, None)?;
    write_base(base.clone()).and_then(|()| finish_base(&base)).map_err(AofError::Base)?;
    let (closed_bytes, increment) = (directory.install(false)?, increment.expect("an incremental file was asked for"));
    Ok(Opened {
        position: None,
        backlog: Vec::new(),
        cut: None,
        rollback: Rollback::None,
        has_old_cuts: !cut_files::surplus(directory).is_empty(),
        base_offset: 0,
        doubt: doubt_file::read(directory)?,
        increment,
        stream_index: StreamIndex::default(),
        closed_bytes,
        base_bytes: closed_bytes,
        is_disjointed: false,
    })
}

/// Truncates a file to `len` bytes after saving the rest in a new file beside it.
///
/// # Errors
/// If the copy cannot be saved, in which case the file is unchanged, or the file cannot be truncated.
pub fn cut(disk: &dyn Disk, path: &Path, len: u64) -> Result<Cut, AofError> {
    let file = disk.open(path, Mode::Write).map_err(Operation::Open.on(path))?;
    let (copy, bytes) = cut_files::save(disk, path, vec![(file.clone(), len)])?;
    file.truncate(len).and_then(|()| file.sync()).map_err(Operation::Write.on(path))?;
    Ok(Cut { path: path.to_owned(), len, bytes, copy, is_to_mark: false })
}
