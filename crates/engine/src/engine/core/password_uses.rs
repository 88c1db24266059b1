//! Who uses which password, so that an operator can tell whether removing one would cut anybody off, or has done so.
//!
//! A connection stays logged in when its password is removed, as in Redis. It fails only when it logs in again, which
//! every connection does after a failover. Such a login is called *revoked* here.

use super::Core;
use crate::clients::{Client, ClientFlags, ClientKey};
use acl::{PasswordHash, UserId, Users};
use std::collections::{BTreeMap, BTreeSet};

/// A proxy that is refused tries again each second, so it has given up or been repaired after this time.
const REFUSAL_LASTS_MS: i64 = 5000;
/// Anybody who reaches the port can pose as a refused proxy, so only this many addresses are remembered.
const REFUSED_PROXIES_MAX: usize = 64;

/// The last login with a password on this server.
#[derive(Debug, Default)]
pub(crate) struct LastLogin {
    /// Its time, in milliseconds on the steady clock.
    pub at_ms: i64,
    /// The client's IP address.
    pub ip: String,
}

/// What this server has seen of logins since its start.
#[derive(Debug, Default)]
pub struct PasswordUses {
    /// By the user's name. It has only passwords that are valid, so its size is bounded by that of the users.
    last_logins: BTreeMap<Box<[u8]>, BTreeMap<PasswordHash, LastLogin>>,
    /// The IDs of the clients whose login a change of users has revoked. Some may have left or logged in again.
    revoked: BTreeSet<u64>,
    /// When a proxy at each IP address last asked without a valid login, on the steady clock.
    refused_proxies: BTreeMap<String, i64>,
}

impl PasswordUses {
    /// A client has logged in with one of this user's passwords.
    pub(super) fn note_login(&mut self, name: &[u8], hash: PasswordHash, client: &Client, now_ms: i64) {
        let of_user = match self.last_logins.get_mut(name) {
            Some(of_user) => of_user,
            None => self.last_logins.entry(name.into()).or_default(),
        };
        let last = of_user.entry(hash).or_default();
        last.at_ms = now_ms;
        client.ip().clone_into(&mut last.ip);
    }

    /// Forgets the passwords that this user no longer has.
    pub(super) fn forget_removed(&mut self, name: &[u8], users: &Users) {
        let Some(of_user) = self.last_logins.get_mut(name) else { return };
        let user = users.find(name).map(|id| users.get(id));
        of_user.retain(|hash, _| user.is_some_and(|user| user.has_password(hash)));
        if of_user.is_empty() {
            self.last_logins.remove(name);
        }
    }

    /// The same for all users.
    pub(super) fn forget_all_removed(&mut self, users: &Users) {
        for name in self.last_logins.keys().cloned().collect::<Vec<_>>() {
            self.forget_removed(&name, users);
        }
    }

    /// The last login with each password that has been used, after the user's name.
    pub(crate) fn last_logins(&self) -> impl Iterator<Item = (&[u8], &PasswordHash, &LastLogin)> {
        self.last_logins.iter().flat_map(|(name, of_user)| of_user.iter().map(|(hash, last)| (&**name, hash, last)))
    }
}

impl Client {
    /// Whether the client could log in as this user again, in the way in which it has.
    pub(crate) fn could_log_in(&self, user: &acl::User) -> bool {
        match &self.password_hash {
            Some(hash) => user.may_log_in_by_hash(hash),
            None if self.user == UserId::DEFAULT => user.is_open(),
            // A certificate has named the user.
            None => user.is_enabled(),
        }
    }

    /// Whether the client has a login that would not work again.
    pub(crate) fn is_revoked(&self, users: &Users) -> bool {
        self.logged_in && !self.flags.any(ClientFlags::PRIMARY) && !self.could_log_in(users.get(self.user))
    }
}

impl Core {
    /// The users of these clients have changed. Noting the revoked ones here spares `INFO` a look at all clients.
    pub(super) fn note_revoked(&mut self, keys: &[ClientKey]) {
        let revoked = &mut self.acl.uses.revoked;
        revoked.retain(|id| self.clients.key_of(*id).is_some());

        let clients = keys.iter().map(|key| &self.clients[*key]);
        revoked.extend(clients.filter(|client| client.is_revoked(&self.acl.users)).map(|client| client.id));
    }

    /// The clients whose login would not work again.
    pub fn revoked_clients(&self) -> impl Iterator<Item = &Client> {
        let clients = self.acl.uses.revoked.iter().filter_map(|id| self.clients.get(self.clients.key_of(*id)?));
        clients.filter(|client| client.is_revoked(&self.acl.users))
    }

    /// The running client has sent a proxy's request without a valid login.
    #[cold]
    pub(crate) fn note_refused_proxy(&mut self) {
        let now_ms = self.clock.steady_ms;
        let refused = &mut self.acl.uses.refused_proxies;
        refused.retain(|_, at_ms| now_ms - *at_ms < REFUSAL_LASTS_MS);
        if refused.len() < REFUSED_PROXIES_MAX {
            refused.insert(self.clients.client().ip().to_owned(), now_ms);
        }
    }

    /// The IP addresses of the proxies that keep failing to log in.
    pub fn refused_proxies(&self) -> impl Iterator<Item = &str> {
        let is_recent = |(_, at_ms): &(&String, &i64)| self.clock.steady_ms - **at_ms < REFUSAL_LASTS_MS;
        self.acl.uses.refused_proxies.iter().filter(is_recent).map(|(ip, _)| ip.as_str())
    }
}
