//! Files that are written whole or not at all: the configuration of a server and of a sentinel, and the data file.
//!
//! ```text
//!   temporary file, 0600 ─► written, forced to disk ─► renamed over the file ─► the folder forced to disk
//!                                                └ refused: the temporary file stays as a copy while the file is written in place
//! ```
//!
//! A rename is refused where the file is mounted by itself, as containers do it (EBUSY). Then the file is written in place: until
//! that is on disk, a whole copy lies beside it. A file of text is written by one call, padded to its old length, so that
//! no reader and no crash of the process finds half of it.

use crate::disk::{self, RealDisk};
use persist::disk::{Cursor, Disk, Handle, Mode, parent};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// Bytes that are copied at a time.
const COPY_BYTES: usize = 1 << 20;

static RIGHTS_NOT_KEPT: OnceLock<fn(&Path, &io::Error)> = OnceLock::new();

/// Sets what is called when a replaced file cannot keep its owner or permissions. That is no error: the data is in place.
pub fn on_rights_not_kept(report: fn(&Path, &io::Error)) {
    RIGHTS_NOT_KEPT.get_or_init(|| report);
}

/// Makes a file that only its owner may read and write, and that is gone when nobody has it open.
///
/// # Errors
/// As of the operating system.
pub fn create_nameless(dir: &Path, purpose: &str) -> io::Result<Handle> {
    let path = dir.join(format!("{purpose}-{}-{:?}", std::process::id(), std::thread::current().id()));
    let file = RealDisk.open(&path, Mode::CreatePrivate)?;
    RealDisk.remove(&path)?;
    Ok(file)
}

/// Whether a file's disk would have `reserve` bytes left after so many more.
///
/// # Errors
/// If it would not, or cannot be asked.
pub fn check_room(file: &Handle, len: usize, reserve: u64) -> io::Result<()> {
    let left = file.space()?;
    if left < reserve.saturating_add(len as u64) {
        let text = format!("the disk has {left} bytes left, and saving the data may take {reserve}");
        return Err(io::Error::new(io::ErrorKind::StorageFull, text));
    }
    Ok(())
}

/// A temporary file that takes the place of another one. It is removed unless it has.
#[derive(Debug)]
pub struct Replacement {
    path: PathBuf,
    temporary: PathBuf,
    file: Handle,
    done: bool,
}

impl Replacement {
    /// Begins to replace `path`, by way of `temporary` in the same folder.
    ///
    /// # Errors
    /// There is something else than a file under `path`, which keeps nothing and must not be lost: `/dev/null` is a device for
    /// all processes. Or the temporary file cannot be created.
    pub fn begin(path: &Path, temporary: PathBuf) -> io::Result<Self> {
        if RealDisk.stat(path).is_ok_and(|old| !old.is_file) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("{} is no regular file: name one that can be saved", path.display()),
            ));
        }
        let file = RealDisk.open(&temporary, Mode::CreatePrivate)?;
        Ok(Self { path: path.to_owned(), temporary, file, done: false })
    }

    /// The temporary file, to be written.
    pub fn file(&self) -> &Handle {
        &self.file
    }

    /// Puts it in its place; it is on disk when this returns.
    ///
    /// # Errors
    /// The file is as it was, unless it had to be written in place and that broke off: then the error names the copy.
    pub fn finish(mut self) -> io::Result<()> {
        self.file.sync()?;
        // Servers in containers have the same process ID, and so the same temporary names in a folder that they share.
        if RealDisk.stat(&self.temporary)?.identity != self.file.stat()?.identity {
            self.done = true;
            return Err(io::Error::other("another process has replaced it: give each server its own dir"));
        }
        match put_in_place(&self.temporary, &self.path) {
            Ok(()) => {
                self.done = true;
                // The new name must survive a crash too.
                RealDisk.sync_dir(parent(&self.path))
            }
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => self.write_in_place(),
            Err(error) => Err(error),
        }
    }

    fn write_in_place(mut self) -> io::Result<()> {
        // Where it can't be written at all there is nothing that a copy could mend.
        let target = RealDisk.open(&self.path, Mode::Write)?;
        let copy = copy_of(&self.temporary.with_file_name(self.path.file_name().unwrap_or_default()));
        RealDisk.rename(&self.temporary, &copy)?;
        self.temporary.clone_from(&copy);
        RealDisk.sync_dir(parent(&copy))?;
        self.overwrite(&target).map_err(|error| {
            self.done = true;
            io::Error::new(
                error.kind(),
                format!("{error} while it was written in place; the whole new file is {}", copy.display()),
            )
        })
    }

    fn overwrite(&self, target: &Handle) -> io::Result<()> {
        let (new_len, old_len) = (self.file.stat()?.len, target.stat()?.len);
        let (mut source, mut at) = (Cursor::new(self.file.clone()), 0);
        let mut buffer = Vec::new();
        (&mut source).take(COPY_BYTES as u64).read_to_end(&mut buffer)?;
        if new_len == buffer.len() as u64 && buffer.ends_with(b"\n") && old_len <= COPY_BYTES as u64 {
            // Text, and short: empty lines cover what was there.
            buffer.resize(buffer.len().max(old_len as usize), b'\n');
        }
        while !buffer.is_empty() {
            target.write_at(&buffer, at)?;
            at = source.position();
            buffer.clear();
            (&mut source).take(COPY_BYTES as u64).read_to_end(&mut buffer)?;
        }
        target.truncate(new_len)?;
        target.sync()
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        if !self.done {
            let _ = RealDisk.remove(&self.temporary);
        }
    }
}

