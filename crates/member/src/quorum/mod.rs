//! The commit quorum: the primary answers once a majority of the voters has what the answer depends on.
//!
//! The protocol is Raft's, except that a candidate fetches what it lacks. Its rules are numbered in `docs/developers/quorum-protocol.md`, and
//! `model/quorum/` has a model of them. Change the model first.
//!
//! | file | has |
//! |---|---|
//! | `record.rs`, `wire.rs`, `voter_file.rs` | the formats |
//! | `timers.rs` | all durations, and their relations |
//! | `affiliation.rs`, `identity.rs`, `local.rs` | the group and whose data is taken; the ID, the promise and their durability; both |
//! | `leader.rs`, `probes.rs`, `voters.rs` | a primary: the commit offset, leases, the list |
//! | `spread.rs`, `returns.rs` | the voters' zones; the handover to a better priority |
//! | `sites.rs`, `switch.rs` | the record's list of sites; how a primary keeps it, and moves the group to another site |
//! | `standby.rs`, `holders.rs` | a member in a standby site; which of them the primary lets hold the link |
//! | `hearsay.rs` | an epoch that another site has named only once |
//! | `follower.rs`, `upstream.rs` | a replica: its acknowledgements; what it accepts from its primary |
//! | `election.rs`, `poll.rs`, `ballot.rs` | when a replica campaigns; the pre-vote; one candidacy |
//! | `busy.rs` | the notices of a server that runs a slow command, and what they postpone |
//! | `role.rs` | the changes between these roles |
//! | `directory.rs` | where the other members are now, and which of them reach each other |
//! | `reach.rs` | whether a member reaches a primary or an election, for the probes |
//! | `seeds.rs` | how a server finds its group through the machines of the option `group` |
//! | `force.rs`, `abandoned.rs` | what `FORCE` knows of the other members; the members that it has left behind |
//! | `storage.rs`, `doubt.rs`, `patience.rs` | the voters whose disks fail; those whose files are damaged; the timers on slow disks |
//! | `known_commit.rs` | how much of its data a member knows to be committed |
//! | `founding.rs`, `shortfall.rs` | the first record of a group; what a founding still lacks |
//! | `departure.rs` | a voter that lets a spare replace it before it stops |
//! | `removal.rs`, `removed.rs` | the commands that take a machine out of the group; the record's list of such machines |
//! | `shard.rs` | what a cluster asks of the group of one of its shards |
//! | `peers.rs`, `requests.rs`, `newcomer.rs` | the links to other members; what they ask of this one; a replica's introduction |
//! | `group.rs`, `startup.rs`, `report.rs` | events and the steps of a round; the start; what `INFO` shows |

mod abandoned;
mod addresses;
mod affiliation;
mod api;
mod ballot;
mod busy;
mod complaints;
mod departure;
mod directory;
mod doubt;
mod election;
mod follower;
mod force;
mod founding;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod group;
mod hearsay;
mod holders;
mod identity;
mod known_commit;
mod leader;
mod local;
mod newcomer;
mod other_sites;
mod patience;
mod peers;
mod place;
mod poll;
mod probes;
mod reach;
mod record;
mod removal;
mod removed;
mod report;
mod requests;
mod returns;
mod role;
mod seeds;
pub(crate) mod shard;
mod shortfall;
mod silence;
mod sites;
mod source;
mod spread;
mod standby;
mod start;
mod startup;
mod storage;
mod switch;
mod timers;
mod upstream;
mod voter_file;
mod voters;
mod wire;

pub use api::{
    Action, BusyNotice, CommandError, Counts, Event, Introduction, PeerAnswer, PeerRequest, Reads, Settings, ShardOrder,
};
pub use force::{Finding, Force, Sighting};
pub(crate) use group::{Process, Quorum};
pub use reach::Reach;
pub use removal::RemovalError;
pub use report::{Report, SiteReport, StandbySite, State};
pub use shard::ShardRole;
pub use shortfall::Shortfall;
pub use spread::ZoneLoss;
pub use start::Start;
pub use switch::SwitchError;
pub use voter_file::StoredVoter;
pub use wire::{Holding, PeerError};
