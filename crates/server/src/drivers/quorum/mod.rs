//! The driver of the commit quorum: `links.rs` has the connections to other members, `file.rs` the voter file,
//! `stores.rs` the thread that writes it, and `commit_note.rs` the commit note.

mod commit_note;
mod file;
mod links;
mod stores;

use crate::dispatch::membership::client_of;
use crate::dispatch::{Context, Membership, busy};
use crate::io::Peer;
use crate::os::worker::LoopHandle;
use commit_note::CommitNote;
use engine::clients::{ClientFlags, ClientKey};
use engine::engine::Engine;
use engine::error::{Error, Result};
use file::{Unreadable, VoterFile};
pub use links::{Links, Resolved};
use member::quorum::{Action, Event, PeerAnswer, PeerRequest, Start, StoredVoter};
use options::Config;
use repl::ReplicaId;
use stores::Stores;

/// What this driver's threads report.
pub enum WorkerEvent {
    /// Another member's address has been looked up.
    Resolved(Resolved),
    /// A store of the voter file has ended.
    Stored,
}

/// A request of another member whose answer waits for the voter file.
struct Waiting {
    client: ReplicaId,
    words: Vec<Vec<u8>>,
    seen_ip: String,
}

/// The I/O of the commit quorum.
pub struct Quorum {
    /// The connections that this server has made.
    pub links: Links,
    stores: Stores,
    waiting: Vec<Waiting>,
    commit_note: CommitNote,
    busy: busy::Watcher,
}

impl Quorum {
    /// No connection yet. The voter file's name comes from the options at startup, and does not change.
    pub fn new(config: &Config, threads: LoopHandle<WorkerEvent>) -> Self {
        let path = datafiles::voter::path(config.dir.get().as_ref(), config.any_port());
        Self {
            links: Links::new(threads.map(WorkerEvent::Resolved)),
            commit_note: CommitNote::new(&path),
            stores: Stores::new(VoterFile::new(path, config), threads),
            waiting: Vec::new(),
            busy: busy::Watcher::default(),
        }
    }

    /// The voter that this server was before the restart. `None` if the voter file cannot be used, which
    /// [`Quorum::recall`] reports.
    pub fn stored_voter(&self) -> Option<StoredVoter> {
        self.stores.file().stored_voter()
    }

    /// Reads what the member needs to know at the start.
    ///
    /// # Errors
    /// A file that may be intact cannot be read, so the server must not start.
    pub fn recall(&self, config: &Config) -> std::result::Result<Start, Unreadable> {
        let mut start = self.stores.file().recall(config)?;
        if start.voter_file.is_some() {
            start.commit_note = self.commit_note.read()?;
        }
        Ok(start)
    }

    /// Answers another member's request. Returns `None` if the answer waits for the voter file: the client must then
    /// block until this driver answers it.
    pub fn answer(
        &mut self,
        engine: &mut Engine,
        membership: &mut Membership,
        client: ReplicaId,
        request: PeerRequest,
    ) -> Option<Result<String>> {
        match membership.change(engine, |member, now| member.answer_peer(now, request)) {
            PeerAnswer::Line(line) => return Some(Ok(line)),
            PeerAnswer::Error(error) => return Some(Err(Error::new(error.to_string()))),
            PeerAnswer::AfterStore(text) => self.stores.begin(Some(text)),
            PeerAnswer::Later => {}
        }

        // While the disk hangs, candidates give up and connect again.
        self.waiting.retain(|waiting| waiting.client != client && client_of(engine, waiting.client).is_some());
        let words = request.words.iter().map(|word| word.to_vec()).collect();
        self.waiting.push(Waiting { client, words, seen_ip: request.seen_ip.to_owned() });
        None
    }

    /// Takes a thread's report.
    pub fn report(&mut self, cx: &mut Context, event: WorkerEvent) {
        match event {
            WorkerEvent::Resolved(resolved) => self.links.resolved(cx, resolved),
            WorkerEvent::Stored => self.end_stores(cx, false),
        }
    }

    /// Fails the stores whose thread has panicked or has not started.
    pub fn each_second(&mut self, cx: &mut Context) {
        self.end_stores(cx, false);
    }

    /// Reports the stores that have ended. With `waits` this waits for all stores.
    fn end_stores(&mut self, cx: &mut Context, waits: bool) {
        while let Some(is_stored) = self.stores.take_outcome(waits) {
            cx.handle(member::Event::Quorum(Event::Stored { is_stored }));
            self.answer_waiting(cx);
        }
    }

    fn answer_waiting(&mut self, cx: &mut Context) {
        for Waiting { client, words, seen_ip } in std::mem::take(&mut self.waiting) {
            let Some(key) = client_of(cx.engine, client) else { continue };

            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            let has_right = cx.engine.core.client_may_replace_primary(key);
            let request = PeerRequest { words: &words, seen_ip: &seen_ip, has_right };
            match self.answer(cx.engine, cx.membership, client, request) {
                Some(Ok(line)) => cx.engine.core.answer(key, |out| out.simple(&line)),
                Some(Err(error)) => _ = cx.engine.core.unblock_with(key, Some(&error)),
                None => {}
            }
        }
    }

    /// Carries out a quorum action of the member.
    pub fn run(&mut self, cx: &mut Context, action: Action) {
        match action {
            Action::Open { link, address } => self.links.open(cx, link, address),
            Action::Send { link, words } => self.links.send(cx, link, &words),
            Action::Avoid { link } => self.links.avoid(link),
            Action::Close { link } => self.links.close(cx, link),
            Action::Store(text) => self.stores.begin(text),
            Action::AwaitStores => self.end_stores(cx, true),
            Action::NoteCommit { text, at_once } => self.commit_note.write(text, at_once),
            Action::CloseClients => close_clients(cx, &self.waiting),
            Action::NotifyWhenBusy(notice) => self.busy.set(cx, notice),
        }
    }
}

fn close_clients(cx: &mut Context, waiting: &[Waiting]) {
    let succession = cx.engine.cluster.succession();
    if succession.holds_all() {
        return;
    }

    let mut spared: Vec<ClientKey> = cx.engine.blocking().clients_in_shutdown().into_iter().collect();
    spared.extend(waiting.iter().filter_map(|waiting| client_of(cx.engine, waiting.client)));

    let is_client = |key| {
        let conn = cx.conn_of(key).and_then(|id| cx.connections.get(id));
        conn.is_some_and(|conn| conn.peer == Peer::Client) && !spared.contains(&key)
    };
    // A session that begins later goes to the next primary.
    let clients = cx.engine.clients().iter().filter(|(key, client)| is_client(*key) && !client.lacks_session());
    for (key, flags) in clients.map(|(key, client)| (key, client.flags)).collect::<Vec<_>>() {
        if flags.any(ClientFlags::MOVING) && !flags.any(ClientFlags::BLOCKED) {
            // This client runs nothing more on this server. The commit gate closes it if a reply is held.
        } else if succession.holds_blocked() && cx.engine.blocking().waits_for_keys(key) {
            // The engine redirects this client when the bus has named the successor.
        } else if flags.any(ClientFlags::BLOCKED) {
            // A script is still running. It either belongs to this client or could wake this client.
            cx.engine.core.close(key);
        } else if !flags.any(ClientFlags::VOTER | ClientFlags::CLOSE_AFTER_REPLY) {
            cx.engine.clients_mut().close_after_reply(key);
        }
    }
}
