//! The steps of a [session](crate::clients::sessions) that need more than its client: its login, its scripts, its subscriptions, and
//! leaving a blocking command.

use crate::clients::moving_subscribers::{ANNOUNCEMENT, PROXIED, name_of_proxied};
use crate::clients::pause::Holder;
use crate::clients::pubsub::commands_of;
use crate::clients::receipts::has_stream_end;
use crate::clients::sessions::{Leaving, LinkTerms, is_bound, is_movable_subscriber, is_session_id};
use crate::clients::timeouts::{timeout_ms, with_timeout};
use crate::clients::{Client, ClientKey};
use crate::engine::ClientFlags;
use crate::engine::commands::connection::check_name;
use crate::engine::handlers::Handlers;
use crate::engine::{Action, Conditions, Engine};
use crate::scripts::sha_of;
use crate::table::Command;
use crate::table::request::RequestFlags;
use options::notify::Classes;
use relay::{Login, REPLAY_BYTES_MAX, RestoreError, Script, SessionToken, State, Subscription, WatchedKey, Watches};
use resp::{Args, Protocol};
use spec::{Flags, Unanswered};
use std::cmp::Ordering;

/// Whether a request may run on the next primary too, if the last one was lost before its reply.
pub fn is_repeatable(args: &Args) -> bool {
    let Ok(command) = Handlers::of_server().table.resolve(args) else { return false };
    if command.flags.has(Flags::NAMES_STREAM_END) && has_stream_end(args) {
        return false;
    }

    command.flags.has(Flags::READONLY) || command.spec.unanswered == Some(Unanswered::Repeats)
}

/// The same request with its timeout shortened by the time for which it has waited. `None` if it has no timeout.
pub fn shorten_timeout(args: &Args, waited_ms: i64) -> Option<Vec<u8>> {
    let command = Handlers::of_server().table.resolve(args).ok()?;
    with_time_left(command, args, timeout_ms(command.spec.timeout?, args)? - waited_ms)
}

/// A blocking request for the next primary, whose timeout has so much time left.
fn with_time_left(command: &Command, args: &Args, left_ms: i64) -> Option<Vec<u8>> {
    /// Rule 43: the writers resume with the reader. If it returned now, its next `$` would skip their first entries.
    const STREAM_READ_MS_MIN: i64 = 250;

    let least_ms = if command.flags.has(Flags::NAMES_STREAM_END) { STREAM_READ_MS_MIN } else { 0 };
    with_timeout(command.spec.timeout?, args, left_ms.max(least_ms))
}

impl Engine {
    /// Makes the running client the session that has this state and this token, whoever it was before. The client has the session's address.
    /// `may_vouch` says whether whoever brings the state is believed that a certificate names the user.
    ///
    /// # Errors
    /// If the session does not fit this server. The client may have lost its login then.
    pub fn restore_session(
        &mut self,
        mut state: State,
        token: &SessionToken,
        may_vouch: bool,
    ) -> Result<(), RestoreError> {
        let key = self.clients.current;
        if [&state.name, &state.lib_name, &state.lib_version].iter().any(|name| check_name(name).is_err()) {
            return Err(RestoreError::Malformed);
        }
        if state.id != 0 && !is_session_id(state.id) {
            return Err(RestoreError::Malformed);
        }
        // A client with the session's ID and address is another link of the same session. The relay has given one of the two up.
        // A proxy may have claimed any free ID, so it gives way.
        let mut earlier_link = self.clients.key_of(state.id).filter(|other| !self.clients[*other].is_proxy());
        if let Some(other) = earlier_link {
            if self.clients[other].addr != self.clients[key].addr {
                return Err(RestoreError::Id);
            }
            match self.clients[other].link_number().cmp(&token.link_number) {
                Ordering::Less => {}
                Ordering::Greater => return Err(RestoreError::Superseded),
                // A relay of an earlier release does not number its links, so either may be the one that it has kept.
                Ordering::Equal => (state.id, earlier_link) = (0, None),
            }
        }
        self.log_in_session(&state, may_vouch)?;
        if !self.may_subscribe_to_all(&token.subscriptions) {
            return Err(RestoreError::Subscription);
        }
        if !token.scripts.iter().all(|script| self.restore_script(script)) {
            return Err(RestoreError::Script);
        }
        for Subscription { kind, name } in &token.subscriptions {
            self.pubsub.add(&mut self.clients, *kind, name);
        }
        if let Some(other) = earlier_link {
            self.close(other);
        }

        let has_watched = state.transaction.has_watched;
        let watches = state.watches.take();
        self.store.db = state.db;
        self.out.protocol = if state.is_resp3 { Protocol::V3 } else { Protocol::V2 };
        self.clients.adopt_session(key, state, token, &self.scripts);
        if has_watched {
            self.restore_watches(watches);
        }
        self.store.no_touch = self.clients.caller_has(ClientFlags::NO_TOUCH);
        Ok(())
    }

