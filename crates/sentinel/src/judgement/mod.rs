//! Conclusions from the view and the links: who is down, who has lost data, and who has succeeded a primary.
//!
//! [`Watched`] answers questions about one primary, and changes nothing. `down.rs` records the verdicts, and `tilt.rs`
//! says when this sentinel must not judge at all.

mod data_loss;
pub mod down;
pub mod quorum;
mod stall;
mod successor;
pub mod tilt;

use crate::context::Context;
use crate::links::Links;
use crate::view::instance::{InstanceId, Primary};

/// An answer to PING or INFO counts as recent for this many PING periods.
const RECENT_PINGS: u64 = 5;
/// While the primary is up, a replica's INFO counts as recent for this many INFO periods.
const RECENT_INFOS: u64 = 3;

/// A watched primary with its replicas and its other sentinels, at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Watched<'a> {
    cx: &'a Context,
    links: &'a Links,
    id: InstanceId,
}

impl<'a> Watched<'a> {
    /// The primary that an instance is, or belongs to.
    pub fn of(cx: &'a Context, links: &'a Links, instance: InstanceId) -> Self {
        Self { cx, links, id: cx.view[instance].owner }
    }

    fn primary(self) -> &'a Primary {
        self.cx.view.primary(self.id)
    }

    fn replicas(self) -> impl Iterator<Item = InstanceId> + use<'a> {
        self.primary().replicas.iter().copied()
    }

    /// Whether the primary has answered PING within `down-after-milliseconds`, whatever its role.
    pub fn answers(self) -> bool {
        self.cx.now <= self.links.of(self.id).pings().last_good_reply() + self.primary().options.down_after_ms
    }

    /// Whether a replica is up, and has answered PING and INFO lately.
    pub fn is_responsive(self, replica: InstanceId) -> bool {
        let cx = self.cx;
        let link = self.links.of(replica);
        let ping_patience = cx.periods.ping * RECENT_PINGS;
        let info_patience = if cx.view.is_down(self.id) { ping_patience } else { cx.periods.info * RECENT_INFOS };

        !cx.view.is_down(replica)
            && !link.disconnected()
            && cx.now <= link.pings().last_good_reply() + ping_patience
            && cx.view.reports(replica).at().is_some_and(|at| cx.now <= at + info_patience)
    }

    /// Whether more than half of the sentinels have lately told that they know no newer configuration.
    pub fn majority_agrees(self) -> bool {
        let primary = self.primary();
        let lately = self.cx.periods.publish + 1000;
        let agrees = |peer: &&InstanceId| {
            let told = self.cx.view.peer(**peer).told;
            told.is_some_and(|(at, epoch)| self.cx.now <= at + lately && epoch <= primary.config_epoch)
        };
        1 + primary.sentinels.values().filter(agrees).count() > primary.sentinels.len().div_ceil(2)
    }
}
