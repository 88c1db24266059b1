//! What a server knows in every role. `local.rs` joins the parts, so begin there.
//!
//! | file | has |
//! |---|---|
//! | `local.rs` | `LocalVoter`: the parts below, and the questions that need several of them |
//! | `identity.rs` | the ID, the promise, and how much of both survives a restart |
//! | `doubt.rs` | how the vote of a server with damaged files counts |
//! | `affiliation.rs` | the group, and whose data the server may take |
//! | `known_ancestry.rs` | the replication IDs under which its data was written |
//! | `known_commit.rs` | how much of its data the server knows to be committed |
//! | `start.rs` | what the server knows before it has loaded its data |
//! | `place.rs` | the server's zone and site |
//! | `addresses.rs` | its own address, its seeds, and where the other members are |
//! | `directory.rs` | what other members report of addresses |
//! | `abandoned.rs` | the members that `FORCE` has left behind |
//! | `roster.rs` | the nodes that the cluster bus knows |
//! | `peers.rs` | the links to other members |
//! | `twins.rs` | the search for another server with this one's ID |
//! | `silence.rs` | how long the server has not heard its primary |
//! | `crash.rs` | the hint that the primary's process is gone |
//! | `fitness/` | whether the server is fit to be the primary |
//! | `disk.rs` | whether its disk stores, and how fast |
//! | `checks.rs` | how it compares its disk with the other voters', and tests its link |
//! | `time_of_day.rs` | how far its clock is from the other voters' |
//! | `patience.rs` | what slow disks add to the timers |

pub mod abandoned;
pub mod addresses;
pub mod affiliation;
pub mod checks;
pub mod crash;
pub mod directory;
pub mod disk;
pub mod doubt;
pub mod fitness;
pub mod identity;
pub mod known_ancestry;
pub mod known_commit;
pub mod local;
pub mod patience;
pub mod peers;
pub mod place;
pub mod roster;
pub mod silence;
pub mod start;
pub mod time_of_day;
pub mod twins;
