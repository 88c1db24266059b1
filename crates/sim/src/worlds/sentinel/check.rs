//! The checkers: what must never be, judged by what went over the wire, what was synced and what sentinels said they did.
//!
//! They share no code with Sentinel: `INFO`, hellos and the configuration are read here by simpler means.
//!
//! | property | how it is seen |
//! |---|---|
//! | one vote in an epoch, whatever crashes | votes answered on the wire; a leader's own vote |
//! | one leader in an epoch | `+elected-leader` with the epoch of the fail-over |
//! | one primary for a configuration epoch | every sentinel's view after every event, every hello |
//! | nothing is shown before it is synced | epochs in hellos, votes and requests, against the durable file |
//! | a promoted replica follows the rules | `+selected-slave`, against what `INFO` told that sentinel |
//!
//! A sentinel whose disk fails shows epochs that are not synced. If it then crashes, those epochs are not judged. After a
//! sentinel has got its first day's file back, no epoch is.

use crate::{Time, Violation};
use std::collections::{BTreeMap, BTreeSet};

/// What a sentinel was told of a server by `INFO`.
#[derive(Clone, Debug)]
struct Told {
    at: Time,
    role: String,
    priority: i64,
    offset: u64,
    run_id: String,
    replid: String,
    /// The history before, and the first offset that is not part of it.
    before: (String, u64),
    /// `master_repl_offset`.
    end: u64,
    /// Nothing where it has had no primary since it started.
    link_down_ms: Option<u64>,
    /// It refuses a promotion meanwhile.
    is_loading: bool,
}

impl Told {
    /// How far its data is from the primary's history: that one, the one before, another one.
    fn distance(&self, primary: Option<&Told>) -> u8 {
        let Some(primary) = primary else { return 0 };
        let is = |id: &str, name: &str| id == name && !id.trim_matches('0').is_empty();
        match () {
            () if primary.replid == self.replid => 0,
            () if is(&primary.replid, &self.before.0) && self.before.1 >= primary.end => 0,
            () if is(&primary.before.0, &self.replid) => 1,
            () => 2,
        }
    }
}

/// What a sentinel's file says, as far as it is synced.
#[derive(Clone, Copy, Debug, Default)]
struct Durable {
    current_epoch: u64,
    config_epoch: u64,
    leader_epoch: u64,
}

/// A choice of a replica, as seen from outside.
#[derive(Clone, Debug)]
pub struct Choice<'a> {
    /// The sentinel that chose.
    pub sentinel: usize,
    /// The server that it chose.
    pub chosen: usize,
    /// The one to be replaced.
    pub primary: usize,
    /// `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// How long the primary, which it holds for down, has not answered it; `None`: it is up.
    pub down_for_ms: Option<u64>,
    /// The primary runs but began with nothing: only replicas that still have the data may be chosen.
    pub data_lost: bool,
    /// No server is a primary or hears one: how long links are down tells nothing.
    pub nobody_leads: bool,
    /// How old an `INFO` may be.
    pub info_age_ms: u64,
    /// Servers that were surely fit, too: up and connected for this sentinel.
    pub others: &'a [usize],
}

/// Collects observations and finds contradictions.
#[derive(Debug, Default)]
pub struct Checker {
    votes: BTreeMap<(String, u64), String>,
    leaders: BTreeMap<u64, String>,
    primaries: BTreeMap<u64, String>,
    told: BTreeMap<(usize, usize), Told>,
    /// The history that each server had last told each sentinel of before it restarted.
    told_before_restart: BTreeMap<(usize, usize), String>,
    /// The primary that each sentinel's own failover has replaced, until the sentinel switches.
    replaced: BTreeMap<usize, usize>,
    durable: BTreeMap<usize, Durable>,
    /// The sentinels whose last save has failed.
    failing: BTreeSet<usize>,
    /// The sentinels that have had a failed save since they started.
    forgetful: BTreeSet<usize>,
    /// One of those has crashed in this epoch.
    forgotten_epoch: u64,
    /// What was found.
    pub violations: Vec<Violation>,
    /// Not to be judged in tests of other properties.
    pub allow_unsynced: bool,
    /// The same.
    pub allow_two_leaders: bool,
}

impl Checker {
    fn fail(&mut self, at: Time, what: String) {
        self.violations.push(Violation { at, what });
    }

    /// A sentinel was seen to vote.
    pub fn vote(&mut self, at: Time, voter: &str, epoch: u64, leader: &str) {
        let first = self.votes.entry((voter.into(), epoch)).or_insert_with(|| leader.into());
        if first != leader && epoch > self.forgotten_epoch {
            let what = format!("two votes in epoch {epoch}: {voter} voted for {first} and for {leader}");
            self.fail(at, what);
        }
    }

