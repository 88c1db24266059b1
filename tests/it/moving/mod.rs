//! `rekindle migrate` between our servers and peers, under a writer that counts what was acknowledged.

mod by_copy;
mod interruptions;
mod into_group;
mod killed_copies;
mod next_releases;
mod refusals;
mod sentinels;

use crate::support::certificates::Certificates;
use crate::support::data::{assert_same, fill};
use crate::support::load::Counter;
use crate::support::lookups::address;
use crate::support::waiting::Ending;
use crate::support::{Killed, Product, Server, have, peer_products, program};
use resp::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};

/// The installed Redis, or else one of ours.
fn old_product() -> Product {
    if have("redis-server") { Product::Redis } else { Product::Ours }
}

/// Starts a server that has a configuration file.
fn with_file(product: Product, options: &[&str]) -> Server {
    let mut server = Server::prepare(product, &[]);
    let file = server.folder.file("server.conf");
    std::fs::write(&file, "").unwrap();
    server.restart_with(&[&[&file[..]], options].concat());
    server
}

/// The running tool. Its output ends only when its guard has ended too.
struct Tool {
    process: Killed,
    output: BufReader<std::io::PipeReader>,
    printed: String,
}

impl Tool {
    fn spawn(command: &mut Command) -> Self {
        let (reader, writer) = std::io::pipe().unwrap();
        command.env_remove("REDISCLI_AUTH").stdin(Stdio::piped()).stdout(writer.try_clone().unwrap()).stderr(writer);
        let process = Killed(command.spawn().unwrap());
        // The command holds the pipe open.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        Self { process, output: BufReader::new(reader), printed: String::new() }
    }

    fn with_args(args: &[&str]) -> Self {
        Self::spawn(Command::new(program()).arg("migrate").args(args))
    }

    fn start(from: &Server, to: &Server, options: &[&str]) -> Self {
        Self::with_args(&[&[&address(from)[..], &address(to)], options].concat())
    }

    /// Runs the tool on a terminal, up to its question.
    #[track_caller]
    fn asking(from: &Server, to: &Server) -> Self {
        let line = format!("stty cols 100; exec {} migrate {} {}", program(), address(from), address(to));
        let mut tool = Self::spawn(Command::new("script").args(["-qec", &line, "/dev/null"]).env("TERM", "xterm"));
        tool.wait_for("get READONLY until");
        tool
    }

    fn answer(self, word: &str) -> Self {
        writeln!(self.process.0.stdin.as_ref().unwrap(), "{word}").unwrap();
        self
    }

    #[track_caller]
    fn wait_for(&mut self, words: &str) {
        while !self.printed.contains(words) {
            assert!(self.output.read_line(&mut self.printed).unwrap() > 0, "{words} is not in:\n{}", self.printed);
        }
    }

    /// Kills the tool as `kill -9` does, and returns the output when the guard has ended.
    fn kill(mut self) -> String {
        let _ = self.process.0.kill();
        self.output.read_to_string(&mut self.printed).unwrap();
        self.printed
    }

    /// Waits for the end, which must have this exit status and these words, and returns the output.
    #[track_caller]
    fn ends(mut self, status: i32, words: &str) -> String {
        self.output.read_to_string(&mut self.printed).unwrap();
        assert_eq!(self.process.0.wait_for_end().code(), Some(status), "{}", self.printed);
        assert!(self.printed.contains(words), "{words} is not in:\n{}", self.printed);
        println!("{}", self.printed);
        self.printed
    }
}

#[track_caller]
fn migrate(from: &Server, to: &Server) -> String {
    let printed = Tool::start(from, to, &["--yes"]).ends(0, &format!("{} is the primary", address(to)));
    assert_follows(from, to);
    printed
}

#[track_caller]
fn assert_follows(replica: &Server, primary: &Server) {
    assert_eq!((primary.info("role"), replica.info("role")), ("master".into(), "slave".into()));
    replica.wait_for_link();
    assert_eq!(replica.info("master_replid"), primary.info("master_replid"));
}

