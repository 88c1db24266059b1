//! `SCRIPT DEBUG YES`: a script that is debugged on a copy of the data, while everybody else goes on with the data itself.
//!
//! Redis forks for this. Here a second engine takes the process's place: its databases share all that nobody has changed since, and
//! nobody listens to it, no replica, no subscriber, no waiting client. In it the session is one as in `debugging.rs`; this
//! file carries requests to it and replies from it.
//!
//! ```text
//! client ─► Engine ─► request ─► DebugCopy { Engine ─► the script }
//!    ▲                               │
//!    └──────── lines, reply ◄────────┘      at its end the copy is thrown away
//! ```
//!
//! Limits: what a session takes does not count towards `maxmemory`; one that has taken as much as an interpreter may is ended. What
//! others change meanwhile is kept for it as it was, and does count, as with any snapshot.

use crate::clients::{ClientFlags, ClientKey};
use crate::engine::host::Host;
use crate::engine::{Action, Conditions, Engine};
use crate::error::{Error, Result};
use keyspace::Keyspace;
use options::values::MaxMemoryPolicy;
use resp::Args;
use script::Answer;

/// A session beside the real data.
pub(crate) struct DebugCopy {
    engine: Engine,
    /// The client in that engine.
    client: ClientKey,
    /// Memory that the session has taken.
    bytes: i64,
}

impl std::fmt::Debug for DebugCopy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DebugCopy").field("client", &self.client).field("bytes", &self.bytes).finish()
    }
}

impl DebugCopy {
    fn has(&self, flags: ClientFlags) -> bool {
        self.engine.core.clients.get(self.client).is_some_and(|client| client.flags.any(flags))
    }

    /// Whether the script has something to do.
    pub(super) fn runs(&self) -> bool {
        self.has(ClientFlags::BLOCKED)
    }

    fn counted_bytes(&self) -> usize {
        usize::try_from(self.bytes).unwrap_or(0)
    }

    /// Runs what the client has sent, if anything, and lets the script go on.
    fn go_on(&mut self, host: &mut dyn Host, request: Option<&Args>) {
        if let Some(args) = request {
            self.engine.core.begin(self.client);
            let plain = self.engine.core.find_plain(args);
            self.engine.execute(host, plain, args);
            self.engine.core.end();
        }
        self.engine.resume_script(host);
    }
}

impl Engine {
    /// Begins a session of the running client on a copy of the data. It runs from the end of this round on.
    pub(crate) fn debug_on_copy(&mut self, args: &Args) -> Result {
        if self.core.clients.origin.is_nested() {
            return Err(Error::fixed("ERR Scripts in a transaction can only be debugged by SCRIPT DEBUG SYNC"));
        }
        let before = self.core.store.meter.used() as i64;
        let mut copy = self.copy_for_debugging();
        copy.bytes = self.core.store.meter.used() as i64 - before;
        self.runs.copies.insert(self.core.clients.current, Box::new(copy));
        self.core.client().flags.set(ClientFlags::DEBUGGING, true);
        self.core.block_for_script(args);
        Ok(())
    }

    fn copy_for_debugging(&mut self) -> DebugCopy {
        let mut config = self.core.config.clone();
        // The copy's own data is shared with the real one, so evicting from it would free nothing: what the real data allows now holds
        // for the session.
        let fits = !self.core.conditions.any(Conditions::MEMORY) || self.core.make_room();
        config.maxmemory_policy = MaxMemoryPolicy::NoEviction;
        // A session on a copy keeps nobody waiting.
        config.script_time_limit.0 = 0;
        let mut engine = Engine::new(config, self.core.rng.next_u64(), self.core.clock.monotonic_ns);
        engine.core.store.keyspace = self.core.store.keyspace.copy();
        engine.core.store.limits = self.core.store.limits;
        engine.core.store.is_replica = self.core.store.is_replica;
        engine.core.acl.users = self.core.acl.users.clone();
        engine.core.routing = self.core.routing.clone();
        engine.core.conditions = self.core.conditions;
        engine.core.conditions.set(Conditions::PAUSED | Conditions::MONITORED, false);
        engine.core.conditions.set(Conditions::MEMORY, !fits);
        let own = self.core.clients.client();
        let client = engine.core.clients.add(own.addr.clone(), own.laddr.clone(), -1, self.core.clock.steady_ms);
        let twin = &mut engine.core.clients[client];
        (twin.db, twin.user, twin.name) = (self.core.store.db, own.user, own.name.clone());
        twin.out.protocol = self.core.out.protocol;
        // Keys are shared with the real data, and so is the time of their last use.
        twin.flags = ClientFlags::DEBUGS | ClientFlags::DEBUGS_DATA | ClientFlags::NO_TOUCH;
        for flag in [ClientFlags::LIMITED, ClientFlags::ORPHANED, ClientFlags::READONLY, ClientFlags::ASKING] {
            twin.flags.set(flag, own.flags.any(flag));
        }
        DebugCopy { engine, client, bytes: 0 }
    }

