//! `rekindle up`: one primary, its replicas and three sentinels on this machine, shown live, stopped together.
//! With `--quorum` there are three voters instead, which talk to each other through `relay.rs`, and `jobs.rs` writes to them
//! through `proxy.rs`. `cluster/` has `--cluster`, `archive.rs` has `--archive`, and `sites.rs` has `--sites`.
//!
//! Servers and sentinels are ordinary processes of this program. Threads poll and subscribe to them, and send
//! timestamped events to one state. The state decides the actions, and the screen is drawn from it:
//!
//! ```text
//!   threads.rs ──Event──► state.rs ──Action──► nodes.rs      processes: start, kill, freeze, cut off, restart, stop (error.rs: what fails)
//!   load.rs               │ feed.rs      what has happened, in the words of words.rs
//!   (writes, and counts   │ failover.rs  how long a failover took, and where the time went
//!   what is lost)         │
//!                         ▼
//!                view.rs on a terminal, else plain.rs
//! ```

mod archive;
mod certificates;
mod cluster;
mod error;
mod failover;
mod feed;
mod jobs;
mod load;
mod nodes;
mod plain;
mod proxy;
mod relay;
mod sites;
mod state;
mod subscriber;
mod threads;
mod view;
mod words;

use archive::{Archiver, Operator};
use certificates::Certificates;
use clap::Parser;
use error::Error;
use load::Shared;
use nodes::{Node, Service};
use proxy::Proxy;
use relay::{Relays, VOTERS};
use state::{Action, Condition, Event, State};
use std::fs;
use std::io::{self, IsTerminal};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

/// The name that the sentinels know the primary by.
const NAME: &str = "mymaster";
/// The offset from the servers' ports to the sentinels' ports, as with Redis's defaults.
const SENTINEL_PORTS: u16 = 20_000;
/// Writes per second of the load that a key switches on.
const LOAD_RATE: u32 = 1000;
/// The lowest `quorum-failover-after` that a server accepts, in milliseconds.
const FAILOVER_AFTER_MIN: u64 = 500;
/// How often plain lines of the processes are printed.
const PERIOD: Duration = Duration::from_secs(1);
/// How often the screen is drawn and the processes are checked while no events arrive.
const TICK: Duration = Duration::from_millis(100);
/// How often the screen is drawn at most.
const DRAW_PERIOD: Duration = Duration::from_millis(50);
/// The maximum number of events handled before the screen is drawn.
const EVENTS_AT_ONCE: usize = 100;

/// Starts a primary, its replicas and sentinels on this machine and shows them; Ctrl-C stops them all.
#[derive(Parser, Debug)]
#[command(name = "rekindle up")]
pub struct Options {
    /// The first primary's port; the replicas take the ones after it.
    #[arg(long, default_value_t = 6379, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// How many replicas.
    #[arg(long, default_value_t = 2)]
    replicas: u16,
    /// How many sentinels; they need a majority of them to fail over.
    #[arg(long, default_value_t = 3)]
    sentinels: u16,
    /// The first sentinel's port; the others take the ones after it. The default is the primary's port plus 20000.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    sentinel_port: Option<u16>,
    /// Start three voters with a commit quorum and no sentinels. They use six ports, from the first primary's on.
    /// The load then also appends to a list and publishes through `rekindle proxy`. It counts doubled writes, missed messages and errors.
    #[arg(long, conflicts_with_all = ["replicas", "sentinels", "sentinel_port"])]
    quorum: bool,
    /// Let that proxy also serve your applications, on this port.
    #[arg(long, value_name = "PORT", num_args = 0..=1, default_missing_value = "6378", requires = "quorum")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    proxy: Option<u16>,
    /// Start a cluster of three primaries with a replica each. It uses twelve ports from --port on, and the twelve that are 10000 higher.
    #[arg(long, conflicts_with_all = ["replicas", "sentinels", "sentinel_port", "quorum", "cut_after", "verbose"])]
    cluster: bool,
    /// Show a disaster and the way back, with a group in two sites. It uses eighteen ports from --port on, and prints plain lines.
    #[arg(long, conflicts_with_all = [
        "replicas", "sentinels", "sentinel_port", "quorum", "cluster", "archive", "down_after", "load", "tls", "page", "local_reads", "verbose",
    ])]
    sites: bool,
    /// Begin with a load, and after this many seconds cut the primary off from the other voters, but not from its clients.
    #[arg(long, value_name = "SECONDS", requires = "quorum")]
    cut_after: Option<u64>,
    /// Also run an archiver. The key `x` then deletes all keys with FLUSHALL, and `u` brings them back.
    #[arg(long, conflicts_with = "cluster")]
    archive: bool,
    /// After this many seconds, run that FLUSHALL and undo it.
    #[arg(long, value_name = "SECONDS", requires = "archive")]
    flush_after: Option<u32>,
    /// How long the primary does not answer before the sentinels, the voters or the cluster's nodes take it for dead.
    #[arg(long, value_name = "MILLISECONDS", default_value_t = 1000)]
    down_after: u64,
    /// The directory for data and logs, one directory in it for each process. Without it a temporary one is used and removed.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Begin with a load of this many writes a second; without it `w` switches one of 1000 on.
    #[arg(long, value_name = "WRITES", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    load: Option<u32>,
    /// Encrypt all connections. Clients need the file tls/ca.crt in the directory: redis-cli --tls --cacert FILE.
    #[arg(long)]
    tls: bool,
    /// Serve the dashboard to a browser: the first server on this port, and the others on the ports after it.
    #[arg(long, value_name = "PORT", num_args = 0..=1, default_missing_value = "9121")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    page: Option<u16>,
    /// Give each server a primary-port on which it answers reads itself: the first server this port, and the others the ports after it.
    #[arg(long, value_name = "PORT", num_args = 0..=1, default_missing_value = "7379", conflicts_with = "cluster")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    local_reads: Option<u16>,
    /// Print plain lines even on a terminal.
    #[arg(long)]
    plain: bool,
    /// Show every event of the sentinels, not only the main ones; the key `v` switches this.
    #[arg(long, short)]
    verbose: bool,
    /// Stop by itself after this many seconds.
    #[arg(long, value_name = "SECONDS")]
    seconds: Option<u64>,
}

