//! Answers the requests of the admin port.
//!
//! However many requests arrive, the event loop gets one query of each kind at a time, at most one per
//! [`QUERY_INTERVAL`]. Requests that wait together share the answer, and no request gets values from before it arrived.

use super::files::POLICY;
use super::picture::Picture;
use super::probes::{Probes, STARTING, Why};
use super::route::{Request, Route, route};
use super::{Access, Query, QuerySender};
use crate::metrics::Scrape;
use crate::metrics::prometheus::{Format, render};
use crate::metrics::row::Snapshot;
use crate::os::hangs;
use crate::os::log::log;
use crate::services::NotReady;
use http_body_util::Full;
use hyper::StatusCode;
use hyper::body::Bytes;
use hyper::header::{ACCEPT, ALLOW, AUTHORIZATION, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use hyper::header::{ACCEPT_LANGUAGE, HOST, ORIGIN, REFERER, USER_AGENT};
use hyper::header::{HeaderName, HeaderValue, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use hyper::http::request::Parts;
use std::cell::{Cell, OnceCell, RefCell};
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

/// The least time between two queries of one kind.
const QUERY_INTERVAL: Duration = Duration::from_millis(50);
/// An event loop that does not answer within this time counts as stuck.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The least time between two log lines about refused requests.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

type Response = hyper::Response<Full<Bytes>>;

/// The client that sent a request.
#[derive(Clone, Copy)]
pub struct Visitor {
    /// The other end of the connection.
    pub address: SocketAddr,
    /// `tls-auth-clients` requires a certificate, and the client presented none.
    pub lacks_certificate: bool,
}

/// What all connections share.
pub struct Pages {
    query_sender: QuerySender,
    access: watch::Receiver<Access>,
    is_closing: Arc<AtomicBool>,
    probes: Rc<Waiters<Probes>>,
    scrapes: Rc<Waiters<Rc<Scraped>>>,
    picture: Picture,
    /// The size of the last snapshot.
    items: Cell<usize>,
    refusals: Cell<u64>,
    logged_at: Cell<Option<Instant>>,
}

/// A snapshot, and its page in each [`Format`] that was asked for.
struct Scraped {
    snapshot: Snapshot,
    pages: [OnceCell<Bytes>; 2],
}

impl Pages {
    /// Pages that query the event loop through `query_sender`.
    pub(super) fn new(query_sender: QuerySender, access: watch::Receiver<Access>, is_closing: Arc<AtomicBool>) -> Self {
        Self {
            query_sender,
            access,
            is_closing,
            probes: Rc::new(Waiters(RefCell::new(None))),
            scrapes: Rc::new(Waiters(RefCell::new(None))),
            picture: Picture::default(),
            items: Cell::new(2048),
            refusals: Cell::new(0),
            logged_at: Cell::new(None),
        }
    }

    /// The TLS acceptor for new connections, if the server has TLS.
    pub fn acceptor(&self) -> Option<tls::Acceptor> {
        self.access.borrow().tls.clone()
    }

    /// The response to a request. It never echoes any part of the request.
    pub async fn answer(&self, head: &Parts, visitor: Visitor) -> Response {
        let header = |name| head.headers.get(name).map(HeaderValue::as_bytes).unwrap_or_default();
        let request = Request {
            method: head.method.as_str().as_bytes(),
            path: head.uri.path().as_bytes(),
            query: head.uri.query().unwrap_or_default().as_bytes(),
            authorization: header(AUTHORIZATION),
            accept: header(ACCEPT),
            lacks_certificate: visitor.lacks_certificate,
            has_foreign_host: self.acceptor().is_none() && !self.access.borrow().hosts.has(header(HOST)),
            // A page's script can influence some of these headers, but a browser always sends `Accept-Language`.
            is_from_browser: [ACCEPT_LANGUAGE, ORIGIN, REFERER].iter().any(|name| head.headers.contains_key(name))
                || header(USER_AGENT).starts_with(b"Mozilla/"),
        };
        let token = self.access.borrow().token;
        match route(request, token) {
            Route::Metrics { wants_open_metrics } => {
                let format = if wants_open_metrics { Format::OpenMetrics } else { Format::Text };
                let Some(page) = self.metrics(format).await else { return stuck() };
                with_header(Response::new(Full::new(page)), CONTENT_TYPE, format.content_type())
            }
            Route::Health => probe(self.probes().await.map(|_| Ok(())), "ok\n"),
            Route::Readiness => probe(self.fitness(Probes::ready).await, "ready\n"),
            Route::ReadinessForClients => probe(self.fitness(Probes::ready_for_clients).await, "ready\n"),
            Route::ReadinessOrDrain => match self.fitness(Probes::ready_or_starting).await {
                Some(Err(why)) if why == NotReady::Stopping.text() || why == STARTING => {
                    text(StatusCode::NOT_FOUND, why)
                }
                outcome => probe(outcome, "ready\n"),
            },
            Route::Primary => probe(self.fitness(Probes::primary).await, "primary\n"),
            Route::Replica { max_lag_ms } => probe(self.fitness(|all| all.replica(max_lag_ms)).await, "replica\n"),
            Route::File(_) | Route::Topology if self.access.borrow().is_proxy => text(
                StatusCode::NOT_FOUND,
                "this is a proxy, which serves /metrics, /healthz and /readyz. The dashboard is on each server's admin port\n",
            ),
            Route::File(file) => for_browser(file.text.into(), file.content_type),
            Route::Topology => match self.picture.get(&self.query_sender) {
                Some(json) => for_browser(json, "application/json"),
                None => text(StatusCode::ACCEPTED, "the group is being asked: try again in a moment\n"),
            },
            Route::WrongQuery => text(
                StatusCode::BAD_REQUEST,
                "/primary takes no parameter, /replica only max_lag_ms with a whole number of milliseconds, and /readyz for=clients\n",
            ),
            Route::UnknownPath => {
                text(StatusCode::NOT_FOUND, "this port serves /, /metrics, /healthz, /readyz, /primary and /replica\n")
            }
            Route::WrongMethod => with_header(text(StatusCode::METHOD_NOT_ALLOWED, "use GET\n"), ALLOW, "GET, HEAD"),
            Route::WrongToken => {
                self.log_refusal(visitor, "wrong or missing token");
                let response = text(StatusCode::UNAUTHORIZED, "send `Authorization: Bearer` with the admin-token\n");
                with_header(response, WWW_AUTHENTICATE, "Bearer")
            }
            Route::ForeignHost => {
                self.log_refusal(visitor, "the name in the header Host is not in admin-hosts");
                text(
                    StatusCode::FORBIDDEN,
                    "this name is not the server's own: use its address, add the name to admin-hosts, or set admin-token\n",
                )
            }
            Route::NoCertificate => {
                self.log_refusal(visitor, "no client certificate");
                text(StatusCode::FORBIDDEN, "tls-auth-clients demands a client certificate\n")
            }
        }
    }

    async fn probes(&self) -> Option<Probes> {
        if hangs::has_closed_ports() {
            return None;
        }
        let query_sender = self.query_sender.clone();
        self.probes.wait(async move || ask(&query_sender, Query::Probes).await).await
    }

    /// The outcome of a probe that sends clients here. The last save blocks the event loop, and the probe must not wait for that.
    async fn fitness(&self, check: impl FnOnce(Probes) -> Result<(), Why>) -> Option<Result<(), Why>> {
        let mut probes = pin!(self.probes());
        while !self.is_closing.load(Ordering::Relaxed) {
            if let Ok(probes) = timeout(QUERY_INTERVAL, probes.as_mut()).await {
                return probes.map(check);
            }
        }
        Some(Err(NotReady::Stopping.text()))
    }

    async fn metrics(&self, format: Format) -> Option<Bytes> {
        let (query_sender, items) = (self.query_sender.clone(), self.items.get());
        let query = async move || {
            let scrape = Box::new(Scrape::prepare(items + items / 8));
            let scrape = ask(&query_sender, |done| Query::Scrape { scrape, longest_ns: 0, done }).await?;
            Some(Rc::new(Scraped { snapshot: scrape.into_snapshot(), pages: Default::default() }))
        };
        let scraped = self.scrapes.wait(query).await?;
        self.items.set(scraped.snapshot.items().len());
        Some(scraped.pages[format as usize].get_or_init(|| render(&scraped.snapshot, format).into()).clone())
    }

    /// Logs a refusal, unless another one was logged just now.
    pub fn log_refusal(&self, visitor: Visitor, why: impl std::fmt::Display) {
        let count = self.refusals.get() + 1;
        self.refusals.set(count);
        if self.logged_at.get().is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            self.logged_at.set(Some(Instant::now()));
            log!(Warning, "Admin port: refused {}: {why} ({count} refused so far)", visitor.address);
        }
    }
}

async fn ask<T>(query_sender: &QuerySender, query: impl FnOnce(oneshot::Sender<T>) -> Query) -> Option<T> {
    let (sender, answer) = oneshot::channel();
    query_sender.send(query(sender));
    answer.await.ok()
}

/// The requests that wait for the next query of one kind; `None` while no task runs such queries.
struct Waiters<T>(RefCell<Option<Vec<oneshot::Sender<T>>>>);

impl<T: Clone + 'static> Waiters<T> {
    /// The result of the next run of `query`, or `None` after [`ANSWER_TIMEOUT`].
    async fn wait(self: &Rc<Self>, query: impl AsyncFn() -> Option<T> + 'static) -> Option<T> {
        let (sender, answer) = oneshot::channel();
        let mut waiting = self.0.take().unwrap_or_else(|| {
            // In a task of its own, a query survives the connection that caused it.
            tokio::task::spawn_local(self.clone().serve(query));
            Vec::new()
        });
        waiting.retain(|waiter| !waiter.is_closed());
        waiting.push(sender);
        self.0.replace(Some(waiting));
        timeout(ANSWER_TIMEOUT, answer).await.ok()?.ok()
    }

    async fn serve(self: Rc<Self>, query: impl AsyncFn() -> Option<T>) {
        while let Some(waiting) = self.0.take().filter(|waiting| !waiting.is_empty()) {
            self.0.replace(Some(Vec::new()));
            if let Some(result) = query().await {
                waiting.into_iter().for_each(|waiter| _ = waiter.send(result.clone()));
            }
            sleep(QUERY_INTERVAL).await;
        }
    }
}

fn for_browser(body: Bytes, content_type: &'static str) -> Response {
    let headers = [
        (CONTENT_TYPE, content_type),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (CACHE_CONTROL, "no-store"),
    ];
    headers
        .into_iter()
        .fold(Response::new(Full::new(body)), |response, (name, value)| with_header(response, name, value))
}

fn probe(outcome: Option<Result<(), &'static str>>, success: &'static str) -> Response {
    match outcome {
        Some(Ok(())) => text(StatusCode::OK, success),
        Some(Err(why)) => text(StatusCode::SERVICE_UNAVAILABLE, why),
        None => stuck(),
    }
}

fn stuck() -> Response {
    text(StatusCode::SERVICE_UNAVAILABLE, "the event loop does not answer\n")
}

fn text(status: StatusCode, body: &'static str) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    with_header(response, CONTENT_TYPE, "text/plain; charset=utf-8")
}

fn with_header(mut response: Response, name: HeaderName, value: &'static str) -> Response {
    response.headers_mut().insert(name, HeaderValue::from_static(value));
    response
}
