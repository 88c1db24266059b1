//! `rekindle proxy` before a commit quorum. What it does in a crash is in `receipts.rs`.

use super::failovers::hand_over;
use super::receipts::RECEIPTS;
use super::{Node, assert_cut, runs_on};
use crate::support::client::{encoded, text, texts};
use crate::support::container::Container;
use crate::support::groups::nodes;
use crate::support::groups::replicas::start_following;
use crate::support::groups::voters::Voters;
use crate::support::logs::expect_log;
use crate::support::memory::peak_bytes;
use crate::support::monitoring::get;
use crate::support::waiting::Ending;
use crate::support::{
    Client, Folder, Killed, PATIENCE, Product, Server, free_port, free_range, program, signals, wait_until,
};
use resp::Value;
use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

/// The options of a server that takes a [`Proxy`].
pub(super) const APP: &str = "--group-name shop --user app on >app-secret ~* &* +@all";
/// With these, the default user needs a password too.
const LOGIN: [&str; 4] = ["--requirepass", "secret", "--masterauth", "secret"];

/// A running `rekindle proxy` with a folder that is made by hand.
pub(super) struct Proxy {
    pub port: u16,
    pub admin_port: u16,
    folder: Folder,
    options: Vec<String>,
    program: String,
    process: Option<Killed>,
}

impl Proxy {
    /// Starts one that is told of the servers with these ports.
    #[track_caller]
    pub fn start(machines: &[u16], options: &[&str]) -> Self {
        Self::start_program(program(), machines, options)
    }

    /// The same for the proxy of another build.
    #[track_caller]
    pub fn start_program(program: &str, machines: &[u16], options: &[&str]) -> Self {
        let folder = Folder::new();
        let hosts: Vec<String> = machines.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        fs::write(folder.file("proxy.conf"), format!("group shop {}\ngroup-tls no\n", hosts.join(" "))).unwrap();
        fs::write(folder.file("app.password"), "app-secret\n").unwrap();

        let port = free_port();
        let admin_port = free_port();
        fs::write(folder.file("local.conf"), format!("port {port}\nadmin-port {admin_port}\n")).unwrap();

        let options = options.iter().map(|word| (*word).to_owned()).collect();
        let mut proxy = Self { port, admin_port, folder, options, program: program.into(), process: None };
        proxy.restart();
        proxy
    }

    pub fn before(group: &Voters, options: &[&str]) -> Self {
        let proxy = Self::start(&group.0.iter().map(|server| server.port).collect::<Vec<_>>(), options);
        wait_until(PATIENCE, || proxy.is_ready());
        proxy
    }

    /// Kills it if it runs, and starts it again.
    #[track_caller]
    fn restart(&mut self) {
        self.restart_under("true");
    }

    /// The same after a command of the shell, which may set a limit.
    #[track_caller]
    pub fn restart_under(&mut self, limit: &str) {
        self.process = None;
        let log = fs::File::create(self.folder.file("log")).unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", &format!(r#"{limit} && exec "$0" "$@""#), &self.program]);
        command.arg("proxy").arg(self.folder.path()).args(&self.options);
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);

        self.process = Some(Killed(command.spawn().unwrap()));
        wait_until(PATIENCE, || get(self.admin_port, "/healthz").0 == 200);
    }

    pub fn pid(&self) -> u32 {
        self.process.as_ref().unwrap().0.id()
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.file("log")).unwrap()
    }

    pub fn is_ready(&self) -> bool {
        get(self.admin_port, "/readyz").0 == 200
    }

    pub fn session(&self) -> Client {
        Client::tcp(self.port).unwrap()
    }

    /// Asserts that both the operator and a client are told this reason.
    #[track_caller]
    pub fn assert_refused(&self, why: &str) {
        expect_log(|| self.log(), why);
        for (request, code) in [(&["GET", "k"], "MASTERDOWN"), (&["HELLO", "3"], "LOADING")] {
            let mut session = self.session();
            let error = session.text(request);
            assert!(
                error.starts_with(&format!("{code} The group refuses the proxy")) && error.contains(why),
                "{error}"
            );
            assert_cut(&mut session);
        }
        assert!(!self.is_ready());
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- log of the proxy on port {} ---\n{}", self.port, self.log());
        }
    }
}

