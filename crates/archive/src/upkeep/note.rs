//! The note that each archiver keeps in the store: whose data it stores, and what other archivers must leave alone.
//!
//! A note is text, one fact a line, and is overwritten in place where the store allows that. No restore needs it.

use crate::catalog::Catalog;
use crate::format::error::StoreError;
use crate::format::name::{NoteName, Position, TIME_MAX_MS};
use crate::format::skips::Skips;
use crate::format::store::Store;
use crate::mutants::{Mutant, breaks};
use crate::upkeep::needs::{Policy, RetentionNeeds};
use base::slots::{SLOTS, Slot, SlotSet};
use repl::ReplicationId;
use std::collections::BTreeMap;
use std::fmt;
use std::io::Read;

/// The maximum size of a note.
const BYTES_MAX: u64 = 4 << 20;
const LISTINGS_MAX: usize = 3;
const UNKNOWN_MAX: usize = 1024;
const LEFT_MAX: usize = 64;
const HEAD: &str = "rekindle-archiver 1\n";
const END: &str = "end\n";
/// After its last renewal of the note, an archiver counts as running for three merge windows, and at least this long.
const LIFE_MS_MIN: i64 = 3_600_000;

/// A command in a stream that a restore does not know, most likely because the server has renamed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unknown {
    /// When the command arrived, Unix milliseconds.
    pub at_ms: i64,
    /// A position just after the command.
    pub position: Position,
}

/// One archiver's note. Times are Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Note {
    /// The random number of the archiver's run, which names the note.
    pub run: u32,
    /// The runs that this one has replaced, each with the time of its last note. A locked bucket keeps those notes.
    pub replaces: Vec<(u32, i64)>,
    /// A hash of the machine's name and the spool's path. A restarted archiver recognizes its previous note by this hash.
    pub place: u64,
    /// A hash of the kernel's boot ID and the inode that locks the spool. Whoever holds that lock now has outlived this run.
    pub lock: Option<u64>,
    /// The run IDs of the group's servers when they last answered.
    pub servers: Vec<String>,
    /// The longest time between two renewals of the note, in milliseconds. An old note may lack it.
    pub renewal_ms: Option<i64>,
    /// The source, as the operator gave it.
    pub source: String,
    /// When the archive was handed to this archiver's group, or 0. The notes with the latest such time name the archive's owner.
    pub owner_since_ms: i64,
    /// When the archiver began to record its current replication stream.
    /// The time is reset when none of the replication IDs in `anchors` carries over to the new anchors.
    pub since_ms: i64,
    /// When the note was written.
    pub written_ms: i64,
    /// When the archiver stopped, or the time after which it is presumed dead.
    pub until_ms: i64,
    /// The archiver's `--keep`, or the period that it has taken over from other notes.
    pub keep_ms: i64,
    /// The stretches of time that have not aged any moment yet.
    pub skips: Skips,
    /// The positions that the archiver's future objects depend on, one for each history.
    pub anchors: Vec<Position>,
    /// The histories that the archiver followed before, oldest first, each with the time at which the next history began.
    pub left: Vec<(ReplicationId, i64)>,
    /// The slots whose primary has no keys. Outside a cluster that is all or none.
    pub keyless: SlotSet,
    /// The commands in the stream that a restore does not know, oldest first. At most one is listed after each base snapshot.
    pub unknown: Vec<Unknown>,
    /// The identity of the group, as lines that `client::group` reads.
    pub group: String,
}

/// The notes in a store.
#[derive(Clone, Debug, Default)]
pub struct Notes {
    /// The newest note of each run that was not replaced, oldest first.
    pub intact: Vec<Note>,
    /// The newest notes that cannot be parsed.
    pub damaged: Vec<NoteName>,
    /// The runs that later ones have replaced, oldest first.
    pub(crate) replaced: Vec<u32>,
    /// All names, in order.
    pub(crate) names: Vec<NoteName>,
}

