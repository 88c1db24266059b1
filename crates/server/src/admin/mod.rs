//! The admin port: `/metrics`, `/healthz` and `/readyz` over HTTP, on a thread of its own. This file is the event loop's side.
//!
//! ```text
//!   rk-admin:    connections ─► route ─► pages ─────── Query ─────────► event loop: answer_admin
//!                                          ▲────────── Snapshot, readiness ──────────┘
//! ```
//!
//! A [`Query`] is all that the thread can ask of the event loop, so no request can run a command.
//!
//! The port's memory is no part of `used_memory`: otherwise anybody who reaches it could cause evictions. So the thread does not register
//! with the meter, queries have a channel of their own, and the event loop handles them unmetered.

mod connections;
mod pages;
mod route;

pub use connections::CONNECTIONS_MAX;
pub use route::fuzz_route;

use crate::EventLoop;
use crate::metrics::Scrape;
use crate::notes::Note;
use crate::os::clock::monotonic_ns;
use crate::os::log::log;
use crate::os::worker;
use crate::services::Services;
use engine::engine::Engine;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::{oneshot, watch};

/// The open port.
pub struct AdminPort {
    /// They outlive a thread that fails.
    sockets: Arc<[OwnedFd]>,
    access: watch::Sender<Access>,
    asker: Asker,
    queries: Receiver<Query>,
    has_thread: bool,
}

/// Sends queries to the event loop.
#[derive(Clone)]
struct Asker(Sender<Query>, net::Waker);

impl Asker {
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
}

/// What the thread asks the event loop.
#[derive(Debug)]
enum Query {
    /// Whether clients should be sent here.
    Readiness(oneshot::Sender<Result<(), NotReady>>),
    /// The next slice of a scrape, whose longest slice so far took `longest_ns`.
    Scrape { scrape: Box<Scrape>, longest_ns: u64, done: oneshot::Sender<Box<Scrape>> },
}

/// Why clients should not be sent to this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotReady {
    /// It has been told to stop.
    Stopping,
    /// It has restarted, and its sentinels have not confirmed its role or its data.
    AskingSentinels,
    /// It receives a full sync.
    FullSync,
    /// It loads its files.
    Loading,
    /// It is a replica that could not apply its primary's stream.
    BrokenStream,
    /// It is a replica without a link to its primary.
    StaleLink,
    /// A script has run for longer than `busy-reply-threshold`.
    Busy,
}

impl NotReady {
    fn text(self) -> &'static str {
        match self {
            Self::Stopping => "not ready: shutting down\n",
            Self::AskingSentinels => "not ready: waiting for the sentinels to confirm this primary\n",
            Self::FullSync => "not ready: receiving a full sync\n",
            Self::Loading => "not ready: loading data\n",
            Self::Busy => "not ready: a script keeps the server busy\n",
            // The reason may quote keys, and this route needs no token.
            Self::BrokenStream => {
                "not ready: could not apply a command of the primary (master_stream_error in INFO); a full sync follows\n"
            }
            Self::StaleLink => "not ready: the link to the primary is down\n",
        }
    }
}

impl Services {
    /// What `/readyz` reports.
    pub fn readiness(&self, engine: &Engine) -> Result<(), NotReady> {
        let is_asking = self.asking.as_ref().is_some_and(crate::drivers::discovery::ask::Asking::is_waiting);
        let reasons = [
            (self.shutdown.is_some(), NotReady::Stopping),
            (is_asking || !self.node.is_replica() && self.node.doubts_data(), NotReady::AskingSentinels),
            (self.node.link().is_some_and(|link| link.breakage().reason().is_some()), NotReady::BrokenStream),
            (self.receiving().is_some(), NotReady::FullSync),
            (self.is_loading(), NotReady::Loading),
            (self.node.is_replica() && !self.node.is_linked(), NotReady::StaleLink),
            (engine.busy().is_some(), NotReady::Busy),
        ];
        reasons.into_iter().find(|(holds, _)| *holds).map_or(Ok(()), |(_, reason)| Err(reason))
    }
}

