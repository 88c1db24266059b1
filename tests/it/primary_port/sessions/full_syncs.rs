//! A voter's backlog begins at its full sync. Seconds later it can vouch for sessions that are older than that.

use super::{Guarded, TRUNK, linked};
use crate::support::Client;
use crate::support::client::{bulk, texts};
use crate::support::monitoring::get;
use crate::support::time_bounds;
use resp::Value;
use std::time::{Duration, Instant};

/// The voter that loses its data, and later wins.
const REPLACED: usize = 1;
/// The voter that relays sessions.
const RELAY: usize = 2;

/// The sessions of one relay. Their keys have its port.
struct Sessions {
    busy: Client,
    idle: Client,
    worker: Client,
    port: u16,
    busy_writes: i64,
}

impl Sessions {
    fn connect(guarded: &Guarded, port: u16) -> Self {
        let worker = guarded.worker(port, &format!("jobs:{port}"));
        Self { busy: linked(port), idle: linked(port), worker, port, busy_writes: 0 }
    }

    fn key(&self, name: &str) -> String {
        format!("{name}:{}", self.port)
    }

    fn write(&mut self) {
        self.busy_writes += 1;
        assert_eq!(self.busy.call(&["INCR", &self.key("busy")]), Value::Int(self.busy_writes));
    }

    /// Has the primary run one more write for each session.
    fn leave_in_doubt(&mut self, guarded: &Guarded) {
        let [busy, idle, jobs] = ["busy", "idle", "jobs"].map(|name| self.key(name));
        self.busy_writes += 1;
        self.busy.send(&["INCR", &busy]);
        self.idle.send(&["INCR", &idle]);
        guarded.primary().call(&["LPUSH", &jobs, "first", "second"]);

        let counts = [self.busy_writes.to_string(), "1".into()];
        guarded.group.wait(|| texts(&guarded.primary().call(&["MGET", &busy, &idle])) == counts);
    }

    /// The replies to those writes, where `None` is a closed connection.
    fn replies(&mut self) -> [Option<Value>; 3] {
        [&mut self.busy, &mut self.idle, &mut self.worker].map(|session| session.try_reply().ok())
    }

    fn expected_replies(&self) -> [Option<Value>; 3] {
        let job = Value::Array(vec![bulk(&self.key("jobs")), bulk("first")]);
        [Value::Int(self.busy_writes), Value::Int(1), job].map(Some)
    }

    fn assert_each_write_ran_once(&mut self) {
        let [idle, jobs] = ["idle", "jobs"].map(|name| self.key(name));
        self.write();
        assert_eq!(self.idle.call(&["GET", &idle]), bulk("1"));
        assert_eq!(texts(&self.worker.call(&["LRANGE", &jobs, "0", "-1"])), ["second"]);
    }
}

/// Gives a voter a full sync by starting it without its files.
fn replace_voter(guarded: &mut Guarded) {
    let full_syncs = guarded.primary().number("sync_full");
    let voter = &mut guarded.group.0[REPLACED];
    voter.kill();
    std::fs::remove_dir_all(voter.folder.path()).unwrap();
    std::fs::create_dir(voter.folder.path()).unwrap();
    voter.restart();

    guarded.group.wait(|| guarded.primary().number("sync_full") > full_syncs);
    guarded.group.settle(3);
}

/// `meanwhile` runs ten times a second between the full sync and the crash.
fn assert_sessions_outlast_a_full_sync(meanwhile: fn(&mut Sessions)) {
    // A group from `rekindle init` has this backlog.
    let mut guarded = Guarded::start(&["--repl-backlog-size", "64mb"]);
    let proxy = guarded.proxy();
    let mut relays = [proxy.port, guarded.ports[RELAY]].map(|port| Sessions::connect(&guarded, port));
    relays.iter_mut().for_each(Sessions::write);

    replace_voter(&mut guarded);

    // The primary settles within about two seconds, and no client can see when. A busy machine gets longer.
    let settling = Duration::from_secs(if time_bounds::are_checked() { 3 } else { 5 });
    let synced = Instant::now();
    while synced.elapsed() < settling {
        relays.iter_mut().for_each(meanwhile);
        std::thread::sleep(Duration::from_millis(100));
    }

    guarded.firewall.drop_replies(TRUNK);
    for sessions in &mut relays {
        sessions.leave_in_doubt(&guarded);
    }
    let Guarded { mut group, firewall, .. } = guarded;
    for replica in &group.0[1..] {
        replica.wait_for_offset_of(&group.0[0]);
    }

    group.0[0].kill();
    drop(firewall);
    group.0[REPLACED].ok(&["REPLICAOF", "NO", "ONE"]);
    group.wait_for(REPLACED, "leading");

    let replies = relays.each_mut().map(Sessions::replies);
    let (_, metrics) = get(proxy.admin_port, "/metrics");
    let of_proxy = metrics.lines().find(|line| line.contains("reason=\"backlog\"")).unwrap();
    let of_voter = group.0[RELAY].info("relay_closed_backlog");
    assert_eq!(replies, relays.each_ref().map(Sessions::expected_replies), "{of_proxy}; on the voter {of_voter}");
    relays.iter_mut().for_each(Sessions::assert_each_write_ran_once);
}

#[test]
fn busy_idle_and_blocked_sessions_continue_on_a_winner_that_has_had_a_full_sync() {
    assert_sessions_outlast_a_full_sync(Sessions::write);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn sessions_continue_on_a_winner_whose_group_has_been_idle_since_its_full_sync() {
    assert_sessions_outlast_a_full_sync(|_| ());
}
