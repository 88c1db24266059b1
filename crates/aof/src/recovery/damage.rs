//! The damaged files of a member of a commit quorum: finding the damage, and setting the files aside.
//!
//! | the last incremental file | at a start |
//! |---|---|
//! | ends in a torn or damaged append | it is cut back to its last mark, and the end is in doubt |
//! | has a whole append after the damage, or another file is damaged | all files are set aside, and their last mark is remembered |

use crate::files::directory::Directory;
use crate::files::doubt_file;
use crate::files::scrub::Scrub;
use crate::format::doubt::FileDoubt;
use crate::format::error::{AofError, Damage, ManifestFault, Operation, is_bad_sector};
use crate::format::manifest::Manifest;
use crate::format::marks::last_whole_append;
use crate::format::padding::data_len;
use persist::disk::{Handle, Mode};
use std::io;
use std::path::{Path, PathBuf};

/// Where a member's files end, according to its voter file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClaimedEnd {
    /// The voter file guarantees nothing.
    #[default]
    Unknown,
    /// The last mark covers all that the voter has acknowledged.
    LastMark,
    /// The voter has stopped at this offset.
    Offset(u64),
    /// The voter file is damaged. Only a position can then lead the server back to its group, so data without one counts as damaged too.
    Forgotten,
}

impl ClaimedEnd {
    pub(crate) fn cuts_to_mark(self) -> bool {
        matches!(self, Self::LastMark | Self::Forgotten)
    }
}

/// What the last run of a member has said about its files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// Where they end.
    pub end: ClaimedEnd,
    /// The voter has acknowledged nothing in a later epoch.
    pub epoch: u64,
    /// The files have held at least this offset.
    pub stored_offset: u64,
}

/// A manifest has no checksum, and one flipped bit can hide a file from it, or bring a replaced one back.
pub(crate) fn check_manifest(directory: &Directory, claim: Claim) -> Result<(), AofError> {
    let Manifest { base, increments, history, .. } = directory.manifest();
    let has_later_file = match increments.last() {
        Some(last) => history.iter().any(|entry| entry.is_increment() && entry.seq > last.seq),
        None => claim.end == ClaimedEnd::LastMark,
    };
    let has_replaced_file = claim.end != ClaimedEnd::Unknown && directory.manifest().revives_history();

    if base.is_none() || has_later_file || has_replaced_file { Err(gap_in_manifest(directory)) } else { Ok(()) }
}

pub(crate) fn gap_in_manifest(directory: &Directory) -> AofError {
    AofError::Manifest { path: directory.location().manifest(), line: 1, fault: ManifestFault::Gap }
}

/// Whether an error of loading shows that the files are not as they were written. Other errors leave them in place, since other options or
/// another release may load them.
pub fn is_damage(directory: &Directory, error: &AofError) -> bool {
    match error {
        AofError::Damaged { path, damage: Damage::Preamble(_), .. } => {
            path.extension().is_some_and(|extension| extension == "rdb") && is_damaged_rdb(directory.disk(), path)
        }
        AofError::Damaged { damage, .. } => !matches!(damage, Damage::Refused(_)),
        AofError::Manifest { .. } | AofError::Unlisted(_) => true,
        AofError::Disk { operation: Operation::Open, path, error } => {
            let is_listed = directory.manifest().files().any(|entry| directory.path(entry) == *path);
            is_listed && error.kind() == io::ErrorKind::NotFound
        }
        AofError::Disk { operation, error, .. } => *operation == Operation::Read && is_bad_sector(error),
        AofError::Locked(_)
        | AofError::NoLocks(..)
        | AofError::Gone(_)
        | AofError::Mounted(_)
        | AofError::Base(_)
        | AofError::Thread => false,
    }
}

/// Whether a file that holds nothing but RDB data fails its checksum.
pub fn is_damaged_rdb(disk: &dyn persist::Disk, path: &Path) -> bool {
    Scrub::of_rdb(path.to_owned()).run(disk, |_| {}).is_err()
}

/// Moves the files, whose loading has ended in `error`, into a new folder of the directory, and returns that folder. The doubt is stored
/// first, and the manifest moves last, so an interrupted call is repeated by the next start.
///
/// # Errors
/// Those of the disk.
pub fn set_aside(directory: &mut Directory, claim: Claim, error: &AofError) -> Result<PathBuf, AofError> {
    let _lock = directory.detach()?;
    let (disk, location) = (directory.disk(), directory.location());
    let names = disk.list(&location.dir).map_err(Operation::Read.on(&location.dir))?;
    let mut names: Vec<String> = names.into_iter().filter_map(|name| name.into_string().ok()).collect();
    names.retain(|name| location.owns(name) || *name == location.stem);
    let doubt = match claim.end {
        ClaimedEnd::Unknown | ClaimedEnd::Forgotten => FileDoubt::default(),
        ClaimedEnd::Offset(offset) => FileDoubt { may_lack_end: false, last_mark: Some((claim.epoch, offset)) },
        ClaimedEnd::LastMark => {
            let is_file_missing =
                matches!(error, AofError::Unlisted(_) | AofError::Disk { operation: Operation::Open, .. });
            let (offset, is_sure) = last_offset(directory, &names);
            let may_lack_end = is_file_missing || !is_sure || offset < claim.stored_offset;
            FileDoubt { may_lack_end, last_mark: Some((claim.epoch, offset.max(claim.stored_offset))) }
        }
    };
    doubt_file::add(directory, doubt)?;
    if directory.exists(&location.manifest())? {
        names.push(format!("{}.manifest", location.stem));
    }
    let mut folders = (1u64..).map(|number| location.dir.join(format!("damaged-{number}")));
    let is_free = |folder: &PathBuf| names.iter().all(|name| disk.stat(&folder.join(name)).is_err());
    let folder = folders.find(is_free).expect("a directory is finite");
    disk.create_dir(&folder).map_err(Operation::Open.on(&folder))?;
    directory.sync_dir(&location.dir)?;
    for name in &names {
        let path = location.dir.join(name);
        disk.rename(&path, &folder.join(name)).map_err(Operation::Rename.on(&path))?;
        directory.sync_dir(&folder)?;
    }
    directory.sync_dir(&location.dir)?;
    Ok(folder)
}

/// The highest offset in the marks of the newest incremental files, and whether those files end in whole appends. The manifest may be
/// what is damaged, so the names decide. The newest file can be a leftover of a rewrite, so the one before it counts too.
fn last_offset(directory: &Directory, names: &[String]) -> (u64, bool) {
    let number = |name: &String| name.strip_suffix(".incr.aof")?.rsplit_once('.')?.1.parse::<u64>().ok();
    let mut increments: Vec<&String> = names.iter().filter(|name| number(name).is_some()).collect();
    increments.sort_by_key(|name| number(name));
    let (mut offset, mut is_sure) = (None, true);
    for name in increments.into_iter().rev().take(2) {
        let scan = |file: Handle| Ok((last_whole_append(&file)?, data_len(&file)?));
        match directory.disk().open(&directory.location().dir.join(name), Mode::Read).and_then(scan) {
            Ok((last, len)) => {
                offset = offset.max(last.map(|last| last.offset));
                is_sure &= last.map_or(0, |last| last.end) == len;
            }
            Err(_) => is_sure = false,
        }
    }
    (offset.unwrap_or(0), is_sure && offset.is_some())
}
