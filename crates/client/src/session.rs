//! The tools' connection to a server: it logs in, bounds the replies in time and size, and turns error replies into a [`Failure`].

use crate::reply::{self, Page, Redirection};
use crate::topology::{Answer, Report};
use crate::uri::Target;
use crate::{Cause, Connection, Info, Pipeline, Prefer, Unreached};
use resp::Value;
use std::time::{Duration, Instant};
use std::{fmt, io};

/// The maximum size of a reply under a deadline. `CLUSTER NODES` of a thousand nodes is a tenth of this size.
const REPLY_BYTES_MAX: usize = 2 << 20;
/// The maximum size of a reply with keys: a page of `SCAN` with one of the longest keys that a server accepts.
const KEYS_REPLY_BYTES_MAX: usize = 640 << 20;
/// The codes of the errors that a failover, a restart or a move of slots explains.
const TRANSIENT_CODES: &str =
    "BUSY CLUSTERDOWN LOADING MASTERDOWN NOQUORUM NOREPLICAS PARTIAL READONLY REDIRECT TRYAGAIN UNBLOCKED";
/// How much of an error's text is kept.
const ERROR_BYTES_MAX: usize = 200;

/// A password, and the user that it belongs to.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// `None` is the default user.
    pub user: Option<String>,
    /// The password.
    pub password: String,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

/// Stands for the error of a server that cannot check a login yet. The password may well be right.
const USERS_NOT_LOADED: &[u8] = b"LOADING The server has not loaded its users yet";

/// A command that a server has answered with an error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The command as an ACL rule names it, such as `config|get`.
    pub command: &'static str,
    /// The beginning of the error, without control characters other than tabs.
    pub text: String,
}

impl Refusal {
    /// Creates a refusal from a command's error reply.
    pub fn new(command: &'static str, error: &[u8]) -> Self {
        // The error for an unknown command quotes its arguments, which may be values or hashes of passwords.
        let end = memchr::memmem::find(error, b", with args").unwrap_or(error.len());
        let text = String::from_utf8_lossy(&error[..end.min(ERROR_BYTES_MAX)]);
        Self { command, text: base::text::as_line(text.trim_end()).into_owned() }
    }

    /// Passes a reply on, unless it is an error.
    pub fn check(command: &'static str, reply: Value) -> Result<Value, Self> {
        if let Value::Error(error) = &reply { Err(Self::new(command, error)) } else { Ok(reply) }
    }

    /// The redirection that this error is, if it is one. `sender_host` is the host of the node that has refused.
    pub fn redirection(&self, sender_host: &str) -> Option<Redirection> {
        Redirection::parse(self.text.as_bytes(), sender_host)
    }

    /// Whether the same command may succeed later, or on another primary.
    pub fn is_transient(&self) -> bool {
        let code = self.text.split(' ').next();
        TRANSIENT_CODES.split(' ').any(|transient| Some(transient) == code) || self.redirection("").is_some()
    }

    /// Whether the server is busy with a script or a function.
    pub fn is_for_script(&self) -> bool {
        self.text.starts_with("BUSY ") && self.text.contains("running a script")
    }

    /// Whether the user may not run the command at all, or the server has no such command.
    pub fn denies_command(&self) -> bool {
        let is_unknown =
            ["ERR unknown command", "ERR unknown subcommand '"].iter().any(|sign| self.text.starts_with(sign));
        is_unknown || self.missing_rule().is_some_and(|rule| rule.starts_with('+'))
    }

    /// The ACL rule that the user lacks, if a missing permission is the cause.
    pub fn missing_rule(&self) -> Option<String> {
        let denied = self.text.strip_prefix("NOPERM")?;
        Some(if denied.contains(" to run ") {
            format!("+{}", self.command)
        } else if denied.contains("channel") {
            format!("&{}", crate::topology::HELLO_CHANNEL)
        } else if denied.contains("database") {
            "alldbs".to_owned()
        } else {
            "%R~*".to_owned()
        })
    }
}

impl std::error::Error for Refusal {}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.missing_rule() {
            Some(rule) => write!(f, "the user lacks the permission {rule}"),
            None => write!(f, "{} was refused: {}", self.command.replace('|', " ").to_uppercase(), self.text),
        }
    }
}

/// Why a server has not provided the requested information.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The connection failed or timed out, for this reason.
    #[error("{0}")]
    Unreachable(Unreached),
    /// The server demands a password, and none was offered.
    #[error("it demands a password")]
    NeedsLogin,
    /// The server has refused every password that was offered.
    #[error("it refuses the user or the password")]
    LoginRefused,
    /// The server has refused a command.
    #[error("{0}")]
    Refused(#[from] Refusal),
    /// The deadline for all servers passed before this server was asked.
    #[error("the time ran out before it was asked")]
    NotAsked,
    /// No trusted source shows that the server belongs to the group. A server's own survey does not connect to such a server.
    #[error("nothing proves that it belongs to the group")]
    Stranger,
}

