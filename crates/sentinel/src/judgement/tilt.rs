//! When this sentinel must not judge, because it has stood still itself.
//!
//! After a long standstill it enters *TILT*, as Redis does: it only watches for a while, since what looks overdue may
//! merely be unread. After a short one it only reads its input first (`stall.rs`). A change of the time of day has no
//! effect here, while Redis, which has no other clock, enters TILT for it.

use crate::api::{LogLevel, Millis};
use crate::context::{Context, NEVER};
use crate::judgement::Watched;
use crate::judgement::stall::Stall;
use crate::links::Links;
use crate::view::instance::InstanceId;
use alloc::vec::Vec;

#[derive(Debug, Default)]
pub(crate) struct Tilt {
    since: Option<u64>,
    stall: Stall,
}

impl Tilt {
    /// Since when this sentinel is in TILT.
    pub fn since(&self) -> Option<u64> {
        self.since
    }

    pub fn is_on(&self) -> bool {
        self.since.is_some()
    }

    /// When TILT ends.
    pub fn deadline(&self, cx: &Context) -> u64 {
        self.since.map_or(NEVER, |since| since + cx.periods.tilt)
    }

    /// Sets the clock for an event. This sentinel had asked to be woken at `due`.
    pub fn advance_clock(&mut self, cx: &mut Context, now: Millis, due: u64) {
        let passed = now.monotonic.saturating_sub(cx.now);
        self.stall.wake(now.monotonic, due);
        cx.now = cx.now.max(now.monotonic);
        cx.wall = now.wall;

        if passed > cx.periods.tilt_trigger {
            self.since = Some(cx.now);
            cx.out.emit(LogLevel::Warning, "+tilt", "#tilt mode entered".into());
        }
    }

    pub fn leave_if_over(&mut self, cx: &mut Context) {
        if cx.now >= self.deadline(cx) {
            self.leave(cx);
        }
    }

    /// If an instance must not be judged now, returns when to look at it again.
    ///
    /// TILT ends early for a primary that has lost data. Its replicas would copy the loss before TILT is over, and the
    /// proof depends on no timeout. One PING period is left for reading what has arrived during the standstill.
    pub fn postpone(&mut self, cx: &mut Context, links: &Links, id: InstanceId) -> Option<u64> {
        let Some(since) = self.since else { return self.stall.reads_until(cx.now) };
        if !cx.view[id].is_primary() || !Watched::of(cx, links, id).lost_its_data() {
            return Some(NEVER);
        }

        let early_end = since + cx.periods.ping;
        if cx.now < early_end {
            return Some(early_end);
        }
        self.leave(cx);
        Some(NEVER)
    }

    fn leave(&mut self, cx: &mut Context) {
        self.since = None;
        cx.out.emit(LogLevel::Warning, "-tilt", "#tilt mode exited".into());

        let all: Vec<InstanceId> = cx.view.instances().map(|instance| instance.id).collect();
        for id in all {
            cx.touch(id);
        }
    }
}
