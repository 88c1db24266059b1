//! A cut: the positions in the shards' streams that together make a cluster's data at one moment.

use crate::format::Fields;
use crate::format::name::Position;
use base::slots::{SLOTS, SlotSet};
use repl::ReplicationId;

/// The maximum number of shares in a cut. With more shards the archiver makes no cuts.
pub const PARTS_MAX: usize = 4096;

/// A shard's share of a cut.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Share {
    /// The position in the shard's stream.
    pub position: Position,
    /// When the shard was at that position, Unix milliseconds.
    pub seen_ms: i64,
    /// The slots whose keys are taken from this share.
    pub slots: SlotSet,
}

/// A cluster's data. Where a key is in two shares, the later share wins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    /// When the cut was made, in Unix milliseconds. The cut holds no later write.
    pub at_ms: i64,
    /// The shares.
    pub shares: Vec<Share>,
}

impl Cut {
    /// The cut holds every write before this time.
    pub fn seen_ms(&self) -> i64 {
        self.shares.iter().map(|share| share.seen_ms).min().unwrap_or(self.at_ms)
    }

    /// Whether every slot is in at most one share. A slot that is moving key by key is in two.
    pub(crate) fn is_settled(&self) -> bool {
        let mut seen = SlotSet::EMPTY;
        self.shares.iter().flat_map(|share| share.slots.iter()).all(|slot| seen.insert(slot))
    }

    /// Whether both cuts restore the same data.
    pub(crate) fn has_data_of(&self, other: &Self) -> bool {
        let is_in =
            |share: &Share| other.shares.iter().any(|own| (own.position, &own.slots) == (share.position, &share.slots));
        self.shares.len() == other.shares.len() && self.shares.iter().all(is_in)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = self.at_ms.to_le_bytes().to_vec();
        for share in &self.shares {
            out.extend(share.position.id.as_str().as_bytes());
            out.extend(share.position.offset.to_le_bytes());
            out.extend(share.seen_ms.to_le_bytes());
            out.extend((share.slots.ranges().count() as u16).to_le_bytes());
            for range in share.slots.ranges() {
                out.extend(range.start().to_le_bytes());
                out.extend(range.end().to_le_bytes());
            }
        }
        out
    }

    pub(crate) fn decode(payload: &[u8]) -> Option<Self> {
        let mut fields = Fields(payload);
        let mut cut = Self { at_ms: i64::from_le_bytes(fields.take()?), shares: Vec::new() };
        // Limit the total number of slots, or a short record with repeated ranges would take long to parse.
        // A slot is in at most two shares.
        let mut slots_left = 2 * SLOTS;
        while !fields.0.is_empty() && cut.shares.len() < PARTS_MAX {
            let id = ReplicationId::parse(&fields.take::<40>()?)?;
            let position = Position { id, offset: u64::from_le_bytes(fields.take()?) };
            let mut share = Share { position, seen_ms: i64::from_le_bytes(fields.take()?), slots: SlotSet::EMPTY };
            for _ in 0..u16::from_le_bytes(fields.take()?) {
                let range = u16::from_le_bytes(fields.take()?)..=u16::from_le_bytes(fields.take()?);
                if usize::from(*range.end()) >= SLOTS {
                    return None;
                }
                slots_left = slots_left.checked_sub(range.len())?;
                share.slots.extend(range);
            }
            cut.shares.push(share);
        }
        (fields.0.is_empty() && !cut.shares.is_empty()).then_some(cut)
    }
}
