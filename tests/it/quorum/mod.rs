//! The commit quorum with real processes on one machine. Partitions are in `tests/faults`.

mod addresses;
mod bad_disks;
mod calls;
mod chains;
mod copies;
mod crashes;
mod disks;
mod endless_scripts;
mod failed_snapshots;
mod fitness;
mod footprints;
mod founding;
mod hung_disks;
mod identity;
mod last_resorts;
pub mod listeners;
mod messages;
mod narrow_links;
mod padding;
mod recoveries;
mod replies;
mod rewrites;
mod roles;
mod seeds;
mod sites;
mod slow_work;
mod stops;
mod twins;
mod unreadable_files;
mod upgrades;
mod zones;

pub use crate::support::groups::voters::{Voters, state, voter_file};
