//! Stops the start of a server whose data directory is a copy of a running server's.
//!
//! `nodes.conf` and the voter file hold an ID that only one process may use. A lock keeps a second process out of the same directory, but
//! not out of a copy. So before it listens, the server asks the addresses in these files: a server that answers with this ID is another
//! process. If nobody answers the server starts, because the old address of a server that has moved is silent too.

use crate::os::worker;
use client::Connection;
use cluster::file::NodeLine;
use cluster::wire::NodeId;
use member::HostPort;
use member::quorum::StoredVoter;
use options::Config;
use resp::Value;
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{fmt, io};

/// How long a start waits for addresses that drop packets.
const WAIT: Duration = Duration::from_secs(1);
/// The limit for a reply. An ID, a status or an error is far shorter.
const REPLY_BYTES_MAX: usize = 4096;

/// An id in this server's files.
#[derive(Clone, Debug)]
pub enum Identity {
    /// The node ID in `nodes.conf`.
    Node(NodeId),
    /// The voter ID in the voter file.
    Voter(StoredVoter),
}

impl Identity {
    fn question(&self) -> [&'static [u8]; 2] {
        match self {
            Self::Node(_) => [b"CLUSTER", b"MYID"],
            Self::Voter(_) => [b"QUORUM", b"STATUS"],
        }
    }

    fn is_in(&self, reply: &Value) -> bool {
        let text = reply.as_bytes().unwrap_or_default();
        match self {
            Self::Node(id) => text == id.as_bytes(),
            Self::Voter(voter) => voter.has_sent(text),
        }
    }
}

/// Why the server does not start.
#[derive(Debug)]
pub enum CopyError {
    /// The server at this address runs with one of this server's IDs.
    OriginalRuns(HostPort, Box<Identity>),
    /// The thread that asks could not start.
    Thread(io::Error),
}

impl fmt::Display for CopyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ((host, port), identity) = match self {
            Self::OriginalRuns(address, identity) => (address, identity),
            Self::Thread(error) => return write!(f, "Can't start a thread: {error}"),
        };
        let host = host.escape_debug();
        write!(f, "This data directory is a copy: the server at {host}:{port} runs with the same ")?;
        match **identity {
            Identity::Node(id) => write!(
                f,
                "node id, {id}. To move the node, stop that server first. To run copies beside the cluster, follow \"Start a copy\" in \
                 docs/reference/cluster.md."
            ),
            Identity::Voter(_) => f.write_str(
                "voter ID. To move the voter, stop that server first. To add a member to its group, remove the file quorum-PORT.voter. \
                 To get the data without the group, use `rekindle restore`.",
            ),
        }
    }
}

/// Asks all addresses of the last run at once. It must run before the server listens.
///
/// # Errors
/// If another process runs with one of this server's IDs.
pub fn check(
    config: &Config,
    connector: Option<&tls::Connector>,
    node: Option<NodeLine>,
    voter: Option<StoredVoter>,
) -> Result<(), CopyError> {
    let mut suspects = Vec::new();
    if let Some(NodeLine { id, endpoint, .. }) = node
        && let Some(host) = endpoint.host
    {
        let port = if connector.is_some() { endpoint.tls_port } else { endpoint.tcp_port };
        suspects.push(((host.to_string(), port), Identity::Node(id)));
    }
    if let Some(voter) = voter {
        suspects.extend(voter.addresses().iter().map(|address| (address.clone(), Identity::Voter(voter.clone()))));
    }
    let (sender, findings) = mpsc::channel();
    for (address, identity) in suspects {
        let (sender, connector, requests) = (sender.clone(), connector.cloned(), requests(config, &identity));
        let work = move || {
            if ask(&address, connector, &requests).is_ok_and(|reply| identity.is_in(&reply)) {
                _ = sender.send(CopyError::OriginalRuns(address, Box::new(identity)));
            }
        };
        worker::run("rk-original", work, || {}).map_err(CopyError::Thread)?;
    }
    // The wait ends early when all threads have ended.
    drop(sender);
    findings.recv_timeout(WAIT).map_or(Ok(()), Err)
}

/// The requests that ask for an ID: the login, the `group-name`, and the question. A server with another `group-name` closes the connection
/// before the question, so the copy may run beside such a server.
fn requests(config: &Config, identity: &Identity) -> Vec<Vec<u8>> {
    let encode = |words: &[&[u8]]| {
        let mut request = Vec::new();
        resp::encode_command(&mut request, words.iter().copied());
        request
    };
    let mut requests = Vec::new();
    if let Some(login) = crate::config::login(config) {
        requests.push(encode(&login.words()));
    }
    if let Some(words) = config.group_name.request() {
        requests.push(encode(&words));
    }
    requests.push(encode(&identity.question()));
    requests
}

/// Returns the reply to the last request.
fn ask((host, port): &HostPort, connector: Option<tls::Connector>, requests: &[Vec<u8>]) -> io::Result<Value> {
    let deadline = Instant::now() + WAIT;
    let mut connection = Connection::tcp(host, *port, WAIT)?;
    connection.set_timeout(WAIT)?;
    if let Some(connector) = connector {
        connection = connection.secure(&connector.for_host(host))?;
    }
    connection.write_all(&requests.concat())?;
    for _ in 1..requests.len() {
        connection.reply_by(deadline, REPLY_BYTES_MAX)?;
    }
    connection.reply_by(deadline, REPLY_BYTES_MAX)
}
