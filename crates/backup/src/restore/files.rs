//! The files of one server as a source: an RDB file, or an append-only file up to a point in time.

use super::arguments::Options;
use crate::time::{Time, shown};
use crate::tool::{ToolError, file_error, find_manifest, location_of, now_ms, open, progress_of};
use aof::{AofError, Damage, End, Manifest, StreamIndex};
use datafiles::disk::RealDisk;
use datafiles::replay::Rebuild;
use engine::engine::replay::Replayer;
use engine::rdb::Threads;
use persist::disk::Handle;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// The maximum number of threads that build values. More would only wait for the thread that reads the file.
const BUILDERS_MAX: usize = 3;

/// Data, and the moment at which a server had it in Unix milliseconds.
pub type Dated = (Replayer, i64);

/// The manifest or the single file that the argument means.
pub fn locate(source: &Path) -> Result<PathBuf, ToolError> {
    let path = if source.is_dir() {
        find_manifest(source)?.unwrap_or_else(|| source.join("dump.rdb"))
    } else {
        source.to_owned()
    };
    if location_of(&path).is_some() && source.join("dump.rdb").exists() {
        println!("There is a dump.rdb too. If the server last ran with `appendonly no`, restore that file instead.");
    }
    Ok(path)
}

/// The size of what [`locate`] has found, bytes. It grows with each write of a server that appends to it.
pub fn bytes(path: &Path) -> Result<u64, ToolError> {
    let files = match location_of(path) {
        Some(location) => aof::open_listed(&RealDisk, &location.dir, &Manifest::read(&RealDisk, path)?)?,
        None => vec![(path.to_owned(), open(path)?)],
    };
    files.iter().map(|(path, file)| Ok(file.stat().map_err(file_error(path))?.len)).sum()
}

/// Reads what [`locate`] has found.
pub fn load(path: &Path, options: &Options) -> Result<Dated, ToolError> {
    println!("Reading {}", path.display());
    let Some(location) = location_of(path) else { return replay(&[(path.to_owned(), open(path)?)], options) };
    for generation in Manifest::read(&RealDisk, path)?.generations() {
        match replay(&aof::open_listed(&RealDisk, &location.dir, &generation)?, options) {
            Err(ToolError::TooEarly) => {}
            result => return result,
        }
    }
    Err(ToolError::TooEarly)
}

/// One thread for each further core, as a starting server has.
fn builder_threads() -> Option<Threads> {
    let count = (std::thread::available_parallelism().ok()?.get() - 1).min(BUILDERS_MAX);
    let spawn = |work| std::thread::Builder::new().name("rk-build".into()).spawn(work).map(drop);
    (count > 0).then_some(Threads { count, spawn })
}

fn replay(files: &[(PathBuf, Handle)], options: &Options) -> Result<Dated, ToolError> {
    let bar = progress_of(files.iter().map(|(_, file)| file));
    let progress = |bytes| bar.inc(bytes);
    let to_s = options.to.map(Time::second);
    let mut rebuild = Rebuild::new(&options.server.config(), now_ms(), &progress);
    rebuild.until_s = to_s;
    rebuild.options.threads = builder_threads();
    let mut has_later = false;
    for (index, (path, file)) in files.iter().enumerate() {
        let scan = aof::read_file(file, path, &mut rebuild, &mut StreamIndex::default())?;
        if to_s.is_some_and(|to| rebuild.base_s > Some(to)) || (index, scan.end, scan.intact) == (0, End::Stopped, 0) {
            return Err(ToolError::TooEarly);
        }
        match scan.end {
            End::Whole => {}
            End::Stopped => {
                has_later = true;
                break;
            }
            End::Torn if index + 1 == files.len() => {
                bar.suspend(|| eprintln!("Skipped the incomplete end of {} after byte {}", path.display(), scan.intact))
            }
            End::Torn => {
                return Err(AofError::Damaged {
                    path: path.clone(),
                    offset: scan.intact,
                    intact: scan.intact,
                    damage: Damage::Truncated,
                }
                .into());
            }
        }
    }
    if to_s.is_some() && rebuild.has_undated {
        return Err(ToolError::NoTimestamps);
    }
    bar.finish_and_clear();
    let last_ms = rebuild.last_s.or(rebuild.base_s).map(|unix_s| unix_s.saturating_mul(1000));
    if to_s.is_some() && !has_later {
        eprintln!(
            "Warning: the timestamps end at {}. If `appendonly` or `aof-timestamp-enabled` was off after that, the data is not from the requested time.",
            last_ms.map_or_else(|| "an unknown time".into(), shown)
        );
    }
    rebuild.replayer.warnings.iter().for_each(|text| eprintln!("Warning: a command failed: {text}"));
    let moment_ms = match (options.to, last_ms) {
        (Some(to), _) if has_later => to.unix_ms,
        (_, Some(last_ms)) if !rebuild.has_undated => last_ms,
        // Nothing in the data says when its last command ran.
        _ => files.iter().filter_map(|(_, file)| modified_ms(file)).max().unwrap_or_else(now_ms),
    };
    Ok((rebuild.replayer, moment_ms))
}

fn modified_ms(file: &Handle) -> Option<i64> {
    file.stat().ok()?.modified.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()
}
