//! A thread for each node, which asks it what it knows.

use super::state::Event;
use crate::jobs::Job;
use crate::up::error::Error;
use crate::up::nodes::{Endpoint, Node};
use crate::up::threads::Sender;
use client::listing::Line;
use client::reply::text;
use client::{Failure, Info, Pipeline, Session};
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
        let (own, others) = Line::parse_view(nodes)?;
        Some(Self { own, others, info: Info::parse(info), jobs })
    }

    fn ask(session: &mut Session) -> Result<Option<Self>, Failure> {
        let questions =
            [["CLUSTER", "NODES"], ["CLUSTER", "INFO"], ["INFO", "keyspace"], ["CLUSTER", "GETSLOTMIGRATIONS"]];
        let replies = session.pipeline(&Pipeline::of(questions))?;
        Ok(Self::new(&text(&replies[0]), &(text(&replies[1]) + &text(&replies[2])), Job::parse_all(&replies[3])))
    }

    pub fn is_up(&self) -> bool {
        self.info.get("cluster_state") == "ok"
    }
}

/// Whether a node has never been in a cluster.
pub fn is_new(node: &Node) -> Result<bool, Error> {
    let report = Report::new(&text(&node.endpoint().call(&[b"CLUSTER", b"NODES"])?), "", Vec::new());
    Ok(report.is_some_and(|report| report.others.is_empty() && report.own.slots.is_empty()))
}

/// Starts the threads. They connect as clients do, because a node lists the ports with or without TLS by the way that it is asked.
pub fn start(ports: &[u16], tls: Option<&tls::ClientSettings>, events: &Sender<Event>) -> Result<(), Error> {
    for (node, port) in ports.iter().enumerate() {
        let mut link = Endpoint::port(*port, tls.cloned()).link();
        events.spawn(format!("asks {port}"), move |events| {
            loop {
                let report = link.retry(ANSWER_TIMEOUT, Report::ask).ok().flatten();
                events.send(Event::Report { node, report: report.map(Box::new) });
                std::thread::sleep(ASK_PERIOD);
            }
        })?;
    }
    Ok(())
}
