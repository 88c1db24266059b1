//! `primary-port-reads local`. Real faults are in `tests/faults/quorum/local_reads.rs`.
//!
//! On a busy machine a replica may relay any read because it lags. So a test that needs a local read tries until it has got one.

use super::{Node, assert_cut, group};
use crate::support::client::{encoded, text, texts, words};
use crate::support::{Client, PATIENCE, Server, peer_products, wait_until};
use resp::Value;

const LOCAL: [&str; 4] = ["--primary-port-reads", "local", "--replicate-acl", "yes"];

fn local_group(replicas: usize, options: &[&str]) -> Vec<Node> {
    group(replicas, &[&LOCAL, options].concat())
}

fn relayed(replica: &Server, reason: &str) -> i64 {
    replica.info(&format!("relayed_reads_{reason}")).strip_prefix("reads=").unwrap().parse().unwrap()
}

/// The reply to a read that the replica has answered itself.
#[track_caller]
fn local(replica: &Server, session: &mut Client, line: &str) -> Value {
    let mut reply = Value::Int(0);
    wait_until(PATIENCE, || {
        let before = replica.number("local_reads");
        reply = session.call(&words(line));
        replica.number("local_reads") > before
    });
    reply
}

/// The reply to a read that is relayed for this reason. It is never local meanwhile.
#[track_caller]
fn relayed_for(reason: &str, replica: &Server, session: &mut Client, line: &str) -> Value {
    let (locals, mut reply) = (replica.number("local_reads"), Value::Int(0));
    wait_until(PATIENCE, || {
        let before = relayed(replica, reason);
        reply = session.call(&words(line));
        assert_eq!(replica.number("local_reads"), locals, "{line} was local");
        relayed(replica, reason) > before
    });
    reply
}

#[test]
fn a_local_read_has_the_reply_of_the_primary_in_both_protocols() {
    let nodes = local_group(1, &[]);
    let mut writer = nodes[0].client();
    let long = format!("SET long {}", "x".repeat(100_000));
    for line in [
        "SELECT 3",
        "SET s hello",
        "SET t help EX 100000",
        &long,
        "HSET h a 1 b 2",
        "HEXPIRE h 100000 FIELDS 1 a",
        "RPUSH l a b c",
        "SADD set 1 2 3",
        "SADD other 3 4",
        "ZADD z 1.5 a 2 b",
        "GEOADD g 13.36 38.11 palermo 15.08 37.5 catania",
        "XADD x 1-1 f v",
    ] {
        assert!(!matches!(writer.call(&words(line)), Value::Error(_)), "{line}");
    }
    let reads = "GET s,GET missing,GET long,GET h,MGET s missing t,GETRANGE s 1 x,STRLEN t,BITCOUNT s,EXISTS s s missing,TYPE z,\
        PEXPIRETIME t,HGETALL h,HMGET h a c,HPEXPIRETIME h FIELDS 2 a b,LRANGE l 0 -1,LPOS l c,SMEMBERS set,SINTER set other,\
        SINTERCARD 2 set other,ZRANGE z 0 -1 WITHSCORES,ZSCORE z a,ZUNION 2 z set WITHSCORES,GEODIST g palermo catania km,XRANGE x - +";
    for protocol in ["2", "3"] {
        let (mut direct, mut session) = (nodes[0].client(), nodes[1].session());
        for client in [&mut direct, &mut session] {
            client.call(&["HELLO", protocol]);
            client.ok(&["SELECT", "3"]);
        }
        for line in reads.split(',') {
            assert_eq!(local(&nodes[1], &mut session, line), direct.call(&words(line)), "{line} in RESP{protocol}");
        }
    }
}

