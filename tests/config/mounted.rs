//! Files that are mounted by themselves, as containers do it: a rename over them is refused, so they are written in place.
//! Only a server's configuration file is not, since several containers may share it.
//!
//! The mounts are made in a namespace of the process; the file is mounted over itself, so that the test sees from outside what it holds.

use crate::support::{Client, Folder, Killed, PATIENCE, free_port, missing, ours, program, wait_until};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::{Command, Stdio};

/// A process in a namespace of its own; it is killed at the end.
struct Running {
    child: Killed,
    port: u16,
}

impl Running {
    /// Starts `command` with the file mounted over itself; nothing where this machine does not allow that.
    fn spawn(mounted: &str, args: &[&str], port: u16, folder: &Folder) -> Option<Self> {
        let mount = format!("mount --bind {mounted} {mounted} && exec \"$@\"");
        let allowed =
            Command::new("unshare").args(["-m", "sh", "-c", &mount, "sh", "true"]).stderr(Stdio::null()).status();
        if !allowed.is_ok_and(|status| status.success()) {
            missing("a namespace to mount files in");
            return None;
        }
        let log = std::fs::OpenOptions::new().create(true).append(true).open(folder.file("log")).unwrap();
        let child = Command::new("unshare")
            .args(["-m", "sh", "-c", &mount, "sh", program()])
            .args(args)
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .current_dir(folder.path())
            .spawn()
            .unwrap();
        Some(Self { child: Killed(child), port })
    }

    /// Spawns the process and waits until it answers.
    fn start(mounted: &str, args: &[&str], port: u16, folder: &Folder) -> Option<Self> {
        let running = Self::spawn(mounted, args, port, folder)?;
        wait_until(PATIENCE, || Client::tcp(port).is_ok_and(|mut client| client.answers()));
        Some(running)
    }

    fn client(&self) -> Client {
        Client::tcp(self.port).unwrap()
    }
}

fn names(folder: &Folder) -> Vec<String> {
    let mut names: Vec<_> =
        std::fs::read_dir(folder.path()).unwrap().map(|f| f.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

fn mode(path: &str) -> u32 {
    std::fs::metadata(path).unwrap().mode() & 0o777
}

#[test]
fn a_sentinel_saves_a_file_that_cannot_be_replaced() {
    let (folder, port) = (Folder::new(), free_port());
    let file = folder.file("sentinel.conf");
    let long = "# a comment that goes\n".repeat(40);
    std::fs::write(&file, format!("port {port}\n{long}sentinel monitor first 127.0.0.1 1 1\n")).unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o640)).unwrap();
    let Some(running) = Running::start(&file, &["sentinel", &file], port, &folder) else { return };
    let held = || std::fs::read_to_string(&file).unwrap();
    wait_until(PATIENCE, || held().contains("sentinel myid "));
    let mut client = running.client();
    client.ok(&["SENTINEL", "MONITOR", "second", "127.0.0.1", "2", "1"]);
    wait_until(PATIENCE, || held().contains("sentinel monitor second 127.0.0.1 2 1\n"));
    client.ok(&["SENTINEL", "SET", "second", "auth-pass", "secret"]);
    wait_until(PATIENCE, || held().contains("sentinel auth-pass second secret\n"));
    client.ok(&["SENTINEL", "REMOVE", "second"]);
    wait_until(PATIENCE, || !held().contains("second"));
    client.ok(&["SENTINEL", "FLUSHCONFIG"]);
    assert!(held().ends_with('\n') && !held().ends_with("\n\n\n"), "{}", held());
    assert_eq!((names(&folder), mode(&file)), (vec!["log".into(), "sentinel.conf".into()], 0o640));
    drop(running);
    // It starts again from what it has saved.
    let again = Running::start(&file, &["sentinel", &file], port, &folder).unwrap();
    assert!(again.client().text(&["PING"]) == "PONG");
}

#[test]
fn a_server_saves_its_data_in_a_file_that_cannot_be_replaced_but_not_its_settings() {
    let (folder, port) = (Folder::new(), free_port());
    let file = folder.file("a.conf");
    std::fs::write(&file, format!("port {port}\nsave ''\n")).unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
    let Some(running) = Running::start(&file, &["server", &file], port, &folder) else { return };
    let mut client = running.client();
    client.ok(&["CONFIG", "SET", "masterauth", "secret", "maxmemory", "1gb"]);
    let refusal = client.text(&["CONFIG", "REWRITE"]);
    assert!(refusal.starts_with("ERR Rewriting config file: Device or resource busy"), "{refusal}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), format!("port {port}\nsave ''\n"));
    assert_eq!((names(&folder), mode(&file)), (vec!["a.conf".into(), "log".into()], 0o600));
    client.ok(&["SAVE"]);
    drop(running);
    let data = folder.file("dump.rdb");
    assert!(Path::new(&data).exists());
    let Some(running) = Running::start(&data, &["server", &file], port, &folder) else { return };
    let mut client = running.client();
    client.ok(&["SET", "k", &"v".repeat(3 << 20)]);
    client.ok(&["CONFIG", "SET", "rdbcompression", "no"]);
    client.ok(&["SAVE"]);
    client.ok(&["SET", "k", "short"]);
    client.text(&["BGSAVE"]);
    wait_until(PATIENCE, || client.text(&["INFO", "persistence"]).contains("rdb_bgsave_in_progress:0"));
    assert!(client.text(&["INFO", "persistence"]).contains("rdb_last_bgsave_status:ok"));
    assert_eq!(names(&folder), [".hash-key", "a.conf", "dump.rdb", "log"]);
    drop(running);
    let again = Running::start(&data, &["server", &file], port, &folder).unwrap();
    assert_eq!(again.client().text(&["GET", "k"]), "short");
}

#[test]
fn a_manifest_that_cannot_be_replaced_is_refused_at_the_start_and_by_config_set() {
    let mut server = ours(&["--appendonly", "yes"]);
    server.ok(&["SET", "k", "v"]);
    let (folder, port) = (Folder::new(), free_port());
    let manifest = server.folder.file("appendonlydir/appendonly.aof.manifest");
    // A rewrite and a restart keep the permissions that the operator has set.
    std::fs::set_permissions(&manifest, std::fs::Permissions::from_mode(0o640)).unwrap();
    server.text(&["BGREWRITEAOF"]);
    wait_until(PATIENCE, || std::fs::read_to_string(&manifest).unwrap().contains(".2.base."));
    server.shutdown(&[]);
    server.restart();
    server.shutdown(&[]);
    assert_eq!(mode(&manifest), 0o640);

    let (dir, port_text) = (server.folder.path().to_str().unwrap(), port.to_string());
    let args = |appendonly| ["server", "--port", &port_text, "--dir", dir, "--save", "", "--appendonly", appendonly];
    let cure =
        "appendonly.aof.manifest is mounted by itself, so no rewrite could replace it: mount its whole directory";
    let Some(mut running) = Running::spawn(&manifest, &args("yes"), port, &folder) else { return };
    wait_until(PATIENCE, || running.child.0.try_wait().unwrap().is_some_and(|status| !status.success()));
    assert!(std::fs::read_to_string(folder.file("log")).unwrap().contains(cure));
    let running = Running::start(&manifest, &args("no"), port, &folder).unwrap();
    assert!(running.client().text(&["CONFIG", "SET", "appendonly", "yes"]).contains(cure));
    assert!(!Path::new(&server.folder.file("appendonlydir/temp-appendonly.aof.manifest")).exists());
}
