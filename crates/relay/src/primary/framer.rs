//! The primary's end of one link: it wraps the replies in frames, and keeps the link's journal and its reporter.

use crate::mutants::{Mutant, breaks};
use crate::primary::receipts::journal::{Journal, Written};
use crate::primary::reporter::{Report, Reporter};
use crate::wire::doubt::RequestKind;
use crate::wire::frames::{Progress, header, heard_frame, push_frame};
use crate::wire::scripts::Script;
use crate::wire::subscriptions::{Subscription, SubscriptionKind};
use crate::wire::tag::Owner;
use crate::wire::token::SessionToken;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use resp::{Inserts, Out};

/// What the primary tells a relay besides replies.
#[derive(Clone, Copy, Debug)]
pub enum Note<'a> {
    /// The session relies on this script too.
    Script(&'a Script),
    /// The session no longer relies on the scripts that were reported so far.
    NoScripts,
}

/// Rule 30: what has changed in a session besides its replies. A change must not overtake the replies before it.
/// Otherwise the relay could run their requests again in the wrong database, or skip their messages.
#[derive(Debug, Default)]
struct Changes {
    state: Option<Vec<u8>>,
    /// The frames `C` and `U`.
    subscriptions: Vec<u8>,
    /// The offset for the frame `H`.
    heard: Option<u64>,
}

impl Changes {
    #[inline]
    fn add(&mut self, mut later: Self) {
        if later.state.is_some() {
            self.state = later.state;
        }
        self.subscriptions.append(&mut later.subscriptions);
        self.heard = later.heard.or(self.heard);
    }
}

/// The end of some replies that wait for a commit, and how far the session had come with them.
#[derive(Debug)]
struct Checkpoint {
    /// It counts from the same point as `Framer::released`.
    output_end: u64,
    progress: Progress,
    /// What has changed since the checkpoint before.
    changes: Changes,
}

/// An offset that is settled once the replies up to this position have left.
#[derive(Clone, Copy, Debug)]
struct Settling {
    replied: u64,
    offset: u64,
}

/// A request of a link has ended without its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostReply;

/// The primary's end of a link.
#[derive(Debug)]
pub struct Framer {
    /// The number of unsent bytes of the handshake's replies, which are not framed.
    unframed: usize,
    /// The bytes of the handshake.
    handshake_bytes: u64,
    executed: u64,
    /// While replies wait, a frame reports only the requests that it answers. The relay then knows which are left.
    checkpoints: VecDeque<Checkpoint>,
    /// The changes since the last checkpoint.
    new: Changes,
    /// The changes that go with the next frame.
    due: Changes,
    /// It is there if the link's subscriber can resume.
    reporter: Option<Reporter>,
    /// The bytes of output that have left ahead of waiting replies.
    released: u64,
    /// The bytes of replies that have been framed.
    replied: u64,
    /// It is there if the link's writes get receipts.
    journal: Option<Journal>,
    is_client_gone: bool,
    settling: Option<Settling>,
    /// The last settled offset that the relay was told.
    settled: u64,
}

impl Framer {
    /// Creates a framer after a handshake of `received` bytes, of whose replies `unsent` bytes are still to be sent.
    pub fn new(received: u64, unsent: usize) -> Self {
        Self {
            unframed: unsent,
            handshake_bytes: received,
            executed: 0,
            checkpoints: VecDeque::new(),
            new: Changes::default(),
            due: Changes::default(),
            reporter: None,
            released: 0,
            replied: 0,
            journal: None,
            is_client_gone: false,
            settling: None,
            settled: 0,
        }
    }

    /// Records how many bytes of the connection have been executed in total, including the handshake.
    pub fn note_executed(&mut self, bytes: u64) {
        self.executed = self.position_of(bytes);
    }

    /// The position among the link's requests after so many bytes of the connection.
    #[inline]
    pub fn position_of(&self, bytes: u64) -> u64 {
        bytes.saturating_sub(self.handshake_bytes)
    }

    /// The session has this state now, after all its output so far.
    pub fn note_state(&mut self, state: &[u8]) {
        let changes = if breaks(Mutant::StateOvertakesReplies) { &mut self.due } else { &mut self.new };
        changes.state = Some(state.into());
    }

