//! A proxy that is told to stop first waits for its clients to leave.
//!
//! A worker often gets its signal together with its proxy, and still has to put its job back.

/// The wait between a proxy's first signal and its stop. `S` names a signal.
#[derive(Debug, Default)]
pub enum Lingering<S> {
    /// No signal has come.
    #[default]
    Running,
    /// The proxy serves as before, at most until this time.
    Waiting {
        /// The signal that the stop is for.
        signal: S,
        /// The end of the wait.
        until_ms: i64,
    },
    /// The stop has begun.
    Over,
}

impl<S: Copy> Lingering<S> {
    /// A signal has come. Returns whether the proxy begins to wait. Otherwise the caller acts on the signal now.
    pub fn begin(&mut self, signal: S, until_ms: i64, has_clients: bool) -> bool {
        let waits = has_clients && matches!(self, Self::Running);
        *self = if waits { Self::Waiting { signal, until_ms } } else { Self::Over };
        waits
    }

    /// Returns the signal once, when the last client has left or the time is up.
    pub fn poll(&mut self, now_ms: i64, has_clients: bool) -> Option<S> {
        let Self::Waiting { signal, until_ms } = *self else { return None };
        if has_clients && now_ms < until_ms {
            return None;
        }

        *self = Self::Over;
        Some(signal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting() -> Lingering<&'static str> {
        let mut lingering = Lingering::default();
        assert!(lingering.begin("TERM", 8000, true));
        assert_eq!(lingering.poll(7999, true), None);
        lingering
    }

    #[test]
    fn the_wait_ends_with_the_last_client_or_at_its_time_and_only_once() {
        for (now_ms, has_clients) in [(100, false), (8000, true)] {
            let mut lingering = waiting();
            assert_eq!(lingering.poll(now_ms, has_clients), Some("TERM"));
            assert_eq!(lingering.poll(9000, false), None);
            assert!(!lingering.begin("INT", 20_000, true));
        }
    }

    #[test]
    fn a_second_signal_and_a_proxy_without_clients_do_not_wait() {
        let mut lingering = waiting();
        assert!(!lingering.begin("TERM", 9000, true));
        assert_eq!(lingering.poll(9000, false), None);

        assert!(!Lingering::default().begin("TERM", 8000, false));
    }
}
