//! Installs and upgrades of the chart on a real kube-apiserver with its etcd. Nothing runs the pods.

use super::{CHART, EVERYTHING, LAYOUTS, Tools};
use crate::support::certificates::Certificates;
use crate::support::docker::LIMIT;
use crate::support::{Killed, free_port, holds_within, wait_until};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::net::TcpStream;

struct ApiServer {
    _processes: [Killed; 2],
    tools: Tools,
}

impl ApiServer {
    fn start() -> Option<Self> {
        let tools = Tools::find()?;
        let spawn = |program: &str, options: &str| {
            let (log, mut command) = (File::create(tools.folder.file(program)).unwrap(), tools.command(program));
            command.args(options.split_whitespace()).stdout(log.try_clone().unwrap()).stderr(log);
            sys::child::end_with_this_thread(&mut command);
            Killed(command.spawn().unwrap())
        };
        let [clients, peers] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_port()));
        let etcd = spawn(
            "etcd",
            &format!(
                "--data-dir data --listen-client-urls {clients} --advertise-client-urls {clients} --listen-peer-urls {peers}
                --initial-advertise-peer-urls {peers} --initial-cluster default={peers}"
            ),
        );
        fs::copy(Certificates::new().file("all.key"), tools.folder.file("accounts.key")).unwrap();
        fs::write(tools.folder.file("tokens"), "test,test,test,system:masters").unwrap();
        // No controller makes the service accounts that the plugin would demand.
        let server = spawn(
            "kube-apiserver",
            &format!(
                "--etcd-servers {clients} --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --secure-port {} --cert-dir .
                --endpoint-reconciler-type none --service-cluster-ip-range 192.0.2.0/24 --token-auth-file tokens
                --service-account-issuer test --service-account-key-file accounts.key --service-account-signing-key-file accounts.key
                --disable-admission-plugins ServiceAccount",
                tools.port
            ),
        );
        let is_ready = holds_within(LIMIT, || {
            TcpStream::connect(("127.0.0.1", tools.port)).is_ok()
                && tools.try_run("kubectl", &["get", "--raw", "/readyz"]).is_ok()
        });
        assert!(is_ready, "{}", fs::read_to_string(tools.folder.file("kube-apiserver")).unwrap());
        Some(Self { _processes: [server, etcd], tools })
    }

    #[track_caller]
    fn kubectl(&self, line: &str) -> String {
        self.tools.run("kubectl", &line.split(' ').collect::<Vec<_>>())
    }

    #[track_caller]
    fn create(&self, object: &Value) {
        fs::write(self.tools.folder.file("object.json"), object.to_string()).unwrap();
        self.kubectl("create --validate=strict -f object.json");
    }

    /// Stand-ins for the Prometheus operator's kinds, which accept any fields.
    fn define_monitoring(&self) {
        for (kind, plural) in [("ServiceMonitor", "servicemonitors"), ("PrometheusRule", "prometheusrules")] {
            let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
            self.create(&json!({
                "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
                "metadata": {"name": format!("{plural}.monitoring.coreos.com")},
                "spec": {
                    "group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                    "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
                },
            }));
        }
        self.kubectl("wait --for condition=established --timeout 90s crd --all");
    }

    /// Creates the first pod of a StatefulSet, as its controller would. Only a pod is checked in full, and against the security standard.
    fn create_first_pod(&self, name: &str) {
        let set: Value = serde_json::from_str(&self.kubectl(&format!("get statefulset {name} -o json"))).unwrap();
        let mut pod = set["spec"]["template"].clone();
        (pod["apiVersion"], pod["kind"]) = ("v1".into(), "Pod".into());
        pod["metadata"]["name"] = format!("{name}-0").into();
        let volume = set["spec"]["volumeClaimTemplates"][0]["metadata"]["name"].as_str().unwrap();
        let claim = json!({"name": volume, "persistentVolumeClaim": {"claimName": format!("{volume}-{name}-0")}});
        pod["spec"]["volumes"].as_array_mut().unwrap().push(claim);
        self.create(&pod);
    }
}