impl Options {
    /// The processes to start, and their ports.
    fn planned(&self) -> Result<Vec<(Service, u16)>, Error> {
        let range = |first: u16, n: u16| first.checked_add(n).map(|end| first..end);
        if self.sites {
            let ports = range(self.port, sites::PORTS).ok_or(Error::PortsTooHigh { option: "--port" })?;
            return Ok(ports.map(|port| (Service::Server, port)).collect());
        }
        if self.cluster {
            range(self.port, cluster::BUS_OFFSET + 2 * cluster::NODES)
                .ok_or(Error::PortsTooHigh { option: "--port" })?;
            return Ok((self.port..self.port + cluster::NODES).map(|port| (Service::Server, port)).collect());
        }
        if self.quorum {
            range(self.port, 2 * VOTERS).ok_or(Error::PortsTooHigh { option: "--port" })?;
            if self.down_after < FAILOVER_AFTER_MIN {
                return Err(Error::DownAfterTooShort);
            }
            return Ok((self.port..self.port + VOTERS).map(|port| (Service::Server, port)).collect());
        }
        let count = self.replicas.checked_add(1).ok_or(Error::TooManyReplicas)?;
        let servers = range(self.port, count).ok_or(Error::PortsTooHigh { option: "--port" })?;
        let mut planned: Vec<(Service, u16)> = servers.map(|port| (Service::Server, port)).collect();
        if self.sentinels > 0 {
            let (first, error) = match self.sentinel_port {
                Some(first) => (Some(first), Error::PortsTooHigh { option: "--sentinel-port" }),
                None => (self.port.checked_add(SENTINEL_PORTS), Error::SentinelPortsTooHigh),
            };
            let ports = first.and_then(|first| range(first, self.sentinels)).ok_or(error)?;
            planned.extend(ports.map(|port| (Service::Sentinel, port)));
        }
        Ok(planned)
    }

    /// The admin port of the server at `port`, if there is one.
    fn page_port(&self, port: u16) -> Option<u16> {
        self.page?.checked_add(port - self.port)
    }

    /// The `primary-port` of the server at `port`, if there is one.
    fn reads_port(&self, port: u16) -> Option<u16> {
        self.local_reads?.checked_add(port - self.port)
    }

    /// Where the live picture is. The second server shows it, because the first is the one that people make fail.
    fn page_address(&self) -> Option<String> {
        let port = self.page_port(self.port + self.replicas.min(1))?;
        Some(format!("{}://127.0.0.1:{port}/", if self.tls { "https" } else { "http" }))
    }

