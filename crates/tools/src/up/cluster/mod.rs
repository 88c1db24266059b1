//! `rekindle up --cluster`: three primaries with a replica each. They reach each other through relays, so that one can be cut off.
//!
//! ```text
//!   watch.rs ──Event──► state.rs ──Action──► the processes, the relays, and `cli --cluster` (tasks.rs)
//!   load.rs               │
//!                         ▼
//!                      view.rs
//! ```

mod load;
mod state;
mod tasks;
mod view;
mod watch;

use super::Display;
use super::certificates::Certificates;
use super::error::Error;
use super::nodes::{self, Node, Service};
use super::relay::{self, Relays};
use super::state::Condition;
use super::threads::{self, Sender};
use super::{EVENTS_AT_ONCE, LOAD_RATE, Options, PERIOD, TICK, plain};
use state::{Action, Event, State};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tasks::Tasks;

/// The number of nodes. The relays' ports follow the nodes'.
pub const NODES: u16 = 6;
/// How far the port of a bus is above the port for clients.
pub const BUS_OFFSET: u16 = 10_000;
/// The line that marks the file of a node.
pub const ENABLED: &str = "cluster-enabled yes";

/// The settings of the node on this port, which each run writes anew.
pub fn settings(options: &Options, port: u16) -> Vec<(&'static str, String)> {
    let relay = port + NODES;
    let (plain, secure) = if options.tls { (0, 1) } else { (1, 0) };
    vec![
        ("cluster-node-timeout", options.down_after.to_string()),
        // The roles change only by failovers, and a killed node keeps its data.
        ("cluster-allow-replica-migration", "no".into()),
        ("appendonly", "yes".into()),
        ("bind-source-addr", relay::source(usize::from(port - options.port)).to_string()),
        ("cluster-announce-ip", "127.0.0.1".into()),
        ("cluster-announce-bus-port", (relay + BUS_OFFSET).to_string()),
        ("cluster-announce-port", (plain * relay).to_string()),
        ("cluster-announce-client-port", (plain * port).to_string()),
        ("cluster-announce-tls-port", (secure * relay).to_string()),
        ("cluster-announce-client-tls-port", (secure * port).to_string()),
        ("tls-cluster", if options.tls { "yes" } else { "no" }.into()),
    ]
}

/// Starts the nodes, and shows them until the program has to end.
pub fn run(
    options: &Options,
    planned: &[(Service, u16)],
    base: &Path,
    scratch: &Path,
    nodes: &mut Vec<Node>,
    stop: &AtomicBool,
) -> Result<(), Error> {
    let ports: Vec<u16> = planned.iter().map(|(_, port)| *port).collect();
    for port in ports.iter().map(|port| port + BUS_OFFSET) {
        TcpListener::bind(("127.0.0.1", port)).map_err(|error| Error::Port { port, option: "--port", error })?;
    }
    let relays = Relays::start(NODES, &[options.port, options.port + BUS_OFFSET])?;
    nodes::prepare(options, planned, base)?;
    let certificates = if options.tls { Some(Certificates::in_folder(base)?) } else { None };
    nodes::start_all(planned, base, scratch, certificates.as_ref(), nodes)?;
    let tls = certificates.as_ref().map(Certificates::client);
    let (sender, events) = Sender::channel();
    let mut controls =
        Controls { nodes, relays, tasks: Tasks::new(sender.clone(), tls.as_ref()), load: Arc::default() };
    let rate = options.load.unwrap_or(LOAD_RATE);
    let mut state = State::new(&ports, rate);
    watch::start(&ports, tls.as_ref(), &sender)?;
    load::start(ports, tls, rate, controls.load.clone(), &sender)?;
    if watch::is_new(&controls.nodes[0])? {
        controls.perform(Action::Create, &mut state);
    }
    if options.begins_with_load() {
        controls.perform(Action::Load(true), &mut state);
    }
    let mut display =
        Display::open(options, base, &format!("a cluster of {NODES} nodes from 127.0.0.1:{} on", options.port))?;
    if let Display::Screen(_) = display {
        threads::start_keys(&sender)?;
    }
    let (start, mut result) = (Instant::now(), Ok(()));
    'running: while result.is_ok() && !options.is_over(stop, start.elapsed()) {
        let ended: Vec<Event> = controls.ended(&state).map(Event::Ended).collect();
        let news = events.recv_timeout(TICK).into_iter().chain(events.try_iter().take(EVENTS_AT_ONCE));
        for event in ended.into_iter().chain(news) {
            match state.apply(start.elapsed(), event) {
                Some(Action::Quit) => break 'running,
                Some(action) => controls.perform(action, &mut state),
                None => {}
            }
        }
        let now = start.elapsed();
        result = match &mut display {
            Display::Screen(screen) => screen.draw(now, |frame, folder| view::draw(frame, &state, folder, now)),
            Display::Plain { next } if now < *next => plain::print_events(&mut state.feed),
            Display::Plain { next } => {
                *next += PERIOD;
                plain::print_events(&mut state.feed).and_then(|()| plain::print(&view::plain(&state)))
            }
        };
    }
    display.close(result.is_err());
    result
}

/// What the actions act on.
struct Controls<'a> {
    nodes: &'a mut [Node],
    relays: Relays,
    tasks: Tasks,
    /// Whether the load is switched on.
    load: Arc<AtomicBool>,
}

impl Controls<'_> {
    /// The processes that have ended without the state's knowledge.
    fn ended(&mut self, state: &State) -> impl Iterator<Item = usize> {
        (0..self.nodes.len())
            .filter(|node| state.nodes[*node].condition != Condition::Ended && self.nodes[*node].has_ended())
    }

    fn perform(&mut self, action: Action, state: &mut State) {
        let result = self.try_to(&action);
        state.done(&action, result);
    }

    fn try_to(&mut self, action: &Action) -> Result<(), Error> {
        match action {
            Action::Create => self.tasks.create(self.nodes.iter().map(|node| node.port))?,
            Action::Kill(node) => self.nodes[*node].kill(),
            Action::Restart(node) => {
                self.relays.set_cut(*node, false);
                self.nodes[*node].restart()?;
            }
            Action::CutOff(node) => self.relays.set_cut(*node, true),
            Action::Reconnect(node) => self.relays.set_cut(*node, false),
            Action::HandOver(node) => drop(self.nodes[*node].endpoint().call(&[b"CLUSTER", b"FAILOVER"])?),
            Action::Move { from, to } => self.tasks.move_slots(from, to)?,
            Action::Load(on) => self.load.store(*on, Ordering::Relaxed),
            Action::Quit => {}
        }
        Ok(())
    }
}
