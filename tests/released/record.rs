//! Has a released build write its fixtures.

use super::names::Offered;
use super::{FIXTURES, SETTINGS, copy_folder, run_file};
use crate::support::client::encoded;
use crate::support::impostor::{ID, Impostor};
use crate::support::sentinel::{Group, Sentinel};
use crate::support::{PATIENCE, Product, Server, ours, wait_until};
use std::fs;
use std::io::Write;
use std::path::Path;

#[test]
#[ignore = "writes the fixtures of a release"]
fn a_release() {
    let into = Path::new(FIXTURES).join(std::env::var("RELEASE").expect("RELEASE names the folder"));
    data(&into);
    skipped_write(&into);
    settings(&into);
    shared_entries(&into);
    saved_users(&into);
    sentinels(&into);
    let names: String = Offered::start().names().iter().map(|name| format!("{name}\n")).collect();
    fs::write(into.join("names.txt"), names).unwrap();
}

fn keep_aof(server: &mut Server, into: &Path) {
    server.kill();
    copy_folder(&server.folder.path().join("appendonlydir"), into);
}

/// Copies a text file without the recording machine's folder and ports.
fn keep_text(server: &Server, name: &str, into: &Path, ports: &[(&str, u16)]) {
    let text = fs::read_to_string(server.folder.file(name)).unwrap();
    let (mut text, mut name) = (text.replace(server.folder.path().to_str().unwrap(), "@DIR@"), name.to_owned());
    for (role, port) in ports {
        let general = |text: &str| text.replace(&port.to_string(), &format!("@PORT-{role}@"));
        (text, name) = (general(&text), general(&name));
    }
    fs::write(into.join(name), text).unwrap();
}

fn data(into: &Path) {
    let mut group = Group::start(Product::Ours, 1, &["--appendonly", "yes", "--repl-ping-replica-period", "3600"]);
    let server = &mut group.0[0];
    let save = |server: &Server, name: &str| {
        server.ok(&["SAVE"]);
        fs::copy(server.folder.file("dump.rdb"), into.join(name)).unwrap();
    };
    run_file(server, &into.join("plain.txt"));
    save(server, "rdb-10.rdb");
    server.call(&["BGREWRITEAOF"]);
    wait_until(PATIENCE, || server.number("aof_rewrite_in_progress") == 0);
    run_file(server, &into.join("fields.txt"));
    save(server, "rdb-12.rdb");
    server.ok(&["CONFIG", "SET", "rdb-dialect", "valkey"]);
    save(server, "rdb-80.rdb");
    for (script, name) in [("tokens.txt", "rdb-13.rdb"), ("released.txt", "rdb-14.rdb")] {
        if into.join(script).exists() {
            run_file(server, &into.join(script));
            save(server, name);
        }
    }
    let position = format!("{} {}\n", server.info("master_replid"), server.info("master_repl_offset"));
    keep_aof(server, &into.join("aof"));
    fs::write(into.join("aof/position"), position).unwrap();
}

fn skipped_write(into: &Path) {
    let (primary, mut replica) =
        (Impostor::new(), ours(&["--appendonly", "yes", "--propagation-error-behavior", "ignore"]));
    primary.be_followed_by(&replica);
    let mut link = primary.grant(ID);
    link.write_all(b"$18\r\nREDIS0010\xff\0\0\0\0\0\0\0\0").unwrap();
    replica.wait_for_link();
    wait_until(PATIENCE, || {
        replica.number("aof_fsynced_offset") >= 0 && replica.number("aof_rewrite_in_progress") == 0
    });
    for line in ["SELECT 0", "SET before 1", "LPUSH before x", "SET after 2"] {
        link.write_all(&encoded(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())).unwrap();
    }
    wait_until(PATIENCE, || replica.int(&["EXISTS", "after"]) == 1);
    keep_aof(&mut replica, &into.join("aof-skipped"));
}