    /// How many sentinels must agree that the primary is dead.
    fn sentinel_quorum(&self) -> u16 {
        self.sentinels / 2 + 1
    }

    /// Whether a signal or `--seconds` ends the program.
    fn is_over(&self, stop: &AtomicBool, now: Duration) -> bool {
        stop.load(Ordering::Relaxed) || self.seconds.is_some_and(|seconds| now.as_secs() >= seconds)
    }

    fn begins_with_load(&self) -> bool {
        self.load.is_some() || self.cut_after.is_some()
    }
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    client::tool::run(args, 1, |options| run(options).map(|()| 0))
}

fn run(options: &Options) -> Result<(), Error> {
    let planned = options.planned()?;
    // All ports are held at once, to detect two processes that were given the same port.
    let listeners = planned.iter().map(|(service, port)| {
        TcpListener::bind(("127.0.0.1", *port)).map_err(|error| {
            let option = if *service == Service::Server { "--port" } else { "--sentinel-port" };
            Error::Port { port: *port, option, error }
        })
    });
    let mut listeners = listeners.collect::<Result<Vec<_>, Error>>()?;
    for (_, port) in planned.iter().filter(|(service, _)| *service == Service::Server) {
        let page = options.page.map(|_| ("--page", options.page_port(*port)));
        let reads = options.local_reads.map(|_| ("--local-reads", options.reads_port(*port)));
        for (option, port) in page.into_iter().chain(reads) {
            let port = port.ok_or(Error::PortsTooHigh { option })?;
            listeners.push(TcpListener::bind(("127.0.0.1", port)).map_err(|error| Error::Port {
                port,
                option,
                error,
            })?);
        }
    }
    if let Some(port) = options.proxy {
        let listener = TcpListener::bind(("127.0.0.1", port));
        listeners.push(listener.map_err(|error| Error::Port { port, option: "--proxy", error })?);
    }
    drop(listeners);
    // Socket paths must be short, so the sockets are not in the requested folder.
    let scratch = std::env::temp_dir().join(format!("rekindle-up-{}", std::process::id()));
    fs::create_dir_all(&scratch).map_err(|error| Error::Folder { path: scratch.clone(), error })?;
    let base = options.dir.clone().unwrap_or_else(|| scratch.clone());
    // The servers have working folders of their own.
    let base = std::path::absolute(&base).map_err(|error| Error::Folder { path: base, error })?;
    let stop = Arc::new(AtomicBool::new(false));
    // The signals of Ctrl-C and Ctrl-\, of `kill`, and of a closed terminal.
    use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
    for signal in [SIGINT, SIGQUIT, SIGTERM, SIGHUP] {
        signal_hook::flag::register(signal, stop.clone()).map_err(Error::Signals)?;
    }
    let mut nodes = Vec::new();
    let (result, primary) = if options.sites {
        (sites::run(options, &base, &stop), None)
    } else if options.cluster {
        (cluster::run(options, &planned, &base, &scratch, &mut nodes, &stop), None)
    } else {
        let mut state = State::new(&planned, options.load.unwrap_or(LOAD_RATE), options.begins_with_load());
        state.feed.shows_details = options.verbose;
        state.has_quorum = options.quorum;
        state.has_archive = options.archive;
        state.cut_at = options.cut_after.map(Duration::from_secs);
        (run_all(options, &planned, &base, &scratch, &mut nodes, &mut state, &stop), state.primary())
    };
    nodes::stop_all(&mut nodes, primary);
    let _ = fs::remove_dir_all(&scratch);
    result
}

fn run_all(
    options: &Options,
    planned: &[(Service, u16)],
    base: &Path,
    scratch: &Path,
    nodes: &mut Vec<Node>,
    state: &mut State,
    stop: &AtomicBool,
) -> Result<(), Error> {
    let relays = options.quorum.then(|| Relays::start(VOTERS, &[options.port])).transpose()?;
    nodes::prepare(options, planned, base)?;
    let certificates = if options.tls { Some(Certificates::in_folder(base)?) } else { None };
    let is_new_quorum = options.quorum && !nodes::has_voter_file(planned, base);
    nodes::start_all(planned, base, scratch, certificates.as_ref(), nodes)?;
    if is_new_quorum {
        nodes[0].endpoint().call(&[b"QUORUM", b"FOUND"])?;
    }
    let archiver =
        options.archive.then(|| Archiver::start(options.port, base, scratch, certificates.as_ref())).transpose()?;
    let (orders, operator) = archiver
        .as_ref()
        .map(|archiver| {
            let (sender, orders) = mpsc::channel();
            let flush_at = options.flush_after.map(|seconds| Instant::now() + Duration::from_secs(seconds.into()));
            (sender, Operator { place: archiver.place.clone(), orders, flush_at })
        })
        .unzip();
    let proxy = options.quorum.then(|| Proxy::start(options, base, scratch, certificates.as_ref())).transpose()?;
    let shared = Shared {
        tls: certificates.as_ref().map(Certificates::client),
        relays,
        proxy: proxy.as_ref().map(|proxy| proxy.endpoint.clone()),
        orders,
        ..Shared::default()
    };
    watch(options, nodes, state, base, shared, operator, stop)
}

