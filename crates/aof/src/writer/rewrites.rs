//! The stages of a rewrite: a new base from a snapshot, and a new incremental file that starts at the snapshot's offset.
//!
//! ```text
//!   snapshot ─► Preparing ───────────► Writing ─────────┬─► Written ─► Installing
//!               the files are made;    a thread fills   │              the manifest
//!               writers wait           the base         │              changes
//!                                                       │
//!   full sync ─► Received ───────────► Adopting ────────┘
//!                an earlier job ends   the file is synced, and moves into the directory
//! ```
//! There is no rewrite buffer: what arrives meanwhile is appended once, to the file that follows the new base.
//!
//! The file of a full sync is *adopted* as the base, so that the data is not written a second time. The stream continues
//! meanwhile, and the log keeps it until the new incremental file exists. The old files stay listed until the last step.
//! If the file cannot be moved, a rewrite writes the base from memory.

use crate::files::directory::ReceivedFile;
use crate::format::error::AofError;
use crate::writer::api::{Action, Actions};
use crate::writer::automatic_rewrites::AutomaticRewrites;
use crate::writer::state::State;
use repl::Level;
use repl::mutants::{Mutant, breaks};

/// The longest pause between attempts while there is no usable base, seconds.
const RETRY_S_MAX: u32 = 5;
/// Writers wait while the old file gets its last sync, so beyond this many unsynced bytes it is synced ahead of the rewrite.
const SWITCH_BYTES_MAX: u64 = 1 << 20;
/// A rewrite starts after this many such syncs even if the writers are faster than the disk.
const EARLY_SYNCS_MAX: u8 = 3;
const CANCELLED: &str = "Killing running AOF rewrite child: thread rk-rewrite";

#[derive(Debug)]
enum Stage {
    Received(ReceivedFile),
    /// The stream had this database selected at the file's position.
    Adopting(Option<usize>),
    /// The stream had this database selected at the snapshot.
    Preparing(Option<usize>),
    Writing,
    Written,
    Installing,
}

/// The running rewrite, and when the next one may begin.
#[derive(Debug, Default)]
pub(super) struct Rewrites {
    stage: Option<Stage>,
    /// The number of the current or last rewrite.
    number: u64,
    began_ms: i64,
    /// The current or last base has come with a full sync.
    has_received_base: bool,
    /// Syncs that have run ahead of the next rewrite.
    early_syncs: u8,
    /// A rewrite was requested while `aof-use-rdb-preamble` had this value.
    requested_rdb: Option<bool>,
    pub automatic: AutomaticRewrites,
    /// When the next attempt at a missing base may start.
    retry_ms: i64,
    /// The received files that are no longer wanted, and that no job has removed yet.
    abandoned: Vec<ReceivedFile>,
    /// How many rewrites have begun with a snapshot.
    begun: u64,
    /// How many have failed since the last one that succeeded.
    failures: u32,
    last_took_ms: Option<i64>,
}

impl Rewrites {
    pub fn number(&self) -> u64 {
        self.number
    }

    /// The files are about to change as in a rewrite, so the findings of a running scrub no longer count.
    pub fn outdate_files(&mut self) {
        self.number += 1;
    }

    pub fn request(&mut self, rdb: bool) {
        self.requested_rdb = Some(rdb);
    }

    /// Takes the request, if there is one. It says whether the base is to be RDB data.
    pub fn take_request(&mut self) -> Option<bool> {
        self.requested_rdb.take()
    }

    #[inline]
    pub fn is_requested(&self) -> bool {
        self.requested_rdb.is_some()
    }

    #[inline]
    pub fn is_running(&self) -> bool {
        self.stage.is_some()
    }

    #[inline]
    pub fn is_under_way(&self) -> bool {
        self.is_running() || self.is_requested()
    }

    /// The rewrites that have begun, the failures in a row, and how long the last one took.
    #[inline]
    pub fn counts(&self) -> (u64, u32, Option<i64>) {
        (self.begun, self.failures, self.last_took_ms)
    }

    pub fn reset_count(&mut self) {
        self.begun = 0;
    }

    pub fn running_since_ms(&self) -> Option<i64> {
        self.is_running().then_some(self.began_ms)
    }

    /// Whether the data of the new base is fixed, and the file for what follows does not exist yet.
    #[inline]
    pub fn is_preparing(&self) -> bool {
        match self.stage {
            Some(Stage::Received(_)) => !breaks(Mutant::AofAdoptionSkipsStream),
            Some(Stage::Adopting(_) | Stage::Preparing(_)) => true,
            Some(Stage::Writing | Stage::Written | Stage::Installing) | None => false,
        }
    }

    #[inline]
    pub fn has_received_file(&self) -> bool {
        matches!(self.stage, Some(Stage::Received(_)))
    }

    pub fn is_adopting(&self) -> bool {
        matches!(self.stage, Some(Stage::Adopting(_)))
    }

    pub fn is_writing(&self, number: u64) -> bool {
        number == self.number && matches!(self.stage, Some(Stage::Writing))
    }

