//! How much of its own data a member knows to be committed (rule 35).
//!
//! Elections keep all committed writes, unless an operator has put old files under a voter. This knowledge lets a member notice that
//! before a full sync erases the last copy. It outlasts a restart in the *commit note*, one line that is never synced:
//!
//! ```text
//!   <group> <epoch> <offset>
//! ```
//! A missing, old or damaged note only means that the member knows less.

use super::record::{Id, Position, parse_number};

/// A note is padded to this length, so that it can be overwritten in place.
const NOTE_BYTES: usize = 64;

/// The last position that is known to be committed, and whether the note has it.
#[derive(Clone, Copy, Debug, Default)]
pub struct KnownCommit {
    position: Option<Position>,
    is_noted: bool,
}

impl KnownCommit {
    /// Reads the commit note of the last run. The note counts only for data of its own group; the data ends at `data`.
    pub fn recall(note: &[u8], group: Id, data: Position) -> Self {
        let position = parse_note(note).filter(|(noted, at)| *noted == group && at.epoch <= data.epoch);
        Self { position: position.map(|(_, at)| Position { offset: at.offset.min(data.offset), ..at }), is_noted: true }
    }

    pub fn offset(self) -> Option<u64> {
        self.position.map(|at| at.offset)
    }

    /// Raises the known commit position. This server's data ends at `data`, and the primary of that epoch has committed up to `commit`.
    pub fn raise(&mut self, data: Position, commit: u64) {
        let offset = commit.min(data.offset);
        if offset > self.offset().unwrap_or(0) {
            *self = Self { position: Some(Position { offset, ..data }), is_noted: false };
        }
    }

    /// The text of the note, if it has to change.
    pub fn take_note(&mut self, group: Id) -> Option<String> {
        let Position { epoch, offset } = self.position.filter(|_| !std::mem::replace(&mut self.is_noted, true))?;
        Some(format!("{:<1$}\n", format!("{group} {epoch} {offset}"), NOTE_BYTES - 1))
    }
}

pub(super) fn parse_note(note: &[u8]) -> Option<(Id, Position)> {
    let text = str::from_utf8(note).ok().filter(|text| text.len() == NOTE_BYTES)?;
    let [group, epoch, offset] = text.split_ascii_whitespace().collect::<Vec<_>>()[..] else { return None };
    Some((Id::parse(group)?, Position { epoch: parse_number(epoch)?, offset: parse_number(offset)? }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_note_of_a_released_build_is_read() {
        let note = include_bytes!("../../../../tests/fixtures/released/feaccbc/note.commit");
        let position = Position { epoch: 1_885_922_359_677_602, offset: 294 };
        assert_eq!(parse_note(note), Some((Id(0x21d2_4b34_b4e7_b7d8), position)));
    }

    #[test]
    fn a_note_counts_only_for_data_of_its_group_and_epoch() {
        let mut known = KnownCommit::default();
        known.raise(Position { epoch: 3, offset: 500 }, 400);
        let note = known.take_note(Id(7)).unwrap();
        assert_eq!(known.take_note(Id(7)), None);
        let recall = |note: &str, group, epoch, offset| {
            KnownCommit::recall(note.as_bytes(), Id(group), Position { epoch, offset }).offset()
        };
        assert_eq!([recall(&note, 7, 3, 900), recall(&note, 7, 4, 900)], [Some(400); 2]);
        assert_eq!(recall(&note, 7, 3, 300), Some(300), "the files have lost their end");
        assert_eq!([recall(&note, 8, 3, 900), recall(&note, 7, 2, 900), recall(&note[..20], 7, 3, 900)], [None; 3]);
    }
}
