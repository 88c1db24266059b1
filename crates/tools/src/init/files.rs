//! Writes the files of `init`. Each file and each folder appears whole or not at all, and nobody else can read a secret at any moment.

use super::Error;
use rustix::fs::{FlockOperation, flock};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

/// The beginning of the name of a file or folder that is still being written.
const UNFINISHED: &str = ".unfinished-";

/// The file that keeps a folder out of Git.
pub const GIT_IGNORE: &str = ".gitignore";

/// A file that is to be written.
pub struct Entry {
    name: String,
    bytes: Vec<u8>,
    mode: u32,
}

/// The name of a folder, and the files that it is to have.
pub type Folder = (String, Vec<Entry>);

impl Entry {
    /// A file without a secret.
    pub fn public(name: &str, bytes: impl Into<Vec<u8>>) -> Self {
        Self { name: name.to_owned(), bytes: bytes.into(), mode: 0o644 }
    }

    /// A file that only its owner may read.
    pub fn secret(name: &str, bytes: impl Into<Vec<u8>>) -> Self {
        Self { name: name.to_owned(), bytes: bytes.into(), mode: 0o600 }
    }

    /// The file that keeps `git add` from staging a folder with secrets. Each folder has its own, which stays with it when it is
    /// moved or copied. A file above the folders could hide the operator's other files.
    pub fn git_ignore() -> Self {
        Self::public(GIT_IGNORE, "# This directory holds secrets, which do not belong in a repository.\n*\n")
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether the folder has a file of this name.
    pub fn exists_in(&self, folder: &Path) -> bool {
        folder.join(&self.name).symlink_metadata().is_ok()
    }

    /// Whether the folder has this file, with these contents.
    pub fn is_in(&self, folder: &Path) -> Result<bool, Error> {
        Ok(read(&folder.join(&self.name))?.is_some_and(|bytes| bytes == self.bytes))
    }

    /// Writes the file into a folder. A file that it replaces keeps its owner and permissions, since a server may be reading it.
    pub fn write_into(&self, folder: &Path) -> Result<(), Error> {
        let (path, temporary) = (folder.join(&self.name), unfinished(folder));
        // An earlier process with the same ID may have left one.
        let _ = fs::remove_file(&temporary);
        let written = self.create(&temporary).and_then(|file| {
            if let Ok(old) = fs::metadata(&path) {
                // Only root can give a file away. Anyone else could replace the file only as the folder's owner.
                let _ = fchown(&file, Some(old.uid()), Some(old.gid()));
                file.set_permissions(old.permissions())?;
            }
            fs::rename(&temporary, &path)?;
            File::open(folder)?.sync_all()
        });
        written.map_err(|error| {
            let _ = fs::remove_file(&temporary);
            cannot("write", &path, error)
        })
    }

    /// Writes a file that the operator edits. That may be a link to the copy that is in use, and the link stays.
    pub fn write_through_link(&self, folder: &Path) -> Result<(), Error> {
        let path = folder.join(&self.name);
        let target = fs::canonicalize(&path).map_err(|error| cannot("find", &path, error))?;
        let Some((parent, name)) = target.parent().zip(target.file_name().and_then(|name| name.to_str())) else {
            return self.write_into(folder);
        };
        Self { name: name.into(), bytes: self.bytes.clone(), mode: self.mode }.write_into(parent)
    }

    fn create(&self, path: &Path) -> io::Result<File> {
        let mut file = OpenOptions::new().write(true).create_new(true).mode(self.mode).open(path)?;
        file.write_all(&self.bytes)?;
        file.sync_all()?;
        Ok(file)
    }
}

fn unfinished(folder: &Path) -> PathBuf {
    folder.join(format!("{UNFINISHED}{}", std::process::id()))
}

fn cannot(verb: &'static str, path: &Path, error: io::Error) -> Error {
    Error::Io { verb, path: path.to_owned(), error }
}

/// The contents of a file, or `None` if there is no such file.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, Error> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(cannot("read", path, error)),
    }
}

/// Deletes a file, if there is one.
pub fn remove(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(cannot("delete", path, error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Renames a file to `NAME.old-N`, with the first number that is free.
pub fn set_aside(folder: &Path, name: &str) -> Result<(), Error> {
    let path = folder.join(name);
    let mut names = (1..u32::MAX).map(|number| folder.join(format!("{name}.old-{number}")));
    let free = names.find(|path| path.symlink_metadata().is_err()).expect("no folder has so many files");
    fs::rename(&path, free).map_err(|error| cannot("rename", &path, error))
}

/// A path as absolute text, for a configuration file.
pub fn absolute(path: &Path) -> Result<String, Error> {
    let absolute = std::path::absolute(path).map_err(|error| cannot("find", path, error))?;
    absolute.into_os_string().into_string().map_err(|path| Error::NotUtf8(path.into()))
}

/// Whether nothing is at this path but an empty folder, or the remains of an interrupted `init`.
pub fn is_vacant(path: &Path) -> Result<bool, Error> {
    let is_unfinished = |entry: fs::DirEntry| entry.file_name().to_string_lossy().starts_with(UNFINISHED);
    match fs::read_dir(path) {
        Ok(mut entries) => Ok(entries.all(|entry| entry.is_ok_and(is_unfinished))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(false),
        Err(error) => Err(cannot("read", path, error)),
    }
}

/// Creates folders below `root`, in their order and only after all their files are on the disk. It replaces no folder that has files.
pub fn create_folders(root: &Path, folders: &[Folder]) -> Result<(), Error> {
    let staging = unfinished(root);
    let _ = fs::remove_dir_all(&staging);
    let created = stage(root, &staging, folders).map_err(|error| cannot("write into", root, error)).and_then(|()| {
        for (name, _) in folders {
            let path = root.join(name);
            fs::rename(staging.join(name), &path).map_err(|error| cannot("create", &path, error))?;
        }
        File::open(root).and_then(|root| root.sync_all()).map_err(|error| cannot("write into", root, error))
    });
    let _ = fs::remove_dir_all(&staging);
    created
}

fn stage(root: &Path, staging: &Path, folders: &[Folder]) -> io::Result<()> {
    fs::create_dir_all(root)?;
    let mut private = DirBuilder::new();
    private.mode(0o700).create(staging)?;
    for (name, entries) in folders {
        let folder = staging.join(name);
        private.create(&folder)?;
        for entry in [&Entry::git_ignore()].into_iter().chain(entries) {
            entry.create(&folder.join(&entry.name))?;
        }
        File::open(&folder)?.sync_all()?;
    }
    Ok(())
}

/// Checks that files in a folder can be replaced.
pub fn check_writable(folder: &Path) -> Result<(), Error> {
    rustix::fs::access(folder, rustix::fs::Access::WRITE_OK).map_err(|error| cannot("write into", folder, error.into()))
}

/// Waits until no other command updates the folder. The lock ends when the result is dropped. A file system without locks gives none.
pub fn lock(folder: &Path) -> Option<File> {
    File::open(folder).ok().filter(|file| flock(file, FlockOperation::LockExclusive).is_ok())
}
