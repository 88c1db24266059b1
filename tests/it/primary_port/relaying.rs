//! A relayed connection is the primary's own in all that a client can see.

use super::{Node, assert_cut, group, runs_on};
use crate::support::client::{bulk, encoded, text, texts};
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::{Client, PATIENCE, Product, Server, free_port, ours, peer_products, products, wait_until};
use resp::Value;
use std::io::Write;
use std::net::Shutdown;

/// Transactions, blocking and subscriptions through a port, whose primary is this server.
fn use_all_of_a_connection(port: u16, primary: &Server) {
    let (mut a, mut b) = (Client::tcp(port).unwrap(), Client::tcp(port).unwrap());
    assert_eq!(runs_on(&mut a), primary.port);
    a.ok(&["WATCH", "k"]);
    b.ok(&["SET", "k", "theirs"]);
    a.ok(&["MULTI"]);
    assert_eq!(a.text(&["SET", "k", "ours"]), "QUEUED");
    assert_eq!((a.call(&["EXEC"]), a.call(&["GET", "k"])), (Value::Null, bulk("theirs")));

    a.send(&["BLPOP", "list", "0"]);
    wait_until(PATIENCE, || primary.number("blocked_clients") == 1);
    b.call(&["RPUSH", "list", "x"]);
    assert_eq!(texts(&a.reply()), ["list", "x"]);
    // A client that has gone is served nothing.
    a.send(&["BLPOP", "list", "0"]);
    wait_until(PATIENCE, || primary.number("blocked_clients") == 1);
    drop(a);
    wait_until(PATIENCE, || primary.number("blocked_clients") == 0);

    let big = "x".repeat(3 << 20);
    b.ok(&["SET", "big", &big]);
    assert!(b.text(&["GET", "big"]) == big);
    b.call(&["SUBSCRIBE", "news"]);
    assert_eq!(primary.int(&["PUBLISH", "news", "hello"]), 1);
    assert_eq!(texts(&b.reply()), ["message", "news", "hello"]);
}

#[test]
fn a_connection_works_whole_on_the_primary_a_replica_and_the_end_of_a_chain() {
    let primary = Node::start(&[]);
    let replica = Node::start(&["--replicaof", "localhost", &primary.port.to_string()]);
    replica.wait_for_link();
    let chained = Node::replica_of(&replica, &["--io-backend", "epoll"]);
    for node in [&primary, &replica, &chained] {
        use_all_of_a_connection(node.one, &primary);
        wait_until(PATIENCE, || node.number("relayed_clients") == 0 && primary.number("pubsub_clients") == 0);

        let mut session = node.session();
        let own = session.writer().local_addr().unwrap();
        assert!(session.text(&["CLIENT", "INFO"]).contains(&format!(" addr={own} ")));
        assert_eq!(primary.int(&["CLIENT", "KILL", "ADDR", &own.to_string()]), 1);
        assert_cut(&mut session);

        let mut session = node.session();
        session.ok(&["QUIT"]);
        assert_cut(&mut session);

        // As `nc` does.
        let mut session = node.session();
        session.raw(b"ECHO last\r\n").unwrap();
        session.writer().shutdown(Shutdown::Write).unwrap();
        assert_eq!(session.reply(), bulk("last"));
        assert_cut(&mut session);
    }
}

#[test]
fn another_product_gets_a_plain_relay_until_it_is_replaced() {
    for product in peer_products() {
        let primary = Server::start(product, &[]);
        let replica = Node::replica_of(&primary, &[]);
        use_all_of_a_connection(replica.one, &primary);
        let mut session = replica.session();
        assert_eq!(session.text(&["PING"]), "PONG");
        replica.ok(&["REPLICAOF", "NO", "ONE"]);
        assert_cut(&mut session);
        assert_eq!(runs_on(&mut replica.session()), replica.port);
    }
}

#[test]
fn a_client_that_does_not_read_is_not_buffered_for_by_the_relay() {
    let nodes = group(1, &[]);
    let (primary, relay, count) = (&nodes[0], &nodes[1], 200);
    primary.ok(&["SET", "big", &"x".repeat(1 << 20)]);
    relay.wait_for_offset_of(primary);
    let (before, mut session) = (relay.number("used_memory"), relay.session());
    session.writer().write_all(&encoded(&[b"GET", b"big"]).repeat(count)).unwrap();
    // The primary has stopped sending when its output is full.
    wait_until(PATIENCE, || primary.text(&["CLIENT", "LIST"]).contains("events=rw"));
    for _ in 0..count {
        let grown = relay.number("used_memory") - before;
        // One round may bring 4 MB, and two buffers have room to grow.
        assert!(grown < 40 << 20, "{grown}");
        assert_eq!(session.reply().as_bytes().unwrap().len(), 1 << 20);
    }
}

