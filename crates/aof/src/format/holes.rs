//! A *hole* is [padding](crate::format::padding) in the place of data. A power loss or a lost write leaves one, and so
//! does a copy that reads the padding first, and later the data after it.
//!
//! ```text
//!   … #POS │ ######\n ######\n │ commands #POS           the mark shows that a part of the stream is missing
//!   … #POS │ ######\n ######\n ######\n #END:…           the end line states a length beyond the start of the padding
//!   … #POS │ commands ######\n ######\n                  the mark of the last append is missing, and the end line too
//! ```
//! Other padding is a comment: Redis and the releases before 0.10 append after it.

use crate::format::padding::{LINE_BYTES_MIN, stated_len_at};
use crate::format::record::Mark;
use std::ops::Range;

/// Where a hole is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hole {
    /// The first byte that is known to be padding.
    pub offset: u64,
    /// How much of the file is whole. Padding can begin inside a value, so this is no later than the mark before it.
    pub intact: u64,
}

/// Follows the annotations of a file, and finds the holes among them.
#[derive(Debug, Default)]
pub(crate) struct Holes {
    last_mark: Option<PassedMark>,
    /// The first padding after that mark.
    suspect: Option<Hole>,
    /// The byte after the last padding.
    padding_end: u64,
    /// The last unbroken run of lines with padding, with its end line.
    lines: Range<u64>,
}

#[derive(Clone, Copy, Debug)]
struct PassedMark {
    /// The replication offset.
    offset: u64,
    end: u64,
    /// How much of the file is whole before `end`.
    intact: u64,
}

/// How many bytes at the start of a comment may be padding. A copy can resume in the middle of a line.
fn padding_len(line: &[u8]) -> usize {
    if line.ends_with(b"#\n") || line.ends_with(b"##") {
        return line.len();
    }

    let len = line.iter().take_while(|byte| **byte == b'#').count();
    if len > 1 { len } else { 0 }
}

impl Holes {
    /// Takes a line that is neither a command nor a mark. `intact`: how much of the file is whole before it.
    pub(crate) fn pass_comment(&mut self, line: &[u8], place: u64, intact: u64) -> Result<(), Hole> {
        if let Some(stated_len) = stated_len_at(line, place) {
            self.add_line(line, place);
            return self.expect_data_up_to(stated_len);
        }

        let len = padding_len(line);
        if len > 0 {
            let intact = self.last_mark.map_or(intact, |mark| mark.intact);
            self.suspect.get_or_insert(Hole { offset: place, intact });
            self.padding_end = place + len as u64;
            self.add_line(line, place);
        }
        Ok(())
    }

    fn add_line(&mut self, line: &[u8], place: u64) {
        if self.lines.end != place {
            self.lines.start = place;
        }
        self.lines.end = place + line.len() as u64;
    }

    /// Takes a mark. `is_valid`: its checksum matches, so all padding before it was there when it was written.
    pub(crate) fn pass_mark(&mut self, mark: Mark, is_valid: bool, place: Range<u64>, intact: u64) -> Result<(), Hole> {
        if let Some(hole) = self.suspect.take()
            && !is_valid
            && self.lacks_stream_before(mark, place.start)
        {
            return Err(hole);
        }

        self.last_mark = Some(PassedMark { offset: mark.offset, end: place.end, intact });
        Ok(())
    }

    /// An edit by hand breaks the checksums too. But it leaves the marks in place, and moves the bytes between them.
    fn lacks_stream_before(&self, mark: Mark, place: u64) -> bool {
        let lacks_mark = match self.last_mark {
            Some(last) => mark.offset - mark.len > last.offset,
            None => mark.id.is_none(),
        };

        let replaced = self.last_mark.map_or(0, |last| last.end)..self.padding_end;
        lacks_mark || place.checked_sub(mark.len).is_some_and(|start| replaced.contains(&start))
    }

    /// No whole command follows this byte. Intact padding up to here begins at a mark. That shows a hole if a power
    /// loss has taken the end line, as it can while the padding grows.
    pub(crate) fn pass_end(&self, len: u64) -> Result<(), Hole> {
        let follows_commands = self.last_mark.is_some_and(|mark| mark.end < self.lines.start);
        match self.ending_at(len) {
            Some(hole) if follows_commands && len.is_multiple_of(LINE_BYTES_MIN) => Err(hole),
            Some(_) | None => Ok(()),
        }
    }

    /// Takes the length that an end line states.
    pub(crate) fn expect_data_up_to(&self, stated_len: u64) -> Result<(), Hole> {
        match self.suspect {
            Some(hole) if hole.offset < stated_len => Err(hole),
            Some(_) | None => Ok(()),
        }
    }

    /// The padding that ends at this byte. It is a hole if no record begins there: the data resumes within one.
    pub(crate) fn ending_at(&self, place: u64) -> Option<Hole> {
        self.suspect.filter(|_| self.lines.end == place)
    }
}

#[cfg(test)]
mod tests {
    use crate::format::error::{AofError, Damage};
    use crate::format::fuzz::{padding_lines, read_bytes};
    use crate::format::reader::End;
    use crate::format::record::{Checksum, Mark};
    use repl::ReplicationId;

