//! A server or a sentinel that the move talks to. It connects when it has to, because sentinels close connections in a failover.

use crate::diff::Side;
use client::listing::Address;
use client::topology::{Answer, Report};
use client::uri::Target;
use client::{Admission, Failure, Login, Refusal, Session};
use resp::Value;
use std::fmt;
use std::time::{Duration, Instant};

/// The longest wait for a reply.
const TIMEOUT_MAX: Duration = Duration::from_secs(10);

pub struct Node {
    pub target: Target,
    pub login: Option<Login>,
    timeout: Duration,
    session: Option<Session>,
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.target.shown())
    }
}

pub fn text(value: &Value) -> String {
    String::from_utf8_lossy(value.as_bytes().unwrap_or_default()).into_owned()
}

impl Node {
    pub fn new(target: Target, login: Option<Login>, timeout: Duration) -> Self {
        Self { target, login, timeout: timeout.min(TIMEOUT_MAX), session: None }
    }

    /// Another node, which is reached with the same TLS settings.
    pub fn neighbour(&self, address: &Address, login: Option<Login>) -> Self {
        let target = Target { host: address.host.clone(), port: address.port, ..self.target.clone() };
        Self::new(target, login, self.timeout)
    }

    pub fn address(&self) -> Address {
        Address { host: self.target.host.clone(), port: self.target.port }
    }

    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The words for a failure of this node.
    pub fn blame(&self, failure: &Failure) -> String {
        format!("{self}: {failure}")
    }

    /// A new session with this login.
    pub fn connect(&self, login: Option<&Login>, deadline: Instant) -> Result<Session, Failure> {
        Session::open(&self.target, login.map(std::slice::from_ref).unwrap_or_default(), deadline)
    }

    /// A connection for reading keys.
    pub fn side(&self, timeout: Duration) -> Result<Side, String> {
        Side::open(&self.target, self.login.clone(), timeout).map_err(|failure| self.blame(&failure))
    }

    fn exchange(&mut self, command: &'static str, args: &[&str], deadline: Instant) -> Result<Value, Failure> {
        let mut session = match self.session.take() {
            Some(session) => session,
            None => self.connect(self.login.as_ref(), deadline)?,
        };
        if session.admission() == Admission::OpenAfterRefusal {
            return Err(Failure::LoginRefused);
        }
        session.set_deadline(deadline);
        let reply = session.call(&command.split('|').chain(args.iter().copied()).collect::<Vec<_>>())?;
        self.session = Some(session);
        Ok(Refusal::check(command, reply)?)
    }

    /// Sends a command that must not run twice. If the reply is lost, only the next look at the servers shows whether it has run.
    pub fn order(&mut self, command: &'static str, args: &[&str]) -> Result<Value, Failure> {
        self.exchange(command, args, Instant::now() + self.timeout)
    }

    /// Sends a command that may run twice, which it does if the node has closed the connection. `command` is its name in ACL rules.
    pub fn ask_within(&mut self, limit: Duration, command: &'static str, args: &[&str]) -> Result<Value, Failure> {
        let (was_connected, deadline) = (self.session.is_some(), Instant::now() + limit);
        match self.exchange(command, args, deadline) {
            Err(Failure::Unreachable(_)) if was_connected => self.exchange(command, args, deadline),
            outcome => outcome,
        }
    }

    /// Asks with the node's own timeout, and names the node in an error.
    pub fn ask(&mut self, command: &'static str, args: &[&str]) -> Result<Value, String> {
        self.ask_within(self.timeout, command, args).map_err(|failure| self.blame(&failure))
    }

    /// Its `INFO`.
    pub fn report_within(&mut self, limit: Duration) -> Result<Report, String> {
        let info = self.ask_within(limit, "info", &[]).map_err(|failure| self.blame(&failure))?;
        Ok(Answer::new(&info, self.session.as_ref().map_or(Admission::Open, Session::admission)).report)
    }

    pub fn report(&mut self) -> Result<Report, String> {
        self.report_within(self.timeout)
    }

    /// A setting. It is empty if the server has none of that name.
    pub fn setting(&mut self, name: &str) -> Result<String, String> {
        Ok(self.ask("config|get", &[name])?.elements().get(1).map(text).unwrap_or_default())
    }

    /// Makes it a replica of another node.
    pub fn follow(&mut self, primary: &Node) -> Result<(), String> {
        let reply = self.order("replicaof", &[&primary.target.host, &primary.target.port.to_string()]);
        reply.map(drop).map_err(|failure| self.blame(&failure))
    }

    /// Has the server write its role and settings into its configuration file. Returns why that is not possible, if it is not.
    pub fn record(&mut self) -> Result<Option<String>, String> {
        match self.ask_within(self.timeout, "config|rewrite", &[]) {
            Ok(_) => Ok(None),
            Err(Failure::Refused(refusal)) if refusal.text.contains("without a config file") => {
                Ok(Some("it has no configuration file".into()))
            }
            Err(Failure::Refused(refusal)) => Ok(Some(refusal.to_string())),
            Err(failure) => Err(self.blame(&failure)),
        }
    }

    /// The ACL rules that a user lacks for these commands, each of which is its name in ACL rules and sample arguments.
    pub fn missing_rules(&mut self, user: &str, commands: &[&str]) -> Result<Vec<String>, String> {
        let mut rules = Vec::new();
        for command in commands {
            let name = command.split(' ').next().unwrap_or_default();
            let words: Vec<&str> = [user].into_iter().chain(command.split([' ', '|'])).collect();
            let rule = match self.ask_within(self.timeout, "acl|dryrun", &words).map(|reply| text(&reply)) {
                Ok(verdict) if verdict == "OK" => continue,
                Ok(verdict) if verdict.contains(" to run ") => format!("+{name}"),
                Ok(verdict) if verdict.contains("database") => "alldbs".to_owned(),
                Ok(_) => "%R~*".to_owned(),
                // Only newer servers have this one.
                Err(Failure::Refused(refusal)) if name == "hpexpiretime" && refusal.missing_rule().is_none() => {
                    continue;
                }
                Err(failure) => return Err(self.blame(&failure)),
            };
            if !rules.contains(&rule) {
                rules.push(rule);
            }
        }
        Ok(rules)
    }

    /// The words for the permissions that the tool's own user lacks for these commands, if it lacks any.
    pub fn lack(&mut self, commands: &[&str]) -> Result<Option<String>, String> {
        let user = text(&self.ask("acl|whoami", &[])?);
        let rules = self.missing_rules(&user, commands)?.join(" ");
        Ok((!rules.is_empty()).then(|| format!("The user {user} lacks permissions on {self}: {rules}")))
    }
}
