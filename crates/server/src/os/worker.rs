//! Every thread of the server starts here, and its end is always reported.
//!
//! The event loop waits for a report of each save, full sync and load. A thread that panics, or that the system refuses
//! to start, would leave it waiting forever. So the failure report is created before the thread, and dropping the
//! report sends it.
//!
//! [`start`] is for one piece of work that ends with a report to the event loop, [`run`] for all others.

use super::log::log;
use net::Waker;
use std::io;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

/// Sends reports of type `T` to the event loop. All handles share one channel, so reports keep their order.
pub struct LoopHandle<T> {
    send: Arc<dyn Fn(T) + Send + Sync>,
    waker: Waker,
}

impl<T> Clone for LoopHandle<T> {
    fn clone(&self) -> Self {
        Self { send: self.send.clone(), waker: self.waker.clone() }
    }
}

impl<T: Send + 'static> LoopHandle<T> {
    /// Reports go into `sender`, and `waker` makes the event loop take them.
    pub fn new(sender: Sender<T>, waker: Waker) -> Self {
        // The event loop is gone only when the process is about to end.
        Self { send: Arc::new(move |report| _ = sender.send(report)), waker }
    }

    /// A handle for one part of the server. `wrap` converts that part's reports to this handle's type.
    pub fn map<U: 'static>(&self, wrap: fn(U) -> T) -> LoopHandle<U> {
        let send = self.send.clone();
        LoopHandle { send: Arc::new(move |report| send(wrap(report))), waker: self.waker.clone() }
    }
}

impl<T> LoopHandle<T> {
    /// Sends a report.
    pub fn send(&self, report: T) {
        (self.send)(report);
        self.waker.wake();
    }

    /// The event loop's waker, for a thread that has a channel of its own.
    pub fn waker(&self) -> Waker {
        self.waker.clone()
    }
}

/// Sends the failure reports when it is dropped, unless the work was done.
struct Report<T, F: FnOnce(&str) -> Vec<T>> {
    handle: LoopHandle<T>,
    failed: Option<F>,
}

impl<T, F: FnOnce(&str) -> Vec<T>> Report<T, F> {
    fn work_is_done(mut self) {
        self.failed = None;
    }

    fn fail(&mut self, why: &str) {
        if let Some(failed) = self.failed.take() {
            failed(why).into_iter().for_each(|report| self.handle.send(report));
        }
    }
}

impl<T, F: FnOnce(&str) -> Vec<T>> Drop for Report<T, F> {
    fn drop(&mut self) {
        self.fail(if thread::panicking() { "its thread has panicked" } else { "its thread has ended" });
    }
}

/// Calls a function when it is dropped, unless the thread has finished its work.
struct Panicked<F: FnOnce()>(Option<F>);

impl<F: FnOnce()> Drop for Panicked<F> {
    fn drop(&mut self) {
        if let Some(panicked) = self.0.take() {
            panicked();
        }
    }
}

/// Starts a thread. If the thread panics, it calls `panicked` before it ends.
///
/// # Errors
/// If the system cannot create a thread.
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

/// Starts a thread that does `work`, which reports its own end.
/// If the thread does not start, or panics, `failed` is called with the reason, and its reports are sent instead.
pub fn start<T: 'static, W, F>(name: &str, handle: LoopHandle<T>, work: W, failed: F)
where
    W: FnOnce(&LoopHandle<T>) + Send + 'static,
    F: FnOnce(&str) -> Vec<T> + Send + 'static,
{
    // The report stays here until the thread exists, so that it can name the system's error.
    let (sender, receiver) = channel::<Report<T, F>>();
    let mut report = Report { handle, failed: Some(failed) };
    let body = move || {
        if let Ok(report) = receiver.recv() {
            work(&report.handle);
            report.work_is_done();
        }
    };
    match run(name, body, || {}) {
        // If the thread has already panicked, the report is dropped, which sends the failure.
        Ok(()) => drop(sender.send(report)),
        Err(error) => {
            log!(Warning, "Can't start a thread: {error}");
            report.fail(&error.to_string());
        }
    }
}

/// Wraps `work` so that `failed` is reported unless it runs to its end.
fn reported<T>(
    handle: LoopHandle<T>,
    work: impl FnOnce(&LoopHandle<T>),
    failed: impl FnOnce(&str) -> Vec<T>,
) -> impl FnOnce() {
    let report = Report { handle, failed: Some(failed) };
    move || {
        work(&report.handle);
        report.work_is_done();
    }
}

/// A thread that is started before its work, so that a command can report at once that no thread is available. Dropping
/// this ends the thread.
pub struct Reserved(Sender<Box<dyn FnOnce() + Send>>);

impl Reserved {
    /// Starts the thread.
    ///
    /// # Errors
    /// If the system cannot create a thread.
    pub fn new(name: &str) -> io::Result<Self> {
        let (sender, receiver) = channel::<Box<dyn FnOnce() + Send>>();
        run(name, move || receiver.into_iter().for_each(|work| work()), || {})?;
        Ok(Self(sender))
    }

    /// Like [`start`], on this thread.
    pub fn start<T: 'static, W, F>(self, handle: LoopHandle<T>, work: W, failed: F)
    where
        W: FnOnce(&LoopHandle<T>) + Send + 'static,
        F: FnOnce(&str) -> Vec<T> + Send + 'static,
    {
        // If the thread has died, the work is dropped and so reports its failure.
        let _ = self.0.send(Box::new(reported(handle, work, failed)));
    }
}

/// A thread failure that tests can inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The system refuses to start the thread.
    Start,
    /// The thread panics before it does any work.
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
