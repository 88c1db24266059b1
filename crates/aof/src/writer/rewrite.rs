//! Rewrites: a new base from a snapshot, and a new incremental file that starts at the snapshot's offset.
//!
//! ```text
//!   snapshot ─► Preparing ─────────► Writing ─────────► Written ─► Installing
//!               the files are made;  a thread fills the            the manifest
//!               writers wait         base; appends go on           changes
//! ```
//! There is no rewrite buffer: what arrives meanwhile is appended once, to the file that follows the new base.

use crate::files::directory::{Keep, NextIncrement};
use crate::files::increment::OpenIncrement;
use crate::format::error::AofError;
use crate::jobs::Work;
use crate::writer::api::{Action, Context};
use crate::writer::{Aof, State};
use persist::SinkError;
use persist::disk::Handle;
use repl::mutants::{Mutant, breaks};
use repl::{Level, Node};

/// Automatic rewrites back off from this many failures in a row, as in Redis: each failure leaves one more incremental file.
const FAILURES_MAX: u32 = 3;
/// The longest pause between automatic rewrites, minutes.
const BACKOFF_MINUTES_MAX: i64 = 60;
/// The longest pause between attempts while there is no usable base, seconds.
const RETRY_S_MAX: u32 = 5;
/// Writers wait while the old file gets its last sync, so beyond this many unsynced bytes it is synced ahead of the rewrite.
const SWITCH_BYTES_MAX: u64 = 1 << 20;
/// A rewrite starts after this many such syncs even if the writers are faster than the disk.
const EARLY_SYNCS_MAX: u8 = 3;
const CANCELLED: &str = "Killing running AOF rewrite child: thread rk-rewrite";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The file of a full sync takes the place of a snapshot, and waits for its job: see `adoption.rs`.
    Received,
    /// That job runs. The stream had this database selected at the file's position.
    Adopting(Option<usize>),
    /// The stream had this database selected at the snapshot.
    Preparing(Option<usize>),
    Writing,
    Written,
    Installing,
}

#[derive(Debug, Default)]
pub(crate) struct Rewrites {
    pub(crate) stage: Option<Stage>,
    /// The number of the current or last rewrite.
    number: u64,
    began_ms: i64,
    /// Syncs that have run ahead of the next rewrite.
    early_syncs: u8,
    /// A rewrite was requested while `aof-use-rdb-preamble` had this value.
    requested_rdb: Option<bool>,
    /// When the next automatic rewrite, and the next attempt at a missing base, may start.
    automatic_ms: i64,
    retry_ms: i64,
}

impl Rewrites {
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// The files are about to change as in a rewrite, so the findings of a running scrub no longer count.
    pub(crate) fn outdate_files(&mut self) {
        self.number += 1;
    }

    pub(crate) fn is_running(&self) -> bool {
        self.stage.is_some()
    }

    pub(crate) fn begin(&mut self, stage: Stage, context: &Context) {
        self.stage = Some(stage);
        self.number += 1;
        self.began_ms = context.now_ms;
    }

    /// Whether the data of the new base is fixed, and the file for what follows does not exist yet.
    pub(crate) fn is_preparing(&self) -> bool {
        match self.stage {
            Some(Stage::Received) => !breaks(Mutant::AofAdoptionSkipsStream),
            Some(Stage::Adopting(_) | Stage::Preparing(_)) => true,
            Some(Stage::Writing | Stage::Written | Stage::Installing) | None => false,
        }
    }

    pub(crate) fn is_adopting(&self) -> bool {
        matches!(self.stage, Some(Stage::Adopting(_)))
    }

    pub(crate) fn awaits_job(&self) -> bool {
        matches!(self.stage, Some(Stage::Preparing(_) | Stage::Installing))
    }
}

impl Aof {
    /// `BGREWRITEAOF`: a rewrite starts as soon as the running job ends.
    pub fn request_rewrite(&mut self) {
        self.rewrites.requested_rdb = Some(self.settings.rdb_base);
    }

