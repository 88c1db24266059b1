//! Telling a restarted primary that it still has its role.
//!
//! A server of ours asks its sentinels at its start. If they need a password that it lacks, it refuses writes and says
//! `awaits_sentinels:1` in `INFO`. Our own connection to it is authenticated, so the answer goes that way instead:
//! `REPLCONF sentinel-confirms NAME`. The server acts on one such answer, so it must be that of a majority.

use crate::formats::info::Role;
use crate::links::Asked;
use crate::mutants::{Mutant, breaks};
use crate::sentinel::Sentinel;
use crate::view::instance::InstanceId;

/// For this long after an election, its winner may be promoting a replica without our knowledge.
const PROMOTION_MS: u64 = 1000;

impl Sentinel {
    /// The primary has answered to `INFO`.
    pub(crate) fn confirm_primary(&mut self, id: InstanceId) {
        if self.at(id).primary().reports.awaits_sentinels && self.is_undisputed(id) {
            let name = self.at(id).name.clone();
            self.send(id, false, Asked::Nothing, &["REPLCONF", "sentinel-confirms", &name]);
        }
    }

    /// Whether no sentinel has replaced the primary or is doing so, as far as a majority knows.
    fn is_undisputed(&self, id: InstanceId) -> bool {
        if breaks(Mutant::ConfirmsAnyPrimary) {
            return true;
        }

        let primary = self.at(id).primary();
        let is_down = self.at(id).s_down || primary.o_down;
        let is_electing = primary.attempt_at.is_some_and(|at| self.now < at + PROMOTION_MS);
        let has_rival =
            primary.replicas.iter().any(|replica| self.at(*replica).replica().reports.role == Role::Primary);

        !is_down && !is_electing && !has_rival && primary.failover.is_none() && self.majority_agrees(id)
    }
}
