//! The option `migration-lock`, which keeps applications away from data that a tool has only partly written.
//!
//! The copy of `rekindle migrate` would undo another client's write, so none is acknowledged. A restore has also deleted
//! the old data, so reads are refused too: they would miss keys that exist.
//!
//! The lock guards against a mistake, and is no right: each tool is known only by its client name.

use super::{Conditions, Core};
use crate::clients::ClientFlags;
use crate::error::Error;
use crate::table::Command;
use options::values::MigrationLock;
use spec::Flags;

const COPYING: Error = Error::fixed(
    "ERR rekindle migrate is copying data into this server, and would undo this write. Finish the move, or give it \
     up with CONFIG SET migration-lock no",
);
const RESTORING: Error = Error::fixed(
    "ERR rekindle restore has not finished, so the data is incomplete. Let it finish or repeat it, or give it up \
     with CONFIG SET migration-lock no",
);

impl Core {
    /// A client that waits for a key would take its element out of the tool's data, so it is refused too.
    pub(crate) fn apply_migration_lock(&mut self) {
        let is_locked = self.config.migration_lock != MigrationLock::No;
        self.conditions.set(Conditions::MIGRATION_LOCK, is_locked);
        if !is_locked {
            return;
        }

        for key in self.blocking.unblockable() {
            let request = self.blocking.request_of(key).filter(|_| self.blocking.waits_for_keys(key));
            let command = request.and_then(|request| self.resolve(&request.args()).ok());
            if let Some((error, _)) = command.and_then(|command| self.lock_on(command, command.flags)) {
                self.unblock_with(key, Some(&error));
            }
        }
    }

    /// The error for a command that the lock covers, and the name of the client that may run the command anyway.
    fn lock_on(&self, command: &Command, flags: Flags) -> Option<(Error, &'static str)> {
        match self.config.migration_lock {
            MigrationLock::No => None,
            MigrationLock::Yes => flags.has(Flags::WRITE).then_some((COPYING, spec::MIGRATE_CLIENT)),
            // A restore follows slots that move, and waits for their moves to end.
            MigrationLock::Restore if self.is_cluster() && command.flags.any(Flags::MIGRATES_KEYS | Flags::ASKING) => {
                None
            }
            MigrationLock::Restore => {
                flags.any(Flags::WRITE | Flags::READONLY).then_some((RESTORING, MigrationLock::RESTORE_CLIENT))
            }
        }
    }

    /// The error for the running client, if the lock keeps it from running a command with these flags.
    pub(crate) fn refusal_by_lock(&self, command: &Command, flags: Flags) -> Option<Error> {
        if !self.conditions.any(Conditions::MIGRATION_LOCK) {
            return None;
        }

        let (error, tool) = self.lock_on(command, flags)?;
        let client = self.clients.client();
        let is_exempt =
            client.flags.any(ClientFlags::PRIMARY | ClientFlags::IMPORT) || *client.name == *tool.as_bytes();
        (!is_exempt).then_some(error)
    }
}
