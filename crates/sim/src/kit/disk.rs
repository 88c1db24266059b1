//! A [`persist::Disk`] in memory that keeps only what the trait promises.
//!
//! A power loss keeps any subset of the unsynced changes to names, and any prefix of a file's unsynced bytes, sometimes followed by zeros.
//! If those bytes replace synced ones, it keeps any subset of their sectors. A kill can end such a write after any page.
//! After a failed sync a file never becomes more durable, although later syncs succeed. The disk saves an [`Image`] after each change, so
//! a test can crash at every point of a run.

use base::rng::Rng;
use persist::disk::{Disk, File, Handle, Mode, Stat, parent};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, UNIX_EPOCH};

/// The bytes that the disk stores whole, and those that the kernel writes whole. Both are small, as the appends are.
const SECTOR_BYTES: usize = 64;
const PAGE_BYTES: usize = 128;

/// How the disk misbehaves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fault {
    /// It works.
    #[default]
    None,
    /// Writes stop halfway for lack of space.
    Full,
    /// Every change fails.
    ReadOnly,
    /// One change or sync fails with an I/O error, after this many have succeeded.
    ErrorAfter(u64),
}

#[derive(Clone, Debug, Default)]
struct Inode {
    is_dir: bool,
    cached: Arc<Vec<u8>>,
    durable: Arc<Vec<u8>>,
    has_failed_sync: bool,
    /// A write since the last sync has begun within the durable bytes.
    is_overwritten: bool,
    modified: u64,
    /// The bytes in which a bit has flipped, each with that bit.
    flips: Vec<(usize, u8)>,
}

impl Inode {
    /// The contents after a power loss that has stored the old or the new size, and any of the changed sectors.
    fn mix_sectors(&self, rng: &mut Rng) -> Vec<u8> {
        let len = [self.durable.len(), self.cached.len()][rng.below(2) as usize];
        let mut bytes = self.durable.to_vec();
        bytes.resize(len, 0);

        for (stored, cached) in bytes.chunks_mut(SECTOR_BYTES).zip(self.cached.chunks(SECTOR_BYTES)) {
            if rng.below(2) == 0 {
                let common = stored.len().min(cached.len());
                stored.fill(0);
                stored[..common].copy_from_slice(&cached[..common]);
            }
        }
        bytes
    }

    fn flip(&mut self, at: usize, bit: u8) {
        for bytes in [&mut self.cached, &mut self.durable] {
            if let Some(byte) = Arc::make_mut(bytes).get_mut(at) {
                *byte ^= bit;
            }
        }
    }
}

type Names = BTreeMap<OsString, usize>;
/// One atomic change: the inode that each name gets, if any. The first name decides which directory's sync covers it.
type Relink = Vec<(OsString, Option<usize>)>;

fn relink(names: &mut Names, change: &Relink) {
    for (name, inode) in change {
        match inode {
            Some(inode) => names.insert(name.clone(), *inode),
            None => names.remove(name),
        };
    }
}

/// The state of a disk at one moment.
#[derive(Clone, Debug, Default)]
pub struct Image {
    inodes: Vec<Inode>,
    names: Arc<Names>,
    durable_names: Arc<Names>,
    unsynced: Vec<Relink>,
    changes: u64,
}

impl Image {
    /// Whether a sync has failed since the last crash.
    pub fn has_failed_sync(&self) -> bool {
        self.inodes.iter().any(|inode| inode.has_failed_sync)
    }

    /// The disk after the process was killed: the page cache survives, except what a failed sync dropped.
    pub fn after_kill(mut self) -> SimDisk {
        for inode in self.inodes.iter_mut().filter(|inode| inode.has_failed_sync) {
            (inode.cached, inode.has_failed_sync) = (inode.durable.clone(), false);
        }
        self.resume()
    }

    /// A disk that continues from this moment.
    pub fn resume(self) -> SimDisk {
        SimDisk(Arc::new(Mutex::new(State { image: self, ..State::default() })))
    }

