//! The spool's folder. Its files are not synced: after a power failure the next start drops the damaged ones, and fetches their bytes again.

use super::hub::say;
use crate::archive::error::ArchiveError;
use crate::archive::words::count;
use archive::catalog::Catalog;
use archive::object::Reader;
use archive::store::Entry;
use archive::{Action, FileId, Name};
use client::tool::size;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The file that is locked, and that names the archive which the spool belongs to.
const OWNER: &str = "destination";
/// The empty file that says that this spool's archiver was refused as that of a copy.
const REFUSED: &str = "refused";
/// How many archivers of one destination may use default folders on one machine.
const DEFAULTS_MAX: usize = 8;

pub struct Spool {
    path: PathBuf,
    is_default: bool,
    owner: File,
    drafts: BTreeMap<FileId, File>,
}

/// The path of a whole object.
pub fn object_path(spool: &Path, file: FileId, name: &Name) -> PathBuf {
    spool.join(format!("{:020}+{}", file.0, name.to_string().replace('/', "+")))
}

/// The path of a file that is being written.
pub fn draft_path(spool: &Path, draft: FileId) -> PathBuf {
    spool.join(format!("{:016x}.draft", draft.0))
}

fn parse_file_name(text: &str) -> Option<(FileId, Name)> {
    let (number, name) = text.split_once('+').filter(|(number, _)| number.len() == 20)?;
    Some((FileId(number.parse().ok().filter(|number| *number < u64::MAX / 2)?), Name::parse(&name.replace('+', "/"))?))
}

impl Spool {
    /// Locks the folder, or a default one for the archive with this identity.
    pub fn open(given: Option<&Path>, identity: &str) -> Result<Self, ArchiveError> {
        let hash: String = Sha256::digest(identity).iter().take(6).map(|byte| format!("{byte:02x}")).collect();
        let user = rustix::process::geteuid().as_raw();
        let mut attempt = 0;
        loop {
            let default = || std::env::temp_dir().join(format!("rekindle-spool-{user}-{hash}-{attempt}"));
            let path = given.map_or_else(default, Path::to_owned);
            attempt += 1;
            match Self::lock(&path, given.is_none(), identity) {
                Err(error) if error.kind() == ErrorKind::WouldBlock && given.is_none() && attempt < DEFAULTS_MAX => {}
                outcome => return outcome.map_err(|error| ArchiveError::Spool(path, error)),
            }
        }
    }

    fn lock(path: &Path, is_default: bool, identity: &str) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        // Anybody can create a name in the temporary folder, and could then read the data or add objects.
        let facts = fs::symlink_metadata(path)?;
        if is_default
            && (!facts.is_dir() || facts.uid() != rustix::process::geteuid().as_raw() || facts.mode() & 0o077 != 0)
        {
            return Err(io::Error::other("it is not a private directory of this user"));
        }
        let owner = File::options().read(true).append(true).create(true).open(path.join(OWNER))?;
        rustix::fs::flock(&owner, rustix::fs::FlockOperation::NonBlockingLockExclusive).map_err(
            |errno| match errno {
                rustix::io::Errno::WOULDBLOCK => io::Error::new(ErrorKind::WouldBlock, "another archiver uses it"),
                errno => errno.into(),
            },
        )?;
        let mut spool = Self { path: path.to_owned(), is_default, owner, drafts: BTreeMap::new() };
        let earlier = io::read_to_string(&spool.owner)?;
        if earlier != identity {
            if !earlier.is_empty() && !spool.scan()?.is_empty() {
                return Err(io::Error::other(format!("it holds objects for {}", base::text::as_line(&earlier))));
            }
            spool.set_refused(false)?;
            spool.owner.set_len(0)?;
            spool.owner.write_all(identity.as_bytes())?;
        }
        Ok(spool)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Names the lock that this process holds. A copy of the folder has another name, on this machine or any other.
    pub fn lock_name(&self) -> Option<String> {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        let file = self.owner.metadata().ok()?;
        Some(format!("{} {} {}", boot.trim(), file.dev(), file.ino()))
    }

    /// Whether an earlier start with this spool and this destination was refused as that of a copy.
    pub fn was_refused(&self) -> bool {
        self.path.join(REFUSED).exists()
    }

