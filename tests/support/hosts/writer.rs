//! A client that writes key after key to the primary that the sentinels name, as the client libraries do it, and notes each write
//! that was acknowledged, by whom and when.

use crate::support::hosts::net::ip;
use crate::support::hosts::world::{SENTINEL, SERVER, World};
use crate::support::load::{Load, Pace, Reconnecting, Record, Step};
use crate::support::sentinel::NAME;
use crate::support::{Client, client};
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How long it waits for anything before it looks for the primary again.
const PATIENT: Duration = Duration::from_millis(300);

/// When the client has connected, and to which host.
type Connections = Vec<(Instant, usize)>;

/// The client, which runs until it is told to stop.
pub struct Writer {
    prefix: String,
    load: Load,
    connections: Arc<Mutex<Connections>>,
}

/// What came of a client's writes.
pub struct Outcome {
    prefix: String,
    pub record: Record,
    connections: Connections,
}

/// A connection from the calling thread's host, with short timeouts.
pub fn reach(host: usize, port: u16) -> io::Result<Client> {
    let socket = TcpStream::connect_timeout(&SocketAddr::from((ip(host), port)), PATIENT)?;
    let client = Client::over(socket);
    client.set_limit(PATIENT);
    Ok(client)
}

/// The host of the primary, by the first sentinel that answers.
pub fn find_primary(first: usize) -> Option<usize> {
    (0..3).find_map(|n| {
        let mut sentinel = reach((first + n) % 3, SENTINEL).ok()?;
        let reply = sentinel.try_call(&["SENTINEL", "get-master-addr-by-name", NAME]).ok()?;
        let named = client::texts(&reply).first()?.clone();
        (0..3).find(|host| ip(*host).to_string() == named)
    })
}

impl Writer {
    /// Begins to write from a host; its keys begin with `name`.
    pub fn start(world: &World, host: usize, name: &str) -> Self {
        let prefix = format!("{name}:");
        let connections = Arc::<Mutex<Connections>>::default();
        let noted = connections.clone();
        let client = Reconnecting::new(move |attempt| {
            let primary = find_primary(attempt + 1)?;
            noted.lock().unwrap().push((Instant::now(), primary));
            reach(primary, SERVER).ok()
        });

        // The load's thread inherits its host, and the test's own thread must not move.
        let start = || {
            world.net.enter(host);
            Load::of_keys(Pace::PauseMs(2), &prefix, client)
        };
        let load = std::thread::scope(|scope| scope.spawn(start).join().unwrap());
        Self { prefix, load, connections }
    }

    /// How many writes have been acknowledged.
    pub fn count(&self) -> usize {
        self.load.writes() as usize
    }

    /// Waits until more have been.
    #[track_caller]
    pub fn wait_for_more(&self, more: u64) {
        self.load.wait_for_more(more);
    }

    /// Stops it.
    pub fn finish(self) -> Outcome {
        let record = self.load.stop();
        Outcome { prefix: self.prefix, record, connections: self.connections.lock().unwrap().clone() }
    }
}

impl Outcome {
    /// The acknowledged writes that the primary on this host does not have.
    pub fn lost(&self, world: &World, primary: usize) -> Vec<Step> {
        self.record.lost_keys(&self.prefix, Client::over(world.net.connect(primary, SERVER).unwrap()))
    }

    /// The host that has acknowledged a write.
    pub fn host_of(&self, write: &Step) -> usize {
        self.connections.iter().rfind(|(at, _)| *at < write.at).unwrap().1
    }
}
