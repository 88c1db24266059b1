//! The link to the primary: when to connect, the stages of an attempt, and what becomes of the old data during a full
//! sync.
//!
//! ```text
//!   Idle ─► Waiting ─► Connecting ─► Handshake ─┬─► Announced ─► Receiving ─► Up
//!              ▲                                └──── partial resync ─────────▲
//!              └──────────── any failure: again after a second, or later ─────┘
//! ```
//! `Idle` lasts while the server loads its data at startup. When attempts fail for a reason that is likely to persist,
//! the pauses between them grow, so that the primary is not asked for a futile full sync each second.
//!
//! Limits: a line of the handshake has at most 4 KiB. A primary that does not read the replica's requests may send at
//! most 64 KiB meanwhile.

use crate::api::settings::DataPolicy;
use crate::mutants::{Mutant, breaks};
use crate::replica::arrival::ArrivedBytes;
use crate::replica::breakage::Breakage;
use crate::replica::delays::{REFUSED_MS_MAX, RESTART_MS, RETRY_MS, RETRY_MS_MAX, SOON_MS};
use crate::replica::handshake::Handshake;
use crate::replica::heartbeat::Heartbeats;
use crate::replica::replacement::Offer;
use crate::stream::history::ReplicationId;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

/// The state of the link.
#[derive(Debug)]
pub enum LinkState {
    /// No attempt is due: the server has not begun to serve, follows nobody, or stands for election.
    Idle,
    /// The next attempt begins at this time.
    Waiting {
        /// The time of the next attempt.
        until_ms: i64,
    },
    /// The primary is being looked up and connected to.
    Connecting,
    /// The handshake is under way.
    Handshake {
        /// The state of the handshake.
        exchange: Box<Handshake>,
        /// Bytes from the primary that have not been read yet.
        input: Vec<u8>,
        /// The replica's last request is still being sent.
        sending: bool,
    },
    /// The primary has announced a full sync.
    Announced {
        /// The position of the primary's snapshot.
        offer: Offer,
        /// The bytes that have arrived after the announcement.
        input: Vec<u8>,
    },
    /// The primary's snapshot is being received and loaded.
    Receiving {
        /// The position of the primary's snapshot.
        offer: Offer,
        /// What becomes of the old data meanwhile.
        old_data: OldData,
        /// When the reception began.
        since_ms: i64,
    },
    /// The link is up, and carries the replication stream.
    Up,
}

/// What happens to the old data during a full sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldData {
    /// The old data is still served, while the new data goes into a file.
    Kept,
    /// The old data is still served, since it has the same history. The new data is built beside it.
    Served,
    /// The old data is kept but not served. The new data is built beside it.
    Hidden,
    /// The old data is dropped.
    Dropped,
    /// There is no old data. The server answers as an empty one, while the new data is built.
    Absent,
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
    primary: (String, u16),
    /// Whether `primary` names a real server. It does not on a former primary of a commit quorum that follows nobody
    /// yet.
    is_named: bool,
    state: LinkState,
    /// When the primary was last heard from.
    heard_ms: i64,
    arrival: ArrivedBytes,
    /// The empty lines that the primary has sent while it prepared a full sync.
    keepalives: u64,
    /// Since when the link has been down, even if the primary has changed since. `None` if it was never up.
    down_since_ms: Option<i64>,
    /// The server has started as this primary's replica, with data that most likely came from it.
    from_start: bool,
    /// When the link to this primary last came up. `None` if it never did.
    up_since_ms: Option<i64>,
    /// The heartbeats since the link last came up.
    heartbeats: Heartbeats,
    /// Since when the primary has been offering another history that ends before this server's data.
    shorter_since_ms: Option<i64>,
    /// When the primary last answered that it cannot serve replicas.
    idle_at_ms: Option<i64>,
    /// For how long in total the primary has been unable to serve replicas since the link went down.
    idle_ms: i64,
    /// Consecutive attempts that failed for a reason that is likely to persist. Reset by a link that stays up for long.
    refusals: u32,
    /// How often the primary's stream broke, and why.
    breakage: Breakage,
    /// Full syncs that have broken off since the link was up.
    broken_receptions: u8,
    /// A lost link has already been retried at once. The next retry waits, unless the link was up for a while.
    retried_at_once: bool,
    /// The replication ID of the last full sync that has begun since the link was up, even if the primary has changed.
    announced_id: Option<ReplicationId>,
}

