//! Warns of a restore whose data may not be what the source had at that time: its history was abandoned, or a clock was wrong.

use super::now_ms;
use super::words::time;
use archive::abandoned::{Successor, successor};
use archive::catalog::Catalog;
use archive::name::{Base, short};
use archive::restore::{Goal, Plan, Snapshot};
use archive::{Position, ReplicationId, Store};
use std::io::Read;

/// The aux fields come first in a snapshot, and a record with the most members and former IDs is far shorter.
const HEAD_BYTES: u64 = 256 << 10;
/// The clocks of two machines may differ by this much without being worth a warning.
const SKEW_MS: i64 = 60_000;

/// The former replication IDs in an ancestry or in the record of a group with sites, each with the offset at which its
/// stream was left. The grammar is in crates/member/src/quorum/formats/ancestry.rs.
pub(crate) fn forks_in(record: &str) -> Vec<Position> {
    let of_entry = || record.strip_prefix("quorum-ids ")?.split_once(' ');
    let Some((_, ids)) = record.split_once("=ids:").or_else(of_entry) else { return Vec::new() };
    let fork = |text: &str| {
        let (offset, id) = text.split_once('/')?;
        Some(Position { id: ReplicationId::parse(id.as_bytes())?, offset: offset.parse().ok()? })
    };
    ids.split(['=', ' ']).take(1).flat_map(|ids| ids.split(',').skip(1)).filter_map(fork).collect()
}

/// A base that cannot be read records nothing, which leaves the warning in place.
fn forks_of(store: &dyn Store, catalog: &Catalog, base: &Base) -> Option<Vec<Position>> {
    let (route, mut head) = (catalog.route(base.position, base.at_ms)?, Vec::new());
    Snapshot::open(store, &route, &|_| ()).ok()?.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    let report = persist::check::check_rdb(&head[..], Default::default(), 0);
    let fields = report.aux.iter().filter(|(name, _)| name == b"quorum" || name == b"quorum-ids");
    Some(fields.flat_map(|(_, text)| forks_in(&String::from_utf8_lossy(text))).collect())
}

/// Says that a later history lacks the plan's data, or may lack it.
pub(super) fn abandoned(store: &dyn Store, catalog: &Catalog, plan: &Plan) -> Option<String> {
    let forks = |base: &Base| forks_of(store, catalog, base).unwrap_or_default();
    let (end, Successor { id, first_ms, fork }) = successor(store, catalog, plan, &forks)?;
    let (own, other, since) = (short(&end.id), short(&id), time(first_ms));
    Some(match fork {
        Some(fork) => format!(
            "this data is from an abandoned history. The group went on without the end of the chain {own}, so the data may have writes that were discarded, and lacks those of the new primary. --before {fork} restores the last data that both had, and the new chain {other} begins at {since}"
        ),
        None => format!(
            "this data may be from an abandoned history: the chain {other}, which begins at {since}, is not known to continue the chain {own}. If a failover or a promotion came before the restored moment, the data has the old primary's writes and lacks those of the new one"
        ),
    })
}

/// Says that a group's data may lack the keys that the shards of its former cluster have handed to it.
pub(super) fn unfinished_conversion(catalog: &Catalog, plan: &Plan) -> Option<String> {
    let group = plan.parts.iter().find(|part| part.slots.is_none())?;
    if !catalog.may_lack_other_shards(group.route.end(), plan.at_ms) {
        return None;
    }

    let cure = match catalog.neighbours(plan.at_ms).0 {
        Some(at_ms) => format!("--to {} is the last moment with all keys", time(at_ms)),
        None => "The archive has no earlier moment with all keys".to_owned(),
    };
    Some(format!(
        "this data may lack the keys of removed shards: the cluster became a group again, and the archiver had not caught up since. {cure}"
    ))
}

/// Says that the plan's time cannot be trusted.
pub(super) fn wrong_clock(catalog: &Catalog, plan: &Plan, goal: Goal) -> Option<String> {
    let is_chosen_by_time = !matches!(goal, Goal::Before(_) | Goal::End(_));
    if let Some((own, other)) = catalog.misdated(plan.at_ms).filter(|_| is_chosen_by_time) {
        return Some(format!(
            "an archiver's clock was wrong, so this data may be from another time: the archive dates the offset {} at {}, and the later offset {} at {}. `rekindle archive log` shows the writes, and --before chooses one",
            own.last(),
            time(own.period.last_ms),
            other.first(),
            time(other.period.first_ms)
        ));
    }
    (is_chosen_by_time && plan.at_ms > now_ms() + SKEW_MS).then(|| {
        format!(
            "this data is dated {}, which is in the future, so the archiver's clock or this one was wrong. Data with an earlier time may be newer: see `rekindle archive list`",
            time(plan.at_ms)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forks_are_the_former_ids_of_a_record() {
        let [a, b, c] = ["a", "b", "c"].map(|digit| digit.repeat(40));
        let record = format!("quorum 0 9 1 1@h:1 deed=sites:far,far/1@h:1=ids:9/{c},250/{b},70/{a}");
        for record in [format!("{record}=removed:2@h:2,3@h:3"), record.clone()] {
            let forks: Vec<String> = forks_in(&record).iter().map(Position::to_string).collect();
            assert_eq!(forks, ["bbbbbbbb:250", "aaaaaaaa:70"]);
        }
        assert_eq!(forks_in(&format!("quorum-ids 0 9/{c},250/{b},70/{a}")), forks_in(&record));
        assert_eq!(forks_in("quorum 0 9 1 1@h:1"), []);
    }
}
