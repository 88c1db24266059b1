//! When a start or a link fails, the message names the cause; and what the log says is true.

use crate::support::certificates::Certificates;
use crate::support::sentinel::{Group, NAME, Sentinel};
use crate::support::system::System;
use crate::support::{PATIENCE, Product, Server, free_port, ours, peer_products, program, wait_until};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use std::process::Command;

#[track_caller]
fn wait_for_line(server: &Server, parts: &[&str]) {
    wait_until(PATIENCE, || server.log().lines().any(|line| parts.iter().all(|part| line.contains(part))));
}

fn words(options: &[String]) -> Vec<&str> {
    options.iter().map(String::as_str).collect()
}

#[test]
fn running_out_of_memory_is_in_the_log_file() {
    for (value_bytes, crash_log) in [(32 << 20, "yes"), (1000, "no")] {
        let mut server = ours(&["--logfile", "file", "--crash-log-enabled", crash_log]);
        let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
        let kilobytes = status.lines().find_map(|line| line.strip_prefix("VmSize:")?.strip_suffix("kB"));
        let limit = Some((kilobytes.unwrap().trim().parse::<u64>().unwrap() << 10) + (8 << 20));
        prlimit(Pid::from_raw(server.pid() as i32), Resource::As, Rlimit { current: limit, maximum: limit }).unwrap();
        let (mut client, value) = (server.client(), "x".repeat(value_bytes));
        let limit = (512 << 20) / value_bytes;
        assert!((0..limit).any(|n| client.try_call(&["SET", &n.to_string(), &value]).is_err()));
        assert!(!server.wait_for_end().success());
        let log = std::fs::read_to_string(server.folder.file("file")).unwrap();
        assert!(log.contains(" # Out Of Memory allocating "), "{log}");
    }
}

#[test]
fn a_start_that_lacks_a_thread_says_so_and_does_not_blame_the_data() {
    let (system, mut server) = (System::new(), ours(&["--jemalloc-bg-thread", "no"]));
    server.ok(&["SET", "k", "v"]);
    server.shutdown(&["SAVE"]);
    let mut refused = String::new();
    for threads in 0..10 {
        let before = server.log().len();
        server.env = system.with("THREADS_MAX", &threads.to_string());
        if server.launch() && server.client().try_call(&["GET", "k"]).is_ok_and(|reply| reply.as_bytes() == Some(b"v"))
        {
            break;
        }
        assert_eq!(server.wait_for_end().code(), Some(1));
        let log = server.log().split_off(before);
        assert!(log.lines().last().unwrap().contains("the system refuses the thread"), "{log}");
        refused.push_str(&log);
    }
    assert!(refused.contains("rk-load: Resource temporarily unavailable"), "{refused}");
    assert!(!refused.contains("move it away") && !refused.contains("reading failure"), "{refused}");
}

#[test]
fn a_data_file_that_the_system_cannot_open_or_read_is_not_called_damaged() {
    for (target, cause) in [("dump.rdb", "Too many levels of symbolic links"), (".", "Is a directory")] {
        let mut server = Server::prepare(Product::Ours, &[]);
        std::os::unix::fs::symlink(target, server.folder.file("dump.rdb")).unwrap();
        server.spawn_with(&[]);
        assert_eq!(server.wait_for_end().code(), Some(1));
        let log = server.log();
        assert!(log.contains(cause) && log.contains("It may be intact") && !log.contains("move it away"), "{log}");
    }
}

#[test]
fn plain_text_to_a_tls_port_names_the_option_that_is_missing() {
    let certificates = Certificates::new();
    for product in [Product::Ours].into_iter().chain(peer_products()) {
        let (options, port) = certificates.options();
        let (_primary, server, port) = (Server::start(product, &words(&options)), ours(&[]), port.to_string());
        server.ok(&["SET", "k", "v"]);
        assert!(server.text(&["MIGRATE", "127.0.0.1", &port, "k", "0", "20000"]).starts_with("IOERR"));
        wait_for_line(&server, &["MIGRATE", "`tls-cluster yes`"]);
        server.ok(&["REPLICAOF", "127.0.0.1", &port]);
        wait_for_line(&server, &["`tls-replication yes`"]);
        let sentinel = Sentinel::start(Product::Ours, &format!("sentinel monitor {NAME} 127.0.0.1 {port} 1\n"));
        wait_for_line(&sentinel, &["Can't connect to master", "TLS"]);
        let backup = ["backup", &format!("127.0.0.1:{port}"), &server.folder.file("backup.rdb")];
        for tool in [&backup[..], &["cli", "-p", &port, "PING"], &["benchmark", "-p", &port, "-n", "1", "-t", "get"]] {
            let output = Command::new(program()).args(tool).output().unwrap();
            assert!(String::from_utf8_lossy(&output.stderr).contains("add --tls"), "{product:?}: {output:?}");
        }
    }
}

