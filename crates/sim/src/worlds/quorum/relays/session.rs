//! The session of one link on a primary: its requests that wait, and its replies that the commit gate holds.

use super::calls::{Reply, Request, kind_of, number_in, version_in, word_of};
use super::{LIVE_LINK_IS_STOPPED, STATE_IS_WRONG, Surroundings, TRANSACTION_IS_LOST, TRANSACTION_IS_WRONG};
use super::{STREAM_END_IS_LOST, STREAM_END_IS_TAKEN_TWICE};
use crate::Time;
use crate::quorum::store::{CHANNELS, Parser, Value};
use relay::{
    Framer, Grant, Progress, RequestKind, SessionToken, State, StreamEnds, Subscription, SubscriptionKind, Tag,
    Transaction, Watches, Written,
};
use resp::Out;
use std::collections::VecDeque;

/// A request that waits is served in one of this many rounds.
const SERVED_ONE_IN: u64 = 8;
/// In a world with big reads, one of this many reads waits for a worker.
const BIG_READ_ONE_IN: u64 = 3;

/// A `POP` or a `TAIL` that waits for an element, or a big read that waits for its worker.
#[derive(Debug)]
struct Blocked {
    request: Vec<u8>,
    is_read: bool,
    /// The time of the last round that has not served it.
    tried_at: Time,
}

#[derive(Debug)]
pub struct Session {
    pub framer: Framer,
    /// The client's address. A proxy names none.
    pub address: Option<String>,
    pub token: SessionToken,
    pub tag: Option<Tag>,
    pub began_at: Time,
    /// It waits in `BRPOP`, which is no call, and a job is there from this time on.
    pub job_at: Option<Time>,
    /// Its relay knew the commit quorum when the link began, so the promises about dead relays cover it.
    pub is_covered: bool,
    /// Its proxy is silent.
    pub is_unheard: bool,
    /// Its link has ended, and the requests that came before the end still run.
    pub is_leaving: bool,
    /// It has subscribed or tracks keys, so it cannot move.
    is_bound: bool,
    /// Its messages get receipts.
    has_messages: bool,
    /// The channels of `LISTEN`.
    pub channels: [bool; CHANNELS],
    /// The messages that it has missed, until they are in its output.
    pub replay: Vec<u8>,
    /// The bytes of the connection that have run.
    pub executed: u64,
    /// The calls that have not begun, each with its end among those bytes.
    waiting: VecDeque<(Vec<u8>, u64)>,
    blocked: Option<Blocked>,
    /// The relay has yet to be told of the stream's end at which the blocked request waits.
    pub owes_stream_ends: bool,
    state: State,
    /// The state's transaction can move after a crash.
    rests_in_transactions: bool,
    /// How many requests the open transaction has queued here, and how many more the last primary has answered.
    queued: Option<usize>,
    answered_requests: usize,
    /// The call that runs.
    call: u32,
    /// The unsent replies, and the length of each.
    out: Out,
    lengths: VecDeque<usize>,
}

impl Session {
    pub fn new(mut framer: Framer, token: SessionToken, grant: Option<Grant>, began_at: Time, executed: u64) -> Self {
        let mut state = State::decode(&token.state).expect("the primary has admitted it");
        state.transaction.queued_from = state.transaction.queued.map(|_| 0);
        state.stream_ends = None;
        framer.note_state(&state.encode());
        if let Some(Grant { tag, settled: Some(offset) }) = grant {
            framer.note_settled(offset);
            framer.keep_receipts(tag.owner(b""));
        }

        Self {
            rests_in_transactions: framer.has_receipts(),
            queued: state.transaction.queued.map(|_| 0),
            answered_requests: state.transaction.queued.unwrap_or(0),
            state,
            framer,
            address: None,
            token,
            tag: grant.map(|grant| grant.tag),
            began_at,
            job_at: None,
            is_covered: false,
            is_unheard: false,
            is_leaving: false,
            is_bound: false,
            has_messages: false,
            channels: [false; CHANNELS],
            replay: Vec::new(),
            executed,
            waiting: VecDeque::new(),
            blocked: None,
            owes_stream_ends: false,
            call: 0,
            out: Out::default(),
            lengths: VecDeque::new(),
        }
    }

    /// The primary has promised the link to commit each message.
    pub fn promise_messages(&mut self) {
        self.has_messages = true;
        if self.address.is_none() {
            self.framer.report_subscriptions();
        }
        for subscription in std::mem::take(&mut self.token.subscriptions) {
            self.listen(subscription.name[0].into(), true);
        }
    }