/// Puts a file that was received whole in the place of another one.
///
/// # Errors
/// As of the operating system; the old file is as it was.
pub fn put_in_place(new: &Path, old: &Path) -> io::Result<()> {
    if let (Err(error), Some(report)) = (disk::inherit_rights(new, old, 0o666), RIGHTS_NOT_KEPT.get()) {
        report(old, &error);
    }
    RealDisk.rename(new, old)
}

/// Writes a file whole or not at all; it is on disk when this returns.
///
/// # Errors
/// As of [`Replacement::finish`].
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    prepare(path, bytes, parent(path))?.finish()
}

/// As [`replace`]. Where the file can be written but its folder cannot, it is written in place, with its copy in `spare_folder`.
///
/// # Errors
/// As of [`Replacement::finish`].
pub fn replace_or_overwrite(path: &Path, bytes: &[u8], spare_folder: &Path) -> io::Result<()> {
    match prepare(path, bytes, parent(path)) {
        Err(error) if matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem) => {
            let replacement = prepare(path, bytes, spare_folder).map_err(|_| error)?;
            replacement.file.sync()?;
            replacement.write_in_place()
        }
        prepared => prepared?.finish(),
    }
}

fn prepare(path: &Path, bytes: &[u8], folder: &Path) -> io::Result<Replacement> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{}.tmp", std::process::id()));
    let replacement = Replacement::begin(path, folder.join(name))?;
    replacement.file().write_at(bytes, 0)?;
    Ok(replacement)
}

/// The copy that lies beside a file while it is written in place. It stays if that breaks off.
pub fn copy_of(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".rekindle-copy");
    path.with_file_name(name)
}

/// What to do where `path` cannot be written for want of rights; nothing for other errors.
pub fn cure(path: &Path, error: &io::Error) -> String {
    let (uid, gid) = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let path = path.display();
    let cure = if error.kind() == io::ErrorKind::PermissionDenied {
        format!("Run it as the owner (docker: --user), or change the owner: chown {uid}:{gid} {path}")
    } else if error.kind() == io::ErrorKind::ReadOnlyFilesystem {
        format!("Mount {path} for writing (docker: a volume without :ro; systemd: ReadWritePaths=)")
    } else {
        return String::new();
    };
    format!(" This process runs as uid {uid}. {cure}")
}

/// What to say of the copy of a file that cannot be read, if there is one.
pub fn hint_at_copy(path: &Path) -> String {
    let copy = copy_of(path);
    if RealDisk.stat(&copy).is_ok() {
        format!(" Writing it was broken off: the whole file is {}. Put it in its place.", copy.display())
    } else {
        String::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use disk::{remove_written, umask};
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    fn folder(name: &str) -> PathBuf {
        let folder = std::env::temp_dir().join(format!("rekindle-files-{}-{name}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        folder
    }

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o777
    }

    fn names(folder: &Path) -> Vec<String> {
        fs::read_dir(folder).unwrap().map(|f| f.unwrap().file_name().to_string_lossy().into_owned()).collect()
    }

    #[test]
    fn a_replaced_file_keeps_its_permissions_and_leaves_nothing_behind() {
        let folder = folder("mode");
        let path = folder.join("a.conf");
        replace(&path, b"first\n").unwrap();
        assert_eq!(mode(&path), 0o666 & !umask());
        fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
        replace(&path, b"second\n").unwrap();
        assert_eq!((fs::read(&path).unwrap(), mode(&path)), (b"second\n".to_vec(), 0o640));
        assert_eq!(names(&folder), ["a.conf"]);
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_temporary_file_is_private_and_goes_if_it_is_not_wanted() {
        let folder = folder("private");
        let (path, temporary) = (folder.join("a"), folder.join("t"));
        // Somebody else's file under that name, or a link, is not written to.
        std::os::unix::fs::symlink("/dev/null", &temporary).unwrap();
        let replacement = Replacement::begin(&path, temporary.clone()).unwrap();
        assert_eq!(mode(&temporary), 0o600);
        drop(replacement);
        // A folder cannot be replaced by a file.
        fs::create_dir(&path).unwrap();
        assert!(replace(&path, b"x").is_err());
        assert_eq!(names(&folder), ["a"]);
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_device_or_a_socket_is_never_replaced_by_a_file() {
        let folder = folder("device");
        let (socket, link) = (folder.join("socket"), folder.join("link"));
        let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        std::os::unix::fs::symlink("/dev/null", &link).unwrap();
        for path in [&socket, &link] {
            let error = replace(path, b"port 1\n").unwrap_err();
            assert!(error.to_string().ends_with("is no regular file: name one that can be saved"), "{error}");
            assert!(!fs::metadata(path).unwrap().is_file());
        }
        for path in [&socket, &link] {
            remove_written(path);
        }
        assert_eq!(names(&folder), ["socket"]);
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_file_that_is_written_in_place_holds_what_is_new_and_no_more() {
        let folder = folder("place");
        let path = folder.join("a.conf");
        for (old, new) in [
            (&b"a long one\nof two lines\n"[..], &b"short\n"[..]),
            (b"short\n", b"a long one\nof two lines\n"),
            (b"binary", b"b\0"),
            (b"", b""),
            (b"x\n", &[b'y'; COPY_BYTES + 10]),
        ] {
            fs::write(&path, old).unwrap();
            let replacement = Replacement::begin(&path, folder.join("t")).unwrap();
            replacement.file().write_at(new, 0).unwrap();
            replacement.write_in_place().unwrap();
            assert!(fs::read(&path).unwrap() == new);
            assert_eq!(names(&folder), ["a.conf"]);
        }
        fs::remove_dir_all(folder).unwrap();
    }
}