    /// Some of the `unsent` bytes of output have to wait. `progress` is that after all of them, and counts its bytes as
    /// [`Framer::note_executed`] does.
    pub fn note_waiting(&mut self, unsent: usize, progress: Progress) {
        let output_end = self.released + unsent as u64;
        while self.checkpoints.back().is_some_and(|last| last.output_end >= output_end) {
            self.forget_last_checkpoint();
        }
        self.checkpoints.push_back(Checkpoint { output_end, progress, changes: core::mem::take(&mut self.new) });
    }

    fn forget_last_checkpoint(&mut self) {
        if let Some(Checkpoint { mut changes, .. }) = self.checkpoints.pop_back() {
            changes.add(core::mem::take(&mut self.new));
            self.new = changes;
        }
    }

    /// The first `len` bytes of the output leave, and the rest waits. Returns the progress that was noted for exactly them.
    pub fn release(&mut self, len: usize) -> Option<Progress> {
        self.released += len as u64;

        let mut reached = None;
        while self.checkpoints.front().is_some_and(|first| first.output_end <= self.released) {
            let checkpoint = self.checkpoints.pop_front().expect("it was just seen");
            self.note_executed(checkpoint.progress.executed);
            self.due.add(checkpoint.changes);
            reached = (checkpoint.output_end == self.released).then_some(checkpoint.progress);
        }
        reached
    }

    /// All output leaves, so the next frame has the present state.
    #[inline]
    pub fn release_all(&mut self) {
        self.forget_checkpoints();
        self.due.add(core::mem::take(&mut self.new));
    }

    /// Some of the replies that were waiting have been replaced, or taken out of the output.
    pub fn forget_waiting(&mut self) {
        self.forget_checkpoints();
        if let Some(reporter) = &mut self.reporter {
            reporter.forget_output();
        }
    }

    #[inline]
    fn forget_checkpoints(&mut self) {
        while !self.checkpoints.is_empty() {
            self.forget_last_checkpoint();
        }
    }

    /// Wraps output that is about to be sent in frames. `inserts` are the output's long strings. A new state and the `notes` go first, so that the relay
    /// knows of a change before the client does.
    pub fn frame(
        &mut self,
        (output, inserts): (&mut Vec<u8>, &mut Inserts),
        notes: &[Note],
        written: u64,
        is_at_rest: bool,
    ) {
        let start = self.unframed.min(output.len());
        self.unframed -= start;
        if self.unframed > 0 {
            return;
        }

        let is_answered = self.journal.as_ref().is_none_or(|journal| journal.is_answered_until(self.executed));
        let is_at_rest = is_at_rest && is_answered;
        let progress = Progress { executed: self.executed, written, is_at_rest };
        let (framed_inserts, replies_len) = (inserts.split_off(start), output.len() - start);
        let kind = if is_at_rest { b'I' } else { b'R' };
        let payload_len = replies_len + framed_inserts.len();
        let own_header = header(kind, payload_len, progress);
        match self.due.heard.take() {
            Some(offset) if is_at_rest => {
                _ = output.splice(start..start, heard_frame(offset).into_iter().chain(own_header))
            }
            Some(_) | None => _ = output.splice(start..start, own_header),
        }
        if !notes.is_empty() || self.due.state.is_some() || !self.due.subscriptions.is_empty() {
            let mut frames = core::mem::take(&mut self.due.subscriptions);
            if let Some(state) = self.due.state.take() {
                push_frame(&mut frames, b'S', &state, progress);
            }
            for note in notes {
                match note {
                    Note::Script(script) => push_frame(&mut frames, b'L', &script.encode(true), progress),
                    Note::NoScripts => push_frame(&mut frames, b'L', &[], progress),
                }
            }
            output.splice(start..start, frames);
        }
        if !framed_inserts.is_empty() {
            inserts.append(output.len() - replies_len, framed_inserts);
        }

        let sent = self.replied;
        self.replied += payload_len as u64;
        if let Some(journal) = &mut self.journal {
            journal.note_sent(sent, self.replied);
            self.take_settled(output);
        }
    }

    /// Whether all replies to the handshake will have been sent after `len` more bytes of output.
    pub fn has_begun_after(&self, len: usize) -> bool {
        self.unframed <= len
    }

