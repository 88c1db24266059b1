//! What `CLUSTER GETSLOTMIGRATIONS` and the log say about a job.

use crate::api::{LogLevel, Reply, bulk};
use crate::context::Context;
use crate::formats::syncslots::Ranges;
use crate::formats::wire::NodeId;
use alloc::format;
use alloc::string::String;
use alloc::vec;

/// This node's part in a job.
#[derive(Clone, Copy, Debug)]
pub enum Operation {
    Export {
        source: NodeId,
        target: NodeId,
    },
    Import {
        source: NodeId,
        target: NodeId,
    },
    /// The primary of this node imports.
    Tracking,
}

/// How a job has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Success,
    Cancelled,
    Failed(String),
}

impl Outcome {
    pub fn failed(why: &str) -> Self {
        Self::Failed(why.into())
    }
}

#[derive(Debug)]
pub struct Record {
    pub name: NodeId,
    pub operation: Operation,
    /// The ranges as the reply shows them.
    ranges: String,
    state: &'static str,
    message: String,
    /// Times since 1970, in milliseconds.
    created: i64,
    updated: i64,
    acknowledged: i64,
    pub unsent_bytes: u64,
}

impl Record {
    pub fn new(cx: &Context, name: NodeId, operation: Operation, ranges: &Ranges) -> Self {
        let (ranges, message, now) = (ranges.text(" "), String::new(), cx.clock.wall);
        Self {
            name,
            operation,
            ranges,
            state: "",
            message,
            created: now,
            updated: now,
            acknowledged: now,
            unsent_bytes: 0,
        }
    }

    pub fn note_ack(&mut self, cx: &Context) {
        self.acknowledged = cx.clock.wall;
    }

    pub fn set_state(&mut self, cx: &mut Context, state: &'static str) {
        let before = core::mem::replace(&mut self.state, state);
        if before != state {
            self.updated = cx.clock.wall;
            let level = if before.is_empty() { LogLevel::Notice } else { LogLevel::Verbose };
            cx.log(level, format!("Slot migration {} is in the state {state}.", self.title()));
        }
    }

    /// Says why the job is stalled, unless that is said already.
    pub fn note_obstacle(&mut self, cx: &mut Context, why: &str) {
        let why = why.replace(char::is_control, " ");
        if self.message != why {
            cx.warn(format!("Slot migration {} waits. {why}", self.title()));
            self.message = why;
        }
    }

    pub fn finish(&mut self, cx: &mut Context, outcome: Outcome) {
        let level = if matches!(outcome, Outcome::Failed(_)) { LogLevel::Warning } else { LogLevel::Notice };
        let (state, message) = match outcome {
            Outcome::Success => ("success", String::new()),
            Outcome::Cancelled => ("cancelled", String::new()),
            Outcome::Failed(why) => ("failed", why),
        };
        self.state = state;
        self.message = message;
        self.updated = cx.clock.wall;
        self.unsent_bytes = 0;
        let message = if self.message.is_empty() { "none".into() } else { self.message.replace(char::is_control, " ") };
        cx.log(level, format!("Slot migration {} finished. State: {}, Message: {message}", self.title(), self.state));
    }

    fn title(&self) -> String {
        let operation = match self.operation {
            Operation::Export { target, .. } => format!("export, target_node_id: {target}"),
            Operation::Import { source, .. } => format!("import, source_node_id: {source}"),
            Operation::Tracking => "import".into(),
        };
        format!("{{name: {}, operation: {operation}, slots: {}}}", self.name, self.ranges)
    }

    pub fn describe(&self) -> Reply {
        let operation = if matches!(self.operation, Operation::Export { .. }) { "EXPORT" } else { "IMPORT" };
        let mut fields =
            vec![("name", bulk(self.name)), ("operation", bulk(operation)), ("slot_ranges", bulk(&self.ranges))];
        if let Operation::Export { source, target } | Operation::Import { source, target } = self.operation {
            fields.extend([("target_node", bulk(target)), ("source_node", bulk(source))]);
        }
        fields.extend([
            ("create_time", Reply::Int(self.created / 1000)),
            ("last_update_time", Reply::Int(self.updated / 1000)),
            ("last_ack_time", Reply::Int(self.acknowledged / 1000)),
            ("state", bulk(self.state)),
            ("message", bulk(&self.message)),
            // No process is forked.
            ("cow_size", Reply::Int(0)),
            ("remaining_repl_size", Reply::Int(self.unsent_bytes as i64)),
        ]);
        Reply::Map(fields)
    }
}
