//! The configuration file: what the sentinel lines in it mean, and the same file with our state in it.
//!
//! Options may stand before the `monitor` line of the primary that they belong to, so lines are applied in three rounds: options that
//! hold for all, primaries, the rest. See `included.rs` for the lines of other files, and `rewrite.rs` for the way back.

mod directives;
mod included;
mod rewrite;

pub use directives::{Changed, DIRECTIVES, Directive};
pub use included::IncludedLine;
pub(crate) use rewrite::{File, level_name};

use crate::formats::addr::{AddrError, is_host, parse_port};
use crate::limits::{EPOCH_MAX, NAME_BYTES_MAX};
use crate::sentinel::Sentinel;
use crate::view::instance::InstanceId;
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::config_file::{Comment, Line, Text, Words};
use core::fmt;

/// A line that cannot be understood.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    /// The included file that it stands in; none for the main file.
    pub file: Option<String>,
    /// Its number, from 1.
    pub line: usize,
    /// The line itself.
    pub text: String,
    /// What is wrong with it.
    pub reason: String,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: '{}': {}", self.line, self.text, self.reason)
    }
}

impl core::error::Error for ConfigError {}

/// A sentinel line, split into words, without the word `sentinel`.
#[derive(Clone, Debug)]
pub(crate) struct Statement {
    /// The included file that it stands in; none for the main file.
    file: Option<String>,
    line: usize,
    text: String,
    /// Never empty.
    words: Vec<String>,
    comment: Vec<u8>,
}

impl Statement {
    /// The statement in a line, if it is a sentinel line.
    fn read(line: Line, file: Option<&str>) -> Result<Option<Self>, ConfigError> {
        if line.keyword(0) != b"sentinel" {
            return Ok(None);
        }
        let mut statement = Self {
            file: file.map(str::to_owned),
            line: line.number,
            text: line.shown(),
            words: Vec::new(),
            comment: Vec::new(),
        };
        let values = match String::from_utf8_lossy(&line.keyword(1)).as_ref() {
            "monitor" | "known-sentinel" => 4,
            "known-replica" | "known-slave" | "rename-command" => 3,
            option if FIRST.contains(&option) => 1,
            _ => 2,
        };
        // A non-breaking space at the end is no part of the value.
        let content = core::str::from_utf8(line.content()).map_or(line.content(), |text| text.trim_end().as_bytes());
        let split = Line::new(content).words(Comment::After(2 + values));
        let Words { words, comment } = split.map_err(|error| statement.error(&error.to_string()))?;
        statement.comment = comment.to_vec();
        let words: Result<Vec<String>, _> = words.into_iter().skip(1).map(String::from_utf8).collect();
        statement.words = words.map_err(|_| statement.error("Not valid UTF-8."))?;
        if statement.words.is_empty() {
            return Err(statement.error("Unrecognized sentinel configuration statement."));
        }
        Ok(Some(statement))
    }

    fn error(&self, reason: &str) -> ConfigError {
        let comment = String::from_utf8_lossy(&self.comment);
        let reason = Line::new(self.text.as_bytes()).explain(reason, comment.as_bytes());
        ConfigError { file: self.file.clone(), line: self.line, text: self.text.clone(), reason }
    }

    /// The option in lower case, by its present name.
    fn option(&self) -> String {
        match self.words[0].to_ascii_lowercase().as_str() {
            "known-slave" => "known-replica".to_owned(),
            "primary-reboot-down-after-period" => "master-reboot-down-after-period".to_owned(),
            option => option.to_owned(),
        }
    }

    /// The name of the primary that it is about.
    fn primary(&self) -> Option<&str> {
        self.words.get(1).map(String::as_str).filter(|_| !FIRST.contains(&self.option().as_str()))
    }

    /// What it is about. Only the lines of known replicas and known sentinels share a key and all count.
    fn key(&self) -> String {
        match (self.option(), self.primary(), self.words.get(2)) {
            (option, Some(name), Some(command)) if option == "rename-command" => {
                format!("{option} {name} {}", command.to_ascii_uppercase())
            }
            (option, Some(name), _) => format!("{option} {name}"),
            (option, None, _) => option,
        }
    }

    fn names_an_instance(&self) -> bool {
        matches!(self.option().as_str(), "known-replica" | "known-sentinel")
    }
}