    /// Whether a rewrite is running or requested.
    #[inline]
    pub fn is_rewriting(&self) -> bool {
        self.rewrites.is_running() || self.rewrites.requested_rdb.is_some()
    }

    /// Whether `appendonly` is on and the files still need a new base.
    pub fn lacks_base(&self) -> bool {
        self.settings.enabled && self.state != State::On
    }

    /// When the running rewrite began, milliseconds on the steady clock.
    pub fn rewriting_since_ms(&self) -> Option<i64> {
        self.rewrites.stage.map(|_| self.rewrites.began_ms)
    }

    /// Takes the result of [`Action::WriteBase`].
    pub fn base_written(&mut self, rewrite: u64, result: Result<(), SinkError>, context: &Context) {
        if rewrite == self.rewrites.number && self.rewrites.stage == Some(Stage::Writing) {
            match result {
                Ok(()) => self.rewrites.stage = Some(Stage::Written),
                Err(error) => self.rewrite_failed(&AofError::Base(error), context),
            }
        }
    }

    pub(crate) fn next_rewrite_job(&mut self, node: &Node, context: &Context) -> Option<Work> {
        match self.rewrites.stage {
            Some(Stage::Received) => Some(self.adoption_job()),
            Some(Stage::Written) => {
                self.rewrites.stage = Some(Stage::Installing);
                Some(Work::Install(self.kept_history()))
            }
            None if context.can_snapshot && self.is_rewrite_due(context) => {
                if self.is_healthy()
                    && self.unsynced_bytes() > SWITCH_BYTES_MAX
                    && self.rewrites.early_syncs < EARLY_SYNCS_MAX
                {
                    self.rewrites.early_syncs += 1;
                    return Some(self.sync_job());
                }
                self.rewrites.early_syncs = 0;
                Some(self.begin_rewrite(node, context))
            }
            None | Some(Stage::Adopting(_) | Stage::Preparing(_) | Stage::Writing | Stage::Installing) => None,
        }
    }

    fn is_rewrite_due(&self, &Context { now_ms, rewrite_lead_percent, .. }: &Context) -> bool {
        let lowered = |threshold: u64| threshold - threshold.saturating_mul(rewrite_lead_percent) / 100;
        // Closing the file cancels a running rewrite, so a request waits for that.
        if self.state != State::Off && !self.settings.enabled {
            return false;
        }
        self.rewrites.requested_rdb.is_some()
            || match self.state {
                State::Off => false,
                State::Starting { .. } => now_ms >= self.rewrites.retry_ms,
                State::On => {
                    let is_large = self.size() > lowered(self.settings.rewrite_min_bytes);
                    let has_grown = || (1..=self.growth_percent()).contains(&lowered(self.settings.rewrite_percent));
                    is_large && has_grown() && self.failure.is_none() && now_ms >= self.rewrites.automatic_ms
                }
            }
    }

    fn growth_percent(&self) -> u64 {
        (self.size() * 100 / self.stats.base_bytes.max(1)).saturating_sub(100)
    }

    fn begin_rewrite(&mut self, node: &Node, context: &Context) -> Work {
        let requested_rdb = self.rewrites.requested_rdb.take();
        if requested_rdb.is_none() && self.state == State::On {
            self.log(
                Level::Notice,
                format!("Starting automatic rewriting of AOF on {}% growth", self.growth_percent()),
            );
        }
        self.append(node, context, true);
        if self.state == State::On && self.failure.is_some() {
            // The old open file cannot be completed, so the next file does not continue it.
            self.start_over();
        }
        self.rewrites.begin(Stage::Preparing(context.stream_db), context);
        self.stats.rewrites += 1;
        let (position, rdb) = (Self::position(node), requested_rdb.unwrap_or(self.settings.rdb_base));
        self.actions.push_back(Action::Snapshot { position, rdb });
        self.log(Level::Notice, "Background append only file rewriting started by thread rk-rewrite".into());
        let next = match self.state {
            State::Off => NextIncrement::None,
            State::Starting { was_off } => NextIncrement::AfterGap { was_off },
            State::On => NextIncrement::Continuing,
        };
        Work::Prepare { next, rdb, position }
    }

