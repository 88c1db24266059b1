//! The file `STEM.doubt`, which stores a voter's [`FileDoubt`].

use crate::files::directory::Directory;
use crate::files::location::Location;
use crate::format::doubt::FileDoubt;
use crate::format::error::{AofError, Operation, is_bad_sector};
use persist::disk::{Cursor, Mode, found};
use std::io::Read;
use std::path::PathBuf;

/// A longer file is damaged.
const FILE_BYTES_MAX: u64 = 128;

fn path(location: &Location) -> PathBuf {
    location.dir.join(format!("{}.doubt", location.stem))
}

/// The stored doubt.
pub(crate) fn read(directory: &Directory) -> Result<FileDoubt, AofError> {
    let (path, mut bytes) = (path(directory.location()), Vec::new());
    let Some(file) = found(directory.disk().open(&path, Mode::Read)).map_err(Operation::Open.on(&path))? else {
        return Ok(FileDoubt::default());
    };
    match Cursor::new(file).take(FILE_BYTES_MAX).read_to_end(&mut bytes) {
        Ok(_) => Ok(FileDoubt::from_file(&bytes)),
        Err(error) if is_bad_sector(&error) => Ok(FileDoubt::END),
        // The file may be intact, and may have a last mark.
        Err(error) => Err(Operation::Read.on(&path)(error)),
    }
}

/// Durably adds a doubt to the stored one.
pub(crate) fn add(directory: &Directory, new: FileDoubt) -> Result<(), AofError> {
    let (old, location, disk) = (read(directory)?, directory.location(), directory.disk());
    let both =
        FileDoubt { may_lack_end: old.may_lack_end || new.may_lack_end, last_mark: old.last_mark.max(new.last_mark) };
    if both != old {
        let next = location.dir.join(format!("temp-{}.doubt", location.stem));
        let file = disk.open(&next, Mode::Create).map_err(Operation::Open.on(&next))?;
        file.write_at(both.to_file().as_bytes(), 0).map_err(Operation::Write.on(&next))?;
        file.sync().map_err(Operation::Sync.on(&next))?;
        disk.rename(&next, &path(location)).map_err(Operation::Rename.on(&next))?;
    }
    // An earlier run may have ended between its rename and this sync.
    directory.sync_dir(&location.dir)
}

/// Durably removes the stored doubt.
pub(crate) fn remove(directory: &Directory) -> Result<(), AofError> {
    let path = path(directory.location());
    found(directory.disk().remove(&path)).map_err(Operation::Remove.on(&path))?;
    directory.sync_dir(&directory.location().dir)
}