/// Options that are needed before the first primary is known.
const FIRST: [&str; 10] = [
    "announce-ip",
    "announce-port",
    "deny-scripts-reconfig",
    "sentinel-user",
    "sentinel-pass",
    "sentinel-pass-file",
    "current-epoch",
    "myid",
    "resolve-hostnames",
    "announce-hostnames",
];

/// Reads the main file, and merges the lines of included files into it.
pub(crate) fn parse(bytes: &[u8], included: &[IncludedLine]) -> Result<(File, Vec<Statement>), ConfigError> {
    let text = Text::new(bytes);
    let statements: Result<Vec<_>, _> =
        text.lines().filter_map(|line| Statement::read(line, None).transpose()).collect();
    let (statements, includes) = included::merge(&text, statements?, included)?;
    Ok((File::new(text.into_owned(), includes), statements))
}

pub(crate) fn yes_or_no(text: &str) -> Option<bool> {
    if text.eq_ignore_ascii_case("yes") {
        Some(true)
    } else if text.eq_ignore_ascii_case("no") {
        Some(false)
    } else {
        None
    }
}

fn positive_ms(text: &str) -> Result<u64, String> {
    let limit = i64::MAX.unsigned_abs() / 1000;
    match u64::try_from(whole_number(text)?) {
        Ok(0) | Err(_) => Err("negative or zero time parameter.".into()),
        Ok(ms) if ms > limit => Err(format!("The time must be at most {limit} milliseconds.")),
        Ok(ms) => Ok(ms),
    }
}

fn whole_number(text: &str) -> Result<i64, &'static str> {
    use core::num::IntErrorKind::{NegOverflow, PosOverflow};
    match text.parse::<i64>() {
        Ok(number) => Ok(number),
        Err(error) if matches!(error.kind(), PosOverflow | NegOverflow) => Err("The number has too many digits."),
        Err(_) => Err("The value must be a whole number without a unit. Times are in milliseconds."),
    }
}

fn epoch(text: &str) -> Result<u64, String> {
    text.parse().ok().filter(|e| *e <= EPOCH_MAX).ok_or_else(|| "Invalid epoch.".into())
}

fn not_empty(text: &str) -> Option<String> {
    Some(text.to_owned()).filter(|t| !t.is_empty())
}

/// Whether `name` can be the name of a primary: it stands in hellos, events and lines.
pub(crate) fn is_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= NAME_BYTES_MAX
        && !name.contains(|c: char| c == ',' || c.is_whitespace() || c.is_control())
}

impl Sentinel {
    /// Applies the sentinel lines of a file.
    pub(crate) fn apply_configuration(&mut self, statements: Vec<Statement>) -> Result<(), ConfigError> {
        let round = |s: &Statement| match s.option().as_str() {
            "monitor" => 1,
            option if FIRST.contains(&option) => 0,
            _ if s.file.is_some() && s.names_an_instance() => 3,
            _ => 2,
        };
        for number in 0..4 {
            for statement in statements.iter().filter(|s| round(s) == number) {
                if number < 3 || !self.knows_instance(statement) {
                    self.apply(statement).map_err(|reason| statement.error(&reason))?;
                }
            }
        }
        for statement in &statements {
            if let Some(option) = self.password_beside(statement) {
                return Err(statement.error(&crate::links::logins::conflict(option)));
            }
        }
        Ok(())
    }