    /// A sentinel says that it was elected.
    pub fn elected(&mut self, at: Time, leader: &str, epoch: u64) {
        let first = self.leaders.entry(epoch).or_insert_with(|| leader.into());
        if first != leader && epoch > self.forgotten_epoch && !self.allow_two_leaders {
            let what = format!("two leaders in epoch {epoch}: {first} and {leader}");
            self.fail(at, what);
        }
    }

    /// A sentinel has, or tells, this configuration. Epoch 0 is what users wrote.
    pub fn configuration(&mut self, at: Time, epoch: u64, primary: &str) {
        if epoch <= self.forgotten_epoch {
            return;
        }
        let first = self.primaries.entry(epoch).or_insert_with(|| primary.into());
        if first != primary {
            let what = format!("two primaries with configuration epoch {epoch}: {first} and {primary}");
            self.fail(at, what);
        }
    }

    /// A sentinel's file is on the disk.
    pub fn synced(&mut self, sentinel: usize, text: &str) {
        let value = |option: &str| {
            let line = text.lines().find_map(|l| l.strip_prefix("sentinel ").and_then(|l| l.strip_prefix(option)));
            line.and_then(|l| l.split(' ').next_back()).and_then(|v| v.parse().ok()).unwrap_or(0)
        };
        let durable = Durable {
            current_epoch: value("current-epoch"),
            config_epoch: value("config-epoch"),
            leader_epoch: value("leader-epoch"),
        };
        self.durable.insert(sentinel, durable);
        self.failing.remove(&sentinel);
    }

    /// A sentinel's save has failed.
    pub fn save_failed(&mut self, sentinel: usize) {
        self.failing.insert(sentinel);
        self.forgetful.insert(sentinel);
    }

    fn must_sync_first(&self, sentinel: usize) -> bool {
        !self.allow_unsynced && !self.failing.contains(&sentinel)
    }

    /// A hello leaves a sentinel.
    pub fn hello(&mut self, at: Time, sentinel: usize, message: &str) {
        let parts: Vec<&str> = message.split(',').collect();
        let number = |i: usize| parts.get(i).and_then(|p| p.parse::<u64>().ok()).unwrap_or(u64::MAX);
        let (epoch, config_epoch) = (number(3), number(7));
        self.configuration(at, config_epoch, &format!("{}:{}", parts[5], parts[6]));
        let durable = self.durable.get(&sentinel).copied().unwrap_or_default();
        if self.must_sync_first(sentinel) && (epoch > durable.current_epoch || config_epoch > durable.config_epoch) {
            self.fail(at, format!("sentinel {sentinel} shows an epoch before it is synced: {message}, {durable:?}"));
        }
    }

    /// A vote leaves a sentinel.
    pub fn shown_vote(&mut self, at: Time, sentinel: usize, epoch: u64) {
        let durable = self.durable.get(&sentinel).copied().unwrap_or_default();
        if self.must_sync_first(sentinel) && epoch > durable.leader_epoch {
            self.fail(
                at,
                format!("sentinel {sentinel} shows its vote in epoch {epoch} before it is synced, {durable:?}"),
            );
        }
    }

    /// A request for a vote, or a question, leaves a sentinel.
    pub fn shown_epoch(&mut self, at: Time, sentinel: usize, epoch: u64) {
        let durable = self.durable.get(&sentinel).copied().unwrap_or_default();
        if self.must_sync_first(sentinel) && epoch > durable.current_epoch {
            self.fail(at, format!("sentinel {sentinel} shows epoch {epoch} before it is synced, {durable:?}"));
        }
    }

    /// A sentinel was told `INFO` of a server.
    pub fn info(&mut self, at: Time, sentinel: usize, server: usize, text: &str) {
        let value = |name: &str| {
            text.split("\r\n").find_map(|l| l.strip_prefix(name).and_then(|l| l.strip_prefix(':'))).unwrap_or("")
        };
        let seconds: i64 = value("master_link_down_since_seconds").parse().unwrap_or(0);
        let told = Told {
            at,
            role: value("role").into(),
            priority: value("slave_priority").parse().unwrap_or(100),
            offset: value("slave_repl_offset").parse().unwrap_or(0),
            run_id: value("run_id").into(),
            replid: value("master_replid").into(),
            before: (value("master_replid2").into(), value("second_repl_offset").parse().unwrap_or(0)),
            end: value("master_repl_offset").parse().unwrap_or(0),
            link_down_ms: u64::try_from(seconds).map(|s| s * 1000).ok(),
            is_loading: value("loading") == "1",
        };
        let earlier = self.told.insert((sentinel, server), told);
        if let Some(earlier) = earlier.filter(|earlier| earlier.run_id != value("run_id")) {
            self.told_before_restart.insert((sentinel, server), earlier.replid);
        }
    }

