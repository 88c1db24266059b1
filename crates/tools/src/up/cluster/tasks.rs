//! What takes a while: creating the cluster and moving slots. `cli --cluster` does both, in a process of its own.

use super::state::{Event, MOVED_SLOTS};
use crate::up::error::Error;
use crate::up::threads::Sender;
use client::listing::Line;
use std::process::{Command, Stdio};

/// Starts the tasks. Each ends with [`Event::Finished`].
pub struct Tasks {
    events: Sender<Event>,
    /// The options that let the cli reach the nodes.
    connecting: Vec<String>,
}

impl Tasks {
    pub fn new(events: Sender<Event>, tls: Option<&tls::ClientSettings>) -> Self {
        let secure = tls.map(|tls| ["--tls".into(), "--cacert".into(), tls.authority.file.clone()]);
        Self { events, connecting: secure.into_iter().flatten().collect() }
    }

    pub fn create(&self, ports: impl Iterator<Item = u16>) -> Result<(), Error> {
        let addresses: Vec<String> = ports.map(|port| format!("127.0.0.1:{port}")).collect();
        self.start("creating the cluster", &format!("create {} --cluster-replicas 1", addresses.join(" ")))
    }

    pub fn move_slots(&self, from: &Line, to: &Line) -> Result<(), Error> {
        let route = format!("--cluster-from {} --cluster-to {}", from.id, to.id);
        self.start("moving slots", &format!("reshard {} {route} --cluster-slots {MOVED_SLOTS}", from.address))
    }

    fn start(&self, what: &'static str, words: &str) -> Result<(), Error> {
        let mut command = Command::new(std::env::current_exe().map_err(Error::Spawn)?);
        command.arg("cli").args(&self.connecting).arg("--cluster").args(words.split(' ')).arg("--cluster-yes");
        // The nodes have no password, and would refuse one that is meant for other servers.
        command.env_remove("REDISCLI_AUTH").stdin(Stdio::null());
        self.events.spawn(format!("waits for {what}"), move |events| {
            sys::child::end_with_this_thread(&mut command);
            let failure = match command.output() {
                Ok(output) if output.status.success() => None,
                Ok(output) => {
                    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
                    Some(printed.trim_end().lines().last().unwrap_or_default().to_owned())
                }
                Err(error) => Some(error.to_string()),
            };
            events.send(Event::Finished { what, failure });
        })
    }
}
