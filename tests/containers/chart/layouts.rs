//! Each layout's pods through failovers, rolling updates and lost volumes.

use super::pods::{PASSWORD, Pods, SECURED};
use super::writer::start_counter;
use crate::support::docker::LIMIT;
use crate::support::load::Counter;
use crate::support::wait_until;

/// A writer that takes the pods in turn, as the main Service would.
fn start_writer(pods: &Pods) -> Counter {
    let (addresses, port) = (pods.addresses.clone(), pods.service_port());
    let address = move |number: usize| Some(format!("{}:{port}", addresses.lock().unwrap().get(&(number % 3))?));
    start_counter("default", PASSWORD, address)
}

#[track_caller]
fn check(writer: &Counter, pods: &Pods) {
    writer.check(|| pods.engine.run(&pods.cli(pods.primary(), "smembers numbers")).lines().map(String::from).collect());
}

fn expect_waiting(pods: &Pods, ordinal: usize) {
    pods.engine.expect(&format!("docker logs server-{ordinal}"), "This volume is empty. Waiting...");
    assert!(!pods.is_ready(ordinal));
}

/// The pod's server runs, and neither has a group nor founds one.
fn expect_no_group(pods: &Pods, ordinal: usize) {
    pods.engine.expect(&format!("docker logs server-{ordinal}"), "...rekindle group tend: Waiting...");
    pods.expect(ordinal, "info replication | grep quorum_group", "quorum_group:-");
    assert!(!pods.is_ready(ordinal));
}

