//! A cut between a proxy and the group costs its clients no more than it would cost clients of the primary itself.

use super::HOST;
use crate::support::client::{bulk, is_closing, texts};
use crate::support::hosts::proxy::{Proxy, assert_gets_job, outlast_promise};
use crate::support::hosts::site::{Site, wait_for};
use crate::support::load::{Load, Pace};
use crate::support::time_bounds::expect_within;
use crate::support::{Client, PATIENCE};
use resp::Value;
use std::time::{Duration, Instant};

const SHORT_CUT: Duration = Duration::from_secs(5);
/// After this long without a byte, a trunk counts as silent.
const SILENT: Duration = Duration::from_secs(3);
/// A proxy keeps the silent link of a session that cannot move for this long.
const KEPT: Duration = Duration::from_secs(30);

fn subscriber(proxy: &Proxy, channel: &str) -> Client {
    let mut session = proxy.session();
    session.call(&["SUBSCRIBE", channel]);
    session
}

fn watcher(proxy: &Proxy) -> Client {
    let mut session = proxy.session();
    session.ok(&["WATCH", "watched"]);
    session
}

fn assert_has_kept_watch(watcher: &mut Client) {
    watcher.ok(&["MULTI"]);
    watcher.call(&["INCR", "watched"]);
    assert_eq!(texts(&watcher.call(&["EXEC"])), ["1"]);
}

/// Increments a counter. Each reply must be the next number, so each write runs once.
fn writer(proxy: &Proxy, key: &'static str) -> Load {
    let mut session = proxy.session();
    let load = Load::start(Pace::PauseMs(5), move |number| {
        assert_eq!(session.call(&["INCR", key]), Value::Int(number as i64 + 1), "{key}");
        Ok(1)
    });
    load.wait_for_more(5);
    load
}

/// A proxy that has been running for a while, so that it is connected only to the primary.
fn calm_proxy(site: &Site) -> Proxy<'_> {
    let primary = site.settle();
    let replicas: Vec<usize> = site.machines().into_iter().filter(|host| *host != primary).collect();

    let proxy = Proxy::start(site, HOST);
    wait_for("the end of the proxy's first search", || site.net.flows(HOST, &replicas).is_empty().then_some(()));
    proxy
}

/// Asserts that the connection ends within `limit`, and without another reply.
#[track_caller]
fn await_closure(session: &mut Client, limit: Duration) {
    session.set_limit(limit);
    let reply = session.try_reply();
    assert!(reply.as_ref().is_err_and(|error| is_closing(error.kind())), "{reply:?}");
}

#[test]
fn a_cut_of_five_seconds_closes_no_connection_and_loses_no_message_or_job() {
    let Some(site) = Site::found_patient() else { return };
    let mut primary = site.admin(site.settle());
    let proxy = Proxy::start(&site, HOST);
    let mut worker = proxy.worker("jobs");
    let mut subscriber = subscriber(&proxy, "news");
    let mut watcher = watcher(&proxy);
    let mut idle = proxy.session();
    let mut writer = proxy.session();

    // No receipt holds a reply of this size.
    let job = "j".repeat(70_000);
    site.isolate(HOST);
    primary.call(&["LPUSH", "jobs", &job]);
    primary.call(&["PUBLISH", "news", "early"]);
    writer.send(&["INCR", "n"]);

    std::thread::sleep(SHORT_CUT);
    primary.call(&["PUBLISH", "news", "late"]);
    let sessions = [("worker", &worker), ("subscriber", &subscriber), ("watcher", &watcher), ("writer", &writer)];
    let closed: Vec<&str> = sessions.iter().filter(|(_, it)| it.has_been_closed()).map(|(name, _)| *name).collect();
    assert_eq!(closed, [""; 0], "the cut has closed connections");
    site.net.heal();

    assert_eq!(writer.reply(), Value::Int(1));
    assert!(worker.reply().elements() == [bulk("jobs"), bulk(&job)]);
    primary.call(&["PUBLISH", "news", "afterwards"]);
    for message in ["early", "late", "afterwards"] {
        assert_eq!(texts(&subscriber.reply()), ["message", "news", message]);
    }

    assert_has_kept_watch(&mut watcher);
    assert_eq!(idle.call(&["GET", "n"]), bulk("1"));
}

