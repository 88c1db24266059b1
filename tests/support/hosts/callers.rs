//! Clients on two hosts that together write 5,000 times a second, also read, and record every call.

use crate::support::Client;
use crate::support::client::encoded;
use crate::support::hosts::history::{Call, DIGITS, History, KEYS, Step};
use crate::support::hosts::net::Net;
use crate::support::hosts::world::{SERVER, World};
use crate::support::hosts::writer::{find_primary, reach};
use resp::Value;
use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The hosts of the clients.
pub const HOSTS: [usize; 2] = [3, 4];
/// The servers are on the first hosts.
const SERVERS_MAX: usize = 4;
/// Each client sends one pipeline in this time.
const PERIOD: Duration = Duration::from_millis(8);
/// How many pipelines a client that is late sends at once.
const CATCH_UP: u32 = 5;
const TIMEOUT: Duration = Duration::from_millis(500);

/// How a client behaves.
#[derive(Clone, Copy, Debug)]
struct Habit {
    /// The writes of a pipeline, which two reads follow.
    writes: u32,
    timeout: Duration,
}

const WRITER: Habit = Habit { writes: 5, timeout: TIMEOUT };
/// Only a client whose reads do not wait behind writes can get stale values from a primary that is cut off.
const READER: Habit = Habit { writes: 0, ..WRITER };
/// The clients of each host.
const CLIENTS: [Habit; 5] = [
    WRITER,
    WRITER,
    WRITER,
    // Only a client that keeps waiting sees what a deposed primary does with its held replies.
    Habit { timeout: Duration::from_secs(10), ..WRITER },
    READER,
];

/// Connects a client, and returns the server's host too. The argument grows with each attempt of that client.
pub type Reach = Box<dyn Fn(usize) -> Option<(usize, Client)> + Send + Sync>;

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    next_number: AtomicU32,
    /// Acknowledged writes and answered reads, by the server's host.
    writes: [AtomicUsize; SERVERS_MAX],
    reads: [AtomicUsize; SERVERS_MAX],
}

/// The running clients.
#[derive(Debug)]
pub struct Callers {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Vec<Call>>>,
}

impl Callers {
    /// `one_address` is the `primary-port` that the clients use on any server, in place of looking for the primary.
    pub fn start(world: &World, one_address: Option<u16>) -> Self {
        let uses_sentinels = !world.sentinels.is_empty() && one_address.is_none();
        let reach: Reach = Box::new(move |attempt| {
            let host = if uses_sentinels { find_primary(attempt)? } else { attempt % 3 };
            let mut client = reach(host, one_address.unwrap_or(SERVER)).ok()?;
            is_primary(&mut client).then_some((host, client))
        });
        // Reads beside writes are relayed, so each server gets a client that only reads.
        let readers = one_address.iter().flat_map(|_| [READER; 2]);
        let habits: Vec<Habit> = CLIENTS.into_iter().chain(readers).collect();
        // With one address any server will do, and each must keep its readers.
        let attempts = |number| if one_address.is_some() { (number, 0) } else { (0, 1) };
        Self::spawn(&world.net, HOSTS, &habits, attempts, reach)
    }

    /// A lighter load, whose clients go to the next machine when a connection fails.
    pub fn of_applications(net: &Net, hosts: [usize; 2], reach: Reach) -> Self {
        let patient = Habit { writes: 1, timeout: Duration::from_secs(3) };
        Self::spawn(net, hosts, &[Habit { writes: 2, ..WRITER }, patient, READER], |number| (number, 1), reach)
    }

    /// `attempts` gives the number of a client's first attempt to connect, and the step to its next one.
    fn spawn(
        net: &Net,
        hosts: [usize; 2],
        habits: &[Habit],
        attempts: impl Fn(usize) -> (usize, usize) + Sync,
        reach: Reach,
    ) -> Self {
        let (shared, reach) = (Arc::new(Shared::default()), Arc::new(reach));
        let spawn = |(number, &habit): (usize, &Habit)| {
            let (shared, reach, attempts) = (shared.clone(), reach.clone(), attempts(number));
            std::thread::spawn(move || run(habit, attempts, &reach, &shared))
        };
        // A thread inherits its namespace, and the test's own thread must not move.
        let on_host = |host: usize| {
            let enter = || {
                net.enter(host);
                habits.iter().enumerate().map(spawn).collect::<Vec<_>>()
            };
            std::thread::scope(|scope| scope.spawn(enter).join().unwrap())
        };
        let threads = hosts.into_iter().flat_map(on_host).collect();
        Self { shared, threads }
    }

    /// How many writes and how many reads the servers on these hosts have answered.
    pub fn answered(&self, hosts: &[usize]) -> (usize, usize) {
        let sum = |counts: &[AtomicUsize; SERVERS_MAX]| hosts.iter().map(|host| counts[*host].load(Relaxed)).sum();
        (sum(&self.shared.writes), sum(&self.shared.reads))
    }

