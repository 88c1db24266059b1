//! A load of `INCR` on keys of all shards. A counter that comes back too low shows how many acknowledged writes were lost.

use super::state::Event;
use crate::up::error::Error;
use crate::up::nodes::Endpoint;
use crate::up::threads::Sender;
use client::reply::Redirection;
use client::{Connection, Pipeline};
use resp::Value;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const KEYS: usize = 300;
const BATCH_PERIOD: Duration = Duration::from_millis(10);
/// After this long without a reply, the keys of a node are tried elsewhere.
const SILENCE_MAX: Duration = Duration::from_millis(300);

#[derive(Debug, Clone, Copy, Default)]
struct Key {
    /// The position of the node that is taken for its owner.
    node: usize,
    /// Its latest acknowledged value.
    value: u64,
}

/// The keys, and what has become of the writes since the last event.
#[derive(Debug)]
struct Ledger {
    ports: Vec<u16>,
    keys: Vec<Key>,
    written: u64,
    lost: u64,
}

impl Ledger {
    fn new(ports: Vec<u16>) -> Self {
        Self { ports, keys: vec![Key::default(); KEYS], written: 0, lost: 0 }
    }

    /// Takes what a node has answered to a write, if anything.
    fn record(&mut self, key: usize, node: usize, reply: Option<&Value>) {
        let key = &mut self.keys[key];
        if let Some(Value::Int(value)) = reply {
            let value = value.unsigned_abs();
            self.written += 1;
            self.lost += (key.value + 1).saturating_sub(value);
            key.value = value;
            return;
        }
        let redirection = if let Some(Value::Error(error)) = reply { Redirection::parse(error, "") } else { None };
        key.node = match redirection {
            // The key is tried again when its slot has moved.
            Some(Redirection { is_asking: true, .. }) => Some(node),
            Some(Redirection { to, .. }) => self.ports.iter().position(|port| *port == to.port),
            None => None,
        }
        .unwrap_or((node + 1) % self.ports.len());
    }
}

/// Starts the thread, which writes `rate` times a second while it is switched on.
pub fn start(
    ports: Vec<u16>,
    tls: Option<tls::ClientSettings>,
    rate: u32,
    is_on: Arc<AtomicBool>,
    events: &Sender<Event>,
) -> Result<(), Error> {
    events.spawn("writes the load".into(), move |events| {
        let (mut ledger, mut connections) = (Ledger::new(ports), BTreeMap::new());
        let (start, mut sent, mut keys) = (Instant::now(), 0, (0..KEYS).cycle());
        loop {
            std::thread::sleep(BATCH_PERIOD);
            let due = (start.elapsed().as_secs_f64() * f64::from(rate)) as usize;
            // Writes missed during a pause are not sent all at once.
            let count = (due - std::mem::replace(&mut sent, due)).min(rate.div_ceil(10) as usize);
            if !is_on.load(Ordering::Relaxed) {
                continue;
            }
            let mut batches: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
            keys.by_ref().take(count).for_each(|key| batches.entry(ledger.keys[key].node).or_default().push(key));
            for (node, batch) in batches {
                let connect = || Endpoint::port(ledger.ports[node], tls.clone()).connect(Some(SILENCE_MAX));
                let mut replies = Vec::new();
                if let Ok(mut connection) = connections.remove(&node).map_or_else(connect, Ok)
                    && write(&mut connection, &batch, &mut replies).is_ok()
                {
                    connections.insert(node, connection);
                }
                batch.iter().enumerate().for_each(|(at, key)| ledger.record(*key, node, replies.get(at)));
            }
            events.send(Event::Wrote {
                count: std::mem::take(&mut ledger.written),
                lost: std::mem::take(&mut ledger.lost),
            });
        }
    })
}

fn write(connection: &mut Connection, keys: &[usize], replies: &mut Vec<Value>) -> io::Result<()> {
    connection.write_all(&Pipeline::of(keys.iter().map(|key| ["INCR".to_owned(), format!("up:load:{key}")])).bytes)?;
    keys.iter().try_for_each(|_| connection.reply().map(|reply| replies.push(reply)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_that_goes_back_has_lost_writes() {
        let mut ledger = Ledger::new(vec![7001]);
        // 3 was applied without being acknowledged. Then 4 and 5 are lost.
        for value in [1, 2, 4, 5, 4, 5] {
            ledger.record(0, 0, Some(&Value::Int(value)));
        }
        assert_eq!((ledger.written, ledger.lost), (6, 2));
    }

    #[test]
    fn a_key_follows_moved_and_leaves_a_node_that_fails() {
        let mut ledger = Ledger::new(vec![7001, 7002, 7003]);
        let mut after = |node, error: Option<&str>| {
            ledger.record(0, node, error.map(|text| Value::Error(text.as_bytes().into())).as_ref());
            ledger.keys[0].node
        };
        assert_eq!(after(0, Some("MOVED 5 127.0.0.1:7003")), 2);
        assert_eq!(after(2, Some("ASK 5 127.0.0.1:7002")), 2);
        assert_eq!(after(2, Some("CLUSTERDOWN The cluster is down")), 0);
        assert_eq!(after(0, None), 1);
    }
}
