//! Rule 6: when the links get a later `SETTLED`.

use member::Member;

/// The offset that the links of a commit quorum's primary have last settled.
#[derive(Debug, Default)]
pub struct Settling {
    /// `None` on any other server.
    settled: Option<u64>,
}

impl Settling {
    /// The offset that all links are to settle, whenever the stream has grown by a quarter of the backlog.
    #[inline]
    pub fn take_due(&mut self, member: &Member, backlog_bytes: u64) -> Option<u64> {
        let settled = *self.settled.get_or_insert(member.offset());
        if member.offset().saturating_sub(settled) < backlog_bytes / 4 {
            return None;
        }

        self.settled = Some(member.offset());
        self.settled
    }

    /// The server is not the primary of a commit quorum.
    #[inline]
    pub fn clear(&mut self) {
        self.settled = None;
    }
}
