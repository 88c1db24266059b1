//! Rule 6: when each link gets a later `SETTLED`.
//!
//! The next primary can resolve a doubt only if its backlog reaches back to the link's `SETTLED`. That backlog may be
//! short: it loses its start to new writes, and also to a full sync or a restart, of which this server may know nothing.

use super::Action;
use super::server::Engine;
use relay::Tag;
use relay::mutants::{Mutant, breaks};
use std::collections::VecDeque;

/// The links settle this often while the stream grows. No round is woken for that, so an idle group stays idle.
const PERIOD_MS: i64 = 2000;
/// So many links settle in one round, so that a crowd of idle sessions stalls no other client.
const LINKS_PER_ROUND: usize = 1024;

/// One pass over all links.
#[derive(Clone, Copy, Debug)]
struct Pass {
    began_ms: i64,
    /// The end of the stream when the pass began.
    offset: u64,
    /// The last link that has settled, while others are still to follow.
    cursor: Option<Tag>,
}

/// How far the links of a commit quorum's primary have settled.
#[derive(Debug, Default)]
pub struct Settling {
    /// The last pass. `None` on any other server.
    pass: Option<Pass>,
}

impl Settling {
    /// Settles the links that are due. All replies must be in their outputs.
    #[inline]
    pub fn advance<E: Engine>(&mut self, now_ms: i64, engine: &E, actions: &mut VecDeque<Action<E::Link, E::Socket>>) {
        let offset = engine.member().offset();
        let pass = self.pass.get_or_insert(Pass { began_ms: now_ms, offset, cursor: None });

        if pass.cursor.is_none() {
            let grown_bytes = offset.saturating_sub(pass.offset);
            let is_old = grown_bytes > 0 && now_ms - pass.began_ms >= PERIOD_MS && !breaks(Mutant::SettlesOnlyByBytes);
            if !is_old && grown_bytes < engine.options().backlog_bytes / 4 {
                return;
            }
            *pass = Pass { began_ms: now_ms, offset, cursor: None };
        }

        let links = engine.links_after(pass.cursor, LINKS_PER_ROUND);
        pass.cursor = links.get(LINKS_PER_ROUND - 1).map(|(tag, _)| *tag);
        actions.extend(links.into_iter().map(|(_, link)| Action::Settle(link, offset)));
    }

    /// The server is not the primary of a commit quorum.
    #[inline]
    pub fn clear(&mut self) {
        self.pass = None;
    }
}
