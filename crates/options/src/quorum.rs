//! The values of the commit quorum's options, and the settings that a member of a group cannot have.

use super::Config;
use super::facts::Form;
use super::values::{Int, OptionValue, PropagationError, Text};
use std::fmt;

/// `quorum-voters`: 0, 3 or 5.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voters(pub i64);

impl Voters {
    /// The number.
    #[inline]
    pub const fn get(self) -> i64 {
        self.0
    }
}

impl OptionValue for Voters {
    const FORM: Form = Form::Choice;

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let mut number = Int::<{ i64::MIN }, { i64::MAX }>(0);
        number.parse(words)?;
        if ![0, 3, 5].contains(&number.get()) {
            return Err("argument must be 0, 3 or 5: an even number of voters survives no more failures".into());
        }
        self.0 = number.get();
        Ok(())
    }

    fn show(&self) -> String {
        self.0.to_string()
    }

    fn choices() -> Vec<&'static str> {
        vec!["0", "3", "5"]
    }
}

/// `quorum-group`: the name of a group, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumGroup(pub Option<u64>);

impl fmt::Display for QuorumGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.map_or(Ok(()), |name| write!(f, "{name:016x}"))
    }
}

impl OptionValue for QuorumGroup {
    const FORM: Form = Form::Other("sixteen hexadecimal digits, or `\"\"`");

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let mut text = Text::default();
        text.parse(words)?;
        let is_hex = text.get().len() == 16 && text.get().bytes().all(|byte| byte.is_ascii_hexdigit());
        if !is_hex && !text.get().is_empty() {
            return Err("argument must be sixteen hexadecimal digits, as quorum_group in INFO replication".into());
        }
        self.0 = u64::from_str_radix(text.get(), 16).ok();
        Ok(())
    }

    fn show(&self) -> String {
        self.to_string()
    }
}

/// `quorum-failover-after`, milliseconds: 0, or at least 500.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailoverAfter(pub i64);

impl FailoverAfter {
    /// The number.
    #[inline]
    pub const fn get(self) -> i64 {
        self.0
    }
}

impl OptionValue for FailoverAfter {
    const FORM: Form = Form::Other("0, or 500 milliseconds or more");

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let mut number = Int::<0, { i32::MAX as i64 }>(0);
        number.parse(words)?;
        if (1..500).contains(&number.get()) {
            return Err("argument must be 0 or at least 500: a primary's lease lasts 500 milliseconds".into());
        }
        self.0 = number.get();
        Ok(())
    }

    fn show(&self) -> String {
        self.0.to_string()
    }
}

/// A setting that rules out `quorum-voters` above 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumConflict {
    /// `replica-ignore-maxmemory no`.
    ReplicaEvicts,
    /// `replica-read-only no`.
    ReplicaTakesWrites,
    /// `propagation-error-behavior ignore`.
    ReplicaSkipsWrites,
    /// `port` and `tls-port` are both 0.
    NoPort,
    /// The process is a sentinel.
    Sentinel,
}

impl QuorumConflict {
    /// The option that conflicts with `quorum-voters`, or else `quorum-voters` itself.
    pub fn option(self) -> &'static str {
        match self {
            Self::ReplicaEvicts => "replica-ignore-maxmemory",
            Self::ReplicaTakesWrites => "replica-read-only",
            Self::ReplicaSkipsWrites => "propagation-error-behavior",
            Self::NoPort => "port",
            Self::Sentinel => "quorum-voters",
        }
    }
}

impl fmt::Display for QuorumConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (value, harm) = match self {
            Self::ReplicaEvicts => ("no", "evict keys that its primary keeps"),
            Self::ReplicaTakesWrites => ("no", "take writes that its primary lacks"),
            Self::ReplicaSkipsWrites => ("ignore", "skip writes that it has acknowledged"),
            Self::NoPort => ("0", "not be reached by the others"),
            Self::Sentinel => {
                return f.write_str("quorum-voters is for data servers: a sentinel has no data to commit");
            }
        };
        write!(f, "quorum-voters cannot be combined with '{} {value}': a voter could {harm}", self.option())
    }
}

impl Config {
    /// The settings under which a replica's data can differ from its primary's.
    fn inexact_settings(&self) -> impl Iterator<Item = QuorumConflict> + use<> {
        [
            (!self.replica_ignore_maxmemory).then_some(QuorumConflict::ReplicaEvicts),
            (!self.replica_read_only).then_some(QuorumConflict::ReplicaTakesWrites),
            (self.propagation_error_behavior == PropagationError::Ignore).then_some(QuorumConflict::ReplicaSkipsWrites),
        ]
        .into_iter()
        .flatten()
    }

    /// Whether this server's data, as a replica, is exactly what its primary's stream says. A voter's must be.
    #[inline]
    pub fn applies_stream_exactly(&self) -> bool {
        self.inexact_settings().next().is_none()
    }

    /// All settings that conflict with the present `quorum-voters`.
    pub fn quorum_conflicts(&self) -> impl Iterator<Item = QuorumConflict> + use<> {
        let is_member = self.quorum_voters.get() > 0;
        let sentinel = self.sentinel.then_some(QuorumConflict::Sentinel);
        let no_port = (self.port.get() == 0 && self.tls_port.get() == 0).then_some(QuorumConflict::NoPort);
        sentinel.into_iter().chain(self.inexact_settings()).chain(no_port).filter(move |_| is_member)
    }

    /// The conflict that this option takes part in. A group's record can raise `quorum-voters` beside conflicting settings, and
    /// `CONFIG SET` must then still change other options, and repair those settings one by one.
    pub fn quorum_conflict_of(&self, option: &str) -> Option<QuorumConflict> {
        self.quorum_conflicts().find(|conflict| option == "quorum-voters" || option == conflict.option())
    }
}
