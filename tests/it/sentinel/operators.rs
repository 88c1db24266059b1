//! An operator moves a group or takes a server out of it. The same steps run with Redis, which guesses nothing.

use crate::support::proxy::{Proxy, Route};
use crate::support::sentinel::{NAME, Sentinel, remembered};
use crate::support::{Client, PATIENCE, Product, Server, have, ours, wait_until};
use std::fs;

fn products() -> impl Iterator<Item = Product> {
    [Product::Ours].into_iter().chain(have("redis-sentinel").then_some(Product::Redis))
}

fn server(product: Product, options: &[&str]) -> Server {
    Server::start(product, &[&["--repl-diskless-sync", "no"], options].concat())
}

/// A server counts as watched while this client stays.
fn subscribe_like_a_sentinel(server: &Server) -> Client {
    let mut client = server.client();
    client.call(&["SUBSCRIBE", "__sentinel__:hello"]);
    client
}

/// The answer to a replica that has data of an unknown history.
fn answer_to_psync(server: &Server) -> String {
    server.text(&["PSYNC", &"1".repeat(40), "100"])
}

fn hand_over(from: &Server, to: &Server) {
    to.wait_for_offset_of(from);
    from.ok(&["FAILOVER", "TO", "127.0.0.1", &to.port.to_string()]);
    from.wait_for_link();
    wait_until(PATIENCE, || from.info("master_failover_state") == "no-failover");
}

#[test]
fn a_server_that_started_empty_serves_syncs_once_it_has_followed_and_is_promoted() {
    for product in products() {
        let second = server(product, &[]);
        let first = server(product, &[]);
        let _sentinel = subscribe_like_a_sentinel(&first);
        second.follow(&first);
        first.ok(&["SET", "k", "1"]);

        hand_over(&first, &second);
        first.ok(&["REPLICAOF", "NO", "ONE"]);
        let answer = answer_to_psync(&first);
        assert!(answer.starts_with("FULLRESYNC"), "{product:?}: {answer}");
    }
}

#[test]
fn a_server_that_is_promoted_before_it_has_any_data_still_refuses_syncs() {
    let mut gone = ours(&[]);
    gone.kill();
    let empty = ours(&["--replicaof", "127.0.0.1", &gone.port.to_string()]);
    let _sentinel = subscribe_like_a_sentinel(&empty);

    empty.ok(&["REPLICAOF", "NO", "ONE"]);
    let answer = answer_to_psync(&empty);
    assert!(answer.contains("started without data"), "{answer}");
}

/// A sentinel that finds nobody down.
fn watch(product: Product, port: u16) -> Sentinel {
    let lines = format!("sentinel monitor {NAME} 127.0.0.1 {port} 1\nsentinel down-after-milliseconds {NAME} 600000\n");
    let sentinel = Sentinel::start(product, &lines);
    sentinel.hurry();
    sentinel
}

fn with_file(product: Product, lines: &str) -> Server {
    let mut server = Server::prepare(product, &[]);
    let file = server.folder.file("redis.conf");
    fs::write(&file, lines).unwrap();
    server.restart_with(&[&file]);
    server
}

/// Replaces a primary that has these replicas, and kills it. The sentinel reaches it at `port`.
fn replace(old: &mut Server, port: u16, replicas: &[Server]) -> Sentinel {
    for replica in replicas {
        replica.follow(old);
    }
    let sentinel = watch(old.product, port);
    sentinel.wait_to_know(replicas.len(), 0);
    wait_until(PATIENCE, || old.product != Product::Ours || remembered(old, "replica ") == replicas.len());

    old.kill();
    sentinel.ok(&["SENTINEL", "FAILOVER", NAME]);
    wait_until(PATIENCE, || sentinel.primary("port") != port.to_string());
    sentinel
}

#[test]
fn a_former_primary_stays_out_after_sentinel_reset() {
    for product in products() {
        let mut old = with_file(product, "repl-diskless-sync no\n");
        let replicas = [server(product, &[]), server(product, &[])];
        let port = old.port;
        let sentinel = replace(&mut old, port, &replicas);

        sentinel.int(&["SENTINEL", "RESET", NAME]);
        sentinel.wait_to_know(1, 0);
        old.restart();
        assert_eq!(old.text(&["SET", "k", "its own"]), "OK", "{product:?}: {}", old.log());
        assert!(!fs::read_to_string(&old.options[0]).unwrap().contains("replicaof"));
        wait_until(PATIENCE, || remembered(&old, "sentinel ") == 0);
    }
}

#[test]
fn a_former_primary_rejoins_unless_its_sentinel_shows_that_it_has_forgotten_it() {
    // No sentinel can demote the server, so it follows only by its own verdict.
    let takes_no_order = "rename-command SLAVEOF \"\"\nrename-command REPLICAOF \"\"\n";
    for doubt in ["another port", "a former address", "no right to ask", "not announced"] {
        let mut old = with_file(Product::Ours, takes_no_order);
        let own_port = old.port;
        let published = Proxy::start(move |_| Route::to(own_port));
        let port = if ["another port", "a former address"].contains(&doubt) { published.port } else { own_port };
        let replicas = [ours(&[])];
        let sentinel = replace(&mut old, port, &replicas);

        match doubt {
            "a former address" => drop(published),
            "no right to ask" => sentinel.ok(&["ACL", "SETUSER", "default", "-sentinel|replicas"]),
            "not announced" => {
                // A sentinel hides such a server, so its list looks as it does after a reset.
                sentinel.int(&["SENTINEL", "RESET", NAME]);
                old.options.extend(["--replica-announced".into(), "no".into()]);
            }
            _ => {}
        }

        old.restart();
        assert!(old.text(&["SET", "k", "lost"]).starts_with("READONLY"), "{doubt}: {}", old.log());
    }
}
