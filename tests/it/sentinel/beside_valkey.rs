//! The same files and the same troubles, with Rekindle and with Valkey, each under its own sentinels. Rekindle's
//! protections may cost at most two seconds of service, and must lose no more writes.

use crate::support::client::texts;
use crate::support::data::{JSON_KEYS, fill_with_json};
use crate::support::load::{Load, Pace, Reconnecting};
use crate::support::proxy::{Proxy, Route};
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::small_disk::SmallDisk;
use crate::support::stalled_backup::StalledBackup;
use crate::support::time_bounds::expect_within;
use crate::support::{Client, PATIENCE, Product, Server, free_port, holds_within, newest, wait_until};
use std::time::Duration;
use std::{fs, thread};

const ALLOWED_DELAY: Duration = Duration::from_secs(2);
/// Valkey's sentinels need up to 20 s for some repairs.
const SETTLING: Duration = Duration::from_secs(60);
const SNAPSHOTS: &str = "save 3600 1\n";
const APPENDS: &str = "appendonly yes\n";
const PASSWORD: &str = "requirepass secret\n";
/// The sentinels replace a primary that is away.
const SOON_MS: u32 = 1000;
/// The sentinels outwait a restart.
const LATE_MS: u32 = 30_000;

struct Situation {
    name: &'static str,
    server_lines: &'static str,
    sentinel_lines: &'static str,
    down_after_ms: u32,
    /// Each server has 10 MB of data on a volume of 26 MB.
    has_tight_disks: bool,
    /// The sentinels cannot save their files.
    has_full_sentinel_disk: bool,
    /// The others reach the first server through a port that it does not know, as with `docker -p`.
    has_published_port: bool,
    play: fn(&mut Setup),
}

impl Situation {
    const fn new(name: &'static str, server_lines: &'static str, down_after_ms: u32, play: fn(&mut Setup)) -> Self {
        Self {
            name,
            server_lines,
            sentinel_lines: "",
            down_after_ms,
            has_tight_disks: false,
            has_full_sentinel_disk: false,
            has_published_port: false,
            play,
        }
    }

    const fn with_password(self) -> Self {
        Self { sentinel_lines: PASSWORD, ..self }
    }

    const fn on_full_sentinel_disk(self) -> Self {
        Self { has_full_sentinel_disk: true, ..self }
    }

    const fn behind_published_port(self) -> Self {
        Self { has_published_port: true, ..self }
    }

    const fn on_tight_disks(self) -> Self {
        Self { has_tight_disks: true, ..self }
    }
}

