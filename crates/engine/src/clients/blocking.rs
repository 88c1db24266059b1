//! Clients that wait: for a key to hold something, up to a deadline.
//!
//! A blocked command is kept and simply run again when one of its keys may serve it; if it
//! still finds nothing it goes on waiting in its old place. Clients that wait for the same
//! key are served in the order in which they came.

use crate::clients::{ClientFlags, ClientKey, Kept};
use crate::engine::frame::Origin;
use crate::engine::host::Host;
use crate::engine::{Action, Engine};
use crate::error::Error;
use crate::store::{Store, WaiterId, Wake};
use crate::table::request::Request;
use resp::Args;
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
}

/// What alone can end some clients' waiting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    /// The stop of the server, or its being called off.
    Shutdown,
    /// The answer, which comes from outside the engine.
    Answer,
    /// The end of its script.
    Script,
    /// Its deadline.
    Deadline,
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

    /// The clients that wait for keys, each with the first of them.
    pub(crate) fn first_keys(&self) -> impl Iterator<Item = (ClientKey, &[u8])> {
        self.waits.iter().filter_map(|(client, wait)| Some((*client, &**wait.keys.first()?)))
    }

    /// Whether this client's command is being run again.
    pub fn retries(&self, client: ClientKey) -> bool {
        self.retrying == Some(client)
    }

    /// Whether a key that somebody waits for may serve him now.
    #[inline]
    pub fn has_ready(&self, store: &Store) -> bool {
        store.has_ready()
    }
}

impl Engine {
    /// The clock is rounded down to milliseconds, so only one more ensures that the whole timeout has passed.
    fn deadline_after(&self, timeout_ms: i64) -> Option<i64> {
        (timeout_ms > 0).then(|| self.steady_ms.saturating_add(timeout_ms).saturating_add(1))
    }

    /// The running command finds nothing and waits for one of `keys`; `timeout_ms` 0 waits forever.
    /// Inside a transaction nothing waits: it is answered at once.
    pub fn block(&mut self, args: &Args, keys: &[&[u8]], wake: Wake, timeout_ms: i64, in_vain: InVain) {
        if self.blocking.retrying == Some(self.current) {
            self.blocking.still_waiting = true;
            return;
        }
        if self.origin.is_nested() || self.clients[self.current].flags.any(ClientFlags::PRIMARY) {
            self.reply_in_vain(in_vain);
            return;
        }
        let key = self.current;
        let deadline_ms = self.deadline_after(timeout_ms);
        if let Some(at) = deadline_ms {
            self.blocking.deadlines.insert((at, key));
        }
        let mut distinct: Vec<Box<[u8]>> = Vec::with_capacity(keys.len());
        let waiter = self.blocking.next_waiter;
        self.blocking.next_waiter += 1;
        for name in keys {
            if self.store.wait_for(name, waiter, key, wake) {
                distinct.push((*name).into());
            }
        }
        let wait = Wait {
            request: Kept::new(args),
            db: self.store.db,
            keys: distinct,
            waiter,
            deadline_ms,
            ended_only_by: None,
            error: None,
        };
        self.park(key, wait);
    }

    /// Whether the command that has just run, for the first time or again, has to wait.
    pub(crate) fn waits(&self) -> bool {
        match self.origin {
            Origin::Script => false,
            // Only a script that was put aside: the client itself waits for an earlier one, maybe.
            Origin::Transaction => self.script_suspended(),
            Origin::Client if self.blocking.retrying == Some(self.current) => self.blocking.still_waiting,
            Origin::Client => self.clients.get(self.current).is_some_and(|c| c.flags.any(ClientFlags::BLOCKED)),
        }
    }

    fn reply_in_vain(&mut self, in_vain: InVain) {
        match in_vain {
            InVain::NullArray => self.out.null_array(),
            InVain::Null => self.out.null(),
        }
    }

    /// The running client waits until enough replicas have its writes.
    /// `timeout_ms` 0 waits forever.
    pub fn block_for_replicas(&mut self, args: &Args, wanted: Acknowledgements, timeout_ms: i64) {
        let key = self.current;
        self.blocking.acknowledgements.insert(key, wanted);
        let deadline_ms = self.deadline_after(timeout_ms);
        if let Some(at) = deadline_ms {
            self.blocking.deadlines.insert((at, key));
        }
        let wait = Wait {
            request: Kept::new(args),
            db: self.store.db,
            keys: Vec::new(),
            waiter: 0,
            deadline_ms,
            ended_only_by: None,
            error: None,
        };
        self.park(key, wait);
    }

    /// The running client waits for the server to stop.
    pub fn block_for_shutdown(&mut self, args: &Args) {
        self.block_until(args, End::Shutdown);
    }

    /// The running client waits for an answer that comes from outside, by [`Engine::answer`].
    pub fn block_for_answer(&mut self, args: &Args) {
        self.block_until(args, End::Answer);
    }