    /// Rule 32: the running client is a session whose watched keys count as changed so far. It watches them again if the
    /// stream has spared them, which `watches` says, and if nothing else speaks against it.
    fn restore_watches(&mut self, watches: Option<Watches>) {
        let Some(watches) = watches.filter(|watches| watches.keys().iter().all(|key| self.can_watch_again(key))) else {
            self.clients.sessions.failed_watches += 1;
            return;
        };

        self.unwatch_all(self.clients.current);
        let selected = self.store.db;
        for WatchedKey { db, name, .. } in watches.keys() {
            self.store.db = *db;
            self.watch(name);
        }
        self.store.db = selected;
        self.note_watches();
    }

    fn can_watch_again(&self, WatchedKey { db, name, was_there }: &WatchedKey) -> bool {
        let may_select = *db == self.store.db || self.may_run(&["select", &db.to_string()]);
        let may_watch = self.clients.client().authenticated
            && may_select
            && self.client_may_send(self.clients.current, [b"watch", &name[..]].into_iter());

        // Neither an expiry nor a change behind a deviation need be in the stream.
        may_watch
            && *db < self.store.keyspace.databases()
            && self.store.kind_of(*db, name).is_some() == *was_there
            && self.store.deviation.number() == 0
    }

    /// Rule 42: whether the command of the stream with this name and this first argument is known, and changes no key but
    /// those among its arguments.
    pub fn names_keys(&self, name: &[u8], first_argument: &[u8]) -> bool {
        // A primary says `DEL` where a key has expired, whatever its clients call that command.
        let Some(command) = self.table.find_renamed(name, &self.renamed).or(self.table.find(name)) else {
            return false;
        };
        let command = command.subcommand(first_argument).unwrap_or(command);

        !command.spec.keys.is_empty() && command.program.is_none()
    }

    /// Makes the running client the user of a session with this state.
    ///
    /// # Errors
    /// If the session's login or its database is not valid here.
    pub fn log_in_session(&mut self, state: &State, may_vouch: bool) -> Result<(), RestoreError> {
        if state.db >= self.store.keyspace.databases() {
            return Err(RestoreError::Database);
        }

        let key = self.clients.current;
        self.become_default_user(key);
        let is_known = match &state.login {
            Login::Anonymous => self.clients[key].authenticated || !state.is_admitted,
            Login::Password { user, password } => self.become_user_with(key, user, password),
            Login::Certificate(_) if !may_vouch => return Err(RestoreError::Unvouched),
            Login::Certificate(user) => self.become_named_user(key, user),
        };
        if is_known { Ok(()) } else { Err(RestoreError::Login) }
    }

    pub(crate) fn may_subscribe_to_all(&self, subscriptions: &[Subscription]) -> bool {
        subscriptions.iter().all(|Subscription { kind, name }| {
            let words = [commands_of(*kind).0, name].into_iter();
            self.clients.client().authenticated && self.client_may_send(self.clients.current, words)
        })
    }

