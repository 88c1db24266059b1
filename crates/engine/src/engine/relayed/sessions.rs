//! The steps of a [session](crate::clients::sessions) that need more than its client: its login, its scripts, its subscriptions, and
//! leaving a blocking command.

use super::Relayed;
use super::messages::end_of_messages;
use crate::clients::action::Action;
use crate::clients::moving_subscribers::{ANNOUNCEMENT, PROXIED, name_of_proxied};
use crate::clients::pause::Holder;
use crate::clients::pubsub::commands_of;
use crate::clients::sessions::{Leaving, LinkTerms, is_bound, is_movable_subscriber, is_session_id};
use crate::clients::timeouts::with_timeout;
use crate::clients::tracking::Interest;
use crate::clients::{Client, ClientFlags, ClientKey};
use crate::engine::big_reads::Workers;
use crate::engine::core::client_lines::check_name;
use crate::engine::core::{Conditions, Core};
use crate::scripts::sha_of;
use crate::table::Command;
use crate::table::request::RequestFlags;
use options::notify::Classes;
use relay::{
    Login, Owner, REPLAY_BYTES_MAX, RestoreError, Script, SessionToken, State, Subscription, Tag, WatchedKey, Watches,
};
use resp::{Args, Protocol};
use spec::Flags;

/// A blocking request for the next primary, whose timeout has so much time left.
pub(crate) fn with_time_left(command: &Command, args: &Args, left_ms: i64) -> Option<Vec<u8>> {
    /// Rule 43: the writers resume with the reader. If it returned now, its next `$` would skip their first entries.
    const STREAM_READ_MS_MIN: i64 = 250;

    let least_ms = if command.flags.has(Flags::NAMES_STREAM_END) { STREAM_READ_MS_MIN } else { 0 };
    with_timeout(command.spec.timeout?, args, left_ms.max(least_ms))
}

impl Relayed {
    /// The running client is a restored session whose relay has just been answered. All further output is framed.
    pub fn begin_frames(&mut self, core: &mut Core, terms: LinkTerms) {
        if terms.has_messages {
            self.messages.promise();
        }
        core.clients.begin_frames(core.out.buf.len(), terms, &core.acl.users);
    }
}

/// Makes the running client the session that has this state and this token, whoever it was before. The client has the session's address.
/// `may_vouch` says whether whoever brings the state is believed that a certificate names the user.
///
/// # Errors
/// If the session does not fit this server. The client may have lost its login then.
pub fn restore_session(
    core: &mut Core,
    mut state: State,
    token: &SessionToken,
    may_vouch: bool,
) -> Result<(), RestoreError> {
    let key = core.clients.current;
    if [&state.name, &state.lib_name, &state.lib_version].iter().any(|name| check_name(name).is_err()) {
        return Err(RestoreError::Malformed);
    }
    if state.id != 0 && !is_session_id(state.id) {
        return Err(RestoreError::Malformed);
    }
    // A client with the session's ID and address is another link of the same session. The relay has given one of the two up.
    // A proxy may have claimed any free ID, so it gives way.
    let earlier_link = core.clients.key_of(state.id).filter(|other| !core.clients[*other].is_proxy());
    if let Some(other) = earlier_link {
        if core.clients[other].addr != core.clients[key].addr {
            return Err(RestoreError::Id);
        }
        if core.clients[other].link_number() >= token.link_number {
            return Err(RestoreError::Superseded);
        }
    }
    log_in_session(core, &state, may_vouch)?;
    if !may_subscribe_to_all(core, &token.subscriptions) {
        return Err(RestoreError::Subscription);
    }
    let interest = state.tracking_mode.as_deref().map(|mode| interest_of(core, mode)).transpose()?;
    if !token.scripts.iter().all(|script| restore_script(core, script)) {
        return Err(RestoreError::Script);
    }
    for Subscription { kind, name } in &token.subscriptions {
        core.pubsub.add(&mut core.clients, *kind, name);
    }
    if let Some(other) = earlier_link {
        core.close(other);
    }

    let has_watched = state.transaction.has_watched;
    let watches = state.watches.take();
    core.store.db = state.db;
    core.out.protocol = if state.is_resp3 { Protocol::V3 } else { Protocol::V2 };
    core.clients.adopt_session(key, state, token, &core.scripts);
    if has_watched {
        restore_watches(core, watches);
    }
    if let Some(interest) = interest {
        core.tracker().track(interest);
    }
    core.store.no_touch = core.clients.caller_has(ClientFlags::NO_TOUCH);
    Ok(())
}

