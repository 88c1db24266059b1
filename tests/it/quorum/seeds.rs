//! The option `group`, written by hand, and `QUORUM REMOVE`. The folders of `rekindle init` have tests of their own.

use crate::support::admission::admit;
use crate::support::client::{bulk, texts};
use crate::support::groups::voters::{Voters, state};
use crate::support::{Client, Folder, Product, Server, free_range, program};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

/// Servers that have the same read-only file, and differ only in their ports. The first three are the seeds.
struct Seeded {
    voters: Voters,
    file: String,
    text: String,
    _folder: Folder,
}

impl Seeded {
    fn start(count: u16) -> Self {
        admit(count.into());
        let (first, folder) = (free_range(3 * count), Folder::new());
        let seeds: Vec<String> = (0..3).map(|n| format!("127.0.0.1:{}", first + 3 * n)).collect();
        // Only the test changes roles, however slow the machine is.
        let text = format!("group shop {}\nquorum-failover-after 0\nquorum-timeout 60000\n", seeds.join(" "));
        let file = folder.file("rekindle.conf");
        std::fs::write(&file, &text).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o444)).unwrap();
        let start = |n| {
            let mut server = Server::prepare(Product::Ours, &[&file]);
            server.port = first + 3 * n;
            assert!(server.launch(), "{}", server.log());
            server
        };
        Self { voters: Voters((0..count).map(start).collect()), file: file.clone(), text, _folder: folder }
    }

    /// Founds the group on the first three servers, as `rekindle group found` does. Any other has to find it.
    fn found(count: u16) -> Self {
        let group = Self::start(count);
        let servers = &group.voters.0;
        for replica in &servers[1..3] {
            // The server closes its clients when it becomes a replica.
            _ = replica.client().try_call(&["REPLICAOF", "127.0.0.1", &servers[0].port.to_string()]);
        }
        assert!(servers[0].text(&["QUORUM", "FOUND"]).starts_with("OK"));
        group.voters.settle(3);
        group
    }
}

fn restart_empty(server: &mut Server) {
    server.kill();
    server.folder = Folder::new();
    server.restart();
}

fn has(server: &Server, key: &str, value: &str) -> bool {
    server.client().try_call(&["GET", key]).is_ok_and(|reply| reply == bulk(value))
}

#[test]
fn one_option_gives_a_durable_group_that_is_found_again_without_any_rewrite() {
    let mut group = Seeded::found(4);
    let voters = &mut group.voters;
    voters.wait_for(3, "following");
    // Applications use the port after the server's own, on any machine.
    Client::tcp(voters.0[3].port + 1).unwrap().ok(&["SET", "k", "v"]);
    voters.0[0].client().ok(&["ACL", "SETUSER", "shop", "on", ">p", "+get", "~*"]);
    voters.0[0].client().ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);

    // No primary calls a spare, so only the seeds can lead it back.
    restart_empty(&mut voters.0[3]);
    voters.wait(|| has(&voters.0[3], "k", "v"));
    voters.0[3].client().ok(&["AUTH", "shop", "p"]);
    assert_eq!(texts(&voters.0[3].client().call(&["CONFIG", "GET", "maxmemory-policy"]))[1], "allkeys-lru");

    voters.0[3].kill();
    voters.0[0].signal("TERM");
    assert!(voters.0[0].wait_for_end().success());
    voters.wait(|| (1..3).any(|n| state(&voters.0[n]) == "leading"));
    voters.0[0].restart();
    let primary = voters.settle(3);
    voters.0[primary].client().ok(&["SET", "k", "w"]);

    voters.0.iter_mut().for_each(Server::kill);
    voters.0.iter_mut().for_each(Server::restart);
    voters.settle(3);
    voters.wait(|| voters.0.iter().all(|server| has(server, "k", "w")));
    assert_eq!(std::fs::read_to_string(&group.file).unwrap(), group.text);
}

