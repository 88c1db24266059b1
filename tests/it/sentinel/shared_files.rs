//! One configuration file that several containers mount. Redis cannot save such a file, so it stays as it was written.

use crate::support::admission::admit;
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::{Folder, PATIENCE, Product, Server, have, holds_within, missing, ours, wait_until};
use std::collections::BTreeSet;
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

#[test]
fn no_server_rewrites_a_mounted_file_that_it_has_shared() {
    let Some(file) = MountedFile::with("save ''\n") else { return };
    let first = file.start_server(Product::Ours);
    first.ok(&["CONFIG", "SET", "maxmemory", "1gb"]);
    first.ok(&["CONFIG", "REWRITE"]);
    let own_text = file.text();
    assert!(own_text.contains("maxmemory 1gb"), "{own_text}");

    let mut second = file.start_server(Product::Ours);
    let refuses = |server: &Server| {
        server.ok(&["CONFIG", "SET", "maxmemory", "2gb"]);
        server.text(&["CONFIG", "REWRITE"]).contains("another process has used it too")
    };
    assert!(refuses(&first) && refuses(&second));

    // The other container may return at any time.
    second.kill();
    assert!(refuses(&first));
    assert_eq!(file.text(), own_text);
}

#[test]
fn a_second_container_does_not_take_the_promotion_of_the_first_from_their_file() {
    admit(3);
    let primary = ours(&[]);
    let lines = format!("save ''\nreplicaof 127.0.0.1 {}\n", primary.port);
    let Some(file) = MountedFile::with(&lines) else { return };

    // Alone with the file, the replica keeps its promotion through a restart.
    let mut first = file.start_server(Product::Ours);
    first.ok(&["REPLICAOF", "NO", "ONE"]);
    first.ok(&["CONFIG", "REWRITE"]);
    first.kill();
    first.restart();
    assert_eq!(first.info("role"), "master");
    first.ok(&["CONFIG", "REWRITE"]);

    let mut second = file.start_server(Product::Ours);
    assert_eq!(second.info("master_port"), primary.port.to_string());
    assert!(second.text(&["SET", "k", "v"]).starts_with("READONLY"));

    // That holds even if it is the first to start after a stop of both.
    first.kill();
    second.kill();
    second.restart();
    assert_eq!(second.info("master_port"), primary.port.to_string());
}

#[test]
fn a_container_that_overlaps_with_the_one_that_it_replaces_stays_the_primary() {
    admit(3);
    let other = ours(&[]);
    let Some(file) = MountedFile::with("save ''\n") else { return };

    let old = file.start_server(Product::Ours);
    for [host, port] in [["127.0.0.1", &other.port.to_string()], ["NO", "ONE"]] {
        old.ok(&["REPLICAOF", host, port]);
        old.ok(&["CONFIG", "REWRITE"]);
    }
    assert_eq!(file.start_server(Product::Ours).info("role"), "master");
}

#[test]
fn a_released_file_keeps_its_first_role() {
    let Some(file) = MountedFile::with(include_str!("../../fixtures/released/3313a9ba/promoted.conf")) else { return };
    let first = file.start_server(Product::Ours);
    let second = file.start_server(Product::Ours);
    assert_eq!([first.info("role"), second.info("master_port")], ["master", "1"]);
}

/// The one server that leads, if the others have a link to it.
fn sole_primary(servers: &[Server]) -> Option<&Server> {
    let primary = servers.iter().find(|server| server.info("role") == "master")?;
    let follows = |server: &Server| {
        server.info("master_port") == primary.port.to_string() && server.info("master_link_status") == "up"
    };
    servers.iter().all(|server| server.port == primary.port || follows(server)).then_some(primary)
}

/// The primary has a mounted file of its own, which records the failover. The replicas' file cannot.
fn assert_group_returns_after_down_and_up(sentinels_share: bool) {
    admit(6);
    let Some(primary_file) = MountedFile::with("save ''\n") else { return };
    let mut servers = vec![primary_file.start_server(Product::Ours)];
    let replica_lines = format!("save ''\nreplicaof 127.0.0.1 {}\n", servers[0].port);
    let replica_file = MountedFile::with(&replica_lines).unwrap();
    servers.extend([(); 2].map(|()| replica_file.start_server(Product::Ours)));
    wait_until(PATIENCE, || sole_primary(&servers).is_some());

    let sentinel_files = [(); 3].map(|()| MountedFile::with(&sentinel_lines(&servers[0])).unwrap());
    let file_of = |number: usize| &sentinel_files[if sentinels_share { 0 } else { number }];
    let mut sentinels = [0, 1, 2].map(|number| file_of(number).start_sentinel(Product::Ours));
    sentinels.iter().for_each(|sentinel| sentinel.wait_to_know(2, 2));

    servers[0].kill();
    sentinels.iter().for_each(|sentinel| _ = sentinel.wait_for_switch_from(servers[0].port));
    servers[0].restart();
    wait_until(PATIENCE, || sole_primary(&servers).is_some() && primary_file.text().contains("replicaof"));
    assert_eq!(replica_file.text(), replica_lines);

    // Without volumes, only the mounted files outlast the containers.
    for sentinel in &mut sentinels {
        sentinel.kill();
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
    assert_group_returns_after_down_and_up(false);
}

#[test]
fn replicas_and_sentinels_that_mount_one_file_each_find_a_primary_in_new_containers() {
    assert_group_returns_after_down_and_up(true);
}
