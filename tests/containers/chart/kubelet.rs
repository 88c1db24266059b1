//! The layout `quorum` in a real cluster, with the chart's default timers, under a writer that goes through the Service.

use super::CHART;
use super::cluster::Cluster;
use super::writer::{connect, start_counter};
use crate::support::client::{text, texts};
use crate::support::load::Counter;
use crate::support::{missing, ours};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Instant;

const ON_ONE_NODE: &str = "antiAffinity=preferred,imagePullPolicy=Never";
const NEEDS_ROOM: &str = r"resources.limits.example\.com/room=1";

/// A release of the chart, with a writer.
struct Release<'a> {
    cluster: &'a Cluster,
    name: &'static str,
    address: String,
    user: &'static str,
    password: String,
    writer: Counter,
}

impl<'a> Release<'a> {
    /// Waits for the pods of a release that has been installed. `key` is that of the user's password in the Secret.
    fn open(cluster: &'a Cluster, name: &'static str, pods: usize, user: &'static str, key: &str) -> Self {
        cluster.await_pods(name, pods);
        let address = cluster.kubectl(&format!("get service {name} -o jsonpath={{.spec.clusterIP}}:6379"));
        let (password, service) = (cluster.secret(name, key), address.clone());
        let writer = start_counter(user, &password, move |_| Some(service.clone()));
        Self { cluster, name, address, user, password, writer }
    }

    /// The reply to a command that goes through the Service.
    fn call(&self, words: &[&str]) -> resp::Value {
        let mut client = connect(&self.address, self.user, &self.password).expect("the Service takes a connection");
        client.set_limit(crate::support::docker::LIMIT);
        client.call(words)
    }

    /// Does something to the release, waits until it is healthy with this many pods, and checks that no acknowledged write is lost.
    #[track_caller]
    fn step(&self, what: &str, pods: usize, act: impl FnOnce()) {
        let began = Instant::now();
        act();
        self.cluster.await_pods(self.name, pods);
        let verdict = format!("is healthy, and survives the loss of {} machine", pods / 2);
        self.cluster.expect(&format!("exec {}-0 -- rekindle group", self.name), &verdict);
        let writes = self.writer.check(|| texts(&self.call(&["SMEMBERS", "numbers"])));
        let (time, pause) = (began.elapsed(), self.writer.longest_pause(began));
        println!("{}: {what}: {time:.0?}, the longest pause {pause:.1?}, none of {writes} writes lost", self.name);
    }

    fn upgrade(&self, values: &str) {
        self.cluster.tools.run("helm", &["upgrade", self.name, CHART, "--reuse-values", "--set", values]);
    }

    /// The name of the primary's pod.
    fn primary(&self) -> String {
        let info = text(&self.call(&["INFO", "group"]));
        let host = info.lines().find_map(|line| line.strip_prefix("group_machine:")).expect("a server of a group");
        host.split('.').next().unwrap().to_owned()
    }

    /// Asks for an eviction, as `kubectl drain` does.
    fn evict(&self, pod: &str) -> Result<String, String> {
        let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
        std::fs::write(self.cluster.tools.folder.file("eviction.json"), eviction.to_string()).unwrap();
        let path = format!("/api/v1/namespaces/default/pods/{pod}/eviction");
        self.cluster.try_kubectl(&format!("create --raw {path} -f eviction.json"))
    }

    /// Keeps a pod away until the others have acknowledged writes.
    fn write_without(&self, pod: &str) {
        self.cluster.kubectl("cordon node");
        self.cluster.kubectl(&format!("delete pod {pod}"));
        self.writer.wait_for_more();
        self.cluster.kubectl("uncordon node");
    }

    /// Deletes the claims of pods and then the pods, as the manual says.
    fn lose_volumes(&self, pods: &[&str]) {
        let volume = |pod: &&str| format!("get pvc data-{pod} --ignore-not-found -o jsonpath={{.spec.volumeName}}");
        let before: Vec<String> = pods.iter().map(|pod| self.cluster.kubectl(&volume(pod))).collect();
        for pod in pods {
            self.cluster.kubectl(&format!("delete pvc data-{pod} --wait=false"));
        }
        self.cluster.kubectl(&format!("delete pod {}", pods.join(" ")));
        for (pod, old) in pods.iter().zip(before) {
            self.cluster.expect(&format!("get pod {pod} -o jsonpath={{..started}}"), "true");
            assert_ne!(self.cluster.kubectl(&volume(pod)), old);
        }
    }
}

