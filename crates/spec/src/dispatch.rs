//! The facts by which the server tells commands apart, beyond those that Redis publishes.
//!
//! A command declares them in the object `dispatch` of its line in `commands.jsonl`. Code asks for one of these facts and never
//! compares a command's name, so a new command needs no edits elsewhere. `COMMAND INFO` shows none of them.

use crate::exec_conditions::ConditionKind;
use crate::{Flags, Spec};
use resp::Args;

/// Dispatch flags. They continue the bits of Redis's flags.
impl Flags {
    /// The command runs at once inside MULTI, where others are queued.
    pub const IN_MULTI: Self = Self(1 << 25);
    /// A RESP2 client may send the command while it has subscriptions.
    pub const SUBSCRIBED: Self = Self(1 << 26);
    /// A replication stream may hold the command; any other command means that the stream is broken. Besides commands on data, a
    /// stream has heartbeats, SELECT, transactions and, from primaries before Redis 7, `SCRIPT LOAD` and `SCRIPT FLUSH`.
    pub const STREAMED: Self = Self(1 << 27);
    /// The command runs while a full sync is received, so an operator or a sentinel can always name another primary.
    /// `redis-cli --cluster del-node` also sends `CLUSTER FORGET` to a replica that it has just given another primary.
    pub const WHILE_RECEIVING: Self = Self(1 << 28);
    /// The command is a health check. A server that cannot save answers with an error, so that sentinels consider it down.
    pub const HEALTH: Self = Self(1 << 29);
    /// The command runs the queued commands, and is admitted by their flags.
    pub const RUNS_QUEUED: Self = Self(1 << 30);
    /// The reply is the replication stream.
    pub const BEGINS_STREAM: Self = Self(1 << 31);
    /// The reply or the effect depends on keys or functions.
    pub const USES_DATA: Self = Self(1 << 32);
    /// The command writes, but its effect is always propagated as another command.
    pub const NEVER_STREAMED: Self = Self(1 << 33);
    /// Primaries before Redis 7 propagate the script itself, even if it failed, so its error on a replica is no divergence.
    pub const STREAMED_VERBATIM: Self = Self(1 << 34);
    /// The command only keeps up the replication link, so its error on a replica is no divergence.
    pub const HEARTBEAT: Self = Self(1 << 35);
    /// The command runs on a cluster node that has not founded its commit quorum yet.
    pub const BEFORE_QUORUM: Self = Self(1 << 36);
    /// The command starts a transaction or a watch.
    pub const OPENS_TRANSACTION: Self = Self(1 << 37);
    /// The command ends subscriptions, with one reply for each channel.
    pub const UNSUBSCRIBES: Self = Self(1 << 38);
    /// The command does not use up a preceding `CLIENT CACHING`.
    pub const KEEPS_CACHING: Self = Self(1 << 39);
    /// The first argument becomes the client's database.
    pub const SELECTS_DB: Self = Self(1 << 40);
    /// The command sends keys to another server.
    pub const MIGRATES_KEYS: Self = Self(1 << 41);
    /// The command takes a `DUMP` payload. In cluster mode a thread decodes a big one.
    pub const TAKES_PAYLOAD: Self = Self(1 << 42);
    /// The command deletes keys that it does not name, in any slot.
    pub const CLEARS_SLOTS: Self = Self(1 << 43);
    /// The stream of a slot import may hold the command, although it writes no key.
    pub const IN_IMPORT: Self = Self(1 << 44);
    /// The command is a control message of a slot import, and is not propagated as imported data.
    pub const CONTROLS_IMPORT: Self = Self(1 << 45);
    /// `rekindle proxy` sends the command right behind its login, so a refusal shows that a proxy is locked out.
    pub const OF_PROXY: Self = Self(1 << 46);
    /// The command counts as a change even if it leaves the data as it was, as in Redis.
    pub const ALWAYS_DIRTY: Self = Self(1 << 47);
    /// The command starts at the back of a list or sorted set. Only prefetching uses this, so a mistake costs only time.
    pub const AT_THE_BACK: Self = Self(1 << 48);
    /// Servers send the command to each other. `COMMAND DOCS` shows it as `syscmd`.
    pub const SYSTEM: Self = Self(1 << 49);
    /// The arguments after the subcommand are names of options, or pairs of a name and a value.
    pub const NAMES_OPTIONS: Self = Self(1 << 50);
    /// The arguments `$` and `+` mean the present end of a stream, so a later run would skip entries.
    pub const NAMES_STREAM_END: Self = Self(1 << 51);
    /// The command caches a script without running it.
    pub const LOADS_SCRIPT: Self = Self(1 << 52);
    /// The command empties the script cache.
    pub const FLUSHES_SCRIPTS: Self = Self(1 << 53);
    /// The reply shows the script cache, which belongs to the group in a commit quorum.
    pub const SHOWS_SCRIPTS: Self = Self(1 << 54);
    /// The command changes the server. Under `replicate-acl` only local users may run it while data loads.
    pub const CHANGES_SERVER: Self = Self(1 << 56);
    /// The same, but any user may run it during a full sync, because a failover or a repair needs it.
    pub const STEERS_SERVER: Self = Self(1 << 57);
    /// The reply shows users, so it waits for their uncommitted changes.
    pub const SHOWS_USERS: Self = Self(1 << 58);
    /// The command runs on a worker if it would visit many elements. Its reply follows from the values of the keys that it names, or
    /// from its database if it names none.
    pub const BIG_READ: Self = Self(1 << 59);
    /// Cluster clients learn from the reply which nodes serve the slots.
    pub const SHOWS_CLUSTER: Self = Self(1 << 60);
    /// The command only reads, and its reply is strings in no particular order. `HKEYS` and `HVALS` lack this flag, since
    /// clients pair their replies.
    pub const LISTS_MEMBERS: Self = Self(1 << 62);
    /// The same for fields with their values.
    pub const LISTS_FIELDS: Self = Self(1 << 63);

