//! `replicate-config`.

use super::{catch_up, replica_of, sharing, wait_on};
use crate::support::client::texts;
use crate::support::lookups::option;
use crate::support::{Folder, ours};

#[test]
fn shared_options_reach_replicas_and_the_others_stay() {
    let primary = sharing(&[]);
    let replica = replica_of(&primary, &[]);
    assert!(texts(&primary.call(&["SHARED", "HELP"])).contains(&"LIST".to_owned()));
    let apart = ours(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    let limits = "pubsub 1mb 0 0";
    primary.ok(&[
        "CONFIG",
        "SET",
        "maxmemory",
        "1gb",
        "client-output-buffer-limit",
        limits,
        "replica-priority",
        "7",
        "masterauth",
        "x",
    ]);
    primary.ok(&["CONFIG", "SET", "notify-keyspace-events", "Ex"]);
    catch_up(&replica, &primary);
    catch_up(&apart, &primary);
    for server in [&replica, &replica_of(&primary, &[])] {
        assert_eq!(
            ["maxmemory", "notify-keyspace-events", "replica-priority", "masterauth"].map(|name| option(server, name)),
            ["1073741824", "xE", "100", ""]
        );
        assert!(option(server, "client-output-buffer-limit").ends_with("pubsub 1048576 0 0"));
    }
    assert_eq!(option(&apart, "maxmemory"), "0");
    apart.ok(&["CONFIG", "SET", "replicate-config", "yes"]);
    assert_eq!(option(&apart, "maxmemory"), "1073741824");

    let answer = replica.text(&["CONFIG", "SET", "replica-priority", "1", "timeout", "5"]);
    assert!(
        answer.starts_with("READONLY The option 'timeout'") && answer.ends_with(&primary.port.to_string()),
        "{answer}"
    );
    assert_eq!(option(&replica, "replica-priority"), "100");
    replica.ok(&["CONFIG", "SET", "replica-priority", "1"]);
}

#[test]
fn each_shared_option_arrives_as_it_was_set() {
    let primary = sharing(&[]);
    let replica = replica_of(&primary, &[]);
    let shared: Vec<_> = options::OPTIONS.iter().filter(|spec| spec.is(options::Mark::Shared)).collect();
    for spec in &shared {
        assert!(
            spec.mutability.is_live() && !spec.mutability.is_secret() && !spec.is(options::Mark::Protected),
            "{}",
            spec.name
        );
        // A replica cannot refuse what its primary has set, so applying it must not be able to fail.
        use options::Hook::{Cluster, MaxMemory, Nothing, ReplTimeout};
        assert!([Cluster, MaxMemory, Nothing, ReplTimeout].contains(&spec.hook), "{}", spec.name);
        primary.ok(&["CONFIG", "SET", spec.name, &option(&primary, spec.name)]);
    }
    catch_up(&replica, &primary);
    let resp::Value::Array(entries) = replica.call(&["SHARED", "LIST"]) else { panic!("it is a list") };
    let applied = entries.iter().map(texts).filter(|entry| entry[0] == "option" && entry[2] == "applied");
    assert_eq!(applied.count(), shared.len());
}

#[test]
fn a_shared_value_wins_over_the_file_until_it_is_reset() {
    let folder = Folder::new();
    let file = folder.file("redis.conf");
    std::fs::write(&file, "replicate-config yes\nmaxmemory 100mb\nsave 3600 1\n").unwrap();
    let mut primary = ours(&[&file]);
    primary.ok(&["CONFIG", "SET", "maxmemory", "300mb"]);
    primary.shutdown(&[]);
    primary.restart();
    wait_on(&primary, || {
        primary.log().matches("wins over this server's own \"104857600\"; SHARED RESET maxmemory").count() == 2
    });
    let replica = replica_of(&primary, &["--maxmemory", "200mb"]);
    assert_eq!([option(&primary, "maxmemory"), option(&replica, "maxmemory")], ["314572800", "314572800"]);

    assert!(replica.text(&["SHARED", "RESET", "maxmemory"]).starts_with("READONLY"));
    assert!(
        primary
            .text(&["SHARED", "RESET", "maxmemory", "port"])
            .contains("'port' is not an option that a group can share")
    );
    assert_eq!(primary.int(&["SHARED", "RESET", "MAXMEMORY", "timeout"]), 1);
    catch_up(&replica, &primary);
    assert_eq!([option(&primary, "maxmemory"), option(&replica, "maxmemory")], ["104857600", "209715200"]);
}

#[test]
fn only_an_operators_rewrite_makes_a_shared_value_the_files() {
    let folder = Folder::new();
    let file = folder.file("redis.conf");
    for (client_name, kept) in [("sentinel-0123abcd-cmd", "100"), ("operator", "300")] {
        std::fs::write(&file, "replicate-config yes\ntimeout 100\n").unwrap();
        let server = ours(&[&file]);
        let mut client = server.client();
        client.ok(&["CONFIG", "SET", "timeout", "300"]);
        client.ok(&["CLIENT", "SETNAME", client_name]);
        client.ok(&["CONFIG", "REWRITE"]);
        assert!(std::fs::read_to_string(&file).unwrap().contains(&format!("timeout {kept}\n")), "{client_name}");
        assert_eq!(server.int(&["SHARED", "RESET", "timeout"]), 1);
        assert_eq!(option(&server, "timeout"), kept);
    }
}

#[test]
fn a_replica_acts_on_a_shared_value() {
    let primary = sharing(&[]);
    let replica = replica_of(&primary, &[]);
    primary.ok(&["CONFIG", "SET", "replica-serve-stale-data", "no"]);
    catch_up(&replica, &primary);
    drop(primary);
    wait_on(
        &replica,
        || matches!(replica.call(&["GET", "k"]), resp::Value::Error(text) if text.starts_with(b"MASTERDOWN")),
    );
}

#[test]
fn a_replica_accepts_the_value_in_force() {
    let primary = sharing(&[]);
    let replica = replica_of(&primary, &["--timeout", "500"]);
    replica.ok(&["CONFIG", "SET", "timeout", "500", "maxmemory", "0"]);
    assert!(replica.text(&["CONFIG", "SET", "timeout", "501"]).starts_with("READONLY"));
}

#[test]
fn a_server_keeps_its_local_options_to_itself() {
    let primary = sharing(&[]);
    let replica = replica_of(&primary, &["--replicate-config-local", "MAXMEMORY", "--maxmemory", "200mb"]);
    primary.ok(&["CONFIG", "SET", "maxmemory", "100mb", "timeout", "500"]);
    catch_up(&replica, &primary);
    assert_eq!([option(&replica, "maxmemory"), option(&replica, "timeout")], ["209715200", "500"]);
    replica.ok(&["CONFIG", "SET", "maxmemory", "300mb"]);

    // An option that joins the list keeps its value, and one that leaves it gets the group's.
    replica.ok(&["CONFIG", "SET", "replicate-config-local", "timeout"]);
    assert_eq!([option(&replica, "maxmemory"), option(&replica, "timeout")], ["104857600", "500"]);
    for name in ["port", "maxmemroy"] {
        let answer = replica.text(&["CONFIG", "SET", "replicate-config-local", name]);
        assert!(answer.contains(&format!("\"{name}\" is not an option that a group can share")), "{answer}");
    }
}