    fn listen(&mut self, channel: usize, begins: bool) {
        if std::mem::replace(&mut self.channels[channel], begins) != begins {
            self.framer.note_subscription(SubscriptionKind::Channel, &[channel as u8], begins);
        }
    }

    /// Appends a message or a replay to the output.
    pub fn deliver(&mut self, around: &Surroundings, messages: &[u8]) {
        self.reply(around, |out| out.raw(messages));
    }

    pub fn push_request(&mut self, request: &[u8], end: u64) {
        self.waiting.push_back((request.into(), end));
    }

    /// `TRACK` in a world without redirections.
    pub fn track(&mut self) {
        self.change_state(|state| {
            state.is_tracking = true;
            state.is_resp3 = true;
            state.tracking_mode = Some(b"reads".into());
        });
    }

    /// `SUBSCRIBE`, or with `is_tracking` a `TRACK` that redirects its invalidations.
    pub fn bind(&mut self, is_tracking: bool) {
        self.change_state(|state| state.is_tracking = is_tracking);
        self.is_bound = true;
    }

    fn change_state(&mut self, change: impl FnOnce(&mut State)) {
        change(&mut self.state);
        self.framer.note_state(&self.state.encode());
    }

    fn has_unreported_subscriptions(&self) -> bool {
        self.channels.contains(&true) && !self.framer.reports_subscriptions()
    }

    /// Whether it has no transaction and no subscription that only this primary knows.
    fn can_rest(&self) -> bool {
        (self.queued.is_none() || self.rests_in_transactions && self.state.transaction.queued.is_some())
            && !self.has_unreported_subscriptions()
    }

    /// Whether it is blocked in a `POP`.
    pub fn is_popping(&self) -> bool {
        self.blocked.as_ref().is_some_and(|blocked| !blocked.is_read)
    }

    /// It is leaving. As on a real server, that cancels a big read, and nothing tells the journal of it.
    /// Returns whether further requests are to run.
    pub fn outlast_link(&mut self, around: &mut Surroundings) -> bool {
        if self.blocked.take_if(|blocked| blocked.is_read).is_some() {
            around.wire.tell(|| format!("server {}: cancels a big read", around.s));
            around.check.counts.cancelled_reads += 1;
        }

        !self.waiting.is_empty() && self.blocked.is_none() && !self.is_unheard && !around.member().is_replica()
    }

    pub fn has_unsent_replies(&self) -> bool {
        !self.lengths.is_empty()
    }

    /// Begins the next request that can run now.
    pub fn next_request(&mut self, around: &mut Surroundings) -> Option<Request> {
        if self.is_unheard {
            return None;
        }

        let now = around.wire.now;
        let mut parser = Parser::default();
        let request = match &mut self.blocked {
            Some(Blocked { tried_at, .. }) => {
                if std::mem::replace(tried_at, now) == now || around.wire.rng.below(SERVED_ONE_IN) > 0 {
                    return None;
                }
                self.blocked.take()?.request
            }
            None => {
                let (request, end) = self.waiting.pop_front()?;
                let args = parser.first(&request).expect("the request is whole");
                self.executed = end;
                let closes = kind_of(&args) == RequestKind::Message && !self.has_messages;
                let kind = if closes { RequestKind::Other } else { kind_of(&args) };
                if self.framer.begin_request(end, kind).is_err() {
                    self.stop(around);
                    return None;
                }

                if &args[0] == b"TAIL" {
                    self.begin_tail(around, &args);
                    self.blocked = Some(Blocked { request, is_read: true, tried_at: now });
                    return None;
                }

                let is_read = kind.is_read();
                let is_big_read =
                    is_read && around.relaying().has_big_reads && around.wire.rng.below(BIG_READ_ONE_IN) == 0;
                if is_big_read || kind == RequestKind::Blocking {
                    self.blocked = Some(Blocked { request, is_read, tried_at: now });
                    return None;
                }
                request
            }
        };

        let args = parser.first(&request).expect("the request is whole");
        if matches!(&args[0], b"USE" | b"BEGIN" | b"QUEUE" | b"LISTEN" | b"IGNORE" | b"TAIL" | b"WATCH") {
            self.run_plain(around, &args);
            let is_answered = self.answered_requests > 0;
            self.answered_requests -= usize::from(is_answered);
            if is_answered {
                self.framer.hide_reply();
            } else {
                self.reply(around, Out::ok);
            }
            self.framer.end_request(&self.out);
            if is_answered {
                return self.next_request(around);
            }

            let confirms = matches!(&args[0], b"LISTEN" | b"IGNORE") && self.framer.reports_subscriptions();
            return Some(if confirms { Request::Confirmation } else { Request::Plain });
        }

        let expected = (&args[0] == b"COMMIT").then(|| number_in(&args[4]).expect("it is a number"));
        match self.queued.take() {
            None if expected.is_some() => around.find(TRANSACTION_IS_LOST),
            None => {}
            queued => {
                if queued != expected {
                    around.find(TRANSACTION_IS_WRONG);
                }
                self.change_state(|state| state.transaction = Transaction::default());
            }
        }
        if number_in(&args[3]) != Some(self.state.db) {
            around.find(STATE_IS_WRONG);
        }

        self.call = number_in(&args[1]).expect("it is a number");
        Some(Request::Call {
            number: around.try_call(self.call),
            padding: number_in(&args[2]).expect("it is a number"),
        })
    }

