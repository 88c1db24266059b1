//! Short file calls that the event loop can do without, such as a log line or the measurement of the free space.
//!
//! Such a call runs on a thread, and its caller waits for it, so results are as fresh as those of a direct call. If the
//! call takes too long, the caller continues. Later callers then do not wait until the thread has caught up.

use super::worker;
use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How long a caller waits for a measurement, a password or the times of the certificates.
const PATIENCE: Duration = Duration::from_millis(200);

/// Measures the disk of the data.
pub static DATA: FileThread = FileThread::new("rk-room", PATIENCE, 0);
/// Looks at password files and certificates, which may be on another disk than the data.
pub static SECRETS: FileThread = FileThread::new("rk-secrets", PATIENCE, 0);
/// Stores what a proxy has learned of its group. The last call counts, so a few may wait.
pub static PROXY: FileThread = FileThread::new("rk-machines", Duration::ZERO, 16);

/// A thread for the calls to one disk. It starts with the first call.
pub struct FileThread {
    name: &'static str,
    patience: Duration,
    /// The number of calls that may queue up behind a late one. Further calls are dropped.
    backlog_max: usize,
    state: Mutex<State>,
    has_call: Condvar,
    has_ended: Condvar,
}

struct State {
    queue: VecDeque<Arc<dyn Fn() + Send + Sync>>,
    /// The numbers of calls that were queued, and that have ended.
    queued: u64,
    ended: u64,
    /// A caller has given up, and the thread has not caught up since.
    is_late: bool,
    is_running: bool,
}

impl FileThread {
    /// A thread for which each caller waits for `patience` at most.
    pub const fn new(name: &'static str, patience: Duration, backlog_max: usize) -> Self {
        let state = State { queue: VecDeque::new(), queued: 0, ended: 0, is_late: false, is_running: false };
        Self {
            name,
            patience,
            backlog_max,
            state: Mutex::new(state),
            has_call: Condvar::new(),
            has_ended: Condvar::new(),
        }
    }

    /// Runs `call`, and waits for it unless the disk hangs. Returns false if the call is dropped.
    pub fn run(&'static self, call: impl Fn() + Send + Sync + 'static) -> bool {
        let mut state = self.lock();
        if state.is_late && state.queue.len() >= self.backlog_max {
            return false;
        }

        if !state.is_running {
            state.is_running = worker::run(self.name, || self.serve(), || self.forget_thread()).is_ok();
        }
        if !state.is_running {
            drop(state);
            call();
            return true;
        }

        // Memory is counted by thread, so the caller keeps a reference and frees what it has allocated.
        let call = Arc::new(call);
        state.queue.push_back(call.clone());
        state.queued += 1;
        self.has_call.notify_one();

        if !state.is_late {
            self.wait(state, self.patience);
        }
        true
    }

    /// Waits for all calls so far, for `limit` at most.
    pub fn flush(&self, limit: Duration) {
        self.wait(self.lock(), limit);
    }

    fn wait(&self, state: MutexGuard<State>, limit: Duration) {
        let last = state.queued;
        let waited = self.has_ended.wait_timeout_while(state, limit, |state| state.ended < last);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.is_late |= state.ended < last;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn serve(&self) {
        let _registered = keyspace::memory::register_thread();
        loop {
            let waited = self.has_call.wait_while(self.lock(), |state| state.queue.is_empty());
            let call = waited.unwrap_or_else(PoisonError::into_inner).queue.pop_front().expect("a call is queued");
            call();
            drop(call);

            let mut state = self.lock();
            state.ended += 1;
            state.is_late &= state.ended < state.queued;
            drop(state);
            self.has_ended.notify_all();
        }
    }

    /// The thread has panicked. The next call starts another.
    fn forget_thread(&self) {
        let mut state = self.lock();
        state.queue.clear();
        state.ended = state.queued;
        state.is_late = false;
        state.is_running = false;
        self.has_ended.notify_all();
    }
}

/// The latest result of a file call that is repeated.
pub struct Latest<T> {
    thread: &'static FileThread,
    value: Mutex<Option<T>>,
}

impl<T: Clone + Send> Latest<T> {
    /// The calls will run on this thread.
    pub const fn new(thread: &'static FileThread) -> Self {
        Self { thread, value: Mutex::new(None) }
    }

    /// Returns the result of `call`. While the disk hangs, returns the last result, if there is one.
    pub fn refresh(&'static self, call: impl Fn() -> T + Send + Sync + 'static) -> Option<T> {
        self.thread.run(move || {
            let value = call();
            *self.value.lock().unwrap_or_else(PoisonError::into_inner) = Some(value);
        });
        self.value.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_behind_a_hung_one_keep_their_order_up_to_the_backlog() {
        static THREAD: FileThread = FileThread::new("test", Duration::from_millis(1), 3);
        static DISK: Mutex<Vec<u32>> = Mutex::new(Vec::new());
        let write = |number: u32| THREAD.run(move || DISK.lock().unwrap().push(number));

        let hang = DISK.lock().unwrap();
        let mut accepted: Vec<u32> = (0..10).filter(|number| write(*number)).collect();
        // The thread may not have taken the first call from the queue yet.
        assert!((3..=4).contains(&accepted.len()), "{accepted:?}");

        drop(hang);
        THREAD.flush(Duration::from_secs(60));
        assert!(write(10));
        accepted.push(10);
        THREAD.flush(Duration::from_secs(60));
        assert_eq!(*DISK.lock().unwrap(), accepted);
    }
}
