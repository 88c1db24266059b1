//! The steps that read and change the users of all servers. They have no I/O.

use super::usage::{Login, Usage};
use crate::group::decisions::decision::{self, Decision, Order, Replies, Request, wait};
use crate::group::decisions::pending::Pending;
use crate::group::decisions::words::name;
use client::accounts::Account;
use client::group::Picture;
use client::listing::Address;
use client::server::Role;
use client::topology::{Member, Node};
use resp::Value;
use std::collections::{BTreeMap, BTreeSet};

/// What the group's servers say about its users.
#[derive(Debug, Default)]
pub struct Survey {
    /// The primary's users.
    pub accounts: Vec<Account>,
    pub usage: Usage,
    /// The servers that run each version.
    pub versions: BTreeMap<String, Vec<Address>>,
    /// The servers that lack `ACL LOGINS`. They do not know the rules for databases either.
    pub old_servers: Vec<Address>,
    /// The users that the primary keeps to itself. `None` if it shares no user.
    pub local_users: Option<Vec<String>>,
    pub database_count: usize,
    /// The databases that have keys on any server.
    pub used_databases: BTreeSet<usize>,
}

impl Survey {
    pub fn account(&self, name: &str) -> Option<&Account> {
        self.accounts.iter().find(|account| account.name == name)
    }
}

/// A change of one user.
pub struct Change<'a> {
    pub name: &'a str,
    pub rules: Vec<String>,
    /// The change is made even if it locks a proxy out. Any application can pose as a proxy.
    pub is_forced: bool,
}

/// The servers of all shards that answer, without those that have been removed.
fn servers<'a>(group: &'a Picture) -> impl Iterator<Item = Member<'a>> {
    group.topology().members().filter(|member| !group.is_removed(&member.node.address))
}

fn accounts_of(node: &Node, replies: &Replies) -> Decision<Vec<Account>> {
    // This reply waits until all changes of users are committed.
    Ok(Account::all_in(replies.to(Request::new(node, "acl|list", &[]))?))
}

fn logins_of<'a>(node: &Node, replies: &'a Replies) -> Decision<&'a Value> {
    replies.to(Request::new(node, "acl|logins", &[]))
}

pub fn survey(group: &Picture, replies: &Replies) -> Decision<Survey> {
    let primary = decision::primary(group)?;
    let option = |name: &str| replies.option(primary.node, name);
    let local_users = option("replicate-acl-local")?.split_whitespace().map(String::from).collect();
    let databases = option(if primary.server.is_clustered { "cluster-databases" } else { "databases" })?;
    let mut survey = Survey {
        accounts: accounts_of(primary.node, replies)?,
        local_users: (option("replicate-acl")? == "yes").then_some(local_users),
        database_count: databases.parse().unwrap_or(1),
        ..Survey::default()
    };

    for Member { node, server, .. } in servers(group) {
        survey.versions.entry(server.version.clone()).or_default().push(node.address.clone());
        survey.used_databases.extend(server.databases.iter().map(|number| *number as usize));

        let facts = replies.to(Request::new(node, "command|info", &["acl|logins"]))?;
        if facts.elements().iter().all(|command| command.elements().is_empty()) {
            survey.old_servers.push(node.address.clone());
        } else {
            survey.usage.add(logins_of(node, replies)?, server.role == Role::Primary);
        }
    }
    Ok(survey)
}

/// The listed servers that do not answer.
pub fn absent(group: &Picture, listed: &[Address]) -> Vec<Address> {
    listed.iter().filter(|address| group.server(address).is_none() && !group.is_removed(address)).cloned().collect()
}

/// Waits until all listed servers answer.
pub fn all_answer(group: &Picture, listed: &[Address]) -> Decision<()> {
    absent(group, listed).first().map_or(Ok(()), |address| Err(Pending::machine(group, address).into()))
}

/// Makes a change on the primary, and waits until the user is as `is_done` wants it on each server that answers.
pub fn change(group: &Picture, replies: &Replies, change: &Change, is_done: impl Fn(&Account) -> bool) -> Decision<()> {
    let has_change = |node: &Node| -> Decision<bool> {
        Ok(accounts_of(node, replies)?.iter().any(|account| account.name == change.name && is_done(account)))
    };

    let primary = decision::primary(group)?.node;
    if !has_change(primary)? {
        let mut request = Request::new(primary, "acl|setuser", &[change.name]);
        request.commands[0].extend_from_slice(&change.rules);
        if change.is_forced {
            request.commands.insert(0, vec!["SHARED".into(), "FORCE".into()]);
        }
        return Err(Order::new(request, format!("{} has not changed the user", name(&primary.address))).into());
    }

    for Member { node, .. } in servers(group) {
        if !has_change(node)? {
            return wait(format!("{} does not have the change of the user {} yet", name(&node.address), change.name));
        }
    }
    Ok(())
}

/// Closes a user's connections on each server that answers, except those whose password has the hash `kept`.
pub fn close(group: &Picture, replies: &Replies, user: &str, kept: Option<&str>) -> Decision<()> {
    // A login by a certificate has no hash, and ends only with its user.
    let is_revoked =
        |login: &Login| login.user == user && kept.is_none_or(|kept| login.hash != kept && !login.hash.is_empty());

    let mut requests = Vec::new();
    for Member { node, .. } in servers(group) {
        let mut usage = Usage::default();
        usage.add(logins_of(node, replies)?, true);
        if usage.users_in_words(is_revoked).is_some() {
            requests.push(Request::new(node, "client|kill", &["USER", user, "LOGIN", "REVOKED"]));
        }
    }

    if requests.is_empty() {
        return Ok(());
    }
    Err(Order::all(requests, Pending::new(format!("connections of {user} are still open"))).into())
}
