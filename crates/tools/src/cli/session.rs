//! A connection that reconnects when it breaks, and the state that the prompt shows: the database, an open MULTI,
//! subscriptions.

use super::debugger::Debugger;
use super::format::{self, Style};
use super::options::Options;
use super::shards;
use client::reply::Redirection;
use client::uri::Target;
use client::{Connection, reason};
use resp::Value;
use std::io;

/// After this many redirections of one command the last reply is final, because nodes may disagree forever.
const REDIRECTIONS_MAX: usize = 16;

/// The session.
pub struct Session {
    /// The options, with the target as it is now.
    pub options: Options,
    /// The connection, while there is one.
    pub connection: Option<Connection>,
    /// The name of the group of `REKINDLE_GROUP`, if the server is one of its machines.
    pub group_name: Option<String>,
    /// The session stands for a whole group in cluster mode, and not for one of its servers.
    pub spans_shards: bool,
    /// The server has watched keys or queued commands, which a change of the shard would drop.
    is_pinned: bool,
    /// Whether a MULTI is open.
    pub in_multi: bool,
    /// How many channels and patterns are subscribed.
    pub subscribed: i64,
    /// Whether requests are for the debugger of scripts.
    pub debugger: Debugger,
    /// The database selected now; `options.target.db` is the one to go back to.
    pub db: i64,
    db_before_multi: i64,
    /// How often the current command has been redirected.
    redirections: usize,
}

/// How a command ended.
pub enum Ended {
    /// With a reply; whether it is an error.
    Reply(bool),
    /// The stream of messages has begun.
    Streaming,
}

impl Session {
    /// A session that is not connected yet.
    pub fn new(options: Options) -> Self {
        let db = options.target.db;
        Self {
            options,
            connection: None,
            group_name: None,
            spans_shards: false,
            is_pinned: false,
            in_multi: false,
            subscribed: 0,
            debugger: Debugger::Off,
            db,
            db_before_multi: db,
            redirections: 0,
        }
    }

    /// The server to connect to. The login of `REKINDLE_GROUP` is never stored in the options, because `connect` and redirections
    /// change the address there.
    fn choose_target(&mut self) -> Result<Target, String> {
        let (options, failed) = (&mut self.options, |why| format!("Could not connect: {why}"));
        let group = options.started_as.group(options.has_address).map_err(failed)?;
        let Some(group) = group.filter(|group| !options.has_address || group.contains(&options.target)) else {
            self.group_name = None;
            return Ok(options.target.clone());
        };
        let password = options.target.password.clone().filter(|_| options.password_seen || options.ask_password);
        let given = Target { password, ..options.target.clone() };
        let target = if options.has_address {
            group.complete(given).map_err(failed)?
        } else {
            let entrance = group.entrance(&given).map_err(failed)?;
            self.spans_shards = entrance.is_clustered;
            entrance.target
        };

        // The prompt shows the name and the address.
        self.group_name = Some(group.folder().name().to_owned());
        options.target = options.target.at(&target.address());
        Ok(target)
    }

    /// Connects, logs in, selects the database and the protocol.
    ///
    /// # Errors
    /// The message that `redis-cli` prints.
    pub fn connect(&mut self) -> Result<(), String> {
        self.connection = None;
        (self.in_multi, self.subscribed, self.debugger) = (false, 0, Debugger::Off);
        self.spans_shards = false;
        self.is_pinned = false;
        let target = self.choose_target()?;
        let (timeout, prefer) = (self.options.connect_timeout, self.options.prefer.unwrap_or_default());
        let mut connection = Connection::target_with(&target, timeout, prefer)?;
        let mut warn = |what: &str, words: &[&[u8]]| -> Result<bool, String> {
            match connection.call(words) {
                Ok(Value::Error(text)) => {
                    eprintln!("{what} failed: {}", String::from_utf8_lossy(&text));
                    Ok(false)
                }
                Ok(_) => Ok(true),
                Err(error) => Err(format!("Error: {}", reason(&error))),
            }
        };
        if let Some(words) = target.auth() {
            warn("AUTH", &words)?;
        }
        if self.options.protocol == Some(3) {
            warn("HELLO 3", &[b"HELLO", b"3"])?;
        }
        if target.db != 0 {
            let number = target.db.to_string();
            self.db = if warn(&format!("SELECT {number}"), &[b"SELECT", number.as_bytes()])? { target.db } else { 0 };
        } else {
            self.db = 0;
        }
        self.connection = Some(connection);
        Ok(())
    }

    /// Sends a command and returns the reply, connecting first where that is needed.
    ///
    /// # Errors
    /// A message if the connection fails.
    pub fn call(&mut self, words: &[&[u8]]) -> Result<Value, String> {
        if self.connection.is_none() {
            self.connect()?;
        }
        self.with(|connection| connection.call(words))
    }

