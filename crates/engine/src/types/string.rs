//! How strings are saved, rewritten as commands, digested and checked.

use super::{Commands, DataType, Written};
use crate::digest::Digest;
use base::listpack::Elem;
use keyspace::Entry;
use persist::visitor::KeyMeta;
use persist::writer::{Sink, Writer};

/// The longest string that Redis embeds in its object.
const EMBEDDED_MAX: usize = 44;

/// The entry of a key that holds a string.
#[derive(Clone, Copy)]
pub(crate) struct Text<'a>(pub(crate) &'a Entry);

impl<'a> Text<'a> {
    #[inline]
    fn elem(self) -> Elem<'a> {
        self.0.value().as_elem().unwrap_or(Elem::Bytes(b""))
    }
}

impl DataType for Text<'_> {
    fn encoding_name(self) -> &'static str {
        match self.elem() {
            Elem::Int(_) => "int",
            Elem::Bytes(bytes) if bytes.len() <= EMBEDDED_MAX && !self.0.is_edited() => "embstr",
            Elem::Bytes(_) => "raw",
        }
    }

    fn begin_rdb<K: Sink>(self, w: &mut Writer<K>, meta: &KeyMeta<'_>) -> Written {
        match self.elem() {
            Elem::Bytes(bytes) => w.string(meta, bytes),
            Elem::Int(n) => w.int(meta, n),
        }
    }

    fn rewrite(self, key: &[u8], out: &mut dyn Commands) -> Written {
        out.command(&[b"SET", key, self.elem().as_bytes(&mut [0; 20])])
    }

    fn digest(self, digest: &mut Digest) {
        digest.follow(self.elem().as_bytes(&mut [0; 20]));
    }

    fn is_ordered(self) -> bool {
        true
    }

    fn verify(self) {
        assert!(self.0.value().as_elem().is_some(), "a key holds no member or score");
    }

    fn probes(self) -> &'static [&'static str] {
        &["GETRANGE K 0 -1", "INCR K", "APPEND K 5", "SETRANGE K 3 a", "STRLEN K", "INCRBYFLOAT K 1.5"]
    }
}
