//! The layouts of an entry, and the code that stores, lends and drops a container's handle in one.
//!
//! It is generated from the table in `value.rs`, so a new container needs no `unsafe` code.

use super::Entry;
use crate::hash::{self, HashMut, HashRef, Shape};
use crate::list::Chunks;
use crate::trie::Trie;
use crate::value::{Value, ValueMut, ValueRef, containers};
use crate::zset;
use crate::{List, Set, ZSet};

/// The pattern of the kinds whose value is a string, a score or nothing.
macro_rules! scalar {
    () => {
        Kind::None | Kind::Bytes | Kind::Int | Kind::Score | Kind::Blob | Kind::Chunked
    };
}

/// The pattern of the kinds whose payload is a packed list, set or sorted set: see [`Payload`](super::Payload).
macro_rules! packed {
    () => {
        Kind::ShortList | Kind::Members | Kind::Scores | Kind::Ints
    };
}
pub(super) use packed;

/// What an object's entry holds of its container.
///
/// # Safety
/// `KIND` is the kind of the entries that have a handle of this type.
pub(crate) unsafe trait Handle {
    const KIND: Kind;
}

macro_rules! kinds {
    ($($name:ident($handle:ty) = $tag:literal),*) => {
        /// How an entry holds its value. Containers begin with `Fields`.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[repr(u32)]
        pub(crate) enum Kind {
            None = 0,
            Bytes = 1,
            Int = 2,
            Score = 3,
            Blob = 4,
            /// A long string, whose payload is a pointer to its chunks.
            Chunked = 5,
            /// A packed hash.
            Fields = 6,
            /// A list in a listpack.
            ShortList = 7,
            /// A set in a listpack.
            Members = 8,
            /// A sorted set in a listpack.
            Scores = 9,
            /// A set in an intset.
            Ints = 10,
            $($name = $tag,)*
        }

        $(
            const _: () = assert!($tag <= super::KIND_MASK);

            // SAFETY: the code below takes the handle of this kind for this type.
            unsafe impl Handle for $handle {
                const KIND: Kind = Kind::$name;
            }
        )*

        /// The pattern of the kinds whose entry has the handle of a container.
        macro_rules! object {
            () => { $(Kind::$name)|* };
        }
        pub(super) use object;

        impl Kind {
            #[inline]
            pub(super) fn from_tag(tag: u32) -> Kind {
                match tag {
                    0 => Kind::None,
                    1 => Kind::Bytes,
                    2 => Kind::Int,
                    3 => Kind::Score,
                    4 => Kind::Blob,
                    5 => Kind::Chunked,
                    6 => Kind::Fields,
                    7 => Kind::ShortList,
                    8 => Kind::Members,
                    9 => Kind::Scores,
                    10 => Kind::Ints,
                    $($tag => Kind::$name,)*
                    _ => unknown_kind(),
                }
            }

            /// Whether the value is a container of its own, to which the entry has the handle.
            #[inline]
            pub(super) fn is_object(self) -> bool {
                matches!(self, object!())
            }

            /// Whether the value is a packed list, set or sorted set.
            #[inline]
            pub(super) fn is_packed(self) -> bool {
                matches!(self, packed!())
            }

            /// Bytes of the handle of a container of this kind, 0 of other kinds.
            pub(super) const fn handle_len(self) -> usize {
                match self {
                    scalar!() | Kind::Fields | packed!() => 0,
                    $(Kind::$name => size_of::<$handle>(),)*
                }
            }
        }

        impl Entry {
            /// A new entry with a clone of this object's handle.
            pub(super) fn cloned_object(&self, key: &[u8], expire: Option<i64>) -> Entry {
                match self.kind() {
                    scalar!() | Kind::Fields | packed!() => unreachable!("only an object has a handle"),
                    $(Kind::$name => Entry::with_handle(key, self.object::<$handle>().clone(), expire, self.access()),)*
                }
            }

            /// Drops the container of an object.
            ///
            /// # Safety
            /// This is the entry's last handle, and its value is not used again.
            pub(super) unsafe fn drop_object(&mut self) {
                // SAFETY: an object has the initialised handle of its kind there; the caller drops it once.
                unsafe {
                    match self.kind() {
                        scalar!() | Kind::Fields | packed!() => {}
                        $(Kind::$name => std::ptr::drop_in_place(self.handle::<$handle>()),)*
                    }
                }
            }
        }
    };
}

