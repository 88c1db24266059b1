//! In a commit quorum a relay's links last as long as the contact between the two servers. Partitions are in `tests/faults`.

use super::{Node, assert_cut, group};
use crate::support::client::{bulk, texts};
use crate::support::firewall::Firewall;
use crate::support::groups::voters::Voters;
use crate::support::proxy::Proxy;
use crate::support::{Client, PATIENCE, free_port, holds_within, ours, wait_until};
use resp::Value;
use std::time::{Duration, Instant};

/// The contact has lapsed after this long at the latest.
const LAPSE: Duration = Duration::from_secs(4);
const SPARE: usize = 3;
const STANDBY: usize = 4;

/// Three voters and these further members, with the `primary-port` of each. The primary stays, whatever befalls it.
fn members(further: &[&[&str]], reach: impl FnOnce(&Voters) -> u16) -> (Voters, Vec<u16>) {
    let (mut group, mut ports, mut reach, mut primary) = (Voters(Vec::new()), Vec::new(), Some(reach), String::new());
    for more in [&[][..]; 3].iter().chain(further) {
        ports.push(free_port());
        let one = ports.last().unwrap().to_string();
        let options = [
            "--primary-port",
            &one,
            "--quorum-voters",
            "3",
            "--quorum-timeout",
            "60000",
            "--primary-port-timeout",
            "60000",
        ];
        let logins = ["--requirepass", "secret", "--masterauth", "secret"];
        let follows = if group.0.is_empty() { vec![] } else { vec!["--replicaof", "127.0.0.1", &primary] };
        let server = ours(&[&options[..], &logins, more, &follows].concat());
        group.0.push(server);
        match reach.take() {
            Some(reach) => primary = reach(&group).to_string(),
            None if group.0.len() == 3 => group.found(),
            None => group.0.last().unwrap().wait_for_link(),
        }
    }
    group.wait(|| group.0.iter().all(|server| server.info("quorum_group") == group.0[0].info("quorum_group")));
    (group, ports)
}

/// Makes the primary known by the port of a proxy, and returns that port.
fn announce(group: &Voters, port: u16) -> u16 {
    group.0[0].ok(&["CONFIG", "SET", "replica-announce-ip", "127.0.0.1", "replica-announce-port", &port.to_string()]);
    port
}

/// With a spare and a standby.
fn each_kind_of_member() -> (Voters, Vec<u16>) {
    members(&[&[], &["--site", "far"]], |group| group.0[0].port)
}

fn session(port: u16) -> Client {
    let mut session = Client::tcp(port).unwrap();
    session.ok(&["AUTH", "secret"]);
    session
}

/// Sessions that only a lapse can close.
fn subscribers(ports: &[u16]) -> Vec<Client> {
    let mut sessions: Vec<Client> = ports.iter().map(|port| session(*port)).collect();
    for session in &mut sessions {
        session.call(&["SUBSCRIBE", "news"]);
    }
    sessions
}

#[track_caller]
fn assert_all_receive(group: &Voters, sessions: &mut [Client]) {
    assert_eq!(group.0[0].int(&["PUBLISH", "news", "hello"]), sessions.len() as i64, "{}", group.0[0].log());
    for session in sessions {
        assert_eq!(texts(&session.reply()), ["message", "news", "hello"]);
    }
}

#[test]
fn the_workers_of_a_frozen_voter_spare_or_standby_get_no_job_and_its_idle_clients_continue() {
    let (group, ports) = each_kind_of_member();
    let mut sessions = [1, SPARE, STANDBY].map(|number| (session(ports[number]), session(ports[number])));
    for (idle, worker) in &mut sessions {
        idle.ok(&["CLIENT", "SETNAME", "idle"]);
        worker.send(&["BRPOP", "jobs", "0"]);
    }
    let mut living = subscribers(&ports[2..3]);
    group.wait(|| group.0[0].number("blocked_clients") == 3);
    for number in [1, SPARE, STANDBY] {
        group.0[number].freeze();
    }
    assert!(holds_within(PATIENCE, || group.0[0].number("blocked_clients") == 0), "{}", group.0[0].log());
    assert_eq!(group.0[0].int(&["LPUSH", "jobs", "a", "b", "c"]), 3);
    assert_eq!(group.0[0].int(&["LLEN", "jobs"]), 3);
    assert_all_receive(&group, &mut living);
    for number in [1, SPARE, STANDBY] {
        group.0[number].thaw();
    }
    for (idle, worker) in &mut sessions {
        assert_cut(worker);
        group.wait(|| group.0[0].text(&["CLIENT", "LIST"]).matches("name=idle").count() == 3);
        assert_eq!(idle.call(&["CLIENT", "GETNAME"]), bulk("idle"));
    }
}

