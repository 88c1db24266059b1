//! The two promises: files of released builds open, whole, and the names that programs use stay.
//! See `tests/fixtures/released/README.md`.

mod ancestry;
mod archives;
mod continued;
mod init;
mod interruptions;
mod messages;
mod names;
mod notes;
mod padding;
mod receipts;
mod record;

use crate::support::client::texts;
use crate::support::data::assert_same;
use crate::support::groups::nodes::node;
use crate::support::sentinel::{Group, NAME, Sentinel};
use crate::support::{
    BUS_OFFSET, Client, PATIENCE, Product, Server, free_port, holds_within, newest, ours, wait_until,
};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/released");

/// The commands that made the data, in their order. Older releases lack the last ones.
const SCRIPTS: [&str; 4] = ["plain.txt", "fields.txt", "tokens.txt", "released.txt"];

/// Settings that are made by `CONFIG SET`, as `CONFIG GET` shows them.
const SETTINGS: [(&str, &str); 6] = [
    ("maxmemory", "104857600"),
    ("maxmemory-policy", "allkeys-lfu"),
    ("save", "900 1 60 5000"),
    ("masterauth", "a \"secret\" # with\ttabs"),
    ("repl-backpressure", "20"),
    ("notify-keyspace-events", "gxE"),
];

/// The file or folder of this name in each release that has one.
fn fixtures(name: &str) -> Vec<PathBuf> {
    let releases = fs::read_dir(FIXTURES).unwrap().map(|entry| entry.unwrap().path());
    let found: Vec<_> = releases.map(|release| release.join(name)).filter(|path| path.exists()).collect();
    assert!(!found.is_empty(), "no release has {name}");
    found
}

fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

/// Runs the commands of a text file.
fn run_file(server: &Server, path: &Path) {
    let mut client = server.client();
    for line in fs::read_to_string(path).unwrap().lines() {
        client.raw(format!("{line}\r\n").as_bytes()).unwrap();
        assert!(!matches!(client.reply(), resp::Value::Error(_)), "{line}");
    }
}

/// Compares a server with a real Redis that ran the commands beside the fixture.
fn assert_holds(server: &Server, fixture: &Path, scripts: &[&str]) {
    wait_until(PATIENCE, || server.info("loading") == "0");
    let oracle = Server::start(newest("redis-server").unwrap_or(Product::Ours), &[]);
    let scripts = scripts.iter().map(|name| fixture.with_file_name(name));
    scripts.filter(|path| path.exists()).for_each(|path| run_file(&oracle, &path));
    assert_same(&oracle, server);
    // An entry with a known token is not added again.
    let retry = ["XADD once NOMKSTREAM IDMP producer token * f again", "XLEN once", "XPENDING released readers"];
    for line in ["HPEXPIRETIME expiring FIELDS 2 a b", "XPENDING stream readers", "FCALL answer 0"].iter().chain(&retry)
    {
        let words: Vec<_> = line.split(' ').collect();
        assert_eq!(server.call(&words), oracle.call(&words), "{line}");
    }
}

/// Copies a text file into a server's folder, with that folder and these ports in place of the recorded ones.
fn install(fixture: &Path, server: &Server, ports: &[(&str, u16)]) -> String {
    let mut text = fs::read_to_string(fixture).unwrap().replace("@DIR@", server.folder.path().to_str().unwrap());
    let mut name = fixture.file_name().unwrap().to_str().unwrap().to_owned();
    for (role, port) in ports {
        let special = |text: &str| text.replace(&format!("@PORT-{role}@"), &port.to_string());
        (text, name) = (special(&text), special(&name));
    }
    let path = server.folder.file(&name);
    fs::write(&path, text).unwrap();
    path
}

#[test]
fn rdb_files_open_whole() {
    for (name, header, scripts) in [
        ("rdb-10.rdb", b"REDIS0010", 1),
        ("rdb-12.rdb", b"REDIS0012", 2),
        ("rdb-80.rdb", b"VALKEY080", 2),
        ("rdb-13.rdb", b"REDIS0013", 3),
        ("rdb-14.rdb", b"REDIS0014", 4),
    ] {
        for fixture in fixtures(name) {
            assert!(fs::read(&fixture).unwrap().starts_with(header));
            let mut server = Server::prepare(Product::Ours, &[]);
            fs::copy(&fixture, server.folder.file("dump.rdb")).unwrap();
            server.restart();
            assert_holds(&server, &fixture, &SCRIPTS[..scripts]);
        }
    }
}

