//! What the data of a member in a standby site must be: committed, and complete up to the time that the member names.

use super::check::{Checker, Record};
use super::store::{Store, Version};
use crate::Time;
use std::collections::{BTreeMap, BTreeSet};

/// The Unix time at which a world begins, milliseconds.
pub const UNIX_ORIGIN_MS: i64 = 1_700_000_000_000;

/// What a server is, and what it says of its data.
#[derive(Clone, Copy, Debug)]
pub struct Claim<'a> {
    pub server: usize,
    pub id: &'a str,
    pub site: &'a str,
    /// It has all writes that were acknowledged before this Unix time.
    pub until_ms: Option<i64>,
    pub is_candidate: bool,
}

/// What the checker remembers about answers and standbys, by the group's place.
#[derive(Debug, Default)]
pub struct Standbys {
    /// When a reply first showed each version.
    answers: BTreeMap<usize, Vec<(Time, Version)>>,
    /// The most that a standby has had, and the latest epoch that was won by then.
    furthest: BTreeMap<usize, (Version, u64)>,
    /// The groups in which a standby has fetched as a candidate. Such data need not be committed.
    exempt: BTreeSet<usize>,
}

impl Standbys {
    pub fn note_answer(&mut self, now: Time, group: usize, shown: Version) {
        self.answers.entry(group).or_default().push((now, shown));
    }

    /// All that a group has answered before this Unix time.
    pub fn answered_before(&self, group: usize, unix_ms: i64) -> Version {
        let mut answers = self.answers.get(&group).into_iter().flatten();
        answers.rfind(|(at, _)| UNIX_ORIGIN_MS + (*at as i64) < unix_ms).map_or(Version::EMPTY, |(_, version)| *version)
    }

    /// What the winner of an epoch must have because a standby has it.
    pub fn due_in(&self, group: usize, epoch: u64) -> Version {
        self.furthest.get(&group).filter(|(_, since)| epoch > *since).map_or(Version::EMPTY, |(version, _)| *version)
    }
}

/// Whether a record makes a standby of the member.
fn makes_standby(record: &Record, claim: Claim) -> bool {
    let active = record.text.split_once(" deed=sites:").and_then(|(_, sites)| sites.split(',').next());
    active.is_some_and(|active| active != claim.site) && record.voters.iter().all(|(id, _)| id != claim.id)
}

impl Checker {
    /// A server has run a part of the stream, or has taken a full sync.
    pub fn judge_standby(&mut self, claim: Claim, store: &Store) {
        let (Some(group), Some(number), server) = (self.group_of(store), store.record, claim.server) else { return };
        let record = &self.records[number];
        // A member gets the stream like a voter as soon as a primary has appended a record that makes its site active.
        let is_ahead = |later: &&Record| later.group == group && !self.tree.includes(store.version, later.version);
        let has_sites = |later: &&Record| later.text.contains(" deed=sites:");
        let mut coming = self.records[number..].iter().filter(is_ahead).filter(has_sites);
        if !makes_standby(record, claim) || coming.any(|later| !makes_standby(later, claim)) {
            return;
        }
        if claim.is_candidate {
            self.standbys.exempt.insert(group);
        }
        if self.standbys.exempt.contains(&group) {
            return;
        }
        // `FORCE` commits all that its server has, also what an election had undone.
        let is_forced_in = |forced: usize| {
            self.overrules(forced, record)
                && self.tree.includes(self.records[self.groups[forced].latest_win].version, store.version)
        };
        let is_committed_by_force = (0..self.groups.len()).any(is_forced_in);
        let won = &self.records[self.groups[group].latest_win];
        if is_committed_by_force {
            return;
        }
        if won.epoch > record.epoch && !self.tree.includes(won.version, store.version) {
            return self.fail(format!("server {server} is a standby, and has data that a later winner lacks"));
        }
        let furthest = self.standbys.furthest.entry(group).or_insert((Version::EMPTY, 0));
        if !self.tree.includes(furthest.0, store.version) {
            *furthest = (store.version, won.epoch);
        }
        if let Some(until_ms) = claim.until_ms {
            self.counts.standby_claims += 1;
            if !self.tree.includes(store.version, self.standbys.answered_before(group, until_ms)) {
                self.fail(format!("server {server} lacks a write that was answered before the time that it names"));
            }
        }
    }
}
