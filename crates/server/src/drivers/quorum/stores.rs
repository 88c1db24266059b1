//! Stores the voter file on the thread `rk-voter`, so that the event loop keeps serving while the disk hangs.

use super::WorkerEvent;
use super::file::VoterFile;
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The stores of the voter file. They run in order, and each has one outcome.
pub(super) struct Stores {
    file: Arc<Mutex<VoterFile>>,
    threads: LoopHandle<WorkerEvent>,
    /// The thread runs only while a store is under way.
    running: Option<Running>,
}

struct Running {
    texts: Sender<Option<String>>,
    outcomes: Receiver<bool>,
    /// The number of stores whose outcome has not been taken.
    count: usize,
}

impl Stores {
    pub(super) fn new(file: VoterFile, threads: LoopHandle<WorkerEvent>) -> Self {
        Self { file: Arc::new(Mutex::new(file)), threads, running: None }
    }

    /// The file, for reading it at the start.
    pub(super) fn file(&self) -> MutexGuard<'_, VoterFile> {
        self.file.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins to replace the file, or to remove it if `text` is `None`. [`WorkerEvent::Stored`] announces the outcome.
    pub(super) fn begin(&mut self, text: Option<String>) {
        let mut running = match self.running.take() {
            Some(running) => running,
            None => self.start_thread(),
        };

        // If the thread is gone, the channel of outcomes reports that.
        _ = running.texts.send(text);
        running.count += 1;
        self.running = Some(running);
    }

    /// Takes the outcome of the oldest store: whether it is durable. With `waits` this waits for the store's end.
    pub(super) fn take_outcome(&mut self, waits: bool) -> Option<bool> {
        let running = self.running.as_mut()?;
        let outcome =
            if waits { running.outcomes.recv().map_err(TryRecvError::from) } else { running.outcomes.try_recv() };
        let is_stored = match outcome {
            Ok(is_stored) => is_stored,
            Err(TryRecvError::Empty) => return None,
            Err(TryRecvError::Disconnected) => false,
        };

        running.count -= 1;
        if running.count == 0 {
            self.running = None;
        }
        Some(is_stored)
    }

    fn start_thread(&self) -> Running {
        let (texts, inbox) = channel::<Option<String>>();
        let (outbox, outcomes) = channel();
        let file = self.file.clone();
        let handle = self.threads.clone();
        let work = move || {
            let _registered = keyspace::memory::register_thread();
            for text in inbox {
                let is_stored = file.lock().unwrap_or_else(PoisonError::into_inner).store(text.as_deref());
                _ = outbox.send(is_stored);
                handle.send(WorkerEvent::Stored);
            }
        };

        if let Err(error) = worker::run("rk-voter", work, || {}) {
            log!(Warning, "Commit quorum: the voter file cannot be stored, since {error}");
        }
        Running { texts, outcomes, count: 0 }
    }
}
