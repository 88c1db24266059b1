//! The files `NAME.cut-N`, which keep the bytes that were cut off the end of the file `NAME`.

use crate::files::directory::Directory;
use crate::format::error::{AofError, Operation};
use crate::format::padding::data_len;
use persist::disk::{Appender, Cursor, Disk, Handle, Mode, found, parent};
use std::io::Read;
use std::path::{Path, PathBuf};

/// How many of these files a member keeps once it has caught up with its group.
const KEPT_MAX: usize = 3;

/// Durably saves the data of these files, each from a byte on, beside the file at `path`. Returns the new file and its size.
pub(crate) fn save(disk: &dyn Disk, path: &Path, parts: Vec<(Handle, u64)>) -> Result<(PathBuf, u64), AofError> {
    let mut names =
        (last_number(disk, path) + 1..).map(|number| PathBuf::from(format!("{}.cut-{number}", path.display())));
    let copy = names.find(|name| disk.stat(name).is_err()).expect("a directory is finite");

    let write = || {
        let mut target = Appender::new(disk.open(&copy, Mode::CreatePrivate)?, false);
        let mut bytes = 0;
        for (file, from) in parts {
            let len = data_len(&file)?.saturating_sub(from);
            let mut part = Cursor::at(file, from).take(len);
            bytes += std::io::copy(&mut part, &mut target)?;
        }

        target.file().sync()?;
        disk.sync_dir(parent(path)).map(|()| bytes)
    };
    let bytes = write().inspect_err(|_| drop(disk.remove(&copy))).map_err(Operation::Write.on(&copy))?;
    Ok((copy, bytes))
}

/// The greatest number among the cut files of `path`. A deleted file's name is not used again, since a log names it.
fn last_number(disk: &dyn Disk, path: &Path) -> u64 {
    let prefix = format!("{}.cut-", path.file_name().unwrap_or_default().to_string_lossy());
    let names = disk.list(parent(path)).unwrap_or_default();
    let numbers = names.iter().filter_map(|name| name.to_str()?.strip_prefix(&prefix)?.parse::<u32>().ok());

    numbers.max().map_or(0, u64::from)
}

/// This server's cut files, except the newest few.
pub(crate) fn surplus(directory: &Directory) -> Vec<PathBuf> {
    let location = directory.location();
    let mut files = Vec::new();
    for name in directory.disk().list(&location.dir).unwrap_or_default() {
        let Some((original, number)) = name.to_str().and_then(|name| name.rsplit_once(".cut-")) else { continue };

        let path = location.dir.join(&name);
        if location.owns(original)
            && let Ok(number) = number.parse::<u64>()
            && let Ok(stat) = directory.disk().stat(&path)
        {
            files.push((stat.modified, number, path));
        }
    }

    files.sort();
    files.into_iter().rev().skip(KEPT_MAX).map(|(_, _, path)| path).collect()
}

pub(crate) fn remove_surplus(directory: &Directory) -> Result<(), AofError> {
    for path in surplus(directory) {
        found(directory.disk().remove(&path)).map_err(Operation::Remove.on(&path))?;
    }
    Ok(())
}