/// A group whose first server, the primary, gets the options `of_primary` too.
fn group_at(ports: [u16; 3], more: &[&str], of_primary: &[&str]) -> Voters {
    let group = Voters(start_following(3, |number, role| {
        let role = if number == 0 { of_primary } else { role };
        let options = [&APP.split(' ').collect::<Vec<_>>(), &RECEIPTS[..], more, role].concat();
        let mut server = Server::prepare(Product::Ours, &Voters::options(&options));
        server.port = ports[number];
        server.restart();
        server
    }));
    group.found();
    group
}

pub(super) fn group(more: &[&str]) -> Voters {
    group_at([(); 3].map(|()| free_port()), more, &[])
}

#[test]
fn it_starts_while_the_group_is_away_and_serves_when_that_comes() {
    let ports = [(); 3].map(|()| free_port());
    let hasty = Proxy::start(&ports, &["--primary-port-timeout", "300"]);
    let patient = Proxy::start(&ports, &["--primary-port-timeout", "600000"]);
    assert_eq!(get(patient.admin_port, "/readyz").0, 503);
    // A dashboard here would judge only the proxy itself, and call the group healthy.
    assert_eq!(["/", "/topology"].map(|path| get(patient.admin_port, path).0), [404; 2]);

    let mut waiting = patient.session();
    waiting.send(&["INCR", "n"]);
    let mut refused = hasty.session();
    let error = refused.text(&["INCR", "n"]);
    assert!(error.starts_with("MASTERDOWN") && error.contains("did not run"), "{error}");
    assert!(error.contains(&format!("127.0.0.1:{}", ports[0])) && error.contains("refused"), "{error}");
    assert!(error.contains("list of machines may be old") && !error.contains("primary-port"), "{error}");
    assert_cut(&mut refused);

    let group = group_at(ports, &[], &[]);
    assert_eq!(waiting.reply(), Value::Int(1));
    wait_until(PATIENCE, || hasty.is_ready() && patient.is_ready());
    assert_eq!(runs_on(&mut waiting), group.0[0].port);
}

#[test]
fn opening_requests_end_in_a_way_that_libraries_retry_on_either_kind_of_relay() {
    let proxy = Proxy::start(&[free_port()], &["--primary-port-timeout", "50"]);
    let server = Node::start(&["--replicaof", "127.0.0.1", &free_port().to_string(), "--primary-port-timeout", "50"]);

    for port in [proxy.port, server.one] {
        for (request, code) in [
            ("CLIENT SETINFO LIB-NAME test", "LOADING"),
            ("SELECT 1", "LOADING"),
            ("INFO", "LOADING"),
            ("PING", "LOADING"),
            ("GET k", "MASTERDOWN"),
            ("BRPOP jobs 0", "MASTERDOWN"),
        ] {
            let mut session = Client::tcp(port).unwrap();
            let error = session.text(&request.split(' ').collect::<Vec<_>>());
            assert!(error.starts_with(&format!("{code} No primary was found")), "{request}: {error}");
            assert_cut(&mut session);
        }

        for request in ["PUBLISH news 1", "HELLO 3 AUTH app app-secret", "AUTH app app-secret"] {
            let mut session = Client::tcp(port).unwrap();
            session.send(&request.split(' ').collect::<Vec<_>>());
            assert_cut(&mut session);
        }
    }
}

