//! Whether a request runs now: a pure decision, taken from flags alone.
//!
//! The commands that most requests name never come here: nothing is refused unless a condition holds or the client is special
//! (see [`Conditions`] and [`ClientFlags::SPECIAL`]). `EXEC` is judged by all that it is about to run, which is added up while
//! commands are queued:
//!
//! ```text
//! MULTI                 any = {}              all = everything
//! SET k v    (queued)   any = write denyoom   all = write denyoom
//! PING       (queued)   any = write denyoom … all = {}
//! EXEC       judged as  any of its commands writes, not all of them may run while loading
//! ```

use super::{Conditions, Core};
use crate::clients::ClientFlags;
use crate::clients::pause::{Holder, Pause};
use crate::error::{self, Error};
use crate::table::request::RequestFlags;
use resp::Protocol;
use spec::Flags;

/// What a decision depends on besides the request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Context<'a> {
    /// What writers get while [`Conditions::MISCONF`] holds.
    pub disk_error: &'a Error,
    /// Conditions of the server.
    pub conditions: Conditions,
    /// Who asks.
    pub client: ClientFlags,
    /// What the client speaks.
    pub protocol: Protocol,
    /// Whether memory is below `maxmemory`, or could be brought below it.
    pub memory_fits: bool,
    /// What is held back for a while.
    pub pause: Pause,
    /// Whether there is a primary, which has the data that we have or newer.
    pub follows: bool,
    /// The time on the clock that nobody sets, milliseconds.
    pub steady_ms: i64,
}

/// What becomes of a request before it runs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It runs.
    Run,
    /// It is answered with an error.
    Refuse(Error),
    /// It is given again later.
    Postpone,
    /// A script is in the middle of its work: the request waits for its end, or is told why it cannot.
    Busy,
    /// It waits for EXEC.
    Queue,
    /// It is for our primary, whose address is the answer.
    Redirect,
    /// It is not run and not answered: its client is being closed.
    Drop,
    /// Our primary sent it, and no replication stream holds such a command: the link is broken.
    BreakStream,
}

/// Decides on the request that `name` names, for errors that tell it.
pub(crate) fn decide(name: &str, own: Flags, request_flags: RequestFlags, now: &Context) -> Verdict {
    use Verdict::*;
    let Context { conditions, client, .. } = *now;
    if client.any(ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY) {
        return Drop;
    }
    if client.any(ClientFlags::MOVING | ClientFlags::UNHEARD) {
        return Postpone;
    }
    if conditions.any(Conditions::SCRIPT) && !own.has(Flags::ALLOW_BUSY) {
        return Busy;
    }

    let is_replica = client.any(ClientFlags::REPLICA);
    let uses_data = Flags::WRITE | Flags::READONLY | Flags::MAY_REPLICATE;
    if (is_replica || client.any(ClientFlags::MONITOR)) && own.any(uses_data) {
        return Refuse(Error::fixed("ERR Replica can't interact with the keyspace"));
    }

    let from_primary = client.any(ClientFlags::PRIMARY);
    if from_primary && !own.has(Flags::STREAMED) {
        return BreakStream;
    }
    if conditions.any(Conditions::NO_QUORUM) && !from_primary && request_flags.any.has(Flags::USES_DATA) {
        return Refuse(conditions.no_quorum());
    }

    let writes = request_flags.any.has(Flags::WRITE);
    let reads_elsewhere = request_flags.any.has(Flags::READONLY) && !client.any(ClientFlags::READONLY);
    if client.any(ClientFlags::REDIRECTED) && now.follows && !from_primary && (writes || reads_elsewhere) {
        // While the role is handed over the new primary would send the client back.
        return if now.pause.is_held_by(Holder::Failover, now.steady_ms) { Postpone } else { Redirect };
    }

    if !from_primary {
        if let Some(error) = unable_to_write(writes, own, request_flags, now) {
            return Refuse(error);
        }
        if client.any(ClientFlags::PUBSUB) && now.protocol == Protocol::V2 && !own.has(Flags::SUBSCRIBED) {
            return Refuse(Error::new(format!(
                "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
            )));
        }
        if let Some(error) = unable_to_read(own, request_flags, conditions) {
            return Refuse(error);
        }
    }

    let queues = client.any(ClientFlags::MULTI);
    if queues && own.has(Flags::NO_MULTI) {
        return Refuse(Error::fixed("ERR Command not allowed inside a transaction"));
    }

    let may_replicate = writes || request_flags.any.has(Flags::MAY_REPLICATE);
    if conditions.any(Conditions::PAUSED) && !is_replica && now.pause.holds(now.steady_ms, may_replicate) {
        return Postpone;
    }

    // After a gap the reply to a read waits for a probe anyway. A slow read would make another gap, and so starve the writes.
    if conditions.any(Conditions::PAUSED)
        && request_flags.any.has(Flags::USES_DATA)
        && now.pause.is_held_by(Holder::Waking, now.steady_ms)
    {
        return Postpone;
    }

    // A session can move only with no reply that still waits for a commit quorum. The next primary has been told
    // how many subscribers to expect, so their number must not change either.
    if client.any(ClientFlags::SESSION)
        && conditions.any(Conditions::PAUSED)
        && (own | request_flags.any)
            .any(Flags::USES_DATA | Flags::RUNS_QUEUED | Flags::OPENS_TRANSACTION | Flags::PUBSUB)
        && [Holder::Failover, Holder::Sentinel].iter().any(|holder| now.pause.is_held_by(*holder, now.steady_ms))
    {
        return Postpone;
    }

    if queues && !own.has(Flags::IN_MULTI) { Queue } else { Run }
}

