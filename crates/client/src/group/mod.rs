//! The one model of a group by which the tools choose servers. It has no I/O.
//!
//! | question | answer |
//! |---|---|
//! | Which servers belong to the group that was met before, and which is the primary to follow? | [`Identity`] |
//! | Which servers may take writes now? | [`Layout`] |
//! | Does a server have the writes that another had? | [`History`] |

mod history;
mod identity;
mod layout;

pub use history::History;
pub use identity::{Identity, Objection, Verdict};
pub use layout::{Layout, Primary, Unsettled, covers_slots_once, most_common, slot_owners};
