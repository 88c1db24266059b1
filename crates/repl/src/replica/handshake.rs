//! A replica's side of the handshake: from a fresh connection to the answer to `PSYNC`.
//!
//! ```text
//!   replica                      primary
//!   PING                   ───►
//!                          ◄───  +PONG (or NOAUTH: it speaks, that is enough)
//!   AUTH [user] password   ───►  +OK                      only with masterauth
//!   REPLCONF group-name    ───►  +OK | -WRONGGROUP        only with a name; a primary that does not know the option has none
//!   CLUSTER MYID           ───►  the node's id            only in a cluster, where another server may have taken the address
//!   REPLCONF listening-port, ip-address, capa eof psync2 replid2 lone-voter [zstd zstd-pieces], [zone,] [site,]
//!            version with capa history cursors room-<MB>
//!                          ───►  +OK each                 an old primary's error is no obstacle
//!   REPLCONF quorum state  ───►  +state                   the caller judges it: see `SourceVerdict`
//!   PSYNC id offset | ? -1 ───►
//!                          ◄───  +FULLRESYNC id offset [id2 offset2 …] | +CONTINUE [id] | -NOMASTERLINK … | -ERR
//!   SYNC                   ───►                           only if PSYNC is unknown or forbidden
//!                          ◄───  $length | $EOF:mark | -ERR
//! ```
//!
//! The handshake owns no socket. It takes lines, and returns the bytes to send and the outcome.

use crate::api::identity::Identity;
use crate::mutants::{Mutant, breaks};
use crate::replica::replacement::Offer;
use crate::stream::history::{History, OFFSET_MAX, ReplicationId};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use base::group_name;
use core::fmt;

/// The first bytes of the record with which a TLS port may refuse plain text.
const TLS_ALERT: &str = "\x15\x03";

/// The result of handling one line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HandshakeStep {
    /// Send these bytes, then wait for the next line.
    Send(Vec<u8>),
    /// Wait for the next line.
    Wait,
    /// The primary begins a full sync.
    FullResync(Box<Offer>),
    /// The primary answers `SYNC`: this line is the header of its data, which has no replication ID and no offset.
    Sync,
    /// The primary grants a partial resync, possibly under a new replication ID.
    Continue {
        /// The replication ID under which the stream continues, if the primary names one.
        id: Option<ReplicationId>,
    },
}

/// Why the handshake failed. Each variant has the primary's reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HandshakeError {
    /// The primary did not answer PING as a Redis server does.
    Ping(String),
    /// The primary refused the password.
    Auth(String),
    /// The primary has another `group-name`, or does not allow comparing the names.
    Group(String),
    /// The server is not the cluster node that this replica is meant to follow.
    Stranger {
        /// The node ID that the replica expects.
        expected: String,
        /// The server's reply to `CLUSTER MYID`.
        reply: String,
    },
    /// The primary cannot serve replicas now. Trying again later may work.
    NotYet(String),
    /// The target of a failover is a primary already.
    IsPrimary(String),
    /// The primary gave an unexpected answer to `PSYNC`.
    Psync(String),
    /// The primary names an offset that no stream can reach.
    Offset(String),
    /// The server lacks the command `PSYNC` or `SYNC`, so it serves no data. It may be a sentinel.
    NoData(String),
    /// The primary refused `PSYNC`, and then gave this answer to `SYNC`.
    Sync(String),
}

impl HandshakeError {
    /// Whether the next attempt will most likely fail in the same way until somebody changes something. The retry then
    /// backs off.
    pub fn is_lasting(&self) -> bool {
        match self {
            Self::Auth(_) | Self::IsPrimary(_) | Self::Psync(_) | Self::Offset(_) => true,
            Self::NoData(_) | Self::Sync(_) | Self::Stranger { .. } | Self::Group(_) => true,
            Self::Ping(_) | Self::NotYet(_) => false,
        }
    }
}