impl Note {
    /// Parses a note. Unknown lines are ignored.
    pub fn parse(run: u32, bytes: &[u8]) -> Option<Self> {
        let mut note = Self { run, ..Self::default() };
        for line in std::str::from_utf8(bytes).ok()?.strip_prefix(HEAD)?.strip_suffix(END)?.lines() {
            let (key, value) = line.split_once(' ')?;
            let time = || parse_time(value);
            match key {
                "place" => note.place = u64::from_str_radix(value, 16).ok()?,
                "replaces" => {
                    let (run, written_ms) = value.split_once(' ')?;
                    note.replaces.push((u32::from_str_radix(run, 16).ok()?, written_ms.parse().ok()?));
                }
                "lock" => note.lock = Some(u64::from_str_radix(value, 16).ok()?),
                "server" => note.servers.push(value.to_owned()),
                "renewal" => note.renewal_ms = Some(time()?),
                "source" => note.source = value.to_owned(),
                "owner-since" => note.owner_since_ms = time()?,
                "since" => note.since_ms = time()?,
                "written" => note.written_ms = time()?,
                "until" => note.until_ms = time()?,
                "keep" => note.keep_ms = time()?,
                "skip" => {
                    let (from_ms, to_ms) = value.split_once(' ')?;
                    note.skips.add(parse_time(from_ms)?, parse_time(to_ms)?);
                }
                "anchor" => note.anchors.push(parse_position(value)?),
                "left" => {
                    let (id, at_ms) = value.split_once(' ')?;
                    note.left.push((ReplicationId::parse(id.as_bytes())?, at_ms.parse().ok()?));
                }
                "unknown" => {
                    let (at_ms, position) = value.split_once(' ')?;
                    note.unknown.push(Unknown { at_ms: at_ms.parse().ok()?, position: parse_position(position)? });
                }
                "keyless" => {
                    let (first, last) = value.split_once(' ')?;
                    let last = last.parse().ok().filter(|last: &Slot| usize::from(*last) < SLOTS)?;
                    note.keyless.extend(first.parse().ok()?..=last);
                }
                "group" => note.group.extend([value, "\n"]),
                _ => {}
            }
        }
        Some(note)
    }

    /// Updates the note's times and anchors. If `anchors` is empty, as during a full sync, the earlier anchors stay.
    pub fn renew(&mut self, now_ms: i64, policy: Policy, mut anchors: Vec<Position>) {
        anchors.sort_by(|a, b| (a.id.as_str(), a.offset).cmp(&(b.id.as_str(), b.offset)));
        anchors.dedup_by_key(|anchor| anchor.id);
        if anchors.is_empty() {
            anchors.clone_from(&self.anchors);
        } else if !anchors.iter().any(|anchor| self.follows(anchor.id)) {
            self.since_ms = now_ms;
        }
        let is_left = |id: &ReplicationId| !anchors.iter().any(|anchor| anchor.id == *id);
        self.left.extend(self.anchors.iter().map(|anchor| anchor.id).filter(is_left).map(|id| (id, now_ms)));
        self.left.drain(..self.left.len().saturating_sub(LEFT_MAX));
        let life_ms = policy.merge_ms.saturating_mul(3).max(LIFE_MS_MIN);
        (self.written_ms, self.until_ms) = (now_ms, now_ms.saturating_add(life_ms).min(TIME_MAX_MS));
        (self.keep_ms, self.anchors) = (policy.keep_ms.min(TIME_MAX_MS), anchors);
    }

    /// Whether this note differs enough from the `stored` one that it must be written before the next regular renewal.
    pub fn has_news_for(&self, stored: &Self) -> bool {
        let ids = |note: &Self| note.anchors.iter().map(|anchor| anchor.id).collect::<Vec<_>>();
        (&self.group, &self.keyless, &self.unknown) != (&stored.group, &stored.keyless, &stored.unknown)
            || ids(self) != ids(stored)
            || self.servers != stored.servers
    }

