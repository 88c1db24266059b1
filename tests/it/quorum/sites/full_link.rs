//! A switch over a link that carries one copy of the writes, but not three (rule 46).

use super::{FAR, MAIN, Sites};
use crate::support::client::encoded;
use crate::support::data::Random;
use crate::support::load::{Failure, Load, Pace};
use crate::support::monitoring::get_with;
use crate::support::waiting::SILENCE_LIMIT;
use crate::support::{PATIENCE, wait_until};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const WRITES_PER_S: usize = 35;
/// Compression finds no repetition that is this far back.
const RANDOM_BYTES: usize = 20_000_000;

/// Writes at a steady rate without waiting for the replies, as many independent clients do.
fn write(sites: &Sites, primary: usize, bytes_per_s: usize) -> Load {
    let (mut client, mut random) = (sites.shop.admin(primary), Random::new(1));
    let bytes: Vec<u8> = (0..RANDOM_BYTES).map(|_| random.below(256) as u8).collect();
    let len = bytes_per_s / WRITES_PER_S;

    Load::start(Pace::PerSecond(WRITES_PER_S as u64), move |number| {
        let value = &bytes[number as usize % (RANDOM_BYTES / len) * len..][..len];
        _ = client.raw(&encoded(&[b"SET", b"filler", value]));
        Err(Failure::Unknown)
    })
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_switch_that_overfills_the_link_is_called_off_and_the_lag_stays_visible() {
    let sites = Sites::with_default_timers();
    sites.await_standbys(FAR);
    let (shop, primary) = (&sites.shop, sites.shop.primary());
    let header = format!("Authorization: Bearer {}\r\n", shop.read("admin.token"));
    let offset = sites.number(primary, "master_repl_offset");
    // The link carries 5 MB/s.
    write(&sites, primary, 3_500_000).during(|_| {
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
    let sites = Sites::with_default_timers();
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

    write(&sites, primary, 600_000).during(|_| {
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
