//! Applies the limits of clients to the buffers that a relay holds. The primary applies its limits to its own buffers, but that is not
//! enough: the primary may be gone, or have nothing left to send.

use crate::dispatch::stuck::STUCK_MS;
use engine::clients::OUTPUT_LIMIT_BYTES_MIN;
use engine::clients::transit::counted_bytes_max;
use net::PeerEnd;
use options::Config;
use relay::Usage;
use std::fmt;

/// A session whose client has made no progress since the last check.
#[derive(Clone, Copy, Debug)]
pub struct Stalled {
    /// How long the client has made no progress, in milliseconds.
    pub for_ms: i64,
    pub usage: Usage,
    /// The bytes of all the session's unsent replies.
    pub output_bytes: usize,
    /// The memory of all the session's buffers.
    pub memory_bytes: usize,
    /// How the session's link to the primary has ended, if it has.
    pub link_end: Option<PeerEnd>,
}

/// Why the relay closes a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Breach {
    OutputLimit,
    Timeout,
    NotLoggedIn,
    ClosedByPrimary,
    MaxMemory,
    MaxMemoryClients,
    Budget,
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OutputLimit => "its unread replies are above client-output-buffer-limit",
            Self::Timeout => "it has been idle for longer than timeout",
            Self::NotLoggedIn => "it has not logged in, and does not read its replies",
            Self::ClosedByPrimary => "its session has ended, and it does not read its last replies",
            Self::MaxMemory => "it is stuck, and holds more than half of maxmemory",
            Self::MaxMemoryClients => "the clients take more than maxmemory-clients",
            Self::Budget => "it is among the largest clients, and all together exceed their budget (maxmemory-clients)",
        })
    }
}

impl Stalled {
    /// The limit that the session has exceeded, if any.
    pub fn breach(&self, config: &Config) -> Option<Breach> {
        let (timeout_ms, is_stuck) = (config.timeout.get() * 1000, self.for_ms >= STUCK_MS);
        let maxmemory = config.maxmemory.get() as usize;
        let is_too_large = maxmemory > 0 && self.memory_bytes > counted_bytes_max(maxmemory);
        if timeout_ms > 0 && self.for_ms > timeout_ms {
            Some(Breach::Timeout)
        } else if self.output_bytes == 0 {
            None
        } else if self.exceeds_output_limit(config) {
            Some(Breach::OutputLimit)
        } else if self.link_end == Some(PeerEnd::Reset) {
            Some(Breach::ClosedByPrimary)
        } else if !is_stuck {
            None
        } else if !self.usage.is_logged_in {
            Some(Breach::NotLoggedIn)
        } else if self.link_end == Some(PeerEnd::Closed) && !self.usage.has_ended {
            // A client that has closed its own side has ended the session itself, and may take its time, as on the primary.
            Some(Breach::ClosedByPrimary)
        } else {
            (is_too_large && !self.usage.is_protected).then_some(Breach::MaxMemory)
        }
    }

    fn exceeds_output_limit(&self, config: &Config) -> bool {
        let limit = &config.client_output_buffer_limit.0[0];
        let reaches = |bytes: i64| bytes > 0 && self.output_bytes >= (bytes as usize).max(OUTPUT_LIMIT_BYTES_MIN + 1);
        reaches(limit.hard_bytes) || reaches(limit.soft_bytes) && self.for_ms / 1000 > limit.soft_seconds
    }
}