    /// Puts an empty frame into an empty output, so that the session has something to send. [`Framer::frame`] then adds its news.
    pub fn prompt(&mut self, output: &mut Vec<u8>, written: u64) {
        assert!(output.is_empty() && self.unframed == 0, "all earlier output has been framed");
        push_frame(output, b'R', &[], Progress { executed: self.executed, written, is_at_rest: false });
        self.unframed = output.len();
    }

    /// Frames the last output, and appends the `M` frame, which tells the relay to move the session. The token has only the scripts that
    /// were not reported yet. With `drops_scripts`, these replace the reported ones.
    pub fn finish(mut self, output: &mut Out, token: &SessionToken, drops_scripts: bool, replay: &[u8]) {
        let heard = self.reporter.as_ref().and_then(|reporter| reporter.heard_at(self.end_of(output)));
        self.release_all();
        self.due.state = Some(token.state.clone());

        let mut notes = Vec::from_iter(drops_scripts.then_some(Note::NoScripts));
        notes.extend(token.scripts.iter().map(Note::Script));
        self.frame(output.parts_mut(), &notes, token.written, false);
        let progress = Progress { executed: self.executed, written: token.written, is_at_rest: false };
        for subscription in &token.subscriptions {
            push_frame(&mut output.buf, b'C', &subscription.encode(), progress);
        }
        if let Some(offset) = heard {
            output.buf.extend(heard_frame(offset));
        }
        push_frame(&mut output.buf, b'M', replay, progress);
    }

    // Subscriptions.

    /// Rule 37: from now on the relay is told of each subscription, so that a subscriber can resume.
    pub fn report_subscriptions(&mut self) {
        self.reporter = Some(Reporter::default());
    }

    /// Whether [`Framer::report_subscriptions`] was called.
    #[inline]
    pub fn reports_subscriptions(&self) -> bool {
        self.reporter.is_some()
    }

    /// Keyspace events are on or off from now on. Returns whether that decides if the subscriber can resume.
    pub fn note_events(&mut self, has_events: bool) -> bool {
        self.reporter.as_mut().is_some_and(|reporter| reporter.note_events(has_events))
    }

    /// The session has got a subscription that it lacked, or has lost one that it had.
    pub fn note_subscription(&mut self, kind: SubscriptionKind, name: &[u8], begins: bool) {
        let Some(reporter) = &mut self.reporter else { return };
        let report = if begins { reporter.add(kind, name) } else { reporter.remove(kind, name) };

        let frames = &mut self.new.subscriptions;
        match report {
            Report::Nothing => {}
            Report::Change => {
                let subscription = Subscription { kind, name: name.into() };
                push_frame(frames, if begins { b'C' } else { b'U' }, &subscription.encode(), Progress::default());
            }
            Report::Reset => push_frame(frames, b'U', &[], Progress::default()),
        }
    }

    /// The session has lost all its subscriptions.
    pub fn note_no_subscriptions(&mut self) {
        if self.reporter.as_mut().is_some_and(|reporter| reporter.clear() == Report::Reset) {
            push_frame(&mut self.new.subscriptions, b'U', &[], Progress::default());
        }
    }

    /// The link has `unsent` bytes of output. `stream_end` is the end of the stream, unless that may lack a message of
    /// this output. Returns whether the reported subscriptions let the session rest after that output.
    #[inline]
    pub fn note_heard(&mut self, unsent: usize, stream_end: Option<u64>) -> bool {
        let replied = self.replied + unsent.saturating_sub(self.unframed) as u64;
        let Some(reporter) = &mut self.reporter else { return true };
        reporter.observe(replied, stream_end);
        if reporter.is_plain() {
            return true;
        }

        let heard = reporter.heard_at(replied);
        self.new.heard = heard;
        if breaks(Mutant::HeardOvertakesMessages) {
            for checkpoint in &mut self.checkpoints {
                checkpoint.changes.heard = heard;
            }
        }
        heard.is_some()
    }

    // Receipts. `out` is always the link's unsent output.

    /// From now on the link's writes get receipts for this owner.
    pub fn keep_receipts(&mut self, owner: Owner) {
        self.journal.get_or_insert(Journal::new(owner)).set_owner(owner);
    }

    /// Whether the link's writes get receipts.
    #[inline]
    pub fn has_receipts(&self) -> bool {
        self.journal.is_some()
    }

