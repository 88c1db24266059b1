//! The load: 300 small writes a second, from clients that are spread over the machines' `primary-port`s.

use super::machines::Machines;
use crate::group::{Acknowledged, count_lost};
use crate::runs::init::{Folders, MACHINES};
use anyhow::{Result, anyhow, ensure};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const WRITERS: usize = 2 * MACHINES;
const WRITES_PER_SECOND: u64 = 300;
/// The time between two writes of one client.
const PERIOD: Duration = Duration::from_millis(1000 * WRITERS as u64 / WRITES_PER_SECOND);
/// After this time without an answer, a client tries the next machine.
const PATIENCE: Duration = Duration::from_secs(5);

/// No key is written twice, so that no write can hide the loss of another.
static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

/// The clients. Dropping them ends them.
pub struct Writers {
    threads: Vec<JoinHandle<()>>,
    /// Each thread runs until its sender is dropped.
    leashes: Vec<Sender<()>>,
    log: Receiver<Acknowledged>,
    acknowledged: Vec<Acknowledged>,
}

impl Writers {
    /// Returns once the load runs.
    pub fn start(machines: &mut Machines) -> Result<Writers> {
        let (to_log, log) = channel();
        let mut writers = Writers { threads: Vec::new(), leashes: Vec::new(), log, acknowledged: Vec::new() };

        for writer in 0..WRITERS {
            let (leash, held) = channel();
            let folders = Arc::clone(&machines.folders);
            let to_log = to_log.clone();
            writers.leashes.push(leash);
            writers.threads.push(std::thread::spawn(move || write(&folders, writer, &held, &to_log)));
        }

        writers.await_writes(machines, 10 * WRITERS)?;
        Ok(writers)
    }

    fn await_writes(&mut self, machines: &mut Machines, more: usize) -> Result<()> {
        self.acknowledged.extend(self.log.try_iter());
        let goal = self.acknowledged.len() + more;

        machines.wait("acknowledged writes", |_| {
            self.acknowledged.extend(self.log.try_iter());
            Ok(self.acknowledged.len() >= goal)
        })
    }

    /// Ends the load, and returns the acknowledged writes in their order. Fails if any server lacks one of them.
    pub fn finish(mut self, machines: &mut Machines) -> Result<Vec<Acknowledged>> {
        // A pause counts only once a write has ended it.
        self.await_writes(machines, 1)?;

        self.leashes.clear();
        for thread in self.threads {
            thread.join().map_err(|_| anyhow!("a writer has panicked"))?;
        }
        self.acknowledged.extend(self.log);
        self.acknowledged.sort_by_key(|write| write.at);

        machines.await_whole()?;
        for machine in 0..MACHINES {
            let lost = count_lost(&mut machines.connect(machine)?, &self.acknowledged)?;
            ensure!(lost == 0, "machine {machine} lacks {lost} of {} acknowledged writes", self.acknowledged.len());
        }
        Ok(self.acknowledged)
    }
}

fn write(folders: &Folders, writer: usize, leash: &Receiver<()>, log: &Sender<Acknowledged>) {
    let mut machine = writer % MACHINES;
    let mut client = None;
    let mut due = Instant::now() + PERIOD * writer as u32 / WRITERS as u32;

    while leash.recv_timeout(due.saturating_duration_since(Instant::now())) == Err(RecvTimeoutError::Timeout) {
        let port = folders.ports[machine] + 1;
        if client.is_none() {
            client = folders.client_as("app", port, PATIENCE).ok();
        }

        let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
        if client.as_mut().is_some_and(|client| client.ask(&format!("SET w:{number} {number}")).is_ok()) {
            // Nobody listens only if the measurement has failed.
            log.send(Acknowledged { number, at: Instant::now(), port }).ok();
            due += PERIOD;
        } else {
            client = None;
            machine = (machine + 1) % MACHINES;
            due = Instant::now() + PERIOD;
        }
    }
}
