//! How an instance answers PING. A *good* reply is one that a healthy server gives.

#[derive(Debug)]
pub(crate) struct Pings {
    pending_since: Option<u64>,
    last_sent: Option<u64>,
    last_reply: u64,
    last_good_reply: u64,
    alive_at: u64,
}

impl Pings {
    /// A new instance gets the benefit of the doubt, as if it had just answered.
    pub(super) fn new(now: u64) -> Self {
        Self { pending_since: None, last_sent: None, last_reply: now, last_good_reply: now, alive_at: now }
    }

    /// When the oldest PING without a good reply was sent.
    pub fn pending_since(&self) -> Option<u64> {
        self.pending_since
    }

    pub fn last_sent(&self) -> Option<u64> {
        self.last_sent
    }

    pub fn last_reply(&self) -> u64 {
        self.last_reply
    }

    pub fn last_good_reply(&self) -> u64 {
        self.last_good_reply
    }

    /// When the instance was last certainly alive: when the PING was sent that got the last good reply. The reply's
    /// arrival proves less, since a partition may delay it until long after the process has died.
    pub fn alive_at(&self) -> u64 {
        self.alive_at
    }

    /// A connection has opened. That is no answer, so the instance has been silent since its last good reply.
    pub(super) fn connected(&mut self) {
        self.pending_since.get_or_insert(self.last_good_reply);
    }

    pub(super) fn sent(&mut self, now: u64) {
        self.last_sent = Some(now);
        self.pending_since.get_or_insert(now);
    }

    /// Takes the text of a reply.
    pub(super) fn answered(&mut self, text: &[u8], now: u64) {
        self.last_reply = now;
        let is_good = [&b"PONG"[..], b"LOADING", b"MASTERDOWN"].iter().any(|good| text.starts_with(good));
        if is_good {
            self.last_good_reply = now;
            self.alive_at = self.pending_since.take().unwrap_or(self.alive_at);
        }
    }
}
