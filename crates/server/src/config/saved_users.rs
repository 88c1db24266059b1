//! The file `dump.rdb.users`: the shared users as of the last `ACL SAVE`, `ACL LOAD` or `CONFIG REWRITE`. `engine/sharing/saved.rs` has the rules.

use crate::os::log::log;
use datafiles::disk::RealDisk;
use engine::engine::Engine;
use options::Config;
use persist::Disk;
use shared::Record;
use std::path::{Path, PathBuf};

fn beside_data(config: &Config, suffix: &str) -> PathBuf {
    Path::new(config.dir.get()).join(format!("{}{suffix}", config.dbfilename.0))
}

fn path(config: &Config) -> PathBuf {
    beside_data(config, ".users")
}

/// Whether the next start could load outdated users from an append-only file, an RDB file or an earlier `dump.rdb.users`.
/// If so, `dump.rdb.users` must be up to date, because it overrides those users.
fn has_older_state(config: &Config) -> bool {
    config.appendonly || [path(config), beside_data(config, "")].iter().any(|file| RealDisk.stat(file).is_ok())
}

/// Reads `dump.rdb.users`, if it exists, and gives its users to the engine.
///
/// # Errors
/// A message for the operator. A start without the file could bring a deleted user back.
pub fn read(engine: &mut Engine) -> Result<(), String> {
    let path = path(engine.config());
    let unusable = |why: String| {
        format!(
            "Can't read the saved users in {}: {why}. Repair the file, or delete it to start with the users of the data, which may be older",
            path.display()
        )
    };
    if let Some(bytes) = persist::disk::found(RealDisk.read(&path)).map_err(|error| unusable(error.to_string()))? {
        let record = Record::parse(&bytes).map_err(|malformed| unusable(malformed.to_string()))?;
        engine.sharing.start_with_saved_users(&mut engine.core, record);
    }
    Ok(())
}

fn write(config: &Config, record: &Record) -> Result<(), String> {
    let path = path(config);
    datafiles::files::replace_data(&path, &record.encode()).map_err(|error| {
        let text = format!("Can't write {}, so older data may undo the saved users: {error}", path.display());
        log!(Warning, "{text}");
        text
    })
}

/// Writes `dump.rdb.users`, after a command has saved the users.
///
/// # Errors
/// If the file cannot be written, and there is data that could undo the saved users.
pub fn save(engine: &mut Engine) -> Result<(), String> {
    let Some(record) = engine.sharing.users_to_save() else { return Ok(()) };
    write(engine.config(), &record).or_else(|why| if has_older_state(engine.config()) { Err(why) } else { Ok(()) })
}

/// Writes `dump.rdb.users` again if its content would mislead the next start.
pub(super) fn rewrite_if_stale(engine: &mut Engine) {
    if let Some(record) = engine.sharing.users_to_save_again().filter(|_| has_older_state(engine.config())) {
        // `write` logs a failure, and no client waits for the outcome.
        _ = write(engine.config(), &record);
    }
}
