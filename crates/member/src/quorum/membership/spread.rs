//! How the voters are spread over the zones, and which change would improve that (rule 39).
//!
//! A server without a zone may be in any zone. So it is the last choice, and never counts as a survivor. In a group without zones only the
//! priorities decide.

use crate::quorum::formats::record::Id;

/// What the loss of one zone would do to a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZoneLoss {
    /// No voter names a zone, or this server is not the primary.
    NoZones,
    /// The group would keep serving, whichever zone is lost.
    Survived,
    /// The group would stop if this zone were lost. The name is empty if that depends on where the voters without a zone are.
    Stops(String),
}

/// Orders the values of `replica-priority`: the lowest rank is the best, and the priority 0 is the worst.
pub fn rank(priority: u32) -> u32 {
    priority.wrapping_sub(1)
}

/// Where a voter or a spare is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placement<'a> {
    pub id: Id,
    pub zone: &'a str,
    pub priority: u32,
}

/// Some voters, as their primary sees them.
#[derive(Clone, Debug)]
pub struct Spread<'a> {
    primary: Id,
    voters: Vec<Placement<'a>>,
}

impl<'a> Spread<'a> {
    pub fn new(primary: Id, voters: Vec<Placement<'a>>) -> Self {
        Self { primary, voters }
    }

    /// How many of the voters are in this zone.
    fn voters_in(&self, zone: &str) -> usize {
        self.voters.iter().filter(|voter| voter.zone == zone).count()
    }

    /// How bad a zone is for one more voter. No zone is the worst.
    pub fn crowding(&self, zone: &str) -> usize {
        if zone.is_empty() { usize::MAX } else { self.voters_in(zone) }
    }

    /// The voter with the highest value is the first to go: it is in the fullest zone, and has the worst priority there.
    pub fn dispensability(&self, id: Id) -> Option<(usize, u32)> {
        let voter = self.voters.iter().find(|voter| voter.id == id)?;
        Some((self.crowding(voter.zone), rank(voter.priority)))
    }

    /// The voter that should give its place to `spare`, if any. That is so if the voters would be spread better. If the primary
    /// `hands_over` to better priorities, it is also so for a spare that beats all voters and spreads them no worse.
    pub fn gives_way_to(&self, spare: Placement<'a>, hands_over: bool) -> Option<Id> {
        if self.voters.iter().any(|voter| voter.zone.is_empty() != spare.zone.is_empty()) {
            // While only some servers name their zones, any change could make the spread worse.
            return None;
        }
        let mut longer = self.clone();
        longer.voters.push(spare);
        let others = longer.voters.iter().filter(|voter| voter.id != self.primary);
        let surplus =
            others.max_by_key(|voter| longer.dispensability(voter.id)).filter(|voter| voter.id != spare.id)?;
        let is_spread_better = self.voters_in(surplus.zone) > self.voters_in(spare.zone) + 1;
        let is_best = self.voters.iter().all(|voter| rank(spare.priority) < rank(voter.priority));
        (is_spread_better || hands_over && is_best).then_some(surplus.id)
    }

    /// What the loss of a zone would do, if these are the voters that are up, and the primary is in `primary_zone`.
    pub fn zone_loss(&self, majority: usize, primary_zone: &str) -> ZoneLoss {
        if self.voters.iter().all(|voter| voter.zone.is_empty()) {
            return ZoneLoss::NoZones;
        }
        let critical_zone = |counts_unnamed: bool| {
            let stops = |zone: &&str| {
                let survives = |voter: &&Placement| voter.zone != *zone && (counts_unnamed || !voter.zone.is_empty());
                let survivors = || self.voters.iter().filter(survives);
                let loses_primary = *zone == primary_zone || primary_zone.is_empty() && !counts_unnamed;
                survivors().count() < majority || loses_primary && survivors().all(|voter| voter.priority == 0)
            };
            let zones = self.voters.iter().map(|voter| voter.zone).chain([primary_zone]);
            zones.filter(|zone| !zone.is_empty()).filter(stops).max_by_key(|zone| self.voters_in(zone))
        };
        match (critical_zone(true), critical_zone(false)) {
            (Some(zone), _) => ZoneLoss::Stops(zone.to_owned()),
            (None, Some(_)) => ZoneLoss::Stops(String::new()),
            (None, None) => ZoneLoss::Survived,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Servers such as `a` or `b7`: a zone, and a priority if that is not 100. `-` is no zone. The first server is the primary.
    fn placements(text: &str) -> Vec<Placement<'_>> {
        let mut all = Vec::new();
        for (at, word) in text.split(' ').enumerate() {
            let (zone, priority) = word.split_at(1);
            all.push(Placement {
                id: Id(at as u64),
                zone: zone.trim_matches('-'),
                priority: priority.parse().unwrap_or(100),
            });
        }
        all
    }

    #[test]
    fn a_voter_gives_way_for_a_better_spread_or_for_the_best_priority() {
        // The last server is the spare.
        for (servers, hands_over, expected) in [
            ("a a a b", false, Some(2)),
            ("a a200 a b", false, Some(1)),
            ("a a b c", false, Some(1)),
            ("a a b b", false, None),
            ("a b c a", false, None),
            ("a a a b b c", false, Some(2)),
            ("a a b b c c", false, None),
            ("a a b b c -", false, None),
            ("a b c -10", true, None),
            ("a - - a", false, None),
            ("- - - -", false, None),
            ("- - - -10", false, None),
            ("- - - -10", true, Some(2)),
            ("- -10 - -10", true, None),
            ("a b c b10", true, Some(1)),
            ("a b c a10", true, None),
            ("a b c d0", true, None),
        ] {
            let mut voters = placements(servers);
            let spare = voters.pop().unwrap();
            assert_eq!(Spread::new(Id(0), voters).gives_way_to(spare, hands_over), expected.map(Id), "{servers}");
        }
    }

    #[test]
    fn a_zone_is_critical_if_no_majority_or_no_candidate_is_outside_it() {
        let stops = |zone: &str| ZoneLoss::Stops(zone.into());
        for (voters_up, majority, expected) in [
            ("- - -", 2, ZoneLoss::NoZones),
            ("a b c", 2, ZoneLoss::Survived),
            ("a a a", 2, stops("a")),
            ("a b b", 2, stops("b")),
            ("a - -", 2, stops("")),
            ("a b -", 2, stops("")),
            ("a a -", 2, stops("a")),
            ("a b c d -", 3, ZoneLoss::Survived),
            ("a b0 c0", 2, stops("a")),
            ("a a b b c", 3, ZoneLoss::Survived),
            ("a b b c", 3, stops("b")),
        ] {
            let voters = placements(voters_up);
            assert_eq!(Spread::new(Id(0), voters).zone_loss(majority, "a"), expected, "{voters_up}");
        }
    }
}
