//! What the black-box tests share: processes that end with their test, a client, a writer, and a
//! way to compare two servers key by key.

pub mod admission;
pub mod archive;
pub mod big_reads;
pub mod certificates;
pub mod client;
pub mod container;
pub mod data;
pub mod docker;
pub mod faulty_disk;
pub mod firewall;
pub mod groups;
pub mod hosts;
pub mod impostor;
pub mod kept_copies;
pub mod languages;
pub mod listening;
pub mod load;
pub mod logs;
pub mod long_link;
pub mod lookups;
pub mod memory;
pub mod monitoring;
mod ports;
pub mod proxy;
pub mod router;
pub mod sentinel;
pub mod session;
pub mod shell;
pub mod signals;
mod skipping;
pub mod small_disk;
pub mod stalled_backup;
pub mod starts;
pub mod system;
pub mod time_bounds;
pub mod up;
pub mod waiting;
pub mod watchdog;

pub use client::Client;
pub use ports::{BUS_OFFSET, free_node_port, free_node_range, free_port, free_range};
use resp::Value;
pub use skipping::missing;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

/// How long anything may take that takes a moment on an idle machine.
pub const PATIENCE: Duration = Duration::from_secs(20);

thread_local! {
    /// Whether the thread is inside the condition of a wait.
    static IS_POLLING: Cell<bool> = const { Cell::new(false) };
}

/// Looks every few milliseconds whether `condition` holds, for `limit` at most; whether it came to hold.
/// A limit of [`PATIENCE`] or more grows on an overloaded machine.
///
/// The test thereby asks to repeat the condition's commands, so [`Server::call`] may resend them.
pub fn holds_within(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let began = Instant::now();
    loop {
        let asked = Instant::now();
        let was_polling = IS_POLLING.replace(true);
        let holds = condition();
        IS_POLLING.set(was_polling);

        if holds {
            return true;
        }
        if waiting::is_late(began.elapsed(), limit) {
            return false;
        }

        // A condition that runs a tool or a TLS handshake would otherwise take the processor from the servers that it waits for.
        std::thread::sleep((2 * asked.elapsed()).clamp(Duration::from_millis(5), Duration::from_millis(60)));
    }
}

/// Waits until `condition` holds; panics where it does not within `limit`.
#[track_caller]
pub fn wait_until(limit: Duration, condition: impl FnMut() -> bool) {
    assert!(holds_within(limit, condition), "this did not come about within {limit:?}");
}

/// A folder that is removed at the end. If the test has failed, its logs are kept.
#[derive(Debug)]
pub struct Folder(PathBuf);

