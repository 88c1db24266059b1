//! Which file wins at the start, what counts as a clean stop, and when a full sync must keep the old data file.
//!
//! | with `appendonly yes` the directory has | the data comes from |
//! |---|---|
//! | no manifest | the RDB file if there is one, which becomes the first base |
//! | a manifest | the append-only file |
//! | a manifest from before `appendonly` was turned off | the RDB file if its snapshot is the later one, else the append-only file |

use aof::Found;
use base::restart_timers::Timer;
use repl::mutants::{Mutant, breaks};
use std::time::SystemTime;

/// Where the data of a start with `appendonly yes` comes from. `T` is the loaded RDB file.
#[derive(Debug, PartialEq, Eq)]
pub enum Source<T> {
    /// Replay the append-only file.
    Aof,
    /// Create an append-only file with this data.
    Snapshot(T),
    /// Create an empty append-only file.
    Nothing,
}

/// What the header of an RDB file says about its snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub struct SnapshotHeader {
    /// When it was taken, Unix seconds.
    pub created_s: Option<i64>,
    /// The append-only file held the same data at that moment.
    pub was_appended: bool,
}

/// Chooses the file to start from. `rdb_modified` is the RDB file's modification time, if it is a regular file. `load_rdb` is called only
/// if the RDB file can win, and returns `None` if there is no such file.
///
/// # Errors
/// Any error of `load_rdb`. An unreadable file is not treated as missing: starting without it would lose its data.
pub fn choose<T, E>(
    aof: Option<Found>,
    rdb_modified: Option<SystemTime>,
    load_rdb: impl FnOnce() -> Result<Option<(T, SnapshotHeader)>, E>,
) -> Result<Source<T>, E> {
    let aof = if breaks(Mutant::SnapshotBeatsAof) && rdb_modified.is_some() { None } else { aof };
    let Some(aof) = aof else {
        return Ok(load_rdb()?.map_or(Source::Nothing, |(data, _)| Source::Snapshot(data)));
    };
    if breaks(Mutant::OutdatedAofBeatsSnapshot) {
        return Ok(Source::Aof);
    }
    let is_saved_later = rdb_modified.is_some() && rdb_modified >= aof.last_write;
    if !aof.is_outdated || !is_saved_later {
        return Ok(Source::Aof);
    }
    Ok(match load_rdb()? {
        Some((_, header)) if aof.last_write.is_some_and(|at| header.predates(at)) => Source::Aof,
        Some((data, _)) => Source::Snapshot(data),
        None => Source::Nothing,
    })
}

impl SnapshotHeader {
    /// Whether the snapshot is no newer than the last append. A save that ended after that append may have taken its snapshot before it.
    fn predates(self, last_append: SystemTime) -> bool {
        if breaks(Mutant::LateSaveBeatsAof) {
            return false;
        }
        let appended_s = last_append.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs() as i64;
        self.was_appended || self.created_s.is_some_and(|created_s| created_s < appended_s)
    }
}

/// Whether the next start will find all data. With `appendonly yes` a start does not read the final snapshot, so the snapshot does not
/// count.
pub(crate) fn is_clean_stop(appendonly: bool, aof_has_all: bool, has_final_snapshot: bool) -> bool {
    aof_has_all || has_final_snapshot && !appendonly
}

/// Whether the loaded data includes everything up to the clean stop at `stopped_at`. An operator, or another server that uses the same
/// folder, may have replaced the data file since.
pub(crate) fn is_whole(stopped_at: Option<u64>, offset: u64) -> bool {
    if breaks(Mutant::CleanStopExcusesOldFile) {
        return stopped_at.is_some();
    }
    stopped_at.is_some_and(|stopped_at| offset >= stopped_at)
}

