//! Ordinary heavy clients beside a full cache: they cost no more keys than on Valkey, and none of them is closed.

use crate::support::client::{encoded, text};
use crate::support::groups::shop::Shop;
use crate::support::load::{self, Pace};
use crate::support::{Client, PATIENCE, Server, newest, ours, wait_until};
use resp::Value;
use std::thread;
use std::time::Duration;

/// The length of most values. With its key, such a value takes about as much memory here as on Valkey.
const VALUE_BYTES: usize = 900;
/// The keys that the heavy clients use. They have no expiry, and so are never evicted.
const WORKING_KEYS: usize = 1000;
/// A slow client takes this long, which is more than the second after which a client without progress has stalled.
const SLOWLY: Duration = Duration::from_millis(1500);
/// In how many steps it does its work.
const STEPS: usize = 30;

#[derive(Clone, Copy, Debug)]
enum Load {
    /// Short `SET`s, all written before the first reply is read, as redis-py does.
    WholeWrites,
    /// The same with `GET`s.
    WholeReads,
    /// The same with `GET`s whose replies fill the kernel's buffers, and then long `SET`s.
    WholeReadsThenWrites,
    /// Several clients whose pipelines alternate between reading a very long value and writing, so that both sides of them wait.
    MixedPipelines,
    /// A bulk load, with a window of unanswered requests.
    NewKeys,
    /// Clients in `KEYS`, beside one that replaces the working keys.
    BigReaders,
    /// Subscribers that read a tenth of the messages while those are published.
    SlowSubscribers,
}

const LOADS: [Load; 7] = [
    Load::WholeWrites,
    Load::WholeReads,
    Load::WholeReadsThenWrites,
    Load::MixedPipelines,
    Load::NewKeys,
    Load::BigReaders,
    Load::SlowSubscribers,
];

/// A server or a group that is a cache.
struct Cache<'a> {
    /// The operator's connection to the primary.
    admin: Client,
    connect: &'a (dyn Fn() -> Client + Sync),
    /// Multiplies `maxmemory` and the loads.
    scale: usize,
}

/// What a load has cost.
#[derive(Clone, Copy, Debug)]
struct Cost {
    /// The keys of the full cache.
    keys: i64,
    evicted: i64,
}

fn number(admin: &mut Client, field: &str) -> i64 {
    admin.text(&["INFO"]).lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')?.parse().ok()).unwrap()
}

fn take_replies(client: &mut Client, count: usize) {
    for _ in 0..count {
        let reply = client.reply();
        assert!(!matches!(reply, Value::Error(_) | Value::Null), "{}", text(&reply));
    }
}

fn working_key(at: usize) -> Vec<u8> {
    format!("work:{}", at % WORKING_KEYS).into_bytes()
}

fn long_writes(count: usize) -> Vec<Vec<u8>> {
    (0..count).map(|at| encoded(&[b"SET", &working_key(at), &[b'w'; VALUE_BYTES]])).collect()
}

fn reads(count: usize) -> Vec<Vec<u8>> {
    (0..count).map(|at| encoded(&[b"GET", &working_key(at)])).collect()
}

/// Requests that add so many keys which may be evicted.
fn additions(prefix: &str, count: usize) -> Vec<Vec<u8>> {
    let add = |at| encoded(&[b"SET", format!("{prefix}:{at}").as_bytes(), &[b'v'; VALUE_BYTES], b"EX", b"9999"]);
    (0..count).map(add).collect()
}

fn pipeline(client: &mut Client, requests: &[Vec<u8>]) {
    client.raw(&requests.concat()).unwrap();
    take_replies(client, requests.len());
}

fn write_slowly_then_read(mut client: Client, requests: &[Vec<u8>]) {
    for step in requests.chunks(requests.len().div_ceil(STEPS)) {
        client.raw(&step.concat()).unwrap();
        thread::sleep(SLOWLY / STEPS as u32);
    }
    take_replies(&mut client, requests.len());
}