    /// Uses the connection, and drops it if it fails.
    ///
    /// # Errors
    /// A message if there is no connection, or if it fails.
    pub fn with<T>(&mut self, work: impl FnOnce(&mut Connection) -> io::Result<T>) -> Result<T, String> {
        work(self.connection.as_mut().ok_or("Error: not connected")?).map_err(|error| {
            self.connection = None;
            format!("Error: {}", reason(&error))
        })
    }

    /// Reads one message or reply.
    ///
    /// # Errors
    /// A message if the connection fails.
    pub fn read_next(&mut self) -> Result<Value, String> {
        self.with(Connection::reply)
    }

    /// Reads one message or reply and prints it.
    ///
    /// # Errors
    /// A message if the connection fails.
    pub fn print_next(&mut self, verbatim: bool) -> Result<Value, String> {
        let value = self.read_next()?;
        self.print(&value, verbatim);
        Ok(value)
    }

    /// A reply as it is printed.
    pub fn printed(&self, value: &Value, verbatim: bool) -> Vec<u8> {
        let mut out = Vec::new();
        format::reply(value, self.options.style, verbatim, &self.options.delimiters, &mut out);
        out
    }

    /// Prints a reply.
    pub fn print(&self, value: &Value, verbatim: bool) {
        client::output::write(&self.printed(value, verbatim));
    }

    /// Runs one command: sends it, prints what comes back, keeps track of the state.
    ///
    /// # Errors
    /// A message if the connection fails.
    pub fn run(&mut self, words: &[Vec<u8>]) -> Result<Ended, String> {
        if self.connection.is_none() {
            self.connect()?;
        }
        let lower: Vec<String> = words.iter().take(2).map(|w| String::from_utf8_lossy(w).to_lowercase()).collect();
        let name = lower[0].as_str();
        if matches!(self.debugger, Debugger::Off)
            && let Some(reply) = shards::run(self, &lower, words)?
        {
            return Ok(Ended::Reply(self.show(&reply, &lower)));
        }

        self.with(|connection| connection.send(words))?;
        let subscribing = ["subscribe", "psubscribe", "ssubscribe"].contains(&name);
        let unsubscribing = ["unsubscribe", "punsubscribe", "sunsubscribe"].contains(&name);
        if subscribing || (unsubscribing && self.subscribed > 0) {
            let expected = if words.len() > 1 { words.len() - 1 } else { self.subscribed.max(1) as usize };
            let mut got = 0;
            while got < expected {
                let value = self.read_next()?;
                if self.spans_shards
                    && let Some(redirection) = self.redirection(&value)
                {
                    return self.run_at(&redirection, words);
                }
                self.print(&value, false);
                if matches!(value, Value::Error(_)) {
                    return Ok(Ended::Reply(true));
                }
                got += usize::from(self.note(&value));
            }
            return Ok(if self.subscribed > 0 { Ended::Streaming } else { Ended::Reply(false) });
        }
        loop {
            let value = match self.read_next() {
                // A server that stops closes the connection instead of answering.
                Err(_) if name == "shutdown" => return Ok(Ended::Reply(false)),
                reply => reply?,
            };
            if matches!(value, Value::Push(_)) {
                self.note(&value);
                let shown =
                    self.options.show_pushes.unwrap_or(self.options.style == Style::People || self.subscribed > 0);
                if shown {
                    self.print(&value, false);
                }
                continue;
            }
            if let Some(redirection) = self.redirection(&value) {
                return self.run_at(&redirection, words);
            }
            let failed = self.show(&value, &lower);
            if self.spans_shards {
                self.follow_for_shards(name, words, failed);
            }
            self.follow(name, words, failed);
            if (name == "monitor" || name == "sync" || name == "psync") && !failed {
                return Ok(Ended::Streaming);
            }
            return Ok(if self.subscribed > 0 { Ended::Streaming } else { Ended::Reply(failed) });
        }
    }

    /// Prints the reply to a command, and returns whether it is an error.
    fn show(&self, value: &Value, lower: &[String]) -> bool {
        if let (Value::Error(text), true) = (value, self.options.error_status) {
            // With -e an error goes to standard error, whatever the style.
            eprintln!("{}", String::from_utf8_lossy(text));
        } else {
            self.print(value, is_verbatim(lower));
        }
        matches!(value, Value::Error(_))
    }

    /// Runs a command again where a redirection points.
    fn run_at(&mut self, redirection: &Redirection, words: &[Vec<u8>]) -> Result<Ended, String> {
        self.redirections += 1;
        let result = self.redirect(redirection).and_then(|()| self.run(words));
        self.redirections = 0;
        result
    }

