//! A full group in containers, under every kind of greedy client at once, with rewrites and failovers.

use crate::support::Client;
use crate::support::client::{bulk, encoded, text};
use crate::support::hosts::proxy::Proxy;
use crate::support::hosts::site::{APP_PORT, CLIENT_HOSTS, Site, wait_for};
use resp::Value;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

const MB: usize = 1 << 20;
const FIELDS: usize = 100;

fn connect(site: &Site, host: usize) -> Client {
    let client = site.log_in(host, APP_PORT, ("app", &site.secret("app.password"))).unwrap();
    client.set_limit(Duration::from_secs(60));
    client
}

/// Fills the group until it refuses, and then frees room for one of the longest values.
fn fill(client: &mut Client, request_bytes: usize) {
    for field in 0..FIELDS {
        client.call(&["HSET", "hash", &field.to_string(), &"v".repeat(MB / FIELDS)]);
    }

    let value = "v".repeat(MB / 2);
    let mut count = 0;
    while client.text(&["SET", &format!("filler:{count}"), &value]) == "OK" {
        count += 1;
    }
    for number in 0..(request_bytes + 8 * MB) / value.len() {
        client.call(&["DEL", &format!("filler:{number}")]);
    }
}

/// Stuck readers, stuck subscribers, a flood of messages, and the longest values. Returns the connections that are still open.
fn be_greedy(site: &Site, primary: usize, request_bytes: usize) -> Vec<Client> {
    let mut stuck = Vec::new();
    for number in 0..140 {
        let mut client = connect(site, primary);
        let requests = match number {
            ..40 => encoded(&[b"SUBSCRIBE", b"news"]),
            _ => encoded(&[b"HGETALL", b"hash"]).repeat(30),
        };
        client.raw(&requests).unwrap();
        stuck.push(client);
    }

    let longest = encoded(&[b"SET", b"long", &vec![b'v'; request_bytes - 100]]);
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let mut client = connect(site, primary);
                client.raw(&longest).unwrap();
                let reply = text(&client.reply());
                assert!(reply == "OK" || reply.starts_with("OOM "), "{reply}");
            });
        }

        let mut publisher = connect(site, primary);
        for (bytes, count) in [(6000, 1000), (MB, 20)] {
            let replies =
                publisher.pipeline(&vec![vec![b"PUBLISH".to_vec(), b"news".to_vec(), vec![b'm'; bytes]]; count]);
            assert!(replies.iter().all(|reply| matches!(reply, Value::Int(_))), "{:?}", replies.last());
        }
    });
    stuck
}

fn assert_group_outlasts_greedy_clients(container_bytes: usize) {
    let Some(site) = Site::init().and_then(|site| site.in_containers(container_bytes as u64)).map(Site::start) else {
        return;
    };
    site.set_patience(Duration::from_secs(3));
    let request_bytes = container_bytes / 16;
    let proxy = Proxy::start(&site, CLIENT_HOSTS[0]);
    let mut modest = proxy.session();
    modest.set_limit(Duration::from_secs(60));

    modest.raw(&encoded(&[b"SET", b"long", &vec![b'v'; 149 * MB]])).unwrap();
    let refusal = text(&modest.reply());
    assert!(refusal.contains(&format!("{request_bytes} bytes (proto-max-request-len)")), "{refusal}");
    modest.ok(&["SET", "modest", "yes"]);
    fill(&mut connect(&site, site.settle()), request_bytes);

    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                assert_eq!(modest.call(&["GET", "modest"]), bulk("yes"));
                assert_eq!(modest.call(&["DEL", "missing"]), Value::Int(0));
            }
        });

        // The modest client must stop also if a check fails here.
        let rounds = scope.spawn(|| {
            for is_planned in [true, false] {
                let primary = site.settle();
                for host in site.machines() {
                    site.admin(host).call(&["BGREWRITEAOF"]);
                }
                let _stuck = be_greedy(&site, primary, request_bytes);

                if is_planned {
                    site.admin(site.settle()).ok(&["FAILOVER"]);
                    wait_for("the handover", || site.primary().filter(|host| *host != primary));
                } else {
                    site.switch_off(primary);
                    site.switch_on(primary);
                }
                site.settle();
            }
        });
        let outcome = rounds.join();
        is_over.store(true, Ordering::Relaxed);
        let kills: Vec<u64> = site.containers.iter().map(|container| container.kills()).collect();
        assert!(outcome.is_ok() && kills.iter().all(|count| *count == 0), "the kernel's kills: {kills:?}");
    });
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn greedy_clients_kill_no_server_in_containers_of_512_mb() {
    assert_group_outlasts_greedy_clients(512 * MB);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn greedy_clients_kill_no_server_in_containers_of_2_gb() {
    assert_group_outlasts_greedy_clients(2048 * MB);
}