const SITUATIONS: [Situation; 27] = [
    Situation::new("the primary dies", SNAPSHOTS, SOON_MS, |setup| setup.lose(0)),
    Situation::new("it crashes back to a snapshot", SNAPSHOTS, LATE_MS, |setup| setup.crash(0)),
    Situation::new("it crashes back to its append-only file", APPENDS, LATE_MS, |setup| setup.crash(0)),
    Situation::new("it crashes back to nothing", "save \"\"\n", LATE_MS, crash_without_files),
    Situation::new("it restarts cleanly", SNAPSHOTS, LATE_MS, |setup| setup.restart(0)),
    Situation::new("it freezes until it is replaced", SNAPSHOTS, SOON_MS, freeze_until_replaced),
    Situation::new("all servers crash", APPENDS, LATE_MS, crash_all_servers),
    Situation::new("everything restarts cleanly", SNAPSHOTS, LATE_MS, restart_everything),
    Situation::new("it restarts without sentinels", SNAPSHOTS, LATE_MS, restart_without_sentinels),
    Situation::new("password: it crashes while a replica is away", APPENDS, LATE_MS, crash_without_replica)
        .with_password(),
    Situation::new("password: it restarts after a replica has moved", SNAPSHOTS, LATE_MS, restart_after_a_move)
        .with_password(),
    Situation::new("password: it returns after a failover", SNAPSHOTS, SOON_MS, return_after_failover).with_password(),
    Situation::new("it returns under a new address", SNAPSHOTS, SOON_MS, return_under_new_address),
    Situation::new("it dies during a long first sync", SNAPSHOTS, SOON_MS, die_during_long_sync),
    Situation::new("a forced failover", SNAPSHOTS, LATE_MS, |setup| setup.force_failover(0)),
    Situation::new("a forced failover during a long load", SNAPSHOTS, LATE_MS, force_during_load),
    Situation::new("the same while a replica is away", SNAPSHOTS, LATE_MS, |setup| {
        setup.servers[2].kill();
        wait_until(PATIENCE, || setup.sentinels[0].list("REPLICAS").iter().any(|known| known["flags"] != "slave"));
        force_during_load(setup);
    }),
    Situation::new("a forced failover while it is frozen", SNAPSHOTS, LATE_MS, force_while_frozen),
    Situation::new("tight disks: it crashes and gets its role back", SNAPSHOTS, SOON_MS, regain_role).on_tight_disks(),
    Situation::new("tight disks: the same after a restart", SNAPSHOTS, LATE_MS, |setup| {
        setup.restart(0);
        wait_until(SETTLING, || setup.servers[0].info("connected_slaves") == "2");
        for sentinel in &setup.sentinels {
            sentinel.ok(&["SENTINEL", "SET", NAME, "down-after-milliseconds", &SOON_MS.to_string()]);
        }
        regain_role(setup);
    })
    .on_tight_disks(),
    Situation::new("it dies while the sentinels' disk is full", SNAPSHOTS, SOON_MS, |setup| setup.lose(0))
        .on_full_sentinel_disk(),
    Situation::new("the first day's files return, its own first", SNAPSHOTS, LATE_MS, |setup| {
        restore_files(setup, [0, 1, 2])
    }),
    Situation::new("the first day's files return, its own last", SNAPSHOTS, LATE_MS, |setup| {
        restore_files(setup, [2, 1, 0])
    }),
    Situation::new("it returns, and restarts without its list of sentinels", SNAPSHOTS, SOON_MS, restart_after_return),
    Situation::new("JSON is synced to a volume of 20 MB", SNAPSHOTS, LATE_MS, sync_json_to_small_volume),
    Situation::new("a backup's pipe stalls under heavy writes", SNAPSHOTS, LATE_MS, stall_backup),
    Situation::new("published port: it restarts while a replica is away", SNAPSHOTS, LATE_MS, |setup| {
        setup.servers[2].kill();
        setup.restart(0);
    })
    .behind_published_port(),
];

/// After a failover, a tool writes all files anew and restarts the servers in this order, and then the sentinels.
fn restore_files(setup: &mut Setup, order: [usize; 3]) {
    setup.force_failover(0);
    setup.settle();

    // A sentinel of Valkey that has never seen the old primary as a replica would demote it right after its restart.
    // Valkey's servers would then follow each other for good, and there would be nothing to compare with.
    for sentinel in &setup.sentinels {
        wait_until(SETTLING, || sentinel.list("REPLICAS").iter().all(|known| known["role-reported"] == "slave"));
    }

    for server in order {
        setup.servers[server].shutdown(&[]);
        fs::write(&setup.servers[server].options[0], &setup.first_files.servers[server]).unwrap();
        setup.servers[server].restart();
    }
    for sentinel in &mut setup.sentinels {
        sentinel.shutdown(&[]);
    }
    for (sentinel, file) in setup.sentinels.iter_mut().zip(&setup.first_files.sentinels) {
        fs::write(&sentinel.options[0], file).unwrap();
        sentinel.restart();
    }
}

/// Without the list, only its configuration file can tell the old primary its role.
fn restart_after_return(setup: &mut Setup) {
    return_after_failover(setup);
    setup.settle();
    wait_until(PATIENCE, || fs::read_to_string(&setup.servers[0].options[0]).unwrap().contains("replicaof"));

    setup.servers[0].shutdown(&[]);
    _ = fs::remove_file(setup.servers[0].sentinels_file());
    setup.servers[0].restart();
    assert!(setup.servers[0].text(&["SET", "late", "1"]).starts_with("READONLY"));
}

fn sync_json_to_small_volume(setup: &mut Setup) {
    let Some(disk) = SmallDisk::of_megabytes(20) else { return };
    setup.servers[0].ok(&["CONFIG", "SET", "rdbcompression", "yes"]);
    fill_with_json(&setup.servers[0]);

    let file = setup.servers[2].options[0].clone();
    setup.servers[2].kill();
    setup.servers[2].restart_with(&[&file, "--dir", &disk.0.file(""), "--rdbcompression", "yes", "--appendonly", "no"]);
    setup.servers[2].wait_for_link();
    assert!(setup.servers[2].int(&["DBSIZE"]) > JSON_KEYS);
    setup.disks.push(disk);
}

