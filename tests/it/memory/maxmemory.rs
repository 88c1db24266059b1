//! What goes when memory is full: each policy, by what it leaves.

use crate::support::client::text;
use crate::support::{Client, PATIENCE, Server, ours, products, wait_until};
use resp::Value;

/// Keys with and without an expiry, then `maxmemory` a little above what is used, then more of both until keys go.
fn squeezed(policy: &str) -> Server {
    let server = ours(&["--maxmemory-policy", policy, "--maxmemory-samples", "10"]);
    let value = "v".repeat(1000);
    for i in 0..500 {
        server.ok(&["SET", &format!("stay:{i}"), &value]);
        // The later ones expire sooner.
        server.ok(&["SET", &format!("brief:{i}"), &value, "EX", &(100_000 - 100 * i).to_string()]);
    }
    server
}

fn limit_memory(server: &Server, spare: i64) {
    let used = server.number("used_memory");
    server.ok(&["CONFIG", "SET", "maxmemory", &(used + spare).to_string()]);
}

fn count(server: &Server, prefix: &str) -> usize {
    let Value::Array(keys) = server.call(&["KEYS", &format!("{prefix}*")]) else { panic!("KEYS") };
    keys.len()
}

/// Writes until at least `wanted` keys have been evicted.
fn press(server: &Server, wanted: i64) {
    let value = "n".repeat(1000);
    let mut i = 0;
    wait_until(PATIENCE, || {
        for _ in 0..50 {
            server.ok(&["SET", &format!("new:{i}"), &value]);
            i += 1;
        }
        server.number("evicted_keys") >= wanted
    });
}

#[test]
fn noeviction_refuses_writes() {
    let server = squeezed("noeviction");
    server.ok(&["CONFIG", "SET", "maxmemory", "100kb"]);
    let oom = "OOM command not allowed when used memory > 'maxmemory'.";
    assert_eq!(server.text(&["SET", "new", "1"]), oom);
    assert_eq!(server.text(&["RPUSH", "l", "1"]), oom);
    assert_eq!(server.int(&["DEL", "stay:0"]), 1);
    assert_eq!(server.int(&["STRLEN", "stay:1"]), 1000);
    assert_eq!((count(&server, "stay:"), count(&server, "brief:")), (499, 500));
    assert_eq!(server.number("evicted_keys"), 0);
    // In a transaction the refused command spoils it.
    let mut client = server.client();
    client.ok(&["MULTI"]);
    assert_eq!(client.text(&["SET", "a", "1"]), oom);
    assert!(client.text(&["EXEC"]).starts_with("EXECABORT"));
    server.ok(&["CONFIG", "SET", "maxmemory", "0"]);
    server.ok(&["SET", "new", "1"]);
}

/// What a snapshot holds goes by itself when it has been written.
#[test]
fn a_save_under_way_neither_evicts_more_nor_refuses_writes() {
    for policy in ["noeviction", "allkeys-lru"] {
        let server = squeezed(policy);
        server.ok(&["CONFIG", "SET", "rdb-key-save-delay", "20000"]);
        limit_memory(&server, 400_000);
        server.call(&["BGSAVE"]);
        let value = "w".repeat(1000);
        for i in 0..500 {
            server.ok(&["SET", &format!("stay:{i}"), &value]);
            server.ok(&["SET", &format!("brief:{i}"), &value, "EX", "1000"]);
        }
        assert_eq!(server.number("rdb_bgsave_in_progress"), 1, "all this was to happen beside a save");
        assert_eq!(server.number("evicted_keys"), 0, "{policy}");
        if policy == "noeviction" {
            continue;
        }
        press(&server, 100);
        assert_eq!(server.number("rdb_bgsave_in_progress"), 1);
        assert!(server.int(&["DBSIZE"]) > 900, "{}", server.int(&["DBSIZE"]));
    }
}

