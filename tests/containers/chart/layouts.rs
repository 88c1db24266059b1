//! Each layout's pods through failovers, rolling updates and lost volumes.

use super::pods::{PASSWORD, Pods, SECURED};
use crate::containers::engine::LIMIT;
use crate::support::{Client, wait_until};
use resp::Value;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

/// A client of the main Service, which adds numbers to a set. It ends when it is dropped.
struct Writer {
    acknowledged: Arc<Mutex<Vec<String>>>,
}

fn connect(address: &str, port: u16) -> Option<Client> {
    let socket =
        std::net::TcpStream::connect_timeout(&format!("{address}:{port}").parse().unwrap(), Duration::from_secs(1));
    let mut client = Client::over(socket.ok()?);
    // A pod that is taken away closes no connection.
    client.set_limit(Duration::from_secs(2));
    client.try_call(&["AUTH", PASSWORD]).ok()?;
    Some(client)
}

impl Writer {
    fn start(pods: &Pods) -> Self {
        let acknowledged = Arc::default();
        let (log, addresses, port): (Weak<Mutex<Vec<_>>>, _, _) =
            (Arc::downgrade(&acknowledged), pods.addresses.clone(), pods.service_port());
        std::thread::spawn(move || {
            let mut client = None;
            for number in 0_usize.. {
                let Some(log) = log.upgrade() else { return };
                let address = addresses.lock().unwrap().get(&(number % 3)).cloned();
                client = client.or_else(|| connect(&address?, port));
                match client.as_mut().map(|client| client.try_call(&["SADD", "numbers", &number.to_string()])) {
                    Some(Ok(Value::Int(1))) => log.lock().unwrap().push(number.to_string()),
                    _ => client = None,
                }
                std::thread::sleep(Duration::from_millis(5));
            }
        });
        let writer = Self { acknowledged };
        writer.await_writes();
        writer
    }

    #[track_caller]
    fn await_writes(&self) {
        let count = || self.acknowledged.lock().unwrap().len();
        let before = count();
        wait_until(LIMIT, || count() > before + 20);
    }

    /// Waits for more writes, and checks that the primary has all that were ever acknowledged.
    #[track_caller]
    fn check(&self, pods: &Pods) {
        self.await_writes();
        let acknowledged = self.acknowledged.lock().unwrap().clone();
        let stored = pods.engine.run(&pods.cli(pods.primary(), "smembers numbers"));
        let stored: std::collections::BTreeSet<&str> = stored.lines().collect();
        let lost: Vec<&String> = acknowledged.iter().filter(|number| !stored.contains(number.as_str())).collect();
        assert!(lost.is_empty(), "lost: {lost:?}");
    }
}

fn expect_waiting(pods: &Pods, ordinal: usize) {
    pods.engine.expect(&format!("docker logs server-{ordinal}"), "This volume is empty. Waiting...");
    assert!(!pods.is_ready(ordinal));
}