    /// The disk after a power loss.
    pub fn after_power_loss(mut self, rng: &mut Rng) -> SimDisk {
        let names = Arc::make_mut(&mut self.durable_names);
        self.unsynced.drain(..).filter(|_| rng.below(2) == 0).for_each(|change| relink(names, &change));
        let dirs: Vec<_> =
            names.iter().filter(|(_, inode)| self.inodes[**inode].is_dir).map(|(name, _)| name.clone()).collect();
        names.retain(|name, _| {
            dirs.iter().map(Path::new).chain([Path::new(".")]).any(|dir| dir == parent(name.as_ref()))
        });
        self.names = self.durable_names.clone();
        for inode in self.inodes.iter_mut().filter(|inode| !Arc::ptr_eq(&inode.cached, &inode.durable)) {
            if !inode.has_failed_sync && std::mem::take(&mut inode.is_overwritten) {
                inode.durable = inode.mix_sectors(rng).into();
            } else if !inode.has_failed_sync && rng.below(3) > 0 {
                let common = inode.cached.iter().zip(&*inode.durable).take_while(|(a, b)| a == b).count();
                let mut kept =
                    inode.cached[..common + rng.below((inode.cached.len() - common + 1) as u64) as usize].to_vec();
                if rng.below(3) == 0 {
                    kept.resize(inode.cached.len(), 0);
                }
                inode.durable = kept.into();
            }
            inode.cached = inode.durable.clone();
            inode.flips.retain(|(at, _)| inode.durable.get(*at).is_some());
        }
        self.after_kill()
    }
}

#[derive(Debug, Default)]
struct State {
    bytes_read: u64,
    image: Image,
    fault: Fault,
    syncs: u64,
    images: Option<Vec<Image>>,
    locks: BTreeMap<usize, Weak<dyn File>>,
}

impl State {
    fn change(&mut self, apply: impl FnOnce(&mut Image)) -> io::Result<()> {
        match &mut self.fault {
            Fault::None | Fault::Full => {}
            Fault::ReadOnly => return Err(ErrorKind::ReadOnlyFilesystem.into()),
            Fault::ErrorAfter(0) => {
                self.fault = Fault::None;
                return Err(io::Error::other("Input/output error"));
            }
            Fault::ErrorAfter(left) => *left -= 1,
        }
        self.image.changes += 1;
        apply(&mut self.image);
        if let Some(images) = &mut self.images {
            images.push(self.image.clone());
        }
        Ok(())
    }

    fn relink(&mut self, change: Relink) -> io::Result<()> {
        self.change(|image| {
            relink(Arc::make_mut(&mut image.names), &change);
            image.unsynced.push(change);
        })
    }

    fn find(&self, path: &Path) -> io::Result<usize> {
        self.image.names.get(&name(path)).copied().ok_or(ErrorKind::NotFound.into())
    }

    fn create(&mut self, path: &Path, is_dir: bool) -> io::Result<usize> {
        let inode = self.image.inodes.len();
        self.image.inodes.push(Inode { is_dir, modified: self.image.changes, ..Inode::default() });
        self.relink(vec![(name(path), Some(inode))]).map(|()| inode)
    }
}

fn name(path: &Path) -> OsString {
    path.strip_prefix(".").unwrap_or(path).into()
}

/// A simulated disk. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct SimDisk(Arc<Mutex<State>>);

impl SimDisk {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("the simulator has one thread")
    }

    /// Sets how it behaves from now on.
    pub fn set_fault(&self, fault: Fault) {
        self.state().fault = fault;
    }

    /// How many syncs of files and directories this process has asked for.
    pub fn syncs(&self) -> u64 {
        self.state().syncs
    }

    /// How many bytes this process has read.
    pub fn bytes_read(&self) -> u64 {
        self.state().bytes_read
    }

    /// Flips a random bit of a file, and returns its byte.
    pub fn flip_bit(&self, path: &Path, rng: &mut Rng) -> Option<usize> {
        let mut state = self.state();
        let inode = state.find(path).ok()?;
        let inode = Some(&mut state.image.inodes[inode]).filter(|inode| !inode.cached.is_empty())?;
        // The first and the last append have rules of their own.
        let len = inode.cached.len();
        let places = [0..len.min(60), len.saturating_sub(60)..len, 0..len][rng.below(3) as usize].clone();
        let (at, bit) = (places.start + rng.below(places.len() as u64) as usize, 1 << rng.below(8));
        inode.flip(at, bit);
        inode.flips.push((at, bit));
        Some(at)
    }

    /// A copy of the disk as it was written, if a bit has flipped in a file that still has a name.
    pub fn without_flips(&self) -> Option<Self> {
        let mut image = self.image();
        image.names.values().any(|inode| !image.inodes[*inode].flips.is_empty()).then_some(())?;
        for inode in &mut image.inodes {
            std::mem::take(&mut inode.flips).into_iter().for_each(|(at, bit)| inode.flip(at, bit));
        }
        Some(image.resume())
    }

    /// Its state now.
    pub fn image(&self) -> Image {
        self.state().image.clone()
    }

    /// The time of day as files show it, Unix seconds. Each change takes one.
    pub fn clock_s(&self) -> i64 {
        self.image().changes as i64
    }

    /// Its state after each change since the last call. The first call starts the recording.
    pub fn take_images(&self) -> Vec<Image> {
        self.state().images.replace(Vec::new()).unwrap_or_default()
    }
}

