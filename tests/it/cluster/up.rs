//! `rekindle up --cluster`.

use crate::support::admission::admit;
use crate::support::groups::nodes::{expect, flat};
use crate::support::up::{Running, in_terminal};
use crate::support::waiting::Ending;
use crate::support::{Client, Folder, PATIENCE, free_node_range, have, holds_within, program};
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

/// The reply, or nothing if the node does not answer.
fn ask(port: u16, line: &str) -> String {
    let reply = Client::tcp(port).and_then(|mut client| client.try_call(&line.split(' ').collect::<Vec<_>>()));
    reply.map(|reply| flat(&reply)).unwrap_or_default()
}

/// Runs it with plain lines until each of `parts` was in a line.
fn run_until(port: u16, folder: &Folder, options: &[&str], parts: &[&str]) -> String {
    admit(6);
    let mut command = Command::new(program());
    command.args(["up", "--cluster", "--seconds", "90", "--down-after", "5000", "--port", &port.to_string(), "--dir"]);
    let mut running = Running(command.arg(folder.path()).args(options).stdout(Stdio::piped()).spawn().unwrap());
    let mut out = String::new();
    for line in BufReader::new(running.0.stdout.as_mut().unwrap()).lines() {
        out += &(line.unwrap() + "\n");
        if parts.iter().all(|part| out.contains(part)) {
            return out;
        }
    }
    panic!("not all of {parts:?} are in\n{out}");
}

fn starts_and_resumes(options: &[&str]) {
    let (folder, port) = (Folder::new(), free_node_range(12));
    let loaded = [options, &["--load", "200"]].concat();
    let first = format!("port={port} role=primary cluster=ok epoch=1 slots=5461 keys=");
    let replica = format!("role=replica_of_{port} cluster=ok");
    run_until(port, &folder, &loaded, &["creating the cluster has succeeded", &first, &replica]);
    assert!((port..port + 6).all(|port| Client::tcp(port).is_err()), "all have been stopped");
    assert!(!run_until(port, &folder, options, &[&first, &replica]).contains("you create"));
    expect(
        &format!("up --port {port} --sentinels 0 --dir {}", folder.path().display()),
        false,
        "from a run with --cluster",
    );
}

#[test]
fn one_command_starts_a_cluster_and_resumes_it_from_its_folder() {
    starts_and_resumes(&[]);
    expect("up --cluster --port 55530", false, "beyond 65535");
    expect("up --cluster --quorum", false, "cannot be used with");
}

#[test]
#[ignore = "nightly"]
fn the_cluster_also_starts_with_tls() {
    starts_and_resumes(&["--tls"]);
}

#[test]
#[ignore = "nightly"]
fn keys_cut_off_kill_restart_and_move_slots() {
    if !have("script") {
        return;
    }
    let (folder, port) = (Folder::new(), free_node_range(12));
    let options = format!("--cluster --port {port} --down-after 2000 --dir {}", folder.path().display());
    let mut terminal = in_terminal(&format!("stty rows 40 cols 120; exec {} up {options}", program()), &folder);
    let mut keys = terminal.0.stdin.take().unwrap();
    let mut press = |text: &str| keys.write_all(text.as_bytes()).unwrap();
    let wait = |port: u16, line: &str, part: &str| {
        let has_it = holds_within(2 * PATIENCE, || ask(port, line).contains(part));
        assert!(has_it, "{line} on {port} lacks {part:?}:\n{}", ask(port, "CLUSTER NODES"));
    };
    let is_shown = |word: &str| std::fs::read_to_string(folder.file("screen")).unwrap_or_default().contains(word);
    assert!(holds_within(PATIENCE, || is_shown("kill")));
    (port + 3..port + 6).for_each(|replica| wait(replica, "INFO replication", "master_link_status:up"));
    (port..port + 6).for_each(|node| wait(node, "CLUSTER INFO", "cluster_state:ok"));
    press("w");
    wait(port + 3, "INFO keyspace", "db0:");
    press("p");
    wait(port, "GET b", "CLUSTERDOWN");
    wait(port + 3, "ROLE", "[master ");
    press("p");
    wait(port, "INFO replication", "master_link_status:up");
    press("k");
    assert!(holds_within(PATIENCE, || Client::tcp(port).is_err()));
    press("r");
    wait(port, "INFO replication", "master_link_status:up");
    // The key does nothing until the screen has heard from the restarted node.
    assert!(holds_within(2 * PATIENCE, || {
        press("m");
        ask(port + 1, "GET {06S}") == format!("MOVED 0 127.0.0.1:{}", port + 2)
    }));
    press("q");
    assert!(terminal.0.wait_for_end().success());
    assert!((port..port + 6).all(|port| Client::tcp(port).is_err()), "all have been stopped");
}
