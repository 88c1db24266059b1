//! Refuses to delete keys that the command line may not have meant. Each refusal names the option that settles the doubt.

use super::needs::DataNeeds;
use super::target::Target;
use crate::archive::recover::Plan;
use crate::restore::arguments::Options;
use crate::restore::databases::{Databases, KeyCounts};
use crate::restore::error::RestoreError;
use crate::restore::source::Source;
use crate::time::shown;
use archive::claim::RENEWAL_MS;
use archive::note::Note;
use base::slots::{SLOTS, Slot, SlotSet};
use client::group::{Identity, Primary};
use client::health::slot_ranges;
use std::collections::BTreeSet;

/// An archiver that is no further behind than this will store the writes that a restore deletes.
const LAG_MS_MAX: u64 = 5000;
/// An archiver that has not renewed its note for this long is not running.
const SILENCE_MS_MAX: u64 = 3 * RENEWAL_MS as u64;
/// Keys in this many slots miss a quarter of all slots less than once in a million times, if their slots are random.
const SPREAD_SLOTS_MIN: usize = 64;

/// The one database in which `--keys` matches, if `--db` has not chosen. `restored` are the source's keys, and `doomed` those
/// that the target is to lose.
pub fn implied_database(
    restored: Option<&KeyCounts>,
    doomed: &KeyCounts,
    options: &Options,
) -> Result<Option<Databases>, RestoreError> {
    if options.keys.is_none() || options.db.is_some() {
        return Ok(None);
    }

    let matching: BTreeSet<usize> = restored.into_iter().chain([doomed]).flat_map(KeyCounts::databases).collect();
    if matching.len() <= 1 {
        return Ok(Some(Databases::Only(matching)));
    }
    let first = *matching.first().expect("several databases match");

    let in_source = restored.map(|counts| format!("The source has {counts}"));
    let in_target = options.replace.then(|| format!("The target has {doomed}"));
    let counts = Vec::from_iter(in_source.into_iter().chain(in_target)).join(". ");
    Err(RestoreError::SeveralDatabases { counts, first })
}

/// Checks that the source is fit to replace the `doomed` keys.
pub fn check_replacement(
    source: &Source,
    needs: &DataNeeds,
    doomed: &KeyCounts,
    target: &Target,
    options: &Options,
) -> Result<(), RestoreError> {
    if doomed.total() > needs.keys.total()
        && let Some(chains) = source.other_chains(options)
    {
        return Err(RestoreError::SmallerLatest(chains));
    }

    if doomed.total() > 0
        && options.replaces_all_slots()
        && matches!(source, Source::Files(_))
        && let Some(missing) = missing_shards(&needs.occupied, target).or_else(|| wide_gap(&needs.occupied))
    {
        return Err(RestoreError::PartOfCluster(slot_ranges(&missing)));
    }
    check_archived(source, doomed, target, options)
}

/// Checks that a file with the name that a cluster node gives to the keys of lost slots replaces only keys that are named.
pub fn check_dropped_keys(source: &Source, options: &Options) -> Result<(), RestoreError> {
    let Source::Files(path) = source else { return Ok(()) };
    let is_dropped = path.extension().is_some_and(|extension| extension.as_encoded_bytes().starts_with(b"dropped-"));
    let names_keys = options.keys.as_deref().is_some_and(|pattern| pattern != "*");
    if is_dropped && options.replace && !names_keys { Err(RestoreError::DroppedKeys) } else { Ok(()) }
}

/// The slots of the target's shards that have keys, and would get none. A single file does not say which slots it is from.
fn missing_shards(occupied: &SlotSet, target: &Target) -> Option<SlotSet> {
    let mut missing = SlotSet::EMPTY;
    for primary in target.layout().primaries().iter().filter(|primary| primary.report.keys() > 0) {
        let Some(own) = primary.report.cluster.as_ref().map(|view| &view.myself.slots) else { continue };
        if own.len() < SLOTS && !own.iter().any(|slot| occupied.contains(slot)) {
            missing.extend(own.iter());
        }
    }
    (!missing.is_empty()).then_some(missing)
}

/// The long ranges of slots that a file's keys avoid although they are spread over many slots. Only a shard's keys do that.
fn wide_gap(occupied: &SlotSet) -> Option<SlotSet> {
    let vacant: SlotSet = (0..SLOTS as Slot).filter(|slot| !occupied.contains(*slot)).collect();
    let wide: SlotSet = vacant.ranges().filter(|range| range.len() >= SLOTS / 4).flatten().collect();
    (occupied.len() >= SPREAD_SLOTS_MIN && !wide.is_empty()).then_some(wide)
}

/// Checks that an archive's latest data does not replace later writes of its own source, which no archive would have then.
pub fn check_archived(
    source: &Source,
    doomed: &KeyCounts,
    target: &Target,
    options: &Options,
) -> Result<(), RestoreError> {
    let Source::Archive(plan) = source else { return Ok(()) };
    if options.names_moment() || doomed.total() == 0 {
        return Ok(());
    }

    // `--chain` asks for another history than the present one, and so gives the present one up.
    let is_own_group = !options.choice.is_given() && is_source_of(plan, target);
    match target.primaries().into_iter().find(|primary| is_ahead(primary, plan).unwrap_or(is_own_group)) {
        Some(primary) => Err(RestoreError::Unarchived { server: primary.address, end: shown(plan.moment_ms()) }),
        None => Ok(()),
    }
}

/// Whether the archive knows the target by a replication ID or by an address.
fn is_source_of(plan: &Plan, target: &Target) -> bool {
    let has_known_history = |primary: &Primary| {
        let history = primary.report.info.history();
        plan.has_history(history.id) || plan.has_history(history.previous_id)
    };
    let has_known_address = |note: &Note| {
        let identity = Identity::parse(&note.group);
        target.nodes().iter().any(|node| identity.remembers(node))
    };
    target.layout().primaries().iter().any(has_known_history) || plan.notes().intact.iter().any(has_known_address)
}

/// Whether a primary's stream goes beyond the plan's data, and no archiver is storing that. `None` if it does not continue
/// that data.
fn is_ahead(primary: &Primary, plan: &Plan) -> Option<bool> {
    let history = primary.report.info.history();
    let end = plan.ends().into_iter().find(|end| history.continues(end.id.as_str(), end.offset))?;

    // The primary cannot tell which archive its archiver writes, and a note cannot tell that its archiver has just died.
    let is_followed = primary
        .report
        .server
        .archive
        .is_some_and(|lag| lag.has_archiver && lag.bytes.is_some() && lag.ms <= LAG_MS_MAX);
    let is_running =
        |note: &Note| note.until_ms > note.written_ms && note.written_ms.abs_diff(plan.made_ms()) <= SILENCE_MS_MAX;
    let is_being_stored = is_followed && plan.notes().intact.iter().any(is_running);
    Some(history.offset > end.offset as i64 && !is_being_stored)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::slots::slot_of;

    #[test]
    fn only_the_keys_of_a_shard_leave_a_wide_gap() {
        for prefix in ["", "key:", "user:10", "session-"] {
            let mut all = SlotSet::EMPTY;
            for number in 0..300 {
                all.insert(slot_of(format!("{prefix}{number}").as_bytes()));
                assert_eq!(wide_gap(&all), None, "{prefix}{number}");
            }

            let shard: SlotSet = all.iter().filter(|slot| (5461..=10922).contains(slot)).collect();
            assert!(wide_gap(&shard).is_some_and(|gap| gap.contains(0) && gap.contains(16383)), "{prefix}");
        }
    }
}
