//! The request by which a relay introduces a session, and the answers to it.
//!
//! ```text
//!   REPLCONF relay ADDRESS state STATE written OFFSET [lost RUN-ID] [group GROUP] [group-name NAME]
//!            [version 2|3] [link NUMBER] [contact TIE] [script SCRIPT …] [subscription NAME …]
//!            [once 1] [doubt DOUBT] [earlier TAG] [epoch EPOCH] [messages 1] [heard HEARD]
//! ```
//! A [proxy](crate::proxy) sends `CLIENT RELAY session` and the same pairs.

use crate::wire::contact::Tie;
use crate::wire::doubt::{LinkDoubt, Resolution};
use crate::wire::question::SESSION;
use crate::wire::scripts::{SCRIPTS_MAX, Script};
use crate::wire::subscriptions::{Heard, Subscription};
use crate::wire::tag::{Grant, Tag};
use crate::wire::token::SessionToken;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::HostPort;
use base::num::parse_i64;
use core::net::SocketAddr;

/// The words of an answer that confirm [`Introduction::is_exact`].
const EXACT: &str = " version 3";
/// The word after those that confirms [`Introduction::wants_messages`].
const MESSAGES: &str = " messages";
/// What precedes the epoch in an answer.
const EPOCH: &str = " epoch ";

/// The request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Introduction {
    /// The client's `ip:port`. A proxy names none.
    pub address: Option<String>,
    /// The session's state.
    pub token: SessionToken,
    /// The run ID of the primary whose link ended without an `M` frame. If that process is still running, it closed the session on purpose.
    pub lost: Option<String>,
    /// The commit quorum that the primary must belong to.
    pub group: Option<String>,
    /// The relay's `group-name`.
    pub group_name: Option<String>,
    /// The lowest epoch that the primary may have. Only a proxy names one.
    pub epoch: Option<u64>,
    /// The relay carries scripts and subscriptions. One of an earlier release does not, and knows none of their frames.
    pub carries: bool,
    /// Rule 30: the relay keeps each state with its frame, so that it knows the state at each point from which requests
    /// can run again. It then also continues after set-up requests, and in transactions. This implies `carries`.
    pub is_exact: bool,
    /// The contact that the link is to belong to, in a commit quorum.
    pub tie: Option<Tie>,
    /// The relay knows receipts.
    pub wants_receipts: bool,
    /// Rule 35: the relay also knows the receipts of messages. A proxy then knows the frames `U` and `H` too.
    pub wants_messages: bool,
    /// The session's last link was lost with unanswered writes.
    pub doubt: Option<LinkDoubt>,
    /// The tag of the session's last link, by which a proxy proves that the session is its own.
    pub earlier: Option<Tag>,
}

impl Introduction {
    /// Whether `rekindle proxy` brings the session.
    pub fn is_of_proxy(&self) -> bool {
        self.address.is_none()
    }

    /// Writes the request. `has_text` says for the index of each script whether its text is sent.
    pub(crate) fn encode(&self, has_text: impl Fn(usize) -> bool, out: &mut Vec<u8>) {
        let mut pairs: Vec<(&str, Vec<u8>)> = alloc::vec![
            ("relay", self.address.as_deref().unwrap_or(SESSION).into()),
            ("state", self.token.state.clone()),
            ("written", self.token.written.to_string().into()),
        ];
        let optional = [
            ("version", self.carries.then(|| if self.is_exact { "3" } else { "2" }.into())),
            ("link", (self.token.link_number > 0).then(|| self.token.link_number.to_string())),
            ("contact", self.tie.as_ref().map(Tie::encode)),
            ("lost", self.lost.clone()),
            ("group", self.group.clone()),
            ("group-name", self.group_name.clone()),
            ("epoch", self.epoch.map(|epoch| epoch.to_string())),
            ("once", self.wants_receipts.then(|| "1".into())),
            ("messages", self.wants_messages.then(|| "1".into())),
            ("heard", self.token.heard.as_ref().map(Heard::encode)),
            ("earlier", self.earlier.map(Tag::encode)),
        ];
        for (name, value) in optional {
            pairs.extend(value.map(|value| (name, value.into())));
        }
        pairs.extend(self.doubt.as_ref().map(|doubt| ("doubt", doubt.encode())));
        for (index, script) in self.token.scripts.iter().enumerate() {
            pairs.push(("script", script.encode(has_text(index))));
        }
        for subscription in &self.token.subscriptions {
            pairs.push(("subscription", subscription.encode()));
        }
        let mut words: Vec<&[u8]> = alloc::vec![if self.address.is_some() { b"REPLCONF" } else { b"CLIENT" }];
        for (name, value) in &pairs {
            words.extend([name.as_bytes(), value]);
        }
        resp::encode_command(out, words.into_iter());
    }

