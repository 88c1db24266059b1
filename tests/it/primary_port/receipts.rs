//! Each write once: a session continues although its primary has crashed with committed writes that it never answered.

use super::assert_cut;
use super::failovers::voters_with;
use super::proxy::{APP, Proxy};
use crate::support::archive::Archive;
use crate::support::client::{bulk, encoded, text, texts, words};
use crate::support::data::assert_same;
use crate::support::groups::replicas::start_following;
use crate::support::groups::voters::Voters;
use crate::support::monitoring::get;
use crate::support::proxy::{self as network, Route, Shape};
use crate::support::{Client, PATIENCE, Server, free_port, ours, peer_products, wait_until};
use resp::Value;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub(super) const RECEIPTS: [&str; 2] = ["--primary-port-receipts", "yes"];

/// Three voters whose relays reach the first one over a network that can hold the replies of their sessions back.
struct Crash {
    group: Voters,
    /// The `primary-port` and the admin port of each.
    ports: [(u16, u16); 3],
    network: Option<network::Proxy>,
    is_holding: Arc<AtomicBool>,
}

impl Crash {
    fn prepare() -> Self {
        let ports = [(); 3].map(|()| (free_port(), free_port()));
        let is_holding = Arc::new(AtomicBool::new(false));
        let mut network: Option<network::Proxy> = None;

        let servers = start_following(3, |number, _| {
            let (one, admin) = ports[number];
            let mut own = format!("--primary-port {one} --admin-port {admin} --primary-port-timeout 60000 {APP}");
            own += " --loglevel verbose";
            if let Some(network) = &network {
                own += &format!(" --replicaof 127.0.0.1 {}", network.port);
            }

            let server = ours(&Voters::options(&[&words(&own)[..], &RECEIPTS].concat()));
            network.get_or_insert_with(|| hold_trunks(server.port, is_holding.clone()));
            server
        });

        let group = Voters(servers);
        group.found();
        Self { group, ports, network, is_holding }
    }

    /// A session that has its link.
    fn session(port: u16) -> Client {
        let mut session = Client::tcp(port).unwrap();
        assert_eq!(session.text(&["PING"]), "PONG");
        session
    }

    fn hold_replies(&self) {
        self.is_holding.store(true, Ordering::SeqCst);
    }

    /// Kills the primary once the others have its whole stream, and elects the second server.
    fn strike(&mut self) {
        for replica in &self.group.0[1..] {
            replica.wait_for_offset_of(&self.group.0[0]);
        }
        self.group.0[0].kill();
        self.network = None;

        self.group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
        self.group.wait_for(1, "leading");
    }
}

/// Replication continues meanwhile, so the writes are committed.
fn hold_trunks(port: u16, is_holding: Arc<AtomicBool>) -> network::Proxy {
    network::Proxy::start(move |_| {
        let is_trunk = Arc::new(AtomicBool::new(false));
        let is_seen_trunk = is_trunk.clone();
        let is_holding = is_holding.clone();

        let requests = Shape::new().filter(move |piece| {
            is_seen_trunk.fetch_or(piece.bytes.windows(7).any(|bytes| bytes == b"trunk\r\n"), Ordering::SeqCst);
        });
        let replies = Shape::new().filter(move |piece| {
            piece.hold_while(|| is_trunk.load(Ordering::SeqCst) && is_holding.load(Ordering::SeqCst));
        });
        Route::to(port).requests(requests).replies(replies)
    })
}

fn send_together(session: &mut Client, requests: &[&[&str]]) {
    let mut bytes = Vec::new();
    for request in requests {
        bytes.extend(encoded(&request.iter().map(|word| word.as_bytes()).collect::<Vec<_>>()));
    }
    session.raw(&bytes).unwrap();
}

fn assert_metric(admin_port: u16, line: &str) {
    let (_, metrics) = get(admin_port, "/metrics");
    assert!(metrics.lines().any(|known| known == line), "no '{line}' in:\n{metrics}");
}

/// One session for each kind of request, in a database of their own.
struct Cases {
    db: String,
    pipeline: Client,
    script: Client,
    failing_script: Client,
    transaction: Client,
    served_pop: Client,
    waiting_pop: Client,
}

impl Cases {
    const COUNT: usize = 6;

