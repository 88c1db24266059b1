//! Every kind of connection, stuck in each direction: it costs no key, its buffers are bounded, and a deadline or a limit frees them.

use super::{Node, group};
use crate::support::certificates::Certificates;
use crate::support::client::{encoded, text};
use crate::support::{BUS_OFFSET, Client, Folder, PATIENCE, Server, free_node_port, free_port, ours, wait_until};
use resp::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

const KEYS: i64 = 200;
const VALUE_BYTES: usize = 100_000;
const CACHE: [&str; 4] = ["--maxmemory-policy", "allkeys-lru", "--repl-backlog-size", "64kb"];
const LOCAL: [&str; 4] = ["--primary-port-reads", "local", "--replicate-acl", "yes"];
/// The server's deadline for a stuck connection is ten seconds.
const DEADLINE: Duration = Duration::from_secs(10).saturating_add(PATIENCE);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stuck {
    /// The peer sends requests, and reads no reply.
    Reading,
    /// The peer never finishes its request.
    Sending,
}

/// Stores 20 MB.
fn fill(server: &Server) {
    let value = "v".repeat(VALUE_BYTES);
    for key in 0..KEYS {
        server.ok(&["SET", &format!("{{k}}{key}"), &value]);
    }
}

/// An `MGET` whose reply has so many megabytes.
fn mget(megabytes: usize) -> Vec<u8> {
    encoded(&[&[&b"MGET"[..]][..], &vec![&b"{k}0"[..]; megabytes * 10]].concat())
}

/// Sends 60 MB of a request, or as much as the server takes before it closes the connection.
fn flood(client: &mut Client, request: &[u8]) {
    let piece = request.repeat((1 << 20) / request.len());
    for _ in 0..60 {
        if client.raw(&piece).is_err() {
            return;
        }
    }
    panic!("the server has taken 60 MB");
}

/// The connections of a server, beside the test's own one and the replicas.
fn others(server: &Server) -> i64 {
    let fields = server.info_lines("clients");
    let count = |name: &str| fields.iter().find(|(field, _)| field == name).map_or(0, |(_, n)| n.parse().unwrap());
    count("connected_clients") - 1 + count("relayed_clients") + count("cluster_connections")
}

fn assert_whole(server: &Server) {
    assert_eq!((server.int(&["DBSIZE"]), server.number("evicted_keys")), (KEYS, 0), "{}", server.log());
}

