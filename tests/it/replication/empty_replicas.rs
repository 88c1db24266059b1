//! While its first data is on the way, an empty replica answers and obeys as Redis's does.

use crate::support::{PATIENCE, Product, Server, ours, peer_products, wait_until};
use resp::Value;

/// The replies of a new replica whose transfer takes an hour, before and after it is promoted.
fn replies_during_transfer(product: Product) -> Vec<Value> {
    let primary = ours(&["--rdb-key-save-delay", "3600000000"]);
    primary.ok(&["MSET", "a", "1", "b", "2"]);
    let replica = Server::start(product, &["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    wait_until(PATIENCE, || replica.info("master_sync_in_progress") == "1");

    let mut replies = vec![Value::Bulk(replica.info("loading").into())];
    for request in ["PING", "GET a", "DBSIZE", "CONFIG SET maxmemory 1gb", "REPLICAOF NO ONE", "SET k v", "DBSIZE"] {
        replies.push(replica.call(&request.split(' ').collect::<Vec<_>>()));
    }
    replies
}

#[test]
fn an_empty_replica_answers_and_obeys_during_the_transfer_as_the_peers_do() {
    let ours = replies_during_transfer(Product::Ours);
    assert_eq!(ours[1], Value::Simple(b"PONG".to_vec()));

    for peer in peer_products() {
        assert_eq!(ours, replies_during_transfer(peer), "{peer:?}");
    }
}
