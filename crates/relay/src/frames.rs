//! What a primary sends to a relay after the handshake.
//!
//! ```text
//!   kind │ length │ executed │ written │ payload          the numbers have eight bytes each, little-endian
//!
//!   R  replies      I  replies, after which the session is at rest
//!   S  its state    M  the session has to move; the payload is a request that was blocked, and runs again first
//!   L  a script that it relies on, or nothing if it no longer relies on any
//!   C  a subscription begins      U  one ends, or without a payload all      H  it has its messages up to `written`
//!   P  `written` is a later settled offset      A  the resolution of a doubt, as the first frame of a link
//! ```

use crate::api::SessionToken;
use crate::carried::{Script, Subscription, SubscriptionKind};
use crate::messages::{Report, Reporter};
use crate::mutants::{Mutant, breaks};
use crate::receipts::{Journal, Owner, RESOLUTION_BYTES_MAX, RequestKind, Resolution, Written};
use crate::state::STATE_BYTES_MAX;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use resp::{Inserts, Out};

const HEADER_BYTES: usize = 25;
/// The maximum length of a blocked request that can move to the next primary.
pub const REPLAY_BYTES_MAX: usize = 1 << 20;
/// On a link with receipts, the replies of a frame up to this size reach the client together or not at all.
const WHOLE_BYTES_MAX: u64 = 1 << 20;

/// How far a session has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The bytes of requests on this link that will not run again.
    pub executed: u64,
    /// The replication offset after the session's last write.
    pub written: u64,
    /// All executed requests are answered, and the session has no state that ties it to this primary.
    pub is_at_rest: bool,
}

/// What the primary tells a relay besides replies.
#[derive(Clone, Copy, Debug)]
pub enum Note<'a> {
    /// The session relies on this script too.
    Script(&'a Script),
    /// The session no longer relies on the scripts that were reported so far.
    NoScripts,
}

fn push_frame(out: &mut Vec<u8>, kind: u8, payload: &[u8], progress: Progress) {
    out.extend(header(kind, payload.len(), progress));
    out.extend_from_slice(payload);
}

fn header(kind: u8, len: usize, progress: Progress) -> [u8; HEADER_BYTES] {
    let mut header = [kind; HEADER_BYTES];
    for (field, number) in header[1..].chunks_mut(8).zip([len as u64, progress.executed, progress.written]) {
        field.copy_from_slice(&number.to_le_bytes());
    }
    header
}

fn heard_frame(offset: u64) -> [u8; HEADER_BYTES] {
    header(b'H', 0, Progress { written: offset, ..Progress::default() })
}

/// Rule 30: what has changed in a session besides its replies. It must not overtake the replies before it, or the relay
/// would run their requests again in a later database, or skip their messages.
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