impl Failure {
    /// Whether the server has not answered at all, and so may only be slow. A port that refuses connections has answered.
    pub fn is_silence(&self) -> bool {
        matches!(self, Self::Unreachable(why) if why.cause == Cause::Silent)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Unreachable(error.into())
    }
}

/// How a server has admitted a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The server demands a password, and has accepted one.
    ByPassword,
    /// The server serves clients without a password.
    Open,
    /// The server has refused the offered user, but serves clients without a password.
    OpenAfterRefusal,
}

/// How long a session waits for the server.
#[derive(Clone, Copy, Debug)]
pub enum Patience {
    /// All replies must have come by this time, and must be small.
    Until(Instant),
    /// Each reply may take this long, and may hold the longest key.
    EachReply(Duration),
    /// The server may be silent for this long. Replies may have any size.
    Silence(Duration),
}

/// A connection that has logged in.
#[derive(Debug)]
pub struct Session {
    connection: Connection,
    patience: Patience,
    admission: Admission,
    /// The database that [`Session::select`] has selected.
    db: usize,
    /// How many commands were sent whose replies have not been read.
    unanswered: usize,
}

impl Session {
    /// Connects, and tries the logins in turn. The credentials in `target` are not used. A server that demands no password gets
    /// only logins that name a user. `deadline` bounds all later calls too.
    pub fn open(target: &Target, logins: &[Login], deadline: Instant) -> Result<Self, Failure> {
        Self::open_with(target, None, logins, deadline)
    }

    /// Opens a session as [`Session::open`] does. With a `connector`, the session uses TLS in the same way as a server's own links.
    pub(crate) fn open_with(
        target: &Target,
        connector: Option<tls::Connector>,
        logins: &[Login],
        deadline: Instant,
    ) -> Result<Self, Failure> {
        let timeout = deadline.saturating_duration_since(Instant::now());
        if timeout.is_zero() {
            return Err(io::Error::from(io::ErrorKind::TimedOut).into());
        }
        let mut connection =
            Connection::open(target, Some(timeout), Prefer::default()).map_err(Failure::Unreachable)?;
        connection.set_timeout(timeout)?;
        if let Some(connector) = connector {
            connection = connection.secure(&connector.for_host(&target.host))?;
        }
        let mut session =
            Self { connection, patience: Patience::Until(deadline), admission: Admission::Open, db: 0, unanswered: 0 };
        let error = Refusal::check("ping", session.call(&["PING"])?).err();
        let is_open = match error.as_ref().map(|refusal| (refusal.text.split(' ').next(), refusal)) {
            // A server checks for a login before it returns any of these errors, so they show that no password is needed.
            None | Some((Some("NOPERM" | "LOADING" | "MASTERDOWN" | "MISCONF" | "BUSY"), _)) => true,
            Some((Some("NOAUTH"), _)) => false,
            Some((_, refusal)) => return Err(refusal.clone().into()),
        };
        let mut was_refused = false;
        let mut is_too_early = false;
        for login in logins.iter().filter(|login| !is_open || login.user.is_some()) {
            let words: Vec<&str> =
                [Some("AUTH"), login.user.as_deref(), Some(&login.password)].into_iter().flatten().collect();
            // Drop the error's text: if `AUTH` is an unknown command, the error quotes the password.
            let reply = session.call(&words)?;
            was_refused = matches!(reply, Value::Error(_));
            is_too_early |= matches!(&reply, Value::Error(error) if error.starts_with(b"LOADING "));
            if !was_refused {
                break;
            }
        }
        session.admission = match (is_open, was_refused) {
            (true, true) => Admission::OpenAfterRefusal,
            (true, false) => Admission::Open,
            (false, true) if is_too_early => return Err(Refusal::new("auth", USERS_NOT_LOADED).into()),
            (false, true) => return Err(Failure::LoginRefused),
            (false, false) if logins.is_empty() => return Err(Failure::NeedsLogin),
            (false, false) => Admission::ByPassword,
        };
        Ok(session)
    }

    /// How the server has admitted the session.
    pub fn admission(&self) -> Admission {
        self.admission
    }

    /// Sends a command and reads its reply, which may be an error.
    pub fn call(&mut self, words: &[&str]) -> Result<Value, Failure> {
        self.send(words)?;
        self.reply()
    }

    /// Sends a command.
    pub fn send(&mut self, words: &[&str]) -> Result<(), Failure> {
        self.send_all(&Pipeline::of([words]))
    }

    fn send_all(&mut self, pipeline: &Pipeline) -> Result<(), Failure> {
        self.unanswered += pipeline.count;
        Ok(match self.patience {
            Patience::EachReply(limit) => self.connection.write_while_it_moves(&pipeline.bytes, limit),
            Patience::Until(_) | Patience::Silence(_) => self.connection.write_all(&pipeline.bytes),
        }?)
    }

    /// Reads a reply or a message.
    pub fn reply(&mut self) -> Result<Value, Failure> {
        let reply = match self.patience {
            Patience::Until(deadline) => self.connection.reply_by(deadline, REPLY_BYTES_MAX),
            Patience::EachReply(limit) => self.connection.reply_by(Instant::now() + limit, KEYS_REPLY_BYTES_MAX),
            Patience::Silence(_) => self.connection.reply(),
        }?;
        self.unanswered = self.unanswered.saturating_sub(1);
        Ok(reply)
    }

