//! How much data a primary had after its last restart. `judgement/data_loss.rs` compares that with its replicas.
//!
//! ```text
//!  Known ── another run id ──► Loading ── it does not tell how it began ──► Known
//!    ▲                            └──────── its file ends at `end` ────────► Less
//!    └───── KEPT_MS after it had loaded, or when it has copied another ───────┘
//! ```

use crate::formats::info::{InfoReport, Role};
use alloc::string::String;

/// For this long after its return, a primary can be refused for its loss.
const KEPT_MS: u64 = base::restart_timers::Timer::DataLossDetection.ms() as u64;

/// What a primary was before it restarted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BeforeRestart {
    /// Its replication ID. There is none if this sentinel never saw that process, and the new one has loaded nothing.
    pub replid: Option<String>,
    /// Its ID between two quick restarts. Its replicas may have taken this one, or may still have the first.
    pub last_replid: Option<String>,
    /// When it was last certainly alive, if this sentinel saw that.
    pub gone_at: Option<u64>,
    /// When it was seen again.
    pub back_at: u64,
}

impl BeforeRestart {
    /// Until when a loss in this restart counts.
    pub fn counts_until(&self) -> u64 {
        self.back_at + KEPT_MS
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum State {
    /// It has its data, as far as this sentinel knows.
    #[default]
    Known,
    /// This sentinel sees it for the first time, and it has not said yet whether it has just started.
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
            // It died again before it had its data, so the process before that one counts.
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

    /// A primary whose replicas are known from the file answers for the first time.
    pub fn first_seen(&mut self) {
        self.0 = State::FirstSeen;
    }

    /// Takes a report. Returns whether it has just shown how far the data goes, so that the replicas must be compared.
    pub fn judge(&mut self, report: &InfoReport, now: u64) -> bool {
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

    /// Whether the primary has yet to say what it has loaded.
    pub fn is_open(&self) -> bool {
        matches!(self.0, State::Loading(_) | State::FirstSeen)
    }

    /// What the primary was, and the offset at which its data ends, while a loss would still count.
    pub fn lost(&self, now: u64) -> Option<(&BeforeRestart, u64)> {
        match &self.0 {
            State::Less(past, end) if now < past.counts_until() => Some((past, *end)),
            State::Known | State::FirstSeen | State::Loading(_) | State::Less(..) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;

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
