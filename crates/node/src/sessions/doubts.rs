//! A primary's side of the receipts in its stream: what it keeps of its backlog, when it settles, and how it resolves
//! the doubts of relays. `relay/src/receipts/` has the format and the verdict.

use member::Member;
use relay::{Backlog, Doubt, Index, Inquiry, Owner, Resolution, Unproven};
use repl::{Log, ReplicationId};
use resp::{Args, Out};

struct InMemory<'a>(&'a Log);

impl Backlog for InMemory<'_> {
    fn end(&self) -> u64 {
        self.0.end()
    }

    fn boundary_before(&self, offset: u64) -> Option<u64> {
        self.0.boundary_before(offset)
    }

    fn read(&self, offset: u64) -> &[u8] {
        if (self.0.first_in_memory()..self.0.end()).contains(&offset) { self.0.read(offset) } else { &[] }
    }
}

/// Rule 15: the backlog that a winner has found. Its own writes would soon push that out of the log.
#[derive(Debug)]
struct Inherited {
    log: Log,
    index: Index,
    until_ms: i64,
}

/// What a primary keeps while it leads under one replication ID.
#[derive(Debug)]
struct Term {
    id: ReplicationId,
    inherited: Option<Inherited>,
    /// The index of the log itself, and until when it is kept.
    own: Option<(Index, i64)>,
    settled: u64,
}

/// The receipts of a server that may be the primary of a commit quorum.
#[derive(Debug, Default)]
pub struct Receipts {
    term: Option<Term>,
    keep_ms: i64,
}

impl Receipts {
    /// Follows the member's role. Call it in each round, before the log is trimmed. A relay asks within `keep_ms`.
    #[inline]
    pub fn observe(&mut self, now_ms: i64, member: &Member, keep_ms: i64) {
        if member.is_replica() || member.group().is_none() {
            self.term = None;
            return;
        }

        self.keep_ms = keep_ms;
        let id = member.history().id;
        match &mut self.term {
            Some(term) if term.id == id => {
                term.inherited.take_if(|inherited| now_ms >= inherited.until_ms);
                term.own.take_if(|(_, until_ms)| now_ms >= *until_ms);
            }
            // A primary that gets another ID keeps its links, whose later receipts a copy would lack.
            Some(term) => *term = Term { id, inherited: None, own: None, settled: term.settled },
            None => {
                let inherited =
                    Inherited { log: member.log().copy(), index: Index::default(), until_ms: now_ms + keep_ms };
                self.term = Some(Term { id, inherited: Some(inherited), own: None, settled: member.offset() });
            }
        }
    }

    /// Rule 6: the offset that all links are to settle, whenever the stream has grown by a quarter of the backlog.
    #[inline]
    pub fn take_settling(&mut self, member: &Member, backlog_bytes: u64) -> Option<u64> {
        let term = self.term.as_mut()?;
        if member.offset().saturating_sub(term.settled) < backlog_bytes / 4 {
            return None;
        }

        term.settled = member.offset();
        Some(term.settled)
    }

    /// The memory that it holds beyond the member's log, bytes.
    #[inline]
    pub fn memory_bytes(&self, member: &Member) -> usize {
        let Some(term) = &self.term else { return 0 };
        let of_inherited = |Inherited { log, index, .. }: &Inherited| {
            let dropped = member.log().first_in_memory().saturating_sub(log.first_in_memory());
            dropped.min(log.len()) as usize + index.memory_bytes()
        };
        term.inherited.as_ref().map_or(0, of_inherited) + term.own.as_ref().map_or(0, |(index, _)| index.memory_bytes())
    }

    /// Resolves a doubt. The server takes sessions, and the lost link runs no further request on it.
    ///
    /// # Errors
    /// If the session cannot continue, or not yet.
    pub fn resolve(
        &mut self,
        now_ms: i64,
        member: &Member,
        (doubt, owner): (&Doubt, Owner),
        read_again: &mut dyn FnMut(&Args) -> Option<Out>,
    ) -> Result<Resolution, Unproven> {
        self.observe(now_ms, member, self.keep_ms);
        let (Some(term), Some(committed)) = (&mut self.term, member.commit_offset()) else {
            return Err(Unproven::Backlog);
        };

        let holds = |offset| member.holds(doubt.history.as_bytes(), offset);
        let inquiry = Inquiry { doubt, owner, holds: &holds, committed };
        match &mut term.inherited {
            Some(Inherited { log, index, .. }) if doubt.history != term.id.as_str() => {
                index.resolve(&InMemory(log), &inquiry, read_again)
            }
            Some(_) | None => {
                let (index, _) = term.own.get_or_insert_with(|| (Index::default(), now_ms + self.keep_ms));
                index.resolve(&InMemory(member.log()), &inquiry, read_again)
            }
        }
    }
}
