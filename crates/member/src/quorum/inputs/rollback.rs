//! A *rollback* drops the tail that only this member has, so that it can resume (rule 59).
//!
//! ```text
//!   Idle ── a handshake shows a fork ─► Due ── the disk is idle ─► Reloading ── the files are cut and loaded ─► Idle
//! ```
//! The handshake stays open while a rollback is due. So whatever ends that attempt, such as a promise, calls the rollback off.

use super::startup;
use crate::api::{self, Now, ReloadError};
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::formats::ancestry::SourceHistory;
use crate::quorum::formats::record::Record;
use crate::quorum::formats::wire::{PeerRole, PeerState};
use crate::quorum::role::RoleState;
use crate::quorum::state::affiliation::Affiliation;
use crate::quorum::state::local::LocalVoter;
use crate::quorum::timers::Timer;
use aof::{Aof, Claim, ClaimedEnd};
use repl::SourceVerdict;
use repl::mutants::{Mutant, breaks};

/// Why a member keeps its tail until a full sync replaces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    NoPrimary,
    /// Only old files under the other voters can cause this (rule 35).
    KnownCommitted,
    Gap,
    Uncommitted,
    Files,
}

impl Obstacle {
    /// What keeps a member from cutting its data at the offset `fork` on this source's word, apart from its files.
    /// The member knows its data to be `committed` up to that offset.
    pub fn find(
        source: &PeerState,
        history: &SourceHistory,
        fork: u64,
        committed: u64,
        local: &LocalVoter,
    ) -> Option<Self> {
        let believes_anybody = breaks(Mutant::QuorumRollsBackForAnybody);
        let leads = source.role == PeerRole::Primary
            && source.open_group() == local.affiliation.group()
            && history.ancestry.epoch() >= local.identity.highest_epoch();

        if !leads && !believes_anybody {
            Some(Self::NoPrimary)
        } else if fork < committed && !breaks(Mutant::QuorumRollsBackPastCommit) {
            Some(Self::KnownCommitted)
        } else if fork < history.first_offset {
            Some(Self::Gap)
        } else if !history.is_committed && !believes_anybody {
            Some(Self::Uncommitted)
        } else {
            None
        }
    }

    fn log(self, fork: aof::Position, cx: &mut Context) {
        let why = match self {
            Self::NoPrimary => "its source is not the primary",
            Self::KnownCommitted => "it knows later data to be committed",
            Self::Gap => "the primary no longer has the stream from there",
            Self::Uncommitted => "the primary has yet to commit its first record",
            Self::Files => "it has no append-only file that can be cut there",
        };
        cx.notice(format!(
            "Commit quorum: this server's data leaves the group's at offset {}. A full sync follows, since {why}",
            fork.offset
        ));
    }
}

#[derive(Clone, Copy, Debug, Default)]
enum Phase {
    #[default]
    Idle,
    /// The handshake of this attempt has shown the fork.
    Due(u64, aof::Position),
    Reloading(aof::Position),
}

/// A member's rollback, from the handshake that shows the need to the end of the load.
#[derive(Debug, Default)]
pub struct Rollback {
    phase: Phase,
    /// The fork for which the server has waited for a primary's first commit, and since when.
    waiting: Option<(aof::Position, FreshTime)>,
    /// The fork at which the files could not be cut. A second attempt would only cost another load.
    failed: Option<aof::Position>,
}

impl Rollback {
    /// The handshake shows that the data goes beyond `fork`, where the source's stream leaves it. Returns the verdict on the
    /// source if a full sync follows now.
    pub fn consider(
        &mut self,
        now: Now,
        fork: aof::Position,
        mut obstacle: Option<Obstacle>,
        cx: &mut Context,
    ) -> Option<SourceVerdict> {
        if !cx.settings.aof.enabled || self.failed == Some(fork) || breaks(Mutant::QuorumNeverRollsBack) {
            obstacle = Some(Obstacle::Files);
        }

        let Some(obstacle) = obstacle else {
            self.phase = Phase::Due(cx.node.attempt(), fork);
            return None;
        };
        if obstacle == Obstacle::Uncommitted {
            let waits = self.awaits_commit(now.fresh(), fork);
            if waits {
                cx.node.drop_link(now.ms, Some(0));
                return None;
            }
        }

        obstacle.log(fork, cx);
        Some(SourceVerdict::Resume)
    }

