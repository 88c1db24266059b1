//! Machines with supervisors, an operator's machine with the archiver, and how a test reaches them.

use crate::support::admission::admit;
use crate::support::container::Container;
use crate::support::faulty_disk::FaultyDisk;
use crate::support::hosts::callers::{Callers, Reach};
use crate::support::hosts::net::{Net, ip};
use crate::support::waiting::{SILENCE_LIMIT, is_late};
use crate::support::{Client, Folder, Killed, client, have, missing, program};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

/// The hosts that may get a server. The group begins with the first three.
pub const MACHINE_HOSTS: Range<usize> = 0..4;
/// The hosts of the applications. The last one also has the operator and the archiver.
pub const CLIENT_HOSTS: [usize; 2] = [4, 5];
const OPERATOR: usize = CLIENT_HOSTS[1];
pub const PORT: u16 = 6379;
pub const APP_PORT: u16 = 6380;
/// How long a step may take on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);
/// After this long, a caller that can try again gives a login up, since the server may be frozen or cut off.
const ATTEMPT_LIMIT: Duration = Duration::from_millis(500);

/// Waits until `find` gives something.
#[track_caller]
pub fn wait_for<T>(what: &str, mut find: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = find() {
            return found;
        }
        assert!(!is_late(began.elapsed(), LIMIT), "waited in vain for {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// A server that its supervisor starts again whenever it ends.
struct Supervised {
    command: Command,
    process: Killed,
}

type Running = Mutex<BTreeMap<usize, Supervised>>;

fn supervise(running: &Weak<Running>) {
    while let Some(running) = running.upgrade() {
        for server in running.lock().unwrap().values_mut() {
            if server.process.0.try_wait().unwrap().is_some() {
                server.process = Killed(server.command.spawn().unwrap());
            }
        }
        drop(running);
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Processes end before the network and the folder do.
pub struct Site {
    running: Arc<Running>,
    archiver: Option<Killed>,
    /// The hosts that the operator counts as the group's machines.
    members: Arc<Mutex<BTreeSet<usize>>>,
    /// One for each machine, or none.
    pub containers: Vec<Container>,
    /// The same.
    disks: Vec<FaultyDisk>,
    pub net: Net,
    folder: Folder,
}

impl Site {
    /// Runs `rekindle init`, and starts nothing. `None` where this machine has no network namespaces.
    pub fn init() -> Option<Self> {
        Self::init_with(&[])
    }

    /// The same with further flags of `init`.
    pub fn init_with(flags: &[&str]) -> Option<Self> {
        admit(MACHINE_HOSTS.len());
        let net = have("ip").then(|| Net::new(OPERATOR + 1))?;
        let net = net.map_err(|why| missing(&format!("network namespaces ({})", why.trim()))).ok()?;
        let members = Arc::new(Mutex::new((0..3).collect()));
        let site = Self {
            running: Arc::default(),
            archiver: None,
            members,
            containers: Vec::new(),
            disks: Vec::new(),
            net,
            folder: Folder::new(),
        };
        let ([a, b, c], archive) = ([0, 1, 2].map(|host| ip(host).to_string()), site.archive());
        let output =
            site.command(OPERATOR, &["init", "shop", &a, &b, &c, "--archive", &archive]).args(flags).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        Some(site)
    }

    /// Each server will run in a container with so much memory.
    pub fn in_containers(mut self, bytes: u64) -> Option<Self> {
        self.containers = MACHINE_HOSTS.map(|_| Container::new(bytes)).collect::<Option<_>>()?;
        Some(self)
    }

    /// Each server will have a disk that [`Site::cut_power`] can take back to its last sync.
    pub fn with_faulty_disks(mut self) -> Self {
        self.disks = MACHINE_HOSTS.map(|_| FaultyDisk::new()).collect();
        self
    }

    /// Also starts the servers, founds the group and starts the archiver.
    pub fn found() -> Option<Self> {
        Self::init().map(Self::start)
    }

    /// The same for a test without a failover: a busy machine causes none in this group.
    pub fn found_patient() -> Option<Self> {
        let site = Self::found()?;
        site.set_patience(Duration::from_secs(60));
        Some(site)
    }

    /// Starts the servers, founds the group and starts the archiver.
    pub fn start(self) -> Self {
        let mut site = self;
        let running = Arc::downgrade(&site.running);
        std::thread::spawn(move || supervise(&running));
        for host in 0..3 {
            site.switch_on(host);
        }
        wait_for("three servers", || (0..3).all(|host| site.info(host).is_some()).then_some(()));
        site.run(&["group", "found"]).unwrap();
        let mut archiver =
            site.logged(site.command(OPERATOR, &["archive", "run", "--spool", &site.folder.file("spool")]), "archiver");
        site.archiver =
            Some(Killed(archiver.env("REKINDLE_GROUP", site.folder.file("shop/archiver")).spawn().unwrap()));
        site
    }

    /// The folder in which `init` has run.
    pub fn folder(&self) -> &Folder {
        &self.folder
    }

    pub fn archive(&self) -> String {
        self.folder.file("archive")
    }

    pub fn file_of(&self, host: usize) -> String {
        self.folder.file(&format!("shop/{}/rekindle.conf", ip(host)))
    }

    /// All hosts share one file system, so each needs a data folder of its own.
    pub fn data_of(&self, host: usize) -> String {
        self.folder.file(&format!("data-{host}"))
    }

    // Programs.

    pub fn command(&self, host: usize, words: &[&str]) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.net.namespace(host), program()]).args(words);
        command.current_dir(self.folder.path()).stdin(Stdio::null());
        command
    }

    /// `ip netns exec` would hide the control groups from the server.
    fn server_command(&self, host: usize, words: &[&str]) -> Command {
        let Some(container) = self.containers.get(host) else { return self.command(host, words) };
        let [shell, launcher @ ..] = container.launcher();

        let mut command = Command::new(shell);
        command.args(launcher).args(["nsenter", &format!("--net=/run/netns/{}", self.net.namespace(host)), program()]);
        command.args(words).current_dir(self.folder.path()).stdin(Stdio::null());
        command
    }

    fn logged(&self, mut command: Command, log: &str) -> Command {
        let log =
            std::fs::File::options().create(true).append(true).open(self.folder.file(&format!("{log}.log"))).unwrap();
        command.stdout(log.try_clone().unwrap()).stderr(log);
        command
    }

    /// The operator begins a command.
    pub fn begin(&self, words: &[&str]) -> Killed {
        let mut command = self.logged(self.command(OPERATOR, words), "operator");
        Killed(command.env("REKINDLE_GROUP", self.folder.file("shop/admin")).spawn().unwrap())
    }

    /// Waits for the end of the operator's command.
    pub fn finish(&self, child: &mut Child) -> Result<(), String> {
        let status = wait_for("the operator's command", || child.try_wait().unwrap());
        if status.success() { Ok(()) } else { Err(format!("{status}; see the operator's log")) }
    }

    pub fn run(&self, words: &[&str]) -> Result<(), String> {
        self.finish(&mut self.begin(words).0)
    }

    // Machines.

    pub fn machines(&self) -> Vec<usize> {
        self.members.lock().unwrap().iter().copied().collect()
    }

    pub fn set_member(&self, host: usize, is_member: bool) {
        let mut members = self.members.lock().unwrap();
        _ = if is_member { members.insert(host) } else { members.remove(&host) };
    }

    pub fn switch_on(&self, host: usize) {
        self.running.lock().unwrap().entry(host).or_insert_with(|| {
            let mut words = vec!["server".to_owned(), self.file_of(host), "--dir".into(), self.data_of(host)];
            // `.ci/nightly` runs the test again with I/O threads.
            words.extend(std::env::var("IO_THREADS").into_iter().flat_map(|count| ["--io-threads".into(), count]));
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            let mut command = self.logged(self.server_command(host, &words), &format!("server-{host}"));
            command.envs(self.disks.get(host).map(FaultyDisk::env).unwrap_or_default());
            Supervised { process: Killed(command.spawn().unwrap()), command }
        });
    }

    /// `kill -9`, without a restart.
    pub fn switch_off(&self, host: usize) {
        self.running.lock().unwrap().remove(&host);
    }

    /// Cuts a machine off from all other hosts, until the network is healed.
    pub fn isolate(&self, host: usize) {
        self.net.cut(&[host], &(0..=OPERATOR).filter(|other| *other != host).collect::<Vec<_>>());
    }

    /// A loss of power: the machine ends without a word to its peers, until the network is healed.
    pub fn lose(&self, host: usize) {
        self.isolate(host);
        self.switch_off(host);
    }

    /// The same, and the machine also loses all that it has not synced. It needs [`Site::with_faulty_disks`].
    pub fn cut_power(&self, host: usize) {
        self.lose(host);
        self.disks[host].lose_power(&std::path::Path::new(&self.data_of(host)).join("appendonlydir"));
        self.disks[host].reboot();
    }

    /// A machine's disk. It needs [`Site::with_faulty_disks`].
    pub fn disk(&self, host: usize) -> &FaultyDisk {
        &self.disks[host]
    }

    /// Sets how long the voters wait for a silent primary, and the primary for its voters.
    pub fn set_patience(&self, patience: Duration) {
        let ms = patience.as_millis().to_string();
        for host in self.machines() {
            self.admin(host).ok(&["CONFIG", "SET", "quorum-failover-after", &ms]);
        }
    }

    pub fn signal(&self, host: usize, name: &str) {
        let running = self.running.lock().unwrap();
        let pid = running[&host].process.0.id().to_string();
        assert!(Command::new("kill").args([&format!("-{name}"), &pid]).status().unwrap().success());
    }

    // Connections.

    pub fn secret(&self, name: &str) -> String {
        std::fs::read_to_string(self.folder.file(&format!("shop/admin/{name}"))).unwrap().trim().to_owned()
    }

    /// An application has only the authority's certificate.
    pub fn trust(&self) -> tls::ClientSettings {
        let authority = tls::Authority { file: self.folder.file("shop/admin/ca.crt"), folder: String::new() };
        tls::ClientSettings { authority, ..tls::ClientSettings::default() }
    }

    /// Logs in from the server's own host, which no cut concerns. A slow server makes it fail, so it is for the condition of a wait.
    pub fn log_in(&self, host: usize, port: u16, login: (&str, &str)) -> io::Result<Client> {
        let socket = self.net.connect(host, port)?;
        let client = log_in(socket, &self.trust(), login, ATTEMPT_LIMIT)?;
        client.set_limit(10 * ATTEMPT_LIMIT);
        Ok(client)
    }

    pub fn try_admin(&self, host: usize) -> io::Result<Client> {
        self.log_in(host, PORT, ("admin", &self.secret("admin.password")))
    }

    /// The administrator's connection to a server that must answer, however slowly.
    #[track_caller]
    pub fn admin(&self, host: usize) -> Client {
        let socket = self.net.connect(host, PORT).unwrap();
        log_in(socket, &self.trust(), ("admin", &self.secret("admin.password")), SILENCE_LIMIT).unwrap()
    }

    /// How an application connects: to any machine, as behind a load balancer.
    pub fn application(&self) -> Reach {
        let (members, trust, password) = (self.members.clone(), self.trust(), self.secret("app.password"));
        Box::new(move |attempt| {
            let host = members.lock().unwrap().iter().copied().cycle().nth(attempt)?;
            let socket = TcpStream::connect_timeout(&SocketAddr::from((ip(host), APP_PORT)), ATTEMPT_LIMIT).ok()?;
            Some((host, log_in(socket, &trust, ("app", &password), ATTEMPT_LIMIT).ok()?))
        })
    }

    // The group's state.

    fn info(&self, host: usize) -> Option<BTreeMap<String, String>> {
        let text = client::text(&self.try_admin(host).ok()?.try_call(&["INFO", "replication"]).ok()?);
        Some(
            text.lines()
                .filter_map(|line| line.split_once(':'))
                .map(|(name, value)| (name.into(), value.into()))
                .collect(),
        )
    }

    pub fn has(&self, host: usize, fields: &[(&str, &str)]) -> bool {
        self.info(host)
            .is_some_and(|info| fields.iter().all(|(name, value)| info.get(*name).is_some_and(|it| it == value)))
    }

    pub fn primary(&self) -> Option<usize> {
        self.leader_among(&self.machines())
    }

    pub fn leader_among(&self, hosts: &[usize]) -> Option<usize> {
        hosts.iter().copied().find(|host| self.has(*host, &[("quorum_state", "leading")]))
    }

    /// Waits until all machines follow one primary and the group could lose any of them. Returns the primary's host.
    #[track_caller]
    pub fn settle(&self) -> usize {
        wait_for("a whole group", || {
            let primary = self.primary()?;
            let address = ip(primary).to_string();
            let follows = |host| self.has(host, &[("master_host", &address), ("master_link_status", "up")]);
            let whole = [("quorum_voters_up", "3"), ("quorum_settled", "1"), ("quorum_survives_primary_loss", "1")];
            (self.machines().into_iter().all(|host| host == primary || follows(host)) && self.has(primary, &whole))
                .then_some(primary)
        })
    }

    /// Waits until the applications have had more answers than could be on their way.
    #[track_caller]
    pub fn wait_for_service(&self, load: &Callers) {
        let hosts: Vec<usize> = MACHINE_HOSTS.collect();
        let (writes, reads) = load.answered(&hosts);
        wait_for("answers", || Some(load.answered(&hosts)).filter(|now| now.0 > writes + 200 && now.1 > reads + 50));
    }

    #[track_caller]
    pub fn wait_until_healthy(&self) {
        wait_for("`rekindle group` to report health", || self.run(&["group"]).ok());
    }
}

fn log_in(
    socket: TcpStream,
    trust: &tls::ClientSettings,
    (user, password): (&str, &str),
    limit: Duration,
) -> io::Result<Client> {
    Client::secure_over(socket, trust, limit)?.logged_in(user, password)
}

impl Drop for Site {
    fn drop(&mut self) {
        // The supervisor's thread may hold the map a moment longer.
        self.running.lock().unwrap_or_else(std::sync::PoisonError::into_inner).clear();
        if !std::thread::panicking() {
            return;
        }
        let servers = MACHINE_HOSTS.map(|host| format!("server-{host}"));
        for name in servers.chain(["archiver".into(), "operator".into()]) {
            eprintln!(
                "--- {name} ---\n{}",
                std::fs::read_to_string(self.folder.file(&format!("{name}.log"))).unwrap_or_default()
            );
        }
    }
}
