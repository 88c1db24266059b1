//! The Helm chart: what it renders, what a real API server makes of that, and its pods' commands in containers.
//!
//! `.ci/kubernetes` installs the tools. `kubelet.rs` has a real cluster, for the layout `quorum`. For the others `pods.rs` stands in for it.

mod api_server;
mod cluster;
mod drill;
mod kubelet;
mod layouts;
mod pods;
mod script;
mod sidecar;
mod writer;

use crate::support::docker::ROOT;
use crate::support::session::expect;
use crate::support::shell::Shell;
use crate::support::{Folder, free_port, missing};
use base::rights::Role;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/helm/rekindle");
const LAYOUTS: [&str; 4] = ["quorum", "single", "sentinel", "cluster"];
const APPLICATIONS: &str = "applications.orders.database=15,applications.mail.prefix=mail:,\
    applications.reports.database=15,applications.reports.readOnly=true";
/// Values that switch on all that is optional.
const EVERYTHING: &str = "auth.existingSecret=login,auth.aclSecret=users,tls.existingSecret=certificate,tls.authClients=true,\
    metrics.tokenSecret=token,metrics.serviceMonitor.enabled=true,metrics.rules.enabled=true,config=maxmemory 100mb,\
    antiAffinity=preferred,zones=true,nodeSelector.disk=fast,tolerations[0].operator=Exists,imagePullSecrets[0].name=registry,\
    archive.enabled=true,archive.destination=s3://backups/shop,archive.existingSecret=store,archive.extraArgs[0]=--virtual-hosted,\
    mesh=istio-ambient,openShift=true,networkPolicy.extraPorts[0]=8080,service.type=LoadBalancer,\
    service.ipFamilyPolicy=PreferDualStack,service.ipFamilies[0]=IPv4,service.loadBalancerSourceRanges[0]=192.0.2.0/24,\
    podLabels.team=shop,podAnnotations.team=shop,persistence.storageClass=fast,networkPolicy.from[0].podSelector.matchLabels.team=shop";

/// The programs, with settings of their own: they know no cluster but the one that a test starts at `port`.
struct Tools {
    bin: PathBuf,
    folder: Folder,
    port: u16,
}

