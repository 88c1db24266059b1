//! An ext4 with a journal, on a loop device. Users' disks have a journal, and those of some test machines have none.

use crate::process::{Folder, Mount};
use crate::server::Helper;
use anyhow::{Context, Result, ensure};
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::time::Duration;

/// The image is sparse, so only what is written takes room.
const IMAGE_BYTES: u64 = 8 << 30;
const LIMIT: Duration = Duration::from_secs(60);

/// While it exists, new temporary folders are on that file system.
pub struct Journal {
    _mount: Mount,
    _folder: Folder,
}

impl Journal {
    /// Creates and mounts the file system.
    pub fn mount() -> Result<Journal> {
        let folder = Folder::new()?;
        let image = folder.path().join("image").display().to_string();
        let place = folder.path().join("mount");
        File::create(&image)?.set_len(IMAGE_BYTES)?;
        fs::create_dir(&place)?;

        // The kernel would otherwise fill the tables in the background, during the measurement.
        let eager = "lazy_itable_init=0,lazy_journal_init=0";
        let format = Helper::start("mkfs.ext4", &["-q", "-O", "has_journal", "-E", eager, &image]);
        let formatted = format.context("--journal needs mkfs.ext4")?.output(LIMIT)?;

        let mount = Mount::own(place.clone());
        // A helper's folder would lie under the mount.
        let mounted = Command::new("mount").args(["-o", "loop", &image]).arg(&place).output()?;
        let output = formatted + &String::from_utf8_lossy(&mounted.stderr);
        let is_mounted = place.metadata()?.dev() != folder.path().metadata()?.dev();
        ensure!(is_mounted, "--journal needs root and a free loop device: {output}");

        Ok(Journal { _mount: mount, _folder: folder })
    }
}
