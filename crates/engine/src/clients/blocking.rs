//! Clients that wait: for a key to hold something, up to a deadline.
//!
//! A blocked command is kept and simply run again when one of its keys may serve it; if it
//! still finds nothing it goes on waiting in its old place. Clients that wait for the same
//! key are served in the order in which they came.

use crate::clients::action::Action;
use crate::clients::{ClientFlags, ClientKey, Clients, Kept};
use crate::error::Error;
use crate::store::{Store, WaiterId, Wake};
use relay::StreamEnds;
use resp::{Args, Out};
use std::collections::{BTreeMap, BTreeSet};

/// What a command answers that finds nothing where it may not wait. One that has waited in vain
/// always answers with no array, as Redis does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InVain {
    /// No array.
    NullArray,
    /// No value.
    Null,
}

/// What WAIT or WAITAOF waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acknowledgements {
    /// The end of the client's own writes in the replication stream.
    pub offset: u64,
    /// How many replicas must have come so far.
    pub replicas: usize,
    /// How many have.
    pub have: usize,
    /// Present for WAITAOF, which counts syncs of append-only files.
    pub local: Option<LocalSync>,
}

/// The part of WAITAOF that concerns this server's own file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalSync {
    /// The client waits for it.
    pub is_wanted: bool,
    /// The client's writes are synced.
    pub is_done: bool,
}

impl Acknowledgements {
    /// Counts the offsets that this server has synced and that replicas have reported. Returns whether they are enough.
    pub fn count(&mut self, synced: Option<u64>, replicas: &[u64]) -> bool {
        self.have = replicas.iter().filter(|offset| **offset >= self.offset).count();
        if let Some(local) = &mut self.local {
            local.is_done = synced >= Some(self.offset);
        }
        self.have >= self.replicas && self.local.is_none_or(|local| local.is_done || !local.is_wanted)
    }

    /// Writes the reply.
    pub fn reply(&self, out: &mut resp::Out) {
        if let Some(local) = self.local {
            out.array(2);
            out.int(i64::from(local.is_done));
        }
        out.int(self.have as i64);
    }
}

/// What a data command returns if it finds nothing, and wants to wait for one of its keys.
#[derive(Debug)]
pub struct KeyWait {
    request: Kept,
    keys: Vec<Box<[u8]>>,
    wake: Wake,
    timeout_ms: i64,
    in_vain: InVain,
    /// For an `XREAD` with `$` or `+`, the ID after which it waits in each of its streams.
    pub(crate) stream_ends: Vec<Vec<u8>>,
}

impl KeyWait {
    /// `request` is run again when one of `keys` may serve it. A `timeout_ms` of 0 waits forever.
    pub fn new(request: &Args, keys: &[&[u8]], wake: Wake, timeout_ms: i64, in_vain: InVain) -> Self {
        Self {
            request: Kept::new(request),
            keys: keys.iter().map(|key| (*key).into()).collect(),
            wake,
            timeout_ms,
            in_vain,
            stream_ends: Vec::new(),
        }
    }
}

/// Why a client waits.
#[derive(Debug)]
struct Wait {
    request: Kept,
    db: usize,
    keys: Vec<Box<[u8]>>,
    /// Its place in the queues of these keys.
    waiter: WaiterId,
    deadline_ms: Option<i64>,
    /// What nothing else can end.
    ended_only_by: Option<End>,
    /// What it is told when its time is up, where that is an error.
    error: Option<Error>,
    /// The IDs that a session's `$` and `+` stand for on the next primary.
    stream_ends: Option<Box<StreamEnds>>,
}

/// What alone can end some clients' waiting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// The stop of the server, or its being called off.
    Shutdown,
    /// The answer, which comes from outside the engine.
    Answer,
    /// The end of its script.
    Script,
    /// Its deadline.
    Deadline,
}

impl Wait {
    fn new(request: Kept, deadline_ms: Option<i64>) -> Self {
        Self {
            request,
            db: 0,
            keys: Vec::new(),
            waiter: 0,
            deadline_ms,
            ended_only_by: None,
            error: None,
            stream_ends: None,
        }
    }
}

/// The clock is rounded down to milliseconds, so only one more ensures that the whole timeout has passed.
fn deadline_after(now_ms: i64, timeout_ms: i64) -> Option<i64> {
    (timeout_ms > 0).then(|| now_ms.saturating_add(timeout_ms).saturating_add(1))
}

/// Everybody who waits.
#[derive(Debug, Default)]
pub struct Blocking {
    waits: BTreeMap<ClientKey, Wait>,
    /// The clients in WAIT and WAITAOF. Each acknowledgement looks at these, and not at all who wait.
    acknowledgements: BTreeMap<ClientKey, Acknowledgements>,
    deadlines: BTreeSet<(i64, ClientKey)>,
    /// The place of the next client that waits for keys.
    next_waiter: WaiterId,
    /// The client whose command is being run again.
    retrying: Option<ClientKey>,
    /// It still has to wait.
    still_waiting: bool,
}

