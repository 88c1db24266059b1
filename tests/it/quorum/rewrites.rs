//! The voters of a group rewrite their append-only files at different sizes.

use crate::support::groups::shop::Shop;
use crate::support::{PATIENCE, wait_until};
use std::collections::BTreeSet;

#[test]
fn each_voter_rewrites_at_a_size_of_its_own_and_none_later_than_the_options_say() {
    let mut shop = Shop::init(3, &["--no-tls"]);
    shop.options = ["--auto-aof-rewrite-min-size", "1000000"].map(String::from).into();
    shop.found();
    let rewrites = |machine: usize| shop.info(machine, "aof_rewrites");
    wait_until(PATIENCE, || (0..3).all(|machine| shop.info(machine, "aof_rewrite_in_progress") == "0"));
    let (before, mut app, mut first_writes) = ([0, 1, 2].map(rewrites), shop.app(0), [None; 3]);
    for count in 1..=21 {
        app.ok(&["SET", "k", &"v".repeat(50_000)]);
        let offset: u64 = shop.info(shop.primary(), "master_repl_offset").parse().unwrap();
        for (machine, first) in first_writes.iter_mut().enumerate() {
            wait_until(PATIENCE, || shop.info(machine, "master_repl_offset").parse::<u64>().unwrap() >= offset);
            wait_until(PATIENCE, || {
                shop.info(machine, "aof_buffer_length") == "0" && shop.info(machine, "aof_pending_bio_fsync") == "0"
            });
            if rewrites(machine) != before[machine] {
                first.get_or_insert(count);
            }
        }
    }
    assert_eq!(first_writes.iter().flatten().collect::<BTreeSet<_>>().len(), 3, "{first_writes:?}");
}
