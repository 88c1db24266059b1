//! The numbers that clients get for the positions of a scan.
//!
//! ```text
//!   the position's bits in reverse │ mark (7 bits)       below 2^31 for four million elements, always below 2^46
//! ```
//! Each server has its own order of keys. So the cursors of `primary-port` carry the server's *mark*, and a scan with
//! another mark begins again. The mark of the ordinary port is 0, and a cluster's cursors have none.

use keyspace::{CURSOR_BITS, Portion};

const MARK_BITS: u32 = 7;
/// The bits of a positive `int`.
const INT_BITS: u32 = 31;

/// How the running client's cursors are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CursorForm {
    /// In a cluster, whose positions need the bits for the slot.
    Unmarked,
    /// With this mark.
    Marked(u8),
}

impl CursorForm {
    /// Where a scan of so many elements may stop.
    pub fn portion(self, count: usize) -> Portion {
        match self {
            Self::Unmarked => Portion { count, bits: INT_BITS, bits_max: CURSOR_BITS },
            Self::Marked(_) => Portion { count, bits: INT_BITS - MARK_BITS, bits_max: CURSOR_BITS - MARK_BITS },
        }
    }

    /// The cursor of a position at which such a scan has stopped.
    pub fn cursor_of(self, position: u64) -> u64 {
        if position == 0 {
            return 0;
        }

        match self {
            Self::Unmarked => reverse(position),
            Self::Marked(mark) => reverse(position) << MARK_BITS | u64::from(mark),
        }
    }

    /// The position of a cursor. It is 0 if a session brings a cursor that this server cannot have given to it.
    pub fn position_of(self, cursor: u64) -> u64 {
        let Self::Marked(own) = self else { return reverse(cursor) };
        let mark = cursor % (1 << MARK_BITS);

        let is_foreign = cursor >> CURSOR_BITS != 0 || mark != 0 && mark != u64::from(own);
        if own != 0 && is_foreign { 0 } else { reverse(cursor >> MARK_BITS) }
    }
}

fn reverse(bits: u64) -> u64 {
    bits.reverse_bits() >> (u64::BITS - CURSOR_BITS)
}

#[cfg(test)]
mod tests {
    use super::CursorForm::*;
    use super::*;

    #[test]
    fn the_longest_cursors_fit_an_int_or_fourteen_digits() {
        for form in [Unmarked, Marked(0), Marked(127)] {
            let Portion { bits, bits_max, .. } = form.portion(1);
            for (bits, limit) in [(bits, 1 << 31), (bits_max, 10u64.pow(14))] {
                let position = ((1 << bits) - 1) << (CURSOR_BITS - bits);
                assert!(form.cursor_of(position) < limit);
                assert_eq!(form.position_of(form.cursor_of(position)), position);
            }
        }
    }

    #[test]
    fn a_scan_continues_on_its_server_and_begins_again_on_another() {
        let position = 0b1011 << 40;
        let cursor = Marked(5).cursor_of(position);
        assert_eq!([5, 0, 6].map(|mark| Marked(mark).position_of(cursor)), [position, position, 0]);
    }

    #[test]
    fn a_scan_begins_again_at_a_cursor_that_is_too_long_for_this_server() {
        assert_eq!(Marked(5).position_of(6 << CURSOR_BITS | 0b1011 << 40), 0);
    }
}
