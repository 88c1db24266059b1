//! `/topology`, the data of the live picture: whom a server asks, with which password, and what it passes on.

use super::exchange;
use crate::support::certificates::Certificates;
use crate::support::groups::nodes::Nodes;
use crate::support::groups::voters::found;
use crate::support::monitoring::{get, get_with, monitored};
use crate::support::sentinel::{Group, NAME, Sentinel};
use crate::support::{PATIENCE, Product, Server, free_port, have, holds_within, redis, wait_until};
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::process::Command;

/// Waits for a picture that meets a condition.
#[track_caller]
fn picture(port: u16, condition: impl Fn(&Value) -> bool) -> Value {
    let mut last = Value::Null;
    let holds = holds_within(PATIENCE, || {
        let (status, body) = get(port, "/topology");
        if status == 200 {
            last = serde_json::from_str(&body).unwrap();
        }
        status == 200 && condition(&last)
    });
    assert!(holds, "{last:#}");
    last
}

fn nodes(picture: &Value) -> &[Value] {
    picture["nodes"].as_array().unwrap()
}

fn node(picture: &Value, port: u16) -> &Value {
    let has_port = |node: &&Value| node["address"].as_str().unwrap().ends_with(&format!(":{port}"));
    nodes(picture).iter().find(has_port).unwrap_or(&Value::Null)
}

/// How many nodes have answered.
fn answering(picture: &Value) -> usize {
    nodes(picture).iter().filter(|node| node["report"].is_object()).count()
}

fn events(server: &Server) -> Vec<String> {
    let lines = server.info_lines("group").into_iter().filter(|(name, _)| name.starts_with("group_event"));
    lines.map(|(_, value)| value.split_once(",event=").unwrap().1.to_owned()).collect()
}

#[test]
fn info_the_metrics_and_the_picture_show_a_replica_that_lags_in_what_is_shared() {
    let (primary, port) = monitored(&["--replicate-acl", "yes", "--replicate-acl-local", "rescue"]);
    let replica = crate::support::ours(&[]);
    replica.follow(&primary);
    let drifts = |picture: &Value| -> Vec<(String, String)> {
        let address = |drift: &Value| &nodes(picture)[drift["node"].as_u64().unwrap() as usize]["address"];
        let words = |drift: &Value| (address(drift).as_str().unwrap().into(), drift["kind"].as_str().unwrap().into());
        picture["drifts"].as_array().unwrap().iter().map(words).collect()
    };
    let of_replica = |kind: &str| vec![(format!("127.0.0.1:{}", replica.port), kind.to_owned())];
    picture(port, |picture| drifts(picture) == of_replica("off"));
    replica.ok(&["CONFIG", "SET", "replicate-acl", "yes"]);

    // A paused replica answers, and does not run its primary's stream.
    replica.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    primary.ok(&["SET", "k", "v"]);
    primary.ok(&["ACL", "SETUSER", "app", "on", ">password"]);
    picture(port, |picture| drifts(picture) == of_replica("lags"));
    replica.ok(&["CLIENT", "UNPAUSE"]);
    picture(port, |picture| answering(picture) == 2 && drifts(picture).is_empty());

    let fields =
        ["replicate_acl", "replicate_config", "shared_acl", "shared_config", "shared_entries", "shared_unapplied"];
    // The entries are the users `default` and `app`.
    assert_eq!(fields.map(|field| replica.number(field)), [1, 0, 1, 0, 2, 0]);
    assert_eq!([&primary, &replica].map(|server| server.number("shared_local_users")), [1, 0]);
    let digest = u32::from_str_radix(&replica.info("shared_digest")[..8], 16).unwrap();
    let metrics = get(port, "/metrics").1;
    for line in [format!("rekindle_shared_digest {digest}"), "rekindle_shared_entries 2".to_owned()] {
        assert!(metrics.lines().any(|own| own == line), "{line} is not in\n{metrics}");
    }
}