    pub fn set_refused(&self, is_refused: bool) -> io::Result<()> {
        match (self.was_refused(), is_refused) {
            (false, true) => fs::write(self.path.join(REFUSED), ""),
            (true, false) => fs::remove_file(self.path.join(REFUSED)),
            (false, false) | (true, true) => Ok(()),
        }
    }

    /// Removes drafts, and returns the whole objects in order.
    fn scan(&self) -> io::Result<Vec<(FileId, Entry)>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            let file_name = entry.file_name().to_string_lossy().into_owned();
            if let Some((file, name)) = parse_file_name(&file_name) {
                found.push((file, Entry { name, bytes: entry.metadata()?.len() }));
            } else if file_name
                .strip_suffix(".draft")
                .is_some_and(|number| number.len() == 16 && u64::from_str_radix(number, 16).is_ok())
            {
                fs::remove_file(entry.path())?;
            }
        }
        found.sort();
        found.dedup_by_key(|(file, _)| *file);
        Ok(found)
    }

    /// The objects that an earlier run has left, up to the first that is damaged or leads nowhere, and the catalog with them.
    ///
    /// An empty store may be the bare mount point of a volume that is away, so objects are dropped for it only if `accepts_loss`.
    pub fn recover(
        &mut self,
        listed: &Catalog,
        accepts_loss: bool,
    ) -> Result<(Vec<(FileId, Entry)>, Catalog), ArchiveError> {
        let failed = |error| ArchiveError::Spool(self.path.clone(), error);
        let found = self.scan().map_err(failed)?;
        let is_whole = |(file, entry): &(FileId, Entry)| {
            let opened = File::open(object_path(&self.path, *file, &entry.name));
            opened.is_ok_and(|opened| Reader::new(entry.name, BufReader::new(opened)).finish().is_ok())
        };
        let (left, catalog) = archive::recover(listed, found.iter().copied().take_while(is_whole).collect());
        let dropped = &found[left.len()..];
        if listed.entries().is_empty() && dropped.first().is_some_and(is_whole) && !accepts_loss {
            return Err(ArchiveError::Stranded(dropped.len(), self.path.clone()));
        }
        if let Some((_, first)) = dropped.first() {
            let (name, objects) = (first.name, count(dropped.len(), "object"));
            say(format_args!(
                "Dropping {objects} from the spool: {name} is damaged, or the store no longer has what it continues"
            ));
        }
        dropped
            .iter()
            .try_for_each(|(file, entry)| fs::remove_file(object_path(&self.path, *file, &entry.name)))
            .map_err(failed)?;
        Ok((left, catalog))
    }

    /// The wanted bound, unless that would take more than half of the disk's room.
    pub fn bound(&self, wanted: u64, used: u64) -> u64 {
        let room = datafiles::disk::room(&self.path).map_or(u64::MAX, |(free, _)| free);
        let bound = (room.saturating_add(used) / 2).max(super::SPOOL_BYTES_MIN);
        if bound < wanted {
            say(format_args!("The spool is limited to {}, which is half of the room on its disk", size(bound)));
        }
        bound.min(wanted)
    }

    fn draft_path(&self, draft: FileId) -> PathBuf {
        draft_path(&self.path, draft)
    }

    pub fn apply(&mut self, action: Action) -> io::Result<()> {
        match action {
            Action::Append { draft, bytes } => {
                if !self.drafts.contains_key(&draft) {
                    self.drafts.insert(
                        draft,
                        File::options().append(true).create_new(true).mode(0o600).open(self.draft_path(draft))?,
                    );
                }
                (&self.drafts[&draft]).write_all(&bytes)
            }
            Action::Truncate { draft, len } => self.drafts[&draft].set_len(len),
            Action::Seal { draft, file, name } => {
                self.drafts.remove(&draft);
                fs::rename(self.draft_path(draft), object_path(&self.path, file, &name))
            }
            Action::Remove { file, name } => fs::remove_file(object_path(&self.path, file, &name)),
        }
    }

    /// Removes an empty default folder.
    pub fn close(&mut self) {
        if self.is_default {
            let _ = fs::remove_file(self.path.join(OWNER)).and_then(|()| fs::remove_dir(&self.path));
        }
    }
}
