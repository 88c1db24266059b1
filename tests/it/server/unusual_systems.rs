//! Systems that lack something: a supervisor's socket, sizes or locks of a file system, descriptors.

use crate::support::starts::start_after;
use crate::support::system::System;
use crate::support::{Client, Folder, Killed, PATIENCE, Product, Server, missing, ours, program, wait_until};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

/// Stops a server that is no child of the test.
struct Daemon(u16);

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = Client::tcp(self.0).and_then(|mut client| client.try_call(&["SHUTDOWN", "NOSAVE"]));
    }
}

#[test]
fn a_server_daemonizes_when_the_named_supervisor_has_not_started_it() {
    for (supervisor, variable) in [("systemd", "NOTIFY_SOCKET"), ("upstart", "UPSTART_JOB")] {
        let server =
            Server::prepare(Product::Ours, &["--daemonize", "yes", "--supervised", supervisor, "--pidfile", "pid"]);
        let _daemon = Daemon(server.port);
        let mut parent = Killed(server.command().env_remove(variable).spawn().unwrap());
        wait_until(PATIENCE, || parent.0.try_wait().unwrap().is_some_and(|status| status.success()));
        wait_until(PATIENCE, || Client::tcp(server.port).is_ok_and(|mut client| client.answers()));
        assert_eq!(server.info("process_supervised"), "no");
        server.expect_log(&format!("{variable} not found"));
    }
}

#[test]
fn a_file_system_that_reports_no_size_is_not_full() {
    let (before, data) = (["unshare", "-rm", "sh"], Folder::new());
    let mount = format!("mount -t ramfs none {}", data.file(""));
    let allowed = Command::new(before[0]).args(&before[1..]).args(["-c", &mount]).stderr(Stdio::null()).status();
    if !allowed.is_ok_and(|status| status.success()) {
        return missing("a namespace to mount files in");
    }
    let primary = ours(&["--repl-diskless-sync", "no"]);
    let replica = Server::prepare(Product::Ours, &["--dir", &data.file(""), "--repl-diskless-load", "disabled"]);
    let _running = start_after(&replica, &before, &mount);
    replica.ok(&["SET", "old", "data"]);
    replica.follow(&primary);
    assert_eq!(replica.info("master_sync_last_way"), "disk");
}

#[test]
fn a_file_system_without_locks_needs_the_option_that_the_message_names() {
    let (system, mut server) = (System::new(), Server::prepare(Product::Ours, &[]));
    server.env = system.with("NO_LOCKS", "1");
    server.spawn_with(&["--appendonly", "yes"]);
    assert_eq!(server.wait_for_end().code(), Some(1));
    server.expect_log("No locks available");
    server.expect_log("`aof-require-lock no`");
    server.restart_with(&["--appendonly", "yes", "--aof-require-lock", "no"]);
    server.ok(&["SET", "k", "v"]);
    server.shutdown(&[]);
    for (flags, is_allowed) in [(&[][..], false), (&["--no-lock"], true)] {
        let mut check = Command::new(program());
        check.args(["check-aof", "--fix"]).args(flags).arg(server.folder.path()).envs(server.env.clone());
        assert_eq!(check.output().unwrap().status.success(), is_allowed, "{flags:?}");
    }
    server.restart();
    wait_until(PATIENCE, || server.call(&["GET", "k"]).as_bytes() == Some(b"v"));
}

#[test]
fn a_lock_that_another_server_holds_counts_even_if_none_is_required() {
    let (first, mut second) = (ours(&["--appendonly", "yes"]), Server::prepare(Product::Ours, &[]));
    second.spawn_with(&["--appendonly", "yes", "--aof-require-lock", "no", "--dir", &first.folder.file("")]);
    assert_eq!(second.wait_for_end().code(), Some(1));
    second.expect_log("another process uses this append only file");
}

#[test]
fn the_debian_package_is_built_for_the_largest_pages_of_its_architecture() {
    for (architecture, expected) in [("amd64", ""), ("arm64", "16"), ("ppc64el", "16")] {
        let tools = Folder::new();
        for (name, body) in
            [("dpkg", format!("echo {architecture}")), ("cargo", "echo $JEMALLOC_SYS_WITH_LG_PAGE; exit 7".into())]
        {
            std::fs::write(tools.file("script"), format!("#!/bin/sh\n{body}\n")).unwrap();
            // Another test's child may still hold our own descriptor of a file, and then it cannot be executed.
            assert!(Command::new("cp").args([tools.file("script"), tools.file(name)]).status().unwrap().success());
            std::fs::set_permissions(tools.file(name), std::fs::Permissions::from_mode(0o755)).unwrap();
        }
        let mut build = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/debian/build"));
        let path = format!("{}:{}", tools.file(""), std::env::var("PATH").unwrap());
        let output = build.env("PATH", path).env_remove("JEMALLOC_SYS_WITH_LG_PAGE").output().unwrap();
        assert_eq!((output.status.code(), String::from_utf8_lossy(&output.stdout).trim()), (Some(7), expected));
    }
}

#[test]
fn slow_full_syncs_wait_for_descriptors_and_leave_enough_for_saves_and_clients() {
    for diskless in ["yes", "no"] {
        let options = ["--save", "3600 1", "--rdbcompression", "no", "--repl-diskless-sync", diskless];
        let primary = Server::prepare(Product::Ours, &options);
        // In a user namespace of its own even root cannot raise the limit again.
        let before: &[&str] = if rustix::process::geteuid().is_root() { &["unshare", "-r", "sh"] } else { &["sh"] };
        let io_threads = std::env::var("IO_THREADS").map_or(0, |count| count.parse::<u32>().unwrap() - 1);
        let _running = start_after(&primary, before, &format!("ulimit -n {}", 200 + 3 * io_threads));
        // More than a socket takes, and nothing that compresses.
        let mut rng = base::rng::Rng::new(1);
        let value: String = (0..100_000).map(|_| char::from(b'!' + rng.below(90) as u8)).collect();
        (0..80).for_each(|n| primary.ok(&["SET", &format!("key:{n}"), &value]));
        let slow: Vec<Client> = (1..=40)
            .map(|count| {
                let mut client = primary.direct_client();
                client.ok(&["REPLCONF", "capa", "eof"]);
                client.send(&["PSYNC", "?", "-1"]);
                wait_until(PATIENCE, || primary.number("connected_slaves") == count);
                client
            })
            .collect();
        let replica = ours(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
        wait_until(PATIENCE, || primary.number("connected_slaves") == 41);
        let mut others: Vec<Client> = (42..primary.number("maxclients")).map(|_| primary.client()).collect();
        assert!(others.len() > 90 && others.iter_mut().all(Client::answers));
        assert_eq!(primary.text(&["BGSAVE"]), "Background saving started");
        wait_until(PATIENCE, || primary.number("rdb_changes_since_last_save") == 0);
        assert_eq!(primary.info("rdb_last_bgsave_status"), "ok");
        primary.ok(&["SET", "k", "v"]);
        assert_eq!(
            primary
                .expect_log("Replicas wait for their full sync")
                .matches("Replicas wait for their full sync")
                .count(),
            1
        );
        drop(slow);
        replica.wait_for_offset_of(&primary);
        assert_eq!(primary.number("sync_full"), 41, "the replica that waited has not been dropped");
    }
}
