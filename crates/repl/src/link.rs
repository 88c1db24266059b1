//! The link to the primary: when it is tried, how the primary is asked, what becomes of the data meanwhile.
//!
//! ```text
//!   Idle ─► Waiting ─► Connecting ─► Handshake ─┬─► Announced ─► Receiving ─► Up
//!              ▲                                └──── partial resync ─────────▲
//!              └──────────── any failure: again after a second, or later ─────┘
//! ```
//! `Idle` lasts while the data of the start is being loaded. An attempt that fails for a reason that most likely stays is followed by
//! ever longer pauses, so that a primary is not asked for everything each second in vain.
//!
//! Limits: a line of the handshake has 4 KiB at most; a primary that does not read what it is asked may send 64 KiB meanwhile.

use crate::arrival::Arrival;
use crate::breakage::Breakage;
use crate::handshake::Handshake;
use crate::heartbeat::Heartbeats;
use crate::mutants::{Mutant, breaks};
use crate::replacement::Offer;
use crate::settings::DataPolicy;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

/// A line of the handshake longer than this is none.
pub(crate) const LINE_BYTES_MAX: usize = 4096;
/// So much may come from the primary while it has not read what it is asked.
pub(crate) const EARLY_BYTES_MAX: usize = 64 << 10;
/// How long after a failure the next attempt begins.
pub(crate) const RETRY_MS: i64 = 1000;
/// The same while the primary may be starting again.
const SOON_MS: i64 = 100;
/// For how long after the loss of the link that is so.
const RESTART_MS: i64 = 2000;
/// How long it waits at most where attempts fail for a reason that stays.
pub(crate) const RETRY_MS_MAX: i64 = 60_000;
/// The same where the primary has refused the handshake, which costs it nothing.
pub(crate) const REFUSED_MS_MAX: i64 = 5000;

/// How far the link is.
#[derive(Debug)]
pub enum LinkState {
    /// No attempt is due: the server has not begun to serve, follows nobody, or stands for election.
    Idle,
    /// The next attempt begins at this time.
    Waiting {
        /// When.
        until_ms: i64,
    },
    /// The primary is being looked up and connected to.
    Connecting,
    /// The primary is being asked.
    Handshake {
        /// Where the exchange stands.
        exchange: Box<Handshake>,
        /// What the primary has sent and was not read yet.
        input: Vec<u8>,
        /// Our last words are still on their way.
        sending: bool,
    },
    /// The primary is about to send everything.
    Announced {
        /// Where its data stands.
        offer: Offer,
        /// What has come beyond the announcement.
        input: Vec<u8>,
    },
    /// Its data is being received and built.
    Receiving {
        /// Where its data stands.
        offer: Offer,
        /// What becomes of the old data meanwhile.
        old_data: OldData,
        /// Since when.
        since_ms: i64,
    },
    /// The stream flows.
    Up,
}

/// What a full sync leaves of the old data while it is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldData {
    /// It is served; the new data goes into a file.
    Kept,
    /// It is served, since it has the same history; the new data is built beside it.
    Served,
    /// It is kept and not served; the new data is built beside it.
    Hidden,
    /// It is gone.
    Dropped,
}

impl OldData {
    pub(crate) fn choose(policy: DataPolicy, same_history: bool, is_empty: bool) -> Self {
        match policy {
            DataPolicy::SwapDb => Self::beside_new_data(same_history),
            DataPolicy::FlushBeforeLoad => Self::Dropped,
            DataPolicy::OnEmptyDb | DataPolicy::Disabled => Self::until_file_is_whole(is_empty),
        }
    }

    /// While the new data is built beside it, the old data is served only if both have the same history.
    fn beside_new_data(same_history: bool) -> Self {
        if breaks(Mutant::OldDataIsServed) {
            return Self::Served;
        }
        if same_history { Self::Served } else { Self::Hidden }
    }

    /// The old data stays until the new data is in a file. Without old data a file would protect nothing.
    fn until_file_is_whole(is_empty: bool) -> Self {
        if breaks(Mutant::OldDataGoesFirst) {
            return Self::Dropped;
        }
        if is_empty { Self::Dropped } else { Self::Kept }
    }
}

