//! What becomes of the clients of a replica that loses its power, or that is cut off from the primary.

use crate::support::Client;
use crate::support::client::{bulk, is_closing, text};
use crate::support::hosts::site::{CLIENT_HOSTS, Site, wait_for};
use crate::support::time_bounds::expect_within;
use resp::Value;
use std::time::{Duration, Instant};

/// The promise is 4 s. The rest is for a loaded machine; the simulator checks the exact limit.
const LIMIT: Duration = Duration::from_secs(8);

/// An application's connection to a machine's port 6380.
fn application(site: &Site, host: usize) -> Client {
    let connect = || {
        site.net.enter(CLIENT_HOSTS[0]);
        wait_for("a connection", || site.application()(host)).1
    };
    let client = std::thread::scope(|scope| scope.spawn(connect).join().unwrap());
    client.set_limit(4 * LIMIT);
    client
}

fn blocked_clients(site: &Site, host: usize) -> usize {
    let info = text(&site.admin(host).call(&["INFO", "clients"]));
    info.lines().find_map(|line| line.strip_prefix("blocked_clients:")).unwrap().parse().unwrap()
}

#[test]
fn the_workers_of_a_replica_without_power_get_no_job() {
    let Some(site) = Site::found_patient() else { return };
    let primary = site.settle();
    let replica = (primary + 1) % 3;
    let mut workers: Vec<Client> = (0..10).map(|_| application(&site, replica)).collect();
    for worker in &mut workers {
        worker.send(&["BRPOP", "jobs", "0"]);
    }
    wait_for("ten waiting workers", || (blocked_clients(&site, primary) == 10).then_some(()));

    site.net.cut(&[replica], &(0..=CLIENT_HOSTS[1]).filter(|host| *host != replica).collect::<Vec<_>>());
    site.switch_off(replica);
    let lost = Instant::now();
    wait_for("the end of the dead workers", || (blocked_clients(&site, primary) == 0).then_some(()));
    println!("the primary has dropped the workers after {:.1?}", lost.elapsed());
    expect_within(LIMIT, lost.elapsed(), "dropping the workers");
    let mut producer = application(&site, primary);
    for job in 1..=10 {
        assert_eq!(producer.call(&["LPUSH", "jobs", "job"]), Value::Int(job));
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_replica_that_is_cut_off_closes_its_clients_and_their_writes_never_run() {
    let Some(site) = Site::found() else { return };
    // With receipts the writer would wait for a primary for as long as the idle client does.
    site.admin(site.settle()).ok(&["CONFIG", "SET", "primary-port-receipts", "no"]);

    // Both ways, only towards the primary, and only from it.
    for (to_primary, from_primary) in [(true, true), (true, false), (false, true)] {
        let primary = site.settle();
        let (replica, others) = ((primary + 1) % 3, [primary, (primary + 2) % 3]);
        let [mut idle, mut writer, mut cache] = [(); 3].map(|()| application(&site, replica));
        idle.ok(&["CLIENT", "SETNAME", "idle"]);
        cache.call(&["HELLO", "3"]);
        cache.ok(&["CLIENT", "TRACKING", "on"]);
        cache.call(&["GET", "unchanged"]);

        if to_primary {
            site.net.cut_one_way(&[replica], &others);
        }
        if from_primary {
            site.net.cut_one_way(&others, &[replica]);
        }
        let cut = Instant::now();
        writer.send(&["SET", "k", "given up"]);
        let reply = writer.try_reply();
        assert!(reply.as_ref().is_err_and(|error| is_closing(error.kind())), "{reply:?}");
        assert_eq!(cache.reply(), resp::Value::Push(vec![bulk("invalidate"), resp::Value::Null]));
        drop(cache);
        println!("the replica has closed its clients after {:.1?}", cut.elapsed());
        expect_within(LIMIT, cut.elapsed(), "noticing the cut");
        application(&site, primary).ok(&["SET", "k", "newer"]);

        site.net.heal();
        assert_eq!(idle.call(&["CLIENT", "GETNAME"]), bulk("idle"));
        let links = || text(&site.admin(site.settle()).call(&["CLIENT", "LIST"])).matches("user=app").count();
        wait_for("the end of all other links", || (links() == 1).then_some(()));
        assert_eq!(idle.call(&["GET", "k"]), bulk("newer"));
    }
}