    /// Tracks what a change of the shard must not lose.
    fn follow_for_shards(&mut self, name: &str, words: &[Vec<u8>], failed: bool) {
        match name {
            "exec" | "discard" if self.in_multi => self.is_pinned = false,
            "reset" => self.is_pinned = false,
            _ if self.in_multi => self.is_pinned = true,
            "watch" | "unwatch" if !failed => self.is_pinned = name == "watch",
            _ => {}
        }

        // Otherwise the next shard would get the operator's login.
        let Some(at) = words.iter().position(|word| word.eq_ignore_ascii_case(b"auth")) else { return };
        if ["auth", "hello"].contains(&name) && !failed && !self.in_multi {
            let mut login = words[at + 1..].iter().take(2).rev().map(|word| String::from_utf8_lossy(word).into_owned());
            if let Some(password) = login.next() {
                self.options.target.password = Some(password);
                self.options.target.user = login.next();
                self.options.password_seen = true;
            }
        }
    }

    /// The redirection in a reply, if redirections are followed.
    fn redirection(&self, value: &Value) -> Option<Redirection> {
        let Value::Error(text) = value else { return None };
        let follows = if self.spans_shards { !self.is_pinned && self.subscribed == 0 } else { self.options.cluster };
        if !follows || self.redirections >= REDIRECTIONS_MAX {
            return None;
        }
        Redirection::parse(text, &self.options.target.host)
    }

    /// Goes to another node of the cluster.
    fn redirect(&mut self, Redirection { is_asking, slot, to }: &Redirection) -> Result<(), String> {
        if self.options.cluster && self.options.style == Style::People {
            println!("-> Redirected to slot [{slot}] located at {to}");
        }
        let spans_shards = self.spans_shards;
        let reopens_multi = spans_shards && self.in_multi;
        self.options.target = self.options.target.at(to);
        self.options.has_address = true;
        let connected = self.connect();
        // After a lost connection, the session asks the group again.
        self.options.has_address = !spans_shards;
        self.spans_shards = spans_shards;
        connected?;

        if *is_asking && let Value::Error(text) = self.call(&[b"ASKING"])? {
            return Err(format!("ASKING failed: {}", String::from_utf8_lossy(&text)));
        }
        if reopens_multi {
            if let Value::Error(text) = self.call(&[b"MULTI"])? {
                return Err(format!("MULTI failed: {}", String::from_utf8_lossy(&text)));
            }
            self.in_multi = true;
        }
        Ok(())
    }

    /// Tracks a subscription message. Returns whether the value was one.
    pub fn note(&mut self, value: &Value) -> bool {
        let (Value::Array(items) | Value::Push(items)) = value else { return false };
        let kind = items.first().and_then(|v| v.as_bytes()).unwrap_or(b"");
        if let (true, Some(Value::Int(n))) = (kind.ends_with(b"subscribe"), items.get(2)) {
            self.subscribed = *n;
            return true;
        }
        false
    }

    /// Updates the prompt's state after a command has succeeded.
    fn follow(&mut self, name: &str, words: &[Vec<u8>], failed: bool) {
        if failed {
            if name == "exec" {
                (self.in_multi, self.db) = (false, self.db_before_multi);
            }
            return;
        }
        match name {
            "select" => {
                if let Some(db) = words.get(1).and_then(|w| base::num::parse_i64(w)) {
                    self.db = db;
                    self.options.target.db = db;
                }
            }
            "multi" => (self.in_multi, self.db_before_multi) = (true, self.db),
            "exec" => self.in_multi = false,
            "script" if words.len() == 3 && words[1].eq_ignore_ascii_case(b"debug") => {
                self.debugger = Debugger::after(&words[2]);
            }
            "discard" => {
                (self.in_multi, self.db) = (false, self.db_before_multi);
                self.options.target.db = self.db;
            }
            "reset" => {
                (self.in_multi, self.subscribed, self.db) = (false, 0, 0);
                self.options.target.db = 0;
            }
            "hello" => {
                if let Some(version) = words.get(1).and_then(|w| base::num::parse_i64(w)) {
                    self.options.protocol = u8::try_from(version).ok();
                }
            }
            _ => {}
        }
    }
}

/// Whether the reply is text for people already.
fn is_verbatim(lower: &[String]) -> bool {
    let second = lower.get(1).map_or("", String::as_str);
    match lower[0].as_str() {
        "info" | "lolwut" => true,
        "debug" => second.starts_with("htstats"),
        "memory" => second == "malloc-stats" || second == "doctor",
        "cluster" => second == "nodes" || second == "info",
        "client" => second == "list" || second == "info",
        "latency" => second == "graph" || second == "doctor",
        _ => false,
    }
}