impl Link {
    pub(crate) fn new(primary: (String, u16), former: Option<&Self>) -> Self {
        Self {
            primary,
            is_named: true,
            from_start: false,
            state: LinkState::Idle,
            heard_ms: 0,
            arrival: ArrivedBytes::default(),
            keepalives: 0,
            // Sentinels ask for how long the data has been without a primary. Naming a new primary that never answers
            // does not reset that time.
            down_since_ms: former.and_then(Self::down_since_ms),
            up_since_ms: None,
            heartbeats: Heartbeats::default(),
            shorter_since_ms: None,
            idle_at_ms: None,
            idle_ms: 0,
            refusals: 0,
            breakage: Breakage::default(),
            broken_receptions: 0,
            retried_at_once: false,
            announced_id: former.and_then(Self::announced_id),
        }
    }

    /// The primary's address as it was named, or `?` and 0.
    pub fn primary(&self) -> &(String, u16) {
        &self.primary
    }

    /// The state of the link.
    pub fn state(&self) -> &LinkState {
        &self.state
    }

    /// How often the primary's stream broke, and why it is broken now.
    pub fn breakage(&self) -> &Breakage {
        &self.breakage
    }

    /// When the primary was last heard from.
    pub fn heard_ms(&self) -> i64 {
        self.heard_ms
    }

    /// Since when the link has been down, even if the primary has changed since. `None` if it was never up.
    pub fn down_since_ms(&self) -> Option<i64> {
        self.down_since_ms
    }

    /// `master_link_down_since_seconds`, or -1 if no stream ever flowed.
    ///
    /// Redis's sentinels wait 20 s for a primary that says it is a replica, and then promote no replica whose link has
    /// been down for long. So on a server that `is_watched`, the time in which the primary took no writes does not
    /// count.
    pub fn down_s(&self, now_ms: i64, is_watched: bool) -> i64 {
        let Some(since_ms) = self.down_since_ms else { return -1 };
        let down_ms = now_ms - since_ms;
        let idle_ms = if is_watched { self.idle_ms } else { 0 };
        // Sentinels read 0 as a link that is up.
        (down_ms - idle_ms).max(down_ms.min(1000)) / 1000
    }

    /// The primary answers that it cannot serve replicas.
    pub(crate) fn note_cannot_serve(&mut self, now_ms: i64) {
        // Count the time since the previous such answer only if it is short.
        // After a longer gap an attempt has gone unanswered, and the primary may have taken writes meanwhile.
        if let Some(then_ms) = self.idle_at_ms.replace(now_ms).filter(|then_ms| now_ms - then_ms < 2 * RETRY_MS) {
            self.idle_ms += now_ms - then_ms;
        }
    }

    /// The age of this replica's data in milliseconds, or `None` before the first heartbeat. Heartbeats are expected
    /// every `period_ms`.
    pub fn data_age_ms(&self, now_ms: i64, period_ms: i64) -> Option<i64> {
        self.heartbeats.age_ms(now_ms, period_ms)
    }

    /// How often the primary has said that it is still preparing a full sync.
    pub fn keepalives(&self) -> u64 {
        self.keepalives
    }

    /// Whether the link is up and streaming.
    #[inline]
    pub fn is_up(&self) -> bool {
        matches!(self.state, LinkState::Up)
    }

    /// Whether the link has been up since the server began to follow this primary.
    pub(crate) fn was_ever_up(&self) -> bool {
        self.up_since_ms.is_some()
    }

    /// During a full sync, what becomes of the old data. `None` at other times.
    pub fn receiving(&self) -> Option<OldData> {
        if let LinkState::Receiving { old_data, .. } = self.state { Some(old_data) } else { None }
    }

