//! The directory of the append-only file: its lock, its manifest, and the order of syncs and renames that keeps it loadable.
//!
//! ```text
//!   prepare   sync incr.1 ─► create base.2, incr.2 ─► manifest: base.1 incr.1 incr.2
//!   (a thread writes and syncs base.2, or the file of a full sync is synced and renamed to it)
//!   install   sync incr.2 ─► manifest: base.2 incr.2, history ─► remove the history ─► manifest: base.2 incr.2
//! ```
//! Replacing the manifest is the only commit point. A file is durable before the manifest lists it, and the manifest is durable before
//! a file that it no longer needs is removed. Writers wait for `prepare`. Under `always` they do not wait for `install`, which then
//! leaves the sync of incr.2 to the other [`Lane`](crate::Lane).

use crate::files::increment::OpenIncrement;
use crate::files::location::Location;
use crate::format::error::{AofError, Operation};
use crate::format::manifest::{Entry, Manifest};
use crate::format::record::{Checksum, Position};
use persist::SinkError;
use persist::disk::{Disk, Handle, Mode, found, parent};
use repl::mutants::{Mutant, breaks};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Makes a new base durable. Its writer calls this, so that no write of a client waits for it.
///
/// # Errors
/// If the sync fails.
pub fn finish_base(file: &Handle) -> Result<(), SinkError> {
    if breaks(Mutant::AofBaseUnsynced) {
        return Ok(());
    }
    file.sync().map_err(|error| SinkError::new(error.to_string()))
}

/// An append-only file that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    /// `appendonly` was off since it was written, and its new base was not finished.
    pub is_outdated: bool,
    /// When a listed file last changed.
    pub last_write: Option<std::time::SystemTime>,
}

/// A file that holds exactly the data of a full sync. Its end need not be synced, but no sync of it may have failed.
#[derive(Clone, Debug)]
pub struct ReceivedFile {
    /// Its temporary name.
    pub path: PathBuf,
    /// The open file.
    pub file: Handle,
    /// Whether it is RDB data, or commands.
    pub is_rdb: bool,
    /// The position that it states, and the stream's database there.
    pub position: Option<(Position, usize)>,
}

/// What follows a new base.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextIncrement {
    /// Nothing: `appendonly` is off.
    None,
    /// A file that also continues the old files, so the manifest lists it at once.
    Continuing,
    /// A file that does not continue the old files, so the manifest lists it only together with the new base.
    AfterGap { was_off: bool },
}

/// The history files that stay.
#[derive(Debug)]
pub(crate) enum Keep {
    All,
    Only(Vec<PathBuf>),
}

/// A file that is open for writing. The manifest may not list it yet.
#[derive(Clone, Debug)]
struct OpenFile {
    entry: Entry,
    file: Handle,
}

/// The files of one server. Every method may block.
#[derive(Debug)]
pub struct Directory {
    disk: Arc<dyn Disk>,
    location: Location,
    lock: Option<Handle>,
    requires_lock: bool,
    manifest: Manifest,
    /// No power loss can bring an earlier manifest back.
    is_manifest_durable: bool,
    /// The base of the rewrite that is under way.
    base: Option<OpenFile>,
    /// The incremental file that is being appended to.
    increment: Option<OpenFile>,
    removed: Vec<Handle>,
}

impl Directory {
    /// A directory that has not been touched yet.
    pub fn new(disk: Arc<dyn Disk>, location: Location) -> Self {
        Self {
            disk,
            location,
            lock: None,
            requires_lock: true,
            manifest: Manifest::default(),
            is_manifest_durable: false,
            base: None,
            increment: None,
            removed: Vec::new(),
        }
    }

