//! A proxy at each of its limits loses no client in a failover.

use super::failovers::hand_over;
use super::proxy::{Proxy, group};
use crate::support::client::{is_closing, text};
use crate::support::groups::voters::Voters;
use crate::support::{Client, PATIENCE, wait_until};
use resp::Value;

/// More than any limit here allows.
const CLIENTS_MAX: usize = 400;
/// How many clients a limit on memory gets.
const CROWD: usize = 50;

/// Connects clients until one is refused, or until there are `most`.
fn fill(proxy: &Proxy, most: usize) -> Vec<Client> {
    let mut clients = Vec::new();
    while clients.len() < most {
        let mut client = proxy.session();
        match client.try_call(&["PING"]) {
            Ok(reply) if text(&reply) == "PONG" => clients.push(client),
            Ok(reply) => {
                assert_eq!(text(&reply), "ERR max number of clients reached");
                break;
            }
            // The refusal does not wait for the request, which then causes a reset.
            Err(error) => {
                assert!(is_closing(error.kind()), "{error}");
                break;
            }
        }
    }
    clients
}

/// Each client writes during a planned failover, and during a crash.
fn survive_failovers(group: &mut Voters, clients: &mut [Client]) {
    let send = |clients: &mut [Client]| {
        for (number, client) in clients.iter_mut().enumerate() {
            client.send(&["INCR", &format!("count-{number}")]);
        }
    };
    let expect = |clients: &mut [Client], count: i64| {
        for client in clients {
            assert_eq!(client.reply(), Value::Int(count));
        }
    };

    send(clients);
    hand_over(group, &group.0[1]);
    expect(clients, 1);
    send(clients);
    expect(clients, 2);

    group.settle(3);
    group.0[1].kill();
    send(clients);
    group.0[2].ok(&["REPLICAOF", "NO", "ONE"]);
    expect(clients, 3);
}

#[test]
fn a_full_proxy_has_as_many_clients_as_maxclients_says_and_keeps_them_in_failovers() {
    let mut group = group(&[]);
    let proxy = Proxy::before(&group, &["--maxclients", "50"]);

    let mut clients = fill(&proxy, CLIENTS_MAX);
    assert_eq!(clients.len(), 50);
    survive_failovers(&mut group, &mut clients);
    assert!(fill(&proxy, 1).is_empty());
}

#[test]
fn a_proxy_that_is_short_of_files_keeps_its_clients_in_failovers() {
    let mut group = group(&[]);
    let mut proxy = Proxy::before(&group, &[]);
    proxy.restart_under("ulimit -n 400");
    wait_until(PATIENCE, || proxy.is_ready());

    let mut clients = fill(&proxy, CLIENTS_MAX);
    assert!((1..CLIENTS_MAX).contains(&clients.len()), "{}", clients.len());
    survive_failovers(&mut group, &mut clients);
}

#[test]
fn limits_on_memory_that_spare_the_clients_before_a_failover_spare_them_in_it() {
    let mut group = group(&[]);
    let limits = ["--maxmemory-clients", "256kb", "--client-output-buffer-limit", "normal 2kb 0 0"];
    let proxy = Proxy::before(&group, &limits);

    let mut clients = fill(&proxy, CROWD);
    assert_eq!(clients.len(), CROWD);
    survive_failovers(&mut group, &mut clients);
}