#[test]
fn a_read_sees_every_write_that_was_acknowledged_before_it_also_in_a_chain_and_a_quorum() {
    for options in [&[][..], &["--quorum-voters", "3", "--quorum-reads", "confirm"]] {
        let mut nodes = local_group(2, options);
        nodes.push(Node::replica_of(&nodes[2], &LOCAL));
        let mut writer = nodes[0].client();
        if !options.is_empty() {
            assert!(writer.text(&["QUORUM", "FOUND"]).starts_with("OK"));
        }
        wait_until(PATIENCE, || writer.text(&["SET", "n", "0"]) == "OK");
        for replica in [&nodes[1], &nodes[3]] {
            let mut session = replica.session();
            wait_until(PATIENCE, || {
                for _ in 0..50 {
                    let written = writer.call(&["INCR", "n"]);
                    assert_eq!(Value::Int(session.text(&["GET", "n"]).parse().unwrap()), written);
                }
                replica.number("local_reads") >= 200
            });
        }
    }
}

#[test]
fn a_pipeline_keeps_its_order_and_no_read_sees_a_later_write() {
    let nodes = local_group(1, &[]);
    let mut session = nodes[1].session();
    session.ok(&["SET", "n", "0"]);
    let mut value = 0;
    wait_until(PATIENCE, || {
        for reads in [1, 3, 20, 200] {
            let part = [encoded(&[b"GET", b"n"]).repeat(reads), encoded(&[b"INCR", b"n"])].concat();
            session.raw(&part.repeat(3)).unwrap();
            for _ in 0..3 {
                (0..reads).for_each(|_| assert_eq!(text(&session.reply()), value.to_string()));
                value += 1;
                assert_eq!(session.reply(), Value::Int(value));
            }
        }
        nodes[1].number("local_reads") > 0 && relayed(&nodes[1], "pipeline") > 0
    });
}

#[test]
fn a_client_may_send_a_long_pipeline_before_it_takes_a_reply() {
    let nodes = local_group(1, &[]);
    let (key, value) = ("k".repeat(1000), "v".repeat(1000));
    nodes[0].ok(&["SET", &key, &value]);
    let mut session = nodes[1].session();
    local(&nodes[1], &mut session, "GET missing");
    session.raw(&encoded(&[b"GET", key.as_bytes()]).repeat(20_000)).unwrap();
    (0..20_000).for_each(|_| assert_eq!(text(&session.reply()), value));
}

#[test]
fn what_is_uncertain_is_relayed() {
    let nodes = local_group(1, &["--enable-debug-command", "yes"]);
    let (replica, mut session) = (&nodes[1], nodes[1].session());
    session.ok(&["SET", "k", "v"]);
    for line in ["SCAN 0", "TTL k", "DBSIZE", "OBJECT ENCODING k", "XREAD STREAMS x 0", "EVAL_RO return(1) 0"] {
        relayed_for("command", replica, &mut session, line);
    }
    for (begin, end) in [("MULTI", "DISCARD"), ("WATCH k", "UNWATCH"), ("CLIENT TRACKING ON", "CLIENT TRACKING OFF")] {
        session.ok(&words(begin));
        relayed_for("session", replica, &mut session, "GET k");
        session.ok(&words(end));
        assert_eq!(text(&local(replica, &mut session, "GET k")), "v");
    }

    // The replica still has the key and the field, and only the primary may remove them.
    nodes[0].ok(&["DEBUG", "SET-ACTIVE-EXPIRE", "0"]);
    for (write, read) in [("SET soon v PX 50", "MGET k soon"), ("HSETEX h PX 50 FIELDS 1 f v", "HGET h f")] {
        wait_until(PATIENCE, || {
            let (locals, before) = (replica.number("local_reads"), relayed(replica, "expiry"));
            nodes[0].call(&words(write));
            session.call(&words(read));
            assert_eq!(replica.number("local_reads"), locals, "{read}");
            relayed(replica, "expiry") > before
        });
    }

    replica.ok(&["CONFIG", "SET", "primary-port-reads", "primary"]);
    let counts = || [replica.number("local_reads"), replica.number("relayed_reads")];
    let before = counts();
    assert_eq!((session.text(&["GET", "k"]), counts()), ("v".into(), before));
}

/// Gives a replica its primary's data again.
fn sync_fully(replica: &Server, primary: &Server) {
    replica.ok(&words("REPLICAOF NO ONE"));
    replica.ok(&words("SET forces a-full-sync"));
    replica.follow(primary);
}

