//! `rekindle migrate` from a running server into a group of `rekindle init`, with TLS and a commit quorum.

use super::{Tool, old_product, with_file};
use crate::support::client::{text, texts};
use crate::support::data::fill;
use crate::support::groups::shop::Shop;
use crate::support::lookups::address;
use crate::support::{Client, PATIENCE, Product, Server, newest_products, program, wait_until};
use resp::Value;
use std::collections::BTreeSet;
use std::process::Command;
use std::thread::{self, JoinHandle};
use std::time::Duration;

const LIBRARY: &str = "#!lua name=shop\nredis.register_function('answer', function() return 42 end)";

/// Writes that change keys in many ways. `#` becomes a small number, so the data stays small however long a move takes.
const MIXED: [&str; 10] = [
    "SET w:# text EX 5000",
    "RENAME w:# renamed:#",
    "COPY renamed:# copied:# DB 3 REPLACE",
    "PERSIST renamed:#",
    "MOVE renamed:# 4",
    "XADD events MAXLEN 20 * n #",
    "XGROUP CREATE events g# 0",
    "XREADGROUP GROUP g# reader COUNT 1 STREAMS events >",
    "EVAL return(redis.call('INCR',KEYS[1])) 1 scripted:#",
    "DEL scripted:1",
];
/// Writes of which one names no key.
const SWAPS: [&str; 2] = ["SWAPDB 8 9", "INCR w:#"];

fn source(product: Product) -> Server {
    with_file(product, &["--repl-diskless-sync-delay", "0"])
}

/// Adds numbers to a set until the server refuses. Returns the acknowledged numbers, and the refusal. After each number it sends
/// the next of the `others`.
fn count(mut client: Client, others: &'static [&str]) -> JoinHandle<(BTreeSet<String>, String)> {
    assert_eq!(client.call(&["SADD", "counted", "0"]), Value::Int(1));
    thread::spawn(move || {
        let mut acknowledged = BTreeSet::from(["0".to_owned()]);
        loop {
            let number = acknowledged.len().to_string();
            match client.call(&["SADD", "counted", &number]) {
                Value::Int(1) => acknowledged.insert(number),
                refusal => return (acknowledged, text(&refusal)),
            };
            let (round, at) = (acknowledged.len() / others.len(), acknowledged.len() % others.len());
            client.call(&others[at].replace('#', &(round % 20).to_string()).split(' ').collect::<Vec<_>>());
            // Leaves the other processes of a small machine some time.
            thread::sleep(Duration::from_millis(2));
        }
    })
}

/// Moves a server under a counting client, and finds exactly the acknowledged writes in the group.
#[track_caller]
fn move_in(shop: &Shop, old: &str, client: Client, others: &'static [&str], login: &[&str]) {
    let counter = count(client, others);
    shop.run(&[&["migrate", old, "--yes"], login].concat()).expect(0, &["Switched", "shop/app/url"]);
    let (acknowledged, refusal) = counter.join().unwrap();
    assert!(refusal.starts_with("NOREPLICAS") && acknowledged.len() > 1, "{refusal}");
    assert_eq!(BTreeSet::from_iter(texts(&shop.app(1).call(&["SMEMBERS", "counted"]))), acknowledged);
    shop.run(&[&["diff", old], login].concat()).expect(0, &[]);
    assert_eq!(shop.info(shop.primary(), "quorum_state"), "leading");
}

fn moves_under_writers(product: Product) {
    let shop = Shop::founded(3, &[]);
    let mut old = source(product);
    fill(&old, 300, 1);
    old.text(&["FUNCTION", "LOAD", LIBRARY]);
    move_in(&shop, &address(&old), old.client(), &MIXED, &[]);
    assert_eq!(shop.app(2).call(&["FCALL", "answer", "0"]), Value::Int(42));
    old.kill();
    old.restart();
    assert!(text(&old.call(&["SET", "late", "1"])).starts_with("NOREPLICAS"), "the fence outlasts a restart");
}

#[test]
fn a_server_moves_into_a_group_under_writers() {
    moves_under_writers(old_product());
}

#[test]
#[ignore = "founds a group for each product"]
fn the_newest_products_move_into_a_group() {
    for product in newest_products() {
        moves_under_writers(product);
    }
}