    /// A winner usually commits within a round trip. But it may need this very server for that, so the wait is short, and
    /// another election does not renew it.
    fn awaits_commit(&mut self, now_ms: FreshTime, fork: aof::Position) -> bool {
        self.waiting.take_if(|(earlier, _)| *earlier != fork);
        let (_, since_ms) = *self.waiting.get_or_insert((fork, now_ms));

        now_ms - since_ms < Timer::FirstCommit.ms()
    }

    /// Whether the present handshake has been judged, and waits for [`Rollback::advance`].
    #[inline]
    pub fn is_due(&self, cx: &Context) -> bool {
        matches!(self.phase, Phase::Due(attempt, _) if attempt == cx.node.attempt())
    }

    /// Begins the reload that is due, as soon as nothing else uses the files or the data. Returns whether it has.
    #[cold]
    pub fn advance(&mut self, now: Now, aof: &mut Aof, role_state: &RoleState, cx: &mut Context) -> bool {
        let Phase::Due(_, fork) = self.phase else { unreachable!("a rollback is due") };
        if !role_state.local.has_data(cx) {
            cx.node.drop_link(now.ms, Some(0));
            return false;
        }

        if !aof.can_roll_back_to(fork.offset, &cx.node) {
            self.phase = Phase::Idle;
            Obstacle::Files.log(fork, cx);
            cx.node.judge_source(now.ms, SourceVerdict::Resume);
            return false;
        }

        if aof.is_busy() || aof.unwritten_bytes() > 0 || cx.engine.script_suspended {
            return false;
        }

        cx.notice(format!(
            "Commit quorum: the group will never commit this server's data after offset {}, so the files are loaded again without it",
            fork.offset
        ));
        self.phase = Phase::Reloading(fork);
        aof.lend_files();
        cx.node.begin_reload(now.ms);

        let epoch = role_state.local.identity.highest_epoch();
        let claim = Claim { end: ClaimedEnd::LastMark, epoch, stored_offset: fork.offset };
        cx.push(api::Action::Reload { fork, claim });
        true
    }

    /// The load has ended. Returns the files if their data is to be installed.
    pub fn end(
        &mut self,
        files: Result<Box<api::Loaded>, ReloadError>,
        local: &mut LocalVoter,
        cx: &mut Context,
    ) -> Result<aof::Opened, ReloadError> {
        let Phase::Reloading(fork) = std::mem::take(&mut self.phase) else { unreachable!("only a rollback reloads") };
        self.failed = Some(fork);

        let mut files = files?;
        if local.affiliation.record().is_none() || !cx.node.lineage().is_missing() {
            return Err(ReloadError::HasLeft);
        }

        let record = files.quorum_record.as_deref().and_then(Record::parse);
        let opened = files.aof.take();
        let (Some(record), Some((mut id, offset)), Some(opened)) = (record, files.position, opened) else {
            return Err(ReloadError::Incomplete);
        };
        if Some(record.group) != local.affiliation.group() || record.is_closing() || offset < fork.offset {
            return Err(ReloadError::Incomplete);
        }

        if offset == fork.offset {
            // The last mark may have an ID that the primary does not know.
            id = fork.id;
            self.failed = None;
        }
        cx.node.restore_reloaded(id, offset, &opened.backlog, opened.first_boundary());
        files.position = Some((id, offset));

        local.identity.data_rolled_back(offset);
        local.affiliation = Affiliation::member(record, offset);
        startup::restore_ancestry(&files, local);
        Ok(opened)
    }
}

/// Logs what a load has cut off, and returns whether that was anything.
pub fn report(opened: &aof::Opened, cx: &mut Context) -> bool {
    match &opened.rollback {
        aof::Rollback::None => false,
        aof::Rollback::Done { fork, bytes, copy } => {
            cx.notice(format!(
                "Commit quorum: rolled back to offset {}. No client was told of the {bytes} bytes after it, which are kept in {}",
                fork.offset,
                copy.display()
            ));
            true
        }
        aof::Rollback::Failed(error) => {
            cx.warn(format!("Commit quorum: the uncommitted end of the files cannot be cut off: {error}"));
            false
        }
    }
}
