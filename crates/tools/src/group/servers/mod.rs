//! Carries decisions out on running servers. Begin with `remote.rs`.
//!
//! | file | has |
//! |---|---|
//! | `remote.rs` | the loop that looks at the group and carries decisions out |
//! | `parts.rs` | which commit quorums a command concerns. It makes the same decisions in each |
//! | `voters.rs` | the number of voters, and the wait for a complete list |
//! | `newcomers.rs` | the machines that need a folder |

pub mod newcomers;
pub mod parts;
pub mod remote;
pub mod voters;