impl fmt::Display for HandshakeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ping(line) if line.starts_with(TLS_ALERT) => {
                f.write_str("The master answers PING with a TLS alert: set `tls-replication yes`")
            }
            Self::Ping(line) => write!(f, "Error reply to PING from master: '{line}'"),
            Self::Auth(line) => write!(f, "Unable to AUTH to MASTER: {line} (check masterauth and masteruser)"),
            Self::Group(line) => write!(
                f,
                "The server at the master's address does not accept this server's group-name, so its data is not copied: {line}"
            ),
            Self::Stranger { expected, reply } => write!(
                f,
                "The server at the master's address is not node {expected}, so its data is not copied. It answers CLUSTER MYID with: {reply}"
            ),
            Self::NotYet(line) => write!(f, "Master is currently unable to PSYNC but should be in the future: {line}"),
            Self::Psync(line) if line.starts_with("-NOAUTH") => {
                write!(f, "Unexpected reply to PSYNC from master: {line} (set masterauth)")
            }
            Self::Sync(line) => write!(f, "The master refuses PSYNC, and its reply to SYNC is: {line}"),
            Self::IsPrimary(line) | Self::Psync(line) => write!(f, "Unexpected reply to PSYNC from master: {line}"),
            Self::Offset(line) => {
                write!(
                    f,
                    "Unexpected reply to PSYNC from master: {line} (the offset must be between 0 and {OFFSET_MAX})"
                )
            }
            Self::NoData(line) => {
                write!(f, "Unexpected reply to PSYNC from master: {line} (it serves no data; is it a sentinel?)")
            }
        }
    }
}

impl core::error::Error for HandshakeError {}

/// The reply that the handshake waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Await {
    Pong,
    Auth,
    Group,
    NodeId,
    ReplConf { left: u8 },
    Verdict,
    Psync,
    Sync,
}

/// A handshake under way.
#[derive(Clone, Debug)]
pub struct Handshake {
    identity: Identity,
    /// The replication ID of the replica's data, and the first offset that the replica lacks.
    have: Option<(ReplicationId, u64)>,
    /// The other side is this server's replica, and is asked to become the primary.
    failover: bool,
    awaiting: Await,
    /// The answer to the introduction, until it is judged.
    source: Vec<u8>,
}

fn command(out: &mut Vec<u8>, words: &[&[u8]]) {
    resp::encode_command(out, words.iter().copied());
}

impl Handshake {
    /// Begins a handshake, and returns the first bytes to send. With `have`, the position of the replica's data, it
    /// asks for a partial resync. With `failover` the other side is asked to become a primary first.
    pub fn begin(identity: Identity, have: Option<(ReplicationId, u64)>, failover: bool) -> (Self, Vec<u8>) {
        let mut first = Vec::new();
        command(&mut first, &[b"PING"]);
        (Self { identity, have, failover, awaiting: Await::Pong, source: Vec::new() }, first)
    }

    /// Whether the other side was asked to become a primary, and not only for its stream.
    pub(crate) fn asks_for_role(&self) -> bool {
        self.failover && self.awaiting == Await::Psync
    }

    /// Whether the primary has not answered anything yet.
    pub fn awaits_first_reply(&self) -> bool {
        self.awaiting == Await::Pong
    }

