//! Each tool that runs until it is stopped, or waits for an answer, ends when its terminal or its pipe closes.

use crate::support::admission::admit;
use crate::support::groups::shop::Shop;
use crate::support::{
    Client, Folder, Killed, PATIENCE, Server, free_node_range, free_range, have, holds_within, ours, program,
};
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Closing {
    /// The terminal closes, and the tool gets `SIGHUP`, as when SSH drops.
    Hangup,
    /// The terminal closes, and only the shell in front of the tool gets the signal.
    SilentHangup,
    /// Nobody reads the output, and the input ends after the keys.
    Pipe,
}

const CLOSINGS: [Closing; 3] = [Closing::Hangup, Closing::SilentHangup, Closing::Pipe];

/// Where a [`Shop`] has its admin folder.
const ADMIN_FOLDER: &str = "shop/admin";

/// The arguments of a tool, the line that is typed into it, and a text that it then shows on a terminal.
type Row<'a> = (&'a str, &'a str, &'a str);

/// A tool that a shell has started. It is killed at the end.
struct Tool {
    /// `script`, which owns the terminal, or else the shell.
    parent: Killed,
    notes: Folder,
}

impl Tool {
    fn start(args: &str, dir: &Path, closing: Closing) -> Self {
        let notes = Folder::new();
        let tool = format!("sh -c 'echo $$ >$HOME/pid; exec {} {args}'", program());
        let line = match closing {
            Closing::Hangup => format!("exec {tool}"),
            Closing::SilentHangup | Closing::Pipe => format!("trap '' HUP; {tool}; echo $? >$HOME/status"),
        };

        let mut command = Command::new(if closing == Closing::Pipe { "sh" } else { "script" });
        let shown = File::create(notes.file("shown")).unwrap();
        if closing == Closing::Pipe {
            let (_, unread) = std::io::pipe().unwrap();
            command.args(["-c", &line]).stdout(unread).stderr(shown);
        } else {
            command.args(["-qfc", &format!("stty rows 40 cols 120; {line}"), "/dev/null"]).stdout(shown);
        }
        command.current_dir(dir).env("HOME", notes.path()).env("TMPDIR", notes.path());
        if dir.join(ADMIN_FOLDER).exists() {
            command.env("REKINDLE_GROUP", ADMIN_FOLDER);
        }
        command.env("TERM", "xterm").env("SHELL", "/bin/sh").stdin(Stdio::piped());
        Self { parent: Killed(command.spawn().unwrap()), notes }
    }

    fn note(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.notes.file(name)).unwrap_or_default()).into_owned()
    }

    fn pid(&self) -> Option<u32> {
        self.note("pid").trim().parse().ok()
    }

    /// An orphan may stay a zombie.
    fn has_ended(&self) -> bool {
        let Some(pid) = self.pid() else { return false };
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        stat.rsplit_once(") ").is_none_or(|(_, fields)| fields.starts_with(['Z', 'X']))
    }

    #[track_caller]
    fn wait_for(&self, text: &str) {
        assert!(
            holds_within(PATIENCE, || self.note("shown").contains(text)),
            "no {text:?} in {:?}",
            self.note("shown")
        );
    }
}

impl Drop for Tool {
    fn drop(&mut self) {
        if !self.has_ended()
            && let Some(pid) = self.pid()
        {
            let _ = Command::new("sh").args(["-c", &format!("kill -KILL {pid}")]).status();
        }
    }
}

/// Takes a tool's terminal or pipe away, and checks that it ends without a panic. `stir` gives it something to print.
fn check((args, typed, shown): Row, dir: &Path, closing: Closing, stir: impl Fn()) {
    let mut tool = Tool::start(args, dir, closing);
    let mut keys = tool.parent.0.stdin.take().unwrap();
    if !typed.is_empty() {
        if closing != Closing::Pipe {
            tool.wait_for("> ");
        }
        writeln!(keys, "{typed}").unwrap();
    }

    if closing != Closing::Pipe {
        tool.wait_for(shown);
        assert!(!tool.has_ended(), "{args} has ended by itself: {}", tool.note("shown"));
        tool.parent.0.kill().unwrap();
    }
    drop(keys);

    let has_ended = holds_within(PATIENCE, || {
        stir();
        tool.has_ended() && (closing == Closing::Hangup || tool.note("status").ends_with('\n'))
    });
    assert!(has_ended, "{args} {typed} outlasts a {closing:?}");
    assert_ne!(tool.note("status"), "101\n", "{args} {typed} panics after a {closing:?}: {}", tool.note("shown"));
    let scratch = tool.notes.path().join(format!("rekindle-up-{}", tool.pid().unwrap()));
    assert!(!scratch.exists(), "{args} has not stopped in order after a {closing:?}");
}

/// Checks tools that use one server, whose port stands in for `PORT`.
fn check_all(server: &Server, rows: &[Row]) {
    for (args, typed, shown) in rows {
        let args = args.replace("PORT", &server.port.to_string());
        for closing in CLOSINGS {
            check((&args, typed, shown), server.folder.path(), closing, || _ = server.int(&["PUBLISH", "news", "1"]));
        }
    }
}

