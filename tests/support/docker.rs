//! A Docker daemon for one test, with the image `rekindle` in it.
//!
//! It runs in network, mount and process namespaces of its own. So tests can use the names, addresses and ports of the documents,
//! all at once; no packet can leave; and whatever a test has started ends with it.

use crate::support::{Folder, holds_within, program};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::{self, File};
use std::os::fd::AsFd;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

/// The repository.
pub const ROOT: &str = env!("CARGO_MANIFEST_DIR");
/// How long anything may take that takes seconds on an idle machine.
pub const LIMIT: Duration = Duration::from_secs(90);

/// Debian 12 has Compose only as a program of its own.
const PRELUDE: &str = r#"set -e
docker() { if [ "$1" = compose ]; then shift; docker-compose "$@"; else command docker "$@"; fi; }"#;

pub struct Engine {
    daemon: Child,
    folder: Folder,
    /// Where commands run. At first that is a folder with a copy of `compose`.
    directory: String,
}

/// The release build to test, if one is named.
pub fn release_program() -> Option<String> {
    std::env::var("IMAGE_PROGRAM").ok()
}

/// Moves this thread, and all that it starts from now on, into the network of a process.
pub fn join_network_of(process: &Child) {
    let namespace = File::open(format!("/proc/{}/ns/net", process.id())).unwrap();
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
}

fn is_available() -> bool {
    let probe = "hash dockerd docker docker-compose tini busybox ip && unshare --net --mount true";
    let output = Command::new("bash").args(["-c", probe]).output().unwrap();
    if !output.status.success() {
        crate::support::missing(&format!("a container engine ({})", String::from_utf8_lossy(&output.stderr).trim()));
    }
    output.status.success()
}

impl Engine {
    /// Starts one, if this machine can. The calling thread moves into its network, and finds mapped ports at 127.0.0.1.
    pub fn start() -> Option<Self> {
        if !is_available() {
            return None;
        }
        let folder = Folder::new();
        let log = File::create(folder.file("daemon.log")).unwrap();
        let mut command = Command::new("unshare");
        command.args(["--net", "--mount-proc", "--pid", "--kill-child"]).arg(format!("{ROOT}/tests/containers/daemon"));
        command.arg(folder.path()).stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        sys::child::end_with_this_thread(&mut command);
        let mut engine = Self { daemon: command.spawn().unwrap(), directory: folder.file(""), folder };
        let socket = engine.folder.path().join("docker.sock");
        holds_within(LIMIT, || socket.exists() || engine.daemon.try_wait().unwrap().is_some());
        engine.run("docker version");
        join_network_of(&engine.daemon);
        engine.run(r#"tar -C "$REPOSITORY" -c --exclude secrets --exclude shop compose | tar -x; ln -s "$REPOSITORY/deploy" ."#);
        engine.run(&format!("mkdir bin; ln -s '{}' bin/redis-cli", program()));
        engine.load_image();
        Some(engine)
    }

    /// The first engine builds the image for all.
    fn load_image(&self) {
        static IMAGE: OnceLock<Vec<u8>> = OnceLock::new();
        let file = self.folder.file("image.tar");
        let image = IMAGE.get_or_init(|| {
            self.run(r#""$REPOSITORY/image/build" --program "$PROGRAM"; docker save -o image.tar rekindle"#);
            fs::read(&file).unwrap()
        });
        fs::write(&file, image).unwrap();
        self.run("docker load -i image.tar; rm image.tar");
    }

    /// Runs later commands in this folder, such as `compose/tls`.
    pub fn enter(&mut self, folder: &str) {
        self.directory = self.folder.file(folder);
    }

    /// Runs lines of bash on a terminal, as a person does: whether they succeeded, and what they printed.
    pub fn try_run(&self, lines: &str) -> (bool, String) {
        let mut command = Command::new("timeout");
        command.args(["-s", "KILL", "300", "script", "-qec", &format!("{PRELUDE}\n{lines}"), "/dev/null"]);
        // Nothing of the user's may point the client at another daemon.
        for name in ["DOCKER_CONTEXT", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH", "COMPOSE_FILE"] {
            command.env_remove(name);
        }
        command.envs([
            ("DOCKER_HOST", format!("unix://{}", self.folder.file("docker.sock"))),
            ("DOCKER_CONFIG", self.folder.file("client")),
            ("PATH", format!("{}:{}", self.folder.file("bin"), std::env::var("PATH").unwrap())),
            ("PROGRAM", release_program().unwrap_or_else(|| program().into())),
            ("REPOSITORY", ROOT.into()),
            ("SHELL", "/bin/bash".into()),
        ]);
        command.current_dir(&self.directory).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        // Closing it would type Ctrl-D.
        let _keyboard = child.stdin.take();
        let output = child.wait_with_output().unwrap();
        (output.status.success(), String::from_utf8_lossy(&output.stdout).replace('\r', "").trim().to_owned())
    }

    /// Runs lines that must succeed, and returns what they printed.
    #[track_caller]
    pub fn run(&self, lines: &str) -> String {
        let (succeeded, printed) = self.try_run(lines);
        assert!(succeeded, "$ {lines}\n{printed}");
        printed
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let logs = "for name in $(docker ps -a --format '{{.Names}}'); do echo \"--- $name\"; docker logs --tail 40 $name; done";
            let daemon = fs::read_to_string(self.folder.file("daemon.log")).unwrap_or_default();
            eprintln!("--- the daemon\n{daemon}{}", self.try_run(logs).1);
        }
        // The end of the namespace would leave their cgroups behind, and paused containers, too.
        self.try_run("docker ps -q | xargs -r docker rm -f");
        let _ = self.daemon.kill();
        let _ = self.daemon.wait();
    }
}