    /// The running client waits for its script, which has been put aside.
    pub(crate) fn block_for_script(&mut self, args: &Args) {
        // A transaction may have several scripts that take long.
        if !self.blocking.waits.contains_key(&self.current) {
            self.block_until(args, End::Script);
        }
    }

    /// Makes a client wait. Its request counts among those that it has had executed when the wait is over.
    fn park(&mut self, key: ClientKey, wait: Wait) {
        self.blocking.waits.insert(key, wait);
        let client = &mut self.clients[key];
        client.flags.set(ClientFlags::BLOCKED, true);
        client.traffic.commands -= 1;
    }

    fn block_until(&mut self, args: &Args, end: End) {
        let key = self.current;
        let wait = Wait {
            request: Kept::new(args),
            db: self.store.db,
            keys: Vec::new(),
            waiter: 0,
            deadline_ms: None,
            ended_only_by: Some(end),
            error: None,
        };
        self.park(key, wait);
    }

    /// The running client is told of an error only after so long, and its next requests wait meanwhile.
    pub(crate) fn fail_late(&mut self, args: &Args, error: Error, delay_ms: i64) {
        let key = self.current;
        self.block_until(args, End::Deadline);
        let deadline_ms = self.steady_ms.saturating_add(delay_ms);
        let wait = self.blocking.waits.get_mut(&key).expect("it has just begun to wait");
        wait.deadline_ms = Some(deadline_ms);
        wait.error = Some(error);
        self.blocking.deadlines.insert((deadline_ms, key));
    }

    /// Answers a client that waits for that, and lets it go on.
    pub fn answer(&mut self, key: ClientKey, write: impl FnOnce(&mut resp::Out)) {
        let Some(wait) = self.blocking.waits.get(&key) else { return };
        if let Ok(command) = self.resolve(&wait.request.args()) {
            // It was not counted when it began to wait.
            self.stats.command_ran(command.index, 0, false);
        }
        self.reply_late(key, write);
        self.unblock(key);
    }

    /// Writes the reply of a client that has waited, unless it wants none.
    fn reply_late(&mut self, key: ClientKey, write: impl FnOnce(&mut resp::Out)) {
        let flags = &mut self.clients[key].flags;
        let is_unwanted = flags.any(ClientFlags::REPLY_OFF | ClientFlags::REPLY_SKIP);
        flags.set(ClientFlags::REPLY_SKIP, false);
        let mut bytes = 0;
        if !is_unwanted {
            let out = self.output_of(key);
            let start = out.buf.len();
            write(out);
            bytes = out.buf.len() - start;
        }
        self.count_unblocked_for_slot(key, bytes);
    }

    /// The clients that wait for the server to stop.
    pub fn clients_in_shutdown(&self) -> Vec<ClientKey> {
        let waits = self.blocking.waits.iter();
        waits.filter(|(_, wait)| wait.ended_only_by == Some(End::Shutdown)).map(|(key, _)| *key).collect()
    }

    /// Whether CLIENT UNBLOCK may end a client's waiting.
    pub fn may_be_unblocked(&self, key: ClientKey) -> bool {
        self.blocking.waits.get(&key).is_some_and(|wait| wait.ended_only_by.is_none())
    }

    /// Replicas have acknowledged these offsets: answers the clients that waited for them.
    pub fn replicas_acknowledged(&mut self, offsets: &[u64]) {
        let mut served = Vec::new();
        for (key, wanted) in &mut self.blocking.acknowledgements {
            if wanted.local.is_none() && wanted.count(None, offsets) {
                served.push(*key);
            }
        }
        for key in served {
            self.unblock_with(key, None);
        }
    }

    /// This server and its replicas have synced these offsets: answers clients in WAITAOF. Returns whether any still wait.
    pub fn fsyncs_acknowledged(&mut self, synced: Option<u64>, replicas: &[u64]) -> bool {
        let (mut served, mut any_waits) = (Vec::new(), false);
        for (key, wanted) in self.blocking.acknowledgements.iter_mut().filter(|(_, wanted)| wanted.local.is_some()) {
            if !self.config.appendonly && wanted.local.is_some_and(|local| local.is_wanted) {
                served.push((*key, Some(crate::error::AOF_DISABLED)));
            } else if wanted.count(synced, replicas) {
                served.push((*key, None));
            } else {
                any_waits = true;
            }
        }
        for (key, error) in served {
            self.unblock_with(key, error.as_ref());
        }
        any_waits
    }

    /// Takes a client out of every queue; false where it did not wait.
    pub fn forget_blocked(&mut self, key: ClientKey) -> bool {
        let Some(wait) = self.blocking.waits.remove(&key) else { return false };
        self.blocking.acknowledgements.remove(&key);
        if let Some(at) = wait.deadline_ms {
            self.blocking.deadlines.remove(&(at, key));
        }
        for name in &wait.keys {
            self.store.no_longer_wait_for(wait.db, name, wait.waiter);
        }
        true
    }

