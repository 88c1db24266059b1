//! Rules 21 and 22: which proxies a primary hears. A *carrier* is the socket that carries a proxy's links: a trunk, or a
//! link's own socket.
//!
//! ```text
//!   Heard ── 3 s of silence ─► Silent ── a sign of life ─► Resuming ── more signs for 0.5 s ─► Heard
//!                                 │ ◄────────── silence again ──┘
//!                                 └─ 60 s of silence ─► closed
//! ```
//! Only the links of a carrier that is `Heard` run requests and get elements.

use super::Action;
use super::server::{Engine, Signs};
use relay::mutants::{Mutant, breaks};
use relay::{BEAT_MS, LAPSE_MS, Tag};
use std::collections::{BTreeMap, VecDeque};

/// A carrier that has been silent for this long is closed.
const CLOSE_MS: i64 = 60_000;
/// A silent carrier must be heard for this long. After a cut TCP first repeats the oldest bytes, which are a heartbeat.
/// The news that a worker has left comes later.
const RESUME_MS: i64 = 2 * BEAT_MS;
/// After a long stall of this server, a proxy has this long to send a new heartbeat.
const AFTER_STALL_MS: i64 = 3 * BEAT_MS;

// A sign of life is counted up to two checks late, and the silence is noticed at a check.
const _: () = assert!(LAPSE_MS + 3 * BEAT_MS < 4000);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Heard,
    Silent,
    /// The carrier has been heard again since this time.
    Resuming(i64),
}

#[derive(Debug)]
struct Carrier {
    standing: Standing,
    heard_ms: i64,
    /// [`Signs::received_bytes`] at the last check.
    received_bytes: u64,
    /// The tags of its links, of which some may be closed, and how many were open when those were last dropped.
    tags: Vec<Tag>,
    open_links: usize,
}

impl Carrier {
    /// Returns whether the proxy has given a sign of life since the last check. New bytes count as of `arrived_ms`.
    fn listen(&mut self, now_ms: i64, arrived_ms: i64, signs: Signs) -> bool {
        let has_bytes = std::mem::replace(&mut self.received_bytes, signs.received_bytes) != signs.received_bytes;
        if has_bytes {
            self.heard_ms = self.heard_ms.max(arrived_ms);
        }

        // The kernel of a frozen proxy acknowledges too, so that counts only where no heartbeat can be expected.
        let is_acknowledged = !signs.has_heartbeats && signs.is_acknowledged;
        if is_acknowledged {
            self.heard_ms = now_ms;
        }
        has_bytes || is_acknowledged
    }

    fn next_standing(&self, now_ms: i64, is_heard: bool) -> Standing {
        let silent_ms = now_ms - self.heard_ms;
        match self.standing {
            Standing::Heard if silent_ms >= LAPSE_MS && !breaks(Mutant::ServesSilentProxy) => Standing::Silent,
            Standing::Silent if is_heard && breaks(Mutant::ResumesAtFirstByte) => Standing::Heard,
            Standing::Silent if is_heard => Standing::Resuming(now_ms),
            Standing::Resuming(since_ms) if is_heard && now_ms - since_ms >= RESUME_MS => Standing::Heard,
            Standing::Resuming(_) if silent_ms > RESUME_MS => Standing::Silent,
            Standing::Heard | Standing::Silent | Standing::Resuming(_) => self.standing,
        }
    }

    fn forget_closed_links(&mut self, engine: &impl Engine) {
        self.tags.retain(|tag| engine.link_with(*tag).is_some());
        self.open_links = self.tags.len();
    }

    fn add(&mut self, tag: Tag, engine: &mut impl Engine) {
        if self.tags.len() > 2 * self.open_links {
            self.forget_closed_links(engine);
        }
        self.tags.push(tag);

        if self.standing != Standing::Heard
            && let Some(link) = engine.link_with(tag)
        {
            engine.set_unheard(link, true);
        }
    }

    fn set_unheard(&mut self, is_unheard: bool, engine: &mut impl Engine) {
        self.forget_closed_links(engine);
        for tag in &self.tags {
            if let Some(link) = engine.link_with(*tag) {
                engine.set_unheard(link, is_unheard);
            }
        }
    }
}

