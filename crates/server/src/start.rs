//! The start: settings from file and command line, sockets, the first lines of the log.

use crate::admin::AdminPort;
use crate::config::handover_file::HandoverFile;
use crate::config::next_start::NextStart;
use crate::dispatch::{self, Membership};
use crate::drivers::discovery::Discovery;
use crate::drivers::migration::Migration;
use crate::drivers::persistence::{self, Persistence};
use crate::drivers::quorum::Quorum;
use crate::drivers::replication::Replication;
use crate::drivers::{cluster, copies};
use crate::event_loop::{EventLoop, WorkerEvent};
use crate::io::Connections;
use crate::listening::encryption::Encryption;
use crate::listening::sockets::Sockets;
use crate::os::freer::Freer;
use crate::os::launch::Launch;
use crate::os::log::{self, log};
use crate::os::process::{self, Syslog};
use crate::os::worker::LoopHandle;
use crate::os::{clock, descriptors, dialer, fill_random, signals};
use crate::services::{Facts, Mode, Services};
use datafiles::disk::{self, RealDisk};
use datafiles::files;
use engine::REDIS_VERSION;
use engine::engine::Engine;
use member::quorum;
use net::{Choice, Net};
use options::values::{IoBackend, Supervised};
use options::{Config, Kind};
use persist::Disk;
use std::path::Path;
use std::process::ExitCode;
use std::sync::mpsc::channel;

/// With fewer connections, a proxy's links to three machines would leave no place for a client.
const PROXY_CONNECTIONS_MIN: i64 = 16;

/// What `server --help` prints.
pub const USAGE: &str = "Usage: rekindle server [/path/to/rekindle.conf] [options] [-]
       rekindle server - (read config from stdin)
       rekindle server -v or --version
       rekindle server -h or --help
       rekindle server --help OPTION (what an option does, such as maxmemory)

Examples:
       rekindle server (run the server with default conf)
       rekindle server /etc/rekindle/rekindle.conf (from `rekindle init`: a group with a commit quorum)
       rekindle server /etc/redis/6379.conf
       rekindle server --port 7777
       rekindle server --port 7777 --replicaof 127.0.0.1 8888
       rekindle server /etc/redis.conf --loglevel verbose -
";

/// What `sentinel --help` prints.
pub const SENTINEL_USAGE: &str = "Usage: rekindle sentinel /path/to/sentinel.conf [options]
       rekindle sentinel -v or --version
       rekindle sentinel -h or --help
       rekindle sentinel --help OPTION (what an option does, such as down-after-milliseconds)

The file must be writable: the sentinel keeps in it what it learns. It needs at least a line such as
       sentinel monitor mymaster 192.0.2.1 6379 2
which names a primary, its address, and how many sentinels must agree that it is down.

Examples:
       rekindle sentinel /etc/redis/sentinel.conf
       rekindle sentinel ./sentinel.conf --port 26380
";

/// What `proxy --help` prints.
pub const PROXY_USAGE: &str = "Usage: rekindle proxy DIRECTORY [--OPTION VALUE]...

Runs beside an application, and makes a group from `rekindle init` look like one server. When one of the group's
machines fails, the application pauses and keeps its connections; docs/production.md lists the exceptions.
DIRECTORY is an application's, from `rekindle init` or `rekindle app add`. Its file `url` has the address for the application.

Options, which may also stand in DIRECTORY/local.conf:
  --port PORT                  The port for the application: 6378 by default, or 0 for none. See `rekindle init --proxy-port`
  --bind ADDRESS...            Listen there instead of on the loopback. The application's connections are not encrypted
  --unixsocket PATH            Also listen on a Unix socket. See --unixsocketperm and --unixsocketgroup
  --admin-port PORT            The port for /readyz, /healthz and /metrics: the one below --port by default, or 0 for none
  --admin-bind ADDRESS...      Listen there for those, instead of on the loopback. See --admin-token
  --dir PATH                   Where the proxy keeps what it has learned of the group: DIRECTORY by default
  --primary-port-timeout MS    How long a client waits for a primary: 10000 by default
  --shutdown-timeout SECONDS   How long the proxy serves its remaining clients after SIGTERM: 8 by default
  --masteruser USER            The proxy's own user: proxy if DIRECTORY has proxy.password, and otherwise app. See --masterauth-file