    /// Takes over the anchors, the former histories and the unknown commands of the run that this run replaces.
    pub fn inherit(&mut self, earlier: &Self) {
        (self.since_ms, self.anchors, self.left) = (earlier.since_ms, earlier.anchors.clone(), earlier.left.clone());
        self.replaces.push((earlier.run, earlier.written_ms));
        for unknown in &earlier.unknown {
            if !self.unknown.contains(unknown) {
                self.add_unknown(*unknown);
            }
        }
    }

    /// Adds an unknown command. Only the latest ones are kept.
    pub fn add_unknown(&mut self, unknown: Unknown) {
        self.unknown.push(unknown);
        self.unknown.drain(..self.unknown.len().saturating_sub(UNKNOWN_MAX));
    }

    /// Whether the archiver is recording the stream with this replication ID.
    pub fn follows(&self, id: ReplicationId) -> bool {
        self.anchors.iter().any(|anchor| anchor.id == id)
    }

    /// Whether all moments of this note's archiver have expired at `now_ms`, both by its own retention and by `keep_ms`.
    pub fn has_expired(&self, now_ms: i64, keep_ms: i64) -> bool {
        self.until_ms.saturating_add(self.keep_ms.max(keep_ms)) < now_ms
    }

    /// Whether this archiver and `other` have recorded different replication histories at the same time.
    fn is_rival_of(&self, other: &Self) -> bool {
        let differs = !self.anchors.iter().any(|anchor| other.follows(anchor.id));
        let overlaps = self.since_ms < other.until_ms && other.since_ms < self.until_ms;
        differs && overlaps && !self.anchors.is_empty() && !other.anchors.is_empty()
    }
}

fn parse_time(text: &str) -> Option<i64> {
    text.parse().ok().filter(|ms| (0..=TIME_MAX_MS).contains(ms))
}

fn parse_position(text: &str) -> Option<Position> {
    let (id, offset) = text.split_once(' ')?;
    Some(Position { id: ReplicationId::parse(id.as_bytes())?, offset: offset.parse().ok()? })
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEAD}place {:016x}\nsource {}", self.place, base::text::as_line(&self.source))?;
        writeln!(f, "owner-since {}\nsince {}", self.owner_since_ms, self.since_ms)?;
        writeln!(f, "written {}\nuntil {}\nkeep {}", self.written_ms, self.until_ms, self.keep_ms)?;
        if let Some(lock) = self.lock {
            writeln!(f, "lock {lock:016x}")?;
        }
        if let Some(renewal_ms) = self.renewal_ms {
            writeln!(f, "renewal {renewal_ms}")?;
        }
        for (run, written_ms) in &self.replaces {
            writeln!(f, "replaces {run:08x} {written_ms}")?;
        }
        for (from_ms, to_ms) in self.skips.iter() {
            writeln!(f, "skip {from_ms} {to_ms}")?;
        }
        for id in &self.servers {
            writeln!(f, "server {id}")?;
        }
        self.anchors.iter().try_for_each(|anchor| writeln!(f, "anchor {} {}", anchor.id, anchor.offset))?;
        self.left.iter().try_for_each(|(id, at_ms)| writeln!(f, "left {id} {at_ms}"))?;
        self.keyless.ranges().try_for_each(|range| writeln!(f, "keyless {} {}", range.start(), range.end()))?;
        for Unknown { at_ms, position } in &self.unknown {
            writeln!(f, "unknown {at_ms} {} {}", position.id, position.offset)?;
        }
        self.group.lines().try_for_each(|line| writeln!(f, "group {line}"))?;
        f.write_str(END)
    }
}

impl Notes {
    /// Reads the newest note of each run.
    pub fn load(store: &dyn Store) -> Result<Self, StoreError> {
        // A note that vanishes after the listing has a successor, which only another listing shows.
        for _ in 0..LISTINGS_MAX {
            if let Some(notes) = Self::read(store, store.list_notes()?)? {
                return Ok(notes);
            }
        }
        Err(StoreError::Failed("it lists a note that it does not have".into()))
    }