/// Rule 47: what the running client is to track, as a session with this mode.
fn interest_of(core: &Core, mode: &[u8]) -> Result<Interest, RestoreError> {
    let client = core.clients.client();
    let may_track = client.authenticated && client.tracking.is_none() && core.may_run(&["client", "tracking", "on"]);
    if !may_track {
        return Err(RestoreError::Tracking);
    }
    Interest::decode(mode).ok_or(RestoreError::Tracking)
}

/// Rule 32: the running client is a session whose watched keys count as changed so far. It watches them again if the
/// stream has spared them, which `watches` says, and if nothing else speaks against it.
fn restore_watches(core: &mut Core, watches: Option<Watches>) {
    let Some(watches) = watches.filter(|watches| watches.keys().iter().all(|key| can_watch_again(core, key))) else {
        core.clients.sessions.failed_watches += 1;
        return;
    };

    core.unwatch_all(core.clients.current);
    let selected = core.store.db;
    for WatchedKey { db, name, .. } in watches.keys() {
        core.store.db = *db;
        core.watch(name);
    }
    core.store.db = selected;
    core.note_watches();
}

fn can_watch_again(core: &Core, WatchedKey { db, name, was_there }: &WatchedKey) -> bool {
    let may_select = *db == core.store.db || core.may_run(&["select", &db.to_string()]);
    let may_watch =
        core.clients.client().authenticated && may_select && core.may_watch(core.clients.current, *db, name);

    // Neither an expiry nor a change behind a deviation need be in the stream.
    may_watch
        && *db < core.store.keyspace.databases()
        && core.store.kind_of(*db, name).is_some() == *was_there
        && core.store.deviation.number() == 0
}

/// Rule 42: whether the command of the stream with this name and this first argument is known, and changes no key but
/// those among its arguments.
pub fn names_keys(core: &Core, name: &[u8], first_argument: &[u8]) -> bool {
    // A primary says `DEL` where a key has expired, whatever its clients call that command.
    let Some(command) = core.table.find_renamed(name, &core.renamed).or(core.table.find(name)) else {
        return false;
    };
    let command = command.subcommand(first_argument).unwrap_or(command);

    !command.spec.keys.is_empty() && command.program.is_none()
}

/// Makes the running client the user of a session with this state.
///
/// # Errors
/// If the session's login or its database is not valid here.
pub fn log_in_session(core: &mut Core, state: &State, may_vouch: bool) -> Result<(), RestoreError> {
    if state.db >= core.store.keyspace.databases() {
        return Err(RestoreError::Database);
    }

    let key = core.clients.current;
    core.become_default_user(key);
    let is_known = match &state.login {
        Login::Anonymous => core.clients[key].authenticated || !state.is_admitted,
        Login::Password { user, password } => core.become_user_with(key, user, password),
        Login::Certificate(_) if !may_vouch => return Err(RestoreError::Unvouched),
        Login::Certificate(user) => core.become_named_user(key, user),
    };
    if is_known { Ok(()) } else { Err(RestoreError::Login) }
}

pub(crate) fn may_subscribe_to_all(core: &Core, subscriptions: &[Subscription]) -> bool {
    subscriptions.iter().all(|Subscription { kind, name }| {
        let words = [commands_of(*kind).0, name].into_iter();
        core.clients.client().authenticated && core.client_may_send(core.clients.current, words)
    })
}

/// Caches a script of an arriving session, and returns whether that has worked.
fn restore_script(core: &mut Core, script: &Script) -> bool {
    let text: &[u8] = match &script.text {
        // The text is not looked at.
        Some(_) | None if core.scripts.get(&script.sha).is_some() => &[],
        // A suspended script has the interpreter.
        Some(text) if sha_of(text) == script.sha && !core.script_suspended() => text,
        Some(_) | None => return false,
    };
    core.scripts.restore_script(core.script_terms(), &script.sha, text, script.is_kept)
}

/// Ends a moving session here, and returns what continues it. A session that cannot move is closed instead.
pub fn take_session(core: &mut Core, key: ClientKey) -> Option<Leaving> {
    core.clients.take_session(key, &core.scripts)
}