#[test]
fn each_change_that_is_in_no_stream_ends_local_reads_until_a_full_sync() {
    let nodes = local_group(1, &["--enable-debug-command", "yes", "--replica-read-only", "no"]);
    let (primary, replica) = (&nodes[0], &nodes[1]);
    let unreplicated = "redis.set_repl(redis.REPL_NONE);redis.call('INCR','k')";
    let changes: [&dyn Fn(); 5] = [
        &|| replica.ok(&words("SET k own")),
        &|| _ = primary.call(&["EVAL", unreplicated, "0"]),
        &|| primary.ok(&words("DEBUG POPULATE 2")),
        &|| {
            primary.ok(&["SAVE"]);
            primary.call(&words("INCR k"));
            primary.ok(&words("DEBUG RELOAD NOSAVE"));
        },
        &|| {
            replica.ok(&words("CONFIG SET replica-ignore-maxmemory no maxmemory-policy allkeys-random maxmemory 1"));
            wait_until(PATIENCE, || replica.int(&["DBSIZE"]) == 0);
            replica.ok(&words("CONFIG SET maxmemory 0"));
        },
    ];
    let read = "MGET k key:1";
    for change in changes {
        let mut session = replica.session();
        assert_eq!(local(replica, &mut session, read), primary.call(&words(read)));
        change();
        assert_eq!(relayed_for("replica", replica, &mut session, read), primary.call(&words(read)));
        sync_fully(replica, primary);
    }
}

#[test]
fn a_replicas_own_write_is_known_after_a_restart_down_a_chain_and_after_its_promotion() {
    let files: [&[&str]; 3] = [&[], &["--appendonly", "yes"], &["--appendonly", "yes", "--aof-use-rdb-preamble", "no"]];
    for files in files {
        let primary = Node::start(&LOCAL);
        primary.ok(&words("SET k good"));
        let clean = Node::replica_of(&primary, &LOCAL);
        let mut own = Node::replica_of(&primary, &[&LOCAL, files, &["--replica-read-only", "no"]].concat());
        let has_files = |server: &Server| {
            ["aof_rewrite_in_progress", "aof_rewrite_scheduled"].map(|field| server.number(field)) == [0; 2]
        };
        wait_until(PATIENCE, || has_files(&own));
        own.ok(&words("SET k own"));
        if files.len() > 2 {
            own.call(&["BGREWRITEAOF"]);
            wait_until(PATIENCE, || has_files(&own));
        }
        own.server.shutdown(&["SAVE"]);
        own.server.restart();
        own.wait_for_link();
        assert_eq!(own.text(&words("GET k")), "own", "{files:?}");
        let chained = Node::replica_of(&own, &LOCAL);
        for replica in [&own, &chained] {
            assert_eq!(text(&relayed_for("replica", replica, &mut replica.session(), "GET k")), "good");
        }
        primary.hand_over(&own);
        assert_eq!(text(&local(&chained, &mut chained.session(), "GET k")), "own");
        for replica in [&primary, &clean] {
            replica.wait_for_link();
            assert_eq!(text(&relayed_for("replica", replica, &mut replica.session(), "GET k")), "own");
        }
    }
}

#[test]
fn a_replica_that_lags_relays_until_it_has_caught_up() {
    let nodes = local_group(1, &[]);
    let (replica, mut session) = (&nodes[1], nodes[1].session());
    local(replica, &mut session, "GET k");
    // That pause holds the stream back too.
    replica.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    nodes[0].ok(&["SET", "k", "new"]);
    assert_eq!(text(&relayed_for("lag", replica, &mut session, "GET k")), "new");
    replica.ok(&["CLIENT", "UNPAUSE"]);
    assert_eq!(text(&local(replica, &mut session, "GET k")), "new");
}