    fn connect(port: u16, db: usize) -> Self {
        let db = db.to_string();
        let [mut pipeline, script, failing_script, transaction, served_pop, waiting_pop] =
            [(); Self::COUNT].map(|()| {
                let mut session = Crash::session(port);
                session.ok(&["SELECT", &db]);
                session
            });

        pipeline.call(&["HELLO", "3"]);
        pipeline.ok(&["SET", "long", &"x".repeat(5000)]);
        pipeline.call(&["SADD", "set", "a", "b", "c"]);
        Self { db, pipeline, script, failing_script, transaction, served_pop, waiting_pop }
    }

    fn client(&self, server: &Server) -> Client {
        let mut client = server.client();
        client.ok(&["SELECT", &self.db]);
        client
    }

    /// Sends the requests, and waits until they have run.
    fn send(&mut self, primary: &Server) {
        let blocked = primary.number("blocked_clients");
        self.served_pop.send(&["BRPOP", "jobs", "0"]);
        self.waiting_pop.send(&["BRPOP", "later", "0"]);
        wait_until(PATIENCE, || primary.number("blocked_clients") == blocked + 2);

        let pipeline = ["INCR p", "GET p", "GET long", "SPOP set", "ZINCRBY z 1.5 m", "INCR p", "GET p"].map(words);
        send_together(&mut self.pipeline, &pipeline.each_ref().map(Vec::as_slice));
        send_together(&mut self.transaction, &[&["MULTI"], &["INCR", "t"], &["INCR", "t"], &["EXEC"]]);
        // On a busy machine a script is suspended. A later `EXEC` would wait for it, and the replies before that would leave alone.
        self.script.send(&["EVAL", "redis.call('INCR', 's') return {redis.call('INCR', 's'), 'done'}", "0"]);
        self.failing_script.send(&["EVAL", "redis.call('INCR', 'f') return redis.call('INCR', 'set')", "0"]);

        let mut client = self.client(primary);
        client.call(&["LPUSH", "jobs", "first", "second"]);
        wait_until(PATIENCE, || texts(&client.call(&words("MGET p s f t"))) == ["2", "2", "1", "2"]);
    }

    fn check(&mut self, primary: &Server) {
        let mut client = self.client(primary);
        let replies = [(); 7].map(|()| self.pipeline.reply());
        assert_eq!(replies[..3], [Value::Int(1), bulk("1"), bulk(&"x".repeat(5000))]);
        assert_eq!(client.call(&["SISMEMBER", "set", &text(&replies[3])]), Value::Int(0));
        assert_eq!(replies[4..], [Value::Double(1.5), Value::Int(2), bulk("2")]);

        assert_eq!(texts(&self.script.reply()), ["2", "done"]);
        assert!(text(&self.failing_script.reply()).starts_with("WRONGTYPE"));
        assert_eq!([(); 3].map(|()| text(&self.transaction.reply())), ["OK", "QUEUED", "QUEUED"]);
        assert_eq!(texts(&self.transaction.reply()), ["1", "2"]);
        assert_eq!(texts(&self.served_pop.reply()), ["jobs", "first"]);

        client.call(&["LPUSH", "later", "third"]);
        assert_eq!(texts(&self.waiting_pop.reply()), ["later", "third"]);

        // A request that ran again would have done so before the next one of its session.
        let Self { pipeline, script, failing_script, transaction, served_pop, waiting_pop, .. } = self;
        for session in [pipeline, script, failing_script, transaction, served_pop, waiting_pop] {
            assert_eq!(texts(&session.call(&words("MGET p s f t"))), ["2", "2", "1", "2"]);
        }
        assert_eq!(texts(&client.call(&words("LRANGE jobs 0 -1"))), ["second"]);
        assert_eq!(client.call(&["SCARD", "set"]), Value::Int(2));
    }
}

#[test]
fn unanswered_writes_run_once_and_get_their_replies_on_the_winner_on_another_relay_and_on_a_proxy() {
    let mut crash = Crash::prepare();
    let proxy = Proxy::start(
        &[crash.network.as_ref().unwrap().port],
        &words("--primary-port-timeout 60000 --loglevel verbose"),
    );
    let relays = [crash.ports[1], crash.ports[2], (proxy.port, proxy.admin_port)];
    let mut all: Vec<Cases> = relays.iter().enumerate().map(|(db, (port, _))| Cases::connect(*port, db)).collect();

    crash.hold_replies();
    for cases in &mut all {
        cases.send(&crash.group.0[0]);
    }
    crash.strike();

    for (cases, (_, admin_port)) in all.iter_mut().zip(relays) {
        cases.check(&crash.group.0[1]);
        assert_metric(admin_port, &format!("rekindle_relay_continued_clients_total {}", Cases::COUNT));
    }
    for relay in &crash.group.0[1..] {
        assert_eq!(relay.number("relay_continued_clients"), Cases::COUNT as i64);
    }
}