    /// These flags with `others` cleared.
    #[inline]
    pub fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }
}

const _: () = assert!(1 << Flags::NAMES.len() == Flags::IN_MULTI.0, "dispatch flags must follow Redis's flags");

impl Spec {
    /// Whether the command publishes a message.
    #[inline]
    pub fn publishes(&self) -> bool {
        self.unanswered == Some(Unanswered::Publishes)
    }

    /// The declared flags and the dispatch flags that they imply.
    pub fn dispatch_flags(&self) -> Flags {
        let mut flags = self.flags;
        // A read in a stream is harmless, so it is accepted too.
        if flags.any(Flags::WRITE | Flags::READONLY | Flags::MAY_REPLICATE) && !flags.has(Flags::NEVER_STREAMED) {
            flags = flags | Flags::STREAMED;
        }
        if flags.any(Flags::WRITE | Flags::READONLY) || self.program.is_some() {
            flags = flags | Flags::USES_DATA;
        }
        if flags.has(Flags::LOADING) {
            flags = flags | Flags::WHILE_RECEIVING;
        }
        flags
    }
}

/// The words that a command accepts beyond the arity that Redis declares.
///
/// `COMMAND INFO` keeps Redis's arity, and any other further word gets Redis's error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BeyondArity {
    /// Rekindle's `FORCE` of `REPLICAOF`, with its mode.
    Force,
    /// Valkey's `REPLACE` of `MOVE`.
    Replace,
    /// Valkey's `XX` of `SISMEMBER`.
    Xx,
    /// Valkey's conditions of `EXEC`.
    Conditions,
}

impl BeyondArity {
    pub(crate) fn are_in(self, args: &Args) -> bool {
        let is = |at: usize, word: &str| args.get(at).is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
        match self {
            Self::Force => {
                let is_mode = ["preview", "anyway", "alone"].iter().any(|mode| is(4, mode));
                let has_mode = args.len() == 5 && is(1, "no") && is(2, "one") && is_mode;
                is(3, "force") && (args.len() == 4 || has_mode)
            }
            Self::Replace => args.len() == 4 && is(3, "replace"),
            Self::Xx => args.len() == 4 && is(3, "xx"),
            Self::Conditions => args.get(1).and_then(ConditionKind::of_word).is_some(),
        }
    }
}

/// How the first argument names the script or function that a command runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NamedBy {
    /// By the text of the script.
    Text,
    /// By the SHA-1 of that text.
    Sha,
    /// By the function's name.
    Name,
}

/// What a relay does with a request that has no reply when its primary is lost. Each command declares this, unless it
/// reads or writes data, runs a program, or blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unanswered {
    /// The request runs again. It changes nothing, or only the session's transaction.
    Repeats,
    /// The request changes only state that moves with its session. It runs again unless a write follows it.
    /// For a container, this is also about the subcommands that no server knows.
    SetsUp,
    /// The relay asks the next primary first, as for a write.
    Asks,
    /// The request publishes a message. The relay asks if the primary has committed messages, and else closes the session.
    Publishes,
    /// The session is closed, since the request may have changed something that no receipt shows.
    Closes,
}

