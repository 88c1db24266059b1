//! A long script: a client's write that is admitted, and enters the stream only many rounds later. Its listeners get
//! messages from its first round on.
//!
//! Meanwhile the server serves its links and its timers, and all other commands wait. So the cluster can replace the server or move
//! its slots in the middle of the script, which `node/src/clustered/deferred.rs` has to get right.

use super::{Driver, Input, Process};
use crate::Time;
use crate::quorum::wire::Socket;
use member::{Event, StopEvent, Writes};
use node::{Host, round};

/// A script that has begun.
#[derive(Debug)]
pub struct Script {
    client: Socket,
    /// The number of its call.
    number: u32,
    ends_at: Time,
    /// When it passes `script-time-limit`, if there is one.
    overdue_at: Option<Time>,
    /// The inputs that wait for its end.
    held: Vec<Input>,
    /// Its server has stepped down, so its write will never commit.
    is_lost: bool,
}

impl Process {
    /// The next write that is admitted before `ends_at` becomes a script, which runs until then.
    pub fn slow_next_write(&mut self, ends_at: Time) {
        self.next_script_ends_at = ends_at;
    }

    /// The same with a time limit for that script. If the server cannot restart, the script ends in its own time.
    pub fn slow_next_write_beyond(&mut self, limit_ms: u64, ends_at: Time) {
        self.slow_next_write(ends_at);
        self.script_limit_ms = Some(limit_ms);
    }
}

impl Driver<'_> {
    /// Suspends a call, if it is to be a script. Returns whether it has.
    pub(super) fn begin_script(&mut self, slot: usize, number: u32) -> bool {
        let (command, ends_at) = (self.check.history.calls[number as usize].command, self.p.next_script_ends_at);
        if ends_at <= self.wire.now || !command.is_write() || self.status().writes() != Writes::Accept {
            return false;
        }
        let is_asking = self.session(slot).is_asking;
        if command.key().is_none_or(|key| self.detour(key, is_asking).is_some()) {
            return false;
        }
        self.tell(|| format!("runs call {number} as a script"));
        let overdue_at = self.p.script_limit_ms.map(|limit_ms| self.wire.now + limit_ms);
        let client = self.session(slot).socket;
        self.p.script = Some(Script { client, number, ends_at, overdue_at, held: Vec::new(), is_lost: false });
        self.continue_script();
        true
    }

    /// The key that the suspended script has changed, if there is a script.
    pub(super) fn script_key(&self) -> Option<usize> {
        self.check.history.calls[self.p.script.as_ref()?.number as usize].command.key()
    }

    /// The script, if there is one, makes further messages. Call it with each tick.
    pub(super) fn continue_script(&mut self) {
        let Some((script, key)) = self.p.script.as_ref().zip(self.script_key()) else { return };
        self.announce_script(key, script.is_lost);
    }

    /// Keeps an order or new data until the script has ended. Returns any other input.
    pub(super) fn hold_for_script(&mut self, input: Input) -> Option<Input> {
        match &mut self.p.script {
            Some(script) if matches!(input, Input::Order(_) | Input::Built(_)) => script.held.push(input),
            Some(_) | None => return Some(input),
        }
        None
    }

    /// Milliseconds of the world's time until the script ends.
    pub(super) fn script_ends_in_ms(&self) -> Option<u64> {
        self.p.script.as_ref().map(|script| script.ends_at.saturating_sub(self.wire.now))
    }

    /// Ends the script if its time is up. A pause that has begun meanwhile does not stop its write. One whose client has left writes
    /// nothing, which that client cannot tell from a lost request.
    pub(super) fn resume_script(&mut self) {
        let Some(script) = self.p.script.take_if(|script| script.ends_at <= self.wire.now) else { return };
        self.p.inbox.extend(script.held);
        if let Some(slot) = self.slot_of(script.client) {
            self.check.counts.finished_scripts += 1;
            self.run_call(slot, script.number);
        }
        if !script.is_lost {
            self.place_script_messages();
        }
    }

    /// The server steps down. No message of its script may ever leave, even if the group has ended meanwhile.
    pub(super) fn lose_script(&mut self) {
        if let Some(script) = &mut self.p.script {
            script.is_lost = true;
        }
    }

    /// Tells the member of a script that has passed its limit. Call it after each tick.
    pub(super) fn report_overdue_script(&mut self) {
        if self.p.script.as_ref().and_then(|script| script.overdue_at).is_some_and(|at| at <= self.wire.now) {
            round::input(self, |this| this.handle(Event::Stop(StopEvent::ScriptOverdue)));
        }
    }

    /// The script never ends, and its client gets no result.
    pub(super) fn give_up_script(&mut self) {
        self.abandon_script();
        if let Some(script) = &mut self.p.script {
            script.ends_at = Time::MAX;
        }
    }

    /// Closes the client of the script, because its write could be lost.
    pub(super) fn abandon_script(&mut self) {
        if let Some(slot) = self.p.script.as_ref().and_then(|script| self.slot_of(script.client)) {
            self.check.counts.abandoned_scripts += 1;
            self.close_session(slot);
        }
    }
}