#[test]
fn the_files_are_public_small_and_confined_and_the_data_needs_the_token() {
    let (_server, port) = monitored(&["--admin-token", "s3cret"]);
    let page = get(port, "/").1;
    let named = ["src=\"", "href=\""].into_iter().flat_map(|attribute| page.split(attribute).skip(1));
    let mut bytes = 0;
    for name in named.map(|rest| rest.split('"').next().unwrap()).chain([""]) {
        let response = exchange(port, format!("GET /{name} HTTP/1.0\r\n\r\n").as_bytes());
        assert!(
            response[9..].starts_with("200") && response.contains("content-security-policy: default-src 'none';"),
            "{name}"
        );
        bytes += response.len();
    }
    assert!((50_000..200_000).contains(&bytes), "{bytes}");
    assert_eq!(["/topology", "/topology?token=s3cret"].map(|path| get(port, path).0), [401, 401]);
    wait_until(PATIENCE, || get_with(port, "/topology", "Authorization: Bearer s3cret\r\n").0 == 200);
}

#[test]
fn each_node_shows_the_chain_and_the_sentinel_and_none_shows_a_key_or_a_password() {
    let options = ["--requirepass", "s3cret", "--masterauth", "s3cret", "--sentinel-hint-pass", "other-s3cret"];
    let (servers, mut ports): (Vec<_>, Vec<_>) = (0..3).map(|_| monitored(&options)).unzip();
    servers[1].follow(&servers[0]);
    servers[2].follow(&servers[1]);
    servers[0].ok(&["SET", "s3cret-key", "s3cret"]);
    let group = Group(servers);
    ports[2] = free_port();
    let lines = format!("sentinel auth-pass {NAME} s3cret\nrequirepass other-s3cret\nadmin-port {}\n", ports[2]);
    let sentinel = Sentinel::start(Product::Ours, &group.watched(1, 60_000, &lines));
    for (port, own) in ports.into_iter().zip([group.0[0].port, group.0[1].port, sentinel.port]) {
        let picture =
            picture(port, |picture| answering(picture) == 4 && node(picture, group.0[2].port)["report"]["keys"] == 1);
        let tree = picture["trees"][0].as_array().unwrap().iter();
        let tree: Vec<_> =
            tree.map(|row| json!([nodes(&picture)[row[0].as_u64().unwrap() as usize]["address"], row[1]])).collect();
        let expected =
            group.0.iter().enumerate().map(|(depth, server)| json!([format!("127.0.0.1:{}", server.port), depth]));
        assert_eq!(tree, expected.collect::<Vec<_>>());
        assert!(
            nodes(&picture).len() == 4 && picture["name"] == NAME && node(&picture, own)["is_own"] == true,
            "{picture:#}"
        );
        assert!(node(&picture, group.0[2].port)["link"]["lag_ms"].is_u64() && !picture.to_string().contains("s3cret"));
    }
}

