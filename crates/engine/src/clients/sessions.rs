//! The clients of `primary-port`, local or relayed. Such a session runs only while this server is the primary, and then moves on.
//!
//! ```text
//!   begin_session, restore_session ─► it runs ─► move_sessions ─► it waits for its last replies ─► take_session
//! ```

use crate::clients::action::Action;
use crate::clients::cursors::CursorForm;
use crate::clients::moving_subscribers::MovingSubscribers;
use crate::clients::receipts::{Tagged, gets_only_replies};
use crate::clients::relayed::RelayedClients;
use crate::clients::relied_scripts::{News, ReliedScripts};
use crate::clients::tracking::Interest;
use crate::clients::{Class, Client, ClientFlags, ClientKey, Clients};
use crate::error::Error;
use crate::scripts::{Scripts, Sha};
use crate::store::effects::{Mark, Stream};
use acl::Users;
use relay::{
    Framer, Grant, Login, LostReply, NO_EVICT_SWITCH, Note, Origin, Progress, REPLAY_BYTES_MAX, RequestKind,
    STATE_BYTES_MAX, SessionToken, State, StreamEnds, Subscription, SubscriptionKind, Tag, Transaction, Watches,
    Written,
};
use resp::{Inserts, Out, Protocol};
use std::collections::BTreeMap;
use std::ops::Bound;

/// The letter of `CLIENT NO-TOUCH` in a session's state.
pub(crate) const NO_TOUCH_SWITCH: u8 = b'T';
/// The switches that move with a session, by their letters in its state.
const SWITCHES: [(u8, ClientFlags); 4] = [
    (NO_EVICT_SWITCH, ClientFlags::NO_EVICT),
    (NO_TOUCH_SWITCH, ClientFlags::NO_TOUCH),
    (b'r', ClientFlags::READONLY),
    (b'R', ClientFlags::REDIRECTED),
];

/// What another server or a sentinel is told on `primary-port`.
pub const FOR_CLIENTS_ONLY: Error =
    Error::fixed("ERR This is a primary-port. Replicas and sentinels have to use the ordinary port");
/// The marks of cursors are 1 to this.
const CURSOR_MARKS: u8 = 127;
/// A server that needs another mark skips this many, so that it takes none of the neighbouring epochs.
const SKIPPED_MARKS: u8 = 47;
/// Each process numbers its sessions from a random multiple of 2^32 below this many, so that a session's ID is free on the next primary.
/// The IDs have at most 52 bits.
const ID_RANGES: u64 = (1 << 20) - 2;

/// Whether a client ID is one that a server gives to a session. The ordinary clients never reach that range.
pub(crate) fn is_session_id(id: u64) -> bool {
    (1 << 32..1 << 53).contains(&id)
}

/// Whether a server publishes keyspace events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Events {
    NeverOn,
    On,
    /// Since this time of the steady clock.
    Off(i64),
}

/// What all sessions of a server share.
#[derive(Debug)]
pub struct Sessions {
    /// Those that wait for the server to take them to the primary. Some may be gone.
    pub moving: Vec<ClientKey>,
    /// The connections that this server relays.
    pub relayed: RelayedClients,
    /// `DEBUG SESSION-GRACE`: this is added to the short waits for sessions, so that a test need not race them.
    pub grace_ms: i64,
    /// What a majority had at the end of the last round, if this server leads a commit quorum.
    pub commit_offset: Option<u64>,
    /// Rule 32: the sessions that have arrived with watched keys, and whose `EXEC` returns nil.
    pub failed_watches: u64,
    /// Tells this server's cursors from those of the primary before it, whose order of keys is another.
    cursor_mark: u8,
    /// The operator has been told of a sentinel on `primary-port`.
    has_warned: bool,
    /// The last client ID that a new session has got.
    last_id: u64,
    pub(crate) subscribers: MovingSubscribers,
    events: Events,
    /// Some client has redirected its invalidations to a session.
    pub(crate) has_redirected: bool,
    /// Rule 44: the links whose new replies confirm a change of subscriptions, and so wait for a probe.
    pub confirming: Vec<ClientKey>,
    /// The links that have a tag.
    tagged: BTreeMap<Tag, ClientKey>,
}

impl Sessions {
    pub(crate) fn new(seed: u64) -> Self {
        let mut rng = base::rng::Rng::new(seed);
        Self {
            moving: Vec::new(),
            relayed: RelayedClients::default(),
            grace_ms: 0,
            commit_offset: None,
            failed_watches: 0,
            cursor_mark: rng.below(CURSOR_MARKS.into()) as u8 + 1,
            has_warned: false,
            last_id: (rng.below(ID_RANGES) + 1) << 32,
            subscribers: MovingSubscribers::default(),
            events: Events::NeverOn,
            has_redirected: false,
            confirming: Vec::new(),
            tagged: BTreeMap::new(),
        }
    }

    /// The links that have a tag, in the order of the tags. With a `cursor` they begin after that tag.
    pub fn links_after(&self, cursor: Option<Tag>) -> impl Iterator<Item = (Tag, ClientKey)> {
        let start = cursor.map_or(Bound::Unbounded, Bound::Excluded);
        self.tagged.range((start, Bound::Unbounded)).map(|(tag, key)| (*tag, *key))
    }