    pub(crate) fn prepared(&mut self, base: Handle, increment: Option<OpenIncrement>) {
        let Some(Stage::Preparing(db)) = self.rewrites.stage.replace(Stage::Writing) else {
            panic!("only a rewrite prepares files")
        };
        self.closed_bytes = self.size();
        self.increment = increment;
        self.select_database(db);
        self.actions.push_back(Action::WriteBase { rewrite: self.rewrites.number, file: base });
    }

    /// A new incremental file begins by selecting the database that the stream had selected at the snapshot.
    pub(crate) fn select_database(&mut self, db: Option<usize>) {
        if breaks(Mutant::AofForgetsDatabase) {
            return;
        }
        if let Some(increment) = &mut self.increment {
            increment.select_first(db);
        }
    }

    pub(crate) fn installed(&mut self, base_bytes: u64, cleanup: Result<(), AofError>, context: &Context) {
        self.end_rewrite(context);
        self.closed_bytes = base_bytes;
        self.stats.base_bytes = self.size();
        self.stats.failed_rewrites = 0;
        self.rewrites.automatic_ms = 0;
        self.log(Level::Notice, "Background AOF rewrite finished successfully".into());
        if let Err(error) = cleanup {
            self.log(Level::Warning, format!("Can't remove the replaced append only files: {error}"));
        }
        if matches!(self.state, State::Starting { .. }) {
            self.state = State::On;
            self.end_failure();
        }
    }

    pub(crate) fn rewrite_failed(&mut self, error: &AofError, context: &Context) {
        self.end_rewrite(context);
        self.actions.push_back(Action::CancelBase);
        self.log(Level::Warning, format!("Background AOF rewrite terminated with error: {error}"));
        self.stats.failed_rewrites += 1;
        let failures = self.stats.failed_rewrites;
        match self.state {
            State::Off => {}
            State::Starting { .. } => {
                self.rewrites.retry_ms = context.now_ms + i64::from(failures.min(RETRY_S_MAX)) * 1000;
                self.start_over();
            }
            State::On if failures < FAILURES_MAX => self.rewrites.automatic_ms = context.now_ms + 1000,
            State::On => {
                let minutes = (1 << (failures - FAILURES_MAX).min(6)).min(BACKOFF_MINUTES_MAX);
                self.rewrites.automatic_ms = context.now_ms + minutes * 60_000;
                self.log(Level::Warning, format!("Background AOF rewrite has repeatedly failed and triggered the limit, will retry in {minutes} minutes"));
            }
        }
    }

    fn end_rewrite(&mut self, context: &Context) {
        self.rewrites.stage = None;
        self.needs_cleanup = true;
        self.stats.last_rewrite_ms = Some(context.now_ms - self.rewrites.began_ms);
    }

    /// The client was told that the rewrite had started, so it ends like one that has.
    pub(crate) fn cancel_request(&mut self) {
        if self.rewrites.requested_rdb.take().is_some() {
            self.log(Level::Notice, CANCELLED.into());
        }
    }

    pub(crate) fn cancel_rewrite(&mut self) {
        self.adoptions.abandon();
        if self.rewrites.stage.take().is_some() {
            self.actions.push_back(Action::CancelBase);
            self.log(Level::Notice, CANCELLED.into());
        }
    }

    pub(crate) fn kept_history(&mut self) -> Keep {
        let needed = self
            .stream_index
            .trim(self.retention.bytes(&self.settings), self.increment.as_ref().map(OpenIncrement::path));
        // The next measurement decides anew.
        self.retention.is_disk_short = false;
        if self.settings.keeps_history { Keep::All } else { Keep::Only(needed) }
    }
}