#[test]
fn a_primary_that_was_frozen_runs_no_request_that_its_relay_has_given_up() {
    let (group, ports) = members(&[], |group| group.0[0].port);
    let (mut idle, mut writer) = (session(ports[1]), session(ports[1]));
    idle.ok(&["SET", "k", "old"]);
    group.0[0].freeze();
    writer.send(&["SET", "k", "given up"]);
    assert_cut(&mut writer);
    group.0[0].thaw();
    assert_eq!(idle.call(&["GET", "k"]), bulk("old"));
}

/// Keeps a server's event loop in one transaction of reads until a contact would have lapsed.
fn keep_busy(server: &crate::support::Server) {
    let (mut client, mut reads) = (server.client(), 1);
    loop {
        let words = |words: &[&str]| words.iter().map(|word| word.as_bytes().to_vec()).collect::<Vec<_>>();
        let queued: Vec<_> =
            [words(&["MULTI"])].into_iter().chain(vec![words(&["LCS", "a", "b", "LEN"]); reads]).collect();
        client.pipeline(&queued);
        let began = Instant::now();
        assert_eq!(client.call(&["EXEC"]).elements().len(), reads);
        let took = began.elapsed();
        if took > LAPSE {
            return;
        }
        reads = (reads as f64 * (1.2 * LAPSE.as_secs_f64() / took.as_secs_f64()).min(30.0)).ceil() as usize;
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_busy_primary_or_relay_keeps_its_links() {
    let (group, ports) = each_kind_of_member();
    group.0[0].ok(&["MSET", "a", &"ab".repeat(500), "b", &"ba".repeat(500)]);
    group.wait(|| group.0[SPARE].int(&["EXISTS", "b"]) == 1);
    let mut sessions = subscribers(&ports[1..]);
    for number in [0, SPARE] {
        keep_busy(&group.0[number]);
        assert_all_receive(&group, &mut sessions);
    }
}

#[test]
fn a_slow_link_a_pause_and_a_killed_contact_link_close_no_session() {
    const BYTES_PER_S: usize = 200_000;
    let mut link = None;
    let (group, ports) =
        members(&[], |group| announce(group, link.insert(Proxy::throttling(group.0[0].port, BYTES_PER_S)).port));
    let (mut sessions, mut writer) = (subscribers(&ports[1..]), session(ports[1]));
    // The request takes that long to reach the primary, and as long again to reach the voters.
    writer.ok(&["SET", "big", &"x".repeat(BYTES_PER_S * LAPSE.as_secs() as usize)]);
    assert!(group.0[0].int(&["CLIENT", "KILL", "TYPE", "normal"]) >= 3);
    assert_cut(&mut writer);
    group.0[0].ok(&["CLIENT", "PAUSE", &LAPSE.as_millis().to_string(), "WRITE"]);
    assert_all_receive(&group, &mut sessions);
}

#[test]
fn without_a_commit_quorum_a_frozen_relay_keeps_its_links() {
    let nodes: Vec<Node> = group(1, &[]);
    let mut worker = nodes[1].session();
    worker.send(&["BRPOP", "jobs", "0"]);
    wait_until(PATIENCE, || nodes[0].number("blocked_clients") == 1);
    nodes[1].freeze();
    assert!(!holds_within(LAPSE, || nodes[0].number("blocked_clients") == 0));
    nodes[1].thaw();
    assert_eq!(nodes[0].call(&["LPUSH", "jobs", "a"]), Value::Int(1));
    assert_eq!(texts(&worker.reply()), ["jobs", "a"]);
}

#[test]
fn a_trunk_is_never_idle_and_the_workers_of_one_that_a_firewall_drops_get_no_job() {
    let mut firewall = None;
    let (group, ports) =
        members(&[], |group| announce(group, firewall.insert(Firewall::before(group.0[0].port)).proxy.port));
    let firewall = firewall.unwrap();

    for dropped in [&["relay-trunk"][..], &["relay-trunk", "relay-contact"]] {
        let mut idle = session(ports[1]);
        let mut worker = session(ports[1]);
        worker.send(&["BRPOP", "jobs", "0"]);
        group.wait(|| group.0[0].number("blocked_clients") == 1);

        for word in dropped {
            let before = firewall.activity_of(word);
            group.wait(|| firewall.activity_of(word) > before + 4);
        }
        for word in dropped {
            firewall.drop_flows(word);
        }

        assert_cut(&mut worker);
        group.wait(|| group.0[0].number("blocked_clients") == 0);
        assert_eq!(idle.call(&["LPUSH", "jobs", "a"]), Value::Int(1));
        assert_eq!(idle.call(&["RPOP", "jobs"]), bulk("a"));
    }
}
