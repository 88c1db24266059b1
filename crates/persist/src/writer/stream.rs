//! Writes a stream; the layout is in `value/stream.rs`.
//!
//! Version 10 gets type 19, which Redis 7.0 reads. Later versions get type 21, which also has the time when each consumer was last active.
//! Only a stream that needs type 26 or 27 gets it.

use base::listpack::{Backlen, Buffer, with_backlens};
use base::stream::{Counters, Node, SavedGroup, SavedIdempotence, StreamFormat, StreamId, Window};

use super::{Result, Sink, SinkError, Writer};
use crate::format::{VERSION_IDEMPOTENCE, VERSION_MAX, VERSION_RELEASED, kind};
use crate::visitor::KeyMeta;

/// The first version with type 21.
const VERSION_ACTIVE_TIME: u32 = 11;

impl<K: Sink> Writer<K> {
    /// A stream of so many nodes, which [`Writer::stream_node`] writes. [`Writer::stream_counters`] follows them.
    pub fn stream_begin(&mut self, meta: &KeyMeta<'_>, nodes: u64, format: StreamFormat) -> Result {
        let number = match (format, self.version()) {
            (StreamFormat::Plain, ..VERSION_ACTIVE_TIME) => kind::STREAM_LISTPACKS_2,
            (StreamFormat::Plain, _) => kind::STREAM_LISTPACKS_3,
            (StreamFormat::Idempotent, VERSION_IDEMPOTENCE..=VERSION_MAX) => kind::STREAM_LISTPACKS_4,
            (StreamFormat::Released, VERSION_RELEASED) => kind::STREAM_LISTPACKS_5,
            (StreamFormat::Idempotent | StreamFormat::Released, version) => {
                return Err(SinkError::new(alloc::format!("RDB version {version} cannot hold this stream")));
            }
        };
        self.stream_format = format;
        self.begin(meta, number, nodes)?;
        self.parts += 1;
        Ok(())
    }

    /// A node of the stream.
    pub fn stream_node(&mut self, node: &Node<impl Buffer>) -> Result {
        self.part();
        self.bytes_text(&node.base().to_bits().to_be_bytes())?;
        let listpack = node.to_listpack();
        let changed = match self.backlen {
            Backlen::Long => None,
            Backlen::Short => with_backlens(&listpack, Backlen::Short),
        };
        self.bytes_text(&changed.unwrap_or(listpack))
    }

    /// The counters of the stream and the number of its groups, which [`Writer::stream_group`] writes. [`Writer::stream_end`] follows them.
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
        if self.stream_format != StreamFormat::Released {
            assert!(group.released.is_empty(), "the stream was begun in the format that it needs");
            return Ok(());
        }
        self.len(group.released.len() as u64)?;
        group.released.iter().try_for_each(|id| self.put(&id.to_bits().to_be_bytes()))
    }

    /// The idempotence state of the stream, if it has any.
    pub fn stream_end(&mut self, idempotence: Option<&SavedIdempotence>) -> Result {
        if self.stream_format == StreamFormat::Plain {
            assert!(idempotence.is_none(), "the stream was begun in the format that it needs");
            return Ok(());
        }
        let unused = SavedIdempotence::unused(Window::DEFAULT);
        let SavedIdempotence { window, producers, added, duplicates } = idempotence.unwrap_or(&unused);
        self.len(window.duration_s.into())?;
        self.len(window.max_size.into())?;
        self.len(producers.len() as u64)?;
        for producer in producers {
            self.text(&producer.name)?;
            self.len(producer.tokens.len() as u64)?;
            for (token, id) in &producer.tokens {
                self.text(token)?;
                self.id(*id)?;
            }
        }
        self.len(added.cast_unsigned())?;
        self.len(duplicates.cast_unsigned())
    }

    fn id(&mut self, id: StreamId) -> Result {
        self.len(id.ms)?;
        self.len(id.seq)
    }
}