#[test]
fn a_waiting_worker_is_closed_without_an_error_when_the_primary_loses_its_majority() {
    const WAITS: [&str; 12] = [
        "blmove jobs taken LEFT RIGHT 0",
        "blmovem jobs taken LEFT RIGHT 0",
        "blmpop 0 1 jobs LEFT",
        "blpop jobs 600",
        "brpop jobs 0",
        "brpoplpush jobs taken 0",
        "bzmove set other MIN 0",
        "bzmpop 0 1 set MIN",
        "bzpopmax set 0",
        "bzpopmin set 0",
        "xread BLOCK 0 STREAMS stream $",
        "xreadgroup GROUP workers one block 0 STREAMS stream >",
    ];

    let one = free_port();
    let timeout = ["--primary-port-timeout", "2000"];
    let mut group = group_at([(); 3].map(|()| free_port()), &timeout, &["--primary-port", &one.to_string()]);
    let proxy = Proxy::before(&group, &timeout);
    wait_until(PATIENCE, || proxy.is_ready());

    let primary = &group.0[0];
    primary.ok(&["XGROUP", "CREATE", "stream", "workers", "$", "MKSTREAM"]);
    for name in texts(&primary.call(&["ACL", "CAT", "blocking"])) {
        assert!(name.starts_with("wait") || WAITS.iter().any(|line| line.starts_with(&format!("{name} "))), "{name}");
    }

    let mut workers = Vec::new();
    for port in [proxy.port, one] {
        for line in WAITS {
            let mut worker = Client::tcp(port).unwrap();
            worker.ok(&["SELECT", "0"]);
            worker.send(&line.split(' ').collect::<Vec<_>>());
            workers.push(worker);
        }
    }
    wait_until(PATIENCE, || primary.number("blocked_clients") as usize == workers.len());

    group.0[1].kill();
    group.0[2].kill();
    group.0[0].ok(&["CONFIG", "SET", "quorum-failover-after", "1000"]);
    for worker in &mut workers {
        assert_cut(worker);
    }
}

#[test]
fn in_an_outage_a_login_is_closed_early_whatever_the_timeout() {
    let machine = free_port();
    let proxy = Proxy::start(&[machine], &["--primary-port-timeout", "600000"]);
    let mut reader = Client::tcp(proxy.port).unwrap();
    reader.send(&["GET", "k"]);

    let mut login = Client::tcp(proxy.port).unwrap();
    login.send(&["HELLO", "3"]);
    assert_cut(&mut login);
    expect_log(|| proxy.log(), &format!("127.0.0.1:{machine}"));

    // The reader still waits.
    wait_until(PATIENCE, || get(proxy.admin_port, "/metrics").1.contains("relayed_clients 1\n"));
}

#[test]
fn messages_behind_a_login_outlast_an_outage_that_closes_other_logins() {
    let ports = [(); 3].map(|()| free_port());
    let proxy = Proxy::start(&ports, &["--primary-port-timeout", "50"]);
    let mut publisher = Client::tcp(proxy.port).unwrap();
    publisher.raw(b"AUTH app app-secret\r\nPUBLISH news 1\r\n").unwrap();

    let mut login = Client::tcp(proxy.port).unwrap();
    login.send(&["AUTH", "app", "app-secret"]);
    assert_cut(&mut login);

    let _group = group_at(ports, &[], &[]);
    assert_eq!(text(&publisher.reply()), "OK");
    assert_eq!(publisher.reply(), Value::Int(0));
}

#[test]
fn a_proxy_does_not_start_with_too_few_files_for_any_client() {
    let proxy = Proxy::start(&[free_port()], &[]);
    let mut command = Command::new("sh");
    command.args(["-c", r#"ulimit -n 200 && exec "$0" proxy "$1""#, program()]).arg(proxy.folder.path());

    let output = command.output().unwrap();
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).contains("too few for a proxy"));
}

#[test]
fn the_next_primary_counts_the_sessions_that_a_proxy_has_closed() {
    let mut group = group(&[]);
    let proxy = Proxy::before(&group, &["--loglevel", "verbose"]);
    let mut monitors = [(); 2].map(|()| proxy.session());
    for monitor in &mut monitors {
        monitor.ok(&["MONITOR"]);
    }

    group.0[0].kill();
    group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
    let counts_both = || group.0[1].text(&["INFO", "clients"]).contains("proxies_closed_state:clients=2\r");
    group.wait(counts_both);

    // The proxy must not repeat its news with its next questions.
    let questions = || {
        let stats = group.0[1].text(&["INFO", "commandstats"]);
        let calls = stats.split_once("cmdstat_client|relay:calls=").unwrap().1;
        calls.split_once(',').unwrap().0.parse::<u64>().unwrap()
    };
    let before = questions();
    wait_until(PATIENCE, || questions() >= before + 2);
    assert!(counts_both());
    assert!(proxy.log().contains("The proxy closes") && !proxy.log().contains("primary-port"), "{}", proxy.log());
}