#[test]
fn a_server_moves_in_under_a_writer_and_follows_as_the_way_back() {
    let (old, new) = (Server::start(old_product(), &[]), with_file(Product::Ours, &[]));
    let counter = Counter::among(&[&old, &new]);
    let printed = migrate(&old, &new);
    counter.assert_none_lost(&new);
    assert_same(&new, &old);
    for words in [format!("Point all clients at {}", address(&new)), format!("replicaof 127.0.0.1 {}", new.port)] {
        assert!(printed.contains(&words), "{printed}");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn all_types_move_there_and_back_with_each_peer_and_the_roles_outlast_restarts() {
    for product in peer_products() {
        let (mut old, mut new) =
            (with_file(product, &["--appendonly", "yes"]), with_file(Product::Ours, &["--appendonly", "yes"]));
        fill(&old, 3000, 1);
        for line in
            ["XADD jobs 1 f v", "XGROUP CREATE jobs g 0", "XREADGROUP GROUP g c STREAMS jobs >", "HSET fields a 1 b 2"]
        {
            old.call(&line.split(' ').collect::<Vec<_>>());
        }
        let has_field_expiry = matches!(old.call(&["HEXPIRE", "fields", "5000", "FIELDS", "1", "a"]), Value::Array(_));
        assert_eq!(has_field_expiry, product != Product::Redis);
        let counter = Counter::among(&[&old, &new]);
        let busy = crate::support::data::random_writes(&old, 2);
        Tool::start(&old, &new, &["--no-switch"]).ends(0, "Verified");
        busy.stop();
        assert_follows(&new, &old);

        migrate(&old, &new);
        counter.wait_for_more();
        old.shutdown(&[]);
        old.restart();
        assert_follows(&old, &new);
        fill(&new, 1000, 3);
        migrate(&new, &old);
        counter.assert_none_lost(&old);

        new.shutdown(&[]);
        old.shutdown(&[]);
        old.restart();
        new.restart();
        assert_follows(&new, &old);
        assert_same(&old, &new);
        let mut diff = Command::new(program());
        Tool::spawn(diff.args(["diff", &address(&old), &address(&new)])).ends(0, "Keys that differ: 0");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_move_goes_back_to_a_new_server_of_each_peer() {
    for product in peer_products() {
        let (ours, theirs) = (Server::start(Product::Ours, &[]), Server::start(product, &[]));
        fill(&ours, 1000, 4);
        let counter = Counter::among(&[&ours, &theirs]);
        migrate(&ours, &theirs);
        counter.assert_none_lost(&theirs);
        assert_same(&theirs, &ours);
        assert_eq!(theirs.int(&["FCALL", "filled", "0"]), 1);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn on_a_terminal_the_tool_shows_its_progress_and_asks_before_the_switch() {
    if !have("script") {
        return;
    }
    let (old, new) =
        (Server::start(old_product(), &["--repl-diskless-sync-delay", "1"]), Server::start(Product::Ours, &[]));
    old.ok(&["SET", "k", "v"]);
    let answer = |word: &str| {
        let tool = Tool::asking(&old, &new);
        assert_follows(&new, &old);
        tool.answer(word)
    };
    let printed = answer("").ends(1, "Run this again to switch");
    assert!(printed.contains("Waiting") && printed.contains("Switch now? [y/N]"), "{printed}");
    assert_follows(&new, &old);
    answer("y").ends(0, "Switched");
    assert_follows(&old, &new);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_server_moves_there_and_back_over_tls() {
    let certificates = Certificates::new();
    let [(old, old_port), (new, new_port)] = [old_product(), Product::Ours].map(|product| {
        let (options, port) = certificates.options();
        (Server::start(product, &options.iter().map(String::as_str).collect::<Vec<_>>()), port)
    });
    let counter = Counter::among(&[&old, &new]);
    Tool::start(&old, &new, &["--yes"]).ends(1, "tls-replication");
    for ports in [[old_port, new_port], [new_port, old_port]] {
        let words = [ports.map(|port| format!("127.0.0.1:{port}")).to_vec(), certificates.words()].concat();
        Tool::with_args(&words.iter().map(String::as_str).chain(["--yes"]).collect::<Vec<_>>()).ends(0, "Switched");
        counter.wait_for_more();
    }
    assert_follows(&new, &old);
    counter.assert_none_lost(&old);
}
