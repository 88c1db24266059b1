//! What must never happen, judged by the stream, the wire and the replies. It shares no code with `member`.
//!
//! | invariant | where it is seen |
//! |---|---|
//! | an epoch has one primary | the first record of the epoch |
//! | a primary has all that was answered before its epoch | that record, and every reply |
//! | no two replies show histories that diverge | every reply |
//! | a majority has had what a reply shows, and the epoch's record; all voters have had a founding | every reply |
//! | a message tells only of writes that a reply could show, and of none of a suspended script (`listeners.rs`) | every message |
//! | no server wins an epoch after a `FORCE` with data from before it | the first record of the epoch |
//! | no write is acknowledged while the disks of a majority have been full since before it ran | every reply |
//! | a list changes by one id, when a majority has had the record before | every record |
//! | a removed machine wins no epoch and becomes no voter | every record |
//! | an id becomes a voter only after it has answered a call of the primary | every record |
//! | no group is founded by a server that has met one | `REPLCONF quorum`, and the record |
//! | an id gives an epoch to one candidate, and is silent for earlier epochs afterwards | `PROMISE`, `ACK`, `ALIVE` |
//! | an id never reports less than it has acknowledged, unless its disk is bad, nor more than it has | `ACK`, `PROMISE`, and each start |
//! | a full sync erases no write without a kept copy or an operator's word, unless its group never answered it | every full sync |
//! | a full sync has a reason; a rollback drops only what a committed record rules out (`recoveries.rs`) | `PSYNC`; every rollback |
//! | an acknowledged deletion of a user is never undone (`revocations.rs`) | every answer |
//! | a standby has only committed data, and all that was answered before the time that it names (`standbys.rs`) | every batch that it runs |
//! | a command that got an error changed nothing; histories are linearizable | the end of the run |

use super::history::{End, History};
use super::recoveries::Recoveries;
use super::relays::RelayChecker;
use super::revocations::Revocations;
use super::slow_work::Cost;
use super::standbys::Standbys;
use super::store::{Command, KEYS, Store, Value, Version};
use crate::replication::Tree;
use crate::replication::erasure::Replaced;
use crate::shards::check::NodeChecker;
use crate::sharing::Tables;
use crate::{Time, Violation};
use member::quorum::Holding;
use std::collections::{BTreeMap, BTreeSet};

/// Only `FORCE` raises the epoch by more than this.
const FORCE_STEP: u64 = 1 << 19;