#[test]
fn a_connection_that_has_not_logged_in_costs_no_key_on_any_port_and_is_closed() {
    let (certificates, folder, admin_port) = (Certificates::new(), Folder::new(), free_port());
    let ((tls, tls_port), socket) = (certificates.options(), folder.file("socket"));
    let login = [&CACHE[..], &["--requirepass", "secret", "--masterauth", "secret"]].concat();
    let ports = ["--unixsocket", &socket, "--admin-port", &admin_port.to_string()].map(str::to_owned);
    let tls: Vec<&str> = tls.iter().chain(&ports).map(String::as_str).collect();
    let primary = Node::start(&[&login[..], &tls, &["--tls-replication", "no"]].concat());
    let replica = Node::replica_of(&primary, &login);
    let node_port = free_node_port();
    let options = [&login[..], &["--cluster-enabled", "yes", "--cluster-node-timeout", "2000"]].concat();
    let mut node = Server::prepare(crate::support::Product::Ours, &options);
    node.port = node_port;
    assert!(node.launch());
    node.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    wait_until(PATIENCE, || node.text(&["CLUSTER", "INFO"]).contains("cluster_state:ok"));
    fill(&primary);
    fill(&node);
    replica.wait_for_offset_of(&primary);
    let servers = [&*primary, &*replica, &node];
    for server in servers {
        // Each connection and each thread has its fixed costs, which count.
        server.ok(&["CONFIG", "SET", "maxmemory", &(server.number("used_memory") + (2 << 20)).to_string()]);
    }

    let mut bus_ping =
        std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus/cluster_bus/pong-redis-7.0")).unwrap();
    bus_ping[13] = 0;
    let bus_message = [&b"RCmb\x20\0\0\0\0\x01\0\0\0\x04"[..], &[0; 200_000]].concat();
    let (ping, command) = (encoded(&[b"PING"]), encoded(&[&[b'x'; 16_000][..]; 10]));
    let tcp = |port| move || Client::tcp(port).unwrap();
    type Kind<'a> = (&'a dyn Fn() -> Client, &'a [u8], &'a [u8]);
    let kinds: [Kind; 6] = [
        (&tcp(primary.port), &ping, &command),
        (&|| Client::secure(tls_port, &certificates.client("all")).unwrap(), &ping, &command),
        (&|| Client::unix(&socket).unwrap(), &ping, &command),
        (&tcp(primary.one), &ping, &command),
        (&tcp(replica.one), &ping, &command),
        (&tcp(node_port + BUS_OFFSET), &bus_ping, &bus_message),
    ];
    let mut held = Vec::new();
    for (connect, request, long_request) in kinds {
        let mut client = connect();
        flood(&mut client, request);
        held.push(client);
        // Together they hold more than the room that the keys leave.
        for _ in 0..20 {
            let mut client = connect();
            client.raw(&long_request[..long_request.len() - 10]).unwrap();
            held.push(client);
        }
    }
    let mut unfinished =
        [(tls_port, &b"\x16\x03\x01\x02\x00"[..]), (admin_port, b"\x16\x03\x01")].map(|(port, bytes)| {
            let mut socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
            socket.write_all(bytes).unwrap();
            socket
        });
    // A connection without bytes is left alone, as in Redis.
    let mut silent = Client::tcp(primary.port).unwrap();

    wait_until(DEADLINE, || {
        primary.ok(&["SET", "{k}1", &"v".repeat(VALUE_BYTES)]);
        std::thread::sleep(Duration::from_millis(200));
        servers.map(others) == [1, 0, 0]
    });
    for socket in &mut unfinished {
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        socket.read_to_end(&mut Vec::new()).unwrap();
    }
    silent.ok(&["AUTH", "secret"]);
    for server in servers {
        assert_whole(server);
    }
}

#[test]
fn a_client_may_send_a_long_pipeline_behind_its_login() {
    let nodes = group(1, &["--requirepass", "secret", "--masterauth", "secret"]);
    fill(&nodes[0]);
    let write = encoded(&[b"SET", b"big", &vec![b'x'; 4 << 20]]);
    for port in [nodes[0].port, nodes[0].one, nodes[1].one] {
        let mut client = Client::tcp(port).unwrap();
        client.raw(&[encoded(&[b"AUTH", b"secret"]), mget(20), write.repeat(5)].concat()).unwrap();
        assert_eq!(text(&client.reply()), "OK");
        assert!(matches!(client.reply(), Value::Array(values) if values.len() == 200));
        for _ in 0..5 {
            assert_eq!(text(&client.reply()), "OK");
        }
    }
}

/// Opens a stuck connection of each kind: on the ordinary port, on the primary's `primary-port`, and on the replica's.
fn stick(nodes: &[Node], stuck: Stuck) -> Vec<Client> {
    let long_request = encoded(&[b"SET", b"k", &vec![b'x'; 12 << 20]]);
    // The replica answers the short reads itself, until the client stops taking the replies.
    let short_reads = encoded(&[b"GET", b"{k}0"]).repeat(300);
    let requests = match stuck {
        Stuck::Reading => vec![mget(60), short_reads],
        Stuck::Sending => vec![long_request[..long_request.len() - 10].to_vec()],
    };
    let mut held = Vec::new();
    for port in [nodes[0].port, nodes[0].one, nodes[1].one] {
        for request in &requests {
            let mut client = Client::tcp(port).unwrap();
            assert_eq!(client.call(&["STRLEN", "{k}0"]), Value::Int(VALUE_BYTES as i64));
            // A limit may close it before it has sent everything.
            let _ = client.raw(request);
            held.push(client);
        }
    }
    held
}