    /// `None` if a note has vanished.
    fn read(store: &dyn Store, mut names: Vec<NoteName>) -> Result<Option<Self>, StoreError> {
        names.sort();
        let mut notes = Self::default();
        for name in names.chunk_by(|a, b| a.run == b.run).filter_map(<[NoteName]>::last) {
            let Some(body) = store.get_note(*name)? else { return Ok(None) };
            let mut bytes = Vec::new();
            body.take(BYTES_MAX).read_to_end(&mut bytes).map_err(|error| StoreError::Failed(error.to_string()))?;
            match Note::parse(name.run, &bytes) {
                Some(note) => notes.intact.push(note),
                None => notes.damaged.push(*name),
            }
        }
        notes.intact.sort_by_key(|note| (note.written_ms, note.run));

        // A run that has renewed its note since it was replaced is running after all.
        let mut replaced_ms = BTreeMap::new();
        for (run, written_ms) in notes.intact.iter().flat_map(|note| note.replaces.iter().copied()) {
            let latest_ms = replaced_ms.entry(run).or_insert(written_ms);
            *latest_ms = written_ms.max(*latest_ms);
        }
        let is_replaced = |note: &mut Note| {
            replaced_ms.get(&note.run).is_some_and(|ms| note.written_ms <= *ms) && !breaks(Mutant::ReplacedNoteCounts)
        };
        notes.replaced = notes.intact.extract_if(.., is_replaced).map(|note| note.run).collect();
        notes.names = names;
        Ok(Some(notes))
    }

    /// The names of a run's notes, oldest first.
    pub(super) fn names_of(&self, run: u32) -> &[NoteName] {
        let first = self.names.partition_point(|name| name.run < run);
        let end = self.names.partition_point(|name| name.run <= run);
        &self.names[first..end]
    }

    /// The notes of the archivers of the group that owns the archive, newest first.
    pub fn of_owner(&self) -> impl Iterator<Item = &Note> {
        let since_ms = self.intact.iter().map(|note| note.owner_since_ms).max();
        self.intact.iter().rev().filter(move |note| Some(note.owner_since_ms) == since_ms)
    }

    /// The archive's period of retention, for an archiver that is given none: the longest one in any note.
    pub fn keep_ms(&self) -> Option<i64> {
        self.intact.iter().map(|note| note.keep_ms).filter(|keep_ms| *keep_ms > 0).max()
    }

    /// The time that any archiver has skipped.
    pub fn skips(&self) -> Skips {
        let mut skips = Skips::default();
        for (from_ms, to_ms) in self.intact.iter().flat_map(|note| note.skips.iter()) {
            skips.add(from_ms, to_ms);
        }
        skips
    }

    /// The latest time up to which [`Notes::skips`] is complete. Objects count only if no note tells, because a run may have
    /// stored objects and no note. A time after `now_ms` is from another clock, and hides no jump.
    pub fn last_active_ms(&self, catalog: &Catalog, now_ms: i64) -> Option<i64> {
        let is_past = |at_ms: &i64| *at_ms <= now_ms + crate::SLACK_MS;
        let noted_ms = self.intact.iter().map(|note| note.written_ms).filter(is_past).max();
        noted_ms.or_else(|| catalog.entries().iter().map(|entry| entry.name.period().last_ms).filter(is_past).max())
    }

    /// The archivers that have stored different histories at the same time.
    pub fn rivals(&self) -> impl Iterator<Item = &Note> {
        self.intact.iter().filter(|note| self.intact.iter().any(|other| note.is_rival_of(other)))
    }