/// Restores the data from before the archive's `FLUSHALL`, in the archiver's pod and under TLS.
fn undo_flushall(pods: &Pods, variables: &str, login: &str) {
    let log = "docker exec archiver rekindle archive log /data/archive --command flushall";
    pods.engine.expect(log, r#"... db0 "flushall""#);
    let tls = "--cacert /etc/rekindle-tls/ca.crt --cert /etc/rekindle-tls/tls.crt --key /etc/rekindle-tls/tls.key";
    pods.engine.run(&format!(
        "docker exec {variables} archiver rekindle restore /data/archive --before $({log} | cut -d' ' -f2) \
         --into rediss://rekindle-0.rekindle-pods.default.svc.cluster.local {tls} {login}"
    ));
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

    // No pod answers when the new volume has to choose.
    pods.lose_volume(1);
    [0, 2].into_iter().for_each(|ordinal| pods.kill(ordinal));
    pods.start(1);
    pods.expect(1, "config get replicate-acl", "replicate-acl\nyes");
    [0, 2].into_iter().for_each(|ordinal| pods.start(ordinal));
    pods.expect(1, "config get replicate-acl", "replicate-acl\nno");
    pods.engine.expect("docker exec server-1 cat /data/sharing", "no");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_chart_has_the_failover_timer_of_a_group_and_its_own_other_values() {
    let Some(pods) = Pods::install("layout=quorum") else { return };
    pods.wait_until_ready();
    // But for the first, these are the values of the chart of d87494bd.
    for (option, value) in [
        ("quorum-failover-after", "700"),
        ("primary-port-timeout", "13000"),
        ("shutdown-timeout", "20"),
        ("primary-port-reads", "primary"),
        ("primary-port", "6380"),
        ("admin-port", "9121"),
        ("replicate-acl", "yes"),
    ] {
        pods.expect(1, &format!("config get {option}"), &format!("{option}\n{value}"));
    }
    pods.expect(1, "config get group", "group\nrekindle... rekindle-0.rekindle-pods... rekindle-1... rekindle-2...");
    let (has_succeeded, printed) = pods.engine.try_run("docker exec server-0 rekindle group restart");
    assert!(!has_succeeded && printed.contains("kubectl rollout restart"), "{printed}");
    // A client without an address still reaches its own pod.
    for ordinal in 0..3 {
        let own = pods.engine.run(&format!("docker exec server-{ordinal} rekindle cli info group"));
        assert!(own.contains(&format!("group_machine:rekindle-{ordinal}.")), "{own}");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_users_of_init_get_new_passwords_under_tls_and_an_admin_restores_from_their_archive() {
    let values = format!("auth.existingSecret=init,archive.enabled=true,failoverAfterMs=2000,{SECURED}");
    let Some(mut pods) = Pods::install(&values) else { return };
    pods.wait_until_ready();
    pods.engine.expect("docker exec server-0 rekindle group || true", "...there is no backup...");
    pods.engine.expect("docker exec server-0 rekindle doctor || true", "...kubectl...logs...rekindle-archiver-0...");
    pods.start_archiver();
    let cli = |words: &str| format!("docker exec server-1 rekindle cli {words}");
    pods.engine.expect(&cli("acl users"), "admin\napp\narchiver\ndefault\nmonitor\nreader\nserver");
    pods.engine.expect(&cli("acl setuser shop on '>shop' +ping"), "OK");
    pods.engine.expect("docker exec server-0 rekindle group", "...is healthy...");

    for user in ["server", "admin", "app"] {
        pods.store("init", &format!("{user}.password"), &format!("new-{user}"));
        for ordinal in 0..3 {
            pods.engine.expect(&format!("docker logs server-{ordinal}"), &format!("...a new password for {user},..."));
        }
    }
    let log_in = |password: &str| cli(&format!("--user app --pass {password} --no-auth-warning set greeting hello"));
    for password in ["app-password", "new-app"] {
        pods.engine.expect(&log_in(password), "OK");
    }
    for ordinal in (0..3).rev() {
        pods.kill(ordinal);
        pods.start(ordinal);
        pods.wait_until_ready();
    }
    pods.engine.expect(&format!("{} || true", log_in("app-password")), "...WRONGPASS...");
    pods.engine.expect(&log_in("new-app"), "OK");
    pods.engine.expect(&cli("acl dryrun shop ping"), "OK");

    pods.engine.expect(&cli("info replication | grep archive_lag_bytes"), "archive_lag_bytes:0");
    pods.engine.expect(&cli("flushall"), "OK");
    undo_flushall(&pods, "-e REDISCLI_AUTH=new-admin", "--user admin");
    pods.engine.expect(&cli("get greeting"), "hello");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn applications_come_from_the_secret_get_new_passwords_from_it_and_go_with_their_value() {
    let Some(mut pods) = Pods::install("auth.existingSecret=init") else { return };
    pods.wait_until_ready();
    pods.store("init", "orders.password", "old");
    pods.store("init", "proxy.password", "relay");
    pods.upgrade(&format!("auth.existingSecret=init,{}", super::APPLICATIONS));
    pods.roll();

    let run = |pods: &Pods, words: &str, expected: &str| {
        pods.engine.expect(&format!("docker exec server-1 rekindle {words} || true"), expected);
    };
    let as_orders =
        |password: &str, words: &str| format!("cli --user orders --pass {password} --no-auth-warning {words}");
    pods.engine.expect("docker logs server-0", "...no key mail.password...");
    run(&pods, "cli acl users", "admin\napp\narchiver\ndefault\nmonitor\norders\nproxy\nserver");
    run(&pods, &as_orders("old", "-n 15 set order 1"), "OK");
    run(&pods, &as_orders("old", "get order"), "...NOPERM...");
    run(&pods, "app", "...orders...database 15...");
    run(&pods, "app rotate orders", "...on Kubernetes the chart does that...");

    pods.store("init", "orders.password", "new");
    for password in ["new", "old"] {
        run(&pods, &as_orders(password, "-n 15 get order"), "1");
    }
    pods.roll();
    run(&pods, &as_orders("old", "ping"), "...WRONGPASS...");

    pods.upgrade("auth.existingSecret=init");
    pods.roll();
    run(&pods, &as_orders("new", "ping"), "...WRONGPASS...");
    run(&pods, "cli -n 15 get order", "1");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_secret_that_lacks_a_password_starts_no_server() {
    let Some(pods) = Pods::install("auth.existingSecret=token") else { return };
    pods.engine.expect("docker logs server-0", "The Secret needs either the key password, ...lacks server.password.");
    assert_eq!(pods.engine.run("docker wait server-0"), "1");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn voters_lose_no_write_in_a_crash_a_rolling_update_or_with_their_volumes() {
    let Some(mut pods) = Pods::install("failoverAfterMs=1000") else { return };
    pods.wait_until_ready();
    pods.engine.expect("docker exec server-0 env -u REDISCLI_AUTH redis-cli get key", "...NOAUTH...");
    let group = pods.engine.run(&pods.cli(0, "info replication | grep quorum_group"));
    let writer = start_writer(&pods);

    // The pod that founded the group fails, and comes back empty.
    pods.lose_volume(0);
    writer.wait_for_more();
    pods.start(0);
    pods.wait_until_ready();
    pods.roll();
    check(&writer, &pods);

    pods.crash_all();
    check(&writer, &pods);

    // The only copy is on a pod that is down.
    drop(writer);
    pods.expect(pods.primary(), "set last written", "OK");
    pods.expect(2, "get last", "written");
    pods.kill(2);
    (0..2).for_each(|ordinal| pods.lose_volume(ordinal));
    (0..2).for_each(|ordinal| pods.start(ordinal));
    (0..2).for_each(|ordinal| expect_no_group(&pods, ordinal));
    pods.start(2);
    pods.engine.expect("docker exec server-0 rekindle group recover rekindle-2 --yes", "...Recovered rekindle...");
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
    (1..3).for_each(|ordinal| expect_no_group(&pods, ordinal));

    pods.expect(0, "replicaof no one", "OK");
    pods.wait_until_ready();

    // A new password, by the steps of the manual.
    change_password(&pods, "server");
    pods.replace(0);
    pods.expect(pods.primary(), "info replication", "...quorum_voters_up:3...");
    pods.engine.expect("docker exec server-1 rekindle group", "...is healthy...");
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
    let writer = start_writer(&pods);
    pods.roll();
    check(&writer, &pods);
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
    pods.engine.expect("docker logs server-2 2>&1 | grep -c 'has no place'", "1");
    pods.expect(0, "get a", "CLUSTERDOWN...");
    assert!(!pods.is_ready(2));
    pods.expect(0, &format!("cluster forget {id}"), "OK");
    pods.wait_until_ready();
    pods.expect(2, "set a again", "OK");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn three_voters_become_five_and_three_again_under_a_writer() {
    let Some(mut pods) = Pods::install("failoverAfterMs=1000") else { return };
    pods.wait_until_ready();
    let writer = start_writer(&pods);
    pods.upgrade("failoverAfterMs=1000,replicas=5");
    pods.wait_until_ready();
    pods.expect(pods.primary(), "info replication", "...quorum_voters_up:5...");
    pods.replace(0);
    pods.expect(pods.primary(), "info replication", "...quorum_voters_up:5...");

    // The pod starts its command again.
    for ordinal in 0..3 {
        pods.engine
            .run(&format!("docker exec server-{ordinal} sh -c 'kill -9 $(pidof rekindle | xargs -n1 | grep -vx 1)'"));
    }
    pods.upgrade("failoverAfterMs=1000");
    pods.kill(3);
    pods.kill(4);
    pods.engine.expect("docker exec server-0 rekindle group", "...is healthy, and survives the loss of 1 machine...");
    pods.kill(2);
    check(&writer, &pods);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_archiver_follows_a_quorum_under_tls_to_a_new_primary_and_its_pod_undoes_a_flushall() {
    let Some(mut pods) = Pods::install(&format!("archive.enabled=true,failoverAfterMs=2000,{SECURED}")) else { return };
    pods.wait_until_ready();

    // The commands that the verdict advises work with the user `default` too.
    let verdict = pods.engine.try_run("docker exec server-1 rekindle group --json").1;
    let advice = verdict.split_once("rekindle cli ").unwrap().1.split('"').next().unwrap();
    pods.engine.expect(&format!("docker exec server-1 rekindle cli {advice}"), "OK");
    pods.expect(0, "config get archive-expected", "archive-expected\nyes");
    pods.engine.expect("docker exec server-1 rekindle doctor || true", "...rekindle-archiver-0...");

    pods.start_archiver();
    let is_archived =
        |pods: &Pods| pods.expect(pods.primary(), "info replication | grep archive_lag_bytes", "archive_lag_bytes:0");
    is_archived(&pods);
    pods.replace(pods.primary());
    pods.expect(pods.primary(), "set greeting hello", "OK");
    is_archived(&pods);
    pods.expect(pods.primary(), "flushall", "OK");
    undo_flushall(&pods, "", "");
    (0..3).for_each(|ordinal| pods.expect(ordinal, "get greeting", "hello"));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn each_pod_exports_that_it_expects_the_archive_until_that_is_switched_off() {
    // OpenShift chooses such a user.
    let values = "sharing=false,podSecurityContext.runAsUser=1000680000,podSecurityContext.runAsGroup=0,\
        metrics.tokenSecret=token";
    let Some(mut pods) = Pods::install(&format!("{values},archive.enabled=true")) else { return };
    let header = "--header 'Authorization: Bearer bearer'";
    let metrics =
        |ordinal| format!("docker exec server-{ordinal} wget -Y off -qO- {header} http://127.0.0.1:9121/metrics");

    pods.wait_until_ready();
    for ordinal in 0..3 {
        assert!(pods.engine.run(&metrics(ordinal)).contains("\nrekindle_archive_expected 1"));
    }

    pods.upgrade(values);
    pods.crash_all();
    for ordinal in 0..3 {
        assert!(!pods.engine.run(&metrics(ordinal)).contains("rekindle_archive_expected"));
    }
}