    /// The running client is a restored session whose relay has just been answered. All further output is framed.
    pub fn begin_frames(&mut self, terms: LinkTerms) {
        if terms.has_messages {
            self.message_log.promise();
        }
        self.clients.begin_frames(self.out.buf.len(), terms, &self.acl.users);
    }

    /// Caches a script of an arriving session, and returns whether that has worked.
    fn restore_script(&mut self, script: &Script) -> bool {
        let text: &[u8] = match &script.text {
            // The text is not looked at.
            Some(_) | None if self.scripts.get(&script.sha).is_some() => &[],
            // A suspended script has the interpreter.
            Some(text) if sha_of(text) == script.sha && !self.script_suspended() => text,
            Some(_) | None => return false,
        };
        self.scripts.restore_script(self.script_terms(), &script.sha, text, script.is_kept)
    }

    /// Ends a moving session here, and returns what continues it. A session that cannot move is closed instead.
    pub fn take_session(&mut self, key: ClientKey) -> Option<Leaving> {
        self.clients.take_session(key, &self.scripts)
    }

    /// This server has given up the role of primary, which it had under this replication ID. No session runs another request here.
    pub fn move_sessions(&mut self, history: &str) {
        let runs = |client: &Client| client.session.is_some() && !client.flags.any(ClientFlags::MOVING);
        let keys: Vec<_> = self.clients.iter().filter(|(_, client)| runs(client)).map(|(key, _)| key).collect();
        let is_planned = self.status.hands_over || self.pause.is_held_by(Holder::Sentinel, self.clock.steady_ms);
        let moves_subscribers = is_planned && self.clients.sessions.subscribers.is_announced();
        let proxied = self.names_of_proxied_subscribers();
        let mut subscribers = 0;
        let stream_end = self.end_of_messages();
        for key in keys {
            let is_announced = moves_subscribers && self.moves_as_subscriber(&self.clients[key]);
            if is_announced {
                subscribers += 1;
                self.clients[key].note_announced();
            }

            let mut subscriptions = Vec::new();
            if self.clients[key].can_resume_at(stream_end) || is_announced {
                // As a replica this server would deliver the next primary's messages too.
                subscriptions = self.clients[key].subscriptions.to_list();
                self.clients[key].flags.set(ClientFlags::MOVING, true);
                self.forget_subscriptions(key);
            }
            if is_bound(&self.clients[key]) && !self.clients[key].flags.any(ClientFlags::BLOCKED) {
                self.clients.close_after_reply(key);
                continue;
            }
            // Any other blocked request gets its answer or an error here, before the session moves or is closed.
            let replay = self.replay_of(key).unwrap_or_default();
            if !replay.is_empty() {
                self.cancel_big_read(key);
                self.blocking.forget(&mut self.store, key);
                self.clients[key].flags.set(ClientFlags::BLOCKED, false);
            }
            self.clients.begin_moving(key, history, replay, subscriptions);
        }
        // The subscribers come back if this server takes its role back.
        self.clients.sessions.subscribers.announce(self.clock.steady_ms, subscribers);
        self.clients.sessions.subscribers.announce_proxied(&proxied);
    }

    /// The request in which a session is blocked, as the next primary is to run it.
    fn replay_of(&self, key: ClientKey) -> Option<Vec<u8>> {
        let request = match self.clients.big_reads.waiting.get(&key) {
            Some(read) if read.sent_ahead.is_none() => Some(&read.request),
            None if self.blocking.may_be_unblocked(key) => self.blocking.request_of(key),
            Some(_) | None => None,
        };
        let args = request.map(|request| request.args()).filter(|args| args.raw().len() <= REPLAY_BYTES_MAX)?;
        let replay = self.with_rest_of_timeout(key, &args)?;

        // The blocked request has the IDs for `$` already, but not those for `+`.
        let named = self.blocking.stream_ends_of(key).and_then(|ends| ends.put_into(&replay));
        Some(named.unwrap_or(replay)).filter(|replay| replay.len() <= REPLAY_BYTES_MAX)
    }

