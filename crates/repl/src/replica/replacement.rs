//! Whether a full sync may replace the data, and what must be kept of it first. The rule is the same in every mode.
//!
//! A full sync erases nothing if the replica is empty or the primary provably has all of the replica's writes. An
//! operator who names a primary accepts the loss. In every other case the replica's data may be the last copy, so it is
//! saved to a file first. Under sentinels the replica also waits a while, because a failover to this replica is better
//! than a file.

use crate::context::Context;
use crate::mutants::{Mutant, breaks};
use crate::stream::history::{History, ReplicationId};
use crate::stream::lineage::Lineage;

/// The data that a primary announces for a full sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offer {
    /// The primary's replication IDs. Only Rekindle reports the earlier ones.
    pub history: History,
    /// The offset at which the stream continues after the data.
    pub offset: u64,
}

impl Offer {
    /// Whether the offered data has the first `offset` bytes of the history `id`.
    fn reaches(&self, id: ReplicationId, offset: u64) -> bool {
        let is_before_fork = |end: u64| offset <= end || breaks(Mutant::SyncIgnoresFork);
        (id == self.history.id && offset <= self.offset)
            || self.history.earlier().any(|(earlier, end)| earlier == id && is_before_fork(end))
    }

    /// Whether the offered data and the stream after it continue the first `offset` bytes of the history `id`.
    fn continues(&self, id: ReplicationId, offset: u64) -> bool {
        id == self.history.id || self.reaches(id, offset)
    }

    /// Whether the offered data provably has every write of the data at this position.
    fn contains(&self, history: &History, offset: u64) -> bool {
        // A restarted primary takes a new replication ID. Until its first write, the old ID also names its data.
        ends(history, offset).any(|(id, end)| end == offset && self.reaches(id, offset))
    }

    /// How many bytes of the stream up to this position the offered data lacks. `None` without a common history.
    pub(crate) fn lacks(&self, history: &History, offset: u64) -> Option<u64> {
        let mut common = None;
        for (own_id, own_end) in ends(history, offset) {
            for (offered_id, offered_end) in ends(&self.history, self.offset) {
                if own_id == offered_id {
                    let own_end = if breaks(Mutant::SkipIgnoresOwnWrites) { offset } else { own_end };
                    common = common.max(Some(own_end.min(offered_end)));
                }
            }
        }
        common.map(|common| offset.saturating_sub(common))
    }
}

/// The replication IDs of the data at this position, each with the offset up to which it names that data.
fn ends(history: &History, offset: u64) -> impl Iterator<Item = (ReplicationId, u64)> {
    [(history.id, offset)].into_iter().chain(history.earlier())
}

/// The location of data that a full sync could erase for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AtRisk {
    /// In memory.
    Memory,
    /// Only in the data file, because an earlier full sync emptied the memory and did not finish.
    DataFile,
}

/// A commit quorum's word that the primary has every write that the quorum has acknowledged.
#[derive(Clone, Copy, Debug, Default)]
pub struct Vouch {
    /// This server's data up to this offset is known to be committed.
    pub committed: Option<u64>,
    /// The replication ID and offset of the primary's data that the word is about, if the primary has named them.
    pub source_data: Option<(ReplicationId, u64)>,
}

impl Vouch {
    /// Whether the offer has all writes that are known to be committed. `None` if the offer's replication IDs do not
    /// reach back far enough to tell.
    fn has_committed(&self, own: &Lineage, offer: &Offer) -> Option<bool> {
        let Some(committed) = self.committed else { return Some(true) };
        if own.position().is_none() {
            return Some(true);
        }

        let History { id, second_id, second_offset, .. } = *own.history();
        let mut ids = [id].into_iter().chain((i128::from(committed) < i128::from(second_offset)).then_some(second_id));
        if ids.clone().any(|id| offer.reaches(id, committed)) {
            return Some(true);
        }
        (offer.offset < committed || ids.any(|id| id == offer.history.second_id)).then_some(false)
    }
}

