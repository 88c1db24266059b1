//! What the probes answer: `/readyz` for orchestrators; `/readyz?for=clients`, `/primary` and `/replica` for load balancers.

use crate::services::{NotReady, Services};
use engine::engine::Engine;
use member::Reason;

/// The line that tells why a probe fails.
pub type Why = &'static str;

/// See [`Probes::ready_or_starting`].
pub const STARTING: Why = "not ready: starting\n";
/// A load balancer has noticed a restart within this time, and sends the server no clients until it is ready.
const STARTING_MS: i64 = 5000;

/// The answers to all probes at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Probes {
    ready: Result<(), Why>,
    ready_for_clients: Result<(), Why>,
    has_just_started: bool,
    primary: Result<(), Why>,
    /// The age of the data, if it is known, on a replica that may serve clients. Otherwise why `/replica` fails.
    replica_lag_ms: Result<Option<u64>, Why>,
}

impl Probes {
    /// Reads the state, on the event loop.
    pub fn of(services: &Services, engine: &Engine) -> Self {
        let member = &services.membership;
        let now_ms = engine.core.steady_ms();
        let status = services.membership.status(now_ms);
        // A voter that is not yet in the committed list serves like any other. Only restarts of other voters have to wait for it.
        // A bad disk stops no read, and a primary that keeps its role despite an ailment has no fit successor.
        let stops_clients = |obstacle: &NotReady| {
            if let NotReady::Unfit(ailment) = obstacle {
                return ailment.is_of_link() && member.is_replica();
            }
            *obstacle != NotReady::NotListed
        };
        let obstacles = || services.obstacles(engine).filter(stops_clients);
        let (primary, replica_lag_ms) = if services.mode.sentinel().is_some() {
            (Err("this is a sentinel\n"), Err("this is a sentinel\n"))
        } else if matches!(services.mode, crate::services::Mode::Proxy) {
            (Err("this is a proxy\n"), Err("this is a proxy\n"))
        } else if let Some(link) = member.link() {
            let lag_ms =
                link.data_age_ms(now_ms, member.replication_report(now_ms).settings.heartbeat_s.saturating_mul(1000));
            let fitness = obstacles().next().map_or(Ok(lag_ms.map(i64::unsigned_abs)), |why| Err(why.text()));
            (Err("this is a replica\n"), fitness)
        } else {
            // A stopping primary still passes: until it has handed over there is no other primary, and writes wait instead of failing.
            let obstacle = obstacles().find(|obstacle| *obstacle != NotReady::Stopping).map(NotReady::text);
            // With either of these reasons, another server may have become the primary.
            let objections = [
                (Reason::LeadershipCheck, "not ready: checking after a stall that the replicas still follow\n"),
                (Reason::TooFewReplicas, "not ready: fewer replicas than min-replicas-to-write\n"),
            ];
            let objection = objections.into_iter().find(|(reason, _)| status.has(*reason)).map(|(_, why)| why);
            (obstacle.or(objection).map_or(Ok(()), Err), Err("this is not a replica\n"))
        };
        Self {
            ready: services.readiness(engine).map_err(NotReady::text),
            ready_for_clients: services.readiness_for_clients(engine).map_err(NotReady::text),
            has_just_started: now_ms - services.facts.started_ms < STARTING_MS,
            primary,
            replica_lag_ms,
        }
    }

    /// `/readyz`.
    pub fn ready(self) -> Result<(), Why> {
        self.ready
    }

    /// `/readyz?for=clients`.
    pub fn ready_for_clients(self) -> Result<(), Why> {
        self.ready_for_clients
    }

    /// The same, but a server that has just started fails with [`STARTING`]. It may not have found its group yet.
    pub fn ready_or_starting(self) -> Result<(), Why> {
        self.ready_for_clients.map_err(|why| if self.has_just_started { STARTING } else { why })
    }

    /// `/primary`.
    pub fn primary(self) -> Result<(), Why> {
        self.primary
    }

    /// `/replica`.
    pub fn replica(self, max_lag_ms: Option<u64>) -> Result<(), Why> {
        match (self.replica_lag_ms?, max_lag_ms) {
            (None, Some(_)) => Err("the lag is unknown: no heartbeat of a Rekindle primary has come yet\n"),
            (Some(lag_ms), Some(max_lag_ms)) if lag_ms > max_lag_ms => Err("the lag is above max_lag_ms\n"),
            (Some(_), Some(_)) | (_, None) => Ok(()),
        }
    }
}
