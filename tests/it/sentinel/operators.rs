//! An operator moves a group or takes a server out of it. The same steps run with Redis, which guesses nothing.

use crate::support::{Client, PATIENCE, Product, Server, have, ours, wait_until};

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