/// Shows the state until the program has to end.
fn watch(
    options: &Options,
    nodes: &mut [Node],
    state: &mut State,
    base: &Path,
    shared: Shared,
    operator: Option<Operator>,
    stop: &AtomicBool,
) -> Result<(), Error> {
    let others = if options.quorum {
        format!("a commit quorum of {VOTERS} voters")
    } else {
        format!("{} replicas, {} sentinels", options.replicas, options.sentinels)
    };
    let mut display = Display::open(options, base, &format!("primary 127.0.0.1:{}, {others}", options.port))?;
    let shared = Arc::new(shared);
    shared.is_on.store(options.begins_with_load(), Ordering::Relaxed);
    let start = Instant::now();
    let rate = options.load.unwrap_or(LOAD_RATE);
    let events = threads::start(nodes, start, rate, &shared, operator, matches!(display, Display::Screen(_)))?;
    let mut result = Ok(true);
    while matches!(result, Ok(true)) && !options.is_over(stop, start.elapsed()) {
        for (node, process) in nodes.iter_mut().enumerate() {
            if state.nodes[node].condition != Condition::Ended && process.has_ended() {
                state.apply(start.elapsed(), Event::Ended { node });
            }
        }
        let goes_on = take_events(&events, start, nodes, state, &shared);
        shared.primary.store(state.primary().unwrap_or(0), Ordering::Relaxed);
        result = display.show(state, start.elapsed()).map(|()| goes_on);
    }
    display.close(result.is_err());
    result.map(drop)
}

/// Waits for an event, then applies all pending events and performs their actions. Returns whether the program
/// continues.
fn take_events(
    events: &mpsc::Receiver<Event>,
    start: Instant,
    nodes: &mut [Node],
    state: &mut State,
    shared: &Shared,
) -> bool {
    let Ok(first) = events.recv_timeout(TICK) else { return true };
    for event in std::iter::once(first).chain(events.try_iter().take(EVENTS_AT_ONCE)) {
        let Some(action) = state.apply(start.elapsed(), event) else { continue };
        if action == Action::Quit {
            return false;
        }
        let result = perform(action, nodes, state, shared);
        state.done(start.elapsed(), action, result);
    }
    true
}

/// Where the state is shown.
enum Display {
    Screen(Screen),
    /// The lines of the processes are due at `next`.
    Plain {
        next: Duration,
    },
}

impl Display {
    /// Opens the screen on a terminal. Elsewhere it prints `title`, and the addresses to visit.
    fn open(options: &Options, base: &Path, title: &str) -> Result<Self, Error> {
        if !options.plain && io::stdout().is_terminal() {
            return Screen::open(base, options).map(Self::Screen);
        }
        plain::print(&format!("{title}; Ctrl-C stops them"))?;
        if let Some(address) = options.page_address() {
            plain::print(&format!("the dashboard is at {address}"))?;
        }
        if let Some(port) = options.local_reads {
            plain::print(&format!(
                "each port from 127.0.0.1:{port} on leads to the primary, and its server answers the reads"
            ))?;
        }
        if let Some(port) = options.proxy {
            plain::print(&format!("the proxy for applications is at 127.0.0.1:{port}"))?;
        }
        Ok(Self::Plain { next: PERIOD })
    }

    fn show(&mut self, state: &mut State, now: Duration) -> Result<(), Error> {
        match self {
            Self::Screen(screen) => screen.draw(now, |frame, folder| view::draw(frame, state, folder, now)),
            Self::Plain { next } => {
                plain::print_events(&mut state.feed)?;
                if now < *next {
                    return Ok(());
                }
                *next += PERIOD;
                plain::print_nodes(state, now)
            }
        }
    }