    /// The history of the server's process before the present one, as the sentinel has last heard it.
    pub fn history_before_restart(&self, sentinel: usize, server: usize) -> Option<&str> {
        self.told_before_restart.get(&(sentinel, server)).map(String::as_str)
    }

    /// Whether a server other than `server` has last told the sentinel of an offset after `end` in this history.
    pub fn was_told_of_more(&self, sentinel: usize, server: usize, replid: &str, end: u64) -> bool {
        let mut others = self.told.iter().filter(|((listener, other), _)| *listener == sentinel && *other != server);
        others.any(|(_, told)| told.replid == replid && told.end > end)
    }

    /// A sentinel has crashed in this epoch: it knows nothing of what it was told.
    pub fn forget(&mut self, sentinel: usize, epoch: u64) {
        if self.forgetful.remove(&sentinel) {
            self.forgotten_epoch = self.forgotten_epoch.max(epoch);
        }
        self.told.retain(|(s, _), _| *s != sentinel);
        self.told_before_restart.retain(|(s, _), _| *s != sentinel);
        self.replaced.remove(&sentinel);
    }

    /// A sentinel has lost its file, and with it its votes and its peers. No epoch can be judged from now on.
    pub fn file_is_lost(&mut self) {
        self.forgotten_epoch = u64::MAX;
    }

    /// A sentinel has promoted a replica in place of this primary.
    pub fn replaced(&mut self, sentinel: usize, primary: usize) {
        self.replaced.insert(sentinel, primary);
    }

    /// A sentinel has switched to another primary: it keeps only what that one has said as a primary. If its own
    /// failover has just replaced that server, those words may be from the server's former term, and go too.
    pub fn switched(&mut self, sentinel: usize, primary: Option<usize>) {
        let replaced = self.replaced.remove(&sentinel);
        let kept = if primary == replaced { None } else { primary };
        self.told.retain(|(s, server), told| *s != sentinel || (Some(*server) == kept && told.role == "master"));
    }

    /// A sentinel chose a replica.
    pub fn selected(&mut self, at: Time, choice: &Choice) {
        let told = |server: usize| self.told.get(&(choice.sentinel, server));
        let Some(chosen) = told(choice.chosen).cloned() else {
            return self.fail(at, format!("chose a replica that it knows nothing of: {choice:?}"));
        };
        let link_limit = choice.down_after_ms * 10 + choice.down_for_ms.unwrap_or(0);
        let mut wrong = Vec::new();
        if chosen.priority == 0 {
            wrong.push("its priority is 0".to_owned());
        }
        if at - chosen.at > choice.info_age_ms {
            wrong.push(format!("its INFO is {} ms old", at - chosen.at));
        }
        // Whoever has had no primary since it started may be all that is left when the primary is down.
        let is_linked = |t: &Told| t.link_down_ms.map_or(choice.down_for_ms.is_some(), |ms| ms <= link_limit);
        if !is_linked(&chosen) && !choice.nobody_leads {
            wrong.push(format!("it was disconnected for {:?} ms", chosen.link_down_ms));
        }
        let primary = told(choice.primary);
        for other in choice.others {
            let Some(other) = told(*other).filter(|o| o.role == "slave" && o.priority != 0 && !o.is_loading) else {
                continue;
            };
            let fresh = at - other.at <= choice.info_age_ms && is_linked(other) && !choice.nobody_leads;
            // What a replica said before it heard of the loss does not show that it still has the data.
            if choice.data_lost && (other.replid != chosen.replid || other.at < chosen.at) {
                continue;
            }
            // Only a replica with more than the primary's file can replace it. One that still follows a deposed primary cannot prove
            // that, and is not missed if that server is chosen with the same data.
            let has_no_more = primary.is_some_and(|primary| i128::from(other.offset) < i128::from(primary.before.1));
            let is_below_chosen = chosen.link_down_ms.is_none() && other.offset == chosen.offset;
            if choice.data_lost && (has_no_more || is_below_chosen) {
                continue;
            }
            let key = |t: &Told| {
                let as_in_redis = (t.priority, std::cmp::Reverse(t.offset), t.run_id.clone());
                (t.distance(primary), t.link_down_ms.is_none(), as_in_redis)
            };
            if fresh && chosen.role == "slave" && key(other) < key(&chosen) {
                wrong.push(format!("a better one was there: {other:?}"));
            }
        }
        if !wrong.is_empty() {
            self.fail(at, format!("wrong replica chosen: {}; {chosen:?}, {choice:?}", wrong.join(", ")));
        }
    }
}
