//! A primary that comes back with less data than its replicas have.
//!
//! A disk that was lost, a container without a volume, `save ""`; or `kill -9` long after the last save: the process is back at its address
//! before anybody has found it down, and all replicas copy what it has. Here it is not accepted back: it counts as down at once, and a replica
//! that has more is promoted.
//!
//! ```text
//!  Known ── another run id ──► Loading ── it does not tell how it began ──► Known
//!    ▲                            └──────── its file ends at `end` ────────► Less ── a replica goes further ──► down, a fail-over
//!    └───── KEPT_MS after it had loaded, or when it has copied another ─────────┘
//! ```
//!
//! This must never be taken for a healthy restart, so all of it has to be proved:
//!
//! | of | `INFO` says |
//! |---|---|
//! | the primary | another `run_id`; `loading:0`; no AOF, or one with positions; up to which offset its data goes: `second_repl_offset`, or 0 where it has no second id |
//! | a replica | asked since: `role:slave`, the replication id that the primary had, a greater offset, its link lost no earlier than the primary was (or itself restarted since), some keys |
//!
//! Offsets count on when a history gets another name, at a restart or a fail-over. So the offset tells how old the primary's file is, whatever
//! history that names.
//!
//! A server that is stopped properly waits for its replicas and then saves, so none of them goes further than its file. How many keys the
//! primary has now says nothing: clients write at once. A server that does not tell how it began (before Redis 7.0), or that keeps an AOF without positions, is
//! believed to have its data.
//!
//! A sentinel that was restarted too knows the replicas from its file, but not the primary's last process. A primary of ours tells it that it
//! has only just started. The history that it had is then the one in its data file; or, if it has loaded nothing, any but its present one.
//!
//! Limits: such a sentinel misses a loss if the data file is older than the last change of primary. A replica that has copied the primary before it
//! is asked has nothing to be saved: servers have to wait a moment before they do so. Whoever restores an older file on purpose gives
//! it to all servers.

use crate::api::LogLevel;
use crate::formats::info::{InfoReport, NEVER_LINKED, Role};
use crate::sentinel::{NEVER, Sentinel};
use crate::view::instance::InstanceId;
use alloc::format;
use alloc::string::String;

/// How long after its return such a primary can be refused.
const KEPT_MS: u64 = base::restart_timers::Timer::DataLossDetection.ms() as u64;
/// Seconds are cut off in what a replica says of its link, and the primary last answered up to a PING earlier than it died.
const ROUNDING_MS: u64 = 2000;

/// What a primary was before it restarted.
#[derive(Clone, Debug, PartialEq, Eq)]
struct BeforeRestart {
    /// Its replication id; `None` if we did not see it and it has loaded nothing.
    replid: Option<String>,
    /// The one that it had last, where it was restarted again soon. Whether its replicas had gone on from its data by then is not known.
    last_replid: Option<String>,
    /// When it was last certainly alive, if we saw that.
    gone_at: Option<u64>,
    /// When it was seen again.
    back_at: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum State {
    /// It has its data, as far as we know.
    #[default]
    Known,
    /// We see it for the first time, and it has not said yet whether it has just started.
    FirstSeen,
    /// It was restarted and has not said yet what it has loaded.
    Loading(BeforeRestart),
    /// The data that it has loaded goes no further than this offset.
    Less(BeforeRestart, u64),
}

/// How a primary came back from its last restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DataLossCheck(State);

impl DataLossCheck {
    /// Another process answers at the primary's address; `replid` is what the last one had.
    pub fn restarted(&mut self, replid: Option<String>, gone_at: u64, now: u64) {
        let accepted = self.lost(now).is_none();
        self.0 = match core::mem::take(&mut self.0) {
            // It died again before it had its data: what counts is what it had when it was whole.
            State::Loading(past) => State::Loading(BeforeRestart { back_at: now, ..past }),
            State::Less(past, _) if !accepted => {
                State::Loading(BeforeRestart { last_replid: replid, back_at: now, ..past })
            }
            State::Known | State::FirstSeen | State::Less(..) => replid.map_or(State::Known, |replid| {
                State::Loading(BeforeRestart {
                    replid: Some(replid),
                    last_replid: None,
                    gone_at: Some(gone_at),
                    back_at: now,
                })
            }),
        };
    }

    /// A primary whose replicas we know from our file answers for the first time.
    pub fn first_seen(&mut self) {
        self.0 = State::FirstSeen;
    }

