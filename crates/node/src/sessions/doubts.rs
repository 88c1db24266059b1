//! Rules 9 to 15: fences a lost link, and resolves its relay's doubt from the receipts in the backlog.
//! `relay/src/primary/receipts/` has the format and the verdict.

use super::backlogs::InMemory;
use super::server::{Engine, Reader};
use member::Member;
use relay::mutants::{Mutant, breaks};
use relay::{Index, Inquiry, LinkDoubt, Owner, Resolution, State, Tag, Unproven};
use repl::{Log, ReplicationId};

/// Rule 9: closes the link with this tag, if it is here, and returns it.
fn close_link<E: Engine>(tag: Tag, engine: &mut E) -> Option<E::Link> {
    if breaks(Mutant::ResolvesWithoutFence) {
        return None;
    }

    let link = engine.link_with(tag)?;
    engine.close(link);
    Some(link)
}

/// Rules 18 and 25: a proxy has given this link up. Only the link's proxy knows the tag, so that is proof enough.
pub fn fence(tag: Tag, engine: &mut impl Engine) {
    if let Some(link) = close_link(tag, engine) {
        engine.free_id(link);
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
}

/// The receipts of a server that may be the primary of a commit quorum.
#[derive(Debug, Default)]
pub struct Receipts {
    term: Option<Term>,
}

impl Receipts {
    /// Follows the member's role. Call it in each round, before the log is trimmed. A relay asks within `keep_ms`.
    #[inline]
    pub fn observe(&mut self, now_ms: i64, member: &Member, keep_ms: i64) {
        if member.is_replica() || member.group().is_none() {
            self.term = None;
            return;
        }

        let id = member.history().id;
        match &mut self.term {
            Some(term) if term.id == id => {
                term.inherited.take_if(|inherited| now_ms >= inherited.until_ms);
                term.own.take_if(|(_, until_ms)| now_ms >= *until_ms);
            }
            // A primary that gets another ID keeps its links, whose later receipts a copy would lack.
            Some(term) => *term = Term { id, inherited: None, own: None },
            None => {
                let inherited =
                    Inherited { log: member.log().copy(), index: Index::default(), until_ms: now_ms + keep_ms };
                self.term = Some(Term { id, inherited: Some(inherited), own: None });
            }
        }
    }

    /// The backlog that this server has found as a winner, while it keeps that.
    #[inline]
    pub fn inherited(&self) -> Option<&Log> {
        Some(&self.term.as_ref()?.inherited.as_ref()?.log)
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

    /// Resolves the doubt of a session with this state, as whose user the caller is logged in.
    ///
    /// # Errors
    /// If the session cannot continue, or not yet.
    pub fn resolve(
        &mut self,
        now_ms: i64,
        state: &State,
        doubt: &LinkDoubt,
        engine: &mut impl Engine,
    ) -> Result<Resolution, Unproven> {
        if engine.link_with(doubt.tag).is_some_and(|link| !engine.has_callers_user(link)) {
            return Err(Unproven::State);
        }
        close_link(doubt.tag, engine);

        // The suspended script may be the lost link's.
        if engine.is_script_suspended() {
            return Err(Unproven::NotYet);
        }

        // The lost link may have written in this very batch.
        engine.catch_up();
        let keep_ms = engine.options().timeout_ms;
        self.observe(now_ms, engine.member(), keep_ms);

        let owner = engine.owner(doubt.tag);
        engine
            .with_reader(state, |member, read_again| self.search(now_ms + keep_ms, member, (doubt, owner), read_again))
    }

    /// Looks for a doubt's receipts. A new index is kept until `until_ms`.
    fn search(
        &mut self,
        until_ms: i64,
        member: &Member,
        (doubt, owner): (&LinkDoubt, Owner),
        read_again: &mut Reader,
    ) -> Result<Resolution, Unproven> {
        let (Some(term), Some(committed)) = (&mut self.term, member.commit_offset()) else {
            // A member may have stepped down in this very round, and its successor can answer.
            return Err(if member.group().is_some() { Unproven::NotYet } else { Unproven::Backlog });
        };

        let holds = |offset| member.holds(doubt.history.as_bytes(), offset);
        let inquiry = Inquiry { doubt, owner, holds: &holds, committed };
        match &mut term.inherited {
            Some(Inherited { log, index, .. }) if doubt.history != term.id.as_str() => {
                index.resolve(&InMemory(log), &inquiry, read_again)
            }
            Some(_) | None => {
                let (index, _) = term.own.get_or_insert_with(|| (Index::default(), until_ms));
                index.resolve(&InMemory(member.log()), &inquiry, read_again)
            }
        }
    }
}
