//! Rule 25: the links that a proxy has given up, and that its primary may still have. To *fence* a link is to close it
//! on the primary by its tag. That works even if the link's own trunk delivers nothing.

use crate::mutants::{Mutant, breaks};
use crate::session::unfenced::Unfenced;
use crate::wire::tag::Tag;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// The most tags in one question.
const TAGS_MAX: usize = 1024;
/// The fence of a link whose trunk seems to work waits this long. It must not overtake the last requests of a client
/// that has left without reading its replies.
const GRACE_MS: i64 = 1000;

#[derive(Debug)]
struct Fence {
    due_ms: i64,
    /// Counts the fences that were added before.
    number: u64,
}

/// The fences that no primary has confirmed.
#[derive(Debug, Default)]
pub struct Fences {
    /// Those of the links with an open request, which new links wait for.
    urgent: BTreeMap<Tag, Fence>,
    others: BTreeMap<Tag, Fence>,
    added: u64,
}

impl Fences {
    /// A session has ended. `may_deliver` says that the trunk of its link seems to work.
    pub fn add(&mut self, now_ms: i64, link: Unfenced, may_deliver: bool) {
        if breaks(Mutant::ForgetsFences) {
            return;
        }

        let due_ms = if may_deliver { now_ms + GRACE_MS } else { now_ms };
        let fences = if link.has_open_request { &mut self.urgent } else { &mut self.others };
        fences.insert(link.tag, Fence { due_ms, number: self.added });
        self.added += 1;
    }

    /// Whether a link that was given up may still run a request.
    pub fn has_open_requests(&self) -> bool {
        !self.urgent.is_empty()
    }

    /// A new link waits for all such links. Returns the mark for [`Fences::confirmed_mark`].
    pub fn hurry(&mut self, now_ms: i64) -> u64 {
        for fence in self.urgent.values_mut() {
            fence.due_ms = fence.due_ms.min(now_ms);
        }
        self.added
    }

    /// The wait is over for each mark up to this one.
    pub fn confirmed_mark(&self) -> u64 {
        self.urgent.values().map(|fence| fence.number).min().unwrap_or(self.added)
    }

    /// Whether a fence is due that should not wait for the next regular question.
    pub fn has_urgent(&self, now_ms: i64) -> bool {
        let fills_question = due_in(&self.others, now_ms).nth(TAGS_MAX).is_some();
        fills_question || due_in(&self.urgent, now_ms).next().is_some()
    }

    /// The tags for the next question.
    pub fn due(&self, now_ms: i64) -> Vec<Tag> {
        due_in(&self.urgent, now_ms).chain(due_in(&self.others, now_ms)).take(TAGS_MAX).collect()
    }

    /// The primary has answered a question with these tags.
    pub fn confirm(&mut self, tags: &[Tag]) {
        for tag in tags {
            self.urgent.remove(tag);
            self.others.remove(tag);
        }
    }
}

fn due_in(fences: &BTreeMap<Tag, Fence>, now_ms: i64) -> impl Iterator<Item = Tag> {
    fences.iter().filter(move |(_, fence)| now_ms >= fence.due_ms).map(|(tag, _)| *tag)
}