impl Core {
    /// The code of the error that a client's `SET` would get now, or `PAUSED` if it would wait. It runs nothing.
    pub fn write_obstacle(&self) -> Option<String> {
        let flags = self.table.find_full(b"set").expect("SET is in the table").flags;
        let now = Context {
            disk_error: &self.status.disk_error,
            conditions: self.conditions,
            client: ClientFlags::default(),
            protocol: Protocol::V2,
            memory_fits: !self.lacks_room(),
            pause: self.pause,
            follows: false,
            steady_ms: self.clock.steady_ms,
        };

        match decide("set", flags, RequestFlags::of(flags), &now) {
            Verdict::Refuse(error) => Some(String::from_utf8_lossy(error.code()).into_owned()),
            Verdict::Postpone => Some("PAUSED".into()),
            // A script that is suspended for a moment is no obstacle.
            Verdict::Busy
            | Verdict::Run
            | Verdict::Queue
            | Verdict::Redirect
            | Verdict::Drop
            | Verdict::BreakStream => None,
        }
    }
}

/// Why the server takes no writes, or nothing that needs memory.
fn unable_to_write(writes: bool, own: Flags, request_flags: RequestFlags, now: &Context) -> Option<Error> {
    // A transaction that is being queued takes memory whatever it holds.
    let queues = now.client.any(ClientFlags::MULTI) && !own.has(Flags::IN_MULTI);
    if !now.memory_fits && (queues || request_flags.any.has(Flags::DENYOOM)) {
        return Some(error::OOM);
    }
    if (writes || own.has(Flags::HEALTH)) && now.conditions.any(Conditions::MISCONF) {
        return Some(now.disk_error.clone());
    }
    if writes && now.conditions.any(Conditions::FEW_REPLICAS) {
        return Some(now.conditions.too_few_replicas());
    }
    (writes && now.conditions.any(Conditions::READ_ONLY)).then_some(error::READ_ONLY)
}

