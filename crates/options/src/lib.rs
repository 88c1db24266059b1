//! Settings: the table of options, reading them from files and commands, showing them.
//!
//! Names, defaults, units and error texts are those of `redis.conf` and `CONFIG` of Redis
//! 7.2, so that files written for it work unchanged; options only other products have are
//! in the table where suites or operators need them.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

mod access;
mod adaptive;
mod addresses;
pub mod backlog;
mod buffers;
mod cluster;
mod facts;
mod file;
pub mod file_stem;
mod flags;
mod group;
mod kind;
mod memory_limit;
pub mod missing;
mod names;
pub mod nearest;
pub mod notify;
mod password_files;
mod primary_port;
pub mod proxy;
mod quorum;
mod renames;
mod row;
mod table;
pub mod values;

pub use access::UserSource;
pub use cluster::{ClusterConflict, databases_option};
pub use facts::{Form, Hook, Mark, NoEffect, Support, Topic};
pub use file::{FileError, Include, Place, RelativeDir, SentinelLine, Source, rewrite, rewrite_role, rewrite_users};
pub use group::{Secrets, voters_for};
pub use kind::Kind;
pub use memory_limit::measure_memory_with;
pub use quorum::QuorumConflict;
pub use renames::Renames;
pub use table::{OPTIONS, Options};

use indexmap::IndexMap;
use std::collections::BTreeMap;
use std::sync::Arc;

/// When an option may be changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutability {
    /// By `CONFIG SET` at any time.
    Live,
    /// Only at the start.
    Fixed,
    /// At any time, but only shown when asked for by its exact name.
    Hidden,
    /// Only at the start, and only shown when asked for by its exact name.
    FixedHidden,
    /// By `CONFIG SET` at any time. The value is a secret or names who knows one, so it is never logged.
    Secret,
    /// A secret that is only shown when asked for by its exact name: tools that publish `CONFIG GET *` do not know to redact it.
    HiddenSecret,
}

impl Mutability {
    /// Whether `CONFIG GET` omits the option when matching a pattern.
    pub fn is_hidden(self) -> bool {
        matches!(self, Self::Hidden | Self::FixedHidden | Self::HiddenSecret)
    }

    /// Whether only `CONFIG GET` may show the value.
    pub fn is_secret(self) -> bool {
        matches!(self, Self::Secret | Self::HiddenSecret)
    }

    /// Whether it may be changed while the server runs.
    pub fn is_live(self) -> bool {
        matches!(self, Self::Live | Self::Hidden | Self::Secret | Self::HiddenSecret)
    }
}

/// One option.
pub struct OptionSpec {
    /// Its name.
    pub name: &'static str,
    /// Older names that mean the same.
    pub aliases: &'static [&'static str],
    /// Its field in [`Options`].
    pub field: &'static str,
    /// The description, in one or two sentences, with names and values in backticks.
    pub description: &'static str,
    /// When it may be changed.
    pub mutability: Mutability,
    /// Whether it works here.
    pub support: Support,
    /// Which values it takes.
    pub form: Form,
    /// The unit, if the value is a plain number.
    pub unit: Option<&'static str>,
    /// What applies a change at run time.
    pub hook: Hook,
    marks: &'static [Mark],
    show: fn(&Config) -> String,
    as_set: fn(&Config) -> String,
    parse: fn(&mut Config, &[&[u8]]) -> Result<(), String>,
    lines: fn(&Config, &str) -> Vec<String>,
    takes_many: fn() -> bool,
    choices: fn() -> Vec<&'static str>,
    copy: fn(&Config, &mut Config),
}

impl OptionSpec {
    /// Whether its row has this mark.
    pub fn is(&self, mark: Mark) -> bool {
        self.marks.contains(&mark)
    }

    /// The unsupported feature that any value but the default asks for.
    pub fn lacks(&self) -> Option<missing::Missing> {
        match self.support {
            Support::Lacks(missing) => Some(missing),
            Support::Works(_) | Support::NoEffect(_) => None,
        }
    }

    /// Its value as `CONFIG GET` shows it.
    pub fn show(&self, config: &Config) -> String {
        (self.show)(config)
    }

    /// Its value as it was set. That differs from [`show`](Self::show) where a percentage stands for bytes.
    pub fn as_set(&self, config: &Config) -> String {
        (self.as_set)(config)
    }

    /// Parses a value into `config`. The error says what was expected.
    pub fn parse(&self, config: &mut Config, words: &[&[u8]]) -> Result<(), String> {
        (self.parse)(config, words)
    }

    /// The lines of a configuration file that set it to its value.
    pub fn lines(&self, config: &Config, name: &str) -> Vec<String> {
        (self.lines)(config, name)
    }

    /// Whether it is given as several words.
    pub fn takes_many(&self) -> bool {
        (self.takes_many)()
    }

