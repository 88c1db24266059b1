//! Relaying gives nobody more rights.

use super::{Node, assert_cut, group, runs_on};
use crate::support::certificates::Certificates;
use crate::support::client::{text, texts};
use crate::support::{Client, PATIENCE, Product, Server, free_port, ours, outer_address, peer_products, wait_until};

const LOGIN: [&str; 4] = ["--requirepass", "secret", "--masterauth", "secret"];

#[test]
fn a_client_logs_in_as_itself_and_gets_nothing_of_the_replication_user() {
    for product in [vec![Product::Ours], peer_products()].concat() {
        let primary = Server::start(product, &LOGIN);
        // The relay itself would let anybody in.
        let relay = Node::replica_of(&primary, &LOGIN[2..]);
        let mut session = relay.session();
        assert!(session.text(&["GET", "k"]).starts_with("NOAUTH"));
        assert!(session.text(&["AUTH", "wrong"]).starts_with("WRONGPASS"));
        session.ok(&["AUTH", "secret"]);
        session.ok(&["SET", "k", "v"]);
    }
}

#[test]
fn a_login_moves_only_while_it_is_valid_and_is_not_logged() {
    let nodes = group(2, &[&LOGIN[..], &["--slowlog-log-slower-than", "0"]].concat());
    for (node, password) in nodes.iter().zip([">old-password", ">new-password", ">old-password"]) {
        node.ok(&["ACL", "SETUSER", "app", "on", password, "+@all"]);
    }
    for node in &nodes {
        wait_until(PATIENCE, || node.session().text(&["PING"]).starts_with("NOAUTH"));
    }
    let sessions = nodes.iter().map(|node| {
        let [mut outdated, mut reset, mut valid] = [(); 3].map(|()| node.session());
        outdated.ok(&["AUTH", "app", "old-password"]);
        reset.ok(&["AUTH", "secret"]);
        assert_eq!(reset.text(&["RESET"]), "RESET");
        valid.ok(&["AUTH", "secret"]);
        (outdated, reset, valid)
    });
    let sessions: Vec<_> = sessions.collect();
    nodes[0].hand_over(&nodes[1]);
    for (mut outdated, mut reset, mut valid) in sessions {
        assert_cut(&mut outdated);
        assert!(reset.text(&["GET", "k"]).starts_with("NOAUTH"));
        assert_eq!(runs_on(&mut valid), nodes[1].port);
    }
    let slow = nodes[1].call(&["SLOWLOG", "GET", "-1"]);
    let slow = slow.elements().iter().flat_map(|entry| texts(&entry.elements()[3])).collect::<Vec<_>>().join(" ");
    assert!(slow.contains("relay"), "{slow}");
    for text in nodes.iter().map(|node| node.log()).chain([slow]) {
        assert!(!text.contains("old-password") && !text.contains("secret"), "{text}");
    }
}

#[test]
fn only_a_user_who_may_replicate_can_name_another_address() {
    let server = ours(&["--user", "watcher", "on", "nopass", "+replconf", "--user", "app", "on", "nopass", "+get"]);
    let words = |address| ["REPLCONF", "relay", address, "state", "*0\r\n", "written", "0", "version", "3"];
    for user in ["watcher", "app"] {
        let mut client = server.client();
        client.ok(&["AUTH", user, ""]);
        assert!(client.text(&words("127.0.0.9:9")).starts_with("NOPERM"));
    }
    assert!(server.text(&words("127.0.0.9:9 name=x")).starts_with("ERR syntax"));
    assert!(server.client().text(&words("127.0.0.9:9")).starts_with("RELAYING"));
}

#[test]
fn protected_mode_holds_on_the_relay_and_on_the_primary() {
    let Some(outer) = outer_address() else {
        return crate::support::missing("a network interface besides the loopback");
    };
    let nodes = group(1, &[]);
    for (on_primary, on_relay) in [("no", "yes"), ("yes", "no"), ("no", "no")] {
        nodes[0].ok(&["CONFIG", "SET", "protected-mode", on_primary]);
        nodes[1].ok(&["CONFIG", "SET", "protected-mode", on_relay]);
        let mut session = Client::host(&outer, nodes[1].one).unwrap();
        // A refusal at the door comes unasked.
        let reply = if on_relay == "yes" { session.reply() } else { session.call(&["PING"]) };
        let wanted = if on_primary == on_relay { "PONG" } else { "DENIED" };
        assert!(text(&reply).starts_with(wanted), "{reply:?}");
    }
}

#[test]
fn the_relay_checks_certificates_and_names_their_user_only_with_the_right_to() {
    let mut certificates = Certificates::new();
    certificates.issue("app", "");
    let start = |more: &[&str]| {
        let ((options, tls_port), one) = (certificates.options(), free_port());
        let users = "--user app on ~app:* +@all --user replicator on >secret +ping +replconf +psync +acl|setuser";
        let own = format!(
            "--tls-primary-port {one} --tls-auth-clients-user CN --masteruser replicator --masterauth secret {users}"
        );
        let options: Vec<&str> =
            options.iter().map(String::as_str).chain(own.split(' ')).chain(more.to_vec()).collect();
        (ours(&options), tls_port, one)
    };
    let (primary, tls_port, _) = start(&[]);
    let (replica, replica_tls_port, one) = start(&["--replicaof", "127.0.0.1", &tls_port.to_string()]);
    replica.wait_for_link();

    let without = tls::ClientSettings { identity: tls::Identity::default(), ..certificates.client("app") };
    assert!(!Client::secure(one, &without).is_ok_and(|mut client| client.answers()));
    assert_eq!(Client::secure(one, &certificates.client("all")).unwrap().text(&["ACL", "WHOAMI"]), "default");
    let mut session = Client::secure(one, &certificates.client("app")).unwrap();
    assert_eq!((session.text(&["ACL", "WHOAMI"]), runs_on(&mut session)), ("app".into(), primary.port));

    primary.ok(&["ACL", "SETUSER", "replicator", "-acl|setuser"]);
    let refusal = Client::secure(one, &certificates.client("app")).unwrap().text(&["PING"]);
    assert!(refusal.starts_with("DENIED") && refusal.contains("ACL SETUSER"), "{refusal}");

    wait_until(PATIENCE, || primary.text(&["FAILOVER", "TO", "127.0.0.1", &replica_tls_port.to_string()]) == "OK");
    wait_until(PATIENCE, || replica.info("role") == "master");
    assert_eq!((session.text(&["ACL", "WHOAMI"]), runs_on(&mut session)), ("app".into(), replica.port));
    assert!(replica.text(&["CONFIG", "SET", "tls-replication", "no"]).contains("unencrypted"));
}