fn installs_every_layout(api: &ApiServer) {
    api.define_monitoring();
    api.kubectl("label namespace default pod-security.kubernetes.io/enforce=restricted");
    for layout in LAYOUTS {
        for (release, more) in [(layout.to_owned(), "replicas=3"), (format!("{layout}-full"), EVERYTHING)] {
            api.tools.helm(&["install", &release], &format!("layout={layout},{more}")).unwrap();
            api.create_first_pod(&format!("{release}-rekindle"));
        }
        api.create_first_pod(&format!("{layout}-full-rekindle-archiver"));
    }
}

fn refuses_upgrades_that_endanger_data(api: &ApiServer) {
    api.create(&json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-single-rekindle-2"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }));
    for (release, values, cause) in [
        ("quorum", "layout=single", "cannot change from quorum to single"),
        ("sentinel", "layout=sentinel,replicas=5", "has 3 pods"),
        ("quorum", "persistence.size=16Gi", "--cascade=orphan"),
        ("quorum", "tls.existingSecret=certificate", "cannot turn TLS on or off"),
        ("quorum", "auth.existingSecret=login", "between the user default and the users of rekindle init"),
        ("quorum", "clusterDomain=example", "clusterDomain cannot change"),
        ("quorum", "fullnameOverride=other", "cannot change from quorum-rekindle to other"),
        ("cluster", "layout=cluster,cluster.shards=4", "has 6 pods"),
        ("single", "layout=quorum", "data-single-rekindle-2 is left from an earlier group"),
    ] {
        let complaint = api.tools.helm(&["upgrade", release], values).unwrap_err();
        assert!(complaint.contains(cause), "{values}: {complaint}");
    }
    api.kubectl(r#"patch pvc data-single-rekindle-2 -p {"metadata":{"finalizers":null}}"#);
    api.kubectl("delete pvc data-single-rekindle-2");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_real_api_server_takes_every_layout_and_only_safe_upgrades() {
    let Some(api) = ApiServer::start() else { return };
    installs_every_layout(&api);
    refuses_upgrades_that_endanger_data(&api);

    let password = || api.kubectl("get secret single-rekindle -o jsonpath={.data.password}");
    let before = password();
    api.tools.helm(&["upgrade", "single"], "layout=quorum").unwrap();
    assert_eq!(api.kubectl("get statefulset single-rekindle -o jsonpath={.spec.replicas}"), "3");
    assert!(!before.is_empty() && password() == before);

    let secret = || api.kubectl("get secret quorum-rekindle -o jsonpath={.data}");
    let before = secret();
    assert!(before.contains(r#""app.url""#) && !before.contains(r#""password""#), "{before}");
    api.tools.helm(&["upgrade", "quorum"], "replicas=5").unwrap();
    assert_eq!(secret(), before);
    // No garbage collector runs here, so a plain deletion leaves the pods, as `--cascade=orphan` does in a real cluster.
    api.kubectl("delete statefulset quorum-rekindle");
    api.tools.helm(&["upgrade", "quorum"], "replicas=5,persistence.size=16Gi").unwrap();
    assert_eq!(api.kubectl("get statefulset quorum-rekindle -o jsonpath={..requests.storage}"), "16Gi");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn an_upgrade_stops_no_further_pod_while_the_first_is_not_ready() {
    let Some(api) = ApiServer::start() else { return };
    let mut command = api.tools.command("kube-controller-manager");
    command.args("--kubeconfig kubeconfig --controllers statefulset --leader-elect=false --secure-port 0".split(' '));
    sys::child::end_with_this_thread(command.stderr(File::create(api.tools.folder.file("controller")).unwrap()));
    let _controller = Killed(command.spawn().unwrap());
    // No node has these pods, so one that is deleted is gone at once. The test sets their readiness in the kubelet's place.
    let uid = |ordinal: usize| {
        api.kubectl(&format!("get pod rekindle-{ordinal} --ignore-not-found -o jsonpath={{.metadata.uid}}"))
    };
    let mark = |ordinal: usize, is_ready: &str| {
        wait_until(LIMIT, || !uid(ordinal).is_empty());
        let ready = json!({"type": "Ready", "status": is_ready, "lastTransitionTime": "2020-01-01T00:00:00Z"});
        let status = json!({"status": {"phase": "Running", "conditions": [ready]}});
        api.kubectl(&format!("patch pod rekindle-{ordinal} --subresource status -p {status}"));
    };
    let upgrade = |values: &str| api.tools.helm(&["upgrade", "rekindle"], values);
    api.tools.helm(&["install", "rekindle"], "replicas=3").unwrap();
    for (ordinal, is_ready) in ["False", "True", "True"].into_iter().enumerate() {
        mark(ordinal, is_ready);
    }
    let before = [0, 1, 2].map(uid);
    let complaint = upgrade("image=second").unwrap_err();
    assert!(complaint.contains("rekindle-0 is not ready"), "{complaint}");

    // The steps of the manual.
    upgrade("image=second,updateStrategy=OnDelete").unwrap();
    wait_until(LIMIT, || api.kubectl("get statefulset rekindle -o jsonpath={.status.observedGeneration}") == "2");
    api.kubectl("delete pod rekindle-0");
    mark(0, "True");
    assert_eq!([1, 2].map(uid), before[1..]);
    upgrade("image=second").unwrap();
    for ordinal in [2, 1] {
        wait_until(LIMIT, || uid(ordinal) != before[ordinal]);
        assert!(ordinal == 1 || uid(1) == before[1]);
        mark(ordinal, "True");
    }
    assert_eq!(api.kubectl("get pods -o jsonpath={.items[*].spec.containers[0].image}"), "second second second");

    // Five voters become three only while no other pod is down, or is about to be replaced.
    let staying = [0, 1, 2].map(uid);
    upgrade("image=second,replicas=5").unwrap();
    mark(3, "True");
    mark(4, "True");
    assert!(upgrade("image=third").unwrap_err().contains("an upgrade of its own"));
    mark(2, "False");
    assert!(upgrade("image=second").unwrap_err().contains("rekindle-2 is not ready"));
    mark(2, "True");
    upgrade("image=second").unwrap();
    wait_until(LIMIT, || uid(3).is_empty());
    assert_eq!([0, 1, 2].map(uid), staying);

    // Without the chart's check the controller does stop another pod.
    mark(0, "False");
    let last = uid(2);
    api.kubectl("rollout restart statefulset/rekindle");
    wait_until(LIMIT, || uid(2) != last);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_new_dependency_gets_the_users_of_init_and_existing_ones_keep_their_names_and_users() {
    let Some(api) = ApiServer::start() else { return };
    let deploy = |release: &str, values: &str| {
        api.tools.run("helm", &["upgrade", "--install", release, "shop", "--set", values]);
    };
    let secret = |name: &str| api.kubectl(&format!("get secret {name} -o jsonpath={{.data}}"));
    let sets = || api.kubectl("get statefulsets -o jsonpath={.items[*].metadata.name}");

    // The earlier chart gives an alias the plain name, and a late dependency the user `default`.
    api.tools.write_parent(&api.tools.chart_of("884a0ff6"), &["cache"]);
    deploy("shop", "cache.enabled=false");
    deploy("shop", "cache.enabled=true");
    let before = secret("shop-rekindle");
    assert!(before.contains(r#""password""#), "{before}");

    api.tools.write_parent(CHART, &["cache", "jobs"]);
    for values in ["jobs.enabled=true", "jobs.auth.existingSecret=shop-jobs"] {
        deploy("shop", values);
        assert_eq!(sets(), "shop-jobs shop-rekindle");

        // The earlier chart had no token for the admin port.
        let mut after: Value = serde_json::from_str(&secret("shop-rekindle")).unwrap();
        assert!(after.as_object_mut().unwrap().remove("admin.token").is_some());
        assert_eq!(after, serde_json::from_str::<Value>(&before).unwrap());
    }

    api.tools.write_parent(CHART, &["rekindle"]);
    deploy("mail", "rekindle.enabled=false");
    deploy("mail", "rekindle.enabled=true");
    for keys in ["shop-jobs", "mail-rekindle"].map(secret) {
        assert!(keys.contains(r#""app.url""#) && !keys.contains(r#""password""#), "{keys}");
    }
}
