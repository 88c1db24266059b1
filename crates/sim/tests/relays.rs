//! A relay among strangers.

use relay::mutants::{self, Mutant};
use sim::relays::run;

const SEEDS: u64 = 100;

#[test]
fn no_write_leaves_its_group_when_a_stranger_has_the_primarys_address() {
    sim::kinds::must_hold("relays", 1..=SEEDS);
}

#[test]
fn a_relay_that_trusts_the_address_is_found_with_each_kind_of_stranger() {
    let found: Vec<String> =
        mutants::with(Mutant::TrustsAddress, || (1..=SEEDS).filter_map(|seed| run(seed).err()).collect());
    for stranger in ["OtherQuorum", "Standalone", "Redis"] {
        assert!(found.contains(&format!("a write reaches a stranger: {stranger}")), "{stranger}");
    }
}
