//! A client that sends each command to the server that has its key, as a cluster's libraries do.

use super::client::text;
use super::{Client, PATIENCE};
use base::slots::slot_of;
use resp::Value;
use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

/// How many redirections of one command an attempt follows.
const REDIRECTIONS_MAX: usize = 3;
/// The errors after which a library repeats a command. `IO` stands for a reply that has not come.
const PASSING_ERRORS: [&str; 7] = ["IO", "MOVED", "ASK", "TRYAGAIN", "CLUSTERDOWN", "LOADING", "MASTERDOWN"];

/// The second word of each command must be its key.
pub struct Router {
    /// Commands without a home go to the first of these.
    ports: Vec<u16>,
    /// Without a cluster, the router keeps to the primary until an attempt fails.
    pub is_cluster: bool,
    pub password: Option<&'static str>,
    clients: BTreeMap<u16, Client>,
    /// The port that has last served each slot.
    homes: BTreeMap<u16, u16>,
}

fn no_reply(cause: impl std::fmt::Display) -> Value {
    Value::Error(format!("IO {cause}").into_bytes())
}

pub fn is_error(reply: &Value) -> bool {
    matches!(reply, Value::Error(_))
}

/// The port to which a reply redirects, and whether the command needs `ASKING` there.
fn redirection(reply: &Value) -> Option<(u16, bool)> {
    let Value::Error(error) = reply else { return None };
    let asks = error.starts_with(b"ASK ");
    if !asks && !error.starts_with(b"MOVED ") {
        return None;
    }
    Some((text(reply).rsplit(':').next()?.parse().ok()?, asks))
}

impl Router {
    pub fn new(ports: Vec<u16>, is_cluster: bool) -> Self {
        Self { ports, is_cluster, password: None, clients: BTreeMap::new(), homes: BTreeMap::new() }
    }

    /// Whether the next attempt begins on a connection that is open already.
    pub fn is_connected(&self) -> bool {
        self.clients.contains_key(&self.ports[0])
    }

    /// Sends these commands in one pipeline to each server, and follows redirections up to the first other error.
    /// A command that was not acknowledged has an error as its reply.
    pub fn attempt(&mut self, commands: &[Vec<String>]) -> Vec<Value> {
        let mut replies = vec![no_reply("not sent"); commands.len()];
        let outcome = self.route(commands, &mut replies);

        if let Err(failed_port) = outcome {
            self.homes.retain(|_, port| *port != failed_port);
            std::thread::sleep(Duration::from_millis(5));
        }
        // In a cluster all nodes take turns, so that each one has to redirect.
        if outcome.is_err() || self.is_cluster {
            self.ports.rotate_left(1);
        }
        replies
    }

    /// Repeats a command until a node runs it. An error that a library would show to its caller fails the test.
    #[track_caller]
    pub fn call(&mut self, words: &[&str]) -> Value {
        let command = [words.iter().map(|word| (*word).to_owned()).collect()];
        let deadline = Instant::now() + PATIENCE;
        loop {
            let reply = self.attempt(&command).remove(0);
            if !is_error(&reply) {
                return reply;
            }

            let error = text(&reply);
            let may_pass = PASSING_ERRORS.contains(&error.split(' ').next().unwrap());
            assert!(may_pass && Instant::now() < deadline, "{words:?}: {error}");
        }
    }

    /// Fills in the replies. The error is the port that has failed.
    fn route(&mut self, commands: &[Vec<String>], replies: &mut [Value]) -> Result<(), u16> {
        let first = self.ports[0];
        if !self.is_cluster && !self.is_primary(first) {
            return Err(first);
        }

        let slot = |at: usize| slot_of(commands[at][1].as_bytes());
        let mut shares: BTreeMap<u16, Vec<usize>> = BTreeMap::new();
        for at in 0..commands.len() {
            let home = self.homes.get(&slot(at)).filter(|_| self.is_cluster);
            shares.entry(*home.unwrap_or(&first)).or_default().push(at);
        }

        for (port, share) in shares {
            let own: Vec<&[String]> = share.iter().map(|at| &commands[*at][..]).collect();
            for (at, reply) in share.iter().zip(self.pipeline(port, &own)) {
                replies[*at] = reply;
            }
            for at in share {
                let home = self.follow(port, &commands[at], &mut replies[at])?;
                self.homes.insert(slot(at), home);
            }
        }
        Ok(())
    }

    /// Follows the redirections in a reply from `port`. Returns the slot's owner, or the port that has failed.
    fn follow(&mut self, mut port: u16, command: &[String], reply: &mut Value) -> Result<u16, u16> {
        let mut owner = port;
        for _ in 0..REDIRECTIONS_MAX {
            let Some((next, asks)) = redirection(reply) else { break };
            port = next;
            // All nodes of the start may be replaced.
            if !self.ports.contains(&port) {
                self.ports.push(port);
            }

            if asks {
                *reply = self.pipeline(port, &[&["ASKING".to_owned()], command]).remove(1);
            } else {
                *reply = self.pipeline(port, &[command]).remove(0);
                owner = port;
            }
        }
        if is_error(reply) { Err(port) } else { Ok(owner) }
    }

    fn is_primary(&mut self, port: u16) -> bool {
        let role = self.pipeline(port, &[&["ROLE".to_owned()]]).remove(0);
        role.elements().first().and_then(Value::as_bytes) == Some(b"master")
    }

    /// One reply for each command.
    fn pipeline(&mut self, port: u16, commands: &[&[String]]) -> Vec<Value> {
        let mut replies = Vec::new();
        if let Err(error) = self.exchange(port, commands, &mut replies) {
            replies.resize(commands.len(), no_reply(format!("port {port}: {error}")));
        }
        replies
    }

    fn exchange(&mut self, port: u16, commands: &[&[String]], replies: &mut Vec<Value>) -> io::Result<()> {
        let mut client = match self.clients.remove(&port) {
            Some(client) => client,
            None => self.connect(port)?,
        };

        let mut bytes = Vec::new();
        for words in commands {
            resp::encode_command(&mut bytes, words.iter().map(String::as_bytes));
        }
        client.raw(&bytes)?;
        for _ in commands {
            replies.push(client.try_reply()?);
        }

        self.clients.insert(port, client);
        Ok(())
    }

    fn connect(&self, port: u16) -> io::Result<Client> {
        let mut client = Client::tcp(port)?;
        if let Some(password) = self.password {
            // A node without a password refuses AUTH, and serves all the same.
            client.try_call(&["AUTH", password])?;
        }
        Ok(client)
    }
}