/// How often things happened in a run. A world in which nothing happens proves nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Groups that were founded.
    pub foundings: u64,
    /// Those of them that `FORCE` has founded.
    pub forces: u64,
    /// Full syncs that brought a forced group's data to an abandoned member.
    pub abandoned_returns: u64,
    /// Healthy groups that had to retire two servers.
    pub retirements: u64,
    /// Healthy groups that had to elect a primary beside a full disk.
    pub full_disk_trials: u64,
    /// Healthy groups that had to serve on slow disks, or to notice a disk that hangs.
    pub disk_trials: u64,
    /// Healthy groups that had to serve beside a machine that stayed ill.
    pub illness_trials: u64,
    /// Starts with the end of the files in doubt.
    pub doubts: u64,
    /// Starts that have set damaged files aside.
    pub set_aside: u64,
    /// Scrubs that have found damage.
    pub scrubbed_damages: u64,
    /// Pieces of the stream that replicas got from the append-only files.
    pub reads_from_files: u64,
    /// Healthy groups that had to survive the loss of a zone.
    pub lost_zones: u64,
    /// Healthy groups whose primary had to settle while the preferred server kept restarting.
    pub settled_returns: u64,
    /// Healthy groups that had to move to the other site.
    pub switches: u64,
    /// Healthy groups whose standby site had to take over after a disaster, and to take the other site back.
    pub disasters: u64,
    /// Those in which the promoted site was lost on the way back, and the old site had to serve again.
    pub second_disasters: u64,
    /// Healthy groups whose standby site had to resume after several elections.
    pub resumed_sites: u64,
    /// Batches after which a standby's time was checked against the answers.
    pub standby_claims: u64,
    /// Elections that were won.
    pub elections: u64,
    /// Voters that were added or removed.
    pub list_changes: u64,
    /// Records that list a removed machine.
    pub removals: u64,
    /// Records that close a group.
    pub closings: u64,
    /// Full syncs into a server that already had its group's data.
    pub full_syncs: u64,
    /// Uncommitted tails that a running server has dropped.
    pub rollbacks: u64,
    /// Uncommitted tails that the load of a start has left out.
    pub rollbacks_at_start: u64,
    /// Starts that kept their id.
    pub resumed_ids: u64,
    /// Writes that were acknowledged under the promise.
    pub writes: u64,
    /// Replies of forced groups that have shown new data.
    pub forced_writes: u64,
    /// Reads that were.
    pub reads: u64,
    /// Those of them that a replica has answered from its own data.
    pub local_reads: u64,
    /// Local reads whose replies have waited for a commit.
    pub held_reads: u64,
    /// Messages that have told of a group's data.
    pub messages: u64,
    /// Messages that were still held when their script ended.
    pub script_messages: u64,
    /// Replies that relays have passed to their clients.
    pub relayed_replies: u64,
    /// Links that relays have opened as channels of a trunk.
    pub relay_channels: u64,
    /// Times that a relay or a primary has dropped links because their contact had lapsed.
    pub lapses: u64,
    /// Sessions that have continued on the primary that had dropped them.
    pub returned_sessions: u64,
    /// Reads that were answered after a relay had sent them over a second link.
    pub repeated_reads: u64,
    /// Relayed calls that were answered.
    pub relayed_calls: u64,
    /// Those of them that went through the proxy.
    pub proxied_calls: u64,
    /// Those that a primary has refused.
    pub refused_calls: u64,
    /// Elements that primaries have given to the blocked commands of relayed sessions.
    pub relayed_elements: u64,
    /// Times that a primary has held the links of a silent proxy back.
    pub silent_proxies: u64,
    /// Times that the proxy has reached only a site that had been replaced.
    pub tempted_proxies: u64,
    /// Links that a primary has closed at a proxy's request.
    pub fenced_links: u64,
    /// Messages that a proxy's subscriber has got.
    pub heard_messages: u64,
    /// Subscribers that have continued on another primary.
    pub resumed_subscribers: u64,
    /// The tracking clients whose caches a move has emptied.
    pub flushed_caches: u64,
    /// Those of them that had missed messages.
    pub replays: u64,
    /// Doubts that a primary has resolved.
    pub resolutions: u64,
    /// Resolutions that have restored a write's reply.
    pub restored_writes: u64,
    /// Large reads that a primary has run again for a doubt. Their few keys have mostly changed by then.
    pub reads_again: u64,
    /// Big reads that a primary has cancelled, since their links had ended.
    pub cancelled_reads: u64,
    /// Links that have run no further request after such a read.
    pub stopped_links: u64,
    /// Waits for the end of a stream that have continued on another link.
    pub resumed_stream_readers: u64,
    /// Sessions that have moved with a watched key, which their next primary has found unchanged.
    pub kept_watches: u64,
    /// The other sessions that have moved with a watched key.
    pub failed_watches: u64,
    /// Sessions with calls that a relay has closed after the loss of their primary, for each [`relay::Closure`].
    pub closures: [u64; relay::Closure::ALL.len()],
    /// Writes that ran, and whose clients never learned the outcome.
    pub unknown_writes: u64,
    /// Runs in which the group had to serve again.
    pub recoveries: u64,
    /// Slow commands that a healthy group had to finish.
    pub trials: u64,
    /// Deletions of shared users that were acknowledged under the promise.
    pub deletions: u64,
    /// Runs that ended with the same shared entries on all servers, and with at least one.
    pub equal_tables: u64,
    /// Replicas that took over the slots of their primaries.
    pub promotions: u64,
    /// Nodes that went to another shard.
    pub shard_changes: u64,
    /// Nodes that were forgotten, and whose machines stayed.
    pub expulsions: u64,
    /// Conversions in which the group has got all slots.
    pub conversions: u64,
    /// Members that ran without cluster mode when their group had given slots away.
    pub missed_splits: u64,
    /// Runs of `add-shard` that have done their job.
    pub added_shards: u64,
    /// The same of `remove-shard`.
    pub removed_shards: u64,
    /// The same of either with `--undo`.
    pub undone_reshardings: u64,
    /// Runs of these commands that have refused.
    pub refused_reshardings: u64,
    /// Runs of them that have stalled or died.
    pub operator_mishaps: u64,
    /// Keys that `MIGRATE` has moved.
    pub migrated_keys: u64,
    /// Writes that were refused because a `MIGRATE` of their slot was interrupted.
    pub frozen_writes: u64,
    /// Atomic moves in which the target has asked for the slots.
    pub handoffs: u64,
    /// Long scripts that have run to their end with their client.
    pub finished_scripts: u64,
    /// Long scripts whose client was closed, because their server had lost its role or slots.
    pub abandoned_scripts: u64,
    /// `MOVED` replies that clients followed.
    pub moved_replies: u64,
    /// `ASK` replies that they followed.
    pub ask_replies: u64,
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.foundings += other.foundings;
        self.forces += other.forces;
        self.abandoned_returns += other.abandoned_returns;
        self.retirements += other.retirements;
        self.full_disk_trials += other.full_disk_trials;
        self.disk_trials += other.disk_trials;
        self.illness_trials += other.illness_trials;
        self.doubts += other.doubts;
        self.set_aside += other.set_aside;
        self.scrubbed_damages += other.scrubbed_damages;
        self.reads_from_files += other.reads_from_files;
        self.lost_zones += other.lost_zones;
        self.settled_returns += other.settled_returns;
        self.switches += other.switches;
        self.disasters += other.disasters;
        self.second_disasters += other.second_disasters;
        self.resumed_sites += other.resumed_sites;
        self.standby_claims += other.standby_claims;
        self.elections += other.elections;
        self.list_changes += other.list_changes;
        self.removals += other.removals;
        self.closings += other.closings;
        self.full_syncs += other.full_syncs;
        self.rollbacks += other.rollbacks;
        self.rollbacks_at_start += other.rollbacks_at_start;
        self.resumed_ids += other.resumed_ids;
        self.writes += other.writes;
        self.forced_writes += other.forced_writes;
        self.reads += other.reads;
        self.local_reads += other.local_reads;
        self.held_reads += other.held_reads;
        self.messages += other.messages;
        self.script_messages += other.script_messages;
        self.relayed_replies += other.relayed_replies;
        self.relay_channels += other.relay_channels;
        self.lapses += other.lapses;
        self.returned_sessions += other.returned_sessions;
        self.repeated_reads += other.repeated_reads;
        self.relayed_calls += other.relayed_calls;
        self.proxied_calls += other.proxied_calls;
        self.refused_calls += other.refused_calls;
        self.relayed_elements += other.relayed_elements;
        self.silent_proxies += other.silent_proxies;
        self.tempted_proxies += other.tempted_proxies;
        self.fenced_links += other.fenced_links;
        self.heard_messages += other.heard_messages;
        self.resumed_subscribers += other.resumed_subscribers;
        self.flushed_caches += other.flushed_caches;
        self.replays += other.replays;
        self.resolutions += other.resolutions;
        self.restored_writes += other.restored_writes;
        self.reads_again += other.reads_again;
        self.cancelled_reads += other.cancelled_reads;
        self.stopped_links += other.stopped_links;
        self.resumed_stream_readers += other.resumed_stream_readers;
        self.kept_watches += other.kept_watches;
        self.failed_watches += other.failed_watches;
        for (own, others) in self.closures.iter_mut().zip(other.closures) {
            *own += others;
        }
        self.unknown_writes += other.unknown_writes;
        self.recoveries += other.recoveries;
        self.trials += other.trials;
        self.deletions += other.deletions;
        self.equal_tables += other.equal_tables;
        self.promotions += other.promotions;
        self.shard_changes += other.shard_changes;
        self.conversions += other.conversions;
        self.missed_splits += other.missed_splits;
        self.added_shards += other.added_shards;
        self.removed_shards += other.removed_shards;
        self.undone_reshardings += other.undone_reshardings;
        self.refused_reshardings += other.refused_reshardings;
        self.operator_mishaps += other.operator_mishaps;
        self.expulsions += other.expulsions;
        self.migrated_keys += other.migrated_keys;
        self.frozen_writes += other.frozen_writes;
        self.handoffs += other.handoffs;
        self.finished_scripts += other.finished_scripts;
        self.abandoned_scripts += other.abandoned_scripts;
        self.moved_replies += other.moved_replies;
        self.ask_replies += other.ask_replies;
    }
}