/// This server has given up the role of primary, which it had under this replication ID. No session runs another request here.
pub fn move_sessions(core: &mut Core, workers: &Workers, history: &str) {
    let runs = |client: &Client| client.session.is_some() && !client.flags.any(ClientFlags::MOVING);
    let keys: Vec<_> = core.clients.iter().filter(|(_, client)| runs(client)).map(|(key, _)| key).collect();
    let is_planned = core.status.hands_over || core.pause.is_held_by(Holder::Sentinel, core.clock.steady_ms);
    let moves_subscribers = is_planned && core.clients.sessions.subscribers.is_announced();
    let proxied = names_of_proxied_subscribers(core);
    let mut subscribers = 0;
    let stream_end = end_of_messages(core);
    for key in keys {
        let is_announced = moves_subscribers && moves_as_subscriber(core, &core.clients[key]);
        if is_announced {
            subscribers += 1;
            core.clients[key].note_announced();
        }

        let mut subscriptions = Vec::new();
        if core.clients[key].can_resume_at(stream_end) || is_announced {
            // As a replica this server would deliver the next primary's messages too.
            subscriptions = core.clients[key].subscriptions.to_list();
            core.clients[key].flags.set(ClientFlags::MOVING, true);
            core.forget_subscriptions(key);
        }
        if is_bound(&core.clients[key]) && !core.clients[key].flags.any(ClientFlags::BLOCKED) {
            core.clients.close_after_reply(key);
            continue;
        }
        // Any other blocked request gets its answer or an error here, before the session moves or is closed.
        let replay = replay_of(core, key).unwrap_or_default();
        if !replay.is_empty() {
            workers.cancel_big_read(core, key);
            core.blocking.forget(&mut core.store, key);
            core.clients[key].flags.set(ClientFlags::BLOCKED, false);
        }
        core.clients.begin_moving(key, history, replay, subscriptions);
    }
    // The subscribers come back if this server takes its role back.
    core.clients.sessions.subscribers.announce(core.clock.steady_ms, subscribers);
    core.clients.sessions.subscribers.announce_proxied(&proxied);
}

/// The request in which a session is blocked, as the next primary is to run it.
fn replay_of(core: &Core, key: ClientKey) -> Option<Vec<u8>> {
    let request = match core.clients.big_reads.waiting.get(&key) {
        Some(read) if read.sent_ahead.is_none() => Some(&read.request),
        None if core.blocking.may_be_unblocked(key) => core.blocking.request_of(key),
        Some(_) | None => None,
    };
    let args = request.map(|request| request.args()).filter(|args| args.raw().len() <= REPLAY_BYTES_MAX)?;
    let replay = with_rest_of_timeout(core, key, &args)?;

    // The blocked request has the IDs for `$` already, but not those for `+`.
    let named = core.blocking.stream_ends_of(key).and_then(|ends| ends.put_into(&replay));
    Some(named.unwrap_or(replay)).filter(|replay| replay.len() <= REPLAY_BYTES_MAX)
}

fn with_rest_of_timeout(core: &Core, key: ClientKey, args: &Args) -> Option<Vec<u8>> {
    let Some(deadline_ms) = core.blocking.deadline_of(key) else { return Some(args.raw().to_vec()) };

    with_time_left(core.resolve(args).ok()?, args, deadline_ms - core.clock.steady_ms)
}

/// Drops the reply from `start` on, if the running request was queued and answered by the last primary.
#[inline]
pub(crate) fn drop_repeated_reply(core: &mut Core, start: usize) {
    if core.client().session.as_mut().is_some_and(|session| session.take_answered_request()) {
        core.out.truncate(start);
    }
}

/// Whether a request that this server's disk would refuse waits for the next primary instead. A script that declares
/// no flags may write too.
#[inline]
pub(crate) fn waits_for_successor(core: &Core, command: &Command, request_flags: RequestFlags) -> bool {
    core.conditions.any(Conditions::AWAITS_SUCCESSOR)
        && core.clients.client().has_receipts()
        && (request_flags.any.any(Flags::WRITE | Flags::MAY_REPLICATE) || command.flags.has(Flags::HEALTH))
}

// Subscribers in a planned failover.

/// The clients of a stopping server's own port are about to lose their connections, so the next primary must not wait for them.
fn moves_as_subscriber(core: &Core, client: &Client) -> bool {
    is_movable_subscriber(client) && (client.is_relay_link() || !core.status.is_stopping)
}

/// The names of the subscribers that proxies will bring, one after another.
fn names_of_proxied_subscribers(core: &Core) -> Vec<u8> {
    let proxied = core.clients.iter().filter(|(_, client)| client.is_proxy() && moves_as_subscriber(core, client));
    proxied.filter_map(|(_, client)| client.tag()).flat_map(|tag| name_of_proxied(tag).to_le_bytes()).collect()
}