    /// Watches this key instead of any other. Nothing tells the session of a change, so only the next primary finds one.
    fn watch(&mut self, around: &Surroundings, key: &[u8]) {
        let name = [number_in(key).expect("it is a number")];
        let since = around.member().commit_offset().unwrap_or(around.member().offset());

        self.change_state(|state| {
            state.transaction.has_watched = true;
            state.watches = Watches::new(since, [(0, &name[..], true)].into_iter());
            state.name = word_of(around.server().store.version);
        });
    }

    /// A `TAIL` blocks. The version in which its key has last changed stands for the last ID of a stream.
    fn begin_tail(&mut self, around: &mut Surroundings, args: &resp::Args) {
        let store = around.server().store;
        if &args[3] != b"$" {
            around.check.counts.resumed_stream_readers += 1;
            if !around.check.tree.includes(store.version, version_in(&args[3])) {
                around.find(STREAM_END_IS_LOST);
            }
            return;
        }

        if !around.check.relays.tails.insert(number_in(&args[1]).expect("it is a number")) {
            around.find(STREAM_END_IS_TAKEN_TWICE);
        }

        let last_id = word_of(store.changed[number_in::<usize>(&args[2]).expect("it is a number")]);
        let stream_ends = StreamEnds::new(self.framer.position_of(self.executed), vec![last_id]);
        self.change_state(|state| state.stream_ends = stream_ends);
        self.token.written = around.member().offset();
        self.owes_stream_ends = self.framer.has_receipts();
    }

    /// Rule 43: the frame that tells the relay where the blocked request waits. Empty while earlier replies wait.
    pub fn name_stream_ends(&mut self, stream_end: Option<u64>) -> Vec<u8> {
        let mut out = Out::default();
        if let Some(before_blocked) = self.framer.bytes_before_blocked(0).filter(|_| !self.has_unsent_replies()) {
            self.owes_stream_ends = false;
            self.framer.note_executed(before_blocked);
            self.frame(&mut out, stream_end);
        }
        out.buf
    }

    /// An earlier request has lost its reply, so no further one runs.
    fn stop(&mut self, around: &mut Surroundings) {
        self.waiting.clear();
        around.check.counts.stopped_links += 1;
        if !self.is_leaving {
            around.find(LIVE_LINK_IS_STOPPED);
        }
    }

    fn run_plain(&mut self, around: &mut Surroundings, args: &resp::Args) {
        match (&args[0], self.queued) {
            (b"USE", _) => self.change_state(|state| state.db = number_in(&args[1]).expect("it is a number")),
            (name @ (b"LISTEN" | b"IGNORE"), _) => {
                self.listen(number_in(&args[1]).expect("it is a number"), name == b"LISTEN");
            }
            (b"WATCH", _) if self.rests_in_transactions => self.watch(around, &args[1]),
            (b"WATCH", _) => {}
            (b"TAIL", _) => {
                self.owes_stream_ends = false;
                self.change_state(|state| state.stream_ends = None);
            }
            (b"BEGIN", None) => {
                self.queued = Some(0);
                if self.rests_in_transactions && &args[1] == b"1" {
                    let queued_from = Some(self.framer.position_of(self.executed));
                    let transaction = Transaction { queued: Some(0), queued_from, ..self.state.transaction };
                    self.change_state(|state| state.transaction = transaction);
                }
            }
            (b"BEGIN", Some(_)) => around.find(TRANSACTION_IS_WRONG),
            (_, None) => around.find(TRANSACTION_IS_LOST),
            (_, Some(queued)) => {
                self.queued = Some(queued + 1);
                if self.answered_requests == 0 && self.state.transaction.queued.is_some() {
                    self.change_state(|state| state.transaction.queued = Some(queued + 1));
                }
            }
        }
    }