#[derive(Debug)]
struct SimFile(SimDisk, usize);

impl SimFile {
    fn write_whole(&self, bytes: &[u8], at: usize) -> io::Result<()> {
        let place = at..at + bytes.len();
        self.0.state().change(|image| {
            let inode = &mut image.inodes[self.1];
            inode.is_overwritten |= at < inode.durable.len();
            inode.flips.retain(|(flipped, _)| !place.contains(flipped));
            inode.modified = image.changes;

            let cached = Arc::make_mut(&mut inode.cached);
            cached.resize(cached.len().max(place.end), 0);
            cached[place].copy_from_slice(bytes);
        })
    }

    fn edit(&self, edit: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        self.0.state().change(|image| {
            edit(Arc::make_mut(&mut image.inodes[self.1].cached));
            image.inodes[self.1].modified = image.changes;
        })
    }
}

impl File for SimFile {
    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        let mut state = self.0.state();
        let len = state.image.inodes[self.1].cached.get(at as usize..).unwrap_or_default().read(buffer)?;
        state.bytes_read += len as u64;
        Ok(len)
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        let at = at as usize;
        let file_len = self.stat()?.len as usize;
        let lacks_space = self.0.state().fault == Fault::Full;
        let len = if lacks_space { bytes.len() / 2 } else { bytes.len() };

        let mut done = 0;
        // Where a file grows, a power loss leaves the same prefixes as a kill would.
        while at + done < file_len && (at + done + 1).next_multiple_of(PAGE_BYTES) < at + len {
            let next = (at + done + 1).next_multiple_of(PAGE_BYTES) - at;
            self.write_whole(&bytes[done..next], at + done)?;
            done = next;
        }
        self.write_whole(&bytes[done..len], at + done)?;
        if len < bytes.len() { Err(ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.edit(|cached| cached.resize(len as usize, 0))?;
        self.0.state().image.inodes[self.1].flips.retain(|(at, _)| (*at as u64) < len);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.0.state();
        state.syncs += 1;
        let result = state.change(|image| {
            let inode = &mut image.inodes[self.1];
            if !inode.has_failed_sync {
                inode.durable = inode.cached.clone();
                inode.is_overwritten = false;
            }
        });
        state.image.inodes[self.1].has_failed_sync |= result.is_err();
        result
    }

    fn discard(&self, len: u64) -> io::Result<()> {
        self.edit(|cached| cached.iter_mut().take(len as usize).for_each(|byte| *byte = 0))
    }

    fn stat(&self) -> io::Result<Stat> {
        let inode = &self.0.state().image.inodes[self.1];
        let modified = UNIX_EPOCH + Duration::from_secs(inode.modified);
        Ok(Stat { len: inode.cached.len() as u64, is_file: !inode.is_dir, modified, identity: (0, self.1 as u64) })
    }

    fn space(&self) -> io::Result<u64> {
        Ok(if self.0.state().fault == Fault::Full { 0 } else { u64::MAX })
    }
}

impl Disk for SimDisk {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Handle> {
        let inode = match mode {
            Mode::Read | Mode::Write => self.state().find(path)?,
            Mode::Create | Mode::CreatePrivate => {
                persist::disk::found(self.remove(path))?;
                self.state().create(path, false)?
            }
        };
        Ok(Arc::new(SimFile(self.clone(), inode)))
    }

    fn lock(&self, path: &Path) -> io::Result<Handle> {
        let file = self.open(path, Mode::Write).or_else(|_| self.open(path, Mode::Create))?;
        let mut state = self.state();
        let inode = state.find(path)?;
        if state.locks.get(&inode).is_some_and(|holder| holder.strong_count() > 0) {
            return Err(ErrorKind::WouldBlock.into());
        }
        state.locks.insert(inode, Arc::downgrade(&file));
        Ok(file)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let inode = self.state().find(from)?;
        self.state().relink(vec![(name(to), Some(inode)), (name(from), None)])
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.state().find(path)?;
        self.state().relink(vec![(name(path), None)])
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.find(path).or_else(|_| state.create(path, true)).map(|_| ())
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.state().syncs += 1;
        self.state().change(|image| {
            for change in image.unsynced.extract_if(.., |change| parent(change[0].0.as_ref()) == path) {
                relink(Arc::make_mut(&mut image.durable_names), &change);
            }
        })
    }

    fn list(&self, path: &Path) -> io::Result<Vec<OsString>> {
        let state = self.state();
        let inside = state.image.names.keys().map(Path::new).filter(|name| parent(name) == path);
        Ok(inside.filter_map(Path::file_name).map(OsString::from).collect())
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        self.open(path, Mode::Read)?.stat()
    }
}
