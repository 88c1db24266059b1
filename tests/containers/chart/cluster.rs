//! A real Kubernetes cluster for one test: the script `node` runs it, with images that Docker has built.

use super::Tools;
use crate::support::certificates::Certificates;
use crate::support::docker::{Engine, LIMIT, ROOT};
use crate::support::{holds_within, missing};
use rustix::process::{Pid, Signal, kill_process};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::{self, File};
use std::os::fd::AsFd;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// How long the pods may take to be replaced. The name server keeps each old address for 30 s.
const ROLLOUT: Duration = Duration::from_secs(480);

pub struct Cluster {
    node: Child,
    pub tools: Tools,
}

/// Writes `images.tar`, with `rekindle`, the images that the cluster needs, and `released` if there is such a program.
fn build_images(tools: &Tools, released: Option<&str>) -> Option<()> {
    let engine = Engine::start()?;
    let mut images = "rekindle pause coredns".to_owned();
    if let Some(program) = released {
        engine.run(&format!(r#""$REPOSITORY/image/build" --tag released --program '{program}'"#));
        images += " released";
    }
    engine.run(r#"tar -C /bin -c busybox | docker import --change 'ENTRYPOINT ["/busybox", "sleep", "inf"]' - pause"#);
    engine.run(&format!("tar -C '{}' -c coredns | docker import - coredns", tools.bin.display()));
    engine.run(&format!("docker save -o '{}' {images}", tools.folder.file("images.tar")));
    Some(())
}

impl Cluster {
    /// Starts one, if this machine can. The calling thread moves into the node's network, and reaches the Services there.
    pub fn start(released: Option<&str>) -> Option<Self> {
        let tools = Tools::find()?;
        if !Path::new("/usr/lib/cni/bridge").exists() {
            missing("the network plugins of .ci/kubernetes");
            return None;
        }
        build_images(&tools, released)?;
        fs::copy(Certificates::new().file("all.key"), tools.folder.file("accounts.key")).unwrap();
        let log = File::create(tools.folder.file("node.log")).unwrap();
        let mut command = Command::new(format!("{ROOT}/tests/containers/chart/node"));
        command.arg(tools.folder.path()).arg(&tools.bin).arg(tools.port.to_string());
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        sys::child::end_with_this_thread(&mut command);
        let mut cluster = Self { node: command.spawn().unwrap(), tools };
        let [ready, log, network] = ["ready", "node.log", "network"].map(|name| cluster.tools.folder.file(name));
        holds_within(2 * LIMIT, || Path::new(&ready).exists() || cluster.node.try_wait().unwrap().is_some());
        assert!(Path::new(&ready).exists(), "{}", fs::read_to_string(log).unwrap());
        let namespace = File::open(fs::read_to_string(network).unwrap().trim()).unwrap();
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        cluster.kubectl("label namespace default pod-security.kubernetes.io/enforce=restricted");
        Some(cluster)
    }

    pub fn try_kubectl(&self, line: &str) -> Result<String, String> {
        self.tools.try_run("kubectl", &line.split(' ').collect::<Vec<_>>())
    }

    #[track_caller]
    pub fn kubectl(&self, line: &str) -> String {
        self.try_kubectl(line).unwrap_or_else(|complaint| panic!("kubectl {line}: {complaint}"))
    }

    /// Repeats a command until it succeeds and prints this text.
    #[track_caller]
    pub fn expect(&self, line: &str, text: &str) {
        let mut last = Ok(String::new());
        let is_met = holds_within(LIMIT, || {
            std::thread::sleep(Duration::from_millis(500));
            last = self.try_kubectl(line);
            last.as_ref().is_ok_and(|printed| printed.contains(text))
        });
        assert!(is_met, "kubectl {line} lacks {text:?}: {}", last.unwrap_or_else(|complaint| complaint));
    }

    /// The value of a key in a Secret.
    pub fn secret(&self, name: &str, key: &str) -> String {
        let template = format!(r#"{{{{index .data "{key}" | base64decode}}}}"#);
        self.tools.run("kubectl", &["get", "secret", name, "--template", &template])
    }

    /// Waits until the StatefulSet has this many pods, and all of them are current and ready.
    #[track_caller]
    pub fn await_pods(&self, name: &str, count: usize) {
        self.kubectl(&format!("rollout status statefulset/{name} --timeout {}s", ROLLOUT.as_secs()));
        // The status of the StatefulSet lags behind its pods.
        for ordinal in 0..count {
            let pod = format!("get pod {name}-{ordinal} -o jsonpath=[{{.metadata.deletionTimestamp}}]{{..ready}}");
            self.expect(&pod, "[]true");
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() && Path::new(&self.tools.folder.file("ready")).exists() {
            for line in ["get pods -o wide", "logs --selector app.kubernetes.io/name --prefix --tail 40"] {
                eprintln!("{}", self.try_kubectl(line).unwrap_or_else(|complaint| complaint));
            }
        }
        // The script removes its cgroups before it ends.
        let _ = kill_process(Pid::from_child(&self.node), Signal::TERM);
        let _ = self.node.wait();
    }
}