/// A record of the stream.
#[derive(Debug)]
pub struct Record {
    pub text: String,
    /// Its group's place in [`Checker::groups`].
    pub group: usize,
    pub epoch: u64,
    /// `quorum-voters`.
    pub size: u8,
    /// The ids of the list, each with the server that has it.
    pub voters: Vec<(String, usize)>,
    /// The data that ends with it.
    pub version: Version,
    /// The same when it was first appended. A list can return to an earlier one, whose text it then has.
    first_version: Version,
    /// The offset there.
    end: u64,
}

/// A primary that appends a record.
#[derive(Clone, Copy, Debug)]
pub struct Author {
    pub server: usize,
    /// It was a replica until now.
    pub is_winner: bool,
    /// A member of a group has introduced itself to it.
    pub has_met_group: bool,
}

/// The time from a founding on. `FORCE` begins another one, because it may lose writes.
#[derive(Debug)]
pub struct Group {
    pub name: String,
    inherited: [Value; KEYS],
    /// The epoch of its first record.
    first_epoch: u64,
    /// It has begun with one voter.
    is_alone: bool,
    /// The most that a reply has shown, and the epoch of that reply.
    answered: (Version, u64),
    /// The first record of its latest epoch.
    pub(super) latest_win: usize,
}

impl Group {
    /// Whether any reply has shown its data.
    pub fn has_answered(&self) -> bool {
        self.answered.1 > 0
    }
}

