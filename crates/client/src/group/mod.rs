//! The one model of a group by which the tools choose servers. It has no I/O.
//!
//! | question | answer |
//! |---|---|
//! | Which servers belong to the group that was met before, and which is the primary to follow? | [`Identity`] |
//! | Which servers may take writes now? | [`Layout`] |
//! | Which machine of an admin folder is the primary, if some are silent? | [`elected`] |
//! | Does a server have the writes that another had? | [`History`] |

mod election;
mod history;
mod identity;
mod layout;

pub use election::{Election, elected};
pub use history::History;
pub use identity::{Identity, Objection, Verdict};
pub use layout::{Layout, Primary, Unsettled, covers_slots_once, most_common, slot_owners};