impl Cache<'_> {
    fn heavy_client(&self) -> Client {
        let mut client = (self.connect)();
        client.ok(&["CLIENT", "SETNAME", "heavy"]);
        client
    }

    /// Adds keys until the first is evicted.
    fn fill(&mut self) {
        let maxmemory = format!("{}mb", 32 * self.scale);
        self.admin.ok(&["CONFIG", "SET", "maxmemory", &maxmemory, "maxmemory-policy", "volatile-lru"]);
        wait_until(PATIENCE, || !self.admin.text(&["CLIENT", "LIST"]).contains("name=heavy"));
        pipeline(&mut self.admin, &long_writes(WORKING_KEYS));
        let evicted = number(&mut self.admin, "evicted_keys");
        while number(&mut self.admin, "evicted_keys") == evicted {
            let prefix = number(&mut self.admin, "total_commands_processed").to_string();
            pipeline(&mut self.admin, &additions(&prefix, 200));
        }
    }

    fn cost_of(&mut self, load: Load) -> Cost {
        self.fill();
        let Value::Int(keys) = self.admin.call(&["DBSIZE"]) else { panic!("a size is a number") };
        let before = number(&mut self.admin, "evicted_keys");
        let mut bystander = (self.connect)();
        // It must get no `OOM`. Valkey also evicts only when a command runs.
        let writes = load::Load::start(Pace::PauseMs(50), move |_| {
            bystander.ok(&["SET", "bystander", "1"]);
            Ok(1)
        });
        writes.during(|_| self.run(load, &format!("bulk{before}")));
        Cost { keys, evicted: number(&mut self.admin, "evicted_keys") - before }
    }

    fn run(&self, load: Load, new_prefix: &str) {
        let scale = self.scale;
        match load {
            Load::WholeWrites => {
                // The replies are so short that only the larger scale fills the kernel's buffers.
                let write = |at| encoded(&[b"SET", format!("short:{}", at % 1000).as_bytes(), b"0123456789"]);
                let requests: Vec<_> = (0..12_000 * scale.pow(3)).map(write).collect();
                write_slowly_then_read(self.heavy_client(), &requests);
            }
            Load::WholeReads => write_slowly_then_read(self.heavy_client(), &reads(12_000 * scale)),
            Load::WholeReadsThenWrites => {
                write_slowly_then_read(self.heavy_client(), &[reads(8000), long_writes(10_000 * scale)].concat());
            }
            Load::MixedPipelines => {
                let pair = [encoded(&[b"GET", b"long"]), encoded(&[b"SET", b"written", &vec![b'w'; 40_000]])];
                let requests: Vec<_> = pair.iter().cycle().take(160 * scale).cloned().collect();
                self.heavy_client().ok(&["SET", "long", &"l".repeat(200_000)]);
                thread::scope(|scope| {
                    for _ in 0..3 {
                        let (client, requests) = (self.heavy_client(), &requests);
                        scope.spawn(move || write_slowly_then_read(client, requests));
                    }
                });
            }
            Load::NewKeys => {
                let (mut client, mut unanswered) = (self.heavy_client(), 0);
                for window in additions(new_prefix, 6000 * scale).chunks(1000) {
                    client.raw(&window.concat()).unwrap();
                    take_replies(&mut client, std::mem::replace(&mut unanswered, window.len()));
                }
                take_replies(&mut client, unanswered);
            }
            Load::BigReaders => {
                let (mut readers, mut writer) = (Vec::new(), self.heavy_client());
                readers.resize_with(12 * scale, || self.heavy_client());
                for reader in &mut readers {
                    reader.send(&["KEYS", "*1"]);
                    pipeline(&mut writer, &long_writes(WORKING_KEYS / 2));
                }
                for reader in &mut readers {
                    take_replies(reader, 1);
                }
            }
            Load::SlowSubscribers => self.publish_to_slow_subscribers(),
        }
    }

    fn publish_to_slow_subscribers(&self) {
        const MESSAGES_PER_STEP: usize = 10;
        let (mut subscribers, mut publisher) = (Vec::new(), self.heavy_client());
        subscribers.resize_with(2 * self.scale, || self.heavy_client());
        for subscriber in &mut subscribers {
            subscriber.call(&["SUBSCRIBE", "news"]);
        }
        let messages = vec![encoded(&[b"PUBLISH", b"news", &vec![b'm'; 40_000]]); MESSAGES_PER_STEP];
        for _ in 0..STEPS {
            pipeline(&mut publisher, &messages);
            for subscriber in &mut subscribers {
                take_replies(subscriber, 1);
            }
            thread::sleep(SLOWLY / STEPS as u32);
        }
        for subscriber in &mut subscribers {
            take_replies(subscriber, STEPS * (MESSAGES_PER_STEP - 1));
        }
    }
}

