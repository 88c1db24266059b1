//! What the packed forms of hashes, sets and sorted sets have in common.

use base::listpack::Elem;
use std::fmt;

use crate::entry::EntryRef;
use crate::hasher::hash;

/// Up to so many elements are not sorted to find doubles among them.
const FEW: usize = 256;

/// Why a valid listpack or intset cannot be the content of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PackedError {
    /// A field without value, or a member without score.
    Odd,
    /// A field or member is there twice.
    Double,
    /// Element number `index` should be a score and is none.
    Score {
        /// The element's index in the listpack.
        index: usize,
    },
}

impl fmt::Display for PackedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PackedError::Odd => write!(f, "the last element of a listpack of pairs has no partner"),
            PackedError::Double => write!(f, "listpack with dup elements: a field or member is there twice"),
            PackedError::Score { index } => {
                write!(f, "element {index} should be a score and is none")
            }
        }
    }
}

impl std::error::Error for PackedError {}

/// Refuses `len` elements of which two have the same text.
pub(crate) fn check_distinct<'a>(len: usize, elems: impl Iterator<Item = Elem<'a>> + Clone) -> Result<(), PackedError> {
    let named = elems.map(Elem::canonical);
    let distinct = if len <= FEW {
        // Most are told apart by a bit of their hash; the others are compared with all before them.
        let mut seen = [0u64; 16];
        named.clone().enumerate().all(|(index, elem)| {
            let hash = match elem {
                Elem::Bytes(bytes) => hash(bytes),
                Elem::Int(value) => hash(&value.to_le_bytes()),
            };
            let (word, bit) = ((hash >> 6) as usize % seen.len(), 1 << (hash % 64));
            let is_new = seen[word] & bit == 0;
            seen[word] |= bit;
            is_new || !named.clone().take(index).any(|other| other == elem)
        })
    } else {
        let mut named: Vec<Elem<'_>> = named.collect();
        named.sort_unstable();
        named.is_sorted_by(|left, right| left != right)
    };
    if distinct { Ok(()) } else { Err(PackedError::Double) }
}

/// An index below `len`, each as likely as any other, from a random number.
pub(crate) fn pick(random: u64, len: usize) -> usize {
    ((u128::from(random) * len as u128) >> 64) as usize
}

/// The string that an entry holds.
pub(crate) fn string_of(entry: EntryRef<'_>) -> Elem<'_> {
    entry.value().as_elem().expect("the entries of a hash hold strings")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_are_found_whatever_their_encoding() {
        let check = |elems: &[Elem<'_>], step, expected: Result<(), PackedError>| {
            let named = elems.iter().copied().step_by(step);
            assert_eq!(check_distinct(named.len(), named), expected, "{elems:?}");
        };
        check(&[], 1, Ok(()));
        check(&[Elem::Int(5), Elem::Bytes(b"5")], 1, Err(PackedError::Double));
        check(&[Elem::Int(5), Elem::Bytes(b"05")], 1, Ok(()));
        check(&[Elem::Bytes(b"a"), Elem::Int(1), Elem::Bytes(b"b"), Elem::Int(1)], 2, Ok(()));
        let mut many: Vec<Elem<'_>> = (0..600).map(Elem::Int).collect();
        check(&many, 1, Ok(()));
        many.push(Elem::Bytes(b"50"));
        check(&many, 1, Err(PackedError::Double));
        check(&many, 2, Err(PackedError::Double));
        check(&many[1..], 2, Ok(()));
    }

    #[test]
    fn picks_cover_the_whole_range() {
        assert_eq!(pick(0, 10), 0);
        assert_eq!(pick(u64::MAX, 10), 9);
        assert_eq!(pick(u64::MAX / 2, 10), 4);
    }
}
