//! The errors of `rekindle up`, as the user reads them.

use std::io;
use std::path::PathBuf;

/// Why something failed. The first variants end the program. Errors of an [`Action`](super::state::Action) are shown on
/// the screen.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The ports do not fit below 65536.
    #[error("the ports would go beyond 65535: choose a lower {option}")]
    PortsTooHigh { option: &'static str },
    /// More replicas than there are ports.
    #[error("that many replicas have no ports: choose fewer with --replicas")]
    TooManyReplicas,
    /// The sentinels' ports, which follow from the primary's, do not fit below 65536.
    #[error(
        "the sentinels' ports, which are {} higher than the primary's, would go beyond 65535: \
         choose a lower --port, or give the first one with --sentinel-port",
        super::SENTINEL_PORTS
    )]
    SentinelPortsTooHigh,
    /// The voters can't detect a failure that fast.
    #[error("with --quorum, --down-after must be at least {}", super::FAILOVER_AFTER_MIN)]
    DownAfterTooShort,
    /// The folder belongs to an earlier run that differed in this option.
    #[error(
        "the directory {} is from a run {} {option}: choose another directory with --dir",
        path.display(), if *had_it { "with" } else { "without" }
    )]
    OtherMode { path: PathBuf, option: &'static str, had_it: bool },
    /// Listening on a port failed, for example because it is in use.
    #[error("{}", unusable_port(*port, option, error))]
    Port { port: u16, option: &'static str, error: io::Error },
    /// The folder belongs to an earlier run that used other ports.
    #[error(
        "the directory {} is of {}: start as many on the same ports, or choose another directory with --dir",
        path.display(), ports(servers, sentinels)
    )]
    OtherPorts { path: PathBuf, servers: Vec<u16>, sentinels: Vec<u16> },
    /// A folder or a file in it can't be written.
    #[error("can't write to the directory {}: {error}; choose another one with --dir", path.display())]
    Folder { path: PathBuf, error: io::Error },
    /// Certificates can't be created, with OpenSSL's message.
    #[error("can't make certificates: {0}")]
    Certificates(String),
    /// Signal handlers can't be installed.
    #[error("can't watch for signals: {0}")]
    Signals(io::Error),
    /// A thread can't be started; `what` says what it does.
    #[error("can't start the thread that {what}: {error}")]
    Thread { what: String, error: io::Error },
    /// The terminal is unusable or gone.
    #[error("can't use the terminal: {0}; try --plain")]
    Terminal(io::Error),
    /// Plain lines can't be written, for example because their reader is gone.
    #[error("can't write to the output: {0}")]
    Output(io::Error),
    /// A process exited, or did not answer, during startup. `log` is the end of its log.
    #[error("the process on port {port} did not start:\n{log}")]
    NotStarted { port: u16, log: String },
    /// A process can't be started.
    #[error("can't start a process: {0}")]
    Spawn(io::Error),
    /// A process can't be reached.
    #[error("{0}")]
    Unreachable(io::Error),
    /// A process answers with an error.
    #[error("{0}")]
    Refused(String),
    /// A signal can't be sent.
    #[error("{0}")]
    Signal(io::Error),
    /// The process has ended.
    #[error("the process has ended")]
    HasEnded,
    /// No sentinel is running.
    #[error("no sentinel is running")]
    NoSentinel,
    /// There is no primary.
    #[error("there is no primary")]
    NoPrimary,
    /// A step of `--sites` has failed, in this way.
    #[error("the demonstration cannot continue: {0}")]
    Step(String),
    /// The archive does not catch up.
    #[error("the archive does not catch up: see archive.log in the directory of this run")]
    ArchiveStalls,
    /// The archive has no `FLUSHALL`.
    #[error("the archive has none; x runs one")]
    NothingToUndo,
}

fn unusable_port(port: u16, option: &str, error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::AddrInUse {
        return format!("port {port} is in use; choose another one with {option}, or stop what listens there");
    }
    format!("can't listen on port {port}: {}; choose another one with {option}", client::reason(error))
}

fn ports(servers: &[u16], sentinels: &[u16]) -> String {
    let list = |ports: &[u16]| ports.iter().map(u16::to_string).collect::<Vec<_>>().join(", ");
    let more = if sentinels.is_empty() { String::new() } else { format!(" and sentinels on {}", list(sentinels)) };
    format!("servers on the ports {}{more}", list(servers))
}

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
