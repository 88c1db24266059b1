//! The layouts of an entry, and the code that stores, lends and drops a container's handle in one.
//!
//! It is generated from the table in `value.rs`, so a new container needs no `unsafe` code.

use super::Entry;
use crate::hash::{Form, Hash, HashMut, HashRef, Shape, Table};
use crate::value::{Value, ValueMut, ValueRef, containers};

/// The pattern of the kinds whose value is the entry's payload.
macro_rules! payload {
    () => {
        Kind::None | Kind::Bytes | Kind::Int | Kind::Score | Kind::Blob | Kind::Chunked | Kind::Fields
    };
}

macro_rules! objects {
    ($($name:ident = $tag:literal),*) => {
        /// How an entry holds its value. Containers lie between `Fields` and `Chunked`.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[repr(u32)]
        pub(super) enum Kind {
            None = 0,
            Bytes = 1,
            Int = 2,
            Score = 3,
            Blob = 4,
            /// A packed hash.
            Fields = 5,
            /// A hash that is a table.
            Table = 6,
            $($name = $tag,)*
            /// A long string, whose payload is a pointer to its chunks.
            Chunked = 15,
        }

        $(const _: () = assert!($tag <= super::KIND_MASK);)*

        /// The pattern of the kinds whose entry has the handle of a container.
        macro_rules! object {
            () => { Kind::Table $(| Kind::$name)* };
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
                    5 => Kind::Fields,
                    6 => Kind::Table,
                    $($tag => Kind::$name,)*
                    15 => Kind::Chunked,
                    _ => unknown_kind(),
                }
            }

            /// Whether the value is a container of its own, to which the entry has the handle.
            #[inline]
            pub(super) fn is_object(self) -> bool {
                matches!(self, object!())
            }

            /// Bytes of the handle of a container of this kind, 0 of other kinds.
            pub(super) const fn handle_len(self) -> usize {
                match self {
                    payload!() => 0,
                    Kind::Table => size_of::<Table>(),
                    $(Kind::$name => size_of::<crate::$name>(),)*
                }
            }
        }

        impl Entry {
            /// An entry with the handle of a container, which is not a packed hash.
            pub(super) fn with_handle(key: &[u8], value: Value, expire: Option<i64>, access: u32) -> Entry {
                let kind = match value {
                    Value::Hash(_) => Kind::Table,
                    $(Value::$name(_) => Kind::$name,)*
                };
                let entry = Entry::allocate(kind, key, expire, access, 0).0;
                // SAFETY: an object's allocation has room for the aligned handle of its kind there, not yet initialised.
                unsafe {
                    match value {
                        Value::Hash(Hash(Form::Packed(_))) => unknown_kind(),
                        Value::Hash(Hash(Form::Table(table))) => entry.handle::<Table>().write(table),
                        $(Value::$name(value) => entry.handle::<crate::$name>().write(value),)*
                    }
                }
                entry
            }

            /// The container of an object.
            ///
            /// # Safety
            /// `kind` is the entry's kind.
            #[inline(always)]
            pub(super) unsafe fn object_ref(&self, kind: Kind) -> ValueRef<'_> {
                // SAFETY: an object has the initialised handle of its kind there, which stays as it is while `self` is borrowed.
                unsafe {
                    match kind {
                        payload!() => unknown_kind(),
                        Kind::Table => ValueRef::Hash(HashRef(Shape::Table(&*self.handle::<Table>()))),
                        $(Kind::$name => ValueRef::$name(&*self.handle()),)*
                    }
                }
            }

            /// The container, to be changed; `None` if the entry holds none. Unshares the entry; the container unshares its own parts.
            #[inline(always)]
            pub fn value_mut(&mut self) -> Option<ValueMut<'_>> {
                match self.kind() {
                    Kind::None | Kind::Bytes | Kind::Int | Kind::Score | Kind::Blob | Kind::Chunked => None,
                    Kind::Fields | Kind::Table => Some(ValueMut::Hash(HashMut::new(self))),
                    $(Kind::$name => {
                        self.make_unique();
                        // SAFETY: an object has the initialised handle of its kind there, and this entry's handle is the only one.
                        Some(ValueMut::$name(unsafe { &mut *self.handle() }))
                    })*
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
                        payload!() => {}
                        Kind::Table => std::ptr::drop_in_place(self.handle::<Table>()),
                        $(Kind::$name => std::ptr::drop_in_place(self.handle::<crate::$name>()),)*
                    }
                }
            }
        }
    };
}

containers!(objects);

/// An entry's kind is none that we have ever written: memory is damaged, and any guess would read it as something that it is not.
#[cold]
#[inline(never)]
fn unknown_kind() -> ! {
    std::process::abort()
}