impl Blocking {
    /// How many clients wait.
    pub fn len(&self) -> usize {
        self.waits.len()
    }

    /// Whether nobody waits.
    pub fn is_empty(&self) -> bool {
        self.waits.is_empty()
    }

    /// How many clients an acknowledgement has to look at: those in WAIT and WAITAOF.
    pub fn awaiting_acknowledgements(&self) -> usize {
        self.acknowledgements.len()
    }

    /// The nearest deadline, milliseconds on the steady clock.
    pub fn next_deadline_ms(&self) -> Option<i64> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// How many clients wait until a deadline at most.
    pub fn with_deadline(&self) -> usize {
        self.deadlines.len()
    }

    /// Bytes of memory that a client's waiting takes: its request, and the keys that it waits for.
    pub(crate) fn memory_of(&self, client: ClientKey) -> usize {
        let bytes = |wait: &Wait| wait.request.memory_bytes() + wait.keys.iter().map(|key| key.len()).sum::<usize>();
        self.waits.get(&client).map_or(0, bytes)
    }

    /// The request of a client that waits.
    pub(crate) fn request_of(&self, client: ClientKey) -> Option<&Kept> {
        self.waits.get(&client).map(|wait| &wait.request)
    }

    /// The IDs at which a session waits, if its request names the ends of streams.
    pub(crate) fn stream_ends_of(&self, client: ClientKey) -> Option<&StreamEnds> {
        self.waits.get(&client)?.stream_ends.as_deref()
    }

    /// When a client's wait times out, milliseconds on the steady clock.
    pub(crate) fn deadline_of(&self, client: ClientKey) -> Option<i64> {
        self.waits.get(&client)?.deadline_ms
    }

    /// The clients that wait for keys, each with the first of them.
    pub(crate) fn first_keys(&self) -> impl Iterator<Item = (ClientKey, &[u8])> {
        self.waits.iter().filter_map(|(client, wait)| Some((*client, &**wait.keys.first()?)))
    }

    /// Signals the keys that a client waits for, since it was passed over when they got their elements.
    pub(crate) fn signal_keys_of(&self, store: &mut Store, client: ClientKey) {
        let Some(wait) = self.waits.get(&client) else { return };
        for key in &wait.keys {
            store.signal(wait.db, key);
        }
    }

    /// Whether this client's command is being run again.
    pub fn retries(&self, client: ClientKey) -> bool {
        self.retrying == Some(client)
    }

    /// Whether a client waits for keys, as in `BLPOP`.
    pub fn waits_for_keys(&self, client: ClientKey) -> bool {
        self.waits.get(&client).is_some_and(|wait| !wait.keys.is_empty())
    }

    /// Whether a client waits.
    pub(crate) fn has(&self, client: ClientKey) -> bool {
        self.waits.contains_key(&client)
    }

    /// Whether the command that a client itself has sent, and that has just run for the first time or again, has to wait.
    pub(crate) fn caller_waits(&self, clients: &Clients) -> bool {
        if self.retries(clients.current) { self.still_waiting } else { clients.caller_has(ClientFlags::BLOCKED) }
    }

    /// Blocks the running client. Its request counts as executed only when the wait is over.
    fn park(&mut self, clients: &mut Clients, wait: Wait) {
        let key = clients.current;
        if let Some(at_ms) = wait.deadline_ms {
            self.deadlines.insert((at_ms, key));
        }
        self.waits.insert(key, wait);
        clients[key].flags.set(ClientFlags::BLOCKED, true);
        clients[key].traffic.commands -= 1;
    }

    /// The running client waits for keys. Inside a transaction or script nothing waits: it is answered at once.
    pub(crate) fn wait_for_keys(
        &mut self,
        store: &mut Store,
        clients: &mut Clients,
        out: &mut Out,
        wanted: KeyWait,
        now_ms: i64,
    ) {
        if self.retries(clients.current) {
            self.still_waiting = true;
            return;
        }
        if clients.origin.is_nested() || clients.caller_has(ClientFlags::PRIMARY) {
            return match wanted.in_vain {
                InVain::NullArray => out.null_array(),
                InVain::Null => out.null(),
            };
        }
        let KeyWait { request, mut keys, wake, timeout_ms, stream_ends, .. } = wanted;
        let end_offset = store.leads_quorum.then_some(store.propagation.end_offset);
        let caller = clients.current;
        let stream_ends = clients[caller].note_stream_ends(stream_ends, end_offset).map(Box::new);

        let waiter = self.next_waiter;
        self.next_waiter += 1;
        // A key that is named twice is kept once.
        keys.retain(|name| store.wait_for(name, waiter, clients.current, wake));
        self.park(
            clients,
            Wait { db: store.db, keys, waiter, stream_ends, ..Wait::new(request, deadline_after(now_ms, timeout_ms)) },
        );
    }

