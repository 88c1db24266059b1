//! MULTI, EXEC, DISCARD, WATCH, UNWATCH.
//!
//! Dispatch does the queueing; here is what begins and ends it. Watched keys are kept by the
//! store, which tells of each change; a client one of whose keys was changed fails its EXEC.

use crate::clients::Origin;
use crate::clients::transaction::{Queue, Queued};
use crate::clients::{ClientFlags, ClientKey, Watched};
use crate::engine::handlers::Run;
use crate::engine::host::Host;
use crate::engine::scripts::ExecStart;
use crate::engine::{Engine, footprints};
use crate::error::{self, Error, Result};
use crate::store::footprints::Footprint;
use crate::table::Command;
use crate::table::request::Request;
use resp::Args;

/// The handlers of this family.
pub(in crate::engine) const COMMANDS: super::Family = &[
    ("discard", Run::Admin(discard)),
    ("exec", Run::Host(exec)),
    ("multi", Run::Admin(multi)),
    ("unwatch", Run::Admin(unwatch)),
    ("watch", Run::Admin(watch)),
];

fn multi(e: &mut Engine, _: &Args) -> Result {
    let flags = &mut e.client().flags;
    if flags.any(ClientFlags::MULTI) {
        return Err(error::NESTED_MULTI);
    }
    flags.set(ClientFlags::MULTI, true);
    e.out.ok();
    Ok(())
}

fn discard(e: &mut Engine, _: &Args) -> Result {
    if !e.client().flags.any(ClientFlags::MULTI) {
        return Err(Error::fixed("ERR DISCARD without MULTI"));
    }
    e.discard_transaction();
    e.out.ok();
    Ok(())
}

fn exec(e: &mut Engine, host: &mut dyn Host, _: &Args) -> Result {
    let key = e.clients.current;
    let flags = e.client().flags;
    if !flags.any(ClientFlags::MULTI) {
        return Err(error::EXEC_WITHOUT_MULTI);
    }
    if flags.any(ClientFlags::DIRTY_EXEC) {
        e.discard_transaction();
        return Err(error::EXEC_ABORT);
    }

    footprints::note_watched(&mut e.store, &e.clients);
    if flags.any(ClientFlags::DIRTY_CAS) || e.watches_expired(key) {
        e.discard_transaction();
        e.out.null_array();
        return Ok(());
    }
    let queued = std::mem::take(&mut e.client().queued);
    e.discard_transaction();
    let is_unwanted = flags.any(ClientFlags::REPLY_OFF | ClientFlags::REPLY_SKIP);
    e.runs.unwanted_exec = is_unwanted.then_some(e.out.buf.len());
    e.runs.exec_start = ExecStart { output_len: e.out.buf.len(), db: e.store.db };
    e.out.array(queued.len());
    let db = e.store.db;
    e.propagate(db, b"");
    e.store.propagation.begin_transaction();
    let exec = e.clients.running.expect("a transaction runs in a command");
    e.run_queued(host, queued.into_commands(), exec);
    Ok(())
}

fn watch(e: &mut Engine, a: &Args) -> Result {
    if e.client().flags.any(ClientFlags::MULTI) {
        return Err(Error::fixed("ERR WATCH inside MULTI is not allowed"));
    }
    for name in a.iter_from(1) {
        e.watch(name);
    }
    e.note_watches();
    e.out.ok();
    Ok(())
}

fn unwatch(e: &mut Engine, _: &Args) -> Result {
    e.unwatch_all(e.clients.current);
    e.out.ok();
    Ok(())
}

impl Engine {
    /// Runs the commands of the running client's transaction. False where a script among them has been put aside: the rest runs
    /// when that has ended.
    pub(crate) fn run_queued(
        &mut self,
        host: &mut dyn Host,
        mut queued: std::vec::IntoIter<Queued>,
        exec: &'static Command,
    ) -> bool {
        self.clients.origin = Origin::Transaction;
        while let Some(Queued { command, request }) = queued.next() {
            let args = request.args();
            let request = Request::new(command, &args);
            match self.refuse_queued(&request) {
                Some(error) => {
                    self.store.footprints.note(Footprint::Unknown);
                    self.fail(&error);
                }
                None => _ = self.call(host, &request),
            }
            if self.script_suspended() {
                self.runs.keep_rest(queued, exec);
                self.clients.origin = Origin::Client;
                return false;
            }
            // What follows relies on the command that failed: after a refused SELECT it would write to another database.
            if self.clients.is_stream_broken() {
                break;
            }
        }
        self.clients.origin = Origin::Client;
        if self.store.propagation.end_transaction()
            && let Some(client) = self.clients.caller_mut()
        {
            client.write_offset = self.store.propagation.end_offset;
        }
        true
    }

    /// The running client watches this key of the selected database.
    pub(in crate::engine) fn watch(&mut self, name: &[u8]) {
        let key = self.clients.current;
        if self.store.watches(name, key) {
            return;
        }

        // A key whose time is up counts as missing, and stays for the next reader to remove.
        let db = self.store.db;
        let was_there = self.store.kind_of(db, name).is_some();
        self.client().watched.push(Watched { db, key: name.into(), was_there });
        self.store.watch(name, key, was_there);
    }

    /// Puts the running client's watched keys into its state, if it is a session.
    pub(in crate::engine) fn note_watches(&mut self) {
        self.clients.note_watches(self.store.leads_quorum.then_some(self.store.propagation.end_offset));
    }

    /// Forgets the running client's transaction and what it watches.
    pub fn discard_transaction(&mut self) {
        let key = self.clients.current;
        let client = self.client();
        client.queued = Queue::default();
        client.flags.set(ClientFlags::MULTI | ClientFlags::DIRTY_CAS | ClientFlags::DIRTY_EXEC, false);
        self.unwatch_all(key);
    }

    /// Forgets what a client watches.
    pub fn unwatch_all(&mut self, key: ClientKey) {
        let Some(client) = self.clients.get_mut(key) else { return };
        client.flags.set(ClientFlags::DIRTY_CAS, false);
        for watched in std::mem::take(&mut client.watched) {
            self.store.unwatch(watched.db, &watched.key, key);
        }
    }

    /// Whether a watched key's time has come since it was watched. One that was missing or past its time then is
    /// missing still.
    fn watches_expired(&self, key: ClientKey) -> bool {
        let is_past = |w: &Watched| {
            let entry = self.store.keyspace.db(w.db).get(&w.key);
            entry.is_some_and(|entry| self.store.is_expired(entry))
        };
        self.clients[key].watched.iter().any(|w| w.was_there && is_past(w))
    }
}
