//! One session at a relay: its buffers, and its link to a primary.
//!
//! ```text
//!   Fresh ─► Waiting ─► Opening ─┬─► Framed ── a report, or at rest without a primary ─► Waiting
//!               ▲──── not yet ───┤
//!                                └─► Plain                          any phase ─► Closing
//! ```

pub mod drain;
pub mod hearing;
pub mod listening;
pub mod queued;
pub mod reads;
pub mod refusals;
pub mod report_wait;
pub mod requests;
pub mod script_detector;
pub mod script_texts;
pub mod survey;
pub mod table;
pub mod unfenced;

use crate::api::{Arrival, Origin, Settings, Usage};
use crate::links::greeting::GREETING;
use crate::links::handshake::Handshake;
use crate::links::route::Need;
use crate::mutants::{Mutant, breaks};
use crate::session::drain::Drain;
use crate::session::hearing::Hearing;
use crate::session::listening::{Listening, TooMany};
use crate::session::queued::Queued;
use crate::session::reads::ReadState;
use crate::session::refusals::begins_with_opening;
use crate::session::report_wait::ReportWait;
use crate::session::requests::{KEPT_BYTES_MAX, Requests};
use crate::session::script_detector::ScriptDetector;
use crate::session::script_texts::ScriptTexts;
use crate::session::survey::Survey;
use crate::session::unfenced::Unfenced;
use crate::wire::closure::Closure;
use crate::wire::contact::Tie;
use crate::wire::doubt::{LinkDoubt, RequestKind, Resolution};
use crate::wire::frames::{Frame, FrameReader, NoFrame, Progress};
use crate::wire::introduction::{Introduction, Support};
use crate::wire::parser::{Front, Parser};
use crate::wire::scripts::{CARRIED_BYTES_MAX, SCRIPTS_MAX, Script};
use crate::wire::state::{NO_EVICT_SWITCH, State, Transaction};
use crate::wire::tag::{Grant, Tag};
use crate::wire::token::SessionToken;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::HostPort;

/// While this much waits to be sent to one side, the other side is not read.
pub const BUFFER_BYTES: usize = 256 << 10;
/// A client that leaves after its request has waited this long for a link has given up.
pub const GIVEN_UP_MS: i64 = 500;
/// The default timeout of redis-py is 5 s. RQ stops listening for commands at that timeout, while it retries after `LOADING`.
const LOGIN_WAIT_MS: i64 = 4000;

/// A link to a Rekindle primary.
#[derive(Debug)]
pub struct Link {
    pub target: HostPort,
    pub run_id: String,
    pub history: String,
    /// Set when the group has a new primary.
    pub report_wait: Option<ReportWait>,
    /// The link lasts only as long as the contact with the primary.
    pub is_tied: bool,
    /// Rules 23 and 26: set on a proxy's link if the primary sends heartbeats and takes fences.
    pub hearing: Option<Hearing>,
    listening: Listening,
    /// Rule 35: a message gets a receipt.
    has_messages: bool,
    /// Only if the primary does not report the session's scripts.
    script_detector: Option<ScriptDetector>,
    reader: FrameReader,
    progress: Progress,
    grant: Option<Grant>,
    /// See [`Introduction::is_exact`].
    is_exact: bool,
    /// Rule 30: the state that counts once its frame of replies is whole.
    next_state: Option<Vec<u8>>,
    queued: Queued,
    /// The session has come with a transaction to a link that is not exact, and no frame has said that it is over.
    has_moved_transaction: bool,
    /// The last request that has run is `QUIT`.
    has_quit: bool,
}

/// What a primary has said when it took a session.
#[derive(Debug)]
pub struct Accepted {
    pub target: HostPort,
    pub run_id: String,
    pub history: String,
    pub support: Support,
    pub is_exact: bool,
    pub has_messages: bool,
    pub grant: Option<Grant>,
}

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

/// The parts of a session's state that the relay itself acts on.
#[derive(Clone, Copy, Debug)]
struct Standing {
    is_logged_in: bool,
    is_protected: bool,
    is_tracking: bool,
    transaction: Transaction,
}

