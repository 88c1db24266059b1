//! The watcher threads, and the events that each sends to the main thread.
//!
//! ```text
//!   for each process    asks INFO twice a second, a voter more often          ─► Info
//!   for each sentinel   listens to its events                                 ─► Sentinel
//!   for each server     listens to the heartbeats that another thread
//!                       publishes on the primary: they come through the
//!                       replication stream, so their age is the lag           ─► Beat
//!   one                 reads the keys, one writes the load                   ─► Key, Wrote, Counted
//!   two, with a quorum  write and listen at the proxy                           ─► Harmed
//! ```
//! A frozen process blocks only its own threads. All threads end with the program. A panic in one of them becomes an
//! event (`ThreadFailed`).

use super::archive::Operator;
use super::error::Error;
use super::jobs;
use super::load::{self, Shared};
use super::nodes::{Endpoint, Node, Service};
use super::state::{BEAT_PERIOD, Event};
use super::subscriber::{self, Tally};
use ratatui::crossterm::event::{self, Event as TerminalEvent, KeyEvent};
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// How often a process is asked for INFO.
const ASK_PERIOD: Duration = Duration::from_millis(500);
/// How often a voter is asked. No sentinel publishes its elections, so this bounds the error of a failover's time.
const VOTER_ASK_PERIOD: Duration = Duration::from_millis(50);
/// How long a thread waits before it reconnects.
const RETRY_PERIOD: Duration = Duration::from_millis(100);
/// How long a process may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// The channel of the heartbeats.
const CHANNEL: &[u8] = b"rekindle:up:heartbeat";

/// The events that a run has in every mode.
#[derive(Debug)]
pub enum Notice {
    Key(KeyEvent),
    /// The size of the terminal has changed.
    Redraw,
    ThreadFailed {
        what: String,
    },
}

impl From<Notice> for Event {
    fn from(notice: Notice) -> Self {
        match notice {
            Notice::Key(key) => Self::Key(key),
            Notice::Redraw => Self::Redraw,
            Notice::ThreadFailed { what } => Self::ThreadFailed { what },
        }
    }
}

/// The threads' channel. Events sent after the receiver is gone are dropped, because the program is ending.
#[derive(Debug)]
pub struct Sender<E = Event>(mpsc::Sender<E>);

impl<E> Clone for Sender<E> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<E: From<Notice> + Send + 'static> Sender<E> {
    pub fn channel() -> (Self, mpsc::Receiver<E>) {
        let (sender, receiver) = mpsc::channel();
        (Self(sender), receiver)
    }

    /// Sends an event.
    pub fn send(&self, event: E) {
        let _ = self.0.send(event);
    }

    /// Starts a thread; `what` says what it does. A panic is sent as [`Notice::ThreadFailed`].
    pub fn spawn(&self, what: String, run: impl FnOnce(&Self) + Send + 'static) -> Result<(), Error> {
        let sender = self.clone();
        let thread = what.clone();
        std::thread::Builder::new()
            .name("rk-up".into())
            .spawn(move || {
                if std::panic::catch_unwind(AssertUnwindSafe(|| run(&sender))).is_err() {
                    sender.send(Notice::ThreadFailed { what }.into());
                }
            })
            .map(drop)
            .map_err(|error| Error::Thread { what: thread, error })
    }
}

