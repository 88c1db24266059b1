//! A server that is not the primary: whom it follows, and how it becomes the primary. Begin with `campaign.rs`.
//!
//! | file | has |
//! |---|---|
//! | `campaign.rs` | `Election`: when a server polls, and when it campaigns |
//! | `poll.rs` | one pre-vote |
//! | `ballot.rs` | one candidacy |
//! | `force.rs` | what `FORCE` knows of the other members, and its first record |
//! | `source.rs` | `whom_to_follow` |
//! | `follower.rs` | a replica's view of its link, and its acknowledgements |
//! | `other_sites.rs` | the wait for other sites after a start |
//! | `hearsay.rs` | an epoch that another site has named only once |

pub mod ballot;
pub mod campaign;
pub mod follower;
pub mod force;
mod hearsay;
pub mod other_sites;
pub mod poll;
pub mod source;
