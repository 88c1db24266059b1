//! Cluster mode with real processes. Most scenarios run four times: with our nodes alone, and with every second node from Redis 7.0,
//! Redis 8 or Valkey 9. The mixed and the slow ones are ignored; `.ci/nightly` runs them.

/// Makes the four tests of a scenario, which is a function of the product that takes every second place. Attributes apply to the test
/// with our nodes alone.
macro_rules! in_each_mix {
    ($(#[$attribute:meta])* $scenario:ident) => {
        mod $scenario {
            use crate::support::{Product, have, newest};

            #[test]
            $(#[$attribute])*
            fn among_ours() {
                super::$scenario(Product::Ours);
            }

            #[test]
            #[ignore = "nightly"]
            fn with_redis_7() {
                have("redis-server").then_some(Product::Redis).into_iter().for_each(super::$scenario);
            }

            #[test]
            #[ignore = "nightly"]
            fn with_redis_8() {
                newest("redis-server").into_iter().for_each(super::$scenario);
            }

            #[test]
            #[ignore = "nightly"]
            fn with_valkey_9() {
                newest("valkey-server").into_iter().for_each(super::$scenario);
            }
        }
    };
}

mod atomic_moves;
mod big_values;
mod blocked;
mod bus;
mod copies;
mod failover;
mod file;
mod full_targets;
mod half_moved;
mod imports;
mod lost_keys;
mod maintenance;
mod messages;
mod moves;
mod names;
mod operators;
mod own_tools;
mod partial_jobs;
mod quorum;
mod quorum_clients;
mod quorum_members;
mod quorum_moves;
mod restarts;
mod revocations;
mod serving;
mod shared;
mod successors;
mod tools;
mod traffic;
mod trimming;
mod up;
mod upgrades;
mod verdict;