    fn with_rest_of_timeout(&self, key: ClientKey, args: &Args) -> Option<Vec<u8>> {
        let Some(deadline_ms) = self.blocking.deadline_of(key) else { return Some(args.raw().to_vec()) };

        with_time_left(self.resolve(args).ok()?, args, deadline_ms - self.clock.steady_ms)
    }

    /// Drops the reply from `start` on, if the running request was queued and answered by the last primary.
    #[inline]
    pub(crate) fn drop_repeated_reply(&mut self, start: usize) {
        if self.client().session.as_mut().is_some_and(|session| session.take_answered_request()) {
            self.out.truncate(start);
        }
    }

    /// Whether a request that this server's disk would refuse waits for the next primary instead. A script that declares
    /// no flags may write too.
    #[inline]
    pub(crate) fn waits_for_successor(&self, command: &Command, request_flags: RequestFlags) -> bool {
        self.conditions.any(Conditions::AWAITS_SUCCESSOR)
            && self.clients.client().has_receipts()
            && (request_flags.any.any(Flags::WRITE | Flags::MAY_REPLICATE) || command.flags.has(Flags::HEALTH))
    }

    // Subscribers in a planned failover.

    /// The clients of a stopping server's own port are about to lose their connections, so the next primary must not wait for them.
    fn moves_as_subscriber(&self, client: &Client) -> bool {
        is_movable_subscriber(client) && (client.is_relay_link() || !self.status.is_stopping)
    }

    /// The names of the subscribers that proxies will bring, one after another.
    fn names_of_proxied_subscribers(&self) -> Vec<u8> {
        let proxied = self.clients.iter().filter(|(_, client)| client.is_proxy() && self.moves_as_subscriber(client));
        proxied.filter_map(|(_, client)| client.tag()).flat_map(|tag| name_of_proxied(tag).to_le_bytes()).collect()
    }

    /// A planned failover begins: tells the replicas how many subscribers the next primary is to wait for.
    pub(crate) fn announce_subscribers(&mut self) {
        if self.store.is_replica {
            return;
        }
        let count = self.clients.iter().filter(|(_, client)| self.moves_as_subscriber(client)).count();
        // An announcement of 0 cancels that of a failover which was called off.
        if count > 0 || self.clients.sessions.subscribers.is_announced() {
            self.clients.sessions.subscribers.announce(self.clock.steady_ms, count);
            self.propagate_announcement(format!("{ANNOUNCEMENT}{count}").as_bytes());

            let proxied = self.names_of_proxied_subscribers();
            if !proxied.is_empty() {
                self.clients.sessions.subscribers.announce_proxied(&proxied);
                self.propagate_announcement(&[PROXIED, &proxied].concat());
            }

            // The successor must acknowledge this too, and would otherwise do so only within a second.
            self.clients.actions.push_back(Action::AskReplicas);
        }
    }

    /// Like a message, an announcement goes into the stream although it changes no data.
    fn propagate_announcement(&mut self, text: &[u8]) {
        let mut request = Vec::new();
        resp::encode_command(&mut request, [b"PING", text].into_iter());
        self.store.fx.always();
        self.propagate(self.store.propagation.selected().unwrap_or(0), &request);
    }

    /// The server's role has changed.
    pub(crate) fn expect_subscribers(&mut self) {
        if self.store.is_replica {
            self.clients.sessions.subscribers.demote();
        } else {
            self.clients.sessions.subscribers.promote(self.clock.steady_ms);
        }
        self.review_subscribers();
    }

