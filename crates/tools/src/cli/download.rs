//! The file of `--rdb`. An earlier file of that name may be the only backup, so it stays until the new one is whole.

use persist::disk::{Contents, parent};
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

pub struct Download {
    file: File,
    path: PathBuf,
    /// The name of `file` until it is whole. `None` if the data goes straight to `path`.
    partial: Option<PathBuf>,
    /// The regular file that `path` has named before.
    earlier: Option<Metadata>,
}

impl Download {
    /// Opens a file for a snapshot, which others may not read.
    pub fn begin(path: &Path) -> io::Result<Self> {
        let mut options = File::options();
        options.write(true).mode(Contents::Data.restrict(0o666));

        // A pipe or a device has no data to keep.
        let found = fs::metadata(path).ok();
        if found.as_ref().is_some_and(|facts| !facts.is_file()) {
            return Ok(Self { file: options.open(path)?, path: path.to_owned(), partial: None, earlier: None });
        }
        // A file that the user may not write is not replaced either.
        if found.is_some() {
            options.open(path)?;
        }

        let path = if found.is_some() { path.canonicalize()? } else { path.to_owned() };
        let partial = path.with_added_extension(format!("partial-{}", std::process::id()));
        let (file, partial) = match options.clone().create_new(true).open(&partial) {
            Ok(file) => (file, partial),
            // The user may write the file, but not its folder.
            Err(error) if found.is_some() && error.kind() != io::ErrorKind::StorageFull => {
                let partial = std::env::temp_dir().join(partial.file_name().unwrap_or_default());
                (options.create_new(true).open(&partial)?, partial)
            }
            Err(error) => return Err(error),
        };
        Ok(Self { file, path, partial: Some(partial), earlier: found })
    }

    pub fn file(&mut self) -> &mut File {
        &mut self.file
    }

    /// Gives the data its name, and the owner and the permissions of the earlier file.
    pub fn finish(self) -> io::Result<()> {
        let Some(partial) = &self.partial else { return Ok(()) };
        self.file.sync_all()?;
        let Some(earlier) = &self.earlier else { return self.rename(partial) };

        // Only root may give a file away, and some file systems have no permissions.
        let permissions = Contents::of_snapshot(File::open(partial)?).restrict(earlier.mode());
        let has_owner = fchown(&self.file, Some(earlier.uid()), Some(earlier.gid())).is_ok();
        let _ = self.file.set_permissions(Permissions::from_mode(permissions));
        if has_owner && self.rename(partial).is_ok() {
            return Ok(());
        }

        // The earlier file is somebody else's, is mounted by itself, or lies in a folder that the user may not write.
        let mut file = File::options().write(true).truncate(true).open(&self.path)?;
        let _ = file.set_permissions(Permissions::from_mode(permissions));
        io::copy(&mut File::open(partial)?, &mut file)?;
        file.sync_all()
    }

    fn rename(&self, partial: &Path) -> io::Result<()> {
        fs::rename(partial, &self.path)?;
        // A folder that the user may not read cannot be synced.
        let _ = File::open(parent(&self.path)).and_then(|folder| folder.sync_all());
        Ok(())
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        if let Some(partial) = &self.partial {
            let _ = fs::remove_file(partial);
        }
    }
}
