//! Runs the handshake on the link's connection, until the primary grants a resync or the attempt fails.

use crate::api::Action;
use crate::api::identity::Identity;
use crate::context::Context;
use crate::mutants::{Mutant, breaks};
use crate::primary::replicas::Replicas;
use crate::replica::ReplicaSide;
use crate::replica::delays::{REFUSED_MS_MAX, RETRY_MS};
use crate::replica::handshake::{Handshake, HandshakeError, HandshakeStep};
use crate::replica::link::{Link, LinkState};
use crate::replica::replacement::Offer;
use crate::stream::history::{History, ReplicationId};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The maximum length of a line in the handshake.
const LINE_BYTES_MAX: usize = 4096;
/// The limit on unrequested bytes during the handshake.
const EARLY_BYTES_MAX: usize = 64 << 10;

/// What a replica does with the server that has answered its introduction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceVerdict {
    /// The replica asks for a partial resync from its current position.
    Resume,
    /// The replica asks for a partial resync under this replication ID, which also names its data.
    ResumeAs(ReplicationId),
    /// The replica asks for a full sync.
    Copy,
    /// The replica retries soon, for this reason.
    NotYet(String),
    /// The replica retries with a growing backoff, for this reason.
    Refuse(String),
}

/// What the handshake has come to. The node tells a failover before the link acts on it.
#[must_use]
pub enum HandshakeOutcome {
    /// The handshake continues, or the link has given up the attempt.
    Nothing,
    /// This attempt has asked the other side to become the primary.
    AskedForRole { attempt: u64 },
    /// The primary begins a full sync. [`ReplicaSide::accept_offer`] must follow.
    FullSync { offer: Box<Offer>, input: Vec<u8> },
    /// The primary has granted a partial resync. [`ReplicaSide::continue_stream`] must follow.
    Continue { id: Option<ReplicationId>, rest: Vec<u8> },
    /// [`ReplicaSide::note_failure`] must follow.
    Failed(HandshakeError),
}

impl ReplicaSide {
    /// Begins the handshake on a new connection. With `hands_role_over` it asks the other side to become the primary.
    pub fn link_opened(&mut self, cx: &mut Context, now_ms: i64, identity: Identity, hands_role_over: bool) {
        let have = cx.stream.lineage().position().map(|(id, offset)| (id, psync_offset(offset)));
        cx.notice(match have {
            Some((history, next)) => format!("Trying a partial resynchronization (request {history}:{next})."),
            None => "Partial resynchronization not possible (no cached master)".into(),
        });

        // A member of a commit quorum chooses its source by itself, and checks the source's group instead of its node
        // ID.
        let primary_id = if cx.mode.is_elective() { String::new() } else { self.primary_id.clone() };
        let identity = Identity { primary_id, ..identity };
        let (exchange, first) = Handshake::begin(identity, have, hands_role_over);

        let Some(link) = &mut self.link else { return };
        link.hear(now_ms);
        link.enter(LinkState::Handshake { exchange: Box::new(exchange), input: Vec::new(), sending: true });
        cx.actions.push_back(Action::Send { attempt: self.attempt, bytes: first });
    }

    pub fn link_data(&mut self, cx: &mut Context, now_ms: i64, bytes: &[u8]) -> HandshakeOutcome {
        self.hear(now_ms);
        match self.state_mut() {
            Some(LinkState::Handshake { input, .. }) => {
                input.extend_from_slice(bytes);
                return self.read_answers(cx, now_ms);
            }
            // These are the first bytes of the snapshot.
            Some(LinkState::Announced { input, .. }) => input.extend_from_slice(bytes),
            Some(
                LinkState::Idle
                | LinkState::Waiting { .. }
                | LinkState::Connecting
                | LinkState::Receiving { .. }
                | LinkState::Up,
            )
            | None => {}
        }
        HandshakeOutcome::Nothing
    }

