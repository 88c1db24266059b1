//! A client that repeats one command, follows `MOVED`, and tries the next node after any other failure.

use crate::group::Acknowledged;
use crate::resp::Control;
use anyhow::{Result, anyhow};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

/// The pause after a failure. The clients of several clusters may be waiting for a failover at once.
const RETRY: Duration = Duration::from_millis(2);

/// A thread that repeats one command in a cluster. Dropping it stops it.
#[derive(Debug)]
pub struct Client {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    log: Mutex<Vec<Acknowledged>>,
}

impl Client {
    /// Begins at the first port, and returns after the first answer. `pause` lies between an answer and the next request.
    pub fn start(ports: &[u16], command: &str, pause: Duration) -> Result<Client> {
        let shared = Arc::new(Shared::default());
        let (own, ports, command) = (shared.clone(), ports.to_vec(), command.to_owned());
        let thread = std::thread::spawn(move || repeat(&own, &ports, &command, pause));
        let client = Client { shared, thread: Some(thread) };
        super::nodes::wait_until("a client gets its first answer", || Ok(client.latest_port().is_some()))?;
        Ok(client)
    }

    /// The port that has given the latest answer.
    pub fn latest_port(&self) -> Option<u16> {
        self.shared.log.lock().unwrap_or_else(PoisonError::into_inner).last().map(|answer| answer.port)
    }

    /// Stops it after one more answer, so that a stall that has not ended yet is in the log. An answer's number is its integer, or 0.
    pub fn finish(mut self) -> Result<Vec<Acknowledged>> {
        let answers = || self.shared.log.lock().unwrap_or_else(PoisonError::into_inner).len();
        let before = answers();
        super::nodes::wait_until("a client gets its last answer", || Ok(answers() > before))?;
        self.shared.stop.store(true, Ordering::Relaxed);
        self.thread.take().map(JoinHandle::join).transpose().map_err(|_| anyhow!("a client panicked"))?;
        Ok(std::mem::take(&mut self.shared.log.lock().unwrap_or_else(PoisonError::into_inner)))
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}

fn repeat(shared: &Shared, ports: &[u16], command: &str, pause: Duration) {
    // Without the right to it the figures are noisier, not wrong.
    rustix::process::nice(-10).ok();
    let mut others = ports.iter().copied().cycle().skip(1);
    let (mut port, mut connection) = (ports[0], None);
    while !shared.stop.load(Ordering::Relaxed) {
        let open = connection.take().map_or_else(|| Control::connect(port), Ok);
        match open.and_then(|mut control| Ok((control.ask(command)?, control))) {
            Ok((answer, control)) => {
                let answer = Acknowledged { number: answer.parse().unwrap_or(0), at: std::time::Instant::now(), port };
                shared.log.lock().unwrap_or_else(PoisonError::into_inner).push(answer);
                connection = Some(control);
                std::thread::sleep(pause);
            }
            Err(error) => {
                port = moved_to(&error.root_cause().to_string()).unwrap_or_else(|| {
                    std::thread::sleep(RETRY);
                    others.next().unwrap_or(port)
                });
            }
        }
    }
}

fn moved_to(error: &str) -> Option<u16> {
    error.strip_prefix("MOVED ")?.rsplit_once(':')?.1.parse().ok()
}

/// Whether a client of `INCR` has never seen its counter go back, as it would after a lost write.
pub fn counts_up(answers: &[Acknowledged]) -> bool {
    answers.is_sorted_by(|earlier, later| earlier.number < later.number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_moved_names_the_next_port() {
        assert_eq!(moved_to("MOVED 3999 127.0.0.1:6381"), Some(6381));
        assert_eq!(moved_to("ASK 3999 127.0.0.1:6381"), None);
        assert_eq!(moved_to("CLUSTERDOWN The cluster is down"), None);
    }
}
