//! A server that stops in good order gives the clients of `primary-port` the replies to all requests that have run.

use super::{assert_cut, group};
use crate::support::client::texts;
use crate::support::groups::shop::Shop;
use crate::support::load::{Load, Pace};
use crate::support::{Client, PATIENCE, wait_until};
use resp::Value;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

const WORKERS: usize = 10;

#[test]
#[ignore = "runs in .ci/nightly"]
fn no_job_or_script_is_lost_when_the_machine_of_its_workers_restarts() {
    let mut shop = Shop::founded(3, &[]);
    let sha = shop.app(0).text(&["SCRIPT", "LOAD", "return 7"]);
    for (queue, distance_from_primary) in [("on a replica", 1), ("on the primary", 0)] {
        let primary = shop.primary();
        let (machine, other) = ((primary + distance_from_primary) % 3, (primary + 2) % 3);
        let mut producer = shop.app(other);
        let taken = AtomicUsize::new(0);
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
            let pushing = Load::start(Pace::PauseMs(0), move |_| {
                assert!(matches!(producer.call(&["LPUSH", queue, "job"]), Value::Int(_)));
                Ok(1)
            });
            wait_until(PATIENCE, || taken.load(Ordering::Relaxed) > 3 * WORKERS);
            let mut restart = shop.spawn(&["group", "restart", &shop.host(machine)]);
            wait_until(PATIENCE, || {
                shop.supervise();
                restart.has_ended()
            });
            restart.finish().expect(0, &[]);
            pushing.wait_for_more(1);
            pushing.stop().writes as i64
        });
        let left = pushed - taken.into_inner() as i64;
        assert_eq!(shop.app(other).call(&["LLEN", queue]), Value::Int(left), "{queue}");
    }

    // The script belongs to the group, also on a member that has restarted or has had a full sync.
    let emptied = (shop.primary() + 1) % 3;
    shop.lose_disk(emptied);
    shop.start(&[emptied]);
    wait_until(PATIENCE, || shop.info(emptied, "quorum_state") == "following");
    for successor in (0..3).map(|step| (emptied + step) % 3) {
        shop.run(&["group", "failover", &shop.host(successor)]).expect(0, &[]);
        assert_eq!(shop.app(successor).call(&["EVALSHA", &sha, "0"]), Value::Int(7));
    }
}

#[test]
fn a_stopping_server_refuses_new_clients_until_the_stop_is_cancelled() {
    let nodes = group(1, &["--shutdown-timeout", "600"]);
    let is_refused =
        || Client::tcp(nodes[0].one).is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused);

    // The primary waits for a replica that lags.
    wait_until(PATIENCE, || nodes[0].info("slave0").contains("state=online"));
    nodes[1].freeze();
    for _ in 0..2 {
        nodes[0].session().ok(&["SET", "k", "v"]);
        nodes[0].signal("TERM");
        wait_until(PATIENCE, is_refused);

        nodes[0].ok(&["SHUTDOWN", "ABORT"]);
        wait_until(PATIENCE, || !is_refused());
    }
    assert!(nodes[0].session().answers());
}

#[test]
fn a_stopping_relay_serves_the_connections_that_the_kernel_has_accepted() {
    let nodes = group(1, &["--enable-debug-command", "yes"]);
    // A new connection would get only a second.
    nodes[1].ok(&["DEBUG", "SESSION-GRACE", "10000"]);

    nodes[1].freeze();
    let mut sessions = [(); 5].map(|()| nodes[1].session());
    nodes[1].signal("TERM");
    nodes[1].thaw();
    wait_until(PATIENCE, || Client::tcp(nodes[1].one).is_err());

    for session in &mut sessions {
        assert_eq!([session.text(&["PING"]), session.text(&["PING"])], ["PONG", "PONG"]);
    }
    for session in &mut sessions {
        assert_cut(session);
    }
}