/// The consents and guarantees that decide, together with both servers' positions, whether a full sync may replace the
/// data.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Guard {
    /// An operator has named this primary, and the link has not come up since.
    has_consent: bool,
    /// The attempt whose primary should have every write that this server's commit quorum has acknowledged.
    vouched: Option<(u64, Vouch)>,
    /// The attempt whose full sync keeps a copy even on a server without persistence.
    copying_attempt: Option<u64>,
    /// The offer for which the data was last dropped.
    dropped_for: Option<Offer>,
}

impl Guard {
    pub fn give_consent(&mut self) {
        self.has_consent = true;
    }

    pub fn vouch(&mut self, attempt: u64, vouch: Vouch) {
        self.vouched = Some((attempt, vouch));
    }

    pub fn demand_copy(&mut self, attempt: u64) {
        self.copying_attempt = Some(attempt);
    }

    /// Ends the operator's consent, which covers one sync with one primary. Another server may have that address later.
    pub fn end_consent(&mut self) {
        if breaks(Mutant::SyncConsentLasts) {
            return;
        }
        self.has_consent = false;
    }

    pub fn note_drop(&mut self, offer: Offer) {
        self.dropped_for = Some(offer);
    }

    /// The data that must be saved before this offer replaces it, if any.
    pub fn data_to_keep(&self, cx: &mut Context, attempt: u64, offer: &Offer, is_empty: bool) -> Option<AtRisk> {
        let at_risk = self.at_risk(attempt, cx.stream.lineage(), is_empty, offer)?;

        if let Some(vouch) = self.vouch_for(attempt, offer)
            && vouch.has_committed(cx.stream.lineage(), offer) == Some(false)
        {
            cx.warn(
                "ERROR: the commit quorum has lost acknowledged writes. This server knew them to be committed, and its new primary lacks \
                 them. Most likely a voter was started from an old copy of its folder"
                    .into(),
            );
        }

        if !cx.settings.keeps_replaced && self.copying_attempt != Some(attempt) {
            cx.notice("The primary may lack some of the data that its full sync replaces. No copy is kept: see repl-keep-replaced".into());
            return None;
        }
        Some(at_risk)
    }

    /// The quorum's word, if it is about the offered data. A primary that is itself a replica can take other data
    /// between the handshake and its offer, such as that of a group which `FORCE` has founded.
    fn vouch_for(&self, attempt: u64, offer: &Offer) -> Option<Vouch> {
        let (vouched_attempt, vouch) = self.vouched?;
        let is_same_data = vouch.source_data.is_none_or(|(id, offset)| offer.continues(id, offset));
        (vouched_attempt == attempt && (is_same_data || breaks(Mutant::QuorumVouchesForLaterData))).then_some(vouch)
    }

