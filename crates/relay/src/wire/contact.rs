//! The contact between a relay and the primary of its commit quorum. The relay's links last only as long as that contact.
//!
//! ```text
//!   relay ── one more link: REPLCONF relay-contact TIE, then a line feed every 250 ms ──► primary
//!         ◄── +OK, then a line feed every 250 ms ──────────────────────────────────────
//! ```
//! An end that hears nothing of the other for [`LAPSE_MS`] drops all links of the present *term*, and the relay begins the next term. An end
//! that has not noticed the lapse learns of it from the term in the next introduction, or from the answer to that.
//!
//! `primary/contacts.rs` and `replica/contact.rs` have the two ends.

use alloc::format;
use alloc::string::String;
use base::HostPort;

/// How long a session waits for the report of a primary whose contact is about to lapse. No lapse would end that wait,
/// because the next primary takes the contact over.
pub const LAST_CHANCE_MS: i64 = 500;

/// The `REPLCONF` option that opens the contact link.
pub const CONTACT_OPTION: &str = "relay-contact";
/// The `REPLCONF` option by which a busy server's other thread says that the server is alive.
pub const BUSY_OPTION: &str = "relay-busy";
/// What each end sends over the contact link. A server skips an empty line.
pub const BEAT: &[u8] = b"\n";
/// The contact lapses after this much silence.
pub const LAPSE_MS: i64 = 3000;
/// A primary that has been silent for this long is not handing its role over, so no report of it is waited for.
pub const SILENT_MS: i64 = 700;
/// The period of the beats, and of each end's check.
pub const BEAT_MS: i64 = 250;
/// The longest time for which replication alone keeps the contact up.
const REPLICATION_MS: i64 = 30_000;
/// The maximum length of a tie. A host name has at most 255 bytes.
const TIE_BYTES_MAX: usize = 400;

// The primary counts bytes at its next check, may notice the silence a check late, and checks once more after a stall of its own.
const _: () = assert!(LAPSE_MS + 3 * BEAT_MS < 4000);
// A relay may hear of a new primary just before the check that would have found the lapse.
const _: () = assert!(LAPSE_MS + BEAT_MS + LAST_CHANCE_MS < 4000);

/// The contact that a link belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tie {
    /// The relay's run ID.
    pub relay: String,
    /// Counts the contacts of that relay which have ended.
    pub term: u64,
    /// The relay's ordinary port. An empty host stands for the address that the link comes from.
    pub address: HostPort,
}

impl Tie {
    pub(crate) fn encode(&self) -> String {
        let Self { relay, term, address: (host, port) } = self;
        format!("{relay} {term} {} {port}", if host.is_empty() { "-" } else { host })
    }

    /// Parses `RUN-ID TERM HOST|- PORT`.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        if bytes.len() > TIE_BYTES_MAX || !bytes.iter().all(|byte| *byte == b' ' || byte.is_ascii_graphic()) {
            return None;
        }
        let mut words = core::str::from_utf8(bytes).ok()?.split(' ');
        let (relay, term, host, port) = (words.next()?, words.next()?, words.next()?, words.next()?);
        let host = if host == "-" { "" } else { host };
        Some(Self { relay: relay.into(), term: term.parse().ok()?, address: (host.into(), port.parse().ok()?) })
    }
}

/// How long one end has heard nothing of the other.
#[derive(Clone, Copy, Debug)]
pub struct Silence {
    pub heard_ms: i64,
    /// When bytes last arrived over the replication link between the two servers.
    replicated_ms: i64,
    checked_ms: i64,
    /// The last check has put a lapse off, because this server had stalled.
    is_excused: bool,
}

impl Silence {
    pub fn new(now_ms: i64) -> Self {
        Self { heard_ms: now_ms, replicated_ms: now_ms, checked_ms: now_ms, is_excused: false }
    }

    /// A beat, a busy notice or bytes of a session have arrived.
    #[inline]
    pub fn hear(&mut self, now_ms: i64) {
        self.heard_ms = now_ms;
    }

    /// Replication has brought bytes. When the stream fills a slow link, the beats are late or lost.
    pub fn hear_replication(&mut self, now_ms: i64) {
        self.replicated_ms = now_ms.min(self.heard_ms + REPLICATION_MS);
    }

    pub fn length_ms(&self, now_ms: i64) -> i64 {
        now_ms - self.heard_ms.max(self.replicated_ms)
    }

    /// Checks whether the contact has lapsed. After a stall of this server, beats may be waiting unread, so the next check decides.
    pub fn check(&mut self, now_ms: i64) -> bool {
        let has_stalled = now_ms - core::mem::replace(&mut self.checked_ms, now_ms) > 2 * BEAT_MS;
        let is_over = self.length_ms(now_ms) >= LAPSE_MS;
        self.is_excused = is_over && has_stalled && !self.is_excused;
        is_over && !self.is_excused
    }
}
