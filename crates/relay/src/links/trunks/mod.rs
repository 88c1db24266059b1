//! Which trunk carries a session's link. A *trunk* is a lasting connection to a server, whose *channels* take the place of sockets.
//!
//! The frames are those of the crate `net`. The rest of the relay does not know whether a link is a socket or a channel.

pub mod opening;
#[cfg(test)]
mod tests;
pub mod watch;

use crate::api::Settings;
use crate::links::trunks::opening::{Opening, TrunkAnswer};
use crate::links::trunks::watch::{Remains, Watch};
use alloc::boxed::Box;
use alloc::vec::Vec;

/// A trunk that has owed an answer for this long gets no further link. After a partition, TCP would wait ever longer before it tries
/// again, while a new connection works at once.
const SILENCE_MS: i64 = 1000;
/// A server that sends heartbeats owes the next one after this time. It sends one at least each second.
const HEARTBEAT_DUE_MS: i64 = 1500;
/// A trunk without a channel is closed after this time.
const UNUSED_MS: i64 = 60_000;
/// A server without trunks is asked again after this time.
const UNSUPPORTED_MS: i64 = 60_000;

/// What an open trunk carries.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The channels that are open.
    pub channels: usize,
    /// Whether another can be opened.
    pub has_room: bool,
    /// All bytes that the server has sent.
    pub received_bytes: u64,
    /// The server has sent a heartbeat. It sends none before the trunk's first channel.
    pub has_heartbeats: bool,
}

/// How a new link reaches its server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way<C> {
    /// As a channel of this trunk.
    Channel(C),
    /// It waits for the answer of this trunk, until [`Trunks::stop_waiting`].
    Await(C),
    /// The caller connects, calls [`Trunks::add`], and asks again.
    NewTrunk,
    /// By a socket of its own.
    Socket,
}

/// An answer that an open trunk owes.
#[derive(Clone, Copy, Debug)]
struct Debt {
    since_ms: i64,
    /// Any bytes beyond these pay it.
    received_bytes: u64,
}

/// When an open trunk was last seen to have brought bytes, and how many it had brought by then.
#[derive(Clone, Copy, Debug)]
struct Heard {
    at_ms: i64,
    received_bytes: u64,
}

#[derive(Debug)]
enum Phase {
    Opening { opening: Box<Opening>, since_ms: i64, waiting: usize },
    Open { debt: Option<Debt>, used_ms: i64, heard: Heard, watch: Watch },
}

#[derive(Debug)]
struct Trunk<D, C> {
    destination: D,
    conn: C,
    phase: Phase,
}

/// The trunks that a relay has opened. `D` says where and how a connection is made, and `C` names one.
#[derive(Debug)]
pub struct Trunks<D, C> {
    all: Vec<Trunk<D, C>>,
    /// The servers that take no trunk, each with the time of that answer.
    unsupported: Vec<(D, i64)>,
}

impl<D, C> Default for Trunks<D, C> {
    fn default() -> Self {
        Self { all: Vec::new(), unsupported: Vec::new() }
    }
}

impl<D: PartialEq + Clone, C: PartialEq + Copy> Trunks<D, C> {
    /// Chooses the way of a new link. The oldest trunk that fits is taken, so that the others fall out of use.
    pub fn choose(&mut self, now_ms: i64, destination: &D, load_of: impl Fn(C) -> Load) -> Way<C> {
        self.unsupported.retain(|(_, since_ms)| now_ms - since_ms < UNSUPPORTED_MS);
        if self.unsupported.iter().any(|(other, _)| other == destination) {
            return Way::Socket;
        }
        for trunk in self.all.iter_mut().filter(|trunk| trunk.destination == *destination) {
            let Phase::Open { debt, used_ms, .. } = &mut trunk.phase else { continue };
            let Load { has_room, received_bytes, .. } = load_of(trunk.conn);
            debt.take_if(|debt| received_bytes > debt.received_bytes);
            if !has_room {
                continue;
            }

            // A new channel expects a reply, so start the timer unless it is running.
            let debt = debt.get_or_insert(Debt { since_ms: now_ms, received_bytes });
            debt.since_ms = debt.since_ms.min(now_ms);
            if now_ms - debt.since_ms < SILENCE_MS {
                *used_ms = now_ms;
                return Way::Channel(trunk.conn);
            }
        }
        for trunk in self.all.iter_mut().filter(|trunk| trunk.destination == *destination) {
            if let Phase::Opening { since_ms, waiting, .. } = &mut trunk.phase
                && now_ms - *since_ms < SILENCE_MS
            {
                *waiting += 1;
                return Way::Await(trunk.conn);
            }
        }
        Way::NewTrunk
    }

