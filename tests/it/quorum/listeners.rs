//! No client hears of another client's write before that is committed, however slow its script is (rule 65).

use super::bad_disks::{ALL, ask, on_faulty_disks, roles, wait_for_disks, write};
use super::replies::begin;
use crate::support::client::{bulk, is_closing, text, texts};
use crate::support::faulty_disk::FaultyDisk;
use crate::support::groups::voters::Voters;
use crate::support::listening::{GHOST, SUSPENSION, has_heard, hear};
use crate::support::{Client, PATIENCE, Product, Server, free_port, ours, wait_until};
use resp::Value;

const WRITES: [&[&str]; 4] =
    [&["SET", GHOST, "1"], &["PUBLISH", "news", GHOST], &["SPUBLISH", "news", GHOST], &["RPUSH", "jobs", GHOST]];
const ENDLESS: &str = "while true do end";
const OPTIONS: [&str; 4] = ["--busy-reply-threshold", "20", "--notify-keyspace-events", "E$"];

/// `WRITES` in Lua, followed by `rest`.
fn script(rest: &str) -> String {
    let calls = WRITES.map(|words| format!("redis.call('{}')", words.join("', '")));
    format!("{} {rest}", calls.join(" "))
}

/// A transaction of these requests, this script, and one more script that is suspended.
fn transaction<'a>(before: &[&[&'a str]], script: &'a str) -> Vec<Vec<&'a str>> {
    let mut requests = vec![vec!["MULTI"]];
    requests.extend(before.iter().map(|words| words.to_vec()));
    requests.extend([vec!["EVAL", script, "0"], vec!["EVAL", SUSPENSION, "0"], vec!["EXEC"]]);
    requests
}

fn client_after(mut client: Client, lines: &[&str]) -> Client {
    for line in lines {
        let reply = client.call(&line.split(' ').collect::<Vec<_>>());
        assert!(!matches!(reply, Value::Error(_)), "{line}: {}", text(&reply));
    }
    client
}

/// A group of three, and a spare with a `primary-port`.
struct Stage {
    group: Voters,
    relay_port: u16,
}

/// One client for each way to hear of a write.
struct Listeners {
    all: Vec<(&'static str, Client)>,
    /// The clients whose invalidations go to others.
    _redirecting: Vec<Client>,
}

impl Stage {
    fn start() -> Self {
        let mut group = Voters::start(&OPTIONS);
        let relay_port = free_port();
        group.add(&[&OPTIONS[..], &["--primary-port", &relay_port.to_string()]].concat());
        group.0[3].wait_for_link();
        Self { group, relay_port }
    }

    fn primary(&self) -> &Server {
        &self.group.0[0]
    }

    fn listen(&self) -> Listeners {
        let direct = |lines: &[&str]| client_after(self.primary().client(), lines);
        let relayed = |lines: &[&str]| client_after(Client::tcp(self.relay_port).unwrap(), lines);
        let tracking = ["HELLO 3", "CLIENT TRACKING ON", "GET ghost"];

        let mut all = vec![
            ("a channel", direct(&["SUBSCRIBE news"])),
            ("a pattern", direct(&["PSUBSCRIBE n*"])),
            ("a shard channel", direct(&["SSUBSCRIBE news"])),
            ("keyspace notifications", direct(&["SUBSCRIBE __keyevent@0__:set"])),
            ("tracking", direct(&tracking)),
            ("broadcast tracking", direct(&["HELLO 3", "CLIENT TRACKING ON BCAST"])),
            ("a blocking command", begin(&self.group, self.primary(), &["BLPOP", "jobs", "0"])),
            ("a channel on primary-port", relayed(&["SUBSCRIBE news"])),
            ("tracking on primary-port", relayed(&tracking)),
        ];

        let mut redirecting = Vec::new();
        for (way, line) in
            [("a redirect in RESP2", "SUBSCRIBE __redis__:invalidate"), ("a redirect in RESP3", "HELLO 3")]
        {
            let mut target = self.primary().client();
            let Value::Int(id) = target.call(&["CLIENT", "ID"]) else { panic!("an ID is a number") };
            all.push((way, client_after(target, &[line])));
            redirecting.push(direct(&[&format!("CLIENT TRACKING ON REDIRECT {id}"), "GET ghost"]));
        }

        // It comes last, or it would see the reads above.
        all.push(("MONITOR", direct(&["MONITOR"])));
        Listeners { all, _redirecting: redirecting }
    }

    /// The voters stop running the stream, and still answer probes.
    fn stop_commits(&self) {
        for voter in &self.group.0[1..3] {
            voter.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
        }
    }