/// Whether the kernel lets a trunk retransmit each second. The test says `skipped` otherwise.
fn trunks_resume_quickly() -> bool {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    let version: Vec<u32> = release.split(['.', '-']).take(2).map(|number| number.trim().parse().unwrap()).collect();
    let is_recent = version >= vec![6, 15];
    if !is_recent {
        crate::support::missing("Linux 6.15");
    }
    is_recent
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_short_cut_loses_no_long_job_that_a_pop_has_taken() {
    let Some(site) = trunks_resume_quickly().then(Site::found_patient).flatten() else { return };
    let leader = site.settle();
    let mut primary = site.admin(leader);
    let proxy = calm_proxy(&site);
    let job = "j".repeat(70_000);

    // Whether the trunk or a new connection is first after a cut depends on its length.
    for cut_ms in [1700, 2000, 2300, 3500, 4000, 7000] {
        let mut worker = proxy.session();
        primary.call(&["LPUSH", "jobs", &job]);
        site.net.cut_one_way(&[leader], &[HOST]);
        worker.send(&["RPOP", "jobs"]);
        wait_for("the pop", || (primary.call(&["LLEN", "jobs"]) == Value::Int(0)).then_some(()));

        site.isolate(HOST);
        std::thread::sleep(Duration::from_millis(cut_ms));
        site.net.heal();
        assert!(worker.try_reply().is_ok_and(|reply| reply == bulk(&job)), "a cut of {cut_ms} ms has lost the job");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn subscribers_and_new_connections_work_soon_after_a_long_cut() {
    let Some(site) = trunks_resume_quickly().then(Site::found_patient).flatten() else { return };
    let mut primary = site.admin(site.settle());
    let proxy = calm_proxy(&site);
    let mut subscriber = subscriber(&proxy, "news");

    // With pauses that double, a trunk would resume after 26 s, and then after 52 s.
    for cut_s in [15, 27] {
        site.isolate(HOST);
        primary.call(&["PUBLISH", "news", "in the cut"]);
        std::thread::sleep(Duration::from_secs(cut_s));
        site.net.heal();
        let healed = Instant::now();

        assert_eq!(texts(&subscriber.reply()), ["message", "news", "in the cut"]);

        // The proxy's questions have connections of their own, which can resume after the trunk.
        wait_for("a ready proxy", || proxy.get("/readyz"));
        assert_eq!(proxy.session().text(&["PING"]), "PONG");
        expect_within(Duration::from_secs(3), healed.elapsed(), "resuming after the cut");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_subscriber_outlasts_25_seconds_in_which_the_proxy_has_no_route() {
    let Some(site) = Site::found_patient() else { return };
    let mut primary = site.admin(site.settle());
    let proxy = calm_proxy(&site);
    let mut subscriber = subscriber(&proxy, "news");

    site.net.withdraw_route(HOST, Duration::from_secs(25));
    let healed = Instant::now();
    primary.call(&["PUBLISH", "news", "after the cut"]);
    assert_eq!(texts(&subscriber.reply()), ["message", "news", "after the cut"]);
    expect_within(Duration::from_secs(3), healed.elapsed(), "resuming with the route");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn writers_continue_within_seconds_when_a_nat_forgets_its_flows() {
    let Some(site) = Site::found_patient() else { return };
    let proxy = calm_proxy(&site);
    let writers = ["a", "b", "c"].map(|key| writer(&proxy, key));

    // The subscriber keeps the dead trunk open, which must not hold the writers back.
    let _subscriber = subscriber(&proxy, "news");
    site.net.forget_flows(HOST, &site.machines());

    for writer in writers {
        writer.wait_for_more(5);
        expect_within(Duration::from_secs(5), writer.stop().longest_pause(), "the pause of the writes");
    }
    proxy.process.wait_for("a trunk is silent");
}

#[test]
#[ignore = "waits for half a minute"]
fn after_half_a_minute_on_a_forgotten_flow_subscribers_are_closed_and_workers_move() {
    let Some(site) = Site::found_patient() else { return };
    let mut primary = site.admin(site.settle());
    let proxy = calm_proxy(&site);
    let mut workers = ["early", "late"].map(|queue| (queue, proxy.worker(queue)));
    let mut subscriber = subscriber(&proxy, "news");
    let mut watcher = watcher(&proxy);

    // The early job is popped into the dead trunk, and the late one waits in its queue.
    let forgotten = Instant::now();
    site.net.forget_flows(HOST, &site.machines());
    primary.call(&["LPUSH", "early", "job"]);
    outlast_promise();
    primary.call(&["LPUSH", "late", "job"]);

    std::thread::sleep((KEPT - Duration::from_secs(5)).saturating_sub(forgotten.elapsed()));
    assert!(!subscriber.has_been_closed(), "a silent link is given up early");
    await_closure(&mut subscriber, PATIENCE);
    assert_has_kept_watch(&mut watcher);

    for (queue, worker) in &mut workers {
        assert_gets_job(worker, queue);
        assert_eq!(worker.call(&["LLEN", queue]), Value::Int(0));
    }
    expect_within(KEPT + Duration::from_secs(5), forgotten.elapsed(), "giving the links up");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_later_primary_moves_or_closes_the_sessions_of_a_silent_trunk_at_once() {
    let Some(site) = Site::found() else { return };
    let proxy = Proxy::start(&site, HOST);
    let mut worker = proxy.worker("jobs");
    let mut reader_of_news = subscriber(&proxy, "news");
    let mut reader_of_hellos = subscriber(&proxy, "__sentinel__:hello");
    let mut watcher = watcher(&proxy);
    let writer = writer(&proxy, "n");

    let old = site.settle();
    site.net.cut(&[HOST], &[old]);
    site.admin(old).call(&["PUBLISH", "news", "in the cut"]);
    std::thread::sleep(SILENT);
    site.lose(old);

    let others: Vec<usize> = site.machines().into_iter().filter(|host| *host != old).collect();
    let new = wait_for("a successor", || site.leader_among(&others));
    let elected = Instant::now();
    site.admin(new).call(&["LPUSH", "jobs", "job"]);

    // This limit ends before the links would be given up for their silence.
    let limit = KEPT / 2;
    await_closure(&mut reader_of_hellos, limit);
    reader_of_news.set_limit(limit);
    assert_eq!(texts(&reader_of_news.reply()), ["message", "news", "in the cut"]);
    assert_has_kept_watch(&mut watcher);
    worker.set_limit(limit);
    assert_gets_job(&mut worker, "jobs");
    writer.wait_for_more(5);
    expect_within(Duration::from_secs(3), elected.elapsed(), "following the later primary");
    writer.stop();
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn tracking_clients_and_the_targets_of_their_invalidations_are_closed_early_in_a_cut() {
    let Some(site) = Site::found_patient() else { return };
    site.settle();
    let proxy = Proxy::start(&site, HOST);
    let [mut cache, mut subscribed_target, mut idle_target] = [(); 3].map(|()| proxy.session());

    cache.call(&["HELLO", "3"]);
    cache.ok(&["CLIENT", "TRACKING", "on"]);
    cache.call(&["GET", "k"]);
    idle_target.call(&["HELLO", "3"]);

    let redirecting = [&mut subscribed_target, &mut idle_target].map(|target| {
        let Value::Int(id) = target.call(&["CLIENT", "ID"]) else { panic!("no ID") };
        let mut session = proxy.session();
        session.ok(&["CLIENT", "TRACKING", "on", "REDIRECT", &id.to_string()]);
        session.call(&["GET", "k"]);
        session
    });
    subscribed_target.call(&["SUBSCRIBE", "__redis__:invalidate"]);

    let cut = Instant::now();
    site.isolate(HOST);
    for mut session in [cache, subscribed_target, idle_target].into_iter().chain(redirecting) {
        await_closure(&mut session, PATIENCE);
        assert!(cut.elapsed() > Duration::from_secs(2), "closed after {:?}", cut.elapsed());
        expect_within(Duration::from_secs(5), cut.elapsed(), "closing a client with a cache");
    }
}