/// Why the server's data cannot be asked.
fn unable_to_read(own: Flags, request_flags: RequestFlags, conditions: Conditions) -> Option<Error> {
    if conditions.any(Conditions::STALE) && !request_flags.all.has(Flags::STALE) {
        return Some(error::MASTER_DOWN);
    }

    let allowed = if conditions.any(Conditions::RECEIVING) { Flags::WHILE_RECEIVING } else { Flags::LOADING };
    if conditions.any(Conditions::LOADING) && !request_flags.all.has(allowed) {
        return Some(if conditions.any(Conditions::ASKING) { error::ASKING } else { error::LOADING });
    }
    let refused = own.has(Flags::NO_ASYNC_LOADING) && !own.has(Flags::WHILE_RECEIVING);
    (conditions.any(Conditions::ASYNC_LOADING) && refused).then_some(error::LOADING)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::server_commands;

    fn check(request: &[&str], client: ClientFlags, conditions: Conditions, expected: &Verdict) {
        let flags = |name: &str| server_commands().find_full(name.as_bytes()).unwrap().flags;
        let own = flags(request[0]);
        let queued = request[1..].iter().map(|name| RequestFlags::of(flags(name)));
        let request_flags = queued.fold(RequestFlags::of(own), RequestFlags::and);
        let now = Context {
            disk_error: &error::MISCONF,
            conditions,
            client,
            protocol: Protocol::V2,
            memory_fits: !conditions.any(Conditions::MEMORY),
            pause: Pause::default(),
            follows: conditions.any(Conditions::READ_ONLY),
            steady_ms: 1,
        };
        assert_eq!(decide(request[0], own, request_flags, &now), *expected, "{request:?}");
    }

    fn gate(gate: Conditions) -> Conditions {
        gate
    }

    #[test]
    fn a_primary_that_has_woken_postpones_reads_of_the_data_too() {
        let cases = [
            (Holder::Waking, "lcs", Verdict::Postpone),
            (Holder::Waking, "eval_ro", Verdict::Postpone),
            (Holder::Waking, "ping", Verdict::Run),
            (Holder::Waking, "info", Verdict::Run),
            (Holder::Shutdown, "lcs", Verdict::Run),
        ];
        for (holder, name, expected) in cases {
            let flags = server_commands().find_full(name.as_bytes()).unwrap().flags;
            let mut pause = Pause::default();
            pause.begin(holder, i64::MAX, true);

            let now = Context {
                disk_error: &error::MISCONF,
                conditions: Conditions::PAUSED,
                client: ClientFlags::default(),
                protocol: Protocol::V2,
                memory_fits: true,
                pause,
                follows: false,
                steady_ms: 1,
            };
            assert_eq!(decide(name, flags, RequestFlags::of(flags), &now), expected, "{holder:?} {name}");
        }
    }

    #[test]
    fn exec_is_judged_by_what_it_runs() {
        let (nobody, refuse) = (ClientFlags::MULTI, Verdict::Refuse);
        check(&["exec", "get"], nobody, gate(Conditions::READ_ONLY), &Verdict::Run);
        check(&["exec", "get", "set"], nobody, gate(Conditions::READ_ONLY), &refuse(error::READ_ONLY));
        check(&["exec", "del"], nobody, gate(Conditions::MEMORY), &Verdict::Run);
        check(&["exec", "del", "set"], nobody, gate(Conditions::MEMORY), &refuse(error::OOM));
        check(&["exec", "info"], nobody, gate(Conditions::LOADING), &Verdict::Run);
        check(&["exec", "info", "get"], nobody, gate(Conditions::LOADING), &refuse(error::LOADING));
        check(&["exec", "get"], nobody, gate(Conditions::STALE), &refuse(error::MASTER_DOWN));
    }

    #[test]
    fn nothing_is_queued_without_memory_for_it() {
        check(&["get"], ClientFlags::MULTI, gate(Conditions::MEMORY), &Verdict::Refuse(error::OOM));
        for name in ["exec", "discard", "quit", "reset"] {
            check(&[name], ClientFlags::MULTI, gate(Conditions::MEMORY), &Verdict::Run);
        }
    }

    #[test]
    fn transactions_queue_all_but_what_ends_them() {
        check(&["set"], ClientFlags::MULTI, Conditions::default(), &Verdict::Queue);
        for name in ["exec", "discard", "multi", "watch", "quit", "reset"] {
            check(&[name], ClientFlags::MULTI, Conditions::default(), &Verdict::Run);
        }
    }

    #[test]
    fn a_primary_is_obeyed_in_what_it_streams_and_not_believed_in_the_rest() {
        let closed = Conditions::READ_ONLY | Conditions::MISCONF | Conditions::FEW_REPLICAS | Conditions::MEMORY;
        check(&["set"], ClientFlags::PRIMARY, closed, &Verdict::Run);
        check(&["subscribe"], ClientFlags::PRIMARY, Conditions::default(), &Verdict::BreakStream);
    }

    #[test]
    fn a_replica_reaches_no_data_not_even_by_a_script() {
        let refused = Verdict::Refuse(Error::fixed("ERR Replica can't interact with the keyspace"));
        for name in ["get", "set", "eval", "fcall", "publish"] {
            check(&[name], ClientFlags::REPLICA, Conditions::default(), &refused);
        }
        check(&["ping"], ClientFlags::REPLICA, Conditions::default(), &Verdict::Run);
    }

    #[test]
    fn who_wants_it_is_sent_to_the_primary() {
        let (wants, replica) = (ClientFlags::REDIRECTED, gate(Conditions::READ_ONLY));
        check(&["get"], wants, Conditions::default(), &Verdict::Run);
        check(&["ping"], wants, replica, &Verdict::Run);
        check(&["exec", "get"], wants | ClientFlags::MULTI, replica, &Verdict::Redirect);
        for (name, in_readonly_mode) in [("get", Verdict::Run), ("set", Verdict::Redirect)] {
            check(&[name], wants, replica, &Verdict::Redirect);
            check(&[name], wants | ClientFlags::READONLY, replica, &in_readonly_mode);
        }
    }

    #[test]
    fn replicaof_is_heard_while_a_full_sync_comes_in() {
        check(&["replicaof"], ClientFlags::default(), Conditions::LOADING | Conditions::RECEIVING, &Verdict::Run);
        check(&["replicaof"], ClientFlags::default(), Conditions::LOADING, &Verdict::Refuse(error::LOADING));
    }
}