fn start_on_aof(fixture: &Path) -> Server {
    let mut server = Server::prepare(Product::Ours, &["--appendonly", "yes"]);
    copy_folder(fixture, &server.folder.path().join("appendonlydir"));
    server.restart();
    wait_until(PATIENCE, || server.info("loading") == "0");
    server
}

#[test]
fn append_only_files_open_whole_and_at_their_position() {
    for fixture in fixtures("aof") {
        let server = start_on_aof(&fixture);
        assert_holds(&server, &fixture, &SCRIPTS);
        let position = format!("{} {}\n", server.info("master_replid2"), server.number("second_repl_offset") - 1);
        assert_eq!(position, fs::read_to_string(fixture.join("position")).unwrap());
    }
}

#[test]
fn append_only_files_with_a_skipped_write_open_with_a_warning() {
    for fixture in fixtures("aof-skipped") {
        let mut server = start_on_aof(&fixture);
        server.expect_log("WRONGTYPE");
        // Appending to the file must not make it one that no longer opens.
        server.ok(&["SET", "later", "3"]);
        server.kill();
        server.restart();
        wait_until(PATIENCE, || server.info("loading") == "0");
        assert_eq!(texts(&server.call(&["MGET", "before", "after", "later"])), ["1", "2", "3"]);
    }
}

#[test]
fn files_with_a_deviation_keep_it() {
    for (name, appendonly) in [("deviation.rdb", "no"), ("aof-deviation", "yes")] {
        for fixture in fixtures(name) {
            let options = ["--appendonly", appendonly, "--primary-port", &free_port().to_string()];
            let mut server = Server::prepare(Product::Ours, &options);
            if fixture.is_dir() {
                copy_folder(&fixture, &server.folder.path().join("appendonlydir"));
            } else {
                fs::copy(&fixture, server.folder.file("dump.rdb")).unwrap();
            }
            server.restart();
            wait_until(PATIENCE, || server.info("loading") == "0");
            assert_eq!(texts(&server.call(&["MGET", "k", "n"])), ["v", "1"]);
            let log = fs::read_to_string(fixture.with_file_name("aof-deviation/appendonly.aof.1.incr.aof")).unwrap();
            assert!(log.contains(&format!("rekindle-deviation {}\r\n", server.info("data_deviation"))), "{name}");
        }
    }
}

#[test]
fn saved_users_win_over_the_older_snapshot_beside_them() {
    for fixture in fixtures("saved-users") {
        let mut server = Server::prepare(Product::Ours, &["--replicate-acl", "yes"]);
        copy_folder(&fixture, server.folder.path());
        server.restart();
        wait_until(PATIENCE, || server.info("loading") == "0");
        assert_eq!(texts(&server.call(&["ACL", "USERS"])), ["app", "default"]);
        assert_eq!(
            ["old", "new"].map(|password| server.client().text(&["AUTH", "app", password]) == "OK"),
            [false, true]
        );
    }
}

#[test]
fn files_with_shared_users_and_options_bring_them_back() {
    for (name, appendonly) in [("shared.rdb", "no"), ("aof-shared", "yes"), ("aof-shared-commands", "yes")] {
        for fixture in fixtures(name) {
            let options = ["--appendonly", appendonly, "--replicate-acl", "yes", "--replicate-config", "yes"];
            let mut server = Server::prepare(Product::Ours, &options);
            match fixture.is_dir() {
                true => copy_folder(&fixture, &server.folder.path().join("appendonlydir")),
                false => _ = fs::copy(&fixture, server.folder.file("dump.rdb")).unwrap(),
            }
            server.restart();
            wait_until(PATIENCE, || server.info("loading") == "0");
            assert_eq!(texts(&server.call(&["ACL", "USERS"])), ["app", "default", "late"], "{name}");
            for (option, value) in [("maxmemory", "104857600"), ("maxmemory-policy", "allkeys-lfu")] {
                assert_eq!(texts(&server.call(&["CONFIG", "GET", option])), [option, value], "{name}");
            }
            let mut client = server.client();
            client.ok(&["AUTH", "late", "second"]);
            client.ok(&["AUTH", "app", "password"]);
            assert_eq!(client.text(&["GET", "app:1"]), "v");
            assert!(client.text(&["GET", "other"]).starts_with("NOPERM"), "{name}");
        }
    }
}

