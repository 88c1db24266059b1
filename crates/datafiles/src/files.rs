//! Atomic replacement of files: the configuration of a server or a sentinel, and the data file.
//!
//! ```text
//!   temporary file, 0600 ─► written, forced to disk ─► renamed over the file ─► the folder forced to disk
//!                                                └ refused: the temporary file stays as a copy while the file is written in place
//! ```
//!
//! A rename fails (EBUSY) if the file is itself a mount point, as is common in containers. The file is then written in
//! place, and a complete copy stays next to it until the write is on disk. A text file is written with one call, padded
//! to its old length, so that neither a reader nor a process crash sees half of it.

use crate::disk::{self, RealDisk};
use persist::disk::{Contents, Cursor, Disk, Handle, Mode, parent};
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

/// Creates a file that only its owner may read and write, and that disappears when it is closed.
///
/// # Errors
/// The operating system's error.
pub fn create_nameless(dir: &Path, purpose: &str) -> io::Result<Handle> {
    let path = dir.join(format!("{purpose}-{}-{:?}", std::process::id(), std::thread::current().id()));
    let file = RealDisk.open(&path, Mode::CreatePrivate)?;
    RealDisk.remove(&path)?;
    Ok(file)
}

/// Checks that a file's disk would still have `reserve` bytes free after `len` more are written.
///
/// # Errors
/// If it would not, or the free space cannot be determined.
pub fn check_room(file: &Handle, len: usize, reserve: u64) -> io::Result<()> {
    let left = file.space()?;
    if left < reserve.saturating_add(len as u64) {
        let text = format!("the disk has {left} bytes left, and {reserve} must stay free for saving the data");
        return Err(io::Error::new(io::ErrorKind::StorageFull, text));
    }
    Ok(())
}

/// A temporary file that will replace another file. It is removed on drop unless it has done so.
#[derive(Debug)]
pub struct Replacement {
    path: PathBuf,
    temporary: PathBuf,
    file: Handle,
    contents: Contents,
    done: bool,
}

impl Replacement {
    /// Starts to replace the data file `path`, through `temporary` in the same folder.
    ///
    /// # Errors
    /// If `path` is not a regular file, or the temporary file cannot be created. A device such as `/dev/null` stores
    /// nothing, and must not be replaced because all processes share it.
    pub fn begin(path: &Path, temporary: PathBuf) -> io::Result<Self> {
        if RealDisk.stat(path).is_ok_and(|old| !old.is_file) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("{} is no regular file: name one that can be saved", path.display()),
            ));
        }
        let file = RealDisk.open(&temporary, Mode::CreatePrivate)?;
        Ok(Self { path: path.to_owned(), temporary, file, contents: Contents::Data, done: false })
    }

    /// The temporary file, to be written.
    pub fn file(&self) -> &Handle {
        &self.file
    }

    /// Moves the temporary file into place. It is on disk when this returns.
    ///
    /// # Errors
    /// The old file is unchanged, unless writing it in place failed halfway: then the error names the copy.
    pub fn finish(mut self) -> io::Result<()> {
        match self.rename() {
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => self.write_in_place(),
            outcome => outcome,
        }
    }

    fn rename(&mut self) -> io::Result<()> {
        self.file.sync()?;
        // Servers in containers have the same process ID, and so the same temporary names in a folder that they share.
        if RealDisk.stat(&self.temporary)?.identity != self.file.stat()?.identity {
            self.done = true;
            return Err(io::Error::other("another process has replaced it: give each server its own dir"));
        }

        rename_over(&self.temporary, &self.path, self.contents)?;
        self.done = true;
        // The new name must survive a crash too.
        RealDisk.sync_dir(parent(&self.path))
    }

    fn write_in_place(mut self) -> io::Result<()> {
        // If the file cannot even be opened for writing, it is undamaged and needs no copy.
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
            // A short text file: empty lines overwrite the rest of the old contents.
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

/// Replaces a data file with one that was received completely.
///
/// # Errors
/// The operating system's error. The old file is unchanged.
pub fn put_in_place(new: &Path, old: &Path) -> io::Result<()> {
    rename_over(new, old, Contents::Data)
}

fn rename_over(new: &Path, old: &Path, mut contents: Contents) -> io::Result<()> {
    // The operator may have chosen the mode of an existing snapshot for a backup job.
    if contents == Contents::Data && RealDisk.stat(old).is_ok() {
        contents = RealDisk.open(new, Mode::Read).map_or(contents, |file| Contents::of_snapshot(Cursor::new(file)));
    }

    if let (Err(error), Some(report)) = (disk::inherit_rights(new, old, 0o666, contents), RIGHTS_NOT_KEPT.get()) {
        report(old, &error);
    }
    RealDisk.rename(new, old)
}

/// Durably renames a file to the first free name `PATH.aside-N`, and returns that name.
///
/// # Errors
/// The operating system's error.
pub fn set_aside(path: &Path) -> io::Result<PathBuf> {
    let mut names = (1u64..).map(|number| PathBuf::from(format!("{}.aside-{number}", path.display())));
    let name = names.find(|name| RealDisk.stat(name).is_err()).expect("a directory is finite");
    RealDisk.rename(path, &name)?;
    RealDisk.sync_dir(parent(path)).map(|()| name)
}

/// Writes a text file atomically. It is on disk when this returns.
///
/// # Errors
/// See [`Replacement::finish`].
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    prepare(path, bytes, parent(path))?.finish()
}

