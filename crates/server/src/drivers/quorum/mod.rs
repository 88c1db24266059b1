//! The driver of the commit quorum: `links.rs` has the connections to other members, and `file.rs` the voter file.

mod file;
mod links;

use crate::dispatch::Context;
use crate::io::Peer;
use crate::os::worker::LoopHandle;
use engine::client::{ClientFlags, ClientKey};
use engine::config::Config;
pub use file::VoterFile;
pub use links::{Links, Resolved};
use member::quorum::{Action, Event};

/// See the module's description.
pub struct Quorum {
    /// The connections that this server has made.
    pub links: Links,
    /// The voter file.
    pub file: VoterFile,
}

impl Quorum {
    /// No connection yet. The voter file keeps the name that the options of the start give it.
    pub fn new(config: &Config, threads: LoopHandle<Resolved>) -> Self {
        Self { links: Links::new(threads), file: VoterFile::new(config) }
    }

    /// Does what the member asks for.
    pub fn run(&mut self, cx: &mut Context, action: Action) {
        match action {
            Action::Open { link, address } => self.links.open(cx, link, address),
            Action::Send { link, words } => self.links.send(cx, link, &words),
            Action::Close { link } => self.links.close(cx, link),
            Action::Store(text) => {
                let is_stored = self.file.store(text.as_deref());
                cx.handle(member::Event::Quorum(Event::Stored { is_stored }));
            }
            Action::CloseClients => close_clients(cx),
        }
    }
}

fn close_clients(cx: &mut Context) {
    let script = cx.engine.client_of_script();
    // Of the blocked clients only those in `SHUTDOWN` are left, and they wait for the end of the process.
    let stays = ClientFlags::VOTER | ClientFlags::BLOCKED | ClientFlags::CLOSE_AFTER_REPLY;
    let is_client =
        |key| cx.conn_of(key).and_then(|id| cx.connections.get(id)).is_some_and(|conn| conn.peer == Peer::Client);
    let clients = cx.engine.clients.iter().filter(|(key, client)| !client.flags.any(stays) && is_client(*key));
    for key in clients.map(|(key, _)| key).collect::<Vec<ClientKey>>() {
        cx.engine.close_after_reply(key);
    }
    script.into_iter().for_each(|key| cx.engine.close(key));
}