#[test]
fn rights_are_the_primarys_and_a_removed_user_reads_nothing_more() {
    let nodes = local_group(1, &[]);
    let (primary, replica) = (&nodes[0], &nodes[1]);
    primary.ok(&words("ACL SETUSER app on >secret ~app:* +get"));
    let mut session = replica.session();
    session.ok(&words("AUTH app secret"));
    local(replica, &mut session, "GET app:1");
    assert!(text(&relayed_for("users", replica, &mut session, "GET other")).starts_with("NOPERM"));
    assert_ne!(primary.call(&["ACL", "LOG"]), Value::Array(vec![]));
    primary.ok(&words("ACL SETUSER app -get"));
    assert!(session.text(&words("GET app:1")).starts_with("NOPERM"));
    primary.ok(&words("ACL SETUSER app +get"));
    local(replica, &mut session, "GET app:1");

    // The replica has a user of that name, and the primary another.
    primary.ok(&words("CONFIG SET replicate-acl-local app"));
    relayed_for("users", replica, &mut session, "GET app:1");
    primary.ok(&words("ACL SETUSER app ~* &* +@all"));
    local(replica, &mut session, "GET other");
    primary.ok(&words("ACL SETUSER app reset on >secret ~app:* +get"));
    assert!(session.text(&words("GET other")).starts_with("NOPERM"));
    primary.ok(&["CONFIG", "SET", "replicate-acl-local", ""]);
    local(replica, &mut session, "GET app:1");

    assert_eq!(primary.int(&words("ACL DELUSER app")), 1);
    primary.ok(&words("ACL SETUSER app on >secret ~* +get"));
    _ = session.raw(&encoded(&[b"GET", b"app:1"]));
    assert_cut(&mut session);

    let mut anonymous = replica.session();
    local(replica, &mut anonymous, "GET k");
    for server in [primary, replica] {
        server.ok(&words("CONFIG SET replicate-acl no"));
        relayed_for("users", replica, &mut anonymous, "GET k");
        server.ok(&words("CONFIG SET replicate-acl yes"));
        local(replica, &mut anonymous, "GET k");
    }
}

#[test]
fn a_session_that_has_not_logged_in_reads_nothing() {
    for local_user in ["default", "other"] {
        let nodes =
            local_group(1, &["--requirepass", "secret", "--masterauth", "secret", "--replicate-acl-local", local_user]);
        let mut session = nodes[1].session();
        assert!(text(&relayed_for("users", &nodes[1], &mut session, "GET k")).starts_with("NOAUTH"));
        session.ok(&["AUTH", "secret"]);
        local(&nodes[1], &mut session, "GET k");
        assert_eq!(session.text(&["RESET"]), "RESET");
        assert!(session.text(&["GET", "k"]).starts_with("NOAUTH"));
    }
}

#[test]
fn the_primary_counts_local_reads_for_eviction_unless_the_client_forbids_it() {
    let nodes =
        local_group(1, &["--maxmemory-policy", "allkeys-lfu", "--lfu-log-factor", "0", "--lfu-decay-time", "0"]);
    let frequency = |key| nodes[0].int(&["OBJECT", "FREQ", key]);
    nodes[0].ok(&words("MSET hot 1 cold 1"));
    let (first, mut session) = (frequency("hot"), nodes[1].session());
    local(&nodes[1], &mut session, "EXISTS cold");
    session.ok(&words("CLIENT NO-TOUCH ON"));
    local(&nodes[1], &mut session, "GET cold");
    session.ok(&words("CLIENT NO-TOUCH OFF"));
    let (mut reads, before) = (0, nodes[1].number("local_reads"));
    while reads < 20 || nodes[1].number("local_reads") == before {
        session.call(&words("GET hot"));
        reads += 1;
    }
    wait_until(PATIENCE, || frequency("hot") == (first + reads).min(255));
    assert_eq!(frequency("cold"), first);
}