fn relay_links(primary: &Server) -> usize {
    primary.text(&["CLIENT", "LIST", "TYPE", "normal"]).lines().filter(|line| line.contains("cmd=replconf")).count()
}

#[test]
fn each_limit_frees_a_stuck_client_of_any_port() {
    let cases: [(&[&str], &[Stuck]); 5] = [
        (&["--client-output-buffer-limit", "normal 500kb 0 0"], &[Stuck::Reading]),
        (&["--client-query-buffer-limit", "2mb"], &[Stuck::Sending]),
        (&["--maxmemory-clients", "900kb"], &[Stuck::Reading, Stuck::Sending]),
        (&["--timeout", "2"], &[Stuck::Reading, Stuck::Sending]),
        // `CLIENT KILL` on the primary.
        (&[], &[Stuck::Reading, Stuck::Sending]),
    ];
    for (limit, directions) in cases {
        let nodes = group(1, &[&LOCAL, limit].concat());
        fill(&nodes[0]);
        nodes[1].wait_for_offset_of(&nodes[0]);
        let _held: Vec<_> = directions.iter().map(|stuck| stick(&nodes, *stuck)).collect();
        let is_freed = crate::support::holds_within(DEADLINE, || {
            if limit.is_empty() {
                nodes[0].int(&["CLIENT", "KILL", "TYPE", "normal"]);
            }
            others(&nodes[1]) == 0 && others(&nodes[0]) == relay_links(&nodes[0]) as i64
        });
        assert!(is_freed, "{limit:?}: {}\n{}", nodes[0].text(&["CLIENT", "LIST"]), nodes[1].text(&["INFO", "clients"]));
        assert!(nodes[1].number("mem_clients_normal") < 1 << 20, "{limit:?}");
    }
}

#[test]
fn the_limits_of_a_relay_free_its_stuck_clients_although_the_primary_has_none() {
    let limits: [&[&str]; 4] = [
        &["CONFIG", "SET", "client-output-buffer-limit", "normal 100kb 0 0"],
        &["CONFIG", "SET", "maxmemory-clients", "200kb"],
        &["CONFIG", "SET", "timeout", "2"],
        &["CLIENT", "KILL", "TYPE", "normal"],
    ];
    let primary = Node::start(&LOCAL);
    fill(&primary);
    for limit in limits {
        let relay = Node::replica_of(&primary, &LOCAL);
        let mut session = relay.session();
        session.raw(&mget(60)).unwrap();
        wait_until(PATIENCE, || primary.text(&["CLIENT", "LIST"]).contains("events=rw"));
        assert!(!matches!(relay.call(limit), Value::Error(_)));
        wait_until(PATIENCE, || others(&relay) == 0 && !primary.text(&["CLIENT", "LIST"]).contains("events=rw"));
    }
}

#[test]
fn a_stuck_reader_costs_no_key_before_or_after_a_failover() {
    let nodes = group(1, &[&LOCAL[..], &CACHE, &["--maxmemory", "64mb"]].concat());
    fill(&nodes[0]);
    nodes[1].wait_for_offset_of(&nodes[0]);
    let mut readers = [nodes[0].one, nodes[1].one, nodes[1].port].map(|port| Client::tcp(port).unwrap());
    wait_until(PATIENCE, || {
        readers[1].call(&["STRLEN", "{k}0"]);
        nodes[1].number("local_reads") > 0
    });
    let requests = [mget(60), mget(30), encoded(&[b"ECHO", b"last"])].concat();
    for reader in &mut readers {
        reader.raw(&requests).unwrap();
    }
    let take_replies = |reader: &mut Client| {
        for count in [600, 300] {
            let Value::Array(values) = reader.reply() else { panic!("not an array") };
            assert!(values.len() == count && values.iter().all(|value| text(value) == "v".repeat(VALUE_BYTES)));
        }
        assert_eq!(text(&reader.reply()), "last");
    };
    for (from, to) in [(0, 1), (1, 0)] {
        // The buffers of a client count when it has stalled for a second.
        wait_until(PATIENCE, || nodes[from].text(&["CLIENT", "LIST"]).contains("events=rw"));
        std::thread::sleep(Duration::from_millis(1200));
        nodes[from].hand_over(&nodes[to]);
        nodes[to].ok(&["SET", "{k}1", &"v".repeat(VALUE_BYTES)]);
        if from == 0 {
            // This session has moved to the relay together with its unsent replies.
            take_replies(&mut readers[0]);
        }
    }
    for node in &nodes {
        assert_whole(node);
    }
    take_replies(&mut readers[2]);
}