    /// This try of the running call has its answer, and has changed nothing.
    pub fn answer(&mut self, around: &Surroundings, run: u32, answer: Option<Value>) {
        let reply = Reply { call: self.call, run: around.command_of(run).is_write().then_some(run), answer };
        self.reply(around, |out| reply.encode(out));
        self.framer.end_request(&self.out);
    }

    /// The same for a try that has changed the data. Returns its receipt.
    pub fn answer_write(
        &mut self,
        around: &mut Surroundings,
        (run, answer): (u32, Value),
        effect_bytes: usize,
    ) -> Vec<u8> {
        around.note_write(self.call, run);
        let reply = Reply { call: self.call, run: Some(run), answer: Some(answer) };
        self.reply(around, |out| reply.encode(out));

        let mut receipt = Vec::new();
        self.framer.end_write(&self.out, Written { effect_bytes: effect_bytes as u64, is_at_rest: true }, &mut receipt);
        receipt
    }

    fn reply(&mut self, around: &Surroundings, write: impl FnOnce(&mut Out)) {
        let start = self.out.len();
        write(&mut self.out);
        self.lengths.push_back(self.out.len() - start);

        let can_resume = self.framer.note_heard(self.out.len(), around.end_of_messages());
        let progress = Progress { executed: self.executed, written: 0, is_at_rest: self.can_rest() && can_resume };
        self.framer.note_waiting(self.out.len(), progress);
    }

    /// Frames output that passes no commit gate. A new state goes first.
    pub fn frame(&mut self, out: &mut Out, stream_end: Option<u64>) {
        let can_resume = self.replay.is_empty() && self.framer.note_heard(out.len(), stream_end);
        let is_at_rest = self.job_at.is_none() && !self.is_bound && self.can_rest() && can_resume;
        self.framer.release_all();
        self.framer.frame(out.parts_mut(), &[], self.written_at_wait(), is_at_rest);
    }

    /// These worlds give a session an `OFFSET` only while it waits at the end of a stream.
    fn written_at_wait(&self) -> u64 {
        if self.state.stream_ends.is_some() { self.token.written } else { 0 }
    }

    /// Frames the first `count` replies.
    pub fn release(&mut self, count: usize) -> Vec<u8> {
        let len = self.lengths.drain(..count).sum();
        let (mut frames, mut inserts) = self.out.take_front(Some(len), Vec::new());
        let progress = self.framer.release(len).expect("each reply has a checkpoint");

        self.framer.frame((&mut frames, &mut inserts), &[], 0, progress.is_at_rest);
        frames
    }

    /// Settles an offset, and returns the frame that says so if that can leave now.
    pub fn settle(&mut self, offset: u64) -> Vec<u8> {
        let mut frame = Vec::new();
        self.framer.settle(&self.out, offset);
        self.framer.take_settled(&mut frame);
        frame
    }

    /// The report for its relay. `None` if the session cannot move, since this world's reports have no transaction.
    pub fn finish(mut self) -> Option<Vec<u8>> {
        let can_move = self.queued.is_none() && !self.is_bound && !self.has_unreported_subscriptions();
        let worker = self.job_at.map(|_| super::request(&["BRPOP"]));
        let replay = worker.or(self.blocked.map(|blocked| blocked.request)).unwrap_or_default();
        let replay = self.state.stream_ends.take().and_then(|ends| ends.put_into(&replay)).unwrap_or(replay);

        let channels = (0..CHANNELS).filter(|channel| self.channels[*channel]);
        let subscriptions = channels
            .map(|channel| Subscription { kind: SubscriptionKind::Channel, name: vec![channel as u8] })
            .collect();
        let token = SessionToken { state: self.state.encode(), subscriptions, ..self.token };

        let mut out = Out::default();
        self.framer.note_executed(self.executed);
        self.framer.finish(&mut out, &token, false, &replay);
        can_move.then_some(out.buf)
    }
}
