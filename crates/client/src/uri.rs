//! Server addresses: `redis://user:password@host:port/db`, and the equivalent separate options.

use crate::Login;
use crate::listing::Address;

/// A server's address, and the credentials for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
    /// A Unix socket's path, which takes precedence over host and port.
    pub socket: Option<String>,
    /// ACL user name.
    pub user: Option<String>,
    /// Password.
    pub password: Option<String>,
    /// Database number.
    pub db: i64,
    /// The connection is encrypted.
    pub is_secure: bool,
    /// The TLS settings, used if `is_secure` is set.
    pub tls: tls::ClientSettings,
}

impl Default for Target {
    fn default() -> Self {
        Self {
            host: "127.0.0.1".into(),
            port: 6379,
            socket: None,
            user: None,
            password: None,
            db: 0,
            is_secure: false,
            tls: tls::ClientSettings::default(),
        }
    }
}

impl Target {
    /// Applies the parts of a URI.
    ///
    /// # Errors
    /// A message if the scheme is unknown or the port is invalid.
    pub fn apply_uri(&mut self, uri: &str) -> Result<(), String> {
        let schemes = [("redis://", false), ("valkey://", false), ("rediss://", true), ("valkeys://", true)];
        let found = schemes.iter().find_map(|(scheme, is_secure)| Some((uri.strip_prefix(scheme)?, *is_secure)));
        let (rest, is_secure) = found.ok_or("Invalid URI scheme")?;
        self.is_secure |= is_secure;
        let rest = rest.split('?').next().unwrap_or("");
        let (credentials, rest) = rest.rsplit_once('@').map_or((None, rest), |(c, r)| (Some(c), r));
        if let Some(credentials) = credentials {
            match credentials.split_once(':') {
                Some((user, password)) => {
                    self.user = (!user.is_empty()).then(|| decoded(user));
                    self.password = Some(decoded(password));
                }
                None => self.password = Some(decoded(credentials)),
            }
        }
        let (address, db) = rest.split_once('/').map_or((rest, ""), |(a, d)| (a, d));
        let (host, port) = match address.strip_prefix('[').and_then(|a| a.split_once(']')) {
            Some((host, after)) => (host, after.strip_prefix(':')),
            None => address.rsplit_once(':').map_or((address, None), |(h, p)| (h, Some(p))),
        };
        if !host.is_empty() {
            self.host = decoded(host);
        }
        if let Some(port) = port.filter(|p| !p.is_empty()) {
            self.port = port.parse().map_err(|_| "Invalid server port.".to_owned())?;
        }
        if !db.is_empty() {
            self.db = db.parse().map_err(|_| format!("'{db}' is not a database number"))?;
        }
        Ok(())
    }

    /// The host and the port.
    pub fn address(&self) -> Address {
        Address { host: self.host.clone(), port: self.port }
    }

    /// Another server with the same credentials and TLS settings.
    pub fn at(&self, address: &Address) -> Self {
        Self { host: address.host.clone(), port: address.port, socket: None, ..self.clone() }
    }

    /// The target's credentials, if it has a password.
    pub fn login(&self) -> Option<Login> {
        Some(Login { user: self.user.clone(), password: self.password.clone()? })
    }

    /// The command that logs in with the target's credentials, if it has a password.
    pub fn auth(&self) -> Option<Vec<&[u8]>> {
        let words = [Some("AUTH"), self.user.as_deref(), Some(self.password.as_deref()?)];
        Some(words.into_iter().flatten().map(str::as_bytes).collect())
    }

    /// The address as error messages and prompts show it.
    pub fn shown(&self) -> String {
        match &self.socket {
            Some(path) => path.clone(),
            None if self.host.contains(':') => format!("[{}]:{}", self.host, self.port),
            None => format!("{}:{}", self.host, self.port),
        }
    }
}

/// Percent-decodes text. Anything that is not an escape is kept as it is.
fn decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uris_are_taken_apart() {
        let mut target = Target::default();
        target.apply_uri("redis://me:p%40ss@host:7000/3").unwrap();
        let want = Target {
            host: "host".into(),
            port: 7000,
            socket: None,
            user: Some("me".into()),
            password: Some("p@ss".into()),
            db: 3,
            ..Target::default()
        };
        assert_eq!(target, want);
        target.apply_uri("rediss://host").unwrap();
        assert!(target.is_secure);
        let mut target = Target::default();
        target.apply_uri("valkey://secret@[::1]").unwrap();
        assert_eq!((target.shown().as_str(), target.password.as_deref()), ("[::1]:6379", Some("secret")));
        target.apply_uri("redis://%+a%4%zz%@host").unwrap();
        assert_eq!(target.password.as_deref(), Some("%+a%4%zz%"), "only two hexadecimal digits are an escape");
        assert!(Target::default().apply_uri("http://x").is_err());
        assert!(Target::default().apply_uri("redis://x:99999").is_err());
    }
}
