//! A move under sentinels, with a second replica that they could promote as well.

use super::{Tool, assert_follows, migrate, old_product, with_file};
use crate::support::data::assert_same;
use crate::support::load::{Counter, Reconnecting};
use crate::support::lookups::address;
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::session::document;
use crate::support::{PATIENCE, Product, Server, newest, ours, wait_until};

struct Watched {
    old: Server,
    /// Its priority is better than the target's.
    other: Server,
    new: Server,
    sentinels: Vec<Sentinel>,
}

impl Watched {
    fn start(servers: Product, sentinels: [Product; 3]) -> Self {
        let (old, other) = (with_file(servers, &[]), with_file(servers, &["--replica-priority", "7"]));
        other.follow(&old);
        let lines = format!("sentinel monitor {NAME} 127.0.0.1 {} 2\n", old.port);
        let sentinels: Vec<Sentinel> = sentinels.iter().map(|product| Sentinel::start(*product, &lines)).collect();
        sentinels.iter().for_each(Sentinel::hurry);
        sentinels.iter().for_each(|sentinel| sentinel.wait_to_know(1, 2));
        Self { old, other, new: with_file(Product::Ours, &[]), sentinels }
    }

    fn counter(&self) -> Counter {
        Counter::start(Reconnecting::by_sentinel(self.sentinels[1].port), 1, PATIENCE)
    }

    fn priority(&self) -> String {
        self.other.info("slave_priority")
    }

    /// The sentinels name this server, all others follow it, and no trace of the move is left.
    #[track_caller]
    fn assert_led_by(&self, primary: &Server) {
        for sentinel in &self.sentinels {
            assert_eq!(sentinel.primary_port(), primary.port);
        }
        wait_until(PATIENCE, || self.other.info("master_port") == primary.port.to_string());
        assert_eq!(self.priority(), "7");
        let file = std::fs::read_to_string(self.other.folder.file("server.conf")).unwrap();
        assert!(!file.contains("1000000007"), "{file}");
    }
}

/// The tool has only the permissions that the page lists.
fn moves_there_and_back(servers: Product, sentinels: [Product; 3]) {
    let group = Watched::start(servers, sentinels);
    let counter = group.counter();
    let page = document("docs/moving-from-redis.md");
    let users: Vec<Vec<&str>> = page
        .lines()
        .filter(|line| line.starts_with("ACL SETUSER mover"))
        .map(|line| line.split(' ').collect())
        .collect();
    [&group.old, &group.other, &group.new].iter().for_each(|server| server.ok(&users[0]));
    group.sentinels.iter().for_each(|sentinel| sentinel.ok(&users[1]));
    let options = "--yes --user mover --pass mover-password --sentinel-user mover --sentinel-pass mover-password";
    for (from, to) in [(&group.old, &group.new), (&group.new, &group.old)] {
        let printed = Tool::start(from, to, &options.split(' ').collect::<Vec<_>>()).ends(0, "Announced");
        assert!(!printed.contains("CLIENT KILL"), "{printed}");
        assert_follows(from, to);
        group.assert_led_by(to);
        counter.wait_for_more();
    }
    counter.assert_none_lost(&group.old);
    assert_same(&group.old, &group.new);
    assert_same(&group.old, &group.other);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_installed_sentinels_follow_a_move_there_and_back() {
    moves_there_and_back(old_product(), [old_product(); 3]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_newest_sentinels_of_redis_follow_a_move_there_and_back() {
    newest("redis-server").into_iter().for_each(|product| moves_there_and_back(product, [product; 3]));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_newest_sentinels_of_valkey_follow_a_move_there_and_back() {
    newest("valkey-server").into_iter().for_each(|product| moves_there_and_back(product, [product; 3]));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn our_sentinels_follow_a_move_there_and_back() {
    moves_there_and_back(old_product(), [Product::Ours; 3]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn mixed_sentinels_follow_a_move_there_and_back() {
    moves_there_and_back(old_product(), [old_product(), old_product(), Product::Ours]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_guard_restores_the_priorities_before_the_switch_and_tells_the_sentinels_after_it() {
    let group = Watched::start(old_product(), [old_product(); 3]);
    let (old, new, counter) = (&group.old, &group.new, group.counter());
    // The sentinels do not hear of a replica that is not announced, so the tool waits for them.
    new.ok(&["CONFIG", "SET", "replica-announced", "no"]);
    let tool = Tool::start(old, new, &["--yes"]);
    wait_until(PATIENCE, || group.priority() != "7");
    assert!(tool.kill().contains("its guard"));
    group.assert_led_by(old);

    new.ok(&["CONFIG", "SET", "replica-announced", "yes"]);
    let tool = Tool::start(old, new, &["--yes"]);
    wait_until(PATIENCE * 2, || old.info("master_failover_state") != "no-failover" || old.info("role") == "slave");
    tool.kill();
    assert_follows(old, new);
    group.assert_led_by(new);
    counter.assert_none_lost(new);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_second_run_tells_the_sentinels_of_a_switch_that_had_no_guard() {
    let group = Watched::start(old_product(), [old_product(); 3]);
    let (old, new, counter) = (&group.old, &group.new, group.counter());
    Tool::start(old, new, &["--no-switch"]).ends(0, "Verified");
    group.sentinels.iter().for_each(|sentinel| sentinel.wait_to_know(2, 2));
    old.ok(&["FAILOVER", "TO", "127.0.0.1", &new.port.to_string()]);
    wait_until(PATIENCE, || new.info("role") == "master");
    for _ in 0..2 {
        migrate(old, new);
        group.assert_led_by(new);
    }
    counter.assert_none_lost(new);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn sentinels_that_would_not_follow_are_an_obstacle() {
    let (old, new) = (Server::start(old_product(), &[]), ours(&[]));
    let lines =
        format!("sentinel monitor {NAME} 127.0.0.1 {} 1\nsentinel down-after-milliseconds {NAME} 2999\n", old.port);
    let sentinel = Sentinel::start(old_product(), &format!("{lines}requirepass s3cret\n"));
    sentinel.hurry();
    sentinel.ok(&["ACL", "SETUSER", "reader", "on", ">r", "+@all", "-sentinel|failover"]);
    wait_until(PATIENCE, || old.info("pubsub_channels") == "1");
    Tool::start(&old, &new, &["--yes"]).ends(2, "Give --sentinel-user and --sentinel-pass");
    let printed = Tool::start(&old, &new, &["--yes", "--sentinel-user", "reader", "--sentinel-pass", "r"])
        .ends(1, "+sentinel|failover");
    assert!(printed.contains("down-after-milliseconds 3000"), "{printed}");
    Tool::with_args(&[&address(&sentinel), &address(&new), "--yes", "--pass", "s3cret"]).ends(1, "FROM is a sentinel");
    Tool::start(&new, &old, &["--yes"]).ends(2, "is watched by other sentinels");
    assert_eq!([old.info("role"), new.info("role")], ["master"; 2]);
}
