//! `rekindle migrate` from a running server into a group of `rekindle init`, with TLS and a commit quorum.

use super::{Tool, old_product, with_file};
use crate::support::client::{text, texts, words};
use crate::support::data::fill;
use crate::support::groups::shop::Shop;
use crate::support::lookups::address;
use crate::support::{Client, Folder, PATIENCE, Product, Server, newest_products, program, wait_until};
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
            match client.try_call(&["SADD", "counted", &number]) {
                Ok(Value::Int(1)) => acknowledged.insert(number),
                Ok(refusal) => return (acknowledged, text(&refusal)),
                Err(_) => return (acknowledged, "closed".to_owned()),
            };
            let (round, at) = (acknowledged.len() / others.len(), acknowledged.len() % others.len());
            _ = client.try_call(&others[at].replace('#', &(round % 20).to_string()).split(' ').collect::<Vec<_>>());
            // Leaves the other processes of a small machine some time.
            thread::sleep(Duration::from_millis(2));
        }
    })
}

/// Sends the source the commands that the tool has printed for reversing the switch.
#[track_caller]
fn reverse(old: &Server, printed: &str, login: &[&str]) {
    let commands: Vec<&str> = printed.lines().filter_map(|line| line.strip_prefix("  ")).collect();
    let mut cli = Command::new(program());
    let mut cli = Tool::spawn(cli.args(["cli", "--no-auth-warning", "-p", &old.port.to_string()]).args(login))
        .answer(&commands.join("\n"));
    drop(cli.process.0.stdin.take());
    assert_eq!(cli.ends(0, "OK"), "OK\n".repeat(commands.len()));
}

/// Moves a server under a counting client, and finds exactly the acknowledged writes in the group.
#[track_caller]
fn move_in(shop: &Shop, old: &Server, client: Client, others: &'static [&str], login: &[&str]) {
    let (counter, from) = (count(client, others), address(old));
    let outcome = shop.run(&[&["migrate", &from, "--yes"], login].concat()).expect(0, &["Switched", "shop/app/url"]);
    let (acknowledged, refusal) = counter.join().unwrap();
    let is_refused = ["NOREPLICAS", "NOPERM", "closed"].iter().any(|word| refusal.starts_with(word));
    assert!(is_refused && acknowledged.len() > 1, "{refusal}");
    assert_eq!(BTreeSet::from_iter(texts(&shop.app(1).call(&["SMEMBERS", "counted"]))), acknowledged);
    reverse(old, &outcome.printed, login);
    shop.run(&[&["diff", &from], login].concat()).expect(0, &[]);
    assert_eq!(shop.info(shop.primary(), "quorum_state"), "leading");
}

fn moves_under_writers(product: Product) {
    let shop = Shop::founded(3, &[]);
    let old = source(product);
    fill(&old, 300, 1);
    old.text(&["FUNCTION", "LOAD", LIBRARY]);
    move_in(&shop, &old, old.client(), &MIXED, &[]);
    assert_eq!(shop.app(2).call(&["FCALL", "answer", "0"]), Value::Int(42));
}

fn closes_the_source(product: Product, has_acl_file: bool) {
    const WORKER: [&str; 8] = ["ACL", "SETUSER", "worker", "on", "nopass", "~jobs", "+@all", "(%R~cart:* &news +@all)"];
    let shop = Shop::founded(3, &["--no-tls"]);
    let folder = Folder::new();
    let acl_file = folder.file("users.acl");
    std::fs::write(&acl_file, "").unwrap();
    let options = ["--repl-diskless-sync-delay", "0", "--save", "3600 1", "--aclfile", &acl_file];
    let mut old = with_file(product, &options[..if has_acl_file { 6 } else { 4 }]);
    old.ok(&WORKER);
    old.ok(&["SET", "cart:1", "full"]);
    let users = texts(&old.call(&["ACL", "LIST"]));

    let as_worker = |old: &Server| old.client().logged_in("worker", "any").unwrap();
    let (mut worker, mut subscriber) = (as_worker(&old), old.client());
    worker.send(&["BLPOP", "jobs", "0"]);
    subscriber.call(&["SUBSCRIBE", "news"]);
    wait_until(PATIENCE, || old.number("blocked_clients") == 1);

    let outcome = shop.run(&["migrate", &address(&old), "--yes"]).expect(0, &["Switched", "get NOPERM"]);
    assert!(worker.is_closed() && subscriber.is_closed());
    for _ in 0..2 {
        for line in ["GET cart:1", "BLPOP jobs 0", "SUBSCRIBE news", "PUBLISH news late", "SET late 1"] {
            for mut client in [old.client(), as_worker(&old)] {
                let reply = text(&client.call(&words(line)));
                assert!(reply.starts_with("NOPERM"), "{line}: {reply}");
            }
        }
        let mut operator = old.client();
        assert_eq!((operator.call(&["DBSIZE"]), old.info("role")), (Value::Int(1), "master".into()));

        // The options of the first start are in its file by now.
        operator.ok(&["SAVE"]);
        old.kill();
        old.restart();
    }

    reverse(&old, &outcome.printed, &[]);
    let rules = |users: Vec<String>| users.join("\n").replace(" sanitize-payload", "");
    assert_eq!(rules(texts(&old.call(&["ACL", "LIST"]))), rules(users));
    assert_eq!(old.text(&["GET", "cart:1"]), "full");
    old.ok(&["SET", "cart:2", "new"]);
}

#[test]
fn after_the_switch_the_old_server_gives_all_clients_errors_until_the_printed_commands_reverse_that() {
    closes_the_source(old_product(), false);
}

#[test]
#[ignore = "founds a group for each product"]
fn the_newest_products_are_closed_after_the_switch_also_with_an_acl_file() {
    for product in newest_products().into_iter().chain([old_product(), Product::Ours]) {
        closes_the_source(product, true);
    }
}

#[test]
fn the_group_gets_the_options_that_applications_notice_unless_it_has_other_choices() {
    let shop = Shop::founded(3, &["--no-tls"]);
    let old = source(old_product());
    old.ok(&["CONFIG", "SET", "notify-keyspace-events", "Ex", "timeout", "3000"]);
    let migrate = |goal| shop.run(&["migrate", &address(&old), goal]);

    shop.admin(shop.primary()).ok(&["CONFIG", "SET", "timeout", "6000"]);
    migrate("--yes").expect(1, &["timeout is \"3000\" on FROM and \"6000\" in the group"]);
    old.ok(&["CONFIG", "SET", "timeout", "6000"]);
    migrate("--check").expect(0, &["The group gets notify-keyspace-events"]);
    assert_eq!(texts(&shop.admin(shop.primary()).call(&["CONFIG", "GET", "notify-keyspace-events"]))[1], "");

    migrate("--yes").expect(0, &["Switched"]);
    shop.run(&["group", "failover"]).expect(0, &[]);
    let mut subscriber = shop.admin(shop.primary());
    subscriber.call(&["SUBSCRIBE", "__keyevent@0__:expired"]);
    shop.admin(shop.primary()).ok(&["SET", "session", "1", "PX", "1"]);
    assert_eq!(texts(&subscriber.reply())[2], "session");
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

    move_in(&shop, &old, client, &SWAPS, &["-a", "old-password"]);
    shop.run(&["migrate", &from, "--yes", "-a", "old-password"])
        .expect(1, &["TO holds data", "that is your live data"]);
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
        old.client().ok(&["ACL", "SETUSER", "default", "allkeys"]);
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
