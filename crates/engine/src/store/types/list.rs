//! How lists are saved, rewritten as commands, digested and checked.

use super::{Commands, DataType, Written};
use crate::store::digest::Digest;
use keyspace::List;
use keyspace::list::ChunkRef;
use persist::visitor::KeyMeta;
use persist::writer::list_nodes_of;
use persist::writer::{Sink, Writer};

impl DataType for &List {
    fn encoding_name(self) -> &'static str {
        self.encoding()
    }

    fn begin_rdb<K: Sink>(self, w: &mut Writer<K>, meta: &KeyMeta<'_>) -> Written {
        let mut nodes = self.as_listpack().map_or(Ok(0), |listpack| list_nodes_of(listpack.as_bytes()))?;
        for chunk in self.long_chunks() {
            nodes += match chunk {
                ChunkRef::Packed(listpack) => list_nodes_of(listpack.as_bytes())?,
                ChunkRef::Plain(_) => 1,
            };
        }
        w.list_begin(meta, nodes)?;
        self.as_listpack().map_or(Ok(()), |listpack| w.list_packed_node(listpack.as_bytes()))
    }

    fn rewrite(self, key: &[u8], out: &mut dyn Commands) -> Written {
        self.iter().try_for_each(|item| out.item("RPUSH", key, &[item.as_bytes(&mut [0; 20])]))
    }

    fn digest(self, digest: &mut Digest) {
        self.iter().for_each(|item| digest.follow(item.as_bytes(&mut [0; 20])));
    }

    fn is_ordered(self) -> bool {
        true
    }

    #[cfg(any(test, debug_assertions, feature = "fuzz"))]
    fn verify(self) {
        let forwards: Vec<_> = self.iter().collect();
        assert_eq!(forwards.len(), self.len());
        let backwards = self.iter_back_from(self.len().wrapping_sub(1));
        assert!(backwards.eq(forwards.into_iter().rev()), "a list reads the same from both ends");
    }

    #[cfg(any(test, debug_assertions, feature = "fuzz"))]
    fn probes(self) -> &'static [&'static str] {
        &[
            "LRANGE K 0 -1",
            "LPUSH K L 5",
            "LRANGE K -3 -1",
            "LINSERT K BEFORE 5 L",
            "LSET K 1 300",
            "LSET K -1 L",
            "LPOS K 5 RANK -1",
            "RPUSH K 0",
            "LREM K -1 5",
            "RPOP K 2",
            "LTRIM K 0 20",
            "LPOP K",
        ]
    }
}
