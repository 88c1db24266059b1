//! The debugger of scripts: the same dialogue as with Redis, and what becomes of the data and of other clients.

use crate::support::client::{bulk, texts};
use crate::support::{Client, PATIENCE, Server, have, ours, program, redis, wait_until};
use resp::Value;
use std::io::Write;
use std::process::{Command, Stdio};

/// Begins to debug a script, which has the key `k` and the argument `v`; gives the first lines.
fn debug(client: &mut Client, mode: &str, script: &str) -> Value {
    client.ok(&["SCRIPT", "DEBUG", mode]);
    client.call(&["EVAL", script, "1", "k", "v"])
}

/// What the debugger says to a request, and what follows its last line.
fn say(client: &mut Client, words: &[&str]) -> Vec<String> {
    let mut said = texts(&client.call(words));
    if said.last().is_some_and(|line| line == "<endsession>") {
        said.push(format!("{:?}", client.reply()));
        assert!(client.is_closed());
    }
    said
}

/// A script, and what is said to the debugger about it.
const DIALOGUES: &[(&str, &[&str])] = &[
    (
        "local a = 1\nlocal t = {1, 2, {x = 'y'}}\nredis.call('set', KEYS[1], ARGV[1])\nlocal function f(n)\n  local inner = n\n  redis.debug('in f', n, t)\n  return redis.call('incrby', 'n', inner)\nend\nf(2)\nredis.breakpoint()\na = redis.pcall('get')\na = redis.pcall('lpush', 'k', 1)\nreturn {a, redis.call('get', 'n')}\n",
        &[
            "s",
            "step",
            "p",
            "p a",
            "print t",
            "p KEYS",
            "p nosuch",
            "p a b",
            "l",
            "l 1",
            "l 5 1",
            "l 0 2",
            "list x",
            "w",
            "b",
            "b 6",
            "b 99",
            "b x",
            "b 3 4 3",
            "break",
            "b -3 -3",
            "b 0",
            "n",
            "e a",
            "e 1+1",
            "e x = 1",
            "e return {1, 2}",
            "eval redis.call('get', 'k')",
            "e error('boom')",
            "e 1+",
            "e",
            "r ping",
            "r get k",
            "redis lrange k 0 -1",
            "r nosuch",
            "r get",
            "r",
            "r eval 1 0",
            "t",
            "s",
            "b 5",
            "c",
            "t",
            "p",
            "p n",
            "p t",
            "m",
            "m 10",
            "m x",
            "m 100",
            "s",
            "s",
            "s",
            "s",
            "s",
            "s",
            "ping",
            "get k",
            "s",
            "s",
        ],
    ),
    (
        "local n = {0.1, 1e15, 1e16, 1/3, 123456789, -0.00001, 1/0, -1/0, 100000, 1000000, 'a\\n\\1é'}\nlocal b, none, e, sparse = true, nil, {}, {1, nil, 3}\nlocal c = {} c[1] = c\nlocal big = {} for i = 1, 300 do big[i] = i end\nreturn 1",
        &[
            "b 5",
            "c",
            "p",
            "p big",
            "p big",
            "m 0",
            "p big",
            "p c",
            "r set long 1 2 3 4 5 6 7 8 9 10 11",
            "whole",
            "abort",
        ],
    ),
    (
        "redis.setresp(3)\nredis.call('hset', 'h', 'f', 'v')\nlocal e = redis.error_reply('FOO x')\nlocal bad = redis.sha1hex(1, 2)",
        &[
            "s",
            "s",
            "r hgetall h",
            "r sadd s 1",
            "r smembers s",
            "r zadd z 1.5 a",
            "r zscore z a",
            "r get nothing",
            "s",
            "s",
            "s",
        ],
    ),
    (
        "local f = coroutine.wrap(function(a)\n  coroutine.yield(a)\nend)\nf(5)\n\n\n",
        &["s", "s", "t", "s", "p a", "t", "s"],
    ),
    ("return 1", &["step x"]),
    ("", &["l", "c"]),
    ("#!lua flags=no-writes\nlocal a = 1\nreturn redis.call('set', 'x', a)", &["s", "w", "s"]),
    ("return 1 +", &[]),
];