    /// The position of the end of `out` among the link's replies.
    #[inline]
    fn end_of(&self, out: &Out) -> u64 {
        self.replied + out.len().saturating_sub(self.unframed) as u64
    }

    /// The request that ends after so many bytes of the connection is about to run.
    ///
    /// # Errors
    /// Rule 5: if an earlier request has lost its reply. The link must then be closed. Nothing has run after that request,
    /// so the relay can run it again on its next link.
    #[inline]
    pub fn begin_request(&mut self, bytes: u64, kind: RequestKind) -> Result<(), LostReply> {
        let Some(journal) = &mut self.journal else { return Ok(()) };
        journal.begin(bytes.saturating_sub(self.handshake_bytes), kind);

        if journal.has_lost_reply() && !self.is_client_gone { Err(LostReply) } else { Ok(()) }
    }

    /// The relay has closed the link, because its client has left. That client's requests still run after a lost reply,
    /// and their receipts show the gap.
    pub fn note_client_gone(&mut self) {
        self.is_client_gone = true;
    }

    /// The output of the running request may be more or less than one reply, so no receipt gets it.
    pub fn hide_reply(&mut self) {
        if let Some(journal) = &mut self.journal {
            journal.hide();
        }
    }

    /// The running request has its whole reply. The call does nothing after [`Framer::end_write`].
    #[inline]
    pub fn end_request(&mut self, out: &Out) {
        let replied = self.end_of(out);
        if let Some(journal) = &mut self.journal {
            journal.end(out, replied);
        }
    }

    /// The last `len` bytes of `out` are a push, which answers no request.
    pub fn note_push(&mut self, out: &Out, len: usize) {
        let replied = self.end_of(out);
        if let Some(journal) = &mut self.journal {
            journal.note_push(out, replied, len as u64);
        }
    }

    /// The request that has just ended had to wait for its reply.
    pub fn note_awaited_reply(&mut self) {
        if let Some(journal) = &mut self.journal {
            journal.note_awaited();
        }
    }

    /// The running request has its reply, and has changed data. Appends its receipt to `stream`.
    #[inline]
    pub fn end_write(&mut self, out: &Out, written: Written, stream: &mut Vec<u8>) {
        let replied = self.end_of(out);
        if let Some(journal) = &mut self.journal {
            journal.end_write(out, replied, written, stream);
        }
    }

    /// The bytes of the connection before the request in which it is blocked. A frame that counts only these lets the
    /// relay keep that request. `unsent` is the length of all output that is not framed yet.
    pub fn bytes_before_blocked(&self, unsent: usize) -> Option<u64> {
        let replied = self.replied + unsent.saturating_sub(self.unframed) as u64;
        Some(self.journal.as_ref()?.start_of_unanswered(replied)? + self.handshake_bytes)
    }

    /// Rule 6: each write of the link before this offset has its reply, which has left or is in `out`.
    pub fn settle(&mut self, out: &Out, offset: u64) {
        // A busy link always has unsent replies. If each later offset replaced the waiting one, none would ever be
        // sent.
        if self.has_receipts() && self.settling.is_none_or(|earlier| earlier.replied <= self.replied) {
            let replied = if breaks(Mutant::SettlesBeforeReplies) { 0 } else { self.end_of(out) };
            self.settling = Some(Settling { replied, offset });
        }
    }

    /// Appends the frame `P`, if the replies that it speaks of have been framed.
    #[inline]
    pub fn take_settled(&mut self, frames: &mut Vec<u8>) {
        if let Some(settling) = self.settling.take_if(|settling| settling.replied <= self.replied && self.unframed == 0)
        {
            self.settled = settling.offset;
            push_frame(frames, b'P', &[], Progress { written: self.settled, ..Progress::default() });
        }
    }

    /// The answer to the handshake has named this settled offset.
    pub fn note_settled(&mut self, offset: u64) {
        self.settled = offset;
    }

    /// The heartbeat of a link that has a socket of its own: a frame `P` that repeats the settled offset. Empty while
    /// replies of the handshake are unsent.
    pub fn heartbeat(&self) -> Vec<u8> {
        let mut frame = Vec::new();
        if self.unframed == 0 {
            push_frame(&mut frame, b'P', &[], Progress { written: self.settled, ..Progress::default() });
        }
        frame
    }
}
