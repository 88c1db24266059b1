//! Reads one base or incremental file: an optional RDB preamble, then commands and annotations.
//!
//! Commands reach the caller in batches, so that it can prefetch their keys. The reader looks ahead for a transaction's `EXEC` before it
//! passes on the first command, so the caller never sees half a transaction. The buffer grows only with bytes that are in the file.

use crate::format::error::{AofError, Damage, Operation, Refusal};
use crate::format::holes::{Hole, Holes};
use crate::format::messages;
use crate::format::padding::Ending;
use crate::format::record::{self, Checksum, MARK_END_BYTES, Mark, NO_POSITION, Position, Record, unexpected};
use crate::format::stream_index::{STRETCH_BYTES, StreamIndex};
use persist::RdbError;
use persist::disk::{Cursor, Handle};
use repl::ReplicationId;
use repl::mutants::{Mutant, breaks};
use resp::{Args, Span};
use std::io;
use std::ops::Range;
use std::path::Path;

/// The bytes of one read, unless a command or transaction is longer.
const READ_BYTES: usize = 256 << 10;
/// The commands in a batch.
const BATCH: usize = 64;

/// What [`Replay::preamble`] found.
#[derive(Clone, Copy, Debug)]
pub struct Preamble {
    /// Its length in bytes.
    pub len: u64,
    /// The position in its auxiliary fields.
    pub position: Option<Position>,
}

/// A part of the stream in a file, with its mark.
#[derive(Clone, Copy, Debug)]
pub struct Append {
    /// The replication offset before it.
    pub from: u64,
    /// The position in its mark.
    pub to: Position,
    /// The byte at which it begins.
    pub start: u64,
    /// The byte at which its mark ends.
    pub end: u64,
}

/// Where the files may have to be cut.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Forks {
    /// Nothing is known.
    #[default]
    Unknown,
    /// The data in these files leaves the group's stream here.
    Own(Position),
    /// The group's stream has left each of these histories at this offset. Only that of the files' last mark counts.
    OfGroup(Vec<Position>),
}

impl Forks {
    pub(crate) fn all(&self) -> &[Position] {
        match self {
            Self::Unknown => &[],
            Self::Own(fork) => std::slice::from_ref(fork),
            Self::OfGroup(forks) => forks,
        }
    }
}

/// Receives the contents of the files.
pub trait Replay {
    /// Loads the RDB data at the start of a file.
    fn preamble(&mut self, source: Cursor) -> Result<Preamble, Box<RdbError>>;
    /// After the base has been read: the database that the stream has selected at the base's position, if the base says so.
    fn base_db(&self) -> Option<usize> {
        None
    }
    /// Whether the data so far has the record of a commit quorum.
    fn has_record(&self) -> bool {
        false
    }
    /// Runs commands in database `db`. `MULTI`, `EXEC` and `SELECT` are left out. An error carries the index of its command.
    fn commands(&mut self, db: usize, commands: &[Args]) -> Result<(), (usize, Refusal)>;
    /// The following commands ran at this Unix second. Returning false stops the reader before them.
    fn timestamp(&mut self, _unix_s: i64) -> bool {
        true
    }
    /// A valid position mark was read: Rekindle copied the following commands from a replication stream.
    fn mark(&mut self) {}
    /// An append has ended in a valid position mark, outside any transaction.
    fn appended(&mut self, _append: Append) {}
    /// Where a member's files are to be cut. [`recover`](crate::recover) asks as late as it can: after the base.
    fn forks(&mut self) -> Forks {
        Forks::Unknown
    }
    /// The replica that wrote the file has skipped one of the following writes, because it failed.
    fn skips(&mut self) {}
    /// The reader has passed this many more bytes of commands.
    fn progress(&mut self, _bytes: u64) {}
}

/// Why the reader stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// It read the whole file.
    Whole,
    /// The last command or transaction is incomplete.
    Torn,
    /// [`Replay::timestamp`] stopped it.
    Stopped,
}

