//! The way from the effects of a command to the replication log, and to the clients that are told of changes.

use super::{Conditions, Core};
use crate::clients::ClientFlags;
use options::notify::Classes;

impl Core {
    /// Propagates what the step that ends here has changed.
    #[inline(always)]
    pub fn propagate(&mut self, db: usize, request: &[u8]) {
        // Most reads have no effects, so they skip the call.
        if !self.store.fx.is_clear() || self.store.news {
            self.propagate_effects(db, request);
        }
    }

    fn propagate_effects(&mut self, db: usize, request: &[u8]) {
        if self.store.fx.dirty > 0 {
            self.stats.note_changes(self.store.fx.dirty);
        }

        let has_written = self.store.record_effects(db, request);
        if has_written && let Some(client) = self.clients.caller_mut() {
            client.write_offset = self.store.propagation.end_offset;
        }
        if self.store.news {
            self.flush_notifications();
        }
    }

    /// Propagates what has been changed so far by itself: keys that a walk has found to be expired are no
    /// transaction, however many they are.
    pub fn propagate_apart(&mut self) {
        let db = self.store.db;
        self.propagate(db, b"");
    }

    /// Tells watchers, subscribers of keyspace events and clients that track what has happened.
    #[cold]
    pub fn flush_notifications(&mut self) {
        self.store.news = false;
        for key in std::mem::take(&mut self.store.touched_watchers) {
            if let Some(client) = self.clients.get_mut(key) {
                client.flags.set(ClientFlags::DIRTY_CAS, true);
            }
        }

        self.tracker().tell_tracking();
        self.pubsub.publish_events(&mut self.clients, &mut self.out, &mut self.store, &self.acl.users);
        self.review_budget();
        // What this took is not the next command's time.
        self.clock.restart_tick();
    }

    /// Passes the waiting effects to `record`, which appends them to the replication log.
    #[inline]
    pub fn take_effects(&mut self, record: impl FnMut(&[u8])) {
        if !self.store.propagation.bytes.is_empty() {
            // The log is trimmed, and measured, at the end of the round.
            self.memory.uncounted_bytes += self.store.propagation.read(record);
            self.store.propagation.clear_bytes();
        }
    }

    /// The effects that go only into the append-only file, each with the offset where it belongs. The caller removes those that it takes.
    #[inline]
    pub fn local_effects(&mut self) -> &mut Vec<(u64, Vec<u8>)> {
        &mut self.store.propagation.local
    }

    /// The replication log ends at this offset.
    #[inline]
    pub fn set_log_end(&mut self, offset: u64) {
        self.store.propagation.end_offset = offset;
    }

    /// The primary's stream has selected this database.
    #[inline]
    pub fn set_followed_db(&mut self, db: usize) {
        self.store.propagation.followed_db = db;
    }

    /// A reader of the log begins at its end, so the next effect selects its database first.
    pub fn begin_log_reader(&mut self) {
        self.store.propagation.forget_selected();
    }

    /// Lets messages wait for the next write, or puts those that have waited into the stream.
    #[inline]
    pub(crate) fn allow_deferring(&mut self, is_allowed: bool) {
        self.store.propagation.allow_deferring(is_allowed);
        if !is_allowed {
            self.propagate_deferred_messages();
        }
    }

    /// Puts the messages that have waited into the stream, unless that must not grow now.
    #[inline]
    pub fn propagate_deferred_messages(&mut self) {
        let may_grow = || !self.status.is_stopping && !self.pause.holds_writes(self.clock.steady_ms);
        if self.store.propagation.has_deferred_messages() && may_grow() {
            self.store.propagation.append_deferred_messages();
        }
    }

    /// Propagates encoded commands that change no data, such as a heartbeat.
    pub fn propagate_raw(&mut self, bytes: &[u8]) {
        self.store.propagation.append_raw(bytes);
    }

    /// Puts a command that changes no data into the replication stream.
    pub fn tell_replicas(&mut self, words: &[&[u8]]) {
        self.store.footprints.note_general_change();
        self.store.fx.rewrite(self.store.propagation.selected().unwrap_or(0), words);
        self.propagate_apart();
    }

    /// Whether this server may append to its stream without a client's write that has been admitted.
    pub(crate) fn may_write_by_itself(&self) -> bool {
        !self.store.is_replica && !self.conditions.any(Conditions::OF_STATUS | Conditions::PAUSED | Conditions::SCRIPT)
    }

    /// Whether the options and the role ask for committed messages.
    #[inline]
    pub(crate) fn is_told_to_commit_messages(&self) -> bool {
        self.config.quorum_commit_messages && self.status.leads_quorum && !self.is_cluster()
    }

    /// Whether a change of the data can publish a keyspace event.
    pub(crate) fn publishes_events(&self) -> bool {
        self.store.event_classes.any(Classes::KEYSPACE) || self.store.event_classes.any(Classes::KEYEVENT)
    }

    /// Whether nothing may cause a keyspace event, because the former primary's subscribers are on their way.
    pub(crate) fn holds_events(&self) -> bool {
        self.conditions.any(Conditions::AWAITS_SUBSCRIBERS) && self.publishes_events()
    }
}