fn check_up(options: &str, shown: &str, port: u16, servers: u16) {
    for closing in CLOSINGS {
        let folder = Folder::new();
        check((&format!("up --port {port} {options}"), "", shown), folder.path(), closing, || {});
        assert!((port..port + servers).all(|port| Client::tcp(port).is_err()), "up {options} after a {closing:?}");
    }
}

#[test]
fn the_live_views_and_the_endless_modes_end() {
    if !have("script") {
        return;
    }

    let server = ours(&["--repl-diskless-sync-delay", "0"]);
    fs::write(server.folder.file("one.lua"), "return 1").unwrap();
    check_all(
        &server,
        &[
            ("top 127.0.0.1:PORT", "", "quit"),
            ("cli -p PORT", "", "> "),
            ("cli -p PORT", "SUBSCRIBE news", "Reading messages"),
            ("cli -p PORT", "MONITOR", "OK"),
            ("cli -p PORT subscribe news", "", "Reading messages"),
            ("cli -p PORT monitor", "", "OK"),
            ("cli -p PORT -r -1 -i 0.01 ping", "", "PONG"),
            ("cli -p PORT --stat -i 0.01", "", "requests"),
            ("cli -p PORT --latency -i 0.01", "", "samples"),
            ("cli -p PORT --latency-history -i 0.01", "", "samples"),
            ("cli -p PORT --latency-dist -i 0.01", "", "share of PINGs"),
            ("cli -p PORT --replica", "", "SYNC done"),
            ("cli -p PORT --askpass", "", "password"),
            ("cli -p PORT --ldb --eval one.lua", "", "debugger> "),
            ("benchmark -p PORT -l -n 10 -c 1 -t get", "", "GET"),
        ],
    );
}

#[test]
fn up_ends_and_stops_its_servers() {
    if !have("script") {
        return;
    }

    admit(2);
    check_up("--replicas 1 --sentinels 0", "primary", free_range(2), 2);
    check_up("--replicas 1 --sentinels 0 --plain", "Ctrl-C", free_range(2), 2);
}

#[test]
fn a_question_without_an_answer_ends_its_tool_and_changes_nothing() {
    if !have("script") {
        return;
    }

    admit(2);
    let source = ours(&["--replicate-acl", "yes", "--repl-diskless-sync-delay", "0"]);
    let target = ours(&[]);
    for server in [&source, &target] {
        server.ok(&["ACL", "SETUSER", "ada", "on"]);
    }
    source.ok(&["SAVE"]);
    let torn = "*1\r\n$4\r\nPING\r\n*3\r\n$3\r\nSET\r\n";
    fs::write(source.folder.file("torn.aof"), torn).unwrap();

    check_all(
        &source,
        &[
            ("restore dump.rdb", "", "Bring them back?"),
            ("check-aof --fix torn.aof", "", "Continue?"),
            (&format!("migrate 127.0.0.1:PORT 127.0.0.1:{}", target.port), "", "Switch now?"),
        ],
    );
    assert!(!source.folder.path().join("restored").exists());
    assert_eq!(fs::read_to_string(source.folder.file("torn.aof")).unwrap(), torn);
    assert_eq!(source.info("role"), "master");
}

#[test]
fn work_that_has_an_end_is_finished_without_its_output() {
    let server = ours(&[]);
    server.ok(&["SET", "k", "v"]);
    server.ok(&["SAVE"]);
    let dir = server.folder.path();

    check(("restore dump.rdb", "", ""), dir, Closing::Pipe, || {});
    assert!(dir.join("restored/dump.rdb").exists());
    check((&format!("cli -p {}", server.port), "INCR n\nINCR n\nINCR n", ""), dir, Closing::Pipe, || {});
    assert_eq!(server.text(&["GET", "n"]), "3");

    // Output that is lost for another reason is a failure.
    let mut cli = Command::new(program());
    cli.args(["cli", "-p", &server.port.to_string(), "get", "k"]).stdout(File::create("/dev/full").unwrap());
    let output = cli.output().unwrap();
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains("No space left"));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_tools_that_are_busy_or_need_many_servers_end() {
    if !have("script") {
        return;
    }

    admit(6);
    check_all(
        &ours(&[]),
        &[("cli -p PORT --lru-test 100", "", "Gets/sec"), ("benchmark -p PORT -n 1000000000 -c 1 -t get", "", "GET")],
    );
    check_up("--quorum", "primary", free_range(6), 3);
    check_up("--cluster", "slots", free_node_range(12), 6);

    let shop = Shop::founded(3, &["--no-tls"]);
    for closing in CLOSINGS {
        check(("group convert", "", "Type yes"), shop.folder.path(), closing, || {});
    }
    assert_eq!(shop.info(0, "cluster_enabled"), "0");
}