impl Folder {
    pub fn new() -> Self {
        watchdog::watch();
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let n = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = std::env::temp_dir().join(format!("rekindle-it-{}-{n}", std::process::id()));
        // A run that was killed leaves its folders behind, and process IDs are reused.
        _ = std::fs::remove_dir_all(&path);
        std::fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The path of a file in it, as text.
    pub fn file(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if std::thread::panicking() {
            logs::keep(&self.0);
        }
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Our program, or the other build of it that `REKINDLE_PROGRAM` names.
pub fn program() -> &'static str {
    watchdog::watch();
    static OTHER: OnceLock<Option<String>> = OnceLock::new();
    OTHER.get_or_init(|| std::env::var("REKINDLE_PROGRAM").ok()).as_deref().unwrap_or(env!("CARGO_BIN_EXE_rekindle"))
}

/// Runs the server with these arguments until it ends by itself, which it must.
#[track_caller]
pub fn refused(command: &str, args: &[&str]) -> String {
    let mut child = Command::new(program())
        .arg(command)
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    wait_until(PATIENCE, || child.try_wait().unwrap().is_some());

    let output = child.wait_with_output().unwrap();
    assert!(!output.status.success(), "{args:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Whether `name` can be started; where it is missing but required, the test fails.
pub fn have(name: &str) -> bool {
    watchdog::watch();
    let path = std::env::var_os("PATH").unwrap_or_default();
    if std::env::split_paths(&path).any(|dir| dir.join(name).is_file()) {
        return true;
    }
    missing(name);
    false
}

/// The servers of others that are here: those in the path, and further ones in the folder that `NEWEST_PEERS` names.
pub fn peers(tool: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    if have(&format!("redis-{tool}")) {
        found.push(PathBuf::from(format!("redis-{tool}")));
    }
    for maker in ["redis", "valkey"] {
        match Some(newest_peers().join(format!("{maker}-{tool}"))).filter(|path| path.is_file()) {
            Some(path) => found.push(path),
            None => missing(&format!("newest {maker}-{tool}")),
        }
    }
    found
}

/// Whose server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    /// Ours.
    Ours,
    /// The installed `redis-server`.
    Redis,
    /// The program of this name among the newest peers: Redis 8 or Valkey 9.
    Newest(&'static str),
}

/// The folder of the newest peers, which `NEWEST_PEERS` names. It may not exist.
pub fn newest_peers() -> PathBuf {
    let default = || Path::new(&std::env::var_os("HOME").unwrap_or_default()).join(".cache/newest-peers/bin");
    std::env::var_os("NEWEST_PEERS").map_or_else(default, PathBuf::from)
}

impl Product {
    /// The command that starts it, without arguments.
    pub fn command(self) -> Command {
        match self {
            Self::Ours => {
                let mut command = Command::new(program());
                command.arg("server");
                command
            }
            Self::Redis => Command::new("redis-server"),
            Self::Newest(name) => Command::new(newest_peers().join(name)),
        }
    }

    /// The command that starts a sentinel of the same maker.
    fn sentinel_command(self) -> Command {
        match self {
            Self::Ours => {
                let mut command = Command::new(program());
                command.arg("sentinel");
                command
            }
            Self::Redis => Command::new("redis-sentinel"),
            Self::Newest(name) => Command::new(newest_peers().join(name.replace("server", "sentinel"))),
        }
    }
}

/// Those of the makers that are here: ours, and Redis where it is installed.
pub fn products() -> Vec<Product> {
    if have("redis-server") { vec![Product::Ours, Product::Redis] } else { vec![Product::Ours] }
}

/// The newest peers that are installed; `.ci/peers` installs them.
pub fn newest_products() -> Vec<Product> {
    ["redis-server", "valkey-server"].into_iter().filter_map(newest).collect()
}

/// The newest peer with this program name, where it is installed.
pub fn newest(name: &'static str) -> Option<Product> {
    if !newest_peers().join(name).exists() {
        missing(&format!("newest {name}"));
        return None;
    }
    Some(Product::Newest(name))
}

/// All peers that are installed.
pub fn peer_products() -> Vec<Product> {
    have("redis-server").then_some(Product::Redis).into_iter().chain(newest_products()).collect()
}

/// An address of this machine that is not its loopback.
pub fn outer_address() -> Option<String> {
    let socket = std::net::UdpSocket::bind("0.0.0.0:0").ok()?;
    // Nothing is sent: this only chooses a route.
    socket.connect("192.0.2.1:9").ok()?;
    let ip = socket.local_addr().ok()?.ip();
    (!ip.is_loopback() && !ip.is_unspecified()).then(|| ip.to_string())
}

/// A process that a test has started by itself; it is killed at the end.
#[derive(Debug)]
pub struct Killed(pub Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A running server. It is killed at the end, and its folder removed.
#[derive(Debug)]
pub struct Server {
    pub product: Product,
    pub port: u16,
    pub folder: Folder,
    /// It is a sentinel: its options are those of its command line and nothing else.
    is_sentinel: bool,
    /// It has a process group of its own, whose parent is this process: the kernel does not stop processes of an orphaned group by
    /// TSTP, TTIN and TTOU, and that of the tests may be one.
    pub own_group: bool,
    /// Runs in place of the product's own program: one of [`peers`].
    pub program: Option<PathBuf>,
    /// Additional environment variables.
    pub env: Vec<(&'static str, String)>,
    child: Option<Child>,
    client: Mutex<Option<Client>>,
    /// What clients go through where `CUT_STREAMS` is set: a proxy for each port that the server has had.
    cutters: Mutex<BTreeMap<u16, proxy::Proxy>>,
    /// How to log in, if that is needed.
    password: Option<String>,
    /// The options of the last start.
    pub options: Vec<String>,
}

/// Starts one of ours.
#[track_caller]
pub fn ours(options: &[&str]) -> Server {
    Server::start(Product::Ours, options)
}

/// Starts a real Redis, where there is one.
#[track_caller]
pub fn redis(options: &[&str]) -> Option<Server> {
    have("redis-server").then(|| Server::start(Product::Redis, options))
}

impl Server {
    /// Starts a server on a free port and waits until it answers.
    #[track_caller]
    pub fn start(product: Product, options: &[&str]) -> Self {
        let mut last = String::new();
        for _ in 0..5 {
            let mut server = Self::prepare(product, options);
            if server.launch() {
                return server;
            }
            last = server.log();
            if !last.contains("in use") {
                break;
            }
        }
        panic!("the server {product:?} {options:?} did not start:\n{last}");
    }

    /// A server that is not started yet.
    pub fn prepare(product: Product, options: &[&str]) -> Self {
        admission::count_server();
        let password = options.windows(2).find(|w| w[0] == "--requirepass").map(|w| w[1].to_owned());
        let options = options.iter().map(|o| (*o).to_owned()).collect();
        let (port, folder) = (free_port(), Folder::new());
        let (is_sentinel, own_group, child) = (false, false, None);
        Self {
            product,
            port,
            folder,
            is_sentinel,
            own_group,
            program: None,
            env: Vec::new(),
            child,
            client: Mutex::new(None),
            cutters: Mutex::default(),
            password,
            options,
        }
    }

    /// The command that starts it: a configuration file stands first where the options begin with one.
    pub fn command(&self) -> Command {
        let mut command = if self.is_sentinel { self.sentinel_command() } else { self.server_command() };
        let log = std::fs::OpenOptions::new().create(true).append(true).open(self.folder.path().join("log")).unwrap();
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).current_dir(self.folder.path());
        if self.own_group {
            command.process_group(0);
        }
        command
    }

    fn sentinel_command(&self) -> Command {
        // Either the sentinel's own name, or the server's with a word that says so.
        let by_option = self.options.iter().any(|o| o == "--sentinel");
        let mut command = if by_option { self.product.command() } else { self.product.sentinel_command() };
        if let Some(program) = &self.program {
            command = Command::new(program);
            command.args(&self.options).args((!by_option).then_some("--sentinel")).envs(self.env.clone());
            return command;
        }
        command.envs(self.env.clone()).args(&self.options);
        command
    }

    fn server_command(&self) -> Command {
        let mut command = self.program.as_ref().map_or_else(|| self.product.command(), Command::new);
        command.envs(self.env.clone());
        let file = self.options.first().filter(|o| !o.starts_with("--"));
        command.args(file);
        let given = |name: &str| self.options.iter().any(|o| o == name);
        if !given("--port") {
            command.args(["--port", &self.port.to_string()]);
        }
        if !given("--save") && file.is_none() {
            command.args(["--save", ""]);
        }
        // Theirs waits for five seconds by default.
        if self.product != Product::Ours && !given("--repl-diskless-sync-delay") {
            command.args(["--repl-diskless-sync-delay", "0"]);
        }
        // `.ci/nightly` runs the process tests again with I/O threads, on each backend.
        for (variable, option) in [("IO_THREADS", "--io-threads"), ("IO_BACKEND", "--io-backend")] {
            let applies = self.product == Product::Ours && self.program.is_none() && !given(option);
            let in_file = |file| std::fs::read_to_string(file).is_ok_and(|text| text.contains(&option[2..]));
            let applies = applies && !file.is_some_and(in_file);
            if let Some(value) = std::env::var_os(variable).filter(|_| applies) {
                command.arg(option).arg(value);
            }
        }
        command.args(&self.options[usize::from(file.is_some())..]);
        command
    }

    /// Starts the process; whether it came to answer.
    pub fn launch(&mut self) -> bool {
        if self.product != Product::Ours {
            self.await_free_ports();
        }

        self.child = Some(self.command().spawn().unwrap());
        let up = holds_within(PATIENCE, || self.has_ended() || self.connect().is_ok_and(|mut c| c.answers()));
        up && !self.has_ended()
    }

    /// The kernel closes the sockets of a killed process with io_uring late. Only our own server waits for that by itself.
    fn await_free_ports(&self) {
        let is_node = self.options.iter().any(|option| option == "--cluster-enabled");
        let bus_port = if is_node { self.port.checked_add(BUS_OFFSET) } else { None };
        for port in [self.port].into_iter().chain(bus_port) {
            holds_within(PATIENCE, || ports::has_no_listener(port));
        }
    }

    /// Starts it again, with the same options.
    #[track_caller]
    pub fn restart(&mut self) {
        assert!(self.child.is_none(), "it still runs");
        assert!(self.launch(), "the server did not start again:\n{}", self.log());
    }

    /// Starts it again with other options, without waiting until it has loaded.
    pub fn spawn_with(&mut self, options: &[&str]) {
        self.options = options.iter().map(|o| (*o).to_owned()).collect();
        self.child = Some(self.command().spawn().unwrap());
    }

    /// Starts it again with other options.
    #[track_caller]
    pub fn restart_with(&mut self, options: &[&str]) {
        self.options = options.iter().map(|o| (*o).to_owned()).collect();
        self.restart();
    }

    /// Whether it has been started and not waited for.
    pub fn launched(&self) -> bool {
        self.child.is_some()
    }

    fn has_ended(&mut self) -> bool {
        self.child.as_mut().is_none_or(|c| c.try_wait().unwrap().is_some())
    }

    /// Waits until it has ended by itself.
    #[track_caller]
    pub fn wait_for_end(&mut self) -> ExitStatus {
        wait_until(PATIENCE, || self.has_ended());
        *self.client.lock().unwrap() = None;
        self.child.take().unwrap().wait().unwrap()
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.as_ref().unwrap().id()
    }

    /// Sends a signal by its name, such as `TERM`.
    #[track_caller]
    pub fn signal(&self, name: &str) {
        signals::send(self.pid(), name);
    }

    /// Stops its process, and waits until it has stopped.
    #[track_caller]
    pub fn freeze(&self) {
        signals::freeze(self.pid());
    }

    /// Lets it continue after [`Self::freeze`].
    #[track_caller]
    pub fn thaw(&self) {
        signals::thaw(self.pid());
    }

    /// Kills it at once, as `kill -9` does.
    pub fn kill(&mut self) {
        *self.client.lock().unwrap() = None;
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Stops it by SHUTDOWN with these words and waits.
    #[track_caller]
    pub fn shutdown(&mut self, words: &[&str]) {
        let mut client = self.client();
        client.send(&[&["SHUTDOWN"], words].concat());
        assert!(self.wait_for_end().success(), "{}", self.log());
    }

    /// The file in which it remembers its sentinels, if it announces no address of its own.
    pub fn sentinels_file(&self) -> String {
        let host = rustix::system::uname().nodename().to_string_lossy().replace('_', "-");
        self.folder.file(&format!("dump.rdb.{host}-{}.sentinels", self.port))
    }

    /// What it has logged.
    pub fn log(&self) -> String {
        std::fs::read(self.folder.path().join("log"))
            .map_or(String::new(), |b| String::from_utf8_lossy(&b).into_owned())
    }

    /// Waits until it has logged this text. Returns the log.
    #[track_caller]
    pub fn expect_log(&self, text: &str) -> String {
        logs::expect_log(|| self.log(), text)
    }

    fn connect(&self) -> std::io::Result<Client> {
        if std::env::var_os("CUT_STREAMS").is_none() {
            return self.log_in_at(self.port);
        }

        let start_cutter = || proxy::Proxy::cutting(self.port, u64::from(self.port));
        let port = self.cutters.lock().unwrap().entry(self.port).or_insert_with(start_cutter).port;
        self.log_in_at(port)
    }

    fn log_in_at(&self, port: u16) -> std::io::Result<Client> {
        let mut client = Client::tcp(port)?;
        if let Some(password) = &self.password {
            client.try_call(&["AUTH", password])?;
        }
        Ok(client)
    }

    /// A new connection, logged in.
    #[track_caller]
    pub fn client(&self) -> Client {
        match self.connect() {
            Ok(client) => client,
            Err(error) => panic!("can't connect to port {}: {error}\n{}", self.port, self.log()),
        }
    }

    /// A new connection that no proxy buffers or cuts, for a test that depends on what the server's socket holds.
    #[track_caller]
    pub fn direct_client(&self) -> Client {
        self.log_in_at(self.port).unwrap()
    }

    /// Sends a command once, on the connection that is kept for this.
    #[track_caller]
    fn try_call(&self, words: &[&str]) -> std::io::Result<Value> {
        let mut kept = self.client.lock().unwrap_or_else(|poisoned| poisoned.into_inner());

        // A server closes idle clients when its role changes. Nothing has been sent yet, so a new connection repeats nothing.
        let open = kept.take().filter(|client| !client.has_been_closed());
        let mut client = match open {
            Some(client) => client,
            None => self.client(),
        };

        let reply = client.try_call(words)?;
        *kept = Some(client);
        Ok(reply)
    }

    /// Runs a command. The test fails if the server closes the connection instead of answering, except in the condition of a wait.
    #[track_caller]
    pub fn call(&self, words: &[&str]) -> Value {
        if IS_POLLING.get() {
            return self.call_resending(words);
        }
        self.expect_reply(words, self.try_call(words))
    }

    /// Runs a command while the server's role may change. If the server closes the connection, the command is sent once more.
    #[track_caller]
    pub fn call_resending(&self, words: &[&str]) -> Value {
        let mut result = self.try_call(words);
        if result.as_ref().is_err_and(|error| client::is_closing(error.kind())) {
            result = self.try_call(words);
        }
        self.expect_reply(words, result)
    }

    #[track_caller]
    fn expect_reply(&self, words: &[&str], result: std::io::Result<Value>) -> Value {
        match result {
            Ok(value) => value,
            Err(error) => panic!("{words:?} on port {}: {error}\n{}", self.port, self.log()),
        }
    }

    /// Runs a command whose reply is a string, a status or an error.
    #[track_caller]
    pub fn text(&self, words: &[&str]) -> String {
        client::text(&self.call(words))
    }

    /// Runs a command whose reply is an integer.
    #[track_caller]
    pub fn int(&self, words: &[&str]) -> i64 {
        match self.call(words) {
            Value::Int(n) => n,
            other => panic!("{words:?} gave {other:?}"),
        }
    }

    /// Runs a command that answers OK.
    #[track_caller]
    pub fn ok(&self, words: &[&str]) {
        assert_eq!(self.call(words), Value::Simple(b"OK".to_vec()), "{words:?}");
    }

    /// The lines of a section of INFO. Tests watch changes of roles with it, and it changes nothing, so it may be resent.
    #[track_caller]
    pub fn info_lines(&self, section: &str) -> Vec<(String, String)> {
        let text = client::text(&self.call_resending(&["INFO", section]));
        text.lines().filter_map(|l| l.split_once(':')).map(|(k, v)| (k.to_owned(), v.to_owned())).collect()
    }

    /// A field of INFO; empty where there is none.
    #[track_caller]
    pub fn info(&self, field: &str) -> String {
        let fields: BTreeMap<String, String> = self.info_lines("everything").into_iter().collect();
        fields.get(field).cloned().unwrap_or_default()
    }

    /// A numeric field of INFO.
    #[track_caller]
    pub fn number(&self, field: &str) -> i64 {
        let text = self.info(field);
        text.parse().unwrap_or_else(|_| panic!("{field} is '{text}'"))
    }

    /// Makes it a replica of another one, and waits until the link is up.
    #[track_caller]
    pub fn follow(&self, primary: &Server) {
        let reply = self.text(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
        // A sentinel may have sent the same command a moment earlier.
        assert!(reply == "OK" || reply == "OK Already connected to specified master", "{reply}");
        self.wait_for_link();
    }

    /// Runs `SAVE` once no background save is in its way. A replica with save points begins one soon after a sync.
    #[track_caller]
    pub fn save(&self) {
        let mut reply = String::new();
        holds_within(PATIENCE, || {
            reply = self.text(&["SAVE"]);
            reply != "ERR Background save already in progress"
        });
        assert_eq!(reply, "OK", "{}", self.log());
    }

    /// Waits until its link to its primary is up.
    #[track_caller]
    pub fn wait_for_link(&self) {
        let up = holds_within(PATIENCE, || self.info("master_link_status") == "up");
        assert!(up, "the link is not up:\n{}", self.log());
    }

    /// Waits until it has all that its primary has written.
    #[track_caller]
    pub fn wait_for_offset_of(&self, primary: &Server) {
        let gap = || primary.number("master_repl_offset") - self.number("master_repl_offset");
        // A busy machine may need longer for a long backlog, so the wait lasts while the replica comes closer.
        let same = loop {
            let gap_before = gap();
            let same = holds_within(PATIENCE, || self.info("master_link_status") == "up" && gap() == 0);
            if same || !(0..gap_before).contains(&gap()) {
                break same;
            }
        };
        assert!(
            same,
            "the offsets differ: {:?} {:?}",
            primary.info_lines("replication"),
            self.info_lines("replication")
        );
    }

    /// Whether its main thread, which is the one that runs commands, sleeps in a function of the kernel whose name contains this.
    pub fn waits_in(&self, name: &str) -> bool {
        std::fs::read_to_string(format!("/proc/{}/wchan", self.pid())).is_ok_and(|at| at.contains(name))
    }

    /// The bytes of memory that its process uses.
    pub fn resident_bytes(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap();
        let line = status.lines().find(|l| l.starts_with("VmRSS:")).unwrap();
        line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() * 1024
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- log of {:?} on port {} ---\n{}", self.product, self.port, self.log());
        }
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        admission::forget_server();
    }
}