fn stall_backup(setup: &mut Setup) {
    let backup = StalledBackup::begin(&setup.servers[0]);
    backup.outlast_heavy_writes(&setup.servers[0]);
    assert!(backup.finish(), "{}", setup.servers[0].log());
}

fn crash_without_files(setup: &mut Setup) {
    setup.servers[0].kill();
    fs::remove_file(setup.servers[0].folder.file("dump.rdb")).unwrap();
    setup.servers[0].restart();
}

fn freeze_until_replaced(setup: &mut Setup) {
    setup.servers[0].freeze();
    setup.wait_for_successor_of(0);
    setup.servers[0].thaw();
}

fn crash_all_servers(setup: &mut Setup) {
    for server in &mut setup.servers {
        server.kill();
    }
    for server in &mut setup.servers {
        server.restart();
    }
}

fn restart_everything(setup: &mut Setup) {
    for sentinel in &mut setup.sentinels {
        sentinel.shutdown(&[]);
    }
    for server in &mut setup.servers {
        server.shutdown(&[]);
    }

    for server in &mut setup.servers {
        server.restart();
    }
    for sentinel in &mut setup.sentinels {
        sentinel.restart();
    }
}

fn restart_without_sentinels(setup: &mut Setup) {
    setup.sentinels.clear();
    setup.restart(0);
}

fn crash_without_replica(setup: &mut Setup) {
    setup.servers[2].kill();
    setup.crash(0);
}

fn restart_after_a_move(setup: &mut Setup) {
    setup.servers[2].kill();
    setup.servers[2].port = free_port();
    setup.servers[2].restart();
    setup.servers[2].wait_for_link();

    setup.restart(0);
}

fn return_after_failover(setup: &mut Setup) {
    setup.lose(0);
    setup.servers[0].restart();
}

/// A chart's script asks the sentinels whom the new pod is to follow.
fn return_under_new_address(setup: &mut Setup) {
    setup.lose(0);

    let file = setup.servers[0].options[0].clone();
    let primary = setup.sentinels[0].primary_port().to_string();
    setup.servers[0].port = free_port();
    setup.servers[0].restart_with(&[&file, "--replicaof", "127.0.0.1", &primary]);
    setup.servers[0].wait_for_link();
}

fn die_during_long_sync(setup: &mut Setup) {
    setup.servers[0].ok(&["CONFIG", "SET", "rdb-key-save-delay", "100000"]);
    setup.servers[2].kill();
    fs::remove_file(setup.servers[2].folder.file("dump.rdb")).unwrap();
    setup.servers[2].restart();
    wait_until(PATIENCE, || setup.servers[2].info("master_sync_in_progress") == "1");

    setup.lose(0);
}

fn force_during_load(setup: &mut Setup) {
    let file = setup.servers[0].options[0].clone();
    setup.servers[0].shutdown(&[]);
    let slow = ["--key-load-delay", "15000", "--loading-process-events-interval-bytes", "1024"];
    setup.servers[0].spawn_with(&[&[file.as_str()], &slow[..]].concat());
    wait_until(PATIENCE, || Client::tcp(setup.servers[0].port).is_ok() && setup.servers[0].info("loading") == "1");
    wait_until(PATIENCE, || setup.sentinels[0].primary("flags") == "master");

    setup.force_failover(0);
}

fn force_while_frozen(setup: &mut Setup) {
    setup.servers[0].freeze();
    setup.force_failover(0);
    setup.servers[0].thaw();
}

