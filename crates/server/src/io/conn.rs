//! A connection, with its unread input, the state of its output and its reason to wait; and the table of all connections.

use super::batch::{PART_REQUESTS_MAX, Request};
use super::input::Input;
use super::values::Value;
use compression::{StreamDecoder, StreamEncoder};
use net::ConnId;
use resp::{RequestParser, Skipper};

/// What is on the other end of a connection.
#[derive(Debug, PartialEq, Eq, Clone, Copy)]
pub enum Peer {
    /// A client; also a replica until it asks for the stream.
    Client,
    /// A replica that is fed from the replication log.
    Replica,
    /// The primary that we follow.
    Primary,
    /// A server or sentinel that this sentinel watches.
    Watched,
    /// Another member of our commit quorum, which we have connected to.
    Voter,
    /// Another node of our cluster, on the bus.
    Node,
    /// A client of `primary-port` whose requests go to the primary.
    Relayed,
    /// The primary, on the link that carries the requests of one `Relayed` client.
    Relay,
    /// A primary or a relay, on a connection that carries the links of many clients.
    Trunk,
}

/// Output that answers no request of the batch. Of two kinds, the greater one waits longer at the commit gate.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Clone, Copy)]
pub enum Unprompted {
    /// The reply to a request of an earlier round.
    Reply,
    /// A Pub/Sub message, an invalidation or a line of `MONITOR`.
    Message,
}

/// Why the next request of a connection does not run.
#[derive(Debug, PartialEq, Eq, Clone, Copy)]
pub enum Wait {
    /// Its last command is blocked, as `BLPOP` and `WAIT` are.
    Blocked,
    /// The connection's script is suspended, and will continue by itself.
    Script,
    /// Its big read runs on a worker.
    Worker,
    /// It waits for its turn: for the end of another client's script, a handover, backpressure, or a thread's work on a key.
    Turn,
    /// `CLIENT PAUSE` holds it, or the silence of its proxy.
    Pause,
    /// Its output is full.
    Output,
    /// It is being closed.
    Closing,
}

impl Wait {
    /// Whether a command of the connection is still unanswered.
    pub fn is_unanswered(self) -> bool {
        match self {
            Self::Blocked | Self::Script | Self::Worker | Self::Turn | Self::Pause => true,
            Self::Output | Self::Closing => false,
        }
    }

    /// Whether the wait ends soon, so that the requests still run after the peer has closed its side.
    pub fn outlasts_peer(self) -> bool {
        match self {
            Self::Script | Self::Worker | Self::Turn | Self::Output => true,
            Self::Blocked | Self::Pause | Self::Closing => false,
        }
    }
}

/// One connection.
#[derive(Debug)]
pub struct Conn {
    id: ConnId,
    /// The slot of the connection's client. The link to a primary has no client during its handshake, and a sentinel's links never have
    /// one.
    pub(super) client: Option<u32>,
    /// What is on the other end.
    pub peer: Peer,
    /// The state of an unfinished request.
    pub(super) parser: RequestParser,
    /// How many requests are parsed for the next batch.
    pub(super) requests_max: usize,
    /// Bytes received and not run yet; empty unless a request is unfinished or the connection waits.
    pub(super) input: Input,
    /// Finds the end of a refused request, while its bytes are being dropped.
    pub(super) skipper: Option<Box<Skipper>>,
    /// How many bytes of that request have been dropped. They count as not run until the request has ended.
    pub(super) skipped_bytes: usize,
    /// On a link to a primary that may compress: the bytes that have arrived and are not in `input` yet.
    pub(super) decoder: Option<Box<StreamDecoder>>,
    /// On a replica's connection: compresses its stream.
    pub encoder: Option<Box<StreamEncoder>>,
    /// The length of the buffer that is being sent, if a send is under way.
    pub(super) sending: Option<usize>,
    /// The last large buffer that was sent.
    pub(super) watch: Option<net::Watch>,
    /// The bytes that the peer had not yet taken when its progress was last checked.
    pub(super) unsent_bytes: usize,
    /// The last send was a large one.
    pub(super) sent_much: bool,
    /// An empty buffer for the next send.
    pub(super) spare: Vec<u8>,
    /// The socket is not being read.
    pub(super) is_paused: bool,
    /// The socket is not being read until the budget of all clients has room, whatever `is_paused` says.
    pub(super) is_held: bool,
    /// Its requests wait for the output to drain: [`Wait::Output`].
    pub(super) is_output_full: bool,
    /// Close it when everything has been sent.
    pub(super) closes_when_sent: bool,
    /// It is on the list of connections to flush.
    pub(super) is_touched: bool,
    /// Its bytes are in the batch that is being made or run.
    pub(super) in_batch: bool,
    /// How many bytes of the unsent output are older than this round. This boundary always lies between two replies.
    pub old_output: usize,
    /// A lower bound on the number of replies and messages that follow the old output.
    pub new_replies: usize,
    /// What its new output has that answers no request of the batch.
    pub unprompted: Option<Unprompted>,
}

