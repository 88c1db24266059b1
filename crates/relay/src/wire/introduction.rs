//! The request by which a relay introduces a session, and the answers to it.
//!
//! ```text
//!   REPLCONF relay ADDRESS state STATE written OFFSET [lost RUN-ID] [group GROUP] [group-name NAME]
//!            version 3 [link NUMBER] [contact TIE] [script SCRIPT …] [subscription NAME …]
//!            [once 1] [doubt DOUBT] [earlier TAG] [epoch EPOCH] [messages 1] [heard HEARD] [caches 1]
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

/// The version of the protocol. Both ends name it, and refuse a peer that names none or a lower one.
const VERSION: i64 = 3;
/// The words of an answer that name the [`VERSION`].
const VERSION_WORDS: &str = " version 3";
/// Why a relay or a proxy gives no client to a server.
pub(crate) const OUTDATED_SERVER: &str = "it runs a version of Rekindle that is too old. \
    Stop the old group and its proxies, install the new version, and start them";
/// The word after the version which says that the primary commits each message.
const MESSAGES: &str = " messages";
/// The word which says that the primary has restored the session's whole mode of tracking.
const TRACKING: &str = " tracking";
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
    /// The contact that the link is to belong to, in a commit quorum.
    pub tie: Option<Tie>,
    /// The relay asks for the receipts of writes and of messages. A server with renamed commands does not, because it
    /// cannot tell what a request does.
    pub wants_receipts: bool,
    /// Rule 47: the relay invalidates a client's cache when its session moves.
    pub flushes_caches: bool,
    /// The session's last link was lost with unanswered writes.
    pub doubt: Option<LinkDoubt>,
    /// The tag of the session's last link, by which a proxy proves that the session is its own.
    pub earlier: Option<Tag>,
}

/// Why a primary cannot use an introduction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadIntroduction {
    /// An argument is missing or unreadable.
    Malformed,
    /// The relay speaks a lower version of the protocol.
    Outdated,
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
            ("version", VERSION.to_string().into()),
        ];
        let optional = [
            ("link", (self.token.link_number > 0).then(|| self.token.link_number.to_string())),
            ("contact", self.tie.as_ref().map(Tie::encode)),
            ("lost", self.lost.clone()),
            ("group", self.group.clone()),
            ("group-name", self.group_name.clone()),
            ("epoch", self.epoch.map(|epoch| epoch.to_string())),
            ("once", self.wants_receipts.then(|| "1".into())),
            ("messages", self.wants_receipts.then(|| "1".into())),
            ("heard", self.token.heard.as_ref().map(Heard::encode)),
            ("caches", self.flushes_caches.then(|| "1".into())),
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
    ///
    /// # Errors
    /// If the introduction is malformed, or its relay is too old.
    pub fn parse(words: &[&[u8]]) -> Result<Self, BadIntroduction> {
        let introduction = Self::parse_pairs(words).ok_or(BadIntroduction::Malformed)?;
        let version = values_of(words, "version").next().and_then(parse_i64);
        if version < Some(VERSION) { Err(BadIntroduction::Outdated) } else { Ok(introduction) }
    }

    fn parse_pairs(words: &[&[u8]]) -> Option<Self> {
        let values = |name| values_of(words, name);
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
            // A link with an unreadable tie works, and stays untied.
            tie: value("contact").and_then(Tie::parse),
            wants_receipts: value("once") == Some(b"1"),
            flushes_caches: value("caches") == Some(b"1"),
            doubt,
            earlier: value("earlier").and_then(Tag::parse),
        })
    }
}

/// The values of all pairs with this name.
fn values_of<'a>(words: &[&'a [u8]], name: &str) -> impl Iterator<Item = &'a [u8]> {
    let (pairs, _) = words.as_chunks::<2>();
    pairs.iter().filter(move |pair| pair[0].eq_ignore_ascii_case(name.as_bytes())).map(|pair| pair[1])
}

/// How the two ends of a link notice that the other has fallen silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supervision {
    /// Only TCP tells them, as outside a commit quorum.
    None,
    /// The primary has tied the link to the contact with the relay.
    Tied,
    /// The link is a proxy's, and has a tag. The primary sends heartbeats, holds the link back while it hears none, and
    /// takes fences.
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
        /// The primary's commit quorum, if the introduction named one.
        group: Option<String>,
        /// How a silent link is noticed.
        supervision: Supervision,
        /// The primary commits each message. If the introduction had `heard`, the missed messages follow.
        has_messages: bool,
        /// Rule 47: the primary tracks keys in the mode that the session's state names.
        has_tracking: bool,
        /// The primary's epoch, if it is later than [`Introduction::epoch`].
        later_epoch: Option<u64>,
        /// The link's tag, if the relay has asked for receipts and the primary leads a commit quorum.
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
    /// The answer to [`BadIntroduction::Outdated`]. The relay passes it on to its client.
    pub fn for_outdated_relay() -> Self {
        Self::Denied(
            "The proxy or the relaying server runs a version of Rekindle that is too old for the primary. \
             Stop the old group and its proxies, install the new version, and start them"
                .into(),
        )
    }

    /// Writes the reply.
    pub fn encode(&self, out: &mut resp::Out) {
        let error = match self {
            Self::Relaying {
                run_id,
                history,
                group,
                supervision,
                has_messages,
                has_tracking,
                later_epoch,
                grant,
                resolution,
            } => {
                let group = group.as_deref().unwrap_or("-");
                let tie = if *supervision == Supervision::Tied { "tied" } else { "carried" };
                let once = match grant {
                    Some(Grant { tag, settled: Some(offset) }) => format!(" once {} {offset}", tag.encode()),
                    Some(Grant { tag, settled: None }) => format!(" once {} -", tag.encode()),
                    None => String::new(),
                };
                let messages = if *has_messages { MESSAGES } else { "" };
                let tracking = if *has_tracking { TRACKING } else { "" };
                let epoch = later_epoch.map(|epoch| format!("{EPOCH}{epoch}")).unwrap_or_default();
                let heard = if *supervision == Supervision::Heard { " heard" } else { "" };
                out.simple(&format!(
                    "RELAYING {run_id} {history} {group} {tie}{once}{VERSION_WORDS}{messages}{tracking}{epoch}{heard}"
                ));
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
                // The session waits, because the next primary may be a newer one.
                let Some((_, after_version)) = rest.split_once(VERSION_WORDS) else {
                    return Some(Self::Later(OUTDATED_SERVER.into()));
                };

                let mut words = rest.split(' ');
                Self::Relaying {
                    run_id: words.next()?.into(),
                    history: words.next()?.into(),
                    group: words.next().filter(|word| *word != "-").map(Into::into),
                    supervision: match words.next()? {
                        "tied" => Supervision::Tied,
                        _ if rest.contains(" once ") && rest.ends_with(" heard") => Supervision::Heard,
                        _ => Supervision::None,
                    },
                    has_messages: after_version.starts_with(MESSAGES),
                    has_tracking: after_version.contains(TRACKING),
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
