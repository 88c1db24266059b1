//! The world of commit quorum: real members and sentinels, and clients whose histories an outside checker judges.
//!
//! ```text
//!   seed ─► Plan ─► World:  clients ──► servers ◄──► servers ◄── sentinels, an operator
//!                              │           │ each: a member::Member, three keys, a disk, a voter file, its own clocks
//!                              ▼           ▼
//!                           History     Checker: what each server appended, promised, acknowledged and answered
//! ```
//! In the *safety* phase anything may fail, even a majority's memory, and nothing wrong may happen. Then the faults end. If a majority of
//! the voters has kept its identity and data, the group must serve again ([`SELF_FAILOVER_BOUND_MS`], [`SENTINEL_BOUND_MS`]), and its
//! list must fill up. In the end all servers must have the same shared users and options.
//!
//! | file | job |
//! |---|---|
//! | `plan.rs`, `variants.rs`, `faults.rs` | what a seed means; what each fault does |
//! | `slow_work.rs` | big writes on slow links and slow commands, as faults and as a last trial of the healed group |
//! | `procedures.rs` | `FORCE` with a majority that returns, and the retirement of voters |
//! | `bad_disks.rs` | flipped bits, lost ends, slow syncs and hangs |
//! | `illness.rs` | a machine that stays ill: writes must resume with the fault still present |
//! | `outages.rs` | an ill primary that then fails for good: the warning must not delay the failover |
//! | `zones.rs` | zones with delays between them, the loss of one, and the return to a preferred server |
//! | `sites.rs`, `standbys.rs` | a standby site behind a slow link, switches and disasters; what a standby's data must be |
//! | `staged/` | runs that are written step by step: changes of addresses, and procedures at random moments |
//! | `world.rs`, `wire.rs` | who is told what happens; time and connections |
//! | `machine.rs`, `store.rs` | what outlives a process; the keys and their commands |
//! | `driver/` | the host of a server's `node::DataNode`: its clients, links, files and local reads |
//! | `relays/` | `primary-port` and the proxy: links end with their contact, and each relayed write runs once |
//! | `listeners.rs` | subscribers, tracking clients and slow scripts: nobody hears of a write that may not survive |
//! | `recoveries.rs` | that a full sync has a reason, and that a rollback drops only what cannot commit |
//! | `revocations.rs` | that an acknowledged deletion of a shared user is never undone |
//! | `clients.rs`, `sentinels.rs` | the other processes |
//! | `history.rs`, `check.rs` | linearizability, by `porcupine-rs`; the invariants that fail earlier |
//!
//! The world of [`crate::shards`] runs on the same stage, with a node of a cluster in each server (`driver/cluster/`).
//!
//! Limits: there are no transactions or evictions, socket buffers never fill, and a round takes no time unless it is frozen or has a slow command.

mod bad_disks;
pub(crate) mod check;
mod clients;
pub(crate) mod driver;
pub(crate) mod faults;
pub(crate) mod history;
mod illness;
mod listeners;
pub(crate) mod machine;
mod machines;
mod outages;
mod phases;
pub(crate) mod plan;
mod procedures;
mod recoveries;
mod relays;
mod revocations;
mod sentinels;
mod sites;
pub(crate) mod slow_work;
pub mod staged;
mod standbys;
pub(crate) mod store;
mod variants;
pub(crate) mod wire;
pub(crate) mod world;
mod zones;

pub use bad_disks::{DamagedFile, DiskTrial, HUNG_DISK_COUNTS, SLOW_DISKS_FAIL};
pub use check::Counts;
pub use driver::{Order, Point, WRITES_AFTER_FREEZE};
pub use faults::{Clocks, Fault, FaultKind, Loss, Moment, ProxyFault, Target, Way};
pub use illness::{
    ILLNESS_STOPS_WRITES, Illness, IllnessTrial, NEEDLESS_FAILOVER, STALLED_VOTER_COUNTS, WRONG_CLOCK_LEADS,
};
pub use listeners::{HEARS_OF_LOST_WRITE, Listener, NO_TIME_LIMIT_MS};
pub use outages::{Collapse, WARNING_DELAYS_FAILOVER};
pub use phases::{NO_RECOVERY, SELF_FAILOVER_BOUND_MS, SENTINEL_BOUND_MS, run};
pub use plan::{Persistence, Plan, Sentinels};
pub use procedures::{RETIREMENT_FAILS, Retirement};
pub use recoveries::NEEDLESS_FULL_SYNC;
pub use relays::{ANSWERS_LOST_WRITE, CALL_IS_OUT_OF_ORDER, CALLER_IS_OUT_OF_STEP, TRANSACTION_IS_LOST};
pub use relays::{BACKLOG_SUFFICES, HANDSHAKE_HANGS, JOB_GOES_TO_DEAD_SESSION, LATE_WRITE_RUNS, SUBSCRIBER_IS_LOST};
pub use relays::{
    CACHE_MISSES_WRITES, CACHE_OUTLASTS_LINK, MESSAGE_IS_MISSED, PROXY_RETURNS, STATE_IS_WRONG, TRANSACTION_IS_WRONG,
};
pub use relays::{
    CONFIRMATION_IS_STALE, LOGIN_GETS_ERROR, STREAM_END_IS_TAKEN_TWICE, WATCH_MISSES_CHANGE, WRITE_IS_DENIED,
};
pub use relays::{
    DEAD_RELAY_IS_SERVED, DEAD_TRUNK_IS_SERVED, IDLE_CLIENT_IS_LOST, OLD_WRITE_RUNS, RELAY_HANGS, Relaying,
    SLOW_WORK_LAPSES, WRITE_RUNS_TWICE,
};
pub use sites::{SITES_FAIL, SiteTrial};
pub use slow_work::{Cost, SLOW_WORK_FAILS, Trial};
pub use store::Command;
pub use wire::Handshakes;
pub use world::{Backup, World};
pub use zones::{ZONES_FAIL, ZoneTrial};