    /// The archivers that were storing different histories at this time.
    pub fn rivals_at(&self, at_ms: i64) -> Vec<&Note> {
        // Allow some slack, because an archiver writes its note just after the first object of a history.
        let was_running = |note: &&Note| (note.since_ms - crate::SLACK_MS..=note.until_ms).contains(&at_ms);
        let running = || self.intact.iter().filter(was_running);
        running().filter(|note| running().any(|other| note.is_rival_of(other))).collect()
    }

    /// Adds what all archivers need kept to the `needs` of an upkeep round whose own retention is `keep_ms`. The note `present` replaces
    /// the stored notes of the runs in `own`.
    pub fn add_needs(&self, needs: &mut RetentionNeeds, keep_ms: i64, present: &Note, own: &[u32]) {
        needs.keyless.extend(present.keyless.iter());
        needs.anchors.extend(&present.anchors);
        needs.left.extend(&present.left);
        let now_ms = needs.horizon_ms.saturating_add(keep_ms);
        for note in self.intact.iter().filter(|note| !own.contains(&note.run) && !breaks(Mutant::NotesAreIgnored)) {
            needs.keyless.extend(note.keyless.iter());
            needs.left.extend(&note.left);
            if now_ms <= note.until_ms {
                needs.anchors.extend(&note.anchors);
            }
            // A stopped archiver's history may be the original, and the present one a copy with a shorter retention.
            let is_other_history = note.owner_since_ms == present.owner_since_ms
                && !note.anchors.iter().any(|anchor| present.follows(anchor.id));
            if now_ms <= note.until_ms || is_other_history && !note.has_expired(now_ms, 0) {
                needs.horizon_ms = needs.horizon_ms.min(now_ms - note.keep_ms);
            }
        }
        for note in &self.intact {
            for other in self.intact.iter().filter(|other| note.run < other.run && note.is_rival_of(other)) {
                let (first_ms, last_ms) = (note.since_ms.max(other.since_ms), note.until_ms.min(other.until_ms));
                needs.contested.push(first_ms - crate::SLACK_MS..=last_ms);
            }
        }
        // A damaged note may ask to keep anything, so let nothing expire.
        if self.damaged.iter().any(|name| !own.contains(&name.run)) {
            needs.horizon_ms = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_note_keeps_its_period_and_the_time_between_two_runs() {
        let text = include_str!("../../../../tests/fixtures/released/5c414e4a/skipped.note");
        let note = Note::parse(1, text.as_bytes()).unwrap();
        assert_eq!(note.keep_ms, 90 * 86_400_000);

        let read: Vec<_> = note.skips.iter().map(|(from_ms, to_ms)| format!("skip {from_ms} {to_ms}")).collect();
        let written: Vec<_> = text.lines().filter(|line| line.starts_with("skip ")).collect();
        assert!(!written.is_empty() && read == written, "{read:?}");
    }

    #[test]
    fn a_stopped_archiver_keeps_its_retention_against_one_that_stores_another_history() {
        let note = |run, history, keep_ms| {
            let anchor = Position { id: ReplicationId::from_random([history; 20]), offset: 0 };
            Note { run, keep_ms, until_ms: 5000, anchors: vec![anchor], ..Note::default() }
        };
        let notes = Notes { intact: vec![note(1, 1, 3000)], ..Notes::default() };
        let horizon_at = |now_ms: i64, present: Note| {
            let mut needs = RetentionNeeds { horizon_ms: now_ms - 10, ..RetentionNeeds::default() };
            notes.add_needs(&mut needs, 10, &present, &[2]);
            needs.horizon_ms
        };
        assert_eq!(horizon_at(6000, note(2, 2, 10)), 3000);
        assert_eq!(horizon_at(9000, note(2, 2, 10)), 8990, "its last moment has expired");
        assert_eq!(horizon_at(6000, note(2, 1, 10)), 5990, "the operator has shortened the retention of one history");
        assert_eq!(horizon_at(6000, Note { owner_since_ms: 5500, ..note(2, 2, 10) }), 5990, "a new owner decides");
    }
}