    /// The data that this attempt's full sync could erase for good, if any.
    fn at_risk(&self, attempt: u64, own: &Lineage, is_empty: bool, offer: &Offer) -> Option<AtRisk> {
        if breaks(Mutant::SyncKeepsNothing) {
            return None;
        }
        let vouch = self.vouch_for(attempt, offer);
        if self.has_consent || vouch.is_some_and(|vouch| vouch.has_committed(own, offer) == Some(true)) {
            return None;
        }
        if own.is_missing() {
            let is_contained = self.dropped_for.is_some_and(|earlier| offer.contains(&earlier.history, earlier.offset));
            return (!is_contained).then_some(AtRisk::DataFile);
        }
        let is_contained = own.position().is_some() && offer.contains(own.history(), own.offset());
        (!is_empty && !is_contained).then_some(AtRisk::Memory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: u8) -> ReplicationId {
        ReplicationId::from_random([name; 20])
    }

    fn offer(name: u8, offset: u64) -> Offer {
        Offer { history: History::new(id(name)), offset }
    }

    /// History 2, which left history 1 at this offset.
    fn fork(at: u64) -> Offer {
        let mut offer = offer(1, 900);
        offer.history.shift(id(2), at);
        offer
    }

    /// History 4, which left history 2 at offset 800.
    fn second_fork(first_at: u64) -> Offer {
        let mut offer = fork(first_at);
        offer.history.shift(id(4), 800);
        offer
    }

    /// A replica at offset 500 of history 1, after a change.
    fn replica(change: impl FnOnce(&mut Lineage)) -> Lineage {
        let mut lineage = Lineage::new(id(9));
        lineage.restore(id(1), 500);
        change(&mut lineage);
        lineage
    }

    fn former_primary(writes: &[u8]) -> Lineage {
        replica(|lineage| {
            lineage.promote(id(3));
            lineage.record(writes);
            lineage.follow();
        })
    }

    #[test]
    fn the_lacking_bytes_are_counted_from_the_end_of_the_common_history() {
        let known = replica(|_| ());
        for (case, own, offer, expected) in [
            ("primary is ahead", &known, offer(1, 900), Some(0)),
            ("primary is behind", &known, offer(1, 400), Some(100)),
            ("fork after our end", &known, fork(600), Some(0)),
            ("fork before our end", &known, fork(470), Some(30)),
            ("two forks after our end", &known, second_fork(600), Some(0)),
            ("the first of two forks before our end", &known, second_fork(470), Some(30)),
            ("foreign history", &known, offer(2, 900), None),
            ("primary is empty", &known, offer(2, 0), None),
            ("idle former primary", &former_primary(b""), fork(600), Some(0)),
            ("both have left the history", &former_primary(b"write"), fork(490), Some(15)),
            ("former primary and a stranger", &former_primary(b"write"), offer(4, 900), None),
        ] {
            assert_eq!(offer.lacks(own.history(), own.offset()), expected, "{case}");
        }
    }

    #[test]
    fn data_is_at_risk_unless_the_primary_has_it_or_an_operator_gives_it_up() {
        let plain = Guard::default();
        let ordered = Guard { has_consent: true, ..plain };
        let vouched = |attempt| Guard { vouched: Some((attempt, Vouch::default())), ..plain };
        let with = |vouch| Guard { vouched: Some((7, vouch)), ..plain };
        let committed = |offset| with(Vouch { committed: Some(offset), source_data: None });
        let met = |name, offset| with(Vouch { committed: None, source_data: Some((id(name), offset)) });
        let dropped = Guard { dropped_for: Some(offer(1, 700)), ..plain };
        let known = replica(|_| ());
        let missing = replica(Lineage::drop_data);
        let memory = Some(AtRisk::Memory);
        for (case, guard, own, is_empty, offer, expected) in [
            ("empty", plain, &known, true, offer(2, 0), None),
            ("same position", plain, &known, false, offer(1, 500), None),
            ("primary is behind", plain, &known, false, offer(1, 499), memory),
            ("longer foreign history", plain, &known, false, offer(2, 900), memory),
            ("fork at our end", plain, &known, false, fork(500), None),
            ("fork before our end", plain, &known, false, fork(499), memory),
            ("two forks from our end on", plain, &known, false, second_fork(500), None),
            ("the first of two forks before our end", plain, &known, false, second_fork(499), memory),
            ("no position", plain, &replica(Lineage::lose_data), false, offer(1, 900), memory),
            ("idle former primary", plain, &former_primary(b""), false, fork(600), None),
            ("former primary with a write", plain, &former_primary(b"w"), false, fork(600), memory),
            ("operator", ordered, &known, false, offer(2, 0), None),
            ("unacknowledged tail", vouched(7), &known, false, fork(499), None),
            ("tail after the commit", committed(499), &known, false, fork(499), None),
            ("committed tail", committed(500), &known, false, fork(499), memory),
            ("committed before a restart", committed(500), &former_primary(b"w"), false, fork(500), None),
            ("committed, two failovers ago", committed(400), &known, false, offer(3, 900), memory),
            ("another attempt was vouched for", vouched(6), &known, false, fork(499), memory),
            ("the source keeps its data", met(2, 950), &known, false, fork(499), None),
            ("the source has won since", met(2, 800), &known, false, second_fork(499), None),
            ("the source has lost a part since", met(2, 801), &known, false, second_fork(499), memory),
            ("the source has taken other data since", met(1, 500), &known, false, fork(499), memory),
            ("unfinished sync is repeated", dropped, &missing, true, offer(1, 700), None),
            ("unfinished sync had more", dropped, &missing, true, fork(600), Some(AtRisk::DataFile)),
        ] {
            assert_eq!(guard.at_risk(7, own, is_empty, &offer), expected, "{case}");
        }
    }
}
