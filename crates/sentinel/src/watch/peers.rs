//! The other sentinels: finding them by their hellos, and verifying them.
//!
//! Anybody who may publish can invent sentinels, and each one raises the number of votes that a majority needs. So a
//! new one must be *verified*: it tells its run ID at the address that it has named, or it is heard for half a minute.
//! Until then it counts only while its hellos continue, and it is not written to the file. A verified sentinel counts
//! for good, so that a minority never takes itself for all.

use crate::api::{LogLevel, Reply};
use crate::context::{Context, NEVER};
use crate::formats::addr::Addr;
use crate::formats::hello::{Hello, Origin};
use crate::links::{Links, roster};
use crate::view::instance::InstanceId;
use alloc::format;

/// After this many periods without a hello, an unverified sentinel is forgotten.
const SILENT_PERIODS: u64 = 5;
/// After this many periods, a sentinel that is still heard is verified.
const HEARD_PERIODS: u64 = 15;
/// For this many periods after a direct hello, the channel is not believed about its sender.
const DIRECT_PERIODS: u64 = 2;

/// Whether a sentinel has lately sent its hello directly to this one.
pub(super) fn speaks_directly(cx: &Context, id: InstanceId) -> bool {
    cx.view.peer(id).told.is_some_and(|(at, _)| cx.now <= at + cx.periods.publish * DIRECT_PERIODS)
}

/// The instance of a hello's sender. It is made if the sender is new, or has a new address.
pub(super) fn sender_of(
    cx: &mut Context,
    links: &mut Links,
    primary: InstanceId,
    origin: Origin,
    hello: &Hello,
) -> Option<InstanceId> {
    let Ok(addr) = cx.address(&hello.host, hello.port) else {
        cx.log_refusal(format!("hello with an impossible address: {:?}", hello.host));
        return None;
    };

    let known = cx.view.primary(primary).sentinels.get(&hello.run_id).copied();
    // A sentinel that moves stays verified.
    let was_verified = known.is_some_and(|id| cx.view.peer(id).verified);
    if let Some(id) = known {
        if cx.view[id].addr.same(&addr) {
            return Some(id);
        }
        if origin == Origin::Channel && speaks_directly(cx, id) {
            // The sentinel would tell its new address itself. A forged one would cut it off from this sentinel.
            return None;
        }
        roster::remove_sentinel(cx, links, primary, &hello.run_id);
        let detail = format!("ip {} port {} for {}", hello.host, hello.port, hello.run_id);
        cx.emit_detail(LogLevel::Notice, "+sentinel-address-switch", primary, &detail);
        move_everywhere(cx, links, &hello.run_id, &addr);
    }

    let id = roster::add_sentinel(cx, links, primary, &hello.run_id, addr)?;
    let is_verified_there =
        |other: &InstanceId| cx.view.peer(*other).verified && cx.view[*other].addr.same(&cx.view[id].addr);
    let is_verified = was_verified || links.of(id).users().iter().any(is_verified_there);
    cx.view.peer_mut(id).verified = is_verified;
    if known.is_none() {
        cx.emit(LogLevel::Notice, "+sentinel", id);
    }
    cx.saving.changed();
    Some(id)
}

/// Gives a sentinel its new address for each primary that still lists it, and connects anew.
fn move_everywhere(cx: &mut Context, links: &mut Links, run_id: &str, addr: &Addr) {
    let mut moved = 0;
    let mut last = None;
    for primary in cx.view.primary_ids() {
        let Some(&id) = cx.view.primary(primary).sentinels.get(run_id) else { continue };
        cx.view[id].addr = addr.clone();
        links.disconnect(cx, id);
        moved += 1;
        last = Some(id);
    }

    if let Some(id) = last {
        let detail = format!("{moved} additional matching instances");
        cx.emit_detail(LogLevel::Notice, "+sentinel-address-update", id, &detail);
    }
}

pub(super) fn note_hello(cx: &mut Context, links: &mut Links, sender: InstanceId, origin: Origin, hello: &Hello) {
    let peer = cx.view.peer_mut(sender);
    peer.last_hello = cx.now;
    if origin == Origin::Direct {
        peer.told = Some((cx.now, hello.config_epoch));
    }
    if cx.now >= peer.since + cx.periods.publish * HEARD_PERIODS {
        verify(cx, links, sender);
    }
}

/// Takes the reply to `SENTINEL MYID`, for each instance that shares the link of `from`. A sentinel that is too old to
/// know the question shows by its error that it is one.
pub(crate) fn handle_identity(cx: &mut Context, links: &mut Links, from: InstanceId, reply: &Reply) {
    for id in links.of(from).users().to_vec() {
        let Some(instance) = cx.view.get(id) else { continue };
        let is_itself = match reply {
            Reply::Bulk(run_id) => run_id == instance.name.as_bytes(),
            Reply::Error(text) => text.to_ascii_lowercase().starts_with(b"err unknown sentinel subcommand"),
            Reply::Status(_) | Reply::Int(_) | Reply::Array(_) | Reply::Map(_) => false,
            Reply::Null | Reply::NullArray => false,
        };
        if is_itself {
            verify(cx, links, id);
        }
    }
}

/// A sentinel is who it says it is. Two cannot share an address, so any other one that was known there is gone.
fn verify(cx: &mut Context, links: &mut Links, id: InstanceId) {
    if cx.view.peer(id).verified {
        return;
    }
    cx.view.peer_mut(id).verified = true;
    cx.saving.changed();

    let is_rival = |other: &InstanceId| *other != id && cx.view[*other].addr.same(&cx.view[id].addr);
    let Some(rival) = cx.view.owner(id).sentinels.values().copied().find(is_rival) else { return };
    cx.emit(LogLevel::Notice, "+sentinel-invalid-addr", rival);

    let run_id = cx.view[rival].name.clone();
    for primary in cx.view.primary_ids() {
        roster::remove_sentinel(cx, links, primary, &run_id);
    }
}

/// Forgets an unverified sentinel whose hellos have ended. Returns when to look again, or nothing if it is forgotten.
pub(crate) fn expire_unverified(cx: &mut Context, links: &mut Links, id: InstanceId) -> Option<u64> {
    let peer = cx.view.peer(id);
    if peer.verified {
        return Some(NEVER);
    }
    let due = peer.last_hello + cx.periods.publish * SILENT_PERIODS;
    if cx.now < due {
        return Some(due);
    }

    cx.emit(LogLevel::Notice, "-sentinel-unverified", id);
    let owner = cx.view[id].owner;
    let run_id = cx.view[id].name.clone();
    roster::remove_sentinel(cx, links, owner, &run_id);
    None
}
