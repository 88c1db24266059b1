//! A server that stops hands over first, if the stop asks for that, and then waits until its replicas have everything.

use crate::context::Context;
use crate::handover::Sides;
use crate::handover::failover::{Failover, Stage};
use crate::mutants::{Mutant, breaks};
use crate::primary::replicas::Replicas;
use alloc::format;

/// How long a server that has handed over before a stop keeps answering its sentinels, milliseconds. The sentinels
/// learn the new primary from it, and would otherwise have to detect first that the server is down.
const TELL_MS: i64 = 300;

/// How a stop deals with replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StopPlan {
    /// When the stop gives up waiting for the replicas.
    pub deadline_ms: i64,
    /// A replica is to take over first.
    pub hand_over: bool,
    /// Replicas are given time to catch up.
    pub wait: bool,
    /// The stop does not wait for a change that is under way, such as a running script.
    pub abandons_change: bool,
}

/// What a stop waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StopStep {
    /// A replica is to take over.
    HandOver,
    /// A replica was asked to take over by the cluster's own failover.
    AwaitsDemotion {
        /// When the stop gives up waiting for the demotion.
        until_ms: i64,
    },
    /// A replica has confirmed that it has taken over.
    TakenOver,
    /// The handover has been reported to the caller. The server keeps running for a moment, so that sentinels and
    /// paused writers learn that it is a replica before their connections close.
    HandedOver {
        /// When the server exits.
        until_ms: i64,
    },
    /// The stop waits for the replicas to reach the end of the stream.
    CatchUp,
}

/// What a server that stops does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopAdvice {
    /// Wait: ask again with the next tick.
    Wait,
    /// A replica has taken over. This advice is given once; keep waiting afterwards.
    HandedOver,
    /// Save and exit.
    Go,
}

/// The stop that waits for replicas, if there is one.
#[derive(Debug, Default)]
pub struct StopWait {
    current: Option<(StopPlan, StopStep)>,
}

impl StopWait {
    pub fn has_begun(&self) -> bool {
        self.current.is_some()
    }

    #[inline]
    pub fn holds_writes(&self, cx: &Context) -> bool {
        self.current.is_some_and(|(plan, step)| {
            // The cluster may elect this server again just before it exits, and no replica would get the writes that it
            // took then.
            let is_back =
                matches!(step, StopStep::HandedOver { .. }) && cx.mode.is_clustered() && !cx.stream.is_replica();
            is_back || (step == StopStep::CatchUp && plan.wait)
        })
    }

    pub fn begin(&mut self, failover: &mut Failover, sides: &mut Sides, now_ms: i64, plan: StopPlan) -> StopAdvice {
        if plan.hand_over {
            let step = if sides.cx.mode.is_clustered() && !sides.cx.mode.is_elective() {
                failover.forget_passed_over();
                // If no replica takes over, the other half of the time lets the replicas catch up.
                failover
                    .ask_cluster_successor(sides)
                    .map(|()| StopStep::AwaitsDemotion { until_ms: now_ms.midpoint(plan.deadline_ms) })
            } else {
                failover.begin_for_stop(sides, now_ms, plan.deadline_ms).map(|()| StopStep::HandOver)
            };
            match step {
                Ok(step) => {
                    self.current = Some((plan, step));
                    return StopAdvice::Wait;
                }
                Err(why) => sides.cx.warn(format!("Shutting down without handing over: {why}.")),
            }
        }
        self.catch_up(sides, now_ms, plan)
    }

    /// Begins the wait for the replicas to catch up, if the stop needs one.
    fn catch_up(&mut self, sides: &mut Sides, now_ms: i64, plan: StopPlan) -> StopAdvice {
        let waits = must_wait_for_replicas(sides.cx, sides.as_primary.replicas(), now_ms, plan);
        self.current = Some((StopPlan { wait: waits, ..plan }, StopStep::CatchUp));
        if !waits {
            return StopAdvice::Go;
        }

        // Writes wait, so that the replicas can reach the end.
        sides.as_primary.ask_replicas(sides.cx);
        sides.cx.notice("Waiting for replicas before shutting down.".into());
        StopAdvice::Wait
    }