    /// For how long keyspace events have been off. That is `i64::MAX` if they have been off since the start.
    pub fn events_off_ms(&self, now_ms: i64) -> i64 {
        match self.events {
            Events::NeverOn => i64::MAX,
            Events::On => 0,
            Events::Off(since_ms) => now_ms - since_ms,
        }
    }

    /// The link with this tag.
    pub fn link_with(&self, tag: Tag) -> Option<ClientKey> {
        self.tagged.get(&tag).copied()
    }

    pub(crate) fn forget_tag(&mut self, tag: Option<Tag>) {
        if let Some(tag) = tag {
            self.tagged.remove(&tag);
        }
    }

    /// The primaries of a commit quorum take the marks in turn. So a cursor is recognized as old even on a new connection,
    /// which a pool opens without telling its application.
    pub(crate) fn begin_epoch(&mut self, epoch: u64) {
        self.cursor_mark = (epoch % u64::from(CURSOR_MARKS)) as u8 + 1;
    }
}

/// What a client has because it is a session.
#[derive(Debug)]
pub struct Session {
    /// Its state when that was last compared with the client.
    state: State,
    /// That state encoded, unless it has changed since.
    encoded: Option<Vec<u8>>,
    /// Those of its switches that were on then.
    switches: ClientFlags,
    origin: Origin,
    /// The request in which it was blocked when it began to move, or those that it had queued.
    replay: Vec<u8>,
    /// It is there if the session is relayed.
    framer: Option<Framer>,
    /// See [`SessionToken::link_number`].
    link_number: u64,
    scripts: ReliedScripts,
    /// The subscriptions that it had when it began to move.
    subscriptions: Vec<Subscription>,
    /// It relies on something that cannot move, and that its client's flags do not show.
    is_pinned: bool,
    /// So many of its next requests were queued on the last primary, which has answered them.
    answered_requests: usize,
    tagged: Option<Tagged>,
    /// Its relay is `rekindle proxy`.
    is_proxy: bool,
    /// Rules 32 and 33: its relay can take it to the next primary in the middle of a transaction.
    rests_in_transactions: bool,
    /// See [`LinkTerms::has_messages`].
    has_messages: bool,
    /// See [`LinkTerms::flushes_caches`]. A session of this server's own port has a relay that does.
    flushes_caches: bool,
    /// Its state is too long to move, so its relay has an earlier one.
    is_oversized: bool,
    /// Replies that were waiting have been dropped, so no frame may count their requests.
    has_dropped_replies: bool,
    /// Its relay has yet to be told of its [`State::stream_ends`].
    owes_stream_ends: bool,
}

/// What a relay's link is, besides its session.
#[derive(Clone, Copy, Debug)]
pub struct LinkTerms {
    /// The relay is `rekindle proxy`. The texts of scripts are none of its business, and the group keeps them anyway.
    pub is_proxy: bool,
    /// The link's messages get receipts, and a proxy is told of its subscriptions.
    pub has_messages: bool,
    /// Rule 47: the relay invalidates a client's cache when its session moves.
    pub flushes_caches: bool,
    /// The link's tag, and whether its writes get receipts.
    pub grant: Option<Grant>,
}

/// A session that leaves this server.
#[derive(Debug)]
pub struct Leaving {
    /// What the next primary needs. For a relayed session it has only the scripts that the relay has not been told of.
    pub token: SessionToken,
    /// The token's scripts replace those that the relay has been told of.
    pub drops_scripts: bool,
    /// Whether it has run here.
    pub origin: Origin,
    /// Requests to run again before the unread input.
    pub replay: Vec<u8>,
    /// It is there if the session is relayed.
    pub framer: Option<Framer>,
}

impl Session {
    fn new(state: State, origin: Origin) -> Box<Self> {
        Box::new(Self {
            state,
            encoded: None,
            switches: ClientFlags::default(),
            origin,
            replay: Vec::new(),
            framer: None,
            link_number: 0,
            scripts: ReliedScripts::default(),
            subscriptions: Vec::new(),
            is_pinned: false,
            answered_requests: 0,
            tagged: None,
            is_proxy: false,
            rests_in_transactions: false,
            has_messages: false,
            flushes_caches: true,
            is_oversized: false,
            has_dropped_replies: false,
            owes_stream_ends: false,
        })
    }

    fn is_bound(&self, client: &Client) -> bool {
        let moves_tracking = self.flushes_caches && self.state.tracking_mode.is_some();
        self.is_pinned || !self.scripts.can_move() || client.flags.any(ClientFlags::TRACKING) && !moves_tracking
    }

    /// The session has become another user.
    pub(crate) fn set_login(&mut self, login: Login) {
        (self.state.login, self.encoded) = (login, None);
    }

    /// Whether the request that was just queued or refused has had its reply from the last primary.
    pub(crate) fn take_answered_request(&mut self) -> bool {
        let is_answered = self.answered_requests > 0;
        self.answered_requests -= usize::from(is_answered);
        is_answered
    }

