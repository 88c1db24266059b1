//! One configuration file that several containers mount. Redis cannot save such a file, so it stays as it was written.

use crate::support::admission::admit;
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::{Folder, PATIENCE, Product, Server, have, holds_within, missing, ours, wait_until};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// A file that is mounted over itself, so that no rename replaces it.
struct MountedFile {
    path: String,
    _folder: Folder,
}

impl MountedFile {
    fn with(lines: &str) -> Option<Self> {
        let folder = Folder::new();
        let path = folder.file("shared.conf");
        std::fs::write(&path, lines).unwrap();

        if !Command::new("mount").args(["--bind", &path, &path]).output().is_ok_and(|output| output.status.success()) {
            missing("the right to mount a file");
            return None;
        }
        Some(Self { path, _folder: folder })
    }

    fn text(&self) -> String {
        std::fs::read_to_string(&self.path).unwrap()
    }

    fn start_server(&self, product: Product) -> Server {
        Server::start(product, &[&self.path])
    }

    fn start_sentinel(&self, product: Product) -> Sentinel {
        let mut sentinel = Sentinel::prepare(product, "");
        let port = sentinel.port.to_string();
        sentinel.restart_with(&[&self.path, "--port", &port]);
        sentinel
    }
}

impl Drop for MountedFile {
    fn drop(&mut self) {
        _ = Command::new("umount").args(["--lazy", &self.path]).status();
    }
}

fn sentinel_lines(primary: &Server) -> String {
    format!(
        "sentinel monitor {NAME} 127.0.0.1 {} 2\nsentinel down-after-milliseconds {NAME} 2000\n\
         sentinel failover-timeout {NAME} 5000\n",
        primary.port
    )
}