    /// What it says of itself. Whether it is now known how far its data goes, so that its replicas are to be compared with it.
    fn judge(&mut self, report: &InfoReport, now: u64) -> bool {
        if report.loading {
            return false;
        }
        let end = report.second_replid.as_ref().and(report.second_offset).map_or(0, |next| next.saturating_sub(1));
        let is_told = report.role == Role::Primary && report.tells_start;
        let is_new = report.served_ms.is_some_and(|ms| ms < KEPT_MS);
        self.0 = match core::mem::take(&mut self.0) {
            State::Loading(past) if is_told => State::Less(BeforeRestart { back_at: now, ..past }, end),
            State::FirstSeen if is_told && is_new && (report.second_replid.is_some() || report.loaded_nothing) => {
                let back_at = now.saturating_sub(report.served_ms.unwrap_or(0));
                State::Less(
                    BeforeRestart { replid: report.second_replid.clone(), last_replid: None, gone_at: None, back_at },
                    end,
                )
            }
            State::Loading(_) | State::FirstSeen => State::Known,
            // Somebody has made it a replica, and it has copied another server's data.
            State::Less(..) if report.role == Role::Replica && report.link_up == Some(true) => State::Known,
            state @ (State::Known | State::Less(..)) => {
                self.0 = state;
                return false;
            }
        };
        matches!(self.0, State::Less(..))
    }

    /// Whether its next INFO is waited for.
    pub fn is_open(&self) -> bool {
        matches!(self.0, State::Loading(_) | State::FirstSeen)
    }

    /// What it was, and how far its data goes.
    fn lost(&self, now: u64) -> Option<(&BeforeRestart, u64)> {
        match &self.0 {
            State::Less(past, end) if now < past.back_at + KEPT_MS => Some((past, *end)),
            State::Known | State::FirstSeen | State::Loading(_) | State::Less(..) => None,
        }
    }
}

impl Sentinel {
    /// A primary answered to INFO.
    pub(crate) fn note_restart_report(&mut self, id: InstanceId, report: &InfoReport) {
        let now = self.now;
        if self.at_mut(id).primary_mut().data_loss.judge(report, now) {
            // Whether that matters is for its replicas to say.
            for replica in self.at(id).primary().replicas.clone() {
                self.want_info(replica);
            }
        }
    }

    /// Whether a replica has what its primary has lost, and may be promoted.
    fn has_kept_data(&self, id: InstanceId, replica: InstanceId) -> bool {
        let Some((past, end)) = self.at(id).primary().data_loss.lost(self.now) else { return false };
        let (s_down, replica) = (self.at(replica).s_down, self.at(replica).replica());
        let reports = &replica.reports;
        // One that was restarted with the primary has no link yet, and its data from its file.
        let restarted = |gone_at| {
            replica.link_down_ms == NEVER_LINKED && reports.restarted_at.is_some_and(|at| at + ROUNDING_MS >= gone_at)
        };
        let followed = |at: u64| {
            past.gone_at.map_or(!replica.link_up, |gone_at| {
                restarted(gone_at) || replica.link_down_ms <= at - gone_at + ROUNDING_MS
            })
        };
        let has_old_history = match past.replid {
            Some(_) => reports.replid == past.replid || reports.replid == past.last_replid,
            None => reports.replid != self.at(id).primary().reports.replid,
        };
        !s_down
            && replica.priority != 0
            && reports.at.is_some_and(|at| at >= past.back_at && followed(at))
            && reports.role == Role::Replica
            && reports.replid.is_some()
            && has_old_history
            && replica.offset > end
            && replica.has_keys
    }

    /// Whether a replica may be promoted as far as its data goes: after such a loss only one that has it.
    pub(crate) fn has_best_data(&self, id: InstanceId, replica: InstanceId) -> bool {
        !self.lost_its_data(id) || self.has_kept_data(id, replica)
    }

    /// Whether a primary came back without data that a replica of it still has.
    pub(crate) fn lost_its_data(&self, id: InstanceId) -> bool {
        // Once another one was promoted in its place, the data is saved.
        let replaced = !self.current_address(id).same(&self.at(id).addr);
        // A member of a commit quorum cannot lead without the data.
        let is_member = self.at(id).primary().reports.quorum.is_member();
        !replaced && !is_member && self.at(id).primary().replicas.iter().any(|replica| self.has_kept_data(id, *replica))
    }

    /// Ends TILT early if `id` is a primary that has lost data: its replicas would copy the loss before TILT is over, and the proof depends on no
    /// timeout. One PING period is left for reading what arrived while we stood still. Returns when to look again.
    pub(crate) fn shorten_tilt(&mut self, id: InstanceId) -> u64 {
        let Some(since) = self.tilt_since.filter(|_| self.at(id).is_primary() && self.lost_its_data(id)) else {
            return NEVER;
        };
        if self.now < since + self.periods.ping {
            return since + self.periods.ping;
        }
        self.leave_tilt();
        NEVER
    }