    fn transaction_of(&self, client: &Client) -> Transaction {
        let is_queueing = client.flags.any(ClientFlags::MULTI);
        Transaction {
            has_watched: client.flags.any(ClientFlags::DIRTY_CAS) || !client.watched.is_empty(),
            queued: is_queueing.then(|| client.queued.len().saturating_add(self.answered_requests)),
            has_failed: client.flags.any(ClientFlags::DIRTY_EXEC),
            queued_from: None,
        }
    }

    /// The client's open transaction, if the relay could bring that to the next primary after a crash.
    fn movable_transaction(&self, client: &Client) -> Option<Transaction> {
        if !self.rests_in_transactions {
            return None;
        }

        let mut transaction = self.transaction_of(client);
        if transaction.queued.is_some() {
            let start = self.tagged.as_ref()?.queued_from()?;
            transaction.queued_from = Some(self.framer.as_ref()?.position_of(start));
        }
        Some(transaction)
    }

    /// Takes the client's transaction along, unless that is too long to move.
    fn pack_transaction(&mut self, client: &Client) {
        self.rests_in_transactions = false;
        self.state.transaction = self.transaction_of(client);
        self.encoded = None;

        for queued in client.queued.iter() {
            let request = queued.request.args().raw();
            if self.replay.len() + request.len() > REPLAY_BYTES_MAX {
                self.is_pinned = true;
                return;
            }
            self.replay.extend_from_slice(request);
        }
    }

    /// Takes over the client's present state, and returns whether that has changed.
    fn refresh(&mut self, client: &Client) -> bool {
        let transaction =
            if is_in_transaction(client) { self.movable_transaction(client) } else { Some(Transaction::default()) };
        if let Some(transaction) = transaction.filter(|transaction| *transaction != self.state.transaction) {
            self.state.transaction = transaction;
            self.encoded = None;
        }

        if self.state.watches.is_some() && (client.watched.is_empty() || client.flags.any(ClientFlags::DIRTY_CAS)) {
            self.state.watches = None;
            self.encoded = None;
        }
        if self.state.stream_ends.is_some() && !client.flags.any(ClientFlags::BLOCKED) {
            self.state.stream_ends = None;
            self.encoded = None;
        }

        let is_tracking = client.flags.any(ClientFlags::TRACKING) || self.is_pinned;
        if std::mem::replace(&mut self.state.is_tracking, is_tracking) != is_tracking {
            self.encoded = None;
        }

        let switches = SWITCHES.iter().filter(|(_, flag)| client.flags.any(*flag));
        let flags = switches.clone().fold(ClientFlags::default(), |all, (_, flag)| all | *flag);
        let is_admitted = client.authenticated && self.origin == Origin::Moved;
        let (state, is_resp3) = (&mut self.state, client.out.protocol == Protocol::V3);
        if self.encoded.is_some()
            && (state.db, state.is_resp3, state.is_admitted, self.switches) == (client.db, is_resp3, is_admitted, flags)
            && (&*state.name, &*state.lib_name, &*state.lib_version)
                == (&*client.name, &*client.lib_name, &*client.lib_version)
        {
            return false;
        }
        (state.db, state.is_resp3, state.is_admitted, self.switches) = (client.db, is_resp3, is_admitted, flags);
        state.switches = switches.map(|(letter, _)| *letter).collect();
        state.name = client.name.to_vec();
        (state.lib_name, state.lib_version) = (client.lib_name.to_vec(), client.lib_version.to_vec());

        // A session can do without its watched keys, but not without the rest of its state.
        let mut encoded = state.encode();
        if encoded.len() > STATE_BYTES_MAX && state.watches.take().is_some() {
            encoded = state.encode();
        }
        self.is_oversized = self.encoded.insert(encoded).len() > STATE_BYTES_MAX;
        true
    }

    /// Rule 30: gives the framer the client's present state, if that has changed.
    fn note_state(&mut self, client: &Client) {
        if self.refresh(client)
            && !self.is_oversized
            && let Some((framer, state)) = self.framer.as_mut().zip(self.encoded.as_deref())
        {
            framer.note_state(state);
        }
    }

    /// The state as of the last refresh, unless it is too long to move.
    fn encoded(&self) -> Option<&[u8]> {
        self.encoded.as_deref().filter(|bytes| bytes.len() <= STATE_BYTES_MAX)
    }
}

/// Whether a client has state that means nothing on another server, or is being closed.
pub(crate) fn is_bound(client: &Client) -> bool {
    client.flags.any(ClientFlags::PUBSUB) || is_bound_besides_subscriptions(client)
}

/// Whether a client is a subscriber that a planned failover can move.
pub(crate) fn is_movable_subscriber(client: &Client) -> bool {
    client.flags.any(ClientFlags::PUBSUB)
        && client.session.is_some()
        && !is_bound_besides_subscriptions(client)
        && client.subscriptions.can_move()
}

/// Whether a client watches keys or queues requests.
fn is_in_transaction(client: &Client) -> bool {
    client.flags.any(ClientFlags::MULTI | ClientFlags::DIRTY_CAS) || !client.watched.is_empty()
}

fn is_bound_besides_subscriptions(client: &Client) -> bool {
    client.flags.any(ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY) || has_local_state(client)
}

