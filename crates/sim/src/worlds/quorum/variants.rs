//! What a seed means in the kinds of world that dwell on one feature of a commit quorum.

use super::{Plan, Relaying};

impl Plan {
    /// A group whose replicas answer reads.
    pub fn for_local_reads(seed: u64) -> Self {
        Self::from_seed(seed).with_local_reads()
    }

    /// A group whose servers relay clients.
    pub fn for_contacts(seed: u64) -> Self {
        let mut plan = Self::from_seed(seed).with_relays();
        let sets_up_between = seed.is_multiple_of(8);
        let has_big_reads = !seed.is_multiple_of(3);
        let waits_and_watches = seed % 5 < 3;
        plan.relaying =
            plan.relaying.map(|usual| Relaying { sets_up_between, has_big_reads, waits_and_watches, ..usual });
        plan
    }

    /// A group in three zones.
    pub fn for_zones(seed: u64) -> Self {
        let plan = Self::in_one_site(seed);
        if plan.servers[0].zone.is_some() { plan } else { plan.with_zones() }
    }

    /// A group with a standby site.
    pub fn for_sites(seed: u64) -> Self {
        Self::in_one_site(seed).with_sites().perhaps_with_proxy()
    }
}
