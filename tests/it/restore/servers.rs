//! One server as the target: what arrives, what is refused, and what is left alone.

use super::{Backup, LIBRARY, Run, gate::Gate, populate, run, uri};
use crate::support::client::{bulk, encoded, texts};
use crate::support::data::{fill, lasting};
use crate::support::{Folder, PATIENCE, Product, Server, newest_products, ours, peer_products, redis, wait_until};
use resp::Value;

fn keys(server: &Server) -> Vec<String> {
    let mut keys = texts(&server.call(&["KEYS", "*"]));
    keys.sort();
    keys
}

#[test]
fn all_types_databases_functions_and_big_values_reach_each_product() {
    let source = ours(&[]);
    fill(&source, 300, 1);
    source.call(&["FUNCTION", "LOAD", "REPLACE", LIBRARY]);
    let big = "for i = 1, 3000 do local long = string.rep('x', 400) .. i
        redis.call('RPUSH', 'big:list', long) redis.call('HSET', 'big:hash', i, long)
        redis.call('SADD', 'big:set', long) redis.call('ZADD', 'big:zset', i / 7, long) end";
    source.call(&["EVAL", big, "0"]);
    run(&source, &["SETRANGE big:string 900000 end", "EXPIRE big:list 5000", "XADD jobs 1-1 a b", "XADD jobs 1-2 a b"]);
    run(&source, &["XGROUP CREATE jobs workers 0", "XREADGROUP GROUP workers one STREAMS jobs >", "XDEL jobs 1-1"]);
    let (backup, expected) = (Backup::of(&source), lasting(&source));
    for product in [Product::Ours].into_iter().chain(peer_products()) {
        // No single payload could hold one of the big values.
        let target = Server::start(product, &["--proto-max-bulk-len", "1mb"]);
        // These are the rights that the manual lists.
        run(&target, &["ACL SETUSER operator on >secret ~* +@write +@connection +get +scan +info +config|set"]);
        backup.restore(target.port, &["--replace", "--user", "operator", "--pass", "secret"], "Restored");
        let mut found = lasting(&target);
        // Products describe a library in their own words.
        found.extend(
            expected
                .iter()
                .filter(|(_, value)| value.0 == "functions")
                .map(|(key, value)| (key.clone(), value.clone())),
        );
        assert!(found == expected, "{product:?}");
        assert_eq!(target.int(&["FCALL", "one", "0"]), 1, "{product:?}");
        assert_eq!(target.call(&["XPENDING", "jobs", "workers"]), source.call(&["XPENDING", "jobs", "workers"]));
    }
}