    /// The name of the state, for the log.
    pub fn state(&self) -> &'static str {
        match self.awaiting {
            Await::Pong => "receive_ping_reply",
            Await::Auth => "receive_auth_reply",
            Await::NodeId => "receive_node_id_reply",
            Await::Group | Await::ReplConf { .. } | Await::Verdict => "receive_replconf_reply",
            Await::Psync => "receive_psync_reply",
            Await::Sync => "receive_sync_reply",
        }
    }

    /// Takes a line that the primary has sent, without its line break. Empty lines are heartbeats.
    pub fn handle_line(&mut self, line: &[u8]) -> Result<HandshakeStep, HandshakeError> {
        if line.is_empty() {
            return Ok(HandshakeStep::Wait);
        }
        let text = || base::private::reply_of_peer(line);
        match self.awaiting {
            Await::Pong if is_redis_reply(line) => Ok(HandshakeStep::Send(self.log_in())),
            Await::Pong => Err(HandshakeError::Ping(text())),
            Await::Auth if is_temporary(line) => Err(HandshakeError::NotYet(text())),
            Await::Auth if line.starts_with(b"-") => Err(HandshakeError::Auth(text())),
            Await::Auth => Ok(HandshakeStep::Send(self.after_login())),
            Await::Group if line.strip_prefix(b"-").is_none_or(group_name::is_unknown_request) => {
                Ok(HandshakeStep::Send(self.after_group()))
            }
            Await::Group if is_temporary(line) || line.starts_with(b"-BUSY") => Err(HandshakeError::NotYet(text())),
            Await::Group if line.starts_with(b"-NOAUTH") => Err(HandshakeError::Auth(text())),
            Await::Group => Err(HandshakeError::Group(text())),
            Await::NodeId if line == b"$40" => Ok(HandshakeStep::Wait),
            // Redis's replicas do not send `CLUSTER MYID`, so an ACL user that was made for them may lack the
            // permission.
            Await::NodeId if line == self.identity.primary_id.as_bytes() || is_denied(line) || is_unknown(line) => {
                Ok(HandshakeStep::Send(self.replconf()))
            }
            Await::NodeId if is_temporary(line) || line.starts_with(b"-BUSY") => Err(HandshakeError::NotYet(text())),
            Await::NodeId => {
                Err(HandshakeError::Stranger { expected: self.identity.primary_id.clone(), reply: text() })
            }
            Await::ReplConf { left } if left > 1 => {
                self.awaiting = Await::ReplConf { left: left - 1 };
                Ok(HandshakeStep::Wait)
            }
            Await::ReplConf { .. } if self.identity.introduction.is_empty() => {
                Ok(HandshakeStep::Send(self.psync(true)))
            }
            Await::ReplConf { .. } => {
                self.awaiting = Await::Verdict;
                self.source = line.to_vec();
                Ok(HandshakeStep::Wait)
            }
            Await::Verdict => unreachable!("no line is read before the verdict"),
            // SYNC cannot ask for a role, so a failover has no fallback.
            Await::Psync if !self.failover && (is_unknown(line) || line.starts_with(b"-NOPERM")) => {
                self.awaiting = Await::Sync;
                let mut out = Vec::new();
                command(&mut out, &[b"SYNC"]);
                Ok(HandshakeStep::Send(out))
            }
            Await::Sync if line.starts_with(b"$") => Ok(HandshakeStep::Sync),
            Await::Sync if is_temporary(line) => Err(HandshakeError::NotYet(text())),
            Await::Sync if is_unknown(line) => Err(HandshakeError::NoData(text())),
            Await::Sync => Err(HandshakeError::Sync(text())),
            // `+CONTINUE` is an error if the replica has asked for a full sync.
            Await::Psync => psync_answer(line).filter(|step| self.may_follow(step)).ok_or_else(|| psync_error(line)),
        }
    }

    /// A warning if `line` shows that the primary refuses `REPLCONF` altogether. The handshake continues, as in Redis.
    /// But the acknowledgements will be refused too, and the primary then closes the link without an error.
    pub(crate) fn warning_about(&self, line: &[u8]) -> Option<String> {
        let is_refusal = line.starts_with(b"-NOPERM") || is_unknown(line);
        (self.awaiting == (Await::ReplConf { left: 1 }) && is_refusal).then(|| {
            let reply = base::private::reply_of_peer(line);
            format!("The master refuses REPLCONF, so the link will not last: {reply} (masteruser needs +replconf)")
        })
    }

    /// The primary's answer to the introduction, while the handshake waits for a verdict on it.
    pub(crate) fn source(&self) -> Option<&[u8]> {
        (self.awaiting == Await::Verdict).then_some(&self.source)
    }

    /// Sets the replication ID that `PSYNC` will name.
    pub(crate) fn ask_under(&mut self, id: ReplicationId) {
        self.have = self.have.map(|(_, next)| (id, next));
    }

    /// Builds the `PSYNC` request. Without `may_resume` it asks for a full sync.
    pub(crate) fn psync(&mut self, may_resume: bool) -> Vec<u8> {
        self.awaiting = Await::Psync;
        self.have = self.have.filter(|_| may_resume);
        let mut out = Vec::new();
        match &self.have {
            Some((id, next)) => {
                let next = next.to_string();
                let words = [b"PSYNC", id.as_str().as_bytes(), next.as_bytes(), b"FAILOVER"];
                command(&mut out, if self.failover { &words } else { &words[..3] });
            }
            None => command(&mut out, &[b"PSYNC", b"?", b"-1"]),
        }
        out
    }

    /// Whether `step` is a valid answer to the `PSYNC` that was sent.
    fn may_follow(&self, step: &HandshakeStep) -> bool {
        match step {
            HandshakeStep::Continue { .. } => self.have.is_some(),
            HandshakeStep::FullResync(_) | HandshakeStep::Sync | HandshakeStep::Send(_) | HandshakeStep::Wait => true,
        }
    }

    /// `AUTH` if there is a password, otherwise the request after it.
    fn log_in(&mut self) -> Vec<u8> {
        if self.identity.password.is_empty() {
            return self.after_login();
        }
        self.awaiting = Await::Auth;
        let mut out = Vec::new();
        let (user, password) = (self.identity.user.as_bytes(), self.identity.password.as_bytes());
        if user.is_empty() {
            command(&mut out, &[b"AUTH", password]);
        } else {
            command(&mut out, &[b"AUTH", user, password]);
        }
        out
    }

    fn after_login(&mut self) -> Vec<u8> {
        if breaks(Mutant::FollowsAnyGroup) {
            return self.after_group();
        }
        let name = self.identity.group_name;
        let Some(request) = name.request() else {
            return self.after_group();
        };
        self.awaiting = Await::Group;
        let mut out = Vec::new();
        command(&mut out, &request);
        out
    }

    fn after_group(&mut self) -> Vec<u8> {
        if self.identity.primary_id.is_empty() {
            return self.replconf();
        }
        self.awaiting = Await::NodeId;
        let mut out = Vec::new();
        command(&mut out, &[b"CLUSTER", b"MYID"]);
        out
    }

    fn replconf(&mut self) -> Vec<u8> {
        let mut out = Vec::new();
        let mut left = 3;
        command(&mut out, &[b"REPLCONF", b"listening-port", self.identity.port.to_string().as_bytes()]);
        if !self.identity.announce_ip.is_empty() {
            left += 1;
            command(&mut out, &[b"REPLCONF", b"ip-address", self.identity.announce_ip.as_bytes()]);
        }
        // Add no capability to this request. Before a login, a request of over ten words makes the primary close the
        // connection, and the replica would never read NOAUTH.
        let capabilities = "REPLCONF capa eof capa psync2 capa replid2 capa lone-voter";
        command(&mut out, &Vec::from_iter(capabilities.split(' ').map(str::as_bytes)));
        if self.identity.reads_zstd {
            left += 1;
            command(&mut out, &[b"REPLCONF", b"capa", b"zstd", b"capa", b"zstd-pieces"]);
        }
        if !self.identity.zone.is_empty() {
            left += 1;
            command(&mut out, &[b"REPLCONF", b"zone", self.identity.zone.as_bytes()]);
        }
        if let Some(id) = &self.identity.node_id {
            left += 1;
            command(&mut out, &[b"REPLCONF", b"node-id", id]);
        }
        if !["", base::site::DEFAULT].contains(&self.identity.site.as_str()) {
            left += 1;
            command(&mut out, &[b"REPLCONF", b"site", self.identity.site.as_bytes()]);
        }
        // The room is sent as a capability, because all servers ignore capabilities that they do not know.
        let room = format!("room-{}", self.identity.room_mb);
        let mut words: Vec<&[u8]> =
            vec![b"REPLCONF", b"version", self.identity.version.as_bytes(), b"capa", b"history", b"capa", b"cursors"];
        if self.identity.room_mb > 0 {
            words.extend([b"capa", room.as_bytes()]);
        }
        command(&mut out, &words);
        if !self.identity.introduction.is_empty() {
            left += 1;
            command(&mut out, &[b"REPLCONF", b"quorum", self.identity.introduction.as_bytes()]);
        }
        self.awaiting = Await::ReplConf { left };
        out
    }
}