/// What an id has said.
#[derive(Debug, Default)]
struct Voter {
    /// The latest epoch that it has promised, and to whom.
    promise: (u64, String),
    /// The epoch of its last record and the offset, when it acknowledged the most.
    acknowledged: (u64, u64),
}

/// The invariants of a commit quorum, judged from what all servers report.
#[derive(Debug, Default)]
pub struct Checker {
    pub relays: RelayChecker,
    /// The calls that are slow work, by their numbers.
    pub costs: BTreeMap<u32, Cost>,
    pub now: Time,
    pub tree: Tree,
    pub tables: Tables,
    pub revocations: Revocations,
    pub standbys: Standbys,
    pub recoveries: Recoveries,
    pub history: History,
    pub records: Vec<Record>,
    /// The texts of the ancestries. The checker does not read them.
    pub ancestries: Vec<String>,
    pub groups: Vec<Group>,
    /// All data that each server has had: the last entry is the present one.
    had: Vec<Vec<Version>>,
    /// By the group's place and the id.
    voters: BTreeMap<(usize, u64), Voter>,
    /// The server that has each id.
    pub homes: BTreeMap<u64, usize>,
    /// Each server, with the ids that have answered its calls.
    pub calls: BTreeSet<(usize, u64)>,
    /// The servers whose append-only files take nothing, each with the number of the first call since.
    pub full_disks: BTreeMap<usize, u32>,
    /// The server that has won the latest epoch.
    pub last_winner: usize,
    /// The number of the last write that was acknowledged.
    pub last_write: Option<u32>,
    /// The number of the last read of each key that was answered.
    pub last_reads: [Option<u32>; KEYS],
    /// The calls that a founder has answered by calling its founding off. No promise covers them, so they count as unknown.
    pub called_off: Vec<u32>,
    /// What is checked only in a cluster.
    pub nodes: NodeChecker,
    /// An operator has broken the promise, and only the invariant of full syncs still holds.
    pub judges_only_erasure: bool,
    pub counts: Counts,
    pub violations: Vec<Violation>,
}

impl Checker {
    pub fn fail(&mut self, what: String) {
        if !self.judges_only_erasure {
            self.violations.push(Violation { at: self.now, what });
        }
    }

    /// A server has this data. Unless it `is_replaced`, it continues what the server had.
    pub fn holds(&mut self, server: usize, version: Version, is_replaced: bool) {
        self.had.resize(self.had.len().max(server + 1), Vec::new());
        match self.had[server].last_mut() {
            Some(last) if !is_replaced => *last = version,
            Some(_) | None => self.had[server].push(version),
        }
    }

    /// A server is granted a partial resync by a source that has this data.
    pub fn resumes(&mut self, server: usize, source: &Store) {
        let own = self.had.get(server).and_then(|had| had.last()).copied().unwrap_or(Version::EMPTY);
        if !self.tree.includes(source.version, own) {
            self.fail(format!("server {server} resumes with data that its source lacks"));
        }
    }

    /// The writes that have made a key's value in this data, in whichever shard they ran.
    pub fn trail_of(&self, store: &Store, key: usize) -> Version {
        self.tree.writes(store.changed[key]).next().map_or(Version::EMPTY, |number| self.nodes.trails.of(number))
    }

    fn has_had(&self, server: usize, version: Version) -> bool {
        self.had.get(server).is_some_and(|had| had.iter().rev().any(|had| self.tree.includes(*had, version)))
    }

    /// How many servers of a record's list have had this data.
    pub(super) fn copies(&self, record: usize, version: Version) -> usize {
        self.records[record].voters.iter().filter(|(_, server)| self.has_had(*server, version)).count()
    }

    /// The number of a record that some primary has appended.
    pub fn record_named(&self, text: &str) -> usize {
        self.find_record(text).expect("a primary has appended it")
    }

    pub fn ancestry_named(&mut self, text: &str) -> usize {
        self.ancestries.iter().rposition(|known| known == text).unwrap_or_else(|| {
            self.ancestries.push(text.to_owned());
            self.ancestries.len() - 1
        })
    }

    pub fn find_record(&self, text: &str) -> Option<usize> {
        self.records.iter().rposition(|record| record.text == text)
    }

    /// The group of this data, unless that is closed.
    pub fn group_of(&self, store: &Store) -> Option<usize> {
        store.record.map(|record| &self.records[record]).filter(|record| record.size > 0).map(|record| record.group)
    }

