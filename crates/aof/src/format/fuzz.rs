//! The entry point of the fuzz target `aof`: any bytes as a manifest, as a doubt, and as a file of commands and annotations.

use crate::format::doubt::FileDoubt;
use crate::format::error::{AofError, ManifestFault, Refusal};
use crate::format::manifest::Manifest;
use crate::format::padding::{END_LINE_BYTES, LINE_BYTES_MIN, data_len, end_line};
use crate::format::reader::{End, Preamble, Replay, Scan, read_file};
use crate::format::recent::Recent;
use crate::format::record::{self, Checksum, Record};
use crate::format::stream_index::StreamIndex;
use persist::RdbError;
use persist::disk::{Cursor, File, Handle, Stat};
use resp::Args;
use std::io::{self, ErrorKind::ReadOnlyFilesystem, Read};
use std::sync::Arc;

/// Less than most inputs have, so that the collected stream drops its oldest bytes.
const BACKLOG_BYTES: u64 = 64;

#[derive(Debug)]
struct ReadOnlyFile(Vec<u8>);

impl File for ReadOnlyFile {
    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        self.0.get(at as usize..).unwrap_or_default().read(buffer)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(ReadOnlyFilesystem.into())
    }

    fn truncate(&self, _: u64) -> io::Result<()> {
        Err(ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn discard(&self, _: u64) -> io::Result<()> {
        Err(ReadOnlyFilesystem.into())
    }

    fn stat(&self) -> io::Result<Stat> {
        Ok(Stat { len: self.0.len() as u64, is_file: true, modified: std::time::UNIX_EPOCH, identity: (0, 0) })
    }

    fn space(&self) -> io::Result<u64> {
        Ok(0)
    }
}

/// The replayed commands, each with its database.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Commands(pub Vec<(usize, Vec<u8>)>);

impl Replay for Commands {
    /// The target `rdb` covers the preamble. Here it ends after its first six bytes.
    fn preamble(&mut self, _: Cursor) -> Result<Preamble, Box<RdbError>> {
        Ok(Preamble { len: 6, position: None })
    }

    fn commands(&mut self, db: usize, commands: &[Args]) -> Result<(), (usize, Refusal)> {
        self.0.extend(commands.iter().map(|args| (db, args.raw().to_vec())));
        Ok(())
    }
}

pub(crate) fn file_of(bytes: &[u8]) -> Handle {
    Arc::new(ReadOnlyFile(bytes.to_vec()))
}

pub(crate) fn read_bytes(bytes: &[u8]) -> Result<(Scan, Commands), AofError> {
    let file = file_of(bytes);
    let (mut commands, mut stream_index) = (Commands::default(), StreamIndex::default());
    stream_index.recent = Recent::new(BACKLOG_BYTES, bytes.len() as u64);
    let scan = read_file(&file, "file".as_ref(), &mut commands, &mut stream_index)?;

    let recent = std::mem::take(&mut stream_index.recent);
    assert!(recent.finish(stream_index.offsets().unwrap_or(0..0)).len() as u64 <= BACKLOG_BYTES);

    for stretch in stream_index.stretches() {
        // A forged mark may point into a command: that must end in an error, not in a panic.
        let _ = stretch.read(&file);
    }
    Ok((scan, commands))
}

/// Gives every mark the right checksum, which a fuzzer would hardly find.
fn with_valid_marks(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        if let Ok(Some((Record::Mark(Some((mark, _))), _))) = record::parse(line, &mut Vec::new()) {
            mark.encode(Checksum::default(), &mut out);
        } else {
            out.extend_from_slice(line);
        }
    }
    out
}

/// The padding in this last part of a file whose data has this length.
pub(super) fn padding_lines(part: std::ops::Range<u64>, data_len: u64) -> Vec<u8> {
    let mut bytes = vec![b'#'; (part.end - part.start) as usize];
    // A line feed at the very start would be an empty line, which is no comment.
    let first_end = (part.start + 2).next_multiple_of(LINE_BYTES_MIN);
    for end in (first_end..part.end).step_by(LINE_BYTES_MIN as usize) {
        bytes[(end - 1 - part.start) as usize] = b'\n';
    }

    let line_at = bytes.len() - END_LINE_BYTES;
    bytes[line_at - 1] = b'\n';
    bytes[line_at..].copy_from_slice(&end_line(data_len));
    bytes
}

/// Adds padding whose end line states some length within the bytes, or just beyond them.
fn with_padding(bytes: &[u8]) -> Vec<u8> {
    let len = bytes.len() as u64;
    let stated = u64::from(record::crc32c(bytes)) % (len + 8);
    [bytes, &padding_lines(len..(len + 128).next_multiple_of(64), stated)].concat()
}

/// Reads `data` in every format of this crate.
///
/// # Panics
/// If a manifest changes when it is written and read again, or if the part of a file that is reported as intact is not.
pub fn fuzz_aof(data: &[u8]) {
    match Manifest::parse(data) {
        Ok(manifest) => match Manifest::parse(manifest.text().as_bytes()) {
            Ok(again) => assert_eq!(again, manifest),
            // Quoting makes a name longer, though no name that a file system accepts gets too long.
            Err((_, fault)) => assert_eq!(fault, ManifestFault::LongLine),
        },
        Err((_, fault)) => assert!(!fault.to_string().is_empty()),
    }
    let doubt = FileDoubt::from_file(data);
    assert!(doubt == FileDoubt::END || doubt.to_file().as_bytes() == data);
    let marked = with_valid_marks(data);
    for bytes in [data, &marked, &with_padding(&marked)] {
        let last = crate::format::marks::last_whole_append(&file_of(bytes)).expect("the bytes are in memory");
        assert!(last.is_none_or(|last| bytes[..last.end as usize].ends_with(b"\r\n")));
        let (intact, commands) = match read_bytes(bytes) {
            Ok((scan, commands)) => (scan.intact, Some(commands)),
            Err(AofError::Damaged { intact, .. }) => (intact, None),
            Err(error) => panic!("{error}"),
        };
        let intact = &bytes[..intact as usize];
        // Like Redis, the parser does not look at the two bytes after an argument. Zeros there read as a torn write.
        // An end line among the comments becomes the file's own when the part ends there.
        let has_padding = data_len(&file_of(intact)).expect("the bytes are in memory") < intact.len() as u64;
        if !intact.ends_with(&[0]) && !has_padding {
            let (scan, again) = read_bytes(intact).expect("the intact part loads");
            assert_eq!(scan.end, End::Whole);
            assert!(commands.is_none_or(|commands| commands == again));
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_corpus_runs() {
        let corpus = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/aof")).unwrap();
        let inputs: Vec<_> = corpus.map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect();
        assert!(!inputs.is_empty());
        for input in &inputs {
            super::fuzz_aof(input);
        }
    }
}
