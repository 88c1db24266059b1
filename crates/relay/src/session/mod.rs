//! One session at a relay: its buffers, and its link to a primary.
//!
//! ```text
//!   Fresh ─► Waiting ─► Opening ─┬─► Framed ── a report, or at rest without a primary ─► Waiting
//!               ▲──── not yet ───┤
//!                                └─► Plain                          any phase ─► Closing
//! ```

pub mod client;
pub mod drain;
pub mod hearing;
pub mod link;
pub mod listening;
pub mod queued;
pub mod reads;
pub mod refusals;
pub mod report_wait;
pub mod requests;
pub mod resume;
pub mod script_texts;
pub mod survey;
pub mod table;
pub mod unfenced;

use crate::api::{Arrival, Origin, Settings, Usage};
use crate::links::greeting::GREETING;
use crate::links::handshake::Handshake;
use crate::links::route::Need;
use crate::mutants::{Mutant, breaks};
use crate::session::client::{BUFFER_BYTES, Client};
use crate::session::drain::Drain;
use crate::session::hearing::Hearing;
use crate::session::link::{Accepted, Link};
use crate::session::listening::TooMany;
use crate::session::reads::ReadState;
use crate::session::refusals::{begins_with_login, begins_with_opening, has_messages_behind_login};
use crate::session::report_wait::ReportWait;
use crate::session::requests::{KEPT_BYTES_MAX, Requests};
use crate::session::resume::{OpenDoubt, Resume};
use crate::session::script_texts::ScriptTexts;
use crate::session::survey::{Survey, is_lone_stream_wait};
use crate::session::unfenced::Unfenced;
use crate::wire::closure::Closure;
use crate::wire::contact::Tie;
use crate::wire::doubt::Resolution;
use crate::wire::frames::{Frame, NoFrame, Progress};
use crate::wire::introduction::Introduction;
use crate::wire::parser::{Front, Parser};
use crate::wire::state::{State, Transaction};
use crate::wire::tag::Grant;
use crate::wire::token::SessionToken;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::HostPort;

/// The default timeout of redis-py is 5 s. RQ stops listening for commands at that timeout, but retries after an
/// earlier end.
const LOGIN_WAIT_MS: i64 = 4000;
/// A login with messages behind it waits for at least so long.
const MESSAGES_WAIT_MS: i64 = 60_000;
/// The push by which a server invalidates a client's whole cache, as after `FLUSHALL`.
pub const INVALIDATE_ALL: &[u8] = b">2\r\n$10\r\ninvalidate\r\n_\r\n";

/// How a link has ended without a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The relay has given it up.
    GivenUp,
    /// Its trunk has broken.
    OfTrunk,
    /// The primary may have closed it on purpose.
    Closed,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all sessions have a link")]
pub enum Phase {
    /// The client has just connected. A link is opened once its first bytes show that the client is not itself a relay.
    Fresh,
    /// The session waits for a primary until this time.
    Waiting(i64),
    Opening {
        deadline_ms: i64,
        target: HostPort,
        handshake: Box<Handshake>,
        began_ms: i64,
        is_connected: bool,
    },
    Framed(Link),
    /// The primary has no relay support, so bytes pass unchanged.
    Plain,
    /// The client gets the remaining replies, and is closed.
    Closing,
}

/// What the frames that have arrived mean for the session.
#[derive(Debug, PartialEq, Eq)]
pub enum News {
    Nothing,
    /// The primary has handed the session back, and the session's requests are ready to be sent to the next primary.
    Moves,
    /// The session cannot continue, for this reason.
    Cut(Closure, &'static str),
}

const TOO_MANY: News = News::Cut(Closure::Refused, "the primary has reported more subscriptions than a relay keeps");

/// One relayed client. Only its own methods change it; the accessors let the rest of the relay read its parts.
#[derive(Debug)]
pub struct Session {
    phase: Phase,
    client: Client,
    resume: Resume,
    reads: ReadState,
}

/// What a local read needs of its session.
pub struct ReadParts<'a> {
    pub reads: &'a mut ReadState,
    pub requests: &'a mut Requests,
    pub replies: &'a mut Vec<u8>,
    /// The encoded [`State`].
    pub state: &'a [u8],
}

impl Session {
    pub fn new(now_ms: i64, arrival: Arrival) -> Self {
        let Arrival { address, is_local, connected_ms, origin, token, requests, replies } = arrival;
        let client = Client {
            address,
            is_local,
            origin,
            connected_ms,
            requests: Requests::new(requests),
            replies,
            has_ended: false,
            held_since_ms: None,
            unanswered_since_ms: now_ms,
            asked_ms: now_ms,
            drain: None,
            is_stopped: false,
            is_short_of_memory: false,
        };
        Self { phase: Phase::Fresh, client, resume: Resume::new(token), reads: ReadState::default() }
    }

