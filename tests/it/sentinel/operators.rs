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

/// Starts a sentinel whose file names the standby, and promotes that server once the sentinel has had a good look.
fn move_to(standby: &Server, old: &Server) {
    let product = standby.product;
    let sentinel = watch(product, standby.port);
    wait_until(PATIENCE, || sentinel.primary("role-reported") == "slave");
    assert_eq!(sentinel.list("REPLICAS").len(), 0, "{product:?}: {}", sentinel.log());

    standby.ok(&["REPLICAOF", "NO", "ONE"]);
    standby.ok(&["SET", "k", "after the move"]);
    wait_until(PATIENCE, || sentinel.primary("role-reported") == "master");
    assert_eq!(sentinel.primary_port(), standby.port, "{product:?}: {}", sentinel.log());
    assert_eq!([standby, old].map(|server| server.info("role")), ["master", "master"]);
}

fn wait_until_greeted(server: &Server) {
    wait_until(PATIENCE, || server.product != Product::Ours || remembered(server, "sentinel ") == 1);
}

#[test]
fn new_sentinels_do_not_undo_a_planned_move_to_a_standby() {
    for product in products() {
        let old = server(product, &[]);
        let standby = server(product, &["--replicaof", "127.0.0.1", &old.port.to_string()]);
        let sentinel = watch(product, old.port);
        sentinel.wait_to_know(1, 0);
        wait_until_greeted(&standby);

        drop(sentinel);
        move_to(&standby, &old);
    }
}

#[test]
fn a_standby_that_has_joined_after_a_failover_is_no_former_primary() {
    for joins_by_hint in [false, true] {
        let mut first = ours(&[]);
        let replicas = [ours(&[])];
        let port = first.port;
        let sentinel = replace(&mut first, port, &replicas);
        sentinel.int(&["SENTINEL", "RESET", NAME]);

        // The sentinel of the hint learns of no replica and greets nobody, so its list does not depend on timing.
        let blind = ["INFO", "PUBLISH"].map(|command| format!("sentinel rename-command {NAME} {command} nothing\n"));
        let monitor = format!("sentinel monitor {NAME} 127.0.0.1 {} 2\n", replicas[0].port);
        let hinted = Sentinel::start(Product::Ours, &format!("{monitor}{}", blind.concat()));
        let hint = format!("{NAME} 127.0.0.1:{}", hinted.port);
        let standby = if joins_by_hint { ours(&["--sentinel-hint", &hint]) } else { ours(&[]) };
        standby.follow(&replicas[0]);
        sentinel.wait_to_know(1, 0);
        wait_until_greeted(&standby);

        drop((sentinel, hinted));
        move_to(&standby, &replicas[0]);
    }
}