impl Standing {
    fn of(encoded_state: &[u8]) -> Self {
        match State::decode(encoded_state) {
            Some(state) => Self {
                is_logged_in: state.is_admitted,
                is_protected: state.switches.contains(&NO_EVICT_SWITCH),
                is_tracking: state.is_tracking,
                transaction: state.transaction,
            },
            // The state cannot be decoded, because the primary runs a later release. That primary still applies its own limits.
            None => Self {
                is_logged_in: true,
                is_protected: false,
                is_tracking: false,
                transaction: Transaction::default(),
            },
        }
    }
}

/// What the next primary has to resolve before any request leaves.
#[derive(Debug)]
struct Open {
    doubt: LinkDoubt,
    /// The session's requests begin with so many bytes that the lost primary had queued.
    queued_len: usize,
    /// So many bytes after those may have run.
    unanswered_len: usize,
}

/// One relayed client: its phase, and the requests and replies in transit.
#[derive(Debug)]
pub struct Session {
    pub phase: Phase,
    pub address: String,
    pub is_local: bool,
    pub origin: Origin,
    /// The client sends nothing more.
    pub has_ended: bool,
    pub connected_ms: i64,
    /// Since when the first request has waited for a primary.
    pub held_since_ms: Option<i64>,
    /// Set while the server stops.
    pub drain: Option<Drain>,
    /// The server stops, so no further request leaves.
    is_stopped: bool,
    /// The first requests were sent to a primary that was lost, and are still unanswered. They get no third try, so that
    /// a request which crashes its server does not take the whole group down.
    is_repeating: bool,
    doubt: Option<Open>,
    /// The session is a subscriber that has left its primary without a report, so it may have missed any message.
    needs_replay: bool,
    /// The tag of the last link.
    tag: Option<Tag>,
    /// Rule 25: the last link, unless its primary is known to have ended it.
    pub unfenced: Option<Unfenced>,
    /// How many handshakes in a row were given up because their trunks were silent.
    pub silent_handshakes: u32,
    /// Since when the first of the requests has been unanswered.
    unanswered_since_ms: i64,
    /// The same as the client sees it: a new link does not restart this time.
    asked_ms: i64,
    pub requests: Requests,
    pub replies: Vec<u8>,
    pub token: SessionToken,
    /// The session's state for local reads.
    pub reader: ReadState,
    /// See [`Introduction::lost`].
    lost: Option<String>,
    standing: Standing,
}

impl Session {
    pub fn new(Arrival { address, is_local, connected_ms, origin, token, requests, replies }: Arrival) -> Self {
        let (requests, reader) = (Requests::new(requests), ReadState::default());
        Self {
            phase: Phase::Fresh,
            address,
            is_local,
            origin,
            has_ended: false,
            connected_ms,
            held_since_ms: None,
            drain: None,
            is_stopped: false,
            is_repeating: false,
            doubt: None,
            needs_replay: false,
            tag: None,
            unfenced: None,
            silent_handshakes: 0,
            unanswered_since_ms: connected_ms,
            asked_ms: connected_ms,
            requests,
            replies,
            standing: Standing::of(&token.state),
            token,
            reader,
            lost: None,
        }
    }

    /// Whether the client is itself a relay, or `None` if too few bytes have arrived to tell.
    pub fn is_relay(&self) -> Option<bool> {
        match self.requests.begins_like(GREETING) {
            _ if self.origin == Origin::Moved => Some(false),
            Some(is_whole) => is_whole.then_some(true),
            None => Some(false),
        }
    }

    pub fn usage(&self) -> Usage {
        let frame_bytes = if let Phase::Framed(link) = &self.phase {
            link.reader.memory_bytes() + link.queued.memory_bytes() + link.listening.memory_bytes()
        } else {
            0
        };
        Usage {
            reply_bytes: self.replies.len(),
            memory_bytes: self.requests.capacity() + self.replies.capacity() + self.reader.memory_bytes() + frame_bytes,
            is_logged_in: self.standing.is_logged_in,
            is_protected: self.standing.is_protected,
            is_fresh: matches!(self.phase, Phase::Fresh),
            has_ended: self.has_ended,
        }
    }

