//! Sessions with receipts notice nothing of a disk that fails on the primary alone, if another voter can take over.

use crate::support::client::text;
use crate::support::faulty_disk::FaultyDisk;
use crate::support::groups::nodes::flat;
use crate::support::groups::shop::{Running, Shop};
use crate::support::monitoring::get;
use crate::support::time_bounds::expect_within;
use crate::support::{Client, PATIENCE, free_range, wait_until};
use std::time::{Duration, Instant};

const MACHINES: [usize; 3] = [0, 1, 2];

/// A group from `rekindle init` on disks that can fail, and its proxy.
struct Setup {
    _proxy: Running,
    proxy_port: u16,
    shop: Shop,
    /// The machine that leads at first.
    primary: usize,
}

impl Setup {
    fn start(failover_after_ms: u32) -> Self {
        let mut shop = Shop::init(3, &[]);
        shop.disks = MACHINES.map(|_| FaultyDisk::new()).into();
        shop.found();
        let primary = shop.primary();

        // A voter counts only when its first rewrite has ended, and it has synced the rest.
        let has_files = |machine: &usize| shop.info(*machine, "aof_rewrite_in_progress") == "0";
        wait_until(PATIENCE, || MACHINES.iter().all(has_files));
        let mut admin = shop.admin(primary);
        admin.ok(&["SET", "synced", "1"]);
        admin.call(&["WAITAOF", "1", "2", "0"]);
        wait_until(PATIENCE, || shop.info(primary, "quorum_survives_primary_loss") == "1");

        let admin_port = free_range(2);
        let proxy_port = admin_port + 1;
        let proxy = shop.spawn(&["proxy", "shop/app", "--port", &proxy_port.to_string()]);
        wait_until(PATIENCE, || get(admin_port, "/readyz").0 == 200);

        for machine in MACHINES {
            shop.admin(machine).ok(&["CONFIG", "SET", "quorum-failover-after", &failover_after_ms.to_string()]);
        }
        Self { _proxy: proxy, proxy_port, shop, primary }
    }

    /// One session through the proxy, and one through a replica's `primary-port`.
    fn sessions(&self) -> [(&'static str, Client); 2] {
        let through_proxy = Client::tcp(self.proxy_port).unwrap().logged_in("app", &self.shop.read("app.password"));
        [("proxy", through_proxy.unwrap()), ("replica", self.shop.app((self.primary + 1) % 3))]
    }

    fn set_full(&self, machine: usize, is_full: bool) {
        self.shop.disks[machine].set("full", is_full);
    }

    fn await_failed_append(&self) {
        wait_until(PATIENCE, || self.shop.info(self.primary, "aof_last_write_status") == "err");
    }
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Write,
    Script,
    Transaction,
    Ping,
}

impl Kind {
    const ALL: [Self; 4] = [Self::Write, Self::Script, Self::Transaction, Self::Ping];

    fn requests(self, key: &str) -> String {
        match self {
            Self::Write => format!("INCR {key}\r\n"),
            Self::Script => format!("EVAL \"return redis.call('INCR', KEYS[1])\" 1 {key}\r\n"),
            Self::Transaction => format!("MULTI\r\nINCR {key}\r\nEXEC\r\n"),
            Self::Ping => "PING\r\n".into(),
        }
    }

    /// The replies when the requests run for this time, from 1 on.
    fn replies(self, time: usize) -> Vec<String> {
        match self {
            Self::Write | Self::Script => vec![time.to_string()],
            Self::Transaction => vec!["OK".into(), "QUEUED".into(), format!("[{time}]")],
            Self::Ping => vec!["PONG".into()],
        }
    }
}

/// A session for each kind of request and each kind of relay, with the key that it increments.
struct Callers {
    sessions: Vec<(Kind, String, Client)>,
    times: usize,
}

impl Callers {
    /// Each has had one reply, so it has its link.
    fn connect(setup: &Setup, name: &str) -> Self {
        let mut callers = Self { sessions: Vec::new(), times: 0 };
        for kind in Kind::ALL {
            for (relay, session) in setup.sessions() {
                callers.sessions.push((kind, format!("{name}:{relay}:{kind:?}"), session));
            }
        }

        callers.send();
        assert_eq!(callers.surprises(), [""; 0]);
        callers
    }

    fn send(&mut self) {
        self.times += 1;
        for (kind, key, session) in &mut self.sessions {
            session.raw(kind.requests(key).as_bytes()).unwrap();
        }
    }

