//! The commands that change the machines of a commit quorum. `resharding/` adds and removes whole shards.
//!
//! | file | has |
//! |---|---|
//! | `add.rs` | `add` |
//! | `remove.rs` | `remove` |
//! | `tend.rs` | `tend`, which runs beside a server |

pub mod add;
pub mod remove;
pub mod tend;