It also takes these options of the server, which `rekindle server --help OPTION` explains: client-output-buffer-limit,
group, group-tls, io-backend, log-format, logfile, loglevel, masterauth, maxclients, maxmemory-clients, pidfile,
supervised, tcp-keepalive, tls-ca-cert-file, tls-cert-file and tls-key-file.

Example:
       rekindle proxy shop/app
";

/// Runs a proxy with these arguments (the program's name left out).
pub fn proxy_main(args: &[String]) -> ExitCode {
    if args.iter().any(|arg| arg == "-h" || arg == "--help") {
        print!("{PROXY_USAGE}");
        return ExitCode::SUCCESS;
    }

    match crate::config::proxy::read(args) {
        Ok(config) => serve(config, None, None),
        Err(error) => {
            eprintln!("rekindle proxy: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a sentinel with these arguments (the program's name left out).
pub fn sentinel_main(args: &[String]) -> ExitCode {
    run(args, true)
}

/// Runs the server with these arguments (the program's name left out); with `--sentinel` among them, a sentinel.
pub fn main(args: &[String]) -> ExitCode {
    run(args, args.iter().any(|arg| arg == "--sentinel"))
}

fn run(args: &[String], sentinel: bool) -> ExitCode {
    if let Some(first) = args.first() {
        match first.as_str() {
            "-v" | "--version" => {
                println!(
                    "Redis server v={REDIS_VERSION} sha={}:0 malloc=jemalloc bits=64 build=rekindle-{}",
                    client::version::commit().unwrap_or("00000000"),
                    env!("CARGO_PKG_VERSION")
                );
                return ExitCode::SUCCESS;
            }
            "-h" | "--help" => {
                print!("{}", if sentinel { SENTINEL_USAGE } else { USAGE });
                return ExitCode::SUCCESS;
            }
            _ => {}
        }
    }
    let settings = crate::config::read::read(args, if sentinel { Config::of_sentinel() } else { Config::default() });
    let settings = settings.and_then(|config| {
        let driver = if sentinel { Some(crate::drivers::sentinel::read_setup(&config)?) } else { None };
        Ok((config, driver))
    });
    let (config, driver) = match settings {
        Ok(settings) => settings,
        Err(error) => {
            eprintln!("\n*** FATAL CONFIG FILE ERROR (Redis {REDIS_VERSION}) ***\n{error}");
            return ExitCode::FAILURE;
        }
    };
    let next_start = NextStart::record(args, &config);
    serve(config, driver, next_start)
}

fn serve(
    config: Config,
    sentinel: Option<Box<crate::drivers::sentinel::Driver>>,
    next_start: Option<NextStart>,
) -> ExitCode {
    match start(config, sentinel, next_start) {
        Ok((server, quorum)) => {
            let code = server.run(quorum);
            log::flush();
            code
        }
        Err(error) => {
            log!(Warning, "{error}");
            if !error.is_empty() {
                eprintln!("{error}");
            }
            ExitCode::FAILURE
        }
    }
}

/// The program as it was called: the name of a link to it, or its name and the subcommand `server` or `sentinel`.
fn program() -> String {
    let mut args = std::env::args_os().map(|arg| arg.to_string_lossy().into_owned());
    let name = args.next().unwrap_or_default();
    match args.next() {
        Some(role) if ["server", "sentinel", "proxy"].contains(&role.as_str()) => format!("{name} {role}"),
        _ => name,
    }
}

fn start(
    config: Config,
    sentinel: Option<Box<crate::drivers::sentinel::Driver>>,
    next_start: Option<NextStart>,
) -> Result<(EventLoop, quorum::Start), String> {
    let launch = Launch::record(&config);
    dialer::set_source(config.bind_source_addr.0);
    if let Some(letter) = config.kind().log_letter() {
        log::set_role(letter);
    }
    log::set_level(config.loglevel);
    base::private::hide(config.hide_user_data_from_log);
    match Syslog::open(&config) {
        Some(Ok(syslog)) => log::set_syslog(syslog),
        Some(Err(error)) => log!(Warning, "Can't make a socket for syslog: {error}"),
        None => {}
    }
    // The data folder of a further shard is inside that of shard 1, which this machine may not have.
    if config.shard() > Some(base::shard::ShardNumber::FIRST) {
        create_data_folder(persist::disk::parent(config.dir.get().as_ref()))?;
    }
    if config.group.is_set() {
        create_data_folder(config.dir.get().as_ref())?;
    }
    std::env::set_current_dir(config.dir.get()).map_err(|e| {
        let dir = config.dir.get();
        match files::cure(dir.as_ref(), &e).as_str() {
            "" => format!("Can't chdir to '{dir}': {e}. Choose a folder that exists with the option `dir`."),
            cure => format!("Can't chdir to '{dir}': {e}.{cure}"),
        }
    })?;
    let mut config = config;
    // Relative paths now start from this folder, so `dir` itself must be absolute.
    config.dir.0 = std::env::current_dir().map_err(|e| e.to_string())?.display().to_string();
    // A relative `logfile` also starts from `dir`.
    let logfile = config.logfile.get();
    if !logfile.is_empty() {
        disk::append_unsynced(logfile, "").map_err(|e| {
            let path = Path::new(logfile);
            let cure = files::cure(if path.exists() { path } else { persist::disk::parent(path) }, &e);
            format!("Can't open the log file: {logfile}: {e}. With `logfile \"\"` the log goes to the standard output.{cure}")
        })?;
        let absolute = disk::canonicalize(logfile).map_or_else(|_| logfile.to_owned(), |p| p.display().to_string());
        log::set_file(&absolute);
    }
    if let Some(driver) = &sentinel {
        driver.check_scripts()?;
    }
    process::warn_of_missing_supervisor(&config);
    process::stop_for_upstart(&config);
    // Do not daemonize under a supervisor, which watches the process that it has started.
    let supervised = process::supervisor(&config) != Supervised::No;
    if config.daemonize && !supervised {
        if config.pidfile.get().is_empty() {
            let role = if sentinel.is_some() { "redis-sentinel" } else { "redis" };
            config.pidfile.0 = format!("/var/run/{role}.pid");
        }
        daemonize::Daemonize::new()
            .working_directory(std::env::current_dir().map_err(|e| e.to_string())?)
            .umask(disk::umask())
            .start()
            .map_err(|e| format!("Can't go into the background: {e}"))?;
    }
    files::on_rights_not_kept(|path, error| {
        log!(Verbose, "{} changes its owner or permissions: {error}", path.display())
    });
    sys::call_filter::probe();
    let signals = signals::take()?;
    let program = program();
    log::set_program(&program);
    // The title and the crash handler must be prepared on the thread that survives daemonizing, and before other threads exist.
    if config.set_proc_title && !sys::title::prepare() {
        log!(Verbose, "There is no room for the process's title");
    }
    crate::os::crash::prepare(config.crash_log_enabled);
    process::bind_to_processors(config.server_cpulist.get());
    keyspace::memory::free_in_background(config.jemalloc_bg_thread);
    log_start(&config);
    let handover = HandoverFile::apply(&mut config).map_err(|error| error.to_string())?;
    crate::config::read::warn(&config);
    // Skip this on a sentinel: it has no data, and its scripts would inherit the huge page setting.
    if !config.has_no_data() {
        process::choose_page_size(&config);
    }
    let wanted = config.maxclients.get() + descriptors::reserved_files(&config);
    if let Err(descriptors::Shortage { files, clients }) = descriptors::make_room_for_clients(&config) {
        if config.kind() == options::Kind::Proxy && clients < PROXY_CONNECTIONS_MIN {
            return Err(format!(
                "Only {files} files may be open, which is too few for a proxy. Raise the limit (ulimit -n {wanted})"
            ));
        }

        config.maxclients.0 = clients;
        let reserve = match clients as usize - crate::listening::reserve::Limits::of(&config, false).shared {
            0 => String::new(),
            kept => format!(", of which {kept} are kept for the group"),
        };
        log!(
            Warning,
            "Only {files} files may be open: maxclients is lowered to {clients}{reserve}. Raise the limit (ulimit -n {wanted}) to serve more."
        );
    }
    let choice = match config.io_backend {
        IoBackend::Auto => Choice::Auto,
        IoBackend::IoUring => Choice::IoUring,
        IoBackend::Epoll => Choice::Epoll,
    };
    let (mut net, fallback) =
        Net::new(choice, net::Limits { slots: 256, ..net::Limits::default() }).map_err(|e| e.to_string())?;
    match fallback {
        Some(why) => log!(Notice, "I/O backend: {}, since {why}", net.backend()),
        None => log!(Notice, "I/O backend: {}", net.backend()),
    }

    crate::os::hash_key::install(&config);
    let mut seed = [0u8; 8];
    fill_random(&mut seed);
    let (mut run_id, mut entropy) = ([0; 20], [0; 20]);
    fill_random(&mut run_id);
    fill_random(&mut entropy);
    let run_id = repl::ReplicationId::from_random(run_id).to_string();
    let mut engine = Engine::new(config, u64::from_le_bytes(seed), clock::stopwatch_ns);
    engine.core.set_clocks(clock::unix_us(), clock::steady_ms());
    if !engine.config().aclfile.get().is_empty() {
        crate::commands::acl::start(&mut engine)
            .map_err(|e| format!("Aborting Redis startup because of ACL errors: {e}"))?;
    }
    if !engine.config().has_no_data() {
        crate::config::saved_users::read(&mut engine)?;
    }
    let freer = Freer::start(engine.config().bio_cpulist.get()).map_err(|e| format!("Can't start a thread: {e}"))?;
    let (sender, workers) = channel();
    let threads = LoopHandle::new(sender, net.waker());
    dispatch::start_io_threads(&engine, &mut net, &threads.map(WorkerEvent::IoFailed)).map_err(|e| e.to_string())?;
    let mut services = Services {
        stranger_logged_ms: None,
        mode: sentinel.map_or(Mode::Standalone, |driver| Mode::Sentinel(driver, threads.map(WorkerEvent::Sentinel))),
        membership: Membership::new(entropy, engine.config()),
        replication: Replication::new(&engine, handover, threads.map(WorkerEvent::Replication), freer.clone()),
        quorum: Quorum::new(engine.config(), threads.map(WorkerEvent::Quorum)),
        relay: crate::drivers::relay::Relay::new(threads.map(WorkerEvent::Relay), run_id.clone()),
        persistence: Persistence::new(&engine, &threads.map(WorkerEvent::Persistence), &freer),
        sockets: Sockets::default(),
        encryption: Encryption::new(threads.map(WorkerEvent::Tls)),
        migration: Migration::new(threads.map(WorkerEvent::Migration)),
        big_reads: crate::drivers::big_reads::BigReads::new(
            &mut engine,
            threads.map(WorkerEvent::BigRead),
            freer.clone(),
        ),
        defragmenter: engine::store::defrag::Defragmenter::default(),
        freer,
        history: Default::default(),
        facts: Facts {
            started_ms: engine.core.steady_ms(),
            startup_memory: keyspace::memory::used_memory(),
            run_id,
            backend: net.backend(),
            executable: std::env::current_exe().map_or(String::new(), |p| p.display().to_string()),
            program,
            next_start: next_start.map(|start| start.adapted_to(engine.config())),
        },
        cron_paused: false,
    };
    if engine.config().kind() == Kind::Proxy {
        services.mode = Mode::Proxy;
        services.relay.become_proxy(&engine).map_err(|error| error.to_string())?;
    }
    let (config, mut connections) = (engine.config(), Connections::new(net));
    banner(config, if config.is_cluster() { "cluster" } else { services.mode.name() });
    services.encryption.change(config).map_err(|error| format!("Failed to configure TLS: {error}"))?;
    services.encryption.warn_of_expiry(engine.store().now_ms / 1000);
    if !config.has_no_data() {
        crate::config::group::check_machine(config).map_err(|error| error.to_string())?;
        let node =
            if config.is_cluster() { cluster::stored_node(config, &threads.map(WorkerEvent::Cluster)) } else { None };
        let connector = services.encryption.connector(config);
        let voter = services.quorum.stored_voter();
        copies::check(config, connector.as_ref(), node, voter).map_err(|error| error.to_string())?;
    }
    services.sockets.open(config, &mut connections, &services.encryption)?;
    // The last run may hold the voter file's lock until its ports are free.
    let quorum = services.quorum.recall(config).map_err(|error| error.to_string())?;
    if let Some(bus_port) = services.sockets.bus_port() {
        let (data, threads) = (persistence::find_data(&engine), threads.map(WorkerEvent::Cluster));
        let driver = cluster::Driver::open(config, &mut services.membership, bus_port, data.as_deref(), threads)?;
        services.mode = Mode::Cluster(Box::new(driver));
    }
    let admin = AdminPort::open(config, &services.encryption, threads.map(WorkerEvent::AdminFailed))?;
    // Write the PID file only after the sockets are open: until then it may belong to a running server with the same settings.
    let pidfile = config.pidfile.get();
    if !pidfile.is_empty()
        && let Err(error) = disk::write_unsynced(pidfile, format!("{}\n", std::process::id()))
    {
        log!(Warning, "Failed to write PID file {pidfile}: {error}");
    }
    signals::watch(signals, threads.map(WorkerEvent::Signal))?;
    process::set_title(config, &services.facts.program);
    services.membership.apply_oom_score(config);
    process::set_watchdog(config.watchdog_period.get());
    log!(Warning, "Server initialized");
    let discovery = Discovery::new(threads.map(WorkerEvent::Member));
    Ok((EventLoop::new(connections, engine, services, discovery, admin, workers, launch), quorum))
}

fn log_start(config: &Config) {
    let version = env!("CARGO_PKG_VERSION");
    if config.kind() == Kind::Proxy {
        return log!(Notice, "Rekindle version={version}, a proxy for the group {}", config.group_name);
    }

    log!(Warning, "oO0OoO0OoO0Oo Redis is starting oO0OoO0OoO0Oo");
    log!(
        Warning,
        "Redis version={REDIS_VERSION}, bits=64, commit=00000000, modified=0, pid={}, just started",
        std::process::id()
    );
    log!(Warning, "Rekindle version={version}");
    match &config.file {
        Some(_) => log!(Warning, "Configuration loaded"),
        None => log!(
            Warning,
            "Warning: no config file specified, using the default config. In order to specify a config file use rekindle server /path/to/rekindle.conf"
        ),
    }
}

/// Creates the data folder if it is missing. That is safe for a server of a group, which gets the data from the others before it votes.
fn create_data_folder(dir: &Path) -> Result<(), String> {
    if dir.is_dir() {
        return Ok(());
    }
    let created = RealDisk.create_dir(dir).and_then(|()| RealDisk.sync_dir(persist::disk::parent(dir)));
    created.map_err(|error| {
        format!(
            "Can't create the data folder {}: {error}. Create it for the user that runs the server, or choose another with the option `dir`.{}",
            dir.display(), files::cure_for_folder(dir, &error)
        )
    })
}

fn banner(config: &Config, mode: &str) {
    let port = config.main_port();
    if config.always_show_logo {
        log::raw(&format!(
            "\n    Rekindle {} (Redis {REDIS_VERSION}) 64 bit\n    Running in {mode} mode\n    Port: {port}\n    PID: {}\n\n",
            env!("CARGO_PKG_VERSION"),
            std::process::id()
        ));
    } else {
        log!(Notice, "Running mode={mode}, port={port}.");
    }
}