    fn resume_commits(&self) {
        for voter in &self.group.0[1..3] {
            voter.ok(&["CLIENT", "UNPAUSE"]);
        }
    }

    fn wait_for_busy(&self) {
        self.group.wait(|| self.primary().text(&["PING"]).starts_with("BUSY"));
    }

    /// Waits until a script and its transaction have run `WRITES`, and have ended. Until then `INFO` gets `BUSY`.
    fn wait_for_end(&self) {
        self.group.wait(|| self.primary().text(&["INFO", "commandstats"]).contains("cmdstat_rpush"));
    }
}

#[test]
fn every_listener_hears_of_every_kind_of_script_only_after_the_commit() {
    let stage = Stage::start();
    let primary = stage.primary();
    let slow = script(SUSPENSION);
    let library = format!("#!lua name=lib\nredis.register_function('slow', function() {slow} end)");
    assert_eq!(primary.text(&["FUNCTION", "LOAD", &library]), "lib");

    let quick = script("");
    // The name, `script-time-limit`, the requests, and whether an operator kills the script.
    let cases = [
        ("a quick script", "0", vec![vec!["EVAL", &quick, "0"]], false),
        ("EVAL", "0", vec![vec!["EVAL", &slow, "0"]], false),
        ("EVAL under a limit", "600000", vec![vec!["EVAL", &slow, "0"]], false),
        ("FCALL", "0", vec![vec!["FCALL", "slow", "0"]], false),
        ("FCALL under a limit", "600000", vec![vec!["FCALL", "slow", "0"]], false),
        ("EXEC with two scripts", "0", transaction(&[], &slow), false),
        ("EXEC that writes first, under a limit", "600000", transaction(&WRITES, SUSPENSION), false),
        ("EXEC whose script is killed at the limit", "50", transaction(&WRITES, ENDLESS), false),
        ("EXEC whose script an operator kills", "0", transaction(&WRITES, ENDLESS), true),
    ];

    let mut early = Vec::new();
    for (case, limit_ms, requests, is_killed) in cases {
        primary.ok(&["CONFIG", "SET", "script-time-limit", limit_ms]);
        primary.ok(&["CONFIG", "RESETSTAT"]);
        let mut listeners = stage.listen();
        stage.stop_commits();

        let mut caller = primary.client();
        for words in requests.iter() {
            caller.send(words);
        }
        if is_killed {
            stage.wait_for_busy();
            primary.ok(&["SCRIPT", "KILL"]);
        }
        stage.wait_for_end();
        for (way, _) in listeners.all.extract_if(.., |(_, client)| has_heard(client)) {
            early.push(format!("{case}: {way}"));
        }

        stage.resume_commits();
        for (way, client) in &mut listeners.all {
            hear(client, PATIENCE).unwrap_or_else(|error| panic!("{case}: {way}: {error}"));
        }
    }
    assert!(early.is_empty(), "heard before the commit: {early:#?}");
}

#[test]
fn listeners_are_closed_unaware_while_a_script_runs_on() {
    let stage = Stage::start();
    let primary = stage.primary();
    primary.ok(&["CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0"]);

    let mut on_replica = client_after(stage.group.0[2].client(), &["SUBSCRIBE news"]);
    let mut flooded = client_after(primary.client(), &["SUBSCRIBE flood"]);
    let mut asking = client_after(primary.client(), &["SUBSCRIBE news"]);
    let mut quitting = client_after(primary.client(), &["SUBSCRIBE news"]);
    let mut listeners = stage.listen();

    let flood = "redis.call('PUBLISH', 'flood', 'ghost') for i = 1, 1e6 do end \
        redis.call('PUBLISH', 'flood', string.rep('ghost', 3e5))";
    let mut caller = primary.client();
    caller.send(&["EVAL", &script(&format!("{flood} {ENDLESS}")), "0"]);
    stage.wait_for_busy();
    asking.send(&["PING"]);
    quitting.send(&["QUIT"]);

    let assert_closed_unaware = |way: &str, client: &mut Client| {
        let outcome = hear(client, PATIENCE);
        assert!(outcome.as_ref().is_err_and(|error| is_closing(error.kind())), "{way}: {outcome:?}");
    };
    assert_closed_unaware("over the output limit", &mut flooded);

    stage.group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
    stage.group.wait_for(1, "leading");
    listeners.all.extend([("BUSY", asking), ("QUIT", quitting)]);
    for (way, client) in &mut listeners.all {
        if *way == "tracking on primary-port" {
            // This session moves to the new primary, and is told to forget everything.
            assert_eq!(client.reply().elements(), [bulk("invalidate"), Value::Null]);
            assert_eq!(client.call(&["EXISTS", GHOST]), Value::Int(0));
        } else {
            assert_closed_unaware(way, client);
        }
    }
    assert!(!has_heard(&mut on_replica));
}

#[test]
fn a_script_delays_no_timeout_and_no_busy_reply_and_tells_its_caller_nothing() {
    let group = Voters::start(&OPTIONS);
    let primary = &group.0[0];
    let mut caller = client_after(primary.client(), &["HELLO 3", "CLIENT TRACKING ON BCAST"]);

    // On a machine that is too slow for the timeout to fall into the script, the test passes anyway.
    let mut blocked = begin(&group, primary, &["BLPOP", "other", "0.3"]);
    caller.send(&["EVAL", &script(ENDLESS), "0"]);

    assert!(blocked.reply().elements().is_empty());
    group.wait(|| primary.text(&["PING"]).starts_with("BUSY"));
    assert!(!has_heard(&mut caller));
}

#[test]
fn an_operator_can_kill_a_script_that_reads_an_uncommitted_key() {
    let group = Voters::start(&OPTIONS);
    let primary = &group.0[0];
    group.freeze_replicas();
    let _writer = begin(&group, primary, &["SET", "k", "v"]);

    let mut caller = primary.client();
    caller.send(&["EVAL", "while true do redis.call('GET', 'k') for i = 1, 1e4 do end end", "0"]);
    group.wait(|| primary.text(&["PING"]).starts_with("BUSY"));
    primary.ok(&["SCRIPT", "KILL"]);
}

#[test]
fn nobody_hears_of_a_slow_script_that_a_power_loss_undoes() {
    let mut shop = on_faulty_disks();
    shop.options = ["--notify-keyspace-events", "KA"].map(String::from).into();
    shop.found();
    wait_for_disks(&shop, &ALL);
    let [primary, first, second] = roles(&shop);

    let mut listeners = [
        client_after(shop.app(first), &["PSUBSCRIBE __keyspace@0__:*"]),
        client_after(shop.app(primary), &["SUBSCRIBE news"]),
        client_after(shop.admin(primary), &["MONITOR"]),
    ];
    for replica in [first, second] {
        shop.disks[replica].set("hang", true);
    }

    let mut caller = shop.app(primary);
    let script = "redis.call('SET','ghost',1) redis.call('PUBLISH','news','ghost') for i=1,1e7 do end";
    caller.send(&["EVAL", script, "0"]);
    wait_until(PATIENCE, || shop.admin(primary).text(&["INFO", "commandstats"]).contains("cmdstat_eval:"));
    for replica in [first, second] {
        shop.disks[replica].wait_for_hanging_sync();
    }

    ALL.into_iter().for_each(|machine| shop.kill(machine));
    for listener in &mut listeners {
        hear(listener, PATIENCE).unwrap_err();
    }

    for replica in [first, second] {
        shop.disks[replica].set("hang", false);
        shop.disks[replica].lose_power(shop.file(replica, "data/appendonlydir").as_ref());
    }
    shop.use_default_timers();
    shop.start(&[first, second]);
    write(&shop, first, "later", "v");
    let exists = ["EVAL", "return tostring(redis.call('EXISTS', 'ghost'))", "0"];
    wait_until(PATIENCE, || ask(&shop, first, &exists).is_some_and(|count| count == "0"));
}

#[test]
fn without_a_group_or_a_sync_for_each_write_a_script_reports_its_progress() {
    let server = ours(&["--appendonly", "yes", "--appendfsync", "everysec"]);
    let mut subscriber = client_after(server.client(), &["SUBSCRIBE news"]);

    let mut caller = server.client();
    caller.send(&["EVAL", "redis.call('PUBLISH', 'news', 'begun') while true do end", "0"]);
    assert_eq!(texts(&subscriber.reply()), ["message", "news", "begun"]);
}

#[test]
fn without_a_group_the_messages_of_a_slow_script_wait_for_its_sync() {
    let disk = FaultyDisk::new();
    let options = [&OPTIONS[..], &["--appendonly", "yes", "--appendfsync", "always"]].concat();
    let mut server = Server::prepare(Product::Ours, &options);
    server.env = disk.env();
    server.restart();
    server.ok(&["SET", "k", "v"]);
    let mut subscriber = client_after(server.client(), &["SUBSCRIBE news"]);

    disk.set("hang", true);
    let mut caller = server.client();
    caller.send(&["EVAL", &script(SUSPENSION), "0"]);
    wait_until(PATIENCE, || server.text(&["INFO", "commandstats"]).contains("cmdstat_rpush"));
    disk.wait_for_hanging_sync();
    assert!(!has_heard(&mut subscriber));

    disk.set("hang", false);
    hear(&mut subscriber, PATIENCE).unwrap();
}
