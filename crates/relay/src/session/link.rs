//! A session's link to a Rekindle primary: how far its requests have run, and what the primary has granted.

use crate::api::{HostPort, Settings};
use crate::session::hearing::Hearing;
use crate::session::listening::Listening;
use crate::session::queued::Queued;
use crate::session::report_wait::ReportWait;
use crate::session::survey::Survey;
use crate::wire::closure::Closure;
use crate::wire::doubt::{LinkDoubt, RequestKind};
use crate::wire::frames::{FrameReader, Progress};
use crate::wire::introduction::Supervision;
use crate::wire::parser::Parser;
use crate::wire::tag::Grant;
use alloc::string::String;
use alloc::vec::Vec;

/// A link to a Rekindle primary.
#[derive(Debug)]
pub struct Link {
    pub target: HostPort,
    pub run_id: String,
    pub history: String,
    /// Set when the group has a new primary.
    pub report_wait: Option<ReportWait>,
    /// The link lasts only as long as the contact with the primary.
    pub is_tied: bool,
    /// Rules 23 and 26: set on a proxy's link.
    pub hearing: Option<Hearing>,
    pub(super) listening: Listening,
    /// Rule 35: a message gets a receipt.
    pub(super) has_messages: bool,
    pub(super) reader: FrameReader,
    pub(super) progress: Progress,
    pub(super) grant: Option<Grant>,
    /// Rule 30: the state that counts once its frame of replies is whole.
    pub(super) next_state: Option<Vec<u8>>,
    pub(super) queued: Queued,
    /// The last request that has run is `QUIT`.
    pub(super) has_quit: bool,
}

/// What a primary has said when it took a session.
#[derive(Debug)]
pub struct Accepted {
    pub target: HostPort,
    pub run_id: String,
    pub history: String,
    pub supervision: Supervision,
    pub has_messages: bool,
    pub has_tracking: bool,
    pub grant: Option<Grant>,
}

impl Link {
    /// The link of a handshake that began at `began_ms`.
    pub(super) fn new(now_ms: i64, began_ms: i64, accepted: Accepted, progress: Progress) -> Self {
        let Accepted { target, run_id, history, supervision, has_messages, grant, .. } = accepted;
        let has_receipts = grant.is_some_and(|grant| grant.settled.is_some());

        Self {
            target,
            run_id,
            history,
            report_wait: None,
            is_tied: supervision == Supervision::Tied,
            hearing: (supervision == Supervision::Heard).then(|| Hearing::new(now_ms, began_ms)),
            listening: Listening::default(),
            has_messages,
            reader: if has_receipts { FrameReader::of_whole_frames() } else { FrameReader::default() },
            progress,
            grant,
            next_state: None,
            queued: Queued::default(),
            has_quit: false,
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.reader.memory_bytes() + self.queued.memory_bytes() + self.listening.memory_bytes()
    }

    #[inline]
    pub(super) fn is_held(&self) -> bool {
        self.hearing.as_ref().is_some_and(Hearing::is_held)
    }

    /// Whether the last whole frame was `I`, and the client has got nothing of a later one.
    pub(super) fn ends_at_rest(&self) -> bool {
        self.progress.is_at_rest && self.reader.can_end_here()
    }

    /// Whether these requests may run again: each is a read, or sets up state that the link has not reported yet.
    pub(super) fn may_repeat(&self, settings: &Settings, requests: &[u8]) -> bool {
        let Some(is_repeatable) = settings.is_repeatable else { return false };
        let sets_up = |args: &resp::Args| settings.kind_of.is_some_and(|kind_of| kind_of(args) == RequestKind::SetUp);
        Parser::default().are_all(requests, |args| is_repeatable(args) || sets_up(args))
    }

    /// Rules 7, 8 and 14: the question about these unanswered requests.
    pub(super) fn doubt(
        &self,
        settings: &Settings,
        unanswered: &[u8],
        is_repeating: bool,
    ) -> Result<LinkDoubt, Closure> {
        let (Some(Grant { tag, settled: Some(settled) }), Some(kind_of)) = (self.grant, settings.kind_of) else {
            return Err(if self.progress.is_at_rest { Closure::NoReceipts } else { Closure::State });
        };
        let survey = Survey::of(unanswered, kind_of).ok_or(Closure::Command)?;
        // Rule 31: no write may follow a set-up request. Its receipt would not tell the database that it has run in,
        // and could not be found under another user.
        let is_set_up_last = survey.set_up_at.is_none_or(|at| self.may_repeat(settings, &unanswered[at..]));
        if !is_set_up_last || survey.has_message && !self.has_messages {
            return Err(Closure::Command);
        }
        if is_repeating && !survey.only_blocks {
            return Err(Closure::Repeated);
        }

        Ok(LinkDoubt {
            tag,
            history: self.history.clone(),
            settled,
            received: self.reader.delivered(),
            executed: self.progress.executed,
            is_at_rest: self.ends_at_rest(),
            requests: unanswered[..survey.reads_end].into(),
        })
    }
}