    /// Whether every command has had its reply. If not, the server may still run a command, and the session is of no further use.
    pub fn is_idle(&self) -> bool {
        self.unanswered == 0
    }

    /// Sends commands together, and reads their replies, which may be errors.
    pub fn pipeline(&mut self, pipeline: &Pipeline) -> Result<Vec<Value>, Failure> {
        assert!(self.is_idle(), "a reply must not be taken for that of another command");
        self.send_all(pipeline)?;
        (0..pipeline.count).map(|_| self.reply()).collect()
    }

    /// Runs a command, and returns its reply or its refusal. `command` is its name in ACL rules, such as `config|get`.
    pub fn try_run(&mut self, command: &'static str, args: &[&[u8]]) -> Result<Result<Value, Refusal>, Failure> {
        let words: Vec<&[u8]> = command.split('|').map(str::as_bytes).chain(args.iter().copied()).collect();
        Ok(Refusal::check(command, self.pipeline(&Pipeline::of([words]))?.remove(0)))
    }

    /// Runs a command as [`Session::try_run`] does. An error reply is a failure.
    pub fn run(&mut self, command: &'static str, args: &[&[u8]]) -> Result<Value, Failure> {
        Ok(self.try_run(command, args)??)
    }

    /// These sections of `INFO`, or the default ones.
    pub fn info(&mut self, sections: &[&str]) -> Result<Info, Failure> {
        Ok(Info::of(&Refusal::check("info", self.call(&[&["INFO"], sections].concat())?)?))
    }

    /// What the server reports in the default sections of `INFO`.
    pub fn report(&mut self) -> Result<Report, Failure> {
        Ok(Answer::new(&Refusal::check("info", self.call(&["INFO"])?)?, self.admission).report)
    }

    /// Selects a database. It waits for the reply: after a `SELECT` that fails in a pipeline, keys would go to another database.
    pub fn select(&mut self, db: usize) -> Result<(), Failure> {
        if self.db != db {
            self.run("select", &[db.to_string().as_bytes()])?;
            self.db = db;
        }
        Ok(())
    }

    /// Reads the page of keys at a cursor. `options` are those of `SCAN`, such as `COUNT 100`.
    pub fn scan(&mut self, cursor: &[u8], options: &[&[u8]]) -> Result<Page, Failure> {
        Ok(reply::page(&self.run("scan", &[&[cursor], options].concat())?)?)
    }

    /// Changes the time by which all replies must have come.
    pub fn set_deadline(&mut self, deadline: Instant) {
        self.patience = Patience::Until(deadline);
    }

    /// Changes how long the session waits for the server.
    pub fn set_patience(&mut self, patience: Patience) -> Result<(), Failure> {
        if let Patience::EachReply(limit) | Patience::Silence(limit) = patience {
            self.connection.set_timeout(limit)?;
        }
        self.patience = patience;
        Ok(())
    }

    /// Lends the plain connection, for replies that are read piece by piece.
    pub fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    /// Returns the plain connection, for requests that do not fit the session's limits on time and size.
    pub fn into_connection(self) -> Connection {
        self.connection
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_missing_rule_in_the_words_of_old_and_new_servers() {
        for (text, rule) in [
            ("NOPERM this user has no permissions to run the 'config|get' command", Some("+config|get")),
            ("NOPERM User channel has no permissions to run the 'config|get' command", Some("+config|get")),
            ("NOPERM No permissions to access a channel", Some("&__sentinel__:hello")),
            ("NOPERM this user has no permissions to access one of the keys used as arguments", Some("%R~*")),
            ("ERR unknown command 'CONFIG'", None),
        ] {
            assert_eq!(Refusal::new("config|get", text.as_bytes()).missing_rule().as_deref(), rule, "{text}");
        }
    }

    #[test]
    fn only_errors_that_a_failover_or_a_move_explains_are_transient() {
        for (text, is_transient) in [
            ("MOVED 3999 10.0.0.2:6381", true),
            ("READONLY You can't write against a read only replica.", true),
            ("BUSY Redis is busy running a script.", true),
            ("BUSYKEY Target key name already exists.", false),
            ("OOM command not allowed when used memory > 'maxmemory'.", false),
            ("MOVED 3999", false),
        ] {
            assert_eq!(Refusal::new("restore", text.as_bytes()).is_transient(), is_transient, "{text}");
        }
    }

    #[test]
    fn an_unknown_command_is_named_without_its_arguments() {
        let error = b"ERR unknown command 'ACL', with args beginning with: 'SETUSER' 'app' '#5e88'";
        assert_eq!(Refusal::new("acl|setuser", error).text, "ERR unknown command 'ACL'");
    }

    #[test]
    fn a_login_does_not_print_its_password() {
        assert!(!format!("{:?}", Login { user: None, password: "s3cret".into() }).contains("s3cret"));
    }
}
