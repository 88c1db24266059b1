//! The primary gives no job to a worker whose proxy is silent, or has closed it.

use super::HOST;
use crate::support::hosts::proxy::{
    Proxy, assert_gets_job, assert_no_worker_takes_jobs, outlast_promise, waiting_workers,
};
use crate::support::hosts::site::Site;
use crate::support::time_bounds::expect_within;
use crate::support::{Client, PATIENCE, holds_within};
use resp::Value;
use std::time::{Duration, Instant};

/// The primary closes a trunk that has been silent for this long.
const TRUNK_LIMIT: Duration = Duration::from_secs(60);

#[test]
fn the_workers_of_a_proxy_that_is_cut_off_get_no_job_until_it_returns() {
    let Some(site) = Site::found_patient() else { return };
    let proxy = Proxy::start(&site, HOST);
    let mut workers = [(); 5].map(|()| proxy.worker("jobs"));

    site.isolate(HOST);
    assert_no_worker_takes_jobs(&site, "jobs", workers.len());

    site.net.heal();
    for worker in &mut workers {
        assert_gets_job(worker, "jobs");
    }
    assert_eq!(workers[0].call(&["LLEN", "jobs"]), Value::Int(0));
}

#[test]
#[ignore = "waits for a minute"]
fn the_workers_of_a_dead_machine_get_no_job_and_are_closed_after_a_minute() {
    let Some(site) = Site::found_patient() else { return };
    let mut primary = site.admin(site.settle());
    let proxy = Proxy::start(&site, HOST);
    let workers = [(); 5].map(|()| proxy.worker("jobs"));

    let lost = Instant::now();
    site.isolate(HOST);
    drop((proxy, workers));
    assert_no_worker_takes_jobs(&site, "jobs", 5);

    let are_closed = holds_within(TRUNK_LIMIT + PATIENCE, || waiting_workers(&mut primary, "jobs") == 0);
    assert!(are_closed, "the primary keeps the dead workers");
    assert!(lost.elapsed() > TRUNK_LIMIT - Duration::from_secs(5), "closed after {:?}", lost.elapsed());
    expect_within(TRUNK_LIMIT + Duration::from_secs(5), lost.elapsed(), "closing the workers");
    assert_eq!(primary.call(&["LLEN", "jobs"]), Value::Int(5));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_living_worker_gets_the_jobs_although_dead_ones_have_waited_longer() {
    let Some(site) = Site::found_patient() else { return };
    let mut primary = site.admin(site.settle());
    let doomed = Proxy::start(&site, HOST);
    let dead_workers = [(); 5].map(|()| doomed.worker("jobs"));
    let other = Proxy::start(&site, HOST + 1);
    let mut worker = other.worker("jobs");

    site.isolate(HOST);
    drop((doomed, dead_workers));
    outlast_promise();

    primary.call(&["LPUSH", "jobs", "job"]);
    worker.set_limit(PATIENCE);
    assert_gets_job(&mut worker, "jobs");
}

/// Heals the network, and waits until the primary has only so many workers left.
#[track_caller]
fn heal_and_await_workers(site: &Site, primary: &mut Client, count: usize) {
    site.net.heal();
    let healed = Instant::now();

    assert!(holds_within(PATIENCE, || waiting_workers(primary, "jobs") == count), "a closed session lives on");
    expect_within(Duration::from_secs(5), healed.elapsed(), "ending the closed session");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_worker_that_has_left_during_a_cut_takes_no_job_when_its_trunk_resumes() {
    let Some(site) = Site::found_patient() else { return };
    let mut primary = site.admin(site.settle());
    let proxy = Proxy::start(&site, HOST);
    let leaver = proxy.worker("jobs");
    let mut stayer = proxy.worker("jobs");

    site.isolate(HOST);
    drop(leaver);
    assert_no_worker_takes_jobs(&site, "jobs", 2);

    heal_and_await_workers(&site, &mut primary, 1);
    assert_gets_job(&mut stayer, "jobs");
    assert_eq!(stayer.call(&["LLEN", "jobs"]), Value::Int(1));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_worker_that_has_left_during_a_cut_ends_at_the_primary_although_its_trunk_stays_dead() {
    let Some(site) = Site::found_patient() else { return };
    let mut primary = site.admin(site.settle());
    let proxy = Proxy::start(&site, HOST);
    let leaver = proxy.worker("jobs");

    site.net.forget_flows(HOST, &site.machines());
    site.isolate(HOST);
    drop(leaver);
    outlast_promise();
    assert_eq!(waiting_workers(&mut primary, "jobs"), 1);

    heal_and_await_workers(&site, &mut primary, 0);
    primary.call(&["LPUSH", "jobs", "job"]);
    assert_eq!(primary.call(&["LLEN", "jobs"]), Value::Int(1));
}
