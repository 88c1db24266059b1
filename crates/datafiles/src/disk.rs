//! The real file system: the only place where the server uses `std::fs` (`tests/tidy.rs` checks that).
//!
//! [`RealDisk`] implements [`persist::Disk`]. The free functions cover what has no bearing on durability and so needs no simulation:
//! permissions, the log file, the pid file and the kernel's files under `/proc`.

use crate::linked_copies;
use persist::disk::{Contents, Disk, File, Handle, Mode, Stat, found};
use rustix::fs::{Access, Advice, FallocateFlags, StatVfsMountFlags};
use std::ffi::OsString;
use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::num::NonZeroU64;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;
use std::sync::Arc;

pub use std::fs::{canonicalize, read_to_string as read_text, write as write_unsynced};

/// The operating system's file system.
#[derive(Clone, Copy, Debug)]
pub struct RealDisk;

#[derive(Debug)]
struct RealFile(fs::File);

fn stat(metadata: &fs::Metadata) -> io::Result<Stat> {
    let identity = (metadata.dev(), metadata.ino());
    Ok(Stat { len: metadata.len(), is_file: metadata.is_file(), modified: metadata.modified()?, identity })
}

impl File for RealFile {
    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        loop {
            match self.0.read_at(buffer, at) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // A configuration may come from a pipe, which can only be read in order.
                Err(error) if error.kind() == io::ErrorKind::NotSeekable => return (&self.0).read(buffer),
                result => return result,
            }
        }
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, at)
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn discard(&self, len: u64) -> io::Result<()> {
        Ok(rustix::fs::fallocate(&self.0, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, 0, len)?)
    }

    fn uncache(&self, bytes: std::ops::Range<u64>) {
        // This is only advice, and a read from the cache is still right.
        _ = rustix::fs::fadvise(&self.0, bytes.start, NonZeroU64::new(bytes.end - bytes.start), Advice::DontNeed);
    }

    fn read_ahead(&self) {
        // This is only advice too.
        _ = rustix::fs::fadvise(&self.0, 0, None, Advice::Sequential);
    }

    fn stat(&self) -> io::Result<Stat> {
        stat(&self.0.metadata()?)
    }

    fn space(&self) -> io::Result<u64> {
        let disk = rustix::fs::fstatvfs(&self.0)?;
        // ramfs and many FUSE file systems report no size. There only a failed write shows that the disk is full.
        if disk.f_blocks == 0 {
            return Ok(u64::MAX);
        }
        Ok(available_bytes(&disk))
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Handle> {
        // Unlinking first keeps us from writing through somebody else's link.
        let create = |permissions| {
            found(fs::remove_file(path))?;
            OpenOptions::new().read(true).write(true).create_new(true).mode(permissions).open(path)
        };
        let file = match mode {
            Mode::Read => fs::File::open(path),
            Mode::Write => OpenOptions::new().read(true).write(true).open(path),
            Mode::Create => create(Contents::Data.restrict(0o644)),
            Mode::CreatePrivate => create(0o600),
        };
        Ok(Arc::new(RealFile(file?)))
    }

    fn lock(&self, path: &Path) -> io::Result<Handle> {
        let file = OpenOptions::new().append(true).create(true).mode(0o644).open(path)?;
        sys::lock::try_lock(&file)?;
        Ok(Arc::new(RealFile(file)))
    }

    fn lock_directory(&self, lock: &Path, is_written: &dyn Fn(&str) -> bool) -> io::Result<Handle> {
        linked_copies::separate(lock, is_written)?;
        let file = self.lock(lock)?;
        linked_copies::record_owner(lock);
        Ok(file)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn replace(&self, new: &Path, old: &Path) -> io::Result<()> {
        // Only root can change a file's owner, and some file systems have no permissions. Neither may prevent a save.
        let _ = inherit_rights(new, old, 0o644, Contents::Data);
        fs::rename(new, old)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        // The shards of a machine start together and share a folder, so a check beforehand would race.
        fs::create_dir(path).or_else(|error| if path.is_dir() { Ok(()) } else { Err(error) })
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        match fs::File::open(path)?.sync_all() {
            // Some file systems cannot sync a directory.
            Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) => Ok(()),
            result => result,
        }
    }

    fn list(&self, path: &Path) -> io::Result<Vec<OsString>> {
        fs::read_dir(path)?.map(|entry| Ok(entry?.file_name())).collect()
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        stat(&fs::metadata(path)?)
    }
}

/// Appends to a text file, creating it if necessary, without syncing.
pub fn append_unsynced(path: impl AsRef<Path>, text: &str) -> io::Result<()> {
    OpenOptions::new().create(true).append(true).open(path)?.write_all(text.as_bytes())
}

/// The first `limit` bytes of a regular file. Anything else is an error, because a pipe or a device could make the caller wait.
pub fn read_regular(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let check = |metadata: fs::Metadata| match metadata.is_file() {
        true => Ok(()),
        false => Err(io::Error::other("it is not a regular file")),
    };
    // Merely opening a device may have effects. The path can change between the two checks.
    check(fs::metadata(path)?)?;
    let flags = rustix::fs::OFlags::NONBLOCK | rustix::fs::OFlags::NOCTTY;
    let file = OpenOptions::new().read(true).custom_flags(flags.bits() as i32).open(path)?;
    check(file.metadata()?)?;
    let mut bytes = Vec::new();
    file.take(limit).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Checks that this process may create files in a folder.
pub fn check_writable(folder: &Path) -> io::Result<()> {
    // `access` looks at the permissions first, and changing those would not help.
    if rustix::fs::statvfs(folder).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY)) {
        return Err(rustix::io::Errno::ROFS.into());
    }
    Ok(rustix::fs::access(folder, Access::WRITE_OK | Access::EXEC_OK)?)
}

