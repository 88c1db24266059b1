//! How hashes are saved, rewritten as commands, digested and checked.

use super::{Commands, DataType, Written};
use crate::digest::Digest;
use keyspace::HashRef;
use persist::visitor::KeyMeta;
use persist::writer::{Sink, Writer};

impl DataType for HashRef<'_> {
    fn encoding_name(self) -> &'static str {
        self.encoding()
    }

    fn begin_rdb<K: Sink>(self, w: &mut Writer<K>, meta: &KeyMeta<'_>) -> Written {
        match self.to_listpack() {
            Some(listpack) => w.hash_listpack(meta, listpack.as_bytes()),
            None => w.hash_begin(meta, self.len() as u64),
        }
    }

    fn rewrite(self, key: &[u8], out: &mut dyn Commands) -> Written {
        self.iter().try_for_each(|(field, value)| {
            out.item("HMSET", key, &[field.as_bytes(&mut [0; 20]), value.as_bytes(&mut [0; 20])])
        })
    }

    fn digest(self, digest: &mut Digest) {
        for (field, value) in self.iter() {
            digest.add_sequence(&[field.as_bytes(&mut [0; 20]), value.as_bytes(&mut [0; 20])]);
        }
    }

    fn is_ordered(self) -> bool {
        false
    }

    fn verify(self) {
        assert_eq!(self.iter().count(), self.len());
        assert!(self.iter().all(|(field, _)| self.contains(&field.to_vec())));
    }

    fn probes(self) -> &'static [&'static str] {
        &[
            "HGETALL K",
            "HSET K 5 L",
            "HGET K 5",
            "HSET K L 5",
            "HINCRBY K 5 1",
            "HDEL K L",
            "HRANDFIELD K -3 WITHVALUES",
            "HSET K a b c d",
        ]
    }
}
