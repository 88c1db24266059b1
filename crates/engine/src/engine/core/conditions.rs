//! The conditions that keep some commands from running, as the bits of one word. While it is zero, dispatch skips admission.

/// Conditions of the whole server under which some commands are refused or need a check first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Conditions(u32);

macro_rules! conditions {
    ($($(#[$doc:meta])* $name:ident = $bit:literal;)*) => {
        impl Conditions {
            $($(#[$doc])* pub const $name: Self = Self(1 << $bit);)*
        }
    };
}

conditions! {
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
    /// With `FEW_REPLICAS`: no majority of our commit quorum can store writes, and nothing expires or is evicted.
    NO_STORAGE = 15;
    /// With `NO_QUORUM`: we have yet to found our commit quorum, and take changes of shared users.
    FOUNDING = 16;
    /// With `NO_QUORUM`: our group is one of several shards, and we run without cluster mode.
    UNCONVERTED = 17;
    /// With `NO_QUORUM`: the operator has removed this server from its group.
    REMOVED = 25;
    /// With `group-shard`: our shard has no slot, and we know no working cluster, as after our removal.
    OUTSIDE = 18;
    /// With `MISCONF`: another voter is about to take over, and the writes of sessions with receipts wait for that.
    AWAITS_SUCCESSOR = 19;
    /// We are a node of a cluster: requests for the slots of others are redirected.
    CLUSTER = 13;
    /// The writers of some slots wait for a slot migration.
    HELD_SLOTS = 14;
    /// `cluster-slot-stats-enabled` is set in a cluster: each command is counted for its slot.
    SLOT_STATS = 20;
    /// A thread works on the value of a key, whose writers wait.
    HELD_KEYS = 21;
    /// We have just taken the role over, and publishing waits for the subscribers of the former primary.
    AWAITS_SUBSCRIBERS = 22;
    /// No worker is free for a further big read.
    BUSY_WORKERS = 23;
    /// `migration-lock` is set: only `rekindle migrate` may write, or only `rekindle restore` may use the data.
    MIGRATION_LOCK = 24;
    /// The buffers of all clients have filled their budget, so requests that would add to them wait.
    FULL_BUFFERS = 26;
}

impl Conditions {
    /// The conditions that follow from the server's [`Status`](crate::engine::core::status::Status). The engine sets the others itself.
    pub const OF_STATUS: Self = Self(
        Self::LOADING.0
            | Self::READ_ONLY.0
            | Self::STALE.0
            | Self::MISCONF.0
            | Self::AWAITS_SUCCESSOR.0
            | Self::FEW_REPLICAS.0
            | Self::ASYNC_LOADING.0
            | Self::ASKING.0
            | Self::RECEIVING.0
            | Self::NO_STORAGE.0
            | Self::FOUNDING.0
            | Self::UNCONVERTED.0
            | Self::REMOVED.0
            | Self::NO_QUORUM.0,
    );

    /// The error for a data command under [`Self::NO_QUORUM`].
    pub(crate) fn no_quorum(self) -> crate::error::Error {
        if self.any(Self::REMOVED) {
            crate::error::REMOVED
        } else if self.any(Self::UNCONVERTED) {
            crate::error::UNCONVERTED
        } else {
            crate::error::NO_QUORUM
        }
    }

    /// The error for a write under [`Self::FEW_REPLICAS`].
    pub(crate) fn too_few_replicas(self) -> crate::error::Error {
        if self.any(Self::NO_STORAGE) { crate::error::NO_STORAGE } else { crate::error::NO_REPLICAS }
    }

    /// Of the conditions in `among`, exactly those in `holding` hold from now on.
    pub(crate) fn replace(&mut self, among: Self, holding: Self) {
        assert_eq!(holding.0 & !among.0, 0, "{holding:?} are not among {among:?}");
        self.0 = self.0 & !among.0 | holding.0;
    }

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

impl core::ops::BitOr for Conditions {
    type Output = Self;
    #[inline]
    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}