    /// Stops the clients.
    pub fn finish(&mut self) -> History {
        self.shared.stop.store(true, Relaxed);
        History(self.threads.drain(..).flat_map(|thread| thread.join().unwrap()).collect())
    }
}

impl Drop for Callers {
    fn drop(&mut self) {
        self.shared.stop.store(true, Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

/// Whether the server says that it is a primary. Reads on a replica are outside the promise.
fn is_primary(client: &mut Client) -> bool {
    let reply = client.try_call(&["ROLE"]);
    matches!(reply, Ok(Value::Array(role)) if role[0].as_bytes() == Some(b"master"))
}

/// All keys are in slot 3300.
pub fn key_name(key: usize) -> String {
    format!("{{b}}{key}")
}

/// Reads every key on this host; nothing unless its server is a primary that answers.
pub fn read_all(world: &World, host: usize) -> Option<Vec<Call>> {
    let mut client = Client::over(world.net.connect(host, SERVER).ok()?);
    if !is_primary(&mut client) {
        return None;
    }
    let names: Vec<String> = (0..KEYS).map(key_name).collect();
    let words: Vec<&str> = std::iter::once("MGET").chain(names.iter().map(String::as_str)).collect();
    let sent = Instant::now();
    let Ok(Value::Array(values)) = client.try_call(&words) else { return None };
    let ended = Instant::now();
    Some(
        values
            .iter()
            .enumerate()
            .map(|(key, value)| Call { key, step: Step::read(value), host, sent, ended })
            .collect(),
    )
}

fn run(habit: Habit, (mut attempt, step): (usize, usize), reach: &Reach, shared: &Shared) -> Vec<Call> {
    let mut calls = Vec::new();
    while !shared.stop.load(Relaxed) {
        if let Some((host, client)) = reach(attempt) {
            Connection { client, host, habit, shared }.work(&mut calls);
        }
        attempt += step;
        std::thread::sleep(2 * PERIOD);
    }
    calls
}

struct Connection<'a> {
    client: Client,
    host: usize,
    habit: Habit,
    shared: &'a Shared,
}

impl Connection<'_> {
    /// Sends pipelines until one fails or the load stops.
    fn work(&mut self, calls: &mut Vec<Call>) {
        let mut due = Instant::now();
        while !self.shared.stop.load(Relaxed) {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            let periods = 1 + (due.elapsed().as_micros() / PERIOD.as_micros()) as u32;
            due += PERIOD * periods;
            if !self.exchange(self.habit.writes * periods.min(CATCH_UP), calls) {
                return;
            }
        }
    }

    /// Sends one pipeline and records its calls. Returns whether all of them succeeded.
    fn exchange(&mut self, writes: u32, calls: &mut Vec<Call>) -> bool {
        let first = self.shared.next_number.fetch_add(writes, Relaxed);
        let random_key = || RandomState::new().hash_one(first) as usize % KEYS;
        let numbers = (first..first + writes).map(Some).chain([None, None]);
        let commands: Vec<(usize, Option<u32>)> = numbers.map(|number| (random_key(), number)).collect();
        let encode = |(key, number): &(usize, Option<u32>)| match number {
            Some(n) => encoded(&[b"APPEND", key_name(*key).as_bytes(), format!("{n:0DIGITS$}").as_bytes()]),
            None => encoded(&[b"GET", key_name(*key).as_bytes()]),
        };
        let bytes: Vec<u8> = commands.iter().flat_map(encode).collect();
        let sent = Instant::now();
        let mut is_open = self.client.raw(&bytes).is_ok();
        let mut is_refused = false;
        for (key, number) in commands {
            let reply = if is_open { self.reply(sent) } else { None };
            is_open = reply.is_some();
            let step = match (number, reply) {
                (_, Some(Value::Error(_))) => {
                    is_refused = true;
                    continue;
                }
                (Some(number), Some(Value::Int(length))) => {
                    self.shared.writes[self.host].fetch_add(1, Relaxed);
                    Step::Appended { number, count: length as usize / DIGITS }
                }
                (Some(_), Some(other)) => panic!("APPEND gave {other:?}"),
                (Some(number), None) => Step::Unknown { number },
                (None, Some(value)) => {
                    self.shared.reads[self.host].fetch_add(1, Relaxed);
                    Step::read(&value)
                }
                (None, None) => continue,
            };
            calls.push(Call { key, step, host: self.host, sent, ended: Instant::now() });
        }
        is_open && !is_refused
    }

    /// The next reply; nothing if the connection closes, the client's timeout passes or the load stops.
    fn reply(&mut self, sent: Instant) -> Option<Value> {
        loop {
            let error = match self.client.try_reply() {
                Ok(value) => return Some(value),
                Err(error) => error,
            };
            assert_ne!(error.kind(), ErrorKind::InvalidData, "host {}: {error}", self.host);
            let is_silent = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted);
            if !is_silent || sent.elapsed() > self.habit.timeout || self.shared.stop.load(Relaxed) {
                return None;
            }
        }
    }
}
