//! Asks each node whether it would accept the commands of a failover. Only `ACL DRYRUN` is sent, so nothing changes, and no
//! password of one node travels to another.

use super::facts::{Facts, Server};
use super::users::User;
use client::reply::text;
use client::topology::{HELLO_CHANNEL, Node};
use client::{Failure, Refusal};
use resp::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A command, and the ACL rule that allows it.
type Need = (&'static str, &'static [&'static str]);

const OF_REPLICAS: [Need; 2] = [("+psync", &["PSYNC", "?", "-1"]), ("+replconf", &["REPLCONF", "ACK", "0"])];
const OF_VOTERS: [Need; 2] = [("+replicaof", &["REPLICAOF", "NO", "ONE"]), ("+quorum", &["QUORUM", "FOUND"])];
/// A sentinel changes a role in one transaction, so one refused command aborts the promotion.
const OF_SENTINELS: [Need; 8] = [
    ("+ping", &["PING"]),
    ("+info", &["INFO"]),
    ("+publish", &["PUBLISH", HELLO_CHANNEL, "hello"]),
    ("+multi", &["MULTI"]),
    ("+slaveof", &["SLAVEOF", "NO", "ONE"]),
    ("+config|rewrite", &["CONFIG", "REWRITE"]),
    ("+client|kill", &["CLIENT", "KILL", "TYPE", "normal"]),
    ("+exec", &["EXEC"]),
];

/// Sends a node commands, and returns one reply for each.
pub type Ask<'a> = &'a dyn Fn(&Node, Vec<Vec<String>>) -> Result<Vec<Value>, Failure>;

/// What one node has answered.
#[derive(Debug, Default)]
pub struct Rehearsal {
    /// The rules that a user lacks, by whom the user serves (`replicas` or `sentinels`) and its name.
    pub missing: BTreeMap<(&'static str, String), Vec<&'static str>>,
    /// On a server that sentinels watch: the users of those that have subscribed.
    pub users_of_sentinels: Option<BTreeSet<String>>,
    /// On a sentinel: its users.
    pub users: Option<BTreeMap<String, User>>,
    /// Why the rest is unknown.
    pub failure: Option<Failure>,
}

/// One rehearsal for each node. Nodes are asked in turn, since each gets other questions.
pub fn rehearse(ask: Ask, facts: &Facts) -> Vec<Rehearsal> {
    let mut all: Vec<Rehearsal> = facts.topology.nodes.iter().map(|_| Rehearsal::default()).collect();
    for tree in facts.trees() {
        for server in tree.iter().filter(|server| server.details.is_some()) {
            all[server.at].failure = on_server(ask, facts, *server, &tree, &mut all[server.at]).err();
        }
    }
    if facts.servers().iter().any(|server| server.details.is_some_and(|details| details.sentinel_login.is_some())) {
        for (at, _) in facts.watches() {
            match call(ask, &facts.topology.nodes[at], "acl|list", &["ACL", "LIST"]) {
                Ok(lines) => {
                    all[at].users = Some(lines.elements().iter().filter_map(|line| User::parse(&text(line))).collect())
                }
                Err(failure) => all[at].failure = Some(failure),
            }
        }
    }
    all
}

fn call(ask: Ask, node: &Node, rule: &'static str, words: &[&str]) -> Result<Value, Failure> {
    let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
    let mut replies = ask(node, vec![words])?;
    Ok(Refusal::check(rule, replies.remove(0))?)
}

fn on_server(ask: Ask, facts: &Facts, server: Server, tree: &[Server], own: &mut Rehearsal) -> Result<(), Failure> {
    let mut trials: BTreeSet<(&str, String, Need)> = BTreeSet::new();
    let is_in_quorum = server.own.quorum.is_some();
    for other in tree.iter().filter(|other| other.at != server.at) {
        let Some(login) = other.details.and_then(|details| details.replication_login.as_ref()) else { continue };
        // A login that fails has a finding of its own.
        if server.users().is_some_and(|users| !users.is_empty() && login.refusal(users).is_none()) {
            for need in OF_REPLICAS.iter().chain(if is_in_quorum { &OF_VOTERS[..] } else { &[] }) {
                trials.insert(("replicas", login.user.clone(), *need));
            }
        }
    }
    let is_watched = facts.watches().iter().any(|(_, watch)| {
        let mut peers = watch.replicas.iter().chain([&watch.primary]);
        peers.any(|peer| !peer.is_down && facts.topology.find(&peer.address) == Some(server.at))
    });
    // One refused question, as about a renamed command, must not hide the answers to the others.
    let mut outcome = Ok(());
    if is_watched {
        // No command of a sentinel tells its user, but its connections show it.
        match call(ask, server.node, "client|list", &["CLIENT", "LIST", "TYPE", "pubsub"]) {
            Ok(clients) => {
                for user in own.users_of_sentinels.insert(users_of_sentinels(&text(&clients))).iter() {
                    trials.extend(OF_SENTINELS.map(|need| ("sentinels", user.clone(), need)));
                }
            }
            Err(failure) => outcome = Err(failure),
        }
    }
    if trials.is_empty() {
        return outcome;
    }
    let mut commands = Vec::new();
    for (_, user, (_, words)) in &trials {
        commands.push(["ACL", "DRYRUN", user].iter().chain(*words).map(|word| (*word).to_owned()).collect());
    }
    let replies = ask(server.node, commands)?;
    for ((who, user, (rule, _)), reply) in trials.into_iter().zip(replies) {
        match Refusal::check("acl|dryrun", reply) {
            Ok(verdict) if text(&verdict) == "OK" => {}
            Ok(_) => own.missing.entry((who, user)).or_default().push(rule),
            Err(refusal) => outcome = outcome.and(Err(refusal.into())),
        }
    }
    outcome
}

/// Sentinels name their subscriptions `sentinel-ID-pubsub`.
fn users_of_sentinels(clients: &str) -> BTreeSet<String> {
    let mut users = BTreeSet::new();
    for line in clients.lines() {
        let field = |name| line.split(' ').find_map(|pair| pair.strip_prefix(name)).unwrap_or("");
        if field("name=").starts_with("sentinel-") && field("name=").ends_with("-pubsub") {
            users.insert(field("user=").to_owned());
        }
    }
    users
}
