//! An import as the target's replicas know it: they hide its keys, and the one that is promoted deletes them.

use super::job::OtherCopy;
use super::job::{Job, Share};
use super::record::Outcome;
use crate::api::moves::JobEvent;
use crate::context::Context;
use crate::formats::sets::difference;
use crate::formats::syncslots::Ranges;
use crate::formats::wire::NodeId;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

#[derive(Debug, PartialEq, Eq)]
pub enum Tracking {
    Following,
    /// This node has become a primary, and deletes the keys.
    Emptying,
    Ended(Outcome),
}

impl Tracking {
    pub fn state(&self) -> &'static str {
        if *self == Self::Following { "occurring-on-primary" } else { "cleaning-up" }
    }

    /// The primary no longer imports the slots, and has not said why.
    pub fn end(&mut self, cx: &Context, job: &Job) {
        let slots = cx.group.owned_slots().unwrap_or(cx.view.head_of(cx.view.myself()).slots());
        let has_succeeded = difference(job.slots(), slots).is_empty();
        *self =
            Self::Ended(if has_succeeded { Outcome::Success } else { Outcome::failed("The primary ended the import") });
    }

    pub fn take(&mut self, event: &JobEvent) {
        if *self == Self::Emptying && *event == JobEvent::Emptied {
            *self = Self::Ended(Outcome::failed("A failover occurred during slot import"));
        }
    }

    /// Returns the outcome once the job has ended.
    pub fn advance(&mut self, cx: &mut Context, job: &Job) -> Option<Outcome> {
        let is_primary = cx.leads();
        match self {
            Self::Following if is_primary && job.share_of(cx, cx.view.me()) == Share::All => Some(Outcome::Success),
            Self::Following | Self::Emptying => {
                if is_primary && *self == Self::Following {
                    job.empty(cx, OtherCopy::after_grant(cx));
                }
                *self = if is_primary { Self::Emptying } else { Self::Following };
                None
            }
            Self::Ended(outcome) => Some(outcome.clone()),
        }
    }
}

/// The text with which a primary lists its imports: `NAME 0-5,7-7 NAME 9-9`.
pub fn write_list<'a>(jobs: impl Iterator<Item = &'a Job>) -> String {
    jobs.map(|job| format!("{} {}", job.record.name, job.ranges.text(","))).collect::<Vec<_>>().join(" ")
}

/// The imports in such a text, unless it is damaged or names a slot twice.
pub fn read_list(text: &str) -> Option<Vec<(NodeId, Ranges)>> {
    let (mut words, mut list, mut seen) = (text.split_ascii_whitespace(), Vec::new(), Default::default());
    while let Some(name) = words.next() {
        let ranges = Ranges::parse(words.next()?).ok().filter(|ranges| !ranges.overlap(&seen))?;
        seen = crate::formats::sets::union(&seen, ranges.slots());
        list.push((NodeId::parse(name.as_bytes())?, ranges));
    }
    Some(list)
}
