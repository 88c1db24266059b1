//! The messages between members.
//!
//! ```text
//!   REPLCONF quorum <state>                                        +<state> [<history>]
//!   QUORUM HISTORY <group>                                         +HISTORY <state> <history> | +REFUSED <state>
//!   QUORUM STATUS                                                  +<state>
//!   QUORUM STATUS CRASH                                            +CRASHED <state> | +<state>
//!   QUORUM ELECT <group> <epoch> <id> [SHARD]                      +PROMISE <ms since last probe> <state> | +REFUSED <state>
//!   QUORUM PROBE <group> <epoch> <number> <host> <port> [<commit>] +ALIVE <number> <id> | +REFUSED <state>
//!   QUORUM STAND <group> <epoch>                                   +OK
//!   QUORUM BUSY <group> <epoch> <id> <primary|follower>            +OK
//!   QUORUM LEAVE <group> <id>                                      +WAIT | +OK
//!   QUORUM CHECK <group> [<padding>]                               +CHECKED <id> <ms of a sync|-> [<padding>]
//!   QUORUM PEERS <group> <id> <host> <port> [CLOCK]                +PEERS [clock:<Unix s>] <count> <id>@<host>:<port> … <state> | +REFUSED <state>
//!   QUORUM STANDBY <site> <host> <port> <complete until> <state>   +SOURCE <source> <commit> <state> | +REFUSED <state>
//!
//!   <source> active | holder | wait | <id>@<host>:<port>
//!   <state>  <group|-> <id> <promised> <epoch> <offset> <role> <votes> <priority> <ms since last probe> [<doubt>]
//! ```
//! A server whose data has no position names the epoch 0. The host `-` stands for the address that the request comes from.

use super::ancestry::SourceHistory;
use super::record::{Id, Position, VOTERS_MAX, Voter, parse_host_port, parse_number};
use crate::api::HostPort;
use aof::FileDoubt;
use std::fmt;

/// The form of a state, for errors.
pub const STATE_FORM: &str =
    "<group|-> <id> <promised> <epoch> <offset> <follower|candidate|primary|closed> <0|1> <priority> <ms>";
/// The placeholder for the host in a request whose sender does not know its own host.
pub const SEEN_HOST: &str = "-";
/// The padding of a large check. It fills a packet even on a network with jumbo frames.
const PADDING_BYTES: usize = 10_000;

/// What a voter has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Holding {
    /// The voter holds the stream up to this offset.
    pub offset: u64,
    /// The voter has also stored the stream up to `offset`, as durably as its options require.
    pub is_stored: bool,
}

/// What a server is to its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerRole {
    Follower,
    Candidate,
    Primary,
    /// The server's last record has ended the group. A member that missed that record may still fetch it from this server.
    Closed,
}

const ROLES: [(PeerRole, &str); 4] = [
    (PeerRole::Follower, "follower"),
    (PeerRole::Candidate, "candidate"),
    (PeerRole::Primary, "primary"),
    (PeerRole::Closed, "closed"),
];

/// What a server says about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerState {
    pub group: Option<Id>,
    pub id: Id,
    pub promised: u64,
    pub position: Option<Position>,
    pub role: PeerRole,
    pub votes: bool,
    pub priority: u32,
    /// Milliseconds since the server last heard from a primary, or since it started. In a promise only probes count.
    pub silent_ms: u64,
    pub doubt: FileDoubt,
}

impl PeerState {
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut words: Vec<&str> = str::from_utf8(text).ok()?.splitn(10, ' ').collect();
        let doubt = if words.len() == 10 { FileDoubt::parse(words.pop()?)? } else { FileDoubt::default() };
        let [group, id, promised, epoch, offset, role, votes, priority, silent_ms] = words[..] else { return None };
        let position = Position { epoch: parse_number(epoch)?, offset: parse_number(offset)? };
        Some(Self {
            group: if group == "-" { None } else { Some(Id::parse(group)?) },
            id: Id::parse(id)?,
            promised: parse_number(promised).filter(|promised| *promised >= position.epoch)?,
            position: (position.epoch > 0).then_some(position),
            role: ROLES.iter().find(|(_, name)| *name == role)?.0,
            votes: parse_number(votes).filter(|votes| *votes <= 1)? == 1,
            priority: u32::try_from(parse_number(priority)?).ok()?,
            silent_ms: parse_number(silent_ms)?,
            doubt,
        })
    }

    /// Whether the server can promise: it has data, or knows the last mark of the data that it had.
    pub fn can_promise(&self) -> bool {
        self.position.is_some() || self.doubt.last_mark.is_some()
    }

    /// Whether the server would campaign without an order, and is fit to lead.
    pub fn may_campaign(&self) -> bool {
        self.priority > 0 && self.position.is_some()
    }

    /// The server's group, unless that group has ended.
    pub fn open_group(&self) -> Option<Id> {
        self.group.filter(|_| self.role != PeerRole::Closed)
    }
}