    /// The caller has begun to connect a trunk.
    pub fn add(&mut self, now_ms: i64, destination: D, conn: C, settings: &Settings) {
        let phase = Phase::Opening { opening: Box::new(Opening::new(settings)), since_ms: now_ms, waiting: 0 };
        self.all.push(Trunk { destination, conn, phase });
    }

    fn find(&mut self, conn: C) -> Option<&mut Trunk<D, C>> {
        self.all.iter_mut().find(|trunk| trunk.conn == conn)
    }

    /// How many trunks are open, or being opened.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Where a trunk leads.
    pub fn destination(&self, conn: C) -> Option<&D> {
        self.all.iter().find(|trunk| trunk.conn == conn).map(|trunk| &trunk.destination)
    }

    /// What a trunk sends when it is connected. It is returned once.
    pub fn take_requests(&mut self, conn: C) -> Vec<u8> {
        match self.find(conn).map(|trunk| &mut trunk.phase) {
            Some(Phase::Opening { opening, .. }) => core::mem::take(&mut opening.output),
            Some(Phase::Open { .. }) | None => Vec::new(),
        }
    }

    /// Whether a trunk is still being connected.
    pub fn is_connecting(&self, conn: C) -> bool {
        let has_requests =
            |phase: &Phase| matches!(phase, Phase::Opening { opening, .. } if !opening.output.is_empty());
        self.all.iter().any(|trunk| trunk.conn == conn && has_requests(&trunk.phase))
    }

    /// Reads bytes of a trunk that is being opened. After any answer but [`TrunkAnswer::Accepted`], the caller closes the trunk.
    pub fn receive(&mut self, now_ms: i64, conn: C, bytes: &[u8]) -> Option<TrunkAnswer> {
        let trunk = self.find(conn)?;
        let Phase::Opening { opening, .. } = &mut trunk.phase else { return None };
        let answer = opening.receive(bytes)?;
        match answer {
            TrunkAnswer::Accepted => {
                let heard = Heard { at_ms: now_ms, received_bytes: 0 };
                trunk.phase = Phase::Open { debt: None, used_ms: now_ms, heard, watch: Watch::default() };
            }
            TrunkAnswer::Unsupported => {
                let destination = trunk.destination.clone();
                self.unsupported.push((destination, now_ms));
            }
            TrunkAnswer::Full | TrunkAnswer::Refused(_) => {}
        }
        Some(answer)
    }

    /// A link no longer waits for this trunk. Returns true if it was the last. The caller then closes the trunk, so that the next link
    /// begins a new attempt.
    pub fn stop_waiting(&mut self, conn: C) -> bool {
        let Some(Phase::Opening { waiting, .. }) = self.find(conn).map(|trunk| &mut trunk.phase) else { return false };
        *waiting -= 1;
        *waiting == 0
    }

    /// The caller has closed a trunk.
    pub fn remove(&mut self, conn: C) {
        self.all.retain(|trunk| trunk.conn != conn);
    }

    /// The replication link has broken. So a trunk may be cut off too, and another product may run at an address.
    pub fn suspect(&mut self, now_ms: i64, load_of: impl Fn(C) -> Load) {
        self.unsupported.clear();
        for at in 0..self.all.len() {
            self.bypass(now_ms, self.all[at].conn, &load_of);
        }
    }