#[test]
fn the_files_of_a_voter_open_whole_and_in_their_group() {
    for (name, appendonly) in [("quorum.rdb", "no"), ("aof-quorum", "yes"), ("aof-quorum-commands", "yes")] {
        for fixture in fixtures(name) {
            let primary = free_port().to_string();
            let options = ["--appendonly", appendonly, "--replicaof", "127.0.0.1", &primary];
            let mut server = Server::prepare(Product::Ours, &options);
            match fixture.is_dir() {
                true => copy_folder(&fixture, &server.folder.path().join("appendonlydir")),
                false => _ = fs::copy(&fixture, server.folder.file("dump.rdb")).unwrap(),
            }
            server.restart();
            let oracle = Server::start(newest("redis-server").unwrap_or(Product::Ours), &[]);
            run_file(&oracle, &fixture.with_file_name("plain.txt"));
            assert_same(&oracle, &server);
            let voter_file = fs::read_to_string(fixture.with_file_name("stopped.voter")).unwrap();
            let position = format!("{} {}", server.info("quorum_epoch"), server.info("slave_repl_offset"));
            assert!(voter_file.contains(&format!("\ngroup {} ", server.info("quorum_group"))), "{name}");
            assert!(voter_file.contains(&format!("\nclaim stopped {position}\n")), "{name}: {position}");
            assert_eq!(server.number("quorum_voters"), 3);
        }
    }
}

#[test]
fn a_record_still_names_its_removed_machine() {
    for fixture in fixtures("removed.rdb") {
        let mut server = Server::prepare(Product::Ours, &["--replicaof", "127.0.0.1", &free_port().to_string()]);
        fs::copy(&fixture, server.folder.file("dump.rdb")).unwrap();
        server.restart();
        assert_eq!(server.info("quorum_removed0"), "host=127.0.0.1,port=31302");
        assert_eq!((server.number("quorum_voters"), server.text(&["GET", "k"])), (3, "v".into()));
    }
}

#[test]
fn a_record_still_names_its_sites() {
    for fixture in fixtures("sites.rdb") {
        let options = ["--site", "far", "--replicaof", "127.0.0.1", &free_port().to_string()];
        let mut server = Server::prepare(Product::Ours, &options);
        fs::copy(&fixture, server.folder.file("dump.rdb")).unwrap();
        server.restart();
        assert_eq!(["site_active", "site_is_standby"].map(|field| server.info(field)), ["main", "1"]);
        assert_eq!(server.info("site_member0"), "site=far,host=127.0.0.1,port=31303");
        assert_eq!((server.number("quorum_voters"), server.text(&["GET", "k"])), (3, "v".into()));
    }
}

#[test]
fn a_voter_comes_back_with_its_id_and_its_group() {
    for fixture in fixtures("voter") {
        let mut server = Server::prepare(Product::Ours, &[]);
        copy_folder(&fixture.join("appendonlydir"), &server.folder.path().join("appendonlydir"));
        let ports = [("own", server.port), ("primary", free_port())];
        let voter_file =
            fs::read_to_string(install(&fixture.join("quorum-@PORT-own@.voter"), &server, &ports)).unwrap();
        let config = install(&fixture.join("redis.conf"), &server, &ports);
        server.restart_with(&[&config]);
        assert!(voter_file.contains(&format!("\nid {}\n", server.info("quorum_id"))), "{}", server.log());
        assert!(voter_file.contains(&format!("\ngroup {} ", server.info("quorum_group"))));
        let abandoned = voter_file.lines().find(|line| line.starts_with("abandoned ")).unwrap_or_default();
        assert_eq!(server.number("quorum_abandoned"), abandoned.matches(':').count() as i64);
        assert_eq!(server.number("quorum_is_voter"), 1);
        // A lone voter has to elect itself first.
        wait_until(PATIENCE, || server.call(&["GET", "k"]).as_bytes() == Some(b"v"));
    }
}

