//! The data set as a whole: the path of its file, snapshots, and replacement. Replication and persistence both need these.

use super::Membership;
use crate::os::clock;
use crate::os::log::log;
use crate::os::worker;
use base::private::Private;
use engine::engine::Engine;
use engine::rdb::Threads;
use engine::rdb::{Loaded, SaveOptions};
use std::path::{Path, PathBuf};

/// The most builder threads, because one parser cannot keep more busy.
const BUILDERS_MAX: usize = 7;

/// The data file's path.
pub fn data_path(engine: &Engine) -> PathBuf {
    Path::new(engine.config().dir.get()).join(&engine.config().dbfilename.0)
}

/// The metadata of a snapshot's file. The replication ID and offset let a restarted server resume with a partial resync.
pub fn save_options(engine: &Engine, membership: &Membership) -> SaveOptions {
    engine.save_options(keyspace::memory::used_memory(), membership.snapshot_position(engine))
}

/// Records how long the event loop paused, since `begun_ns`, to hand a snapshot to a thread.
pub fn note_snapshot_pause(engine: &mut Engine, begun_ns: u64) {
    let took_ns = clock::monotonic_ns().saturating_sub(begun_ns);
    engine.stats_mut().last_snapshot_pause_ns = took_ns;
    engine.stats_mut().snapshot_pauses.add(took_ns);
}

/// Empties all databases for a full sync. Another thread frees their contents.
pub fn drop_data(engine: &mut Engine) {
    log!(Notice, "MASTER <-> REPLICA sync: Flushing old data");
    clear(engine);
}

/// Empties all databases, whose data is about to be loaded.
pub fn clear(engine: &mut Engine) {
    let empty = engine.store().keyspace.empty_like();
    engine.store_mut().replace_data(empty);
    engine.scripts_mut().flush_functions();
    engine.core.flush_notifications();
}

/// Replaces the data with a loaded set. `source` is where that came from, for the log.
pub fn replace_data(engine: &mut Engine, loaded: Loaded, source: &str) {
    let Loaded { keys, expired, empty, .. } = loaded;
    let took_ms = loaded.took_ms.max(1);
    for name in &loaded.empty_names {
        log!(Notice, "skipping empty key: {}", Private(String::from_utf8_lossy(name)));
    }
    if loaded.has_blessed_keys {
        log!(Warning, "{}", engine::commands::blessing::WARNING);
    }
    log!(Notice, "Done loading RDB, keys loaded: {keys}, keys expired: {expired}, empty keys skipped: {empty}.");
    let (seconds, millis, rate) = (took_ms / 1000, took_ms % 1000, keys * 1000 / took_ms);
    log!(Notice, "DB loaded from {source}: {seconds}.{millis:03} seconds, {rate} keys/s");
    (engine.stats_mut().loaded_keys, engine.stats_mut().load_expired_keys) = (keys, expired);
    engine.store_mut().replace_data(loaded.keyspace);
    engine.scripts_mut().replace_functions(loaded.functions);
    engine.store_mut().deviation = engine::store::deviation::Deviation::adopted(loaded.deviation);
    engine.sharing.replace_shared(&mut engine.core, &loaded.shared);
    engine.core.replace_notes(loaded.notes);
    engine.core.flush_notifications();
}

/// One builder thread for each core but one. They suit a load during which the server has no data to serve.
pub fn builder_threads() -> Option<Threads> {
    let count = (std::thread::available_parallelism().ok()?.get() - 1).min(BUILDERS_MAX);
    let spawn = |work: Box<dyn FnOnce() + Send>| {
        let counted = || {
            let _registered = keyspace::memory::register_thread();
            work();
        };
        worker::run("rk-build", counted, || log!(Warning, "The thread rk-build has panicked"))
    };
    (count > 0).then_some(Threads { count, spawn })
}
