//! Stands in for the kubelet and the StatefulSet's controller: it runs the rendered pods in Docker, with their commands, variables,
//! mounts, user and readiness probes. As in Kubernetes, a pod keeps its name and its volume, and gets a new address at each start.

use super::Tools;
use crate::support::certificates::Certificates;
use crate::support::docker::{Engine, LIMIT};
use crate::support::holds_within;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// It has characters that mean something to a shell or in a configuration file.
pub const PASSWORD: &str = r#"a "b" \n #c $d"#;
/// The values that name this file's Secrets for TLS, users and the admin port.
pub const SECURED: &str =
    "tls.existingSecret=certificate,tls.authClients=true,auth.aclSecret=users,metrics.tokenSecret=token";

/// The address of each pod that runs, by its ordinal.
pub type Addresses = Arc<Mutex<BTreeMap<usize, String>>>;

pub struct Pods {
    pub engine: Engine,
    pub addresses: Addresses,
    tools: Tools,
    objects: Vec<Value>,
    starts: u8,
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text"))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("{value} is no list"))
}

fn named<'a>(items: &'a Value, name: &Value) -> Option<&'a Value> {
    list(items).iter().find(|item| item["name"] == *name)
}

/// The words of a command, for a shell.
fn quoted(words: &Value) -> String {
    list(words).iter().map(|word| format!("'{}' ", text(word))).collect()
}

impl Pods {
    /// Renders the chart with these values, and starts all pods.
    pub fn install(values: &str) -> Option<Self> {
        let (tools, engine) = (Tools::find()?, Engine::start()?);
        engine.run("docker network create --subnet 172.30.0.0/24 pods");
        let mut pods = Self { engine, tools, addresses: Addresses::default(), objects: Vec::new(), starts: 0 };
        let certificates = Certificates::new();
        for (key, file) in [("tls.crt", "all.crt"), ("tls.key", "all.key"), ("ca.crt", "ca.crt")] {
            pods.store("certificate", key, &fs::read_to_string(certificates.file(file)).unwrap());
        }
        pods.store("login", "password", PASSWORD);
        for user in ["server", "admin", "app", "archiver", "monitor"] {
            // As in the files of `rekindle init`, a newline follows.
            pods.store("init", &format!("{user}.password"), &format!("{user}-password\n"));
        }
        pods.store("users", "users.acl", "user reader on >reader ~* +get");
        pods.store("token", "token", "bearer");
        pods.upgrade(values);
        Some(pods)
    }

    /// Writes one key of a ConfigMap or a Secret.
    pub fn store(&self, object: &str, key: &str, value: &str) {
        fs::create_dir_all(self.tools.folder.file(object)).unwrap();
        fs::write(self.tools.folder.file(&format!("{object}/{key}.next")), value).unwrap();
        // A running shell keeps reading its old script.
        let path = self.tools.folder.file(&format!("{object}/{key}"));
        fs::rename(format!("{path}.next"), path).unwrap();
    }

    /// Renders the chart again, and starts the pods that are new.
    pub fn upgrade(&mut self, values: &str) {
        self.objects = self.tools.render(&format!("auth.existingSecret=login,drainSeconds=0,{values}"));
        for (key, value) in self.object("ConfigMap")["data"].as_object().unwrap() {
            self.store("rekindle", key, text(value));
        }
        let running = self.addresses.lock().unwrap().len();
        (running..self.count()).for_each(|ordinal| self.start(ordinal));
    }

