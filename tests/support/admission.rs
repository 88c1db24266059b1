//! How many tests run servers at once. A test is admitted by its number of servers against the machine's cores.
//!
//! A test waits only once, before its first server starts. So no test waits while its own servers run, and tests cannot block each other.
//! A harness that starts a group announces the whole group with [`admit`]. A server that starts by itself is counted by [`count_server`].

use super::watchdog;
use std::cell::RefCell;
use std::sync::{Condvar, Mutex};
use std::thread;

/// Servers in tests mostly wait, so a core carries several of them.
const SERVERS_PER_CORE: usize = 12;

static QUEUE: Mutex<Queue> = Mutex::new(Queue::new());
static HAS_CHANGED: Condvar = Condvar::new();

thread_local!(static SHARE: RefCell<Share> = const { RefCell::new(Share { admitted: 0, started: 0 }) });

/// The tests that wait, in the order of their arrival, so that small tests do not keep a big one out for ever.
#[derive(Debug)]
pub struct Queue {
    /// The servers of all admitted tests.
    servers: usize,
    next_ticket: u64,
    first_ticket: u64,
}

impl Queue {
    pub const fn new() -> Self {
        Self { servers: 0, next_ticket: 0, first_ticket: 0 }
    }

    pub fn join(&mut self) -> u64 {
        self.next_ticket += 1;
        self.next_ticket - 1
    }

    /// Admits the test with this ticket if it is the first and its servers fit. A test that is too big for the machine runs alone.
    pub fn try_admit(&mut self, ticket: u64, servers: usize, capacity: usize) -> bool {
        let fits = self.servers == 0 || self.servers + servers <= capacity;
        if ticket != self.first_ticket || !fits {
            return false;
        }

        self.first_ticket += 1;
        self.servers += servers;
        true
    }

    pub fn release(&mut self, servers: usize) {
        self.servers -= servers;
    }
}

/// What one test holds. Each test has a thread of its own, so the share is released when the test ends.
struct Share {
    admitted: usize,
    /// The servers that [`count_server`] has counted, and that have not ended.
    started: usize,
}

impl Drop for Share {
    fn drop(&mut self) {
        QUEUE.lock().unwrap().release(self.admitted);
        HAS_CHANGED.notify_all();
    }
}

/// Waits until the calling test may run so many servers at once. A test that is already admitted gets a bigger share without waiting.
pub fn admit(servers: usize) {
    // A thread that a test has started must not wait for its own test.
    if !watchdog::is_test_thread() {
        return;
    }

    SHARE.with_borrow_mut(|share| {
        if share.admitted == 0 {
            watchdog::unwatched(|| wait_for_turn(servers));
        } else {
            QUEUE.lock().unwrap().servers += servers.saturating_sub(share.admitted);
        }
        share.admitted = share.admitted.max(servers);
    });
}

/// Admits a test whose server computes for seconds under a deadline of its own, as when it reports its stacks.
pub fn admit_whole_core() {
    admit(SERVERS_PER_CORE);
}

/// Admits one more server of the calling test.
pub fn count_server() {
    let started = SHARE.with_borrow_mut(|share| {
        share.started += 1;
        share.started
    });
    admit(started);
}

/// Notes the end of a server that [`count_server`] has counted. The test keeps its share, since it often starts the next server at once.
pub fn forget_server() {
    SHARE.with_borrow_mut(|share| share.started = share.started.saturating_sub(1));
}

fn wait_for_turn(servers: usize) {
    let capacity = SERVERS_PER_CORE * thread::available_parallelism().map_or(1, usize::from);

    let mut queue = QUEUE.lock().unwrap();
    let ticket = queue.join();
    while !queue.try_admit(ticket, servers, capacity) {
        queue = HAS_CHANGED.wait(queue).unwrap();
    }
    HAS_CHANGED.notify_all();
}
