//! How strings are saved, rewritten as commands, digested and checked.

use super::{Commands, DataType, Written};
use crate::store::digest::Digest;
use base::listpack::Elem;
use keyspace::{EntryRef, StrRef};
use persist::visitor::KeyMeta;
use persist::writer::{Sink, Writer};

/// The longest string that Redis embeds in its object.
const EMBEDDED_MAX: usize = 44;

/// The entry of a key that holds a string.
#[derive(Clone, Copy)]
pub(crate) struct Text<'a>(pub(crate) EntryRef<'a>);

impl<'a> Text<'a> {
    fn string(self, digits: &'a mut [u8; 20]) -> StrRef<'a> {
        self.0.string(digits).unwrap_or_default()
    }
}

impl DataType for Text<'_> {
    fn encoding_name(self) -> &'static str {
        match self.0.value().as_elem() {
            Some(Elem::Int(_)) => "int",
            Some(Elem::Bytes(bytes)) if bytes.len() <= EMBEDDED_MAX && !self.0.is_edited() => "embstr",
            Some(Elem::Bytes(_)) | None => "raw",
        }
    }

    fn begin_rdb<K: Sink>(self, w: &mut Writer<K>, meta: &KeyMeta<'_>) -> Written {
        match self.0.value().as_elem() {
            Some(Elem::Bytes(bytes)) => w.string(meta, bytes),
            Some(Elem::Int(n)) => w.int(meta, n),
            None => w.string_pieces(meta, self.string(&mut [0; 20]).all()),
        }
    }

    fn rewrite(self, key: &[u8], out: &mut dyn Commands) -> Written {
        let digits = &mut [0; 20];
        let mut pieces = self.string(digits).all();
        out.command(&[b"SET", key, pieces.next().unwrap_or_default()])?;
        pieces.try_for_each(|piece| out.command(&[b"APPEND", key, piece]))
    }

    fn digest(self, digest: &mut Digest) {
        digest.follow(&self.string(&mut [0; 20]).to_flat());
    }

    fn is_ordered(self) -> bool {
        true
    }

    #[cfg(any(test, debug_assertions, feature = "fuzz"))]
    fn verify(self) {
        assert!(self.0.string(&mut [0; 20]).is_some(), "a key holds no member or score");
    }

    #[cfg(any(test, debug_assertions, feature = "fuzz"))]
    fn probes(self) -> &'static [&'static str] {
        &["GETRANGE K 0 -1", "INCR K", "APPEND K 5", "SETRANGE K 3 a", "STRLEN K", "INCRBYFLOAT K 1.5"]
    }
}
