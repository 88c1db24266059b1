//! Collects what `checks.rs` judges, and makes the checks that need a conversation: permissions, and the servers' logins at each other.
//! It changes nothing.

use super::behaviour::{Behaviour, NOTICED, replicated_commands};
use super::checks::{self, Profile, SETTINGS, Verdict};
use super::node::Node;
use super::{newer_types, progress_bar};
use crate::doctor::users::User;
use client::reply::text;
use client::topology::Product;
use client::{Admission, Endpoint, Failure, Login};
use resp::Value;
use std::time::Duration;

/// The commands that the tool sends to either server, with sample arguments.
const ON_BOTH: [&str; 4] = ["config|get n", "config|rewrite", "acl|list", "client|pause 1 write"];
const ON_SOURCE: [&str; 2] = ["failover", "client|unpause"];
const ON_WATCHED_SOURCE: [&str; 1] = ["client|kill type normal"];
const ON_TARGET: [&str; 3] = ["replicaof no one", "client|list", "command|list"];
/// What the comparison sends. Only a pattern for all keys is likely to match this one.
const READS: [&str; 14] = [
    "select 0",
    "scan 0",
    "type ?",
    "pexpiretime ?",
    "getrange ? 0 0",
    "lrange ? 0 0",
    "zrange ? 0 0",
    "sscan ? 0",
    "hscan ? 0",
    "hpexpiretime ? fields 1 f",
    "xrange ? - +",
    "xinfo|stream ?",
    "xinfo|groups ?",
    "xpending ? g",
];

/// The comparison and client libraries send these where they exist, so their use says nothing about the applications.
const OPTIONAL: [&str; 3] = ["client|no-touch", "client|setinfo", "hpexpiretime"];

/// What a survey covers.
#[derive(Clone, Copy)]
pub struct Scope {
    pub is_watched: bool,
    /// Writes flow to the target, so it has shown that it can hold the data.
    pub is_synced: bool,
    /// How long the source may be silent while its keys are listed.
    pub timeout: Duration,
}

pub fn survey(from: &mut Node, to: &mut Node, scope: Scope) -> Result<Verdict, String> {
    let on_watched = &ON_WATCHED_SOURCE[..usize::from(scope.is_watched)];
    let mut obstacles = checks::releases(&from.report()?, &to.report()?);
    for node in [&mut *from, &mut *to] {
        // Without arguments the command changes nothing.
        if node.ask("replconf", &[]).is_err_and(|error| error.contains("primary-port")) {
            obstacles
                .push(format!("{node} is a primary-port, which may lead to another server. Name the ordinary port."));
        }
    }
    if obstacles.is_empty() {
        let lack = from.lack(&[&ON_BOTH[..], &ON_SOURCE, on_watched, &READS].concat()).map_err(with_other_way)?;
        obstacles.extend(lack.map(with_other_way));
        obstacles.extend(to.lack(&[&ON_BOTH[..], &ON_TARGET, &READS].concat())?);
    }
    if !obstacles.is_empty() {
        return Ok(Verdict { obstacles, notes: Vec::new() });
    }
    let (mut source, mut target) = (profile(from).map_err(with_other_way)?, profile(to)?);
    target.commands = to.ask("command|list", &[])?.elements().iter().map(|name| text(name).to_lowercase()).collect();
    let mut expiring_members = None;
    if !scope.is_synced && (newer_types::has_own_types(&source.report) || !source.modules.is_empty()) {
        let bar = progress_bar("Listing types {wide_bar} {pos}/{len} keys {eta}", source.report.keys());
        let mut side = from.side(scope.timeout)?;
        source.types = side.count_types(&|keys| bar.set_position(keys)).map_err(|failure| from.blame(&failure))?;
        expiring_members = newer_types::expiring_members(&mut side).map_err(|failure| from.blame(&failure))?;
    }
    let mut verdict = checks::judge(&source, &target, scope);
    let indexes = checks::search_indexes(&client::Info::of(&from.ask("info", &["modules"])?));
    verdict.obstacles.extend(expiring_members.into_iter().chain(indexes).map(|obstacle| format!("{obstacle}.")));
    verdict.obstacles.extend(login(to, &target, from, &source).map_err(with_other_way)?);
    verdict.obstacles.extend(login(from, &source, to, &target)?);
    Ok(verdict)
}

