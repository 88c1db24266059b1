//! A frozen proxy is silent for the primary. A stall of the primary itself makes no proxy silent.

use super::{Guarded, linked};
use crate::support::client::texts;
use crate::support::signals;
use crate::support::time_bounds::{self, expect_within};
use resp::Value;
use std::time::{Duration, Instant};

/// The links of a trunk that has been silent for this long get no element, and run no request.
const SILENCE: Duration = Duration::from_secs(4);

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_sessions_of_a_frozen_proxy_get_no_job_and_run_no_request_until_it_thaws() {
    let guarded = Guarded::start(&[]);
    let primary = guarded.primary();
    let proxy = guarded.proxy();
    let mut worker = guarded.worker(proxy.port, "jobs");

    // The primary has this session's `INCR` before the freeze, and reaches it only afterwards.
    let mut pipeline = linked(proxy.port);
    let Value::Int(id) = pipeline.call(&["CLIENT", "ID"]) else { panic!("no ID") };
    pipeline.raw(b"BRPOP other 0\r\nINCR n\r\n").unwrap();
    guarded.group.wait(|| primary.number("blocked_clients") == 2);

    signals::freeze(proxy.pid());
    std::thread::sleep(if time_bounds::are_checked() { SILENCE } else { 2 * SILENCE });
    assert_eq!(primary.int(&["CLIENT", "UNBLOCK", &id.to_string()]), 1);
    primary.call(&["LPUSH", "jobs", "job"]);
    assert_eq!(primary.int(&["LLEN", "jobs"]), 1, "a silent worker has taken the job");
    assert_eq!(primary.call(&["GET", "n"]), Value::Null, "a silent session has run a request");

    signals::thaw(proxy.pid());
    let thawed = Instant::now();
    assert_eq!(texts(&worker.reply()), ["jobs", "job"]);
    assert_eq!(pipeline.reply(), Value::Null);
    assert_eq!(pipeline.reply(), Value::Int(1));
    expect_within(Duration::from_secs(2), thawed.elapsed(), "continuing the sessions");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_worker_gets_its_job_right_after_a_slow_command_or_a_freeze_of_the_primary() {
    let guarded = Guarded::start(&["--enable-debug-command", "yes"]);
    let primary = guarded.primary();
    let proxy = guarded.proxy();

    let run_slow_command = || primary.ok(&["DEBUG", "SLEEP", &SILENCE.as_secs().to_string()]);
    let freeze = || {
        primary.freeze();
        std::thread::sleep(SILENCE);
        primary.thaw();
    };

    for (name, stall) in [("a slow command", &run_slow_command as &dyn Fn()), ("a freeze", &freeze)] {
        let mut worker = guarded.worker(proxy.port, "jobs");
        stall();

        primary.call(&["LPUSH", "jobs", "job"]);
        assert_eq!(primary.int(&["LLEN", "jobs"]), 0, "the worker counts as silent after {name}");
        assert_eq!(texts(&worker.reply()), ["jobs", "job"]);
    }
}