/// Like [`replace`], but never writes in place. Several containers may mount one configuration file, and each would get the role of the
/// last one that wrote it.
///
/// # Errors
/// The operating system's error, which is `ResourceBusy` for a file that is mounted by itself.
pub fn replace_by_rename(path: &Path, bytes: &[u8]) -> io::Result<()> {
    prepare(path, bytes, parent(path))?.rename()
}

/// Like [`replace`], for a small file that others may not read, as they may not read the data.
///
/// # Errors
/// See [`Replacement::finish`].
pub fn replace_data(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut replacement = prepare(path, bytes, parent(path))?;
    replacement.contents = Contents::Data;
    replacement.finish()
}

/// Like [`replace`]. If the file is writable but its folder is not, the file is written in place, with its copy in
/// `spare_folder`.
///
/// # Errors
/// See [`Replacement::finish`].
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
    let mut replacement = Replacement::begin(path, folder.join(name))?;
    replacement.contents = Contents::Text;
    replacement.file().write_at(bytes, 0)?;
    Ok(replacement)
}

/// The path of the copy that is kept next to a file while the file is written in place. The copy stays if the write
/// fails.
pub fn copy_of(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".rekindle-copy");
    path.with_file_name(name)
}

/// Advice for a permission error on writing `path`. Empty for other errors.
pub fn cure(path: &Path, error: &io::Error) -> String {
    let (uid, gid) = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let is_own = rustix::fs::stat(&path).is_ok_and(|stat| stat.st_uid == uid);
    let path = path.display();
    let cure = if error.kind() == io::ErrorKind::PermissionDenied && is_own {
        format!("That is the owner, so correct the mode: chmod u+rwX {path}")
    } else if error.kind() == io::ErrorKind::PermissionDenied {
        format!("Run it as the owner (docker: --user), or change the owner: chown {uid}:{gid} {path}")
    } else if error.kind() == io::ErrorKind::ReadOnlyFilesystem {
        format!("Mount {path} for writing (docker: a volume without :ro; systemd: ReadWritePaths=)")
    } else {
        return String::new();
    };
    format!(" This process runs as uid {uid}. {cure}")
}

/// Advice for a folder that this process may not create or write into. Empty for other errors.
///
/// Under the systemd units all other folders are read-only, and the owner's error would follow, so it names both steps.
pub fn cure_for_folder(folder: &Path, error: &io::Error) -> String {
    if !matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem) {
        return String::new();
    }

    let uid = rustix::process::geteuid().as_raw();
    let gid = rustix::process::getegid().as_raw();
    let folder = std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned());
    format!(
        " It must be on a writable volume and belong to this user: install -d -m 750 -o {uid} -g {gid} {folder:?}. \
         Under systemd, also run systemctl edit for this service, and add ReadWritePaths={folder:?} under [Service]"
    )
}

/// A hint that points to the copy of an unreadable file, if a copy exists.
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
    fn the_owner_of_a_file_is_told_to_change_its_mode() {
        let folder = folder("cure");
        let denied = io::Error::from(io::ErrorKind::PermissionDenied);

        assert!(cure(&folder, &denied).contains("chmod u+rwX"));
        assert!(cure(&folder.join("missing"), &denied).contains("chown"));
        fs::remove_dir_all(folder).unwrap();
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