/// Whether a client has anything but subscriptions and a transaction that only this server knows.
fn has_local_state(client: &Client) -> bool {
    let silent = ClientFlags::REPLY_OFF | ClientFlags::REPLY_SKIP | ClientFlags::REPLY_SKIP_NEXT;
    let others = ClientFlags::MONITOR | ClientFlags::DEBUGS | ClientFlags::DEBUGGING;
    client.flags.any(silent | others) || client.session.as_ref().is_some_and(|session| session.is_bound(client))
}

impl Client {
    /// Whether the connection is a relay's link, which carries the session of one of the relay's clients.
    pub fn is_relay_link(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.framer.is_some())
    }

    /// Whether this is a client of `primary-port` whose session has not begun, as during its TLS handshake, or has left.
    pub fn lacks_session(&self) -> bool {
        self.flags.any(ClientFlags::SESSION) && self.session.is_none()
    }

    /// See [`SessionToken::link_number`]. It is 0 once the session has left.
    pub(crate) fn link_number(&self) -> u64 {
        self.session.as_ref().map_or(0, |session| session.link_number)
    }

    /// Whether the connection is a link whose writes get receipts.
    #[inline]
    pub fn has_receipts(&self) -> bool {
        self.framer().is_some_and(Framer::has_receipts)
    }

    /// Whether its messages get receipts too.
    #[inline]
    pub(crate) fn has_receipts_for_messages(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.has_messages)
    }

    /// Whether the client has subscriptions of which no relay knows.
    #[inline]
    fn has_unreported_subscriptions(&self) -> bool {
        self.flags.any(ClientFlags::PUBSUB) && !self.framer().is_some_and(Framer::reports_subscriptions)
    }

    /// The client has begun or ended tracking, or has changed its mode.
    pub(crate) fn note_tracking_mode(&mut self) {
        if let Some(session) = &mut self.session {
            session.state.tracking_mode = self.tracking.as_deref().and_then(Interest::encode);
            session.encoded = None;
        }
    }

    /// Rule 5: the client's output had `earlier_len` bytes, and all that follows is an invalidation.
    pub(crate) fn note_push(&mut self, earlier_len: usize) {
        if let Some(framer) = self.session.as_mut().and_then(|session| session.framer.as_mut()) {
            framer.note_push(&self.out, self.out.len() - earlier_len);
        }
    }

    /// The client has got a subscription that it lacked, or has lost one that it had.
    pub(crate) fn report_subscription(&mut self, kind: SubscriptionKind, name: &[u8], begins: bool) {
        if let Some(framer) = self.framer_mut() {
            framer.note_subscription(kind, name, begins);
        }
    }

    /// The client has lost all its subscriptions. A moving session takes them along, and so does the relay of one that is closed.
    pub(crate) fn report_no_subscriptions(&mut self) {
        let leaves = self.flags.any(ClientFlags::MOVING | ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY);
        if !leaves && let Some(framer) = self.framer_mut() {
            framer.note_no_subscriptions();
        }
    }

    /// Rule 37: a planned failover has announced this subscriber, so it needs no replay. If it asked for one, a successor
    /// with keyspace events would refuse a subscription that can match them.
    pub(crate) fn note_announced(&mut self) {
        if let Some(framer) = self.framer_mut() {
            framer.note_events(true);
        }
    }

    /// Whether the client is a subscriber that could resume from this end of the stream, after all its output.
    pub(crate) fn can_resume_at(&mut self, stream_end: Option<u64>) -> bool {
        let unsent = self.out.len();
        self.flags.any(ClientFlags::PUBSUB)
            && !is_bound_besides_subscriptions(self)
            && self
                .framer_mut()
                .is_some_and(|framer| framer.reports_subscriptions() && framer.note_heard(unsent, stream_end))
    }

    pub(crate) fn tag(&self) -> Option<Tag> {
        Some(self.session.as_ref()?.tagged.as_ref()?.tag)
    }

    /// Whether the connection is a link of `rekindle proxy`.
    pub(crate) fn is_proxy(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.is_proxy)
    }

    #[inline]
    fn framer(&self) -> Option<&Framer> {
        self.session.as_ref()?.framer.as_ref()
    }

    #[inline]
    fn framer_mut(&mut self) -> Option<&mut Framer> {
        self.session.as_mut()?.framer.as_mut()
    }

    /// How far the link has come with `unsent` bytes of output, when the first `executed` bytes of the connection have run.
    #[inline]
    fn progress(&self, executed: u64, unsent: usize) -> Progress {
        let is_blocked = self.flags.any(ClientFlags::BLOCKED);
        let before_blocked =
            if is_blocked { self.framer().and_then(|framer| framer.bytes_before_blocked(unsent)) } else { None };
        let is_answered = !is_blocked || before_blocked.is_some();

        Progress {
            executed: before_blocked.unwrap_or(executed),
            written: self.write_offset,
            is_at_rest: is_answered
                && !self.flags.any(ClientFlags::MOVING)
                && !is_bound_besides_subscriptions(self)
                && !self.has_unreported_subscriptions()
                && (!is_in_transaction(self) || self.has_movable_transaction()),
        }
    }

    #[cold]
    fn has_movable_transaction(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.movable_transaction(self).is_some())
    }

    /// Whether the session could have moved at an earlier point, as far as its present state tells. A later request that
    /// blocks or begins a transaction changes nothing about that, nor does the end of the link.
    #[inline]
    fn could_leave_earlier(&self) -> bool {
        if self.has_receipts() {
            return !self.has_unreported_subscriptions() && !has_local_state(self);
        }
        !self.flags.any(ClientFlags::BLOCKED | ClientFlags::MOVING) && !is_bound(self) && !is_in_transaction(self)
    }

    /// Some of the replies to the first `executed` bytes of the connection wait for a commit. See
    /// [`end_of_messages`](crate::engine::relayed::end_of_messages) for `stream_end`.
    #[inline(never)]
    pub fn note_waiting_replies(&mut self, executed: u64, stream_end: Option<u64>) {
        let mut progress = self.progress(executed, self.out.len());
        let Some(mut session) = self.session.take_if(|session| session.framer.is_some()) else { return };

        session.note_state(self);
        let framer = session.framer.as_mut().expect("it is a link");
        let can_resume = framer.note_heard(self.out.len(), stream_end);
        progress.is_at_rest &= can_resume && !session.is_oversized;
        framer.note_waiting(self.out.buf.len(), progress);
        self.session = Some(session);
    }

    /// The last replies have been dropped, since their writes may or may not survive. Only the next primary can tell.
    pub fn note_dropped_replies(&mut self) {
        match &mut self.session {
            Some(session) if session.framer.as_ref().is_some_and(Framer::has_receipts) => {
                session.has_dropped_replies = true
            }
            Some(_) | None => self.forget_waiting_replies(),
        }
    }

    /// The link's request that ends after `bytes` of the connection is about to run, unless this fails.
    #[inline]
    pub(crate) fn begin_linked_request(
        &mut self,
        bytes: u64,
        kind: RequestKind,
        users: &Users,
    ) -> Result<(), LostReply> {
        let Some(session) = self.session.as_deref_mut() else { return Ok(()) };
        let Session { framer: Some(framer), tagged: Some(tagged), .. } = session else { return Ok(()) };

        tagged.follow_user(framer, self.user, users);
        framer.begin_request(bytes, tagged.begin_request(self.flags, bytes, kind))?;

        // A pinned session may get another client's invalidations.
        if !gets_only_replies(self.flags) || session.is_pinned || session.answered_requests > 0 {
            framer.hide_reply();
        }
        Ok(())
    }

    /// That request has its reply in `out`, which is the client's output.
    #[inline]
    pub(crate) fn end_linked_request(&mut self, out: &Out) {
        if let Some(Session { framer: Some(framer), tagged: Some(tagged), .. }) = self.session.as_deref_mut() {
            framer.end_request(out);
            tagged.end_request(self.flags, self.queued.len());
        }
    }

    /// The same for a request that has waited.
    pub(crate) fn end_linked_wait(&mut self, out: &Out) {
        self.end_linked_request(out);
        if let Some(framer) = self.framer_mut() {
            framer.note_awaited_reply();
        }
    }

    /// Rule 2: that request has its reply, and gets a receipt if the stream has grown since `mark`.
    #[inline]
    pub(crate) fn write_receipt(&mut self, out: &Out, stream: &mut Stream, mark: Mark) {
        let is_at_rest = self.could_leave_earlier() && !is_in_transaction(self) && !self.flags.any(ClientFlags::PUBSUB);
        let Some(Session { framer: Some(framer), is_oversized, .. }) = self.session.as_deref_mut() else { return };

        let is_at_rest = is_at_rest && !*is_oversized;
        let append =
            |effect_bytes, bytes: &mut Vec<u8>| framer.end_write(out, Written { effect_bytes, is_at_rest }, bytes);
        if stream.precede(mark, append) {
            self.write_offset = stream.end_offset;
        }
    }

    /// Rule 6: settles an offset. If the link `is_idle` and has no output, returns the frame that says so. That frame is
    /// sent past the output, so that it waits for no commit and counts as no activity.
    pub fn settle(&mut self, offset: u64, is_idle: bool) -> Vec<u8> {
        let mut frame = Vec::new();
        // The output of a client that is being closed may lack replies and messages.
        if self.flags.any(ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY | ClientFlags::MOVING) {
            return frame;
        }

        if let Some(framer) = self.session.as_mut().and_then(|session| session.framer.as_mut()) {
            framer.settle(&self.out, offset);
            if is_idle && self.out.is_empty() {
                framer.take_settled(&mut frame);
            }
        }
        frame
    }

    /// A frame that only shows that this server is there. Like that of [`Client::settle`], it is sent past the output.
    pub fn heartbeat(&self) -> Vec<u8> {
        self.framer().map(Framer::heartbeat).unwrap_or_default()
    }

    /// Rule 43: the running request is about to block, and waits after these IDs. In a commit quorum the IDs are valid
    /// only on a primary that has the replication stream up to `end_offset`.
    /// Returns the IDs if the client is a session, and there are any.
    pub(crate) fn note_stream_ends(&mut self, ids: Vec<Vec<u8>>, end_offset: Option<u64>) -> Option<StreamEnds> {
        let session = self.session.as_deref_mut().filter(|_| !ids.is_empty())?;
        self.write_offset = self.write_offset.max(end_offset.unwrap_or(0));

        let link = session.framer.as_ref().filter(|framer| framer.has_receipts()).zip(session.tagged.as_ref());
        let Some((framer, tagged)) = link else { return StreamEnds::new(0, ids) };

        session.state.stream_ends = StreamEnds::new(framer.position_of(tagged.request_end()), ids);
        session.encoded = None;
        session.owes_stream_ends = true;
        session.state.stream_ends.clone()
    }

    /// Whether a blocked link needs a frame without replies, which brings its relay the [`State::stream_ends`].
    #[inline]
    pub fn owes_stream_ends(&self) -> bool {
        self.flags.any(ClientFlags::BLOCKED) && self.session.as_ref().is_some_and(|session| session.owes_stream_ends)
    }

    /// See [`Framer::note_client_gone`].
    pub fn note_relayed_client_gone(&mut self) {
        if let Some(framer) = self.framer_mut() {
            framer.note_client_gone();
        }
    }

    /// Replies that were waiting have been taken out of the output.
    pub fn forget_waiting_replies(&mut self) {
        if let Some(framer) = self.session.as_mut().and_then(|session| session.framer.as_mut()) {
            framer.forget_waiting();
        }
    }

    /// Turns output that is about to leave into frames, if a relay reads it. `executed` counts the bytes of the connection that have run,
    /// where that is known, and `is_all` says that no output stays behind. `stream_end` is as in [`Client::note_waiting_replies`].
    #[inline(never)]
    pub fn frame(
        &mut self,
        output: (&mut Vec<u8>, &mut Inserts),
        executed: Option<u64>,
        stream_end: Option<u64>,
        is_all: bool,
    ) {
        if !self.is_relay_link() {
            return;
        }
        let len = output.0.len() + output.1.len();
        let present = executed.map(|bytes| self.progress(bytes, len));
        let could_leave = self.could_leave_earlier();

        let mut session = self.session.take().expect("a link has a session");
        session.note_state(self);
        let mut framer = session.framer.take().expect("a link has a framer");
        let has_begun = framer.has_begun_after(output.0.len());
        let progress = if is_all && !session.has_dropped_replies {
            let can_resume = framer.note_heard(len, stream_end);
            framer.release_all();
            session.owes_stream_ends &= present.is_none();
            if let Some(progress) = present {
                framer.note_executed(progress.executed);
            }
            present.map(|progress| Progress { is_at_rest: progress.is_at_rest && can_resume, ..progress })
        } else {
            framer.release(output.0.len())
        };

        // The client's last write may be among those that wait, and the next primary may lack it.
        let written = progress.map_or(self.write_offset, |progress| progress.written);
        let is_at_rest =
            progress.is_some_and(|progress| progress.is_at_rest) && could_leave && session.encoded().is_some();
        let news = if has_begun { session.scripts.take_news() } else { News::default() };
        let mut notes = Vec::new();
        notes.extend(news.drops_earlier.then_some(Note::NoScripts));
        notes.extend(news.added.iter().map(Note::Script));
        framer.frame(output, &notes, written, is_at_rest);
        session.framer = Some(framer);
        self.session = Some(session);
    }
}

