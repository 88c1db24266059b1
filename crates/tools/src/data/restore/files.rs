//! The files of one server as a source: an RDB file, or an append-only file up to a point in time.

use super::Options;
use crate::data::{ToolError, find_manifest, location_of, now_ms, open, progress_of};
use aof::{AofError, Archive, Damage, End, Manifest};
use datafiles::disk::RealDisk;
use datafiles::replay::Rebuild;
use engine::engine::replay::Replayer;
use persist::disk::Handle;
use std::path::{Path, PathBuf};

pub fn load(options: &Options) -> Result<Replayer, ToolError> {
    let source: &Path = &options.source;
    let path = if source.is_dir() {
        find_manifest(source)?.unwrap_or_else(|| source.join("dump.rdb"))
    } else {
        source.to_owned()
    };
    println!("Reading {}", path.display());
    if location_of(&path).is_some() && source.join("dump.rdb").exists() {
        println!("There is a dump.rdb too. If the server last ran with `appendonly no`, restore that file instead.");
    }
    let Some(location) = location_of(&path) else { return replay(&[(path.clone(), open(&path)?)], options) };
    for generation in Manifest::read(&RealDisk, &path)?.generations() {
        match replay(&aof::open_listed(&RealDisk, &location.dir, &generation)?, options) {
            Err(ToolError::TooEarly) => {}
            result => return result,
        }
    }
    Err(ToolError::TooEarly)
}

fn replay(files: &[(PathBuf, Handle)], options: &Options) -> Result<Replayer, ToolError> {
    let bar = progress_of(files.iter().map(|(_, file)| file));
    let progress = |bytes| bar.inc(bytes);
    let mut rebuild = Rebuild::new(&options.server.config(), now_ms(), &progress);
    rebuild.until_s = options.to;
    let mut has_later = false;
    for (index, (path, file)) in files.iter().enumerate() {
        let scan = aof::read_file(file, path, &mut rebuild, &mut Archive::default())?;
        if options.to.is_some_and(|to| rebuild.base_s > Some(to))
            || (index, scan.end, scan.intact) == (0, End::Stopped, 0)
        {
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
    if options.to.is_some() && rebuild.has_undated {
        return Err(ToolError::NoTimestamps);
    }
    bar.finish_and_clear();
    if options.to.is_some() && !has_later {
        let last = rebuild.last_s.or(rebuild.base_s).and_then(|unix_s| jiff::Timestamp::from_second(unix_s).ok());
        let last = last.map_or_else(|| "an unknown time".into(), |time| time.to_string());
        eprintln!(
            "Warning: the timestamps end at {last}. If `appendonly` or `aof-timestamp-enabled` was off after that, the data is not from the requested time."
        );
    }
    rebuild.replayer.warnings.iter().for_each(|text| eprintln!("Warning: a command failed: {text}"));
    Ok(rebuild.replayer)
}
