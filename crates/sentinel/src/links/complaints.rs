//! Log lines for what goes wrong on a link: commands that a server refuses, and connections that fail.
//!
//! A sentinel retries most things every second. So each cause is logged once, and again only after a success.

use crate::api::{LogLevel, Reply};
use crate::context::Context;
use crate::view::instance::InstanceId;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The topic of failures to connect. Other topics are the names of commands.
pub(super) const CONNECTING: &str = "connecting";
/// Causes that are remembered for one link. Further ones are not logged.
const CAUSES_MAX: usize = 16;
/// Bytes of an error reply that are logged.
const ERROR_BYTES_MAX: usize = 300;

/// The causes that have been logged for a link, with their topics.
#[derive(Debug, Default)]
pub(super) struct Complaints(Vec<(&'static str, String)>);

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

    /// A connection to an instance could not be made, or has ended before any reply.
    pub fn of_connection(&mut self, cx: &mut Context, id: InstanceId, cause: &str) {
        let is_new = self.insert(CONNECTING, cause);
        if is_new {
            cx.out.log(LogLevel::Warning, format!("Can't connect to {}: {cause}", cx.describe(id)));
        }
    }

    /// Logs the reply to a command that is repeated, if it is a new error.
    pub fn check_reply(&mut self, cx: &mut Context, id: InstanceId, command: &'static str, reply: &Reply) {
        let Reply::Error(error) = reply else { return self.forget(command) };
        // These are states of a healthy server.
        if error.starts_with(b"LOADING") || error.starts_with(b"MASTERDOWN") {
            return;
        }

        let is_new = self.insert(command, &cause(error));
        if is_new {
            log_errors(cx, id, command, reply);
        }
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

/// Logs a reply if it is an error, and the errors within the reply to EXEC.
pub(super) fn log_errors(cx: &mut Context, id: InstanceId, command: &str, reply: &Reply) {
    if let Reply::Error(error) = reply {
        let cause = cause(error);
        let text = format!("{command} was refused by {}: {cause}{}", cx.describe(id), advice(&cause));
        cx.out.log(LogLevel::Warning, text);
    } else if let Reply::Array(replies) = reply {
        for (command, reply) in ["SLAVEOF", "CONFIG REWRITE", "CLIENT KILL"].into_iter().zip(replies) {
            if matches!(reply, Reply::Error(_)) {
                log_errors(cx, id, command, reply);
            }
        }
    }
}
