//! What our nodes add to a header, in the 30 bytes that Redis and Valkey send as zeros and do not read.
//!
//! ```text
//!   0       5       8       9        17       25      30
//!   │ zeros │ "RK1" │ marks │ run ID │ digest │ zeros │
//! ```
//! An extension would not do: only pings have extensions, and the peers log a warning for each one that they do not know. The zeros
//! leave room at both ends, where the peers have added their fields so far.

use super::RESERVED_LEN;
use core::num::NonZeroU64;
use core::ops::Range;

const TAG: &[u8; 3] = b"RK1";
const TAG_AT: Range<usize> = 5..8;
const MARKS_AT: usize = 8;
const RUN_AT: Range<usize> = 9..17;
const DIGEST_AT: Range<usize> = 17..25;
const REFUSES_COPY: u8 = 1;
const MAY_FORGET: u8 = 2;

/// A random number that a process draws at its start. It tells two processes with one node id apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunId(pub u64);

/// The process that has sent a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The process.
    pub run: RunId,
    /// The digest of its `group-name`, if it has one.
    pub group: Option<NonZeroU64>,
    /// The sender refuses the receiver, because another process with the receiver's id has answered at that node's known address.
    pub refuses_copy: bool,
    /// This PONG only shows that the sender runs. A crash could make the sender forget what the PING told it.
    pub may_forget: bool,
}

impl Origin {
    pub(super) fn read(field: &[u8; RESERVED_LEN]) -> Option<Self> {
        let number = |at: Range<usize>| u64::from_be_bytes(field[at].try_into().expect("eight bytes"));
        (field[TAG_AT] == *TAG).then(|| Self {
            run: RunId(number(RUN_AT)),
            group: NonZeroU64::new(number(DIGEST_AT)),
            refuses_copy: field[MARKS_AT] & REFUSES_COPY != 0,
            may_forget: field[MARKS_AT] & MAY_FORGET != 0,
        })
    }

    pub(super) fn write(self) -> [u8; RESERVED_LEN] {
        let mut field = [0; RESERVED_LEN];
        field[TAG_AT].copy_from_slice(TAG);
        field[MARKS_AT] = (u8::from(self.refuses_copy) * REFUSES_COPY) | (u8::from(self.may_forget) * MAY_FORGET);
        field[RUN_AT].copy_from_slice(&self.run.0.to_be_bytes());
        field[DIGEST_AT].copy_from_slice(&self.group.map_or(0, NonZeroU64::get).to_be_bytes());
        field
    }
}