impl fmt::Display for PeerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, promised, priority, silent_ms, .. } = self;
        let Position { epoch, offset } = self.position.unwrap_or_default();
        let (group, votes) = (self.group.map_or("-".into(), |group| group.to_string()), u8::from(self.votes));
        let role = ROLES.iter().find(|(role, _)| *role == self.role).expect("each role has a name").1;
        write!(f, "{group} {id} {promised} {epoch} {offset} {role} {votes} {priority} {silent_ms}")?;
        if self.doubt.is_none() { Ok(()) } else { write!(f, " {}", self.doubt) }
    }
}

/// The subcommands of `QUORUM`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Status,
    CrashStatus,
    Elect { group: Id, epoch: u64, candidate: Id, is_converted: bool },
    Probe { group: Id, epoch: u64, number: u64, primary: HostPort, commit: u64 },
    Stand { group: Id, epoch: u64 },
    Peers { group: Id, sender: Voter, asks_clock: bool },
    Busy { group: Id, epoch: u64, sender: Id, leads: bool },
    Leave { group: Id, sender: Id },
    Check { group: Id, is_padded: bool },
    History { group: Id },
    Standby(StandbyReport),
}

/// What a member of a standby site tells the primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandbyReport {
    pub site: String,
    pub address: HostPort,
    /// The member has all writes that were acknowledged before this Unix time in milliseconds. The wire has 0 for `None`.
    pub complete_until_ms: Option<i64>,
    pub state: PeerState,
}

/// Whom a member that has sent a [`StandbyReport`] is to follow (rule 43).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// The primary, because the member is no standby.
    Active,
    /// The primary, because the member holds its site's link.
    Holder,
    /// Nobody so far.
    Wait,
    /// This holder.
    Via(Voter),
}

impl Source {
    fn parse(word: &str) -> Option<Self> {
        match word {
            "active" => Some(Self::Active),
            "holder" => Some(Self::Holder),
            "wait" => Some(Self::Wait),
            _ => Voter::parse(word).map(Self::Via),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Active => f.write_str("active"),
            Self::Holder => f.write_str("holder"),
            Self::Wait => f.write_str("wait"),
            Self::Via(holder) => holder.fmt(f),
        }
    }
}

