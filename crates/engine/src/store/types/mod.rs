//! What the engine needs from each type of value, apart from its commands: one trait, and one file for each type.
//!
//! RDB files and `DUMP`, the AOF rewrite, `DEBUG DIGEST`, `OBJECT ENCODING`, the audit of debug builds and the fuzzers all reach a
//! value through `with_type!`, and name no type themselves. See `docs/developers/adding.md`.

mod hash;
mod list;
mod set;
pub(crate) mod stream;
pub(crate) mod string;
mod zset;

use crate::store::digest::Digest;
use keyspace::EntryRef;
use persist::SinkError;
use persist::visitor::KeyMeta;
use persist::writer::{Sink, Writer};

/// The outcome of writing to a sink.
pub(crate) type Written = Result<(), SinkError>;

/// A borrowed value of one type.
pub(crate) trait DataType: Copy {
    /// What `OBJECT ENCODING` answers.
    fn encoding_name(self) -> &'static str;

    /// Writes the value as RDB. If it has a [`keyspace::ValueDrain`], only its beginning: the drain's elements follow.
    fn begin_rdb<K: Sink>(self, w: &mut Writer<K>, meta: &KeyMeta<'_>) -> Written;

    /// Lists the commands that create the value under `key`.
    fn rewrite(self, key: &[u8], out: &mut dyn Commands) -> Written;

    /// Adds the value's parts to a digest, exactly as Redis does.
    fn digest(self, digest: &mut Digest);

    /// Lists what a replica's copy must have in common with the value, in the form of commands.
    fn describe(self, out: &mut dyn Commands) -> Written {
        self.rewrite(b"", out)
    }

    /// Whether the order of what [`DataType::describe`] lists is part of the value.
    fn is_ordered(self) -> bool;

    /// For the fuzzers: reads the value in every way there is, and panics if the results disagree.
    #[cfg(any(test, debug_assertions, feature = "fuzz"))]
    fn verify(self);

    /// For the fuzzers: requests that read and change a value of this type. `K` stands for the key, `L` for a long element.
    #[cfg(any(test, debug_assertions, feature = "fuzz"))]
    fn probes(self) -> &'static [&'static str];
}

/// Takes the commands that create a value.
pub(crate) trait Commands {
    /// A whole command.
    fn command(&mut self, words: &[&[u8]]) -> Written;

    /// The command `name key item...`, which may be joined with its neighbours of the same name.
    fn item(&mut self, name: &'static str, key: &[u8], item: &[&[u8]]) -> Written;
}

/// Evaluates an expression with the value of a key's entry as a [`DataType`].
macro_rules! with_type {
    ($entry:expr, $value:ident => $then:expr) => {{
        use keyspace::ValueRef;
        match $entry.value() {
            ValueRef::None | ValueRef::Bytes(_) | ValueRef::Chunked(_) | ValueRef::Int(_) | ValueRef::Score(_) => {
                let $value = $crate::store::types::string::Text($entry);
                $then
            }
            ValueRef::List($value) => $then,
            ValueRef::Set($value) => $then,
            ValueRef::ZSet($value) => $then,
            ValueRef::Hash($value) => $then,
            ValueRef::Stream($value) => $then,
        }
    }};
}
pub(crate) use with_type;

/// The encoding of an entry's value, as `OBJECT ENCODING` names it.
pub fn encoding_of(entry: EntryRef<'_>) -> &'static str {
    with_type!(entry, value => value.encoding_name())
}

/// Calls `take` with each line of a value's description, which does not depend on its encoding. Returns whether their order counts.
#[cfg_attr(not(debug_assertions), allow(dead_code, reason = "for the audit of debug builds, and the fuzzers"))]
pub(crate) fn describe(entry: EntryRef<'_>, take: impl FnMut(&[&[u8]])) -> bool {
    struct Lines<F>(F);

    impl<F: FnMut(&[&[u8]])> Commands for Lines<F> {
        fn command(&mut self, words: &[&[u8]]) -> Written {
            self.0(words);
            Ok(())
        }

        fn item(&mut self, _: &'static str, _: &[u8], item: &[&[u8]]) -> Written {
            self.command(item)
        }
    }

    with_type!(entry, value => {
        value.describe(&mut Lines(take)).expect("taking a line cannot fail");
        value.is_ordered()
    })
}
