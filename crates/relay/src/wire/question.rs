//! The request by which a proxy asks a machine for its whereabouts, and tells its primary the news.
//!
//! ```text
//!   CLIENT RELAY where 1 [fence TAG …] [unreachable HOST:PORT …] [closed REASON:COUNT …] [left-in-doubt COUNT]
//!                        [version VERSION clients COUNT]
//! ```

use crate::wire::closure::Closure;
use crate::wire::tag::Tag;
use crate::wire::whereabouts::{MACHINES_MAX, is_word};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::HostPort;

const FENCE: &str = "fence";
const UNREACHABLE: &str = "unreachable";
const CLOSED: &str = "closed";
const LEFT_IN_DOUBT: &str = "left-in-doubt";
const VERSION: &str = "version";
const CLIENTS: &str = "clients";
/// A longer version is skipped, since the primary keeps it.
const VERSION_BYTES_MAX: usize = 32;

/// What a proxy says of itself, for the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    /// Its release. This is empty if the proxy has not told it.
    pub version: String,
    /// How many clients it has.
    pub clients: u32,
}

/// What a proxy tells its primary. Any answer confirms it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Question {
    /// Rule 25: the links that the primary is to close.
    pub fences: Vec<Tag>,
    /// Rule 29: all machines of the active site that the proxy cannot reach.
    pub unreachable: Vec<HostPort>,
    /// The sessions that the proxy has closed since its last confirmed question, for each of [`Closure::ALL`].
    pub closed: [u32; Closure::ALL.len()],
    /// The clients that have left since then while their write was in doubt.
    pub left_in_doubt: u32,
    /// The proxy's release and the number of its clients.
    pub profile: Profile,
}

impl Question {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let mut pairs: Vec<(&str, String)> = self.fences.iter().map(|tag| (FENCE, tag.encode())).collect();
        for (host, port) in &self.unreachable {
            pairs.push((UNREACHABLE, format!("{host}:{port}")));
        }
        for (closure, count) in Closure::ALL.into_iter().zip(self.closed) {
            if count > 0 {
                pairs.push((CLOSED, format!("{}:{count}", closure.word())));
            }
        }
        if self.left_in_doubt > 0 {
            pairs.push((LEFT_IN_DOUBT, format!("{}", self.left_in_doubt)));
        }
        if !self.profile.version.is_empty() {
            pairs.extend([(VERSION, self.profile.version.clone()), (CLIENTS, format!("{}", self.profile.clients))]);
        }

        let mut words = alloc::vec!["CLIENT", "RELAY", WHERE, "1"];
        for (name, value) in &pairs {
            words.extend([name, value.as_str()]);
        }
        resp::encode_command(out, words.into_iter().map(str::as_bytes));
    }

    /// Parses the arguments after `where 1`. `None` if a tag is malformed. All other pairs only inform, so those that are
    /// unknown or unreadable are skipped.
    pub fn parse<'a>(mut words: impl Iterator<Item = &'a [u8]>) -> Option<Self> {
        let mut question = Self::default();
        while let Some(name) = words.next() {
            let value = words.next();
            let is = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());

            if is(FENCE) {
                question.fences.push(Tag::parse(value?)?);
            } else if is(UNREACHABLE)
                && question.unreachable.len() < MACHINES_MAX
                && let Some((host, port)) = value.and_then(name_and_number)
            {
                question.unreachable.push((host.into(), port));
            } else if is(CLOSED)
                && let Some((word, count)) = value.and_then(name_and_number)
                && let Some(closure) = Closure::ALL.into_iter().find(|closure| closure.word() == word)
            {
                question.closed[closure as usize] = count;
            } else if is(LEFT_IN_DOUBT)
                && let Some(count) = value.and_then(number)
            {
                question.left_in_doubt = count;
            } else if is(CLIENTS)
                && let Some(count) = value.and_then(number)
            {
                question.profile.clients = count;
            } else if is(VERSION)
                && let Some(version) = value.filter(|value| value.len() <= VERSION_BYTES_MAX && is_word(value))
            {
                question.profile.version = String::from_utf8_lossy(version).into_owned();
            }
        }
        Some(question)
    }
}

fn number(value: &[u8]) -> Option<u32> {
    core::str::from_utf8(value).ok()?.parse().ok()
}

fn name_and_number<N: core::str::FromStr>(value: &[u8]) -> Option<(&str, N)> {
    let (name, number) = core::str::from_utf8(value).ok()?.rsplit_once(':')?;
    is_word(name.as_bytes()).then_some((name, number.parse().ok()?))
}

/// The word after `CLIENT RELAY` that introduces a session.
pub const SESSION: &str = "session";
/// The word that asks for a trunk.
pub const TRUNK: &str = "trunk";
/// The word that asks for a server's [`Whereabouts`](super::whereabouts::Whereabouts).
pub const WHERE: &str = "where";