#[test]
fn a_rewrite_under_group_writes_no_role_no_shared_user_and_no_implied_option() {
    let group = Seeded::found(3);
    std::fs::set_permissions(&group.file, std::fs::Permissions::from_mode(0o644)).unwrap();
    let [primary, replica, _] = &group.voters.0[..] else { panic!() };
    primary.client().ok(&["ACL", "SETUSER", "shop", "on", ">p"]);
    group.voters.wait(|| texts(&replica.client().call(&["ACL", "USERS"])).contains(&"shop".into()));
    replica.client().ok(&["CONFIG", "SET", "loglevel", "verbose"]);
    replica.client().ok(&["CONFIG", "REWRITE"]);
    let text = std::fs::read_to_string(&group.file).unwrap();
    let added = text.strip_prefix(&group.text).unwrap().lines().filter(|line| !line.starts_with('#'));
    let names: Vec<&str> =
        added.filter_map(|line| line.split(' ').next()).filter(|name| !name.starts_with("io-")).collect();
    assert_eq!(
        names.iter().filter(|name| !["dir", "port"].contains(name)).collect::<Vec<_>>(),
        [&"loglevel"],
        "{text}"
    );
}

#[test]
fn a_server_with_group_serves_nothing_until_the_operator_founds_it() {
    let group = Seeded::start(3);
    let servers = &group.voters.0;
    for replica in &servers[1..] {
        _ = replica.client().try_call(&["REPLICAOF", "127.0.0.1", &servers[0].port.to_string()]);
        group.voters.wait(|| replica.client().text(&["INFO"]).contains("master_link_status:up"));
    }
    assert!(servers[0].text(&["SET", "k", "v"]).starts_with("MASTERDOWN"));
    servers[0].expect_log("run `rekindle group found`");
    assert_eq!(servers[0].info("quorum_group"), "-");
}

#[test]
fn a_removed_machine_stays_out_after_a_failover_and_a_lost_disk_until_it_is_admitted() {
    let mut group = Seeded::found(4);
    let voters = &mut group.voters;
    voters.wait_for(3, "following");
    let ports: Vec<String> = voters.0.iter().map(|server| server.port.to_string()).collect();
    let order = |server: &Server, word: &str, n: usize| server.client().text(&["QUORUM", word, "127.0.0.1", &ports[n]]);
    assert!(order(&voters.0[1], "REMOVE", 2).contains("only the primary"));
    voters.wait(|| order(&voters.0[0], "REMOVE", 0).contains("that machine is the primary"));
    voters.wait(|| order(&voters.0[0], "REMOVE", 2) == "OK");
    voters.wait(|| voters.0[2].log().contains("has been removed from the group"));
    assert_eq!(voters.0[0].info("quorum_removed0"), format!("host=127.0.0.1,port={}", ports[2]));

    voters.settle(3);
    voters.0[0].client().ok(&["FAILOVER", "TO", "127.0.0.1", &ports[1]]);
    voters.wait_for(1, "leading");
    voters.0[1].client().ok(&["SET", "k", "v"]);
    restart_empty(&mut voters.0[2]);
    voters.wait(|| voters.0[2].log().contains("has been removed from the group"));
    assert_eq!(state(&voters.0[2]), "joining");

    voters.wait(|| order(&voters.0[1], "ADMIT", 2) == "OK");
    voters.wait(|| has(&voters.0[2], "k", "v"));
}

#[test]
fn quorum_help_names_the_commands_for_operators_and_bad_addresses_are_refused() {
    let server = Server::start(Product::Ours, &[]);
    let help = texts(&server.call(&["QUORUM", "HELP"]));
    for command in ["FOUND", "REMOVE <host> <port>", "ADMIT <host> <port>", "FORGET"] {
        assert!(help.iter().any(|line| line == command), "{help:?}");
    }
    for words in [&["a"][..], &["a", "0"], &["a", "65536"], &["a b", "1"], &["a,b", "1"], &["", "1"], &["a", "1", "x"]]
    {
        let reply = server.text(&[&["QUORUM", "REMOVE"], words].concat());
        assert!(reply.starts_with("ERR expected a machine's host and port"), "{words:?}: {reply}");
    }
}

#[test]
fn a_folder_of_secrets_that_lacks_a_file_stops_the_start() {
    let hash = "0".repeat(64);
    let files = [("server.password", "p"), ("admin.sha256", hash.as_str()), ("admin.token", "t"), ("ca.crt", "c")];
    for (count, name) in files.iter().map(|(name, _)| *name).chain(["server.crt"]).enumerate() {
        let folder = Folder::new();
        std::fs::write(folder.file("rekindle.conf"), "group shop a b c\ngroup-secrets .\n").unwrap();
        files[..count].iter().for_each(|(name, text)| std::fs::write(folder.file(name), text).unwrap());
        let output = Command::new(program()).args(["server", &folder.file("rekindle.conf")]).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(&format!("Can't use {}: ", folder.file(name))), "{error}");
    }
}
