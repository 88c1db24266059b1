//! Why a tool cannot tell which server to reach, or how.

use crate::admin_folder::FolderError;
use std::fmt;

/// The options or the admin folder do not lead to a server.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// The admin folder cannot be used.
    Folder(#[from] FolderError),
    /// An argument is no address. The cause is left out, because it may quote a part of the password.
    NoAddress,
    /// A URI is invalid, for this reason.
    Uri(String),
    /// The options name certificates, but not TLS.
    CertificatesWithoutTls,
    /// The options name a user, and nothing gives its password.
    NoPassword {
        /// The user.
        user: String,
        /// The environment variable that could have the password.
        variable: &'static str,
    },
    /// No machine of the group answers as its primary.
    NoPrimary {
        /// The group's name.
        group: String,
        /// Each machine, and what it has answered.
        machines: Vec<(String, String)>,
    },
}

impl fmt::Display for AccessError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(error) => error.fmt(f),
            Self::NoAddress => f.write_str("a server must be given as HOST:PORT, or as a redis:// or rediss:// URI"),
            Self::Uri(why) => f.write_str(why),
            Self::CertificatesWithoutTls => {
                f.write_str("--cacert, --cert and --key need --tls: without it the password would be sent in the clear")
            }
            Self::NoPassword { user, variable } => {
                write!(f, "the user {user} needs a password: give it as an option, or in {variable}")
            }
            Self::NoPrimary { group, machines } => {
                write!(f, "no primary of {group} answers.")?;
                for (machine, answer) in machines {
                    write!(f, " {machine}: {answer}.")?;
                }
                Ok(())
            }
        }
    }
}

/// For the tools that only print their errors.
impl From<AccessError> for String {
    fn from(error: AccessError) -> Self {
        error.to_string()
    }
}