#[test]
fn no_client_can_make_the_server_connect_to_an_address() {
    let (server, port) = monitored(&["--requirepass", "s3cret", "--masterauth", "s3cret"]);
    server.ok(&["ACL", "SETUSER", "backup", "on", ">other", "allchannels", "+psync", "+replconf", "+publish"]);
    let bait = TcpListener::bind("127.0.0.1:0").unwrap();
    let (mut client, bait_port) = (server.client(), bait.local_addr().unwrap().port());
    client.ok(&["AUTH", "backup", "other"]);
    let hello = format!("127.0.0.1,{bait_port},{},1,{NAME},127.0.0.1,{bait_port},1", "a".repeat(40));
    client.call(&["PUBLISH", "__sentinel__:hello", &hello]);
    assert!(client.text(&["REPLCONF", "sentinel-hello", &hello]).starts_with("NOPERM"));
    client.ok(&["REPLCONF", "ip-address", "127.0.0.1", "listening-port", &bait_port.to_string()]);
    client.send(&["PSYNC", "?", "-1"]);
    get_with(port, &format!("/topology?node=127.0.0.1:{bait_port}"), &format!("Host: 127.0.0.1:{bait_port}\r\n"));
    picture(port, |picture| node(picture, bait_port)["failure"]["kind"] == "unasked");
    bait.set_nonblocking(true).unwrap();
    assert_eq!(bait.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn a_replica_that_has_logged_in_with_the_old_password_is_not_sent_the_new_one() {
    let options = "--masteruser copy --masterauth old --user copy on >old +psync +replconf +ping +info";
    let [(primary, port), (replica, replica_port)] =
        [(); 2].map(|()| monitored(&options.split(' ').collect::<Vec<_>>()));
    replica.follow(&primary);
    let bait = TcpListener::bind("127.0.0.1:0").unwrap();
    let (mut intruder, bait_port) = (primary.client(), bait.local_addr().unwrap().port());
    intruder.ok(&["AUTH", "copy", "old"]);
    intruder.ok(&["REPLCONF", "listening-port", &bait_port.to_string()]);
    intruder.send(&["PSYNC", "?", "-1"]);
    wait_until(PATIENCE, || primary.number("connected_slaves") == 2);

    for server in [&primary, &replica] {
        server.ok(&["ACL", "SETUSER", "copy", "resetpass", ">new"]);
        server.ok(&["CONFIG", "SET", "masterauth", "new"]);
    }
    replica.int(&["CLIENT", "KILL", "TYPE", "master"]);

    // The primary learns of the intruder from its own clients, and the replica from the primary's INFO.
    for port in [port, replica_port] {
        picture(port, |picture| answering(picture) == 2 && node(picture, bait_port)["failure"]["kind"] == "unasked");
    }
    bait.set_nonblocking(true).unwrap();
    assert_eq!(bait.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn without_the_right_to_run_info_the_picture_has_what_the_server_knows_and_names_the_right() {
    let options =
        "--requirepass s3cret --masteruser copy --masterauth other --user copy on >other +psync +replconf +ping";
    let [(primary, port), (replica, _)] = [(); 2].map(|()| monitored(&options.split(' ').collect::<Vec<_>>()));
    replica.follow(&primary);
    let seen = picture(port, |picture| node(picture, replica.port)["link"]["state"] == "up");
    assert_eq!(node(&seen, replica.port)["failure"]["text"], "the user lacks the permission +info");
    assert!(nodes(&seen).len() == 2 && answering(&seen) == 1, "{seen:#}");
    replica.ok(&["ACL", "SETUSER", "copy", "+info"]);
    picture(port, |picture| answering(picture) == 2);
}

#[test]
fn all_pages_share_one_connection_to_a_node_and_it_ends_with_the_last_page() {
    let Some(primary) = redis(&[]) else { return };
    let (replica, port) = monitored(&[]);
    replica.follow(&primary);
    let connections = || (primary.number("connected_clients"), primary.number("total_connections_received"));
    let (_, received) = connections();
    let first = picture(port, |picture| node(picture, primary.port)["report"]["product"] == "Redis");
    let second = picture(port, |picture| picture["at_ms"] != first["at_ms"]);
    assert!(answering(&second) == 2 && nodes(&second).len() == 2, "{second:#}");
    assert!(connections().1 - received <= 2, "one, or another after a timeout on a busy machine");
    wait_until(PATIENCE, || connections().0 == 1);
}

#[test]
fn a_server_remembers_its_roles_and_its_syncs() {
    let group = Group::start(Product::Ours, 1, &["--hz", "100"]);
    let [first, second] = &group.0[..] else { unreachable!() };
    let has =
        |server, start: &str| wait_until(PATIENCE, || events(server).iter().any(|event| event.starts_with(start)));
    has(second, &format!("full-sync,host=127.0.0.1,port={},reason=nodata,bytes=", first.port));
    has(first, "started");
    first.ok(&["FAILOVER"]);
    let demoted = format!("demoted,host=127.0.0.1,port={}", second.port);
    has(second, &format!("promoted,host=127.0.0.1,port={}", first.port));
    has(first, &format!("partial-sync,host=127.0.0.1,port={}", second.port));
    assert_eq!(events(first)[..2], ["started", &demoted]);
    assert!(!first.text(&["INFO", "everything"]).contains("group_event"));
}

#[test]
fn a_node_of_a_cluster_shows_the_shards() {
    let (mut cluster, port) = (Nodes::apart(3, Product::Ours, &[]), free_port());
    cluster.add(&["--admin-port", &port.to_string()]);
    cluster.join(&[0], |server| server.port + 10_000);
    let picture =
        picture(port, |picture| answering(picture) == 4 && node(picture, cluster[3].port)["link"]["state"] == "up");
    let ranges = picture["shards"].as_array().unwrap().iter().map(|shard| &shard["slots"][0]);
    let lengths: Vec<u64> = ranges.map(|range| range[1].as_u64().unwrap() + 1 - range[0].as_u64().unwrap()).collect();
    assert_eq!((lengths.len(), lengths.iter().sum::<u64>(), nodes(&picture).len()), (3, 16384, 4));
}

#[test]
fn voters_are_asked_over_tls_and_the_data_needs_a_certificate() {
    if !have("curl") {
        return;
    }
    let certificates = Certificates::new();
    let (mut servers, mut first_port) = (Vec::new(), None);
    for _ in 0..3 {
        let (mut options, tls_port) = certificates.options();
        options.extend(["--quorum-voters", "3"].map(String::from));
        options.extend(
            first_port.iter().flat_map(|port: &u16| ["--replicaof".into(), "127.0.0.1".into(), port.to_string()]),
        );
        first_port.get_or_insert(tls_port);
        servers.push(monitored(&options.iter().map(String::as_str).collect::<Vec<_>>()));
    }
    found(&servers[0].0);
    let fetch = |words: &[String]| {
        let url = format!("https://127.0.0.1:{}/topology", servers[2].1);
        String::from_utf8(Command::new("curl").args(["-sk", "-m20", &url]).args(words).output().unwrap().stdout)
            .unwrap()
    };
    assert!(fetch(&[]).contains("demands a client certificate"));
    let mut last = Value::Null;
    let has_three_voters = holds_within(PATIENCE, || {
        last = serde_json::from_str(&fetch(&certificates.words()[3..])).unwrap_or(json!({"nodes": []}));
        answering(&last) == 3 && nodes(&last).iter().all(|node| node["is_voter"] == true)
    });
    assert!(has_three_voters && nodes(&last).len() == 3, "{last:#}");
}

#[test]
fn the_picture_names_the_error_that_writes_get() {
    let (server, port) = monitored(&["--busy-reply-threshold", "10"]);
    let shown = |want: Value| picture(port, |picture| node(picture, server.port)["report"]["write_obstacle"] == want);
    let agrees = |code: &str| {
        wait_until(PATIENCE, || server.text(&["SET", "k", "v"]).starts_with(code));
        assert!(server.text(&["INFO", "group"]).contains(&format!("group_writes:{code}")) || code == "OK");
    };
    for (option, harmful, harmless, code) in
        [("maxmemory", "1", "0", "OOM"), ("min-replicas-to-write", "1", "0", "NOREPLICAS")]
    {
        server.ok(&["CONFIG", "SET", option, harmful]);
        agrees(code);
        shown(json!(code));
        server.ok(&["CONFIG", "SET", option, harmless]);
    }
    agrees("OK");
    shown(Value::Null);
    server.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    assert!(server.text(&["INFO", "group"]).contains("group_writes:PAUSED"));
    server.ok(&["CLIENT", "UNPAUSE"]);

    // A folder in the place of the file makes the save fail.
    std::fs::create_dir(server.folder.file("dump.rdb")).unwrap();
    server.ok(&["CONFIG", "SET", "save", "3600 1"]);
    server.call(&["BGSAVE"]);
    agrees("MISCONF");
    server.ok(&["CONFIG", "SET", "save", ""]);
    let mut client = server.client();
    client.send(&["EVAL", "while true do end", "0"]);
    shown(json!("BUSY"));
}

#[test]
fn the_metrics_the_picture_and_the_doctor_show_how_far_the_archive_is_behind() {
    let (server, port) = monitored(&[]);
    let archive = |picture: &Value| node(picture, server.port)["report"]["archive"].clone();
    let doctor = || {
        let mut doctor = Command::new(crate::support::program());
        doctor.args(["doctor", &format!("127.0.0.1:{}", server.port)]);
        String::from_utf8(doctor.output().unwrap().stdout).unwrap()
    };
    let archiver = crate::support::archive::link::Archiver::stored(&server);
    server.ok(&["SET", "k", &"v".repeat(5000)]);
    picture(port, |picture| {
        archive(picture)["has_archiver"] == true && archive(picture)["lag_bytes"].as_u64() > Some(5000)
    });
    let printed = doctor();
    assert!(printed.contains(" kB behind.\nExamined") && !printed.contains("archiver-gone"), "{printed}");

    drop(archiver);
    picture(port, |picture| archive(picture)["has_archiver"] == false && archive(picture)["lag_ms"].as_u64() > Some(0));
    assert!(doctor().contains("warning: archiver-gone"));
    let metrics = get(port, "/metrics").1;
    let value =
        |name: &str| metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok()).unwrap();
    assert_eq!(value("rekindle_connected_archivers"), 0.0);
    assert!(value("rekindle_archive_lag_bytes") > 5000.0 && value("rekindle_archive_lag_seconds") > 0.0);
}