    /// What the session takes along when it continues on this server.
    pub fn into_parts(self) -> (Client, SessionToken) {
        (self.client, self.resume.token)
    }

    #[inline]
    pub fn phase(&self) -> &Phase {
        &self.phase
    }

    #[inline]
    pub fn client(&self) -> &Client {
        &self.client
    }

    #[inline]
    pub fn resume(&self) -> &Resume {
        &self.resume
    }

    /// The link to a Rekindle primary, once its handshake is over.
    #[inline]
    pub fn link(&self) -> Option<&Link> {
        if let Phase::Framed(link) = &self.phase { Some(link) } else { None }
    }

    #[inline]
    pub fn reads(&self) -> &ReadState {
        &self.reads
    }

    #[inline]
    pub fn read_parts(&mut self) -> ReadParts<'_> {
        let Self { client, resume, reads, .. } = self;
        ReadParts { reads, requests: &mut client.requests, replies: &mut client.replies, state: &resume.token.state }
    }

    /// The session's requests, from the first one without a reply.
    #[inline]
    pub fn first_requests(&mut self) -> &[u8] {
        self.client.requests.front()
    }

    /// Local reads have answered the first `len` bytes of the requests, so the primary never gets those.
    #[inline]
    pub fn remove_answered(&mut self, len: usize) {
        self.client.requests.remove_front(len);
    }

    /// The client has sent these bytes.
    #[inline]
    pub fn push_requests(&mut self, now_ms: i64, bytes: &[u8]) {
        self.client.push_requests(now_ms, bytes);

        if matches!(self.phase, Phase::Waiting(_) | Phase::Opening { .. }) && !bytes.is_empty() {
            self.client.held_since_ms.get_or_insert(now_ms);
        }
    }

    /// A primary without relay support has sent these bytes.
    pub fn push_replies(&mut self, bytes: &[u8]) {
        self.client.replies.extend_from_slice(bytes);
    }

    /// The client sends nothing more.
    pub fn end_input(&mut self) {
        self.client.has_ended = true;
    }

    /// Frees the requests of a session that is closing. Its client may take long to read the last replies.
    pub fn drop_requests(&mut self) {
        assert!(matches!(self.phase, Phase::Closing), "any other session may still forward its requests");
        self.client.requests = Requests::new(Vec::new());
    }

    /// The session loses its link, if it has one, and waits for the next or closes.
    pub fn enter(&mut self, phase: Phase, reads: ReadState) {
        assert!(matches!(phase, Phase::Waiting(_) | Phase::Closing), "only a handshake leads to a link");
        self.phase = phase;
        self.reads = reads;
    }

    /// The session waits for a link until this time at the latest.
    pub fn shorten_wait(&mut self, last_ms: i64) {
        if let Phase::Waiting(deadline_ms) | Phase::Opening { deadline_ms, .. } = &mut self.phase {
            *deadline_ms = last_ms.min(*deadline_ms);
        }
    }

    /// See [`SessionToken::link_number`].
    pub fn number_link(&mut self, number: u64) {
        self.resume.token.link_number = number;
    }

    /// The connection for the handshake is open.
    pub fn note_connected(&mut self) {
        if let Phase::Opening { is_connected, .. } = &mut self.phase {
            *is_connected = true;
        }
    }

    pub fn handshake(&mut self) -> &mut Handshake {
        let Phase::Opening { handshake, .. } = &mut self.phase else { unreachable!("the session opens a link") };
        handshake
    }

    /// The handshake is given up, because its trunk is silent.
    pub fn count_silent_handshake(&mut self) {
        self.resume.silent_handshakes += 1;
    }

    /// A handshake is given up, and its primary may have sent messages already. The next one must send those again.
    pub fn insist_on_replay(&mut self) {
        self.resume.needs_replay |= self.resume.can_ask_for_replay();
    }

    /// The group has another primary, so the link forwards nothing more, and waits for its primary's report.
    pub fn await_report(&mut self, wait: ReportWait) {
        let Phase::Framed(link) = &mut self.phase else { unreachable!("the session has a primary") };
        link.report_wait = Some(wait);
    }

    /// The last link, if its primary may still have it. The caller fences it, or knows that it has ended.
    pub fn take_unfenced(&mut self) -> Option<Unfenced> {
        self.resume.unfenced.take()
    }

    /// The server stops. Returns when this session ends.
    pub fn begin_drain(&mut self, now_ms: i64, grace_ms: i64) -> Drain {
        *self.client.drain.get_or_insert(Drain::new(now_ms, self.client.connected_ms, grace_ms))
    }

    pub fn cancel_drain(&mut self) {
        self.client.drain = None;
    }

    /// Whether the client is itself a relay, or `None` if too few bytes have arrived to tell.
    pub fn is_relay(&self) -> Option<bool> {
        match self.client.requests.begins_like(GREETING) {
            _ if self.client.origin == Origin::Moved => Some(false),
            Some(is_whole) => is_whole.then_some(true),
            None => Some(false),
        }
    }

    pub fn usage(&self) -> Usage {
        let frame_bytes = self.link().map_or(0, Link::memory_bytes);
        Usage {
            reply_bytes: self.client.replies.len(),
            memory_bytes: self.client.requests.capacity()
                + self.client.replies.capacity()
                + self.reads.memory_bytes()
                + frame_bytes,
            waiting_bytes: self.client.busy_bytes() + frame_bytes,
            is_logged_in: self.resume.standing.is_logged_in,
            is_protected: self.resume.standing.is_protected,
            is_fresh: matches!(self.phase, Phase::Fresh),
            has_ended: self.client.has_ended,
        }
    }

    /// Switches to a primary without relay support. Such a primary never reports a login, and enforces its own limits on unauthenticated
    /// clients, so the session counts as logged in.
    pub fn become_plain(&mut self) {
        self.phase = Phase::Plain;
        self.resume.standing.is_logged_in = true;
    }

    pub fn check_invariants(&self) {
        self.client.requests.check_invariants();
        match self.phase {
            Phase::Fresh | Phase::Waiting(_) | Phase::Opening { .. } => {
                assert_eq!(
                    self.client.requests.forwarded(),
                    0,
                    "a session that awaits a link has no request in flight"
                );
            }
            Phase::Framed(_) | Phase::Plain => {
                assert!(self.resume.doubt.is_none(), "no request leaves while any is in doubt")
            }
            Phase::Closing => {}
        }
    }

    /// The session begins to wait for a primary.
    pub fn hold_requests(&mut self, now_ms: i64) {
        // A primary's report says how much is left of a blocked request's timeout. Without a report, the relay counts
        // the time since the request was sent.
        let was_sent = self.resume.doubt.is_some() || self.resume.is_repeating;
        let since_ms = if was_sent { self.client.unanswered_since_ms } else { now_ms };
        self.client.held_since_ms = (!self.client.requests.is_empty()).then_some(since_ms);
    }

    /// Rule 47: the next link will bring no invalidation for what the client has read so far, so it must forget all of that.
    pub fn flush_cache(&mut self) {
        // RESP2 has no pushes, so such a client has never got an invalidation on this connection.
        if self.is_tracking() && self.resume.standing.is_resp3 && !breaks(Mutant::KeepsCache) {
            self.client.replies.extend_from_slice(INVALIDATE_ALL);
        }
    }

    /// Rule 13: delivers the missing replies, and drops the requests that have run. Returns false if the resolution does
    /// not fit the doubt.
    pub fn resolve(&mut self, mut resolution: Resolution) -> bool {
        let Some(OpenDoubt { doubt, queued_len, unanswered_len }) = &self.resume.doubt else { return false };
        let Some(len) = resolution.executed.checked_sub(doubt.executed).filter(|len| *len <= *unanswered_len as u64)
        else {
            return false;
        };
        if len > 0 && (resolution.replies.is_empty() || resolution.written == 0 && *queued_len > 0) {
            return false;
        }

        self.resume.is_repeating = len < *unanswered_len as u64;
        let has_replies = !resolution.replies.is_empty();
        self.client.replies.append(&mut resolution.replies);
        if resolution.written == 0 {
            self.client.requests.remove_front(len as usize);
        } else {
            // Rule 34: a receipt at rest has no transaction.
            self.client.requests.remove_front(queued_len + len as usize);
            self.resume.token.written = resolution.written;

            // If the lost link has brought no frame, the state still names the history of the link before it.
            if let Some(state) = State::decode(&self.resume.token.state) {
                let history = doubt.history.clone().into();
                let state =
                    State { history, transaction: Transaction::default(), watches: None, stream_ends: None, ..state };
                self.resume.set_state(state.encode());
                self.reads.state = None;
            }
        }
        self.resume.doubt = None;

        // Those replies are the lost primary's, and the client may cache some of them.
        if has_replies {
            self.flush_cache();
        }
        true
    }

    /// Whether the last state has watched keys or an open `MULTI`.
    #[inline]
    fn is_in_transaction(&self) -> bool {
        self.resume.standing.transaction.is_open()
    }

    /// Answers with an error. An error tells the client that its unanswered requests have not run, so a session in
    /// doubt gets none.
    pub fn refuse(&mut self, error: &str) {
        if self.resume.doubt.is_none() || breaks(Mutant::RefusesInDoubt) {
            let mut out = resp::Out::default();
            out.error(error.as_bytes());
            self.client.replies.append(&mut out.buf);
        }
    }

    pub fn has_link(&self) -> bool {
        match self.phase {
            Phase::Opening { .. } | Phase::Framed(_) | Phase::Plain => true,
            Phase::Fresh | Phase::Waiting(_) | Phase::Closing => false,
        }
    }

    /// When the session stops waiting, if it waits for something.
    pub fn deadline_ms(&self) -> Option<i64> {
        match &self.phase {
            Phase::Waiting(deadline_ms) | Phase::Opening { deadline_ms, .. } => Some(*deadline_ms),
            Phase::Framed(link) => link.report_wait.map(ReportWait::deadline_ms),
            Phase::Fresh | Phase::Plain | Phase::Closing => None,
        }
    }

    /// When a proxy's new client stops waiting in an outage, if it has begun with an opening request.
    pub fn login_deadline_ms(&mut self, settings: &Settings) -> Option<i64> {
        if !self.is_new_at_proxy(settings) {
            return None;
        }

        let requests = self.client.requests.front();
        let share_ms = if begins_with_login(requests) { 0 } else { settings.timeout_ms / 5 * 2 };
        begins_with_opening(requests).then_some(self.client.asked_ms + LOGIN_WAIT_MS.max(share_ms))
    }

    /// Rule 46: whether a proxy's new client waits beyond its deadline. ioredis 5 sends messages behind an unanswered
    /// login, and forgets them if the connection closes. Closing sooner is no cure, since it exits after 20 attempts.
    pub fn waits_for_messages(&mut self, now_ms: i64, settings: &Settings) -> bool {
        self.is_new_at_proxy(settings)
            && now_ms < self.client.asked_ms + MESSAGES_WAIT_MS
            && has_messages_behind_login(self.client.requests.front())
    }

    /// Whether this is a proxy's client that waits for its first link.
    fn is_new_at_proxy(&self, settings: &Settings) -> bool {
        let is_waiting = matches!(self.phase, Phase::Waiting(_) | Phase::Opening { .. });
        settings.is_proxy && self.client.origin == Origin::New && is_waiting
    }

    /// Begins a handshake. See [`Introduction::epoch`] for `epoch`.
    pub fn open(
        &mut self,
        now_ms: i64,
        settings: &Settings,
        target: HostPort,
        quorum: Option<(String, Tie)>,
        epoch: Option<u64>,
    ) {
        let Phase::Waiting(deadline_ms) = self.phase else { unreachable!("only a waiting session gets a link") };
        let (group, tie) = quorum.unzip();
        let introduction = Introduction {
            address: (!settings.is_proxy).then(|| self.client.address.clone()),
            token: self.resume.token.clone(),
            lost: self.resume.lost.clone(),
            group,
            group_name: settings.group_name.clone(),
            epoch,
            tie: if settings.is_proxy { None } else { tie },
            wants_receipts: settings.kind_of.is_some(),
            flushes_caches: true,
            doubt: self.resume.doubt().cloned(),
            earlier: if settings.is_proxy { self.resume.tag } else { None },
        };
        let handshake = Box::new(Handshake::new(settings, introduction));
        self.phase = Phase::Opening { deadline_ms, target, handshake, began_ms: now_ms, is_connected: false };
    }

    /// The session has found its next primary. The time of the move counts towards the timeout of a blocking command,
    /// because a library gives up soon after that timeout.
    pub fn deduct_move(&mut self, now_ms: i64, settings: &Settings) {
        let Some((since_ms, shorten)) = self.client.held_since_ms.take().zip(settings.shorten_timeout) else { return };
        if self.client.origin != Origin::Moved || now_ms <= since_ms {
            return;
        }

        let bytes = self.client.requests.front();
        if let Front::Request(args, len) = Parser::default().front(bytes)
            && let Some(mut shortened) = shorten(&args, now_ms - since_ms)
        {
            shortened.extend_from_slice(&bytes[len..]);
            self.client.requests = Requests::new(shortened);
        }
    }

    pub fn accept(&mut self, now_ms: i64, accepted: Accepted) {
        let Phase::Opening { began_ms, .. } = self.phase else { unreachable!("only a handshake is accepted") };

        // Rule 13: this primary's word that a write has not run holds only for its own successors.
        if self.resume.is_repeating && self.resume.token.written > 0 {
            self.resume.name_history(&accepted.history);
        }

        // The subscriptions bind the session to the primary, until that reports them anew.
        let is_at_rest = core::mem::take(&mut self.resume.token.subscriptions).is_empty();
        let progress = Progress { executed: 0, written: self.resume.token.written, is_at_rest };
        let link = Link::new(now_ms, began_ms, accepted, progress);
        self.resume.note_link(link.grant.map(|grant| grant.tag), link.hearing.is_some());

        self.phase = Phase::Framed(link);
        self.client.unanswered_since_ms = now_ms;
        self.client.origin = Origin::Moved;
    }

    /// Whether the link has reported subscriptions.
    pub fn is_subscribed(&self) -> bool {
        matches!(&self.phase, Phase::Framed(link) if link.listening.is_subscribed())
    }

    /// Whether the session can wait behind others for its link. A subscriber cannot, since publishers wait for it. Nor
    /// can a session that has used half of its time.
    pub fn need(&self, now_ms: i64, timeout_ms: i64) -> Need {
        let has_time = self.deadline_ms().is_some_and(|deadline_ms| deadline_ms - now_ms > timeout_ms / 2);
        if self.client.requests.is_empty() && self.resume.token.subscriptions.is_empty() && has_time {
            Need::Idle
        } else {
            Need::Urgent
        }
    }

    #[inline]
    pub fn is_tied(&self) -> bool {
        matches!(&self.phase, Phase::Framed(link) if link.is_tied && !link.report_wait.is_some_and(ReportWait::is_extended))
    }

    /// Whether the contact must stay open for this session. It must while the session has a tied link. After a lost
    /// link it must too, since a lapse may turn out to be the cause.
    pub fn needs_contact(&self) -> bool {
        self.is_tied() || self.resume.lost.is_some()
    }

    /// The contact with the primary has lapsed, which explains a link that the primary has closed.
    pub fn excuse_lost_link(&mut self) {
        self.resume.lost = None;
    }

    pub fn has_requests(&self) -> bool {
        match &self.phase {
            Phase::Opening { handshake, is_connected, .. } => *is_connected && !handshake.output.is_empty(),
            Phase::Framed(link) if link.is_held() => false,
            Phase::Framed(Link { report_wait: None, .. }) | Phase::Plain => {
                self.client.requests.unforwarded_len() > 0 && self.reads.is_relaying() && !self.client.is_stopped
            }
            Phase::Fresh | Phase::Waiting(_) | Phase::Framed(_) | Phase::Closing => false,
        }
    }

    /// Whether the session has new requests that are not yet classified as local reads or as relayed.
    #[inline]
    pub fn has_unclassified_requests(&self) -> bool {
        matches!(self.phase, Phase::Framed(_) | Phase::Plain)
            && self.reads.is_relaying()
            && self.client.requests.end() > self.reads.relayed.max(self.client.requests.forwarded())
    }

    /// Whether the primary has run all that was forwarded.
    #[inline]
    pub fn is_answered(&self) -> bool {
        matches!(&self.phase, Phase::Framed(link) if link.progress.executed == self.client.requests.forwarded())
    }

    /// Whether all forwarded requests have run, all their replies have arrived, and the session has no transaction, no
    /// subscription and no state that ties it to the primary.
    #[inline]
    pub fn is_at_rest(&self) -> bool {
        self.is_answered()
            && !self.is_in_transaction()
            && !self.is_subscribed()
            && matches!(&self.phase, Phase::Framed(link) if link.progress.is_at_rest && link.reader.is_between_frames())
    }

    /// Whether a replica may answer the session's reads. Only the primary could send invalidations for them.
    #[inline]
    pub fn allows_local_reads(&self) -> bool {
        self.is_at_rest() && !self.is_tracking()
    }

    /// Appends what is to be sent over the link.
    pub fn forward(&mut self, out: &mut Vec<u8>) {
        match &mut self.phase {
            _ if self.client.is_stopped => {}
            Phase::Opening { handshake, is_connected: true, .. } => out.append(&mut handshake.output),
            Phase::Framed(link) if link.is_held() => {}
            Phase::Framed(Link { report_wait: None, .. }) if self.reads.is_relaying() => {
                let kept_max = self.kept_bytes_max();
                self.client.requests.forward(out, kept_max);
                if self.client.is_short_of_memory {
                    self.client.requests.shrink(kept_max);
                }
            }
            Phase::Plain => self.client.requests.forward(out, 0),
            Phase::Fresh | Phase::Waiting(_) | Phase::Opening { .. } | Phase::Framed(_) | Phase::Closing => {}
        }
    }

    /// How many forwarded bytes the session keeps for a failover.
    #[inline]
    fn kept_bytes_max(&self) -> usize {
        if self.resume.standing.is_logged_in && !self.client.is_short_of_memory { KEPT_BYTES_MAX } else { BUFFER_BYTES }
    }

    /// Rule 48: the relay cannot stop reading a long request that its primary waits for. So it drops its copy instead.
    fn set_short_of_memory(&mut self, is_short: bool) {
        self.client.is_short_of_memory = is_short;
        if is_short {
            self.client.requests.shrink(self.kept_bytes_max());
        }
    }

    /// Whether the session of a stopping server ends with the replies that it has just got.
    #[inline]
    pub fn has_last_replies(&self, now_ms: i64) -> bool {
        self.client.drain.is_some_and(|drain| drain.has_begun(now_ms))
            && !self.client.replies.is_empty()
            && self.client.requests.is_empty()
            && self.is_at_rest()
    }

    /// Treats the client as if it had half-closed its connection after the requests that have been forwarded.
    pub fn stop_forwarding(&mut self) {
        (self.client.has_ended, self.client.is_stopped) = (true, true);
    }

    /// Whether the client has half-closed its connection, and no request is left to forward.
    pub fn is_drained(&self) -> bool {
        self.client.has_ended
            && (self.client.requests.unforwarded_len() == 0 || self.client.is_stopped)
            && matches!(self.phase, Phase::Framed(_) | Phase::Plain)
    }

    /// Parses and applies frames from the primary.
    pub fn read(&mut self, now_ms: i64, mut bytes: &[u8], texts: &mut ScriptTexts) -> News {
        let Phase::Framed(link) = &mut self.phase else { unreachable!("frames follow the handshake") };
        if let Some(hearing) = link.hearing.as_mut().filter(|_| !bytes.is_empty()) {
            hearing.hear(now_ms);
        }

        while !bytes.is_empty() {
            let (progress, replay) = match link.reader.read(&mut bytes, &mut self.client.replies) {
                Ok(None) => break,
                Ok(Some(Frame::State(state))) => {
                    link.next_state = Some(state);
                    continue;
                }
                Ok(Some(Frame::Script(script))) => {
                    if !self.resume.add_script(script, texts) {
                        return News::Cut(Closure::Refused, "the primary has reported more scripts than a relay keeps");
                    }
                    continue;
                }
                Ok(Some(Frame::NoScripts)) => {
                    texts.release(&core::mem::take(&mut self.resume.token.scripts));
                    continue;
                }
                Ok(Some(Frame::Subscription(subscription))) => match link.listening.begin(subscription) {
                    Ok(()) => continue,
                    Err(TooMany) => return TOO_MANY,
                },
                Ok(Some(Frame::Unsubscription(subscription))) => match link.listening.end(subscription) {
                    Ok(()) => continue,
                    Err(TooMany) => return TOO_MANY,
                },
                Ok(Some(Frame::Heard(offset))) => {
                    link.listening.hear(offset);
                    continue;
                }
                Ok(Some(Frame::Settled(offset))) => {
                    if let Some(Grant { settled: Some(settled), .. }) = &mut link.grant {
                        *settled = offset;
                        link.listening.settle(offset);
                    }
                    continue;
                }
                Ok(Some(Frame::Replies(progress))) => (progress, None),
                Ok(Some(Frame::Move(progress, replay))) => (progress, Some(replay)),
                Ok(Some(Frame::Resolution(_))) | Err(NoFrame) => {
                    return News::Cut(Closure::Refused, "the primary has sent no frame");
                }
            };
            if !(link.progress.executed..=self.client.requests.forwarded()).contains(&progress.executed) {
                return News::Cut(Closure::Refused, "the primary has miscounted its requests");
            }
            if link.listening.end_frame().is_err() {
                return TOO_MANY;
            }
            if let Some(state) = link.next_state.take() {
                self.resume.set_state(state);
                self.reads.state = None;
            }
            if progress.executed > link.progress.executed {
                self.resume.is_repeating = false;
                self.client.restart_wait(now_ms);
                if let Some(hearing) =
                    link.hearing.as_mut().filter(|_| progress.executed == self.client.requests.forwarded())
                {
                    hearing.note_answered();
                }
                link.has_quit = !progress.is_at_rest && self.client.requests.has_before(progress.executed, b"quit\r\n");
            }
            (link.progress, self.resume.token.written) = (progress, progress.written);
            match replay.map(|replay| self.client.requests.rewind(progress.executed, replay)) {
                Some(true) => {
                    self.resume.unfenced = None;
                    self.resume.token.subscriptions = link.listening.subscriptions();
                    self.resume.token.heard = link.listening.heard(&link.history);
                    return News::Moves;
                }
                Some(false) => return News::Cut(Closure::Size, "more of its requests were waiting than a relay keeps"),
                None => {
                    link.queued.follow(
                        self.resume.standing.transaction.queued_from,
                        progress.executed,
                        &mut self.client.requests,
                    );
                    self.client.requests.forget(progress.executed);
                }
            }
        }
        News::Nothing
    }

    /// The relay has read a link that waits for its report. Replies extend the wait. Messages do not, since a deposed
    /// primary may send them forever.
    pub fn note_delivery(&mut self, has_new_bytes: bool) {
        let is_answered = self.is_answered();
        if let Phase::Framed(Link { report_wait: Some(wait), reader, .. }) = &mut self.phase
            && (self.client.is_behind() || has_new_bytes && !(is_answered && reader.is_between_frames()))
        {
            wait.note_progress();
        }
    }

    /// Rule 27: whether to wait for the report of a former primary. Meanwhile the other sessions write on the next
    /// primary. A client that gets invalidations or messages would not hear of those writes.
    pub fn expects_report(&mut self, now_ms: i64, is_primary_silent: bool) -> bool {
        if self.hearing().is_some_and(|hearing| hearing.is_silent(now_ms)) {
            return false;
        }

        if breaks(Mutant::AwaitsSilentPrimary) {
            return !is_primary_silent || !self.has_receipts() || !self.is_at_rest();
        }

        // A session with tracking hears of no write while it waits, so it waits only for its replies.
        if self.is_tracking() {
            return !is_primary_silent && !self.is_answered();
        }

        // The link of a client that is behind is not read, so the report may have come already.
        !is_primary_silent || self.client.is_behind()
    }

    /// The link's primary is still the group's, so the link forwards requests again.
    pub fn stay(&mut self) {
        if let Phase::Framed(link) = &mut self.phase {
            link.report_wait = None;
        }
    }

    /// See [`ReportWait::extend`].
    pub fn extend_report_wait(&mut self, now_ms: i64) -> Option<i64> {
        let Phase::Framed(Link { report_wait: Some(wait), .. }) = &mut self.phase else { return None };
        wait.extend(now_ms, self.client.is_behind())
    }

    /// Whether the end of the link is one that the client has asked for.
    pub fn expects_end(&self) -> bool {
        self.client.has_ended || matches!(&self.phase, Phase::Framed(link) if link.has_quit)
    }

    /// The link's hearing, if it has one.
    #[inline]
    pub fn hearing(&mut self) -> Option<&mut Hearing> {
        if let Phase::Framed(link) = &mut self.phase { link.hearing.as_mut() } else { None }
    }

    /// Whether the primary sends the session invalidations.
    pub fn is_tracking(&self) -> bool {
        self.resume.standing.is_tracking
    }

    /// Whether the link has forwarded a request that may still run. A primary without receipts reports a blocked
    /// request as run, so on its links only a session at rest has none.
    pub fn has_open_request(&self) -> bool {
        matches!(self.phase, Phase::Framed(_)) && (!self.is_answered() || !self.has_receipts() && !self.is_at_rest())
    }

    /// Rule 24: whether the session loses nothing if it leaves a silent link for another one to the same primary.
    pub fn can_move(&mut self, settings: &Settings) -> bool {
        let Phase::Framed(link) = &self.phase else { return false };

        // Away from a point of rest the session continues only by a receipt, which may not exist.
        let needs_receipt = !link.ends_at_rest() && !breaks(Mutant::MovesOutsideRest);
        // No receipt may hold the reply to a pop.
        let unanswered = self.client.requests.in_flight(link.progress.executed).zip(settings.kind_of);
        let survey = unanswered.and_then(|(requests, kind_of)| Survey::of(requests, kind_of));
        let is_popping = survey.is_some_and(|survey| survey.has_pop);
        // The `EXEC` after a `WATCH` could fail, and a subscriber resumes only on a successor.
        let is_bound = self.resume.standing.transaction.has_watched || link.listening.is_subscribed();

        !needs_receipt && !is_popping && !is_bound
    }

    /// Whether an unanswered request may have changed data. Blocking commands do not count, since waiting is their job.
    pub fn has_open_write(&mut self, settings: &Settings) -> bool {
        let Some(kind_of) = settings.kind_of else { return false };
        let unanswered = match (&self.phase, &self.resume.doubt) {
            (Phase::Framed(link), _) => self
                .client
                .requests
                .in_flight(link.progress.executed)
                .filter(|requests| !link.may_repeat(settings, requests)),
            (Phase::Waiting(_) | Phase::Opening { .. }, Some(OpenDoubt { queued_len, unanswered_len, .. })) => {
                Some(&self.client.requests.front()[*queued_len..][..*unanswered_len])
            }
            (Phase::Fresh | Phase::Waiting(_) | Phase::Opening { .. } | Phase::Plain | Phase::Closing, _) => None,
        };

        unanswered.and_then(|requests| Survey::of(requests, kind_of)).is_some_and(|survey| survey.has_write)
    }

    /// Whether the next primary could tell what has become of the unanswered requests.
    pub fn has_receipts(&self) -> bool {
        matches!(&self.phase, Phase::Framed(Link { grant: Some(Grant { settled: Some(_), .. }), .. }))
    }

    /// The link is about to end. Notes for its fence whether a request may still run.
    pub fn note_open_request(&mut self) {
        let has_open_request = self.has_open_request();
        if let Some(unfenced) = &mut self.resume.unfenced {
            unfenced.has_open_request |= has_open_request;
        }
    }

    /// Prepares to leave the primary without an `M` frame. Unanswered requests must be able to run again, or the next
    /// primary must be able to tell which of them have run.
    ///
    /// # Errors
    /// With the reason why the session cannot continue. It is unchanged then.
    pub fn detach(&mut self, settings: &Settings, loss: Loss) -> Result<(), Closure> {
        let Phase::Framed(link) = &self.phase else { return Err(Closure::NoReceipts) };
        let executed = link.progress.executed;
        let forwarded = self.client.requests.forwarded();
        let unanswered = self.client.requests.in_flight(executed).ok_or(Closure::Size)?;
        let is_at_rest = link.ends_at_rest();

        // Rule 38: no receipt tells which messages a subscriber has got.
        let heard = link.listening.heard(&link.history);
        if link.listening.is_subscribed() && (!is_at_rest || heard.is_none()) {
            return Err(Closure::State);
        }

        // Rule 47: the client may have half a reply, which the invalidation of its cache must not interrupt.
        if self.resume.standing.is_tracking && !is_at_rest {
            return Err(Closure::State);
        }

        // A session that is not at rest continues only by a receipt. That receipt ends its transaction, so nothing has
        // to be queued again.
        let mut queued = Vec::new();
        if is_at_rest && !breaks(Mutant::ForgetsQueued) {
            queued.extend_from_slice(link.queued.before(executed).ok_or(Closure::Size)?);
        }

        // Rule 43: with the IDs that it has waited at, a blocked `XREAD` is a read like any other.
        let stream_ends = self.resume.stream_ends.as_ref().filter(|ends| is_at_rest && ends.is_for(forwarded));
        let named = stream_ends.and_then(|ends| ends.put_into(unanswered));
        let mut kept_from = executed;

        if unanswered.is_empty() {
            if !is_at_rest {
                return Err(Closure::State);
            }
        } else if let Some(named) = named.filter(|named| link.may_repeat(settings, named)) {
            if !breaks(Mutant::RepeatsStreamEnd) {
                queued.extend(named);
                kept_from = forwarded;
            }
            self.resume.is_repeating = true;
        } else {
            // An `EXEC` writes if the queued requests do.
            let is_queueing = self.resume.standing.transaction.queued.is_some();
            if !is_at_rest || is_queueing || !link.may_repeat(settings, unanswered) && !breaks(Mutant::RepeatsWrites) {
                let doubt = link.doubt(settings, unanswered, self.resume.is_repeating)?;
                self.resume.open_doubt(OpenDoubt { doubt, queued_len: queued.len(), unanswered_len: unanswered.len() });
            } else if self.resume.is_repeating && !is_lone_stream_wait(unanswered) {
                return Err(Closure::Repeated);
            }
            self.resume.is_repeating = true;
        }

        // The same primary refuses a session whose link it has closed on purpose. After a broken trunk it can tell that
        // case apart only by the link's tag.
        let may_be_closed = loss == Loss::Closed || loss == Loss::OfTrunk && link.grant.is_none();
        self.resume.lost = may_be_closed.then(|| link.run_id.clone());
        self.resume.needs_replay = heard.is_some();
        self.resume.token.heard = heard;
        self.resume.token.subscriptions = link.listening.subscriptions();

        self.note_open_request();
        let is_kept = self.client.requests.rewind(kept_from, queued);
        assert!(is_kept, "the unanswered requests were just seen");
        Ok(())
    }
}
