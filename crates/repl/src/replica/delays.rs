//! The delays between two attempts to follow the primary, in milliseconds.

/// The usual delay after a failed attempt.
pub const RETRY_MS: i64 = 1000;
/// The shorter retry delay that applies while the primary may be restarting.
pub const SOON_MS: i64 = 100;
/// For this long after the link is lost, the primary may be restarting, so [`SOON_MS`] applies.
pub const RESTART_MS: i64 = 2000;
/// The longest retry delay when attempts fail for a reason that persists.
pub const RETRY_MS_MAX: i64 = 60_000;
/// The longest retry delay when the primary has refused the handshake, which costs the primary nothing.
pub const REFUSED_MS_MAX: i64 = 5000;
