//! The scripts that a session relies on. They can be large, so they travel apart from the [`State`](crate::State).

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
