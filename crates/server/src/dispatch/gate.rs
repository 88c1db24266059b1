//! Replies that wait for a sync of the append-only file, while other clients are served.
//!
//! | the request | its reply waits for |
//! |---|---|
//! | may write, even if it changed nothing | all changes so far |
//! | reads one key | the last write that may have touched that key |
//! | reads other data | the last write |
//! | uses no data | nothing |
//!
//! So no client sees data that a power loss can take back. A connection's replies keep their order.

use crate::EventLoop;
use crate::io::conn::Peer;
use aof::{CommitSeq, Verdict};
use engine::client::ClientFlags;
use engine::spec::Flags;
use net::ConnId;
use std::collections::{HashMap, VecDeque};

/// What one connection's output waits for.
#[derive(Debug, Default)]
pub struct Holds {
    /// The output up to each length waits for its ticket, oldest first.
    waiting: VecDeque<(CommitSeq, usize)>,
    /// The length of the output before them that no longer waits.
    released: usize,
}

impl Holds {
    /// Whether all output may be sent.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Moves the output that still waits to `rest`, or returns false if that is all of it.
    pub fn split(&mut self, output: &mut Vec<u8>, rest: &mut Vec<u8>) -> bool {
        let released = std::mem::take(&mut self.released).min(output.len());
        if released > 0 {
            self.waiting.iter_mut().for_each(|(_, len)| *len = len.saturating_sub(released));
            rest.extend_from_slice(&output[released..]);
            output.truncate(released);
        }
        released > 0
    }
}

/// The unsynced writes, and the connections that wait for them.
#[derive(Debug, Default)]
pub struct Withheld {
    /// The last write to each key, by the key's hash.
    keys: HashMap<u64, CommitSeq>,
    /// The oldest ticket in `keys`, or an older one.
    oldest_key: CommitSeq,
    /// The last write that may have touched any key.
    any_key: CommitSeq,
    last_write: CommitSeq,
    conns: Vec<ConnId>,
    /// Some output did not come from the client's own request in the batch: a served `BLMOVE`, a slow script, a message.
    has_unprompted_output: bool,
}

impl Withheld {
    /// How many connections wait.
    pub fn connections(&self) -> usize {
        self.conns.len()
    }

    /// A client got output outside its own requests. Nothing tells what that depends on, so it waits for everything.
    #[inline]
    pub fn note_unprompted_output(&mut self) {
        self.has_unprompted_output = true;
    }

    /// The ticket that a request's reply waits for. `now` covers all changes so far.
    fn judge(&mut self, command: Option<&engine::table::Command>, hash: u64, now: CommitSeq) -> CommitSeq {
        let key = command.is_some_and(|command| command.spec.has_single_key()).then_some(hash);
        if command
            .is_none_or(|command| command.flags.any(Flags::WRITE | Flags::RUNS_QUEUED) || command.program.is_some())
        {
            *key.map_or(&mut self.any_key, |key| self.keys.entry(key).or_default()) = now;
            self.last_write = now;
            now
        } else if let Some(key) = key {
            self.keys.get(&key).map_or(self.any_key, |written| self.any_key.max(*written))
        } else if command.is_some_and(|command| command.flags.has(Flags::READONLY)) {
            self.last_write
        } else {
            CommitSeq::default()
        }
    }
}

impl EventLoop {
    /// Holds back the new replies that depend on unsynced changes. `now` covers all changes so far.
    pub fn withhold_replies(&mut self, now: CommitSeq) {
        let is_unprompted = std::mem::take(&mut self.withheld.has_unprompted_output);
        let is_new_batch = !std::mem::replace(&mut self.batch.is_judged, true);
        let (aof, withheld) = (&self.services.appending.aof, &mut self.withheld);
        if aof.verdict(now) != Verdict::Wait {
            return;
        }
        if aof.verdict(withheld.oldest_key) != Verdict::Wait {
            withheld.keys.retain(|_, ticket| aof.verdict(*ticket) == Verdict::Wait);
            withheld.keys.shrink_to(withheld.keys.len() * 4 + 1024);
            withheld.oldest_key = withheld.keys.values().copied().min().unwrap_or(now);
        }
        if is_unprompted {
            (withheld.any_key, withheld.last_write) = (now, now);
            (0..self.touched.len()).for_each(|index| self.withhold(self.touched[index], now));
        } else if is_new_batch {
            for index in 0..self.batch.parts.len() {
                let (batch, part) = (&self.batch, &self.batch.parts[index]);
                // A replica serves what its primary has accepted, whatever its own disk has.
                if self.conns.get(part.conn).is_none_or(|conn| conn.peer == Peer::Client) {
                    let tickets = part
                        .requests
                        .clone()
                        .map(|at| self.withheld.judge(batch.requests[at].command, batch.hashes[at], now));
                    let ticket = tickets.max().unwrap_or_default();
                    self.withhold(part.conn, ticket);
                }
            }
        }
    }

    fn withhold(&mut self, id: ConnId, ticket: CommitSeq) {
        let Some(conn) = self.conns.get_mut(id).filter(|conn| conn.peer == Peer::Client) else { return };
        let len = conn.client.and_then(|key| self.engine.clients.get(key)).map_or(0, |client| client.out.buf.len());
        if len > 0 && self.services.appending.aof.verdict(ticket) == Verdict::Wait {
            if conn.holds.is_empty() {
                self.withheld.conns.push(id);
                conn.holds.released = 0;
            }
            conn.holds.waiting.push_back((ticket, len));
        }
    }

    /// Sends the replies whose sync has completed, and refuses those whose sync has failed.
    pub fn release_replies(&mut self) {
        let mut conns = std::mem::take(&mut self.withheld.conns);
        conns.retain(|&id| {
            while let Some(conn) = self.conns.get_mut(id)
                && let Some(&(ticket, len)) = conn.holds.waiting.front()
            {
                match self.services.appending.aof.verdict(ticket) {
                    Verdict::Wait => return true,
                    Verdict::Send => {
                        conn.holds.waiting.pop_front();
                        conn.holds.released = len;
                    }
                    Verdict::Refuse => self.refuse_replies(id),
                }
                self.touch(id);
            }
            false
        });
        self.withheld.conns = conns;
    }

    /// Replaces the waiting output with one error. If that was more than one reply, the client is out of step and is closed.
    fn refuse_replies(&mut self, id: ConnId) {
        let error = self.services.aof_error();
        let Some(conn) = self.conns.get_mut(id) else { return };
        let released = std::mem::take(&mut conn.holds).released;
        let Some((key, client)) = conn.client.and_then(|key| Some((key, self.engine.clients.get_mut(key)?))) else {
            return;
        };
        let refused = client.out.buf.split_off(released.min(client.out.buf.len()));
        let is_one_value = matches!(resp::parse_value(&refused), Ok(Some((_, len))) if len == refused.len());
        let is_reply = !refused.starts_with(b">")
            && !client.flags.any(ClientFlags::PUBSUB | ClientFlags::MONITOR | ClientFlags::MULTI);
        client.out.error(error.text());
        self.engine.stats.count_error(error.code());
        if !(is_one_value && is_reply) {
            self.engine.close_after_reply(key);
        }
    }
}