/// Gives the node room for so many pods that have the value [`NEEDS_ROOM`].
fn make_room(cluster: &Cluster, pods: &str) {
    let status = json!({"status": {"capacity": {"example.com/room": pods}}});
    cluster.kubectl(&format!("patch node node --subresource status -p {status}"));
    cluster.expect(r"get node node -o jsonpath={.status.allocatable.example\.com/room}", pods);
}

/// Makes the claim of a release's first pod, with a `dump.rdb` that has the key `moved`.
fn claim_volume_with_dump(cluster: &Cluster, release: &str) {
    let old = ours(&[]);
    old.ok(&["SET", "moved", "in"]);
    old.ok(&["SAVE"]);
    std::fs::copy(old.folder.file("dump.rdb"), cluster.tools.folder.file("volumes/30/dump.rdb")).unwrap();

    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": format!("data-{release}-0")},
        "spec": {"volumeName": "volume-30", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Gi"}}},
    });
    std::fs::write(cluster.tools.folder.file("claim.json"), claim.to_string()).unwrap();
    cluster.kubectl("create -f claim.json");
    cluster.expect("get pv volume-30 -o jsonpath={.status.phase}", "Bound");
}

fn applications_cannot_reconfigure(release: &Release) {
    let url = release.cluster.secret("rekindle", "app.url");
    assert_eq!(url, format!("redis://app:{}@rekindle.default.svc:6379", release.password));
    // Only a pod can resolve the name in the URL.
    release.cluster.expect(&format!("exec rekindle-1 -- redis-cli -u {url} --no-auth-warning acl whoami"), "app");
    for words in [
        &["CONFIG", "SET", "quorum-voters", "0"][..],
        &["ACL", "SETUSER", "app", "+@all"],
        &["REPLICAOF", "NO", "ONE"],
        &["FAILOVER"],
        &["SHUTDOWN"],
    ] {
        let reply = release.call(words);
        assert!(matches!(&reply, resp::Value::Error(error) if error.starts_with(b"NOPERM")), "{words:?}: {reply:?}");
    }
    let mut client = connect(&release.address, "default", &release.password).unwrap();
    assert!(text(&client.call(&["DBSIZE"])).starts_with("NOAUTH"));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_new_release_loses_no_write_to_deletions_updates_evictions_or_lost_volumes() {
    let Some(cluster) = &Cluster::start(None) else { return };
    cluster.tools.helm(&["install", "rekindle"], ON_ONE_NODE).unwrap();
    let release = Release::open(cluster, "rekindle", 3, "app", "app.password");
    release.step("an installation", 3, || applications_cannot_reconfigure(&release));
    release.step("a deleted primary", 3, || _ = cluster.kubectl(&format!("delete pod {}", release.primary())));
    release.step("a primary that stops without a handover", 3, || {
        let primary = release.primary();
        // The command ends with the container, so its status says nothing.
        _ = cluster.try_kubectl(&format!("exec {primary} -- rekindle cli shutdown nosave now"));
        cluster.expect(&format!("get pod {primary} -o jsonpath={{..restartCount}}"), "1");
    });
    release.step("a planned failover and an eviction", 3, || {
        cluster.kubectl("exec rekindle-0 -- rekindle group failover rekindle-1");
        assert_eq!(release.primary(), "rekindle-1");
        cluster.expect("get pdb rekindle -o jsonpath={.status.disruptionsAllowed}", "1");
        release.evict("rekindle-1").unwrap();
        let complaint = release.evict("rekindle-2").unwrap_err();
        assert!(complaint.contains("disruption budget"), "{complaint}");
    });
    release.step("a rolling update", 3, || release.upgrade("config=maxmemory 200mb"));
    release.step("the primary's volume lost", 3, || release.lose_volumes(&[&release.primary()]));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn installations_of_the_last_release_keep_their_users_ports_and_writes_through_an_upgrade() {
    let Ok(released) = std::env::var("RELEASED_PROGRAM") else { return missing("RELEASED_PROGRAM") };
    let Some(cluster) = &Cluster::start(Some(&released)) else { return };
    let earlier = cluster.tools.chart_of("b235ea67");
    let users = "--from-literal=users.acl=user reader on >reader ~* +scard";
    cluster.tools.run("kubectl", &["create", "secret", "generic", "users", users]);
    for (name, values) in [("rekindle", "auth.aclSecret=users,failoverAfterMs=4000"), ("one-rekindle", "layout=single")]
    {
        let values = format!("image=released,{ON_ONE_NODE},{values}");
        cluster.tools.run("helm", &["install", name, &earlier, "--set", &values]);
    }

    let release = Release::open(cluster, "rekindle", 3, "admin", "admin.password");
    assert_eq!(text(&release.call(&["ACL", "SETUSER", "shop", "on", ">shop", "+ping"])), "OK");
    let set_up = || {
        let options =
            ["port", "primary-port", "admin-port", "quorum-failover-after", "primary-port-reads", "replicate-acl"];
        (
            release.call(&["ACL", "LIST"]),
            options.map(|option| release.call(&["CONFIG", "GET", option])),
            cluster.kubectl("get services -o jsonpath={..ports}"),
        )
    };
    let secret = || {
        let data = cluster.kubectl("get secret rekindle -o jsonpath={.data}");
        serde_json::from_str::<BTreeMap<String, String>>(&data).unwrap()
    };
    let before = set_up();
    let secret_before = secret();
    release.step("an upgrade from the earlier chart", 3, || release.upgrade("image=rekindle"));
    assert_eq!(set_up(), before);

    // The earlier chart had no token for the admin port.
    let mut secret_after = secret();
    assert!(secret_after.remove("admin.token").is_some());
    assert_eq!(secret_after, secret_before);

    release.step("two of three volumes lost", 3, || {
        // The survivor must have all writes, which only the primary has for certain.
        cluster.kubectl("exec rekindle-0 -- rekindle group failover rekindle-2");
        release.lose_volumes(&["rekindle-0", "rekindle-1"]);
        cluster.expect("exec rekindle-0 -- rekindle group recover rekindle-2 --yes", "is the primary");
    });
    drop(release);
    cluster.tools.run("helm", &["uninstall", "rekindle"]);

    let single = Release::open(cluster, "one-rekindle", 1, "default", "password");
    single.step("single of the earlier chart to quorum", 3, || single.upgrade("image=rekindle,layout=quorum"));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_release_begins_with_a_dump_expects_its_archive_and_its_voters_follow_its_pods() {
    let Some(cluster) = &Cluster::start(None) else { return };
    claim_volume_with_dump(cluster, "shop");
    make_room(cluster, "4");
    let values = format!("{ON_ONE_NODE},{NEEDS_ROOM},fullnameOverride=shop,archive.enabled=true");
    cluster.tools.helm(&["install", "shop"], &values).unwrap();

    let release = Release::open(cluster, "shop", 3, "admin", "admin.password");
    release.step("an installation on a dump", 3, || assert_eq!(text(&release.call(&["GET", "moved"])), "in"));
    assert_eq!(texts(&release.call(&["CONFIG", "GET", "replicate-acl"])), ["replicate-acl", "yes"]);

    for ordinal in 0..3 {
        let wget = r#"wget -Y off -qO- --header "Authorization: Bearer $ADMIN_TOKEN" http://127.0.0.1:9121/metrics"#;
        let metrics = cluster.tools.run("kubectl", &["exec", &format!("shop-{ordinal}"), "--", "sh", "-c", wget]);
        assert!(metrics.contains("\nrekindle_archive_expected 1"), "{metrics}");
    }

    release.step("five pods with room for four, and a rollback", 3, || {
        release.upgrade("replicas=5");
        cluster.expect("get statefulset shop -o jsonpath={.status.readyReplicas}", "4");
        cluster.expect("exec shop-0 -- cat /etc/rekindle/group.conf", "shop-4");
        cluster.tools.run("helm", &["rollback", "shop"]);
        cluster.kubectl("delete pvc data-shop-3 data-shop-4 --timeout 90s");
    });
    release.step("the next stop", 3, || release.write_without("shop-2"));

    make_room(cluster, "5");
    let first_three = || cluster.kubectl("get pods shop-0 shop-1 shop-2 -o jsonpath={.items[*].metadata.uid}");
    let before = first_three();
    release.step("three pods to five", 5, || release.upgrade("replicas=5"));
    release.step("five pods to three, without the primary", 3, || {
        cluster.kubectl("exec shop-0 -- rekindle group failover shop-4");
        release.upgrade("replicas=3");
    });
    assert_eq!(first_three(), before);
    release.step("the next stop", 3, || release.write_without("shop-1"));
}