/// Everything that the debugger says in all dialogues, and the data afterwards.
fn hold_dialogues(server: &Server, mode: &str) -> Vec<String> {
    let mut said = Vec::new();
    for (script, requests) in DIALOGUES {
        let mut client = server.client();
        let first = texts(&debug(&mut client, mode, script));
        said.push(format!("{script}: {first:#?}"));
        if first == ["<endsession>"] {
            said.push(format!("{:?}", client.reply()));
        }
        for request in *requests {
            let words: Vec<&str> = request.split(' ').collect();
            let lines = say(&mut client, &words);
            said.push(format!("{request}: {lines:#?}"));
            if lines.contains(&"<endsession>".to_owned()) {
                break;
            }
        }
    }
    for key in ["k", "n", "x"] {
        said.push(format!("{key}: {:?}", server.call(&["GET", key])));
    }
    said
}

#[test]
fn dialogues_are_those_of_redis() {
    for mode in ["YES", "SYNC"] {
        let ours = ours(&[]);
        let Some(theirs) = redis(&[]) else { return };
        let (here, there) = (hold_dialogues(&ours, mode), hold_dialogues(&theirs, mode));
        for (here, there) in here.iter().zip(&there) {
            assert_eq!(here, there, "SCRIPT DEBUG {mode}");
        }
        let expected = if mode == "YES" { Value::Null } else { bulk("2") };
        assert_eq!(ours.call(&["GET", "n"]), expected);
    }
}

#[test]
fn modes_are_chosen_as_on_redis() {
    let ask = |server: &Server| {
        let mut client = server.direct_client();
        let requests: [&[&str]; 8] = [
            &["SCRIPT", "DEBUG", "NO"],
            &["SCRIPT", "DEBUG", "x"],
            &["SCRIPT", "DEBUG"],
            &["SCRIPT", "DEBUG", "YES"],
            &["EVALSHA", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "0"],
            &["EVALSHA", "x", "0"],
            &["SCRIPT", "DEBUG", "NO"],
            &["EVAL", "return 1", "0"],
        ];
        let mut said: Vec<Value> = requests.iter().map(|words| client.call(words)).collect();
        // In one write, so that the server reads both at once.
        let words = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        said.extend(client.pipeline(&[words("PING"), words("SCRIPT DEBUG YES")]));
        said
    };
    let ours = ask(&ours(&[]));
    assert_eq!(ours[7], Value::Int(1));
    if let Some(theirs) = redis(&[]) {
        assert_eq!(ours, ask(&theirs));
    }
}

/// A session on a copy sees the data of its beginning, and its own changes; nobody else sees these.
#[test]
fn a_copy_is_nobody_elses() {
    let server = ours(&["--notify-keyspace-events", "KEA"]);
    let replica = ours(&["--replicaof", &format!("127.0.0.1 {}", server.port)]);
    replica.wait_for_link();
    let (mut others, mut waits, mut listens) = (server.client(), server.client(), server.client());
    others.ok(&["SET", "k", "before"]);
    others.ok(&["WATCH", "k"]);
    waits.send(&["BLPOP", "l", "0"]);
    listens.call(&["PSUBSCRIBE", "*"]);
    // Without pings, the offset moves with writes only.
    others.ok(&["CONFIG", "SET", "repl-ping-replica-period", "3600"]);
    let traces = || ["master_repl_offset", "rdb_changes_since_last_save"].map(|field| server.info(field));
    let before = traces();

    let script = "redis.call('set', 'k', 'changed')\nredis.call('rpush', 'l', 1)\nredis.call('publish', 'c', 'm')\nreturn redis.call('get', 'k')";
    let (mut first, mut second) = (server.client(), server.client());
    debug(&mut first, "YES", script);
    debug(&mut second, "YES", script);
    for client in [&mut first, &mut second] {
        say(client, &["s"]);
        say(client, &["s"]);
        assert_eq!(say(client, &["r", "get", "k"])[1], "<reply> \"changed\"");
    }
    // A transaction whose watched key has not changed, and a command that serves who waits.
    others.ok(&["MULTI"]);
    others.call(&["GET", "k"]);
    assert_eq!(others.call(&["EXEC"]), Value::Array(vec![bulk("before")]));
    assert_eq!(traces(), before);
    others.ok(&["FLUSHALL"]);
    others.ok(&["SET", "real", "1"]);
    assert_eq!(texts(&listens.reply())[2], "__keyspace@0__:real", "the first event");
    others.call(&["RPUSH", "l", "real"]);
    assert_eq!(texts(&waits.reply()), ["l", "real"]);

    assert_eq!(say(&mut first, &["c"]), ["<endsession>", "Bulk([99, 104, 97, 110, 103, 101, 100])"]);
    assert_eq!(say(&mut second, &["r", "get", "k"])[1], "<reply> \"changed\"");
    drop(second);
    assert_eq!(others.call(&["EXISTS", "k", "l"]), Value::Int(0));
    assert_eq!(replica.call(&["EXISTS", "k", "l"]), Value::Int(0));
}