#[test]
fn a_crash_closes_a_session_whose_lost_reply_has_left_just_before_its_write() {
    let mut crash = Crash::prepare();
    let mut session = Crash::session(crash.ports[2].0);
    let primary = &crash.group.0[0];

    crash.hold_replies();
    session.send(&["ECHO", "lost"]);
    wait_until(PATIENCE, || primary.text(&["CLIENT", "LIST"]).contains(" cmd=echo "));
    session.send(&["INCR", "n"]);
    wait_until(PATIENCE, || primary.call(&["GET", "n"]) == bulk("1"));
    crash.strike();

    // The manual states this limit. The client gets no reply at all, and the write is not repeated.
    assert_cut(&mut session);
    assert_eq!(crash.group.0[2].info("relay_closed_reply"), "clients=1");
    assert_eq!(crash.group.0[1].call(&["GET", "n"]), bulk("1"));
}

/// Sessions that are in the middle of something: what each has had replies for, what is unanswered in the crash, what
/// it sends afterwards, and the replies to the last two. `#` stands for a key of its own.
const UNFINISHED: [(&str, &str, &str, &str); 10] = [
    ("MULTI, INCR #", "", "INCR #, EXEC", "QUEUED, 1 2"),
    ("MULTI, INCR #", "INCR #", "EXEC", "QUEUED, 1 2"),
    ("MULTI, INCR #", "INCR #, EXEC", "MULTI, INCR #, EXEC", "QUEUED, 1 2, OK, QUEUED, 3"),
    ("WATCH #, GET #", "", "MULTI, INCR #, EXEC, INCR #", "OK, QUEUED, 1, 2"),
    ("WATCH #, INCR #", "", "MULTI, INCR #, EXEC, INCR #", "OK, QUEUED, nil, 2"),
    ("WATCH #, GET #", "MULTI, INCR #, EXEC", "MULTI, INCR #, EXEC", "OK, QUEUED, 1, OK, QUEUED, 2"),
    ("PING", "WATCH #, GET #", "MULTI, INCR #, EXEC", "OK, nil, OK, QUEUED, 1"),
    ("PING", "INCR #, SELECT 5", "INCR #, SELECT 0, GET #", "1, OK, 1, OK, 1"),
    (
        "PING",
        "AUTH app app-secret, CLIENT SETNAME named, PING",
        "ACL WHOAMI, CLIENT GETNAME",
        "OK, OK, PONG, app, named",
    ),
    ("PING", "INCR #, COMMAND GETKEYS GET k, CONFIG GET databases", "GET #", "1, k, databases 16, 1"),
];

fn send_list(session: &mut Client, requests: &str, key: &str) -> usize {
    let requests = requests.replace('#', key);
    let requests: Vec<Vec<&str>> = requests.split(", ").filter(|request| !request.is_empty()).map(words).collect();
    send_together(session, &requests.iter().map(Vec::as_slice).collect::<Vec<_>>());
    requests.len()
}

fn shown(reply: &Value) -> String {
    match reply {
        Value::Array(items) => items.iter().map(shown).collect::<Vec<_>>().join(" "),
        Value::Null => "nil".into(),
        Value::Int(number) => number.to_string(),
        other => text(other),
    }
}