#[test]
fn tls_to_a_plain_port_is_named() {
    let certificates = Certificates::new();
    for product in [Product::Ours].into_iter().chain(peer_products()) {
        let (primary, replica) = (Server::start(product, &[]), ours(&words(&certificates.options().0)));
        replica.ok(&["CONFIG", "SET", "repl-timeout", "1"]);
        replica.ok(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
        let causes = ["does not speak TLS", "did not finish the TLS handshake", "during the TLS handshake"];
        wait_until(PATIENCE, || causes.iter().any(|cause| replica.log().contains(cause)));
    }
}

#[test]
fn a_sentinel_logs_why_a_promotion_is_refused() {
    let mut group = Group::start(Product::Ours, 1, &["--rename-command", "CONFIG", ""]);
    let sentinel = Sentinel::start(Product::Ours, &group.watched(1, 500, ""));
    sentinel.wait_to_know(1, 0);
    group.0[0].kill();
    let replica = group.replica_text(1, 0);
    wait_for_line(&sentinel, &["CONFIG REWRITE was refused by", &replica, "unknown command", "rename-command"]);
}

#[test]
fn a_sentinel_logs_a_wrong_password_and_a_dead_port_and_not_the_password() {
    let (primary, dead) = (ours(&["--requirepass", "right"]), free_port());
    let lines = format!(
        "sentinel monitor a 127.0.0.1 {} 1\nsentinel auth-pass a mistyped\nsentinel monitor b 127.0.0.1 {dead} 1\n",
        primary.port
    );
    let sentinel = Sentinel::start(Product::Ours, &lines);
    wait_for_line(&sentinel, &["AUTH was refused by master a", "WRONGPASS", "auth-pass"]);
    wait_for_line(&sentinel, &["Can't connect to master b", "Connection refused"]);
    assert!(!sentinel.log().contains("mistyped"));
}

#[test]
fn the_log_of_a_diskless_sync_names_no_disk_no_fork_and_no_pipe() {
    let (primary, replica) = (ours(&["--repl-diskless-sync", "yes"]), ours(&["--repl-diskless-load", "swapdb"]));
    primary.ok(&["SET", "k", "v"]);
    replica.follow(&primary);
    wait_for_line(&replica, &["DB loaded from the primary"]);
    wait_for_line(&primary, &["all data sent, 1 replicas still up"]);
    primary.ok(&["CONFIG", "SET", "rdb-key-save-delay", "500000"]);
    let mut leaving = primary.client();
    leaving.ok(&["REPLCONF", "capa", "eof"]);
    leaving.send(&["PSYNC", "?", "-1"]);
    wait_until(PATIENCE, || primary.log().matches("Background RDB transfer started").count() == 2);
    drop(leaving);
    wait_until(PATIENCE, || primary.log().matches("Diskless rdb transfer").count() == 2);
    let logs = primary.log() + &replica.log();
    assert!(["from disk", "fork", "pipe"].iter().all(|word| !logs.contains(word)), "{logs}");
}

#[test]
fn a_replica_logs_that_its_replconf_is_refused() {
    for product in [Product::Ours].into_iter().chain(peer_products()) {
        let (denying, lacking) =
            (Server::start(product, &[]), Server::start(product, &["--rename-command", "REPLCONF", ""]));
        denying.ok(&["ACL", "SETUSER", "default", "-replconf"]);
        for (primary, cause) in [(denying, "NOPERM"), (lacking, "unknown command")] {
            let replica = ours(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
            wait_for_line(&replica, &["refuses REPLCONF", cause, "+replconf"]);
        }
    }
}

/// What the program prints when it refuses to start with this file.
fn refusal_of_file(mode: &str, lines: &str) -> String {
    let folder = crate::support::Folder::new();
    std::fs::write(folder.file("conf"), format!("port {}\n{lines}\n", free_port())).unwrap();
    let output =
        Command::new("timeout").args(["20", program(), mode, "conf"]).current_dir(folder.path()).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{lines}");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
fn a_wrong_value_in_a_sentinels_file_is_called_what_it_is() {
    let mut cases = vec![
        ("monitor n localhost 1 1".to_owned(), "resolve-hostnames yes"),
        ("known-replica m localhost 2".to_owned(), "resolve-hostnames yes"),
        ("monitor n 127.0.0.1 2 two".to_owned(), "whole number"),
    ];
    for option in ["down-after-milliseconds", "failover-timeout", "master-reboot-down-after-period"] {
        for (value, cause) in [
            ("5000ms", "without a unit"),
            ("1.5", "whole number"),
            ("-1", "negative"),
            ("99999999999999999999", "digits"),
        ] {
            cases.push((format!("{option} m {value}"), cause));
        }
    }
    for (line, cause) in cases {
        let printed = refusal_of_file("sentinel", &format!("sentinel monitor m 127.0.0.1 1 1\nsentinel {line}"));
        assert!(printed.contains(cause), "{line}: {printed}");
    }
}

#[test]
fn the_log_has_the_true_limit_of_open_files() {
    for limit in [40, 64, 100] {
        let folder = crate::support::Folder::new();
        let line = format!("ulimit -n {limit} && exec \"$0\" server --port {} --logfile log", free_port());
        let mut command = Command::new("sh");
        let _server =
            crate::support::Killed(command.args(["-c", &line, program()]).current_dir(folder.path()).spawn().unwrap());
        let log = || std::fs::read_to_string(folder.file("log")).unwrap_or_default();
        wait_until(PATIENCE, || log().contains("files may be open"));
        assert!(log().contains(&format!("Only {limit} files may be open")), "{}", log());
    }
}

#[test]
fn a_name_of_the_append_only_file_is_refused_or_survives_a_restart() {
    for (name, cause) in
        [("a\\\\b".to_owned(), "backslash"), ("a".repeat(250), "too long"), ("é".repeat(120), "too long")]
    {
        let printed = refusal_of_file("server", &format!("appendonly yes\nappendfilename \"{name}\""));
        assert!(printed.contains(cause) && printed.contains("appendfilename"), "{printed}");
    }
    let punctuation = ('!'..='~').filter(|c| c.is_ascii_punctuation() && !"/\\".contains(*c)).collect();
    for name in [punctuation, "#a b\tc".to_owned(), "é".repeat(100)] {
        let mut server = ours(&["--appendonly", "yes", "--appendfilename", &name]);
        server.ok(&["SET", "k", "v"]);
        server.shutdown(&["NOSAVE"]);
        server.restart();
        assert_eq!(server.text(&["GET", "k"]), "v", "{name}");
    }
}
