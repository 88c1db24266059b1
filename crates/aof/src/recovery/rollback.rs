//! A *rollback* cuts off the end of a member's files, which its commit quorum will never commit.
//!
//! ```text
//!   base │ incr.1: … #POS commands ┊ commands #POS │ incr.2: … #POS
//!                                fork └─────────── incr.1.cut-1 ──────┘
//! ```
//! The files shrink from their end, and after each step they end in a mark at or beyond the fork. So a power loss leaves
//! data with a position, and no doubt. A fork inside an append needs a new mark, which comes with a copy of that file.

use crate::files::cut_files;
use crate::files::directory::Directory;
use crate::format::error::{AofError, Operation, Refusal};
use crate::format::manifest::Entry;
use crate::format::marks::{Marks, Verified};
use crate::format::reader::{Append, End, Forks, LastMark, Preamble, Replay, read_file};
use crate::format::record::{Checksum, Mark, Position, unexpected};
use crate::format::stream_index::StreamIndex;
use persist::RdbError;
use persist::disk::{Cursor, Handle, Mode};
use repl::mutants::{Mutant, breaks};
use std::path::PathBuf;

/// The bytes that one step of a copy moves.
const COPY_BYTES: u64 = 256 << 10;

/// What a load has done about the forks that [`Replay::forks`] named.
#[derive(Debug, Default)]
pub enum Rollback {
    /// The incremental files pass no such fork.
    #[default]
    None,
    /// The files now end at the fork.
    Done {
        /// That fork.
        fork: Position,
        /// How many bytes of the stream followed it.
        bytes: u64,
        /// The file that has what was cut off.
        copy: PathBuf,
    },
    /// The files are whole, and still end beyond the fork.
    Failed(AofError),
}

/// The first append that reaches a fork, since the offsets have last begun anew.
#[derive(Clone, Copy, Debug)]
struct Place {
    fork: Position,
    /// The file's index among the incremental ones.
    file: usize,
    append: Append,
}

impl Place {
    fn is_at_mark(&self) -> bool {
        self.append.to.offset == self.fork.offset
    }

    /// How many bytes of the file stay.
    fn kept_bytes(&self) -> u64 {
        if self.is_at_mark() { self.append.end } else { self.append.start + self.fork.offset - self.append.from }
    }
}

/// Reads the incremental files for the places of forks.
struct Search<'a> {
    forks: &'a [Position],
    file: usize,
    places: Vec<Place>,
    last_mark: Option<Position>,
    /// Where the last mark of the present file ends.
    marked_len: Option<u64>,
}

impl Replay for Search<'_> {
    fn preamble(&mut self, source: Cursor) -> Result<Preamble, Box<RdbError>> {
        Marks::default().preamble(source)
    }

    fn commands(&mut self, _: usize, _: &[resp::Args]) -> Result<(), (usize, Refusal)> {
        Ok(())
    }

    fn appended(&mut self, append: Append) {
        // A server that starts without a position begins a new history in the same file, and uses its offsets again.
        if self.last_mark.is_some_and(|last| append.from < last.offset) {
            self.places.clear();
        }

        self.last_mark = Some(append.to);
        self.marked_len = Some(append.end);

        for &fork in self.forks {
            let is_reached = (append.from..=append.to.offset).contains(&fork.offset);
            if is_reached && self.places.iter().all(|place| place.fork != fork) {
                self.places.push(Place { fork, file: self.file, append });
            }
        }
    }
}

/// Cuts the files if they pass one of the forks. The search verifies their marks, and notes the valid files in `verified`.
/// That holds only as long as the files are unchanged.
///
/// # Errors
/// If a change of the listed files has failed, so that they may differ from what the disk has.
pub(crate) fn run(directory: &mut Directory, forks: &Forks, verified: &mut Verified) -> Result<Rollback, AofError> {
    let Some((place, end)) = find(directory, forks, verified) else { return Ok(Rollback::None) };

    let outcome = match prepare(directory, &place) {
        Err(error) => Ok(Rollback::Failed(error)),
        Ok(copy) => match shorten(directory, &place) {
            Ok(()) => Ok(Rollback::Done { fork: place.fork, bytes: end - place.fork.offset, copy }),
            Err(error) if error.is_disk_full() && !error.loses_data() => Ok(Rollback::Failed(error)),
            Err(error) => Err(error),
        },
    };
    remove_leftover(directory);
    outcome
}

/// Removes the copy that an interrupted rollback has left.
pub(crate) fn remove_leftover(directory: &Directory) {
    let path = replacement(directory);
    if directory.disk().stat(&path).is_ok() {
        let _ = directory.disk().remove(&path);
    }
}

fn replacement(directory: &Directory) -> PathBuf {
    let location = directory.location();
    location.dir.join(format!("temp-{}.rollback", location.stem))
}