    /// Goes on with the scripts that are debugged on copies.
    #[cold]
    pub(super) fn go_on_with_copies(&mut self, host: &mut dyn Host) {
        for key in self.runs.copies.keys().copied().collect::<Vec<_>>() {
            let request = self.core.blocking.request_of(key).cloned();
            let Some(mut copy) = self.runs.copies.remove(&key) else { continue };
            if request.is_some() || copy.runs() {
                let before = self.core.store.meter.used() as i64;
                copy.engine.core.set_clocks(self.core.clock.time_us(), self.core.clock.steady_ms);
                // While the script runs, its client's request is the one that has let it go on.
                let request = request.as_ref().filter(|_| !copy.runs()).map(|request| request.args());
                copy.go_on(host, request.as_ref());
                self.take_from_copy(key, &mut copy);
                copy.bytes += self.core.store.meter.used() as i64 - before;
                if copy.bytes > self.core.script_terms().memory_max as i64
                    && let Some(aside) = &mut copy.engine.runs.aside
                {
                    aside.run.answer = Answer::Kill("not enough memory for the copy of the data");
                }
            }
            if copy.has(ClientFlags::CLOSE_AFTER_REPLY) {
                self.client_debugged(key);
                self.discard_copy(*copy);
            } else {
                self.runs.copies.insert(key, copy);
            }
        }
    }

    /// Passes on what a session has to say to its client and to the log.
    fn take_from_copy(&mut self, key: ClientKey, copy: &mut DebugCopy) {
        for order in std::mem::take(&mut copy.engine.core.clients.actions) {
            match order {
                Action::Log(..) => self.core.clients.actions.push_back(order),
                // There is no connection behind the other engine's client, and nobody else to be warned of it.
                Action::Close(_)
                | Action::CloseAfterReply(_)
                | Action::Resume(_)
                | Action::CloseReplica(..)
                | Action::StreamBroken(..)
                | Action::CloseForInput(_)
                | Action::CloseForOutput(_)
                | Action::Flushed
                | Action::ResumePostponed
                | Action::Warn(_)
                | Action::Notice(_)
                | Action::Reconfigure
                | Action::FeedReplica(_)
                | Action::Acknowledge
                | Action::Heartbeat(_)
                | Action::AskReplicas
                | Action::WarnOfOldReplicas(_)
                | Action::ReloadAof(_)
                | Action::Publish { .. }
                | Action::Save
                | Action::Stop(_)
                | Action::SettingChanged(_)
                | Action::Sleep(_) => {}
            }
        }
        copy.engine.core.clients.dirty.clear();
        let twin = &mut copy.engine.core.clients[copy.client];
        twin.in_dirty_list = false;
        let reply = std::mem::take(&mut twin.out.buf);
        if !reply.is_empty() {
            self.core.output_of(key).raw(&reply);
        }
        if !copy.runs() {
            self.core.end_wait(key);
        }
    }

    /// A session has ended, and with it the client's connection.
    fn client_debugged(&mut self, key: ClientKey) {
        if let Some(client) = self.core.clients.get_mut(key) {
            client.flags.set(ClientFlags::DEBUGS | ClientFlags::DEBUGGING, false);
        }
        self.core.clients.close_after_reply(key);
    }

    /// A connection has ended: a session that it had on a copy is over.
    pub(crate) fn forget_debugger(&mut self, key: ClientKey) {
        if let Some(copy) = self.runs.copies.remove(&key) {
            self.discard_copy(*copy);
        }
    }

    fn discard_copy(&mut self, mut copy: DebugCopy) {
        if let Some(aside) = copy.engine.runs.aside.take() {
            aside.run.give_up();
        }
        self.core.store.keyspace.discard(std::mem::replace(&mut copy.engine.core.store.keyspace, Keyspace::new(0)));
    }

    /// Memory that sessions on copies have taken.
    pub fn debug_copies_bytes(&self) -> usize {
        self.runs.copies.values().map(|copy| copy.counted_bytes()).sum()
    }
}
