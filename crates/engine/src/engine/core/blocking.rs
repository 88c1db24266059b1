//! How [blocked clients](crate::clients::blocking) get their replies.

use super::Core;
use crate::clients::blocking::{Acknowledgements, End};
use crate::clients::{ClientFlags, ClientKey, Origin};
use crate::error::Error;
use crate::store::effects::Mark;
use crate::table::request::Request;
use resp::Args;

impl Core {
    /// Whether the command that has just run, for the first time or again, has to wait.
    pub(crate) fn waits(&self) -> bool {
        match self.clients.origin {
            Origin::Script => false,
            // In a transaction only a suspended script waits.
            Origin::Transaction => self.script_suspended(),
            Origin::Client => self.blocking.caller_waits(&self.clients),
        }
    }

    /// The running client waits until enough replicas have its writes. A `timeout_ms` of 0 waits forever.
    pub fn block_for_replicas(&mut self, args: &Args, wanted: Acknowledgements, timeout_ms: i64) {
        self.blocking.wait_for_replicas(&mut self.clients, args, wanted, timeout_ms, self.clock.steady_ms);
    }

    /// The running client waits for the server to stop.
    pub fn block_for_shutdown(&mut self, args: &Args) {
        self.blocking.wait_for(&mut self.clients, args, End::Shutdown);
    }

    /// The running client waits for [`Core::answer`].
    pub fn block_for_answer(&mut self, args: &Args) {
        self.blocking.wait_for(&mut self.clients, args, End::Answer);
    }

    /// The running client waits for its suspended script.
    pub(crate) fn block_for_script(&mut self, args: &Args) {
        // A transaction may have several scripts that take long.
        if !self.blocking.has(self.clients.current) {
            self.blocking.wait_for(&mut self.clients, args, End::Script);
        }
    }

    /// A client has left while its request was blocked or paused. That request gets no reply and takes no element.
    pub fn give_up_request(&mut self, key: ClientKey) {
        self.blocking.forget(&mut self.store, key);
    }

    /// Replicas have acknowledged these offsets: answers the clients that waited for them.
    pub fn replicas_acknowledged(&mut self, offsets: &[u64]) {
        let mut served = Vec::new();
        for (key, wanted) in self.blocking.acknowledgements_mut() {
            if wanted.local.is_none() && wanted.count(None, offsets) {
                served.push(key);
            }
        }
        for key in served {
            self.unblock_with(key, None);
        }
    }

    /// This server and its replicas have synced these offsets: answers clients in WAITAOF. Returns whether any still wait.
    pub fn fsyncs_acknowledged(&mut self, synced: Option<u64>, replicas: &[u64]) -> bool {
        let (mut served, mut any_waits) = (Vec::new(), false);
        for (key, wanted) in self.blocking.acknowledgements_mut() {
            let Some(local) = wanted.local else { continue };
            if !self.config.appendonly && local.is_wanted {
                served.push((key, Some(crate::error::AOF_DISABLED)));
            } else if wanted.count(synced, replicas) {
                served.push((key, None));
            } else {
                any_waits = true;
            }
        }
        for (key, error) in served {
            self.unblock_with(key, error.as_ref());
        }
        any_waits
    }

    /// Answers a client that waits for that, and lets it go on.
    pub fn answer(&mut self, key: ClientKey, write: impl FnOnce(&mut resp::Out)) {
        let Some(request) = self.blocking.request_of(key) else { return };
        if let Ok(command) = self.resolve(&request.args()) {
            // It was not counted when it began to wait.
            self.stats.command_ran(command.index, 0, false);
        }
        self.reply_late(key, write);
        self.end_wait(key);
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

    /// Ends a client's waiting from outside: as if its time were up, or with an error.
    /// False where it does not wait.
    pub fn unblock_with(&mut self, key: ClientKey, error: Option<&Error>) -> bool {
        let Some(request) = self.blocking.request_of(key) else { return false };
        let replicas = self.blocking.acknowledgements_of(key);
        if let Ok(command) = self.resolve(&request.args()) {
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
        self.end_wait(key);
        true
    }

    /// Begins to follow a primary: clients that wait would wait in the wrong place. They are told, and closed, since
    /// only then do their libraries look for the new primary.
    pub(crate) fn dismiss_blocked(&mut self, keeps_key_waits: bool) {
        const ROLE_CHANGED: Error = Error::fixed(
            "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
        );
        for key in self.blocking.unblockable() {
            if keeps_key_waits && self.blocking.waits_for_keys(key) {
                continue;
            }
            self.unblock_with(key, Some(&ROLE_CHANGED));
            self.clients.close_after_reply(key);
        }
    }

    /// The role of this server has changed: sentinels are to come and ask anew, which they otherwise do every ten seconds. One whose
    /// command has changed the role knows it.
    pub(crate) fn dismiss_sentinels(&mut self) {
        let knows = self.clients.running.map(|_| self.clients.current);
        let sentinels =
            self.clients.iter().filter(|(key, c)| c.flags.any(ClientFlags::SENTINEL) && Some(*key) != knows);
        for key in sentinels.map(|(key, _)| key).collect::<Vec<_>>() {
            self.close(key);
        }
    }

    /// Answers the blocked clients whose timeouts have passed.
    pub(crate) fn end_timed_out_waits(&mut self) {
        while let Some((key, error)) = self.blocking.next_timed_out(self.clock.steady_ms) {
            if self.store.footprints.is_recording() && self.blocking.waits_for_keys(key) {
                self.note_timeout(key);
            }
            self.unblock_with(key, error.as_ref());
        }
    }

    fn note_timeout(&mut self, key: ClientKey) {
        let Some(kept) = self.blocking.request_of(key) else { return };
        let args = kept.args();
        let Ok(command) = self.resolve(&args) else { return };

        let request = Request::new(command, &args);
        let hashes = request.keys().iter().map(|used| self.store.keyspace.hash(&args[used.at])).collect();
        self.store.footprints.note_timeout(key, hashes);
    }

    /// A client that has waited has its reply, and continues.
    pub(crate) fn end_wait(&mut self, key: ClientKey) {
        self.end_linked_wait(key);
        self.blocking.unblock(&mut self.store, &mut self.clients, key);
    }

    /// Tells a link's journal of that reply.
    pub(crate) fn end_linked_wait(&mut self, key: ClientKey) {
        let is_running = key == self.clients.current;
        let Some(client) = self.clients.get_mut(key).filter(|client| client.has_receipts()) else { return };

        if is_running {
            client.end_linked_wait(&self.out);
        } else {
            let out = std::mem::take(&mut client.out);
            client.end_linked_wait(&out);
            client.out = out;
        }
    }

    /// A client whose script was suspended has got its reply. The stream ended at `mark` before the script did.
    pub(crate) fn write_late_receipt(&mut self, key: ClientKey, mark: Mark) {
        if let Some(client) = self.clients.get_mut(key).filter(|client| client.has_receipts()) {
            let out = std::mem::take(&mut client.out);
            client.write_receipt(&out, &mut self.store.propagation, mark);
            client.end_linked_wait(&out);
            client.out = out;
        }
    }
}
