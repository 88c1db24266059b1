//! A switch over a link that carries one copy of the writes, but not three (rule 46).

use super::{FAR, MAIN, Sites};
use crate::it::monitoring::get_with;
use crate::support::client::encoded;
use crate::support::data::Random;
use crate::support::waiting::{SILENCE_LIMIT, StopAtEnd};
use crate::support::{PATIENCE, wait_until};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// The link carries 5 MB/s.
const BYTES_PER_S: f64 = 3.5e6;
const VALUE_BYTES: usize = 100_000;

/// Writes at a steady rate without waiting for the replies, as many independent clients do.
fn write(sites: &Sites, primary: usize, is_over: &AtomicBool) {
    let (mut client, mut random) = (sites.shop.admin(primary), Random::new(1));
    // Compression finds no repetition that is further back than its window.
    let values: Vec<Vec<u8>> = (0..200).map(|_| (0..VALUE_BYTES).map(|_| random.below(256) as u8).collect()).collect();
    let began = Instant::now();
    for (count, value) in values.iter().cycle().enumerate().take_while(|_| !is_over.load(Relaxed)) {
        let due = began + Duration::from_secs_f64((count * VALUE_BYTES) as f64 / BYTES_PER_S);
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
        scope.spawn(|| write(&sites, primary, &is_over));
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
    assert!(shop.log(primary).contains("the switch is called off and main stays active"));
    wait_until(SILENCE_LIMIT, || MAIN.iter().all(|machine| sites.number(*machine, "quorum_is_voter") == 1));
    wait_until(SILENCE_LIMIT, || shop.info(primary, "site_switching") == "0");
    sites.await_standbys(FAR);
    shop.run(&["group", "switch", "far"]).expect(0, &["far is the active site now"]);
    assert_eq!(shop.info(shop.primary(), "site_switch_called_off"), "");
}
