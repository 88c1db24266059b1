//! The facts of all commands: arity, flags, ACL categories, key positions and arguments.
//!
//! The facts are data (`commands.jsonl`); the build script turns them into [`SPECS`].
//! `COMMAND` and its subcommands, admission, key extraction, the ACL, cluster
//! routing, and the table in `COMPAT.md` all read this one table.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

mod dispatch;
pub mod docs;
pub mod error;
pub mod exec_conditions;
pub mod request_keys;
pub mod sort_options;

pub use dispatch::{
    BeyondArity, ChannelArgs, KeyParser, ListsKeys, NamedBy, NamedDbs, Secrets, Shares, TimeoutArg, Unanswered,
};

use resp::Args;
use std::iter::StepBy;
use std::ops::Range;

/// The client name with which `rekindle migrate` may write while the option `migration-lock` is set.
pub const MIGRATE_CLIENT: &str = "rekindle-migrate";

/// What a command may do and when it may run; names as in Redis's command JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flags(pub u64);

macro_rules! bits {
    ($type:ident { $($name:ident = $wire:literal),* $(,)? }) => {
        #[allow(missing_docs)]
        impl $type {
            bits!(@consts 0u32; $($name)*);
            /// Each bit with the name that clients see.
            pub const NAMES: &'static [($type, &'static str)] = &[$(($type::$name, $wire)),*];
            /// Whether all bits of `other` are set.
            #[inline]
            pub const fn has(self, other: Self) -> bool {
                self.0 & other.0 == other.0
            }
            /// Whether any bit of `other` is set.
            #[inline]
            pub const fn any(self, other: Self) -> bool {
                self.0 & other.0 != 0
            }
            /// The names of the bits that are set.
            pub fn names(self) -> impl Iterator<Item = &'static str> {
                Self::NAMES.iter().filter(move |(bit, _)| self.has(*bit)).map(|(_, name)| *name)
            }
        }
        impl core::ops::BitOr for $type {
            type Output = Self;
            #[inline]
            fn bitor(self, other: Self) -> Self {
                Self(self.0 | other.0)
            }
        }
    };
    (@consts $n:expr; $name:ident $($rest:ident)*) => {
        pub const $name: Self = Self(1 << ($n));
        bits!(@consts $n + 1; $($rest)*);
    };
    (@consts $n:expr;) => {};
}

bits!(Flags {
    WRITE = "write",
    READONLY = "readonly",
    DENYOOM = "denyoom",
    MODULE = "module",
    ADMIN = "admin",
    PUBSUB = "pubsub",
    NOSCRIPT = "noscript",
    BLOCKING = "blocking",
    LOADING = "loading",
    STALE = "stale",
    SKIP_MONITOR = "skip_monitor",
    SKIP_SLOWLOG = "skip_slowlog",
    ASKING = "asking",
    FAST = "fast",
    NO_AUTH = "no_auth",
    MAY_REPLICATE = "may_replicate",
    NO_MANDATORY_KEYS = "no_mandatory_keys",
    PROTECTED = "protected",
    NO_ASYNC_LOADING = "no_async_loading",
    NO_MULTI = "no_multi",
    ALLOW_BUSY = "allow_busy",
    TOUCHES_ARBITRARY_KEYS = "touches_arbitrary_keys",
    SENTINEL = "sentinel",
    ONLY_SENTINEL = "only_sentinel",
    EXPERIMENTAL = "experimental",
});

/// ACL categories that a command is declared in; the ones that follow from its flags are
/// added by [`Spec::acl_categories`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Categories(pub u32);

bits!(Categories {
    KEYSPACE = "keyspace",
    READ = "read",
    WRITE = "write",
    SET = "set",
    SORTEDSET = "sortedset",
    LIST = "list",
    HASH = "hash",
    STRING = "string",
    BITMAP = "bitmap",
    HYPERLOGLOG = "hyperloglog",
    GEO = "geo",
    STREAM = "stream",
    PUBSUB = "pubsub",
    ADMIN = "admin",
    FAST = "fast",
    SLOW = "slow",
    BLOCKING = "blocking",
    DANGEROUS = "dangerous",
    CONNECTION = "connection",
    TRANSACTION = "transaction",
    SCRIPTING = "scripting",
});

