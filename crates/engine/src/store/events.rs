//! Keyspace events: messages on `__keyspace@N__:key` and `__keyevent@N__:event`.

use crate::engine::Engine;
use options::notify::Classes;

/// Something that happened to a key.
#[derive(Debug)]
pub struct Event {
    /// The event's name.
    pub name: &'static str,
    /// The key's database.
    pub db: usize,
    /// The key.
    pub key: Box<[u8]>,
}

impl Engine {
    /// Publishes the events that the store has noted.
    pub(crate) fn publish_events(&mut self) {
        let classes = self.store.event_classes;
        for event in std::mem::take(&mut self.store.events) {
            if classes.any(Classes::KEYSPACE) {
                let mut channel = format!("__keyspace@{}__:", event.db).into_bytes();
                channel.extend_from_slice(&event.key);
                self.publish(&channel, event.name.as_bytes());
            }
            if classes.any(Classes::KEYEVENT) {
                let channel = format!("__keyevent@{}__:{}", event.db, event.name);
                self.publish(channel.as_bytes(), &event.key);
            }
        }
    }
}