#[test]
fn transactions_watches_and_set_ups_continue_on_the_winner_on_another_relay_and_on_a_proxy() {
    let mut crash = Crash::prepare();
    let proxy = Proxy::start(
        &[crash.network.as_ref().unwrap().port],
        &words("--primary-port-timeout 60000 --loglevel verbose"),
    );
    let primary = &crash.group.0[0];

    let mut sessions = Vec::new();
    for port in [crash.ports[1].0, crash.ports[2].0, proxy.port] {
        for (number, case) in UNFINISHED.into_iter().enumerate() {
            let key = format!("key:{port}:{number}");
            let mut session = Crash::session(port);
            for _ in 0..send_list(&mut session, case.0, &key) {
                session.reply();
            }
            sessions.push((session, key, case));
        }
    }

    crash.hold_replies();
    for (session, key, (_, unanswered, ..)) in &mut sessions {
        send_list(session, unanswered, key);
        if unanswered.starts_with("INCR #, ") || unanswered.ends_with("EXEC") {
            wait_until(PATIENCE, || primary.int(&["EXISTS", key]) == 1);
        }
    }
    crash.strike();

    for (session, key, (_, _, later, expected)) in &mut sessions {
        send_list(session, later, key);
        let replies: Vec<String> = expected.split(", ").map(|_| shown(&session.reply())).collect();
        assert_eq!(replies.join(", "), *expected, "{key}");
    }
}

#[test]
fn a_session_in_doubt_is_closed_and_counted_by_its_reason() {
    let mut crash = Crash::prepare();
    let primary = &crash.group.0[0];
    let mut closed = Vec::new();
    let mut continued = Vec::new();

    for (port, _) in &crash.ports[1..] {
        let long = format!("long:{port}");
        primary.ok(&["SET", &long, &"x".repeat(5000)]);
        for requests in ["SELECT 0", "PUBLISH news 1", &format!("GET {long}\r\nDEL {long}")] {
            closed.push((Crash::session(*port), requests.to_owned()));
        }

        let mut queueing = Crash::session(*port);
        queueing.ok(&["MULTI"]);
        assert_eq!(queueing.text(&["SELECT", "1"]), "QUEUED");
        closed.push((queueing, String::new()));

        // The option applies to the links that are opened afterwards.
        continued.push(Crash::session(*port));
        primary.ok(&["CONFIG", "SET", "primary-port-receipts", "no"]);
        closed.push((Crash::session(*port), "PING".into()));
        primary.ok(&["CONFIG", "SET", "primary-port-receipts", "yes"]);
    }

    crash.hold_replies();
    for (session, requests) in &mut closed {
        session.raw(format!("{requests}\r\nINCR n\r\n").as_bytes()).unwrap();
    }
    for session in &mut continued {
        session.send(&["INCR", "n"]);
    }
    // The two open transactions only queue theirs.
    wait_until(PATIENCE, || primary.call(&["GET", "n"]) == bulk("10"));
    crash.strike();

    for (session, _) in &mut closed {
        assert_cut(session);
    }
    for session in &mut continued {
        assert!(matches!(session.reply(), Value::Int(1..=10)));
        assert_eq!(session.text(&["GET", "n"]), "10");
    }

    for (relay, (_, admin_port)) in crash.group.0.iter().zip(crash.ports).skip(1) {
        for (reason, count) in [("command", 2), ("reply", 1), ("state", 1), ("receipts", 1), ("backlog", 0)] {
            assert_eq!(relay.info(&format!("relay_closed_{reason}")), format!("clients={count}"), "{reason}");
            assert_metric(admin_port, &format!("rekindle_relay_closed_clients_total{{reason=\"{reason}\"}} {count}"));
        }
        assert_eq!(relay.number("relay_continued_clients"), 1);
    }
}

/// Makes each kind of receipt through this `primary-port` of a replica.
fn write_with_receipts(port: u16) {
    let mut session = Client::tcp(port).unwrap();
    session.ok(&["SET", "long", &"x".repeat(200_000)]);

    for db in ["0", "2"] {
        let requests: [&[&str]; 13] = [
            &["SELECT", db],
            &["GET", "long"],
            &["INCR", "n"],
            &["SADD", "set", "a", "b", "c"],
            &["SPOP", "set"],
            &["XADD", "log", "*", "field", "value"],
            &["RPUSH", "list", "a", "b\r\n"],
            &["BRPOP", "list", "0"],
            &["EVAL", "redis.call('INCR', 'n') redis.call('SELECT', 1) return redis.call('INCR', 'n')", "0"],
            &["MULTI"],
            &["INCR", "n"],
            &["HSET", "hash", "field", "value"],
            &["EXEC"],
        ];
        send_together(&mut session, &requests);
        for request in requests {
            assert!(!matches!(session.reply(), Value::Error(_)), "{request:?}");
        }
    }
}

