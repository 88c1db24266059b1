//! `INFO position`: the few bytes that an archiver asks for several times a second.

use super::{Snapshot, Source, quorum, rows};
use std::hash::{DefaultHasher, Hash, Hasher};

pub(super) fn position(source @ Source { services, .. }: Source, out: &mut Snapshot) {
    if out.is_for_prometheus() {
        return;
    }

    let member = &services.membership;
    if !member.is_replica() {
        rows!(out, "stream_end" => format!("{} {}", member.history().id, member.offset()););
    }
    rows!(out, "standing" => format!("{:016x}", standing(source)););
}

/// A hash of the server's place in its group. While it stays the same, the archiver need not survey the group again.
fn standing(source @ Source { services, e, .. }: Source) -> u64 {
    let member = &services.membership;
    let group = quorum::report(source);
    let has_keys = e.store().keyspace.iter().any(|db| !db.is_empty());
    let mut hasher = DefaultHasher::new();

    (&services.facts.run_id, member.history().id.as_str(), has_keys).hash(&mut hasher);
    (member.is_starting(), member.is_replica(), member.is_linked(), member.primary()).hash(&mut hasher);
    (std::mem::discriminant(&group.state), &group.group, group.epoch, &group.voters).hash(&mut hasher);
    for (id, replica) in member.replicas().iter() {
        (id.number, replica.is_online()).hash(&mut hasher);
    }
    hasher.finish()
}