impl Tools {
    fn find() -> Option<Self> {
        let default = || Path::new(&std::env::var_os("HOME").unwrap_or_default()).join(".cache/kubernetes-tools");
        let bin = std::env::var_os("KUBERNETES_TOOLS").map_or_else(default, PathBuf::from).join("bin");
        if !["helm", "kubectl", "kube-apiserver", "kube-controller-manager", "etcd", "kubelet", "coredns"]
            .iter()
            .all(|name| bin.join(name).exists())
        {
            missing("the tools of .ci/kubernetes");
            return None;
        }
        let (folder, port) = (Folder::new(), free_port());
        let settings = serde_json::json!({
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "clusters": [{"name": "test", "cluster": {"server": format!("https://127.0.0.1:{port}"), "insecure-skip-tls-verify": true}}],
            "users": [{"name": "test", "user": {"token": "test"}}],
        });
        std::fs::write(folder.file("kubeconfig"), settings.to_string()).unwrap();
        Some(Self { bin, folder, port })
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.bin.join(program));
        command.env_clear().env("HOME", self.folder.path()).env("KUBECONFIG", self.folder.file("kubeconfig"));
        command.current_dir(self.folder.path());
        command
    }

    /// What a program prints, or its complaint.
    fn try_run(&self, program: &str, words: &[&str]) -> Result<String, String> {
        let output = self.command(program).args(words).output().unwrap();
        let [printed, complaint] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        if output.status.success() { Ok(printed) } else { Err(printed + &complaint) }
    }

    #[track_caller]
    fn run(&self, program: &str, words: &[&str]) -> String {
        self.try_run(program, words).unwrap_or_else(|complaint| panic!("{program} {words:?}: {complaint}"))
    }

    /// Runs helm on the chart, with values as `--set` takes them.
    fn helm(&self, words: &[&str], values: &str) -> Result<String, String> {
        self.try_run("helm", &[words, &[CHART, "--set", "image=rekindle", "--set", values]].concat())
    }

    /// The objects of the release `rekindle`.
    fn render(&self, values: &str) -> Vec<Value> {
        self.parse(&self.helm(&["template", "rekindle"], values).unwrap())
    }

    /// Unpacks the chart of this commit, and returns its path.
    fn chart_of(&self, commit: &str) -> String {
        let unpack = format!("git -C '{ROOT}' archive {commit} deploy | tar -x");
        let status =
            Command::new("bash").args(["-o", "pipefail", "-c", &unpack]).current_dir(self.folder.path()).status();
        assert!(status.unwrap().success());
        self.folder.file("deploy/helm/rekindle")
    }

    /// Writes the chart `shop`, which has a chart as a dependency under each of these names. A value switches each on.
    fn write_parent(&self, chart: &str, names: &[&str]) {
        let packages = self.folder.file("shop/charts");
        _ = std::fs::remove_dir_all(&packages);
        self.run("helm", &["package", chart, "--destination", &packages]);

        let dependency =
            |name| json!({"name": "rekindle", "version": "*", "alias": name, "condition": format!("{name}.enabled")});
        let dependencies: Vec<Value> = names.iter().map(dependency).collect();
        let parent = json!({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": dependencies});
        std::fs::write(self.folder.file("shop/Chart.yaml"), parent.to_string()).unwrap();

        let values: String = names.iter().map(|name| format!("{name}: {{image: rekindle}}\n")).collect();
        std::fs::write(self.folder.file("shop/values.yaml"), values).unwrap();
    }

    fn parse(&self, yaml: &str) -> Vec<Value> {
        std::fs::write(self.folder.file("all.yaml"), yaml).unwrap();
        let json =
            self.run("kubectl", &["patch", "--local", "-f", "all.yaml", "--type=merge", "-p", "{}", "-o", "json"]);
        serde_json::Deserializer::from_str(&json).into_iter().map(Result::unwrap).collect()
    }
}

#[test]
fn the_charts_users_have_the_rights_of_those_of_init() {
    let roles = Role::ALL.into_iter().filter(|role| ![Role::Sentinel, Role::Proxy].contains(role));
    let table: String = roles.map(|role| format!("{} {}\n", role.user(), role.rules())).collect();
    assert_eq!(std::fs::read_to_string(format!("{CHART}/files/rights")).unwrap(), table);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_charts_applications_have_the_rights_of_those_of_the_tool_and_their_own_urls() {
    let Some(tools) = Tools::find() else { return };
    let objects = tools.render(APPLICATIONS);
    let data_of = |kind: &str| {
        let is_meant = |object: &&Value| object["kind"] == kind && object["metadata"]["name"] == "rekindle";
        &objects.iter().find(is_meant).unwrap()["data"]
    };

    let mut table = format!("proxy {}\n", Role::Proxy.rules());
    for (name, database, prefix, is_read_only) in
        [("mail", 0, "mail:", false), ("orders", 15, "", false), ("reports", 15, "", true)]
    {
        table += &format!("{name} {}\n", base::rights::of_application(database, prefix, is_read_only));
    }
    assert_eq!(data_of("ConfigMap")["optional-users"], table);

    let shell = Shell::start();
    for (key, url) in [
        ("orders.url", "redis://orders:...@rekindle.default.svc:6379/15"),
        ("orders.proxy.url", "redis://orders:...@127.0.0.1:6378/15"),
        ("mail.proxy.url", "redis://mail:...@127.0.0.1:6378"),
    ] {
        expect(&shell, &format!("echo {} | base64 -d", data_of("Secret")[key]), url);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn every_layout_passes_helm_lint() {
    let Some(tools) = Tools::find() else { return };
    for layout in LAYOUTS {
        tools.helm(&["lint", "--strict"], &format!("layout={layout}")).unwrap();
        tools.helm(&["lint", "--strict"], &format!("layout={layout},{EVERYTHING}")).unwrap();
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn values_that_cannot_work_are_refused_with_their_name() {
    let Some(tools) = Tools::find() else { return };
    for (values, cause) in [
        ("image=", "Set image"),
        ("replicas=2", "replicas"),
        ("replica=3", "replica"),
        ("layout=standalone", "layout"),
        ("config=maxmemory 1gb\n  ReplicaOf elsewhere 6379", "the option ReplicaOf"),
        ("config=appendonly no", "the option appendonly"),
        ("config=replicate-acl yes", "the option replicate-acl"),
        ("config=group shop a b c", "the option group"),
        ("sharing=sometimes", "sharing"),
        ("localReads=true,sharing=false", "localReads needs sharing"),
        ("localReads=true,layout=cluster", "localReads needs sharing"),
        ("tls.authClients=true", "needs tls.existingSecret"),
        ("archive.enabled=true,archive.destination=s3://backups", "needs archive.existingSecret"),
        ("archive.destination=s3://key:secret@backups", "destination"),
        ("applications.a.database=1,layout=single", "applications needs the layout quorum"),
        ("applications.admin.database=1", "the name admin"),
        ("applications.a.database=1,applications.b.database=1", "overlaps"),
        ("applications.a.prefix=m,applications.b.prefix=mail", "overlaps"),
        ("applications.a.prefix=m*", "prefix"),
        ("applications.a.readOnly=true", "database"),
        ("mesh=consul", "mesh"),
        ("fullnameOverride=Shop", "fullnameOverride"),
        ("service.loadBalancerSourceRanges[0]=192.0.2.0/24", "needs service.type=LoadBalancer"),
        ("drainSeconds=50", "terminationGracePeriodSeconds"),
    ] {
        let complaint = tools.helm(&["template", "rekindle"], values).unwrap_err();
        assert!(complaint.contains(cause), "{values}: {complaint}");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn sidecars_volumes_an_account_and_another_key_reach_the_pods() {
    let Some(tools) = Tools::find() else { return };
    let objects = tools.render(
        "sidecars[0].name=agent,extraVolumes[0].name=more,extraVolumeMounts[0].name=more,serviceAccount.create=true,\
        auth.existingSecret=login,auth.existingSecretPasswordKey=redis-password",
    );
    let of_kind = |kind: &str| objects.iter().find(|object| object["kind"] == kind).unwrap();
    let pod = &of_kind("StatefulSet")["spec"]["template"]["spec"];
    let has = |list: &Value, name: &str| list.as_array().unwrap().iter().any(|item| item["name"] == name);
    assert!(
        has(&pod["containers"], "agent")
            && has(&pod["volumes"], "more")
            && has(&pod["containers"][0]["volumeMounts"], "more")
    );
    assert_eq!([&pod["serviceAccountName"], &of_kind("ServiceAccount")["metadata"]["name"]], ["rekindle"; 2]);
    assert!(pod["containers"][0]["env"].to_string().contains(r#""key":"redis-password""#));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_pods_and_prometheus_get_the_same_token_without_any_value() {
    let Some(tools) = Tools::find() else { return };
    let objects = tools.render("layout=sentinel,metrics.serviceMonitor.enabled=true");
    let of_kind = |kind: &str| objects.iter().find(|object| object["kind"] == kind).unwrap();
    assert!(of_kind("Secret")["data"]["admin.token"].as_str().is_some_and(|token| token.len() > 32));

    let key = json!({"name": "rekindle", "key": "admin.token"});
    for number in 0..2 {
        assert_eq!(of_kind("ServiceMonitor")["spec"]["endpoints"][number]["authorization"]["credentials"], key);
        let variables = &of_kind("StatefulSet")["spec"]["template"]["spec"]["containers"][number]["env"];
        let token = variables.as_array().unwrap().iter().find(|variable| variable["name"] == "ADMIN_TOKEN").unwrap();
        let source = &token["valueFrom"]["secretKeyRef"];
        assert_eq!([&source["name"], &source["key"]], [&key["name"], &key["key"]]);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn servers_and_sentinels_share_a_group_name_that_no_other_release_has() {
    let Some(tools) = Tools::find() else { return };
    let mut names = BTreeSet::new();
    for (release, namespace) in [("shop", "live"), ("shop", "drill"), ("mail", "live")] {
        let text = tools.helm(&["template", release, "--namespace", namespace], "layout=sentinel").unwrap();
        let own: Vec<&str> = text.lines().filter_map(|line| line.trim().strip_prefix("group-name ")).collect();
        assert!(own.len() == 2 && own[0] == own[1] && names.insert(own[0].to_owned()), "{own:?}");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_parent_chart_switches_it_on_and_off() {
    let Some(tools) = Tools::find() else { return };
    std::fs::create_dir_all(tools.folder.file("shop/charts")).unwrap();
    tools.run("helm", &["package", CHART, "--destination", "shop/charts"]);
    let parent = "{apiVersion: v2, name: shop, version: 1.0.0, dependencies: [{name: rekindle, version: '*', condition: rekindle.enabled}]}";
    std::fs::write(tools.folder.file("shop/Chart.yaml"), parent).unwrap();
    for is_enabled in [true, false] {
        let values = format!("rekindle.image=rekindle,rekindle.enabled={is_enabled}");
        assert_eq!(
            tools.run("helm", &["template", "shop", "shop", "--set", &values]).contains("StatefulSet"),
            is_enabled
        );
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_archiver_gets_its_keys_from_a_secret_and_no_service_leads_to_it() {
    let Some(tools) = Tools::find() else { return };
    assert!(!tools.helm(&["template", "rekindle"], "layout=quorum").unwrap().contains("rekindle-archiver"));
    let objects = tools.render(EVERYTHING);
    let pod =
        &objects.iter().find(|object| object["metadata"]["name"] == "rekindle-archiver").unwrap()["spec"]["template"];
    assert_eq!(pod["spec"]["containers"][0]["envFrom"][0]["secretRef"]["name"], "store");
    let selects = |selector: &Value| {
        selector.as_object().unwrap().iter().all(|(label, value)| pod["metadata"]["labels"][label] == *value)
    };
    let of_kind =
        |kind: &'static str| objects.iter().filter(move |object| object["kind"] == kind).map(|object| &object["spec"]);
    assert!(!of_kind("Service").any(|service| selects(&service["selector"])));
    assert!(!of_kind("PodDisruptionBudget").any(|budget| selects(&budget["selector"]["matchLabels"])));
    let admitted = of_kind("NetworkPolicy").next().unwrap()["ingress"][0]["from"].as_array().unwrap();
    assert!(admitted.iter().any(|peer| selects(&peer["podSelector"]["matchLabels"])));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_new_size_of_a_quorum_restarts_no_pod() {
    let Some(tools) = Tools::find() else { return };
    let templates = |replicas: u8| -> Vec<Value> {
        let objects = tools.render(&format!("archive.enabled=true,replicas={replicas}"));
        let sets = objects.iter().filter(|object| object["kind"] == "StatefulSet");
        sets.map(|set| set["spec"]["template"].clone()).collect()
    };

    assert_eq!(templates(3).len(), 2);
    assert_eq!(templates(3), templates(5));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn two_aliases_share_no_name_and_select_only_their_own_pods() {
    let Some(tools) = Tools::find() else { return };
    tools.write_parent(CHART, &["cache", "jobs"]);
    let template = |values: &str| tools.try_run("helm", &["template", "shop", "shop", "--set", values]);

    let secrets = "cache.auth.existingSecret=a,jobs.auth.existingSecret=b";
    assert!(template(secrets).unwrap_err().contains("fullnameOverride"));

    for (values, expected) in [
        ("cache.enabled=true", ["shop-cache", "shop-jobs"]),
        (&format!("{secrets},jobs.fullnameOverride=rekindle"), ["shop-rekindle", "rekindle"]),
    ] {
        let objects = tools.parse(&template(values).unwrap());
        let names: BTreeSet<String> =
            objects.iter().map(|object| format!("{} {}", object["kind"], object["metadata"]["name"])).collect();
        assert_eq!(names.len(), objects.len());

        for name in expected {
            let is_service = |object: &&Value| object["kind"] == "Service" && object["metadata"]["name"] == name;
            let selector = objects.iter().find(is_service).unwrap()["spec"]["selector"].as_object().unwrap();
            let is_selected = |set: &&Value| {
                selector.iter().all(|(label, value)| set["spec"]["template"]["metadata"]["labels"][label] == *value)
            };
            let selected: Vec<&Value> =
                objects.iter().filter(is_selected).map(|set| &set["metadata"]["name"]).collect();
            assert_eq!(selected, [name]);
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn meshes_openshift_and_load_balancers_get_their_settings() {
    let Some(tools) = Tools::find() else { return };
    let rendered = |values: &str, kind: &str| {
        let is_it = |object: &Value| object["kind"] == kind && object["metadata"]["name"] == "rekindle";
        tools.render(values).into_iter().find(is_it).unwrap()["spec"].to_string()
    };

    for (values, kind, text) in [
        ("mesh=istio-ambient", "NetworkPolicy", r#"{"port":15008}"#),
        ("mesh=linkerd", "NetworkPolicy", r#"{"port":4143}"#),
        ("mesh=linkerd", "StatefulSet", r#"proxy-wait-before-exit-seconds":"30""#),
        ("mesh=istio,drainSeconds=10", "StatefulSet", r#"terminationDrainDuration\":\"35s"#),
        (EVERYTHING, "NetworkPolicy", r#"{"port":8080}"#),
        (EVERYTHING, "Service", r#""ipFamilyPolicy":"PreferDualStack""#),
        (EVERYTHING, "Service", r#""loadBalancerSourceRanges":["192.0.2.0/24"]"#),
    ] {
        assert!(rendered(values, kind).contains(text) && !rendered("mesh=none", kind).contains(text), "{text}");
    }

    let all = tools.helm(&["template", "rekindle"], "openShift=true,archive.enabled=true").unwrap();
    assert!(
        all.contains("runAsNonRoot") && !["runAsUser", "runAsGroup", "fsGroup:"].iter().any(|key| all.contains(key))
    );
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_published_chart_names_the_image_of_its_release() {
    let Some(tools) = Tools::find() else { return };
    let pack = |version: &str| {
        let mut command = tools.command(&format!("{ROOT}/.ci/release-chart"));
        command.env("PATH", format!("{}:/usr/bin:/bin", tools.bin.display()));
        command.args([version, "example.com/rekindle", "."]).output().unwrap().status.success()
    };

    let version = env!("CARGO_PKG_VERSION");
    assert!(pack(version) && !pack("0.0.1"));
    let objects = tools.run("helm", &["template", "rekindle", &format!("rekindle-{version}.tgz")]);
    assert!(objects.contains(&format!(r#"image: "example.com/rekindle:{version}""#)));
}
