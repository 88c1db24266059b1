//! The migrating slots of which the target may have a copy of a key that is still here.
//!
//! `MIGRATE` makes such a copy until it has deleted the key. If it ends without knowing what has arrived, or its node is replaced, the copy
//! may stay, or be on its way. A client that then deleted the key here would be sent to that copy. So the ownership record lists the slot before any key
//! leaves, and a slot that stays listed is *frozen*: it takes no write here until its move is over.

use crate::view::{Open, View};
use alloc::collections::BTreeSet;

/// The migrating slots of which the target may have a copy of a key that is still here.
#[derive(Debug)]
pub struct Copies {
    under_way: BTreeSet<u16>,
    frozen: BTreeSet<u16>,
}

fn is_migrating(view: &View, slot: u16) -> bool {
    matches!(view.open(slot), Some(Open::MigratingTo(_)))
}

impl Copies {
    /// What an earlier primary has listed.
    pub fn inherit(listed: &BTreeSet<u16>) -> Self {
        Self { under_way: BTreeSet::new(), frozen: listed.clone() }
    }

    /// Returns whether a `MIGRATE` may begin. A slot has one at a time.
    pub fn begin(&mut self, view: &View, slot: u16) -> bool {
        is_migrating(view, slot) && self.under_way.insert(slot)
    }

    /// Returns whether the slot is newly frozen.
    pub fn end(&mut self, view: &View, slot: u16, is_sure: bool) -> bool {
        self.under_way.remove(&slot) && !is_sure && is_migrating(view, slot) && self.frozen.insert(slot)
    }

    /// Forgets the slots whose move is over.
    pub fn follow(&mut self, view: &View) {
        self.frozen.retain(|slot| is_migrating(view, *slot));
    }

    pub fn frozen(&self) -> &BTreeSet<u16> {
        &self.frozen
    }

    /// What the ownership record has to list.
    pub fn listed(&self) -> BTreeSet<u16> {
        &self.under_way | &self.frozen
    }
}