    fn object(&self, kind: &str) -> &Value {
        self.objects.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == "rekindle").unwrap()
    }

    fn spec(&self) -> &Value {
        &self.object("StatefulSet")["spec"]["template"]["spec"]
    }

    pub fn count(&self) -> usize {
        self.object("StatefulSet")["spec"]["replicas"].as_u64().unwrap() as usize
    }

    /// The port of the pods behind the first port of the main Service.
    pub fn service_port(&self) -> u16 {
        let name = &self.object("Service")["spec"]["ports"][0]["targetPort"];
        named(&self.spec()["containers"][0]["ports"], name).unwrap()["containerPort"].as_u64().unwrap() as u16
    }

    fn variable(&self, variable: &Value, ordinal: usize, address: &str) -> String {
        let (field, secret) = (&variable["valueFrom"]["fieldRef"]["fieldPath"], &variable["valueFrom"]["secretKeyRef"]);
        let value = match field.as_str() {
            None if secret.is_null() => text(&variable["value"]).to_owned(),
            Some("metadata.name") => format!("rekindle-{ordinal}"),
            Some("metadata.labels['topology.kubernetes.io/zone']") => format!("zone-{}", ordinal % 3),
            Some("status.podIP") => address.to_owned(),
            _ => {
                let file = self.tools.folder.path().join(text(&secret["name"])).join(text(&secret["key"]));
                if secret["optional"] == true && !file.exists() {
                    return String::new();
                }
                fs::read_to_string(file).unwrap()
            }
        };
        format!("-e '{}={value}' ", text(&variable["name"]))
    }

    fn mount(&self, spec: &Value, mount: &Value, ordinal: usize) -> String {
        let path = text(&mount["mountPath"]);
        let Some(volume) = named(&spec["volumes"], &mount["name"]) else {
            return format!("-v {}-{ordinal}:{path} ", text(&mount["name"]));
        };
        if let Some(folder) = volume["hostPath"]["path"].as_str() {
            return format!("-v {folder}:{path} ");
        }
        match volume["configMap"]["name"].as_str().or(volume["secret"]["secretName"].as_str()) {
            Some(object) => format!("-v {}:{path}:ro ", self.tools.folder.file(object)),
            None => format!("--tmpfs {path}:mode=777,exec "),
        }
    }

    /// Starts a pod. Its containers are called `server-N` and `sentinel-N`.
    pub fn start(&mut self, ordinal: usize) {
        self.starts += 1;
        let address = format!("172.30.0.{}", 10 + self.starts);
        let service = text(&self.object("StatefulSet")["spec"]["serviceName"]);
        let mut network = format!(
            "--network pods --ip {address} --dns-option timeout:1 --dns-option attempts:1 \
             --hostname rekindle-{ordinal} --network-alias rekindle-{ordinal}.{service}.default.svc.cluster.local"
        );
        let rights = &self.spec()["securityContext"];
        for container in list(&self.spec()["containers"]) {
            let name = format!("{}-{ordinal}", text(&container["name"]));
            let mut options = format!("--user {}:{} ", rights["runAsUser"], rights["runAsGroup"]);
            options.extend(list(&container["env"]).iter().map(|variable| self.variable(variable, ordinal, &address)));
            options
                .extend(list(&container["volumeMounts"]).iter().map(|mount| self.mount(self.spec(), mount, ordinal)));
            self.engine.run(&format!(
                "docker run -d --name {name} {network} {options} --read-only --cap-drop ALL --no-healthcheck --entrypoint '' {} {}",
                text(&container["image"]),
                quoted(&container["command"])
            ));
            network = format!("--network container:{name}");
        }
        self.addresses.lock().unwrap().insert(ordinal, address);
    }

    /// Starts the archiver's pod, as the container `archiver`.
    pub fn start_archiver(&self) {
        let set = self.objects.iter().find(|object| object["metadata"]["name"] == "rekindle-archiver").unwrap();
        let spec = &set["spec"]["template"]["spec"];
        let (container, rights) = (&spec["containers"][0], &spec["securityContext"]);
        let mut options = format!("--user {}:{} ", rights["runAsUser"], rights["runAsGroup"]);
        options.extend(list(&container["env"]).iter().map(|variable| self.variable(variable, 0, "")));
        options.extend(list(&container["volumeMounts"]).iter().map(|mount| self.mount(spec, mount, 0)));
        self.engine.run(&format!(
            "docker run -d --name archiver --hostname rekindle-archiver-0 --network pods \
             --dns-option timeout:1 --dns-option attempts:1 {options} \
             --read-only --cap-drop ALL --no-healthcheck --entrypoint '' {} {}",
            text(&container["image"]),
            quoted(&container["command"])
        ));
    }

    fn containers(&self, ordinal: usize) -> String {
        list(&self.spec()["containers"])
            .iter()
            .map(|container| format!("{}-{ordinal} ", text(&container["name"])))
            .collect()
    }

    /// Takes a pod away without warning, as the failure of its node does.
    pub fn kill(&self, ordinal: usize) {
        self.engine.run(&format!("docker rm -f {}", self.containers(ordinal)));
        self.addresses.lock().unwrap().remove(&ordinal);
    }

    pub fn lose_volume(&self, ordinal: usize) {
        self.kill(ordinal);
        self.engine.run(&format!("docker volume rm data-{ordinal}"));
    }

    /// Kills all pods at once, and waits until their successors have found each other.
    #[track_caller]
    pub fn crash_all(&mut self) {
        (0..self.count()).for_each(|ordinal| self.kill(ordinal));
        (0..self.count()).for_each(|ordinal| self.start(ordinal));
        self.wait_until_ready();
    }

    /// Replaces each pod in the controller's order, and waits each time until all are ready.
    pub fn roll(&mut self) {
        for ordinal in (0..self.count()).rev() {
            self.replace(ordinal);
        }
    }

    /// Stops a pod as the kubelet does, and starts its successor.
    pub fn replace(&mut self, ordinal: usize) {
        let hook = quoted(&self.spec()["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]);
        let (grace, containers) = (&self.spec()["terminationGracePeriodSeconds"], self.containers(ordinal));
        let was_primary = self.is_primary(ordinal);
        self.engine.run(&format!("docker exec server-{ordinal} {hook}; docker stop -t {grace} {containers}"));
        let log = self.engine.run(&format!("docker logs --tail 30 server-{ordinal}"));
        assert!(!was_primary || !log.contains("without handing over"), "{log}");
        assert_eq!(self.engine.run(&format!("docker wait server-{ordinal}")), "0");
        self.kill(ordinal);
        self.start(ordinal);
        self.wait_until_ready();
    }

    fn passes(&self, ordinal: usize, container: &Value, probe: &str) -> bool {
        let (request, address) = (&container[probe]["httpGet"], self.addresses.lock().unwrap()[&ordinal].clone());
        let command = if request.is_null() {
            format!(
                "docker exec {}-{ordinal} {}",
                text(&container["name"]),
                quoted(&container[probe]["exec"]["command"])
            )
        } else {
            let port = &named(&container["ports"], &request["port"]).unwrap()["containerPort"];
            format!(
                "curl -fsk --noproxy '*' -m 6 {}://{address}:{port}{}",
                text(&request["scheme"]),
                text(&request["path"])
            )
        };
        self.engine.try_run(&command).0
    }

    pub fn is_ready(&self, ordinal: usize) -> bool {
        let is_ready =
            |container| ["startupProbe", "readinessProbe"].iter().all(|probe| self.passes(ordinal, container, probe));
        list(&self.spec()["containers"]).iter().all(is_ready)
    }

    #[track_caller]
    pub fn wait_until_ready(&self) {
        for ordinal in 0..self.count() {
            let is_ready = holds_within(LIMIT, || {
                self.is_ready(ordinal) || {
                    std::thread::sleep(Duration::from_millis(200));
                    false
                }
            });
            assert!(is_ready, "pod {ordinal} is not ready");
        }
    }

    /// The command that runs `redis-cli` in a pod, as `kubectl exec` would.
    pub fn cli(&self, ordinal: usize, words: &str) -> String {
        format!("docker exec server-{ordinal} sh -c '. /etc/rekindle/settings; redis-cli $tls {words}'")
    }

    /// Waits until `redis-cli` in a pod prints this.
    #[track_caller]
    pub fn expect(&self, ordinal: usize, words: &str, expected: &str) {
        self.engine.expect(&self.cli(ordinal, words), expected);
    }

    fn is_primary(&self, ordinal: usize) -> bool {
        self.engine.try_run(&self.cli(ordinal, "role")).1.starts_with("master")
    }

    /// The first pod that is a primary, once there is one.
    #[track_caller]
    pub fn primary(&self) -> usize {
        let mut primary = None;
        holds_within(LIMIT, || {
            primary = (0..self.count()).find(|ordinal| self.is_primary(*ordinal));
            primary.is_some()
        });
        primary.expect("no pod is a primary")
    }
}