/// The facts of one command or subcommand (`client|list`).
#[derive(Debug)]
pub struct Spec {
    /// The index in [`SPECS`].
    pub index: u16,
    /// For a subcommand, the index of its container.
    pub container: Option<u16>,
    /// Lower case, with `container|` before a subcommand's own name.
    pub name: &'static str,
    /// The command's group in Redis's documentation.
    pub group: &'static str,
    /// The Redis version that introduced the command.
    pub since: &'static str,
    /// The number of arguments, including the name. A negative number is a minimum.
    pub arity: i32,
    /// Redis's flags and the declared dispatch flags.
    pub flags: Flags,
    /// Declared ACL categories.
    pub categories: Categories,
    /// Hints for proxies and cluster clients.
    pub tips: &'static [&'static str],
    /// Versions that changed its arguments or behaviour.
    pub changed_in: &'static [&'static str],
    /// The version that deprecated the command, or empty.
    pub deprecated_since: &'static str,
    /// The replacement for a deprecated command.
    pub replaced_by: &'static str,
    /// Where its keys are.
    pub keys: &'static [KeySpec],
    /// Its arguments.
    pub args: &'static [Arg],
    /// How it names the script or function that it runs, if it runs one.
    pub program: Option<NamedBy>,
    /// What a relay does if the command's primary is lost before the reply. `None` if that follows from the other facts.
    pub unanswered: Option<Unanswered>,
    /// Which of its arguments are secret.
    pub secrets: Option<Secrets>,
    /// Which of the users and options that a group shares it changes.
    pub shares: Option<Shares>,
    /// Which of its arguments are channels.
    pub channels: Option<ChannelArgs>,
    /// Which databases it uses besides the selected one, or instead of it.
    pub named_dbs: Option<NamedDbs>,
    /// How it chooses the keys whose names are its reply.
    pub lists_keys: Option<ListsKeys>,
    /// Where it has its timeout, if it can block.
    pub timeout: Option<TimeoutArg>,
    /// The parser that finds its keys, if `keys` is not enough.
    pub key_parser: Option<KeyParser>,
    /// The words that it accepts although its arity has no room for them.
    pub beyond_arity: Option<BeyondArity>,
    /// The index of the argument that its handler can take as a long value, received apart from the request.
    pub long_value_at: Option<usize>,
}

/// Where some of a command's keys are.
#[derive(Debug)]
pub struct KeySpec {
    /// How the command uses these keys (`RO`, `RW`, `ACCESS`, …).
    pub flags: &'static [&'static str],
    /// Where the search for keys begins.
    pub begin: Begin,
    /// How the keys are found from there.
    pub find: Find,
}

/// Where a key specification begins.
#[derive(Debug, PartialEq, Eq)]
pub enum Begin {
    /// At this argument.
    Index(usize),
    /// After this word, searched from this argument on (from the end if negative).
    Keyword(&'static str, i32),
    /// The start cannot be derived from the arguments.
    Unknown,
}

/// How the keys follow from where a key specification begins.
#[derive(Debug, PartialEq, Eq)]
pub enum Find {
    /// Up to `last` (relative to the beginning; negative: from the end), every `step`th;
    /// with `limit` > 1 only that fraction of what is left.
    Range {
        /// The last key's position.
        last: i32,
        /// The distance from key to key.
        step: usize,
        /// What fraction of the remaining arguments are keys.
        limit: usize,
    },
    /// As many as the argument `at` says, from `first` on, every `step`th.
    Count {
        /// The position of the number of keys.
        at: usize,
        /// Where the first key is.
        first: usize,
        /// The distance from key to key.
        step: usize,
    },
    /// The keys cannot be derived from the arguments.
    Unknown,
}

/// One argument in a command's documentation; empty strings mean absent.
#[derive(Debug)]
#[allow(missing_docs)]
pub struct Arg {
    pub name: &'static str,
    pub display: &'static str,
    pub kind: &'static str,
    pub token: &'static str,
    pub since: &'static str,
    pub deprecated_since: &'static str,
    pub key_spec: Option<usize>,
    pub optional: bool,
    pub multiple: bool,
    pub multiple_token: bool,
    pub args: &'static [Arg],
}

include!(concat!(env!("OUT_DIR"), "/specs.rs"));

impl Spec {
    /// Whether every request of this command names exactly one key, in a fixed place. The cursor of `CLUSTERSCAN`
    /// is routed like a key, and is none.
    #[inline]
    pub fn has_single_key(&self) -> bool {
        matches!(self.keys, [KeySpec { begin: Begin::Index(_), find: Find::Range { last: 0, .. }, .. }])
            && !self.flags.has(Flags::TOUCHES_ARBITRARY_KEYS)
    }

