//! When the next sync is due, and which replies and replicas wait for it.

use crate::writer::api::{Actions, Fsync};
use crate::writer::progress::Progress;
use repl::Level;
use repl::mutants::{Mutant, breaks};

/// The period of syncs under `everysec`, milliseconds.
const PERIOD_MS: i64 = 1000;
/// Under `everysec` writers wait once a change has been unsynced for this long, milliseconds.
const UNSYNCED_MS_MAX: i64 = 2000;

/// What the files promise now: their policy, or nothing while they are incomplete or take no writes.
pub(super) type Promise = Option<Fsync>;

#[derive(Debug, Default)]
pub(super) struct Syncer {
    /// Writers are waiting for a late sync under `everysec`.
    is_delayed: bool,
    /// The next sync is due at once, whatever the policy.
    is_flushing: bool,
    next_sync_ms: i64,
    syncs: u64,
    delays: u64,
}

impl Syncer {
    pub fn flush(&mut self) {
        self.is_flushing = true;
    }

    pub fn is_flushing(&self) -> bool {
        self.is_flushing
    }

    /// Whether a sync is due. If so, the caller starts it.
    pub fn take_due_sync(&mut self, progress: &Progress, policy: Fsync, is_closing: bool, now_ms: i64) -> bool {
        let is_due = match policy {
            Fsync::Always => true,
            Fsync::EverySec => now_ms >= self.next_sync_ms,
            Fsync::No => false,
        };
        let is_urgent = std::mem::take(&mut self.is_flushing) || is_closing;

        let syncs = (is_due || is_urgent) && progress.synced() != progress.written();
        if syncs {
            self.next_sync_ms = now_ms + PERIOD_MS;
        }
        syncs
    }

    pub fn count_sync(&mut self) {
        self.syncs += 1;
    }

    /// The completed syncs, and how often writers have waited for a late one.
    pub fn counts(&self) -> (u64, u64) {
        (self.syncs, self.delays)
    }

    pub fn reset_counts(&mut self) {
        self.syncs = 0;
        self.delays = 0;
    }

    /// Releases the replies that the promise allows. `is_switching` says that a rewrite is making the next file.
    pub fn release_replies(
        &mut self,
        progress: &mut Progress,
        promise: Promise,
        is_switching: bool,
        now_ms: i64,
        actions: &mut Actions,
    ) {
        let is_late = progress.unsynced_ms(now_ms) >= UNSYNCED_MS_MAX && !breaks(Mutant::AofNoBackPressure);
        let is_delayed = is_late && promise == Some(Fsync::EverySec);
        let was_delayed = std::mem::replace(&mut self.is_delayed, is_delayed);
        if is_delayed && !was_delayed {
            self.delays += 1;
            let text = "Asynchronous AOF fsync is taking too long (disk is busy?). Writers wait until it completes.";
            actions.log(Level::Notice, text);
        }

        if matches!(promise, None | Some(Fsync::No)) {
            // The two seconds start when the promise does.
            progress.restart_wait(now_ms);
        }

        let allowed = if is_delayed || promise == Some(Fsync::Always) && !breaks(Mutant::AofReplyBeforeSync) {
            progress.synced()
        } else if is_switching && promise.is_some() && !breaks(Mutant::AofReplyBeforeWrite) {
            // Nothing is written meanwhile, so a killed process would lose the writes that it has acknowledged.
            progress.written()
        } else {
            progress.seen()
        };
        progress.release_replies(allowed);
    }
}

/// The offset up to which replicas may be fed. While the files are incomplete the replicas hold the only other copy, so there is no limit.
pub(super) fn feed_limit(progress: &Progress, promise: Promise) -> Option<u64> {
    let limit = if promise? == Fsync::Always { progress.synced() } else { progress.written() };
    (!breaks(Mutant::AofFeedsBeforeWrite)).then_some(limit.offset)
}