impl Clients {
    /// A client of `primary-port` is ready for its first request. `history` is the replication ID if this server serves; otherwise the
    /// session moves at once. `certified` is the user that its certificate has made it.
    pub fn begin_session(&mut self, key: ClientKey, history: Option<&str>, certified: Option<&str>) {
        let login = certified.map_or(Login::Anonymous, |name| Login::Certificate(name.into()));
        let id = if history.is_some() { self.number_session(key) } else { 0 };
        let state = State { login, history: history.unwrap_or_default().into(), id, ..State::default() };
        let origin = match (history, certified) {
            (Some(_), _) => Origin::Moved,
            (None, Some(_)) => Origin::Certified,
            (None, None) => Origin::New,
        };
        self[key].session = Some(Session::new(state, origin));
        if history.is_none() {
            self[key].flags.set(ClientFlags::MOVING, true);
            self.sessions.moving.push(key);
        }
    }

    /// Gives a client the next free ID of this server's sessions, and returns it.
    pub fn number_session(&mut self, key: ClientKey) -> u64 {
        self.sessions.last_id += 1;
        while self.key_of(self.sessions.last_id).is_some() {
            self.sessions.last_id += 1;
        }
        self.renumber(key, self.sessions.last_id);
        self.sessions.last_id
    }

    /// The running client may call this script by its SHA-1 from now on. Ignored unless the client is a session.
    #[inline]
    pub(crate) fn note_script(&mut self, sha: &Sha, scripts: &Scripts) {
        let Some(session) = self.caller_mut().and_then(|client| client.session.as_mut()) else { return };
        if !session.is_proxy {
            session.scripts.add(sha, scripts);
        }
    }

