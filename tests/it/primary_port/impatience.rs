//! Clients that leave while their write is in doubt, as a library with a short timeout does.

use super::proxy::{APP, Proxy, group};
use super::receipts::RECEIPTS;
use crate::support::logs::expect_log;
use crate::support::monitoring::get;
use crate::support::{Client, PATIENCE, Server, wait_until};
use std::time::Duration;

/// Longer than a client must wait to count, and as long as GLIDE waits.
const TIMEOUT: Duration = Duration::from_millis(250);

fn metric(proxy: &Proxy, name: &str) -> u64 {
    let (_, metrics) = get(proxy.admin_port, "/metrics");
    metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap().parse().unwrap()
}

fn left_in_doubt(proxy: &Proxy) -> u64 {
    metric(proxy, "rekindle_relay_left_in_doubt_clients_total")
}

/// Sends each request over a session of its own, and returns when all wait on the primary.
fn stall(primary: &Server, connect: impl Fn() -> Client, requests: &[&str]) -> Vec<Client> {
    let mut sessions = Vec::from_iter(requests.iter().map(|_| connect()));
    for session in &mut sessions {
        session.ok(&["CLIENT", "SETINFO", "LIB-NAME", "hasty-rb"]);
        session.ok(&["CLIENT", "SETINFO", "LIB-VER", "6.0"]);
    }

    primary.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    for (session, request) in sessions.iter_mut().zip(requests) {
        session.raw(format!("{request}\r\n").as_bytes()).unwrap();
    }
    wait_until(PATIENCE, || primary.number("blocked_clients") == requests.len() as i64);
    sessions
}

#[test]
fn a_proxy_counts_and_names_the_clients_that_give_a_write_up_and_tells_the_primary() {
    let group = group(&[]);
    let proxy = Proxy::before(&group, &[]);
    let requests = ["INCR a", "SET b 1\r\nGET b", "BRPOP jobs 0", "XREAD BLOCK 0 STREAMS s $", "WAIT 9 0"];
    let mut sessions = stall(&group.0[0], || proxy.session(), &requests);
    sessions.push(proxy.session());

    std::thread::sleep(TIMEOUT);
    drop(sessions);
    wait_until(PATIENCE, || metric(&proxy, "rekindle_relayed_clients") == 0);
    assert_eq!(left_in_doubt(&proxy), 2);
    group.wait(|| group.0[0].number("proxies_left_in_doubt_clients") == 2);

    let log = expect_log(|| proxy.log(), "(library hasty-rb 6.0) has left after waiting ");
    let waits: Vec<&str> = log.split("after waiting ").skip(1).map(|rest| rest.split_once(" ms").unwrap().0).collect();
    assert_eq!(waits.len(), 1, "the warnings are rationed");
    assert!(waits[0].parse::<u128>().unwrap() >= TIMEOUT.as_millis());
}

#[test]
fn a_relay_counts_the_clients_that_leave_a_write_with_a_lost_primary() {
    let options = [&APP.split(' ').collect::<Vec<_>>()[..], &RECEIPTS, &["--primary-port-timeout", "600000"]].concat();
    let (mut group, ports) = super::failovers::voters_with("lease", &options);
    let sessions = stall(&group.0[0], || Client::tcp(ports[1]).unwrap(), &["INCR a", "BRPOP jobs 0"]);

    group.0[0].kill();
    let relay = &group.0[1];
    group.wait(|| relay.number("relay_waiting_clients") == 2);
    assert_eq!(relay.number("relay_left_in_doubt_clients"), 0);

    drop(sessions);
    group.wait(|| relay.number("relayed_clients") == 0);
    assert_eq!(relay.number("relay_left_in_doubt_clients"), 1);
    expect_log(|| relay.log(), "Raise the library's timeout");
}