pub fn with_other_way(why: String) -> String {
    format!("{why} (if FROM is a managed service that forbids this, move with --by-copy)")
}

fn profile(node: &mut Node) -> Result<Profile, String> {
    let mut profile = Profile::new(node.address(), node.endpoint().target.is_secure, node.report()?);
    for name in SETTINGS {
        profile.settings.insert(name, node.setting(name)?);
    }
    profile.behaviour = behaviour(node, profile.report.product().0).map_err(|failure| node.blame(&failure))?;
    profile.users = node.ask("acl|list", &[])?.elements().iter().filter_map(|line| User::parse(&text(line))).collect();
    for line in text(&node.ask("info", &["modules", "commandstats"])?).lines() {
        let name = |prefix, end| Some(line.strip_prefix(prefix)?.split(end).next()?.to_owned());
        // Valkey's script engine is a module.
        profile.modules.extend(name("module:name=", ',').filter(|name| name != "lua"));
        profile.commands.extend(
            name("cmdstat_", ':').map(|name| name.to_lowercase()).filter(|name| !OPTIONAL.contains(&name.as_str())),
        );
    }
    Ok(profile)
}

fn behaviour(node: &mut Node, product: Product) -> Result<Behaviour, Failure> {
    let mut behaviour = Behaviour { follows_original_names: product == Product::Rekindle, ..Behaviour::default() };
    for (name, value) in node.ask_within(node.timeout(), "config|get", &NOTICED.split(' ').collect::<Vec<_>>())?.pairs()
    {
        behaviour.settings.insert(text(name), text(value));
    }
    // Unlike `COMMAND LIST`, this goes by the present names. A user who may not send it can still move.
    let commands = replicated_commands();
    match node.ask_within(node.timeout(), "command|info", &commands) {
        Ok(facts) => {
            let unknown = commands.iter().zip(facts.elements()).filter(|(_, facts)| **facts == Value::Null);
            behaviour.renamed = unknown.map(|(name, _)| *name).collect();
        }
        Err(Failure::Refused(refusal)) => {
            super::say(&format!("Note: {node} was not checked for renamed commands: {refusal}."))
        }
        Err(failure) => return Err(failure),
    }
    Ok(behaviour)
}

/// Why `replica` could not follow `primary`, if it could not. The tool tries the very login that the replica is going to send there.
/// For the source this matters most: it would retry forever in the middle of its `FAILOVER`, with all writes held.
fn login(replica: &mut Node, own: &Profile, primary: &mut Node, other: &Profile) -> Result<Option<String>, String> {
    let (password, user) = (replica.setting("masterauth")?, own.setting("masteruser"));
    if !replica.setting("masterauth-file")?.is_empty() {
        return Ok(Some(format!(
            "{replica} has its password in masterauth-file, so its login cannot be tried. Use masterauth during the move"
        )));
    }
    if password.is_empty()
        && own.setting("tls-replication") == "yes"
        && !["", "off"].contains(&other.setting("tls-auth-clients-user"))
    {
        // Its certificate may be its login.
        return Ok(None);
    }
    let login = (!password.is_empty()).then(|| Login { user: (!user.is_empty()).then(|| user.to_owned()), password });
    let has_only_password = login.as_ref().is_some_and(|login| login.user.is_none());
    let as_replica = Endpoint { login: login.clone(), ..primary.endpoint().clone() };
    let why = match as_replica.open().map(|session| session.admission()) {
        Err(Failure::NeedsLogin) => "it has no masterauth",
        Err(Failure::LoginRefused) | Ok(Admission::OpenAfterRefusal) => "its masteruser or masterauth is refused there",
        Ok(Admission::Open) if has_only_password => "it has a masterauth, which a server without a password refuses",
        Ok(Admission::Open | Admission::ByPassword) => {
            let user = login.as_ref().and_then(|login| login.user.as_deref()).unwrap_or("default");
            let rules = primary.missing_rules(user, &["psync ? -1", "replconf"])?.join(" ");
            let words =
                || format!("{replica} replicates as the user {user}, who lacks permissions on {primary}: {rules}");
            return Ok((!rules.is_empty()).then(words));
        }
        Err(failure) => return Err(primary.blame(&failure)),
    };
    Ok(Some(format!(
        "{replica} could not log in to {primary}: {why}. Each server follows the other, so correct that with CONFIG SET."
    )))
}