    /// Parses the arguments of `REPLCONF` or `CLIENT`. Unknown pairs are skipped.
    pub fn parse(words: &[&[u8]]) -> Option<Self> {
        let values = |name: &'static str| {
            words
                .as_chunks::<2>()
                .0
                .iter()
                .filter(move |pair| pair[0].eq_ignore_ascii_case(name.as_bytes()))
                .map(|pair| pair[1])
        };
        let value = |name| values(name).next();
        let address = core::str::from_utf8(value("relay")?).ok()?;
        let is_proxy = address.eq_ignore_ascii_case(SESSION);
        if !is_proxy {
            address.parse::<SocketAddr>().ok()?;
        }
        if values("script").count() > SCRIPTS_MAX {
            return None;
        }
        // Skipping this would let a subscriber continue without its replay.
        let heard = match value("heard") {
            Some(bytes) => Some(Heard::parse(bytes)?),
            None => None,
        };
        let token = SessionToken {
            heard,
            state: value("state")?.to_vec(),
            written: parse_i64(value("written")?)?.try_into().ok()?,
            scripts: values("script").map(Script::decode).collect::<Option<_>>()?,
            subscriptions: values("subscription").map(Subscription::decode).collect::<Option<_>>()?,
            link_number: value("link").map_or(Some(0), parse_i64)?.try_into().ok()?,
        };
        // Skipping a doubt would run its writes again.
        let doubt = match value("doubt") {
            Some(bytes) => Some(LinkDoubt::parse(bytes)?),
            None => None,
        };
        let text = |name| value(name).map(|word| String::from_utf8_lossy(word).into());
        Some(Self {
            address: (!is_proxy).then(|| address.into()),
            token,
            lost: text("lost"),
            group: text("group"),
            group_name: text("group-name"),
            epoch: text("epoch").and_then(|epoch: String| epoch.parse().ok()),
            carries: value("version").and_then(parse_i64) >= Some(2),
            is_exact: value("version").and_then(parse_i64) >= Some(3),
            // A link with an unreadable tie works, and stays untied.
            tie: value("contact").and_then(Tie::parse),
            wants_receipts: value("once") == Some(b"1"),
            wants_messages: value("messages") == Some(b"1"),
            doubt,
            earlier: value("earlier").and_then(Tag::parse),
        })
    }
}

/// What a primary does for a link besides running its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    /// Nothing: the primary or the relay runs an earlier release.
    Basic,
    /// The primary has restored the session's scripts and subscriptions, and reports new ones.
    Carried,
    /// As with `Carried`, and the primary has tied the link to the contact with the relay.
    Tied,
    /// As with `Carried`, for a proxy's link with a tag. The primary sends heartbeats, holds the link back while it
    /// hears none, and takes fences.
    Heard,
}

/// What a server answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The connection now carries the session, and frames follow.
    Relaying {
        /// The primary's run ID.
        run_id: String,
        /// The primary's replication ID.
        history: String,
        /// The primary's commit quorum, if the introduction named one. Earlier releases omit it.
        group: Option<String>,
        /// What else the primary does.
        support: Support,
        /// Both ends follow [`Introduction::is_exact`].
        is_exact: bool,
        /// The primary commits each message. If the introduction had `heard`, the missed messages follow.
        has_messages: bool,
        /// The primary's epoch, if it is later than [`Introduction::epoch`]. Earlier releases omit it.
        later_epoch: Option<u64>,
        /// The link's tag, if the relay has asked for receipts and the primary knows them.
        grant: Option<Grant>,
        /// The answer to the introduction's doubt. It follows the line as a frame.
        resolution: Option<Box<Resolution>>,
    },
    /// The primary needs the texts of some scripts. The list says for each script of the introduction whether it is one of them.
    NeedsScripts(Vec<bool>),
    /// The term of the introduction's tie is over.
    Lapsed,
    /// The answering server is a replica of the given address.
    Follows(HostPort),
    /// The answering server does not serve clients now, for this reason.
    Later(String),
    /// The client may not connect, and is told this reason.
    Denied(String),
    /// The session cannot continue, for this reason. The client's connection is closed without an error reply, as after a crash.
    Gone(String),
}