/// A replica's link to its primary, through all attempts to connect.
#[derive(Debug)]
pub struct Link {
    pub(crate) primary: (String, u16),
    /// A former primary of a commit quorum has a link to nobody.
    pub(crate) is_named: bool,
    pub(crate) state: LinkState,
    /// When anything was last heard.
    pub(crate) heard_ms: i64,
    pub(crate) arrival: Arrival,
    /// The empty lines that the primary has sent while it prepared a full sync.
    pub(crate) keepalives: u64,
    /// Since when no stream flows, whoever sent the last one; nothing if none ever did.
    pub(crate) down_since_ms: Option<i64>,
    /// The server has started as this primary's replica, with data that most likely came from it.
    pub(crate) from_start: bool,
    /// When this primary's stream began to flow; nothing if it never did.
    pub(crate) up_since_ms: Option<i64>,
    /// Those that came since it is up, or was up last.
    pub(crate) heartbeats: Heartbeats,
    /// Since when it offers another history that ends before our data.
    shorter_since_ms: Option<i64>,
    /// When it last answered that it cannot serve replicas.
    idle_at_ms: Option<i64>,
    /// For how long it has answered so since the link went down.
    idle_ms: i64,
    /// Attempts in a row that failed for a reason that most likely stays; a link that was up for long ends the row.
    refusals: u32,
    /// How often its stream broke, and why.
    pub(crate) breakage: Breakage,
    /// Full syncs that have broken off since the link was up.
    broken_receptions: u8,
    /// A link that was lost has been tried again at once. The next time it waits, unless it was up for a while.
    retried_at_once: bool,
}

impl Link {
    pub(crate) fn new(primary: (String, u16), down_since_ms: Option<i64>) -> Self {
        Self {
            primary,
            is_named: true,
            from_start: false,
            state: LinkState::Idle,
            heard_ms: 0,
            arrival: Arrival::default(),
            keepalives: 0,
            down_since_ms,
            up_since_ms: None,
            heartbeats: Heartbeats::default(),
            shorter_since_ms: None,
            idle_at_ms: None,
            idle_ms: 0,
            refusals: 0,
            breakage: Breakage::default(),
            broken_receptions: 0,
            retried_at_once: false,
        }
    }

    /// The primary's address as it was named, or `?` and 0.
    pub fn primary(&self) -> &(String, u16) {
        &self.primary
    }

    /// How far it is.
    pub fn state(&self) -> &LinkState {
        &self.state
    }

    /// How often its stream broke, and why it is broken now.
    pub fn breakage(&self) -> &Breakage {
        &self.breakage
    }

    /// When anything was last heard.
    pub fn heard_ms(&self) -> i64 {
        self.heard_ms
    }

    /// Since when no stream flows, whoever sent the last one; nothing if none ever did.
    pub fn down_since_ms(&self) -> Option<i64> {
        self.down_since_ms
    }

    /// `master_link_down_since_seconds`, or -1 if no stream ever flowed.
    ///
    /// Redis's sentinels wait 20 s for a primary that says it is a replica, and then promote no replica whose link has been down for
    /// long. So on a server that `is_watched`, the time in which the primary took no writes does not count.
    pub fn down_s(&self, now_ms: i64, is_watched: bool) -> i64 {
        let Some(since_ms) = self.down_since_ms else { return -1 };
        let down_ms = now_ms - since_ms;
        let idle_ms = if is_watched { self.idle_ms } else { 0 };
        // Sentinels read 0 as a link that is up.
        (down_ms - idle_ms).max(down_ms.min(1000)) / 1000
    }

    /// The primary answers that it cannot serve replicas.
    pub(crate) fn found_idle(&mut self, now_ms: i64) {
        // After a longer gap an attempt has gone unanswered, and the primary may have taken writes meanwhile.
        if let Some(then_ms) = self.idle_at_ms.replace(now_ms).filter(|then_ms| now_ms - then_ms < 2 * RETRY_MS) {
            self.idle_ms += now_ms - then_ms;
        }
    }

    /// How old our data is, milliseconds; nothing while the primary has not told the time. It does so every `period_ms` as a rule.
    pub fn data_age_ms(&self, now_ms: i64, period_ms: i64) -> Option<i64> {
        self.heartbeats.age_ms(now_ms, period_ms)
    }

    /// How often the primary has said that it is still preparing a full sync.
    pub fn keepalives(&self) -> u64 {
        self.keepalives
    }

    /// Whether the stream flows.
    #[inline]
    pub fn is_up(&self) -> bool {
        matches!(self.state, LinkState::Up)
    }

    /// Whether the stream has flowed since we began to follow this primary.
    pub(crate) fn was_ever_up(&self) -> bool {
        self.up_since_ms.is_some()
    }

    /// What becomes of the old data while everything is received; nothing at other times.
    pub fn receiving(&self) -> Option<OldData> {
        if let LinkState::Receiving { old_data, .. } = self.state { Some(old_data) } else { None }
    }