    /// Whether `FORCE` has founded this group in place of the one with that record.
    pub fn overrules(&self, group: usize, record: &Record) -> bool {
        let (forced, old) = (&self.groups[group], &self.groups[record.group]);
        forced.name == old.name && forced.first_epoch > record.epoch + FORCE_STEP
    }

    /// Whether `FORCE` has founded another group in place of this one.
    pub fn is_overruled(&self, group: usize) -> bool {
        (0..self.groups.len()).any(|forced| self.overrules(forced, &self.records[self.groups[group].latest_win]))
    }

    /// A full sync has brought `new` to a server whose data belonged to this group.
    pub fn judge_full_sync(&mut self, server: usize, old: Replaced, group: Option<usize>, new: &Store) {
        let new_group = new.record.map(|record| self.records[record].group);
        if let (Some(group), Some(new_group)) = (group, new_group) {
            let last = &self.records[self.groups[group].latest_win];
            self.counts.abandoned_returns += u64::from(self.overrules(new_group, last));
        }
        let answered = group.filter(|_| group == new_group).map(|group| self.groups[group].answered.0);
        if let Some(what) = old.judge(&self.tree, server, new.version, answered) {
            self.violations.push(Violation { at: self.now, what });
        }
    }

    /// A member of this group has received `new`. Only data of its group may replace its own, unless the group has ended.
    pub fn judge_source_group(&mut self, server: usize, group: usize, new: &Store) {
        let is_own = |record: &Record| self.groups[record.group].name == self.groups[group].name;
        let has_ended = self.records.iter().any(|record| is_own(record) && record.size == 0);
        if !has_ended && !new.record.is_some_and(|record| is_own(&self.records[record])) {
            self.fail(format!("server {server} takes data from outside its group"));
        }
    }

    // Records.

    /// A primary appends a record to its data. It ends at the offset `end`. Returns whether that begins an epoch.
    pub fn append(&mut self, author: Author, store: &mut Store, text: &str, end: u64) -> bool {
        let Author { server, is_winner, has_met_group } = author;
        let words: Vec<&str> = text.split(' ').collect();
        let (name, epoch, size) = (words[1], words[2].parse().expect("an epoch"), words[3].parse().expect("a size"));
        let voter = |word: &&str| {
            let (id, _) = word.split_once('@').expect("an id and an address");
            (id.to_owned(), self.homes[&u64::from_str_radix(id, 16).expect("an id is hexadecimal")])
        };
        let voters: Vec<_> = words[4..].iter().take_while(|word| !word.starts_with("deed=")).map(voter).collect();
        let before = store.record.filter(|before| self.groups[self.records[*before].group].name == name);
        let is_step = epoch > before.map_or(0, |before| self.records[before].epoch) + FORCE_STEP;
        let continues_force = before.is_some_and(|before| self.groups[self.records[before].group].first_epoch == epoch);
        let is_forcing = is_step || (continues_force && epoch > FORCE_STEP);
        self.judge_removed(server, is_forcing, text, &voters, store);
        self.judge_added(server, &voters, store);

        let is_forced = is_step && voters.len() <= 1 || voters.is_empty() && size > 0 && is_winner;
        let before = before.filter(|_| !is_forced);
        // A list can return to an earlier one, and replicas know a record by its text alone.
        let known = self.records.iter().position(|record| record.text == text);
        let (number, group) = (known.unwrap_or(self.records.len()), before.map(|before| self.records[before].group));
        let before_version = before.map(|before| self.records[before].version);
        store.take_record(&mut self.tree, number);
        self.holds(server, store.version, false);
        let is_taken = |record: &Record| record.epoch == epoch && self.groups[record.group].name == name;
        let begins_epoch = is_winner || before.is_none_or(|before| self.records[before].epoch != epoch);
        if begins_epoch && self.records.iter().any(is_taken) {
            self.fail(format!("server {server} is the second primary of epoch {epoch}"));
        }
        let (text, version, group) = (text.to_owned(), store.version, group.unwrap_or(self.groups.len()));
        let first_version = known.map_or(version, |known| self.records[known].first_version);
        let record = Record { text, group, epoch, size, voters, version, first_version, end };
        match known {
            Some(known) => self.records[known] = record,
            None => self.records.push(record),
        }
        match before.zip(before_version) {
            None => {
                if has_met_group && !is_forced {
                    self.fail(format!("server {server} founds a group although it has met one"));
                }
                let (name, inherited, answered) = (name.to_owned(), store.values, (Version::EMPTY, 0));
                let is_alone = self.records[number].voters.len() == 1;
                self.groups.push(Group { name, inherited, first_epoch: epoch, is_alone, answered, latest_win: number });
                self.counts.forces += u64::from(is_forced);
                (self.counts.foundings, self.last_winner) = (self.counts.foundings + 1, server);
            }
            Some((before, _)) if self.records[before].voters.is_empty() => {}
            Some((before, _)) if begins_epoch => self.judge_win(server, before, number),
            Some((before, version)) => self.judge_change(server, before, version, number),
        }
        begins_epoch
    }