    /// The allowed words; empty for a number or a text.
    pub fn choices(&self) -> Vec<&'static str> {
        (self.choices)()
    }

    /// Copies the option's value from `from` to `to`.
    pub fn copy(&self, from: &Config, to: &mut Config) {
        (self.copy)(from, to)
    }

    /// All its names.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        std::iter::once(self.name).chain(self.aliases.iter().copied())
    }
}

/// The option with this name, in any case.
pub fn find(name: &[u8]) -> Option<&'static OptionSpec> {
    OPTIONS.iter().find(|o| o.names().any(|n| n.as_bytes().eq_ignore_ascii_case(name)))
}

/// All settings, and what else a configuration file may hold.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// The options.
    pub options: Options,
    /// The `rename-command OLD NEW` lines, in order. An empty new name disables the command.
    pub renamed: Vec<(String, String)>,
    /// Whether this process is a sentinel, which reads the `sentinel` lines and serves no data.
    pub sentinel: bool,
    /// The group that this process serves as `rekindle proxy`. Such a process has no data, and is no member.
    proxied: Option<group::Group>,
    /// The `sentinel` lines of included files, the command line and the standard input, in their order.
    pub sentinel_lines: Vec<SentinelLine>,
    /// The last `dir`, if it is relative and follows another one. The option holds the folder that both lead to.
    pub relative_dir: Option<RelativeDir>,
    /// Options that included files set, with the value that they gave.
    included: BTreeMap<&'static str, String>,
    /// Options that `group` has set, with the value that it gave.
    implied: BTreeMap<&'static str, String>,
    /// Whether `repl-backlog-size` follows `maxmemory`, because `group` is given and that option is not.
    is_backlog_implied: bool,
    /// The adaptive options that have been set since the start.
    chosen: std::collections::BTreeSet<&'static str>,
    /// The file the settings came from, as an absolute path.
    pub file: Option<String>,
    /// Options that a file or the command line has set, by name, with the last line that did.
    pub given: BTreeMap<&'static str, Place>,
    /// The source of the lines that are loaded next.
    pub source: Source,
    /// Lines `user NAME RULE…` by name. They are shared, because `CONFIG SET` copies the settings.
    user_lines: Arc<IndexMap<Vec<u8>, access::UserLine>>,
    /// Unsupported settings that the server started without.
    pub ignored: Vec<missing::Ask>,
    /// Lines, other than options, that ask for an unsupported feature.
    asks: Vec<missing::Ask>,
    /// Whether a `save` line has replaced the defaults. Those on the command line then add to the file's.
    saves_given: bool,
}

impl std::ops::Deref for Config {
    type Target = Options;
    #[inline]
    fn deref(&self) -> &Options {
        &self.options
    }
}

impl std::ops::DerefMut for Config {
    #[inline]
    fn deref_mut(&mut self) -> &mut Options {
        &mut self.options
    }
}

impl Config {
    /// The settings that a sentinel starts with.
    pub fn of_sentinel() -> Self {
        let mut config = Self { sentinel: true, ..Self::default() };
        config.options.port.0 = 26379;
        config.options.protected_mode = false;
        config
    }

    /// A port for clients, preferably the plain one, or 0 if there is none.
    pub fn any_port(&self) -> u16 {
        (if self.port.get() > 0 { self.port.get() } else { self.tls_port.get() }) as u16
    }

    /// The port by which other servers reach this one.
    pub fn servers_port(&self) -> u16 {
        let is_secure = self.tls_replication && self.tls_port.get() > 0;
        (if is_secure { self.tls_port.get() } else { self.port.get() }) as u16
    }

    /// Why `CONFIG SET` must refuse the value that this option has here, if it must.
    pub fn objection_to(&self, option: &OptionSpec) -> Option<String> {
        if let Some(missing) = self.lacking(option.name) {
            return Some(format!("{}. {}.", missing.reason(), missing.advice()));
        }
        if let Some(why) = self.maxmemory.objection().filter(|_| option.name == "maxmemory") {
            return Some(why.into());
        }
        if let Some(conflict) = self.cluster_conflicts().find(|conflict| conflict.option == option.name) {
            return Some(conflict.to_string());
        }
        if let Some((_, why)) = self.primary_port_conflict().filter(|(other, _)| *other == option.name) {
            return Some(why);
        }
        if let Some((_, why)) = self.password_conflicts().into_iter().find(|(names, _)| names.contains(&option.name)) {
            return Some(why);
        }
        self.quorum_conflict_of(option.name).map(|conflict| conflict.to_string())
    }

    /// Copies an option's value, and the state that belongs to it, from `from`.
    pub fn take(&mut self, option: &'static OptionSpec, from: &Self) {
        option.copy(from, self);
        self.is_backlog_implied &= option.name != backlog::OPTION;
        if option.is_adaptive() {
            self.chosen.insert(option.name);
        }
        // The new value supersedes the unsupported one in the file.
        self.ignored.retain(|ask| ask.option != Some(option.name));
    }
}