#[test]
fn a_proxy_or_a_server_that_stops_leaves_the_socket_and_the_pid_file_of_its_successor() {
    let group = group(&[]);
    let folder = Folder::new();
    let [socket, pidfile] = ["sock", "pid"].map(|name| folder.file(name));
    let options = ["--unixsocket", &socket, "--pidfile", &pidfile];
    let assert_served_by = |pid: u32| {
        assert!(Client::unix(&socket).unwrap().answers());
        assert_eq!(fs::read_to_string(&pidfile).unwrap().trim(), pid.to_string());
    };
    let assert_gone = || assert!(!fs::exists(&socket).unwrap() && !fs::exists(&pidfile).unwrap());
    let stop = |mut proxy: Proxy| {
        signals::send(proxy.pid(), "TERM");
        assert!(proxy.process.as_mut().unwrap().0.wait_for_end().success());
    };

    let [first, second] = [(); 2].map(|()| Proxy::before(&group, &options));
    stop(first);
    assert_served_by(second.pid());
    stop(second);
    assert_gone();

    let [mut first, mut second] = [(); 2].map(|()| Server::start(Product::Ours, &options));
    first.shutdown(&[]);
    assert_served_by(second.pid());
    second.shutdown(&[]);
    assert_gone();
}

#[test]
fn a_proxy_does_not_start_with_a_damaged_file_of_epochs() {
    let proxy = Proxy::start(&[free_port()], &[]);
    fs::write(proxy.folder.file("epochs"), "0123456789abcdef seven\n").unwrap();

    let port = (free_range(2) + 1).to_string();
    let output =
        Command::new(program()).arg("proxy").arg(proxy.folder.path()).args(["--port", &port]).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("epochs: line 1") && error.contains("delete it"), "{error}");
}

#[test]
fn a_proxy_follows_a_group_that_was_founded_anew_but_not_old_disks() {
    let ports = [(); 3].map(|()| free_port());
    let first = group_at(ports, &[], &[]);
    let mut proxy = Proxy::before(&first, &["--primary-port-timeout", "600000"]);
    hand_over(&first, &first.0[1]);
    proxy.session().ok(&["SET", "k", "first"]);

    drop(first);
    let second = group_at(ports, &[], &[]);
    proxy.session().ok(&["SET", "k", "second"]);
    assert_eq!(second.0[0].text(&["GET", "k"]), "second");

    // To the proxy this looks as if the group had lost its last elections.
    let file = proxy.folder.file("epochs");
    wait_until(PATIENCE, || fs::read_to_string(&file).unwrap().lines().count() == 2);
    fs::write(&file, format!("{}000\n", fs::read_to_string(&file).unwrap().trim_end())).unwrap();
    proxy.restart();
    expect_log(|| proxy.log(), "it is a replaced primary");
    assert!(!proxy.is_ready());
}

#[test]
fn a_primary_refuses_a_session_that_names_a_later_epoch_and_corrects_an_earlier_one() {
    let group = group(&[]);
    let primary = &group.0[0];
    let id = texts(&primary.call(&["CLIENT", "RELAY", "where", "1"]))[0].clone();
    let epoch = primary.number("quorum_epoch");

    let refusal = "TRYAGAIN it is a replaced primary";
    for (named, answer) in [(epoch + 1, refusal), (epoch, "RELAYING "), (epoch - 1, "RELAYING ")] {
        let pairs =
            ["state", "*0\r\n", "written", "0", "group", &id, "group-name", "shop", "epoch", &named.to_string()];
        let reply = primary.client().text(&[&["CLIENT", "RELAY", "session", "version", "3"], &pairs[..]].concat());
        assert!(reply.starts_with(answer), "{reply}");
        assert_eq!(reply.ends_with(&format!(" epoch {epoch}")), named < epoch, "{reply}");
    }
}

