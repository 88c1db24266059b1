//! The hint that the primary's process is gone (rule 66).
//!
//! The kernel closes the connections of a dead process, and refuses new ones. A firewall can do both to a living
//! primary, so the hint only shortens the wait for a probe. It ends no lease.

use super::peers::{Contact, Peers};
use super::silence::Silence;
use crate::api::HostPort;
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::formats::wire::{PeerRole, PeerState, Request};
use crate::quorum::timers::Timer;

/// A connection to the primary that the other side has ended.
#[derive(Debug)]
struct Hangup {
    address: HostPort,
    /// The primary's epoch.
    epoch: u64,
    at_ms: FreshTime,
}

/// A voter's suspicion that its primary has crashed.
#[derive(Debug, Default)]
pub struct CrashWatch {
    hangup: Option<Hangup>,
}

impl CrashWatch {
    /// The other side has ended a working connection to this address. `epoch` is the last one that had a primary.
    pub fn note_hangup(&mut self, now_ms: FreshTime, address: HostPort, epoch: u64, peers: &Peers, cx: &Context) {
        // A new primary may not have answered a survey yet, and a link may have another address than the record.
        let has_led = matches!(peers.contact(&address), Contact::Answers(state) if leads(&state, epoch));
        if has_led || cx.node.primary() == Some(&address) {
            self.hangup = Some(Hangup { address, epoch, at_ms: now_ms });
        }
    }

    /// Calls the primary while its fate is open, and drops the suspicion once it has outlived the connection.
    pub fn call(&mut self, now_ms: FreshTime, epoch: u64, silence: &Silence, peers: &mut Peers, cx: &mut Context) {
        self.hangup.take_if(|hangup| hangup.is_refuted(epoch, silence, peers));
        let Some(Hangup { address, .. }) = &self.hangup else { return };

        if !self.is_gone(epoch, silence, peers) && !peers.awaits(address, |_| true) {
            peers.ask(now_ms, cx, address, Request::Status);
        }
    }

    /// Whether a call since the primary's last sign of life was refused, or has found the server restarted.
    #[inline]
    pub fn is_gone(&self, epoch: u64, silence: &Silence, peers: &Peers) -> bool {
        let Some(hangup) = &self.hangup else { return false };
        if hangup.is_refuted(epoch, silence, peers) {
            return false;
        }

        let since_ms = hangup.at_ms.max(silence.last_sign_ms());
        let has_restarted = peers.state_since(since_ms, &hangup.address).is_some_and(|state| !leads(&state, epoch));
        has_restarted || peers.has_turned_away_since(since_ms, &hangup.address)
    }
}

impl Hangup {
    /// A probe that arrives just after the hangup may have left before it, so only a later one refutes the suspicion.
    /// Otherwise a firewall that keeps refusing this voter would shorten its timer for good.
    fn is_refuted(&self, epoch: u64, silence: &Silence, peers: &Peers) -> bool {
        let has_outlived = silence.last_sign_ms() - self.at_ms >= Timer::Crash.ms();
        let has_answered = peers.live_state_since(self.at_ms, &self.address).is_some_and(|state| leads(&state, epoch));

        epoch != self.epoch || has_outlived || has_answered
    }
}

fn leads(state: &PeerState, epoch: u64) -> bool {
    state.role == PeerRole::Primary && state.promised == epoch
}