/// The number of receipts in a server's append-only files.
fn receipts_in_files(server: &Server) -> usize {
    let mut count = 0;
    for entry in std::fs::read_dir(server.folder.path().join("appendonlydir")).unwrap() {
        let bytes = std::fs::read(entry.unwrap().path()).unwrap_or_default();
        count += String::from_utf8_lossy(&bytes).matches("\r\nrk-r").count();
    }
    count
}

#[test]
fn redis_valkey_and_the_archiver_follow_a_stream_with_receipts_and_open_its_files() {
    let (mut group, ports) = voters_with("lease", &[&RECEIPTS[..], &["--appendonly", "yes"]].concat());
    let archive = Archive::of(&group.0[0], &[]);
    let port = group.0[0].port.to_string();
    let start = |product| Server::start(product, &["--replicaof", "127.0.0.1", &port]);
    let peers: Vec<Server> = peer_products().into_iter().map(start).collect();
    for peer in &peers {
        peer.wait_for_link();
    }

    let full_syncs = group.0[0].number("sync_full");
    write_with_receipts(ports[1]);
    for peer in peers {
        peer.wait_for_offset_of(&group.0[0]);
        assert_same(&group.0[0], &peer);
        assert_eq!(peer.number("unexpected_error_replies"), 0);
    }
    assert_eq!(group.0[0].number("sync_full"), full_syncs);

    group.0[0].ok(&["SET", "last", "1"]);
    archive.wait_for_key("last");
    assert_same(&group.0[0], &archive.restored(&[]));
    let log = archive.ok("archive log", &[]);
    assert!(log.contains("HSET") && !log.contains("rk-r"), "{log}");

    group.0[2].wait_for_offset_of(&group.0[0]);
    group.0[2].shutdown(&[]);
    // The first `SET`, and eight requests in each database.
    assert_eq!(receipts_in_files(&group.0[2]), 1 + 2 * 8);
    for product in peer_products() {
        let mut peer = Server::prepare(product, &["--appendonly", "yes"]);
        let files = group.0[2].folder.path().join("appendonlydir");
        assert!(Command::new("cp").arg("-r").arg(files).arg(peer.folder.path()).status().unwrap().success());
        peer.restart();
        assert_same(&group.0[0], &peer);
    }

    group.0[2].restart();
    group.0[2].wait_for_link();
    assert_same(&group.0[0], &group.0[2]);
}

#[test]
fn an_uncommitted_receipt_holds_up_no_read_of_another_key() {
    // On a replica a heartbeat counts as a change of all keys, and without the append-only file a transaction does too.
    let options = words("--repl-ping-replica-period 3600 --repl-timeout 7200 --replicate-acl yes --appendonly yes");
    let options = [&options[..], &RECEIPTS].concat();
    let mut group = Voters::start(&options);
    let port = free_port();
    group.add(&[&options[..], &["--primary-port", &port.to_string(), "--primary-port-reads", "local"]].concat());
    let [primary, first, second, spare] = &group.0[..] else { panic!("there are four servers") };
    spare.wait_for_link();

    let mut writer = Crash::session(port);
    let mut reader = Crash::session(port);
    // A table of changes has few entries, so one key may share that of a changed key.
    let mut keys = (0..).map(|number| format!("calm:{number}"));
    let mut is_read_locally = || {
        let before = spare.number("local_reads");
        assert_eq!(reader.call(&["GET", &keys.next().unwrap()]), Value::Null);
        spare.number("local_reads") > before
    };
    group.wait(&mut is_read_locally);
    writer.ok(&["SET", "committed", "1"]);
    group.wait(&mut is_read_locally);

    for voter in [first, second] {
        voter.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    }
    let offset = spare.number("master_repl_offset");
    writer.raw(b"INCR n\r\nMULTI\r\nINCR n\r\nINCR m\r\nEXEC\r\n").unwrap();
    group.wait(|| spare.int(&["EXISTS", "m"]) == 1);
    assert!(spare.number("master_repl_offset") - offset > 2 * 30 + 3 * 21 + 29, "the writes have receipts");

    group.wait(&mut is_read_locally);
    assert_eq!(primary.call(&["GET", "calm"]), Value::Null);

    for voter in [first, second] {
        voter.ok(&["CLIENT", "UNPAUSE"]);
    }
    assert_eq!(writer.reply(), Value::Int(1));
}
