//! A file system that a test can fill.

use super::Folder;

/// A folder with a file system of its own.
pub struct SmallDisk(pub Folder);

impl SmallDisk {
    pub fn of_megabytes(size: u32) -> Option<SmallDisk> {
        let folder = Folder::new();
        let mut mount = std::process::Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &format!("size={size}m"), "none"]).arg(folder.path());
        if !mount.output().is_ok_and(|output| output.status.success()) {
            super::missing("the right to mount a file system");
            return None;
        }
        Some(SmallDisk(folder))
    }

    /// Takes all the room that is left.
    pub fn fill(&self) {
        let mut filler = std::fs::File::create(self.0.file("filler")).unwrap();
        let error = std::io::copy(&mut std::io::repeat(1), &mut filler).unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Servers may still have files open there.
        let _ = std::process::Command::new("umount").arg("--lazy").arg(self.0.path()).status();
    }
}
