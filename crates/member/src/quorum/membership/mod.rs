//! Who is in the group, and who votes. Begin with `voters.rs`.
//!
//! | file | has |
//! |---|---|
//! | `voters.rs` | the replicas that could vote, and each change of the list |
//! | `calls.rs` | the primary's calls to those replicas |
//! | `spread.rs` | the voters' zones |
//! | `returns.rs` | the handover to a better priority |
//! | `succession.rs` | the signs of a server's fitness, and the primary that gives way |
//! | `founding.rs` | the first record of a group |
//! | `shortfall.rs` | what a founding still lacks |
//! | `seeds.rs` | how a server finds its group through the option `group` |
//! | `departure.rs` | a voter that lets a spare replace it before it stops |
//! | `removal.rs` | the commands that take a machine out of the group, and let it in again |

pub mod calls;
pub mod departure;
pub mod founding;
pub mod removal;
pub mod returns;
pub mod seeds;
pub mod shortfall;
pub mod spread;
pub mod succession;
pub mod voters;
