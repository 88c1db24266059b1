//! The errors of `rekindle up`, as the user reads them.

use std::fmt;
use std::io;
use std::path::PathBuf;

/// Why something failed. The first variants end the program. Errors of an [`Action`](super::state::Action) are shown on
/// the screen.
#[derive(Debug)]
pub enum Error {
    /// The ports do not fit below 65536.
    PortsTooHigh { option: &'static str },
    /// More replicas than there are ports.
    TooManyReplicas,
    /// The sentinels' ports, which follow from the primary's, do not fit below 65536.
    SentinelPortsTooHigh,
    /// The voters can't detect a failure that fast.
    DownAfterTooShort,
    /// The folder belongs to an earlier run that differed in this option.
    OtherMode { path: PathBuf, option: &'static str, had_it: bool },
    /// Listening on a port failed, for example because it is in use.
    Port { port: u16, option: &'static str, error: io::Error },
    /// The folder belongs to an earlier run that used other ports.
    OtherPorts { path: PathBuf, servers: Vec<u16>, sentinels: Vec<u16> },
    /// A folder or a file in it can't be written.
    Folder { path: PathBuf, error: io::Error },
    /// Certificates can't be created, with OpenSSL's message.
    Certificates(String),
    /// Signal handlers can't be installed.
    Signals(io::Error),
    /// A thread can't be started; `what` says what it does.
    Thread { what: String, error: io::Error },
    /// The terminal is unusable or gone.
    Terminal(io::Error),
    /// Plain lines can't be written, for example because their reader is gone.
    Output(io::Error),
    /// A process exited, or did not answer, during startup. `log` is the end of its log.
    NotStarted { port: u16, log: String },
    /// A process can't be started.
    Spawn(io::Error),
    /// A process can't be reached.
    Unreachable(io::Error),
    /// A process answers with an error.
    Refused(String),
    /// A signal can't be sent.
    Signal(io::Error),
    /// The process has ended.
    HasEnded,
    /// No sentinel is running.
    NoSentinel,
    /// There is no primary.
    NoPrimary,
    /// A step of `--sites` has failed, in this way.
    Step(String),
    /// The archive does not catch up.
    ArchiveStalls,
    /// The archive has no `FLUSHALL`.
    NothingToUndo,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PortsTooHigh { option } => write!(f, "the ports would go beyond 65535: choose a lower {option}"),
            Self::TooManyReplicas => write!(f, "that many replicas have no ports: choose fewer with --replicas"),
            Self::SentinelPortsTooHigh => {
                let first = super::SENTINEL_PORTS;
                write!(
                    f,
                    "the sentinels' ports, which are {first} higher than the primary's, would go beyond 65535: "
                )?;
                write!(f, "choose a lower --port, or give the first one with --sentinel-port")
            }
            Self::DownAfterTooShort => {
                write!(f, "with --quorum, --down-after must be at least {}", super::FAILOVER_AFTER_MIN)
            }
            Self::OtherMode { path, option, had_it } => {
                let with = if *had_it { "with" } else { "without" };
                write!(
                    f,
                    "the directory {} is from a run {with} {option}: choose another directory with --dir",
                    path.display()
                )
            }
            Self::Port { port, option, error } if error.kind() == io::ErrorKind::AddrInUse => {
                write!(f, "port {port} is in use; choose another one with {option}, or stop what listens there")
            }
            Self::Port { port, option, error } => {
                write!(f, "can't listen on port {port}: {}; choose another one with {option}", client::reason(error))
            }
            Self::OtherPorts { path, servers, sentinels } => {
                let list = |ports: &[u16]| ports.iter().map(u16::to_string).collect::<Vec<_>>().join(", ");
                write!(f, "the directory {} is of servers on the ports {}", path.display(), list(servers))?;
                if !sentinels.is_empty() {
                    write!(f, " and sentinels on {}", list(sentinels))?;
                }
                write!(f, ": start as many on the same ports, or choose another directory with --dir")
            }
            Self::Folder { path, error } => {
                write!(f, "can't write to the directory {}: {error}; choose another one with --dir", path.display())
            }
            Self::ArchiveStalls => {
                write!(f, "the archive does not catch up: see archive.log in the directory of this run")
            }
            Self::Step(what) => write!(f, "the demonstration cannot continue: {what}"),
            Self::NothingToUndo => write!(f, "the archive has none; x runs one"),
            Self::Certificates(error) => write!(f, "can't make certificates: {error}"),
            Self::Signals(error) => write!(f, "can't watch for signals: {error}"),
            Self::Thread { what, error } => write!(f, "can't start the thread that {what}: {error}"),
            Self::Terminal(error) => write!(f, "can't use the terminal: {error}; try --plain"),
            Self::Output(error) => write!(f, "can't write to the output: {error}"),
            Self::NotStarted { port, log } => write!(f, "the process on port {port} did not start:\n{log}"),
            Self::Spawn(error) => write!(f, "can't start a process: {error}"),
            Self::Unreachable(error) | Self::Signal(error) => write!(f, "{error}"),
            Self::Refused(error) => write!(f, "{error}"),
            Self::HasEnded => write!(f, "the process has ended"),
            Self::NoSentinel => write!(f, "no sentinel is running"),
            Self::NoPrimary => write!(f, "there is no primary"),
        }
    }
}

impl std::error::Error for Error {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_that_is_forbidden_is_not_called_in_use() {
        let said = |kind: io::ErrorKind| Error::Port { port: 80, option: "--port", error: kind.into() }.to_string();
        assert!(said(io::ErrorKind::AddrInUse).starts_with("port 80 is in use; choose another one with --port"));
        assert_eq!(
            said(io::ErrorKind::PermissionDenied),
            "can't listen on port 80: permission denied; choose another one with --port"
        );
    }
}
