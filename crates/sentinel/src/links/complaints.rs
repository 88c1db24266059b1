//! Log lines for what goes wrong on a link: commands that a server refuses, and connections that fail.
//!
//! A sentinel retries most things every second, so each cause is logged once, and again only after the same thing has worked.

use crate::api::{LogLevel, Reply};
use crate::sentinel::Sentinel;
use crate::view::instance::InstanceId;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The topic of failures to connect. Other topics are the names of commands.
pub(crate) const CONNECTING: &str = "connecting";
/// Causes that are remembered for one link. Further ones are not logged.
const CAUSES_MAX: usize = 16;
/// Bytes of an error reply that are logged.
const ERROR_BYTES_MAX: usize = 300;

/// The causes that have been logged for a link, with their topics.
#[derive(Debug, Default)]
pub(crate) struct Complaints(Vec<(&'static str, String)>);

impl Complaints {
    /// Something has worked, so its next failure is news.
    pub fn forget(&mut self, topic: &str) {
        self.0.retain(|(known, _)| *known != topic);
    }

    /// Remembers a cause, and returns whether to log it.
    pub fn insert(&mut self, topic: &'static str, cause: &str) -> bool {
        let is_new = self.0.len() < CAUSES_MAX && !self.0.iter().any(|known| (known.0, &*known.1) == (topic, cause));
        if is_new {
            self.0.push((topic, cause.into()));
        }
        is_new
    }
}

/// An error reply for the log, without the arguments that it repeats: those of AUTH are a password.
fn cause(error: &[u8]) -> String {
    base::private::reply_of_peer(&error[..error.len().min(ERROR_BYTES_MAX)])
}

fn advice(cause: &str) -> &'static str {
    if cause.starts_with("ERR unknown command") {
        " (if the server has renamed it, set `sentinel rename-command`)"
    } else if cause.starts_with("NOAUTH") || cause.starts_with("WRONGPASS") {
        " (check `sentinel auth-pass` and `auth-user`; for other sentinels, `sentinel-pass` and `sentinel-user`)"
    } else {
        ""
    }
}

impl Sentinel {
    /// A connection to an instance could not be made, or ended before any reply.
    pub(crate) fn complain_of_connection(&mut self, id: InstanceId, cause: &str) {
        if self.link_mut(id).complaints.insert(CONNECTING, cause) {
            self.log(LogLevel::Warning, format!("Can't connect to {}: {cause}", self.describe(id)));
        }
    }

    /// Logs the reply to a command that is repeated, if it is a new error.
    pub(crate) fn check_reply(&mut self, id: InstanceId, command: &'static str, reply: &Reply) {
        let complaints = &mut self.link_mut(id).complaints;
        let Reply::Error(error) = reply else { return complaints.forget(command) };
        // These are states of a healthy server.
        let passes = error.starts_with(b"LOADING") || error.starts_with(b"MASTERDOWN");
        if !passes && complaints.insert(command, &cause(error)) {
            self.log_errors(id, command, reply);
        }
    }

    /// Logs a reply if it is an error, and the errors within the reply to EXEC.
    pub(crate) fn log_errors(&mut self, id: InstanceId, command: &str, reply: &Reply) {
        if let Reply::Error(error) = reply {
            let cause = cause(error);
            self.log(
                LogLevel::Warning,
                format!("{command} was refused by {}: {cause}{}", self.describe(id), advice(&cause)),
            );
        } else if let Reply::Array(replies) = reply {
            for (command, reply) in ["SLAVEOF", "CONFIG REWRITE", "CLIENT KILL"].into_iter().zip(replies) {
                if matches!(reply, Reply::Error(_)) {
                    self.log_errors(id, command, reply);
                }
            }
        }
    }
}