    /// No record comes from a server that it lists as removed, or adds such a server to the voters. `store` has the record before.
    /// `FORCE` may make any server the primary of its epoch, and one that does not know its address cannot drop its entry.
    fn judge_removed(
        &mut self,
        author: usize,
        is_forcing: bool,
        text: &str,
        voters: &[(String, usize)],
        store: &Store,
    ) {
        let Some((_, list)) = text.split_once("=removed:") else { return };
        self.counts.removals += 1;
        let before = store.record.map_or(&[][..], |before| &self.records[before].voters).to_vec();
        for entry in list.split(',') {
            let host = entry.split_once('@').and_then(|(_, address)| address.rsplit_once(':')).expect("an address").0;
            let removed = super::wire::locate(host).0;
            if author == removed && is_forcing {
                continue;
            }
            if author == removed && voters.iter().all(|(_, server)| *server != author) {
                self.fail(format!("server {author} leads although it is removed"));
            }
            if voters.iter().any(|voter| voter.1 == removed && !before.contains(voter)) {
                self.fail(format!("server {removed} becomes a voter although it is removed"));
            }
        }
    }

    /// No record adds a voter that its author has never reached. `store` has the record before.
    fn judge_added(&mut self, author: usize, voters: &[(String, usize)], store: &Store) {
        let before = store.record.map_or(&[][..], |before| &self.records[before].voters);
        let has_answered =
            |id| self.calls.contains(&(author, u64::from_str_radix(id, 16).expect("an id is hexadecimal")));
        let mut added = voters.iter().filter(|(id, server)| *server != author && before.iter().all(|old| old.0 != *id));
        if let Some((_, server)) = added.find(|(id, _)| !has_answered(id)) {
            self.fail(format!("server {server} becomes a voter although server {author} has never reached it"));
        }
    }

    /// The latest epoch that a server of this group has won.
    pub fn latest_epoch(&self, group: usize) -> u64 {
        self.records[self.groups[group].latest_win].epoch
    }

    fn judge_win(&mut self, server: usize, before: usize, number: usize) {
        let Record { group, epoch, version, .. } = self.records[number];
        let Group { answered: (answered, answered_in), latest_win, .. } = self.groups[group];
        self.counts.elections += 1;
        if epoch > answered_in && !self.tree.includes(version, answered) {
            self.fail(format!("server {server} wins epoch {epoch} without what was answered in epoch {answered_in}"));
        }
        if !self.tree.includes(version, self.standbys.due_in(group, epoch)) {
            self.fail(format!("server {server} wins epoch {epoch} without what a standby has"));
        }
        if epoch < self.records[before].epoch {
            self.fail(format!("server {server} wins epoch {epoch} with the data of a later one"));
        }
        let mut forced =
            (0..self.groups.len()).filter(|forced| self.overrules(*forced, &self.records[before])).peekable();
        let is_abandoned = forced.peek().is_some();
        if forced.any(|forced| self.groups[forced].first_epoch < epoch) {
            self.fail(format!("server {server} undoes FORCE: it wins epoch {epoch} with the data from before"));
        }
        if epoch > self.records[latest_win].epoch {
            self.groups[group].latest_win = number;
            if !is_abandoned {
                self.last_winner = server;
            }
        }
    }

    fn judge_change(&mut self, server: usize, before: usize, before_version: Version, number: usize) {
        let (old, new) = (&self.records[before], &self.records[number]);
        let lacks =
            |a: &Record, b: &Record| a.voters.iter().filter(|(id, _)| b.voters.iter().all(|v| v.0 != *id)).count();
        let changed = lacks(old, new) + lacks(new, old);
        let (majority, is_closing) = (old.voters.len() / 2 + 1, new.size == 0);
        self.counts.list_changes += changed as u64;
        self.counts.closings += u64::from(is_closing);
        if changed > 1 {
            self.fail(format!("server {server} changes {changed} voters with one record"));
        } else if changed == 1 && self.copies(before, before_version) < majority {
            self.fail(format!("server {server} changes the list before a majority has its previous record"));
        }
    }

    // Replies.