/// What the records of a file say about the position after them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trail {
    /// The file holds no command and no mark.
    Unchanged,
    Unknown,
    /// The position, and the database that the stream has selected there.
    Known(Position, usize),
}

/// The last mark of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LastMark {
    /// The file has none.
    Absent,
    /// It is valid, lies in no transaction, and ends at this byte.
    EndsAt(u64),
    /// It gives the position up, so the commands after it are not the rest of an interrupted append.
    Void,
    /// It is malformed, or does not match the bytes before it.
    Invalid,
}

/// The result of reading a file.
#[derive(Clone, Copy, Debug)]
pub struct Scan {
    /// Why the reader stopped.
    pub end: End,
    /// The bytes that it replayed.
    pub intact: u64,
    /// The RDB part, if the file has one.
    pub preamble: Option<Preamble>,
    pub(crate) trail: Trail,
    pub(crate) last_mark: LastMark,
    /// The checksum of the intact commands.
    pub(crate) checksum: Checksum,
}

/// Whether a file starts with RDB data.
pub fn has_preamble(file: &Handle) -> bool {
    let mut magic = [0; 6];
    let starts: [&[u8]; 3] = [b"REDIS", b"VALKEY", persist::envelope::MAGIC];
    file.read_exact_at(&mut magic, 0).is_ok() && starts.iter().any(|start| magic.starts_with(start))
}

/// Replays a file up to its padding, and records in `stream_index` where it holds the replication stream.
///
/// # Errors
/// If the file is unreadable, or damaged in any other way than an incomplete end.
pub fn read_file(
    file: &Handle,
    path: &Path,
    replay: &mut dyn Replay,
    stream_index: &mut StreamIndex,
) -> Result<Scan, AofError> {
    file.read_ahead();
    let preamble =
        has_preamble(file).then(|| replay.preamble(Cursor::new(file.clone()))).transpose().map_err(|error| {
            AofError::Damaged {
                path: path.to_owned(),
                offset: error.offset,
                intact: 0,
                damage: Damage::Preamble(error),
            }
        })?;
    let start = preamble.map_or(0, |preamble| preamble.len);
    let failed = Operation::Read.on(path);
    let ending = Ending::of(file).map_err(&failed)?;
    let len = len_without_zeros(file, start..ending.checkable_len).map_err(&failed)?;
    let scan = Scan {
        end: End::Whole,
        intact: start,
        preamble,
        trail: Trail::Unchanged,
        last_mark: LastMark::Absent,
        checksum: Checksum::default(),
    };
    let mut reader = Reader {
        path,
        replay,
        stream_index,
        scan,
        db: 0,
        id: None,
        segment: None,
        first_command: None,
        anchor: (start, Checksum::default()),
        transaction: 0..0,
        intact_before_transaction: 0,
        holes: Holes::default(),
        batch: Vec::new(),
        spans: Vec::new(),
    };
    let mut buffer = Vec::new();
    loop {
        let (kept, at) = (buffer.len(), reader.scan.intact + buffer.len() as u64);
        if at >= len {
            break;
        }
        // Doubling keeps the repeated parsing of a long command linear.
        let more = (len - at).min(kept.max(READ_BYTES) as u64) as usize;
        buffer.reserve_exact(more);
        buffer.resize(kept + more, 0);
        file.read_exact_at(&mut buffer[kept..], at).map_err(&failed)?;
        let used = reader.consume(&buffer)?;
        if reader.scan.end == End::Stopped {
            return Ok(reader.scan);
        }
        buffer.drain(..used);
    }

    reader.find_last_hole(&buffer, ending.stated_len).map_err(|hole| reader.hole(hole))?;
    if reader.scan.intact < ending.data_len {
        reader.check_torn(&buffer)?;
        reader.scan.end = End::Torn;
    }
    Ok(reader.scan)
}