#[test]
fn a_new_connection_waits_for_a_primary_but_not_for_ever() {
    let node = Node::start(&["--replicaof", "127.0.0.1", &free_port().to_string(), "--primary-port-timeout", "100"]);
    let mut session = node.session();
    assert!(session.text(&["SET", "k", "early"]).starts_with("MASTERDOWN"));
    assert_cut(&mut session);
    wait_until(PATIENCE, || node.log().contains("finds no primary") && node.log().contains("refused"));
    assert_eq!(node.number("relay_timed_out_clients"), 1);

    node.ok(&["CONFIG", "SET", "primary-port-timeout", "60000"]);
    let (mut patient, mut gone) = (node.session(), node.session());
    patient.send(&["INCR", "n"]);
    gone.send(&["INCR", "n"]);
    wait_until(PATIENCE, || node.number("relay_waiting_clients") == 2);
    drop(gone);
    wait_until(PATIENCE, || node.number("relay_waiting_clients") == 1);
    node.ok(&["REPLICAOF", "NO", "ONE"]);
    assert_eq!(
        (patient.reply(), node.call(&["GET", "n"]), node.call(&["GET", "k"])),
        (Value::Int(1), bulk("1"), Value::Null)
    );
}

#[test]
fn a_client_too_many_for_the_relay_or_the_primary_is_told_so() {
    for full in 0..2 {
        let nodes = group(1, &["--primary-port-timeout", "60000"]);
        nodes[full].ok(&["CONFIG", "SET", "maxclients", "9"]);
        let mut served = Vec::new();
        let refusal = loop {
            served.push(nodes[1].session());
            match served.last_mut().unwrap().try_call(&["PING"]).map(|reply| text(&reply)) {
                Ok(reply) if reply == "PONG" => assert!(served.len() < 9),
                reply => break reply,
            }
        };
        // A refusal at the door can reset the connection before it is read.
        assert!(
            refusal.as_ref().map_or(full == 1, |error| error == "ERR max number of clients reached"),
            "{refusal:?}"
        );
        assert!(served[0].answers());
    }
}

#[test]
fn servers_that_follow_each_other_make_no_loop() {
    let options = ["--primary-port-timeout", "200"];
    let (a, b) = (Node::start(&options), Node::start(&options));
    for (to_a, to_b) in [(a.one, b.one), (a.port, b.port)] {
        a.ok(&["REPLICAOF", "127.0.0.1", &to_b.to_string()]);
        b.ok(&["REPLICAOF", "127.0.0.1", &to_a.to_string()]);
        let mut session = a.session();
        assert!(session.text(&["GET", "k"]).starts_with("MASTERDOWN"));
        // The replication link of each is a client of the other.
        assert!(a.number("relayed_clients") + b.number("relayed_clients") < 8);
    }
    let primary = Node::start(&[]);
    assert!(primary.session().text(&["PSYNC", "?", "-1"]).contains("ordinary port"));
}

#[test]
fn a_sentinel_that_watches_the_port_finds_it_down_and_touches_no_replica() {
    let nodes = group(1, &[]);
    for product in products() {
        let lines = format!(
            "sentinel monitor {NAME} 127.0.0.1 {} 1\nsentinel down-after-milliseconds {NAME} 200\n",
            nodes[0].one
        );
        let sentinel = Sentinel::start(product, &lines);
        wait_until(PATIENCE, || {
            sentinel.primary("flags").contains("s_down") && nodes[0].log().contains("sentinel monitor")
        });
        assert_eq!(sentinel.primary("num-slaves"), "0");
    }
}

#[test]
fn settings_that_cannot_work_stop_the_start() {
    let port = free_port().to_string();
    for (options, cause) in [
        (&["--primary-port", &port, "--cluster-enabled", "yes"][..], "cluster mode"),
        (&["--primary-port", &port, "--port", &port], "`port` and `primary-port` are the same"),
        (&["--primary-port", &port, "--port", "0"], "not listen anywhere"),
        (&["--tls-primary-port", &port], "tls-replication yes"),
    ] {
        let mut server = Server::prepare(Product::Ours, options);
        assert!(!server.launch() && server.log().contains(cause), "{}", server.log());
    }
}

#[test]
fn a_demoted_server_closes_its_clients_only_if_asked_to() {
    for closes in [false, true] {
        let server = ours(&["--close-clients-on-demotion", if closes { "yes" } else { "no" }]);
        let mut idle = server.client();
        assert!(idle.answers());
        server.ok(&["REPLICAOF", "127.0.0.1", &free_port().to_string()]);
        assert_eq!(idle.try_call(&["PING"]).is_err(), closes);
        for write in [&["SET", "k", "v"][..], &["EVAL", "return redis.call('del', 'k')", "0"]] {
            let mut writer = server.client();
            assert_eq!(writer.call(&["GET", "k"]), Value::Null);
            assert!(text(&writer.call(write)).starts_with("READONLY"));
            assert_eq!(writer.try_call(&["PING"]).is_err(), closes);
        }
    }
}
