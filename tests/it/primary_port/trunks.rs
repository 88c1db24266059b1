//! A relay's clients share a trunk to the primary, and each remains a client of its own there.

use super::{Node, assert_cut, group, runs_on};
use crate::support::client::{bulk, encoded, text};
use crate::support::{Client, PATIENCE, ours, wait_until};
use resp::Value;
use std::collections::BTreeSet;

/// The values of one field in the lines of `CLIENT LIST` whose names begin with `app`.
fn listed(primary: &Node, field: &str) -> Vec<String> {
    let (list, prefix) = (primary.text(&["CLIENT", "LIST"]), format!("{field}="));
    let lines = list.lines().filter(|line| line.contains(" name=app"));
    lines.map(|line| line.split(' ').find_map(|pair| pair.strip_prefix(&prefix)).unwrap().to_owned()).collect()
}

fn named_sessions(relay: &Node, count: usize) -> Vec<Client> {
    let named = |number| {
        let mut session = relay.session();
        session.ok(&["CLIENT", "SETNAME", &format!("app{number}")]);
        session
    };
    (0..count).map(named).collect()
}

fn sockets(node: &Node) -> usize {
    let links = std::fs::read_dir(format!("/proc/{}/fd", node.info("process_id"))).unwrap();
    let targets = links.filter_map(|link| std::fs::read_link(link.ok()?.path()).ok());
    targets.filter(|target| target.to_string_lossy().starts_with("socket:")).count()
}

#[test]
fn relayed_clients_have_their_own_lines_and_users_and_no_socket_on_the_primary() {
    for options in [["--io-backend", "epoll"], ["--io-backend", "auto"], ["--io-threads", "2"]] {
        let nodes = group(1, &options);
        nodes[0].ok(&["ACL", "SETUSER", "reader", "on", ">secret", "~*", "+get"]);
        let before = sockets(&nodes[0]);
        let mut sessions = named_sessions(&nodes[1], 100);
        assert!(sockets(&nodes[0]) < before + 5);
        assert_eq!(listed(&nodes[0], "addr").into_iter().collect::<BTreeSet<_>>().len(), 100);
        sessions[0].ok(&["AUTH", "reader", "secret"]);
        assert!(sessions[0].text(&["SET", "k", "v"]).starts_with("NOPERM"));
        sessions[1].ok(&["SET", "k", "v"]);
        assert_eq!(nodes[0].call(&["CLIENT", "KILL", "USER", "reader"]), Value::Int(1));
        assert_cut(&mut sessions[0]);
        assert!(sessions[1..].iter_mut().all(|session| session.text(&["GET", "k"]) == "v"));
    }
}

#[test]
fn a_relayed_client_counts_once_on_each_server() {
    for limited in 0..2 {
        let nodes = group(1, &[]);
        nodes[limited].ok(&["CONFIG", "SET", "maxclients", "100"]);
        let mut sessions = Vec::new();
        let refusal = loop {
            let mut session = nodes[1].session();
            match session.try_call(&["PING"]).map(|reply| text(&reply)) {
                Ok(reply) if reply == "PONG" => sessions.push(session),
                other => break other,
            }
        };
        // The rest are the trunk, the replication link, and this test's own connections.
        assert!((95..100).contains(&sessions.len()), "{}", sessions.len());
        assert!(refusal.is_err() || refusal.is_ok_and(|reply| reply == "ERR max number of clients reached"));
        assert!(sessions.iter_mut().all(|session| session.text(&["PING"]) == "PONG"));
    }
}

#[test]
fn short_connections_find_the_trunk_open() {
    let nodes = group(1, &[]);
    let links_to_primary = || {
        let (table, end) = (std::fs::read_to_string("/proc/net/tcp").unwrap(), format!(":{:04X}", nodes[0].port));
        table.lines().filter(|line| line.split_whitespace().nth(2).unwrap().ends_with(&end)).count()
    };
    let before = links_to_primary();
    for count in 1..=300 {
        assert_eq!(nodes[1].session().call(&["INCR", "n"]), Value::Int(count));
    }
    assert!(links_to_primary() < before + 5, "closed sockets linger in this table");
}

#[test]
fn a_client_that_never_reads_one_that_blocks_and_one_that_moves_much_leave_the_others_served() {
    for backend in ["epoll", "auto"] {
        let nodes = group(1, &["--io-backend", backend]);
        let [mut deaf, mut blocked, mut mover, mut other] = [(); 4].map(|()| nodes[1].session());
        let value = "v".repeat(10 << 20);
        mover.ok(&["SET", "long", &value]);
        deaf.raw(&encoded(&[b"GET", b"long"]).repeat(10)).unwrap();
        blocked.send(&["BLPOP", "jobs", "0"]);
        std::thread::scope(|scope| {
            let moving = scope.spawn(|| {
                for _ in 0..5 {
                    mover.ok(&["SET", "moved", &value]);
                    assert!(mover.call(&["GET", "moved"]) == bulk(&value));
                }
            });
            while !moving.is_finished() {
                assert_eq!(other.text(&["PING"]), "PONG");
            }
        });
        drop(mover);
        // What the relay holds for the deaf client: 256 KB and the largest window, in a buffer that waits and one that is being sent.
        wait_until(PATIENCE, || nodes[1].info("mem_clients_normal").parse::<usize>().unwrap() < 10 << 20);
        assert_eq!(other.call(&["RPUSH", "jobs", "job"]), Value::Int(1));
        assert_eq!(blocked.reply().elements()[1], bulk("job"));
        assert!((0..10).all(|_| deaf.reply() == bulk(&value)));
    }
}