#[test]
fn a_server_with_a_password_moves_after_an_earlier_copy_while_a_machine_is_down() {
    let mut shop = Shop::founded(3, &[]);
    let old = source(old_product());
    shop.kill(2);
    let (mut client, from) = (old.client(), address(&old));
    client.ok(&["CONFIG", "SET", "requirepass", "old-password"]);
    client.ok(&["MSET", "kept", "1", "changed", "1", "deleted", "1"]);
    shop.run(&["migrate", &from, "--yes"]).expect(2, &["demands a password"]);
    shop.run(&["migrate", &from, "shop", "--no-switch", "-a", "old-password"]).expect(0, &["Copied: 3 keys"]);
    for line in ["INCR changed", "DEL deleted", "MOVE kept 8"] {
        assert!(client.call(&line.split(' ').collect::<Vec<_>>()).as_int() > Some(0), "{line}");
    }

    // Nobody knows who has written while the lock was lifted.
    let mut admin = shop.admin(shop.primary());
    admin.ok(&["CONFIG", "SET", "migration-lock", "no"]);
    admin.ok(&["SET", "too-early", "1"]);
    let cure = "hdel rekindle-migrate:unfinished other-writes";
    shop.run(&["migrate", &from, "--yes", "-a", "old-password"]).expect(1, &["would undo their writes", cure]);
    assert_eq!(admin.call(&["EXISTS", "too-early"]), Value::Int(1));
    assert_eq!(admin.call(&cure.split(' ').collect::<Vec<_>>()), Value::Int(1));

    move_in(&shop, &from, client, &SWAPS, &["-a", "old-password"]);
    shop.run(&["migrate", &from, "--yes", "-a", "old-password"]).expect(1, &["TO holds data"]);
}

#[test]
fn the_group_refuses_each_other_write_until_the_switch_also_after_a_failover() {
    const WRITES: [&str; 6] = [
        "HSET early field 1",
        "UNLINK copied",
        "BLPOP jobs 0",
        "EVAL return(redis.call('HSET',KEYS[1],'field',1)) 1 early",
        "FUNCTION FLUSH",
        "FLUSHALL",
    ];
    let shop = Shop::founded(3, &["--no-tls"]);
    let old = source(old_product());
    old.ok(&["SET", "copied", "1"]);
    old.call(&["RPUSH", "jobs", "one"]);

    for way in [&[][..], &["--by-copy"]] {
        let from = address(&old);
        let migrate = |goal| shop.run(&[&["migrate", &from, goal], way].concat());
        let mut worker = shop.admin(shop.primary());
        let waiting = thread::spawn(move || text(&worker.call(&["BLPOP", "jobs", "0"])));
        wait_until(PATIENCE, || shop.info(shop.primary(), "blocked_clients") == "1");

        migrate("--no-switch").expect(0, &["Copied: 2 keys"]);
        assert!(waiting.join().unwrap().contains("migration-lock"));
        shop.run(&["group"]).expect(1, &["a move into the group is unfinished"]);
        shop.run(&["group", "failover"]).expect(0, &[]);

        let mut admin = shop.admin(shop.primary());
        for line in WRITES {
            let reply = text(&admin.call(&line.split(' ').collect::<Vec<_>>()));
            assert!(reply.starts_with("ERR rekindle migrate is copying"), "{line}: {reply}");
        }
        assert!(text(&shop.app(1).call(&["SET", "early", "1"])).contains("migration-lock"));
        assert_eq!(text(&shop.app(1).call(&["GET", "copied"])), "1");

        migrate("--yes").expect(0, &["shop/app/url"]);
        assert_eq!(shop.app(1).call(&["DBSIZE"]), Value::Int(2));
        admin.ok(&["FLUSHALL"]);
    }
}

#[test]
fn a_move_that_is_refused_or_fails_behind_the_fence_leaves_the_source_writable() {
    let shop = Shop::founded(3, &["--no-tls"]);
    let old = source(old_product());
    let from = address(&old);
    let mut sentinel = old.client();
    sentinel.call(&["SUBSCRIBE", "__sentinel__:hello"]);
    shop.run(&["migrate", &from, "--yes"]).expect(1, &["watched by sentinels", "--by-copy"]);
    sentinel.call(&["UNSUBSCRIBE"]);
    old.ok(&["ACL", "SETUSER", "mover", "on", ">secret", "~*", "+@all", "-psync", "-function|dump"]);
    shop.run(&["migrate", &from, "--yes", "--user", "mover", "-a", "secret"]).expect(1, &["+psync"]);
    assert_eq!(shop.admin(shop.primary()).call(&["DBSIZE"]), Value::Int(0));

    old.ok(&["ACL", "SETUSER", "mover", "+psync"]);
    let line = format!("exec {} migrate {from} --user mover -a secret", program());
    let mut script = Command::new("script");
    let mut tool = Tool::spawn(script.args(["-qec", &line, "/dev/null"]).env("REKINDLE_GROUP", shop.admin_file("")));
    tool.wait_for("Type yes");
    // The tool may not copy this library, and finds it only behind the fence.
    old.text(&["FUNCTION", "LOAD", LIBRARY]);
    tool.answer("yes").ends(2, "takes writes again");
    old.ok(&["SET", "still", "writable"]);
}
