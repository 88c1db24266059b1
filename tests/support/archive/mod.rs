//! An archive, the archiver that writes it, and the tools that read it.

pub mod disaster;
pub mod link;

use super::client::text;
use super::groups::shop::Shop;
use super::{Folder, Killed, PATIENCE, Product, Server, holds_within, program, wait_until};
use crate::support::lookups::address;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

pub fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

pub fn time(unix_ms: i64) -> String {
    format!("{:.3}", jiff::Timestamp::from_millisecond(unix_ms).unwrap())
}

pub fn parse_time(text: &str) -> Option<i64> {
    Some(text.parse::<jiff::Timestamp>().ok()?.as_millisecond())
}

/// Sets a key through a machine of a group, which may be electing its primary.
#[track_caller]
fn set_key(shop: &Shop, machine: usize, key: &str) {
    let set = || shop.connect(shop.port(machine) + 1, "app").ok()?.try_call(&["SET", key, "1"]).ok();
    assert!(holds_within(PATIENCE, || set().is_some_and(|reply| text(&reply) == "OK")), "{key} cannot be set");
}

/// A destination, and the archiver that writes to it.
pub struct Archive {
    pub dest: String,
    pub folder: Folder,
    pub env: Vec<(&'static str, String)>,
    /// The build that runs the archiver and the tools.
    pub program: PathBuf,
    process: Option<Killed>,
    arguments: Vec<String>,
}

impl Archive {
    /// An archive in a folder, without an archiver yet.
    pub fn new() -> Self {
        let folder = Folder::new();
        Self {
            dest: folder.file("archive"),
            folder,
            env: Vec::new(),
            program: program().into(),
            process: None,
            arguments: Vec::new(),
        }
    }

    /// An archive in a folder that follows this server already.
    #[track_caller]
    pub fn of(server: &Server, options: &[&str]) -> Self {
        let mut archive = Self::new();
        archive.start(&address(server), options);
        archive.expect_log("Following");
        archive
    }

    /// Starts the archiver of a group from `rekindle init`, and waits until it follows.
    #[track_caller]
    pub fn follow(&mut self, shop: &Shop) {
        self.env.push(("REKINDLE_GROUP", shop.admin_file("")));
        self.start(&shop.host(0), &[]);
        self.expect_log("Following");
    }