/// A planned failover begins: tells the replicas how many subscribers the next primary is to wait for.
pub(crate) fn announce_subscribers(core: &mut Core) {
    if core.store.is_replica {
        return;
    }
    let count = core.clients.iter().filter(|(_, client)| moves_as_subscriber(core, client)).count();
    // An announcement of 0 cancels that of a failover which was called off.
    if count > 0 || core.clients.sessions.subscribers.is_announced() {
        core.clients.sessions.subscribers.announce(core.clock.steady_ms, count);
        propagate_announcement(core, format!("{ANNOUNCEMENT}{count}").as_bytes());

        let proxied = names_of_proxied_subscribers(core);
        if !proxied.is_empty() {
            core.clients.sessions.subscribers.announce_proxied(&proxied);
            propagate_announcement(core, &[PROXIED, &proxied].concat());
        }

        // The successor must acknowledge this too, and would otherwise do so only within a second.
        core.clients.actions.push_back(Action::AskReplicas);
    }
}

/// Like a message, an announcement goes into the stream although it changes no data.
fn propagate_announcement(core: &mut Core, text: &[u8]) {
    let mut request = Vec::new();
    resp::encode_command(&mut request, [b"PING", text].into_iter());
    core.store.fx.always();
    core.propagate(core.store.propagation.selected().unwrap_or(0), &request);
}

/// The server's role has changed.
pub(crate) fn expect_subscribers(core: &mut Core) {
    if core.store.is_replica {
        core.clients.sessions.subscribers.demote();
    } else {
        core.clients.sessions.subscribers.promote(core.clock.steady_ms);
    }
    review_subscribers(core);
}

/// The session with this client ID and these subscriptions has come from this server's predecessor. Returns whether it has missed
/// no message.
pub fn admit_subscriber(core: &mut Core, id: u64, subscriptions: &[Subscription]) -> bool {
    let has_missed_nothing = core.clients.sessions.subscribers.admit(core.clock.steady_ms, id, subscriptions);
    review_subscribers(core);
    has_missed_nothing
}

/// The same for a proxy's session, whose last link had this tag.
pub fn admit_proxy_subscriber(core: &mut Core, earlier: Option<relay::Tag>, subscriptions: &[Subscription]) -> bool {
    let subscribers = &mut core.clients.sessions.subscribers;
    let has_missed_nothing =
        subscribers.admit_proxied(core.clock.steady_ms, earlier.map(name_of_proxied), subscriptions);
    review_subscribers(core);
    has_missed_nothing
}

/// Cancels the announcement that this primary has taken, and ends the wait for subscribers when its time is up.
/// Call it with each tick.
pub fn tick_subscribers(core: &mut Core) {
    if core.may_write_by_itself() && core.clients.sessions.subscribers.take_cancellation() {
        propagate_announcement(core, format!("{ANNOUNCEMENT}0").as_bytes());
    }

    if core.clients.sessions.subscribers.are_expected() || core.conditions.any(Conditions::AWAITS_SUBSCRIBERS) {
        let sessions = &mut core.clients.sessions;
        sessions.subscribers.advance(core.clock.steady_ms - sessions.grace_ms);
        review_subscribers(core);
    }
}

fn review_subscribers(core: &mut Core) {
    let holds = core.clients.sessions.subscribers.hold_publishing();
    if holds != core.conditions.any(Conditions::AWAITS_SUBSCRIBERS) {
        core.conditions.set(Conditions::AWAITS_SUBSCRIBERS, holds);
        core.freeze_while_paused();
        if !holds {
            core.clients.actions.push_back(Action::ResumePostponed);
        }
    }
}

/// Whether a request has to wait, because it could publish a message before the former primary's subscribers are here.
#[inline]
pub(crate) fn waits_for_subscribers(core: &Core, command: &Command, request_flags: RequestFlags) -> bool {
    // A script that declares its flags counts as a write, and so does a transaction with such a script.
    let may_hide_message = || command.program.is_some() || command.flags.has(Flags::RUNS_QUEUED);
    let reports_misses = || core.publishes_events() && core.store.event_classes.any(Classes::KEY_MISS);
    core.conditions.any(Conditions::AWAITS_SUBSCRIBERS)
        && (request_flags.any.has(Flags::MAY_REPLICATE)
            || request_flags.any.has(Flags::USES_DATA) && reports_misses()
            || request_flags.any.has(Flags::WRITE) && (may_hide_message() || core.publishes_events()))
}

/// Rule 1: whose receipts a link with this tag gets while it is the running client's user.
pub fn owner_of_receipts(core: &Core, tag: Tag) -> Owner {
    tag.owner(core.acl.users.name(core.clients.client().user))
}