    pub fn advance(&mut self, failover: &mut Failover, sides: &mut Sides, now_ms: i64) -> StopAdvice {
        let Some((plan, step)) = self.current else { return StopAdvice::Wait };
        match step {
            StopStep::HandOver => self.await_handover(failover, sides, now_ms, plan),
            StopStep::AwaitsDemotion { .. } if sides.cx.stream.is_replica() => {
                self.confirm_handover(sides, now_ms, plan)
            }
            StopStep::AwaitsDemotion { until_ms } if now_ms >= until_ms => {
                self.continue_without_successor(sides, now_ms, plan)
            }
            StopStep::TakenOver => self.confirm_handover(sides, now_ms, plan),
            StopStep::HandedOver { until_ms } if now_ms >= until_ms => StopAdvice::Go,
            StopStep::CatchUp
                if now_ms >= plan.deadline_ms || replicas_caught_up(sides.cx, sides.as_primary.replicas(), plan) =>
            {
                StopAdvice::Go
            }
            StopStep::AwaitsDemotion { .. } | StopStep::HandedOver { .. } | StopStep::CatchUp => StopAdvice::Wait,
        }
    }

    /// Advances a stop that waits for its failover to finish, at most until the plan's deadline.
    fn await_handover(
        &mut self,
        failover: &mut Failover,
        sides: &mut Sides,
        now_ms: i64,
        plan: StopPlan,
    ) -> StopAdvice {
        match failover.stage() {
            // Being a replica now proves no handover: somebody may have aborted the failover and sent `REPLICAOF`.
            Stage::None => self.continue_without_successor(sides, now_ms, plan),
            Stage::InProgress | Stage::WaitForSync if now_ms < plan.deadline_ms => StopAdvice::Wait,
            // The target may be the primary already. Taking the role back would make two primaries, so the paused
            // writes get no reply.
            Stage::InProgress => {
                sides.cx.warn(
                    "The replica has not confirmed in time that it took over: shutting down all the same.".into(),
                );
                StopAdvice::Go
            }
            Stage::WaitForSync => {
                failover.abort(sides, now_ms, "the time to shut down is over");
                sides.cx.warn("No replica has taken over in time: shutting down all the same.".into());
                StopAdvice::Go
            }
        }
    }

    /// The target of the failover has answered as the new primary.
    pub fn note_takeover(&mut self) {
        if let Some((_, step @ StopStep::HandOver)) = &mut self.current {
            *step = StopStep::TakenOver;
        }
    }

    /// A replica has taken over. A server that sentinels watch keeps answering them for [`TELL_MS`].
    fn confirm_handover(&mut self, sides: &mut Sides, now_ms: i64, plan: StopPlan) -> StopAdvice {
        let until_ms = now_ms + if sides.cx.mode.is_watched() { TELL_MS } else { 0 };
        self.current = Some((plan, StopStep::HandedOver { until_ms }));
        if let Some((host, port)) = sides.as_replica.link().map(|link| link.primary()) {
            sides.cx.notice(format!("The replica {host}:{port} has taken over: shutting down."));
        }
        StopAdvice::HandedOver
    }

    fn continue_without_successor(&mut self, sides: &mut Sides, now_ms: i64, plan: StopPlan) -> StopAdvice {
        sides.cx.warn("No replica has taken over: shutting down all the same.".into());
        self.catch_up(sides, now_ms, plan)
    }

    /// The replica that was asked to take over has refused, so the next replica is asked. After the last replica the
    /// stop no longer waits.
    pub fn successor_refused(&mut self, failover: &mut Failover, sides: &mut Sides, now_ms: i64, why: &str) {
        let Some((plan, StopStep::AwaitsDemotion { until_ms })) = self.current else { return };
        sides.cx.warn(format!("The replica did not accept CLUSTER FAILOVER: {why}"));
        if now_ms >= until_ms || failover.ask_cluster_successor(sides).is_err() {
            self.current = Some((plan, StopStep::AwaitsDemotion { until_ms: now_ms }));
        }
    }

    pub fn cancel(&mut self, failover: &mut Failover, sides: &mut Sides, now_ms: i64) {
        let cancelled = self.current.take();
        if cancelled.is_some_and(|(_, step)| step == StopStep::HandOver) {
            failover.abort(sides, now_ms, "the shutdown is aborted");
        }
    }
}

/// A stop waits for lagging replicas until its deadline, unless the plan says otherwise.
fn must_wait_for_replicas(cx: &Context, replicas: &Replicas, now_ms: i64, plan: StopPlan) -> bool {
    if breaks(Mutant::StopAtOnce) {
        return false;
    }
    plan.wait && now_ms < plan.deadline_ms && !replicas_caught_up(cx, replicas, plan)
}

/// Whether the replicas have all writes. A change that is still under way counts as missing, unless the plan abandons
/// it.
fn replicas_caught_up(cx: &Context, replicas: &Replicas, plan: StopPlan) -> bool {
    (!cx.stream.is_changing() || plan.abandons_change) && replicas.lagging(cx.stream.offset()) == 0
}
