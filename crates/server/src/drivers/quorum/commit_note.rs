//! The commit note, `quorum-PORT.commit` beside the voter file. It changes ten times a second under load, so the thread `rk-commit`
//! writes it and nothing syncs it. `member/src/quorum/state/known_commit.rs` says what it is for.

use super::file::Unreadable;
use crate::os::log::log;
use crate::os::worker;
use datafiles::disk::RealDisk;
use persist::disk::{Disk, Handle, Mode};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};

/// The maximum size of a commit note. A longer file is ignored.
const FILE_BYTES_MAX: u64 = 256;

/// Reads and writes the commit note.
pub struct CommitNote {
    path: PathBuf,
    thread: Option<Sender<String>>,
}

impl CommitNote {
    pub(super) fn new(voter_file: &Path) -> Self {
        Self { path: voter_file.with_extension("commit"), thread: None }
    }

    /// The note of the last run. Empty if the file is missing or damaged. Only the note reveals an append-only file
    /// that was cut at a mark, so other errors stop the start.
    pub(super) fn read(&self) -> Result<Vec<u8>, Unreadable> {
        match datafiles::disk::read_regular(&self.path, FILE_BYTES_MAX).map_err(Unreadable::at(&self.path)) {
            Err(unreadable) if !unreadable.stops_start() => Ok(Vec::new()),
            outcome => outcome,
        }
    }

    pub(super) fn write(&mut self, text: String, at_once: bool) {
        if at_once {
            return overwrite(&self.path, &text);
        }
        if self.thread.is_none() {
            let ((sender, notes), path) = (channel(), self.path.clone());
            self.thread = worker::run("rk-commit", move || write_all(&path, &notes), || {}).ok().map(|()| sender);
        }
        self.thread.take_if(|thread| thread.send(text).is_err());
    }
}

fn write_all(path: &Path, notes: &Receiver<String>) {
    while let Ok(note) = notes.recv() {
        overwrite(path, &notes.try_iter().last().unwrap_or(note));
    }
}

fn open(path: &Path) -> io::Result<Handle> {
    RealDisk.open(path, Mode::Write).or_else(|_| RealDisk.open(path, Mode::Create))
}

fn overwrite(path: &Path, text: &str) {
    if let Err(error) = open(path).and_then(|file| file.write_at(text.as_bytes(), 0)) {
        log!(Debug, "Commit quorum: {} cannot be written: {error}", path.display());
    }
}