    /// Rule 32: the running client has watched more keys, and the stream ends at `end_offset`. Outside a commit quorum
    /// that offset is missing, since the client may read changes there that the next primary lacks.
    pub(crate) fn note_watches(&mut self, end_offset: Option<u64>) {
        // The next primary has all that is committed, and may lack the rest.
        let since = end_offset.map(|end| end.min(self.sessions.commit_offset.unwrap_or(end)));
        let Some(Client { session: Some(session), watched, .. }) = self.caller_mut() else { return };

        let keys = watched.iter().map(|watched| (watched.db, &watched.key[..], watched.was_there));
        session.state.watches = since.and_then(|since| Watches::new(since, keys));
        session.encoded = None;
    }

    /// Rule 44: the running client's subscriptions change. A replaced primary must not confirm that to a subscriber
    /// that can resume, since the change would then count for messages that its successor has published before.
    pub(crate) fn note_confirmation(&mut self) {
        let key = self.current;
        let can_resume = self.get(key).and_then(Client::framer).is_some_and(Framer::reports_subscriptions);
        if can_resume && self.sessions.confirming.last() != Some(&key) {
            self.sessions.confirming.push(key);
        }
    }

    /// The script cache was flushed. No session may bring the scripts back in a failover.
    pub(crate) fn forget_scripts(&mut self) {
        for key in self.keys() {
            if self[key].session.as_mut().is_some_and(|session| session.scripts.clear()) {
                self.prompt_frame(key);
            }
        }
    }

