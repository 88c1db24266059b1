//! The receive slots that the kernel fills by its own choice (`IORING_REGISTER_PBUF_RING`, Linux 5.19).
//!
//! A ring of entries in memory shared with the kernel names the free slots. We add at its tail; the kernel takes from its head
//! when data for some connection is there, so a waiting connection needs no slot.
//!
//! ```text
//! ring, page-aligned:  | addr u64 | len u32 | bid u16 | tail u16 |   entry 0; its last two bytes are the ring's tail
//!                      | addr u64 | len u32 | bid u16 |  unused  |   entry 1, ...
//! slots, page-aligned: | slot 0: slot_bytes | gap | slot 1 | ...  bid = number of the slot
//! ```
//!
//! The gap keeps the beginnings of the slots, which is all that small requests use, from sharing the same few lines of the processor's cache.
//!
//! The kernel goes round all slots that it is given, so only as many are in circulation as were needed at once so far:
//! their number starts small and doubles when the kernel finds none.
//! A slot is at any time in one place: in the ring (kernel may write), lent to the caller (nobody writes), withheld, or not yet in circulation.

use std::io;
use std::sync::atomic::{AtomicU16, Ordering};

use io_uring::types::BufRingEntry;
use memmap2::{MmapMut, MmapRaw};

/// Bytes between two slots: nine cache lines, an odd number, so that beginnings spread over all sets of a cache.
const GAP: usize = 576;

/// The receive slots, and the ring that offers the free ones to the kernel.
pub(super) struct RingBuffers {
    ring: MmapRaw,
    slots: MmapRaw,
    entries: u16,
    slot_bytes: u32,
    tail: u16,
    /// Slots in circulation: those below this number.
    circulating: u16,
    /// Slots from this number on are not given back to the kernel.
    offered_max: u16,
    /// The free slots that the kernel does not get because of that.
    withheld: Vec<u16>,
}

impl RingBuffers {
    /// Makes the memory; the kernel does not know of it yet. `at_first` slots are put in circulation.
    /// The kernel refuses a ring that does not start at one of its pages, so the memory is mapped.
    pub(super) fn new(entries: u16, at_first: u16, slot_bytes: u32) -> io::Result<RingBuffers> {
        assert_eq!(size_of::<BufRingEntry>(), 16, "the kernel's layout");
        assert!(entries.is_power_of_two() && at_first <= entries, "checked with the limits");

        let mut buffers = RingBuffers {
            ring: MmapMut::map_anon(usize::from(entries) * size_of::<BufRingEntry>())?.into(),
            slots: MmapMut::map_anon(usize::from(entries) * (slot_bytes as usize + GAP))?.into(),
            entries,
            slot_bytes,
            tail: 0,
            circulating: 0,
            offered_max: entries,
            withheld: Vec::new(),
        };
        buffers.circulate(at_first);
        Ok(buffers)
    }

    /// Address of the ring, for registering it.
    pub(super) fn ring_addr(&self) -> u64 {
        self.ring.as_mut_ptr() as u64
    }

    fn offset(&self, slot: u16) -> usize {
        usize::from(slot) * (self.slot_bytes as usize + GAP)
    }

    fn circulate(&mut self, count: u16) {
        let from = self.circulating;
        self.circulating = count;
        for slot in from..count {
            self.put_back(slot);
        }
    }

    /// Puts more slots in circulation because the kernel found none; returns whether there were more.
    pub(super) fn grow(&mut self) -> bool {
        let before = self.circulating;
        self.circulate(before.saturating_mul(2).clamp(1, self.entries));
        self.circulating > before
    }

    /// Limits how many slots the kernel gets. It still fills those that are in the ring now, but only once.
    pub(super) fn offer_at_most(&mut self, slots: u16) {
        if std::mem::replace(&mut self.offered_max, slots) < slots {
            for slot in std::mem::take(&mut self.withheld) {
                self.put_back(slot);
            }
        }
    }

    /// Gives a slot to the kernel. It must not be in the ring already.
    pub(super) fn put_back(&mut self, slot: u16) {
        assert!(slot < self.circulating, "the kernel only knows slots in circulation");
        if slot >= self.offered_max {
            return self.withheld.push(slot);
        }

        let index = usize::from(self.tail & (self.entries - 1));
        let addr = self.slots.as_mut_ptr() as u64 + self.offset(slot) as u64;

        // SAFETY: the index is below `entries`, for which the ring was allocated, zeroed, which is valid for an entry.
        // The kernel does not read this entry before the tail has passed it, and nobody else holds a reference to the ring.
        let entry = unsafe { &mut *self.ring.as_mut_ptr().cast::<BufRingEntry>().add(index) };
        entry.set_addr(addr);
        entry.set_len(self.slot_bytes);
        entry.set_bid(slot);

        self.tail = self.tail.wrapping_add(1);
        // SAFETY: the argument is the first entry of the ring. The tail is two bytes, aligned to two, that only the kernel reads beside us,
        // and no reference to the entry is used any more.
        let tail = unsafe { &*BufRingEntry::tail(self.ring.as_mut_ptr().cast()).cast::<AtomicU16>() };
        // The entry must be visible before the tail says that it is there.
        tail.store(self.tail, Ordering::Release);
    }

    /// The first `len` bytes of a slot that is not in the ring.
    pub(super) fn bytes(&self, slot: u16, len: u32) -> &[u8] {
        assert!(slot < self.circulating && len <= self.slot_bytes, "the kernel filled a slot of ours");
        let offset = self.offset(slot);
        // SAFETY: slot and length are inside the allocation, which was zeroed, so all bytes are initialised. The kernel writes only into slots
        // in the ring; the callers hold a slot outside of it from its completion until they put it back, which needs `&mut self`.
        unsafe { std::slice::from_raw_parts(self.slots.as_mut_ptr().add(offset), len as usize) }
    }
}