/// The place of the fork that applies, and the offset at which the files end. Damaged files have none: the load reports them.
fn find(directory: &Directory, forks: &Forks, verified: &mut Verified) -> Option<(Place, u64)> {
    if forks.all().is_empty() {
        return None;
    }

    let mut search = Search { forks: forks.all(), file: 0, places: Vec::new(), last_mark: None, marked_len: None };
    for (index, entry) in directory.manifest().increments.iter().enumerate() {
        search.file = index;
        let file = open(directory, entry, Mode::Read).ok()?;
        let scan = read_file(&file, &directory.path(entry), &mut search, &mut StreamIndex::default()).ok()?;
        if matches!(scan.last_mark, LastMark::Void | LastMark::Invalid) {
            return None;
        }
        verified.add(directory.path(entry), scan, search.marked_len.take());
    }

    let end = search.last_mark?;
    let applies = |fork: Position| fork.offset < end.offset && (fork.id == end.id || *forks == Forks::Own(fork));
    let place = search.places.into_iter().find(|place| applies(place.fork))?;
    Some((place, end.offset))
}

fn open(directory: &Directory, entry: &Entry, mode: Mode) -> Result<Handle, AofError> {
    let path = directory.path(entry);
    directory.disk().open(&path, mode).map_err(Operation::Open.on(&path))
}

/// Writes all new files, and changes no listed one. Returns the file with the bytes that will be cut off.
fn prepare(directory: &Directory, place: &Place) -> Result<PathBuf, AofError> {
    let increments = &directory.manifest().increments[place.file..];
    let file = open(directory, &increments[0], Mode::Read)?;
    if !place.is_at_mark() {
        write_replacement(directory, &file, place)?;
    }

    let mut parts = vec![(file, place.kept_bytes())];
    for entry in &increments[1..] {
        parts.push((open(directory, entry, Mode::Read)?, 0));
    }
    Ok(cut_files::save(directory.disk(), &directory.path(&increments[0]), parts)?.0)
}

/// Copies a file up to the fork, ends the copy with a mark, and verifies it.
fn write_replacement(directory: &Directory, file: &Handle, place: &Place) -> Result<(), AofError> {
    let path = replacement(directory);
    let target = directory.disk().open(&path, Mode::CreatePrivate).map_err(Operation::Open.on(&path))?;

    let len = place.kept_bytes();
    let mut checksum = Checksum::default();
    let mut bytes = Vec::new();
    for at in (0..len).step_by(COPY_BYTES as usize) {
        bytes.resize((len - at).min(COPY_BYTES) as usize, 0);
        file.read_exact_at(&mut bytes, at)
            .and_then(|()| target.write_at(&bytes, at))
            .map_err(Operation::Write.on(&path))?;
        checksum.add(&bytes);
    }

    let Position { id, offset } = place.fork;
    let mut mark = Vec::new();
    Mark { offset, len: offset - place.append.from, id: Some(id) }.encode(checksum, &mut mark);
    target.write_at(&mark, len).map_err(Operation::Write.on(&path))?;
    if !breaks(Mutant::RollbackUnsynced) {
        target.sync().map_err(Operation::Sync.on(&path))?;
    }

    let scan = Marks::default().verify(&target, &path)?;
    if scan.end != End::Whole || scan.last_mark != LastMark::EndsAt(len + mark.len() as u64) {
        let damage = unexpected("the end of a command or transaction at the fork", &mark);
        return Err(AofError::Damaged { path, offset: len, intact: scan.intact, damage });
    }
    Ok(())
}

fn shorten(directory: &mut Directory, place: &Place) -> Result<(), AofError> {
    let mut manifest = directory.manifest().clone();
    let later = manifest.increments.split_off(place.file + 1);
    for entry in later.iter().rev() {
        // Damaged files are judged by their names, so a file that outlives its line in the manifest must have no marks.
        truncate(directory, entry, 0)?;

        let mut shorter = directory.manifest().clone();
        shorter.increments.pop();
        directory.store(shorter)?;
        let _ = directory.disk().remove(&directory.path(entry));
    }

    let entry = &manifest.increments[place.file];
    if place.is_at_mark() {
        return truncate(directory, entry, place.kept_bytes());
    }

    let path = replacement(directory);
    directory.disk().replace(&path, &directory.path(entry)).map_err(Operation::Rename.on(&path))?;
    directory.sync_dir(&directory.location().dir)
}

fn truncate(directory: &Directory, entry: &Entry, len: u64) -> Result<(), AofError> {
    let path = directory.path(entry);
    let file = open(directory, entry, Mode::Write)?;

    file.truncate(len).map_err(Operation::Write.on(&path))?;
    file.sync().map_err(Operation::Sync.on(&path))
}
