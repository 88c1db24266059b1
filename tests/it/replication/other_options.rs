//! Replicas whose options differ from their primary's: the stream means the same all the same, or is refused.

use crate::support::data::assert_same;
use crate::support::{PATIENCE, Product, Server, ours, products, wait_until};

#[test]
fn a_database_that_the_replica_lacks_breaks_the_link_and_no_data() {
    let (primary, replica) = (ours(&["--databases", "32"]), ours(&[]));
    replica.follow(&primary);
    let mut client = primary.client();
    client.ok(&["SET", "key", "right"]);
    client.ok(&["SELECT", "20"]);
    client.ok(&["SET", "key", "wrong"]);
    client.ok(&["FLUSHDB"]);
    replica.expect_log("the command 'select' fails on this server");
    assert_eq!(replica.text(&["GET", "key"]), "right");
    // Without the database the replica follows again.
    wait_until(PATIENCE, || replica.info("master_link_status") == "up");
    client.ok(&["SELECT", "0"]);
    client.ok(&["SET", "key", "new"]);
    wait_until(PATIENCE, || replica.call(&["GET", "key"]).as_bytes() == Some(b"new"));
}

#[test]
fn renamed_commands_are_names_for_clients_only() {
    let rename =
        ["--rename-command", "DEL", "zapdel", "--rename-command", "SREM", "xsrem", "--rename-command", "PEXPIREAT", ""];
    for product in products() {
        let primary = Server::start(product, &rename);
        let replica = ours(&rename);
        replica.follow(&primary);
        for i in 0..20 {
            primary.ok(&["SET", &format!("key:{i}"), "1", "PX", "20"]);
            primary.call(&["SADD", "set", &i.to_string()]);
            primary.call(&["EXPIRE", "set", "1000"]);
        }
        primary.call(&["SPOP", "set", "5"]);
        wait_until(PATIENCE, || primary.int(&["DBSIZE"]) == 1);
        replica.wait_for_offset_of(&primary);
        assert_same(&primary, &replica);
        assert_eq!(primary.number("sync_full"), 1, "{product:?}");
    }
}

#[test]
fn a_replica_takes_strings_longer_than_its_own_clients_may_make() {
    for product in products() {
        let replica = ours(&["--proto-max-bulk-len", "1mb"]);
        let primary = Server::start(product, &[]);
        replica.follow(&primary);
        primary.ok(&["SET", "key", &"x".repeat(2_000_000)]);
        primary.call(&["APPEND", "key", "y"]);
        primary.call(&["SETRANGE", "key", "3000000", "z"]);
        replica.wait_for_offset_of(&primary);
        assert_same(&primary, &replica);
    }
    // Its own clients hear of the limit.
    let server = Server::start(Product::Ours, &["--proto-max-bulk-len", "1mb"]);
    assert!(server.text(&["SETRANGE", "key", "3000000", "z"]).contains("proto-max-bulk-len"));
}
