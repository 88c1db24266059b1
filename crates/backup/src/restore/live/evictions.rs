//! Counts the keys that primaries evict during a restore. A target that is too small accepts every write, and drops
//! other keys for it.

use client::Info;
use client::listing::Address;
use std::collections::BTreeMap;

/// The count outlasts a failover, because the successor has deleted the evicted keys too.
#[derive(Debug, Default)]
pub struct Evictions {
    /// The last `evicted_keys` of each process, by its run ID, and whether it was a primary then.
    last: BTreeMap<String, (u64, bool)>,
    counted: Option<(Address, u64)>,
}

impl Evictions {
    /// Takes an `INFO` with the sections `stats` and `replication`.
    pub fn note(&mut self, address: &Address, run_id: &str, info: &Info) {
        let (now, is_primary) = (info.get("evicted_keys").parse().unwrap_or(0), info.is_primary());
        let Some((before, was_primary)) = self.last.insert(run_id.to_owned(), (now, is_primary)) else { return };
        // `CONFIG RESETSTAT` lowers the figure.
        let keys = now.checked_sub(before).unwrap_or(now);
        if keys > 0 && (is_primary || was_primary) {
            let earlier = self.counted.take().map_or(0, |(_, keys)| keys);
            self.counted = Some((address.clone(), earlier.saturating_add(keys)));
        }
    }

    /// What has been evicted so far does not matter.
    pub fn forget(&mut self) {
        self.counted = None;
    }

    /// The last primary that has evicted keys, and how many all have.
    pub fn counted(&self) -> Option<(Address, u64)> {
        self.counted.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_primary_evicts_meanwhile_counts_through_failovers() {
        for (reports, expected) in [
            (&[("a", "master", 5), ("b", "slave", 9), ("b", "master", 9)][..], None),
            (&[("a", "master", 5), ("b", "slave", 0), ("a", "master", 7), ("b", "master", 0)], Some(2)),
            (&[("a", "master", 5), ("a", "slave", 6)], Some(1)),
            (&[("a", "master", 5), ("b", "slave", 1), ("b", "slave", 4)], None),
            (&[("a", "master", 5), ("a", "master", 6), ("a", "master", 2)], Some(3)),
        ] {
            let mut evictions = Evictions::default();
            for (run_id, role, keys) in reports {
                let info = Info::parse(&format!("role:{role}\nevicted_keys:{keys}"));
                evictions.note(&Address::parse("host:1").unwrap(), run_id, &info);
            }
            assert_eq!(evictions.counted().map(|(_, keys)| keys), expected, "{reports:?}");
        }
    }
}