fn costs(admin: Client, connect: &(dyn Fn() -> Client + Sync), scale: usize) -> [Cost; LOADS.len()] {
    let mut cache = Cache { admin, connect, scale };
    LOADS.map(|load| cache.cost_of(load))
}

fn costs_on_server(server: &Server, scale: usize) -> [Cost; LOADS.len()] {
    let port = server.port;
    costs(server.client(), &|| Client::tcp(port).unwrap(), scale)
}

/// Whose port for applications the clients of a group use.
#[derive(Clone, Copy, Debug)]
pub enum Entrance {
    Primary,
    Replica,
}

pub fn compare_with_valkey(scale: usize, entrances: &[Entrance]) {
    let Some(valkey) = newest("valkey-server") else { return };
    let (theirs, rows) = thread::scope(|scope| {
        let theirs = scope.spawn(|| costs_on_server(&Server::start(valkey, &[]), scale));
        let single = scope.spawn(|| costs_on_server(&ours(&[]), scale));
        let shop = Shop::founded(3, &[]);
        let primary = shop.primary();
        let mut rows = Vec::new();
        for entrance in entrances {
            let machine = match entrance {
                Entrance::Primary => primary,
                Entrance::Replica => (primary + 1) % 3,
            };
            rows.push((format!("a group's {entrance:?}"), costs(shop.admin(primary), &|| shop.app(machine), scale)));
        }
        rows.push(("a single server".to_owned(), single.join().unwrap()));
        (theirs.join().unwrap(), rows)
    });
    for (place, costs) in rows {
        for ((load, Cost { keys, evicted }), theirs) in LOADS.iter().zip(costs).zip(theirs) {
            let row = format!("{load:?} on {place}: {evicted} of {keys} keys, on Valkey {}", theirs.evicted);
            println!("{row}");
            assert!(evicted <= theirs.evicted + keys / 20, "{row}");
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn heavy_clients_cost_no_more_keys_than_on_valkey() {
    compare_with_valkey(1, &[Entrance::Replica]);
}

#[test]
fn a_client_that_asks_for_large_replies_and_never_reads_costs_few_keys() {
    let server = ours(&[]);
    let connect = || Client::tcp(server.port).unwrap();
    Cache { admin: server.client(), connect: &connect, scale: 1 }.fill();
    let (keys, before, mut client) = (server.int(&["DBSIZE"]), server.number("evicted_keys"), connect());
    client.raw(&reads(20_000).concat()).unwrap();
    // Its buffers count once it has stalled.
    wait_until(PATIENCE, || server.number("evicted_keys") > before + keys / 50);
    server.ok(&["SET", "other", "1"]);
    assert!(server.number("evicted_keys") < before + keys / 10);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_backlog_of_a_group_leaves_a_small_cache_its_keys() {
    let shop = Shop::founded(3, &[]);
    let (primary, mut admin) = (shop.primary(), shop.admin(shop.primary()));
    let wait_for_backlog = |bytes: usize| {
        wait_until(PATIENCE, || (0..3).all(|machine| shop.info(machine, "repl_backlog_size") == bytes.to_string()));
    };
    let rewrite_keys = |admin: &mut Client| {
        for _ in 0..18 {
            pipeline(admin, &long_writes(WORKING_KEYS));
        }
    };
    // The backlog is larger than the new limit at first, and would be so again afterwards.
    rewrite_keys(&mut admin);
    let limit = encoded(&[b"CONFIG", b"SET", b"maxmemory", b"16mb", b"maxmemory-policy", b"allkeys-lru"]);
    pipeline(&mut admin, &[limit, encoded(&[b"SET", b"next", b"1"])]);
    wait_for_backlog(512 << 10);
    rewrite_keys(&mut admin);
    assert_eq!(number(&mut admin, "evicted_keys"), 0);

    let warning = "leaves little room for keys";
    assert!(!shop.log(primary).contains(warning));
    admin.ok(&["CONFIG", "SET", "repl-backlog-size", "64mb"]);
    admin.ok(&["CONFIG", "SET", "maxmemory", "96mb"]);
    wait_for_backlog(64 << 20);
    wait_until(PATIENCE, || (0..3).all(|machine| shop.log(machine).contains(warning)));
    let doctor = shop.spawn(&["doctor"]);
    doctor.wait_for("backlog-too-large");

    admin.call(&["SHARED", "RESET", "repl-backlog-size"]);
    wait_for_backlog(3 << 20);
}