#[test]
fn a_cluster_another_group_and_a_wrong_password_get_clear_errors() {
    let app: Vec<&str> = APP.split(' ').collect();
    let node = nodes::start(Product::Ours, &app);
    Proxy::start(&[node.port], &[]).assert_refused("use a cluster client");

    let server = Server::start(Product::Ours, &[&["--group-name", "cart"], &app[2..]].concat());
    Proxy::start(&[server.port], &[]).assert_refused("another group, whose name is 'cart'");

    let proxy = Proxy::start(&[server.port], &["--masterauth", "mistyped"]);
    proxy.assert_refused("it refuses the password of the user app");
    assert!(!proxy.log().contains("mistyped"));
}

#[test]
fn a_withdrawn_password_fails_the_probe_and_spares_the_sessions() {
    let group = group(&[]);
    let proxy = Proxy::before(&group, &[]);
    let mut session = proxy.session();
    assert!(session.answers());

    for server in &group.0 {
        server.ok(&["ACL", "SETUSER", "app", "resetpass", ">later"]);
    }
    wait_until(PATIENCE, || !proxy.is_ready() && proxy.log().contains("update the proxy's directory"));
    assert!(session.answers());

    fs::write(proxy.folder.file("app.password"), "later\n").unwrap();
    wait_until(PATIENCE, || proxy.is_ready());
    assert!(session.answers() && proxy.session().answers());
}

#[test]
fn each_client_logs_in_itself_over_tcp_and_over_a_unix_socket() {
    let group = group(&[&LOGIN[..], &["--user", "reader", "on", ">reader-secret", "~*", "+get"]].concat());
    let folder = Folder::new();
    let socket = folder.file("proxy.sock");
    let proxy = Proxy::before(&group, &["--unixsocket", &socket]);

    for mut session in [proxy.session(), Client::unix(&socket).unwrap()] {
        assert!(session.text(&["GET", "k"]).starts_with("NOAUTH"));
        assert!(session.text(&["AUTH", "app", "wrong"]).starts_with("WRONGPASS"));
        session.ok(&["AUTH", "app", "app-secret"]);
        session.ok(&["SET", "k", "v"]);

        session.ok(&["AUTH", "reader", "reader-secret"]);
        assert_eq!(session.text(&["GET", "k"]), "v");
        assert!(session.text(&["SET", "k", "other"]).starts_with("NOPERM"));
        assert_eq!(session.text(&["RESET"]), "RESET");
        assert!(session.text(&["GET", "k"]).starts_with("NOAUTH"));
    }

    // A session that moves is still nobody.
    let mut anonymous = proxy.session();
    assert!(anonymous.text(&["GET", "k"]).starts_with("NOAUTH"));
    hand_over(&group, &group.0[1]);
    assert!(anonymous.text(&["GET", "k"]).starts_with("NOAUTH"));
}

/// The addresses at which a port listens, as the kernel spells them.
fn listeners(port: u16) -> Vec<String> {
    let mut addresses = Vec::new();
    for table in ["/proc/net/tcp", "/proc/net/tcp6"] {
        for line in fs::read_to_string(table).unwrap_or_default().lines() {
            let fields: Vec<&str> = line.split_whitespace().collect();
            if fields[3] == "0A" {
                addresses.extend(fields[1].strip_suffix(&format!(":{port:04X}")).map(String::from));
            }
        }
    }
    addresses
}

#[test]
fn it_listens_only_on_the_loopback_unless_it_is_told_an_address() {
    let proxy = Proxy::start(&[free_port()], &[]);
    for port in [proxy.port, proxy.admin_port] {
        let mut addresses = listeners(port);
        addresses.retain(|address| address != "00000000000000000000000001000000");
        assert_eq!(addresses, ["0100007F"]);
    }

    let proxy = Proxy::start(&[free_port()], &["--bind", "127.0.0.2"]);
    assert_eq!(listeners(proxy.port), ["0200007F"]);
}

