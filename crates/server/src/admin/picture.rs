//! The data of the live picture. A thread surveys the group while pages ask, and all pages get its last result.
//!
//! No request waits for a survey: a node that does not answer would otherwise let open pages fill the port and lock probes out.

use super::{Query, QuerySender, json};
use crate::metrics::Process;
use crate::os::log::log;
use crate::os::{clock, worker};
use client::Failure;
use client::topology::Survey;
use hyper::body::Bytes;
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The time from one survey to the next, for each [`NODES_PER_PERIOD`] nodes.
const PERIOD: Duration = Duration::from_secs(1);
const NODES_PER_PERIOD: usize = 32;
/// The survey thread ends, and closes its connections, when no browser has asked for the picture for this long.
const IDLE: Duration = Duration::from_secs(3);

/// The survey of the group that the live picture shows.
#[derive(Clone, Default)]
pub struct Picture(Arc<Mutex<Option<Running>>>);

/// The state while there is a thread.
struct Running {
    asked_at: Instant,
    last: Option<Bytes>,
}

impl Picture {
    /// The last picture as JSON. `None` until the first survey is complete.
    pub(super) fn get(&self, query_sender: &QuerySender) -> Option<Bytes> {
        let mut state = self.lock();
        if let Some(running) = &mut *state {
            running.asked_at = Instant::now();
            return running.last.clone();
        }
        let (own, ended, query_sender) = (self.clone(), self.clone(), query_sender.clone());
        match worker::run("rk-picture", move || own.keep_surveying(&query_sender), move || *ended.lock() = None) {
            Ok(()) => *state = Some(Running { asked_at: Instant::now(), last: None }),
            Err(error) => log!(Verbose, "Admin port: no live picture, because {error}"),
        }
        None
    }

    fn lock(&self) -> MutexGuard<'_, Option<Running>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn keep_surveying(&self, query_sender: &QuerySender) {
        let mut survey = Survey::default();
        loop {
            let (began, (done, answer)) = (Instant::now(), channel());
            query_sender.send(Query::Knowledge { process: Box::new(Process::read_now()), done });
            let mut period = PERIOD;
            if let Ok(knowledge) = answer.recv() {
                let (at_ms, topology) = (clock::unix_ms(), survey.run(&knowledge.into_own()));
                let asked = topology.nodes.iter().filter(|node| !matches!(node.report, Err(Failure::Stranger)));
                period *= asked.count().div_ceil(NODES_PER_PERIOD) as u32;
                let page = json::picture(&topology, at_ms, period);
                self.lock().iter_mut().for_each(|running| running.last = Some(page.clone().into()));
            }
            std::thread::sleep(period.saturating_sub(began.elapsed()));
            if self.lock().take_if(|running| running.asked_at.elapsed() > IDLE).is_some() {
                return;
            }
        }
    }
}