    /// Rule 37: the options say whether keyspace events are published.
    pub(crate) fn follow_events(&mut self, now_ms: i64, are_on: bool) {
        if are_on == (self.sessions.events == Events::On) {
            return;
        }

        self.sessions.events = if are_on { Events::On } else { Events::Off(now_ms) };
        for key in self.keys() {
            if self[key].framer_mut().is_some_and(|framer| framer.note_events(are_on)) {
                self.prompt_frame(key);
            }
        }
    }

    /// Keeps a session from moving. Ignored for other clients.
    pub(crate) fn pin_session(&mut self, key: ClientKey) {
        self.sessions.has_redirected |= self[key].session.is_some();
        if self[key].session.as_mut().is_some_and(|session| !std::mem::replace(&mut session.is_pinned, true)) {
            self.prompt_frame(key);
        }
    }

    /// Another client has changed what a session's relay needs to know. After a crash the relay acts on the last frame, so an idle session
    /// gets a frame now.
    fn prompt_frame(&mut self, key: ClientKey) {
        let is_running = key == self.current;
        let Client { session, out, flags, write_offset, .. } = &mut self[key];
        let gets_frame = is_running || !out.buf.is_empty() || flags.any(ClientFlags::BLOCKED | ClientFlags::MOVING);
        if let Some(framer) = session.as_mut().and_then(|session| session.framer.as_mut())
            && !gets_frame
        {
            framer.prompt(&mut out.buf, *write_offset);
            self.note_output(key);
        }
    }

    /// Closes the running client if it is a session that takes a sentinel's name. A sentinel that watched `primary-port` would point the
    /// replicas at it. Since it names itself first, it now learns of no replica, and finds that address down.
    pub(crate) fn refuse_sentinel_session(&mut self, name: &[u8]) -> crate::error::Result {
        if !is_name_of_sentinel(name) || !self.caller_has(ClientFlags::SESSION) {
            return Ok(());
        }
        if !std::mem::replace(&mut self.sessions.has_warned, true) {
            let addr = self[self.current].addr.clone();
            let warning = format!(
                "The sentinel at {addr} is refused on primary-port: `sentinel monitor` must name the ordinary port"
            );
            self.actions.push_back(Action::Warn(warning));
        }
        self.close_after_reply(self.current);
        Err(FOR_CLIENTS_ONLY)
    }

    /// The running client is about to get a cursor of the returned form. A session remembers that for its next primary.
    pub(crate) fn mark_cursors(&mut self) -> CursorForm {
        let mark = self.sessions.cursor_mark;
        let Some(session) = self.caller_mut().and_then(|client| client.session.as_mut()) else {
            return CursorForm::Marked(0);
        };

        if session.state.cursor_mark != mark {
            session.state.cursor_mark = mark;
            session.encoded = None;
        }
        CursorForm::Marked(mark)
    }

    /// The running client is a session whose relay has just been answered. All output after `answer_end` is framed.
    pub(crate) fn begin_frames(&mut self, answer_end: usize, terms: LinkTerms, users: &Users) {
        let client = &mut self.slab[self.current.0 as usize];
        let session = client.session.as_mut().expect("the session has been restored");
        let framer = session.framer.insert(Framer::new(client.traffic.received_bytes, answer_end));
        if let Some(Grant { tag, settled }) = terms.grant {
            let tagged = session.tagged.insert(Tagged::new(tag, client.traffic.received_bytes, client.flags));
            if let Some(offset) = settled {
                framer.note_settled(offset);
                tagged.follow_user(framer, client.user, users);
            }
            self.sessions.tagged.insert(tag, self.current);
        }

        if terms.has_messages && terms.is_proxy {
            framer.report_subscriptions();
            framer.note_events(self.sessions.events == Events::On);
            for (kind, name) in client.subscriptions.iter() {
                framer.note_subscription(kind, name, true);
            }
        }

        session.has_messages = terms.has_messages;
        session.flushes_caches = terms.flushes_caches;
        session.rests_in_transactions = framer.has_receipts();
        session.is_proxy = terms.is_proxy;
        session.scripts.begin_reports();
    }