/// Whether a reply to `PING` comes from a Redis server. A demand for a password proves that too. So does `-MISCONF`
/// from a server whose disk fails: that server still serves its data, and may be the only server that has all of the
/// data.
fn is_redis_reply(line: &[u8]) -> bool {
    let has_failing_disk = line.starts_with(b"-MISCONF") && !breaks(Mutant::QuorumFetchStopsAtFullDisk);
    line.starts_with(b"+") || has_failing_disk || is_denied(line) || line.starts_with(b"-ERR operation not permitted")
}

/// Classifies a reply to `PSYNC` that starts no sync.
fn psync_error(line: &[u8]) -> HandshakeError {
    let text = base::private::reply_of_peer(line);
    if is_temporary(line) {
        HandshakeError::NotYet(text)
    } else if line.starts_with(b"-ERR PSYNC FAILOVER can't be sent to a master") {
        HandshakeError::IsPrimary(text)
    } else if is_unknown(line) {
        HandshakeError::NoData(text)
    } else if line.starts_with(b"+FULLRESYNC ") && named_offset(line).is_some() {
        HandshakeError::Offset(text)
    } else {
        HandshakeError::Psync(text)
    }
}

fn is_temporary(error: &[u8]) -> bool {
    error.starts_with(b"-NOMASTERLINK") || error.starts_with(b"-LOADING")
}

