//! Rule 29: whether a proxy could use a machine if that became the primary.

/// The period of the tries of a machine that is not the primary. Each try costs that machine a TLS handshake.
const TRY_MS: i64 = 30_000;
/// The same after a failure.
const RETRY_MS: i64 = 5000;
/// A machine is out of reach when two failures are this far apart. One failure may be a restart.
const LOST_MS: i64 = 4000;

/// How the tries of one machine have gone since its last answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reach {
    #[default]
    Fine,
    /// A try has failed, perhaps because the proxy itself was cut off.
    Unsure,
    /// The tries have failed since this time, while the primary answered.
    Failing(i64),
    /// The operator has been told.
    Lost,
}

impl Reach {
    /// The time from one try to the next.
    pub fn period_ms(self) -> i64 {
        if self == Self::Fine { TRY_MS } else { RETRY_MS }
    }

    /// The state after a failed try. `counts` says that the proxy hears its primary, and needs this machine.
    pub fn after_failure(self, now_ms: i64, counts: bool) -> Self {
        match self {
            Self::Lost => Self::Lost,
            Self::Fine | Self::Unsure | Self::Failing(_) if !counts => Self::Unsure,
            Self::Fine | Self::Unsure => Self::Failing(now_ms),
            Self::Failing(since_ms) if now_ms - since_ms >= LOST_MS => Self::Lost,
            Self::Failing(_) => self,
        }
    }
}
