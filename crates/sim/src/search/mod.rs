//! The search: runs the seeds of many kinds on several cores, and reports each one that fails.
//!
//! ```text
//!   Schedule ── the next seed ──► a thread for each core ◄── a socket ──► a worker process, which runs the seed
//! ```
//! Seeds run in processes because a thread cannot be ended. So the search survives a seed that never ends, overflows
//! its stack or runs out of memory.

mod schedule;
mod supervisor;
mod worker;

pub use schedule::{Limit, Schedule, Tally};
pub use worker::serve;

use crate::kinds::Kind;
use std::io::{self, Write};
use std::process::Command;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use supervisor::Worker;

/// A finding's line has at most so many characters of its text. The replay prints all.
const TEXT_CHARS_MAX: usize = 300;

/// How a seed has ended.
#[derive(Debug)]
enum Ending {
    /// The seed holds, with this trace.
    Holds(u64),
    /// A checker or an assertion has found this.
    Fails(String),
    /// The worker has died, or was killed, for this reason.
    Lost(String),
}

/// How to search.
pub struct Search<'a> {
    /// How many seeds run at once.
    pub cores: usize,
    /// A seed that takes more CPU time, or that sleeps for so long, counts as endless.
    pub patience: Duration,
    /// Whether a seed that holds gets a line too, with its trace.
    pub prints_traces: bool,
    /// Makes the command of a process that calls [`serve`].
    pub worker: &'a (dyn Fn() -> Command + Sync),
}

/// What the threads of a search share.
struct Progress<'a> {
    schedule: &'a mut Schedule,
    out: &'a mut (dyn Write + Send),
}

fn lock<'m, 'a>(progress: &'m Mutex<Progress<'a>>) -> MutexGuard<'m, Progress<'a>> {
    progress.lock().expect("no thread panics with it")
}

impl Search<'_> {
    /// Runs the seeds of a schedule, and writes a line for each finding at once.
    ///
    /// # Errors
    /// A worker cannot be started or watched, or `out` takes no more.
    pub fn run(&self, schedule: &mut Schedule, out: &mut (dyn Write + Send)) -> io::Result<()> {
        let progress = Mutex::new(Progress { schedule, out });
        let work = || self.use_core(&progress).inspect_err(|_| lock(&progress).schedule.cancel());

        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..self.cores).map(|_| scope.spawn(work)).collect();
            threads.into_iter().try_for_each(|thread| thread.join().expect("only workers run seeds"))
        })
    }

    fn use_core(&self, progress: &Mutex<Progress>) -> io::Result<()> {
        let mut idle = None;
        loop {
            let Some((kind, seed)) = lock(progress).schedule.take_seed() else { return Ok(()) };
            let mut worker = match idle.take() {
                Some(worker) => worker,
                None => Worker::start((self.worker)())?,
            };
            let (ending, cpu) = worker.run(kind, seed, self.patience)?;

            // A panic may leave state behind, which must not reach the next seed.
            if matches!(ending, Ending::Holds(_)) {
                idle = Some(worker);
            }

            let mut progress = lock(progress);
            progress.schedule.record(kind, &ending, cpu);
            if let Some(line) = self.line(kind, seed, &ending) {
                writeln!(progress.out, "{line}")?;
            }
        }
    }

    fn line(&self, kind: Kind, seed: u64, ending: &Ending) -> Option<String> {
        let name = kind.name;
        let replay = kind.replay_command(seed);

        match ending {
            Ending::Holds(trace) if self.prints_traces => Some(format!("{name} {seed} {trace:016x}")),
            Ending::Holds(_) => None,
            Ending::Fails(what) => Some(format!("FAILED {name} {seed}: {what:.TEXT_CHARS_MAX$} | {replay}")),
            // Shrinking begins with a silent run, which would not return.
            Ending::Lost(why) => Some(format!("FAILED {name} {seed}: {why} | {replay} --no-shrink")),
        }
    }
}
