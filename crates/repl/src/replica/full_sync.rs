//! Receives a full sync: from the primary's offer, through dropping the old data, to the stream that follows.

use crate::api::Action;
use crate::api::settings::DataPolicy;
use crate::context::Context;
use crate::mutants::{Mutant, breaks};
use crate::primary::PrimarySide;
use crate::primary::replicas::Replicas;
use crate::replica::ReplicaSide;
use crate::replica::delays::{RETRY_MS, RETRY_MS_MAX};
use crate::replica::link::{Link, LinkState, OldData};
use crate::replica::replacement::{AtRisk, Offer};
use alloc::format;
use alloc::vec::Vec;

/// How long a replica that sentinels watch keeps its data when its primary comes back with less, milliseconds.
const KEEP_MS: i64 = base::restart_timers::Timer::ReplicaKeepsData.ms();

/// How the driver receives a full sync.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reception {
    /// The bytes of the snapshot that have already arrived.
    pub input: Vec<u8>,
    /// What becomes of the old data.
    pub old_data: OldData,
    /// The replica asked for a partial resync, and was refused. If false, it had no position to resume from.
    pub was_refused: bool,
    /// The old data that must be saved durably to a separate file before [`crate::Node::data_is_whole`] and
    /// [`crate::Node::data_is_built`]. If saving fails, the reception fails too.
    pub to_keep: Option<AtRisk>,
    /// How many bytes of this server's stream the primary lacks. `None` if their replication IDs show no common
    /// history.
    pub lacking_bytes: Option<u64>,
}

impl ReplicaSide {
    /// Whether to refuse the full sync for now. The primary that the data came from is back with another, shorter
    /// history, so it has most likely lost its own data. Sentinels get time to promote a server that still has the
    /// data. Returns the delay before the next attempt, in milliseconds. The delay grows, because each attempt makes
    /// the primary begin a full sync.
    pub(super) fn waits_for_sentinels(&mut self, cx: &mut Context, now_ms: i64, offset: u64) -> Option<i64> {
        let (_, own) = cx.stream.lineage().position()?;
        let link = self.link.as_mut().filter(|_| cx.mode.is_watched() && !cx.mode.is_elective())?;
        let since_ms = link.offers_history(now_ms, offset < own)?;
        if since_ms == now_ms {
            cx.warn(format!(
                "The primary is back with another history that ends at offset {offset}, and the data here goes to {own}: it is kept for {} s, so that a sentinel can name a server that has it",
                KEEP_MS / 1000
            ));
        }

        let kept_ms = now_ms - since_ms;
        (kept_ms < KEEP_MS).then(|| kept_ms.max(RETRY_MS).min(KEEP_MS - kept_ms))
    }

    /// Has the driver take over the socket, on which the snapshot of this offer follows.
    pub fn accept_offer(&mut self, cx: &mut Context, offer: Offer, input: Vec<u8>) {
        cx.notice(format!("Full resync from master: {}:{}", offer.history.id, offer.offset));
        if let Some(link) = &mut self.link {
            link.announce(offer, input);
        }
        cx.actions.push_back(Action::Receive { attempt: self.attempt });
    }

    pub fn receive_data(
        &mut self,
        cx: &mut Context,
        replicas: &Replicas,
        now_ms: i64,
        attempt: u64,
        is_empty: bool,
    ) -> Option<Reception> {
        let link = self.link.as_mut().filter(|_| attempt == self.attempt)?;
        let LinkState::Announced { offer, input } = link.state_mut() else { return None };
        let offer = *offer;
        let input = core::mem::take(input);

        let to_keep = self.guard.data_to_keep(cx, attempt, &offer, is_empty);
        let lineage = cx.stream.lineage();
        let was_refused = lineage.position().is_some();
        let lacking_bytes = lineage.position().and_then(|(_, offset)| offer.lacks(lineage.history(), offset));
        let old_data = choose_old_data(cx, &offer, is_empty, to_keep.is_some());

        link.enter(LinkState::Receiving { offer, old_data, since_ms: now_ms });
        if old_data == OldData::Dropped {
            // An empty server loses nothing even if this full sync fails, so its data does not count as missing.
            give_up_data(cx, replicas, !is_empty);
            if !is_empty {
                self.guard.note_drop(offer);
            }
        }
        Some(Reception { input, old_data, was_refused, to_keep, lacking_bytes })
    }

