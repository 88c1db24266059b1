//! What the archiver's threads share: the core with its spool, the store, and the log.

use super::clock;
use super::spool::Spool;
use crate::archive::error::ArchiveError;
use crate::archive::store::Destination;
use crate::archive::{now_ms, words};
use archive::note::Note;
use archive::{Archiver, FileId, Name, Now, Scope, ShardId};
use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A problem that lasts is logged again after this long.
const REMINDER: Duration = Duration::from_secs(60);
/// A problem whose text keeps changing is logged no more often.
const COMPLAINT_PAUSE: Duration = Duration::from_secs(1);

/// Writes a line to the log, which is the standard error. A log that cannot be written stops no backup.
pub fn say(text: fmt::Arguments) {
    let line = format!("{} {}\n", words::time(now_ms()), base::text::as_line(&text.to_string()));
    let _ = io::stderr().write_all(line.as_bytes());
}

/// Logs a problem when it begins or changes, once a minute while it lasts, and when it is over.
#[derive(Default)]
pub struct Complaint(Option<(String, Instant)>);

impl Complaint {
    pub fn raise(&mut self, text: String) {
        if self
            .0
            .as_ref()
            .is_none_or(|(last, at)| at.elapsed() > if *last == text { REMINDER } else { COMPLAINT_PAUSE })
        {
            say(format_args!("{text}"));
            self.0 = Some((text, Instant::now()));
        }
    }

    pub fn clear(&mut self, text: &str) {
        if self.0.take().is_some() {
            say(format_args!("{text}"));
        }
    }
}

/// A panic ends the process, so no lock is ever used after one.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

struct State {
    core: Archiver,
    spool: Spool,
    /// The shards whose threads may use the core.
    shards: BTreeSet<ShardId>,
    is_stopping: bool,
    /// The files no longer match the core, so nothing more is done.
    is_broken: bool,
    failure: Option<ArchiveError>,
}

pub struct Hub {
    state: Mutex<State>,
    /// The uploaders wait on this.
    has_uploads: Condvar,
    bases: AtomicUsize,
    /// Some link has worked, so the start is over.
    pub has_followed: AtomicBool,
    /// The archiver's note, as the store should have it.
    pub note: Mutex<Note>,
    /// The store has been offered the note that says that the archiver has stopped.
    pub has_last_note: AtomicBool,
    pub store: Box<dyn Destination>,
    pub store_complaint: Mutex<Complaint>,

    pub spool_path: PathBuf,
}

/// Counts a base as running while it lives.
pub struct Running<'a>(&'a AtomicUsize);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Hub {
    pub fn new(core: Archiver, spool: Spool, store: Box<dyn Destination>, note: Note) -> Self {
        let spool_path = spool.path().to_owned();
        let state = Mutex::new(State {
            core,
            spool,
            shards: BTreeSet::new(),
            is_stopping: false,
            is_broken: false,
            failure: None,
        });
        Self {
            state,
            has_uploads: Condvar::new(),
            bases: AtomicUsize::new(0),
            has_followed: AtomicBool::new(false),
            note: Mutex::new(note),
            has_last_note: AtomicBool::new(false),
            store,
            store_complaint: Mutex::default(),
            spool_path,
        }
    }

    /// Starts a thread. The archiver ends if it cannot.
    pub fn spawn(self: &Arc<Self>, name: &str, body: impl FnOnce(&Arc<Self>) + Send + 'static) {
        let hub = self.clone();
        if let Err(error) = std::thread::Builder::new().name(name.into()).spawn(move || body(&hub)) {
            self.fail(ArchiveError::System(error));
        }
    }

    /// Ends the archiver.
    pub fn fail(&self, error: ArchiveError) {
        lock(&self.state).failure.get_or_insert(error);
    }

    /// The error that ends the archiver, if there is one.
    pub fn check(&self) -> Result<(), ArchiveError> {
        lock(&self.state).failure.take().map_or(Ok(()), Err)
    }

    fn apply<T>(&self, state: &mut State, event: impl FnOnce(&mut Archiver, Now) -> T) -> Option<T> {
        if state.is_broken {
            return None;
        }
        let outcome = event(&mut state.core, clock::now());
        for action in state.core.take_actions() {
            if matches!(action, archive::Action::Seal { .. } | archive::Action::Remove { .. }) {
                self.has_uploads.notify_one();
            }
            if let Err(error) = state.spool.apply(action) {
                (state.is_broken, state.failure) = (true, Some(ArchiveError::Spool(self.spool_path.clone(), error)));
                return None;
            }
        }
        Some(outcome)
    }

    /// Gives the core an event with the time, and carries out its actions. `None` if the archiver has failed.
    pub fn with<T>(&self, event: impl FnOnce(&mut Archiver, Now) -> T) -> Option<T> {
        self.apply(&mut lock(&self.state), event)
    }

    /// The same for a shard's threads. `None` tells them to end.
    pub fn with_shard<T>(&self, shard: ShardId, event: impl FnOnce(&mut Archiver, Now) -> T) -> Option<T> {
        let mut state = lock(&self.state);
        if state.shards.contains(&shard) { self.apply(&mut state, event) } else { None }
    }

    pub fn scope(&self) -> Scope {
        lock(&self.state).core.scope()
    }

    pub fn has_shard(&self, shard: ShardId) -> bool {
        lock(&self.state).shards.contains(&shard)
    }

    pub fn add_shard(&self, shard: ShardId, route: Option<&archive::catalog::Route>) {
        let mut state = lock(&self.state);
        if !state.is_stopping {
            state.shards.insert(shard);
            self.apply(&mut state, |core, now| core.add_shard(now, shard, route));
        }
    }

    pub fn remove_shard(&self, shard: ShardId) {
        let mut state = lock(&self.state);
        if state.shards.remove(&shard) {
            self.apply(&mut state, |core, now| core.remove_shard(now, shard));
        }
    }

    /// Ends all shards, and seals what they have received.
    pub fn stop(&self) {
        let mut state = lock(&self.state);
        state.is_stopping = true;
        state.shards.clear();
        self.apply(&mut state, |core, now| core.handle_stop(now));
    }

    pub fn is_stopping(&self) -> bool {
        lock(&self.state).is_stopping
    }

    pub fn close_spool(&self) {
        lock(&self.state).spool.close();
    }

    /// Waits for a file to upload.
    pub fn next_upload(&self) -> (FileId, Name) {
        let mut state = lock(&self.state);
        loop {
            if let Some(upload) = self.apply(&mut state, Archiver::next_upload).flatten() {
                // Another shard's segment may be ready too.
                self.has_uploads.notify_one();
                return upload;
            }
            state = self
                .has_uploads
                .wait_timeout(state, Duration::from_millis(500))
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
    }

    pub fn begin_base(&self) -> Running<'_> {
        self.bases.fetch_add(1, Ordering::Relaxed);
        Running(&self.bases)
    }

    pub fn has_bases(&self) -> bool {
        self.bases.load(Ordering::Relaxed) > 0
    }
}
