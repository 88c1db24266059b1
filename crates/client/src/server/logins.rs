//! The logins that a server would refuse after the next failover, or refuses already.

use crate::info::Info;

/// The connections of one user whose password has been removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevokedLogins {
    /// The user's name.
    pub user: String,
    /// How many connections there are.
    pub count: u64,
    /// The IP addresses of the first few.
    pub addresses: Vec<String>,
}

/// The clients of one server that have no valid login.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailingLogins {
    /// The open connections, for the first few users that have some.
    pub revoked: Vec<RevokedLogins>,
    /// How many proxies keep failing to log in.
    pub refused_proxies: u64,
    /// The IP addresses of the first few of those.
    pub proxy_addresses: Vec<String>,
}

impl FailingLogins {
    pub(super) fn of(info: &Info) -> Self {
        let addresses = |list: &str| list.split_terminator('+').map(String::from).collect();
        let read = |(_, field)| RevokedLogins {
            user: info.part(field, "user").to_owned(),
            count: info.part(field, "connections").parse().unwrap_or(0),
            addresses: addresses(info.part(field, "from")),
        };
        Self {
            revoked: info.numbered("revoked_login").map(read).collect(),
            refused_proxies: info.count("refused_proxies"),
            proxy_addresses: addresses(info.get("refused_proxies_from")),
        }
    }
}