    /// Which of these keys a restore of a group has.
    #[track_caller]
    pub fn keys_among<'a>(&self, keys: &[&'a str], options: &[&str]) -> Vec<&'a str> {
        let restored = self.restored(&[options, &["--without-shared"]].concat());
        keys.iter().copied().filter(|key| restored.int(&["EXISTS", key]) == 1).collect()
    }

    /// Sets a key through a machine of a group, and returns a time at which the archive has it.
    #[track_caller]
    pub fn store_key(&self, shop: &Shop, machine: usize, key: &str) -> i64 {
        set_key(shop, machine, key);
        self.wait_for_key(key);
        now_ms()
    }

    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        // The keys of whoever runs the tests must not be used.
        command.env_clear().envs(self.env.clone()).env("TMPDIR", self.folder.path()).args(words).stdin(Stdio::null());
        command
    }

    pub fn start(&mut self, source: &str, options: &[&str]) {
        self.arguments =
            [&["archive", "run", source, &self.dest], options].concat().into_iter().map(String::from).collect();
        self.restart();
    }

    /// Kills the archiver if it runs, and starts it as before, with an empty log.
    pub fn restart(&mut self) {
        self.kill();

        // A failed test keeps the logs of the earlier runs too.
        let earlier = std::fs::File::options().create(true).append(true).open(self.folder.file("earlier.log"));
        earlier.unwrap().write_all(self.log().as_bytes()).unwrap();

        let log = std::fs::File::create(self.folder.file("log")).unwrap();
        self.process = Some(Killed(self.command(&[]).args(&self.arguments).stderr(log).spawn().unwrap()));
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    pub fn pid(&self) -> u32 {
        self.process.as_ref().unwrap().0.id()
    }

    /// Waits for the archiver's end, and returns whether it has succeeded.
    #[track_caller]
    pub fn wait_for_end(&mut self) -> bool {
        let mut process = self.process.take().unwrap();
        assert!(holds_within(PATIENCE, || process.0.try_wait().unwrap().is_some()), "{}", self.log());
        process.0.wait().unwrap().success()
    }

    #[track_caller]
    pub fn stop(&mut self) {
        signal(self.pid(), rustix::process::Signal::TERM);
        assert!(self.wait_for_end(), "{}", self.log());
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.folder.file("log")).unwrap_or_default()
    }

    #[track_caller]
    pub fn expect_log(&self, text: &str) -> String {
        super::logs::expect_log(|| self.log(), text)
    }

    /// Runs a tool such as `archive list` or `restore` on it. Returns the exit status and all output.
    pub fn tool(&self, name: &str, options: &[&str]) -> (i32, String) {
        let output = self.command(&name.split(' ').collect::<Vec<_>>()).arg(&self.dest).args(options).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    }

    #[track_caller]
    pub fn ok(&self, name: &str, options: &[&str]) -> String {
        let (status, output) = self.tool(name, options);
        assert_eq!(status, 0, "{name} {options:?}: {output}\n{}", self.log());
        output
    }

    #[track_caller]
    pub fn fails(&self, name: &str, options: &[&str]) -> String {
        let (status, output) = self.tool(name, options);
        assert_eq!(status, 1, "{name} {options:?}: {output}");
        output
    }

    /// The first and the last moment of each line of `archive list`.
    pub fn spans(&self) -> Vec<(i64, i64)> {
        let span = |line: &str| {
            let mut times = line.split_whitespace().map(parse_time);
            Some((times.next()??, times.next()??))
        };
        self.tool("archive list", &[]).1.lines().filter_map(span).collect()
    }

    /// Waits until the store has a write that sets this key.
    #[track_caller]
    pub fn wait_for_key(&self, key: &str) {
        let has_it = || {
            std::thread::sleep(std::time::Duration::from_millis(200));
            self.tool("archive log", &["--keys", key]).1.contains(&format!("\"{key}\""))
        };
        assert!(holds_within(PATIENCE, has_it), "{key} is not stored:\n{}", self.log());
    }

    /// A server with the restored data.
    #[track_caller]
    pub fn restored(&self, options: &[&str]) -> Server {
        let mut server = Server::prepare(Product::Ours, &["--enable-debug-command", "yes"]);
        self.ok("restore", &[&["--into", &server.folder.file("")], options].concat());
        server.restart();
        wait_until(PATIENCE, || server.info("loading") == "0");
        server
    }

    /// The files in one of the archive's folders, oldest first.
    pub fn objects(&self, folder: &str) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(format!("{}/{folder}", self.dest)).unwrap();
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        paths
    }
}

pub fn signal(pid: u32, signal: rustix::process::Signal) {
    rustix::process::kill_process(rustix::process::Pid::from_raw(pid as i32).unwrap(), signal).unwrap();
}

/// Archives a Redis that gives the archiver a save from before the key `new`. Returns whether there is a Redis.
pub fn join_an_earlier_save(archive: &mut Archive) -> bool {
    let Some(server) = super::redis(&["--repl-diskless-sync", "no", "--rdb-key-save-delay", "500000"]) else {
        return false;
    };
    for number in 0..10 {
        server.ok(&["SET", &format!("old:{number}"), "1"]);
    }
    // Another reader starts the save, and the archiver joins it.
    let mut reader = server.client();
    reader.ok(&["REPLCONF", "capa", "eof", "capa", "psync2"]);
    reader.send(&["PSYNC", "?", "-1"]);
    wait_until(PATIENCE, || server.info("rdb_bgsave_in_progress") == "1");
    server.ok(&["SET", "new", "1"]);
    archive.start(&address(&server), &[]);
    archive.expect_log("Following");
    archive.stop();
    true
}