/// Gives `new` the owner and permissions of the file it replaces, or `default_mode` less the umask if there is none. `contents` limits
/// the permissions.
///
/// # Errors
/// If the file system refuses either. The other one is still applied.
pub fn inherit_rights(new: &Path, replaced: &Path, default_mode: u32, contents: Contents) -> io::Result<()> {
    let file = OpenOptions::new().read(true).custom_flags(rustix::fs::OFlags::NOFOLLOW.bits() as i32).open(new)?;
    let Ok(old) = fs::metadata(replaced) else {
        return file.set_permissions(Permissions::from_mode(contents.restrict(default_mode) & !umask()));
    };
    let own = file.metadata()?;
    let is_ours = (own.uid(), own.gid()) == (old.uid(), old.gid());
    let owned = if is_ours { Ok(()) } else { give_owner(&file, &old) };
    file.set_permissions(Permissions::from_mode(contents.restrict(old.mode()))).and(owned)
}

fn give_owner(file: &fs::File, like: &fs::Metadata) -> io::Result<()> {
    sys::call_filter::check(sys::call_filter::Call::ChangeOwner)?;
    fchown(file, Some(like.uid()), Some(like.gid()))
}

/// Makes `copy` a hard link to a file. Copies the file instead if it is a mount point or its file system has no links.
///
/// # Errors
/// If neither works. An earlier `copy` is gone then.
pub fn link_or_copy(path: &Path, copy: &Path) -> io::Result<()> {
    found(fs::remove_file(copy))?;
    fs::hard_link(fs::canonicalize(path)?, copy).or_else(|_| {
        let copied = fs::copy(path, copy).and_then(|_| fs::File::open(copy)?.sync_all());
        copied.inspect_err(|_| drop(fs::remove_file(copy)))
    })
}

/// Removes a file that this process wrote. A device that was named in its place, such as `/dev/null`, stays.
pub fn remove_written(path: &Path) {
    if fs::symlink_metadata(path).is_ok_and(|found| found.is_file() || found.is_symlink()) {
        let _ = fs::remove_file(path);
    }
}

/// The bytes that this process may still write to the file system of a folder, and those together with the bytes in use. `None` if the
/// file system reports no size.
pub fn room(folder: &Path) -> Option<(u64, u64)> {
    let disk = rustix::fs::statvfs(folder).ok().filter(|disk| disk.f_blocks > 0)?;
    let usable = disk.f_blocks.saturating_sub(disk.f_bfree).saturating_add(disk.f_bavail);
    Some((available_bytes(&disk), usable.saturating_mul(disk.f_frsize)))
}

/// The bytes that this process may still write to a file system, which excludes the blocks reserved for root.
fn available_bytes(disk: &rustix::fs::StatVfs) -> u64 {
    disk.f_bavail.saturating_mul(disk.f_frsize)
}

/// The process's umask. It comes from `/proc` because the system call would change it for a moment.
pub fn umask() -> u32 {
    process_status("Umask:", 8).map_or(0o077, |umask| umask as u32)
}

/// Whether this process ignores a signal, as it does SIGHUP under `nohup`.
pub fn ignores_signal(signal: i32) -> bool {
    process_status("SigIgn:", 16).is_some_and(|mask| mask >> (signal - 1) & 1 == 1)
}

fn process_status(label: &str, radix: u32) -> Option<u64> {
    let status = read_text("/proc/self/status").ok()?;
    u64::from_str_radix(status.lines().find_map(|line| line.strip_prefix(label))?.trim(), radix).ok()
}

/// A file that a background thread fills. The thread yields after each block, in case the event loop is waiting for its
/// core.
pub struct BackgroundFile(pub persist::disk::Appender);

impl persist::Sink for BackgroundFile {
    fn write(&mut self, bytes: &[u8]) -> Result<(), persist::SinkError> {
        sys::scheduling::preemption_point();
        persist::Sink::write(&mut self.0, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_creators_of_one_folder_all_succeed() {
        let root = std::env::temp_dir().join(format!("rekindle-creators-{}", std::process::id()));
        RealDisk.create_dir(&root).unwrap();

        let start = std::sync::Barrier::new(4);
        let count_failures = || {
            let create = |number: u32| {
                start.wait();
                RealDisk.create_dir(&root.join(number.to_string()))
            };
            (0..200).map(create).filter(Result::is_err).count()
        };
        let failures = std::thread::scope(|scope| {
            [(); 4].map(|()| scope.spawn(count_failures)).map(|thread| thread.join().unwrap())
        });

        fs::write(root.join("file"), "").unwrap();
        let over_file = RealDisk.create_dir(&root.join("file"));
        fs::remove_dir_all(&root).unwrap();

        assert_eq!(failures, [0; 4]);
        assert!(over_file.is_err());
    }
}
