//! How much of its own data a member knows to be committed (rule 35).
//!
//! Elections keep all committed writes, unless an operator has put old files under a voter. This knowledge lets a member notice that
//! before a full sync erases the last copy. It outlasts a restart in the *commit note*, one line that is never synced:
//!
//! ```text
//!   <group> <epoch> <offset>
//! ```
//! A missing, old or damaged note only means that the member knows less. The note names no more than the member has stored, so a note beyond
//! the data shows that the files have lost their end (rule 51).

use crate::quorum::formats::record::{Id, Position, parse_number};

/// A note is padded to this length, so that it can be overwritten in place.
const NOTE_BYTES: usize = 64;

/// The last position that is known to be committed, and the offset in the note.
#[derive(Clone, Copy, Debug, Default)]
pub struct KnownCommit {
    position: Option<Position>,
    noted: u64,
}

impl KnownCommit {
    /// Reads the commit note of the last run. The note counts only for data of its own group; the data ends at `data`.
    pub fn recall(note: &[u8], group: Id, data: Position) -> Self {
        let position = parse_note(note).filter(|(noted, at)| *noted == group && at.epoch <= data.epoch);
        let position = position.map(|(_, at)| Position { offset: at.offset.min(data.offset), ..at });
        Self { position, noted: position.map_or(0, |at| at.offset) }
    }

    pub fn offset(self) -> Option<u64> {
        self.position.map(|at| at.offset)
    }

    /// Raises the known commit position. This server's data ends at `data`, and the primary of that epoch has committed up to `commit`.
    pub fn raise(&mut self, data: Position, commit: u64) {
        let offset = commit.min(data.offset);
        if offset > self.offset().unwrap_or(0) {
            self.position = Some(Position { offset, ..data });
        }
    }

    /// The text of the note, if it has to change. The member has stored its data up to `stored`.
    pub fn take_note(&mut self, group: Id, stored: u64) -> Option<String> {
        let Position { epoch, offset } = self.position?;
        let offset = Some(offset.min(stored)).filter(|offset| *offset > self.noted)?;
        self.noted = offset;
        Some(format!("{:<1$}\n", format!("{group} {epoch} {offset}"), NOTE_BYTES - 1))
    }
}

pub fn parse_note(note: &[u8]) -> Option<(Id, Position)> {
    let text = str::from_utf8(note).ok().filter(|text| text.len() == NOTE_BYTES)?;
    let [group, epoch, offset] = text.split_ascii_whitespace().collect::<Vec<_>>()[..] else { return None };
    Some((Id::parse(group)?, Position { epoch: parse_number(epoch)?, offset: parse_number(offset)? }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_note_of_a_released_build_is_read() {
        let note = include_bytes!("../../../../../tests/fixtures/released/feaccbc/note.commit");
        let position = Position { epoch: 1_885_922_359_677_602, offset: 294 };
        assert_eq!(parse_note(note), Some((Id(0x21d2_4b34_b4e7_b7d8), position)));
    }

    #[test]
    fn a_note_counts_only_for_data_of_its_group_and_epoch() {
        let mut known = KnownCommit::default();
        known.raise(Position { epoch: 3, offset: 500 }, 400);
        assert!(known.take_note(Id(7), 350).unwrap().contains(" 3 350 "), "a note names only what is stored");
        let note = known.take_note(Id(7), 500).unwrap();
        assert_eq!(known.take_note(Id(7), 500), None);
        let recall = |note: &str, group, epoch, offset| {
            KnownCommit::recall(note.as_bytes(), Id(group), Position { epoch, offset }).offset()
        };
        assert_eq!([recall(&note, 7, 3, 900), recall(&note, 7, 4, 900)], [Some(400); 2]);
        assert_eq!(recall(&note, 7, 3, 300), Some(300), "the files have lost their end");
        assert_eq!([recall(&note, 8, 3, 900), recall(&note, 7, 2, 900), recall(&note[..20], 7, 3, 900)], [None; 3]);
    }
}
