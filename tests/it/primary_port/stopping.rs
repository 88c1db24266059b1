//! A server that stops in good order gives the clients of `primary-port` the replies to all requests that have run.

use crate::support::client::texts;
use crate::support::shop::Shop;
use crate::support::waiting::StopAtEnd;
use crate::support::{PATIENCE, wait_until};
use resp::Value;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

const WORKERS: usize = 10;

#[test]
fn no_job_is_lost_when_the_machine_of_its_workers_restarts() {
    let mut shop = Shop::steady(3, &[]);
    for (queue, distance_from_primary) in [("on a replica", 1), ("on the primary", 0)] {
        let primary = shop.primary();
        let (machine, other) = ((primary + distance_from_primary) % 3, (primary + 2) % 3);
        let (mut producer, taken, is_over) = (shop.app(other), AtomicUsize::new(0), AtomicBool::new(false));
        let pushed = thread::scope(|scope| {
            for _ in 0..WORKERS {
                let (mut worker, taken) = (shop.app(machine), &taken);
                scope.spawn(move || {
                    while let Ok(reply) = worker.try_call(&["BRPOP", queue, "0"]) {
                        assert_eq!(texts(&reply), [queue, "job"]);
                        taken.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
            let pushing = scope.spawn(|| {
                let mut pushed = 0;
                while !is_over.load(Ordering::Relaxed) {
                    assert!(matches!(producer.call(&["LPUSH", queue, "job"]), Value::Int(_)));
                    pushed += 1;
                }
                pushed
            });
            let over = StopAtEnd(&is_over);
            wait_until(PATIENCE, || taken.load(Ordering::Relaxed) > 3 * WORKERS);
            let mut restart = shop.spawn(&["group", "restart", &shop.host(machine)]);
            wait_until(PATIENCE, || {
                shop.supervise();
                restart.has_ended()
            });
            restart.finish().expect(0, &[]);
            drop(over);
            pushing.join().unwrap()
        });
        let left = pushed - taken.into_inner() as i64;
        assert_eq!(producer.call(&["LLEN", queue]), Value::Int(left), "{queue}");
    }
}