/// The first primary needs a full sync after its crash, and must still be able to save when it is promoted again.
fn regain_role(setup: &mut Setup) {
    setup.lose(0);
    let successor = setup.primary();
    for _ in 0..20 {
        setup.servers[successor].ok(&["SET", "filler", &"x".repeat(100_000)]);
    }
    setup.servers[successor].call(&["DEL", "filler"]);

    setup.servers[0].restart();
    wait_until(SETTLING, || setup.servers[0].info("master_link_status") == "up");
    setup.servers[0].ok(&["CONFIG", "SET", "replica-priority", "1"]);
    let is_preferred = |sentinel: &Sentinel| {
        sentinel.list("REPLICAS").iter().any(|known| known["slave-priority"] == "1" && known["flags"] == "slave")
    };
    // Valkey's leader ends its failover only after that full sync, and would report the wrong primary meanwhile.
    let port = setup.servers[successor].port.to_string();
    wait_until(SETTLING, || setup.sentinels.iter().all(|sentinel| sentinel.primary("port") == port));
    wait_until(SETTLING, || setup.sentinels.iter().all(is_preferred));

    setup.lose(successor);
    assert_eq!(setup.primary(), 0);
    setup.servers[0].save();
}

/// Three servers and three sentinels. The first server begins as the primary.
struct Setup {
    servers: Vec<Server>,
    sentinels: Vec<Sentinel>,
    first_files: Files,
    /// Leads to the first server, if that has a published port.
    published: Option<Proxy>,
    disks: Vec<SmallDisk>,
}

/// The configuration files, as the operator has written them.
#[derive(Default)]
struct Files {
    servers: Vec<String>,
    sentinels: Vec<String>,
}

impl Setup {
    fn start(product: Product, situation: &Situation) -> Option<Self> {
        let mut servers: Vec<Server> = Vec::new();
        let mut disks = Vec::new();
        let mut first_files = Files::default();
        let mut published = None;
        let mut first_port = 0;
        for _ in 0..3 {
            let mut lines = format!("{}rdbcompression no\nrepl-backlog-size 1mb\n", situation.server_lines);
            lines += "repl-diskless-sync-delay 0\nenable-debug-command yes\n";
            if !servers.is_empty() {
                lines += &format!("replicaof 127.0.0.1 {first_port}\n");
            }
            if situation.has_tight_disks {
                let disk = SmallDisk::of_megabytes(26)?;
                lines += &format!("dir {}\n", disk.0.path().display());
                disks.push(disk);
            }

            let mut server = Server::prepare(product, &[]);
            let file = server.folder.file("redis.conf");
            fs::write(&file, &lines).unwrap();
            first_files.servers.push(lines);
            server.restart_with(&[&file]);
            if servers.is_empty() {
                let port = server.port;
                published = situation.has_published_port.then(|| Proxy::start(move |_| Route::to(port)));
                first_port = published.as_ref().map_or(port, |proxy| proxy.port);
            }
            servers.push(server);
        }

        let value_bytes = if situation.has_tight_disks { "50000" } else { "1000" };
        for replica in &servers[1..] {
            replica.wait_for_link();
        }
        let script = "for n = 1, 200 do redis.call('SET', 'data:' .. n, string.rep('x', ARGV[1])) end";
        servers[0].call(&["EVAL", script, "0", value_bytes]);
        for server in &servers {
            if server.port != servers[0].port {
                server.wait_for_offset_of(&servers[0]);
            }
            server.save();
        }

        let lines = format!(
            "{}sentinel monitor {NAME} 127.0.0.1 {} 2\nsentinel down-after-milliseconds {NAME} {}\n\
             sentinel failover-timeout {NAME} 5000\n",
            situation.sentinel_lines, first_port, situation.down_after_ms
        );
        let sentinels = if situation.has_full_sentinel_disk {
            let disk = SmallDisk::of_megabytes(1)?;
            let sentinels = Sentinel::start_on_full_disk(product, &lines, &disk);
            disks.push(disk);
            sentinels
        } else {
            let mut sentinels: Vec<Sentinel> = (0..3).map(|_| Sentinel::prepare(product, &lines)).collect();
            for sentinel in &mut sentinels {
                first_files.sentinels.push(sentinel.file());
                sentinel.restart();
            }
            sentinels
        };
        for sentinel in &sentinels {
            sentinel.wait_to_know(2, 2);
        }
        Some(Self { servers, sentinels, first_files, published, disks })
    }

    /// The port under which the others know a server.
    fn port_of(&self, server: usize) -> u16 {
        match &self.published {
            Some(proxy) if server == 0 => proxy.port,
            Some(_) | None => self.servers[server].port,
        }
    }