macro_rules! objects {
    ($($name:ident = $tag:literal),*) => {
        kinds! {
            Table(hash::Table) = 11, List(Box<Chunks>) = 12, Set(Trie) = 13, ZSet(Box<zset::Table>) = 14
            $(, $name(crate::$name) = $tag)*
        }

        impl Entry {
            pub(super) fn from_value(key: &[u8], value: Value, expire: Option<i64>, access: u32) -> Entry {
                match value {
                    Value::Hash(hash) => Entry::with_hash(key, hash, expire, access),
                    Value::List(List(entry)) | Value::Set(Set(entry)) | Value::ZSet(ZSet(entry)) => {
                        entry.placed(key, expire, access)
                    }
                    $(Value::$name(value) => Entry::with_handle(key, value, expire, access),)*
                }
            }

            /// A container other than a packed hash.
            ///
            /// # Safety
            /// `kind` is the entry's kind.
            #[inline(always)]
            pub(super) unsafe fn container_ref(&self, kind: Kind) -> ValueRef<'_> {
                let entry = std::ptr::from_ref(self);
                // SAFETY: lists, sets and sorted sets are transparent wrappers of an entry. An object has the initialised handle of
                // its kind there, which stays as it is while `self` is borrowed.
                unsafe {
                    match kind {
                        scalar!() | Kind::Fields => unknown_kind(),
                        Kind::Table => ValueRef::Hash(HashRef(Shape::Table(&*self.handle()))),
                        Kind::ShortList | Kind::List => ValueRef::List(&*entry.cast()),
                        Kind::Ints | Kind::Members | Kind::Set => ValueRef::Set(&*entry.cast()),
                        Kind::Scores | Kind::ZSet => ValueRef::ZSet(&*entry.cast()),
                        $(Kind::$name => ValueRef::$name(&*self.handle()),)*
                    }
                }
            }

            /// The container, to be changed; `None` if the entry holds none. A change unshares the entry and the parts that it touches.
            #[inline(always)]
            pub fn value_mut(&mut self) -> Option<ValueMut<'_>> {
                // SAFETY: lists, sets and sorted sets are transparent wrappers of an entry.
                unsafe {
                    Some(match self.kind() {
                        scalar!() => return None,
                        Kind::Fields | Kind::Table => ValueMut::Hash(HashMut::new(self)),
                        Kind::ShortList | Kind::List => ValueMut::List(&mut *std::ptr::from_mut(self).cast()),
                        Kind::Ints | Kind::Members | Kind::Set => ValueMut::Set(&mut *std::ptr::from_mut(self).cast()),
                        Kind::Scores | Kind::ZSet => ValueMut::ZSet(&mut *std::ptr::from_mut(self).cast()),
                        $(Kind::$name => ValueMut::$name(self.object_mut()),)*
                    })
                }
            }
        }
    };
}

containers!(objects);

impl Entry {
    /// An entry with the handle of a container.
    pub(crate) fn with_handle<T: Handle>(key: &[u8], handle: T, expire: Option<i64>, access: u32) -> Entry {
        let entry = Entry::allocate(T::KIND, key, expire, access, 0).0;
        // SAFETY: an object's allocation has room for the aligned handle of its kind there, not yet initialised.
        unsafe { entry.handle::<T>().write(handle) };
        entry
    }

    /// Makes the entry hold this container; key, expiry and access clock stay.
    pub(crate) fn set_object<T: Handle>(&mut self, handle: T) {
        *self = Entry::with_handle(self.key(), handle, self.expire_at(), self.access());
    }

    /// The handle of the container, which has this type.
    #[inline]
    pub(crate) fn object<T: Handle>(&self) -> &T {
        assert!(self.is(T::KIND), "a container is read as what it is");
        // SAFETY: the kind says that such a handle is there, and it stays as it is while `self` is borrowed.
        unsafe { &*self.handle() }
    }

    /// As [`Entry::object`], to be changed. Unshares the entry.
    #[inline]
    pub(crate) fn object_mut<T: Handle>(&mut self) -> &mut T {
        assert!(self.is(T::KIND), "a container is changed as what it is");
        self.make_unique();
        // SAFETY: the kind says that such a handle is there, and this entry's handle is the only one.
        unsafe { &mut *self.handle() }
    }
}

/// An entry's kind is none that we have ever written: memory is damaged, and any guess would read it as something that it is not.
#[cold]
#[inline(never)]
fn unknown_kind() -> ! {
    std::process::abort()
}
