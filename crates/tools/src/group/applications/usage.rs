//! Who is logged in with which password, by the servers' replies to `ACL LOGINS`.

use crate::wording::{count, list};
use base::text::as_line;
use client::reply::field;
use resp::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How many addresses a sentence names.
const NAMED_MAX: usize = 8;

/// A user, a password, and where it comes from.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Login {
    pub user: String,
    /// The hash of the password. It is empty for a login without one.
    pub hash: String,
    pub ip: String,
}

/// A proxy, by what it says of itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Proxy {
    pub login: Login,
    /// This is empty for a release that does not tell its version and its clients.
    pub version: String,
    pub clients: u64,
}

/// What one or more servers have said.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    /// The last login with each password on each server, and how long ago it was.
    last_logins: Vec<(Login, Duration)>,
    /// The numbers of connections.
    connections: BTreeMap<Login, u64>,
    pub proxies: Vec<Proxy>,
}

impl Usage {
    /// Adds a server's reply. A proxy asks the other machines only now and then, so only a primary's proxies count.
    pub fn add(&mut self, reply: &Value, is_primary: bool) {
        let rows = |name: &str| value_of(reply, name).map_or(&[][..], Value::elements);
        let login = |row: &Value| Login { user: field(row, "user"), hash: field(row, "hash"), ip: field(row, "ip") };

        for row in rows("last-logins") {
            self.last_logins.push((login(row), Duration::from_millis(number(row, "idle-ms"))));
        }
        for row in rows("connections") {
            *self.connections.entry(login(row)).or_default() += number(row, "count");
        }
        if is_primary {
            let proxy =
                |row| Proxy { login: login(row), version: field(row, "version"), clients: number(row, "clients") };
            self.proxies.extend(rows("proxies").iter().map(proxy));
        }
    }

    /// How many connections have one of these logins. Those on which proxies ask for the primary do not count.
    pub fn connections(&self, is_meant: impl Fn(&Login) -> bool) -> u64 {
        self.connections.iter().filter(|(login, _)| is_meant(login)).map(|(_, count)| count).sum()
    }

    /// The last of these logins on any server, and how long ago it was.
    pub fn last_login(&self, is_meant: impl Fn(&Login) -> bool) -> Option<&(Login, Duration)> {
        self.last_logins.iter().filter(|(login, _)| is_meant(login)).min_by_key(|(_, ago)| *ago)
    }

    /// The connections and the proxies that have one of these logins, in words. `None` if there are none.
    pub fn users_in_words(&self, is_meant: impl Fn(&Login) -> bool + Copy) -> Option<String> {
        let mut parts = Vec::new();
        if let connections @ 1.. = self.connections(is_meant) {
            let from = addresses(self.connections.keys().filter(|login| is_meant(login)));
            parts.push(format!("{} from {from}", count(connections as usize, "connection")));
        }

        let proxies: Vec<&Login> =
            self.proxies.iter().map(|proxy| &proxy.login).filter(|login| is_meant(login)).collect();
        match proxies.len() {
            0 => {}
            1 => parts.push(format!("the proxy at {}", addresses(proxies.into_iter()))),
            many => parts.push(format!("{many} proxies at {}", addresses(proxies.into_iter()))),
        }
        (!parts.is_empty()).then(|| parts.join(", and by "))
    }
}

fn value_of<'a>(map: &'a Value, name: &str) -> Option<&'a Value> {
    map.pairs().into_iter().find(|(own, _)| own.as_bytes() == Some(name.as_bytes())).map(|(_, value)| value)
}

fn number(row: &Value, name: &str) -> u64 {
    if let Some(Value::Int(number)) = value_of(row, name) { (*number).try_into().unwrap_or(0) } else { 0 }
}

fn addresses<'a>(logins: impl Iterator<Item = &'a Login>) -> String {
    let distinct: BTreeSet<&str> = logins.map(|login| login.ip.as_str()).collect();
    let mut named: Vec<String> = distinct.iter().take(NAMED_MAX).map(|ip| as_line(ip).into_owned()).collect();
    if distinct.len() > NAMED_MAX {
        named.push(format!("{} more", distinct.len() - NAMED_MAX));
    }
    list(named)
}

/// How long ago something was, for people.
pub fn ago(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..120 => format!("{seconds} s ago"),
        seconds => format!("{} ago", client::tool::time_left(seconds)),
    }
}
