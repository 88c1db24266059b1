//! What members write into the stream, into their files and to each other. Nothing here has state.
//!
//! | file | has |
//! |---|---|
//! | `record.rs` | the record, IDs and positions |
//! | `removed.rs` | the record's list of removed machines |
//! | `sites.rs` | the record's list of sites |
//! | `ancestry.rs` | the replication IDs of the last primaries |
//! | `wire.rs` | the messages between members |
//! | `voter_file.rs` | the voter file |

pub mod ancestry;
pub mod record;
pub mod removed;
pub mod sites;
pub mod voter_file;
pub mod wire;