    /// Switches to a primary without relay support. Such a primary never reports a login, and enforces its own limits on unauthenticated
    /// clients, so the session counts as logged in.
    pub fn become_plain(&mut self) {
        self.phase = Phase::Plain;
        self.standing.is_logged_in = true;
    }

    pub fn check_invariants(&self) {
        self.requests.check_invariants();
        match self.phase {
            Phase::Fresh | Phase::Waiting(_) | Phase::Opening { .. } => {
                assert_eq!(self.requests.forwarded(), 0, "a session that awaits a link has no request in flight");
            }
            Phase::Framed(_) | Phase::Plain => assert!(self.doubt.is_none(), "no request leaves while any is in doubt"),
            Phase::Closing => {}
        }
    }

    /// The client has sent these bytes.
    #[inline]
    pub fn push_requests(&mut self, now_ms: i64, bytes: &[u8]) {
        if self.requests.is_empty() {
            self.unanswered_since_ms = now_ms;
            self.asked_ms = now_ms;
        }
        self.requests.push(bytes);
    }

    /// For how long the client has waited for its next reply.
    pub fn unanswered_ms(&self, now_ms: i64) -> i64 {
        if self.requests.is_empty() { 0 } else { now_ms - self.asked_ms }
    }

    /// The session begins to wait for a primary.
    pub fn hold_requests(&mut self, now_ms: i64) {
        // A primary's report has the rest of a blocked request's timeout. Without one, the relay counts the whole wait.
        let since_ms = if self.doubt.is_some() { self.unanswered_since_ms } else { now_ms };
        self.held_since_ms = (!self.requests.is_empty()).then_some(since_ms);
    }

    /// What the next primary has to resolve, if the first requests may have run.
    pub fn doubt(&self) -> Option<&LinkDoubt> {
        self.doubt.as_ref().map(|open| &open.doubt)
    }

    /// Rule 13: delivers the missing replies, and drops the requests that have run. Returns false if the resolution does
    /// not fit the doubt.
    pub fn resolve(&mut self, mut resolution: Resolution) -> bool {
        let Some(Open { doubt, queued_len, unanswered_len }) = &self.doubt else { return false };
        let Some(len) = resolution.executed.checked_sub(doubt.executed).filter(|len| *len <= *unanswered_len as u64)
        else {
            return false;
        };
        if len > 0 && (resolution.replies.is_empty() || resolution.written == 0 && *queued_len > 0) {
            return false;
        }

        self.is_repeating = len < *unanswered_len as u64;
        self.replies.append(&mut resolution.replies);
        if resolution.written == 0 {
            self.requests.remove_front(len as usize);
        } else {
            // Rule 34: a receipt at rest has no transaction.
            self.requests.remove_front(queued_len + len as usize);
            self.token.written = resolution.written;

            // The state names an earlier history if the lost link has brought no frame.
            if let Some(state) = State::decode(&self.token.state) {
                let history = doubt.history.clone().into();
                self.set_state(State { history, transaction: Transaction::default(), ..state }.encode());
            }
        }
        self.doubt = None;
        true
    }

    fn set_state(&mut self, state: Vec<u8>) {
        self.standing = Standing::of(&state);
        self.token.state = state;
        self.reader.state = None;
    }

    /// Whether the last state has watched keys or an open `MULTI`.
    #[inline]
    pub fn is_in_transaction(&self) -> bool {
        self.standing.transaction.is_open()
    }

    /// Whether the last state has watched keys.
    pub fn has_watched(&self) -> bool {
        self.standing.transaction.has_watched
    }