impl EventLoop {
    /// Opens the port if `admin-port` is set.
    pub fn open_admin_port(&mut self) -> Result<(), String> {
        let port = self.engine.config.admin_port.get();
        if port == 0 {
            return Ok(());
        }
        let sockets = crate::listening::sockets::listen_for_admin(&self.engine.config).map_err(|error| {
            format!("Can't open the admin port: {error}. Check the options `admin-port` and `admin-bind`.")
        })?;
        let access = self.admin_access();
        let scheme = if access.tls.is_some() { "HTTPS" } else { "HTTP" };
        log!(Notice, "Serving /metrics, /healthz and /readyz over {scheme} on port {port}");
        let (sender, queries) = channel();
        let asker = Asker(sender, self.net.waker());
        self.admin = Some(AdminPort {
            asker,
            queries,
            sockets: sockets.into(),
            access: watch::Sender::new(access),
            has_thread: false,
        });
        self.run_admin_thread();
        Ok(())
    }

    fn admin_access(&self) -> Access {
        let config = &self.engine.config;
        Access { token: route::Token::new(config.admin_token.get()), tls: self.services.encryption.acceptor(config) }
    }

    /// The token or the TLS options have changed.
    pub fn update_admin_access(&self) {
        if let Some(admin) = &self.admin {
            admin.access.send_replace(self.admin_access());
        }
    }

    /// Starts the port's thread if it has none.
    pub fn run_admin_thread(&mut self) {
        let Some(admin) = self.admin.as_mut().filter(|admin| !admin.has_thread) else { return };
        admin.has_thread = true;
        let (sockets, asker, access) = (admin.sockets.clone(), admin.asker.clone(), admin.access.subscribe());
        let nice = self.engine.config.background_nice.get();
        let work = move |teller: &worker::Teller| {
            crate::os::process::give_way(nice);
            let Err(error) = connections::serve(&sockets, pages::Pages::new(asker, access));
            teller.tell(Note::AdminFailed(error.to_string()));
        };
        worker::start("rk-admin", self.teller(), work, |why| vec![Note::AdminFailed(why.to_owned())]);
    }

    /// The port's thread has ended. The timers start another one.
    pub fn admin_failed(&mut self, why: &str) {
        log!(Warning, "The admin port is unavailable: {why}. Retrying in a second.");
        if let Some(admin) = &mut self.admin {
            admin.has_thread = false;
        }
    }

    /// Answers the queries that have come.
    pub fn answer_admin(&mut self) {
        let Self { admin: Some(admin), services, engine, .. } = self else { return };
        keyspace::memory::unmetered(|| {
            // Collected first: what is sent again is for the next round.
            let queries: Vec<_> = admin.queries.try_iter().collect();
            queries
                .into_iter()
                .filter_map(|query| query.answer(services, engine))
                .for_each(|rest| admin.asker.send(rest));
        });
        engine.store.meter.refresh();
    }
}

impl Query {
    /// Returns what is left to do.
    fn answer(self, services: &Services, engine: &mut Engine) -> Option<Self> {
        match self {
            Self::Readiness(answer) => _ = answer.send(services.readiness(engine)),
            Self::Scrape { mut scrape, longest_ns, done } => {
                let began_ns = monotonic_ns();
                let is_complete = scrape.advance(services, engine);
                let took_ns = monotonic_ns().saturating_sub(began_ns);
                engine.stats.scrape_pauses.add(took_ns);
                let longest_ns = longest_ns.max(took_ns);
                if !is_complete {
                    return Some(Self::Scrape { scrape, longest_ns, done });
                }
                engine.stats.last_scrape_pause_ns = longest_ns;
                let _ = done.send(scrape);
            }
        }
        None
    }
}
