//! How hashes are saved, rewritten as commands, digested and checked.

use super::{Commands, DataType, Written};
use crate::store::digest::Digest;
use base::num::format_i64;
use keyspace::HashRef;
use persist::visitor::KeyMeta;
use persist::writer::{Sink, Writer};

impl DataType for HashRef<'_> {
    fn encoding_name(self) -> &'static str {
        self.encoding()
    }

    fn begin_rdb<K: Sink>(self, w: &mut Writer<K>, meta: &KeyMeta<'_>) -> Written {
        if let Some(earliest) = self.expiries().map(|(_, at)| at).min() {
            return w.expiring_hash_begin(meta, self.len() as u64, earliest);
        }
        match self.to_listpack() {
            Some(listpack) => w.hash_listpack(meta, listpack.as_bytes()),
            None => w.hash_begin(meta, self.len() as u64),
        }
    }

    fn rewrite(self, key: &[u8], out: &mut dyn Commands) -> Written {
        self.iter().try_for_each(|(field, value)| {
            out.item("HMSET", key, &[field.as_bytes(&mut [0; 20]), value.as_bytes(&mut [0; 20])])
        })?;
        self.expiries().try_for_each(|(field, at)| {
            out.command(&[b"HPEXPIREAT", key, format_i64(at, &mut [0; 20]), b"FIELDS", b"1", field])
        })
    }

    fn digest(self, digest: &mut Digest) {
        for (field, value) in self.iter() {
            let mut pair = Digest::default();
            pair.follow(field.as_bytes(&mut [0; 20]));
            pair.follow(value.as_bytes(&mut [0; 20]));
            if self.expire_at(field.as_bytes(&mut [0; 20])).is_some() {
                pair.add(b"!!hexpire!!");
            }
            digest.add_digest(&pair);
        }
    }

    fn is_ordered(self) -> bool {
        false
    }

    #[cfg(any(test, debug_assertions, feature = "fuzz"))]
    fn verify(self) {
        let earliest = self.expiries().map(|(_, at)| at).min();
        assert!(self.expiry_bound() <= earliest && self.expiry_bound().is_some() == earliest.is_some());
        assert_eq!(self.iter().count(), self.len());
        assert!(self.iter().all(|(field, _)| self.contains(&field.to_vec())));
    }

    #[cfg(any(test, debug_assertions, feature = "fuzz"))]
    fn probes(self) -> &'static [&'static str] {
        &[
            "HGETALL K",
            "HSET K 5 L",
            "HGET K 5",
            "HSET K L 5",
            "HINCRBY K 5 1",
            "HEXPIRE K 100 FIELDS 2 5 L",
            "HDEL K L",
            "HRANDFIELD K -3 WITHVALUES",
            "HSET K a b c d",
        ]
    }
}