impl Answer {
    /// Writes the reply.
    pub fn encode(&self, out: &mut resp::Out) {
        let error = match self {
            Self::Relaying {
                run_id,
                history,
                group,
                support,
                is_exact,
                has_messages,
                later_epoch,
                grant,
                resolution,
            } => {
                let rest = match (support, group.as_deref()) {
                    (Support::Basic, None) => String::new(),
                    (Support::Basic, Some(group)) => format!(" {group}"),
                    (Support::Carried | Support::Heard, group) => format!(" {} carried", group.unwrap_or("-")),
                    (Support::Tied, group) => format!(" {} tied", group.unwrap_or("-")),
                };
                let once = match grant {
                    Some(Grant { tag, settled: Some(offset) }) => format!(" once {} {offset}", tag.encode()),
                    Some(Grant { tag, settled: None }) => format!(" once {} -", tag.encode()),
                    None => String::new(),
                };
                let version = if *is_exact { EXACT } else { "" };
                let messages = if *has_messages { MESSAGES } else { "" };
                let epoch = later_epoch.map(|epoch| format!("{EPOCH}{epoch}")).unwrap_or_default();
                let heard = if *support == Support::Heard { " heard" } else { "" };
                out.simple(&format!("RELAYING {run_id} {history}{rest}{once}{version}{messages}{epoch}{heard}"));
                if let Some(resolution) = resolution {
                    resolution.encode(&mut out.buf);
                }
                return;
            }
            Self::NeedsScripts(needed) => {
                format!(
                    "NOSCRIPT {}",
                    needed.iter().map(|is_needed| if *is_needed { '1' } else { '0' }).collect::<String>()
                )
            }
            Self::Lapsed => "LAPSED The contact with this relay has lapsed".into(),
            Self::Follows((host, port)) => format!("FOLLOWS {host} {port}"),
            Self::Later(why) => format!("TRYAGAIN {why}"),
            Self::Denied(why) => format!("DENIED {why}"),
            Self::Gone(why) => format!("GONE {why}"),
        };
        out.error(error.as_bytes());
    }

    /// Reads the text of a status or an error.
    pub(crate) fn parse(line: &str) -> Option<Self> {
        let (code, rest) = line.split_once(' ')?;
        Some(match code {
            "RELAYING" => {
                let mut words = rest.split(' ');
                Self::Relaying {
                    run_id: words.next()?.into(),
                    history: words.next()?.into(),
                    group: words.next().filter(|word| *word != "-").map(Into::into),
                    support: match words.next() {
                        Some("tied") => Support::Tied,
                        Some(_) if rest.contains(" once ") && rest.ends_with(" heard") => Support::Heard,
                        Some(_) => Support::Carried,
                        None => Support::Basic,
                    },
                    is_exact: rest.contains(EXACT),
                    has_messages: rest.split_once(EXACT).is_some_and(|(_, later)| later.starts_with(MESSAGES)),
                    later_epoch: rest.split_once(EPOCH).and_then(|(_, later)| later.split(' ').next()?.parse().ok()),
                    grant: match words.next() {
                        Some("once") => Some(Grant {
                            tag: Tag::parse(words.next()?.as_bytes())?,
                            settled: words.next()?.parse().ok(),
                        }),
                        Some(_) | None => None,
                    },
                    resolution: None,
                }
            }
            "NOSCRIPT" => Self::NeedsScripts(rest.bytes().map(|digit| digit == b'1').collect()),
            "LAPSED" => Self::Lapsed,
            "FOLLOWS" => {
                let (host, port) = rest.rsplit_once(' ')?;
                Self::Follows((host.into(), port.parse().ok()?))
            }
            "TRYAGAIN" => Self::Later(rest.into()),
            "DENIED" => Self::Denied(rest.into()),
            "GONE" => Self::Gone(rest.into()),
            _ => return None,
        })
    }
}