fn with_threshold() -> (Server, Client, Client) {
    let server = ours(&["--busy-reply-threshold", "50"]);
    let (debugs, asks) = (server.client(), server.client());
    (server, debugs, asks)
}

fn wait_for_busy(client: &mut Client) {
    wait_until(PATIENCE, || matches!(client.call(&["GET", "a"]), Value::Error(text) if text.starts_with(b"BUSY")));
}

#[test]
fn others_wait_while_the_data_itself_is_debugged_and_may_end_it() {
    let (_server, mut debugs, mut asks) = with_threshold();
    debug(&mut debugs, "SYNC", "local a = 1\nreturn a");
    wait_for_busy(&mut asks);
    assert_eq!(say(&mut debugs, &["p"]), ["No local variables in the current context."]);
    asks.ok(&["SCRIPT", "KILL"]);
    assert_eq!(texts(&debugs.reply()), ["<endsession>"]);
    assert!(crate::support::client::text(&debugs.reply()).starts_with("ERR Script killed by user with SCRIPT KILL."));
    assert_eq!(asks.call(&["GET", "a"]), Value::Null);
}

#[test]
fn a_script_goes_on_without_its_client() {
    let (_server, mut debugs, mut asks) = with_threshold();
    debug(&mut debugs, "SYNC", "redis.call('set', 'a', 1)\nredis.breakpoint()\nredis.call('set', 'a', 2)");
    assert_eq!(say(&mut debugs, &["b", "3"]).len(), 2);
    drop(debugs);
    wait_until(PATIENCE, || asks.call(&["GET", "a"]) == bulk("2"));
}

#[test]
fn a_server_that_stops_does_not_wait_for_a_debugger() {
    let (mut server, mut debugs, _) = with_threshold();
    debug(&mut debugs, "SYNC", "redis.call('set', 'a', 1)\nreturn redis.call('get', 'a')");
    server.signal("TERM");
    assert_eq!(texts(&debugs.reply()), ["<endsession>"]);
    assert_eq!(debugs.reply(), bulk("1"));
    assert!(server.wait_for_end().success());
}

#[test]
fn a_script_without_end_is_ended_with_its_client() {
    for mode in ["YES", "SYNC"] {
        let (server, mut debugs, mut asks) = with_threshold();
        debug(&mut debugs, mode, "redis.call('set', 'a', 1)\nwhile true do\n  local x = 1\nend");
        let stopped = say(&mut debugs, &["c"]);
        assert!(stopped[0].ends_with("stop reason = timeout reached, infinite loop?"), "{stopped:?}");
        debugs.send(&["c"]);
        drop(debugs);
        let expected = if mode == "YES" { Value::Null } else { bulk("1") };
        wait_until(PATIENCE, || asks.call(&["GET", "a"]) == expected);
        drop(server);
    }
}

