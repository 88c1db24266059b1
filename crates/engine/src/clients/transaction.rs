//! What a client has queued between MULTI and EXEC: requests that are resolved already, and what they want in all.

use crate::clients::Kept;
use crate::table::Command;
use crate::table::request::RequestFlags;
use spec::Flags;

/// One queued command.
#[derive(Clone, Debug)]
pub struct Queued {
    /// What it names.
    pub command: &'static Command,
    /// The request.
    pub request: Kept,
}

/// The commands that a client has queued.
#[derive(Debug, Default)]
pub struct Queue {
    commands: Vec<Queued>,
    memory_bytes: usize,
    request_flags: RequestFlags,
    selected_db: Option<usize>,
}

impl Queue {
    /// Adds a command that wants what `asks` says.
    pub fn push(&mut self, queued: Queued, request_flags: RequestFlags) {
        self.memory_bytes += queued.request.memory_bytes();
        self.request_flags = self.request_flags.and(request_flags);
        if queued.command.flags.has(Flags::SELECTS_DB) {
            let named = base::num::parse_i64(&queued.request.args()[1]).and_then(|db| usize::try_from(db).ok());
            self.selected_db = named.or(self.selected_db);
        }
        self.commands.push(queued);
    }

    /// The database that the last queued `SELECT` names.
    pub fn selected_db(&self) -> Option<usize> {
        self.selected_db
    }

    /// What the commands want together.
    pub fn request_flags(&self) -> RequestFlags {
        self.request_flags
    }

    /// Bytes of memory that they take.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.commands.len()
    }

    /// Whether nothing is queued.
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// The commands, to be looked at.
    pub fn iter(&self) -> std::slice::Iter<'_, Queued> {
        self.commands.iter()
    }

    /// The commands, in the order in which they came.
    pub fn into_commands(self) -> std::vec::IntoIter<Queued> {
        self.commands.into_iter()
    }
}