#[test]
fn allkeys_policies_take_any_key() {
    for policy in ["allkeys-lru", "allkeys-lfu", "allkeys-random"] {
        let server = squeezed(policy);
        limit_memory(&server, 50_000);
        press(&server, 400);
        let (stay, brief) = (count(&server, "stay:"), count(&server, "brief:"));
        assert!(stay < 500 && brief < 500, "{policy}: {stay} {brief}");
        assert!(server.number("used_memory") <= server.number("maxmemory") + (1 << 20), "{policy}");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn volatile_policies_take_only_keys_that_expire() {
    for policy in ["volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"] {
        let server = squeezed(policy);
        limit_memory(&server, 50_000);
        press(&server, 200);
        assert_eq!(count(&server, "stay:"), 500, "{policy}");
        let left = count(&server, "brief:");
        assert!(left <= 300, "{policy}: {left}");
        if policy == "volatile-ttl" {
            // Those that would have gone first anyway: nearly all of the last hundred, few of the first.
            let in_range = |from: usize, to: usize| {
                (from..to).filter(|i| server.int(&["EXISTS", &format!("brief:{i}")]) == 1).count()
            };
            assert!(in_range(0, 100) > 2 * in_range(400, 500) + 20, "{} {}", in_range(0, 100), in_range(400, 500));
        }
        // When no such key is left, writes are refused.
        let value = "n".repeat(1000);
        wait_until(PATIENCE, || {
            (0..100).any(|i| {
                server.call(&["SET", &format!("more:{}:{i}", server.number("evicted_keys")), &value])
                    != Value::Simple(b"OK".to_vec())
            })
        });
        assert_eq!((count(&server, "stay:"), count(&server, "brief:")), (500, 0), "{policy}");
    }
}

#[test]
fn lfu_keeps_what_is_used_often() {
    let server = squeezed("allkeys-lfu");
    let often: Vec<String> = (0..20).map(|i| format!("stay:{i}")).collect();
    let mut client = server.client();
    for _ in 0..200 {
        for key in &often {
            client.send(&["GET", key]);
        }
        for _ in &often {
            client.reply();
        }
    }
    assert!(server.int(&["OBJECT", "FREQ", "stay:0"]) > server.int(&["OBJECT", "FREQ", "stay:400"]));
    limit_memory(&server, 0);
    press(&server, 500);
    let kept = often.iter().filter(|k| server.int(&["EXISTS", k]) == 1).count();
    assert!(kept >= 18, "{kept} of 20 were kept");
}

#[test]
fn lru_keeps_what_was_used_last() {
    let server = squeezed("allkeys-lru");
    // The clock of accesses counts whole seconds.
    wait_until(PATIENCE, || server.int(&["OBJECT", "IDLETIME", "stay:400"]) >= 2);
    let lately: Vec<String> = (0..50).map(|i| format!("stay:{i}")).collect();
    lately.iter().for_each(|k| assert_eq!(server.text(&["GET", k]).len(), 1000));
    limit_memory(&server, 0);
    press(&server, 500);
    let kept = lately.iter().filter(|k| server.int(&["EXISTS", k]) == 1).count();
    assert!(kept >= 45, "{kept} of 50 were kept");
}

#[test]
fn a_replica_evicts_what_its_primary_evicts() {
    let server = squeezed("allkeys-random");
    let replica = ours(&["--maxmemory", "100kb", "--maxmemory-policy", "allkeys-random"]);
    replica.follow(&server);
    limit_memory(&server, 20_000);
    press(&server, 300);
    replica.wait_for_offset_of(&server);
    assert_eq!(replica.number("evicted_keys"), 0);
    crate::support::data::assert_same(&server, &replica);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_server_that_nobody_asks_evicts_down_to_its_limit() {
    let server = ours(&["--enable-debug-command", "yes", "--maxmemory-policy", "allkeys-lru", "--save", ""]);
    server.ok(&["DEBUG", "POPULATE", "400000"]);
    let limit = server.number("used_memory") / 3;
    server.ok(&["CONFIG", "SET", "maxmemory", &limit.to_string()]);
    // What the question itself takes is in the answer.
    while server.number("used_memory") > limit + limit / 100 {
        // A busy machine needs long for so many keys, so the deadline is for the next progress.
        let evicted = server.number("evicted_keys");
        wait_until(PATIENCE, || {
            server.number("evicted_keys") > evicted || server.number("used_memory") <= limit + limit / 100
        });
    }
    assert!(server.number("total_eviction_exceeded_time") > 0);
    wait_until(PATIENCE, || server.number("current_eviction_exceeded_time") == 0);
}

/// Fields, members and elements are overwritten one by one in containers that the save still has to read.
#[test]
#[ignore = "runs in .ci/nightly"]
fn containers_changed_during_a_save_take_no_memory_from_the_limit() {
    let server = ours(&["--maxmemory-policy", "noeviction"]);
    let mut client = server.client();
    let (old, new) = ("o".repeat(200), "n".repeat(200));
    let write = |client: &mut Client, value: &str, before: &str| {
        for i in 0..20_000 {
            let commands: [&[&str]; 7] = [
                &["HSET", "hash", &format!("f{i}"), value],
                &["ZADD", "zset", "1", &format!("{i}:{value}")],
                &["ZREM", "zset", &format!("{i}:{before}")],
                &["SADD", "set", &format!("{i}:{value}")],
                &["SREM", "set", &format!("{i}:{before}")],
                &["RPUSH", "list", value],
                &["LTRIM", "list", "-20000", "-1"],
            ];
            commands.iter().for_each(|command| client.send(command));
            for command in commands {
                let reply = client.reply();
                assert!(!matches!(&reply, Value::Error(_)), "{}: {reply:?}", command[0]);
            }
        }
    };
    write(&mut client, &old, "");
    // The save waits at each key, so it comes to few of the containers, if to any.
    for i in 0..200 {
        client.ok(&["SET", &format!("k{i}"), "v"]);
    }
    limit_memory(&server, 2 << 20);
    server.ok(&["CONFIG", "SET", "rdb-key-save-delay", "1000000"]);
    server.text(&["BGSAVE"]);
    write(&mut client, &new, &old);
    assert_eq!(server.number("rdb_bgsave_in_progress"), 1);
    assert!(server.number("used_memory") > server.number("maxmemory"), "the save has the old values");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn what_a_command_deletes_makes_room_for_the_next_one() {
    let server = ours(&["--maxmemory-policy", "allkeys-lru", "--enable-debug-command", "yes"]);
    let mut client = server.client();
    client.ok(&["SET", "stays", "1"]);
    let big = "b".repeat(1 << 20);
    let fill = |client: &mut Client| {
        for i in 0..200_000 {
            client.send(&["ZADD", "big", &i.to_string(), &format!("member:{i}")]);
        }
        (0..200_000).for_each(|_| drop(client.reply()));
        (0..29).for_each(|_| drop(client.call(&["APPEND", "long", &big])));
    };
    fill(&mut client);
    limit_memory(&server, 3 << 20);
    for delete in [&["DEL", "big", "long"] as &[&str], &["FLUSHALL"]] {
        client.send(delete);
        client.send(&["SET", "stays", "1"]);
        (0..20).for_each(|i| client.send(&["SET", &format!("next:{i}"), &big]));
        (0..22).for_each(|_| drop(client.reply()));
        assert_eq!(server.int(&["DBSIZE"]), 21);
        assert_eq!(server.number("evicted_keys"), 0, "{delete:?}");
        (0..20).for_each(|i| client.send(&["DEL", &format!("next:{i}")]));
        (0..20).for_each(|_| drop(client.reply()));
        fill(&mut client);
    }
}

#[test]
fn a_transaction_frees_what_its_steps_give_up() {
    let server = ours(&[]);
    let mut client = server.client();
    client.ok(&["MULTI"]);
    for _ in 0..50 {
        client.text(&["SETRANGE", "k", "20000000", "end"]);
        client.text(&["DEL", "k"]);
    }
    client.text(&["INFO", "memory"]);
    let Value::Array(replies) = client.call(&["EXEC"]) else { panic!("EXEC") };
    let info = text(replies.last().unwrap());
    let used = info.lines().find_map(|line| line.strip_prefix("used_memory:")).unwrap();
    assert!(used.parse::<usize>().unwrap() < 100 << 20, "{used} of 1000 MB");
}

/// The peers agree with each other on these.
#[test]
fn under_no_touch_the_same_commands_reset_the_idle_time_as_in_the_peers() {
    let commands = [
        "SET key 2",
        "SET key 2 XX",
        "SET key 2 GET",
        "SET key 2 KEEPTTL",
        "SET key 2 EX 99",
        "SETEX key 99 2",
        "GETSET key 2",
        "MSET key 2",
        "SETNX key 2",
        "APPEND key 2",
        "SETRANGE key 0 2",
        "INCR key",
        "INCRBYFLOAT key 0.5",
        "SETBIT key 0 1",
        "GETEX key EX 99",
        "EXPIRE key 99",
        "GET key",
        "TOUCH key",
        "RENAME other key",
        "COPY other key REPLACE",
        "BITOP NOT key other",
        "SUNIONSTORE key set",
        "ZUNIONSTORE key 1 set",
        "SORT set STORE key",
    ];
    let long = format!("SET key {}", "x".repeat(100_000));
    let resets = |product| -> Vec<&str> {
        let server = Server::start(product, &["--maxmemory-policy", "allkeys-lru"]);
        let mut client = server.client();
        client.ok(&["SET", "key", "1"]);
        client.call(&["SADD", "set", "1"]);
        let Value::Bulk(payload) = client.call(&["DUMP", "key"]) else { panic!("DUMP") };
        client.ok(&["CLIENT", "NO-TOUCH", "ON"]);
        let is_reset = |command: &&str| {
            for key in [&b"key"[..], b"other"] {
                let words: [&[u8]; 7] = [b"RESTORE", key, b"0", &payload, b"REPLACE", b"IDLETIME", b"100"];
                server.client().pipeline(&[words.iter().map(|word| word.to_vec()).collect()]);
            }
            let reply = client.call(&command.split(' ').collect::<Vec<_>>());
            assert!(!matches!(reply, Value::Error(_)), "{product:?} {command}");
            server.int(&["OBJECT", "IDLETIME", "key"]) < 90
        };
        commands.into_iter().chain([&*long]).filter(is_reset).map(|command| &command[..command.len().min(30)]).collect()
    };
    let own = resets(crate::support::Product::Ours);
    assert!(own.contains(&"TOUCH key") && !own.contains(&"SET key 2"), "{own:?}");
    for peer in crate::support::newest_products() {
        assert_eq!(own, resets(peer), "{peer:?}");
    }
}

/// What eviction goes by, whoever uses the key how.
#[test]
fn writes_to_a_key_are_accesses_to_it() {
    for product in products() {
        let server = Server::start(product, &["--maxmemory-policy", "allkeys-lfu"]);
        let frequency = |key: &str| server.int(&["OBJECT", "FREQ", key]);
        for write in
            [&["SET", "key", "1"][..], &["MSET", "key", "1"], &["SETEX", "key", "99", "1"], &["GETSET", "key", "1"]]
        {
            server.call(&["DEL", "key"]);
            (0..2_000).for_each(|_| drop(server.call(write)));
            assert!(frequency("key") > 8, "{product:?} {write:?}: {}", frequency("key"));
        }
        let before = frequency("key");
        server.ok(&["RENAME", "key", "other"]);
        assert!((before - 1..=before + 1).contains(&frequency("other")), "{product:?}");

        server.ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
        server.ok(&["SET", "other", "1"]);
        let Value::Bulk(payload) = server.call(&["DUMP", "other"]) else { panic!("DUMP") };
        let words: [&[u8]; 7] = [b"RESTORE", b"key", b"0", &payload, b"REPLACE", b"IDLETIME", b"100"];
        for use_it in [
            &["EXPIRE", "key", "100"][..],
            &["PEXPIREAT", "key", "9999999999999"],
            &["PERSIST", "key"],
            &["SETNX", "key", "1"],
            &["SET", "key", "1", "NX"],
            &["MSETNX", "key", "1"],
        ] {
            server.client().pipeline(&[words.iter().map(|word| word.to_vec()).collect()]);
            assert!(server.int(&["OBJECT", "IDLETIME", "key"]) >= 100);
            server.call(use_it);
            assert!(server.int(&["OBJECT", "IDLETIME", "key"]) < 100, "{product:?} {use_it:?}");
        }
    }
}
