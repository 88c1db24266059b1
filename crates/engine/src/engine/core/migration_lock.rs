//! The option `migration-lock`. The copy of `rekindle migrate` would undo another client's write, so none is acknowledged.
//!
//! The lock guards against a mistake, and is no right: the tool is known only by its client name.

use super::{Conditions, Core};
use crate::clients::ClientFlags;
use crate::error::Error;
use spec::Flags;

pub(crate) const LOCKED: Error = Error::fixed(
    "ERR rekindle migrate is copying data into this group, and would undo this write. Finish the move, or give it \
     up with CONFIG SET migration-lock no",
);

impl Core {
    /// A client that waits for a key would take its element out of the copy, so it is refused too.
    pub(crate) fn apply_migration_lock(&mut self) {
        let was_locked = self.conditions.any(Conditions::MIGRATION_LOCK);
        self.conditions.set(Conditions::MIGRATION_LOCK, self.config.migration_lock);
        if was_locked || !self.config.migration_lock {
            return;
        }

        for key in self.blocking.unblockable() {
            let request = self.blocking.request_of(key).filter(|_| self.blocking.waits_for_keys(key));
            let command = request.and_then(|request| self.resolve(&request.args()).ok());
            if command.is_some_and(|command| command.flags.has(Flags::WRITE)) {
                self.unblock_with(key, Some(&LOCKED));
            }
        }
    }

    /// Whether the running client must not run commands with these flags.
    pub(crate) fn is_locked_out(&self, flags: Flags) -> bool {
        if !self.conditions.any(Conditions::MIGRATION_LOCK) || !flags.has(Flags::WRITE) {
            return false;
        }

        let client = self.clients.client();
        !client.flags.any(ClientFlags::PRIMARY | ClientFlags::IMPORT)
            && *client.name != *spec::MIGRATE_CLIENT.as_bytes()
    }
}