    /// The kernel has accepted the request to the primary, so the answers that have arrived meanwhile can be read.
    pub fn link_sent(&mut self, cx: &mut Context, now_ms: i64) -> HandshakeOutcome {
        let Some(LinkState::Handshake { sending, .. }) = self.state_mut() else { return HandshakeOutcome::Nothing };
        *sending = false;
        self.read_answers(cx, now_ms)
    }

    fn state_mut(&mut self) -> Option<&mut LinkState> {
        self.link.as_mut().map(Link::state_mut)
    }

    /// Reads the primary's answers, one for each step of the handshake.
    fn read_answers(&mut self, cx: &mut Context, now_ms: i64) -> HandshakeOutcome {
        let attempt = self.attempt;
        let mut outcome = HandshakeOutcome::Nothing;

        while let Some(line) = self.take_line(cx, now_ms)
            && let Some(LinkState::Handshake { exchange, input, sending }) = self.state_mut()
        {
            let warning = exchange.warning_about(line.trim_ascii_end());
            match exchange.handle_line(line.trim_ascii_end()) {
                Ok(HandshakeStep::Wait) => {}
                Ok(HandshakeStep::Send(bytes)) => {
                    *sending = true;
                    if exchange.asks_for_role() {
                        outcome = HandshakeOutcome::AskedForRole { attempt };
                    }
                    cx.actions.push_back(Action::Send { attempt, bytes });
                }
                Ok(HandshakeStep::FullResync(offer)) => {
                    let input = core::mem::take(input);
                    return self.judge_offer(cx, now_ms, offer, input);
                }
                Ok(HandshakeStep::Sync) => {
                    let input = [line, core::mem::take(input)].concat();
                    return self.fall_back_to_sync(cx, input);
                }
                Ok(HandshakeStep::Continue { id }) => {
                    return HandshakeOutcome::Continue { id, rest: core::mem::take(input) };
                }
                Err(error) => return HandshakeOutcome::Failed(error),
            }

            if let Some(warning) = warning {
                cx.warn(warning);
            }
        }
        outcome
    }

    /// Takes the primary's next answer, or gives up the attempt if the input is too long. A primary may answer before
    /// it is asked, so no answer is read while the last request is still being sent.
    fn take_line(&mut self, cx: &mut Context, now_ms: i64) -> Option<Vec<u8>> {
        let link = self.link.as_mut()?;
        let LinkState::Handshake { exchange, input, sending } = link.state_mut() else { return None };
        if *sending || exchange.source().is_some() {
            if input.len() > EARLY_BYTES_MAX {
                cx.warn("The primary sends without reading what it is asked: it is no Redis server".into());
                self.retry(cx, now_ms, RETRY_MS);
            }
            return None;
        }

        let Some(end) = input.iter().position(|byte| *byte == b'\n') else {
            if input.len() > LINE_BYTES_MAX {
                cx.warn("The primary's answer in the handshake does not end: it is no Redis server".into());
                self.retry(cx, now_ms, RETRY_MS);
            }
            return None;
        };

        let line: Vec<u8> = input.drain(..=end).collect();
        if line == b"\n" {
            link.note_keepalive();
        }
        Some(line)
    }

    /// The primary's answer to the introduction, while the handshake waits for a verdict.
    pub fn source(&self) -> Option<&[u8]> {
        if let LinkState::Handshake { exchange, .. } = self.link.as_ref()?.state() { exchange.source() } else { None }
    }