/// Starts all threads. Times are counted from `start`.
pub fn start(
    nodes: &[Node],
    start: Instant,
    rate: u32,
    shared: &Arc<Shared>,
    operator: Option<Operator>,
    with_keys: bool,
) -> Result<mpsc::Receiver<Event>, Error> {
    let (sender, receiver) = Sender::channel();
    let period = if shared.relays.is_some() { VOTER_ASK_PERIOD } else { ASK_PERIOD };
    let mut servers = Vec::new();
    let mut sentinels = Vec::new();
    for (index, node) in nodes.iter().enumerate() {
        let (endpoint, port) = (node.endpoint(), node.port);
        sender.spawn(format!("asks {port}"), move |events| ask(index, &endpoint, period, events))?;
        let endpoint = node.endpoint();
        match node.service {
            Service::Server => {
                servers.push((port, node.endpoint()));
                sender.spawn(format!("hears {port}"), move |events| {
                    listen(&endpoint, b"SUBSCRIBE", CHANNEL, |parts| {
                        if let Some(sent) = parts.last().and_then(|text| text.parse().ok()).map(Duration::from_micros) {
                            let delay = start.elapsed().saturating_sub(sent);
                            events.send(Event::Beat { node: index, sent, delay });
                        }
                    });
                })?;
            }
            Service::Sentinel => {
                sentinels.push(port);
                sender.spawn(format!("hears {port}"), move |events| {
                    listen(&endpoint, b"PSUBSCRIBE", b"*", |parts| {
                        if let [_, _, name, text] = &parts[..]
                            && !name.starts_with("__")
                        {
                            events.send(Event::Sentinel { by: port, name: name.clone(), text: text.clone() });
                        }
                    });
                })?;
            }
        }
    }
    if let Some(operator) = operator {
        let shared = shared.clone();
        sender.spawn("works with the archive".into(), move |events| operator.run(&shared, events))?;
    }
    if let Some(proxy) = shared.proxy.clone() {
        let shared = shared.clone();
        let tally = Arc::new(Tally::default());
        let endpoint = proxy.clone();
        let counted = tally.clone();
        sender.spawn("listens through the proxy".into(), move |_| subscriber::run(&endpoint, &counted))?;
        sender.spawn("writes through the proxy".into(), move |events| jobs::run(&proxy, &shared, &tally, events))?;
    }
    let primary = shared.clone();
    sender.spawn("publishes heartbeats".into(), move |events| publish(&servers, start, &primary, events))?;
    let shared = shared.clone();
    sender.spawn("writes the load".into(), move |events| load::run(rate, &sentinels, &shared, events))?;
    if with_keys {
        start_keys(&sender)?;
    }
    Ok(receiver)
}

fn ask(node: usize, endpoint: &Endpoint, period: Duration, events: &Sender) {
    let mut link = endpoint.link();
    loop {
        let info = link.retry(ANSWER_TIMEOUT, |session| session.info(&["all"])).ok();
        events.send(Event::Info { node, info });
        std::thread::sleep(period);
    }
}

/// Subscribes, passes on the parts of each message as text, and reconnects forever.
fn listen(endpoint: &Endpoint, command: &[u8], channel: &[u8], mut take: impl FnMut(Vec<String>)) {
    loop {
        // An error means that the process is gone or has closed the connection: the next round retries.
        let _ = listen_once(endpoint, command, channel, &mut take);
        std::thread::sleep(RETRY_PERIOD);
    }
}

fn listen_once(
    endpoint: &Endpoint,
    command: &[u8],
    channel: &[u8],
    take: &mut impl FnMut(Vec<String>),
) -> io::Result<()> {
    let mut connection = endpoint.connect(None)?;
    connection.call(&[command, channel])?;
    loop {
        let parts: Vec<String> = connection.reply()?.elements().iter().map(client::reply::text).collect();
        if parts.first().is_some_and(|first| first.ends_with("message")) {
            take(parts);
        }
    }
}

/// Publishes the time on the current primary.
fn publish(servers: &[(u16, Endpoint)], start: Instant, shared: &Shared, events: &Sender) {
    let mut links: Vec<_> = servers.iter().map(|(port, endpoint)| (*port, endpoint.link())).collect();
    loop {
        std::thread::sleep(BEAT_PERIOD);
        let port = shared.primary.load(Ordering::Relaxed);
        let Some((_, link)) = links.iter_mut().find(|(server, _)| *server == port) else { continue };
        let published = link.once(ANSWER_TIMEOUT, |session| {
            let sent = Duration::from_micros(start.elapsed().as_micros() as u64);
            session.run("publish", &[CHANNEL, sent.as_micros().to_string().as_bytes()]).map(|_| sent)
        });
        // A primary that refuses or does not answer writes nothing that a replica could lag behind.
        if let Ok(sent) = published {
            events.send(Event::Published { sent });
        }
    }
}

/// Starts the thread that reads key presses. A read from a closed terminal may never return.
pub fn start_keys<E: From<Notice> + Send + 'static>(sender: &Sender<E>) -> Result<(), Error> {
    sender.spawn("reads the keys".into(), |events| {
        while let Ok(event) = event::read() {
            if let TerminalEvent::Key(key) = event {
                events.send(Notice::Key(key).into());
            } else if let TerminalEvent::Resize(..) = event {
                events.send(Notice::Redraw.into());
            }
        }
    })
}
