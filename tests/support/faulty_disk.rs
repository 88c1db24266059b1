//! A disk that fails when a test says so. `faulty_disk.c` is preloaded into the server, and names the faults.

use super::{Folder, PATIENCE, wait_until};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

pub struct FaultyDisk(pub Folder);

impl FaultyDisk {
    pub fn new() -> Self {
        let (folder, source) = (Folder::new(), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/faulty_disk.c"));
        let built = Command::new("cc").args(["-shared", "-fPIC", "-o", &folder.file("shim.so"), source]).status();
        assert!(built.unwrap().success());
        Self(folder)
    }

    /// The environment of a server that uses this disk.
    pub fn env(&self) -> Vec<(&'static str, String)> {
        vec![("LD_PRELOAD", self.0.file("shim.so")), ("FAULTS", self.0.file(""))]
    }

    pub fn set(&self, fault: &str, is_on: bool) {
        if is_on { fs::write(self.0.file(fault), "") } else { fs::remove_file(self.0.file(fault)) }.unwrap();
    }

    /// Each sync takes so many milliseconds from now on.
    pub fn slow_down(&self, sync_ms: u64) {
        fs::File::create(self.0.file("slow")).unwrap().set_len(sync_ms).unwrap();
    }

    /// Only the next sync takes so many milliseconds.
    pub fn delay_next_sync(&self, sync_ms: u64) {
        fs::File::create(self.0.file("delay")).unwrap().set_len(sync_ms).unwrap();
        fs::rename(self.0.file("delay"), self.0.file("slow-once")).unwrap();
    }

    pub fn wait_for_hanging_sync(&self) {
        wait_until(PATIENCE, || self.0.path().join("hanging").exists());
    }

    /// The next server finds its machine rebooted.
    pub fn reboot(&self) {
        fs::copy("/proc/sys/kernel/random/uuid", self.0.file("uuid")).unwrap();
        fs::rename(self.0.file("uuid"), self.0.file("boot")).unwrap();
    }

    /// Drops every name and byte that a killed server had not synced in this directory of its append-only file.
    pub fn lose_power(&self, aof_dir: &Path) {
        fs::remove_dir_all(aof_dir).unwrap();
        fs::create_dir(aof_dir).unwrap();
        for entry in fs::read_dir(self.0.file("names")).unwrap().map(Result::unwrap) {
            let record = fs::metadata(self.0.file(&format!("len.{}", entry.metadata().unwrap().ino())));
            // The record may be that of an earlier file with the same inode.
            let synced = record.map_or(0, |record| record.len()).min(entry.metadata().unwrap().len());
            fs::File::options().write(true).open(entry.path()).unwrap().set_len(synced).unwrap();
            fs::hard_link(entry.path(), aof_dir.join(entry.file_name())).unwrap();
        }
    }
}
