//! Each command decides without I/O: it takes a picture of the group, and returns its result or what must happen next.
//!
//! `servers/remote.rs` carries the decision out, looks at the group again, and asks for the next decision.

use super::error::Error;
use super::pending::Pending;
use super::shard_error::ShardError;
use super::words::{cause, name};
use client::Failure;
use client::group::Picture;
use client::listing::Address;
use client::topology::{Member, Node};
use resp::Value;
use std::collections::BTreeMap;

/// The result of a task, or why the group does not have it yet.
pub type Decision<T> = Result<T, Next>;

/// What must happen before a task has its result.
#[derive(Debug)]
pub enum Next {
    /// Nothing can be done but to look again.
    Wait(Pending),
    /// The decision needs the reply to this request, which changes nothing.
    Ask(Request),
    /// The group needs these commands.
    Send(Box<Order>),
    /// The task cannot be done, and waiting would not help.
    Refuse(Box<Error>),
}

/// A command for one server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Request {
    /// The address of the server's node.
    pub to: Address,
    /// The command's name as an ACL rule has it.
    pub name: &'static str,
    /// The words of the command. A transaction has several commands.
    pub commands: Vec<Vec<String>>,
}

/// Commands that change the group. Each is sent at once, and repeated at most once a second.
#[derive(Debug)]
pub struct Order {
    pub requests: Vec<Request>,
    /// What the task waits for once they are sent.
    pub pending: Pending,
    /// The line that tells the operator that a command was accepted.
    pub notice: Option<String>,
    /// Whether the wait reports a command's failure instead of `pending`. False if the next look explains more.
    pub reports_failure: bool,
}

/// The servers' replies to commands other than `INFO`.
#[derive(Debug, Default)]
pub struct Replies {
    /// The replies to the questions of the present look.
    answers: BTreeMap<Request, Result<Value, Failure>>,
    /// The commands that were accepted during the present wait, and how often.
    accepted: BTreeMap<Request, usize>,
    /// The servers of the present look that have been silent for the whole of `--timeout`.
    overdue: Vec<Address>,
}

impl From<Pending> for Next {
    fn from(pending: Pending) -> Self {
        Self::Wait(pending)
    }
}

impl From<Order> for Next {
    fn from(order: Order) -> Self {
        Self::Send(Box::new(order))
    }
}

impl From<Error> for Next {
    fn from(error: Error) -> Self {
        Self::Refuse(Box::new(error))
    }
}

impl From<ShardError> for Next {
    fn from(error: ShardError) -> Self {
        Error::from(error).into()
    }
}

impl Request {
    /// `name` is the command's name as an ACL rule has it, such as `config|get`.
    pub fn new(to: &Node, name: &'static str, args: &[&str]) -> Self {
        let words = name.split('|').chain(args.iter().copied()).map(String::from).collect();
        Self { to: to.address.clone(), name, commands: vec![words] }
    }

    /// A command with the words `before`, the host and the port of `about`, and the words `after`.
    pub fn about(to: &Node, name: &'static str, before: &[&str], about: &Address, after: &[&str]) -> Self {
        Self::new(to, name, &[before, &[&about.host, &about.port.to_string()], after].concat())
    }

    /// Turns a failure into a refusal if the user lacks a permission. Any other failure becomes a wait, since it may be
    /// temporary, as after a failover.
    pub fn judge(&self, failure: &Failure) -> Next {
        let Failure::Refused(refusal) = failure else {
            let silent = if failure.is_silence() { vec![self.to.clone()] } else { Vec::new() };
            return Pending::new(cause(&self.to, failure)).awaiting(silent).into();
        };
        if refusal.denies_command() {
            return Error::Denied(self.to.clone(), refusal.clone()).into();
        }
        Pending::new(format!("on {}, {}", name(&self.to), refusal.to_string().trim_end_matches('.'))).into()
    }
}

impl Order {
    /// One command, after which the task waits for what `pending` says.
    pub fn new(request: Request, pending: impl Into<String>) -> Self {
        Self::all(vec![request], Pending::new(pending))
    }

    pub fn all(requests: Vec<Request>, pending: Pending) -> Self {
        Self { requests, pending, notice: None, reports_failure: true }
    }

    pub fn with_notice(self, notice: String) -> Self {
        Self { notice: Some(notice), ..self }
    }
}

impl Replies {
    /// The reply to a request that changes nothing.
    pub fn to(&self, request: Request) -> Decision<&Value> {
        match self.answers.get(&request) {
            Some(Ok(reply)) => Ok(reply),
            Some(Err(failure)) => Err(request.judge(failure)),
            None => Err(Next::Ask(request)),
        }
    }

    /// The value of an option on a server. It is empty if the server does not have the option.
    pub fn option(&self, node: &Node, option: &str) -> Decision<String> {
        Ok(client::reply::field(self.to(Request::new(node, "config|get", &[option]))?, option))
    }

    /// The value of an option, or `None` if the request for it has failed.
    pub fn option_if_told(&self, node: &Node, option: &str) -> Decision<Option<String>> {
        match self.option(node, option) {
            Ok(value) => Ok(Some(value)),
            Err(Next::Wait(_) | Next::Refuse(_)) => Ok(None),
            Err(next @ (Next::Ask(_) | Next::Send(_))) => Err(next),
        }
    }

    /// How often a command of this name has been accepted during the present wait.
    pub fn times_accepted(&self, name: &str) -> usize {
        self.accepted.iter().filter(|(request, _)| request.name == name).map(|(_, times)| times).sum()
    }

    /// How many different commands have been accepted during the present wait. A repeated one is no progress.
    pub fn accepted_requests(&self) -> usize {
        self.accepted.len()
    }

    /// Runs `decide`, and gets it the replies that it asks for from `ask`.
    pub fn supply<T>(
        &mut self,
        mut ask: impl FnMut(&Request) -> Result<Value, Failure>,
        mut decide: impl FnMut(&Self) -> Decision<T>,
    ) -> Decision<T> {
        loop {
            match decide(self) {
                Err(Next::Ask(request)) => {
                    let answer = ask(&request);
                    assert!(self.answers.insert(request, answer).is_none(), "a decision asks only for what it lacks");
                }
                decision => return decision,
            }
        }
    }

    /// Counts a command that its server has accepted.
    pub fn note_accepted(&mut self, request: &Request) {
        *self.accepted.entry(request.clone()).or_default() += 1;
    }

    /// The servers in `silent` whose `--timeout` has not run out yet.
    pub fn still_expected(&self, silent: &[Address]) -> Vec<Address> {
        silent.iter().filter(|address| !self.overdue.contains(address)).cloned().collect()
    }

    /// Drops the replies of the last look, and takes the servers that are `overdue` in the new one.
    pub fn begin_look(&mut self, overdue: Vec<Address>) {
        self.answers.clear();
        self.overdue = overdue;
    }
}

/// The decision to wait for something that has no measure of progress.
pub fn wait<T>(text: impl Into<String>) -> Decision<T> {
    Err(Pending::new(text).into())
}

/// The primary, or else the wait for one.
pub fn primary<'a>(group: &'a Picture) -> Decision<Member<'a>> {
    Ok(group.primary().ok_or_else(|| Pending::primary(group))?)
}

/// Waits until these machines have caught up.
pub fn caught_up(group: &Picture, machines: &[Address]) -> Decision<()> {
    Pending::machines(group, machines).map_or(Ok(()), |pending| Err(pending.into()))
}