#[test]
fn sigterm_lets_a_request_finish() {
    let group = group(&[]);
    let folder = Folder::new();
    let socket = folder.file("proxy.sock");
    let mut proxy = Proxy::before(&group, &["--unixsocket", &socket, "--shutdown-timeout", "1"]);
    let [mut idle, mut writer] = [(); 2].map(|()| proxy.session());
    assert!(idle.answers() && writer.answers());

    for replica in &group.0[1..] {
        replica.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    }
    writer.send(&["INCR", "n"]);
    group.wait(|| group.0[0].text(&["INFO", "commandstats"]).contains("cmdstat_incr:calls=1,"));

    signals::send(proxy.pid(), "TERM");
    wait_until(PATIENCE, || !proxy.is_ready() && Client::tcp(proxy.port).is_err());
    assert!(Client::unix(&socket).is_err());
    assert_cut(&mut idle);

    for replica in &group.0[1..] {
        replica.ok(&["CLIENT", "UNPAUSE"]);
    }
    assert_eq!(writer.reply(), Value::Int(1));
    assert_cut(&mut writer);
    assert!(proxy.process.as_mut().unwrap().0.wait_for_end().success());
}

/// A proxy that has got SIGTERM while the returned worker was connected, and would wait for ten minutes.
fn lingering(group: &Voters) -> (Proxy, Client) {
    let proxy = Proxy::before(group, &["--shutdown-timeout", "600"]);
    let mut worker = proxy.session();
    assert!(worker.answers());
    signals::send(proxy.pid(), "TERM");
    expect_log(|| proxy.log(), "The proxy serves until its last client has left");
    (proxy, worker)
}

#[test]
fn after_sigterm_a_worker_can_put_its_job_back_and_the_proxy_ends_with_its_last_client() {
    let group = group(&[]);
    let (mut proxy, mut worker) = lingering(&group);

    // The worker finishes its wait first, which takes longer than a drain would leave it.
    assert_eq!(worker.call(&["BRPOP", "jobs", "1.5"]), Value::Null);
    assert_eq!(proxy.session().call(&["LPUSH", "jobs", "first"]), Value::Int(1));
    assert_eq!(worker.call(&["LPUSH", "jobs", "second"]), Value::Int(2));

    drop(worker);
    assert!(proxy.process.as_mut().unwrap().0.wait_for_end().success());
}

#[test]
fn a_second_signal_ends_the_wait_for_the_clients() {
    let group = group(&[]);
    let (mut proxy, mut worker) = lingering(&group);

    signals::send(proxy.pid(), "TERM");
    assert_cut(&mut worker);
    assert!(proxy.process.as_mut().unwrap().0.wait_for_end().success());
}

#[test]
fn the_machines_that_it_has_learned_outlast_its_restart() {
    let mut group = group(&[]);
    let mut proxy = Proxy::start(&[group.0[0].port], &[]);
    let stored = || fs::read_to_string(proxy.folder.file("machines")).unwrap_or_default();
    wait_until(PATIENCE, || group.0.iter().all(|server| stored().contains(&format!(":{}\n", server.port))));

    // The only machine of its options goes while it is away.
    proxy.process = None;
    hand_over(&group, &group.0[1]);
    group.0[0].kill();
    proxy.restart();
    assert_eq!(runs_on(&mut proxy.session()), group.0[1].port);
}

#[test]
fn a_client_that_never_reads_or_never_logs_in_costs_bounded_memory() {
    const FLOOD_BYTES: usize = 160 << 20;
    let group = group(&LOGIN);
    let proxy = Proxy::before(&group, &[]);
    let [mut deaf, mut other] = [(); 2].map(|()| proxy.session().logged_in("app", "app-secret").unwrap());
    other.ok(&["SET", "long", &"x".repeat(1 << 20)]);
    let before = peak_bytes(proxy.pid());

    // The other client shares the trunk, so each of its replies gives the first one's a turn.
    deaf.raw(&encoded(&[b"GET", b"long"]).repeat(FLOOD_BYTES >> 20)).unwrap();
    for _ in 0..500 {
        assert!(other.answers());
    }
    for _ in 0..FLOOD_BYTES >> 20 {
        assert_eq!(deaf.reply().as_bytes().unwrap().len(), 1 << 20);
    }

    let flood = |head: &[u8], body: &[u8]| {
        let mut socket = proxy.session().writer();
        socket.set_write_timeout(Some(Duration::from_millis(300))).unwrap();
        socket.write_all(head).unwrap();
        // It ends early if the proxy closes the client or stops reading it.
        _ = (0..FLOOD_BYTES / body.len()).try_for_each(|_| socket.write_all(body));
    };
    flood(b"*2\r\n$4\r\nAUTH\r\n$500000000\r\n", &[b'x'; 8192]);
    flood(b"", &encoded(&[b"SET", b"k", &[b'x'; 8192]]));
    assert!(other.answers());

    group.0[0].freeze();
    flood(b"", &b"PING\r\n".repeat(1000));
    group.0[0].thaw();

    // Most of this is for io_uring, which reads some megabytes of a fast sender in one round.
    let growth = peak_bytes(proxy.pid()) - before;
    assert!(growth < 64 << 20, "{growth} bytes");
}

