//! The tools on data that has shared users and options.

use super::appending;
use super::tools::{says, tool};
use crate::support::client::texts;
use crate::support::waiting::Ending;
use crate::support::{PATIENCE, Product, Server, have, holds_within, program};
use std::fs::{self, File};
use std::io::Write;
use std::process::{Command, Stdio};

const SHARING: [&str; 4] = ["--replicate-acl", "yes", "--replicate-config", "yes"];
/// The start of the SHA-256 of `password`.
const HASH: &str = "5e884898da28";

/// A server with the shared users `default` and `app` and one shared option, in its append-only file and in `dump.rdb`.
fn sharing() -> Server {
    // Compression cuts the hash apart whenever the time of day has three of its digits.
    let server = appending(&[&SHARING[..], &["--rdbcompression", "no"]].concat());
    server.ok(&["ACL", "SETUSER", "app", "on", ">password"]);
    server.ok(&["CONFIG", "SET", "maxmemory-samples", "7"]);
    server.ok(&["SET", "k", "v"]);
    server.ok(&["SAVE"]);
    server
}

/// Whether a server that starts on a restored folder has the key, the user and the option.
fn restored(source: &Server, folder: &str) -> [bool; 3] {
    let mut server = Server::prepare(Product::Ours, &SHARING);
    fs::copy(source.folder.path().join(folder).join("dump.rdb"), server.folder.file("dump.rdb")).unwrap();
    server.restart();
    assert!(holds_within(PATIENCE, || server.info("loading") == "0"));
    [
        server.text(&["GET", "k"]) == "v",
        server.client().text(&["AUTH", "app", "password"]) == "OK",
        texts(&server.call(&["CONFIG", "GET", "maxmemory-samples"]))[1] == "7",
    ]
}

#[test]
fn restore_without_a_terminal_needs_a_flag_for_shared_entries() {
    let server = sharing();
    for source in ["dump.rdb", "appendonlydir"] {
        says(&server, &["restore", source], false, "2 shared users and 1 shared option: --with-shared");
        assert!(!server.folder.path().join("restored").exists());
        for (flag, keeps) in [("--with-shared", true), ("--without-shared", false)] {
            let into = format!("{source}{flag}");
            says(&server, &["restore", source, flag, "--into", &into], true, "Restored 1 key");
            assert_eq!(restored(&server, &into), [true, keeps, keeps], "{into}");
        }
    }
}

#[test]
fn restore_asks_on_a_terminal_until_it_has_an_answer() {
    if !have("script") {
        return;
    }
    let server = sharing();
    for (keys, into, keeps) in [("y\n", "yes", true), ("\nmaybe\nn\n", "no", false)] {
        let mut command = Command::new("script");
        command.args(["-qec", &format!("{} restore dump.rdb --into {into}", program()), "/dev/null"]);
        command.env("SHELL", "/bin/sh").current_dir(server.folder.path());
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        // It stays open, because `script` would pass its end on.
        let mut keyboard = child.stdin.take().unwrap();
        keyboard.write_all(keys.as_bytes()).unwrap();
        assert!(child.wait_for_end().success());
        assert_eq!(restored(&server, into), [true, keeps, keeps], "{keys:?}");
    }
}

#[test]
fn no_tool_prints_the_hash_of_a_shared_user() {
    let server = sharing();
    assert!(String::from_utf8_lossy(&fs::read(server.folder.file("dump.rdb")).unwrap()).contains(HASH));
    says(&server, &["check-rdb", "dump.rdb"], true, "3 shared entries read");
    let (port, address) = (server.port.to_string(), format!("127.0.0.1:{}", server.port));
    for args in [
        &["check-rdb", "dump.rdb", "--stats"][..],
        &["check-aof", "appendonlydir", "--stats"],
        &["restore", "appendonlydir", "--with-shared"],
        &["backup", &address, "backup.rdb"],
        &["cli", "-p", &port, "--rdb", "cli.rdb"],
    ] {
        let (succeeded, said) = tool(&server, args);
        assert!(succeeded && !said.contains(HASH), "{args:?}: {said}");
    }

    let (path, mut command) = (server.folder.file("stream.txt"), Command::new(program()));
    let output = File::create(&path).unwrap();
    command.args(["cli", "-p", &port, "--replica"]).stderr(output.try_clone().unwrap()).stdout(output);
    let mut child = command.spawn().unwrap();
    let shows = |text| holds_within(PATIENCE, || fs::read_to_string(&path).unwrap().contains(text));
    let is_redacted =
        shows("SYNC done") && server.text(&["ACL", "SETUSER", "other", ">password"]) == "OK" && shows("(redacted)");
    child.kill().unwrap();
    child.wait().unwrap();
    let printed = fs::read_to_string(&path).unwrap();
    assert!(is_redacted && !printed.contains(HASH), "{printed}");
}
