//! Limits how many links of clients are being opened at once, to a primary that takes no trunk.
//!
//! After a failover every session wants a link. Thousands of connections would overflow the primary's `tcp-backlog`, where the kernel
//! drops a voter's connection as readily as any other, and the voter's next attempt comes only after a second.

use crate::api::SessionId;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

/// Four relays together stay below the default `tcp-backlog`. Fewer would slow a distant relay down.
const OPENING_MAX: usize = 100;

/// The sessions that are opening a link, and those that wait for their turn. Either list may have sessions that have moved on.
#[derive(Debug, Default)]
pub struct Pacing {
    opening: Vec<SessionId>,
    waiting: VecDeque<SessionId>,
}

impl Pacing {
    /// Whether this session may open its link now. If not, [`Pacing::next_turn`] returns it later.
    pub fn admit(&mut self, id: SessionId) -> bool {
        self.opening.retain(|other| *other != id);
        let has_room = self.opening.len() < OPENING_MAX;
        if has_room {
            self.opening.push(id);
        } else {
            self.waiting.push_back(id);
        }
        has_room
    }

    /// The session that has waited longest, if there is room for it.
    pub fn next_turn(&mut self, is_opening: impl Fn(SessionId) -> bool) -> Option<SessionId> {
        if !self.waiting.is_empty() && self.opening.len() == OPENING_MAX {
            self.opening.retain(|id| is_opening(*id));
        }
        if self.opening.len() < OPENING_MAX { self.waiting.pop_front() } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_get_their_turns_in_order_as_links_open() {
        let mut pacing = Pacing::default();
        assert_eq!((0..OPENING_MAX + 3).filter(|id| pacing.admit(*id)).count(), OPENING_MAX);
        assert_eq!(pacing.next_turn(|_| true), None);
        let is_opening = |id| id >= 2;
        for id in [OPENING_MAX, OPENING_MAX + 1] {
            assert_eq!(pacing.next_turn(is_opening), Some(id));
            assert!(pacing.admit(id));
        }
        assert_eq!(pacing.next_turn(is_opening), None);
    }
}