impl Request {
    pub fn parse(words: &[&[u8]]) -> Result<Self, PeerError> {
        let text = |at: usize| str::from_utf8(words.get(at)?).ok();
        let (id, number) = (|at| Id::parse(text(at)?), |at| parse_number(text(at)?));
        let is = |name: &str| text(0).is_some_and(|word| word.eq_ignore_ascii_case(name));
        let has = |lengths: &[usize]| lengths.contains(&words.len()).then_some(());
        let elect = || {
            let is_converted = text(4).is_some_and(|word| word.eq_ignore_ascii_case("shard"));
            has(&[4 + usize::from(is_converted)])?;
            Some(Self::Elect { group: id(1)?, epoch: number(2)?, candidate: id(3)?, is_converted })
        };
        let campaign = || has(&[3]).and(Some(Self::Stand { group: id(1)?, epoch: number(2)? }));
        let probe = || {
            let (group, epoch, primary) = (id(1)?, number(2)?, parse_host_port(text(4)?, text(5)?)?);
            let commit = if words.len() == 7 { number(6)? } else { 0 };
            has(&[6, 7]).and(Some(Self::Probe { group, epoch, number: number(3)?, primary, commit }))
        };
        let peers = || {
            let sender = Voter { id: id(2)?, address: parse_host_port(text(3)?, text(4)?)? };
            let asks_clock = text(5).is_some_and(|word| word.eq_ignore_ascii_case("clock"));
            has(&[5 + usize::from(asks_clock)]).and(Some(Self::Peers { group: id(1)?, sender, asks_clock }))
        };
        let busy = || {
            let leads = text(4).filter(|role| ["primary", "follower"].contains(role))? == "primary";
            has(&[5]).and(Some(Self::Busy { group: id(1)?, epoch: number(2)?, sender: id(3)?, leads }))
        };
        let leave = || has(&[3]).and(Some(Self::Leave { group: id(1)?, sender: id(2)? }));
        let check = || has(&[2, 3]).and(Some(Self::Check { group: id(1)?, is_padded: words.len() == 3 }));
        let history = || has(&[2]).and(Some(Self::History { group: id(1)? }));
        let standby = || {
            Some(Self::Standby(StandbyReport {
                site: text(1).filter(|site| base::site::is_name(site))?.to_owned(),
                address: parse_host_port(text(2)?, text(3)?)?,
                complete_until_ms: Some(number(4)? as i64).filter(|ms| *ms > 0),
                state: PeerState::parse(&words.get(5..)?.join(&b' '))?,
            }))
        };
        let status = || {
            let asks_crash = text(1).is_some_and(|word| word.eq_ignore_ascii_case("crash"));
            has(&[1 + usize::from(asks_crash)]).and(Some(if asks_crash { Self::CrashStatus } else { Self::Status }))
        };
        let (request, form) = if is("status") {
            (status(), "QUORUM STATUS")
        } else if is("elect") {
            (elect(), "QUORUM ELECT <group> <epoch> <id>")
        } else if is("probe") {
            (probe(), "QUORUM PROBE <group> <epoch> <number> <host> <port> [<commit offset>]")
        } else if is("stand") {
            (campaign(), "QUORUM STAND <group> <epoch>")
        } else if is("peers") {
            (peers(), "QUORUM PEERS <group> <id> <host> <port>")
        } else if is("busy") {
            (busy(), "QUORUM BUSY <group> <epoch> <id> <primary|follower>")
        } else if is("leave") {
            (leave(), "QUORUM LEAVE <group> <id>")
        } else if is("check") {
            (check(), "QUORUM CHECK <group> [<padding>]")
        } else if is("history") {
            (history(), "QUORUM HISTORY <group>")
        } else if is("standby") {
            (standby(), "QUORUM STANDBY <site> <host> <port> <complete until> <state>")
        } else {
            (None, "QUORUM STATUS, ELECT, PROBE, STAND, PEERS, BUSY, LEAVE, FOUND or FORGET")
        };
        request.ok_or(PeerError::Malformed(form))
    }

    /// The whole command.
    pub fn words(&self) -> Vec<String> {
        let text = match self {
            Self::Status => "QUORUM STATUS".into(),
            Self::CrashStatus => "QUORUM STATUS CRASH".into(),
            Self::Elect { group, epoch, candidate, is_converted } => {
                format!("QUORUM ELECT {group} {epoch} {candidate}{}", if *is_converted { " SHARD" } else { "" })
            }
            Self::Probe { group, epoch, number, primary: (host, port), commit } => {
                format!("QUORUM PROBE {group} {epoch} {number} {host} {port} {commit}")
            }
            Self::Stand { group, epoch } => format!("QUORUM STAND {group} {epoch}"),
            Self::Peers { group, sender: Voter { id, address: (host, port) }, asks_clock } => {
                format!("QUORUM PEERS {group} {id} {host} {port}{}", if *asks_clock { " CLOCK" } else { "" })
            }
            Self::History { group } => format!("QUORUM HISTORY {group}"),
            Self::Leave { group, sender } => format!("QUORUM LEAVE {group} {sender}"),
            Self::Check { group, is_padded: false } => format!("QUORUM CHECK {group}"),
            Self::Check { group, is_padded: true } => format!("QUORUM CHECK {group} {}", "=".repeat(PADDING_BYTES)),
            Self::Standby(StandbyReport { site, address: (host, port), complete_until_ms, state }) => {
                format!("QUORUM STANDBY {site} {host} {port} {} {state}", complete_until_ms.unwrap_or(0))
            }
            Self::Busy { group, epoch, sender, leads } => {
                format!("QUORUM BUSY {group} {epoch} {sender} {}", if *leads { "primary" } else { "follower" })
            }
        };
        text.split(' ').map(str::to_owned).collect()
    }

