//! Handshakes in memory, which show whether a group would accept a member's new certificates.
//!
//! The members of a group have the same authorities. So the settings that a member uses stand for the members that have
//! not changed yet, and its new settings stand for those that have.

use crate::session::{Error, Session};
use crate::settings::{Acceptor, Connector};
use std::fmt;

/// No version of TLS needs more round trips.
const ROUND_TRIPS: usize = 4;

/// Both sides of a server's links.
#[derive(Clone, Copy)]
pub struct Ends<'a> {
    /// The side that others connect to.
    pub acceptor: &'a Acceptor,
    /// The side that connects to others.
    pub connector: &'a Connector,
}

/// Why new settings would cut a member off.
#[derive(Debug, PartialEq, Eq)]
pub enum Lockout {
    /// Two members with these settings could not connect.
    RefusesItself(Error),
    /// Neither the old nor the new authorities accept both the old and the new certificate.
    NoCommonAuthority,
}

impl fmt::Display for Lockout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RefusesItself(Error::Certificate(why)) => write!(
                f,
                "the group would refuse the certificate ({why}). Its file must also have the intermediate certificates, \
                 and tls-ca-cert-file must have their root"
            ),
            Self::RefusesItself(Error::Protocol(why)) => {
                write!(f, "the members could not connect to each other ({why})")
            }
            Self::NoCommonAuthority => f.write_str(
                "the group would refuse the certificate, which is from another CA. First give every member a \
                 tls-ca-cert-file with both CAs",
            ),
        }
    }
}

impl Ends<'_> {
    /// Checks that two members with these settings can connect.
    ///
    /// # Errors
    /// Why they cannot.
    pub fn check(self) -> Result<(), Lockout> {
        shake(self.connector, self.acceptor).map_err(|(_, error)| Lockout::RefusesItself(error))
    }

    /// Checks that a member can replace the settings `old` with these. `is_copied_by_hand` says that the
    /// other members may not get their new files soon.
    ///
    /// # Errors
    /// Why it would be cut off.
    pub fn check_after(self, old: Ends, is_copied_by_hand: bool) -> Result<(), Lockout> {
        // Then there is nothing to protect, or the members have different authorities and no rehearsal can tell.
        if old.check().is_err() {
            return Ok(());
        }
        self.check()?;

        let is_distrusted = |from: Ends, to: Ends| {
            matches!(shake(from.connector, to.acceptor), Err((Side::Client, Error::Certificate(_))))
        };
        if is_copied_by_hand && is_distrusted(old, self) && is_distrusted(self, old) {
            Err(Lockout::NoCommonAuthority)
        } else {
            Ok(())
        }
    }
}

/// The side that has ended a handshake.
enum Side {
    Client,
    Server,
}

fn shake(connector: &Connector, acceptor: &Acceptor) -> Result<(), (Side, Error)> {
    let mut client = Session::connect(connector);
    let mut server = Session::accept(acceptor);

    for _ in 0..ROUND_TRIPS {
        client.handshake().map_err(|error| (Side::Client, error))?;
        server.feed(&client.take_output());
        server.handshake().map_err(|error| (Side::Server, error))?;
        client.feed(&server.take_output());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trial::Trial;
    use crate::{Authority, Identity, Settings, Verify};

    #[test]
    fn an_authority_changes_only_by_way_of_a_file_with_both() {
        let folder = std::env::temp_dir().join(format!("rekindle-rehearsal-{}", std::process::id()));
        let path = |name: &str| folder.join(name).display().to_string();
        std::fs::create_dir_all(&folder).unwrap();

        let mut both = Vec::new();
        for name in ["a", "b"] {
            let mut authority = Trial::named(name).unwrap();
            let issued = authority.issue("member", 1, "").unwrap();
            std::fs::write(path(&format!("{name}.pem")), [issued.certificate, issued.key].concat()).unwrap();
            std::fs::write(path(name), authority.authority().unwrap()).unwrap();
            both.extend(authority.authority().unwrap());
        }
        std::fs::write(path("ab"), both).unwrap();

        // Each state is the issuer of the member's certificate, and the authorities that it trusts.
        let load = |(issuer, trusted): (&str, &str), verify| {
            let file = path(&format!("{issuer}.pem"));
            let settings = Settings {
                identity: Identity { certificate: file.clone(), key: file, password: String::new() },
                authority: Authority { file: path(trusted), folder: String::new() },
                verify,
                ..Settings::default()
            };
            (settings.acceptor().unwrap(), settings.connector().unwrap())
        };
        for (old, new, is_allowed) in [
            (("a", "a"), ("a", "ab"), true),
            (("a", "ab"), ("b", "ab"), true),
            (("b", "ab"), ("b", "b"), true),
            // Two steps of the change fall between two reloads.
            (("a", "a"), ("b", "ab"), true),
            (("a", "ab"), ("b", "b"), true),
            (("b", "a"), ("b", "b"), true),
            (("a", "a"), ("b", "a"), false),
            (("a", "ab"), ("a", "b"), false),
            (("a", "a"), ("b", "b"), false),
        ] {
            for verify in [Verify::No, Verify::Required] {
                let loaded = [load(old, verify), load(new, verify)];
                let [before, after] = loaded.each_ref().map(|(acceptor, connector)| Ends { acceptor, connector });
                assert_eq!(after.check_after(before, true).is_ok(), is_allowed, "{old:?} to {new:?}, {verify:?}");
                assert_eq!(after.check_after(before, false).is_ok(), new.1.contains(new.0), "{old:?} to {new:?}");
            }
        }
        std::fs::remove_dir_all(folder).unwrap();
    }
}
