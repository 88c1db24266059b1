//! The last changes of this server's role and its last syncs, for `INFO group`. They are kept in memory only.
//!
//! Each tick compares the state with the state at the previous tick. So times are exact to one tick, and a role that is held for less than
//! one tick is missed.

use crate::drivers::replication::link::{PrimaryLink, SyncReason};
use member::{HostPort, Member};
use std::collections::VecDeque;

/// How many entries of each kind are kept. Role changes and syncs have separate lists, so that a flapping link displaces no failover.
const ENTRIES_MAX: usize = 16;

/// The recent changes of role and the recent syncs.
#[derive(Debug, Default)]
pub struct History {
    roles: VecDeque<Entry>,
    syncs: VecDeque<Entry>,
    /// `None` until the server serves.
    seen: Option<Seen>,
    /// The number of full syncs at the last observation of a new link.
    full_syncs: u64,
}

#[derive(Debug)]
struct Seen {
    primary: Option<HostPort>,
    /// The attempt whose link is up.
    linked_attempt: Option<u64>,
    /// For how long the link has been down, if it was up before.
    down_ms: Option<i64>,
}

/// One event in the history.
#[derive(Debug)]
pub struct Entry {
    /// When the event happened, in Unix milliseconds.
    pub at_ms: i64,
    /// What happened.
    pub event: Event,
    /// The primary that the event is about. After a promotion it is the former primary.
    pub primary: Option<HostPort>,
}

/// The kinds of event.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// The server began to serve.
    Started,
    /// The server became a primary.
    Promoted {
        /// How long its link had been down. `None` if the link was up, or had never been up.
        down_ms: Option<i64>,
    },
    /// The server became a replica.
    Demoted,
    /// The server changed from one primary to another.
    Repointed,
    /// The server continued with a partial resync.
    PartialSync,
    /// The server loaded a full sync.
    FullSync {
        /// Why the full sync was needed.
        reason: SyncReason,
        /// Bytes received.
        bytes: u64,
        /// The duration, milliseconds.
        took_ms: i64,
    },
}

impl Event {
    /// The event's name in `INFO`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Started => "started",
            Self::Promoted { .. } => "promoted",
            Self::Demoted => "demoted",
            Self::Repointed => "repointed",
            Self::PartialSync => "partial-sync",
            Self::FullSync { .. } => "full-sync",
        }
    }
}

fn push(entries: &mut VecDeque<Entry>, at_ms: i64, event: Event, primary: Option<&HostPort>) {
    if entries.len() == ENTRIES_MAX {
        entries.pop_front();
    }
    entries.push_back(Entry { at_ms, event, primary: primary.cloned() });
}

impl History {
    /// Notes what has changed since the last call. `at_ms` is the time of day, and `steady_ms` the member's clock.
    pub fn observe(&mut self, at_ms: i64, steady_ms: i64, member: &Member, link: &PrimaryLink) {
        if member.is_starting() {
            return;
        }
        let primary = member.primary();
        let seen = self.seen.get_or_insert_with(|| {
            push(&mut self.roles, at_ms, Event::Started, primary);
            Seen { primary: primary.cloned(), linked_attempt: None, down_ms: None }
        });
        if seen.primary.as_ref() != primary {
            let event = match (&seen.primary, primary) {
                (_, None) => Event::Promoted { down_ms: seen.down_ms },
                (None, Some(_)) => Event::Demoted,
                (Some(_), Some(_)) => Event::Repointed,
            };
            push(&mut self.roles, at_ms, event, primary.or(seen.primary.as_ref()));
            seen.primary = primary.cloned();
        }
        let linked_attempt = member.is_linked().then(|| member.attempt());
        if linked_attempt.is_some() && linked_attempt != seen.linked_attempt {
            let count = link.sync_totals.iter().map(|total| total.count).sum();
            let is_full = std::mem::replace(&mut self.full_syncs, count) != count;
            let event = link.last_sync.as_ref().filter(|_| is_full).map_or(Event::PartialSync, |sync| {
                Event::FullSync { reason: sync.reason, bytes: sync.bytes, took_ms: sync.took_ms }
            });
            push(&mut self.syncs, at_ms, event, primary);
        }
        seen.linked_attempt = linked_attempt;
        let down_since_ms = member.link().filter(|link| !link.is_up()).and_then(repl::Link::down_since_ms);
        seen.down_ms = down_since_ms.map(|since_ms| steady_ms - since_ms);
    }

    /// The changes of the role, then the syncs, each with the oldest first.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.roles.iter().chain(&self.syncs)
    }
}