/// After a power loss a file can have its new size without the new contents. The zeros at its end are part of the torn write.
fn len_without_zeros(file: &Handle, mut part: Range<u64>) -> io::Result<u64> {
    let mut block = [0; 4096];
    while part.end > part.start {
        let block = &mut block[..(part.end - part.start).min(4096) as usize];
        part.end -= block.len() as u64;
        file.read_exact_at(block, part.end)?;
        if let Some(last) = block.iter().rposition(|byte| *byte != 0) {
            return Ok(part.end + last as u64 + 1);
        }
    }
    Ok(part.start)
}

struct Reader<'a> {
    path: &'a Path,
    replay: &'a mut dyn Replay,
    stream_index: &'a mut StreamIndex,
    /// `scan.intact` is the place in the file where the buffer starts.
    scan: Scan,
    db: usize,
    /// The replication id of the last valid mark.
    id: Option<ReplicationId>,
    /// Where the commands after the last mark start, if that mark was valid, and how much of the file is whole before them.
    segment: Option<(u64, u64)>,
    /// The place of the first command after the last valid mark. A `SELECT` does not count.
    first_command: Option<u64>,
    /// The end of the last valid mark, or else the start of the commands, and the checksum of the file up to there.
    anchor: (u64, Checksum),
    /// The place in the file of the last transaction.
    transaction: Range<u64>,
    /// How much of the file is whole without that transaction.
    intact_before_transaction: u64,
    holes: Holes,
    /// The commands to replay next: their bytes in the buffer, and their part of `spans`.
    batch: Vec<(Range<usize>, Range<usize>)>,
    spans: Vec<Span>,
}

/// A transaction is replayed only if its `EXEC` is in the file.
fn may_replay_transaction(has_exec: bool) -> bool {
    if breaks(Mutant::AofHalfTransaction) {
        return true;
    }
    has_exec
}

