//! `rekindle doctor` on real groups. Each node has a loopback address of its own, which stands for a machine.

mod access;
mod groups;
mod logins;
mod managed;
mod servers;
mod sharing;
mod verdict;

use crate::support::{PATIENCE, Product, Server, holds_within, program};
use serde_json::Value as Json;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

const PASSWORD: &str = "s3cret-of-servers";

/// The options of a server without any finding, on the host `127.0.0.{host}`.
fn healthy(host: usize) -> Vec<String> {
    let options = format!(
        "--bind 127.0.0.1 {} --replica-announce-ip 127.0.0.{host} --requirepass {PASSWORD} --masterauth {PASSWORD} \
         --appendonly yes --appendfsync no --maxmemory 128mb --repl-backlog-size 32mb",
        if host == 1 { String::new() } else { format!("127.0.0.{host}") }
    );
    options.split_whitespace().map(String::from).collect()
}

fn start(product: Product, host: usize, more: &[&str]) -> Server {
    let options = healthy(host);
    Server::start(product, &options.iter().map(String::as_str).chain(more.iter().copied()).collect::<Vec<_>>())
}

/// A primary on host 1 and its replica on host 2.
fn pair(product: Product, more: &[&str]) -> [Server; 2] {
    let [primary, replica] = [1, 2].map(|host| start(product, host, more));
    replica.follow(&primary);
    [primary, replica]
}

fn at(host: usize, server: &Server) -> String {
    format!("127.0.0.{host}:{}", server.port)
}

/// Runs the doctor with the servers' password, and calls `meanwhile` until it has ended.
fn run(args: &[&str], meanwhile: &dyn Fn()) -> Output {
    let mut command = Command::new(program());
    command.arg("doctor").args(args).env("REDISCLI_AUTH", PASSWORD).env_remove("REKINDLE_SENTINEL_AUTH");
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let waiting = std::thread::spawn(|| child.wait_with_output().unwrap());
    while !waiting.is_finished() {
        meanwhile();
        std::thread::sleep(Duration::from_millis(50));
    }
    let output = waiting.join().unwrap();
    let all = printed(&output);
    assert!(!all.contains("s3cret"), "a password is in the output:\n{all}");
    let longest_hex = all.split(|c: char| !c.is_ascii_hexdigit()).map(str::len).max();
    assert!(longest_hex < Some(32), "a hash is in the output:\n{all}");
    output
}

fn printed(output: &Output) -> String {
    String::from_utf8([&output.stdout[..], &output.stderr].concat()).unwrap()
}

/// Repeats the doctor until it has exactly these findings, each as `severity check`, and returns its JSON.
#[track_caller]
fn expect_while(args: &[&str], want: &[&str], meanwhile: &dyn Fn()) -> Json {
    let (mut json, mut status, mut text) = (Json::Null, None, String::new());
    let has_them = holds_within(PATIENCE, || {
        let output = run(&[args, &["--json"]].concat(), meanwhile);
        (json, status, text) =
            (serde_json::from_slice(&output.stdout).unwrap_or_default(), output.status.code(), printed(&output));
        let Some(findings) = json["findings"].as_array() else { return false };
        let name = |finding: &Json| {
            format!("{} {}", finding["severity"].as_str().unwrap(), finding["check"].as_str().unwrap())
        };
        // Many of these faults also cause refusals, sooner or later. `group/defaults.rs` tests their notes.
        let is_of_refusals = |name: &String| ["note logins-failing", "note commands-refused"].contains(&&**name);
        let found: Vec<String> = findings.iter().map(name).filter(|name| !is_of_refusals(name)).collect();
        found.iter().all(|own| want.contains(&own.as_str()))
            && want.iter().all(|wanted| found.iter().any(|own| own == wanted))
    });
    assert!(has_them, "{args:?} should find {want:?}:\n{text}");
    let has = |severity| want.iter().any(|finding| finding.starts_with(severity));
    assert_eq!(status, Some(if has("critical") { 2 } else { i32::from(has("warning")) }), "{text}");
    for finding in json["findings"].as_array().unwrap() {
        assert!(["reason", "cure"].iter().all(|field| finding[field].as_str().unwrap().len() > 10), "{finding}");
    }
    json
}

#[track_caller]
fn expect(args: &[&str], want: &[&str]) -> Json {
    expect_while(args, want, &|| ())
}

/// The nodes as `address role follows`, sorted.
fn nodes(json: &Json) -> Vec<String> {
    let line = |node: &Json| ["address", "role", "follows"].map(|field| node[field].as_str().unwrap_or("-")).join(" ");
    let mut lines: Vec<String> = json["nodes"].as_array().unwrap().iter().map(line).collect();
    lines.sort();
    lines
}

fn send(server: &Server, line: &str) {
    let reply = server.call(&line.split(' ').collect::<Vec<_>>());
    assert!(!matches!(reply, resp::Value::Error(_)), "{line}: {}", crate::support::client::text(&reply));
}

#[test]
fn the_manual_is_true() {
    use crate::support::session::{document, replay, with_own_ports};
    replay(&crate::support::shell::Shell::start(), &with_own_ports(&document("docs/monitoring.md")));
}