    /// The same, as `aof-require-lock` says; see [`Location::lock`].
    #[must_use]
    pub fn requiring_lock(self, requires_lock: bool) -> Self {
        Self { requires_lock, ..self }
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    /// Where the files are.
    pub fn location(&self) -> &Location {
        &self.location
    }

    /// The manifest as last read or written. It is empty if there is none.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The path of a listed file.
    pub fn path(&self, entry: &Entry) -> PathBuf {
        self.location.dir.join(&entry.name)
    }

    /// Creates and locks the directory and reads its manifest, unless we hold its lock already.
    ///
    /// # Errors
    /// If the directory is locked or not writable, or its manifest is invalid or cannot be replaced.
    pub fn attach(&mut self) -> Result<(), AofError> {
        if self.lock.as_ref().is_some_and(|lock| self.check_name(lock, &self.location.lock_file()).is_ok()) {
            return Ok(());
        }

        self.removed.extend([self.base.take(), self.increment.take()].into_iter().flatten().map(|open| open.file));
        self.lock = None;
        self.is_manifest_durable = false;

        let dir = &self.location.dir;
        let path = self.location.manifest();
        self.disk.create_dir(dir).map_err(Operation::Open.on(dir))?;
        self.sync_dir(parent(dir))?;

        let lock = self.location.lock(self.disk(), self.requires_lock)?;
        self.manifest = if self.exists(&path)? { Manifest::read(self.disk(), &path)? } else { Manifest::default() };
        if !self.manifest.is_empty() {
            self.check_replaceable()?;
        }

        self.lock = Some(lock);
        Ok(())
    }

    /// Forgets the manifest, so that the next [`Directory::attach`] reads the directory again. Returns the lock.
    pub(crate) fn detach(&mut self) -> Result<Handle, AofError> {
        self.manifest = Manifest::default();
        self.increment = None;
        match self.lock.take() {
            Some(lock) => Ok(lock),
            None => self.location.lock(self.disk(), self.requires_lock),
        }
    }

    /// Replaces the manifest with a copy of itself. Where the rename is refused, no rewrite could ever commit. Other errors may pass, and
    /// do not count: a server whose disk is full still serves its data.
    fn check_replaceable(&self) -> Result<(), AofError> {
        let path = self.location.manifest();
        match self.replace_manifest(&self.disk.read(&path).map_err(Operation::Read.on(&path))?) {
            Err(AofError::Disk { error, .. }) if error.kind() == io::ErrorKind::ResourceBusy => {
                Err(AofError::Mounted(path))
            }
            Err(error @ AofError::Disk { operation: Operation::Rename, .. }) if !error.is_disk_full() => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Attaches the directory, moves a single-file AOF of Redis 6 into it, and returns what it holds.
    ///
    /// # Errors
    /// As [`Directory::attach`], and if files hold data but have no manifest.
    pub fn find(&mut self) -> Result<Option<Found>, AofError> {
        self.attach()?;
        self.upgrade()?;
        if self.manifest().is_empty() {
            return self.refuse_unlisted().map(|()| None);
        }
        let written = self.manifest().files().filter_map(|entry| self.disk().stat(&self.path(entry)).ok());
        Ok(Some(Found {
            is_outdated: self.manifest().is_outdated,
            last_write: written.map(|stat| stat.modified).max(),
        }))
    }

    /// The manifest is written before the file moves, so the next start can finish an interrupted upgrade.
    fn upgrade(&mut self) -> Result<(), AofError> {
        let location = self.location().clone();
        let (old, new, upgraded) = (location.single_file(), location.dir.join(&location.stem), self.upgraded());
        let is_due = self.manifest().is_empty() || *self.manifest() == upgraded;
        let is_the_directory = old.file_name() == location.dir.file_name();
        if !is_due || is_the_directory || !self.exists(&old)? || self.exists(&new)? {
            return Ok(());
        }
        self.refuse_unlisted()?;
        self.store(upgraded)?;
        self.disk().rename(&old, &new).map_err(Operation::Rename.on(&old))?;
        self.sync_dir(&location.dir)?;
        self.sync_dir(parent(&location.dir))
    }

    fn upgraded(&self) -> Manifest {
        let name = self.location().stem.clone();
        Manifest { base: Some(Entry { name, seq: 1, position: None }), ..Manifest::default() }
    }

    /// Moves a single-file AOF back that [`Directory::find`] has just moved and that does not load: Redis 6 would start empty without it.
    ///
    /// # Errors
    /// Those of the disk. The next start then finds the file in either place.
    pub fn undo_upgrade(&self) -> Result<(), AofError> {
        let location = self.location();
        let (old, new, manifest) = (location.single_file(), location.dir.join(&location.stem), location.manifest());
        if *self.manifest() != self.upgraded() || self.exists(&old)? {
            return Ok(());
        }
        self.disk().rename(&new, &old).map_err(Operation::Rename.on(&new))?;
        self.sync_dir(parent(&location.dir))?;
        self.sync_dir(&location.dir)?;
        self.disk().remove(&manifest).map_err(Operation::Remove.on(&manifest))
    }

    fn refuse_unlisted(&self) -> Result<(), AofError> {
        let location = self.location();
        if !self.manifest().is_empty() || self.exists(&location.first_base_marker())? {
            return Ok(());
        }
        let names = self.disk().list(&location.dir).map_err(Operation::Read.on(&location.dir))?;
        let ours =
            names.iter().filter_map(|name| name.to_str()).filter(|name| location.owns(name) || *name == location.stem);
        let mut paths = ours.map(|name| location.dir.join(name));
        paths
            .find(|path| self.disk().stat(path).is_ok_and(|stat| stat.len > 0))
            .map_or(Ok(()), |path| Err(AofError::Unlisted(path)))
    }

    pub(crate) fn prepare(
        &mut self,
        next: NextIncrement,
        rdb: bool,
        position: Option<Position>,
    ) -> Result<(Handle, Option<OpenIncrement>), AofError> {
        self.remove_unlisted();
        if next == NextIncrement::Continuing {
            self.verify()?;
            if !breaks(Mutant::AofRotateUnsynced) {
                self.sync(&self.increment)?;
            }
        } else {
            self.removed.extend(self.increment.take().map(|open| open.file));
            self.attach()?;
        }

        if self.manifest.is_empty() {
            if !self.exists(&self.location.first_base_marker())? {
                self.create(&self.location.first_base_marker())?;
            }
            self.sync_dir(&self.location.dir)?;
        } else if next == (NextIncrement::AfterGap { was_off: true }) {
            self.store(Manifest { is_outdated: true, ..self.manifest.clone() })?;
        }

        let base =
            self.create_after(self.manifest.base.as_ref(), if rdb { "base.rdb" } else { "base.aof" }, position)?;
        let file = self.base.insert(base).file.clone();
        let is_listed = Self::is_listed_at_once(next);
        let increment = (next != NextIncrement::None).then(|| self.add_increment(is_listed, position)).transpose()?;
        Ok((file, increment))
    }

    /// Prepares the files of a rewrite, and puts a received file in the place of the empty base.
    pub(crate) fn adopt(&mut self, received: &ReceivedFile, was_off: bool) -> Result<Option<OpenIncrement>, AofError> {
        if !breaks(Mutant::AofAdoptsUnsynced) {
            received.file.sync().map_err(Operation::Sync.on(&received.path))?;
        }

        let position = received.position.map(|(position, _)| position);
        let (_, increment) = self.prepare(NextIncrement::AfterGap { was_off }, received.is_rdb, position)?;
        let entry = self.base.as_ref().expect("it was just created").entry.clone();

        self.check_name(&received.file, &received.path)?;
        self.disk.replace(&received.path, &self.path(&entry)).map_err(Operation::Rename.on(&received.path))?;
        self.base = Some(OpenFile { entry, file: received.file.clone() });
        Ok(increment)
    }

    /// If the file cannot be removed, the next start removes it with the other temporary snapshots.
    pub(crate) fn discard(&mut self, received: ReceivedFile) {
        if self.check_name(&received.file, &received.path).is_ok() {
            let _ = self.disk.remove(&received.path);
        }
        self.removed.push(received.file);
    }

    /// The manifest lists a new incremental file before the new base only if that file continues the listed ones.
    fn is_listed_at_once(next: NextIncrement) -> bool {
        if breaks(Mutant::AofListsAfterGap) {
            return true;
        }
        next == NextIncrement::Continuing
    }

    pub(crate) fn add_increment(
        &mut self,
        is_listed: bool,
        position: Option<Position>,
    ) -> Result<OpenIncrement, AofError> {
        let OpenFile { entry, file } = self.create_after(self.manifest.increments.last(), "incr.aof", position)?;
        if is_listed {
            let mut manifest = self.manifest.clone();
            manifest.increments.push(entry.clone());
            self.store(manifest)?;
        }
        Ok(self.append_to(entry, file, 0, Checksum::default()))
    }

    pub(crate) fn append_to(&mut self, entry: Entry, file: Handle, len: u64, checksum: Checksum) -> OpenIncrement {
        let increment = OpenIncrement::new(file.clone(), self.path(&entry), len, checksum);
        self.increment = Some(OpenFile { entry, file });
        increment
    }

    /// Makes the new base current, after [`finish_base`], and returns its size in bytes. With `is_beside_syncs`, the
    /// other lane is syncing the incremental file.
    pub(crate) fn install(&mut self, is_beside_syncs: bool) -> Result<u64, AofError> {
        let base = self.base.clone().expect("a rewrite is prepared before it is installed");
        for open in self.increment.iter().chain([&base]) {
            self.check_name(&open.file, &self.path(&open.entry))?;
        }
        if is_beside_syncs {
            // Of two syncs at once, the kernel might report an error to the wrong one.
            let is_listed = self.increment.as_ref().is_some_and(|open| self.manifest.lists(&open.entry.name));
            assert!(is_listed, "the old and the new manifest lead to the same data");
        } else {
            self.sync(&self.increment)?;
        }

        let bytes = base.file.stat().map_err(Operation::Read.on(&self.path(&base.entry)))?.len;
        let increments: Vec<_> = self.increment.iter().map(|open| open.entry.clone()).collect();
        let mut history: Vec<_> = self.manifest.files().filter(|entry| !increments.contains(entry)).cloned().collect();
        history.reverse();
        history.extend_from_slice(&self.manifest.history);

        // The manifest that has listed the new incremental file has made the base's name durable too.
        if !increments.first().is_some_and(|entry| self.manifest.lists(&entry.name)) {
            self.sync_names()?;
        }
        self.switch_to(Manifest { base: Some(base.entry), increments, history, is_outdated: false })?;
        self.sync_manifest()?;

        self.base = None;
        let _ = self.disk.remove(&self.location.first_base_marker());
        Ok(bytes)
    }

    pub(crate) fn remove_history(&mut self, keep: &Keep) -> Result<(), AofError> {
        let Keep::Only(kept) = keep else { return Ok(()) };
        if self.lock.is_none() {
            return Ok(());
        }

        let (history, unwanted): (Vec<_>, Vec<_>) =
            self.manifest.history.iter().cloned().partition(|entry| kept.contains(&self.path(entry)));
        if unwanted.is_empty() {
            return Ok(());
        }

        self.check_lock()?;
        if !self.is_manifest_durable {
            self.sync_manifest()?;
        }

        // Another server may share the directory, so a foreign name leaves the manifest but its file stays.
        for entry in unwanted.iter().filter(|entry| self.location.owns(&entry.name) || entry.name == self.location.stem)
        {
            let path = self.path(entry);
            self.removed.extend(self.disk.open(&path, Mode::Read));
            found(self.disk.remove(&path)).map_err(Operation::Remove.on(&path))?;
        }

        // The manifest forgets only files that are gone for good. It need not be durable itself: the earlier one differs only in naming them.
        self.sync_names()?;
        self.switch_to(Manifest { history, ..self.manifest.clone() })
    }

    /// Removes what an abandoned rewrite left. A file that cannot be removed is replaced by the next rewrite.
    pub(crate) fn remove_unlisted(&mut self) {
        let increment = self.increment.take_if(|open| !self.manifest.lists(&open.entry.name));
        for OpenFile { entry, file } in self.base.take().into_iter().chain(increment) {
            let path = self.path(&entry);
            if !self.manifest.lists(&entry.name) && self.check_name(&file, &path).is_ok() {
                let _ = self.disk.remove(&path);
            }
            self.removed.push(file);
        }
    }

    /// Removes what an abandoned rewrite left, and unlocks the directory.
    pub(crate) fn release(&mut self) {
        self.remove_unlisted();
        self.increment = None;
        self.lock = None;
    }

    /// The files that were unlinked since the last call.
    pub(crate) fn take_removed(&mut self) -> Vec<Handle> {
        std::mem::take(&mut self.removed)
    }

    /// Replaces the manifest. After an error from a sync, either version may be the durable one.
    pub(crate) fn store(&mut self, manifest: Manifest) -> Result<(), AofError> {
        self.sync_names()?;
        self.switch_to(manifest)?;
        self.sync_manifest()
    }

    /// The names of new files must be durable before a manifest that lists them can be.
    fn sync_names(&self) -> Result<(), AofError> {
        if breaks(Mutant::AofListsUnsyncedName) {
            return Ok(());
        }
        self.sync_dir(&self.location.dir)
    }

    fn switch_to(&mut self, manifest: Manifest) -> Result<(), AofError> {
        self.is_manifest_durable = false;
        self.replace_manifest(manifest.text().as_bytes())?;
        self.manifest = manifest;
        Ok(())
    }

    fn sync_manifest(&mut self) -> Result<(), AofError> {
        if !breaks(Mutant::AofNoDirectorySync) {
            self.sync_dir(&self.location.dir)?;
        }
        self.is_manifest_durable = true;
        Ok(())
    }

    /// Writes a temporary file and renames it over the manifest. The temporary file is private, and is removed after an error.
    fn replace_manifest(&self, text: &[u8]) -> Result<(), AofError> {
        let next = self.location.next_manifest();
        let file = self.disk.open(&next, Mode::CreatePrivate).map_err(Operation::Open.on(&next))?;
        let replace = || {
            file.write_at(text, 0).map_err(Operation::Write.on(&next))?;
            if !breaks(Mutant::AofManifestUnsynced) {
                file.sync().map_err(Operation::Sync.on(&next))?;
            }
            self.disk.replace(&next, &self.location.manifest()).map_err(Operation::Rename.on(&next))
        };
        replace().inspect_err(|_| drop(self.disk.remove(&next)))
    }

    /// Writes to an unlinked file succeed, so only a look at the names shows that the directory is gone.
    pub(crate) fn verify(&self) -> Result<(), AofError> {
        self.check_lock()?;
        for path in self.manifest.files().map(|entry| self.path(entry)).chain([self.location.manifest()]) {
            if !self.exists(&path)? {
                return Err(AofError::Gone(path));
            }
        }
        let Some(open) = &self.increment else { return Ok(()) };
        self.check_name(&open.file, &self.path(&open.entry))
    }

    /// Notices that somebody emptied a file, as log rotation does. Appends since then have left a hole at its start.
    pub(crate) fn verify_lengths(&self, len: u64) -> Result<(), AofError> {
        if self.disk.stat(&self.location.manifest()).is_ok_and(|stat| stat.len == 0) {
            return Err(AofError::Gone(self.location.manifest()));
        }

        let Some(OpenFile { entry, file }) = &self.increment else { return Ok(()) };
        if len == 0 {
            return Ok(());
        }

        let is_lost = |at| {
            let mut byte = [0];
            file.read_at(&mut byte, at).is_ok() && byte == [0]
        };
        if is_lost(0) || is_lost(len - 1) { Err(AofError::Gone(self.path(entry))) } else { Ok(()) }
    }

    fn check_lock(&self) -> Result<(), AofError> {
        let Some(lock) = &self.lock else { return Ok(()) };
        self.check_name(lock, &self.location.lock_file())
    }

    fn check_name(&self, file: &Handle, path: &Path) -> Result<(), AofError> {
        let is_same =
            file.stat().is_ok_and(|open| self.disk.stat(path).is_ok_and(|named| named.identity == open.identity));
        if is_same { Ok(()) } else { Err(AofError::Gone(path.to_owned())) }
    }

    fn create_after(
        &self,
        last: Option<&Entry>,
        suffix: &str,
        position: Option<Position>,
    ) -> Result<OpenFile, AofError> {
        let entry = |seq| Entry { name: format!("{}.{seq}.{suffix}", self.location.stem), seq, position };
        let mut entries = (last.map_or(1, |last| last.seq + 1)..).map(entry);
        let entry = entries.find(|entry| !self.manifest.lists(&entry.name)).expect("a manifest is finite");
        Ok(OpenFile { file: self.create(&self.path(&entry))?, entry })
    }

    fn create(&self, path: &Path) -> Result<Handle, AofError> {
        self.disk.open(path, Mode::Create).map_err(Operation::Open.on(path))
    }

    pub(crate) fn exists(&self, path: &Path) -> Result<bool, AofError> {
        Ok(found(self.disk.stat(path)).map_err(Operation::Read.on(path))?.is_some())
    }

    fn sync(&self, open: &Option<OpenFile>) -> Result<(), AofError> {
        let Some(open) = open else { return Ok(()) };
        open.file.sync().map_err(|error| Operation::Sync.on(&self.path(&open.entry))(error))
    }

    pub(crate) fn sync_dir(&self, dir: &Path) -> Result<(), AofError> {
        self.disk.sync_dir(dir).map_err(Operation::Sync.on(dir))
    }
}