#[test]
fn a_target_with_data_is_refused_unless_it_is_to_be_replaced() {
    let (source, target) = (ours(&[]), ours(&[]));
    run(&source, &["SET old 1"]);
    let backup = Backup::of(&source);
    target.call(&["FUNCTION", "LOAD", LIBRARY]);
    backup.is_refused(target.port, &[], "has libraries of functions. --replace");
    run(&target, &["SELECT 9", "SET a\nb 1", "FUNCTION FLUSH"]);
    backup.is_refused(target.port, &["--dry-run"], r#"has data, such as "a\nb" in database 9. --replace"#);
    target.call(&["FUNCTION", "LOAD", LIBRARY]);
    backup.restore(target.port, &["--replace", "--dry-run"], "Would delete 1 key and all functions");
    assert_eq!((target.info("db9").is_empty(), keys(&target).len()), (false, 0));

    backup.restore(target.port, &["--replace"], "Restored 1 key");
    assert_eq!(lasting(&target), lasting(&source));
    backup.is_refused(target.port, &[], "has data");
}

#[test]
fn with_a_pattern_only_the_keys_that_match_are_touched() {
    let (source, target) = (ours(&[]), ours(&[]));
    run(&source, &["MSET user:1 then user:2 then other then"]);
    let backup = Backup::of(&source);
    run(&target, &["MSET other now unrelated now"]);
    target.call(&["FUNCTION", "LOAD", LIBRARY]);
    backup.restore(target.port, &["--keys", "user:*"], "Restored 2 keys");
    run(&target, &["MSET user:1 now user:3 now", "DEL user:2"]);
    backup.is_refused(target.port, &["--keys", "user:*"], "has keys that match");
    backup.restore(target.port, &["--keys", "user:*", "--replace"], "Restored 2 keys");
    assert_eq!(keys(&target), ["other", "unrelated", "user:1", "user:2"]);
    assert_eq!(texts(&target.call(&["MGET", "user:1", "other"])), ["then", "now"]);
    assert_eq!(target.int(&["FCALL", "one", "0"]), 1);
    let printed = backup.start(&backup.folder.file("some"), &["--keys", "o*"]).expect(true, "Restored 1 key to");
    assert!(printed.contains("--replace --keys='o*'"), "{printed}");
    let printed =
        backup.start(&backup.folder.file("none"), &["--keys", "absent"]).expect(true, "has no keys that match");
    assert!(!printed.contains("--replace"), "{printed}");
    backup
        .start(&format!("127.0.0.1:{}", target.port), &["--dry-run"])
        .expect(false, "redis://HOST:PORT for a running server, or ./");
}

#[test]
fn keys_and_fields_that_have_expired_since_are_counted_or_get_their_time_back() {
    let (folder, then_s) = (Folder::new(), jiff::Timestamp::now().as_second() - 1500);
    let commands = [
        "SET lasting 1".to_owned(),
        format!("SET key 1 EXAT {}", then_s + 1000),
        format!("SET gone 1 EXAT {}", then_s - 1),
        "HSET hash a 1 b 2 c 3".to_owned(),
        format!("HEXPIREAT hash {} FIELDS 1 a", then_s + 1000),
        format!("HEXPIREAT hash {} FIELDS 1 b", then_s + 2000),
    ];
    let mut file = format!("#TS:{then_s}\r\n").into_bytes();
    for line in commands {
        file.extend(encoded(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()));
    }
    let backup = Backup { path: folder.file("then.aof"), folder };
    std::fs::write(&backup.path, file).unwrap();
    let is_about = |reply: &Value, seconds: i64| (seconds - 60..=seconds).contains(&reply.as_int().unwrap());
    let has_resumed = |target: &Server| {
        assert_eq!(keys(target), ["hash", "key", "lasting"]);
        let fields = target.call(&["HTTL", "hash", "FIELDS", "3", "a", "b", "c"]);
        let [a, b, c] = fields.elements() else { panic!("{fields:?}") };
        assert!(is_about(&target.call(&["TTL", "key"]), 1000) && is_about(a, 1000) && is_about(b, 2000), "{fields:?}");
        assert_eq!(c.as_int(), Some(-1));
    };
    for product in [Product::Ours].into_iter().chain(newest_products()) {
        let target = Server::start(product, &[]);
        backup.restore(target.port, &[], "Restored 2 keys.\n1 key has expired since that moment. --resume-ttl");
        assert_eq!(keys(&target), ["hash", "lasting"]);
        assert!(target.call(&["HGET", "hash", "a"]) == Value::Null && target.call(&["HGET", "hash", "b"]) == bulk("2"));
        assert!(!backup.restore(target.port, &["--replace", "--resume-ttl"], "Restored 3 keys").contains("expired"));
        has_resumed(&target);
    }
    backup.start(&backup.folder.file("as-it-was"), &[]).expect(true, "1 key has expired since");
    let mut server = Server::prepare(Product::Ours, &[]);
    backup.start(&server.folder.file(""), &["--resume-ttl"]).expect(true, "Restored");
    server.restart();
    has_resumed(&server);
}

#[test]
fn nothing_is_deleted_for_data_that_cannot_arrive() {
    let source = ours(&[]);
    run(&source, &["HSET hash a 1", "HEXPIRE hash 2000 FIELDS 1 a", "SELECT 5", "SET k v"]);
    let backup = Backup::of(&source);
    let is_spared = |target: &Server, part: &str| {
        run(target, &["SET precious 1"]);
        backup.is_refused(target.port, &["--replace"], part);
        assert_eq!(keys(target), ["precious"]);
    };
    is_spared(&ours(&["--databases", "5"]), "lacks database 5");
    redis(&[]).inspect(|old| is_spared(old, "need Redis 7.4 or Valkey 9"));
    let guarded = ours(&[]);
    guarded.ok(&["ACL", "SETUSER", "default", "-restore"]);
    is_spared(&guarded, "+restore");
    guarded.ok(&["ACL", "SETUSER", "narrow", "on", ">secret", "~hash", "~k", "+@all"]);
    backup.is_refused(guarded.port, &["--replace", "--user", "narrow", "--pass", "secret"], "lacks the permission");
    backup.is_refused(guarded.port, &["--replace", "--user", "narrow", "--pass", "wrong"], "refuses the user");
    let (address, dest) = (uri(guarded.port), backup.folder.file("archive"));
    Run::start(&[
        "archive",
        "run",
        &address,
        &dest,
        "--spool",
        &backup.folder.file("spool"),
        "--user",
        "narrow",
        "--pass",
        "wrong",
    ])
    .expect(false, "refuses the user");
    assert_eq!(keys(&guarded), ["precious"]);
    is_spared(&ours(&["--rename-command", "restore", "other"]), "unknown command");
    let replica = ours(&[]);
    replica.follow(&source);
    backup.is_refused(replica.port, &["--replace"], &format!("is a replica of 127.0.0.1:{}", source.port));
    let bytes = std::fs::read(&backup.path).unwrap();
    std::fs::write(&backup.path, &bytes[..bytes.len() - 12]).unwrap();
    is_spared(&ours(&[]), "backup.rdb");
}

#[test]
fn nothing_is_deleted_for_a_restore_that_a_right_or_a_limit_would_stop() {
    let source = ours(&[]);
    populate(&source, 3000, 1000);
    let list = "for i = 1, 1000 do redis.call('RPUSH', 'key:list', string.rep('x', 1000) .. i) end";
    source.call(&["EVAL", list, "0"]);
    run(&source, &["EXPIRE key:list 9000", "SETRANGE key:long 2000000 x", "SET odd 1"]);
    source.call(&["FUNCTION", "LOAD", LIBRARY]);
    let backup = Backup::of(&source);
    let (all, some): (&[&str], &[&str]) = (&["--replace"], &["--replace", "--keys", "key:*"]);
    let cases = [
        ("CONFIG SET maxmemory 4mb", all, "whose maxmemory leaves"),
        ("CONFIG SET maxmemory 4mb maxmemory-policy allkeys-lru", some, "whose maxmemory leaves"),
        ("CONFIG SET proto-max-bulk-len 1mb", all, "proto-max-bulk-len of at least 2000001 bytes"),
        ("CONFIG SET proto-max-bulk-len 1mb; ACL SETUSER default -config", all, "proto-max-bulk-len or"),
        ("ACL SETUSER default -rpush", all, "+rpush"),
        ("ACL SETUSER default -pexpireat", all, "+pexpireat"),
        ("ACL SETUSER default -unlink", some, "+unlink"),
        ("ACL SETUSER default -function|restore", all, "+function|restore"),
        ("ACL SETUSER default -flushall -scan", all, "+scan"),
        ("ACL SETUSER default resetkeys ~key:* ~odd ~rekindle-*", all, "lacks the permission"),
        ("ACL SETUSER default resetkeys ~key:[0-9]* ~key:list ~key:precious", some, "refuses the key \"key:long\""),
        ("ACL SETUSER default resetkeys ~key:[0-9l]*", some, "refuses the key \"key:precious\""),
    ];
    for product in crate::support::products() {
        for (obstacle, flags, part) in cases {
            let target = Server::start(product, &[]);
            run(&target, &["SET key:precious 1"]);
            run(&target, &obstacle.split("; ").collect::<Vec<_>>());
            backup.is_refused(target.port, flags, part);
            assert_eq!(keys(&target), ["key:precious"], "{product:?}: {obstacle}");
        }
    }
}

#[test]
fn a_target_is_replaced_without_flushall_and_within_the_memory_that_its_old_keys_free() {
    let source = ours(&[]);
    populate(&source, 3000, 1000);
    run(&source, &["SETRANGE key:long 2000000 x"]);
    let backup = Backup::of(&source);
    for product in crate::support::products() {
        let hidden = ["--rename-command", "flushall", "", "--rename-command", "config", "", "--maxmemory", "14mb"];
        let target = Server::start(product, &hidden);
        for flags in [&["--replace", "--keys", "key:*", "--db", "all"][..], &["--replace", "--no-lock"]] {
            populate(&target, 8000, 1000);
            run(&target, &["SET other 1", "SELECT 3", "SET key:elsewhere 1"]);
            backup.restore(target.port, flags, "Restored 3001 keys");
        }
        assert!(crate::support::data::contents(&target) == crate::support::data::contents(&source), "{product:?}");
    }
}

#[test]
fn a_stream_that_goes_in_commands_keeps_the_pending_entries_of_trimmed_messages() {
    let source = ours(&[]);
    let add = "for i = 1, 3000 do redis.call('XADD', 's', i .. '-0', 'f', string.rep('x', 1000) .. i) end";
    source.call(&["EVAL", add, "0"]);
    let reads = ["XGROUP CREATE s g 0", "XREADGROUP GROUP g ann COUNT 20 STREAMS s >", "XCLAIM s g bob 0 3-0 15-0"];
    run(&source, &[&reads[..], &["XTRIM s MINID 11", "XDEL s 15-0"]].concat());
    let backup = Backup::of(&source);
    let pending = |server: &Server| {
        let entries = server.call(&["XPENDING", "s", "g", "-", "+", "100"]);
        // The third field is the idle time.
        entries.elements().iter().map(|entry| [0, 1, 3].map(|at| entry.elements()[at].clone())).collect::<Vec<_>>()
    };
    assert_eq!(pending(&source).len(), 20);
    for product in crate::support::products().into_iter().chain(crate::support::newest_products()) {
        // No payload can carry the stream under this limit, as none above 128 MB does under any.
        let target = Server::start(product, &["--proto-max-bulk-len", "1mb"]);
        backup.restore(target.port, &[], "Restored 1 key");
        assert!(target.text(&["INFO", "commandstats"]).contains("cmdstat_xadd:calls=3"), "{product:?}");
        assert_eq!(pending(&target), pending(&source), "{product:?}");
        assert!(target.call(&["XRANGE", "s", "-", "+"]) == source.call(&["XRANGE", "s", "-", "+"]), "{product:?}");
    }
}

#[test]
fn a_target_that_is_too_small_fails_the_restore() {
    let source = ours(&[]);
    populate(&source, 3000, 1000);
    let backup = Backup::of(&source);
    for (policy, part) in [("noeviction", "OOM command not allowed"), ("allkeys-random", "has evicted")] {
        let target = ours(&["--maxmemory-policy", policy]);
        target.ok(&["CONFIG", "SET", "maxmemory", &(target.number("used_memory") + 1_500_000).to_string()]);
        assert!(backup.is_refused(target.port, &[], part).contains("a part of the data. Raise its maxmemory"));
        // A full target can still be replaced.
        target.ok(&["CONFIG", "SET", "maxmemory", &(target.number("used_memory") - 300_000).to_string()]);
        Backup::of(&ours(&[])).restore(target.port, &["--replace"], "Restored 0 keys");
    }
}

#[test]
fn shared_users_and_options_return_only_on_request_and_the_restore_s_own_user_last() {
    let sharing = ["--replicate-acl", "yes", "--replicate-config", "yes"];
    let source = ours(&sharing);
    run(&source, &["ACL SETUSER app on >old ~app:* +get (~b:* +set)", "ACL SETUSER operator off", "SET k v"]);
    run(&source, &["CONFIG SET maxmemory-samples 7"]);
    let backup = Backup::of(&source);
    let (target, replica) = (ours(&[]), ours(&sharing));
    replica.follow(&target);
    run(&target, &["ACL SETUSER app on >new allkeys +@all", "ACL SETUSER operator on >secret allkeys +@all"]);
    backup.restore(target.port, &[], "Leaving out 3 shared users and 1 shared option");
    let with_shared = ["--replace", "--with-shared", "--user", "operator", "--pass", "secret"];
    backup.is_refused(target.port, &with_shared, "lacks `replicate-acl yes`");
    assert_eq!(target.client().text(&["AUTH", "app", "new"]), "OK");

    run(&target, &["CONFIG SET replicate-acl yes replicate-config yes"]);
    backup.restore(target.port, &with_shared, "Restored 1 key");
    wait_until(PATIENCE, || replica.call(&["ACL", "LIST"]) == source.call(&["ACL", "LIST"]));
    assert_eq!(texts(&replica.call(&["CONFIG", "GET", "maxmemory-samples"]))[1], "7");
}

#[test]
fn a_password_shows_neither_in_the_list_of_processes_nor_in_a_message() {
    let (source, target) = (ours(&[]), ours(&["--requirepass", "s3cret"]));
    run(&source, &["SET k v"]);
    let (backup, gate) = (Backup::of(&source), Gate::before(target.port, 0));
    let restore = backup.start(&format!("redis://:s3cret@127.0.0.1:{}", gate.port), &[]);
    gate.wait();
    let arguments = std::fs::read_to_string(format!("/proc/{}/cmdline", restore.process.0.id())).unwrap();
    assert!(arguments.starts_with("rekindle restore") && !arguments.contains("s3cret"), "{arguments}");
    gate.open();
    assert!(!restore.expect(true, "Restored 1 key").contains("s3cret"));
    for (into, part) in [
        (format!("redis://:wrong-s3cret@127.0.0.1:{}", target.port), "refuses the user or the password"),
        (format!("reddis://:s3cret@127.0.0.1:{}", target.port), "redis:// or rediss://"),
        (format!("{}/3", uri(target.port)), "names a database"),
        (format!("redis://:s3cret@:{}", target.port), "names no host"),
    ] {
        assert!(!Run::start(&["restore", &backup.path, "--into", &into]).expect(false, part).contains("s3cret"));
    }
    assert!(!Run::start(&["restore", "redis://:s3cret@127.0.0.1:1"]).expect(false, "--into").contains("s3cret"));
}

#[test]
fn the_mark_of_an_unfinished_restore_does_not_come_back_as_data() {
    let (source, target) = (ours(&[]), ours(&[]));
    run(&source, &["SET k v", "SET rekindle-restore:unfinished:0123456789abcdef x"]);
    Backup::of(&source).restore(target.port, &[], "another restore was under way");
    assert_eq!(keys(&target), ["k"]);
}