/// Valid and invalid option values, and lines that are not options.
#[cfg(any(test, feature = "fuzz"))]
const FUZZ_VALUES: &[&str] = &[
    "0",
    "1",
    "-1",
    "5",
    "100",
    "65536",
    "99999999999999999999",
    "yes",
    "no",
    "no-one",
    "10mb",
    "1gb",
    "50%",
    "\"\"",
    "\"a \\x00 b\"",
    "'a",
    "x",
    "127.0.0.1",
    "-::1",
    "*",
    "6379",
    "900",
    "300",
    "normal",
    "replica",
    "pubsub",
    "KEA",
    "allkeys-lfu",
    "everysec",
    "always",
    "debug",
    "nosave",
    "force",
    "failover",
    "on-empty-db",
    "TLSv1.3",
    "include",
    "rename-command",
    "GET",
    "loadmodule",
    "user",
    "default",
    "on",
    "off",
    "nopass",
    ">p",
    "~k*",
    "%R~a",
    "&c*",
    "+@all",
    "-get",
    "(",
    ")",
    "(~a +get)",
    "resetkeys",
    "sentinel",
    "db1:7000",
    "[::1]:7000",
    "no one",
    "# it's a comment",
    "#x",
    "\r",
    "\u{feff}",
    "'\"\"'",
    "-@array",
    "\n",
];

/// The entry of the fuzz target `config`: any bytes as a configuration file, or words for one (`base::fuzz::spelled`). Whatever loads must
/// survive a rewrite and a second load.
#[cfg(any(test, feature = "fuzz"))]
pub fn fuzz_config(data: &[u8]) {
    let words: Vec<&str> = OPTIONS.iter().map(|option| option.name).chain(FUZZ_VALUES.iter().copied()).collect();
    let data = base::fuzz::spelled(data, &words);
    let mut config = Config::default();
    if config.load(&data, &mut |_| Err("no files here".into())).is_ok()
        && let Ok(users) = config.users()
    {
        let written = String::from_utf8(rewrite(b"", &config, &users, false)).expect("all values are UTF-8");
        let mut again = Config::default();
        let read = again.load(written.as_bytes(), &mut |_| Err("no files here".into()));
        assert!(read.is_ok(), "what was written must be readable: {read:?}\n{written}");
        for option in OPTIONS {
            assert_eq!(option.as_set(&again), option.as_set(&config), "{}\n{written}", option.name);
        }
        let again = again.users().expect("what was written must be readable");
        assert!(again.iter().eq(users.iter()), "{again:?}\n{written}");
        let in_place = rewrite(&data, &config, &users, false);
        let (mut again, shown) = (Config::default(), in_place.escape_ascii());
        again.load(&in_place, &mut |_| Err("no files here".into())).unwrap_or_else(|error| panic!("{error}\n{shown}"));
        for option in OPTIONS {
            assert_eq!(option.as_set(&again), option.as_set(&config), "{}\n{shown}", option.name);
        }
        assert!(again.users().is_ok_and(|again| again.iter().eq(users.iter())), "{shown}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_corpus_runs() {
        for seed in [
            &b"port 7000\nsave 1 2\nsave\nbind 127.0.0.1 -::1\n"[..],
            b"requirepass \"a \\x00 b\"\nlogfile ''\n",
            b"client-output-buffer-limit replica 1mb 2 3\nmaxmemory 10gb\n",
            b"include x\n",
            b"rename-command a \"\"\nnotify-keyspace-events KEA\n",
            b"replicaof no one\nmaxmemory-clients 5%\n",
            b"bind 127.0.0.1 \"-a'b\"\nreplicaof \"a'b\" 1\n",
            b"user default on >a ~* &* +@all\nuser x (~a +get) (%W~b )\nrequirepass \"\\xff\"\n",
            b"\"unbalanced\nport\n",
        ] {
            fuzz_config(seed);
        }
        // The corpus has options with their defaults, so that a fuzzer need not find their names.
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/config");
        let files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
        let mut seen = Vec::new();
        for file in files {
            let seed = std::fs::read(file).unwrap();
            fuzz_config(&seed);
            seen.extend(seed.split(|byte| *byte == b'\n').filter_map(|line| find(line.split(|b| *b == b' ').next()?)));
        }
        assert!(seen.len() > OPTIONS.len() / 2, "the corpus names {} of {} options", seen.len(), OPTIONS.len());
    }

    proptest! {
        #[test]
        fn lines_of_options_and_chance_are_read_as_they_are_written(option in 0..OPTIONS.len(), value in "[ -~]{0,20}") {
            fuzz_config(format!("{} {value}\n", OPTIONS[option].name).as_bytes());
        }

        #[test]
        fn any_text_is_read_as_it_is_written(option in 0..OPTIONS.len(), words in prop::collection::vec("\\PC{1,6}", 1..4)) {
            let words: Vec<String> = words.iter().map(|word| base::text::quoted(word.as_bytes())).collect();
            fuzz_config(format!("{} {}\n", OPTIONS[option].name, words.join(" ")).as_bytes());
        }
    }
}
