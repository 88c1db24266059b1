//! Finds the copies that full syncs have kept beside the data file, and watches them for `INFO`.

use super::WorkerEvent;
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use datafiles::disk::RealDisk;
use engine::engine::Engine;
use member::kept::{self, KeptCopy, Suffix};
use persist::disk::{Disk, found};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

/// How often the folder is read while it has copies, so that `INFO` notices their removal. Milliseconds.
const LOOK_MS: i64 = 2000;

/// Where a server's copies are.
pub struct Place {
    folder: PathBuf,
    /// The common prefix of the copies' file names.
    stem: String,
}

impl Place {
    pub fn of(engine: &Engine) -> Self {
        let name = &engine.config().dbfilename.0;
        let stem = if name.is_empty() { "dump.rdb" } else { name };
        Self { folder: engine.config().dir.get().into(), stem: stem.to_owned() }
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    pub fn path(&self, suffix: impl Display) -> PathBuf {
        self.folder.join(format!("{}{suffix}", self.stem))
    }

    pub fn list(&self) -> io::Result<Vec<KeptCopy>> {
        let mut copies = Vec::new();
        for name in RealDisk.list(&self.folder)? {
            if let Some(suffix) = name.to_string_lossy().strip_prefix(&self.stem).and_then(Suffix::parse)
                && let Some(stat) = found(RealDisk.stat(&self.path(suffix)))?
            {
                copies.push(KeptCopy { suffix, bytes: stat.len, made: stat.modified });
            }
        }
        Ok(copies)
    }

    /// The files that this server started from as a primary, and that a full sync has kept: their names and sizes.
    fn list_start_files(&self) -> io::Result<BTreeMap<String, u64>> {
        let mut files = BTreeMap::new();
        for name in RealDisk.list(&self.folder)? {
            let name = name.to_string_lossy();
            if let Some(suffix) = name.strip_prefix(&self.stem).filter(|suffix| kept::is_start_file_suffix(suffix))
                && let Some(stat) = found(RealDisk.stat(&self.path(suffix)))?
            {
                files.insert(name.into_owned(), stat.len);
            }
        }
        Ok(files)
    }

    pub fn summarize(&self) -> io::Result<Summary> {
        let copies = self.list()?;
        let newest = copies.iter().map(|copy| copy.suffix).max();
        Ok(Summary {
            count: copies.len(),
            bytes: copies.iter().map(|copy| copy.bytes).sum(),
            newest: newest.map(|suffix| format!("{}{suffix}", self.stem)),
            start_files: self.list_start_files()?,
        })
    }
}

/// What `INFO` says about the copies.
#[derive(Debug, Default)]
pub struct Summary {
    /// The number of copies.
    pub count: usize,
    /// The total size of the copies.
    pub bytes: u64,
    /// The file name of the newest copy.
    pub newest: Option<String>,
    /// The kept files that this server started from, by name, with their sizes. They do not count as copies.
    pub start_files: BTreeMap<String, u64>,
}

impl Summary {
    fn has_files(&self) -> bool {
        self.count > 0 || !self.start_files.is_empty()
    }
}

/// The copies as they were last seen.
pub struct KeptFiles {
    summary: Summary,
    /// When to read the folder again. `None` while a read is under way, so a disk that hangs blocks only one thread.
    look_at_ms: Option<i64>,
}

impl KeptFiles {
    /// Reads the folder at the start.
    pub(super) fn find(engine: &Engine) -> Self {
        let mut files = Self { summary: Summary::default(), look_at_ms: None };
        if !engine.config().has_no_data() {
            files.seen(engine.core.steady_ms(), Place::of(engine).summarize().ok());
        }
        if let Some(newest) = &files.summary.newest {
            log!(Notice, "Data that a full sync has replaced is still kept: the newest copy is {newest}");
        }
        files
    }

    /// The result of the last read of the folder.
    pub fn summary(&self) -> &Summary {
        &self.summary
    }

    /// Takes the result of a read of the folder. `summary` is `None` if the read failed.
    pub(super) fn seen(&mut self, now_ms: i64, summary: Option<Summary>) {
        // Read once more after the last copy has gone, in case that report has overtaken the report of a new copy.
        let had_copies = self.summary.has_files();
        if let Some(summary) = summary {
            self.summary = summary;
        }
        self.look_at_ms = (had_copies || self.summary.has_files()).then_some(now_ms + LOOK_MS);
    }

    pub(super) fn tick(&mut self, engine: &Engine, threads: &LoopHandle<WorkerEvent>) {
        if self.look_at_ms.take_if(|at_ms| *at_ms <= engine.core.steady_ms()).is_some() {
            let place = Place::of(engine);
            let work = move |handle: &LoopHandle<_>| handle.send(WorkerEvent::CopiesSeen(place.summarize().ok()));
            worker::start("rk-kept", threads.clone(), work, |_| vec![WorkerEvent::CopiesSeen(None)]);
        }
    }
}
