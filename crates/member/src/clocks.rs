//! The readings of a member's clocks. Each clock has a type of its own, so that a reading cannot be compared with another clock's.
//!
//! Only the commit quorum uses all three clocks. Replication and the append-only file use only the round's clock, as a plain number.

use std::ops::{Add, Sub};

macro_rules! clock {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
        pub struct $name(i64);

        impl $name {
            /// The reading of so many milliseconds after the clock's origin.
            #[inline]
            pub const fn from_ms(ms: i64) -> Self {
                Self(ms)
            }
        }

        impl Add<i64> for $name {
            type Output = Self;

            /// So many milliseconds later.
            #[inline]
            fn add(self, ms: i64) -> Self {
                Self(self.0 + ms)
            }
        }

        impl Sub for $name {
            type Output = i64;

            /// The milliseconds since an earlier reading.
            #[inline]
            fn sub(self, earlier: Self) -> i64 {
                self.0 - earlier.0
            }
        }
    };
}

clock! {
    /// A steady clock that is read for each call. The commit quorum's timers use it, because a promise reports the time since the last
    /// probe, and the round's reading may be too old for that.
    FreshTime
}

clock! {
    /// A clock that keeps running while the machine is suspended. Leases use it, so that a suspension cannot extend a lease.
    BootTime
}

clock! {
    /// A steady clock that is read once a round: [`Now::ms`](crate::Now::ms).
    RoundTime
}

impl RoundTime {
    /// The reading as replication takes it.
    #[inline]
    pub(crate) const fn ms(self) -> i64 {
        self.0
    }
}

impl FreshTime {
    /// Before every reading.
    pub(crate) const EARLIEST: Self = Self(i64::MIN);

    #[inline]
    pub(crate) const fn from_ns(ns: u64) -> Self {
        Self((ns / 1_000_000) as i64)
    }
}
