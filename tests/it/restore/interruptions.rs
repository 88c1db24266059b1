//! A whole restore is killed before a random request, while an application writes.
//!
//! The target is then as before, finished, or locked. The application never sees a part of the data, and it loses no
//! acknowledged write, except those from before the restore that `--replace` names.

use super::{Backup, await_disconnection, behind_lock, populate, uri};
use crate::support::client::{text, texts};
use crate::support::data::Random;
use crate::support::proxy::{Proxy, Route, Shape};
use crate::support::{PATIENCE, Server, ours, wait_until};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

/// The source has twice so many keys. The application overwrites the first half, and watches the second.
const HALF: usize = 100;

/// Writes one key, and tells whether the old data is there, and how many of the watched keys are.
const WRITE: &str = "redis.call('SET', ARGV[1], ARGV[2])
    local count = 0
    for i = ARGV[3] + 1, 2 * ARGV[3] do count = count + redis.call('EXISTS', 'key:' .. i) end
    return {redis.call('EXISTS', 'old'), count}";

/// What an application that is not refused may see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum View {
    Before,
    Finished,
}

struct Application<'a> {
    target: &'a Server,
    replaces: bool,
    writes: usize,
    /// The last acknowledged value of each key, and the view at that time.
    acknowledged: BTreeMap<String, (String, View)>,
}

impl Application<'_> {
    /// Returns `None` if the target is locked.
    fn write(&mut self) -> Option<View> {
        self.writes += 1;
        let (key, value) = (format!("key:{}", self.writes % HALF + 1), format!("app {}", self.writes));
        let reply = self.target.call(&["EVAL", WRITE, "0", &key, &value, &HALF.to_string()]);
        if matches!(reply, resp::Value::Error(_)) {
            assert!(text(&reply).contains("rekindle restore has not finished"), "{reply:?}");
            return None;
        }

        let counts: Vec<i64> = reply.elements().iter().filter_map(resp::Value::as_int).collect();
        let view = match counts[..] {
            [old, 0] if old == i64::from(self.replaces) => View::Before,
            [0, count] if count == HALF as i64 => View::Finished,
            _ => panic!("the application sees a part of the data: {counts:?}"),
        };
        self.acknowledged.insert(key, (value, view));
        Some(view)
    }

    fn assert_nothing_is_lost(&self, end: View) {
        for (key, (value, view)) in &self.acknowledged {
            let is_named = self.replaces && (*view, end) == (View::Before, View::Finished);
            assert!(is_named || self.target.text(&["GET", key]) == *value, "{key} was written {view:?}");
        }
    }
}

/// A proxy that counts the requests to the target, and holds all from one number on.
fn counting_proxy(target: &Server, held_from: u64) -> (Proxy, Arc<AtomicU64>) {
    let (port, count) = (target.port, Arc::new(AtomicU64::new(0)));
    let shared = count.clone();
    let proxy = Proxy::start(move |_| {
        let count = shared.clone();
        Route::to(port).requests(Shape::new().piece_bytes(4 << 10).filter(move |piece| {
            let is_held = !piece.bytes.is_empty() && count.fetch_add(1, SeqCst) >= held_from;
            piece.hold_while(|| is_held);
        }))
    });
    (proxy, count)
}

/// The outcome of one interrupted restore.
struct Trial {
    requests: u64,
    /// `None` if the target was locked.
    view: Option<View>,
}

/// The application begins to write at the request `writes_from`, and the restore is killed at the request `killed_at`.
fn run_trial(backup: &Backup, target: &Server, replaces: bool, writes_from: u64, killed_at: u64) -> Trial {
    println!("replaces: {replaces}, writes from request {writes_from}, killed at request {killed_at}");
    target.ok(&["FLUSHALL"]);
    if replaces {
        target.ok(&["SET", "old", "1"]);
    }
    let flags: &[&str] = if replaces { &["--replace"] } else { &[] };
    let mut application = Application { target, replaces, writes: 0, acknowledged: BTreeMap::new() };

    let (proxy, requests) = counting_proxy(target, killed_at);
    let mut restore = backup.start(&uri(proxy.port), flags);
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            wait_until(PATIENCE, || requests.load(SeqCst) >= writes_from || is_over.load(SeqCst));
            // The deadline ends this thread if the wait below fails.
            wait_until(PATIENCE, || {
                application.write();
                is_over.load(SeqCst)
            });
        });
        wait_until(PATIENCE, || requests.load(SeqCst) > killed_at || restore.process.0.try_wait().unwrap().is_some());
        drop((restore, proxy));
        await_disconnection(target);
        is_over.store(true, SeqCst);
    });

    let view = application.write();
    assert_eq!(view.is_none(), target.info("restore_unfinished") == "1");

    // The operator is told to run the command again. Without a lock or a marker, that would be a new restore.
    let has_marker = !texts(&behind_lock(target, &["KEYS", "rekindle-restore:*"])).is_empty();
    if view.is_none() || has_marker {
        let (status, printed) = backup.start(&uri(target.port), flags).finish();
        if !status.success() {
            // The application has written just before the lock, and the first run was killed before it noticed.
            assert!(!replaces && printed.contains("has data"), "{printed}");
            target.ok(&["CONFIG", "SET", "migration-lock", "no"]);
        }
        assert_eq!(application.write(), Some(if status.success() { View::Finished } else { View::Before }));
    }

    let end = application.write().unwrap();
    application.assert_nothing_is_lost(end);
    Trial { requests: requests.load(SeqCst), view }
}

fn run_trials(seeds: std::ops::Range<u64>) {
    let (source, target) = (ours(&[]), ours(&[]));
    populate(&source, 2 * HALF, 100);
    let backup = Backup::of(&source);

    let mut views = Vec::new();
    for replaces in [false, true] {
        let whole = run_trial(&backup, &target, replaces, u64::MAX, u64::MAX);
        assert_eq!(whole.view, Some(View::Finished));

        for seed in seeds.clone() {
            let mut random = Random::new(2 * seed + u64::from(replaces));
            // Most requests are checks before the first change, so two trials in three aim at the later ones.
            let span = if random.below(3) == 0 { whole.requests } else { whole.requests / 3 };
            let killed_at = whole.requests - 1 - random.below(span);
            views.push(run_trial(&backup, &target, replaces, random.below(whole.requests), killed_at).view);
        }
    }
    assert!(views.contains(&None) && views.contains(&Some(View::Before)), "{views:?}");
}

#[test]
fn an_interrupted_restore_leaves_the_target_as_before_finished_or_locked() {
    run_trials(0..10);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn so_do_many_more_interrupted_restores() {
    run_trials(10..160);
}
