//! The memory that the keys of each slot take, as the slot's primary reports it. No I/O.

use crate::group::cluster::primaries::Primary;
use crate::group::decisions::decision::{Decision, Replies, Request};
use crate::group::decisions::error::Error;
use base::slots::{SLOTS, Slot, SlotSet};
use client::reply::text;
use resp::Value;

/// The bytes of each slot. A slot that has not been measured has none.
#[derive(Debug)]
pub struct Weights(Vec<u64>);

impl Default for Weights {
    fn default() -> Self {
        Self(vec![0; SLOTS])
    }
}

impl Weights {
    /// Asks a primary for the present size of some of its slots.
    pub fn measure(&mut self, primary: &Primary, replies: &Replies, slots: &SlotSet) -> Decision<()> {
        let Some((first, last)) = slots.iter().next().zip(slots.iter().last()) else { return Ok(()) };
        let range = [first.to_string(), last.to_string()];
        let present = Self::scan(primary, replies, &range)?;

        for slot in slots.iter() {
            self.0[usize::from(slot)] = present.bytes_of(slot);
        }
        Ok(())
    }

    fn scan(primary: &Primary, replies: &Replies, [first, last]: &[String; 2]) -> Decision<Self> {
        let mut weights = Self::default();
        for db in primary.server.databases.iter().map(u32::to_string) {
            let mut cursor = 0;
            loop {
                let words = ["MEMORY", first, last, &db, &cursor.to_string()];
                let page = replies.to(Request::new(primary.node, "cluster|slot-stats", &words))?;
                match weights.add_page(page) {
                    Some(0) => break,
                    Some(next) if next > cursor => cursor = next,
                    Some(_) | None => return Err(unreadable(primary).into()),
                }
            }
        }
        Ok(weights)
    }

    /// Returns the cursor of the next page.
    fn add_page(&mut self, page: &Value) -> Option<u64> {
        let [cursor, sizes] = page.elements() else { return None };
        for (slot, bytes) in sizes.pairs() {
            self.add(slot, u64::try_from(bytes.as_int()?).ok()?)?;
        }
        text(cursor).parse().ok()
    }

    fn add(&mut self, slot: &Value, bytes: u64) -> Option<()> {
        let sum = self.0.get_mut(usize::try_from(slot.as_int()?).ok()?)?;
        *sum = sum.saturating_add(bytes);
        Some(())
    }

    pub fn bytes_of(&self, slot: Slot) -> u64 {
        self.0[usize::from(slot)]
    }
}

fn unreadable(primary: &Primary) -> Error {
    Error::Unreadable(primary.node.address.clone(), "the sizes of its slots")
}