#[test]
fn the_file_of_a_cluster_node_opens_whole() {
    for fixture in fixtures("nodes.conf") {
        let mut server = node(Product::Ours, &["--cluster-announce-hostname", "own.example"]);
        let others = ["replica", "replica-bus", "other", "other-bus"].map(|role| (role, free_port()));
        let ports = [&[("own", server.port), ("own-bus", server.port + BUS_OFFSET)][..], &others].concat();
        let path = install(&fixture, &server, &ports);
        let text = fs::read_to_string(&path).unwrap();
        server.restart();
        server.ok(&["CLUSTER", "SAVECONFIG"]);
        // All but the times of pings and the state of links.
        let facts = |text: &str| -> BTreeSet<String> {
            let lines = text.lines().map(|line| line.split(' ').collect::<Vec<_>>());
            lines.map(|w| if w[0] == "vars" { w } else { [&w[..4], &w[6..7], &w[8..]].concat() }.join(" ")).collect()
        };
        assert_eq!(facts(&fs::read_to_string(&path).unwrap()), facts(&text));
        assert!(text.contains(&format!("{} 127.0.0.1:{}@", server.text(&["CLUSTER", "MYID"]), server.port)));
    }
}

#[test]
fn rewritten_settings_and_users_are_read_back() {
    for fixture in fixtures("redis.conf") {
        let mut server = Server::prepare(Product::Ours, &[]);
        install(&fixture.with_file_name("users.acl"), &server, &[]);
        let file = install(&fixture, &server, &[("own", server.port)]);
        server.restart_with(&[&file]);
        for (name, value) in SETTINGS {
            assert_eq!(texts(&server.call(&["CONFIG", "GET", name])), [name, value]);
        }
        let mut client = Client::tcp(server.port).unwrap();
        client.ok(&["AUTH", "app", "password"]);
        client.ok(&["SET", "app:1", "v"]);
        assert_eq!(client.call(&["GET", "shared:1"]), resp::Value::Null);
        assert_eq!(client.call(&["PUBLISH", "news", "x"]), resp::Value::Int(0));
        for refused in [&["SET", "shared:1", "v"][..], &["FLUSHALL"], &["PUBLISH", "other", "x"]] {
            assert!(client.text(refused).starts_with("NOPERM"), "{refused:?}");
        }
    }
}

#[test]
fn a_rewritten_sentinel_file_is_read_back() {
    for fixture in fixtures("sentinel.conf") {
        let mut sentinel = Sentinel::prepare(Product::Ours, "");
        let (primary, replica, other) = (free_port(), free_port(), free_port());
        let ports = [("sentinel", sentinel.port), ("primary", primary), ("replica", replica), ("other", other)];
        let text = fs::read_to_string(install(&fixture, &sentinel, &ports)).unwrap();
        sentinel.restart();
        assert!(text.contains(&format!("sentinel myid {}\n", sentinel.text(&["SENTINEL", "MYID"]))));
        assert_eq!((sentinel.primary_port(), sentinel.primary("quorum")), (primary, "2".into()));
        assert_eq!(sentinel.primary("down-after-milliseconds"), "4000");
        assert_eq!(sentinel.list("REPLICAS")[0]["port"], replica.to_string());
        assert_eq!(sentinel.list("SENTINELS")[0]["port"], other.to_string());
    }
}

#[test]
fn remembered_sentinels_are_asked() {
    for fixture in ["dump.rdb.sentinels", "dump.rdb.127.0.0.1-@PORT-primary@.sentinels"].into_iter().flat_map(fixtures)
    {
        let successor = Group(vec![ours(&[])]);
        let mut server = Server::prepare(Product::Ours, &["--replica-announce-ip", "127.0.0.1"]);
        // Sentinels list the primary that they have replaced.
        let listed = format!("sentinel known-replica {NAME} 127.0.0.1 {}\n", server.port);
        let [first, second] = [(); 2].map(|()| Sentinel::start(Product::Ours, &successor.watched(2, 4000, &listed)));
        let replica = successor.0[0].port;
        let ports = [("primary", server.port), ("replica", replica), ("sentinel", first.port), ("other", second.port)];
        install(&fixture, &server, &ports);
        server.restart();
        server.wait_for_link();
        server.expect_log(&format!("the primary of '{NAME}' is 127.0.0.1:{replica} now"));
        server.expect_log("becoming its replica");
    }
}

#[test]
fn every_released_name_is_still_there() {
    let released = include_str!("../fixtures/released/b235ea67/names.txt");
    let offered = names::Offered::start();
    let mut lost = Vec::new();
    // Some fields appear only with a replica's first acknowledgement.
    holds_within(PATIENCE, || {
        let names = offered.names();
        lost = released.lines().filter(|name| !names.contains(*name)).collect();
        lost.is_empty()
    });
    assert!(lost.is_empty() && released.lines().count() > 1000, "{lost:#?}");
}