    /// The state as `ROLE` names it.
    pub fn state_name(&self) -> &'static str {
        match self.state {
            LinkState::Idle | LinkState::Waiting { .. } => "connect",
            LinkState::Connecting => "connecting",
            LinkState::Handshake { .. } => "handshake",
            LinkState::Announced { .. } | LinkState::Receiving { .. } => "sync",
            LinkState::Up => "connected",
        }
    }

    /// The attempt is over, whatever it was doing.
    pub(crate) fn leave(&mut self, now_ms: i64) {
        if self.is_up() {
            self.down_since_ms = Some(now_ms);
            let was_up_ms = now_ms - self.up_since_ms.expect("set when it came up");
            self.retried_at_once &= was_up_ms < RETRY_MS;
            if was_up_ms >= RETRY_MS_MAX {
                self.refusals = 0;
            }
        }
        self.state = LinkState::Idle;
    }

    pub(crate) fn come_up(&mut self, now_ms: i64) {
        self.state = LinkState::Up;
        self.heard_ms = now_ms;
        self.arrival = Arrival::default();
        self.up_since_ms = Some(now_ms);
        self.shorter_since_ms = None;
        self.broken_receptions = 0;
        self.idle_at_ms = None;
        self.idle_ms = 0;
        self.heartbeats = Heartbeats::default();
        self.breakage.end();
    }

    /// The primary offers another history, which may end before our data. Returns since when it is known to lack some of that, which its
    /// new writes do not make up for; nothing where it never had the history of our data.
    pub(crate) fn offers_history(&mut self, now_ms: i64, is_shorter: bool) -> Option<i64> {
        if is_shorter && (self.was_ever_up() || self.from_start) {
            self.shorter_since_ms.get_or_insert(now_ms);
        }
        self.shorter_since_ms
    }

    /// A full sync has broken off: how long the next attempt waits, milliseconds. The pause grows from the third time in a row.
    pub(crate) fn reception_broke(&mut self) -> i64 {
        self.broken_receptions = self.broken_receptions.saturating_add(1);
        (RETRY_MS * (i64::from(self.broken_receptions) - 1)).clamp(RETRY_MS, REFUSED_MS_MAX)
    }

    /// An attempt has failed for a reason that most likely stays: how long the next one waits, milliseconds, of which there are `max_ms` at
    /// most.
    pub(crate) fn refused(&mut self, max_ms: i64) -> i64 {
        let wait_ms = (RETRY_MS << self.refusals.min(10)).min(max_ms);
        self.refusals += 1;
        wait_ms
    }

    /// The primary can't be reached, or is not ready: how long the next attempt waits, milliseconds.
    pub(crate) fn reconnect_delay_ms(&self, now_ms: i64) -> i64 {
        if self.down_since_ms.is_some_and(|since_ms| now_ms - since_ms < RESTART_MS) { SOON_MS } else { RETRY_MS }
    }

    /// A link that was up is lost: whether the next attempt begins at once.
    pub(crate) fn retries_at_once(&mut self) -> bool {
        !core::mem::replace(&mut self.retried_at_once, true)
    }

    /// What made attempts fail may have changed: the next one begins now.
    pub(crate) fn retry_now(&mut self, now_ms: i64) {
        self.refusals = 0;
        if let LinkState::Waiting { until_ms } = &mut self.state {
            *until_ms = now_ms;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_data_is_given_up_only_where_the_operator_allows_it_or_there_is_none() {
        use DataPolicy::{Disabled, FlushBeforeLoad, OnEmptyDb, SwapDb};
        for (policy, same_history, is_empty, expected) in [
            (Disabled, true, false, OldData::Kept),
            (Disabled, false, true, OldData::Dropped),
            (OnEmptyDb, false, false, OldData::Kept),
            (OnEmptyDb, false, true, OldData::Dropped),
            (SwapDb, true, false, OldData::Served),
            (SwapDb, false, false, OldData::Hidden),
            (FlushBeforeLoad, true, false, OldData::Dropped),
        ] {
            assert_eq!(OldData::choose(policy, same_history, is_empty), expected, "{policy:?}");
        }
    }

    #[test]
    fn full_syncs_that_keep_breaking_are_retried_less_often() {
        let mut link = Link::new(("primary".into(), 1), None);
        assert_eq!([(); 7].map(|()| link.reception_broke() / 1000), [1, 1, 2, 3, 4, 5, 5]);
        link.come_up(0);
        assert_eq!(link.reception_broke(), 1000);
    }

    #[test]
    fn refusals_in_a_row_are_followed_by_ever_longer_pauses() {
        let mut link = Link::new((String::from("a"), 1), None);
        let waits: Vec<i64> = (0..9).map(|_| link.refused(RETRY_MS_MAX)).collect();
        assert_eq!(waits, [1000, 2000, 4000, 8000, 16_000, 32_000, 60_000, 60_000, 60_000]);
        link.come_up(0);
        link.leave(59_999);
        assert_eq!(link.refused(RETRY_MS_MAX), 60_000, "it was up for too short a time");
        assert_eq!(link.refused(REFUSED_MS_MAX), 5000);
        link.come_up(0);
        link.leave(60_000);
        assert_eq!(link.refused(RETRY_MS_MAX), 1000);
    }
}