/// The carriers of a primary's proxies. `S` names a socket.
#[derive(Debug)]
pub struct Carriers<S> {
    all: BTreeMap<S, Carrier>,
    /// The links that were admitted in this round. A request cannot tell which socket has carried it.
    admitted: Vec<Tag>,
    checked_ms: i64,
    /// The last check has blamed nobody, because this server had stalled.
    was_excused: bool,
}

impl<S> Default for Carriers<S> {
    fn default() -> Self {
        Self { all: BTreeMap::new(), admitted: Vec::new(), checked_ms: 0, was_excused: false }
    }
}

impl<S: Copy + Ord> Carriers<S> {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.all.is_empty() && self.admitted.is_empty()
    }

    /// When the next check is due.
    #[inline]
    pub fn wake_ms(&self) -> Option<i64> {
        (!self.all.is_empty()).then_some(self.checked_ms + BEAT_MS)
    }

    /// A proxy's link has got this tag.
    pub fn admit(&mut self, tag: Tag) {
        self.admitted.push(tag);
    }

    /// Takes the round's new links, and checks the carriers if that is due. The round's input has been read.
    pub fn end_round<E: Engine<Socket = S>>(
        &mut self,
        now_ms: i64,
        engine: &mut E,
        actions: &mut VecDeque<Action<E::Link, S>>,
    ) {
        if self.all.is_empty() {
            self.checked_ms = now_ms;
        }

        for tag in self.admitted.drain(..) {
            let Some(socket) = engine.link_with(tag).and_then(|link| engine.carrier_of(link)) else { continue };
            let carrier = self.all.entry(socket).or_insert_with(|| Carrier {
                standing: Standing::Heard,
                heard_ms: now_ms,
                received_bytes: 0,
                tags: Vec::new(),
                open_links: 0,
            });
            carrier.add(tag, engine);
        }

        if now_ms - self.checked_ms >= BEAT_MS {
            self.check(now_ms, engine, actions);
        }
    }

    fn check<E: Engine<Socket = S>>(
        &mut self,
        now_ms: i64,
        engine: &mut E,
        actions: &mut VecDeque<Action<E::Link, S>>,
    ) {
        // After a stall of this server, heartbeats may be waiting unread, so the next check decides.
        let last_ms = std::mem::replace(&mut self.checked_ms, now_ms);
        let has_stalled = now_ms - last_ms > 2 * BEAT_MS;
        let is_excused = has_stalled && !self.was_excused;
        self.was_excused = is_excused;

        // The bytes that have waited may be as old as the stall, so a living proxy has to follow them up soon.
        let arrived_ms = if has_stalled { last_ms.max(now_ms + AFTER_STALL_MS - LAPSE_MS) } else { now_ms };

        self.all.retain(|socket, carrier| {
            let Some(signs) = engine.signs_of(*socket) else { return false };
            let is_heard = carrier.listen(now_ms, arrived_ms, signs);

            if signs.is_trunk {
                actions.push_back(Action::BeatTrunk(*socket));
            } else {
                actions.extend(carrier.tags.iter().filter_map(|tag| engine.link_with(*tag)).map(Action::BeatLink));
            }

            if is_excused && !is_heard {
                return true;
            }
            if now_ms - carrier.heard_ms >= CLOSE_MS && !breaks(Mutant::ServesSilentProxy) {
                actions.push_back(Action::Abandon(*socket));
                return false;
            }

            let was_unheard = carrier.standing != Standing::Heard;
            carrier.standing = carrier.next_standing(now_ms, is_heard);
            let is_unheard = carrier.standing != Standing::Heard;
            if is_unheard == was_unheard {
                return true;
            }

            carrier.set_unheard(is_unheard, engine);
            if carrier.open_links > 0 {
                actions.push_back(Action::Hearing { carrier: *socket, links: carrier.open_links, is_unheard });
            }
            // A proxy without sessions sends no heartbeats, and its next session must not wait for that.
            carrier.open_links > 0
        });
    }
}
