//! Answers to PINGs that wait until `nodes.conf` has the sender's claim.
//!
//! A move of slots counts the answers to its PINGs as nodes that know its claim. A node that forgot the claim in a crash
//! could let the other end of the move win the slots back. So an answer that cannot wait says that it confirms
//! nothing. Commit quorums do not rely on such answers, and hold none back.

use crate::api::LinkId;
use crate::context::Context;
use crate::context::pings;
use crate::formats::wire::NodeId;
use crate::mutants::{Mutant, breaks};
use alloc::vec::Vec;

/// The unanswered PINGs, the oldest first: each one's link, and the revision of the view that it waits for.
#[derive(Debug, Default)]
pub struct HeldPongs(Vec<(LinkId, u64)>);

impl HeldPongs {
    /// Answers a PING now, or holds the answer.
    pub fn answer(&mut self, cx: &mut Context, link: LinkId, sender: NodeId) {
        let mut revision = cx.view.get(sender).map_or(0, |node| node.contact.claim_revision);
        if cx.view.myself().primary() == Some(sender) {
            // After this answer, the primary deletes the keys of the slots that it has lost.
            revision = revision.max(cx.saving.yield_revision());
        }

        if cx.saving.has(revision) || breaks(Mutant::AnswersBeforeSave) {
            pings::pong(cx, link);
        } else if cx.group.is_member() {
            pings::pong_unsaved(cx, link);
        } else {
            self.0.push((link, revision));
        }
    }

    /// Sends the answers that are due. A node that cannot save still answers, unless it has itself lost moving slots.
    pub fn send_saved(&mut self, cx: &mut Context) {
        let answers_unsaved = cx.saving.is_failing() && !cx.saving.lacks_yield();
        self.0.retain(|&(link, revision)| {
            if cx.saving.has(revision) {
                pings::pong(cx, link);
            } else if answers_unsaved {
                pings::pong_unsaved(cx, link);
            } else {
                return cx.links.get(link).is_some();
            }
            false
        });
    }
}