    /// Ends a moving session here, and returns what continues it. A session that cannot move is closed instead.
    pub(crate) fn take_session(&mut self, key: ClientKey, scripts: &Scripts) -> Option<Leaving> {
        self.sessions.forget_tag(self[key].tag());
        let client = &mut self[key];
        let mut session = client.session.take()?;
        session.pack_transaction(client);
        session.refresh(client);
        client.flags.set(ClientFlags::MOVING | ClientFlags::POSTPONED, false);
        let can_move = !is_bound(client) && !session.is_bound(client);
        let state = if can_move { session.encoded().map(<[u8]>::to_vec) } else { None };
        let Some(state) = state else {
            client.session = Some(session);
            self.close_after_reply(key);
            return None;
        };
        let Session { origin, replay, framer, scripts: relied, subscriptions, .. } = *session;
        let News { drops_earlier, added } = relied.into_news(scripts);
        let token = SessionToken {
            state,
            written: client.write_offset,
            scripts: added,
            subscriptions,
            ..SessionToken::default()
        };
        Some(Leaving { token, drops_scripts: drops_earlier, origin, replay, framer })
    }

    /// `close-clients-on-demotion`: clients of the ordinary ports are to find the new primary. The one whose command has changed the role
    /// may have more to say, and blocked ones are dismissed anyway.
    pub fn dismiss_clients(&mut self) {
        let knows = self.running.map(|_| self.current);
        let stays = ClientFlags::SESSION | ClientFlags::VOTER | ClientFlags::CLOSE_AFTER_REPLY;
        let goes = |key: ClientKey, client: &Client| {
            let is_blocked = client.flags.any(ClientFlags::BLOCKED) && !self.awaits_worker(key);
            matches!(client.class(), Class::Normal | Class::PubSub) && !client.flags.any(stays) && !is_blocked
        };
        let keys = self.iter().filter(|(key, client)| goes(*key, client) && Some(*key) != knows);
        for key in keys.map(|(key, _)| key).collect::<Vec<_>>() {
            self.close_after_reply(key);
        }
    }

    /// Gives a client the state of a session. The caller has checked the state, logged the client in and cached the token's scripts. A client
    /// that has the session's ID loses it.
    pub(crate) fn adopt_session(&mut self, key: ClientKey, mut state: State, token: &SessionToken, scripts: &Scripts) {
        self.sessions.forget_tag(self[key].tag());
        if state.id == 0 {
            state.id = self.number_session(key);
        } else {
            if let Some(holder) = self.key_of(state.id) {
                self.number_session(holder);
            }
            self.renumber(key, state.id);
        }
        let client = &mut self.slab[key.0 as usize];
        for (letter, flag) in SWITCHES {
            client.flags.set(flag, state.switches.contains(&letter));
        }
        client.flags.set(ClientFlags::SESSION, true);
        client.flags.set(ClientFlags::DIRTY_CAS, state.transaction.has_watched);
        client.flags.set(ClientFlags::MULTI, state.transaction.queued.is_some());
        client.flags.set(ClientFlags::DIRTY_EXEC, state.transaction.has_failed);
        client.name = state.name[..].into();
        client.lib_name = state.lib_name[..].into();
        client.lib_version = state.lib_version[..].into();
        client.db = state.db;
        client.write_offset = token.written;
        if state.cursor_mark == self.sessions.cursor_mark {
            self.sessions.cursor_mark = (state.cursor_mark + SKIPPED_MARKS) % CURSOR_MARKS + 1;
        }
        let mut session = Session::new(State { cursor_mark: 0, stream_ends: None, ..state }, Origin::Moved);
        session.link_number = token.link_number;
        session.answered_requests = session.state.transaction.queued.unwrap_or(0);
        session.scripts = ReliedScripts::restored(&token.scripts, scripts);
        client.session = Some(session);
    }

    /// A session runs nothing more here, and waits to be taken to the next primary, which runs `replay` first.
    pub(crate) fn begin_moving(
        &mut self,
        key: ClientKey,
        history: &str,
        replay: Vec<u8>,
        subscriptions: Vec<Subscription>,
    ) {
        self[key].flags.set(ClientFlags::MOVING, true);
        let session = self[key].session.as_mut().expect("only sessions move");
        (session.replay, session.subscriptions) = (replay, subscriptions);
        session.state.history = history.into();
        session.encoded = None;
        self.sessions.moving.push(key);
    }
}

/// For each switch of a session's state, a request that turns it on.
pub(crate) fn request_for_switch(letter: u8) -> Option<&'static [&'static str]> {
    let requests: [&[&str]; SWITCHES.len()] =
        [&["client", "no-evict", "on"], &["client", "no-touch", "on"], &["readonly"], &["client", "capa", "redirect"]];
    SWITCHES.iter().position(|(known, _)| *known == letter).map(|index| requests[index])
}

/// Whether a client with this name would be taken for a sentinel.
pub(crate) fn is_name_of_sentinel(name: &[u8]) -> bool {
    let id =
        name.strip_prefix(b"sentinel-").and_then(|rest| rest.strip_suffix(b"-cmd").or(rest.strip_suffix(b"-pubsub")));
    id.is_some_and(|id| id.len() == 8)
}
