//! Logins that older users have allowed: those of the files while the data loads, or those of a replica that is behind.
//!
//! `AUTH` never waits for the group's users. Instead such a login can change little, and is checked again when they arrive.

use super::{Conditions, Sharing};
use crate::clients::{Class, ClientFlags};
use crate::engine::core::Core;
use crate::error::Error;
use acl::UserId;
use shared::Kind;
use spec::Flags;
use std::ops::Range;

/// For so long after a link begins, its stream may hold what the replica has missed.
const CATCH_UP_MS: i64 = 10_000;

/// The error for a change by a user who may have been deleted.
pub(super) const UNCONFIRMED: Error = Error::fixed(
    "LOADING The group's users are not loaded yet. Until then only a user in replicate-acl-local can change this server",
);

/// The error for a login that the group's users may allow. Libraries retry it, while they give up on `WRONGPASS`.
const NOT_YET: Error = Error::fixed("LOADING The group's users are not loaded yet, so this login cannot be checked");

impl Sharing {
    /// The error for a failed login as this user, if the users that are still to come may allow it.
    pub(in crate::engine) fn refusal_of_early_login(&self, core: &Core, name: &[u8]) -> Option<Error> {
        if !self.shares_users() || self.is_local(name) {
            return None;
        }
        if core.conditions.any(Conditions::LOADING | Conditions::RECEIVING) {
            return Some(NOT_YET);
        }

        // No load balancer keeps a cluster's clients away from a node that has lost its disk.
        let awaits_shard = core.is_cluster()
            && core.status.quorum_voters > 0
            && (core.awaits_quorum() || core.store.is_replica && !self.table.shares(&Kind::User));
        (awaits_shard && core.acl.users.find(name).is_none()).then_some(NOT_YET)
    }

    /// Whether the running client's user is one that the data which is loading may revoke.
    pub(super) fn is_caller_unconfirmed(&self, core: &Core) -> bool {
        self.shares_users()
            && core.conditions.any(Conditions::LOADING | Conditions::RECEIVING)
            && core.clients.caller().is_some_and(|client| {
                !client.flags.any(ClientFlags::PRIMARY) && !self.is_local(core.acl.users.name(client.user))
            })
    }

    /// Why the running client may not run commands with these flags while data loads, if it may not.
    ///
    /// A full sync can take long or fail, so sentinels and operators can still steer the server during one.
    #[inline]
    pub(in crate::engine) fn refusal_while_loading(&self, core: &Core, flags: Flags) -> Option<Error> {
        let is_change = flags.has(Flags::CHANGES_SERVER)
            || flags.has(Flags::STEERS_SERVER) && !core.conditions.any(Conditions::RECEIVING);
        (is_change && self.is_caller_unconfirmed(core)).then_some(UNCONFIRMED)
    }

    /// Ends the logins that the shared users do not allow.
    pub(super) fn end_outdated_logins(&self, core: &mut Core) {
        self.end_logins(core, i64::MIN..i64::MAX);
    }

    /// The same for those that came after a change of users at this time, in Unix milliseconds. A client that has logged in before its
    /// password was removed stays, as in Redis.
    pub(super) fn end_logins_after(&self, core: &mut Core, changed_ms: i64) {
        if changed_ms < core.store.now_ms {
            self.end_logins(core, changed_ms + 1..i64::MAX);
        }
    }

    /// The same for a change in the primary's stream that has no time. On a new link it may be one that this replica has missed.
    pub(super) fn end_logins_before_link(&self, core: &mut Core) {
        let age_ms = core.clients.caller().map(|link| core.clock.steady_ms - link.created_ms);
        if let Some(age_ms) = age_ms.filter(|age_ms| *age_ms < CATCH_UP_MS) {
            self.end_logins(core, i64::MIN..core.store.now_ms - age_ms);
        }
    }

    fn end_logins(&self, core: &mut Core, made_ms: Range<i64>) {
        if !self.shares_users() {
            return;
        }
        let mut outdated = Vec::new();
        for (key, client) in core.clients.iter() {
            if made_ms.contains(&client.login_ms)
                && client.is_revoked(&core.acl.users)
                && !self.is_local(core.acl.users.name(client.user))
            {
                outdated.push(key);
            }
        }
        for key in outdated {
            let client = &core.clients[key];
            let is_plain = client.class() == Class::Normal
                && !client.flags.any(ClientFlags::MONITOR | ClientFlags::BLOCKED | ClientFlags::SESSION);
            if made_ms.start > i64::MIN && is_plain && client.last_command.is_none() && client.user == UserId::DEFAULT {
                // It has only just connected, and may be about to give the new password.
                core.become_default_user(key);
            } else if is_plain && !client.out.buf.is_empty() {
                core.clients.close_after_reply(key);
            } else {
                core.cut_off(key);
            }
        }
    }
}
