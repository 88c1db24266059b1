//! What keeps some commands from running, told by one word: a server of which nothing is to be said takes the short way through dispatch.

/// Conditions of the whole server under which some commands are refused or need a check first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Gates(u32);

macro_rules! gates {
    ($($(#[$doc:meta])* $name:ident = $bit:literal;)*) => {
        impl Gates {
            $($(#[$doc])* pub const $name: Self = Self(1 << $bit);)*
        }
    };
}

gates! {
    /// The data set is being loaded and may not be read.
    LOADING = 0;
    /// We are a replica that takes no writes of its own.
    READ_ONLY = 1;
    /// The link to the primary is down and old data may not be served.
    STALE = 2;
    /// `maxmemory` is set.
    MEMORY = 3;
    /// The last save failed and `stop-writes-on-bgsave-error` is set, or the append-only file cannot be written.
    MISCONF = 4;
    /// Fewer good replicas than `min-replicas-to-write`.
    FEW_REPLICAS = 5;
    /// Clients are paused.
    PAUSED = 6;
    /// Somebody is watching with MONITOR.
    MONITORED = 7;
    /// A new data set is being loaded while the old one is still served.
    ASYNC_LOADING = 8;
    /// Set beside `LOADING`: the data is there, and sentinels are asked for our role.
    ASKING = 9;
    /// A full sync is being received, whatever is served meanwhile.
    RECEIVING = 10;
    /// A script has been put aside: the data is in the middle of a change.
    SCRIPT = 11;
    /// We belong to a commit quorum and cannot commit: clients get no data, and nothing expires or is evicted.
    NO_QUORUM = 12;
    /// We are a node of a cluster: requests for the slots of others are redirected.
    CLUSTER = 13;
    /// The writers of some slots wait for a slot migration.
    HELD_SLOTS = 14;
    /// `cluster-slot-stats-enabled` is set in a cluster: each command is counted for its slot.
    SLOT_STATS = 20;
    /// A thread works on the value of a key, whose writers wait.
    HELD_KEYS = 21;
}

impl Gates {
    /// Whether any of `other` holds.
    #[inline]
    pub fn any(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Sets or lifts a condition.
    pub fn set(&mut self, other: Self, on: bool) {
        if on { self.0 |= other.0 } else { self.0 &= !other.0 }
    }
}

impl core::ops::BitOr for Gates {
    type Output = Self;
    #[inline]
    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}
