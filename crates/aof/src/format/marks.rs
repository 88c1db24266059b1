//! Reads a file of commands for its position marks alone.

use crate::format::error::{AofError, Refusal};
use crate::format::reader::{Append, LastMark, Preamble, Replay, Scan, read_file};
use crate::format::record::{self, Checksum, MARK_END_BYTES, Record, unexpected};
use crate::format::stream_index::StreamIndex;
use persist::RdbError;
use persist::disk::{Cursor, Handle};
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

/// A longer line is read in pieces.
const LINE_BYTES_MAX: u64 = 64 << 10;

/// Reads a file for its marks alone.
#[derive(Default)]
pub(crate) struct Marks {
    /// The end of the last valid mark so far.
    pub end: Option<u64>,
}

impl Replay for Marks {
    fn preamble(&mut self, _: Cursor) -> Result<Preamble, Box<RdbError>> {
        Ok(Preamble { len: 0, position: None })
    }

    fn commands(&mut self, _: usize, _: &[resp::Args]) -> Result<(), (usize, Refusal)> {
        Ok(())
    }

    fn appended(&mut self, append: Append) {
        self.end = Some(append.end);
    }
}

impl Marks {
    /// Verifies a file of commands. Unlike a single server, a member takes a last mark that does not match for damage, and not for an edit.
    pub(crate) fn verify(&mut self, file: &Handle, path: &Path) -> Result<Scan, AofError> {
        let scan = read_file(file, path, self, &mut StreamIndex::default())?;
        if scan.last_mark == LastMark::Invalid {
            let (intact, damage) =
                (self.end.unwrap_or(0), unexpected("a position mark with the right checksum", b"#POS"));
            return Err(AofError::Damaged { path: path.to_owned(), offset: intact, intact, damage });
        }
        Ok(scan)
    }
}

/// The files whose marks a scan has found valid already, each with that scan and the end of its last mark.
#[derive(Default)]
pub(crate) struct Verified(Vec<(PathBuf, Scan, Option<u64>)>);

impl Verified {
    pub(crate) fn add(&mut self, path: PathBuf, scan: Scan, end: Option<u64>) {
        assert_ne!(scan.last_mark, LastMark::Invalid, "only a valid file counts as verified");
        self.0.push((path, scan, end));
    }

    /// [`Marks::verify`], unless the file is known. Also returns the end of the last valid mark.
    pub(crate) fn verify(&self, file: &Handle, path: &Path) -> (Result<Scan, AofError>, Option<u64>) {
        if let Some((_, scan, end)) = self.0.iter().find(|(known, ..)| known == path) {
            return (Ok(*scan), *end);
        }

        let mut marks = Marks::default();
        (marks.verify(file, path), marks.end)
    }
}

/// Verifies a member's incremental file as its start does. Returns the length up to the last valid mark before any damage, and that damage.
pub fn verify_marks(file: &Handle, path: &Path) -> (u64, Option<AofError>) {
    let mut marks = Marks::default();
    let damage = marks.verify(file, path).err();
    (marks.end.unwrap_or(0), damage)
}

/// An append whose bytes match the checksums of the marks before and after it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WholeAppend {
    /// The replication offset in its mark.
    pub offset: u64,
    /// Where it ends in the file.
    pub end: u64,
}

/// Finds the last whole append, whatever lies before it. It goes by lines, since a damaged length would mislead the parser.
pub(crate) fn last_whole_append(file: &Handle) -> io::Result<Option<WholeAppend>> {
    let mut reader = BufReader::new(Cursor::new(file.clone()));
    let (mut line, mut end, mut checksum, mut last) = (Vec::new(), 0, Checksum::default(), None);
    while reader.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? > 0 {
        end += line.len() as u64;
        let mut rest = &line[..];
        if line.starts_with(b"#POS:")
            && let Ok(Some((Record::Mark(Some((mark, stated))), _))) = record::parse(&line, &mut Vec::new())
        {
            let covered;
            (covered, rest) = line.split_at(line.len() - MARK_END_BYTES);
            checksum.add(covered);
            if std::mem::replace(&mut checksum, stated) == stated {
                last = Some(WholeAppend { offset: mark.offset, end });
            }
        }
        checksum.add(rest);
        line.clear();
    }
    Ok(last)
}
