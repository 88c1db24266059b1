//! Groups that run well, and could not fail over.

use super::groups::{SENTINEL_PASSWORD, sentinels, voters, watched_pair};
use super::{PASSWORD, at, expect, pair, send};
use crate::support::{Product, Server, ours, peer_products};

fn logins_between_servers_are_tried(product: Product) {
    let servers = pair(product, &[]);
    let first = at(1, &servers[0]);
    let finds = |check: &str, cause: &str| {
        let json = expect(&[&first], &[check]).to_string();
        assert!(json.contains(cause), "{json}");
    };
    // Only the primary's login is changed. Nothing uses it before a failover.
    send(&servers[0], "CONFIG SET masterauth s3cret-of-last-year");
    finds("critical masterauth-wrong", "has another password");
    send(&servers[0], "CONFIG SET masteruser copier");
    finds("critical masterauth-wrong", "copier does not exist");
    for server in &servers {
        send(server, "ACL SETUSER copier on >s3cret-of-last-year >s3cret-2 +psync");
    }
    finds("critical rights-missing", "lacks +replconf here");
    for server in &servers {
        send(server, "ACL SETUSER copier +replconf");
    }
    expect(&[&first], &[]);
}

fn rights_of_sentinels_are_tried(product: Product) {
    let servers = watched_pair(product);
    let all = sentinels(product, &servers[0], &[3, 4, 5]);
    let args = [&at(3, &all[0]), "--sentinel-pass", SENTINEL_PASSWORD];
    let set = |rules: &str| {
        for server in &servers {
            send(server, &format!("ACL SETUSER default {rules}"));
        }
    };
    // Each of these is part of the transaction that promotes a replica.
    set("-multi -exec -slaveof -config|rewrite -client|kill");
    let json = expect(&args, &["critical rights-missing"]).to_string();
    assert!(json.contains("of the sentinels lacks +client|kill +config|rewrite +exec +multi +slaveof here"), "{json}");
    set("+@all");
    if product == Product::Ours {
        send(&servers[1], &format!("CONFIG SET sentinel-hint-pass {PASSWORD}"));
        expect(&args, &["warning sentinel-login-wrong"]);
    }
}

#[test]
fn a_masterauth_that_would_fail_after_a_failover_is_found() {
    logins_between_servers_are_tried(Product::Ours);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn sentinels_that_may_not_promote_are_found() {
    rights_of_sentinels_are_tried(Product::Ours);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn logins_and_rights_are_tried_on_the_peers() {
    std::thread::scope(|scope| {
        for product in peer_products() {
            scope.spawn(move || logins_between_servers_are_tried(product));
            scope.spawn(move || rights_of_sentinels_are_tried(product));
        }
    });
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn voters_that_may_not_hand_over_are_found() {
    let group = voters([1, 2, 3], "600000");
    let servers: &[Server] = &group.0;
    for server in servers {
        send(server, "ACL SETUSER default -replicaof");
    }
    assert!(expect(&[&at(1, &servers[0])], &["critical rights-missing"]).to_string().contains("lacks +replicaof"));
}

/// What the doctor prints about a primary and its replica that have no password.
fn findings_without_password(options: &[&str], change: impl Fn(&Server, &Server)) -> String {
    let (primary, replica) = (ours(&[]), ours(options));
    replica.follow(&primary);
    change(&primary, &replica);
    String::from_utf8(super::run(&[&at(1, &primary), "--json"], &|| ()).stdout).unwrap()
}

#[test]
fn a_masterauth_for_servers_without_a_password_is_found() {
    let json = findings_without_password(&[], |primary, replica| {
        assert!(matches!(replica.call(&["AUTH", "left-over"]), resp::Value::Error(_)));
        send(primary, "CONFIG SET masterauth left-over");
    });
    assert!(json.contains("masterauth-wrong") && json.contains("has no password"), "{json}");
}

#[test]
fn a_command_that_cannot_be_tried_hides_no_missing_right() {
    let options = ["--rename-command", "PSYNC", ""];
    let json = findings_without_password(&options, |_, replica| send(replica, "ACL SETUSER default -replconf"));
    assert!(json.contains("lacks +replconf") && json.contains("not-examined"), "{json}");
}
