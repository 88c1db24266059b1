//! The commit quorum: the primary answers once a majority of the voters has what the answer depends on.
//!
//! The protocol is Raft's, except that a candidate fetches what it lacks. Its rules are numbered in `docs/developers/quorum-protocol.md`, and
//! `model/quorum/` has a model of them. Change the model first.
//!
//! Begin with "One failover" in ARCHITECTURE.md. Then read `role.rs` for the roles, `commit/leader.rs` for a commit, `election/campaign.rs`
//! for a vote, and `election/source.rs` for whom a server follows. `group.rs` calls them all.
//!
//! Each part imports only those above it, which `tests/tidy.rs` checks. A folder's `mod.rs` lists its files.
//!
//! | part | owns |
//! |---|---|
//! | `timers.rs` | all durations, and their relations |
//! | `formats/` | the record, the messages and the voter file |
//! | `api.rs` | the options, events and actions |
//! | `state/` | what a server knows in every role: its identity, its fitness, its group, its peers and their addresses |
//! | `election/` | a follower: whom it follows, its polls, its candidacy, `FORCE` |
//! | `commit/` | a primary: the commit offset, its probes, what the other members have |
//! | `role.rs` | the transitions between follower and primary, and a voter's promise |
//! | `membership/` | the list of voters: founding, changes, zones, seeds, removal |
//! | `sites/` | standbys, and switches between sites |
//! | `inputs/` | the checks on what arrives: requests, handshakes, the stream, loaded files, a cluster's orders |
//! | `status/` | what a server says about itself: `INFO`, its reach, busy notices |
//! | `group.rs` | `Quorum`, which takes the events and orders the steps of a round |

mod api;
mod commit;
mod election;
mod formats;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod group;
mod inputs;
mod membership;
mod role;
mod sites;
mod state;
mod status;
mod timers;

pub use api::{
    Action, BusyNotice, CommandError, Counts, Event, Introduction, Miss, PeerAnswer, PeerRequest, Reads, Settings,
    ShardOrder,
};
pub use election::force::{Finding, Force, Sighting};
pub use formats::voter_file::StoredVoter;
pub use formats::wire::{Holding, PeerError, SEEN_HOST};
pub(crate) use group::{Process, Quorum};
pub(crate) use inputs::shard;
pub use inputs::shard::ShardRole;
pub use membership::removal::RemovalError;
pub use membership::shortfall::Shortfall;
pub use membership::spread::ZoneLoss;
pub use sites::stall::CallOff;
pub use sites::switch::SwitchError;
pub use state::fitness::Ailment;
pub use state::roster::{Roster, Sibling};
pub use state::start::Start;
pub use status::reach::Reach;
pub use status::report::{Report, SiteReport, StandbySite, State};
