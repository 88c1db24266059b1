//! Which revision of the view is on the disk, and what that allows this node to say.
//!
//! A node that shows a vote, an epoch or a claim and then forgets it in a crash may contradict it later. So packets are built from the
//! [`SavedState`] of the last successful save. While saves fail the node keeps serving and gossiping with that state; it gives no vote,
//! wins no election and claims nothing new.

use crate::api::SaveId;
use crate::formats::wire::NodeId;
use crate::view::View;
use base::slots::SlotSet;

/// A failed save is tried again after this long.
const RETRY_MS: u64 = 1000;

/// What a file says about this node itself.
#[derive(Clone, Debug)]
pub struct SavedState {
    pub id: NodeId,
    pub current_epoch: u64,
    pub config_epoch: u64,
    pub slots: SlotSet,
    /// It is a primary that owns a slot or has one open. After a restart it would keep the keys of those slots.
    pub holds_slots: bool,
}

impl SavedState {
    pub fn of(view: &View) -> Self {
        let myself = view.myself();
        let config_epoch = if myself.is_replica() { 0 } else { myself.epoch() };
        let slots = myself.slots().clone();
        let holds_slots = myself.is_primary() && !(slots.is_empty() && view.open_slots().is_empty());
        Self { id: view.me(), current_epoch: view.current_epoch(), config_epoch, slots, holds_slots }
    }
}

#[derive(Debug)]
pub struct Saving {
    /// The revision on the disk.
    revision: u64,
    saved_state: Option<SavedState>,
    /// The save under way. Its id is the number of saves before it.
    under_way: Option<(u64, SavedState)>,
    finished: u64,
    retry_at: u64,
    is_failing: bool,
    /// The revision in which another shard last took slots that this node could win back after a crash.
    yield_revision: u64,
    /// The file names this node as a primary with slots, or may do so after a save that has not succeeded.
    may_hold_slots: bool,
}

impl Saving {
    pub fn new(saved_state: Option<SavedState>) -> Self {
        let may_hold_slots = saved_state.as_ref().is_some_and(|saved_state| saved_state.holds_slots);
        Self {
            revision: 0,
            saved_state,
            under_way: None,
            finished: 0,
            retry_at: 0,
            is_failing: false,
            yield_revision: 0,
            may_hold_slots,
        }
    }

    /// The standing on the disk, if the disk has this id.
    pub fn saved_state(&self, id: NodeId) -> Option<&SavedState> {
        self.saved_state.as_ref().filter(|saved_state| saved_state.id == id)
    }

    pub fn has(&self, revision: u64) -> bool {
        self.revision >= revision
    }

    pub fn is_failing(&self) -> bool {
        self.is_failing
    }

    /// Whether a restart could make this node a primary with slots, even if it is a replica now.
    pub fn may_hold_slots(&self) -> bool {
        self.may_hold_slots
    }

    pub fn yield_revision(&self) -> u64 {
        self.yield_revision
    }

    /// In this revision, another shard has taken slots that this node could win back after a crash.
    pub fn note_yield(&mut self, revision: u64) {
        self.yield_revision = revision;
    }

    /// Whether this node would claim such slots again after a crash, and so still needs their keys.
    pub fn lacks_yield(&self) -> bool {
        !self.has(self.yield_revision)
    }

    /// When a save of this revision may begin; `None` if none is needed or one is under way.
    pub fn due_at(&self, revision: u64) -> Option<u64> {
        (!self.has(revision) && self.under_way.is_none()).then_some(self.retry_at)
    }

    /// Somebody waits for the next save, so it does not wait for the time of a retry.
    pub fn hurry(&mut self) {
        self.retry_at = 0;
    }

    pub fn begin(&mut self, revision: u64, saved_state: SavedState) -> SaveId {
        self.may_hold_slots |= saved_state.holds_slots;
        self.under_way = Some((revision, saved_state));
        SaveId(self.finished)
    }

    /// Returns the revision that the save had, unless the id is not that of the save under way.
    pub fn finish(&mut self, id: SaveId, has_succeeded: bool, now: u64) -> Option<u64> {
        let (revision, saved_state) = self.under_way.take_if(|_| id.0 == self.finished)?;
        self.finished += 1;
        self.is_failing = !has_succeeded;
        if has_succeeded {
            self.revision = revision;
            self.may_hold_slots = saved_state.holds_slots;
            self.saved_state = Some(saved_state);
        } else {
            self.retry_at = now + RETRY_MS;
        }
        Some(revision)
    }
}