    /// Whether the command takes keys. A shard channel or a cursor is declared as a key only for routing, and does not count.
    pub fn has_keys(&self) -> bool {
        self.keys.iter().any(|key| !key.flags.contains(&"NOT_KEY"))
    }

    /// Whether `n` arguments (name included) are as many as the command takes.
    #[inline]
    pub fn arity_fits(&self, n: usize) -> bool {
        if self.arity >= 0 { n == self.arity as usize } else { n >= (-self.arity) as usize }
    }

    /// Whether a request has as many arguments as the command takes, or else the words that it accepts beyond its arity.
    pub fn accepts_length_of(&self, args: &Args) -> bool {
        self.arity_fits(args.len()) || self.beyond_arity.is_some_and(|words| words.are_in(args))
    }

    /// Whether the command exists on a sentinel, if `sentinel` is true, or else on a server.
    pub fn belongs(&self, sentinel: bool) -> bool {
        if sentinel { self.flags.has(Flags::SENTINEL) } else { !self.flags.has(Flags::ONLY_SENTINEL) }
    }

    /// Declared categories and those that follow from the flags.
    pub fn acl_categories(&self) -> Categories {
        let mut all = self.categories;
        let mut add = |yes: bool, category| {
            if yes {
                all = all | category;
            }
        };
        add(self.flags.has(Flags::WRITE), Categories::WRITE);
        add(self.flags.has(Flags::READONLY) && self.group != "scripting", Categories::READ);
        add(self.flags.has(Flags::ADMIN), Categories::ADMIN | Categories::DANGEROUS);
        add(self.flags.has(Flags::PUBSUB), Categories::PUBSUB);
        add(self.flags.has(Flags::FAST), Categories::FAST);
        add(self.flags.has(Flags::BLOCKING), Categories::BLOCKING);
        add(!self.flags.has(Flags::FAST), Categories::SLOW);
        all
    }

    /// The positions of the keys among `args`, each with its specification.
    /// Fails if the arguments are malformed.
    pub fn key_positions(&'static self, args: &Args) -> Result<Vec<(usize, &'static KeySpec)>, NoKeys> {
        let mut found = Vec::new();
        for spec in self.keys {
            // A channel of sharded Pub/Sub is declared as a key for routing only.
            if spec.flags.contains(&"NOT_KEY") {
                continue;
            }
            found.extend(spec.positions(args)?.map(|at| (at, spec)));
        }
        Ok(found)
    }
}

/// The arguments are malformed, so the keys cannot be found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoKeys;

impl KeySpec {
    /// The position of the first key, if it is the same in every request.
    pub fn first_position(&self) -> Option<usize> {
        match (&self.begin, &self.find) {
            _ if self.flags.contains(&"NOT_KEY") => None,
            (Begin::Index(at), Find::Range { .. }) => Some(*at),
            (Begin::Index(at), Find::Count { first, .. }) => Some(at + first),
            (Begin::Index(_), Find::Unknown) | (Begin::Keyword(..) | Begin::Unknown, _) => None,
        }
    }

