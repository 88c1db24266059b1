//! Metrics of saving, loading and the append-only file.

use super::{Snapshot, Source, Value, rows};
use crate::os::file_thread::{self, Latest};
use aof::AofError;
use datafiles::disk::room;
use options::Config;
use std::io;
use std::path::PathBuf;

const OK: &[&str; 2] = &["ok", "err"];

pub(super) fn persistence(Source { services, e, .. }: Source, out: &mut Snapshot) {
    let (saving, aof) = (&services.persistence.saving, services.membership.aof());
    let now_ms = e.core.steady_ms();
    // A missing base counts as being rewritten as soon as it is needed, unless something delays the rewrite.
    let is_rewriting = aof.is_rewriting()
        || aof.lacks_base() && aof.stats().failed_rewrites == 0 && !services.membership.loading().awaits_data();
    rows!(out,
        "loading" => services.membership.loading().hides_data(),
            Gauge "redis_loading_dump_file": "1 while data is loading and commands are refused.";
        "async_loading" => services.membership.loading() == member::Loading::FullSync(repl::OldData::Served),
            Gauge "redis_async_loading": "1 while a full sync is loading and the old data is served.";
        "current_cow_peak" => 0;
        "current_cow_size" => 0;
        "current_cow_size_age" => 0;
        "current_fork_perc" => "0.00";
        "current_save_keys_processed" => 0;
        "current_save_keys_total" => 0;
        "rdb_changes_since_last_save" => e.stats().dirty,
            Gauge "redis_rdb_changes_since_last_save": "Changes since the last successful save began.";
        "rdb_bgsave_in_progress" => saving.running_since_ms().is_some() || services.membership.replicas().is_writing(),
            Gauge "redis_rdb_bgsave_in_progress": "1 while a snapshot is being written.";
        "rdb_last_save_time" => saving.last_save_s,
            Gauge "redis_rdb_last_save_timestamp_seconds": "Unix time of the last successful save.";
        "rdb_last_bgsave_status" => Value::Status(!saving.last_failed(), OK),
            Gauge "redis_rdb_last_bgsave_status": "0 if the last background save failed.";
        "rdb_last_bgsave_time_sec" => saving.last_took_s,
            Gauge "redis_rdb_last_bgsave_duration_sec": "Duration of the last background save; -1 if there was none.";
        "rdb_current_bgsave_time_sec" => saving.running_since_ms().map_or(-1, |since| (now_ms - since) / 1000),
            Gauge "redis_rdb_current_bgsave_duration_sec": "Duration of the running background save; -1 if there is none.";
        "rdb_saves" => saving.saves,
            Gauge "redis_rdb_saves_total": "Saves that succeeded.";
        "rdb_last_cow_size" => 0,
            Gauge "redis_rdb_last_cow_size_bytes": "Always 0: saves do not fork.";
        "rdb_last_load_keys_expired" => e.stats().load_expired_keys,
            Gauge "redis_rdb_last_load_expired_keys": "Expired keys that the last load left out.";
        "rdb_last_load_keys_loaded" => e.stats().loaded_keys,
            Gauge "redis_rdb_last_load_loaded_keys": "Keys that the last load read.";
        "aof_enabled" => e.config().appendonly,
            Gauge "redis_aof_enabled": "1 if the append-only file is on.";
        "aof_rewrite_in_progress" => is_rewriting,
            Gauge "redis_aof_rewrite_in_progress": "1 while the append-only file is being rewritten.";
        "aof_rewrite_scheduled" => aof.lacks_base() && !is_rewriting,
            Gauge "redis_aof_rewrite_scheduled": "1 while a rewrite waits to begin.";
        "aof_last_rewrite_time_sec" => aof.stats().last_rewrite_ms.map_or(-1, |ms| ms / 1000),
            Gauge "redis_aof_last_rewrite_duration_sec": "Duration of the last rewrite; -1 if there was none.";
        "aof_current_rewrite_time_sec" => aof.rewriting_since_ms().map_or(-1, |since| (now_ms - since) / 1000),
            Gauge "redis_aof_current_rewrite_duration_sec": "Duration of the running rewrite; -1 if there is none.";
        "aof_last_bgrewrite_status" => Value::Status(aof.stats().failed_rewrites == 0, OK),
            Gauge "redis_aof_last_bgrewrite_status": "0 if the last rewrite failed.";
        "aof_rewrites" => aof.stats().rewrites;
        "aof_rewrites_consecutive_failures" => aof.stats().failed_rewrites;
        "aof_last_write_status" => Value::Status(aof.failure().is_none(), OK),
            Gauge "redis_aof_last_write_status": "0 while the append-only file cannot be written.";
        "aof_last_cow_size" => 0,
            Gauge "redis_aof_last_cow_size_bytes": "Always 0: rewrites do not fork.";
        "module_fork_in_progress" => 0,
            Gauge "redis_module_fork_in_progress": "Always 0: there are no modules.";
        "module_fork_last_cow_size" => 0,
            Gauge "redis_module_fork_last_cow_size": "Always 0: there are no modules.";
    );
    if e.config().appendonly {
        rows!(out,
            "aof_current_size" => aof.size(),
                Gauge "redis_aof_current_size_bytes": "Size of all parts of the append-only file.";
            "aof_base_size" => aof.stats().base_bytes,
                Gauge "redis_aof_base_size_bytes": "Size of the append-only file after the last rewrite.";
            "aof_pending_rewrite" => aof.lacks_base() && !is_rewriting,
                Gauge "redis_aof_pending_rewrite": "1 while a rewrite waits to begin.";
            "aof_buffer_length" => aof.unwritten_bytes(),
                Gauge "redis_aof_buffer_length": "Bytes that are still to be appended.";
            "aof_pending_bio_fsync" => aof.is_busy(),
                Gauge "redis_aof_pending_bio_fsync": "1 while an fsync runs.";
            "aof_delayed_fsync" => aof.stats().delayed_fsyncs,
                Gauge "redis_aof_delayed_fsync": "Times that an fsync was overdue.";
        );
    }
    if matches!(services.membership.loading(), member::Loading::Files | member::Loading::AwaitingSentinels) {
        let since_ms = services.persistence.loading.since_ms;
        let (loaded, total) = services.persistence.loading.progress.bytes();
        let elapsed_s = (e.store().now_ms - since_ms) as f64 / 1000.0;
        rows!(out,
            "loading_start_time" => since_ms / 1000;
            "loading_total_bytes" => total,
                Gauge "rekindle_loading_size_bytes": "Size of the files that are loading.";
            "loading_loaded_bytes" => loaded,
                Gauge "rekindle_loading_done_bytes": "Bytes of the data files read so far.";
            "loading_loaded_perc" => Value::Fixed(loaded as f64 * 100.0 / total.max(1) as f64, 2);
            "loading_eta_seconds" => if loaded == 0 { 1 } else { (elapsed_s * (total - loaded) as f64 / loaded as f64) as u64 };
        );
    }
    if e.config().appendonly {
        rows!(out,
            "aof_fsyncs" => aof.stats().fsyncs;
            "aof_last_fsync_usec" => services.persistence.appending.last_sync_ns.map_or(-1, |ns| ns as i64 / 1000);
            "aof_fsynced_offset" => aof.synced_offset().map_or(-1, |offset| offset as i64);
            "aof_loaded_without_position" => services.persistence.loading.lacks_position;
        );
        if let Some(error) = aof.failure() {
            let kinds = [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded];
            rows!(out,
                "aof_last_write_error" => error.to_string().replace(['\r', '\n'], " ");
                "aof_disk_is_full" => matches!(error, AofError::Disk { error, .. } if kinds.contains(&error.kind()));
            );
        }
    }
    if let Some((free, size)) = disk_room(e.config()) {
        rows!(out,
            "disk_free_bytes" => free,
                Gauge "rekindle_disk_free_bytes": "Room that is left on the file system of the data.";
            "disk_size_bytes" => size,
                Gauge "rekindle_disk_size_bytes": "That room, together with what the file system has in use.";
        );
    }
    let kept = services.replication.kept.summary();
    rows!(out,
        "kept_copies" => kept.count,
            Gauge "rekindle_kept_copies": "Files with data that a full sync has replaced, and that the primary may lack.";
    );
    if let Some(newest) = &kept.newest {
        rows!(out,
            "kept_copies_bytes" => kept.bytes;
            "kept_copy_newest" => newest.replace(['\r', '\n'], " ");
        );
    }
    if !kept.start_files.is_empty() {
        let names: Vec<&str> = kept.start_files.keys().map(String::as_str).collect();
        rows!(out,
            "kept_start_files" => names.join(",");
            "kept_start_files_bytes" => kept.start_files.values().sum::<u64>();
        );
    }
    rows!(out,
        "_" => &e.stats().fsyncs,
            Histogram "rekindle_aof_fsync_seconds": "Duration of the syncs of the append-only file.";
        "_" => &e.stats().snapshot_pauses,
            Histogram "rekindle_snapshot_pause_seconds": "Time for which the start of a save, rewrite or full sync stopped the event loop.";
    );
}

/// The free and the usable bytes on the disk of the data.
fn disk_room(config: &Config) -> Option<(u64, u64)> {
    static ROOM: Latest<Option<(u64, u64)>> = Latest::new(&file_thread::DATA);

    let dir = PathBuf::from(config.dir.get());
    // The append-only file's folder may be a mount of its own.
    let aof_dir = dir.join(&config.appenddirname.0);
    ROOM.refresh(move || room(&aof_dir).or_else(|| room(&dir))).flatten()
}
