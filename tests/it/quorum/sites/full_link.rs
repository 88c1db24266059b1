//! A switch over a link that carries one copy of the writes, but not three (rule 46).

use super::{FAR, MAIN, Sites};
use crate::it::monitoring::get_with;
use crate::support::client::encoded;
use crate::support::data::Random;
use crate::support::waiting::{SILENCE_LIMIT, StopAtEnd};
use crate::support::{PATIENCE, wait_until};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

const WRITES_PER_S: usize = 35;
/// Compression finds no repetition that is this far back.
const RANDOM_BYTES: usize = 20_000_000;

/// Writes at a steady rate without waiting for the replies, as many independent clients do.
fn write(sites: &Sites, primary: usize, bytes_per_s: usize, is_over: &AtomicBool) {
    let (mut client, mut random) = (sites.shop.admin(primary), Random::new(1));
    let bytes: Vec<u8> = (0..RANDOM_BYTES).map(|_| random.below(256) as u8).collect();
    let values = bytes.chunks_exact(bytes_per_s / WRITES_PER_S);

    let began = Instant::now();
    for (count, value) in values.cycle().enumerate().take_while(|_| !is_over.load(Relaxed)) {
        let due = began + Duration::from_secs_f64(count as f64 / WRITES_PER_S as f64);
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        if client.raw(&encoded(&[b"SET", b"filler", value])).is_err() {
            return;
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_switch_that_overfills_the_link_is_called_off_and_the_lag_stays_visible() {
    let (sites, is_over) = (Sites::found_with(""), AtomicBool::new(false));
    sites.await_standbys(FAR);
    let (shop, primary) = (&sites.shop, sites.shop.primary());
    let header = format!("Authorization: Bearer {}\r\n", shop.read("admin.token"));
    std::thread::scope(|scope| {
        let (_stop, offset) = (StopAtEnd(&is_over), sites.number(primary, "master_repl_offset"));
        // The link carries 5 MB/s.
        scope.spawn(|| write(&sites, primary, 3_500_000, &is_over));
        wait_until(PATIENCE, || sites.number(primary, "master_repl_offset") > offset + 5_000_000);
        let mut switch = shop.spawn(&["group", "switch", "far"]);
        wait_until(PATIENCE, || {
            // It is refused while the far site is a second behind.
            if switch.has_ended() {
                switch = shop.spawn(&["group", "switch", "far"]);
            }
            shop.info(primary, "site_switching") == "1"
        });
        wait_until(SILENCE_LIMIT, || {
            let metrics = get_with(shop.port(primary) + 2, "/metrics", &header).1;
            let lag = metrics.lines().find_map(|line| line.strip_prefix("rekindle_site_lag_seconds{site=\"far\"} "));
            assert!(lag.is_some_and(|seconds| seconds.parse::<f64>().unwrap().is_finite()), "{metrics}");
            shop.info(primary, "site_switch_called_off").contains("far has fallen behind")
        });
        switch.finish().expect(1, &["called the switch off", "far has fallen behind"]);
    });
    shop.expect_log(primary, "the switch is called off and main stays active");
    wait_until(SILENCE_LIMIT, || MAIN.iter().all(|machine| sites.number(*machine, "quorum_is_voter") == 1));
    wait_until(SILENCE_LIMIT, || shop.info(primary, "site_switching") == "0");
    sites.await_standbys(FAR);
    shop.run(&["group", "switch", "far"]).expect(0, &["far is the active site now"]);
    assert_eq!(shop.info(shop.primary(), "site_switch_called_off"), "");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_voters_gather_in_one_site_although_the_writes_keep_a_slow_link_full() {
    let sites = Sites::found_with("");
    sites.await_standbys(FAR);
    for direction in &sites.link.state.out_of {
        direction.bytes_per_s.store(1_000_000, Relaxed);
    }
    let shop = &sites.shop;
    let primary = shop.primary();

    // A paused primary moves the voters, but does not hand over. So the link fills when commits need the far site.
    let mut admin = shop.admin(primary);
    admin.ok(&["CLIENT", "PAUSE", "60000", "WRITE"]);
    let votes = |machine: &usize| sites.number(*machine, "quorum_is_voter") == 1;

    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop = StopAtEnd(&is_over);
        scope.spawn(|| write(&sites, primary, 600_000, &is_over));
        wait_until(PATIENCE, || sites.number(primary, "blocked_clients") > 0);

        let switch = shop.spawn(&["group", "switch", "far"]);
        wait_until(PATIENCE, || FAR.into_iter().filter(votes).count() == 2);

        // Without a successor, no handover can come before the first writes. The spare is first, or it would get a seat.
        let mut far = FAR;
        far.sort_by_cached_key(votes);
        for machine in far {
            shop.admin(machine).ok(&["CONFIG", "SET", "replica-priority", "0"]);
        }
        // The priority travels with the next acknowledgement, and no field of the primary shows it.
        std::thread::sleep(Duration::from_millis(1200));
        admin.ok(&["CLIENT", "UNPAUSE"]);

        switch.finish().expect(1, &["called the switch off", "far has fallen behind"]);
        wait_until(SILENCE_LIMIT, || MAIN.iter().all(votes) && shop.info(primary, "site_switching") == "0");
        admin.ok(&["SET", "after", "1"]);
    });
    shop.expect_log(primary, "writes wait while the voters return");
}