impl Resolution {
    /// Appends the frame `A`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        push_frame(
            out,
            b'A',
            &self.replies,
            Progress { executed: self.executed, written: self.written, is_at_rest: true },
        );
    }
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

    /// The session has got a subscription that it lacked, or has lost one that it had.
    pub fn note_subscription(&mut self, kind: SubscriptionKind, name: &[u8], begins: bool) {
        let Some(reporter) = &mut self.reporter else { return };
        let report = if begins { reporter.add(kind, name) } else { reporter.remove(name) };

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

    /// The relay has closed the link, as it does when its client has left. What that client has sent runs even after a
    /// lost reply, behind a gap in the receipts.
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
        // A busy link always has unsent replies, so a later offset must not keep putting the earlier one off.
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

/// A frame that has arrived whole.
#[derive(Debug, PartialEq, Eq)]
pub enum Frame {
    Replies(Progress),
    State(Vec<u8>),
    Script(Script),
    NoScripts,
    Subscription(Subscription),
    /// Without a subscription, all end.
    Unsubscription(Option<Subscription>),
    Heard(u64),
    Move(Progress, Vec<u8>),
    Settled(u64),
    Resolution(Resolution),
}

/// The bytes are not a valid frame.
#[derive(Debug, PartialEq, Eq)]
pub struct NoFrame;

/// The relay's end of a link.
#[derive(Debug, Default)]
pub struct FrameReader {
    header: [u8; HEADER_BYTES],
    header_len: usize,
    payload_len: u64,
    /// The payload of a frame that is not passed on as it comes, as far as it has arrived.
    note: Vec<u8>,
    /// Replies wait for the end of their frame. A session can continue only between two frames, or by a receipt.
    waits_for_whole: bool,
    /// The bytes of replies that have been passed on.
    delivered: u64,
}

impl FrameReader {
    /// A reader for a link with receipts.
    pub fn of_whole_frames() -> Self {
        Self { waits_for_whole: true, ..Self::default() }
    }

    pub fn delivered(&self) -> u64 {
        self.delivered
    }

    /// Whether the link could as well have ended after its last whole frame.
    pub fn can_end_here(&self) -> bool {
        self.is_between_frames() || self.waits_for_whole && self.payload_len == self.note.len() as u64
    }

    pub fn memory_bytes(&self) -> usize {
        self.note.capacity()
    }

    pub fn is_between_frames(&self) -> bool {
        self.header_len == 0
    }

    /// Takes bytes up to the end of one frame. Replies go to `replies` as they come.
    pub fn read(&mut self, bytes: &mut &[u8], replies: &mut Vec<u8>) -> Result<Option<Frame>, NoFrame> {
        let (part, rest) = bytes.split_at(bytes.len().min(HEADER_BYTES - self.header_len));
        self.header[self.header_len..][..part.len()].copy_from_slice(part);
        self.header_len += part.len();
        *bytes = rest;
        if self.header_len < HEADER_BYTES {
            return Ok(None);
        }
        let number = |i: usize| u64::from_le_bytes(self.header[1 + 8 * i..][..8].try_into().expect("eight bytes"));
        let (kind, len) = (self.header[0], number(0));
        let progress = Progress { executed: number(1), written: number(2), is_at_rest: kind == b'I' };
        let is_whole = self.payload_len == 0 && bytes.len() as u64 >= len;
        let is_passed_on = matches!(kind, b'R' | b'I') && (is_whole || !self.waits_for_whole || len > WHOLE_BYTES_MAX);
        let payload = match kind {
            b'R' | b'I' if is_passed_on => &mut *replies,
            b'R' | b'I' => &mut self.note,
            b'P' | b'H' if len == 0 => &mut self.note,
            b'A' if len <= RESOLUTION_BYTES_MAX as u64 => &mut self.note,
            b'S' if len <= STATE_BYTES_MAX as u64 => &mut self.note,
            b'M' | b'L' | b'C' | b'U' if len <= REPLAY_BYTES_MAX as u64 => &mut self.note,
            _ => return Err(NoFrame),
        };
        let (part, rest) = bytes.split_at((len - self.payload_len).min(bytes.len() as u64) as usize);
        payload.extend_from_slice(part);
        self.payload_len += part.len() as u64;
        if is_passed_on {
            self.delivered += part.len() as u64;
        }
        *bytes = rest;
        if self.payload_len < len {
            return Ok(None);
        }
        (self.header_len, self.payload_len) = (0, 0);
        let mut note = || core::mem::take(&mut self.note);
        Ok(Some(match kind {
            b'S' => Frame::State(note()),
            b'L' if len == 0 => Frame::NoScripts,
            b'L' => Frame::Script(Script::decode(&note()).filter(|script| script.text.is_some()).ok_or(NoFrame)?),
            b'C' => Frame::Subscription(Subscription::decode(&note()).ok_or(NoFrame)?),
            b'U' if len == 0 => Frame::Unsubscription(None),
            b'U' => Frame::Unsubscription(Some(Subscription::decode(&note()).ok_or(NoFrame)?)),
            b'H' => Frame::Heard(progress.written),
            b'M' => Frame::Move(progress, note()),
            b'P' => Frame::Settled(progress.written),
            b'A' => Frame::Resolution(Resolution {
                executed: progress.executed,
                written: progress.written,
                replies: note(),
            }),
            _ => {
                if !is_passed_on {
                    replies.append(&mut note());
                    self.delivered += len;
                }
                Frame::Replies(progress)
            }
        }))
    }
}