fn assert_sentinels_of_one_file_fail_over(product: Product) {
    admit(5);
    let mut primary = ours(&[]);
    let replica = ours(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    replica.wait_for_link();
    let Some(file) = MountedFile::with(&sentinel_lines(&primary)) else { return };
    let mut sentinels = [(); 3].map(|()| file.start_sentinel(product));

    // The second start finds whatever the first has left in the file.
    for is_restarted in [false, true] {
        if is_restarted {
            for sentinel in &mut sentinels {
                sentinel.kill();
            }
            for sentinel in &mut sentinels {
                sentinel.restart();
            }
        }

        let ids: BTreeSet<String> = sentinels.iter().map(|sentinel| sentinel.text(&["SENTINEL", "MYID"])).collect();
        assert_eq!(ids.len(), 3);
        for sentinel in &sentinels {
            sentinel.wait_to_know(1, 2);
            sentinel.expect_log("was not able to save the new configuration");
        }
    }

    primary.kill();
    assert_eq!(sentinels[0].wait_for_switch_from(primary.port), replica.port);
    assert!(!file.text().contains("known-sentinel"), "{}", file.text());
}

#[test]
fn sentinels_that_mount_one_file_have_their_own_ids_and_fail_over() {
    assert_sentinels_of_one_file_fail_over(Product::Ours);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn redis_sentinels_that_mount_one_file_do_so_too() {
    if have("redis-sentinel") {
        assert_sentinels_of_one_file_fail_over(Product::Redis);
    }
}

/// A primary and its replica, each with a mounted file, after the primary has handed over.
fn pair_after_handover() -> Option<([Server; 2], [MountedFile; 2])> {
    admit(3);
    let primary_file = MountedFile::with("save ''\n")?;
    let primary = primary_file.start_server(Product::Ours);
    let replica_file = MountedFile::with(&format!("save ''\nreplicaof 127.0.0.1 {}\n", primary.port))?;
    let replica = replica_file.start_server(Product::Ours);
    replica.wait_for_link();

    primary.ok(&["FAILOVER"]);
    for server in [&primary, &replica] {
        server.expect_log(".role keeps it");
    }
    assert_eq!(primary_file.text(), "save ''\n");
    Some(([primary, replica], [primary_file, replica_file]))
}

fn role_file(server: &Server) -> String {
    server.folder.file(&format!("dump.rdb.{}.role", server.port))
}

fn restart_all(servers: &mut [Server]) {
    for server in servers.iter_mut() {
        server.kill();
    }
    for server in servers {
        server.restart();
    }
}

#[test]
fn a_handover_outlasts_restarts_although_the_files_are_mounted() {
    let Some((mut servers, _files)) = pair_after_handover() else { return };
    restart_all(&mut servers);
    assert!(servers[0].text(&["SET", "k", "v"]).starts_with("READONLY"));
    wait_until(PATIENCE, || sole_primary(&servers).is_some_and(|primary| primary.port == servers[1].port));

    // The way back leaves nothing that the configuration does not say.
    servers[1].ok(&["FAILOVER"]);
    wait_until(PATIENCE, || servers.iter().all(|server| !Path::new(&role_file(server)).exists()));
    restart_all(&mut servers);
    wait_until(PATIENCE, || sole_primary(&servers).is_some_and(|primary| primary.port == servers[0].port));
}

#[test]
fn a_role_that_the_operator_chooses_after_a_handover_wins() {
    let Some((mut servers, files)) = pair_after_handover() else { return };
    std::fs::write(&files[0].path, "save ''\nreplicaof 127.0.0.1 1\n").unwrap();
    servers[1].ok(&["REPLICAOF", "127.0.0.1", "2"]);

    restart_all(&mut servers);
    assert_eq!(servers.each_ref().map(|server| server.info("master_port")), ["1", "2"]);
}

#[test]
fn a_damaged_record_of_a_handover_stops_the_start() {
    let Some(([mut former, _successor], _files)) = pair_after_handover() else { return };
    former.kill();
    std::fs::write(role_file(&former), "replicaof no one\n").unwrap();

    assert!(!former.command().status().unwrap().success());
    former.expect_log("Can't read this server's role");
}

#[test]
fn a_released_file_that_has_recorded_a_promotion_starts_a_primary() {
    let Some(file) = MountedFile::with(include_str!("../../fixtures/released/3313a9ba/promoted.conf")) else { return };
    assert_eq!(file.start_server(Product::Ours).info("role"), "master");
}

/// The one server that leads, if the others have a link to it.
fn sole_primary(servers: &[Server]) -> Option<&Server> {
    let primary = servers.iter().find(|server| server.info("role") == "master")?;
    let follows = |server: &Server| {
        server.info("master_port") == primary.port.to_string() && server.info("master_link_status") == "up"
    };
    servers.iter().all(|server| server.port == primary.port || follows(server)).then_some(primary)
}

/// What the sentinels' files hold when the containers are made again.
#[derive(Clone, Copy, PartialEq)]
enum SentinelFiles {
    Fresh,
    Kept,
    Shared,
}

/// The primary has a mounted file of its own, and the replicas share one.
fn assert_group_returns_after_down_and_up(kind: SentinelFiles) {
    admit(6);
    let Some(primary_file) = MountedFile::with("save ''\n") else { return };
    let mut servers = vec![primary_file.start_server(Product::Ours)];
    let replica_lines = format!("save ''\nreplicaof 127.0.0.1 {}\n", servers[0].port);
    let replica_file = MountedFile::with(&replica_lines).unwrap();
    servers.extend([(); 2].map(|()| replica_file.start_server(Product::Ours)));
    wait_until(PATIENCE, || sole_primary(&servers).is_some());

    let sentinel_files = [(); 3].map(|()| MountedFile::with(&sentinel_lines(&servers[0])).unwrap());
    let file_of = |number: usize| &sentinel_files[if kind == SentinelFiles::Shared { 0 } else { number }];
    let mut sentinels = [0, 1, 2].map(|number| file_of(number).start_sentinel(Product::Ours));
    sentinels.iter().for_each(|sentinel| sentinel.wait_to_know(2, 2));

    servers[0].kill();
    sentinels.iter().for_each(|sentinel| _ = sentinel.wait_for_switch_from(servers[0].port));
    servers[0].restart();
    wait_until(PATIENCE, || sole_primary(&servers).is_some());
    assert_eq!([primary_file.text(), replica_file.text()], ["save ''\n", &replica_lines]);

    // Without volumes, only the mounted files outlast the containers.
    for sentinel in &mut sentinels {
        sentinel.kill();
    }
    if kind == SentinelFiles::Fresh {
        for file in &sentinel_files {
            std::fs::write(&file.path, sentinel_lines(&servers[0])).unwrap();
        }
    }
    for server in &mut servers {
        server.kill();
        for entry in std::fs::read_dir(server.folder.path()).unwrap().flatten() {
            if entry.file_name() != "log" {
                std::fs::remove_file(entry.path()).unwrap();
            }
        }
    }
    servers.iter_mut().for_each(Server::restart);
    for sentinel in &mut sentinels {
        sentinel.restart();
    }

    let serves = || {
        sole_primary(&servers).is_some_and(|primary| {
            sentinels.iter().all(|sentinel| sentinel.primary_port() == primary.port)
                && primary.text(&["SET", "k", "v"]) == "OK"
        })
    };
    assert!(holds_within(PATIENCE, serves), "the group has no primary");
}

#[test]
fn replicas_that_mount_one_file_find_a_primary_after_a_failover_and_new_containers() {
    assert_group_returns_after_down_and_up(SentinelFiles::Kept);
}

#[test]
fn replicas_and_sentinels_that_mount_one_file_each_find_a_primary_in_new_containers() {
    assert_group_returns_after_down_and_up(SentinelFiles::Shared);
}

#[test]
fn servers_with_mounted_files_find_a_primary_in_new_containers_under_fresh_sentinels() {
    assert_group_returns_after_down_and_up(SentinelFiles::Fresh);
}
