//! A server or a sentinel that the move talks to. It connects when it has to, because sentinels close connections in a failover.

use crate::diff::Side;
use client::listing::Address;
use client::reply::text;
use client::topology::{Answer, Report};
use client::{Admission, Endpoint, Failure, Link, Login, Refusal, Session};
use resp::Value;
use std::fmt;
use std::time::Duration;

/// The longest wait for a reply.
const TIMEOUT_MAX: Duration = Duration::from_secs(10);

pub struct Node(Link);

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.endpoint().target.shown())
    }
}

/// Runs a command, unless the server has refused the login.
fn run(session: &mut Session, command: &'static str, args: &[&str]) -> Result<Result<Value, Refusal>, Failure> {
    if session.admission() == Admission::OpenAfterRefusal {
        return Err(Failure::LoginRefused);
    }
    session.try_run(command, &args.iter().map(|arg| arg.as_bytes()).collect::<Vec<_>>())
}

impl Node {
    pub fn new(endpoint: Endpoint) -> Self {
        Self(Link::new(Endpoint { timeout: endpoint.timeout.min(TIMEOUT_MAX), ..endpoint }))
    }

    /// Another node, which is reached with the same TLS settings.
    pub fn neighbour(&self, address: &Address, login: Option<Login>) -> Self {
        Self::new(Endpoint { login, ..self.endpoint().at(address) })
    }

    pub fn endpoint(&self) -> &Endpoint {
        &self.0.endpoint
    }

    pub fn address(&self) -> Address {
        self.endpoint().target.address()
    }

    pub fn timeout(&self) -> Duration {
        self.endpoint().timeout
    }

    /// The words for a failure of this node.
    pub fn blame(&self, failure: &Failure) -> String {
        format!("{self}: {failure}")
    }

    /// A connection for reading keys.
    pub fn side(&self, timeout: Duration) -> Result<Side, String> {
        Side::open(&Endpoint { timeout, ..self.endpoint().clone() }).map_err(|failure| self.blame(&failure))
    }

    /// Sends a command that must not run twice. If the reply is lost, only the next look at the servers shows whether it has run.
    pub fn order(&mut self, command: &'static str, args: &[&str]) -> Result<Value, Failure> {
        Ok(self.0.once(self.timeout(), |session| run(session, command, args))??)
    }

    /// Sends a command that may run twice, which it does if the node has closed the connection. `command` is its name in ACL rules.
    pub fn ask_within(&mut self, limit: Duration, command: &'static str, args: &[&str]) -> Result<Value, Failure> {
        Ok(self.0.retry(limit, |session| run(session, command, args))??)
    }

    /// Asks with the node's own timeout, and names the node in an error.
    pub fn ask(&mut self, command: &'static str, args: &[&str]) -> Result<Value, String> {
        self.ask_within(self.timeout(), command, args).map_err(|failure| self.blame(&failure))
    }

    /// Its `INFO`.
    pub fn report_within(&mut self, limit: Duration) -> Result<Report, String> {
        let report = |session: &mut Session| Ok(Answer::new(&run(session, "info", &[])??, session.admission()).report);
        self.0.retry(limit, report).map_err(|failure| self.blame(&failure))
    }

    pub fn report(&mut self) -> Result<Report, String> {
        self.report_within(self.timeout())
    }

    /// A setting. It is empty if the server has none of that name.
    pub fn setting(&mut self, name: &str) -> Result<String, String> {
        Ok(self.ask("config|get", &[name])?.elements().get(1).map(text).unwrap_or_default())
    }

    /// Makes it a replica of another node.
    pub fn follow(&mut self, primary: &Node) -> Result<(), String> {
        let Address { host, port } = primary.address();
        let reply = self.order("replicaof", &[&host, &port.to_string()]);
        reply.map(drop).map_err(|failure| self.blame(&failure))
    }

    /// Has the server write its role and settings into its configuration file. Returns why that is not possible, if it is not.
    pub fn record(&mut self) -> Result<Option<String>, String> {
        match self.ask_within(self.timeout(), "config|rewrite", &[]) {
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
            let rule = match self.ask_within(self.timeout(), "acl|dryrun", &words).map(|reply| text(&reply)) {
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
