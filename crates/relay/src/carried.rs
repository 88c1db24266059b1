//! What a session relies on besides its [`State`](crate::State): scripts and subscriptions. Both can be large, so they travel apart from it.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The most scripts that move with a session.
pub const SCRIPTS_MAX: usize = 1000;
/// The maximum total size of a session's scripts, and that of its subscriptions.
pub const CARRIED_BYTES_MAX: usize = 4 << 20;
/// The maximum length of one script or one name. Any primary accepts an argument of this length and a short prefix.
pub const ITEM_BYTES_MAX: usize = 1_000_000;

/// The SHA-1 of a script's text.
pub type Sha = [u8; 20];

/// A script that a session's client may call by its SHA-1 alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Script {
    /// Its SHA-1.
    pub sha: Sha,
    /// It came with `SCRIPT LOAD`, so no primary may evict it.
    pub is_kept: bool,
    /// Its text. An introduction leaves the text out unless the primary has asked for it.
    pub text: Option<Arc<[u8]>>,
}

impl Script {
    /// Encodes the script as `k` (kept) or `e` (evictable), the SHA-1, and with `has_text` also `=` and the text.
    pub(crate) fn encode(&self, has_text: bool) -> Vec<u8> {
        let mut bytes = alloc::vec![if self.is_kept { b'k' } else { b'e' }];
        bytes.extend_from_slice(&self.sha);
        if has_text && let Some(text) = &self.text {
            bytes.push(b'=');
            bytes.extend_from_slice(text);
        }
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (letter, rest) = bytes.split_first()?;
        let is_kept = b"ek".iter().position(|known| known == letter)? == 1;
        let (sha, rest) = rest.split_first_chunk()?;
        let text = if rest.is_empty() { None } else { Some(rest.strip_prefix(b"=")?.into()) };
        Some(Self { sha: *sha, is_kept, text })
    }

    pub(crate) fn text_len(&self) -> usize {
        self.text.as_ref().map_or(0, |text| text.len())
    }
}

/// The three name spaces of Pub/Sub.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SubscriptionKind {
    /// `SUBSCRIBE`.
    Channel = b'c' as isize,
    /// `PSUBSCRIBE`.
    Pattern = b'p' as isize,
    /// `SSUBSCRIBE`.
    Shard = b's' as isize,
}

/// One subscription of a session that is between two primaries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subscription {
    /// Its name space.
    pub kind: SubscriptionKind,
    /// The channel or the pattern.
    pub name: Vec<u8>,
}

impl Subscription {
    /// What a subscription with this name counts against [`CARRIED_BYTES_MAX`]. The addition covers its frame or its arguments.
    pub fn size_of(name: &[u8]) -> usize {
        name.len() + 32
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        [&[self.kind as u8], &self.name[..]].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (letter, name) = bytes.split_first()?;
        let kinds = [SubscriptionKind::Channel, SubscriptionKind::Pattern, SubscriptionKind::Shard];
        Some(Self { kind: kinds.into_iter().find(|kind| *kind as u8 == *letter)?, name: name.to_vec() })
    }
}

/// The texts of the scripts of a relay's sessions. The connections of one application have the same scripts, so each text is kept once.
#[derive(Debug, Default)]
pub(crate) struct ScriptTexts {
    /// Each text, and the number of sessions that have it.
    texts: BTreeMap<Sha, (Arc<[u8]>, usize)>,
}

impl ScriptTexts {
    /// A session has got this script. Replaces the script's text with the shared one.
    pub fn share(&mut self, script: &mut Script) {
        let own = script.text.take().expect("a relay has the texts of its scripts");
        let (text, sessions) = self.texts.entry(script.sha).or_insert((own, 0));
        *sessions += 1;
        script.text = Some(text.clone());
    }

    /// A session no longer has these scripts, or has left the relay.
    pub fn release(&mut self, scripts: &[Script]) {
        for script in scripts {
            let (_, sessions) = self.texts.get_mut(&script.sha).expect("the script was shared");
            *sessions -= 1;
            if *sessions == 0 {
                self.texts.remove(&script.sha);
            }
        }
    }

    /// The sum over all texts of the sessions that have it.
    pub fn uses(&self) -> usize {
        self.texts.values().map(|(_, sessions)| sessions).sum()
    }
}
