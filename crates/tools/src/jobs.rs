//! The reply of `CLUSTER GETSLOTMIGRATIONS`: the atomic moves of slots that a node takes part in, newest first.

use resp::Value;

/// One atomic move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    /// Both ends know it by this name.
    pub name: String,
    pub is_export: bool,
    /// As in `0-5 7-7`.
    pub ranges: String,
    /// The id of the target.
    pub target: String,
    pub state: String,
    /// Why it has failed.
    pub message: String,
}

impl Job {
    pub fn parse_all(reply: &Value) -> Vec<Self> {
        reply.elements().iter().map(Self::parse).collect()
    }

    fn parse(entry: &Value) -> Self {
        let field = |name| client::reply::field(entry, name);
        Self {
            name: field("name"),
            is_export: field("operation") == "EXPORT",
            ranges: field("slot_ranges"),
            target: field("target_node"),
            state: field("state"),
            message: field("message"),
        }
    }

    pub fn is_running(&self) -> bool {
        !["success", "failed", "cancelled"].contains(&self.state.as_str())
    }
}