impl Conn {
    /// The slot of its client.
    #[inline]
    pub fn client(&self) -> Option<u32> {
        self.client
    }

    /// Whether its bytes are in the batch that is being made or run.
    pub fn is_in_batch(&self) -> bool {
        self.in_batch
    }

    /// Whether a send is under way.
    #[inline]
    pub fn is_sending(&self) -> bool {
        self.sending.is_some()
    }

    /// The length of the buffer that is being sent, or 0.
    pub fn sending_len(&self) -> usize {
        self.sending.unwrap_or(0)
    }

    /// Whether its requests wait for its output to drain.
    #[inline]
    pub fn is_output_full(&self) -> bool {
        self.is_output_full
    }

    /// Whether something has to happen when its output has been sent.
    #[inline]
    pub fn awaits_send(&self) -> bool {
        self.closes_when_sent || self.is_paused || self.is_output_full()
    }

    /// Whether it is to be closed when its output has been sent.
    pub fn closes_when_sent(&self) -> bool {
        self.closes_when_sent
    }

    /// The bytes that were received and not run.
    #[inline]
    pub fn input_len(&self) -> usize {
        self.input.len_from(0) + self.skipped_bytes
    }

    /// The length that its unfinished request has at least, or 0 if it has none.
    #[inline]
    pub fn announced_len(&self) -> usize {
        self.parser.announced_len()
    }

    /// Whether it is dropping the bytes of a refused request.
    #[inline]
    pub fn is_skipping(&self) -> bool {
        self.skipper.is_some()
    }

    /// Whether it waits for room in the budget of all clients before it is read again.
    pub fn is_held(&self) -> bool {
        self.is_held
    }

    /// Whether nothing but `is_paused` keeps the socket from being read.
    pub(super) fn may_read(&self) -> bool {
        !self.is_held && !self.is_decoder_full()
    }

    /// Whether its input has long values that are kept apart from their requests.
    #[inline]
    pub fn has_values(&self) -> bool {
        self.input.has_values()
    }

    /// The value that is left out of one of its requests in the batch.
    pub fn value_of<C>(&self, request: &Request<C>) -> Option<&Value> {
        self.input.value_within(request.range()?)
    }

    /// The length of one of the connection's requests in the batch, including a value that is kept apart. It is 0 for an inline request,
    /// which is short.
    pub fn len_of<C>(&self, request: &Request<C>) -> usize {
        request.range().map_or(0, |range| range.len()) + self.value_of(request).map_or(0, |value| value.len)
    }

    /// The length of a part up to the end of one of its requests, including the values that are kept apart.
    #[inline]
    pub fn len_through<C>(&self, request: &Request<C>) -> usize {
        if self.has_values() { self.input.len_from(0) - self.input.len_from(request.next) } else { request.next }
    }

    /// The memory of the long values that are kept apart, in bytes.
    #[inline]
    pub fn values_capacity(&self) -> usize {
        self.input.values_capacity()
    }