#[test]
fn a_transaction_waits_for_its_debugged_script() {
    let (_server, mut debugs, mut asks) = with_threshold();
    for request in [
        &["SCRIPT", "DEBUG", "SYNC"][..],
        &["MULTI"],
        &["SET", "m", "1"],
        &["EVAL", "redis.call('incr', 'm')\nreturn redis.call('get', 'm')", "0"],
        &["INCR", "m"],
        // This one is not debugged: the session has ended.
        &["EVAL", "return redis.breakpoint()", "0"],
    ] {
        debugs.call(request);
    }
    assert_eq!(texts(&debugs.call(&["EXEC"]))[0], "* Stopped at 1, stop reason = step over");
    assert_eq!(texts(&debugs.call(&["c"])), ["<endsession>"]);
    let ok = Value::Simple(b"OK".to_vec());
    assert_eq!(debugs.reply(), Value::Array(vec![ok, bulk("2"), Value::Int(3), Value::Null]));
    assert!(debugs.is_closed());
    assert_eq!(asks.call(&["GET", "m"]), bulk("3"));

    let mut debugs = _server.client();
    for request in [&["SCRIPT", "DEBUG", "YES"][..], &["MULTI"], &["EVAL", "return 1", "0"], &["INCR", "m"]] {
        debugs.call(request);
    }
    let refused = "ERR Scripts in a transaction can only be debugged by SCRIPT DEBUG SYNC";
    assert_eq!(debugs.call(&["EXEC"]), Value::Array(vec![Value::Error(refused.into()), Value::Int(4)]));
}

/// Whatever is said to the debugger, the server serves everybody else, and the session goes on.
#[test]
fn a_session_on_a_copy_harms_nobody() {
    let (_server, mut debugs, mut asks) = with_threshold();
    asks.ok(&["SET", "a", "1"]);
    debug(&mut debugs, "YES", "local t = {} for i = 1, 100 do t[i] = t end\nreturn t");
    say(&mut debugs, &["n"]);
    let long = "x".repeat(1 << 20);
    let many = vec!["x"; 5000];
    let unknown = "<error> Unknown Redis Lua debugger command or wrong number of arguments.";
    assert_eq!(say(&mut debugs, &[&long]), [unknown]);
    assert_eq!(say(&mut debugs, &many), [unknown]);
    assert_eq!(say(&mut debugs, &["", ""]), [unknown]);
    assert_eq!(say(&mut debugs, &["p", ""]), ["No such variable."]);
    assert_eq!(say(&mut debugs, &["m", "0"]), ["<value> replies are unlimited."]);
    assert!(say(&mut debugs, &["p", "t"])[0].len() < 2 << 20);
    assert_eq!(say(&mut debugs, &["e", &format!("#'{}'", &long[..60_000])]), ["<retval> 60000"]);
    assert!(say(&mut debugs, &["e", "('x'):rep(1e9)"])[0].contains("not enough memory"));
    debugs.send(&["e", "while true do pcall(function() while true do end end) end"]);
    assert_eq!(asks.call(&["GET", "a"]), bulk("1"));
    assert_eq!(texts(&debugs.reply()), ["<error> ERR this takes too long"]);
    // Requests that come together are answered one by one.
    debugs.send(&["p", "nothing"]);
    debugs.send(&["m"]);
    assert_eq!(texts(&debugs.reply()), ["No such variable."]);
    assert_eq!(texts(&debugs.reply()), ["<value> replies are unlimited."]);
    // A transaction, a subscription, a shutdown: a script may not, and no more may the debugger.
    for request in [&["r", "multi"][..], &["r", "subscribe", "c"], &["r", "shutdown"], &["r", "script", "debug", "no"]]
    {
        assert_eq!(
            say(&mut debugs, request)[1],
            "<error> This Redis command is not allowed from script",
            "{request:?}"
        );
    }
    assert_eq!(say(&mut debugs, &["t"])[0], "In top level:");
    asks.ok(&["SET", "a", "2"]);
}