    /// Answers with an error. That says that the unanswered requests have not run, so a session in doubt gets none.
    pub fn refuse(&mut self, error: &str) {
        if self.doubt.is_none() {
            let mut out = resp::Out::default();
            out.error(error.as_bytes());
            self.replies.append(&mut out.buf);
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
        let is_waiting = matches!(self.phase, Phase::Waiting(_) | Phase::Opening { .. });
        let is_new = settings.is_proxy && self.origin == Origin::New && is_waiting;
        let wait_ms = LOGIN_WAIT_MS.max(settings.timeout_ms / 5 * 2);

        (is_new && begins_with_opening(self.requests.front())).then_some(self.asked_ms + wait_ms)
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
            address: (!settings.is_proxy).then(|| self.address.clone()),
            token: self.token.clone(),
            lost: self.lost.clone(),
            group,
            group_name: settings.group_name.clone(),
            epoch,
            carries: true,
            is_exact: true,
            tie: if settings.is_proxy { None } else { tie },
            wants_receipts: settings.kind_of.is_some(),
            wants_messages: settings.kind_of.is_some(),
            doubt: self.doubt().cloned(),
            earlier: if settings.is_proxy { self.tag } else { None },
        };
        let handshake = Box::new(Handshake::new(settings, introduction));
        self.phase = Phase::Opening { deadline_ms, target, handshake, began_ms: now_ms, is_connected: false };
    }

    /// The session has found its next primary. A library gives up soon after the timeout of a blocking command, so the
    /// time of the move has to count towards that.
    pub fn deduct_move(&mut self, now_ms: i64, settings: &Settings) {
        let Some((since_ms, shorten)) = self.held_since_ms.take().zip(settings.shorten_timeout) else { return };
        if self.origin != Origin::Moved || now_ms <= since_ms {
            return;
        }

        let bytes = self.requests.front();
        if let Front::Request(args, len) = Parser::default().front(bytes)
            && let Some(mut shortened) = shorten(&args, now_ms - since_ms)
        {
            shortened.extend_from_slice(&bytes[len..]);
            self.requests = Requests::new(shortened);
        }
    }

    pub fn accept(&mut self, now_ms: i64, accepted: Accepted) {
        let Accepted { target, run_id, history, support, is_exact, has_messages, grant } = accepted;
        let Phase::Opening { began_ms, .. } = self.phase else { unreachable!("only a handshake is accepted") };
        let hearing = (support == Support::Heard).then(|| Hearing::new(now_ms, began_ms));
        self.unfenced = grant.filter(|_| hearing.is_some()).map(|grant| Unfenced::new(grant.tag));
        self.silent_handshakes = 0;

        // The subscriptions bind the session to the primary, unless that reports them anew.
        self.token.heard = None;
        self.needs_replay = false;
        let is_at_rest = core::mem::take(&mut self.token.subscriptions).is_empty();
        let progress = Progress { executed: 0, written: self.token.written, is_at_rest };
        let has_receipts = grant.is_some_and(|grant| grant.settled.is_some());
        let reader = if has_receipts { FrameReader::of_whole_frames() } else { FrameReader::default() };
        let (is_tied, script_detector) =
            (support == Support::Tied, (support == Support::Basic).then(ScriptDetector::new));
        let link = Link {
            target,
            run_id,
            history,
            report_wait: None,
            is_tied,
            hearing,
            listening: Listening::default(),
            has_messages,
            script_detector,
            reader,
            progress,
            grant,
            is_exact,
            next_state: None,
            queued: Queued::default(),
            has_moved_transaction: !is_exact && self.is_in_transaction(),
            has_quit: false,
        };
        // That position was one of the last link.
        self.standing.transaction.queued_from = None;
        self.phase = Phase::Framed(link);
        self.tag = grant.map(|grant| grant.tag);
        self.unanswered_since_ms = now_ms;
        (self.origin, self.lost) = (Origin::Moved, None);
    }