    fn close(self, has_failed: bool) {
        match self {
            Self::Screen(screen) => screen.close(has_failed),
            Self::Plain { .. } => {}
        }
    }
}

/// Performs an action.
fn perform(action: Action, nodes: &mut [Node], state: &State, shared: &Shared) -> Result<(), Error> {
    // A server that is thawed or restarted is shown as running, so that ends a cut at the relays too.
    let set_cut = |node, is_cut| shared.relays.as_ref().map(|relays| relays.set_cut(node, is_cut));
    match action {
        Action::Kill(node) => {
            nodes[node].kill();
            Ok(())
        }
        Action::Freeze(node) => nodes[node].freeze(),
        Action::Thaw(node) => {
            set_cut(node, false);
            nodes[node].thaw()
        }
        Action::CutOff(node) => set_cut(node, true).map_or_else(|| nodes[node].cut_off(), Ok),
        Action::Reconnect(node) => set_cut(node, false).map_or_else(|| nodes[node].reconnect(), Ok),
        Action::Restart(node) => {
            set_cut(node, false);
            nodes[node].restart()
        }
        Action::HandOver(to) => hand_over(to, nodes, state),
        Action::Load(on) => {
            shared.is_on.store(on, Ordering::Relaxed);
            Ok(())
        }
        Action::Archive(order) => {
            shared.orders.as_ref().and_then(|orders| orders.send(order).ok()).ok_or(Error::HasEnded)
        }
        Action::Quit => Ok(()),
    }
}

/// Has the primary hand over to the replica `to`. `SENTINEL FAILOVER` can't name a replica, so the primary is asked and the sentinels
/// follow. Without `to` the sentinels choose, if there are any.
fn hand_over(to: Option<usize>, nodes: &[Node], state: &State) -> Result<(), Error> {
    let is_running = |node: &usize| state.nodes[*node].condition == Condition::Running;
    let of_service = |service: Service| (0..nodes.len()).filter(move |node| nodes[*node].service == service);
    if to.is_none() && of_service(Service::Sentinel).next().is_some() {
        let sentinel = of_service(Service::Sentinel).find(is_running).ok_or(Error::NoSentinel)?;
        return nodes[sentinel].endpoint().call(&[b"SENTINEL", b"FAILOVER", NAME.as_bytes()]).map(drop);
    }
    let primary = of_service(Service::Server).find(|node| Some(nodes[*node].port) == state.primary());
    let endpoint = nodes[primary.ok_or(Error::NoPrimary)?].endpoint();
    let port = to.map(|node| nodes[node].port.to_string());
    let mut words: Vec<&[u8]> = vec![b"FAILOVER"];
    if let Some(port) = &port {
        words.extend([&b"TO"[..], b"127.0.0.1", port.as_bytes()]);
    }
    words.extend([&b"TIMEOUT"[..], b"5000"]);
    endpoint.call(&words).map(drop)
}

/// The terminal.
struct Screen {
    terminal: ratatui::DefaultTerminal,
    folder: String,
    /// The address of the live picture.
    page: Option<String>,
    /// When it was drawn last.
    drawn: Option<Duration>,
}

impl Screen {
    fn open(base: &Path, options: &Options) -> Result<Self, Error> {
        let terminal = ratatui::try_init().map_err(Error::Terminal)?;
        Ok(Self { terminal, folder: base.display().to_string(), page: options.page_address(), drawn: None })
    }

    /// `paint` is told the folder.
    fn draw(&mut self, now: Duration, paint: impl FnOnce(&mut ratatui::Frame, &str)) -> Result<(), Error> {
        if self.drawn.is_some_and(|at| now < at + DRAW_PERIOD) {
            return Ok(());
        }
        self.drawn = Some(now);
        let drawn = self.terminal.draw(|frame| {
            paint(frame, &self.folder);
            if let Some(address) = &self.page {
                let top = ratatui::layout::Rect { height: 1, ..frame.area() };
                frame.render_widget(ratatui::text::Line::from(format!(" {address}")).right_aligned(), top);
            }
        });
        drawn.map(drop).map_err(Error::Terminal)
    }

    fn close(self, has_failed: bool) {
        if ratatui::try_restore().is_err() || has_failed {
            // The terminal is gone. Dropping it would print an error to the same terminal, and panic.
            std::mem::forget(self.terminal);
        }
    }
}
