//! What the driver and the other nodes were last told about this node, so that each change is passed on once, and in a safe order.

use crate::api::{Action, LostSlots};
use crate::context::pings;
use crate::context::{Context, Unbound};
use crate::formats::sets::difference;
use crate::formats::wire::NodeId;
use crate::mutants::{Mutant, breaks};
use alloc::boxed::Box;
use base::host::Host;
use base::slots::SlotSet;

/// Offsets change with every write, so they make a cached `CLUSTER SHARDS` out of date at most this often.
const OFFSETS_MS: u64 = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Replication {
    #[default]
    Primary,
    /// A replica that has not been given an address yet.
    Unaddressed,
    /// The long name of a primary can arrive after its address.
    Follows { id: NodeId, host: Host, port: u16, has_long_name: bool },
}

/// The part of a header that other nodes should learn of at once.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Announcement {
    Primary { epoch: u64, slots: Box<SlotSet> },
    Replica { primary: Option<NodeId>, has_data: bool },
}

#[derive(Debug, Default)]
pub struct Announcer {
    /// The topology, whether the cluster is down, and whether replicas are served.
    routes: Option<(u64, bool, bool)>,
    replication: Replication,
    announcement: Option<Announcement>,
    offsets_version: u64,
    offsets_expire_at: Option<u64>,
}

impl Announcer {
    pub fn offsets_version(&self) -> u64 {
        self.offsets_version
    }

    pub fn set_offset(&mut self, cx: &mut Context, id: NodeId, offset: u64) {
        if cx.view.set_offset(id, offset) {
            cx.wake_at(*self.offsets_expire_at.get_or_insert(cx.now() + OFFSETS_MS));
        }
    }

    /// The routes change first, so that a client whom a change of role wakes up is redirected.
    pub fn tell_driver(&mut self, cx: &mut Context, serves_replicas: bool) {
        if self.offsets_expire_at.take_if(|at| cx.poll_timer(*at)).is_some() {
            self.offsets_version += 1;
        }
        let routes = Some((cx.view.topology(), cx.is_down, serves_replicas));
        if core::mem::replace(&mut self.routes, routes) != routes {
            cx.actions.push_back(Action::Changed);
        }
        self.tell_role(cx);

        let moved_away = cx.moved_away.take();
        if let Some(all) = cx.slots_to_drop.take().filter(|_| cx.view.myself().is_primary() && !cx.group.is_passive()) {
            let unmoved = difference(&all, &moved_away.unwrap_or_default());
            cx.actions.push_back(Action::DropSlots(Box::new(LostSlots { all, unmoved })));
        }
    }

    fn tell_role(&mut self, cx: &mut Context) {
        if core::mem::take(&mut cx.has_left_group) {
            self.replication = Replication::Unaddressed;
        }
        if cx.view.myself().is_primary() {
            if core::mem::take(&mut self.replication) != Replication::Primary {
                cx.actions.push_back(Action::Promote);
            }
            if core::mem::take(&mut cx.has_foreign_data) {
                cx.actions.push_back(Action::Flush);
            }
            return;
        }

        // After a crash, a primary would take its copies of another shard's keys for the rest of a half-moved slot.
        let would_restart_with_slots = cx.saving.saved_state(cx.view.me()).is_some_and(|saved| saved.holds_slots);
        if cx.has_foreign_data
            && would_restart_with_slots
            && (!cx.saving.is_failing() || cx.saving.lacks_yield())
            && !breaks(Mutant::FollowsBeforeSave)
        {
            return;
        }

        let target = cx.view.my_primary().and_then(|primary| {
            let endpoint = &primary.endpoint;
            Some((
                primary.id,
                endpoint.host?,
                if cx.settings.tls_replication { endpoint.tls_port } else { endpoint.tcp_port },
            ))
        });
        let has_long_name = cx.view.my_primary().is_some_and(|primary| cx.long_name(primary).is_some());
        match target {
            Some((id, host, port)) if self.replication != (Replication::Follows { id, host, port, has_long_name }) => {
                self.replication = Replication::Follows { id, host, port, has_long_name };
                let keeps_history = !core::mem::take(&mut cx.has_foreign_data);
                cx.actions.push_back(Action::Follow { id, host, port, keeps_history });
            }
            None if self.replication == Replication::Primary => self.replication = Replication::Unaddressed,
            Some(_) | None => {}
        }
    }

    pub fn tell_peers(&mut self, cx: &mut Context) {
        let myself = cx.view.myself();
        let announcement = if myself.is_primary() {
            let (epoch, slots) = cx.my_claim();
            Announcement::Primary { epoch, slots: Box::new(slots) }
        } else {
            Announcement::Replica { primary: myself.primary(), has_data: myself.offset != 0 }
        };

        // A target of Valkey would take a slot that is missing only between `DELSLOTS` and `ADDSLOTS`.
        let is_primary = myself.is_primary();
        if is_primary && cx.unbound.is_some() && !cx.saving.has(cx.view.revision()) {
            return;
        }

        // `--cluster fix` tells the former owner only after the new one, and a claim that came first would delete its keys. So this claim
        // goes with the next pings, as in Redis.
        let is_disputed = cx.unbound.take() == Some(Unbound::Disputed) && is_primary;
        if self.announcement.as_ref() != Some(&announcement) {
            self.announcement = Some(announcement);
            let me = cx.view.me();
            pings::announce(cx, |node| !is_disputed || node.primary() == Some(me));
        }
    }
}