    /// Why the session cannot continue on a primary that has taken it on these terms.
    pub fn misfit(&self, support: Support, has_messages: bool) -> Option<&'static str> {
        let carries_something = !self.token.scripts.is_empty() || !self.token.subscriptions.is_empty();
        if support == Support::Basic && carries_something {
            Some("the new primary cannot restore its scripts or subscriptions")
        } else if self.needs_replay && !has_messages {
            Some("the new primary does not replay the messages that it has missed")
        } else {
            None
        }
    }

    /// Whether a handshake can be given up for another. The primary may have taken a subscriber already, and have
    /// published to it. Only a replay makes up for that.
    pub fn can_repeat_handshake(&self) -> bool {
        self.token.subscriptions.is_empty() || self.needs_replay
    }

    /// Whether the link has reported subscriptions.
    pub fn is_subscribed(&self) -> bool {
        matches!(&self.phase, Phase::Framed(link) if link.listening.is_subscribed())
    }

    /// Whether the session may rely on scripts that its primary, of an earlier release, has not reported.
    pub fn may_have_unreported_scripts(&self) -> bool {
        matches!(&self.phase, Phase::Framed(Link { script_detector: Some(watch), .. }) if watch.has_found())
    }

    /// Whether the session can wait for its link behind others. Publishers wait for a subscriber, and no session waits until it times out.
    pub fn need(&self, now_ms: i64, timeout_ms: i64) -> Need {
        let has_time = self.deadline_ms().is_some_and(|deadline_ms| deadline_ms - now_ms > timeout_ms / 2);
        if self.requests.is_empty() && self.token.subscriptions.is_empty() && has_time {
            Need::Idle
        } else {
            Need::Urgent
        }
    }

    #[inline]
    pub fn is_tied(&self) -> bool {
        matches!(&self.phase, Phase::Framed(link) if link.is_tied && !link.report_wait.is_some_and(ReportWait::is_extended))
    }

    /// Whether the session has a tied link, or has lost a link and may yet learn that a lapse was the cause.
    pub fn needs_contact(&self) -> bool {
        self.is_tied() || self.lost.is_some()
    }

    /// The contact with the primary has lapsed, which explains a link that the primary has closed.
    pub fn excuse_lost_link(&mut self) {
        self.lost = None;
    }

    pub fn has_requests(&self) -> bool {
        match &self.phase {
            Phase::Opening { handshake, is_connected, .. } => *is_connected && !handshake.output.is_empty(),
            Phase::Framed(link) if link.is_held() => false,
            Phase::Framed(Link { report_wait: None, .. }) | Phase::Plain => {
                self.requests.unforwarded_len() > 0 && self.reader.is_relaying() && !self.is_stopped
            }
            Phase::Fresh | Phase::Waiting(_) | Phase::Framed(_) | Phase::Closing => false,
        }
    }

    /// Whether the session has new requests that are not yet classified as local reads or as relayed.
    #[inline]
    pub fn has_unclassified_requests(&self) -> bool {
        matches!(self.phase, Phase::Framed(_) | Phase::Plain)
            && self.reader.is_relaying()
            && self.requests.end() > self.reader.relayed.max(self.requests.forwarded())
    }

    /// Whether the primary has run all that was forwarded.
    #[inline]
    pub fn is_answered(&self) -> bool {
        matches!(&self.phase, Phase::Framed(link) if link.progress.executed == self.requests.forwarded())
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

    /// Whether the session could move from where the bytes of its link end.
    pub fn was_left_at_rest(&self) -> bool {
        matches!(&self.phase, Phase::Framed(link) if link.ends_at_rest())
    }

    /// Appends what is to be sent over the link.
    pub fn forward(&mut self, out: &mut Vec<u8>) {
        match &mut self.phase {
            _ if self.is_stopped => {}
            Phase::Opening { handshake, is_connected: true, .. } => out.append(&mut handshake.output),
            Phase::Framed(link) if link.is_held() => {}
            Phase::Framed(Link { report_wait: None, script_detector, .. }) if self.reader.is_relaying() => {
                let kept_max = if self.standing.is_logged_in { KEPT_BYTES_MAX } else { BUFFER_BYTES };
                let start = out.len();
                self.requests.forward(out, kept_max);
                if let Some(watch) = script_detector {
                    watch.read(&out[start..]);
                }
            }
            Phase::Plain => self.requests.forward(out, 0),
            Phase::Fresh | Phase::Waiting(_) | Phase::Opening { .. } | Phase::Framed(_) | Phase::Closing => {}
        }
    }

    /// Whether the session of a stopping server ends with the replies that it has just got.
    #[inline]
    pub fn has_last_replies(&self, now_ms: i64) -> bool {
        self.drain.is_some_and(|drain| drain.has_begun(now_ms))
            && !self.replies.is_empty()
            && self.requests.is_empty()
            && self.is_at_rest()
    }

    /// Treats the client as if it had half-closed its connection after the requests that have been forwarded.
    pub fn stop_forwarding(&mut self) {
        (self.has_ended, self.is_stopped) = (true, true);
    }

    /// Whether the client has half-closed its connection, and no request is left to forward.
    pub fn is_drained(&self) -> bool {
        self.has_ended
            && (self.requests.unforwarded_len() == 0 || self.is_stopped)
            && matches!(self.phase, Phase::Framed(_) | Phase::Plain)
    }

    /// Parses and applies frames from the primary.
    pub fn read(&mut self, now_ms: i64, mut bytes: &[u8], texts: &mut ScriptTexts) -> News {
        let Phase::Framed(link) = &mut self.phase else { unreachable!("frames follow the handshake") };
        if let Some(hearing) = link.hearing.as_mut().filter(|_| !bytes.is_empty()) {
            hearing.hear(now_ms);
        }

        while !bytes.is_empty() {
            let (progress, replay) = match link.reader.read(&mut bytes, &mut self.replies) {
                Ok(None) => break,
                Ok(Some(Frame::State(state))) => {
                    link.next_state = Some(state);
                    continue;
                }
                Ok(Some(Frame::Script(script))) => {
                    if !add_script(&mut self.token.scripts, script, texts) {
                        return News::Cut(Closure::Refused, "the primary has reported more scripts than a relay keeps");
                    }
                    continue;
                }
                Ok(Some(Frame::NoScripts)) => {
                    texts.release(&core::mem::take(&mut self.token.scripts));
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
            if !(link.progress.executed..=self.requests.forwarded()).contains(&progress.executed) {
                return News::Cut(Closure::Refused, "the primary has miscounted its requests");
            }
            if link.listening.end_frame().is_err() {
                return TOO_MANY;
            }
            if let Some(state) = link.next_state.take() {
                self.standing = Standing::of(&state);
                (self.token.state, self.reader.state) = (state, None);
            }
            if progress.executed > link.progress.executed {
                self.is_repeating = false;
                self.unanswered_since_ms = now_ms;
                self.asked_ms = now_ms;
                if let Some(hearing) = link.hearing.as_mut().filter(|_| progress.executed == self.requests.forwarded())
                {
                    hearing.note_answered();
                }
                link.has_moved_transaction &= !progress.is_at_rest;
                link.has_quit = !progress.is_at_rest && self.requests.has_before(progress.executed, b"quit\r\n");
            }
            (link.progress, self.token.written) = (progress, progress.written);
            match replay.map(|replay| self.requests.rewind(progress.executed, replay)) {
                Some(true) => {
                    self.unfenced = None;
                    self.token.subscriptions = link.listening.subscriptions();
                    self.token.heard = link.listening.heard(&link.history);
                    return News::Moves;
                }
                Some(false) => return News::Cut(Closure::Size, "more of its requests were waiting than a relay keeps"),
                None => {
                    link.queued.follow(self.standing.transaction.queued_from, progress.executed, &mut self.requests);
                    self.requests.forget(progress.executed);
                }
            }
        }
        News::Nothing
    }

    /// A leaving link has been read. Messages alone are no progress, since a deposed primary may send them forever.
    pub fn note_delivery(&mut self, has_new_bytes: bool) {
        let is_answered = self.is_answered();
        if let Phase::Framed(Link { report_wait: Some(wait), reader, .. }) = &mut self.phase
            && (self.replies.len() >= BUFFER_BYTES || has_new_bytes && !(is_answered && reader.is_between_frames()))
        {
            wait.note_progress();
        }
    }

    /// Rule 27: whether to wait for the report of a former primary. The other sessions continue on the next one meanwhile,
    /// so a client that gets invalidations or messages would miss those of their writes.
    pub fn expects_report(&mut self, now_ms: i64, is_primary_silent: bool) -> bool {
        if self.hearing().is_some_and(|hearing| hearing.is_silent(now_ms)) {
            return false;
        }

        // On a slow network a proxy's questions can wait behind the bytes of its trunk.
        let is_primary_silent =
            is_primary_silent && self.hearing().is_none_or(|hearing| hearing.has_missed_beats(now_ms));
        if breaks(Mutant::AwaitsSilentPrimary) {
            return !is_primary_silent || !self.has_receipts() || !self.is_at_rest();
        }

        // No report lets a session with tracking move, so it waits only for its replies.
        if self.is_tracking() {
            return !is_primary_silent && !self.is_answered();
        }

        // The link of a client that is behind is not read, so the report may have come already.
        !is_primary_silent || self.replies.len() >= BUFFER_BYTES
    }

    /// The link no longer leaves.
    pub fn stay(&mut self) {
        if let Phase::Framed(link) = &mut self.phase {
            link.report_wait = None;
        }
    }

    /// See [`ReportWait::extend`].
    pub fn extend_report_wait(&mut self, now_ms: i64) -> Option<i64> {
        let Phase::Framed(Link { report_wait: Some(wait), .. }) = &mut self.phase else { return None };
        wait.extend(now_ms, self.replies.len() >= BUFFER_BYTES)
    }

    /// Whether the end of the link is one that the client has asked for.
    pub fn expects_end(&self) -> bool {
        self.has_ended || matches!(&self.phase, Phase::Framed(link) if link.has_quit)
    }

    /// The link's hearing, if it has one.
    #[inline]
    pub fn hearing(&mut self) -> Option<&mut Hearing> {
        if let Phase::Framed(link) = &mut self.phase { link.hearing.as_mut() } else { None }
    }

    /// Whether the primary sends the session invalidations.
    pub fn is_tracking(&self) -> bool {
        self.standing.is_tracking
    }

    /// Whether the link has taken a request that may still run. Without receipts a blocked request counts as answered.
    pub fn has_open_request(&self) -> bool {
        matches!(self.phase, Phase::Framed(_)) && (!self.is_answered() || !self.has_receipts() && !self.is_at_rest())
    }

    /// Whether an unanswered request may wait for an element.
    pub fn is_popping(&mut self, settings: &Settings) -> bool {
        let Phase::Framed(link) = &self.phase else { return false };
        let unanswered = self.requests.in_flight(link.progress.executed).zip(settings.kind_of);
        unanswered.and_then(|(requests, kind_of)| Survey::of(requests, kind_of)).is_some_and(|survey| survey.has_pop)
    }

    /// Whether an unanswered request may have changed data. Blocking commands do not count, since waiting is their job.
    pub fn has_open_write(&mut self, settings: &Settings) -> bool {
        let Some(kind_of) = settings.kind_of else { return false };
        let unanswered = match (&self.phase, &self.doubt) {
            (Phase::Framed(link), _) => {
                self.requests.in_flight(link.progress.executed).filter(|requests| !link.may_repeat(settings, requests))
            }
            (Phase::Waiting(_) | Phase::Opening { .. }, Some(Open { queued_len, unanswered_len, .. })) => {
                Some(&self.requests.front()[*queued_len..][..*unanswered_len])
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
        if let Some(unfenced) = &mut self.unfenced {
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
        let unanswered = self.requests.in_flight(executed).ok_or(Closure::Size)?;
        let is_at_rest = link.ends_at_rest();

        // Rule 38: no receipt tells which messages a subscriber has got.
        let heard = link.listening.heard(&link.history);
        if link.listening.is_subscribed() && (!is_at_rest || heard.is_none()) {
            return Err(Closure::State);
        }

        // Away from a point of rest only a receipt lets the session continue, and that ends its transaction.
        let mut queued = Vec::new();
        if is_at_rest && !breaks(Mutant::ForgetsQueued) {
            queued.extend_from_slice(link.queued.before(executed).ok_or(Closure::Size)?);
        }

        if unanswered.is_empty() {
            if !is_at_rest {
                return Err(Closure::State);
            }
        } else {
            // An `EXEC` writes if the queued requests do.
            let is_queueing = link.is_exact && self.standing.transaction.queued.is_some();
            if !is_at_rest || is_queueing || !link.may_repeat(settings, unanswered) && !breaks(Mutant::RepeatsWrites) {
                let doubt = link.doubt(settings, unanswered, self.standing.transaction, self.is_repeating)?;
                self.doubt = Some(Open { doubt, queued_len: queued.len(), unanswered_len: unanswered.len() });
            } else if self.is_repeating {
                return Err(Closure::Repeated);
            }
            self.is_repeating = true;
        }

        // Only a tag lets the same primary end a link whose trunk has broken.
        let may_be_closed = loss == Loss::Closed || loss == Loss::OfTrunk && link.grant.is_none();
        self.lost = may_be_closed.then(|| link.run_id.clone());
        self.needs_replay = heard.is_some();
        self.token.heard = heard;
        self.token.subscriptions = link.listening.subscriptions();

        self.note_open_request();
        let is_kept = self.requests.rewind(executed, queued);
        assert!(is_kept, "the unanswered requests were just seen");
        Ok(())
    }
}

impl Link {
    #[inline]
    fn is_held(&self) -> bool {
        self.hearing.as_ref().is_some_and(Hearing::is_held)
    }

    /// Whether the last whole frame was `I`, and the client has got nothing of a later one.
    fn ends_at_rest(&self) -> bool {
        self.progress.is_at_rest && self.reader.can_end_here()
    }

    /// Whether these requests change nothing, or only state that the last frame of the link does not have yet.
    fn may_repeat(&self, settings: &Settings, requests: &[u8]) -> bool {
        let Some(is_repeatable) = settings.is_repeatable else { return false };
        let sets_up = |args: &resp::Args| settings.kind_of.is_some_and(|kind_of| kind_of(args) == RequestKind::SetUp);
        Parser::default().are_all(requests, |args| is_repeatable(args) || self.is_exact && sets_up(args))
    }

    /// Rules 7, 8 and 14: the question about these unanswered requests.
    fn doubt(
        &self,
        settings: &Settings,
        unanswered: &[u8],
        transaction: Transaction,
        is_repeating: bool,
    ) -> Result<LinkDoubt, Closure> {
        let (Some(Grant { tag, settled: Some(settled) }), Some(kind_of)) = (self.grant, settings.kind_of) else {
            return Err(if self.progress.is_at_rest { Closure::NoReceipts } else { Closure::State });
        };
        let survey = Survey::of(unanswered, kind_of).ok_or(Closure::Command)?;
        // Rule 31: a receipt would not tell the state that its write has run in, nor be found under another user.
        let is_set_up_last = survey.set_up_at.is_none_or(|at| self.may_repeat(settings, &unanswered[at..]));
        if !is_set_up_last || survey.has_message && !self.has_messages {
            return Err(Closure::Command);
        }
        if is_repeating && !survey.only_blocks {
            return Err(Closure::Repeated);
        }
        // Only an exact link tells whether the transaction is still open.
        if transaction.is_open() && !self.is_exact {
            return Err(Closure::State);
        }

        Ok(LinkDoubt {
            tag,
            history: self.history.clone(),
            settled,
            received: self.reader.delivered(),
            executed: self.progress.executed,
            is_at_rest: self.ends_at_rest() && !self.has_moved_transaction,
            requests: unanswered[..survey.reads_end].into(),
        })
    }
}

/// Adds a script to those of a session, or notes that it is now kept. Returns false if the session has too many.
fn add_script(scripts: &mut Vec<Script>, mut script: Script, texts: &mut ScriptTexts) -> bool {
    if let Some(known) = scripts.iter_mut().find(|known| known.sha == script.sha) {
        known.is_kept |= script.is_kept;
        return true;
    }
    let bytes = scripts.iter().map(Script::text_len).sum::<usize>() + script.text_len();
    if scripts.len() == SCRIPTS_MAX || bytes > CARRIED_BYTES_MAX {
        return false;
    }
    texts.share(&mut script);
    scripts.push(script);
    true
}
