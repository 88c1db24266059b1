//! What the servers have refused their clients lately, from `ACL LOG`. Some programs never report such an error.

use super::facts::{Facts, Server};
use super::rehearsal::Ask;
use client::reply::text;
use resp::Value;

/// Older refusals are left out. A program may have tried only once, at its start.
pub const LATELY_HOURS: u32 = 24;
/// The default of `acllog-max-len`.
const ENTRIES: &str = "128";

/// What was refused.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Login,
    /// The command with this name, as an ACL rule has it.
    Command(String),
    Key,
    Channel,
    /// Anything that the server has refused since its start. The doctor's user may not read the log.
    Unread,
}

/// One entry of a server's log.
#[derive(Debug)]
pub struct Refused {
    /// The server's position in the topology.
    pub at: usize,
    pub kind: Kind,
    /// A client has chosen this name. It is missing if it is a password, as after swapped arguments.
    pub user: Option<String>,
    pub count: u64,
    pub age_s: f64,
    /// The client's host. Behind a proxy, its port would be made up.
    pub host: String,
}

/// Reads the log of each server on which the doctor's `user` may do that.
pub fn read(ask: Ask, facts: &Facts, user: &str) -> Vec<Refused> {
    let mut all = Vec::new();
    for server in facts.servers().into_iter().filter(|server| server.users().is_some()) {
        let call = |words: &[&str]| ask(server.node, vec![words.iter().map(ToString::to_string).collect()]).ok()?.pop();

        // A refused `ACL LOG` would itself be in the log, and look like an attack.
        let may_read = call(&["ACL", "DRYRUN", user, "ACL", "LOG"]).is_some_and(|reply| text(&reply) == "OK");
        if !may_read {
            all.extend(Refused::unread(server));
        } else if let Some(entries) = call(&["ACL", "LOG", ENTRIES]) {
            all.extend(entries.elements().iter().filter_map(|entry| Refused::parse(server, entry)));
        }
    }
    all
}

impl Refused {
    /// Stands for a log that cannot be read, if the server has refused anything.
    fn unread(server: Server) -> Option<Self> {
        let count = server.own.refusals;
        (count > 0).then_some(Self {
            at: server.at,
            kind: Kind::Unread,
            user: None,
            count,
            age_s: 0.0,
            host: String::new(),
        })
    }

    /// `None` if the entry is old, or of an unknown kind.
    fn parse(server: Server, entry: &Value) -> Option<Self> {
        let pairs = entry.pairs();
        let value = |name: &str| pairs.iter().find(|(own, _)| text(own) == name).map(|(_, value)| *value);
        let field = |name: &str| value(name).map(text);

        let kind = match field("reason")?.as_str() {
            "auth" => Kind::Login,
            "command" => Kind::Command(field("object")?),
            "key" => Kind::Key,
            "channel" => Kind::Channel,
            _ => return None,
        };
        let age_s = field("age-seconds")?.parse().ok().filter(|age_s| *age_s <= f64::from(LATELY_HOURS * 3600))?;

        let name = value("username")?.as_bytes()?;
        let is_password = server.users()?.values().any(|user| user.has_password(name));
        let client = field("client-info").unwrap_or_default();
        let address = client.split(' ').find_map(|part| part.strip_prefix("addr=")).unwrap_or("?");
        Some(Self {
            at: server.at,
            kind,
            user: (!is_password).then(|| String::from_utf8_lossy(name).into_owned()),
            count: value("count")?.as_int()?.try_into().ok()?,
            age_s,
            host: address.rsplit_once(':').map_or(address, |(host, _)| host).to_owned(),
        })
    }
}
