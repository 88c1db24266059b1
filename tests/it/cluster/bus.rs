//! The links of the bus: bad input, certificates, and a publisher that is faster than a node.

use crate::support::certificates::Certificates;
use crate::support::groups::nodes::{Nodes, flat, ok, run, start, wait_for};
use crate::support::{BUS_OFFSET, Client, PATIENCE, Product, free_node_port, wait_until};
use std::io::{Read, Write};
use std::net::TcpStream;

/// A ping from a stranger: a pong that Redis 7.0 sent, with another type.
fn ping() -> Vec<u8> {
    let mut packet =
        std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus/cluster_bus/pong-redis-7.0")).unwrap();
    packet[13] = 0;
    packet
}

#[test]
fn bad_packets_are_dropped_and_counted_and_a_good_one_is_still_answered() {
    for backend in ["io_uring", "epoll"] {
        let node = start(Product::Ours, &["--io-backend", backend]);
        let mut link = TcpStream::connect(("127.0.0.1", node.port + BUS_OFFSET)).unwrap();
        link.set_read_timeout(Some(PATIENCE)).unwrap();
        // The number of gossip entries, the epoch, and the sender's id.
        for at in [14, 16, 40] {
            let mut packet = ping();
            packet[at] = 255;
            link.write_all(&packet).unwrap();
        }
        ping().chunks(1000).for_each(|part| link.write_all(part).unwrap());
        let mut pong = [0; 80];
        link.read_exact(&mut pong).unwrap();
        assert_eq!((&pong[..4], pong[13], &pong[40..]), (&b"RCmb"[..], 1, run(&node, "CLUSTER MYID").as_bytes()));
        link.write_all(b"GET / HTTP/1.0\r\n\r\n").unwrap();
        link.read_to_end(&mut Vec::new()).unwrap();
        assert_eq!((node.number("cluster_bus_refused_packets"), node.number("cluster_connections")), (4, 0));
        assert!(run(&node, "CLUSTER INFO").contains("cluster_known_nodes:1\r"));
        // The first megabyte of a message of 512 MiB.
        let mut link = Client::tcp(node.port + BUS_OFFSET).unwrap();
        let _ = link.raw(&[&b"RCmb\x20\0\0\0\0\x01\0\0\0\x04"[..], &vec![0; 1 << 20]].concat());
        wait_until(PATIENCE, || node.number("cluster_bus_refused_packets") == 5);
        assert_eq!(node.number("cluster_connections"), 0);
    }
}

#[test]
fn the_bus_asks_for_a_certificate_even_where_clients_need_none() {
    let (certificates, port) = (Certificates::new(), free_node_port());
    let (mut options, _) = certificates.options();
    options[1] = port.to_string();
    let more = ["--tls-cluster", "yes", "--tls-auth-clients", "no"];
    let node = start(Product::Ours, &options.iter().map(String::as_str).chain(more).collect::<Vec<_>>());
    let nameless = tls::ClientSettings { identity: tls::Identity::default(), ..certificates.client("all") };
    assert_eq!(Client::secure(port, &nameless).unwrap().text(&["PING"]), "PONG");
    if let Ok(mut link) = Client::secure(port + BUS_OFFSET, &nameless) {
        let _ = link.raw(&ping());
        assert!(link.try_reply().is_err());
    }
    assert!(run(&node, "CLUSTER INFO").contains("cluster_stats_messages_received:0\r"));
    let mut link = Client::secure(port + BUS_OFFSET, &certificates.client("all")).unwrap();
    link.raw(&ping()).unwrap();
    wait_for(&node, "CLUSTER INFO", "cluster_stats_messages_received:1\r");
}

#[test]
#[ignore = "nightly"]
fn messages_for_a_frozen_node_are_bounded_and_its_link_stays() {
    let nodes = Nodes::form(Product::Ours, &[], &[]);
    let (message, mut listener) = ("m".repeat(1 << 20), nodes[1].client());
    listener.call(&["SUBSCRIBE", "after"]);
    nodes[1].freeze();
    (0..300).for_each(|_| assert_eq!(nodes[0].int(&["PUBLISH", "flood", &message]), 0));
    assert!(nodes[0].number("cluster_bus_dropped_messages") > 100);
    wait_until(PATIENCE, || nodes[0].number("mem_cluster_links") < 140 << 20);
    nodes[1].thaw();
    wait_until(PATIENCE, || nodes[0].number("mem_cluster_links") < 1 << 20);
    run(&nodes[0], "PUBLISH after all");
    assert_eq!(flat(&listener.reply()), "[message after all]");
    assert!(run(&nodes[0], "CLUSTER INFO").contains("total_cluster_links_buffer_limit_exceeded:0\r"));

    ok(&nodes[0], "CONFIG SET cluster-link-sendbuf-limit 8mb");
    nodes[1].freeze();
    (0..100).for_each(|_| assert_eq!(nodes[0].int(&["PUBLISH", "flood", &message]), 0));
    assert!(!run(&nodes[0], "CLUSTER INFO").contains("total_cluster_links_buffer_limit_exceeded:0\r"));
    nodes[1].thaw();
    nodes.settle();
}