/// Puts the password `new` into the Secret, and waits until these containers of all pods use it.
fn change_password(pods: &Pods, containers: &str) {
    pods.store("login", "password", "new");
    for container in containers.split(' ') {
        for ordinal in 0..pods.count() {
            pods.engine.expect(&format!("docker logs {container}-{ordinal}"), "...The Secret has a new password...");
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_new_release_keeps_shared_users_and_options_through_a_new_password_and_restarts() {
    let Some(mut pods) = Pods::install("layout=sentinel,failoverAfterMs=2000,auth.aclSecret=users") else { return };
    pods.wait_until_ready();
    pods.expect(pods.primary(), "acl setuser shop on \\>shop +ping", "OK");
    pods.expect(pods.primary(), "config set maxmemory 1000000000", "OK");
    change_password(&pods, "server sentinel");
    pods.store("users", "users.acl", "user writer on >writer +ping");
    pods.roll();
    for ordinal in 0..3 {
        pods.expect(ordinal, "acl users", "default\nshop\nwriter");
        pods.expect(ordinal, "config get maxmemory", "maxmemory\n1000000000");
        pods.expect(ordinal, "acl list | grep ^user.default | grep -o \\# | wc -l", "1");
        pods.expect(ordinal, "-p 26379 sentinel ckquorum mymaster", "OK 3 usable...");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_release_from_before_sharing_stays_without_it_also_on_a_new_volume() {
    let Some(mut pods) = Pods::install("failoverAfterMs=1000,sharing=false,zones=true") else { return };
    pods.wait_until_ready();
    pods.expect(1, "config get availability-zone", "availability-zone\nzone-1");
    // The volumes of an earlier chart lack this file.
    (0..3).for_each(|ordinal| _ = pods.engine.run(&format!("docker exec server-{ordinal} rm /data/sharing")));
    pods.upgrade("failoverAfterMs=1000");
    pods.replace(2);
    pods.lose_volume(1);
    pods.start(1);
    pods.wait_until_ready();
    for ordinal in 1..3 {
        pods.expect(ordinal, "config get replicate-acl", "replicate-acl\nno");
        pods.expect(ordinal, "config set masterauth new", "OK");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn voters_lose_no_write_in_a_crash_a_rolling_update_or_with_their_volumes() {
    let Some(mut pods) = Pods::install("failoverAfterMs=1000") else { return };
    pods.wait_until_ready();
    pods.engine.expect("docker exec server-0 env -u REDISCLI_AUTH redis-cli get key", "...NOAUTH...");
    let group = pods.engine.run(&pods.cli(0, "info replication | grep quorum_group"));
    let writer = Writer::start(&pods);

    // The pod that founded the group fails, and comes back empty.
    pods.lose_volume(0);
    writer.await_writes();
    pods.start(0);
    pods.wait_until_ready();
    pods.roll();
    writer.check(&pods);

    pods.crash_all();
    writer.check(&pods);

    // The only copy is on a pod that is down.
    drop(writer);
    pods.expect(pods.primary(), "set last written", "OK");
    pods.expect(2, "get last", "written");
    pods.kill(2);
    (0..2).for_each(|ordinal| pods.lose_volume(ordinal));
    (0..2).for_each(|ordinal| pods.start(ordinal));
    (0..2).for_each(|ordinal| expect_waiting(&pods, ordinal));
    pods.start(2);
    // A pod that waits with an empty volume runs no server, so it cannot say that it has no data.
    pods.expect(2, "replicaof no one force anyway", "OK...");
    pods.wait_until_ready();
    for ordinal in 0..3 {
        pods.expect(ordinal, "exists numbers last", "2");
        pods.expect(ordinal, "info replication | grep quorum_group", &group);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_single_server_becomes_a_quorum_with_its_data_under_tls() {
    let Some(mut pods) = Pods::install(&format!("layout=single,{SECURED}")) else { return };
    pods.wait_until_ready();
    let port = pods.service_port();
    pods.expect(0, &format!("-p {port} set moved in"), "OK");

    // A migration is under way: the server follows another one, with that one's login. A restart does not make it a primary.
    pods.expect(0, "replicaof 127.0.0.1 7000", "OK");
    pods.expect(0, "config rewrite", "OK");
    pods.kill(0);
    pods.start(0);
    pods.expect(0, "role", "slave...");
    pods.expect(0, "config set masteruser old masterauth old", "OK");
    pods.upgrade(SECURED);
    (1..3).for_each(|ordinal| expect_waiting(&pods, ordinal));

    pods.expect(0, "replicaof no one", "OK");
    pods.wait_until_ready();

    // A new password, by the steps of the manual.
    change_password(&pods, "server");
    pods.replace(0);
    pods.expect(pods.primary(), "info replication", "...quorum_voters_up:3...");
    for ordinal in 0..3 {
        pods.expect(ordinal, &format!("-p {port} incr count"), &(ordinal + 1).to_string());
        pods.expect(ordinal, "--user reader --pass reader --no-auth-warning get moved", "in");
    }

    // The way back would serve one voter's data outside its group.
    (0..3).for_each(|ordinal| pods.kill(ordinal));
    pods.upgrade(&format!("layout=single,{SECURED}"));
    pods.engine.expect("docker logs server-0", "This volume has the layout quorum, and cannot change to single...");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn sentinels_lose_no_write_in_a_rolling_update_and_replace_a_primary_that_comes_back_empty() {
    let Some(mut pods) = Pods::install("layout=sentinel,failoverAfterMs=1000") else { return };
    let await_sentinels = |pods: &Pods| {
        pods.wait_until_ready();
        wait_until(LIMIT, || {
            let address = format!("status=ok,address=rekindle-{}.", pods.primary());
            let agrees = |info: String| info.contains(&address) && info.contains("slaves=2,sentinels=3");
            (0..3).all(|ordinal| agrees(pods.engine.run(&pods.cli(ordinal, "-p 26379 info sentinel"))))
        });
    };
    await_sentinels(&pods);
    let writer = Writer::start(&pods);
    pods.roll();
    writer.check(&pods);
    drop(writer);

    await_sentinels(&pods);
    pods.crash_all();
    await_sentinels(&pods);
    let old = pods.primary();
    pods.expect(old, "set last written", "OK");
    (0..3).for_each(|ordinal| pods.expect(ordinal, "get last", "written"));
    pods.lose_volume(old);
    pods.start(old);
    await_sentinels(&pods);
    pods.expect(old, "role", "slave...");
    pods.expect(old, "config get replica-priority", "replica-priority\n100");
    (0..3).for_each(|ordinal| pods.expect(ordinal, "get last", "written"));

    // One replica is left, and its sentinel has no majority.
    let survivor = old;
    pods.engine.expect(
        &pods.cli(survivor, "-p 26379 sentinel replicas mymaster | grep -A1 slave-priority | grep -cx 100"),
        "2",
    );
    let lost = [(survivor + 1) % 3, (survivor + 2) % 3];
    lost.iter().for_each(|ordinal| pods.lose_volume(*ordinal));
    lost.iter().for_each(|ordinal| pods.start(*ordinal));
    lost.iter().for_each(|ordinal| expect_waiting(&pods, *ordinal));
    pods.expect(survivor, "-p 26379 sentinel failover mymaster", "OK");
    pods.wait_until_ready();
    (0..3).for_each(|ordinal| pods.expect(ordinal, "get last", "written"));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_cluster_forms_by_itself_and_takes_back_a_pod_that_has_lost_its_volume() {
    let Some(mut pods) = Pods::install("layout=cluster,failoverAfterMs=2000") else { return };
    pods.wait_until_ready();
    // The slots 3300, 7365 and 15495: one in each shard.
    let keys = ["b", "c", "a"];
    for (shard, key) in keys.into_iter().enumerate() {
        pods.expect(0, &format!("-c set {key} written"), "...OK");
        pods.expect(shard + 3, "dbsize", "1");
    }
    pods.lose_volume(0);
    pods.start(0);
    pods.wait_until_ready();
    pods.replace(1);
    for ordinal in 0..6 {
        pods.expect(ordinal, "cluster info", "...cluster_known_nodes:6...");
        pods.expect(ordinal, "dbsize", "1");
    }
    for (shard, key) in keys.into_iter().enumerate() {
        pods.expect(shard, "role", if shard < 2 { "slave..." } else { "master..." });
        pods.expect(0, &format!("-c get {key}"), "...written");
    }

    pods.crash_all();
    pods.expect(0, "-c get a", "...written");

    // A shard that has lost all its data stays down until an operator accepts that.
    let id = pods.engine.run(&pods.cli(2, "cluster myid"));
    [5, 2].into_iter().for_each(|ordinal| pods.lose_volume(ordinal));
    [5, 2].into_iter().for_each(|ordinal| pods.start(ordinal));
    pods.engine.expect("docker logs server-2 | grep -c 'has no place'", "1");
    pods.expect(0, "get a", "CLUSTERDOWN...");
    assert!(!pods.is_ready(2));
    pods.expect(0, &format!("cluster forget {id}"), "OK");
    pods.wait_until_ready();
    pods.expect(2, "set a again", "OK");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn three_voters_become_five_under_a_writer() {
    let Some(mut pods) = Pods::install("failoverAfterMs=1000") else { return };
    pods.wait_until_ready();
    let writer = Writer::start(&pods);
    pods.upgrade("failoverAfterMs=1000,replicas=5");
    pods.wait_until_ready();
    pods.expect(pods.primary(), "info replication", "...quorum_voters_up:5...");
    pods.replace(0);
    pods.expect(pods.primary(), "info replication", "...quorum_voters_up:5...");
    writer.check(&pods);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_archiver_follows_a_quorum_under_tls_to_a_new_primary_and_its_pod_undoes_a_flushall() {
    let Some(mut pods) = Pods::install(&format!("archive.enabled=true,failoverAfterMs=2000,{SECURED}")) else { return };
    pods.wait_until_ready();
    pods.start_archiver();
    let is_archived =
        |pods: &Pods| pods.expect(pods.primary(), "info replication | grep archive_lag_bytes", "archive_lag_bytes:0");
    is_archived(&pods);
    pods.replace(pods.primary());
    pods.expect(pods.primary(), "set greeting hello", "OK");
    is_archived(&pods);
    pods.expect(pods.primary(), "flushall", "OK");
    let log = "docker exec archiver rekindle archive log /data/archive --command flushall";
    pods.engine.expect(log, r#"... db0 "flushall""#);
    let tls = "--cacert /etc/rekindle-tls/ca.crt --cert /etc/rekindle-tls/tls.crt --key /etc/rekindle-tls/tls.key";
    pods.engine.run(&format!(
        "docker exec archiver rekindle restore /data/archive --before $({log} | cut -d' ' -f2) \
         --into rediss://rekindle-0.rekindle-pods.default.svc.cluster.local {tls}"
    ));
    (0..3).for_each(|ordinal| pods.expect(ordinal, "get greeting", "hello"));
}