#[test]
fn a_reply_that_is_too_long_for_a_relay_comes_from_the_primary() {
    let nodes = group(1, &LOCAL);
    fill(&nodes[0]);
    let mut session = nodes[1].session();
    wait_until(PATIENCE, || {
        session.raw(&mget(2)).unwrap();
        let Value::Array(values) = session.reply() else { panic!("not an array") };
        assert!(values.len() == 20 && values.iter().all(|value| text(value).len() == VALUE_BYTES));
        nodes[1].info("relayed_reads_size") != "reads=0"
    });
    assert_eq!(nodes[1].number("local_reads"), 0);
}

#[test]
fn a_stuck_client_that_holds_most_of_maxmemory_is_closed_and_a_slow_one_is_not() {
    let server = ours(&[&CACHE[..], &["--maxmemory", "64mb"]].concat());
    fill(&server);
    // The replies of a script are copies.
    let script =
        "local value = redis.call('GET', '{k}0') local all = {} for i = 1, 500 do all[i] = value end return all";
    let [mut stuck, mut slow] = [(); 2].map(|()| server.client());
    for client in [&mut stuck, &mut slow] {
        client.send(&["EVAL", script, "0"]);
    }
    let (mut reader, mut piece, mut taken, began) = (slow.writer(), vec![0; 50_000], 0, Instant::now());
    wait_until(DEADLINE, || {
        reader.read_exact(&mut piece).unwrap();
        taken += piece.len();
        std::thread::sleep(Duration::from_millis(100));
        server.number("evicted_clients") > 0
    });
    assert!(began.elapsed() >= Duration::from_secs(10));
    let mut rest = vec![0; "*500\r\n".len() + 500 * (VALUE_BYTES + "$100000\r\n\r\n".len()) - taken];
    reader.read_exact(&mut rest).unwrap();
    assert_eq!((server.number("evicted_clients"), others(&server)), (1, 1));
    assert_whole(&server);
}

#[test]
fn the_unsent_reply_of_a_closed_client_costs_no_key() {
    let script =
        "local value = redis.call('GET', '{k}0') local all = {} for i = 1, 600 do all[i] = value end return all";
    for threads in ["1", "3"] {
        let server = ours(&[&CACHE[..], &["--maxmemory", "48mb", "--io-threads", threads]].concat());
        fill(&server);
        for _ in 0..3 {
            let (mut stuck, mut writer) = (server.client(), server.client());
            let Value::Int(id) = stuck.call(&["CLIENT", "ID"]) else { panic!("an ID is a number") };
            stuck.send(&["EVAL", script, "0"]);
            stuck.writer().read_exact(&mut [0]).unwrap();
            // So many requests take several rounds, while the reply is still being freed.
            let writes = "SET {k}1 v\r\n".repeat(5000);
            writer.raw(format!("CLIENT KILL ID {id}\r\n{writes}").as_bytes()).unwrap();
            writer.writer().read_exact(&mut vec![0; ":1\r\n".len() + 5000 * "+OK\r\n".len()]).unwrap();
            assert_whole(&server);
        }
    }
}