    /// The running client waits until enough replicas have its writes.
    pub(crate) fn wait_for_replicas(
        &mut self,
        clients: &mut Clients,
        args: &Args,
        wanted: Acknowledgements,
        timeout_ms: i64,
        now_ms: i64,
    ) {
        self.acknowledgements.insert(clients.current, wanted);
        self.park(clients, Wait::new(Kept::new(args), deadline_after(now_ms, timeout_ms)));
    }

    /// The running client waits for `end`, and nothing else unblocks it.
    pub(crate) fn wait_for(&mut self, clients: &mut Clients, args: &Args, end: End) {
        self.park(clients, Wait { ended_only_by: Some(end), ..Wait::new(Kept::new(args), None) });
    }

    /// The running client gets an error at `at_ms`, and its next requests wait until then.
    pub(crate) fn fail_at(&mut self, clients: &mut Clients, args: &Args, error: Error, at_ms: i64) {
        let wait = Wait::new(Kept::new(args), Some(at_ms));
        self.park(clients, Wait { ended_only_by: Some(End::Deadline), error: Some(error), ..wait });
    }

    /// What a client in `WAIT` or `WAITAOF` has counted so far.
    pub(crate) fn acknowledgements_of(&self, client: ClientKey) -> Option<Acknowledgements> {
        self.acknowledgements.get(&client).copied()
    }

    /// The clients in `WAIT` and `WAITAOF`, for counting new acknowledgements.
    pub(crate) fn acknowledgements_mut(&mut self) -> impl Iterator<Item = (ClientKey, &mut Acknowledgements)> {
        self.acknowledgements.iter_mut().map(|(key, wanted)| (*key, wanted))
    }

    /// A client whose time is up, with the error that it gets, if any.
    #[inline]
    pub(crate) fn next_timed_out(&self, now_ms: i64) -> Option<(ClientKey, Option<Error>)> {
        let (_, key) = self.deadlines.first().filter(|(at_ms, _)| *at_ms <= now_ms)?;
        Some((*key, self.waits.get(key).and_then(|wait| wait.error.clone())))
    }

    /// The clients that wait for keys or replicas.
    pub(crate) fn unblockable(&self) -> Vec<ClientKey> {
        self.waits.iter().filter(|(_, wait)| wait.ended_only_by.is_none()).map(|(key, _)| *key).collect()
    }

    /// A client's request is about to run again. Returns the request, its database, and the client whose retry this one interrupts.
    pub(crate) fn begin_retry(&mut self, key: ClientKey) -> (Kept, usize, Option<ClientKey>) {
        self.still_waiting = false;
        (self.waits[&key].request.clone(), self.waits[&key].db, self.retrying.replace(key))
    }

    /// Returns whether the request has been served.
    pub(crate) fn end_retry(&mut self, outer: Option<ClientKey>) -> bool {
        self.retrying = outer;
        !self.still_waiting
    }

    /// The clients that wait for the server to stop.
    pub fn clients_in_shutdown(&self) -> Vec<ClientKey> {
        let waits = self.waits.iter();
        waits.filter(|(_, wait)| wait.ended_only_by == Some(End::Shutdown)).map(|(key, _)| *key).collect()
    }

    /// Whether CLIENT UNBLOCK may end a client's waiting.
    pub fn may_be_unblocked(&self, key: ClientKey) -> bool {
        self.waits.get(&key).is_some_and(|wait| wait.ended_only_by.is_none())
    }

    /// Takes a client out of every queue; false where it did not wait.
    pub(crate) fn forget(&mut self, store: &mut Store, key: ClientKey) -> bool {
        let Some(wait) = self.waits.remove(&key) else { return false };
        self.acknowledgements.remove(&key);
        if let Some(at) = wait.deadline_ms {
            self.deadlines.remove(&(at, key));
        }
        for name in &wait.keys {
            store.no_longer_wait_for(wait.db, name, wait.waiter);
        }
        true
    }

    /// Ends a client's waiting; it has got its reply.
    pub(crate) fn unblock(&mut self, store: &mut Store, clients: &mut Clients, key: ClientKey) {
        self.forget(store, key);
        if let Some(client) = clients.get_mut(key) {
            client.flags.set(ClientFlags::BLOCKED | ClientFlags::ASKING, false);
            client.traffic.commands += 1;
            clients.actions.push_back(Action::Resume(key));
        }
    }
}