fn settings(into: &Path) {
    let mut server = Server::prepare(Product::Ours, &[]);
    let file = server.folder.file("redis.conf");
    fs::write(&file, "# Written by hand.\nbind 127.0.0.1\naclfile users.acl\n").unwrap();
    fs::write(server.folder.file("users.acl"), "").unwrap();
    server.restart_with(&[&file]);
    SETTINGS.iter().for_each(|(name, value)| server.ok(&["CONFIG", "SET", name, value]));
    let rules = ["on", ">password", "~app:*", "&news", "+@all", "-@dangerous", "(%R~shared:* +get)"];
    server.ok(&[&["ACL", "SETUSER", "app"], &rules[..]].concat());
    server.ok(&["ACL", "SAVE"]);
    server.ok(&["CONFIG", "REWRITE"]);
    keep_text(&server, "redis.conf", into, &[("own", server.port)]);
    keep_text(&server, "users.acl", into, &[]);
}

fn shared_entries(into: &Path) {
    for (name, preamble) in [("aof-shared", "yes"), ("aof-shared-commands", "no")] {
        let sharing = ["--replicate-acl", "yes", "--replicate-config", "yes"];
        let mut server = ours(&[&sharing[..], &["--appendonly", "yes", "--aof-use-rdb-preamble", preamble]].concat());
        server.ok(&["ACL", "SETUSER", "app", "on", ">password", "~app:*", "+get"]);
        server.ok(&["ACL", "SETUSER", "gone", "on", "nopass"]);
        server.ok(&["CONFIG", "SET", "maxmemory", "100mb"]);
        server.ok(&["SET", "app:1", "v"]);
        server.call(&["BGREWRITEAOF"]);
        wait_until(PATIENCE, || server.number("aof_rewrite_in_progress") == 0);
        server.ok(&["ACL", "SETUSER", "late", "on", ">second"]);
        server.int(&["ACL", "DELUSER", "gone"]);
        server.ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lfu"]);
        server.ok(&["SAVE"]);
        fs::copy(server.folder.file("dump.rdb"), into.join("shared.rdb")).unwrap();
        keep_aof(&mut server, &into.join(name));
    }
}

fn saved_users(into: &Path) {
    let mut server = Server::prepare(Product::Ours, &["--replicate-acl", "yes", "--aclfile", "users.acl"]);
    fs::write(server.folder.file("users.acl"), "").unwrap();
    server.restart();
    server.ok(&["ACL", "SETUSER", "app", "on", ">old"]);
    server.ok(&["ACL", "SETUSER", "gone", "on", "nopass"]);
    server.ok(&["SAVE"]);
    server.ok(&["ACL", "SETUSER", "app", "<old", ">new"]);
    server.int(&["ACL", "DELUSER", "gone"]);
    server.ok(&["ACL", "SAVE"]);
    fs::create_dir_all(into.join("saved-users")).unwrap();
    for name in ["dump.rdb", "dump.rdb.users"] {
        fs::copy(server.folder.file(name), into.join("saved-users").join(name)).unwrap();
    }
}

fn sentinels(into: &Path) {
    let mut group = Group::start(Product::Ours, 1, &["--replica-announce-ip", "127.0.0.1"]);
    let name = format!("dump.rdb.127.0.0.1-{}.sentinels", group.0[0].port);
    let [first, second] = [(); 2].map(|()| Sentinel::start(Product::Ours, &group.watched(2, 4000, "")));
    first.wait_to_know(1, 1);
    let remembered = || fs::read_to_string(group.0[0].folder.file(&name)).unwrap_or_default();
    wait_until(PATIENCE, || remembered().matches("\nsentinel ").count() == 2 && remembered().contains("\nreplica "));
    first.ok(&["SENTINEL", "FLUSHCONFIG"]);
    let (primary, replica) = (group.0[0].port, group.0[1].port);
    let ports = [("primary", primary), ("replica", replica), ("sentinel", first.port), ("other", second.port)];
    keep_text(&first, "sentinel.conf", into, &ports);
    group.0[0].shutdown(&["SAVE"]);
    keep_text(&group.0[0], &name, into, &ports);
}
