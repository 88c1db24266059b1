//! Keeps the data file of a primary that may have been restored from a backup, before a full sync replaces it. The member decides when.

use crate::os::log::log;
use datafiles::disk::{self, RealDisk};
use member::files::Keep;
use persist::disk::{Disk, found, parent};
use std::io;
use std::path::{Path, PathBuf};

/// Keeps the file under a second name: as a hard link, or as a copy where that is not possible.
///
/// # Errors
/// If neither works. The full sync must not begin then.
pub fn keep(path: &Path, keep: Keep) -> io::Result<()> {
    if !found(RealDisk.stat(path))?.is_some_and(|stat| stat.is_file) {
        return Ok(());
    }
    let named = |end: &str| PathBuf::from(format!("{}.{end}", path.display()));
    let mut numbered = (1u64..).map(|number| named(&format!("restored-{number}")));
    let copy = match keep {
        // An earlier copy may be the only one of an operator's backup.
        Keep::Replaced if RealDisk.stat(&named("replaced")).is_err() => named("replaced"),
        Keep::Replaced | Keep::Restored => {
            numbered.find(|name| RealDisk.stat(name).is_err()).expect("a directory is finite")
        }
    };
    disk::link_or_copy(path, &copy)?;
    RealDisk.sync_dir(parent(&copy))?;
    log!(
        Warning,
        "A full sync replaces the data that this server started with as a primary. If you meant to restore a \
         group, stop all its servers, give each of them the file, and move their append-only files away; to restore a \
         cluster, stop its replicas. Otherwise delete the file, since a save may need its room. The file is kept as {}",
        copy.display()
    );
    Ok(())
}
