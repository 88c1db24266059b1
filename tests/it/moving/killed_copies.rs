//! A copy that is killed at random points, while applications write to both sides. A Rekindle target is always as before, locked or
//! finished, and no acknowledged write disappears.

use super::{Tool, old_product, with_file};
use crate::support::client::{text, texts};
use crate::support::data::Random;
use crate::support::groups::shop::Shop;
use crate::support::load::{Failure, Load, Pace, acknowledgement};
use crate::support::proxy::{Proxy, Route, Shape};
use crate::support::{Client, PATIENCE, Server, ours, program, wait_until};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

const KEYS: usize = 40;
const MARKER: &str = "rekindle-migrate:unfinished";

/// Counts the tool's requests. A count is a point in its work that does not depend on the machine's speed.
#[derive(Clone, Default)]
struct Requests {
    count: Arc<AtomicU64>,
    /// Requests beyond this count are held, so that the kill comes at that point.
    limit: Arc<AtomicU64>,
}

impl Requests {
    fn before(&self, server: &Server) -> Proxy {
        let (port, requests) = (server.port, self.clone());
        Proxy::start(move |_| {
            let Self { count, limit } = requests.clone();
            Route::to(port).requests(Shape::new().filter(move |piece| {
                let (number, held_at) = (count.fetch_add(1, SeqCst), limit.load(SeqCst));
                if number >= held_at {
                    piece.hold_while(|| limit.load(SeqCst) == held_at);
                    piece.close();
                }
            }))
        })
    }

    /// Runs the tool to its end, or kills it after so many more requests. Returns its output.
    fn run(&self, command: &mut Command, requests: Option<u64>) -> String {
        let limit = requests.map_or(u64::MAX, |requests| self.count.load(SeqCst) + requests);
        self.limit.store(limit, SeqCst);

        let mut tool = Tool::spawn(command);
        wait_until(PATIENCE, || self.count.load(SeqCst) > limit || tool.process.0.try_wait().unwrap().is_some());
        let printed = tool.kill();
        self.limit.store(u64::MAX, SeqCst);
        printed
    }
}

/// Sets key after key, once `may_write` allows it. Each third write is an `HSET`, which the tool sends too.
fn application(mut client: Client, prefix: &'static str, may_write: impl Fn() -> bool + Send + 'static) -> Load {
    Load::start(Pace::PauseMs(2), move |number| {
        if !may_write() {
            return Err(Failure::Refused);
        }
        let key = format!("{prefix}{number}");
        let words: &[&str] = if number % 3 == 0 { &["HSET", &key, "field", "1"] } else { &["SET", &key, "1"] };
        acknowledgement(client.try_call(words)).map(|_| 1)
    })
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    AsBefore,
    Locked,
    Finished,
}

/// Fails if the target has a part of the copy and no lock.
#[track_caller]
fn state_of(mut target: Client, printed: &str) -> State {
    target.ok(&["MULTI"]);
    target.call(&["CONFIG", "GET", "migration-lock"]);
    target.call(&["KEYS", "*"]);
    let replies = target.call(&["EXEC"]);
    let (lock, keys) = (texts(&replies.elements()[0]), texts(&replies.elements()[1]));
    if lock[1] == "yes" {
        return State::Locked;
    }

    assert!(!keys.iter().any(|key| key == MARKER), "an unfinished copy has no lock:\n{printed}");
    match keys.iter().filter(|key| key.starts_with("copied:")).count() {
        0 => State::AsBefore,
        KEYS => State::Finished,
        count => panic!("{count} of {KEYS} keys look like a whole copy:\n{printed}"),
    }
}

/// `command` makes the tool's command from the address of the source, and `target` connects to the target.
fn interrupt_copies(
    seeds: u64,
    stops_writers: bool,
    requests: &Requests,
    command: impl Fn(&str) -> Command,
    target: impl Fn() -> Client,
) {
    // The first copy has no interruption and no early writer. It measures how many requests a copy takes.
    let mut whole = None;
    for seed in 0..=seeds {
        println!("seed {seed}");
        let mut random = Random::new(seed);
        let source = with_file(old_product(), &["--repl-diskless-sync-delay", "0"]);
        for number in 0..KEYS {
            source.ok(&["SET", &format!("copied:{number}"), "1"]);
        }
        let proxy = requests.before(&source);
        let run = |limit| requests.run(&mut command(&format!("127.0.0.1:{}", proxy.port)), limit);

        let (began, count) = (requests.count.load(SeqCst), requests.count.clone());
        let first_write = whole.map_or(u64::MAX, |whole| began + random.below(whole));
        let early = application(target(), "early:", move || count.load(SeqCst) >= first_write);
        let old = application(source.client(), "old:", || true);
        old.wait_for_more(3);
        // With `--by-copy`, the command line says that the writers of the source have stopped.
        let (old, stopped) = if stops_writers { (None, Some(old.stop())) } else { (Some(old), None) };

        let mut state = State::AsBefore;
        let mut printed = String::new();
        let limits: Vec<_> = whole.into_iter().flat_map(|whole| [(); 2].map(|()| Some(random.below(whole)))).collect();
        for limit in limits.into_iter().chain([None]) {
            if state != State::Finished {
                printed = run(limit);
                state = state_of(target(), &printed);
            }
        }
        whole.get_or_insert(requests.count.load(SeqCst) - began);

        let (early, old) = (early.stop(), stopped.or_else(|| old.map(Load::stop)).unwrap());
        assert!(early.lost_keys("early:", target()).is_empty(), "{printed}");
        if state == State::Finished {
            assert!(old.lost_keys("old:", target()).is_empty(), "{printed}");
        } else {
            // Only a write that has come before the lock keeps a copy from finishing.
            assert!(early.writes > 0 && printed.contains("TO holds data"), "{state:?}: {printed}");
            assert!(old.lost_keys("old:", source.client()).is_empty(), "{printed}");
            assert_eq!(text(&source.call(&["SET", "still", "writable"])), "OK");
        }

        target().ok(&["CONFIG", "SET", "migration-lock", "no"]);
        target().ok(&["FLUSHALL"]);
    }
}

#[test]
fn a_killed_copy_leaves_a_single_server_as_before_locked_or_finished() {
    let (target, requests) = (ours(&[]), Requests::default());
    let proxy = requests.before(&target);
    let command = |from: &str| {
        let mut command = Command::new(program());
        command.args(["migrate", from, &format!("127.0.0.1:{}", proxy.port), "--by-copy", "--yes"]);
        command
    };
    interrupt_copies(12, true, &requests, command, || target.client());
}

#[test]
fn a_killed_move_leaves_a_group_as_before_locked_or_finished() {
    let shop = Shop::founded(3, &["--no-tls"]);
    let command = |from: &str| shop.command(&["migrate", from, "--yes"]);
    interrupt_copies(5, false, &Requests::default(), command, || shop.admin(shop.primary()));
}
