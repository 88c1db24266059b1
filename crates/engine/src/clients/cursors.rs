//! The numbers that clients get for the positions of a scan.
//!
//! ```text
//!   small:  the position's bits in reverse │ mark (7 bits)       below 2^31 for four million elements, always below 2^46
//!   wide:   mark (7 bits) │ position (46 bits)                   at least 2^46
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
    Small(u8),
    /// On `primary-port`, while a release that knows only this form could become the primary.
    Wide(u8),
}

impl CursorForm {
    /// Where a scan of so many elements may stop.
    pub fn portion(self, count: usize) -> Portion {
        match self {
            Self::Unmarked => Portion { count, bits: INT_BITS, bits_max: CURSOR_BITS },
            Self::Small(_) => Portion { count, bits: INT_BITS - MARK_BITS, bits_max: CURSOR_BITS - MARK_BITS },
            Self::Wide(_) => count.into(),
        }
    }

    /// The cursor of a position at which such a scan has stopped.
    pub fn cursor_of(self, position: u64) -> u64 {
        if position == 0 {
            return 0;
        }

        match self {
            Self::Unmarked => reverse(position),
            Self::Small(mark) => reverse(position) << MARK_BITS | u64::from(mark),
            Self::Wide(mark) => u64::from(mark) << CURSOR_BITS | position,
        }
    }

    /// The position of a cursor in either form, since the form can change during a scan.
    pub fn position_of(self, cursor: u64) -> u64 {
        let (Self::Small(own) | Self::Wide(own)) = self else { return reverse(cursor) };
        let (mark, position) = match cursor >> CURSOR_BITS {
            0 => (cursor % (1 << MARK_BITS), reverse(cursor >> MARK_BITS)),
            mark => (mark, cursor % (1 << CURSOR_BITS)),
        };

        let is_foreign = own != 0 && mark != 0 && mark != u64::from(own);
        if is_foreign { 0 } else { position }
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
        for form in [Unmarked, Small(0), Small(127)] {
            let Portion { bits, bits_max, .. } = form.portion(1);
            for (bits, limit) in [(bits, 1 << 31), (bits_max, 10u64.pow(14))] {
                let position = ((1 << bits) - 1) << (CURSOR_BITS - bits);
                assert!(form.cursor_of(position) < limit);
                assert_eq!(form.position_of(form.cursor_of(position)), position);
            }
        }
    }

    #[test]
    fn a_scan_continues_on_its_server_and_begins_again_on_another_in_any_form() {
        let position = 0b1011 << 40;
        for cursor in [Small(5), Wide(5)].map(|form| form.cursor_of(position)) {
            assert_eq!([Small(5), Wide(5), Small(0)].map(|form| form.position_of(cursor)), [position; 3]);
            assert_eq!([Small(6), Wide(6)].map(|form| form.position_of(cursor)), [0; 2]);
        }
    }
}
