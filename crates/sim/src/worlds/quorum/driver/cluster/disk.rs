//! What outlives the process of a node: its options and `nodes.conf`.

use crate::quorum::store::KEYS;
use base::rng::Rng;
use base::slots::Slot;

/// The options of a node, and its `nodes.conf`.
#[derive(Clone, Debug)]
pub struct NodeDisk {
    pub settings: cluster::Settings,
    /// The slot of each key.
    pub slots: [Slot; KEYS],
    text: Option<String>,
    /// The text of the save under way.
    saving: Option<String>,
}

impl NodeDisk {
    pub fn new(settings: cluster::Settings, slots: [Slot; KEYS], text: Option<String>) -> Self {
        Self { settings, slots, text, saving: None }
    }

    pub fn text(&self) -> Option<&str> {
        self.text.as_deref()
    }

    pub fn replace(&mut self, text: String) {
        self.text = Some(text);
    }

    /// Returns whether no other save was under way.
    pub fn begin_save(&mut self, text: String) -> bool {
        self.saving.replace(text).is_none()
    }

    pub fn end_save(&mut self, has_reached_disk: bool) {
        if let Some(text) = self.saving.take().filter(|_| has_reached_disk) {
            self.replace(text);
        }
    }

    /// The process has ended. A save under way may have reached the disk.
    pub fn interrupt(&mut self, rng: &mut Rng) {
        self.end_save(rng.below(2) == 0);
    }
}