/// Which arguments the slow log and MONITOR must redact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Secrets {
    /// Every argument.
    All,
    /// Every argument after the subcommand.
    AfterSubcommand,
    /// The user and password after `AUTH`, which `SETNAME` may precede.
    HelloLogin,
    /// The password after `AUTH`, or the user and password after `AUTH2`.
    MigrateLogin,
    /// The arguments of a relay's introduction that have a session's password, or the tag of its link.
    SessionState,
    /// The values of secret options, among pairs of name and value.
    OptionValues,
    /// A record of shared users, which has the hashes of their passwords.
    SharedRecord,
}

/// What a command changes that a group may share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shares {
    /// The user after the subcommand.
    FirstUser,
    /// All users after the subcommand.
    Users,
    /// Any user.
    AllUsers,
    /// The options among pairs of name and value.
    Options,
    /// Entries of the table itself.
    Entries,
}

impl Shares {
    /// Whether the command changes users, and nothing else.
    pub fn is_about_users(self) -> bool {
        matches!(self, Self::FirstUser | Self::Users | Self::AllUsers)
    }
}

/// Which arguments are channels that need a permission. Unsubscribing needs none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChannelArgs {
    /// The first argument is a channel.
    First,
    /// Every argument is a channel.
    All,
    /// Every argument is a pattern of channels.
    Patterns,
}

/// Which databases a command uses besides the selected one, or instead of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NamedDbs {
    /// Only the one in its argument.
    FirstArgument,
    /// Only those in its two arguments.
    BothArguments,
    /// It also writes to the one after the key.
    SecondArgument,
    /// It also writes to the one after the last `DB` option.
    DbOption,
    /// All of them.
    All,
}

/// How a command chooses the keys whose names are its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListsKeys {
    /// By the pattern in its argument.
    ByFirstArgument,
    /// By the pattern after the last `MATCH` option, if there is one.
    ByMatchOption,
    /// By no pattern.
    Unfiltered,
}

impl ListsKeys {
    /// The pattern that all keys in the reply to this request match.
    pub fn pattern<'a>(self, args: &'a Args<'a>) -> &'a [u8] {
        let at = match self {
            Self::ByFirstArgument => Some(1),
            // The cursor comes first, and each option has one value.
            Self::ByMatchOption => (3..args.len()).step_by(2).rfind(|at| args[at - 1].eq_ignore_ascii_case(b"match")),
            Self::Unfiltered => None,
        };
        at.and_then(|at| args.get(at)).unwrap_or(b"*")
    }
}

impl Spec {
    /// The positions of the arguments that name a database.
    pub fn database_arguments(&self, args: &Args) -> impl Iterator<Item = usize> {
        let positions = match self.named_dbs {
            Some(NamedDbs::FirstArgument) => 1..2,
            Some(NamedDbs::BothArguments) => 1..3,
            Some(NamedDbs::SecondArgument) => 2..3,
            Some(NamedDbs::DbOption) => 4..args.len(),
            Some(NamedDbs::All) | None => 0..0,
        };
        let needs_option = self.named_dbs == Some(NamedDbs::DbOption);
        positions.filter(move |at| *at < args.len() && (!needs_option || args[at - 1].eq_ignore_ascii_case(b"db")))
    }

    /// The argument that names the database to which the request takes its key, if it has one.
    pub fn target_database<'a>(&self, args: &'a Args<'a>) -> Option<&'a [u8]> {
        let takes_key = matches!(self.named_dbs, Some(NamedDbs::SecondArgument | NamedDbs::DbOption));
        if takes_key { args.get(self.database_arguments(args).last()?) } else { None }
    }
}

/// Where a blocking command has its timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeoutArg {
    /// The first argument, in seconds.
    FirstSeconds,
    /// The fourth argument, in seconds.
    FourthSeconds,
    /// The fifth argument, in seconds.
    FifthSeconds,
    /// The last argument, in seconds.
    LastSeconds,
    /// The last argument, in milliseconds.
    LastMilliseconds,
    /// After the last `BLOCK` option, in milliseconds.
    BlockOption,
}

/// The parser for a command whose options decide which keys it uses, or how it uses them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyParser {
    /// The syntax of `BITFIELD`.
    Bitfield,
    /// The syntax of `DELEX`.
    Delex,
    /// The conditions of `EXEC`.
    Exec,
    /// The syntax of `GEORADIUS`.
    Georadius,
    /// The syntax of `GEORADIUSBYMEMBER`.
    GeoradiusByMember,
    /// The syntax of `MIGRATE`.
    Migrate,
    /// The syntax of `SET`.
    Set,
    /// The syntax of `SORT`.
    Sort,
    /// The syntax of `SORT_RO`.
    SortRo,
    /// The syntax of `XREADGROUP`.
    Xreadgroup,
}
