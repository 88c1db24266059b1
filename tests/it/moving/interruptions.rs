//! A move whose tool is killed, or whose switch fails halfway.

use super::{Tool, assert_follows, migrate, old_product};
use crate::support::data::{assert_same, fill};
use crate::support::load::Counter;
use crate::support::proxy::{Proxy, Route, Shape};
use crate::support::{PATIENCE, Product, Server, ours, wait_until};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// A relay before the target, which announces it as its own port, so that the source connects there in its `FAILOVER`. It holds a
/// replica's handshake until it is opened, and then closes the connection in place of the answer to `PSYNC`.
struct Detour {
    proxy: Proxy,
    is_open: Arc<AtomicBool>,
}

impl Detour {
    fn before(to: &Server) -> Self {
        let port = to.port;
        let is_open = Arc::<AtomicBool>::default();
        let gate = is_open.clone();
        let proxy = Proxy::start(move |_| Route::to(port).requests(shape(gate.clone())).replies(shape(gate.clone())));

        to.ok(&["CONFIG", "SET", "replica-announce-port", &proxy.port.to_string()]);
        Self { proxy, is_open }
    }

    fn open(&self) {
        self.is_open.store(true, Relaxed);
    }

    fn end(self, to: &Server) {
        drop(self.proxy);
        to.ok(&["CONFIG", "SET", "replica-announce-port", "0"]);
        to.call(&["CLIENT", "KILL", "TYPE", "master"]);
    }
}

fn shape(is_open: Arc<AtomicBool>) -> Shape {
    Shape::new().filter(move |piece| {
        let text = String::from_utf8_lossy(&piece.bytes);
        piece.hold_while(|| text.contains("REPLCONF") && !is_open.load(Relaxed));
        if text.contains("+CONTINUE") {
            piece.close();
        }
    })
}

#[track_caller]
fn wait_for_failover(from: &Server, state: &str) {
    wait_until(PATIENCE, || from.info("master_failover_state") == state);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_second_run_completes_a_move_that_was_killed_at_any_step() {
    for last_words in ["From ", "Checked", "Replicating", "Verified", "the pause", "Switched"] {
        let (old, new) = (Server::start(old_product(), &["--repl-diskless-sync-delay", "1"]), ours(&[]));
        fill(&old, 500, 5);
        let counter = Counter::among(&[&old, &new]);
        let mut tool = Tool::start(&old, &new, &["--yes"]);
        match last_words {
            "the pause" => wait_until(PATIENCE, || {
                old.info("master_failover_state") != "no-failover" || old.info("role") == "slave"
            }),
            _ => tool.wait_for(last_words),
        }
        tool.kill();
        counter.wait_for_more();
        migrate(&old, &new);
        counter.assert_none_lost(&new);
        assert_same(&new, &old);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn writes_resume_if_the_source_cannot_reach_the_target_even_when_the_tool_is_killed() {
    for (products, is_killed) in [
        ([old_product(), Product::Ours], false),
        ([old_product(), Product::Ours], true),
        ([Product::Ours, old_product()], true),
    ] {
        let [from, to] = products.map(|product| Server::start(product, &[]));
        let detour = Detour::before(&to);
        let counter = Counter::among(&[&from, &to]);
        let tool = Tool::start(&from, &to, &["--yes", "--max-pause", "3000"]);
        wait_for_failover(&from, "failover-in-progress");
        let printed = if is_killed { tool.kill() } else { tool.ends(2, "has not taken over") };
        assert!(printed.contains("Aborted"), "{printed}");
        counter.wait_for_more();
        detour.end(&to);
        assert_follows(&to, &from);
        migrate(&from, &to);
        counter.assert_none_lost(&to);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_second_run_ends_a_switch_that_is_stuck_and_has_no_guard() {
    let (old, new) = (Server::start(old_product(), &[]), ours(&[]));
    let detour = Detour::before(&new);
    let counter = Counter::among(&[&old, &new]);
    Tool::start(&old, &new, &["--no-switch"]).ends(0, "Verified");
    old.ok(&["FAILOVER"]);
    wait_for_failover(&old, "failover-in-progress");
    Tool::start(&old, &new, &["--check"]).ends(2, "in the middle of a switch");
    Tool::start(&old, &new, &["--no-switch", "--max-pause", "1500"]).ends(0, "Aborted");
    detour.end(&new);
    counter.assert_none_lost(&old);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_switch_whose_reply_is_lost_ends_with_one_primary() {
    for is_killed in [false, true] {
        let (old, new) = (Server::start(old_product(), &[]), ours(&[]));
        let detour = Detour::before(&new);
        let counter = Counter::among(&[&old]);
        let mut tool = Tool::start(&old, &new, &["--yes"]);
        wait_for_failover(&old, "failover-in-progress");
        if is_killed {
            tool.process.0.kill().unwrap();
        }
        detour.open();
        let printed = if is_killed { tool.kill() } else { tool.ends(2, "has not taken over") };
        assert!(printed.contains("Undone"), "{printed}");
        assert_follows(&new, &old);
        counter.assert_none_lost(&old);
        detour.end(&new);
        migrate(&old, &new);
        assert_same(&new, &old);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_target_that_has_taken_writes_is_never_made_a_replica() {
    let (mut old, new) = (Server::start(old_product(), &[]), ours(&[]));
    let detour = Detour::before(&new);
    old.ok(&["SET", "k", "old"]);
    Tool::start(&old, &new, &["--no-switch"]).ends(0, "Verified");
    old.ok(&["FAILOVER"]);
    detour.open();
    wait_for_failover(&old, "no-failover");
    detour.end(&new);
    new.ok(&["SET", "k", "new"]);
    Tool::start(&old, &new, &["--yes"]).ends(2, "both servers are primaries");
    // The old server comes back as a primary if nobody has recorded its role.
    old.kill();
    old.restart();
    Tool::start(&old, &new, &["--yes"]).ends(1, "TO holds data");
    assert_eq!((new.info("role"), new.text(&["GET", "k"])), ("master".into(), "new".into()));
}