    /// The positions of this specification's keys in `args`.
    #[inline]
    pub fn positions(&self, args: &Args) -> Result<StepBy<Range<usize>>, NoKeys> {
        let none = || Ok((0..0).step_by(1));
        let n = args.len();
        let first = match self.begin {
            Begin::Index(i) => i,
            Begin::Keyword(word, from) => {
                let matches = |&i: &usize| args[i].eq_ignore_ascii_case(word.as_bytes());
                // A keyword in the last position is ignored, and a backward search stops before the first argument.
                let at = if from >= 0 {
                    (from as usize..n.saturating_sub(1)).find(matches)
                } else {
                    (2..=n.saturating_sub(from.unsigned_abs() as usize)).rev().find(matches)
                };
                match at {
                    Some(i) => i + 1,
                    None => return none(),
                }
            }
            Begin::Unknown => return none(),
        };
        let (first, last, step) = match self.find {
            // A list that runs to the end of the request may be empty, like the sources of `PFMERGE`.
            Find::Range { last: -1, .. } if first == n => return none(),
            Find::Range { last, step, limit } => {
                let last = match (last, limit) {
                    (last, _) if last >= 0 => first + last as usize,
                    (-1, limit) if limit > 1 => first + (n.saturating_sub(first)) / limit - 1,
                    (last, _) => n.checked_sub(last.unsigned_abs() as usize).ok_or(NoKeys)?,
                };
                (first, last, step)
            }
            Find::Count { at, first: offset, step } => {
                let count = args.get(first + at).and_then(base::num::parse_i64).ok_or(NoKeys)?;
                let count = usize::try_from(count).map_err(|_| NoKeys)?;
                let start = first + offset;
                if count == 0 || count > n {
                    return Err(NoKeys);
                }
                (start, start + (count - 1) * step, step)
            }
            Find::Unknown => return none(),
        };
        if last >= n || last < first {
            return Err(NoKeys);
        }
        Ok((first..last + 1).step_by(step))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_says_what_becomes_of_it_without_a_reply() {
        for spec in SPECS {
            let uses_data = spec.flags.any(Flags::WRITE | Flags::READONLY) || spec.program.is_some();
            let is_implied = uses_data || spec.timeout.is_some();
            assert!(spec.unanswered.is_some() != is_implied, "decide the dispatch fact `unanswered` of {}", spec.name);

            let has_effect = spec.flags.any(Flags::MAY_REPLICATE | Flags::CHANGES_SERVER | Flags::STEERS_SERVER);
            let runs_again = matches!(spec.unanswered, Some(Unanswered::Repeats | Unanswered::SetsUp));
            assert!(!(has_effect && runs_again), "{} could take effect twice", spec.name);
        }
    }

    fn check(words: &str, keys: &[&str]) {
        let words: Vec<&[u8]> = words.split(' ').map(str::as_bytes).collect();
        let mut bytes = Vec::new();
        resp::encode_command(&mut bytes, words.iter().copied());
        let mut spans = Vec::new();
        let limits = resp::Limits::NONE;
        resp::RequestParser::default().parse(&bytes, limits, &mut spans).unwrap();
        let args = Args::new(&bytes, &spans);
        let spec = SPECS.iter().find(|s| s.name.as_bytes() == words[0]).unwrap();
        let found = spec.key_positions(&args).unwrap();
        let found: Vec<&str> = found.iter().map(|(i, _)| std::str::from_utf8(&args[*i]).unwrap()).collect();
        assert_eq!(found, keys);
    }

    #[test]
    fn keys_are_found_where_the_specs_say() {
        check("get a", &["a"]);
        check("mset a 1 b 2", &["a", "b"]);
        check("del a b c", &["a", "b", "c"]);
        check("zunionstore d 2 a b weights 1 2", &["d", "a", "b"]);
        check("xread count 2 streams a b 0 0", &["a", "b"]);
        check("blpop a b 0", &["a", "b"]);
        check("sintercard 2 a b limit 1", &["a", "b"]);
        check("spublish ch m", &[]);
    }

    #[test]
    fn a_count_beyond_the_arguments_is_an_error() {
        let words: Vec<&[u8]> = vec![b"sintercard", b"9", b"a"];
        let mut bytes = Vec::new();
        resp::encode_command(&mut bytes, words.into_iter());
        let mut spans = Vec::new();
        let limits = resp::Limits::NONE;
        resp::RequestParser::default().parse(&bytes, limits, &mut spans).unwrap();
        let spec = SPECS.iter().find(|s| s.name == "sintercard").unwrap();
        assert!(spec.key_positions(&Args::new(&bytes, &spans)).is_err());
    }
}