    /// Reads the replies, and describes those that a healthy server would not give.
    fn surprises(&mut self) -> Vec<String> {
        let mut surprises = Vec::new();
        for (kind, key, session) in &mut self.sessions {
            let expected = kind.replies(self.times);
            let mut read = || session.try_reply().map_or_else(|error| error.to_string(), |reply| flat(&reply));
            let replies: Vec<String> = expected.iter().map(|_| read()).collect();
            if replies != expected {
                surprises.push(format!("{key}: {replies:?}"));
            }
        }
        surprises
    }
}

/// Fills the primary's disk. Requests find that out, and others follow when the primary knows it. Then `meanwhile` runs.
#[track_caller]
fn assert_unnoticed(setup: &Setup, meanwhile: impl FnOnce()) {
    let [mut early, mut late] = ["early", "late"].map(|name| Callers::connect(setup, name));

    setup.set_full(setup.primary, true);
    early.send();
    setup.await_failed_append();
    late.send();
    meanwhile();
    assert_eq!([early.surprises(), late.surprises()].concat(), [""; 0]);

    // The next numbers show that no write has run twice.
    for callers in [&mut early, &mut late] {
        callers.send();
        assert_eq!(callers.surprises(), [""; 0]);
    }
}

#[test]
fn sessions_move_without_an_error_from_a_primary_whose_disk_is_full() {
    let setup = Setup::start(2000);
    assert_unnoticed(&setup, || ());
    assert_ne!(setup.shop.primary(), setup.primary);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn sessions_continue_without_an_error_if_the_disk_recovers_and_the_ordinary_port_gets_errors() {
    let setup = Setup::start(8000);
    let epoch = setup.shop.info(setup.primary, "quorum_epoch");
    let mut ordinary = setup.shop.connect(setup.shop.port(setup.primary), "app").unwrap();

    assert_unnoticed(&setup, || {
        let error = ordinary.text(&["SET", "ordinary", "1"]);
        assert!(error.starts_with("MISCONF"), "{error}");

        std::thread::sleep(Duration::from_secs(1));
        setup.set_full(setup.primary, false);
    });
    assert_eq!(setup.shop.primary(), setup.primary);
    assert_eq!(setup.shop.info(setup.primary, "quorum_epoch"), epoch);
}

/// A wait for a successor would last longer than a test allows for an error.
const LONG_FAILOVER_MS: u32 = 20_000;

/// Fills these disks, and asserts that sessions get errors once the primary knows whether a majority can store writes.
#[track_caller]
fn assert_errors(setup: &Setup, full_machines: &[usize], can_store: bool) {
    let sessions = setup.sessions();
    for machine in full_machines {
        setup.set_full(*machine, true);
    }

    // Only a write shows that a disk is full.
    let mut discoverer = setup.shop.admin(setup.primary);
    discoverer.send(&["SET", "unstored", "1"]);
    setup.await_failed_append();
    wait_until(PATIENCE, || (setup.shop.info(setup.primary, "quorum_can_store") == "1") == can_store);

    for (relay, mut session) in sessions {
        session.set_limit(Duration::from_millis(u64::from(LONG_FAILOVER_MS / 2)));
        let asked = Instant::now();
        let error = text(&session.call(&["SET", relay, "1"]));
        assert!(error.starts_with("MISCONF") || error.starts_with("NOREPLICAS"), "{relay}: {error}");
        expect_within(Duration::from_secs(1), asked.elapsed(), "the error");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn writes_get_errors_from_a_full_primary_while_another_voter_is_down() {
    let mut setup = Setup::start(LONG_FAILOVER_MS);
    setup.shop.kill((setup.primary + 2) % 3);
    wait_until(2 * PATIENCE, || setup.shop.info(setup.primary, "quorum_voters_up") == "2");
    assert_errors(&setup, &[setup.primary], false);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn writes_get_errors_from_a_full_primary_without_automatic_failover() {
    let setup = Setup::start(0);
    assert_errors(&setup, &[setup.primary], true);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn writes_get_errors_while_all_disks_are_full() {
    assert_errors(&Setup::start(LONG_FAILOVER_MS), &MACHINES, false);
}

/// The client of a write that runs, and that no majority can store, would not learn its outcome.
#[test]
#[ignore = "runs in .ci/nightly"]
fn the_successor_of_a_full_primary_runs_no_write_while_the_third_voter_is_down() {
    let mut setup = Setup::start(1000);
    let successor = (setup.primary + 1) % 3;
    setup.shop.kill((setup.primary + 2) % 3);
    wait_until(2 * PATIENCE, || setup.shop.info(setup.primary, "quorum_voters_up") == "2");
    let [(_, mut session), _] = setup.sessions();

    setup.set_full(setup.primary, true);
    let mut discoverer = setup.shop.admin(setup.primary);
    discoverer.send(&["SET", "unstored", "1"]);
    setup.await_failed_append();

    wait_until(2 * PATIENCE, || {
        let has_taken_over = setup.shop.info(successor, "quorum_state") == "leading";
        let error = text(&session.call(&["INCR", "counter"]));
        assert!(error.starts_with("MISCONF") || error.starts_with("NOREPLICAS"), "{error}");
        has_taken_over
    });
    assert_eq!(flat(&session.call(&["EXISTS", "counter"])), "0", "a refused write has run");
}
