//! Refuses a change of users after which a connected replica, sentinel or proxy could not come back.
//!
//! Such a change does no harm at once, because the connection stays logged in. It breaks the group at the next failover.

use super::users::UserChange;
use crate::clients::{Class, Client, ClientFlags, Clients};
use crate::engine::core::Core;
use crate::engine::core::permissions::{may_replace_primary, user_may_run};
use crate::error::{Error, Result};
use crate::table::CommandTable;
use acl::{DEFAULT_NAME, User, Users};

const OF_REPLICAS: &[&str] = &["PING", "REPLCONF capa eof", "PSYNC ? -1"];
const OF_VOTERS: &[&str] = &["QUORUM STATUS", "REPLICAOF NO ONE"];
const OF_PROXIES: &[&str] = &["CLIENT RELAY where 1"];
const OF_SENTINELS: &[&str] = &[
    "PING",
    "INFO",
    "MULTI",
    "EXEC",
    "SLAVEOF NO ONE",
    "REPLICAOF NO ONE",
    "CONFIG REWRITE",
    "CLIENT SETNAME name",
    "CLIENT KILL TYPE normal",
    "CLIENT PAUSE 1 WRITE",
    "CLIENT UNPAUSE",
    "FAILOVER",
    "SCRIPT KILL",
    "ROLE",
    "REPLCONF capa eof",
    "SUBSCRIBE __sentinel__:hello",
    "PUBLISH __sentinel__:hello message",
];

/// What a client is to the group, and the requests that it needs.
fn role_of(
    table: &'static CommandTable,
    client: &Client,
    user: &User,
) -> Option<(&'static str, &'static [&'static str])> {
    if client.class() == Class::Replica {
        Some(("replica", OF_REPLICAS))
    } else if client.flags.any(ClientFlags::VOTER) {
        Some(("voter", OF_VOTERS))
    } else if client.proxy.is_some() {
        // Any application can pose as a proxy. `rekindle app` therefore forces the changes that must not wait.
        Some(("proxy", OF_PROXIES))
    } else if client.is_sentinel() {
        // Any client can give itself a sentinel's name, and would then keep its user from being deleted.
        may_replace_primary(table, user).then_some(("sentinel", OF_SENTINELS))
    } else {
        None
    }
}

/// What a client loses by a change of its user. What it has lost before does not count.
fn loss(
    table: &'static CommandTable,
    client: &Client,
    needs: &[&str],
    old: &User,
    new: Option<&User>,
) -> Option<String> {
    if !client.could_log_in(old) {
        return None;
    }
    let Some(new) = new.filter(|new| client.could_log_in(new)) else { return Some("log in as it has".into()) };
    let lost = needs.iter().find(|line| user_may_run(table, old, line) && !user_may_run(table, new, line))?;
    Some(format!("run {}", lost.split(' ').next()?))
}

/// Fails with the first replica, sentinel or proxy that the changes would lock out.
pub(super) fn check(clients: &Clients, users: &Users, table: &'static CommandTable, changes: &[UserChange]) -> Result {
    for (_, client) in clients.iter() {
        let Some((role, needs)) = role_of(table, client, users.get(client.user)) else { continue };
        let name = users.name(client.user);
        let Some((_, new)) = changes.iter().find(|(changed, _)| **changed == *name) else { continue };
        if let Some(loss) = loss(table, client, needs, users.get(client.user), new.as_ref()) {
            let after = format!(
                "' would lock out the {role} at {}, which could no longer {loss}. Give it its new login first, or send SHARED FORCE before the change, on the same connection",
                client.addr
            );
            return Err(Error::quoting("ERR This change of the user '", name, &after));
        }
    }
    Ok(())
}

/// Fails if the changes let the default user in without a password, so that protected mode would refuse the other machines.
pub(super) fn check_protected_mode(core: &Core, changes: &[UserChange]) -> Result {
    let users = &core.acl.users;
    let opens_default = |(name, new): &UserChange| **name == *DEFAULT_NAME && new.as_ref().is_some_and(User::is_open);
    if !core.config.protected_mode || users.default_user().is_open() || !changes.iter().any(opens_default) {
        return Ok(());
    }

    let is_remote_peer = |client: &Client| {
        role_of(core.table, client, users.get(client.user)).is_some() && !base::host::is_local_client(&client.addr)
    };
    if core.config.group.is_set() || core.clients.iter().any(|(_, client)| is_remote_peer(client)) {
        return Err(Error::fixed(
            "ERR This change would let the user 'default' in without a password, and protected mode would then refuse connections from other machines. Give that user a password. Or, on a network that you trust, first put `protected-mode no` into the configuration of every server and restart them",
        ));
    }
    Ok(())
}
