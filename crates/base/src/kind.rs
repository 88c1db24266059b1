//! The types that a key can have. The store, the RDB codec and the commands all use this one enum.

/// The type of a key's value. The numbers are Redis's, which go into `DEBUG DIGEST`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum KeyKind {
    String = 0,
    List = 1,
    Set = 2,
    ZSet = 3,
    Hash = 4,
    Stream = 6,
}

impl KeyKind {
    /// The name that `TYPE` answers.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::List => "list",
            Self::Set => "set",
            Self::ZSet => "zset",
            Self::Hash => "hash",
            Self::Stream => "stream",
        }
    }
}

/// Data that older servers can neither load nor follow in the replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Hash fields with an expiry: Redis 7.4 or Valkey 9.
    FieldExpiry,
    /// Streams with idempotence state or with pending entries that have no owner: Redis 8.8.
    NewerStreams,
}

impl Feature {
    /// How many there are. Each has its number as an index below that.
    pub const COUNT: usize = 2;
}
