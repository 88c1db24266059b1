//! Beginning and ending to watch an instance. Its entry in the view, its link and its timer come and go together.

use crate::context::Context;
use crate::formats::addr::Addr;
use crate::limits::{REPLICAS_MAX, SENTINELS_MAX};
use crate::links::Links;
use crate::view::instance::{InstanceId, Kind, Primary, Replica};
use crate::view::options::PrimaryOptions;
use crate::view::peer::Peer;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString;

/// Begins to watch a primary whose name is free.
pub(crate) fn add_primary(cx: &mut Context, links: &mut Links, name: &str, addr: Addr, quorum: u32) -> InstanceId {
    let primary = Primary::new(PrimaryOptions::new(quorum, &cx.periods), cx.now);
    let id = cx.view.insert(None, name.to_string(), addr, Kind::Primary(Box::new(primary)), cx.now);
    links.add(id, true, cx.now);
    cx.touch(id);
    id
}

/// Begins to watch a replica, unless there is one at that address or there are too many.
pub(crate) fn add_replica(cx: &mut Context, links: &mut Links, owner: InstanceId, addr: Addr) -> Option<InstanceId> {
    if cx.view.find_replica(owner, &addr).is_some() {
        return None;
    }
    if cx.view.primary(owner).replicas.len() >= REPLICAS_MAX {
        cx.log_refusal(format!("more than {REPLICAS_MAX} replicas of one primary"));
        return None;
    }

    let name = cx.address_name(&addr);
    let id = cx.view.insert(Some(owner), name, addr, Kind::Replica(Box::new(Replica::new(cx.now))), cx.now);
    links.add(id, true, cx.now);
    cx.touch(id);
    Some(id)
}

/// Begins to watch another sentinel of a primary, unless it is known or there are too many.
pub(crate) fn add_sentinel(
    cx: &mut Context,
    links: &mut Links,
    owner: InstanceId,
    run_id: &str,
    addr: Addr,
) -> Option<InstanceId> {
    let known = &cx.view.primary(owner).sentinels;
    if known.contains_key(run_id) {
        return None;
    }
    if known.len() >= SENTINELS_MAX {
        cx.log_refusal(format!("more than {SENTINELS_MAX} sentinels of one primary"));
        return None;
    }

    let same_sentinel = cx.view.primaries().find_map(|primary| cx.view.primary(primary).sentinels.get(run_id).copied());
    let id = cx.view.insert(Some(owner), run_id.to_string(), addr, Kind::Sentinel(Peer::new(cx.now)), cx.now);
    cx.view[id].run_id = Some(run_id.to_string());
    match same_sentinel {
        Some(other) => links.share(id, other),
        None => links.add(id, false, cx.now),
    }
    cx.touch(id);
    Some(id)
}

/// Forgets another sentinel of a primary, if it is known.
pub(crate) fn remove_sentinel(cx: &mut Context, links: &mut Links, owner: InstanceId, run_id: &str) {
    if let Some(&id) = cx.view.primary(owner).sentinels.get(run_id) {
        remove(cx, links, id);
        cx.touch(owner);
    }
}

pub(crate) fn remove_replicas(cx: &mut Context, links: &mut Links, owner: InstanceId) {
    for replica in cx.view.primary(owner).replicas.clone() {
        remove(cx, links, replica);
    }
}

pub(crate) fn remove_sentinels(cx: &mut Context, links: &mut Links, owner: InstanceId) {
    for sentinel in cx.view.sentinels_of(owner) {
        remove(cx, links, sentinel);
    }
}

/// Forgets a primary with its replicas and its other sentinels.
pub(crate) fn remove_primary(cx: &mut Context, links: &mut Links, id: InstanceId) {
    remove_replicas(cx, links, id);
    remove_sentinels(cx, links, id);
    remove(cx, links, id);
}

fn remove(cx: &mut Context, links: &mut Links, id: InstanceId) {
    links.release(cx, id);
    cx.agenda.cancel(id);
    cx.view.remove(id);
}
