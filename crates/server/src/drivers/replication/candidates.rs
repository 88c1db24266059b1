//! The addresses of a host name, in the order in which one attempt to connect tries them.
//!
//! A name often has an address on which nothing listens (`localhost` has `::1`), or one whose packets are dropped. An
//! address that refuses is skipped at once. A silent address is skipped after a short wait, and gets the remaining time
//! once all others have failed.

use std::collections::VecDeque;
use std::net::SocketAddr;

/// How long an address may stay silent while others are untried, milliseconds.
const PATIENCE_MS: i64 = 1000;

/// The addresses that one attempt to connect has yet to try.
#[derive(Debug, Default)]
pub struct Candidates {
    untried: VecDeque<SocketAddr>,
    silent: VecDeque<SocketAddr>,
    /// Addresses that the name no longer resolves to. A former address that stays silent is not retried.
    former: Vec<SocketAddr>,
    /// The address that is being tried, and since when.
    current: Option<(SocketAddr, i64)>,
}

impl Candidates {
    /// Starts with all addresses untried.
    pub fn new(addresses: Vec<SocketAddr>) -> Self {
        Self { untried: addresses.into(), ..Self::default() }
    }

    /// Tries the name's former addresses first, each once.
    pub fn with_former(former: Vec<SocketAddr>, addresses: Vec<SocketAddr>) -> Self {
        Self { untried: former.iter().copied().chain(addresses).collect(), former, ..Self::default() }
    }

    /// Gives the current address up and returns the next one.
    pub fn advance(&mut self, now_ms: i64) -> Option<SocketAddr> {
        let next = self.untried.pop_front().or_else(|| self.silent.pop_front());
        self.current = next.map(|address| (address, now_ms));
        next
    }

    /// Whether another address can be tried.
    pub fn has_more(&self) -> bool {
        !self.untried.is_empty() || !self.silent.is_empty()
    }

    /// Returns the current address if it has been silent for too long while others are untried; it is then tried again after them.
    pub fn take_overdue(&mut self, now_ms: i64) -> Option<SocketAddr> {
        let has_untried = !self.untried.is_empty();
        let (address, _) = self.current.take_if(|(_, since_ms)| has_untried && now_ms - *since_ms >= PATIENCE_MS)?;
        if !self.former.contains(&address) {
            self.silent.push_back(address);
        }
        Some(address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_address_gives_way_to_the_others_and_is_tried_again_after_them() {
        let [a, b, c] = [1, 2, 3].map(|last| SocketAddr::from(([127, 0, 0, last], 1)));
        let mut candidates = Candidates::new(vec![a, b, c]);
        assert_eq!(candidates.advance(0), Some(a));
        assert_eq!([999, 1000].map(|now_ms| candidates.take_overdue(now_ms)), [None, Some(a)]);
        assert_eq!([(); 3].map(|()| candidates.advance(1000)), [Some(b), Some(c), Some(a)]);
        assert_eq!((candidates.take_overdue(60_000), candidates.has_more()), (None, false));
    }

    #[test]
    fn a_silent_former_address_is_not_tried_again() {
        let [former, present] = [1, 2].map(|last| SocketAddr::from(([127, 0, 0, last], 1)));
        let mut candidates = Candidates::with_former(vec![former], vec![present]);
        assert_eq!((candidates.advance(0), candidates.take_overdue(1000)), (Some(former), Some(former)));
        assert_eq!([(); 2].map(|()| candidates.advance(1000)), [Some(present), None]);
    }
}