impl Reader<'_> {
    /// Replays the whole commands and transactions in `bytes` and returns their length.
    fn consume(&mut self, bytes: &[u8]) -> Result<usize, AofError> {
        let (mut at, mut summed) = (0, 0);
        loop {
            let first_span = self.spans.len();
            let parsed = record::parse(&bytes[at..], &mut self.spans);
            let Some((record, len)) = parsed.map_err(|damage| self.damaged(at, damage))? else { break };
            let place = self.scan.intact + at as u64;
            let is_nested = self.transaction.contains(&place);
            match record {
                Record::Command => {
                    self.batch.push((at..at + len, first_span..self.spans.len()));
                    self.first_command.get_or_insert(place);
                    self.forget_position();
                }
                Record::Message => {
                    self.spans.truncate(first_span);
                    self.run_batch(bytes)?;
                    self.run_message(bytes[at..at + len].to_vec(), at)?;
                    self.first_command.get_or_insert(place);
                    self.forget_position();
                }
                Record::Select(db) => {
                    self.run_batch(bytes)?;
                    self.db = db;
                    self.forget_position();
                }
                Record::Multi => {
                    let has_exec = self.find_exec(bytes, at, len)?;
                    if !may_replay_transaction(has_exec) {
                        break;
                    }
                }
                Record::Exec if is_nested => {}
                Record::Exec => return Err(self.damaged(at, unexpected("MULTI before EXEC", &bytes[at..]))),
                Record::Timestamp(unix_s) if !is_nested && !self.replay.timestamp(unix_s) => {
                    self.scan.end = End::Stopped;
                    break;
                }
                Record::Timestamp(_) | Record::Skips | Record::Comment => {
                    self.pass_comment(&bytes[at..at + len], place).map_err(|hole| self.hole(hole))?;
                    if record == Record::Skips {
                        self.run_batch(bytes)?;
                        self.replay.skips();
                    }
                    if let Some((start, _)) = self.segment.as_mut().filter(|(start, _)| *start == place) {
                        *start += len as u64;
                    }
                }
                Record::Mark(None) if bytes[at..at + len] == *NO_POSITION => self.discard_marks(LastMark::Void),
                Record::Mark(None) => {
                    self.pass_comment(&bytes[at..at + len], place).map_err(|hole| self.hole(hole))?;
                    self.discard_marks(LastMark::Invalid);
                }
                Record::Mark(Some((mark, expected))) => {
                    self.scan.checksum.add(&bytes[summed..at + len - MARK_END_BYTES]);
                    let actual = self.scan.checksum;
                    summed = at + len;
                    self.scan.checksum.add(&bytes[summed - MARK_END_BYTES..summed]);
                    self.take_mark(mark, (expected, actual), place..place + len as u64)?;
                }
            }
            at += len;
            if self.batch.len() == BATCH {
                self.run_batch(bytes)?;
            }
        }
        self.run_batch(bytes)?;
        self.scan.checksum.add(&bytes[summed..at]);
        self.stream_index.recent.take(self.scan.intact, &bytes[..at]);
        self.scan.intact += at as u64;
        self.replay.progress(at as u64);
        Ok(at)
    }

    /// Whether the transaction whose `MULTI` has `len` bytes at `start` ends within `bytes`.
    fn find_exec(&mut self, bytes: &[u8], start: usize, len: usize) -> Result<bool, AofError> {
        let (mut at, spans) = (start + len, self.spans.len());
        let place = self.scan.intact + start as u64;
        self.transaction = place..u64::MAX;
        self.intact_before_transaction = self.holes.pass_end(place).map_or_else(|hole| hole.intact, |()| place);

        while let Some((record, len)) =
            record::parse(&bytes[at..], &mut self.spans).map_err(|damage| self.damaged(at, damage))?
        {
            self.spans.truncate(spans);
            if record == Record::Multi {
                return Err(self.damaged(at, unexpected("EXEC before the next MULTI", &bytes[at..])));
            }
            at += len;
            if record == Record::Exec {
                self.transaction.end = self.scan.intact + at as u64;
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn run_batch(&mut self, bytes: &[u8]) -> Result<(), AofError> {
        if !self.batch.is_empty() {
            let args = |(place, spans): &(Range<usize>, Range<usize>)| {
                Args::new(&bytes[place.clone()], &self.spans[spans.clone()])
            };
            let result = self.replay.commands(self.db, &self.batch.iter().map(args).collect::<Vec<_>>());
            result.map_err(|(index, refusal)| self.damaged(self.batch[index].0.start, Damage::Refused(refusal)))?;
        }
        self.batch.clear();
        self.spans.clear();
        Ok(())
    }

    /// Replays a wrapped message in the form that it has in the stream. It begins at the byte `at` of the buffer.
    fn run_message(&mut self, mut command: Vec<u8>, at: usize) -> Result<(), AofError> {
        messages::unwrap_all(&mut command);
        record::parse(&command, &mut self.spans).map_err(|damage| self.damaged(at, damage))?;

        let result = self.replay.commands(self.db, &[Args::new(&command, &self.spans)]);
        self.spans.clear();
        result.map_err(|(_, refusal)| self.damaged(at, Damage::Refused(refusal)))
    }

    fn take_mark(
        &mut self,
        mark: Mark,
        (expected, actual): (Checksum, Checksum),
        place: Range<u64>,
    ) -> Result<(), AofError> {
        let start = place.start.checked_sub(mark.len);
        let is_valid = actual == expected;
        self.pass_mark(mark, is_valid, place.clone()).map_err(|hole| self.hole(hole))?;

        // Removing or adding commands by hand changes the length. The same length with other contents is corruption.
        if let Some((offset, intact)) = self.segment.filter(|(at, _)| !is_valid && mark.len > 0 && Some(*at) == start) {
            let damage = Damage::Checksum { expected: expected.0, got: actual.0 };
            return Err(AofError::Damaged { path: self.path.to_owned(), offset, intact, damage });
        }
        let (true, Some(start), Some(id)) = (is_valid, start, mark.id.or(self.id)) else {
            self.discard_marks(LastMark::Invalid);
            return Ok(());
        };

        // A start that finds commands after the last mark begins a new history. Its offsets can meet the old ones by chance.
        // At a file's first mark, the earlier ID is unknown.
        let has_unmarked_commands = self.first_command.take().is_some_and(|first| first < start);
        if has_unmarked_commands && self.id != Some(id) {
            self.stream_index.clear();
        }

        self.id = Some(id);
        self.replay.mark();
        self.stream_index.recent.announce(start..place.start, mark.offset - mark.len..mark.offset);
        let follows_mark = self.segment.replace((place.end, self.intact_before(place.end))).is_some();
        self.scan.trail = Trail::Known(Position { id, offset: mark.offset }, self.db);
        if !self.transaction.contains(&place.start) {
            self.scan.last_mark = LastMark::EndsAt(place.end);
            let to = Position { id, offset: mark.offset };
            self.replay.appended(Append { from: mark.offset - mark.len, to, start, end: place.end });
        }
        // A stretch must begin where the checksum is known. Before the first mark that can be gigabytes away.
        let (anchor, before) = std::mem::replace(&mut self.anchor, (place.end, self.scan.checksum));
        if follows_mark || start.saturating_sub(anchor) <= STRETCH_BYTES {
            self.stream_index.add(self.path, anchor..place.end, before, mark.offset - mark.len..mark.offset);
        } else {
            self.stream_index.add(self.path, place.end..place.end, self.scan.checksum, mark.offset..mark.offset);
        }
        Ok(())
    }

    fn forget_position(&mut self) {
        if !breaks(Mutant::AofUnmarkedKeepsPosition) {
            self.scan.trail = Trail::Unknown;
        }
    }

    fn discard_marks(&mut self, last_mark: LastMark) {
        self.scan.trail = Trail::Unknown;
        self.id = None;
        self.segment = None;
        self.scan.last_mark = last_mark;
        self.stream_index.clear();
    }

    fn pass_comment(&mut self, line: &[u8], place: u64) -> Result<(), Hole> {
        self.holes.pass_comment(line, place, self.intact_before(place))
    }

    fn pass_mark(&mut self, mark: Mark, is_valid: bool, place: Range<u64>) -> Result<(), Hole> {
        let intact = self.intact_before(place.end);
        self.holes.pass_mark(mark, is_valid, place, intact)
    }

    /// Looks at the end of the data. Its `rest` was not replayed: a hole may have swallowed an `EXEC` or a line feed.
    fn find_last_hole(&mut self, rest: &[u8], stated_len: Option<u64>) -> Result<(), Hole> {
        self.holes.pass_end(self.scan.intact)?;

        let mut at = 0;
        while let Ok(Some((record, len))) = record::parse(&rest[at..], &mut Vec::new()) {
            let place = self.scan.intact + at as u64;
            if let Record::Mark(Some((mark, _))) = record {
                self.pass_mark(mark, false, place..place + len as u64)?;
            } else if rest[at] == b'#' {
                self.pass_comment(&rest[at..at + len], place)?;
            }
            at += len;
        }

        if rest[at..].starts_with(b"#") {
            self.pass_comment(&rest[at..], self.scan.intact + at as u64)?;
        }
        self.holes.pass_end(self.scan.intact + rest.len() as u64)?;
        self.holes.expect_data_up_to(stated_len.unwrap_or(0))
    }

    /// Only the start of a valid record or transaction is a torn end.
    fn check_torn(&self, rest: &[u8]) -> Result<(), AofError> {
        let mut at = 0;
        while let Ok(Some((_, len))) = record::parse(&rest[at..], &mut Vec::new()) {
            at += len;
        }
        record::check_prefix(&rest[at..]).map_err(|damage| self.damaged(at, damage))?;
        // A corrupt length can swallow the rest of the file and look like a torn write. A mark at the very end gives it away.
        let last_line = rest.split_inclusive(|byte| *byte == b'\n').next_back().unwrap_or_default();
        let ends_in_mark = matches!(record::parse(last_line, &mut Vec::new()), Ok(Some((Record::Mark(Some(_)), _))));
        if ends_in_mark && !self.transaction.contains(&self.scan.intact) {
            return Err(self.damaged(0, unexpected("a command that ends before the next position mark", rest)));
        }
        Ok(())
    }

    fn intact_before(&self, offset: u64) -> u64 {
        if self.transaction.contains(&offset) { self.intact_before_transaction } else { offset }
    }

    fn damaged(&self, at: usize, damage: Damage) -> AofError {
        let offset = self.scan.intact + at as u64;
        if let Some(hole) = self.holes.ending_at(offset).filter(|_| !matches!(damage, Damage::Refused(_))) {
            return self.hole(hole);
        }
        AofError::Damaged { path: self.path.to_owned(), offset, intact: self.intact_before(offset), damage }
    }

    fn hole(&self, Hole { offset, intact }: Hole) -> AofError {
        AofError::Damaged { path: self.path.to_owned(), offset, intact, damage: Damage::Hole }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::fuzz::{Commands, read_bytes};

    /// Builds a file from lines: a command, or `@` for a mark that covers the commands since the last one.
    fn file(lines: &[&str]) -> Vec<u8> {
        let (mut bytes, mut offset, mut start) = (Vec::new(), 100, 0);
        for line in lines {
            if *line == "@" {
                let len = (bytes.len() - start) as u64;
                offset += len;
                Mark { offset, len, id: ReplicationId::parse(&[b'a'; 40]) }.encode(Checksum::default(), &mut bytes);
                start = bytes.len();
            } else {
                resp::encode_command(&mut bytes, line.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter());
            }
        }
        bytes
    }

    fn offset(scan: &Scan) -> Option<u64> {
        if let Trail::Known(position, _) = scan.trail { Some(position.offset) } else { None }
    }

    #[test]
    fn a_file_cut_at_any_byte_yields_its_whole_transactions() {
        let lines = ["@", "SET a 1", "@", "MULTI", "SELECT 3", "SET b 2", "SET c 3", "EXEC", "@"];
        // Whole lines, commands replayed, position.
        let stages =
            [(0, 0, None), (1, 0, Some(100)), (2, 1, None), (3, 1, Some(127)), (8, 3, None), (9, 3, Some(233))];
        let whole = file(&lines);
        for (cut, zeros) in (0..=whole.len()).flat_map(|cut| [(cut, 0), (cut, 5000)]) {
            let (scan, Commands(commands)) = read_bytes(&[&whole[..cut], &vec![0; zeros]].concat()).unwrap();
            let (count, replayed, position) =
                *stages.iter().rfind(|stage| file(&lines[..stage.0]).len() <= cut).unwrap();
            let intact = file(&lines[..count]).len();
            assert_eq!((scan.intact, commands.len(), offset(&scan)), (intact as u64, replayed, position), "{cut}");
            assert_eq!(scan.end == End::Whole, intact == cut + zeros);
        }
    }

    #[test]
    fn a_file_with_other_line_ends_is_damaged_and_not_torn() {
        let long = format!("SET k {}", "v".repeat(100_000));
        for lines in [&["SET a 1"][..], &["SELECT 0", "MULTI", "SET a 1", "EXEC"], &["@", "SET a 1", "@"], &[&long]] {
            for line_end in ["\n", "\r", "\r\r\n"] {
                let converted = String::from_utf8(file(lines)).unwrap().replace("\r\n", line_end);
                for before in [Vec::new(), file(&["SET whole 1"]), file(&["MULTI", "SET whole 1"])] {
                    let error = read_bytes(&[&before, converted.as_bytes()].concat()).map(|_| ()).unwrap_err();
                    assert!(error.to_string().contains("changed the line ends"), "{line_end:?}: {error}");
                }
            }
        }
    }

    #[test]
    fn an_end_that_no_command_starts_with_is_damaged_and_not_torn() {
        for end in ["*x", "*-1", "*2 words", "*1\r\n+", "*1\r\n$x", "*1\r\n$-", "*2\r\n$1\r\nabc", "*1\r\n$1\r\nab"] {
            assert!(read_bytes(&[file(&["SET a 1"]), end.into()].concat()).is_err(), "{end:?}");
        }
    }

    #[test]
    fn no_flipped_bit_between_marks_goes_unnoticed() {
        let lines = ["@", "SET key 0123456789", "@", "SET other 0123456789", "@"];
        let parts = [1, 3].map(|line| file(&lines[..line]).len()..file(&lines[..=line]).len());
        for (at, bit) in parts.into_iter().flatten().flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut bytes = file(&lines);
            bytes[at] ^= 1 << bit;
            assert!(read_bytes(&bytes).is_err(), "byte {at}, bit {bit}");
        }
    }

    #[test]
    fn no_bit_that_flips_after_loading_leaves_the_index() {
        let bytes = file(&["SET first 0123456789", "@", "SET other 0123456789", "@"]);
        let (open, mut stream_index) = (crate::format::fuzz::file_of, StreamIndex::default());
        read_file(&open(&bytes), "file".as_ref(), &mut Commands::default(), &mut stream_index).unwrap();
        let stretch = stream_index.stretches().next().unwrap();
        let stream = file(&["SET first 0123456789", "SET other 0123456789"]);
        assert_eq!(stretch.read(&open(&bytes)).unwrap(), stream);
        for (at, bit) in (0..bytes.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1 << bit;
            assert!(stretch.read(&open(&damaged)).ok().is_none_or(|read| read == stream), "byte {at}, bit {bit}");
        }
    }

    #[test]
    fn the_stream_continues_under_a_new_id_only_if_no_unmarked_command_lies_between() {
        let write = file(&["SET a 1"]);
        let end = 100 + write.len() as u64;

        for (between, letter, start) in [("SELECT 1", b'b', 100), ("SET b 2", b'a', 100), ("SET b 2", b'b', end)] {
            let mut bytes = file(&["SET a 1", "@", between]);
            Mark { offset: end, len: 0, id: ReplicationId::parse(&[letter; 40]) }
                .encode(Checksum::default(), &mut bytes);

            let mut stream_index = StreamIndex::default();
            let opened = crate::format::fuzz::file_of(&bytes);
            read_file(&opened, "file".as_ref(), &mut Commands::default(), &mut stream_index).unwrap();
            assert_eq!(stream_index.offsets(), Some(start..end), "{between}, {}", letter as char);
        }
    }

    #[test]
    fn a_file_with_a_command_removed_by_hand_loads_without_a_position() {
        let text = String::from_utf8(file(&["@", "SET a 1", "FLUSHALL", "@", "SET b 2", "@"])).unwrap();
        let (scan, Commands(commands)) = read_bytes(text.replace("*1\r\n$8\r\nFLUSHALL\r\n", "").as_bytes()).unwrap();
        assert_eq!((scan.end, commands.len(), offset(&scan)), (End::Whole, 2, None));
    }

    #[test]
    fn commands_and_transactions_may_be_longer_than_a_read() {
        let long = format!("SET k {}", "v".repeat(READ_BYTES * 3 / 2));
        let (scan, Commands(commands)) = read_bytes(&file(&["@", &long, "MULTI", &long, &long, "EXEC", "@"])).unwrap();
        assert_eq!((scan.end, commands.len(), offset(&scan).is_some()), (End::Whole, 3, true));
    }
}
