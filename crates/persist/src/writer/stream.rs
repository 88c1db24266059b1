//! Writes a stream; the layout is in `value/stream.rs`.
//!
//! Version 10 gets type 19, which Redis 7.0 reads. Later versions get type 21, which also has the time when each consumer was last active.

use base::listpack::Buffer;
use base::stream::{Counters, Node, SavedGroup, StreamId};

use super::{Result, Sink, Writer};
use crate::format::kind;
use crate::visitor::KeyMeta;

/// The first version with type 21.
const VERSION_ACTIVE_TIME: u32 = 11;

impl<K: Sink> Writer<K> {
    /// A stream of so many nodes, which [`Writer::stream_node`] writes. [`Writer::stream_counters`] follows them.
    pub fn stream_begin(&mut self, meta: &KeyMeta<'_>, nodes: u64) -> Result {
        let has_active_time = self.version() >= VERSION_ACTIVE_TIME;
        self.begin(meta, if has_active_time { kind::STREAM_LISTPACKS_3 } else { kind::STREAM_LISTPACKS_2 }, nodes)?;
        self.parts += 1;
        Ok(())
    }

    /// A node of the stream.
    pub fn stream_node(&mut self, node: &Node<impl Buffer>) -> Result {
        self.part();
        self.bytes_text(&node.base().to_bits().to_be_bytes())?;
        self.bytes_text(&node.to_listpack())
    }

    /// The counters of the stream and the number of its groups, which [`Writer::stream_group`] writes.
    pub fn stream_counters(&mut self, counters: &Counters, groups: u64) -> Result {
        assert_eq!(self.parts, 1, "all nodes have been written");
        self.parts = groups;
        self.len(counters.len as u64)?;
        [counters.last_id, counters.first_id, counters.max_deleted_id].into_iter().try_for_each(|id| self.id(id))?;
        self.len(counters.entries_added.cast_unsigned())?;
        self.len(groups)
    }

    /// A group of the stream.
    pub fn stream_group(&mut self, group: &SavedGroup) -> Result {
        self.part();
        self.text(&group.name)?;
        self.id(group.progress.last_id)?;
        self.len(group.progress.entries_read.unwrap_or(-1).cast_unsigned())?;
        self.len(group.pending.len() as u64)?;
        for delivery in &group.pending {
            self.put(&delivery.id.to_bits().to_be_bytes())?;
            self.put(&delivery.time_ms.to_le_bytes())?;
            self.len(delivery.count.cast_unsigned())?;
        }
        self.len(group.consumers.len() as u64)?;
        for consumer in &group.consumers {
            self.text(&consumer.name)?;
            self.put(&consumer.activity.seen_ms.to_le_bytes())?;
            if self.version() >= VERSION_ACTIVE_TIME {
                self.put(&consumer.activity.active_ms.unwrap_or(-1).to_le_bytes())?;
            }
            self.len(consumer.pending.len() as u64)?;
            consumer.pending.iter().try_for_each(|id| self.put(&id.to_bits().to_be_bytes()))?;
        }
        Ok(())
    }

    fn id(&mut self, id: StreamId) -> Result {
        self.len(id.ms)?;
        self.len(id.seq)
    }
}
