//! Checks an admin folder's passwords against its running group, for the verdict and before a command relies on them.

use base::rights::Role;
use client::AdminFolder;
use client::group::Picture;
use client::health::{SetUp, ShardUsers};
use client::reply::text;
use client::topology::{Discovery, Node, Topology};
use resp::Value;
use sha2::{Digest, Sha256};

/// The users that the group shares. The servers' files have the others.
pub const SHARED_ROLES: [Role; 4] = [Role::App, Role::Proxy, Role::Archiver, Role::Monitor];

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A password's hash, as an ACL rule has it.
pub fn hash(password: &str) -> String {
    hex(&Sha256::digest(password))
}

/// How a user's passwords relate to the one in the admin folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passwords {
    /// There is no such user.
    NoUser,
    /// The folder's password is the user's only one.
    Same,
    /// The user accepts the folder's password, and others too.
    More,
    /// The user refuses the folder's password.
    Other,
}

/// Compares a user in a reply to `ACL LIST` with the hash of the folder's password.
pub fn compare(users: &Value, role: Role, hash: &str) -> Passwords {
    let lines: Vec<String> = users.elements().iter().map(text).collect();
    let Some(rules) = lines.iter().find_map(|line| line.strip_prefix(&format!("user {} ", role.user()))) else {
        return Passwords::NoUser;
    };
    let hashes: Vec<&str> = rules.split(' ').filter_map(|rule| rule.strip_prefix('#')).collect();
    if hashes == [hash] {
        Passwords::Same
    } else if hashes.contains(&hash) || rules.split(' ').any(|rule| rule == "nopass") {
        Passwords::More
    } else {
        Passwords::Other
    }
}

/// The users of each shard, if there are several to compare.
fn shard_users(discovery: &Discovery, topology: &Topology) -> Vec<ShardUsers> {
    let primaries: Vec<&Node> = topology.slot_owners().map(|seen| seen.node).collect();
    // The servers' user may not list the users.
    if primaries.len() < 2 || discovery.is_by(Role::Server) {
        return Vec::new();
    }

    let replies = discovery.call_all(&primaries, ShardUsers::QUESTIONS.map(Vec::from).into());
    let answers = primaries.iter().zip(replies);
    answers.filter_map(|(node, replies)| ShardUsers::parse(node.address.clone(), &replies.ok()?)).collect()
}

/// What this tool knows of a group that it has just discovered. A user who may not list the users gets the verdict without them.
pub fn read(admin: Option<&AdminFolder>, discovery: &Discovery, topology: &Topology) -> SetUp {
    let mut set_up = SetUp {
        slow_name: client::names::slowest(),
        shard_users: shard_users(discovery, topology),
        ..SetUp::default()
    };
    let Some(admin) = admin else { return set_up };
    set_up.folder = Some(admin.file().clone());
    let groups = Picture::all_in(topology);
    let Some(primary) = groups.iter().find_map(Picture::primary) else { return set_up };
    let replies = discovery.call_all(&[primary.node], vec![vec!["ACL", "LIST"]]).remove(0).unwrap_or_default();
    for role in SHARED_ROLES.into_iter().chain([Role::Server]) {
        let (Some(users), Ok(login)) = (replies.first(), admin.login(role)) else { continue };
        match compare(users, role, &hash(&login.password)) {
            Passwords::Other => set_up.locked_out.push(role),
            // A server drops the further passwords of its own user when it restarts.
            Passwords::More if role != Role::Server => set_up.with_more_passwords.push(role),
            Passwords::NoUser | Passwords::Same | Passwords::More => {}
        }
    }
    set_up
}