    /// This trunk gets no further link until it brings bytes.
    pub fn bypass(&mut self, now_ms: i64, conn: C, load_of: impl Fn(C) -> Load) {
        if let Some(Phase::Open { debt, .. }) = self.find(conn).map(|trunk| &mut trunk.phase) {
            *debt = Some(Debt { since_ms: now_ms - SILENCE_MS, received_bytes: load_of(conn).received_bytes });
        }
    }

    /// Notes which trunks have brought bytes since the last call.
    #[inline]
    pub fn listen(&mut self, now_ms: i64, load_of: impl Fn(C) -> Load) {
        for trunk in &mut self.all {
            let Phase::Open { heard, .. } = &mut trunk.phase else { continue };
            let received_bytes = load_of(trunk.conn).received_bytes;
            if received_bytes > heard.received_bytes {
                *heard = Heard { at_ms: now_ms, received_bytes };
            }
        }
    }

    /// When [`Trunks::listen`] last found bytes of this trunk, if that is open.
    pub fn heard_ms(&self, conn: C) -> Option<i64> {
        let trunk = self.all.iter().find(|trunk| trunk.conn == conn)?;
        if let Phase::Open { heard, .. } = trunk.phase { Some(heard.at_ms) } else { None }
    }

    /// Whether one of these trunks has had its last heartbeat in time.
    pub fn hears(&self, now_ms: i64, is_meant: impl Fn(&D) -> bool) -> bool {
        let is_heard =
            |phase: &Phase| matches!(phase, Phase::Open { heard, .. } if now_ms - heard.at_ms < HEARTBEAT_DUE_MS);
        self.all.iter().any(|trunk| is_meant(&trunk.destination) && is_heard(&trunk.phase))
    }

    /// Makes each trunk owe its next heartbeat, so that no link takes a dead one. The caller does so once a second.
    pub fn expect_heartbeats(&mut self, now_ms: i64, load_of: impl Fn(C) -> Load) {
        for trunk in &mut self.all {
            let Phase::Open { debt, .. } = &mut trunk.phase else { continue };
            let Load { received_bytes, has_heartbeats, .. } = load_of(trunk.conn);
            if has_heartbeats && debt.is_none_or(|debt| received_bytes > debt.received_bytes) {
                *debt = Some(Debt { since_ms: now_ms + HEARTBEAT_DUE_MS, received_bytes });
            }
        }
    }

    /// A new contact link has begun, which may lead to another process than the last one.
    pub fn restart_watches(&mut self, load_of: impl Fn(C) -> Load) {
        for trunk in &mut self.all {
            if let Phase::Open { watch, .. } = &mut trunk.phase {
                watch.restart(load_of(trunk.conn));
            }
        }
    }

    /// The contact link has brought a heartbeat. Returns the dead ones among the trunks to its server.
    pub fn find_dead(
        &mut self,
        now_ms: i64,
        is_contacted: impl Fn(&D) -> bool,
        load_of: impl Fn(C) -> Load,
    ) -> Vec<(C, Remains)> {
        let mut dead = Vec::new();
        for trunk in self.all.iter_mut().filter(|trunk| is_contacted(&trunk.destination)) {
            if let Phase::Open { watch, .. } = &mut trunk.phase
                && let Some(remains) = watch.compare(now_ms, load_of(trunk.conn))
            {
                dead.push((trunk.conn, remains));
            }
        }
        dead
    }

    /// The trunks that the caller is to close for want of channels. It asks once a second.
    pub fn unused(&mut self, now_ms: i64, load_of: impl Fn(C) -> Load) -> Vec<C> {
        let mut unused = Vec::new();
        for trunk in &mut self.all {
            let Phase::Open { used_ms, .. } = &mut trunk.phase else { continue };
            if load_of(trunk.conn).channels > 0 {
                *used_ms = now_ms;
            } else if now_ms - *used_ms >= UNUSED_MS {
                unused.push(trunk.conn);
            }
        }
        unused
    }
}
