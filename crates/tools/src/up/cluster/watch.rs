//! A thread for each node, which asks it what it knows.

use super::state::Event;
use crate::jobs::Job;
use crate::up::error::Error;
use crate::up::nodes::{Endpoint, Node};
use crate::up::threads::Sender;
use client::listing::Line;
use client::{Connection, Info};
use resp::Value;
use std::time::Duration;

const ASK_PERIOD: Duration = Duration::from_millis(200);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// What a node says of itself and of the others.
#[derive(Debug)]
pub struct Report {
    pub own: Line,
    pub others: Vec<Line>,
    /// The fields of `CLUSTER INFO` and of `INFO keyspace`.
    pub info: Info,
    pub jobs: Vec<Job>,
}

impl Report {
    pub fn new(nodes: &str, info: &str, jobs: Vec<Job>) -> Option<Self> {
        let mut others = Line::parse_all(nodes)?;
        let own = others.remove(others.iter().position(|line| line.has_flag("myself"))?);
        Some(Self { own, others, info: Info::parse(info), jobs })
    }

    fn ask(connection: &mut Connection) -> Option<Self> {
        let nodes = text(&connection.call(&[b"CLUSTER", b"NODES"]).ok()?);
        let cluster = text(&connection.call(&[b"CLUSTER", b"INFO"]).ok()?);
        let keyspace = text(&connection.call(&[b"INFO", b"keyspace"]).ok()?);
        let jobs = Job::parse_all(&connection.call(&[b"CLUSTER", b"GETSLOTMIGRATIONS"]).ok()?);
        Self::new(&nodes, &(cluster + &keyspace), jobs)
    }

    pub fn is_up(&self) -> bool {
        self.info.get("cluster_state") == "ok"
    }
}

fn text(reply: &Value) -> String {
    String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()).into_owned()
}

/// Whether a node has never been in a cluster.
pub fn is_new(node: &Node) -> Result<bool, Error> {
    let report = Report::new(&text(&node.endpoint().call(&[b"CLUSTER", b"NODES"])?), "", Vec::new());
    Ok(report.is_some_and(|report| report.others.is_empty() && report.own.slots.is_empty()))
}

/// Starts the threads. They connect as clients do, because a node lists the ports with or without TLS by the way that it is asked.
pub fn start(ports: &[u16], tls: Option<&tls::ClientSettings>, events: &Sender<Event>) -> Result<(), Error> {
    for (node, port) in ports.iter().enumerate() {
        let endpoint = Endpoint::Port(*port, tls.cloned());
        events.spawn(format!("asks {port}"), move |events| {
            let mut connection = None;
            loop {
                // A change of roles may close the connection, so a new one gets a second try.
                let mut report = connection.as_mut().and_then(Report::ask);
                if report.is_none() {
                    connection = endpoint.connect(Some(ANSWER_TIMEOUT)).ok();
                    report = connection.as_mut().and_then(Report::ask);
                }
                events.send(Event::Report { node, report: report.map(Box::new) });
                std::thread::sleep(ASK_PERIOD);
            }
        })?;
    }
    Ok(())
}
