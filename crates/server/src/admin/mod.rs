//! The admin port: `/metrics`, the probes and the live picture over HTTP, on a thread of its own. This file is the event loop's side.
//!
//! ```text
//!   rk-admin:    connections ─► route ─► pages ─────── Query ─────────► AdminPort::answer
//!                                          ▲────────── Snapshot, Probes ─────────────┤
//!   rk-picture:  picture ◄── json ◄── the group's Topology ◄── own: Knowledge ◄──────┘
//! ```
//!
//! A [`Query`] is all that the thread can ask of the event loop, so no request can run a command.
//!
//! The port's memory is no part of `used_memory`: otherwise anybody who reaches it could cause evictions. So the thread does not register
//! with the meter, queries have a channel of their own, and the event loop handles them unmetered.

mod connections;
mod files;
mod hosts;
mod json;
mod own;
mod pages;
mod picture;
mod probes;
mod route;

#[cfg(any(test, feature = "fuzz"))]
pub use route::fuzz_route;

use crate::listening::encryption::Encryption;
use crate::listening::sockets;
use crate::metrics::{Process, Scrape};
use crate::os::clock::monotonic_ns;
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use crate::services::Services;
use engine::engine::Engine;
use options::Config;
use own::Knowledge;
use probes::Probes;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::{oneshot, watch};

/// The open port.
pub struct AdminPort {
    threads: LoopHandle<String>,
    /// The listening sockets, which outlive a failed thread.
    sockets: Arc<[OwnedFd]>,
    access: watch::Sender<Access>,
    query_sender: QuerySender,
    queries: Receiver<Query>,
    /// A [`Closing`] exists.
    is_closing: Arc<AtomicBool>,
    has_thread: bool,
}

/// While this exists, the event loop writes its files for a stop, and the port fails the probes without asking it.
pub struct Closing(Arc<AtomicBool>);

impl Drop for Closing {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

/// Sends queries to the event loop.
#[derive(Clone)]
struct QuerySender(Sender<Query>, net::Waker);

impl QuerySender {
    fn send(&self, query: Query) {
        let _ = self.0.send(query);
        self.1.wake();
    }
}

/// The options that can change while the port is open.
#[derive(Clone)]
struct Access {
    token: Option<route::Token>,
    tls: Option<tls::Acceptor>,
    hosts: hosts::Hosts,
    /// A proxy has no view of the group's servers, so its port has no dashboard.
    is_proxy: bool,
}

/// What the thread asks the event loop.
enum Query {
    /// Whether clients should be sent here.
    Probes(oneshot::Sender<Probes>),
    /// What this process knows of its group.
    Knowledge { process: Box<Process>, done: Sender<Box<Knowledge>> },
    /// The next slice of a scrape. `longest_ns` is the duration of the scrape's longest slice so far.
    Scrape { scrape: Box<Scrape>, longest_ns: u64, done: oneshot::Sender<Box<Scrape>> },
}

impl Access {
    fn of(config: &Config, encryption: &Encryption) -> Self {
        let mut names = config.admin_hosts.0.clone();
        names.push(rustix::system::uname().nodename().to_string_lossy().into_owned());
        Self {
            token: route::Token::new(config.admin_token.get()),
            tls: encryption.acceptor(config),
            hosts: hosts::Hosts(names),
            is_proxy: config.kind() == options::Kind::Proxy,
        }
    }
}

impl AdminPort {
    /// Opens the port if `admin-port` is set. If its thread ends, it reports the reason through `threads`.
    pub fn open(config: &Config, encryption: &Encryption, threads: LoopHandle<String>) -> Result<Option<Self>, String> {
        let port = config.admin_port.get();
        if port == 0 {
            return Ok(None);
        }
        let sockets = sockets::listen_for_admin(config).map_err(|error| {
            format!("Can't open the admin port: {error}. Check the options `admin-port` and `admin-bind`.")
        })?;
        let access = Access::of(config, encryption);
        let scheme = if access.tls.is_some() { "HTTPS" } else { "HTTP" };
        log!(Notice, "Serving metrics, probes and the live picture over {scheme} on port {port}");
        let (sender, queries) = channel();
        let (query_sender, access) = (QuerySender(sender, threads.waker()), watch::Sender::new(access));
        let mut admin = Self {
            threads,
            query_sender,
            queries,
            sockets: sockets.into(),
            access,
            is_closing: Arc::default(),
            has_thread: false,
        };
        admin.run_thread(config);
        Ok(Some(admin))
    }

    /// Applies a change of `admin-token`, `admin-hosts` or the TLS options.
    pub fn update_access(&self, config: &Config, encryption: &Encryption) {
        self.access.send_replace(Access::of(config, encryption));
    }

    /// Starts the port's thread if it has none.
    pub fn run_thread(&mut self, config: &Config) {
        if std::mem::replace(&mut self.has_thread, true) {
            return;
        }
        let (sockets, query_sender, access) =
            (self.sockets.clone(), self.query_sender.clone(), self.access.subscribe());
        let (nice, is_closing) = (config.background_nice.get(), self.is_closing.clone());
        let work = move |handle: &LoopHandle<_>| {
            crate::os::process::lower_priority(nice);
            let Err(error) = connections::serve(&sockets, pages::Pages::new(query_sender, access, is_closing));
            handle.send(error.to_string());
        };
        worker::start("rk-admin", self.threads.clone(), work, |why| vec![why.to_owned()]);
    }

    /// The port's thread has ended. The timers start another one.
    pub fn thread_failed(&mut self, why: &str) {
        log!(Warning, "The admin port is unavailable: {why}. Retrying in a second.");
        self.has_thread = false;
    }

    /// Call this before a step of a stop that blocks the event loop.
    pub fn closing(&self) -> Closing {
        self.is_closing.store(true, Ordering::Relaxed);
        Closing(self.is_closing.clone())
    }

    /// Answers the pending queries.
    pub fn answer(&self, services: &Services, engine: &mut Engine) {
        keyspace::memory::unmetered(|| {
            // Queries are collected first, so that an unfinished scrape waits for the next round.
            let queries: Vec<_> = self.queries.try_iter().collect();
            queries
                .into_iter()
                .filter_map(|query| query.answer(services, engine))
                .for_each(|rest| self.query_sender.send(rest));
        });
        engine.store().meter.refresh();
    }
}

impl Query {
    /// Answers the query. Returns a follow-up query if work remains.
    fn answer(self, services: &Services, engine: &mut Engine) -> Option<Self> {
        match self {
            Self::Probes(answer) => _ = answer.send(Probes::of(services, engine)),
            Self::Knowledge { process, done } => _ = done.send(Box::new(Knowledge::of(services, engine, &process))),
            Self::Scrape { mut scrape, longest_ns, done } => {
                let began_ns = monotonic_ns();
                let is_complete = scrape.advance(services, engine);
                let took_ns = monotonic_ns().saturating_sub(began_ns);
                engine.stats_mut().scrape_pauses.add(took_ns);
                let longest_ns = longest_ns.max(took_ns);
                if !is_complete {
                    return Some(Self::Scrape { scrape, longest_ns, done });
                }
                engine.stats_mut().last_scrape_pause_ns = longest_ns;
                let _ = done.send(scrape);
            }
        }
        None
    }
}
