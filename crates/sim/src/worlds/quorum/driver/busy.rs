//! A slow command: the round stops before its commit, while another thread sends the member's notice to the voters.

use super::{Driver, Freeze, Point, Process};
use crate::quorum::faults::Clocks;
use crate::quorum::wire::{Happening, Parcel, Wire};
use member::quorum::BusyNotice;

/// What a process knows of its slow commands.
#[derive(Debug, Default)]
pub struct Busy {
    notice: Option<BusyNotice>,
    /// The time that the commands of this batch have taken, milliseconds.
    owed_ms: u64,
}

impl Process {
    pub(super) fn set_busy_notice(&mut self, notice: Option<BusyNotice>) {
        self.busy.notice = notice;
    }

    /// The next batch takes this much longer.
    pub fn compute_for(&mut self, ms: u64) {
        self.busy.owed_ms += ms;
    }

    /// The thread that watches the event loop of server `s` looks at it.
    pub fn notify_if_busy(&self, s: usize, wire: &mut Wire) {
        if !self.freeze.is_some_and(|freeze| freeze.is_busy && wire.now < freeze.until) {
            return;
        }
        wire.after(BusyNotice::PERIOD_MS, Happening::BusyCheck(s));
        if let Some(relays) = &self.relays {
            relays.send_notices(s, wire);
        }
        let Some(BusyNotice { words, voters }) = &self.busy.notice else { return };
        for (host, _) in voters {
            let socket = wire.dial(s, host);
            wire.send(socket, Parcel::Peer(words.clone()));
            wire.close(socket);
        }
    }
}

impl Driver<'_> {
    /// The call with this number runs, for a client or from the stream.
    pub(super) fn charge(&mut self, number: u32) {
        self.p.compute_for(self.check.costs.get(&number).map_or(0, |cost| cost.ms));
    }

    /// Stops the round for the time that its batch has taken. Returns whether it has. A freeze that was about to strike is dropped.
    pub(super) fn spends_time(&mut self) -> bool {
        let (ms, now) = (std::mem::take(&mut self.p.busy.owed_ms), self.wire.now);
        if ms == 0 || self.p.exit.is_some() {
            return false;
        }
        self.tell(|| format!("is BUSY for {ms} ms"));
        let until_ms = self.machine.steady_ms(now + ms);
        self.with_relays(|relays, _| relays.note_busy(until_ms));
        let (point, clocks) = (Point::BeforeCommit, Clocks::All);
        self.p.freeze = Some(Freeze { point, clocks, since: Some(now), until: now + ms, is_busy: true });
        // The server's thread needs two or three samples for the first notice.
        self.wire.after(BusyNotice::PERIOD_MS * 3 / 2, Happening::BusyCheck(self.s));
        true
    }
}