/// The name under which a full sync keeps the data file that a primary started from.
///
/// Sentinels cannot tell a restore from a loss of data: they promote a replica, and the restored server takes a full sync from that
/// replica. The server cannot always tell either, so it keeps every file that it has not provably saved itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// `dump.rdb.restored-N`, which is never replaced. The file has no replication position, like those of `rekindle restore`.
    Restored,
    /// `dump.rdb.replaced`, or the name of a restored file if that is taken. The file is a backup, or a save with writes
    /// that neither the primary nor a kept copy has.
    Replaced,
}

/// The RDB file that a server configured as a primary started from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StartFile {
    /// The replication offset of its data, if it has one.
    pub offset: Option<u64>,
    pub loaded_ms: i64,
    /// The server itself has written the file, and no later one.
    pub is_own_save: bool,
}

impl StartFile {
    /// How a full sync that begins now has to keep the file. `wants_copies` is false under `repl-keep-replaced no`.
    pub fn keep(self, now_ms: i64, sync: &repl::Reception, wants_copies: bool) -> Option<Keep> {
        // The data in memory has all the writes of the server's own save.
        let is_memory_safe = sync.lacking_bytes == Some(0) || sync.to_keep.is_some();
        if self.is_own_save && (is_memory_safe || !wants_copies) {
            return None;
        }

        let name = if self.offset.is_some() { Keep::Replaced } else { Keep::Restored };
        (now_ms - self.loaded_ms < Timer::KeepStartFile.ms()).then_some(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_snapshot_wins_only_over_a_missing_or_an_older_outdated_aof() {
        let at = |seconds| Some(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds));
        let aof = |is_outdated| Some(Found { is_outdated, last_write: at(100) });
        let taken = |created_s, was_appended| Some(SnapshotHeader { created_s: Some(created_s), was_appended });
        for (aof, modified, header, expected) in [
            (None, None, None, Source::Nothing),
            (None, at(1), taken(1, true), Source::Snapshot(())),
            (aof(false), at(200), taken(200, false), Source::Aof),
            (aof(true), None, None, Source::Aof),
            (aof(true), at(99), taken(99, false), Source::Aof),
            (aof(true), at(200), taken(99, false), Source::Aof),
            (aof(true), at(200), taken(100, true), Source::Aof),
            (aof(true), at(100), taken(100, false), Source::Snapshot(())),
        ] {
            let chosen = choose(aof, modified, || Ok::<_, ()>(header.map(|header| ((), header))));
            assert_eq!(chosen, Ok(expected), "{aof:?} {modified:?} {header:?}");
        }
    }

    #[test]
    fn a_full_sync_keeps_the_start_file_unless_it_is_the_own_save_and_its_writes_are_safe() {
        let copied = Some(repl::AtRisk::Memory);
        for (is_own_save, lacking_bytes, to_keep, expected) in [
            (true, Some(0), None, None),
            (true, Some(1), copied, None),
            (true, Some(1), None, Some(Keep::Replaced)),
            (true, None, None, Some(Keep::Replaced)),
            (false, Some(0), None, Some(Keep::Replaced)),
            (false, Some(1), copied, Some(Keep::Replaced)),
        ] {
            let old_data = repl::OldData::Kept;
            let sync = repl::Reception { input: Vec::new(), old_data, was_refused: true, to_keep, lacking_bytes };
            let file = StartFile { offset: Some(500), loaded_ms: 0, is_own_save };
            assert_eq!(file.keep(1000, &sync, true), expected, "{file:?} {sync:?}");
            // An operator who gives the server's data up does not mean a backup.
            assert_eq!(file.keep(1000, &sync, false).is_none(), is_own_save, "{file:?} {sync:?}");
        }
    }

    #[test]
    fn a_damaged_snapshot_stops_the_start_only_where_it_could_win() {
        let (now, damaged) = (Some(SystemTime::UNIX_EPOCH), || Err::<Option<((), _)>, _>("damaged"));
        assert_eq!(choose(Some(Found { is_outdated: false, last_write: now }), now, damaged), Ok(Source::Aof));
        assert_eq!(choose(Some(Found { is_outdated: true, last_write: now }), now, damaged), Err("damaged"));
        assert_eq!(choose(None, now, damaged), Err("damaged"));
    }
}
