//! The options with which the tools reach servers.

use crate::Login;
use crate::listing::Address;
use crate::topology::{Discovery, Sessions};
use crate::uri::Target;
use std::time::Duration;

/// The login and TLS.
#[derive(clap::Args, Debug)]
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
#[derive(clap::Args, Debug)]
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
    /// HOST:PORT of any server or sentinel of the group, or a redis:// or rediss:// URI.
    node: String,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    sentinels: SentinelAccess,
    /// Give up on a node after this many seconds.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=3600))]
    timeout: u64,
}

/// The login that these options and this variable make.
fn login(user: Option<String>, password: Option<String>, variable: &str) -> Result<Option<Login>, String> {
    match (password.or_else(|| std::env::var(variable).ok()), user) {
        (None, Some(user)) => Err(format!("the user {user} needs a password: give it as an option, or in {variable}")),
        (password, user) => Ok(password.map(|password| Login { user, password })),
    }
}

fn as_uri(server: &str) -> String {
    if server.contains("://") { server.to_owned() } else { format!("redis://{server}") }
}

impl Access {
    fn apply_tls(&self, target: &mut Target) {
        target.is_secure |= self.tls;
        target.tls.authority.file = self.cacert.clone().unwrap_or_default();
        target.tls.identity.certificate = self.cert.clone().unwrap_or_default();
        target.tls.identity.key = self.key.clone().unwrap_or_default();
    }

    /// The server that an argument names, with its credentials. As in `redis-cli`, the options take precedence over a URI.
    pub fn target(&self, server: &str) -> Result<Target, String> {
        let mut target = Target { password: std::env::var("REDISCLI_AUTH").ok(), ..Target::default() };
        target.apply_uri(&as_uri(server))?;
        self.apply_tls(&mut target);
        Ok(Target {
            user: self.user.clone().or(target.user),
            password: self.pass.clone().or(target.password),
            ..target
        })
    }

    /// The server that an argument names, and the login for it. The target's database is -1 unless a URI names one.
    pub fn resolve(&self, server: &str) -> Result<(Target, Option<Login>), String> {
        let mut target = Target { db: -1, ..Target::default() };
        // An empty argument, as from an unset variable, must not mean the default address.
        if server.is_empty() || target.apply_uri(&as_uri(server)).is_err() {
            // The cause is not shown, because it may quote a part of the password.
            return Err("a server must be given as HOST:PORT, or as a redis:// or rediss:// URI".into());
        }
        let has_files = [&self.cacert, &self.cert, &self.key].iter().any(|file| file.is_some());
        if has_files && !self.tls && !server.contains("://") {
            return Err(
                "--cacert, --cert and --key need --tls: without it the password would be sent in the clear".into()
            );
        }
        self.apply_tls(&mut target);
        let (user, password) = match target.password.take() {
            Some(password) => (target.user.take().or_else(|| self.user.clone()), Some(password)),
            None => (self.user.clone(), self.pass.clone()),
        };
        Ok((target, login(user, password, "REDISCLI_AUTH")?))
    }
}

impl GroupAccess {
    /// The discovery of the group that these options name.
    pub fn discovery(&self) -> Result<Discovery, String> {
        let (first, server_login) = self.access.resolve(&self.node)?;
        self.sentinels.discovery(first, server_login, Duration::from_secs(self.timeout))
    }
}

impl SentinelAccess {
    /// A discovery that begins at the server or sentinel `first`.
    pub fn discovery(
        &self,
        first: Target,
        server_login: Option<Login>,
        timeout: Duration,
    ) -> Result<Discovery, String> {
        let Target { host, port, is_secure, tls, .. } = first;
        Ok(Discovery {
            first: Address { host, port },
            tls: is_secure.then_some(tls),
            login: server_login,
            sentinel_login: login(self.sentinel_user.clone(), self.sentinel_pass.clone(), "REKINDLE_SENTINEL_AUTH")?,
            name: self.name.clone(),
            timeout,
            sessions: Sessions::default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_address_and_certificates_without_tls_are_refused() {
        let access = |tls, cacert: Option<&str>| Access {
            user: None,
            pass: None,
            tls,
            cacert: cacert.map(String::from),
            cert: None,
            key: None,
        };
        assert!(access(false, None).resolve("").is_err() && access(false, Some("ca")).resolve("a:1").is_err());
        // Of two servers, only one may speak TLS.
        for (tls, server, is_secure) in
            [(true, "a:1", true), (false, "rediss://a:1", true), (false, "redis://a:1", false)]
        {
            assert_eq!(access(tls, Some("ca")).resolve(server).unwrap().0.is_secure, is_secure, "{server}");
        }
    }
}