    /// Until when a primary counts as down because it has lost data, if it has. Logs the loss once.
    pub(crate) fn check_data_loss(&mut self, id: InstanceId) -> Option<u64> {
        if !self.lost_its_data(id) {
            return None;
        }
        let until = self.at(id).primary().data_loss.lost(self.now).map_or(NEVER, |(past, _)| past.back_at + KEPT_MS);
        if !self.at(id).s_down {
            let name = &self.at(id).name;
            let text =
                format!("The primary '{name}' came back with less data than a replica has: it is to be replaced");
            self.log(LogLevel::Warning, text);
        }
        Some(until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "0123456789abcdef0123456789abcdef01234567";
    const EMPTY: &str = "role:master\r\nloading:0\r\nrdb_last_load_keys_loaded:0\r\nrdb_last_load_keys_expired:0\r\naof_enabled:0\r\n\
        master_replid2:0000000000000000000000000000000000000000\r\nsecond_repl_offset:-1\r\n";

    fn after(reports: &[&str]) -> DataLossCheck {
        let mut data_loss = DataLossCheck::default();
        data_loss.restarted(Some(OLD.into()), 900, 1000);
        for text in reports {
            _ = data_loss.judge(&InfoReport::parse(text.as_bytes()), 1000);
        }
        data_loss
    }

    fn end(data_loss: &DataLossCheck, now: u64) -> Option<u64> {
        data_loss.lost(now).map(|(_, end)| end)
    }

    #[test]
    fn how_far_its_data_goes_is_told_by_its_offset_in_any_history() {
        let continued = EMPTY.replace(&"0".repeat(40), OLD).replace(":-1", ":501");
        let other = continued.replace(OLD, &OLD.replace('0', "f"));
        for (report, expected) in [
            (EMPTY, Some(0)),
            (&continued, Some(500)),
            // Restarted twice, or with a file of an earlier history.
            (&other, Some(500)),
            (&EMPTY.replace("keys_loaded:0", "keys_loaded:9"), Some(0)),
            (&EMPTY.replace("role:master", "role:slave"), None),
            (&EMPTY.replace("aof_enabled:0", "aof_enabled:1"), None),
            (&continued.replace("aof_enabled:0", "aof_enabled:1\r\naof_loaded_without_position:0"), Some(500)),
            (&EMPTY.replace("aof_enabled:0", "aof_enabled:1\r\naof_loaded_without_position:1"), None),
            (&EMPTY.replace("rdb_last_load_keys_loaded:0\r\n", ""), None),
        ] {
            assert_eq!(end(&after(&[report]), 1100), expected, "{report}");
            // What it says later changes nothing.
            assert_eq!(end(&after(&[report, &continued]), 1100), expected, "{report}");
        }
    }

    #[test]
    fn a_loss_is_over_when_the_server_has_copied_another() {
        let replica = EMPTY.replace("role:master", "role:slave\r\nmaster_link_status:down");
        assert_eq!(end(&after(&[EMPTY, &replica]), 1100), Some(0));
        assert_eq!(end(&after(&[EMPTY, &replica.replace("status:down", "status:up")]), 1100), None);
    }

    #[test]
    fn a_primary_seen_for_the_first_time_is_judged_only_if_it_has_just_started() {
        let new = format!("{EMPTY}started_as_primary_ms_ago:300\r\n");
        for (report, expected) in [
            (EMPTY, None),
            (&new, Some(0)),
            (&new.replace(":300", ":10000"), None),
            (&new.replace("keys_loaded:0", "keys_loaded:9"), None),
            (&new.replace(&"0".repeat(40), OLD).replace(":-1", ":501"), Some(500)),
        ] {
            let mut data_loss = DataLossCheck::default();
            data_loss.first_seen();
            data_loss.judge(&InfoReport::parse(report.as_bytes()), 1000);
            assert_eq!(end(&data_loss, 1100), expected, "{report}");
        }
    }

    #[test]
    fn a_server_that_loads_is_not_judged_yet() {
        let data_loss = after(&[&EMPTY.replace("loading:0", "loading:1")]);
        assert!(data_loss.is_open() && end(&data_loss, 1100).is_none());
    }

    #[test]
    fn a_loss_counts_for_a_while_and_over_further_restarts() {
        let mut data_loss = after(&[EMPTY]);
        assert!(end(&data_loss, 1000 + KEPT_MS - 1).is_some() && end(&data_loss, 1000 + KEPT_MS).is_none());
        data_loss.restarted(Some("new".into()), 4900, 5000);
        data_loss.judge(&InfoReport::parse(EMPTY.as_bytes()), 5000);
        let (past, _) = data_loss.lost(5100).expect("a replica may have more");
        assert_eq!(
            (past.replid.as_deref(), past.last_replid.as_deref(), past.gone_at),
            (Some(OLD), Some("new"), Some(900))
        );
        // Accepted long ago: what it has now is its data.
        data_loss.restarted(Some("new".into()), 59_900, 60_000);
        data_loss.judge(&InfoReport::parse(EMPTY.as_bytes()), 60_000);
        assert_eq!(data_loss.lost(60_100).and_then(|(past, _)| past.replid.as_deref()), Some("new"));
    }
}
