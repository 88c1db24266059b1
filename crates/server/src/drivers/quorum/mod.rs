//! The driver of the commit quorum: `links.rs` has the connections to other members, `file.rs` the voter file, and `commit_note.rs` the commit
//! note.

mod commit_note;
mod file;
mod links;

use crate::dispatch::{Context, busy};
use crate::io::Peer;
use crate::os::worker::LoopHandle;
use engine::clients::{ClientFlags, ClientKey};
pub use file::VoterFile;
pub use links::{Links, Resolved};
use member::quorum::{Action, Event};
use options::Config;

/// The I/O of the commit quorum.
pub struct Quorum {
    /// The connections that this server has made.
    pub links: Links,
    /// The voter file.
    pub file: VoterFile,
    busy: busy::Watcher,
}

impl Quorum {
    /// No connection yet. The voter file's name comes from the options at startup, and does not change.
    pub fn new(config: &Config, threads: LoopHandle<Resolved>) -> Self {
        Self { links: Links::new(threads), file: VoterFile::new(config), busy: busy::Watcher::default() }
    }

    /// Carries out a quorum action of the member.
    pub fn run(&mut self, cx: &mut Context, action: Action) {
        match action {
            Action::Open { link, address } => self.links.open(cx, link, address),
            Action::Send { link, words } => self.links.send(cx, link, &words),
            Action::Avoid { link } => self.links.avoid(link),
            Action::Close { link } => self.links.close(cx, link),
            Action::Store(text) => {
                let is_stored = self.file.store(text.as_deref());
                cx.handle(member::Event::Quorum(Event::Stored { is_stored }));
            }
            Action::NoteCommit { text, at_once } => self.file.commit_note.write(text, at_once),
            Action::CloseClients => close_clients(cx),
            Action::NotifyWhenBusy(notice) => self.busy.set(cx, notice),
        }
    }
}

fn close_clients(cx: &mut Context) {
    let in_shutdown: Vec<ClientKey> = cx.engine.blocking().clients_in_shutdown().into_iter().collect();
    let is_client = |key| {
        let conn = cx.conn_of(key).and_then(|id| cx.connections.get(id));
        conn.is_some_and(|conn| conn.peer == Peer::Client) && !in_shutdown.contains(&key)
    };
    let clients = cx.engine.clients().iter().filter(|(key, _)| is_client(*key));
    for (key, flags) in clients.map(|(key, client)| (key, client.flags)).collect::<Vec<_>>() {
        if flags.any(ClientFlags::MOVING) && !flags.any(ClientFlags::BLOCKED) {
            // This client runs nothing more on this server. The commit gate closes it if it has a reply in doubt.
        } else if flags.any(ClientFlags::BLOCKED) {
            // A script is still running. It either belongs to this client or could wake this client.
            cx.engine.close(key);
        } else if !flags.any(ClientFlags::VOTER | ClientFlags::CLOSE_AFTER_REPLY) {
            cx.engine.clients_mut().close_after_reply(key);
        }
    }
}