fn is_denied(error: &[u8]) -> bool {
    error.starts_with(b"-NOAUTH") || error.starts_with(b"-NOPERM")
}

fn is_unknown(error: &[u8]) -> bool {
    error.starts_with(b"-ERR unknown command")
}

/// The offset in a `+FULLRESYNC` line.
fn named_offset(line: &[u8]) -> Option<i64> {
    let mut words = line.split(|b| *b == b' ').filter(|w| !w.is_empty());
    base::num::parse_i64(words.nth(2)?)
}

fn psync_answer(line: &[u8]) -> Option<HandshakeStep> {
    let mut words = line.split(|b| *b == b' ').filter(|w| !w.is_empty());
    let first = words.next()?;
    if first == b"+FULLRESYNC" {
        let id = ReplicationId::parse(words.next()?)?;
        let offset = u64::try_from(named_offset(line)?).ok().filter(|offset| *offset <= OFFSET_MAX)?;
        words.next();

        // Other products may add other words here, which prove nothing.
        let earlier = core::iter::from_fn(|| {
            let id = ReplicationId::parse(words.next()?)?;
            let fork = u64::try_from(base::num::parse_i64(words.next()?)?).ok()?;
            Some((id, fork.checked_sub(1)?))
        });
        let history = History::after(id, offset, earlier);
        return Some(HandshakeStep::FullResync(Box::new(Offer { history, offset })));
    }
    if first == b"+CONTINUE" {
        let id = match words.next() {
            Some(id) => Some(ReplicationId::parse(id)?),
            None => None,
        };
        return Some(HandshakeStep::Continue { id });
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use base::group_name::GroupName;

    fn words(bytes: &[u8]) -> Vec<String> {
        let (mut at, mut found) = (0, vec![]);
        while let Some((resp::Value::Array(words), len)) = resp::parse_value(&bytes[at..]).unwrap() {
            let words: Vec<_> =
                words.iter().map(|w| String::from_utf8_lossy(w.as_bytes().unwrap()).to_string()).collect();
            found.push(words.join(" "));
            at += len;
        }
        found
    }

    fn sent(step: Result<HandshakeStep, HandshakeError>) -> Vec<String> {
        match step {
            Ok(HandshakeStep::Send(bytes)) => words(&bytes),
            other => panic!("expected bytes to send, got {other:?}"),
        }
    }

    fn identity(password: &str) -> Identity {
        Identity { port: 6380, password: password.into(), version: "7.2.4".into(), ..Identity::default() }
    }

    #[test]
    fn a_second_id_counts_only_if_it_ends_within_the_offer() {
        let [id, second] = ["a", "b"].map(|digit| digit.repeat(40));
        for (end, expected) in [("1", 1), ("101", 101), ("102", -1), ("0", -1), ("x", -1), ("", -1)] {
            let step = psync_answer(format!("+FULLRESYNC {id} 100 {second} {end}").as_bytes());
            let Some(HandshakeStep::FullResync(offer)) = step else { panic!("{end}: {step:?}") };
            assert_eq!(offer.history.second_offset, expected, "{end}");
        }
    }

    #[test]
    fn an_older_id_counts_only_if_it_ends_before_its_successor() {
        let [id, second, third] = ["a", "b", "c"].map(|digit| digit.repeat(40));
        for (fork, expected) in [("51", &[50, 50][..]), ("1", &[50, 0]), ("52", &[50]), ("0", &[50]), ("", &[50])] {
            let step = psync_answer(format!("+FULLRESYNC {id} 100 {second} 51 {third} {fork}").as_bytes());
            let Some(HandshakeStep::FullResync(offer)) = step else { panic!("{fork}: {step:?}") };
            assert_eq!(offer.history.earlier().map(|(_, end)| end).collect::<Vec<_>>(), expected, "{fork}");
        }
    }

    #[test]
    fn a_new_replica_asks_for_everything() {
        let (mut h, first) = Handshake::begin(identity(""), None, false);
        assert_eq!(words(&first), ["PING"]);
        assert_eq!(
            sent(h.handle_line(b"+PONG")),
            [
                "REPLCONF listening-port 6380",
                "REPLCONF capa eof capa psync2 capa replid2 capa lone-voter",
                "REPLCONF version 7.2.4 capa history capa cursors"
            ]
        );
        assert_eq!(h.handle_line(b"+OK"), Ok(HandshakeStep::Wait));
        assert_eq!(h.handle_line(b"+OK"), Ok(HandshakeStep::Wait));
        assert_eq!(sent(h.handle_line(b"-ERR Unrecognized REPLCONF option: version")), ["PSYNC ? -1"]);
        assert_eq!(h.handle_line(b""), Ok(HandshakeStep::Wait));
        let id = ReplicationId::from_random([7; 20]);
        let line = alloc::format!("+FULLRESYNC {id} 1234");
        assert_eq!(
            h.handle_line(line.as_bytes()),
            Ok(HandshakeStep::FullResync(Box::new(Offer { history: History::new(id), offset: 1234 })))
        );
    }

    #[test]
    fn no_request_has_more_words_than_a_server_takes_without_a_login() {
        let identity = Identity {
            announce_ip: "10.0.0.9".into(),
            introduction: "state".into(),
            zone: "a".into(),
            site: "far".into(),
            reads_zstd: true,
            room_mb: 900,
            ..identity("")
        };
        let (mut h, _) = Handshake::begin(identity, None, false);

        let requests = sent(h.handle_line(b"-NOAUTH Authentication required."));
        assert_eq!(requests.len(), 8);
        assert!(requests.iter().any(|request| request.ends_with(" capa room-900")), "{requests:?}");
        assert!(requests.iter().all(|request| request.split(' ').count() <= 10), "{requests:?}");
    }

    #[test]
    fn a_known_history_is_continued() {
        let id = ReplicationId::from_random([9; 20]);
        let (mut h, _) = Handshake::begin(
            Identity { user: "repl".into(), announce_ip: "10.0.0.9".into(), ..identity("pw") },
            Some((id, 51)),
            false,
        );
        assert_eq!(sent(h.handle_line(b"-NOAUTH Authentication required.")), ["AUTH repl pw"]);
        assert_eq!(sent(h.handle_line(b"+OK")).len(), 4);
        for _ in 0..3 {
            assert_eq!(h.handle_line(b"+OK"), Ok(HandshakeStep::Wait));
        }
        assert_eq!(sent(h.handle_line(b"+OK")), [alloc::format!("PSYNC {id} 51")]);
        assert_eq!(h.handle_line(b"+CONTINUE"), Ok(HandshakeStep::Continue { id: None }));
    }

    #[test]
    fn a_replica_in_a_cluster_copies_only_its_own_primary() {
        let (own, other) = ("a".repeat(40), "b".repeat(40));
        for (reply, is_stranger) in [
            (own.as_str(), false),
            ("-NOPERM User repl has no permissions to run the 'cluster|myid' command", false),
            (other.as_str(), true),
            ("-ERR This instance has cluster support disabled", true),
            ("+OK", true),
        ] {
            let (mut h, _) = Handshake::begin(Identity { primary_id: own.clone(), ..identity("") }, None, false);
            assert_eq!(sent(h.handle_line(b"+PONG")), ["CLUSTER MYID"]);
            if reply.len() == 40 {
                assert_eq!(h.handle_line(b"$40"), Ok(HandshakeStep::Wait));
            }
            let step = h.handle_line(reply.as_bytes());
            if is_stranger {
                assert!(matches!(step, Err(HandshakeError::Stranger { .. })), "{reply}: {step:?}");
            } else {
                assert_eq!(sent(step)[0], "REPLCONF listening-port 6380");
            }
        }
    }

    #[test]
    fn a_named_replica_continues_only_if_the_primary_has_its_name_or_none() {
        for (reply, continues) in [
            ("+OK", true),
            ("-ERR Unrecognized REPLCONF option: group-name", true),
            ("-WRONGGROUP its group-name is 'mail', not 'shop'", false),
            ("-NOPERM User repl has no permissions to run the 'replconf' command", false),
        ] {
            let group_name = GroupName::parse(b"shop").unwrap();
            let (mut h, _) = Handshake::begin(Identity { group_name, ..identity("") }, None, false);
            assert_eq!(sent(h.handle_line(b"+PONG")), ["REPLCONF group-name shop"]);
            let step = h.handle_line(reply.as_bytes());
            if continues {
                assert_eq!(sent(step)[0], "REPLCONF listening-port 6380");
            } else {
                assert!(matches!(step, Err(HandshakeError::Group(_))), "{reply}: {step:?}");
            }
        }
    }

    #[test]
    fn a_failover_asks_the_target_to_take_over() {
        let id = ReplicationId::from_random([9; 20]);
        let (mut h, _) = Handshake::begin(identity(""), Some((id, 51)), true);
        for _ in 0..3 {
            let _ = h.handle_line(b"+OK");
        }
        assert_eq!(sent(h.handle_line(b"+OK")), [alloc::format!("PSYNC {id} 51 FAILOVER")]);
    }

    #[test]
    fn nothing_is_continued_by_a_replica_that_holds_nothing() {
        let (mut h, _) = Handshake::begin(identity(""), None, false);
        for _ in 0..4 {
            let _ = h.handle_line(b"+OK");
        }
        assert!(matches!(h.handle_line(b"+CONTINUE"), Err(HandshakeError::Psync(_))));
    }

    #[test]
    fn a_primary_that_serves_no_data_is_named() {
        let (mut h, _) = Handshake::begin(identity(""), None, false);
        let answers = [
            &b"+PONG"[..],
            b"+OK",
            b"+OK",
            b"+OK",
            b"-ERR unknown command 'PSYNC', with args beginning with: '?' '-1' ",
            b"-ERR unknown command 'SYNC', with args beginning with: ",
        ];
        let error = answers.iter().find_map(|line| h.handle_line(line).err()).unwrap();
        assert!(matches!(error, HandshakeError::NoData(_)) && error.is_lasting(), "{error}");
        assert!(alloc::format!("{error}").ends_with("is it a sentinel?)"), "{error}");
    }

    #[test]
    fn a_primary_without_psync_is_asked_for_sync_except_in_a_failover() {
        let id = ReplicationId::from_random([9; 20]);
        let refused = |failover, refusal: &str| {
            let (mut h, _) = Handshake::begin(identity(""), Some((id, 51)), failover);
            for _ in 0..4 {
                drop(h.handle_line(b"+OK"));
            }
            let step = h.handle_line(refusal.as_bytes());
            (h, step)
        };
        for refusal in ["-ERR unknown command 'PSYNC'", "-NOPERM this user has no permissions to run 'psync'"] {
            let (mut h, step) = refused(false, refusal);
            assert_eq!(sent(step), ["SYNC"]);
            assert_eq!(h.handle_line(b""), Ok(HandshakeStep::Wait));
            assert!(matches!(h.clone().handle_line(b"-LOADING x"), Err(HandshakeError::NotYet(_))));
            assert_eq!(h.clone().handle_line(b"-NOPERM sync"), Err(HandshakeError::Sync("-NOPERM sync".into())));
            assert_eq!(h.handle_line(b"$175"), Ok(HandshakeStep::Sync));
            assert!(refused(true, refusal).1.is_err());
        }
    }

    #[test]
    fn a_tls_alert_in_place_of_pong_names_the_option() {
        let (mut h, _) = Handshake::begin(identity(""), None, false);
        let error = h.handle_line(b"\x15\x03\x03\x00\x02\x02").unwrap_err();
        assert!(error.to_string().contains("tls-replication yes"), "{error}");
    }

    #[test]
    fn an_offset_that_no_stream_reaches_is_refused() {
        let id = ReplicationId::from_random([7; 20]);
        for (offset, fine) in
            [(0, true), (OFFSET_MAX as i64, true), (OFFSET_MAX as i64 + 1, false), (i64::MAX, false), (-1, false)]
        {
            let (mut h, _) = Handshake::begin(identity(""), None, false);
            for _ in 0..4 {
                let _ = h.handle_line(b"+OK");
            }
            let answer = h.handle_line(alloc::format!("+FULLRESYNC {id} {offset}").as_bytes());
            match answer {
                Ok(_) => assert!(fine, "{offset}"),
                Err(error) => assert!(!fine && matches!(error, HandshakeError::Offset(_)), "{error}"),
            }
        }
    }

    #[test]
    fn failures_say_what_came() {
        let (mut h, _) = Handshake::begin(identity(""), None, false);
        assert!(matches!(h.handle_line(b"-DENIED no"), Err(HandshakeError::Ping(_))));
        let (mut h, _) = Handshake::begin(identity("x"), None, false);
        let _ = h.handle_line(b"+PONG");
        assert!(matches!(h.handle_line(b"-WRONGPASS no"), Err(HandshakeError::Auth(_))));
        for (line, later) in
            [(&b"-NOMASTERLINK x"[..], true), (b"-LOADING x", true), (b"-ERR x", false), (b"+FULLRESYNC x y", false)]
        {
            let (mut h, _) = Handshake::begin(identity(""), None, false);
            for _ in 0..4 {
                let _ = h.handle_line(b"+OK");
            }
            let error = h.handle_line(line).unwrap_err();
            assert_eq!(matches!(error, HandshakeError::NotYet(_)), later, "{error}");
        }
    }
}
