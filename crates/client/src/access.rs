//! The options with which the tools reach servers. With `REKINDLE_GROUP`, a missing server or the group's name stands for that group.

use crate::topology::{Discovery, Sessions};
use crate::uri::Target;
use crate::{AccessError, AdminFolder, Endpoint, KnownGroup, Login, has_group};
use base::rights::Role;
use std::time::Duration;

/// The login and TLS.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct Access {
    /// The ACL user.
    #[arg(long)]
    user: Option<String>,
    /// The password, unless a URI has one. The default is the environment variable REDISCLI_AUTH.
    #[arg(short = 'a', long)]
    pass: Option<String>,
    /// Connect with TLS.
    #[arg(long)]
    tls: bool,
    /// The CA certificate that signed those of the servers.
    #[arg(long)]
    cacert: Option<String>,
    /// The client certificate.
    #[arg(long)]
    cert: Option<String>,
    /// The client certificate's private key.
    #[arg(long)]
    key: Option<String>,
}

/// The login on sentinels, and the group to ask them about.
#[derive(clap::Args, Clone, Debug)]
pub struct SentinelAccess {
    /// The ACL user on the sentinels.
    #[arg(long)]
    sentinel_user: Option<String>,
    /// The sentinels' password. The default is the environment variable REKINDLE_SENTINEL_AUTH.
    #[arg(long)]
    sentinel_pass: Option<String>,
    /// The name of the group, if its sentinels watch several.
    #[arg(long)]
    name: Option<String>,
}

/// How to find a whole group.
#[derive(clap::Args, Debug)]
pub struct GroupAccess {
    /// HOST:PORT of any server or sentinel of the group, or a redis:// or rediss:// URI. The default is the group of REKINDLE_GROUP.
    #[arg(required = !has_group())]
    pub node: Option<String>,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    sentinels: SentinelAccess,
    /// Give up on a node after this many seconds.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=3600))]
    timeout: u64,
}

/// Builds a login from the options. Without a `password`, the environment variable `variable` supplies it.
fn login(user: Option<String>, password: Option<String>, variable: &'static str) -> Result<Option<Login>, AccessError> {
    match (password.or_else(|| std::env::var(variable).ok()), user) {
        (None, Some(user)) => Err(AccessError::NoPassword { user, variable }),
        (password, user) => Ok(password.map(|password| Login { user, password })),
    }
}

/// Whether an argument is `HOST:PORT`, and so is unlikely to be meant as a path.
pub fn is_like_address(name: &str) -> bool {
    !name.contains('/') && name.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok())
}

/// What an argument names.
#[derive(Clone, Copy)]
enum Named<'a> {
    /// The whole group of `REKINDLE_GROUP`.
    Group(&'a KnownGroup),
    /// One server, which may be in that group.
    Server(&'a str, Option<&'a KnownGroup>),
}

impl<'a> Named<'a> {
    fn by(server: Option<&'a str>, group: Option<&'a KnownGroup>) -> Self {
        match group {
            Some(group) if server.is_none_or(|server| server == group.folder().name()) => Self::Group(group),
            Some(_) | None => Self::Server(server.unwrap_or_default(), group),
        }
    }
}

/// Whether an argument names the group of `REKINDLE_GROUP`, or one of its machines.
pub fn is_in_group(server: Option<&str>, group: Option<&KnownGroup>) -> bool {
    match Named::by(server, group) {
        Named::Group(_) => true,
        Named::Server(server, group) => {
            let mut target = Target::default();
            group.is_some_and(|group| target.apply_uri(&as_uri(server)).is_ok() && group.contains(&target))
        }
    }
}

fn as_uri(server: &str) -> String {
    if server.contains("://") { server.to_owned() } else { format!("redis://{server}") }
}

impl Access {
    /// Takes a password as if `--pass` had given it.
    pub fn set_password(&mut self, password: &str) {
        self.pass = Some(password.to_owned());
    }

    fn apply_tls(&self, target: &mut Target) {
        target.is_secure |= self.tls;
        target.tls.authority.file = self.cacert.clone().unwrap_or_default();
        target.tls.identity.certificate = self.cert.clone().unwrap_or_default();
        target.tls.identity.key = self.key.clone().unwrap_or_default();
    }

    /// The server that an argument names, with its credentials. As in `redis-cli`, the options take precedence over a URI.
    pub fn target(&self, server: Option<&str>) -> Result<Target, AccessError> {
        self.target_within(server, Duration::ZERO)
    }

    /// The same as [`Access::target`], for a tool whose `--timeout` gives the group of `REKINDLE_GROUP` more time to answer.
    pub fn target_within(&self, server: Option<&str>, patience: Duration) -> Result<Target, AccessError> {
        let group = KnownGroup::from_env(Role::Admin)?.map(|group| group.with_patience(patience));
        let (named, mut target) = (Named::by(server, group.as_ref()), Target::default());
        if let Named::Server(server, _) = named {
            target.apply_uri(&as_uri(server)).map_err(AccessError::Uri)?;
        }
        self.apply_tls(&mut target);
        (target.user, target.password) = (self.user.clone().or(target.user), self.pass.clone().or(target.password));
        let target = match named {
            Named::Group(group) => group.primary(&target)?,
            Named::Server(_, Some(group)) => group.complete(target)?,
            Named::Server(_, None) => target,
        };
        Ok(Target { password: target.password.or_else(|| std::env::var("REDISCLI_AUTH").ok()), ..target })
    }