    /// An application that asks the first sentinel, and uses the last address while that is away.
    fn application(&self) -> Reconnecting {
        let sentinel_port = self.sentinels[0].port;
        let mut port = self.servers[0].port;
        let ask = move || {
            let mut sentinel = Client::tcp(sentinel_port).ok()?;
            // A sentinel without a password refuses this, and still answers.
            sentinel.try_call(&["AUTH", "secret"]).ok()?;
            let named = sentinel.try_call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAME]).ok()?;
            texts(&named).get(1)?.parse().ok()
        };

        Reconnecting::new(move |_| {
            port = ask().unwrap_or(port);
            let client = Client::tcp(port).ok()?;
            client.set_limit(Duration::from_millis(500));
            Some(client)
        })
    }

    /// The server that the first sentinel names.
    fn primary(&self) -> usize {
        let port = self.sentinels.first().map_or(self.port_of(0), Sentinel::primary_port);
        (0..self.servers.len()).find(|server| self.port_of(*server) == port).unwrap()
    }

    fn wait_for_successor_of(&self, server: usize) {
        let old = self.servers[server].port;
        wait_until(SETTLING, || self.sentinels.iter().all(|sentinel| sentinel.primary_port() != old));
    }

    fn lose(&mut self, server: usize) {
        self.servers[server].kill();
        self.wait_for_successor_of(server);
    }

    fn crash(&mut self, server: usize) {
        self.servers[server].kill();
        self.servers[server].restart();
    }

    fn restart(&mut self, server: usize) {
        self.servers[server].shutdown(&[]);
        self.servers[server].restart();
    }

    fn force_failover(&mut self, primary: usize) {
        self.sentinels[0].ok(&["SENTINEL", "FAILOVER", NAME]);
        self.wait_for_successor_of(primary);
    }

    /// Waits until each running server follows the one that the sentinels name.
    fn settle(&self) {
        let is_settled = holds_within(SETTLING, || {
            let named = self.primary();
            let primary = &self.servers[named];
            let mut others = self.servers.iter().filter(|server| server.launched() && server.port != primary.port);
            let follows = |server: &Server| {
                server.info("master_port") == self.port_of(named).to_string()
                    && server.info("master_link_status") == "up"
            };
            primary.launched() && primary.info("role") == "master" && others.all(follows)
        });
        assert!(is_settled, "{}", self.servers.iter().map(Server::log).collect::<Vec<_>>().join("\n"));
    }
}

#[derive(Debug)]
struct Outcome {
    longest_pause: Duration,
    lost: usize,
}

fn run(product: Product, situation: &Situation) -> Option<Outcome> {
    let mut setup = Setup::start(product, situation)?;
    let load = Load::of_keys(Pace::PauseMs(10), "write:", setup.application());
    load.wait_for_more(100);

    (situation.play)(&mut setup);
    setup.settle();
    load.wait_for_more_within(SETTLING, 50);

    let record = load.stop();
    let lost = record.lost_keys("write:", setup.servers[setup.primary()].client()).len();
    Some(Outcome { longest_pause: record.longest_pause(), lost })
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn writes_resume_about_as_soon_as_with_valkey_and_no_more_are_lost() {
    let Some(valkey) = newest("valkey-server") else { return };
    let mut rows = Vec::new();
    // SITUATION=WORDS runs only the situations whose names have these words.
    let wanted = std::env::var("SITUATION").unwrap_or_default();
    for situation in SITUATIONS.iter().filter(|situation| situation.name.contains(&wanted)) {
        let outcomes = thread::scope(|scope| {
            let runs = [Product::Ours, valkey].map(|product| scope.spawn(move || run(product, situation)));
            runs.map(|run| run.join().expect(situation.name))
        });
        let [Some(ours), Some(theirs)] = outcomes else { continue };

        println!("{}: Rekindle {ours:.1?}, Valkey {theirs:.1?}", situation.name);
        rows.push((situation.name, ours, theirs));
    }

    assert!(!rows.is_empty(), "no situation has run");
    for (name, ours, theirs) in rows {
        assert!(ours.lost <= theirs.lost, "{name}: {} writes are lost, and {} with Valkey", ours.lost, theirs.lost);
        expect_within(theirs.longest_pause + ALLOWED_DELAY, ours.longest_pause, name);
    }
}