    /// The option that also gives the password, if this line names a password file. An error shows its line, so it is about this one.
    fn password_beside(&self, statement: &Statement) -> Option<&'static str> {
        let (option, password, file) = match statement.option().as_str() {
            "sentinel-pass-file" => ("sentinel-pass", &self.options.auth_pass, &self.options.auth_pass_file),
            "auth-pass-file" => {
                let primary = self.at(self.named(statement.words.get(1)?).ok()?).primary();
                ("auth-pass", &primary.auth_pass, &primary.auth_pass_file)
            }
            _ => return None,
        };
        (password.is_some() && file.is_some()).then_some(option)
    }

    /// Whether the replica or sentinel in a line is known already. The main file has all that were known at the last save, and a
    /// replica that an included file names may be the primary by now.
    fn knows_instance(&mut self, statement: &Statement) -> bool {
        let [_, name, host, port, run_id @ ..] = &statement.words[..] else { return false };
        let (Ok(owner), Some(port)) = (self.named(name), parse_port(port)) else { return false };
        match run_id {
            [] => self
                .address(host, port)
                .is_ok_and(|addr| self.at(owner).addr.same(&addr) || self.find_replica(owner, &addr).is_some()),
            [run_id] => self.at(owner).primary().sentinels.contains_key(run_id),
            _ => false,
        }
    }

    /// The scripts that the configuration names, so that the driver can refuse to start if one cannot be executed: path and
    /// what to say.
    pub fn configured_scripts(&self) -> Vec<(String, &'static str)> {
        let mut scripts = Vec::new();
        for id in self.primaries.values() {
            let primary = self.at(*id).primary();
            if let Some(path) = &primary.notification_script {
                scripts.push((path.clone(), "Notification script seems non existing or non executable."));
            }
            if let Some(path) = &primary.client_reconfig_script {
                scripts.push((path.clone(), "Client reconfiguration script seems non existing or non executable."));
            }
        }
        scripts
    }

    fn named(&self, name: &str) -> Result<InstanceId, String> {
        self.primaries.get(name).copied().ok_or_else(|| "No such master with specified name.".into())
    }

    fn apply(&mut self, statement: &Statement) -> Result<(), String> {
        let words: Vec<&str> = statement.words.iter().map(String::as_str).collect();
        let option = words[0].to_ascii_lowercase();
        // Asking the table first keeps a directive from working without being in the manuals.
        if !DIRECTIVES.iter().any(|directive| directive.names().any(|name| name == option)) {
            return Err("Unrecognized sentinel configuration statement.".into());
        }
        match (option.as_str(), &words[1..]) {
            ("monitor", [name, host, port, quorum]) => self.apply_monitor(name, host, port, quorum),
            ("current-epoch", [number]) => {
                self.current_epoch = self.current_epoch.max(epoch(number)?);
                Ok(())
            }
            ("myid", [id]) => {
                if id.len() != 40 || !id.bytes().all(|b| b.is_ascii_alphanumeric()) {
                    return Err("Malformed Sentinel id in myid option.".into());
                }
                self.my_id = id.to_string();
                Ok(())
            }
            ("announce-ip", [ip]) => {
                self.options.announce_ip = not_empty(ip);
                Ok(())
            }
            ("announce-port", [port]) => {
                self.options.announce_port = port.parse().map_err(|_| "Invalid port number.")?;
                Ok(())
            }
            ("sentinel-user", [user]) => {
                self.options.auth_user = not_empty(user);
                Ok(())
            }
            ("sentinel-pass", [password]) => {
                self.options.auth_pass = not_empty(password);
                Ok(())
            }
            ("sentinel-pass-file", [path]) => {
                self.options.auth_pass_file = not_empty(path);
                Ok(())
            }
            ("deny-scripts-reconfig", [answer]) => {
                let answer =
                    yes_or_no(answer).ok_or("Please specify yes or no for the deny-scripts-reconfig options.")?;
                self.options.deny_scripts_reconfig = answer;
                Ok(())
            }
            ("resolve-hostnames", [answer]) => {
                let answer = yes_or_no(answer).ok_or("Please specify yes or no for the resolve-hostnames option.")?;
                self.options.resolve_hostnames = answer;
                Ok(())
            }
            ("announce-hostnames", [answer]) => {
                let answer = yes_or_no(answer).ok_or("Please specify yes or no for the announce-hostnames option.")?;
                self.options.announce_hostnames = answer;
                Ok(())
            }
            // The form without run id is of old versions: the sentinel will introduce itself.
            ("known-sentinel", [_, _, _]) => Ok(()),
            (option, [name, values @ ..]) => self.apply_to_primary(option, name, values),
            (_, []) => Err("Unrecognized sentinel configuration statement.".into()),
        }
    }

    fn apply_monitor(&mut self, name: &str, host: &str, port: &str, quorum: &str) -> Result<(), String> {
        let quorum = match whole_number(quorum).map_err(|_| "Quorum must be a whole number.")? {
            ..=0 => return Err("Quorum must be 1 or greater.".into()),
            quorum => quorum.try_into().map_err(|_| "Quorum is too large.")?,
        };
        if !is_name(name) {
            return Err("Invalid master name.".into());
        }
        let port = parse_port(port).ok_or("Invalid port number.")?;
        if self.primaries.contains_key(name) {
            return Err("Duplicate master name.".into());
        }
        let addr = self.address(host, port).map_err(|e| address_reason(e).to_string())?;
        self.add_primary(name, addr, quorum);
        Ok(())
    }

    fn apply_to_primary(&mut self, option: &str, name: &str, values: &[&str]) -> Result<(), String> {
        let unknown = || String::from("Unrecognized sentinel configuration statement.");
        match (option, values) {
            ("known-slave" | "known-replica", [host, port]) => {
                let owner = self.named(name)?;
                let port = parse_port(port).ok_or("Invalid port number.")?;
                let addr = self.address(host, port).map_err(|e| address_reason(e).to_string())?;
                if self.find_replica(owner, &addr).is_some() {
                    return Err("Duplicate hostname and port for replica.".into());
                }
                self.add_replica(owner, addr);
                return Ok(());
            }
            ("known-sentinel", [host, port, run_id]) => {
                let owner = self.named(name)?;
                // A port 0 was written for a sentinel whose address was taken by another.
                let Some(port) = parse_port(port) else {
                    return if *port == "0" { Ok(()) } else { Err("Invalid port number.".into()) };
                };
                let addr = self.address(host, port).map_err(|e| address_reason(e).to_string())?;
                if self.at(owner).primary().sentinels.contains_key(*run_id) {
                    return Err("Duplicate runid for sentinel.".into());
                }
                if let Some(id) = self.add_sentinel(owner, run_id, addr) {
                    // Only such are written.
                    self.at_mut(id).peer_mut().verified = true;
                }
                return Ok(());
            }
            ("rename-command", [from, to]) => {
                let owner = self.named(name)?;
                let renamed = &mut self.at_mut(owner).primary_mut().renamed;
                let entry = (from.to_string(), to.to_string());
                return match renamed.insert(from.to_ascii_uppercase(), entry) {
                    None => Ok(()),
                    Some(_) => Err("Same command renamed multiple times with rename-command.".into()),
                };
            }
            _ => {}
        }
        let [value] = values else { return Err(unknown()) };
        const KNOWN: [&str; 12] = [
            "down-after-milliseconds",
            "failover-timeout",
            "parallel-syncs",
            "notification-script",
            "client-reconfig-script",
            "auth-pass",
            "auth-pass-file",
            "auth-user",
            "config-epoch",
            "leader-epoch",
            "master-reboot-down-after-period",
            "primary-reboot-down-after-period",
        ];
        if !KNOWN.contains(&option) {
            return Err(unknown());
        }
        let owner = self.named(name)?;
        let primary = self.at_mut(owner).primary_mut();
        match option {
            "down-after-milliseconds" => primary.down_after_ms = positive_ms(value)?,
            "failover-timeout" => primary.failover_timeout_ms = positive_ms(value)?,
            "parallel-syncs" => {
                primary.parallel_syncs = value.parse().map_err(|_| "Invalid number of parallel syncs.")?
            }
            "notification-script" => primary.notification_script = not_empty(value),
            "client-reconfig-script" => primary.client_reconfig_script = not_empty(value),
            "auth-pass" => primary.auth_pass = not_empty(value),
            "auth-pass-file" => primary.auth_pass_file = not_empty(value),
            "auth-user" => primary.auth_user = not_empty(value),
            "leader-epoch" => primary.vote.epoch = epoch(value)?,
            "config-epoch" => {
                primary.config_epoch = epoch(value)?;
                self.current_epoch = self.current_epoch.max(self.at(owner).primary().config_epoch);
            }
            _ => {
                primary.reboot_down_after_ms =
                    whole_number(value)?.try_into().map_err(|_| "negative time parameter.")?;
            }
        }
        Ok(())
    }
}

/// What to say about an address that cannot be used.
pub(crate) fn address_reason(error: AddrError) -> &'static str {
    match error {
        AddrError::Host => "Can't resolve instance hostname.",
        AddrError::Name => {
            "Can't resolve instance hostname. A host name needs the line `sentinel resolve-hostnames yes`."
        }
    }
}

/// `word`, quoted if the file would not give it back otherwise.
pub(crate) fn word(text: &str) -> String {
    let plain =
        !text.is_empty() && text.bytes().all(|b| b.is_ascii_graphic() && !matches!(b, b'"' | b'\'' | b'\\' | b'#'));
    if plain || (is_host(text) && !text.is_empty()) { text.to_owned() } else { base::text::quoted(text.as_bytes()) }
}

/// A sentinel line of the file.
pub(crate) fn line(words: &[&str]) -> String {
    words.iter().fold(String::from("sentinel"), |line, w| format!("{line} {}", word(w)))
}