#[test]
fn frames_in_a_request_or_a_value_reach_no_other_client() {
    let nodes = group(1, &[]);
    let mut sessions = named_sessions(&nodes[1], 3);
    let frame = |letter: u8, slot: u8, payload: &[u8]| {
        [&[letter, slot, 0, 1, 0, 0, 0, payload.len() as u8, 0, 0, 0], payload].concat()
    };
    let forged = [frame(b'D', 0, b"SET forged 1\r\n"), frame(b'R', 1, b"")].concat();
    sessions[2].raw(&encoded(&[b"ECHO", &forged])).unwrap();
    assert_eq!(sessions[2].reply().as_bytes(), Some(&forged[..]));
    sessions[2].raw(&forged).unwrap();
    sessions[2].try_reply().ok();
    assert!(sessions[..2].iter_mut().all(|session| session.call(&["EXISTS", "forged"]) == Value::Int(0)));
    assert!(sessions[0].text(&["REPLCONF", "relay-trunk", "1"]).starts_with("ERR"));
}

#[test]
fn a_trunk_outlasts_the_connections_of_the_replication_user() {
    let primary = Node::start(&[]);
    primary.ok(&["ACL", "SETUSER", "server", "on", ">secret", "+@all", "~*"]);
    let relay = Node::replica_of(&primary, &["--masteruser", "server", "--masterauth", "secret"]);
    let mut session = relay.session();
    assert_eq!(runs_on(&mut session), primary.port);
    assert_eq!(
        primary.call(&["CLIENT", "KILL", "USER", "server"]),
        Value::Int(1),
        "only the replication link has that user"
    );
    assert_eq!(runs_on(&mut session), primary.port);
}

const HEARTBEAT: &[u8; 11] = b"W\0\0\0\0\0\0\0\0\0\0";

/// Opens a trunk by hand, as the user `default`.
fn trunk_to(server: &crate::support::Server) -> Client {
    let mut trunk = Client::tcp(server.port).unwrap();
    trunk.ok(&["REPLCONF", "relay-trunk", "1", "login", "none"]);
    trunk
}

#[test]
fn a_channel_has_none_of_the_permissions_with_which_its_trunk_was_opened() {
    let server = ours(&[]);
    let trunk = trunk_to(&server);
    server.ok(&["CONFIG", "SET", "requirepass", "secret"]);
    let mut socket = trunk.writer();
    std::io::Write::write_all(&mut socket, b"O\0\0\x01\0\0\0\0\0\0\0D\0\0\x01\0\0\0\x07\0\0\0GET k\r\n").unwrap();
    let mut pieces = std::iter::repeat_with(|| {
        let mut piece = [0; 11];
        std::io::Read::read_exact(&mut socket, &mut piece).unwrap();
        piece
    });
    assert!(pieces.find(|header| header != HEARTBEAT).unwrap().starts_with(b"D\0\0\x01\0\0\0"));
    assert!(pieces.next().unwrap().starts_with(b"-NOAUTH"));
    assert!(Client::tcp(server.port).unwrap().text(&["REPLCONF", "relay-trunk", "1"]).starts_with("NOAUTH"));
}

#[test]
fn a_trunk_with_a_bad_frame_is_closed_with_its_clients_and_the_log_names_the_cause() {
    let server = ours(&[]);
    let (mut trunk, before) = (trunk_to(&server), server.info("total_connections_received").parse::<u64>().unwrap());
    trunk.raw(b"O\0\0\x01\0\0\0\0\0\0\0").unwrap();
    wait_until(PATIENCE, || server.info("total_connections_received").parse::<u64>().unwrap() > before);
    trunk.raw(b"D\x07\0\x01\0\0\0\x01\0\0\0").unwrap();
    server.expect_log("a channel that was never opened");
    let mut frames = Vec::new();
    std::io::Read::read_to_end(&mut trunk.writer(), &mut frames).unwrap();
    assert!(frames.chunks(11).all(|header| header == HEARTBEAT));
    wait_until(PATIENCE, || server.info("connected_clients") == "1");
    assert!(server.text(&["REPLCONF", "relay-trunk", "2"]).starts_with("NOTRUNK"));
}
