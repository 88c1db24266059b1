//! Rules 39 to 41: which subscribers a new primary lets resume, and the memory that their replays take.
//! `relay/src/primary/replay.rs` finds the messages.

use super::backlogs::Joined;
use super::server::Engine;
use member::Member;
use relay::{Heard, Horizon, Messages, Missed, NoReplay, REPLAY_OF_MESSAGES_BYTES_MAX, Subscription};
use repl::Log;
use resp::Protocol;
use std::collections::VecDeque;

/// A replay reaches back at most this long before the promotion.
const REACH_MS: i64 = 60_000;
/// How often a server notes where its stream ends.
const MARK_MS: i64 = 1000;
/// At most so much of the inherited backlog is searched, since all clients wait meanwhile.
const SEARCHED_BYTES_MAX: u64 = 256 << 20;
/// The most bytes that all unsent replays take together.
const UNSENT_BYTES_MAX: usize = 64 << 20;

/// What a primary keeps for as long as it has its inherited backlog.
#[derive(Debug)]
struct Promotion<L> {
    at_ms: i64,
    messages: Messages,
    /// The links that may still have some of their replays in their outputs, each with an upper bound of that.
    sending: Vec<(L, usize)>,
    unsent_bytes: usize,
}

/// From where on in the stream this server's users have been what they are, as far as the stream itself does not tell.
#[derive(Debug, Default)]
struct OwnUsers {
    /// The last value of [`Engine::unshared_user_changes`]. `None` until the server has started.
    changes: Option<u64>,
    /// Where the stream ended at the start. The files of users may have been edited before that.
    started_at: u64,
    /// Where the stream ended at the last change that it has no record of.
    changed_at: u64,
}

impl OwnUsers {
    #[inline]
    fn observe(&mut self, member: &Member, changes: u64) {
        if member.is_starting() {
            *self = Self::default();
            return;
        }

        let offset = member.offset();
        match self.changes.replace(changes) {
            None => self.started_at = offset,
            Some(seen) if seen != changes => self.changed_at = offset,
            Some(_) => {}
        }
        // A full sync or a rollback can move the end of the stream back.
        self.started_at = self.started_at.min(offset);
        self.changed_at = self.changed_at.min(offset);
    }

    fn unchanged_from(&self, is_from_own_files: bool) -> u64 {
        if is_from_own_files { self.changed_at.max(self.started_at) } else { self.changed_at }
    }
}

#[derive(Debug)]
pub struct Replays<L> {
    /// Where the stream has ended in the last minute, the oldest first.
    marks: VecDeque<(i64, u64)>,
    own_users: OwnUsers,
    promotion: Option<Promotion<L>>,
}

impl<L> Default for Replays<L> {
    fn default() -> Self {
        Self { marks: VecDeque::new(), own_users: OwnUsers::default(), promotion: None }
    }
}

impl<L: Copy> Replays<L> {
    /// Follows the member's role. Call it in each round, with the backlog that the member has inherited as a winner.
    #[inline]
    pub fn observe(&mut self, now_ms: i64, inherited: Option<&Log>, engine: &impl Engine) {
        let member = engine.member();
        self.own_users.observe(member, engine.unshared_user_changes());
        if member.is_starting() {
            // Nobody knows how old the bytes from the files are.
            self.marks.clear();
        } else if self.marks.back().is_none_or(|(at_ms, _)| now_ms - at_ms >= MARK_MS) {
            self.marks.retain(|(at_ms, _)| now_ms - at_ms < REACH_MS - MARK_MS);
            self.marks.push_back((now_ms, member.offset()));
        }

        match (inherited, &self.promotion) {
            (Some(log), None) => self.promotion = Some(self.promote(now_ms, log, member, engine.unix_ms())),
            (Some(_), Some(_)) | (None, None) => {}
            (None, Some(_)) => self.promotion = None,
        }
    }

    /// A round has ended.
    #[inline]
    pub fn end_round(&mut self) {
        if let Some(promotion) = &mut self.promotion {
            promotion.messages.begin_round();
        }
    }

    #[cold]
    fn promote(&self, now_ms: i64, inherited: &Log, member: &Member, unix_ms: i64) -> Promotion<L> {
        let end = inherited.end();
        let horizon = Horizon {
            first: inherited.boundary_from(end.saturating_sub(SEARCHED_BYTES_MAX)).unwrap_or(end),
            oldest_unix_ms: unix_ms - REACH_MS,
            live_from: self.marks.front().map_or(end, |(_, offset)| *offset),
            own_from: u64::try_from(member.history().second_offset - 1).unwrap_or(0),
        };
        Promotion { at_ms: now_ms, messages: Messages::new(horizon), sending: Vec::new(), unsent_bytes: 0 }
    }

    /// The memory of the list of messages, bytes.
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        self.promotion.as_ref().map_or(0, |promotion| promotion.messages.memory_bytes())
    }

    /// The output that the caller has missed as this subscriber. `None` unless this server has just succeeded its primary.
    pub fn replay<E: Engine<Link = L>>(
        &mut self,
        now_ms: i64,
        (heard, subscriptions, protocol): (&Heard, &[Subscription], Protocol),
        inherited: Option<&Log>,
        engine: &E,
    ) -> Option<Result<Vec<u8>, NoReplay>> {
        let member = engine.member();
        let promotion = self.promotion.as_mut()?;
        if member.history().second_id.as_str() != heard.history || engine.has_uncommitted_messages() {
            return None;
        }

        let backlog = Joined { inherited: Some(inherited?), own: member.log() };
        // This server does not know whether events were on before its own start.
        let predates_start = heard.offset < self.own_users.started_at;
        let had_events = predates_start || engine.events_off_ms() < now_ms - promotion.at_ms + REACH_MS;
        let last_shared_change =
            match promotion.messages.last_change_of_user(&backlog, |record| engine.changes_callers_user(record)) {
                Ok(offset) => offset,
                Err(refusal) => return Some(Err(refusal)),
            };
        let entitled_from = last_shared_change.max(self.own_users.unchanged_from(engine.has_rights_from_own_files()));

        let missed = Missed { heard: heard.offset, subscriptions, protocol, had_events, entitled_from };
        let room_bytes = promotion.room_bytes(engine);
        let replay = promotion.messages.replay(&backlog, missed, room_bytes);

        if let Ok(bytes @ [_, ..]) = replay.as_deref() {
            promotion.sending.push((engine.caller(), bytes.len()));
            promotion.unsent_bytes += bytes.len();
        }
        Some(replay)
    }
}

impl<L: Copy> Promotion<L> {
    fn room_bytes(&mut self, engine: &impl Engine<Link = L>) -> usize {
        if self.unsent_bytes + REPLAY_OF_MESSAGES_BYTES_MAX > UNSENT_BYTES_MAX {
            for (link, bytes) in &mut self.sending {
                *bytes = engine.unsent_by(*link).min(*bytes);
            }
            self.sending.retain(|(_, bytes)| *bytes > 0);
            self.unsent_bytes = self.sending.iter().map(|(_, bytes)| bytes).sum();
        }
        UNSENT_BYTES_MAX.saturating_sub(self.unsent_bytes)
    }
}