    /// A reply leaves that shows this version. `record` was the last one when its command ran.
    pub fn reply_leaves(&mut self, server: usize, record: usize, shown: Version) {
        let Record { group, epoch, ref voters, .. } = self.records[record];
        let Group { answered: (answered, answered_in), first_epoch, is_alone, latest_win, .. } = self.groups[group];
        // A change that was committed under a shorter list may have one copy less than a majority of this one.
        let needed = voters.len().div_ceil(2).max(if is_alone { 1 } else { 2 });
        let won = &self.records[latest_win];
        let is_committed = |(number, record): (usize, &Record)| {
            let needed = if epoch == first_epoch { record.voters.len().max(1) } else { record.voters.len() / 2 + 1 };
            (record.group, record.epoch) == (group, epoch) && self.copies(number, record.first_version) >= needed
        };
        let what = if epoch != answered_in && !self.records.iter().enumerate().any(is_committed) {
            "before its first record is committed"
        } else if self.tree.includes(answered, shown) {
            return;
        } else if !self.tree.includes(shown, answered) {
            "with data that diverges from an earlier answer"
        } else if (0..self.had.len()).filter(|server| self.has_had(*server, shown)).count() < needed {
            "with data that no majority has"
        } else if won.epoch > epoch && !self.tree.includes(won.version, shown) {
            "with data that the winner of a later epoch lacks"
        } else {
            self.groups[group].answered = (shown, epoch);
            self.standbys.note_answer(self.now, group, shown);
            self.counts.forced_writes += u64::from(first_epoch > FORCE_STEP);
            return;
        };
        self.fail(format!("server {server} answers in epoch {epoch} {what}"));
    }

    /// The reply to a call leaves. `record` was the last one when it ran, and a later one may have committed it.
    pub fn judge_storage(&mut self, server: usize, record: usize, number: u32) {
        if self.full_disks.is_empty() || !matches!(self.history.calls[number as usize].command, Command::Set(_)) {
            return;
        }
        let Record { group, epoch, .. } = self.records[record];
        let may_store = |(_, voter): &&(String, usize)| self.full_disks.get(voter).is_none_or(|first| *first > number);
        let mut lists = self.records.iter().filter(|record| (record.group, record.epoch) == (group, epoch));
        // After a closing record, replication is asynchronous, and the held replies leave.
        if !lists
            .any(|record| record.size == 0 || record.voters.iter().filter(may_store).count() > record.voters.len() / 2)
        {
            self.fail(format!("server {server} acknowledges call {number}, which no majority can have stored"));
        }
    }

    /// Whether a majority has had this closing record.
    pub fn has_closed(&self, record: usize) -> bool {
        let Record { version, ref voters, .. } = self.records[record];
        self.copies(record, version) > voters.len() / 2
    }

    /// A reply leaves whose command ran after its server had appended this closing record.
    pub fn closed_reply_leaves(&mut self, server: usize, record: usize) {
        if !self.has_closed(record) {
            self.fail(format!("server {server} answers before a majority has its closing record"));
        }
    }

    /// A client gets the answer to a call, or an error.
    pub fn answered(&mut self, number: u32, answer: Option<Value>) {
        if self.called_off.contains(&number) {
            return;
        }
        self.history.end(number, answer);
        let call = self.history.calls[number as usize];
        if let Some(user) = answer.and_then(|_| self.revocations.answered(number, call)) {
            self.fail(format!(
                "the deletion of user {user} is undone: call {number} is answered by a server that has it"
            ));
        }
        match call.command {
            _ if answer.is_none() || call.group.is_none() => {}
            Command::Get(key) | Command::GetPair(_, key) => {
                self.counts.reads += 1;
                self.last_reads[key] = Some(number);
            }
            Command::Set(_) | Command::Increment(_) => {
                (self.counts.writes, self.last_write) = (self.counts.writes + 1, Some(number));
            }
            Command::SetIfAbsent(_)
            | Command::Expire(_)
            | Command::Restore(..)
            | Command::Publish
            | Command::Share(_) => {}
        }
    }

    // Voters. `store` is the data of the server that speaks.

    fn voter(&mut self, store: &Store, id: u64) -> Option<&mut Voter> {
        let group = self.group_of(store)?;
        Some(self.voters.entry((group, id)).or_default())
    }

    /// The most that an id has acknowledged in the group of this data, or without a record in any.
    fn acknowledged(&self, store: &Store, id: u64) -> Option<(u64, u64)> {
        let counts = |group: usize| store.record.is_none_or(|record| self.records[record].group == group);
        let known = self.voters.iter().filter(|((group, other), _)| *other == id && counts(*group));
        known.map(|(_, voter)| voter.acknowledged).max()
    }

    fn position(&self, store: &Store, offset: u64) -> (u64, u64) {
        (store.record.map_or(0, |record| self.records[record].epoch), offset)
    }