#[test]
fn a_new_timeout_closes_no_session_that_has_been_reading_locally() {
    let nodes = local_group(1, &[]);
    let (mut session, mut idle) = (nodes[1].session(), nodes[0].client());
    idle.ok(&["CLIENT", "SETNAME", "idle"]);
    let idle_s = || {
        let list = nodes[0].text(&["CLIENT", "LIST"]);
        let line = list.lines().find(|line| line.contains("name=idle"))?;
        line.split(' ').find_map(|field| field.strip_prefix("idle=")?.parse::<u32>().ok())
    };
    wait_until(PATIENCE, || local(&nodes[1], &mut session, "EXISTS k") == Value::Int(0) && idle_s() > Some(3));
    nodes[0].ok(&["CONFIG", "SET", "timeout", "3"]);
    wait_until(PATIENCE, || idle_s().is_none());
    assert_eq!(session.call(&["EXISTS", "k"]), Value::Int(0));
}

#[test]
fn a_session_reads_locally_again_after_its_primary_has_changed_its_id() {
    let nodes = local_group(1, &["--enable-debug-command", "yes"]);
    let mut session = nodes[1].session();
    session.ok(&["SELECT", "2"]);
    session.ok(&["SET", "k", "v"]);
    nodes[0].ok(&["DEBUG", "CHANGE-REPL-ID"]);
    nodes[0].call(&["CLIENT", "KILL", "TYPE", "replica"]);
    wait_until(PATIENCE, || nodes[1].info("master_replid") == nodes[0].info("master_replid"));
    assert_eq!(text(&local(&nodes[1], &mut session, "GET k")), "v");
}

#[test]
fn a_session_keeps_reading_through_handovers() {
    let nodes = local_group(2, &[]);
    let mut session = nodes[2].session();
    for (round, (from, to)) in [(0, 1), (1, 0)].into_iter().enumerate() {
        nodes[from].hand_over(&nodes[to]);
        nodes[to].ok(&["SET", "k", &round.to_string()]);
        assert_eq!(session.text(&["GET", "k"]), round.to_string());
        assert_eq!(text(&local(&nodes[2], &mut session, "GET k")), round.to_string());
    }
}

#[test]
fn the_reads_for_another_product_are_relayed() {
    for product in peer_products() {
        let primary = Server::start(product, &["--repl-diskless-sync-delay", "0"]);
        let replica = Node::replica_of(&primary, &LOCAL);
        primary.ok(&["SET", "k", "v"]);
        assert_eq!(text(&relayed_for("primary", &replica, &mut replica.session(), "GET k")), "v");
    }
}

#[test]
fn a_wrong_question_gets_an_error() {
    let nodes = local_group(1, &[]);
    nodes[0].ok(&words("ACL SETUSER weak on nopass +replconf"));
    let too_many = format!("REPLCONF read-offset 1{}", " 0 k".repeat(2049));
    for (line, code) in [("REPLCONF read-offset 2", "ERR"), ("REPLCONF read-offset 1 -1 k", "ERR"), (&too_many, "ERR")]
    {
        assert!(nodes[0].text(&words(line)).starts_with(code), "{line:.40}");
    }
    let question = words("REPLCONF read-offset 1 99999 k");
    wait_until(PATIENCE, || {
        nodes[0].text(&question).starts_with(&format!("OFFSET {} ", nodes[0].info("master_replid")))
    });
    assert!(nodes[1].text(&question).starts_with("RELAY "));
    assert!(nodes[1].session().text(&question).contains("primary-port"));
    let mut weak = nodes[0].client();
    weak.ok(&words("AUTH weak any"));
    assert!(weak.text(&question).starts_with("NOPERM"));
    assert_eq!(texts(&nodes[0].call(&["KEYS", "*"])), [""; 0]);
}

#[test]
fn reads_are_relayed_for_as_long_as_a_monitor_is_attached() {
    let nodes = local_group(1, &[]);
    let mut reader = nodes[1].session();

    for node in &nodes {
        local(&nodes[1], &mut reader, "GET before");
        let mut monitor = node.session();
        monitor.ok(&["MONITOR"]);

        for number in 0..20 {
            reader.call(&["GET", &number.to_string()]);
            let mut lines = std::iter::repeat_with(|| text(&monitor.reply()));
            let line = lines.find(|line| line.contains("\"GET\"")).unwrap();
            assert!(line.ends_with(&format!("\"{number}\"")), "{line}");
        }
    }
    local(&nodes[1], &mut reader, "GET after");
}