    /// Reads the line that answers this request, unless it cannot be its answer.
    pub fn parse_reply(&self, line: &[u8]) -> Option<Reply> {
        let text = str::from_utf8(line.strip_prefix(b"+")?).ok()?;
        let state = |text: &str| PeerState::parse(text.as_bytes());
        match (self, text.split_once(' ')) {
            (Self::CrashStatus, Some(("CRASHED", rest))) => state(rest).map(Reply::Crashed),
            (Self::Status | Self::CrashStatus, _) => state(text).map(Reply::State),
            (Self::Leave { .. }, _) if text == "WAIT" => Some(Reply::Wait),
            (Self::Leave { .. }, Some(("REFUSED", rest))) => state(rest).map(Reply::Refused),
            (Self::Stand { .. } | Self::Busy { .. } | Self::Leave { .. }, _) => (text == "OK").then_some(Reply::Ok),
            (
                Self::Elect { .. }
                | Self::Probe { .. }
                | Self::Peers { .. }
                | Self::Check { .. }
                | Self::History { .. }
                | Self::Standby(_),
                Some(("REFUSED", rest)),
            ) => state(rest).map(Reply::Refused),
            (Self::Peers { group, .. }, Some(("PEERS", rest))) => {
                let (unix_s, rest) = split_clock(rest)?;
                let (count, rest) = rest.split_once(' ')?;
                let count = parse_number(count).filter(|count| *count <= VOTERS_MAX as u64)? as usize;
                let mut words = rest.splitn(count + 1, ' ');
                let found = words.by_ref().take(count).map(Voter::parse).collect::<Option<_>>()?;
                Some(Reply::Peers(state(words.next()?).filter(|state| state.group == Some(*group))?, found, unix_s))
            }
            (Self::Elect { group, epoch, .. }, Some(("PROMISE", rest))) => {
                let (silent_ms, rest) = rest.split_once(' ')?;
                let state = state(rest).filter(|state| state.group == Some(*group) && state.promised == *epoch)?;
                Some(Reply::Promise(PeerState { silent_ms: parse_number(silent_ms)?, ..state }))
            }
            (Self::Probe { number, .. }, Some(("ALIVE", rest))) => {
                let (_, id) = rest.split_once(' ').filter(|(answered, _)| parse_number(answered) == Some(*number))?;
                Some(Reply::Alive(*number, Id::parse(id)?))
            }
            (Self::Standby(_), Some(("SOURCE", rest))) => {
                let [source, commit, primary] = rest.splitn(3, ' ').collect::<Vec<_>>()[..] else { return None };
                Some(Reply::Source(state(primary)?, Source::parse(source)?, parse_number(commit)?))
            }
            (Self::History { .. }, Some(("HISTORY", rest))) => {
                let (state, history) = SourceHistory::split(rest.as_bytes());
                Some(Reply::History(PeerState::parse(state)?, history?))
            }
            (Self::Check { .. }, Some(("CHECKED", rest))) => {
                let mut words = rest.splitn(3, ' ');
                let id = Id::parse(words.next()?)?;
                let sync_ms = words.next()?;
                let sync_ms = if sync_ms == "-" { None } else { Some(i64::try_from(parse_number(sync_ms)?).ok()?) };
                Some(Reply::Checked { id, sync_ms, is_padded: words.next().is_some() })
            }
            (
                Self::Elect { .. }
                | Self::Probe { .. }
                | Self::Peers { .. }
                | Self::Check { .. }
                | Self::History { .. }
                | Self::Standby(_),
                _,
            ) => None,
        }
    }
}

/// Takes the time of day off the beginning of an answer, if it is there.
fn split_clock(text: &str) -> Option<(Option<i64>, &str)> {
    let Some(text) = text.strip_prefix("clock:") else { return Some((None, text)) };
    let (unix_s, rest) = text.split_once(' ')?;
    Some((Some(unix_s.parse().ok()?), rest))
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    State(PeerState),
    /// The state of a voter whose calls show the primary's process gone (rule 66).
    Crashed(PeerState),
    Promise(PeerState),
    Refused(PeerState),
    /// The probe's number, and who answers.
    Alive(u64, Id),
    /// The server that answers, the voters that it reaches, and its time of day in Unix seconds if that was asked for.
    Peers(PeerState, Vec<Voter>, Option<i64>),
    /// The primary that answers, whom the standby is to follow, and the commit offset.
    Source(PeerState, Source, u64),
    /// The voter that answers, and the slowest of its last syncs in milliseconds, if it has measured any.
    Checked {
        id: Id,
        sync_ms: Option<i64>,
        is_padded: bool,
    },
    /// The server that answers, and what it says about its stream.
    History(PeerState, SourceHistory),
    /// The primary is replacing the voter that has sent `LEAVE`.
    Wait,
    Ok,
}

