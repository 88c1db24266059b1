//! Every thread of the server starts here, and whoever counts on it hears of its end in any case.
//!
//! Why: who waits for a save, a full sync or a load waits for a note. A thread that panics, or that the system does not give us, would
//! leave it waiting for ever; so what tells of a failure is made before there is a thread, and tells it by being dropped.
//!
//! [`start`] is for one piece of work that ends with a note to the event loop, [`run`] for all others.

use crate::EventLoop;
use crate::notes::Note;
use crate::os::log::log;
use net::Waker;
use std::io;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Mutex, PoisonError};
use std::thread;

/// The way to the event loop.
#[derive(Clone)]
pub struct Teller {
    sender: Sender<Note>,
    waker: Waker,
}

impl Teller {
    /// Notes go into `sender`, and `waker` makes the event loop look at them.
    pub fn new(sender: Sender<Note>, waker: Waker) -> Self {
        Self { sender, waker }
    }

    /// Tells the event loop. It is gone only when the process is about to end.
    pub fn tell(&self, note: Note) {
        let _ = self.sender.send(note);
        self.waker.wake();
    }
}

/// What tells of the failure unless the work was done.
struct Report<F: FnOnce(&str) -> Vec<Note>> {
    teller: Teller,
    failed: Option<F>,
}

impl<F: FnOnce(&str) -> Vec<Note>> Report<F> {
    fn work_is_done(mut self) {
        self.failed = None;
    }

    fn fail(&mut self, why: &str) {
        if let Some(failed) = self.failed.take() {
            failed(why).into_iter().for_each(|note| self.teller.tell(note));
        }
    }
}

impl<F: FnOnce(&str) -> Vec<Note>> Drop for Report<F> {
    fn drop(&mut self) {
        self.fail(if thread::panicking() { "its thread has panicked" } else { "its thread has ended" });
    }
}

/// Calls a function unless the thread has done its work.
struct Panicked<F: FnOnce()>(Option<F>);

impl<F: FnOnce()> Drop for Panicked<F> {
    fn drop(&mut self) {
        if let Some(panicked) = self.0.take() {
            panicked();
        }
    }
}

/// Starts a thread. Where it panics it calls `panicked` last.
///
/// # Errors
/// When the system does not give us a thread.
pub fn run<W, P>(name: &str, work: W, panicked: P) -> io::Result<()>
where
    W: FnOnce() + Send + 'static,
    P: FnOnce() + Send + 'static,
{
    let fault = take_fault(name);
    let mut builder = thread::Builder::new().name(name.to_owned());
    if fault == Some(Fault::Start) {
        builder = builder.stack_size(STACK_TOO_LARGE);
    }
    let thread = builder.spawn(move || {
        let mut watch = Panicked(Some(panicked));
        assert!(fault != Some(Fault::Panic), "asked for by DEBUG FAIL-THREAD");
        work();
        watch.0 = None;
    });
    thread.map(drop).map_err(|error| {
        let text = format!("the system refuses the thread {name}: {error}; see the limits of threads and memory (ulimit -u and -v, pids.max)");
        io::Error::new(error.kind(), text)
    })
}

/// Starts a thread that does `work`, which tells of its own end. Where it is not started, or panics, `failed` makes the notes of the end
/// from the reason.
pub fn start<W, F>(name: &str, teller: Teller, work: W, failed: F)
where
    W: FnOnce(&Teller) + Send + 'static,
    F: FnOnce(&str) -> Vec<Note> + Send + 'static,
{
    // The report stays here until the thread exists, so that it can name the system's error.
    let (sender, receiver) = channel::<Report<F>>();
    let mut report = Report { teller, failed: Some(failed) };
    let body = move || {
        if let Ok(report) = receiver.recv() {
            work(&report.teller);
            report.work_is_done();
        }
    };
    match run(name, body, || {}) {
        // A thread that has panicked already drops the report, which then tells of it.
        Ok(()) => drop(sender.send(report)),
        Err(error) => {
            log!(Warning, "Can't start a thread: {error}");
            report.fail(&error.to_string());
        }
    }
}

/// Wraps `work` so that `failed` is reported unless it runs to its end.
fn reported(teller: Teller, work: impl FnOnce(&Teller), failed: impl FnOnce(&str) -> Vec<Note>) -> impl FnOnce() {
    let report = Report { teller, failed: Some(failed) };
    move || {
        work(&report.teller);
        report.work_is_done();
    }
}

/// A thread that waits for its work, so that a command can report at once that none is available. It ends when this is dropped.
pub struct Reserved(Sender<Box<dyn FnOnce() + Send>>);

impl Reserved {
    /// Starts the thread.
    ///
    /// # Errors
    /// When the system does not give us a thread.
    pub fn new(name: &str) -> io::Result<Self> {
        let (sender, receiver) = channel::<Box<dyn FnOnce() + Send>>();
        run(name, move || receiver.into_iter().for_each(|work| work()), || {})?;
        Ok(Self(sender))
    }

    /// Like [`start`], on this thread.
    pub fn start<W, F>(self, teller: Teller, work: W, failed: F)
    where
        W: FnOnce(&Teller) + Send + 'static,
        F: FnOnce(&str) -> Vec<Note> + Send + 'static,
    {
        // If the thread has died, the work is dropped and so reports its failure.
        let _ = self.0.send(Box::new(reported(teller, work, failed)));
    }
}

impl EventLoop {
    /// The way to this event loop, for a thread.
    pub fn teller(&self) -> Teller {
        self.services.teller.clone()
    }
}

/// What is to go wrong with a thread, for tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The system does not start it.
    Start,
    /// It panics before it has done anything.
    Panic,
}

/// A stack larger than any address space: the system refuses it.
const STACK_TOO_LARGE: usize = 1 << 50;

static FAULT: Mutex<Option<(String, Fault)>> = Mutex::new(None);

/// Makes the next thread with this name fail.
pub fn inject(name: &str, fault: Fault) {
    *FAULT.lock().unwrap_or_else(PoisonError::into_inner) = Some((name.to_owned(), fault));
}

fn take_fault(name: &str) -> Option<Fault> {
    let mut fault = FAULT.lock().unwrap_or_else(PoisonError::into_inner);
    fault.take_if(|(wanted, _)| wanted == name).map(|(_, fault)| fault)
}
