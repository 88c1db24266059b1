//! Logins that older users have allowed: those of the files while the data loads, or those of a replica that is behind.
//!
//! `AUTH` never waits for the group's users. Instead such a login can change little, and is checked again when they arrive.

use super::lockout::could_log_in;
use super::{Conditions, Engine};
use crate::clients::ClientFlags;
use crate::error::Error;
use spec::Flags;

/// The error for a change by a user who may have been deleted.
pub(super) const UNCONFIRMED: Error = Error::fixed(
    "LOADING The group's users are not loaded yet. Until then only a user in replicate-acl-local can change this server",
);

impl Engine {
    /// Whether the running client's user is one that the data which is loading may revoke.
    pub(super) fn is_caller_unconfirmed(&self) -> bool {
        self.shares_users()
            && self.conditions.any(Conditions::LOADING | Conditions::RECEIVING)
            && self.clients.caller().is_some_and(|client| {
                !client.flags.any(ClientFlags::PRIMARY) && !self.sharing.is_local(self.acl.users.name(client.user))
            })
    }

    /// Why the running client may not run commands with these flags while data loads, if it may not.
    ///
    /// A full sync can take long or fail, so sentinels and operators can still steer the server during one.
    #[inline]
    pub(in crate::engine) fn refusal_while_loading(&self, flags: Flags) -> Option<Error> {
        let is_change = flags.has(Flags::CHANGES_SERVER)
            || flags.has(Flags::STEERS_SERVER) && !self.conditions.any(Conditions::RECEIVING);
        (is_change && self.is_caller_unconfirmed()).then_some(UNCONFIRMED)
    }

    /// Closes the clients that have logged in after this time, in Unix milliseconds, and whose logins the shared users do not allow.
    ///
    /// A client that has logged in before its password was removed stays, as in Redis.
    pub(super) fn close_outdated_logins(&mut self, after_ms: i64) {
        if after_ms >= self.store.now_ms || !self.shares_users() {
            return;
        }
        let mut outdated = Vec::new();
        for (key, client) in self.clients.iter() {
            let is_user = client.logged_in && !client.flags.any(ClientFlags::PRIMARY) && client.login_ms > after_ms;
            if is_user
                && !could_log_in(client, self.acl.users.get(client.user))
                && !self.sharing.is_local(self.acl.users.name(client.user))
            {
                outdated.push(key);
            }
        }
        for key in outdated {
            self.cut_off(key);
        }
    }
}