    /// A client has left while its request was blocked or paused. That request gets no reply and takes no element.
    pub fn give_up_request(&mut self, key: ClientKey) {
        self.forget_blocked(key);
    }

    /// Ends a client's waiting; it has got its reply.
    pub(crate) fn unblock(&mut self, key: ClientKey) {
        self.forget_blocked(key);
        if let Some(client) = self.clients.get_mut(key) {
            client.flags.set(ClientFlags::BLOCKED | ClientFlags::ASKING, false);
            client.traffic.commands += 1;
            self.actions.push_back(Action::Resume(key));
        }
    }

    /// Ends a client's waiting from outside: as if its time were up, or with an error.
    /// False where it does not wait.
    pub fn unblock_with(&mut self, key: ClientKey, error: Option<&Error>) -> bool {
        let Some(wait) = self.blocking.waits.get(&key) else { return false };
        let replicas = self.blocking.acknowledgements.get(&key).copied();
        if let Ok(command) = self.resolve(&wait.request.args()) {
            // It was not counted when it began to wait.
            self.stats.command_ran(command.index, 0, error.is_some());
        }
        if let Some(error) = error {
            self.stats.count_error(error.code());
        }
        self.reply_late(key, |out| match (error, replicas) {
            (Some(error), _) => out.error(error.text()),
            (None, Some(counted)) => counted.reply(out),
            (None, None) => out.null_array(),
        });
        self.unblock(key);
        true
    }

    /// Begins to follow a primary: clients that wait would wait in the wrong place. They are told, and closed, since
    /// only then do their libraries look for the new primary.
    pub fn dismiss_blocked(&mut self) {
        const ROLE_CHANGED: Error = Error::fixed(
            "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
        );
        let waiting = self.blocking.waits.iter().filter(|(_, wait)| wait.ended_only_by.is_none());
        for key in waiting.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.unblock_with(key, Some(&ROLE_CHANGED));
            self.close_after_reply(key);
        }
    }

    /// The role of this server has changed: sentinels are to come and ask anew, which they otherwise do every ten seconds. One whose
    /// command has changed the role knows it.
    pub fn dismiss_sentinels(&mut self) {
        let knows = self.running.map(|_| self.current);
        let sentinels =
            self.clients.iter().filter(|(key, c)| c.flags.any(ClientFlags::SENTINEL) && Some(*key) != knows);
        for key in sentinels.map(|(key, _)| key).collect::<Vec<_>>() {
            self.close(key);
        }
    }

    /// Answers those whose time is up.
    pub fn end_waits(&mut self) {
        while let Some(&(at, key)) = self.blocking.deadlines.first() {
            if at > self.steady_ms {
                break;
            }
            let error = self.blocking.waits.get(&key).and_then(|wait| wait.error.clone());
            self.unblock_with(key, error.as_ref());
        }
    }

    /// Runs the commands of waiting clients whose keys have got something.
    #[cold]
    pub fn serve_blocked(&mut self, host: &mut dyn Host) {
        self.catch_up_time();
        // Serving one client may make another key ready (BLMOVE), hence the outer loop.
        while self.store.has_ready() {
            for (db, name) in self.store.take_ready() {
                let mut last = None;
                while let Some((waiter, key)) = self.store.next_to_wake(db, &name, last) {
                    last = Some(waiter);
                    if !self.passes_over(key) {
                        self.retry(host, key);
                    }
                }
            }
        }
    }

    fn retry(&mut self, host: &mut dyn Host, key: ClientKey) {
        let outer = self.step_aside();
        let outer_retrying = self.blocking.retrying.replace(key);
        let request = self.blocking.waits[&key].request.clone();
        let wait_db = self.blocking.waits[&key].db;
        self.blocking.still_waiting = false;

        self.begin(key);
        self.store.db = wait_db;
        let args = request.args();
        // Its user may have lost the right since.
        let request = self.resolve(&args).map(|command| Request::new(command, &args));
        if let Ok(request) = request.as_ref()
            && self.refuse_without_right(request).is_none()
        {
            // `MIGRATE` may have taken its keys, which is what wakes a reader of a group.
            match self.is_cluster().then(|| self.redirect_for(request, request.command.flags)).flatten() {
                Some(error) => _ = self.refuse(Some(request.command), error),
                None => self.call(host, request),
            }
        }
        let served = !self.blocking.still_waiting;
        self.end();
        if served {
            if !self.clients[key].in_dirty_list {
                self.clients[key].in_dirty_list = true;
                self.dirty_clients.push(key);
            }
            self.unblock(key);
        }
        self.blocking.retrying = outer_retrying;
        self.step_back(outer);
    }
}