    /// Resets the parser, so that the input is parsed from the start again.
    pub(super) fn reset_parser(&mut self) {
        self.input.put_back();
        self.parser = RequestParser::default();
    }

    /// Three sizes of the unread input: the bytes of complete arguments, the other bytes, and the capacity of the buffer plus the long
    /// values.
    #[inline]
    pub fn input_memory(&self) -> (usize, usize, usize) {
        let len = self.input.len_from(0);
        let arguments = self.parser.bytes_done().min(len);
        (arguments, len - arguments, self.input.capacity() + self.values_capacity())
    }

    /// An empty buffer for the next send.
    #[inline]
    pub fn take_spare(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.spare)
    }

    /// Returns the buffer of [`Conn::take_spare`] unused.
    pub fn return_spare(&mut self, buf: Vec<u8>) {
        self.spare = buf;
    }

    /// The capacity of the spare send buffer.
    #[inline]
    pub fn spare_capacity(&self) -> usize {
        self.spare.capacity()
    }
}

/// Whether a connection counts for `maxclients`. A relay's channel does not, since its client's socket has counted.
fn counts(id: ConnId, peer: Peer) -> bool {
    !(peer == Peer::Relay && id.is_channel())
}

/// All connections, by socket and by client.
#[derive(Debug, Default)]
pub(super) struct Table {
    by_index: Vec<Option<Box<Conn>>>,
    by_client: Vec<Option<ConnId>>,
    /// See [`counts`].
    count: usize,
}

impl Table {
    pub fn add(&mut self, id: ConnId, peer: Peer) {
        let index = id.index();
        if self.by_index.len() <= index {
            self.by_index.resize_with(index + 1, || None);
        }
        self.count += usize::from(counts(id, peer));
        debug_assert!(self.by_index[index].is_none(), "a connection's index is free again only after it was removed");
        self.by_index[index] = Some(Box::new(Conn {
            id,
            client: None,
            peer,
            parser: RequestParser::default(),
            requests_max: PART_REQUESTS_MAX,
            input: Input::default(),
            skipper: None,
            skipped_bytes: 0,
            decoder: None,
            encoder: None,
            sending: None,
            watch: None,
            unsent_bytes: 0,
            sent_much: false,
            spare: Vec::new(),
            is_paused: false,
            is_held: false,
            is_output_full: false,
            closes_when_sent: false,
            is_touched: false,
            in_batch: false,
            old_output: 0,
            new_replies: 0,
            unprompted: None,
        }));
    }

    pub fn bind(&mut self, id: ConnId, client: u32) {
        let at = client as usize;
        if self.by_client.len() <= at {
            self.by_client.resize(at + 1, None);
        }
        self.by_client[at] = Some(id);
        if let Some(conn) = self.get_mut(id) {
            conn.client = Some(client);
        }
    }

    pub fn unbind(&mut self, id: ConnId) {
        if let Some(client) = self.get_mut(id).and_then(|conn| conn.client.take()) {
            self.by_client[client as usize] = None;
        }
    }

    #[inline]
    pub fn get(&self, id: ConnId) -> Option<&Conn> {
        self.by_index.get(id.index())?.as_deref().filter(|conn| conn.id == id)
    }

    #[inline]
    pub fn get_mut(&mut self, id: ConnId) -> Option<&mut Conn> {
        self.by_index.get_mut(id.index())?.as_deref_mut().filter(|conn| conn.id == id)
    }

    #[inline]
    pub fn of_client(&self, client: u32) -> Option<ConnId> {
        self.by_client.get(client as usize).copied().flatten()
    }

    pub fn remove(&mut self, id: ConnId) -> Option<Box<Conn>> {
        let conn = self.by_index.get_mut(id.index())?.take_if(|conn| conn.id == id)?;
        self.count -= usize::from(counts(id, conn.peer));
        if let Some(client) = conn.client {
            self.by_client[client as usize] = None;
        }
        Some(conn)
    }

    pub fn len(&self) -> usize {
        self.count
    }
}
