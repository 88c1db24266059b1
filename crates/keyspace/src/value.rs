//! The value of a key: the table of containers, and the enums through which they are owned, read and changed.
//!
//! A container implements [`Container`] and has a row in [`containers`]. The enums here and the entry's code that stores, clones and
//! frees a handle (`entry/objects.rs`) are generated from that table. Strings, hashes, lists, sets and sorted sets are not in it,
//! because small ones are stored inside their entry. See `docs/developers/adding.md`.

use crate::defrag::Mover;
use crate::hash::{Hash, HashMut, HashRef};
use crate::memory::Usage;
use base::kind::KeyKind;
use base::listpack::Elem;

/// Calls a macro with each container's name (of its type and of its [`KeyKind`]) and its tag in an entry, from 15 to 31.
macro_rules! containers {
    ($generate:ident) => {
        $generate! { Stream = 15 }
    };
}
pub(crate) use containers;

/// What the store needs from a container, besides its own `len`. A clone shares all but [`Container::flat_bytes`], and dropping it
/// frees it, on any thread.
pub(crate) trait Container: Clone + Send + Sync {
    /// Bytes of heap memory beside the entry, with the allocator's rounding, estimated from about `elements` of the elements.
    /// `shared`: somebody else holds the entry, too.
    fn usage(&self, elements: usize, shared: bool) -> Usage;

    /// Reallocates a bounded number of its parts, from `cursor` on. A walk starts with 0, and ends when this returns 0. The cursor may
    /// come from an earlier value of the same key, so any number must be accepted.
    fn defragment(&mut self, cursor: u64, mover: &mut Mover) -> u64;

    /// Bytes beside the entry that a clone copies instead of sharing.
    fn flat_bytes(&self) -> usize {
        0
    }
}

macro_rules! values {
    ($($name:ident = $tag:literal),*) => {
        enums!(List, Set, ZSet $(, $name)*);
    };
}

macro_rules! enums {
    ($($name:ident),*) => {
        /// A container value. Its clone costs O(1) (or one small packed allocation) whatever the number of elements.
        #[derive(Clone, Debug)]
        #[allow(missing_docs)]
        pub enum Value {
            Hash(Hash),
            $($name(crate::$name),)*
        }

        /// What an entry holds, borrowed.
        #[derive(Clone, Copy, Debug)]
        #[allow(missing_docs)]
        pub enum ValueRef<'a> {
            /// Nothing but the key: a member of a set.
            None,
            /// A string.
            Bytes(&'a [u8]),
            /// A long string.
            Chunked(&'a crate::chunked::Chunked),
            /// A string that is the decimal form of this number.
            Int(i64),
            /// The score of a sorted set's member.
            Score(f64),
            Hash(HashRef<'a>),
            $($name(&'a crate::$name),)*
        }

        /// A container that an entry holds, to be changed. A list, set or sorted set is its entry, so assigning one would replace the
        /// key as well.
        #[derive(Debug)]
        #[allow(missing_docs)]
        pub enum ValueMut<'a> {
            Hash(HashMut<'a>),
            $($name(&'a mut crate::$name),)*
        }

        impl ValueMut<'_> {
            /// [`Container::defragment`] of any container.
            pub(crate) fn defragment(self, cursor: u64, mover: &mut Mover) -> u64 {
                match self {
                    ValueMut::Hash(hash) => hash.defragment(cursor, mover),
                    $(ValueMut::$name(value) => value.defragment(cursor, mover),)*
                }
            }
        }

        impl<'a> ValueRef<'a> {
            /// The bytes or the number, if this is a string in one piece.
            #[inline]
            pub fn as_elem(self) -> Option<Elem<'a>> {
                match self {
                    ValueRef::Bytes(bytes) => Some(Elem::Bytes(bytes)),
                    ValueRef::Int(number) => Some(Elem::Int(number)),
                    ValueRef::Chunked(_) | ValueRef::None | ValueRef::Score(_) | ValueRef::Hash(_) $(| ValueRef::$name(_))* => None,
                }
            }

            /// The type of a key with this value.
            #[inline]
            pub fn kind(self) -> KeyKind {
                match self {
                    scalar!() => KeyKind::String,
                    ValueRef::Hash(_) => KeyKind::Hash,
                    $(ValueRef::$name(_) => KeyKind::$name,)*
                }
            }

            /// How many elements a container has; 0 for all else.
            pub fn len(self) -> usize {
                match self {
                    scalar!() => 0,
                    ValueRef::Hash(hash) => hash.len(),
                    $(ValueRef::$name(value) => value.len(),)*
                }
            }

            /// Whether this is a container without elements.
            #[inline]
            pub fn is_empty(self) -> bool {
                match self {
                    scalar!() => false,
                    ValueRef::Hash(hash) => hash.is_empty(),
                    $(ValueRef::$name(value) => value.is_empty(),)*
                }
            }

            /// [`Container::usage`] of a container; nothing of all else.
            pub(crate) fn usage(self, elements: usize, shared: bool) -> Usage {
                match self {
                    scalar!() => Usage::default(),
                    ValueRef::Hash(hash) => hash.usage(elements, shared),
                    $(ValueRef::$name(value) => Container::usage(value, elements, shared),)*
                }
            }

            /// [`Container::flat_bytes`] of a container; 0 of all else.
            pub(crate) fn flat_bytes(self) -> usize {
                match self {
                    scalar!() | ValueRef::Hash(_) => 0,
                    $(ValueRef::$name(value) => value.flat_bytes(),)*
                }
            }
        }
    };
}

/// The pattern of the values that are not containers.
macro_rules! scalar {
    () => {
        ValueRef::None | ValueRef::Bytes(_) | ValueRef::Chunked(_) | ValueRef::Int(_) | ValueRef::Score(_)
    };
}

containers!(values);

/// Reads the canonical decimal form of a number: no plus sign, no leading zero, no "-0", nothing around it.
#[inline]
pub fn parse_canonical_int(bytes: &[u8]) -> Option<i64> {
    let (negative, digits) = match bytes {
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    let (first, rest) = digits.split_first()?;
    if digits.len() > 19 || !first.is_ascii_digit() || (*first == b'0' && (negative || !rest.is_empty())) {
        return None;
    }
    // Nineteen digits fit 64 bits without a sign, so only the last step has to look at the range.
    let mut magnitude = u64::from(first - b'0');
    for digit in rest {
        if !digit.is_ascii_digit() {
            return None;
        }
        magnitude = magnitude * 10 + u64::from(digit - b'0');
    }
    if negative { 0i64.checked_sub_unsigned(magnitude) } else { i64::try_from(magnitude).ok() }
}

#[cfg(test)]
mod tests {
    use super::parse_canonical_int;

    #[track_caller]
    fn check(text: &str, want: Option<i64>) {
        assert_eq!(parse_canonical_int(text.as_bytes()), want, "{text:?}");
    }

    #[test]
    fn only_canonical_numbers_are_numbers() {
        check("0", Some(0));
        check("-1", Some(-1));
        check("9223372036854775807", Some(i64::MAX));
        check("-9223372036854775808", Some(i64::MIN));
        check("9223372036854775808", None);
        check("-9223372036854775809", None);
        check("99999999999999999999", None);
        check("", None);
        check("-", None);
        check("-0", None);
        check("+1", None);
        check("01", None);
        check("1 ", None);
        check("1x", None);
    }
}
