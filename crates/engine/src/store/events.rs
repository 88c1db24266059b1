//! Keyspace events: messages on `__keyspace@N__:key` and `__keyevent@N__:event`.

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
