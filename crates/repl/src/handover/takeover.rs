//! Whether a replica may take over when its primary sends `PSYNC id offset FAILOVER`.

use crate::context::Context;
use crate::mutants::{Mutant, breaks};
use crate::primary::refusal::PsyncError;
use crate::replica::link::Link;

/// Checks that this server has the data of the history `id`, and may become a primary in this way.
pub fn check(cx: &Context, link: Option<&Link>, id: &[u8]) -> Result<(), PsyncError> {
    if !cx.stream.is_replica() {
        return Err(PsyncError::FailoverToPrimary);
    }
    if cx.mode.is_elective() {
        return Err(PsyncError::FailoverInQuorum);
    }
    if cx.mode.is_clustered() {
        return Err(PsyncError::FailoverInCluster);
    }
    if !has_data_of(cx, id) {
        return Err(PsyncError::FailoverOfAnotherHistory);
    }
    if !has_followed_primary(link) {
        return Err(PsyncError::NoPrimaryLink);
    }
    Ok(())
}

/// Whether the data belongs to the history `id`. Unknown or dropped data belongs to none, although its replication ID
/// remains.
fn has_data_of(cx: &Context, id: &[u8]) -> bool {
    if breaks(Mutant::TakeAnyRole) {
        return true;
    }
    cx.stream.lineage().position().is_some_and(|(ours, _)| ours.as_str().as_bytes().eq_ignore_ascii_case(id))
}

/// Whether this process has had a link to its present primary.
fn has_followed_primary(link: Option<&Link>) -> bool {
    if breaks(Mutant::RestartedTakesRole) {
        return true;
    }
    link.is_some_and(Link::was_ever_up)
}