    const FILE_BYTES: u64 = 1024;
    const WRITES: [&str; 5] = ["SET a 1", "FLUSHALL", "MULTI,SET b 2,SET c 3,EXEC", "SET d 4,SET e 5", "SET f 6"];

    fn commands(text: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        for command in text.split(',') {
            resp::encode_command(&mut bytes, command.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter());
        }
        bytes
    }

    /// Adds an append for each text, as one run of a server does. Returns where each ends.
    fn append(file: &mut Vec<u8>, mut offset: u64, texts: &[&str]) -> Vec<usize> {
        let mut id = ReplicationId::parse(&[b'a'; 40]);
        let mut ends = Vec::new();
        for stream in texts.iter().map(|text| commands(text)) {
            let len = stream.len() as u64;
            offset += len;
            file.extend(stream);
            Mark { offset, len, id: id.take() }.encode(Checksum::default(), file);
            ends.push(file.len());
        }
        ends
    }

    fn written() -> (Vec<u8>, Vec<usize>) {
        let mut data = Vec::new();
        let ends = append(&mut data, 100, &WRITES);
        (data, ends)
    }

    fn padded(data: &[u8]) -> Vec<u8> {
        [data, &padding_lines(data.len() as u64..FILE_BYTES, data.len() as u64)].concat()
    }

    fn replace(file: &[u8], old: &[u8], new: &[u8]) -> Vec<u8> {
        let at = file.windows(old.len()).position(|window| window == old).unwrap();
        [&file[..at], new, &file[at + old.len()..]].concat()
    }

    /// How much of a file with a hole is whole.
    #[track_caller]
    fn intact_before_hole(file: &[u8]) -> usize {
        match read_bytes(file) {
            Err(AofError::Damaged { intact, damage: Damage::Hole, .. }) => intact as usize,
            other => panic!("{other:?} for {}", file.escape_ascii()),
        }
    }

    #[test]
    fn padding_before_the_stated_end_is_a_hole_also_if_redis_has_continued_the_file() {
        let (data, ends) = written();
        for kept in [0].into_iter().chain(ends[..ends.len() - 1].iter().copied()) {
            let file = [&data[..kept], &padding_lines(kept as u64..FILE_BYTES, data.len() as u64)].concat();

            assert_eq!(intact_before_hole(&file), kept);
            assert_eq!(intact_before_hole(&[file, commands("SET later 1")].concat()), kept);
        }
    }

    #[test]
    fn padding_in_the_place_of_appends_is_a_hole_without_an_end_line_too() {
        let (data, ends) = written();
        for (first, last) in [(0, 1), (0, 2), (1, 2), (1, 3), (2, 3)] {
            let mut file = data.clone();
            file[ends[first]..ends[last]].fill(b'#');
            file[ends[last] - 1] = b'\n';

            assert_eq!(intact_before_hole(&file), ends[first]);
        }
    }

    #[test]
    fn padding_from_any_byte_to_any_later_line_changes_no_command_unnoticed() {
        let (data, _) = written();
        let (_, whole) = read_bytes(&data).unwrap();

        for start in 0..data.len() {
            for end in ((start + 2).next_multiple_of(64)..data.len() + 64).step_by(64) {
                let mut file = padded(&data);
                file[start..end].copy_from_slice(&padded(&data[..start])[start..end]);

                assert!(read_bytes(&file).ok().is_none_or(|(_, read)| read == whole), "{start}..{end}");
            }
        }
    }

    #[test]
    fn padding_in_the_place_of_the_last_mark_is_a_hole_if_the_end_line_is_lost() {
        let (data, _) = written();
        let unmarked = [data.clone(), commands("SET later 1")].concat();

        for rest in [&b""[..], &[0; 100], b"*3\r\n"] {
            assert_eq!(intact_before_hole(&[&padded(&unmarked)[..768], rest].concat()), data.len());
        }
    }

    #[test]
    fn a_file_that_was_continued_after_intact_padding_is_whole() {
        let (data, _) = written();
        for before in [padded(&data), padded(&data)[..768].to_vec()] {
            let by_redis = [before.clone(), commands("SET later 1")].concat();
            let mut by_release = before;
            append(&mut by_release, 5000, &["SET later 1"]);

            for file in [by_redis, by_release] {
                let (scan, read) = read_bytes(&file).unwrap();
                assert_eq!((scan.end, read.0.len()), (End::Whole, 8));
            }
        }
    }

    #[test]
    fn an_edit_by_hand_is_no_hole() {
        let mut data = Vec::new();
        append(&mut data, 100, &["SET a 1"]);
        // This comment keeps the start of an append in one page.
        data.extend(b"#####\n");
        append(&mut data, 127, &["FLUSHALL,SET b 2", "SET c 3"]);

        for note in ["", "# removed\r\n", "## The FLUSHALL of Monday was here\r\n"] {
            for file in [data.clone(), padded(&data)] {
                let edited = replace(&file, &commands("FLUSHALL"), note.as_bytes());
                assert_eq!(read_bytes(&edited).unwrap().1.0.len(), 3, "{note:?}");
            }
        }
    }
}