    pub fn judge_source(&mut self, cx: &mut Context, now_ms: i64, verdict: SourceVerdict) -> HandshakeOutcome {
        let attempt = self.attempt;
        let Some(LinkState::Handshake { exchange, sending, .. }) = self.state_mut() else {
            unreachable!("only a handshake has a source")
        };

        match verdict {
            SourceVerdict::Resume | SourceVerdict::ResumeAs(_) | SourceVerdict::Copy => {
                if let SourceVerdict::ResumeAs(id) = verdict {
                    exchange.ask_under(id);
                }

                let bytes = exchange.psync(verdict != SourceVerdict::Copy);
                *sending = true;
                cx.actions.push_back(Action::Send { attempt, bytes });
                if exchange.asks_for_role() {
                    HandshakeOutcome::AskedForRole { attempt }
                } else {
                    HandshakeOutcome::Nothing
                }
            }
            SourceVerdict::NotYet(why) => HandshakeOutcome::Failed(HandshakeError::NotYet(why)),
            SourceVerdict::Refuse(why) => {
                self.warn_of_primary(cx, why);
                self.retry_later(cx, now_ms, REFUSED_MS_MAX);
                HandshakeOutcome::Nothing
            }
        }
    }

    /// The primary offers a full sync. It begins unless sentinels first get time to fail over to a server with more
    /// data.
    fn judge_offer(&mut self, cx: &mut Context, now_ms: i64, offer: Box<Offer>, input: Vec<u8>) -> HandshakeOutcome {
        if let Some(wait_ms) = self.waits_for_sentinels(cx, now_ms, offer.offset) {
            self.retry(cx, now_ms, wait_ms);
            return HandshakeOutcome::Nothing;
        }
        HandshakeOutcome::FullSync { offer, input }
    }

    /// The primary answers `SYNC`, whose data has neither a replication ID nor an offset.
    fn fall_back_to_sync(&self, cx: &mut Context, input: Vec<u8>) -> HandshakeOutcome {
        self.warn_of_primary(cx, "The master refuses PSYNC: using SYNC, so every lost link costs a full sync");

        // No other server has this ID. Offsets that count from 0 are never above the primary's own, so an
        // acknowledgement never overstates what the replica has.
        let id = cx.stream.fresh_id();
        HandshakeOutcome::FullSync { offer: Box::new(Offer { history: History::new(id), offset: 0 }), input }
    }

    /// The primary has granted a partial resync, possibly under a new replication ID.
    pub fn continue_stream(
        &mut self,
        cx: &mut Context,
        replicas: &Replicas,
        now_ms: i64,
        id: Option<ReplicationId>,
        rest: Vec<u8>,
    ) {
        cx.notice("Successful partial resynchronization with master.".into());
        let is_renamed = cx.stream.lineage_mut().continue_as(id);
        if is_renamed {
            cx.notice(format!("Master replication ID changed to {}", cx.stream.lineage().history().id));
            if !breaks(Mutant::ReplicasOutliveName) {
                replicas.close_all(cx);
            }
        }

        if let Some(link) = &mut self.link {
            link.come_up(now_ms);
        }
        self.guard.end_consent();
        cx.actions.push_back(Action::Stream { attempt: self.attempt, rest });
        cx.actions.push_back(Action::Acknowledge);
        cx.notice("MASTER <-> REPLICA sync: Master accepted a Partial Resynchronization.".into());
    }

    /// Logs and records why the handshake has failed. The caller decides on the next attempt.
    pub fn note_failure(&mut self, cx: &mut Context, now_ms: i64, error: &HandshakeError) {
        self.warn_of_primary(cx, error);
        if let (HandshakeError::NotYet(_), Some(link)) = (error, &mut self.link) {
            link.note_cannot_serve(now_ms);
        }
    }

    /// Schedules the next attempt after a failed handshake.
    pub fn retry_after(&mut self, cx: &mut Context, now_ms: i64, error: &HandshakeError) {
        if error.is_lasting() {
            self.retry_later(cx, now_ms, REFUSED_MS_MAX);
        } else {
            self.retry_soon(cx, now_ms);
        }
    }
}

/// The argument of `PSYNC` for data at `offset`: the first byte that the replica lacks.
fn psync_offset(offset: u64) -> u64 {
    if breaks(Mutant::AskOneByteTooFar) {
        return offset + 2;
    }
    offset + 1
}
