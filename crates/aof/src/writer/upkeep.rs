//! The work on the directory that no write waits for: deleting old files and leftovers, checking that the files exist, and scrubs.

use crate::files::directory::Keep;
use crate::files::increment::OpenIncrement;
use crate::jobs::Work;
use crate::writer::api::Settings;
use crate::writer::appender::Appender;
use crate::writer::leftovers::Leftovers;
use crate::writer::retention::Retention;
use crate::writer::rewrites::Rewrites;
use crate::writer::scrub_schedule::Schedule;
use crate::writer::state::State;

/// The period of the checks that the files still exist, milliseconds.
const VERIFY_MS: i64 = 1000;

#[derive(Debug, Default)]
pub(super) struct Upkeep {
    retention: Retention,
    pub leftovers: Leftovers,
    pub scrubs: Schedule,
    /// Files may be waiting for removal, or the directory for its release.
    needs_cleanup: bool,
    next_verify_ms: i64,
}

impl Upkeep {
    #[inline]
    pub fn needs_cleanup(&self) -> bool {
        self.needs_cleanup
    }

    pub fn request_cleanup(&mut self) {
        self.needs_cleanup = true;
    }

    pub fn verify_now(&mut self) {
        self.next_verify_ms = 0;
    }

    #[inline]
    pub fn is_in_quorum(&self) -> bool {
        self.retention.is_in_quorum
    }

    /// A server that leaves its commit quorum may keep fewer old files.
    #[inline]
    pub fn note_membership(&mut self, is_in_quorum: bool, state: State) {
        let was_in_quorum = std::mem::replace(&mut self.retention.is_in_quorum, is_in_quorum);
        self.needs_cleanup |= was_in_quorum && !is_in_quorum && state != State::Off;
    }

    pub fn note_settings(&mut self, old: &Settings, new: &Settings, files: &Appender) {
        let kept = |settings: &Settings| (settings.keeps_history, self.retention.bytes(settings, files.base_bytes()));
        self.needs_cleanup |= kept(old) != kept(new);
    }

    /// Whether replicas may resume from the files.
    #[inline]
    pub fn retains(&self, settings: &Settings) -> bool {
        self.retention.is_on(settings)
    }

    /// Returns whether the disk has just become too short for the old files.
    pub fn measure_disk(&mut self, spare_bytes: u64, retained_bytes: u64) -> bool {
        let was_short = self.retention.is_disk_short;
        self.retention.measure_disk(spare_bytes, retained_bytes);

        let has_become_short = self.retention.is_disk_short && !was_short;
        self.needs_cleanup |= has_become_short;
        has_become_short
    }

    /// The old files that the next job is to keep.
    pub fn kept_history(&mut self, files: &mut Appender, settings: &Settings) -> Keep {
        let needed = files.trim(self.retention.bytes(settings, files.base_bytes()));
        // The next measurement decides anew.
        self.retention.is_disk_short = false;
        if settings.keeps_history { Keep::All } else { Keep::Only(needed) }
    }

    /// The job that is due, which the caller starts.
    pub fn next_job(
        &mut self,
        state: State,
        files: &mut Appender,
        rewrites: &Rewrites,
        settings: &Settings,
        now_ms: i64,
    ) -> Option<Work> {
        if self.needs_cleanup && !rewrites.is_running() {
            self.needs_cleanup = false;
            return Some(if state == State::Off {
                Work::Release
            } else {
                Work::Tidy(self.kept_history(files, settings))
            });
        }

        if state != State::On {
            return None;
        }
        if let Some(work) = self.leftovers.take_job() {
            return Some(work);
        }
        if now_ms < self.next_verify_ms {
            return None;
        }

        if let Some(increment) = files.increment()
            && self.is_in_quorum()
            && !rewrites.is_under_way()
            && self.scrubs.begin(now_ms, rewrites.number())
        {
            return Some(Work::PlanScrub(increment.len(), increment.checksum()));
        }

        // The later files may have all that replicas can ask for, so that an old one can go before the next rewrite.
        let wanted_bytes = self.retention.bytes(settings, files.base_bytes());
        self.needs_cleanup |= !rewrites.is_running() && files.has_surplus(wanted_bytes);
        self.next_verify_ms = now_ms + VERIFY_MS;
        Some(Work::Verify(files.increment().map_or(0, OpenIncrement::len)))
    }
}
