//! What this sentinel knows of another one, with regard to one primary.

use alloc::string::String;

/// A vote of a sentinel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Vote {
    /// The candidate's run ID. The file keeps only the epoch, which is enough to prevent a second vote after a restart.
    pub leader: Option<String>,
    pub epoch: u64,
}

impl Vote {
    pub fn is_for(&self, candidate: &str, epoch: u64) -> bool {
        self.epoch == epoch && self.leader.as_deref() == Some(candidate)
    }
}

#[derive(Debug)]
pub(crate) struct Peer {
    pub opinion: Opinion,
    pub last_hello: u64,
    /// This sentinel has reached the peer, or has heard it for long. See `watch/hellos.rs`.
    pub verified: bool,
    /// When this sentinel first heard of the peer.
    pub since: u64,
    /// When the peer last told its configuration of the primary directly, and the epoch of that configuration.
    pub told: Option<(u64, u64)>,
}

impl Peer {
    pub fn new(now: u64) -> Self {
        Self { opinion: Opinion::default(), last_hello: now, verified: false, since: now, told: None }
    }
}

/// The questions `is-master-down-by-addr` to a peer, and its answers. The epoch 0 stands for no request for a vote.
#[derive(Debug, Default)]
pub(crate) struct Opinion {
    says_down: bool,
    vote: Vote,
    asked_at: Option<u64>,
    /// The epoch in which the last question asked for a vote.
    asked_epoch: u64,
    answered_at: u64,
    /// The epoch of the last request for a vote that the peer has answered, with a vote or without.
    answered_epoch: u64,
}

impl Opinion {
    /// Whether the peer says that the primary is down.
    pub fn says_down(&self) -> bool {
        self.says_down
    }

    pub fn vote(&self) -> &Vote {
        &self.vote
    }

    /// Whether the peer has answered the request for its vote in this epoch.
    pub fn has_answered(&self, epoch: u64) -> bool {
        self.answered_epoch == epoch
    }

    /// When the next question is due. The first request for a vote does not wait for the period of an earlier question.
    pub fn due_at(&self, now: u64, vote_epoch: u64, period: u64) -> u64 {
        let is_first_request = vote_epoch != 0 && self.asked_epoch != vote_epoch;
        match self.asked_at {
            Some(at) if !is_first_request => at + period,
            Some(_) | None => now,
        }
    }

    pub fn asked(&mut self, now: u64, vote_epoch: u64) {
        self.asked_at = Some(now);
        self.asked_epoch = vote_epoch;
    }

    pub fn answered(&mut self, now: u64, vote_epoch: u64, says_down: bool) {
        self.answered_at = now;
        // Without a question on record, the answer is about a primary that has been replaced since.
        self.says_down = says_down && self.asked_at.is_some();
        if vote_epoch != 0 {
            self.answered_epoch = vote_epoch;
        }
    }

    /// Takes the peer's vote. Returns whether its epoch is new.
    pub fn voted(&mut self, vote: Vote) -> bool {
        let is_new = self.vote.epoch != vote.epoch;
        self.vote = vote;
        is_new
    }

    /// Forgets an answer that is older than `lifetime`. Returns when the answer expires, if it has not yet.
    pub fn expire(&mut self, now: u64, lifetime: u64) -> Option<u64> {
        if !self.says_down && self.vote.leader.is_none() {
            return None;
        }
        if now <= self.answered_at + lifetime {
            return Some(self.answered_at + lifetime + 1);
        }

        self.says_down = false;
        self.vote.leader = None;
        None
    }

    /// The primary is another server now. What the peer has said of the old one must not count against it.
    pub fn forget_primary(&mut self) {
        self.says_down = false;
        self.asked_at = None;
    }
}