    /// An id promises an epoch, and reports a position.
    pub fn promises(&mut self, store: &Store, id: u64, epoch: u64, candidate: &str, position: (u64, u64)) {
        let acknowledged = self.acknowledged(store, id).unwrap_or_default();
        if position < acknowledged {
            self.fail(format!("{id:016x} promises at {position:?}, and has acknowledged {acknowledged:?}"));
        }
        if position.0 > self.position(store, 0).0 {
            self.fail(format!("{id:016x} promises at {position:?}, and does not have a record of that epoch"));
        }
        let Some(voter) = self.voter(store, id) else { return };
        let (last, other) = std::mem::replace(&mut voter.promise, (epoch, candidate.to_owned()));
        if epoch < last || epoch == last && other != candidate {
            self.fail(format!("{id:016x} promises epoch {epoch} to {candidate}, after epoch {last} to {other}"));
        }
    }

    /// An id answers a probe of this epoch, or acknowledges an offset for it.
    pub fn supports(&mut self, store: &Store, id: u64, epoch: u64, holding: Option<Holding>) {
        // An offset before the first record of its epoch commits nothing. Neither does one in the stream of an earlier primary, to
        // which the later epoch is only the news that it is deposed.
        let (group, has_epoch) = (self.group_of(store), self.position(store, 0).0 >= epoch);
        let position = holding.filter(|_| has_epoch).and_then(|Holding { offset, is_stored }| {
            let records = self.records.iter().filter(|r| (Some(r.group), r.epoch) == (group, epoch) && r.end <= offset);
            // Of what a voter only holds, it must keep the records.
            records.map(|record| (epoch, if is_stored { offset } else { record.end })).max()
        });
        let Some(voter) = self.voter(store, id) else { return };
        voter.acknowledged = voter.acknowledged.max(position.unwrap_or_default());
        let promised = voter.promise.0;
        if epoch < promised {
            self.fail(format!("{id:016x} supports epoch {epoch} after it has promised epoch {promised}"));
        }
    }

    /// The ids of this server no longer owe what they have acknowledged beyond this position.
    pub fn roll_back(&mut self, server: usize, store: &Store, position: (u64, u64)) {
        let group = self.group_of(store);
        for ((of, id), voter) in &mut self.voters {
            if Some(*of) == group && self.homes.get(id) == Some(&server) {
                voter.acknowledged = voter.acknowledged.min(position);
            }
        }
    }

    pub fn forget_acknowledged(&mut self, id: u64) {
        self.voters
            .iter_mut()
            .filter(|((_, other), _)| *other == id)
            .for_each(|(_, voter)| voter.acknowledged = (0, 0));
    }

    /// A server has started with this id, and its data ends at this offset.
    pub fn starts(&mut self, store: &Store, id: u64, offset: u64) {
        let position = self.position(store, offset);
        let Some(acknowledged) = self.acknowledged(store, id) else { return };
        self.counts.resumed_ids += 1;
        if position < acknowledged {
            self.fail(format!("{id:016x} is back at {position:?}, and has acknowledged {acknowledged:?}"));
        }
    }

    /// Whether the latest winner of some group has continued without this version.
    pub(super) fn is_discarded(&self, version: Version) -> bool {
        let mut winners = self.groups.iter().map(|group| self.records[group.latest_win].version);
        winners.any(|won| !self.tree.includes(won, version) && !self.tree.includes(version, won))
    }

    // The end.

    /// Judges the calls of each group.
    pub fn judge_histories(&mut self) {
        self.counts.deletions = self.revocations.deleted.len() as u64;
        for group in 0..self.groups.len() {
            let Group { inherited, answered: (answered, _), .. } = self.groups[group];
            let mut is_kept = vec![false; self.history.calls.len()];
            for number in self.tree.writes(answered) {
                if let Some(is_kept) = is_kept.get_mut(number as usize) {
                    *is_kept = true;
                }
            }
            let calls = || self.history.calls.iter().zip(&is_kept).filter(|(call, _)| call.group == Some(group));
            let is_unknown_write = |command, end| end == End::Unknown && matches!(command, Command::Set(_));
            self.counts.unknown_writes +=
                calls().filter(|(call, _)| is_unknown_write(call.command, call.end)).count() as u64;
            let refused =
                calls().find(|(call, is_kept)| call.end == End::Refused && **is_kept).map(|(call, _)| call.command);
            if let Some(command) = refused {
                self.fail(format!("{command:?} got an error, and has changed the data"));
            } else if let Some(key) =
                self.history.first_wrong_key(|call| call.group == Some(group), inherited, &is_kept)
            {
                self.fail(format!("the history of key {key} is not linearizable"));
            }
        }
    }
}
