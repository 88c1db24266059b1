//! Telling a restarted primary that it still has its role.
//!
//! A Rekindle server asks its sentinels at its start. If they need a password that it lacks, it refuses writes and says
//! `awaits_sentinels:1` in `INFO`. This sentinel's own connection to it is authenticated, so the answer goes that way
//! instead: `REPLCONF sentinel-confirms NAME`. The server acts on one such answer, so it must be that of a majority.

use crate::context::Context;
use crate::failover::Failovers;
use crate::formats::info::Role;
use crate::judgement::Watched;
use crate::links::Links;
use crate::links::asked::Asked;
use crate::mutants::{Mutant, breaks};
use crate::view::instance::InstanceId;

/// For this long after an election, its winner may be promoting a replica without this sentinel's knowledge.
const PROMOTION_MS: u64 = 1000;

/// The primary has answered to `INFO`.
pub(crate) fn confirm_primary(cx: &mut Context, links: &mut Links, failovers: &Failovers, id: InstanceId) {
    if cx.view.reports(id).awaits_sentinels && is_undisputed(cx, links, failovers, id) {
        let name = cx.view[id].name.clone();
        links.send(cx, id, Asked::Nothing, &["REPLCONF", "sentinel-confirms", &name]);
    }
}

/// Whether no sentinel has replaced the primary or is doing so, as far as a majority knows.
fn is_undisputed(cx: &Context, links: &Links, failovers: &Failovers, id: InstanceId) -> bool {
    if breaks(Mutant::ConfirmsAnyPrimary) {
        return true;
    }

    let primary = cx.view.primary(id);
    let is_down = cx.view.is_down(id) || primary.o_down.is_down();
    let is_electing = failovers.last_attempt_at(id).is_some_and(|at| cx.now < at + PROMOTION_MS);
    let has_rival = primary.replicas.iter().any(|replica| cx.view.reports(*replica).role == Role::Primary);
    let is_failing_over = failovers.running(id).is_some();

    !is_down && !is_electing && !has_rival && !is_failing_over && Watched::of(cx, links, id).majority_agrees()
}