/// A proxy in a container of 160 MB, and that container.
fn confined(group: &Voters) -> Option<(Proxy, Container)> {
    let container = Container::new(160 << 20)?;
    let mut proxy = Proxy::before(group, &[]);
    let [.., processes] = container.launcher();
    proxy.restart_under(&format!("echo $$ >{processes}"));
    wait_until(PATIENCE, || proxy.is_ready());
    Some((proxy, container))
}

#[test]
fn clients_that_do_not_read_kill_no_proxy_and_a_modest_one_keeps_its_connection() {
    // A receipt would make the primary hash each of these replies.
    let group = group(&["--primary-port-receipts", "no"]);
    let Some((mut proxy, container)) = confined(&group) else { return };
    let mut modest = proxy.session();
    modest.ok(&["SET", "long", &"x".repeat(1 << 20)]);

    let mut stuck: Vec<Client> = (0..100).map(|_| proxy.session()).collect();
    for client in &mut stuck {
        client.raw(&encoded(&[b"GET", b"long"]).repeat(12)).unwrap();
    }
    wait_until(PATIENCE, || {
        assert!(modest.answers());
        proxy.log().contains("all together exceed their budget")
    });

    assert_eq!(modest.text(&["GET", "long"]).len(), 1 << 20);
    assert_eq!(container.kills(), 0);
    proxy.process = None;
}

#[test]
fn long_requests_of_many_clients_pass_through_a_proxy_that_could_not_hold_them_all() {
    let group = group(&[]);
    let Some((mut proxy, container)) = confined(&group) else { return };

    // Each request is unanswered until its last byte has come, so a proxy without a budget would keep 200 MB of them.
    let request = encoded(&[b"ECHO", &vec![b'v'; 10 << 20]]);
    let (beginning, end) = request.split_at(request.len() - 2);
    let mut writers: Vec<Client> = (0..20).map(|_| proxy.session()).collect();
    for writer in &mut writers {
        writer.raw(beginning).unwrap();
    }
    for writer in &mut writers {
        writer.raw(end).unwrap();
        assert_eq!(writer.reply().as_bytes().map(<[u8]>::len), Some(10 << 20));
    }

    assert_eq!(container.kills(), 0);
    proxy.process = None;
}

#[test]
fn a_subscriber_stays_through_a_planned_failover_and_a_restart_of_each_server() {
    let mut group = group(&["--appendonly", "yes", "--enable-debug-command", "yes"]);
    let proxy = Proxy::before(&group, &[]);
    let [mut subscriber, mut publisher] = [(); 2].map(|()| proxy.session());
    subscriber.call(&["SUBSCRIBE", "news"]);

    let mut count = 0;
    let mut deliver = || {
        count += 1;
        assert_eq!(publisher.call(&["INCR", "n"]), Value::Int(count));
        assert_eq!(publisher.call(&["PUBLISH", "news", &count.to_string()]), Value::Int(1));
        assert_eq!(texts(&subscriber.reply()), ["message", "news", &count.to_string()]);
    };
    deliver();

    for number in 0..3 {
        let successor = &group.0[(number + 1) % 3];
        // The new primary would wait only two seconds for the subscriber.
        successor.ok(&["DEBUG", "SESSION-GRACE", "60000"]);
        hand_over(&group, successor);
        deliver();

        group.0[number].shutdown(&[]);
        deliver();
        group.0[number].restart();
    }
    subscriber.send(&["PING"]);
    assert_eq!(text(&subscriber.reply().elements()[0]), "pong");
}