impl Reply {
    pub fn state(&self) -> Option<&PeerState> {
        match self {
            Self::State(state)
            | Self::Crashed(state)
            | Self::Promise(state)
            | Self::Refused(state)
            | Self::Peers(state, ..)
            | Self::History(state, _)
            | Self::Source(state, ..) => Some(state),
            Self::Alive(..) | Self::Checked { .. } | Self::Wait | Self::Ok => None,
        }
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::State(state) => state.fmt(f),
            Self::Crashed(state) => write!(f, "CRASHED {state}"),
            Self::Promise(state) => write!(f, "PROMISE {} {state}", state.silent_ms),
            Self::Refused(state) => write!(f, "REFUSED {state}"),
            Self::Alive(number, id) => write!(f, "ALIVE {number} {id}"),
            Self::Peers(state, found, unix_s) => {
                f.write_str("PEERS")?;
                if let Some(unix_s) = unix_s {
                    write!(f, " clock:{unix_s}")?;
                }
                write!(f, " {}", found.len())?;
                for voter in found {
                    write!(f, " {voter}")?;
                }
                write!(f, " {state}")
            }
            Self::Source(state, source, commit) => write!(f, "SOURCE {source} {commit} {state}"),
            Self::Checked { id, sync_ms, is_padded } => {
                match sync_ms {
                    Some(sync_ms) => write!(f, "CHECKED {id} {sync_ms}")?,
                    None => write!(f, "CHECKED {id} -")?,
                }
                if *is_padded { write!(f, " {}", "=".repeat(PADDING_BYTES)) } else { Ok(()) }
            }
            Self::History(state, history) => write!(f, "HISTORY {state} {history}"),
            Self::Wait => f.write_str("WAIT"),
            Self::Ok => f.write_str("OK"),
        }
    }
}

/// Why a peer's message changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum PeerError {
    /// The message does not have the expected form, which the field gives.
    #[error("ERR expected {0}")]
    Malformed(&'static str),
    /// The sender may not run `REPLICAOF`.
    #[error("NOPERM this user may not run 'replicaof', as a voter has to")]
    NoRight,
    /// The message is for a group that this server is not in.
    #[error("ERR this server is not a member of that group")]
    OtherGroup,
    /// The message's epoch is not this server's epoch, or is so far ahead that no election could follow.
    #[error("ERR this server does not accept that epoch")]
    Epoch,
    /// The server has not loaded its data yet.
    #[error("LOADING Redis is loading the dataset in memory")]
    Loading,
    /// Another running server has the sender's voter ID.
    // Members try again soon after an error that begins with BUSY.
    #[error(
        "BUSYID another running server has this voter ID. If this server's folder is a copy, stop it and delete its voter file"
    )]
    DuplicateId,
    /// The sender's handshake lacks `capa history`, so its release does not speak the whole protocol.
    #[error("NOQUORUM this replica's release is too old. {}", base::UPGRADE_CURE)]
    TooOld,
    /// The operator has removed the sender from the group.
    #[error(
        "NOMEMBER this machine has been removed from the group, and may be switched off. `rekindle group add` lets it in again"
    )]
    Removed,
    /// This server's cluster has forgotten the sender, or has not heard of it yet.
    #[error(
        "NOMEMBER the cluster does not know this node. If it was removed, switch it off, or add it again with an empty data directory"
    )]
    UnknownNode,
    /// The sender is in a standby site, and another member holds that site's link, or is about to.
    #[error("BUSYSITE this server feeds one member of each standby site, and the others follow that member")]
    NotHolder,
    /// This server follows another product, and passes its records on without keeping their rules.
    #[error("ERR this server follows one that knows no commit quorum")]
    BehindStranger,
}
