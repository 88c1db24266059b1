//! How sets are saved, rewritten as commands, digested and checked.

use super::{Commands, DataType, Written};
use crate::store::digest::Digest;
use base::listpack::Listpack;
use keyspace::Set;
use persist::visitor::KeyMeta;
use persist::writer::{Sink, Writer};

impl DataType for &Set {
    fn encoding_name(self) -> &'static str {
        self.encoding()
    }

    fn begin_rdb<K: Sink>(self, w: &mut Writer<K>, meta: &KeyMeta<'_>) -> Written {
        if let Some(intset) = self.as_intset() {
            return w.set_intset(meta, intset.as_bytes());
        }
        w.set_begin(meta, self.len() as u64)?;
        let mut members = self.as_listpack().into_iter().flat_map(Listpack::iter);
        members.try_for_each(|member| w.set_member(member.as_bytes(&mut [0; 20])))
    }

    fn rewrite(self, key: &[u8], out: &mut dyn Commands) -> Written {
        self.iter().try_for_each(|member| out.item("SADD", key, &[member.as_bytes(&mut [0; 20])]))
    }

    fn digest(self, digest: &mut Digest) {
        self.iter().for_each(|member| digest.add(member.as_bytes(&mut [0; 20])));
    }

    fn is_ordered(self) -> bool {
        false
    }

    #[cfg(any(test, debug_assertions, feature = "fuzz"))]
    fn verify(self) {
        assert_eq!(self.iter().count(), self.len());
        assert!(self.iter().all(|member| self.contains(&member.to_vec())));
    }

    #[cfg(any(test, debug_assertions, feature = "fuzz"))]
    fn probes(self) -> &'static [&'static str] {
        &[
            "SMEMBERS K",
            "SADD K 5",
            "SADD K L",
            "SISMEMBER K 5",
            "SREM K 5",
            "SPOP K 1",
            "SRANDMEMBER K -3",
            "SADD K -70000 a",
        ]
    }
}