    pub fn data_is_whole(&mut self, cx: &mut Context, replicas: &Replicas, attempt: u64) -> bool {
        let link = self.link.as_mut().filter(|_| attempt == self.attempt);
        let Some(LinkState::Receiving { offer, old_data, .. }) = link.map(Link::state_mut) else { return false };

        *old_data = OldData::Dropped;
        self.guard.note_drop(*offer);
        give_up_data(cx, replicas, true);
        true
    }

    pub fn data_is_built(&mut self, cx: &mut Context, as_primary: &mut PrimarySide, now_ms: i64, attempt: u64) -> bool {
        let Some(link) = self.link.as_mut().filter(|_| attempt == self.attempt) else { return false };
        let LinkState::Receiving { offer, .. } = *link.state() else { return false };
        self.guard.end_consent();
        link.come_up(now_ms);

        // This server's own replicas have the old data, and must sync again.
        if !breaks(Mutant::ReplicasOutliveData) {
            as_primary.replicas().close_all(cx);
        }
        cx.stream.lineage_mut().adopt(offer.history.id, offset_after_full_sync(&offer));
        as_primary.forget_offsets();
        cx.actions.push_back(Action::Acknowledge);
        true
    }

    pub fn reception_failed(&mut self, cx: &mut Context, now_ms: i64, error: &str, lasting: bool) {
        self.warn_of_primary(cx, format_args!("Failed trying to load the MASTER synchronization DB: {error}"));
        if lasting {
            self.retry_later(cx, now_ms, RETRY_MS_MAX)
        } else {
            let wait_ms = self.link.as_mut().map_or(RETRY_MS, Link::reception_broke);
            self.retry(cx, now_ms, wait_ms)
        }
    }

    /// Handles a broken stream. There is no telling where the stream went wrong, so the data loses its position, and
    /// the next link begins with a full sync. This server's own replicas are disconnected, including those that wait
    /// for a full sync.
    pub fn stream_broken(&mut self, cx: &mut Context, replicas: &Replicas, now_ms: i64, what: &str) {
        let Some(link) = self.link.as_mut().filter(|link| link.is_up()) else { return };
        let wait_ms = link.note_break(now_ms, what);
        let (host, port) = link.primary();
        cx.warn(format!(
            "== CRITICAL == The stream of the primary {host}:{port} is broken at offset {}: {what}. The link is dropped, a full resync follows",
            cx.stream.offset() + 1
        ));

        self.announce_retry(cx, now_ms, wait_ms);
        cx.stream.note_break();
        if !breaks(Mutant::BrokenStreamIsKnown) {
            give_up_data(cx, replicas, false);
        }
    }
}

/// Applies `repl-diskless-load`, except that data which must be copied first, and a voter's position, are never flushed
/// early.
fn choose_old_data(cx: &Context, offer: &Offer, is_empty: bool, needs_copy: bool) -> OldData {
    // A voter without its position can neither vote nor campaign, so it keeps the position as long as it can, even
    // without keys.
    let keeps_position = cx.mode.is_elective() && cx.stream.lineage().position().is_some();
    let mut policy = cx.settings.data_policy;
    // Redis answers until the file has arrived, and liveness probes rely on that. But an empty voter must not look
    // ready.
    let is_simply_empty = is_empty && !cx.mode.is_elective() && !cx.stream.lineage().is_missing();
    if policy == DataPolicy::Disabled && is_simply_empty && !breaks(Mutant::EmptyReplicaIsLoading) {
        return OldData::Absent;
    }

    if policy == DataPolicy::FlushBeforeLoad && (keeps_position || needs_copy) {
        policy = DataPolicy::Disabled;
    }
    OldData::choose(policy, cx.stream.lineage().is_of(offer.history.id), is_empty && !keeps_position)
}

/// Disconnects this server's replicas, and marks the data as having no position.
/// If the data `goes`, it is dropped, and counts as missing until a full sync has replaced it.
fn give_up_data(cx: &mut Context, replicas: &Replicas, goes: bool) {
    replicas.close_all(cx);
    if breaks(Mutant::DroppedIsKnown) {
        return;
    }

    let lineage = cx.stream.lineage_mut();
    if goes { lineage.drop_data() } else { lineage.lose_data() }
}

/// After a full sync the replica is at exactly the offset that the primary announced.
fn offset_after_full_sync(offer: &Offer) -> u64 {
    if breaks(Mutant::AdoptOneByteTooMuch) {
        return offer.offset + 1;
    }
    offer.offset
}