    /// The server that an argument names, and the login for it. A whole group gives its first machine. The target's database is -1
    /// unless a URI names one.
    fn resolve(&self, named: Named, timeout: Duration) -> Result<Endpoint, AccessError> {
        let mut target = Target { db: -1, ..Target::default() };
        if let Named::Server(server, _) = named {
            // An empty argument, as from an unset variable, must not mean the default address.
            if server.is_empty() || target.apply_uri(&as_uri(server)).is_err() {
                return Err(AccessError::NoAddress);
            }
        }
        self.apply_tls(&mut target);
        (target.user, target.password) = match target.password.take() {
            Some(password) => (target.user.take().or_else(|| self.user.clone()), Some(password)),
            None => (self.user.clone(), self.pass.clone()),
        };
        let (mut target, is_uri) = match named {
            Named::Group(group) => (group.first(&target)?, false),
            Named::Server(server, Some(group)) => (group.complete(target)?, server.contains("://")),
            Named::Server(server, None) => (target, server.contains("://")),
        };
        let has_files = [&self.cacert, &self.cert, &self.key].iter().any(|file| file.is_some());
        if has_files && !target.is_secure && !is_uri {
            return Err(AccessError::CertificatesWithoutTls);
        }
        let login = login(target.user.take(), target.password.take(), "REDISCLI_AUTH")?;
        Ok(Endpoint { target, login, timeout })
    }

    /// The two servers to compare, or to migrate between. A whole group stands for its primary.
    /// If only one server is in the group of `REKINDLE_GROUP`, the login and TLS options apply to the other server.
    pub fn pair(
        &self,
        servers: [Option<&str>; 2],
        group: Option<&KnownGroup>,
        timeout: Duration,
    ) -> Result<[Endpoint; 2], AccessError> {
        let are_in_group = servers.map(|server| is_in_group(server, group));
        let endpoint = |at: usize| {
            let access = if are_in_group[at] && !are_in_group[1 - at] { &Self::default() } else { self };
            let named = Named::by(servers[at], group);
            let endpoint = access.resolve(named, timeout)?;
            Ok::<_, AccessError>(match named {
                Named::Group(group) => endpoint.at(&group.primary(&endpoint.target)?.address()),
                Named::Server(..) => endpoint,
            })
        };
        Ok([endpoint(0)?, endpoint(1)?])
    }

    /// A discovery that begins at the server that an argument names, or at all machines of the group. `role` chooses the group's login.
    pub fn discovery(
        &self,
        server: Option<&str>,
        sentinels: &SentinelAccess,
        role: Role,
        timeout: Duration,
    ) -> Result<Discovery, AccessError> {
        let group = KnownGroup::from_env(role)?;
        self.discovery_of(Named::by(server, group.as_ref()), sentinels, timeout)
    }

    fn discovery_of(
        &self,
        named: Named,
        sentinels: &SentinelAccess,
        timeout: Duration,
    ) -> Result<Discovery, AccessError> {
        let discovery = sentinels.discovery(self.resolve(named, timeout)?)?;
        Ok(match named {
            Named::Group(group) => Discovery { machines: group.folder().machines().to_vec(), ..discovery },
            Named::Server(..) => discovery,
        })
    }
}

impl GroupAccess {
    /// The admin folder, if these options name its group or one of its machines.
    pub fn folder(&self) -> Option<AdminFolder> {
        let group = KnownGroup::from_env(Role::Admin).ok().flatten()?;
        is_in_group(self.node.as_deref(), Some(&group)).then(|| group.folder().clone())
    }

    /// The operator's discovery of the group that these options name.
    pub fn discovery(&self) -> Result<Discovery, AccessError> {
        self.discovery_as(Role::Admin)
    }

    /// A discovery in which `group` takes the place of `REKINDLE_GROUP`.
    pub fn discovery_in(&self, group: &KnownGroup) -> Result<Discovery, AccessError> {
        let named = Named::by(self.node.as_deref(), Some(group));
        self.access.discovery_of(named, &self.sentinels, Duration::from_secs(self.timeout))
    }

    /// A discovery of the group that these options name. `role` chooses the login from the admin folder.
    pub fn discovery_as(&self, role: Role) -> Result<Discovery, AccessError> {
        self.access.discovery(self.node.as_deref(), &self.sentinels, role, Duration::from_secs(self.timeout))
    }
}

impl SentinelAccess {
    /// A discovery that begins at the server or sentinel `first`.
    pub fn discovery(&self, first: Endpoint) -> Result<Discovery, AccessError> {
        Ok(Discovery {
            first: first.target.address(),
            machines: Vec::new(),
            tls: first.target.is_secure.then_some(first.target.tls),
            login: first.login,
            sentinel_login: login(self.sentinel_user.clone(), self.sentinel_pass.clone(), "REKINDLE_SENTINEL_AUTH")?,
            name: self.name.clone(),
            timeout: first.timeout,
            sessions: Sessions::default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_address_and_certificates_without_tls_are_refused() {
        let resolve = |tls, cacert: Option<&str>, server| {
            let access = Access { tls, cacert: cacert.map(String::from), ..Access::default() };
            access.resolve(Named::Server(server, None), Duration::ZERO)
        };
        assert!(resolve(false, None, "").is_err() && resolve(false, Some("ca"), "a:1").is_err());
        // Of two servers, only one may speak TLS.
        for (tls, server, is_secure) in
            [(true, "a:1", true), (false, "rediss://a:1", true), (false, "redis://a:1", false)]
        {
            assert_eq!(resolve(tls, Some("ca"), server).unwrap().target.is_secure, is_secure, "{server}");
        }
    }
}