/// A debugger has the rights of its client.
#[test]
fn rights_hold_under_the_debugger() {
    let server = ours(&[]);
    server.ok(&["ACL", "SETUSER", "u", "on", ">p", "+eval", "+script|debug", "+get", "~mine*"]);
    for mode in ["YES", "SYNC"] {
        let mut debugs = server.client();
        debugs.ok(&["AUTH", "u", "p"]);
        debugs.ok(&["SCRIPT", "DEBUG", mode]);
        debugs.call(&["EVAL", "return 1", "0"]);
        assert_eq!(say(&mut debugs, &["r", "get", "mine"])[1], "<reply> NULL");
        for request in [["r", "get", "other"], ["r", "del", "mine"]] {
            let said = say(&mut debugs, &request);
            assert!(said[1].starts_with("<error> ACL failure in script: "), "{said:?}");
        }
        assert_eq!(say(&mut debugs, &["c"]), ["<endsession>", "Int(1)"]);
    }
}

/// What a session writes on a copy drives out none of the real keys, and has an end.
#[test]
fn a_copy_takes_no_memory_from_the_data() {
    // The debugger would stop a script that takes long to reach its limit.
    let limits =
        "--maxmemory 30mb --maxmemory-policy allkeys-lru --lua-memory-limit 100mb --busy-reply-threshold 60000";
    let server = ours(&limits.split(' ').collect::<Vec<_>>());
    let (mut debugs, mut asks) = (server.client(), server.client());
    for i in 0..1000 {
        asks.ok(&["SET", &i.to_string(), &"x".repeat(10_000)]);
    }
    let script = "local x = ('x'):rep(1e5)\nfor i = 1, 1e6 do\n  redis.call('set', i, x)\nend";
    debug(&mut debugs, "YES", script);
    assert_eq!(texts(&debugs.call(&["c"])), ["<endsession>"]);
    let error = crate::support::client::text(&debugs.reply());
    assert!(error.starts_with("ERR not enough memory for the copy of the data"), "{error}");
    assert_eq!(asks.call(&["DBSIZE"]), Value::Int(1000));
    assert_eq!(server.info("evicted_keys"), "0");
}

/// Runs a client with a script and what is typed; gives what it prints.
fn typed(client: &[&str], server: &Server, options: &[&str], script: &str, text: &str) -> String {
    let file = server.folder.file("script.lua");
    std::fs::write(&file, script).unwrap();
    let port = server.port.to_string();
    let mut command = Command::new(client[0]);
    command.args(&client[1..]).args(["-p", &port]).args(options).args(["--eval", &file, "k", ",", "v"]);
    command.env("TERM", "xterm").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::inherit());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap()
}

/// Each client with each server.
#[test]
fn clients_debug_as_redis_cli_does() {
    let (ours, script) =
        (ours(&[]), "local a = 1\nredis.call('set', KEYS[1], ARGV[1])\nreturn redis.call('get', KEYS[1])\n");
    let cases = [
        (&["--ldb"][..], script, "s\np\ne 'a  b' .. a\n2 s\nc\nget k\nrestart\nb 2\nc\nr get k\nquit\n"),
        (&["--ldb-sync-mode"], script, "s\nnosuch\nc\nget k\ndel k\nrestart\na\n"),
        (&["--ldb"], "return 1 +", "s\n"),
    ];
    for (options, script, text) in cases {
        let shown = typed(&[program(), "cli"], &ours, options, script, text);
        assert!(shown.starts_with("Lua debugging session started, please use:\n"), "{shown}");
        if !have("redis-cli") {
            continue;
        }
        assert_eq!(typed(&["redis-cli"], &ours, options, script, text), shown, "redis-cli with our server");
        let Some(theirs) = redis(&[]) else { continue };
        assert_eq!(typed(&["redis-cli"], &theirs, options, script, text), shown, "redis-cli with Redis");
        assert_eq!(typed(&[program(), "cli"], &theirs, options, script, text), shown, "our client with Redis");
    }
}