    /// The session with this client ID and these subscriptions has come from this server's predecessor. Returns whether it has missed
    /// no message.
    pub fn admit_subscriber(&mut self, id: u64, subscriptions: &[Subscription]) -> bool {
        let has_missed_nothing = self.clients.sessions.subscribers.admit(self.clock.steady_ms, id, subscriptions);
        self.review_subscribers();
        has_missed_nothing
    }

    /// The same for a proxy's session, whose last link had this tag.
    pub fn admit_proxy_subscriber(&mut self, earlier: Option<relay::Tag>, subscriptions: &[Subscription]) -> bool {
        let subscribers = &mut self.clients.sessions.subscribers;
        let has_missed_nothing =
            subscribers.admit_proxied(self.clock.steady_ms, earlier.map(name_of_proxied), subscriptions);
        self.review_subscribers();
        has_missed_nothing
    }

    /// Cancels the announcement that this primary has taken, and ends the wait for subscribers when its time is up.
    /// Call it with each tick.
    pub fn tick_subscribers(&mut self) {
        if self.may_write_by_itself() && self.clients.sessions.subscribers.take_cancellation() {
            self.propagate_announcement(format!("{ANNOUNCEMENT}0").as_bytes());
        }

        if self.clients.sessions.subscribers.are_expected() || self.conditions.any(Conditions::AWAITS_SUBSCRIBERS) {
            let sessions = &mut self.clients.sessions;
            sessions.subscribers.advance(self.clock.steady_ms - sessions.grace_ms);
            self.review_subscribers();
        }
    }

    fn review_subscribers(&mut self) {
        let holds = self.clients.sessions.subscribers.hold_publishing();
        if holds != self.conditions.any(Conditions::AWAITS_SUBSCRIBERS) {
            self.conditions.set(Conditions::AWAITS_SUBSCRIBERS, holds);
            self.freeze_while_paused();
            if !holds {
                self.clients.actions.push_back(Action::ResumePostponed);
            }
        }
    }

    /// Whether a change of the data can publish a keyspace event.
    pub(crate) fn publishes_events(&self) -> bool {
        self.store.event_classes.any(Classes::KEYSPACE) || self.store.event_classes.any(Classes::KEYEVENT)
    }

    /// Whether nothing may cause a keyspace event, because the former primary's subscribers are on their way.
    pub(crate) fn holds_events(&self) -> bool {
        self.conditions.any(Conditions::AWAITS_SUBSCRIBERS) && self.publishes_events()
    }

    /// Whether a request has to wait, because it could publish a message before the former primary's subscribers are here.
    #[inline]
    pub(crate) fn waits_for_subscribers(&self, command: &Command, request_flags: RequestFlags) -> bool {
        // A script that declares its flags counts as a write, and so does a transaction with such a script.
        let may_hide_message = || command.program.is_some() || command.flags.has(Flags::RUNS_QUEUED);
        let reports_misses = || self.publishes_events() && self.store.event_classes.any(Classes::KEY_MISS);
        self.conditions.any(Conditions::AWAITS_SUBSCRIBERS)
            && (request_flags.any.has(Flags::MAY_REPLICATE)
                || request_flags.any.has(Flags::USES_DATA) && reports_misses()
                || request_flags.any.has(Flags::WRITE) && (may_hide_message() || self.publishes_events()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::Kept;

    #[test]
    fn only_a_stream_reader_waits_a_moment_after_a_move_that_has_outlasted_its_timeout() {
        for (request, expected) in [
            ("XREAD BLOCK 100 STREAMS log 5-1", "XREAD BLOCK 250 STREAMS log 5-1"),
            ("XREAD BLOCK 5000 STREAMS log 5-1", "XREAD BLOCK 4000 STREAMS log 5-1"),
            ("BRPOP jobs 1.1", "BRPOP jobs 0.100"),
        ] {
            let [request, expected] = [request, expected]
                .map(|line| Kept::of_words(line.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter()));
            assert_eq!(shorten_timeout(&request.args(), 1000).unwrap(), expected.args().raw());
        }
    }
}