    #[inline]
    pub fn is_written(&self) -> bool {
        matches!(self.stage, Some(Stage::Written))
    }

    pub fn awaits_job(&self) -> bool {
        matches!(self.stage, Some(Stage::Preparing(_) | Stage::Installing))
    }

    /// Whether the old file should be synced before a rewrite that is due. If so, the caller does that.
    pub fn take_early_sync(&mut self, unsynced_bytes: u64) -> bool {
        let syncs = unsynced_bytes > SWITCH_BYTES_MAX && self.early_syncs < EARLY_SYNCS_MAX;
        self.early_syncs = if syncs { self.early_syncs + 1 } else { 0 };
        syncs
    }

    pub fn begin_with_snapshot(&mut self, stream_db: Option<usize>, now_ms: i64) {
        self.begin(Stage::Preparing(stream_db), now_ms);
        self.begun += 1;
    }

    pub fn begin_with_file(&mut self, received: ReceivedFile, now_ms: i64) {
        self.begin(Stage::Received(received), now_ms);
    }

    fn begin(&mut self, stage: Stage, now_ms: i64) {
        assert!(!self.is_running(), "one rewrite runs at a time");
        self.has_received_base = matches!(stage, Stage::Received(_));
        self.stage = Some(stage);
        self.number += 1;
        self.began_ms = now_ms;
    }

    /// Gives the received file to a job.
    pub fn begin_adoption(&mut self) -> ReceivedFile {
        let Some(Stage::Received(received)) = self.stage.take() else { panic!("only a received file is adopted") };
        self.stage = Some(Stage::Adopting(received.position.map(|(_, db)| db)));
        received
    }

    /// The received file is the new base. Returns the stream's database there.
    pub fn adopted(&mut self) -> Option<usize> {
        let Some(Stage::Adopting(db)) = self.stage.replace(Stage::Written) else { panic!("no file was being adopted") };
        db
    }

    /// The files for a snapshot exist. Returns the stream's database at that snapshot.
    pub fn prepared(&mut self) -> Option<usize> {
        let Some(Stage::Preparing(db)) = self.stage.replace(Stage::Writing) else {
            panic!("only a rewrite prepares files")
        };
        db
    }

    pub fn written(&mut self) {
        assert!(self.is_writing(self.number), "a base is written after its files are prepared");
        self.stage = Some(Stage::Written);
    }

    pub fn begin_installation(&mut self) {
        assert!(self.is_written(), "only a whole base is installed");
        self.stage = Some(Stage::Installing);
    }

    /// Ends the rewrite at any stage, and returns whether one was running.
    pub fn end(&mut self) -> bool {
        let was_running = self.is_running();
        if let Some(Stage::Received(received)) = self.stage.take() {
            self.abandoned.push(received);
        }
        was_running
    }

    /// The client was told that the rewrite had started, so its request ends like a rewrite that has.
    pub fn cancel_request(&mut self, actions: &mut Actions) {
        if self.take_request().is_some() {
            actions.log(Level::Notice, CANCELLED);
        }
    }

    pub fn cancel(&mut self, actions: &mut Actions) {
        if self.end() {
            actions.push(Action::CancelBase);
            actions.log(Level::Notice, CANCELLED);
        }
    }

    fn finish(&mut self, now_ms: i64) {
        self.end();

        let took_ms = now_ms - self.began_ms;
        self.automatic.note_rewrite(now_ms, took_ms);
        self.last_took_ms = Some(took_ms);
    }

    /// The rewrite has installed a base of this size.
    pub fn succeed(&mut self, base_bytes: u64, now_ms: i64, actions: &mut Actions) {
        self.finish(now_ms);
        self.failures = 0;
        self.automatic.end_backoff();

        // Adopting a file says nothing about the time that it takes to write one.
        if self.has_received_base {
            self.automatic.note_load(now_ms, base_bytes);
        }
        actions.log(Level::Notice, "Background AOF rewrite finished successfully");
    }

    /// Ends the rewrite, and delays the next one.
    pub fn fail(&mut self, error: &AofError, state: State, now_ms: i64, actions: &mut Actions) {
        self.finish(now_ms);
        self.failures += 1;
        actions.push(Action::CancelBase);
        actions.log(Level::Warning, format!("Background AOF rewrite terminated with error: {error}"));

        match state {
            State::Off => {}
            State::Starting { .. } => self.retry_ms = now_ms + i64::from(self.failures.min(RETRY_S_MAX)) * 1000,
            State::On => {
                if let Some(minutes) = self.automatic.back_off(self.failures, now_ms) {
                    actions.log(Level::Warning, format!("Background AOF rewrite has repeatedly failed and triggered the limit, will retry in {minutes} minutes"));
                }
            }
        }
    }

    #[inline]
    pub fn take_abandoned_file(&mut self) -> Option<ReceivedFile> {
        self.abandoned.pop()
    }

    pub fn may_retry(&self, now_ms: i64) -> bool {
        now_ms >= self.retry_ms
    }
}
