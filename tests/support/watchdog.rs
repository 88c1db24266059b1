//! The deadline of a whole test, for the waits that have none of their own: a program's output, a thread's end, a loop in the product.
//!
//! The helpers that tests begin with call [`watch`]. A thread cannot be stopped from outside, so a test that is late ends its binary.
//! The tests of `engine`, `net` and `script` include this file, so it uses only the standard library.

use std::io::Write;
use std::process::Command;
use std::sync::{Mutex, Once};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

/// How long a test may take, unless `TEST_SECONDS` says otherwise.
const SECONDS: u64 = 600;

static RUNNING: Mutex<Vec<(Thread, Instant)>> = Mutex::new(Vec::new());

/// Keeps a thread in [`RUNNING`] until it ends.
struct Watched(Thread);

impl Watched {
    /// The threads that a test starts are not watched: the test is late if it waits for them.
    fn if_in_test() -> Option<Self> {
        if !is_test_thread() {
            return None;
        }

        let test = thread::current();
        RUNNING.lock().unwrap().push((test.clone(), Instant::now()));
        Some(Self(test))
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        RUNNING.lock().unwrap().retain(|(test, _)| test.id() != self.0.id());
    }
}

/// Each test runs on a thread that has its name. The threads that it starts have none.
pub fn is_test_thread() -> bool {
    thread::current().name().is_some_and(|name| name.contains("::"))
}

/// Runs `wait`, which waits for other tests. The clock of the calling test is paused meanwhile, and then restarts.
#[allow(dead_code, reason = "the tests of the crates do not wait for each other")]
pub fn unwatched(wait: impl FnOnce()) {
    watch();
    let test = thread::current();
    RUNNING.lock().unwrap().retain(|(other, _)| other.id() != test.id());

    wait();
    RUNNING.lock().unwrap().push((test, Instant::now()));
}

/// Starts the clock of the calling test, unless it runs already.
pub fn watch() {
    static STARTED: Once = Once::new();
    thread_local!(static WATCHED: Option<Watched> = Watched::if_in_test());
    STARTED.call_once(|| {
        let seconds =
            std::env::var("TEST_SECONDS").map_or(SECONDS, |text| text.parse().expect("TEST_SECONDS is a number"));
        thread::spawn(move || end_when_late(Duration::from_secs(seconds)));
    });
    WATCHED.with(|_| ());
}

fn end_when_late(limit: Duration) {
    let running = loop {
        thread::sleep(Duration::from_secs(1));
        let running = RUNNING.lock().unwrap();
        if running.iter().any(|(_, began)| began.elapsed() > limit) {
            break running;
        }
    };
    let mut message = format!("\nA test has not ended within {} s (TEST_SECONDS). Still running:\n", limit.as_secs());
    for (test, began) in running.iter() {
        message += &format!("  {}, for {} s\n", test.name().unwrap_or_default(), began.elapsed().as_secs());
    }
    let folders = std::env::temp_dir().join(format!("rekindle-it-{}-*", std::process::id()));
    message += &format!("The logs of their processes, if any, stay in {}\n", folders.display());

    // The test harness would capture `eprintln!`, and never show it.
    let _ = std::io::stderr().write_all(message.as_bytes());
    // No destructor will stop the servers.
    let _ = Command::new("sh").args(["-c", "kill -KILL \"$@\" 2>/dev/null", "sh"]).args(descendants()).status();
    std::process::exit(101);
}

/// The ids of the processes that this one has started, and of theirs.
fn descendants() -> Vec<String> {
    let with_parent = |entry: std::fs::DirEntry| {
        let stat = std::fs::read_to_string(entry.path().join("stat")).ok()?;
        Some((stat.split(' ').next()?.to_owned(), stat.rsplit_once(") ")?.1.split(' ').nth(1)?.to_owned()))
    };
    let all: Vec<_> = std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(with_parent).collect();
    let (mut found, mut parents) = (Vec::new(), vec![std::process::id().to_string()]);
    while let Some(next) = parents.pop() {
        for (child, _) in all.iter().filter(|(_, parent)| *parent == next) {
            found.push(child.clone());
            parents.push(child.clone());
        }
    }
    found
}