    pub(crate) fn announced_id(&self) -> Option<ReplicationId> {
        self.announced_id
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

    /// The primary's address, unless the server follows nobody.
    pub(crate) fn named_primary(&self) -> Option<&(String, u16)> {
        self.is_named.then_some(&self.primary)
    }

    pub(crate) fn set_unnamed(&mut self) {
        self.is_named = false;
    }

    /// Notes that the data which the server has loaded at its start most likely came from this primary.
    pub(crate) fn note_restored(&mut self) {
        self.from_start = true;
    }

    /// Counts the link as having been up until now.
    pub(crate) fn count_down_from(&mut self, now_ms: i64) {
        self.down_since_ms = Some(now_ms);
    }

    pub(crate) fn state_mut(&mut self) -> &mut LinkState {
        &mut self.state
    }

    pub(crate) fn enter(&mut self, state: LinkState) {
        self.state = state;
    }

    pub(crate) fn announce(&mut self, offer: Offer, input: Vec<u8>) {
        self.announced_id = Some(offer.history.id);
        self.state = LinkState::Announced { offer, input };
    }

    #[inline]
    pub(crate) fn hear(&mut self, now_ms: i64) {
        self.heard_ms = now_ms;
    }

    pub(crate) fn note_keepalive(&mut self) {
        self.keepalives += 1;
    }

    pub(crate) fn note_heartbeat(&mut self, now_ms: i64, age_ms: i64) {
        self.heartbeats.hear(now_ms, age_ms);
    }

    pub(crate) fn arrival(&self) -> &ArrivedBytes {
        &self.arrival
    }

    #[inline]
    pub(crate) fn arrival_mut(&mut self) -> &mut ArrivedBytes {
        &mut self.arrival
    }

    /// Notes a break of the stream, and returns the pause before the full sync, milliseconds.
    pub(crate) fn note_break(&mut self, now_ms: i64, reason: &str) -> i64 {
        self.breakage.note(now_ms, reason)
    }

    /// Ends the current attempt to follow the primary, in whatever state it is.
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
        self.arrival = ArrivedBytes::default();
        self.up_since_ms = Some(now_ms);
        self.shorter_since_ms = None;
        self.broken_receptions = 0;
        self.announced_id = None;
        self.idle_at_ms = None;
        self.idle_ms = 0;
        self.heartbeats = Heartbeats::default();
        self.breakage.end();
    }

    /// Notes that the primary offers another history, which `is_shorter` if it ends before the replica's data. Returns
    /// the time of the first shorter offer. That time stays when the offers grow, because new writes do not replace the
    /// lost ones. Returns `None` if no offer was shorter, or if the data did not come from this primary.
    pub(crate) fn offers_history(&mut self, now_ms: i64, is_shorter: bool) -> Option<i64> {
        if is_shorter && (self.was_ever_up() || self.from_start) {
            self.shorter_since_ms.get_or_insert(now_ms);
        }
        self.shorter_since_ms
    }

    /// Notes that a full sync has broken off, and returns the delay before the next attempt, milliseconds. The delay
    /// grows from the third consecutive failure on.
    pub(crate) fn reception_broke(&mut self) -> i64 {
        self.broken_receptions = self.broken_receptions.saturating_add(1);
        (RETRY_MS * (i64::from(self.broken_receptions) - 1)).clamp(RETRY_MS, REFUSED_MS_MAX)
    }

    /// Notes a failure that is likely to persist, and returns the delay before the next attempt: at most `max_ms`
    /// milliseconds.
    pub(crate) fn refused(&mut self, max_ms: i64) -> i64 {
        let wait_ms = (RETRY_MS << self.refusals.min(10)).min(max_ms);
        self.refusals += 1;
        wait_ms
    }

    /// The delay before the next attempt when the primary is unreachable or not ready, milliseconds.
    pub(crate) fn reconnect_delay_ms(&self, now_ms: i64) -> i64 {
        if self.down_since_ms.is_some_and(|since_ms| now_ms - since_ms < RESTART_MS) { SOON_MS } else { RETRY_MS }
    }

    /// Called when the connection is lost. Returns whether the next attempt begins at once.
    pub(crate) fn retries_at_once(&mut self) -> bool {
        !core::mem::replace(&mut self.retried_at_once, true)
    }

    /// Retries at once, because the cause of the failures may have changed.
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
