//! What a data server has said in `INFO`, and when it is to be asked again.

use crate::formats::info::{InfoReport, Role};
use crate::formats::quorum::QuorumReport;
use alloc::string::String;
use alloc::vec::Vec;

/// An INFO that has had no reply for this long is sent again.
const PATIENCE_MS: u64 = 5000;
/// An INFO that was refused is sent again after this long.
const REFUSED_MS: u64 = 1000;

/// The times of the requests for one server's INFO.
#[derive(Debug, Default)]
pub(crate) struct InfoRequests {
    /// When the last report came.
    answered_at: Option<u64>,
    /// When the request for that report was sent.
    answered_request_at: Option<u64>,
    /// When the request was sent whose reply is awaited.
    pending_since: Option<u64>,
    /// The next request does not wait for its period.
    is_wanted: bool,
    /// The server has refused, and is not asked again before this moment.
    not_before: u64,
}

impl InfoRequests {
    /// When the last report came.
    pub fn answered_at(&self) -> Option<u64> {
        self.answered_at
    }

    /// Whether the last report answers a request that was sent after `moment`.
    pub fn was_requested_after(&self, moment: u64) -> bool {
        self.answered_request_at > Some(moment)
    }

    /// Whether the server has neither reported nor refused since `moment`.
    pub fn is_awaited_since(&self, moment: u64) -> bool {
        self.answered_at.unwrap_or(0).max(self.not_before) < moment
    }

    /// When the next request is due, if the server is asked once in each `period`.
    pub fn due_at(&self, now: u64, period: u64) -> u64 {
        if let Some(since) = self.pending_since
            && now < since + PATIENCE_MS
        {
            return since + PATIENCE_MS;
        }

        let due = match self.answered_at {
            Some(at) if !self.is_wanted => at + period,
            Some(_) | None => now,
        };
        due.max(self.not_before)
    }

    pub fn want(&mut self) {
        self.is_wanted = true;
    }

    /// A request was sent. Returns when it is sent again, unless a reply comes.
    pub fn sent(&mut self, now: u64) -> u64 {
        self.pending_since = Some(now);
        self.is_wanted = false;
        now + PATIENCE_MS
    }

    /// The connection is gone, so no reply will come.
    pub fn lost(&mut self) {
        self.pending_since = None;
    }

    pub fn refused(&mut self, now: u64) {
        self.pending_since = None;
        self.not_before = now + REFUSED_MS;
    }

    fn answered(&mut self, now: u64) {
        self.answered_request_at = self.pending_since.take();
        self.answered_at = Some(now);
    }
}

/// What primaries and replicas both report.
#[derive(Debug)]
pub(crate) struct Reports {
    pub requests: InfoRequests,
    /// The whole text of the last report.
    pub text: Option<Vec<u8>>,
    pub role: Role,
    /// Since when the server reports this role.
    pub role_since: u64,
    /// When this sentinel saw that the server had restarted.
    pub restarted_at: Option<u64>,
    /// The replication ID of its history.
    pub replid: Option<String>,
    /// It has never been a replica since it started: it says so, or has no second replication ID.
    pub never_replica: bool,
    /// The replication ID of the history that its own continues.
    pub second_replid: Option<String>,
    /// The first byte of its own history.
    pub second_offset: Option<u64>,
    /// `master_repl_offset`.
    pub offset: Option<u64>,
    /// It is loading its data, and refuses `REPLICAOF` meanwhile.
    pub is_loading: bool,
    /// It is handing its role over by itself.
    pub hands_over: bool,
    /// It has restarted, and refuses writes until a sentinel confirms its role.
    pub awaits_sentinels: bool,
    /// The next hello is also given to the server itself.
    pub introduce: bool,
    /// The present connection has already shown that the server remembers its sentinels.
    pub greeted: bool,
    /// Its place in a commit quorum.
    pub quorum: QuorumReport,
    /// Its last answer to PING was `NOQUORUM`.
    pub cannot_commit: bool,
}

impl Reports {
    pub fn new(role: Role, now: u64) -> Self {
        Self {
            requests: InfoRequests::default(),
            text: None,
            role,
            role_since: now,
            restarted_at: None,
            replid: None,
            never_replica: false,
            second_replid: None,
            second_offset: None,
            is_loading: false,
            hands_over: false,
            awaits_sentinels: false,
            offset: None,
            introduce: false,
            greeted: false,
            quorum: QuorumReport::default(),
            cannot_commit: false,
        }
    }

    /// Fresh reports that keep only the role and the position in the replication history.
    pub fn history_only(&self, now: u64) -> Self {
        Self {
            replid: self.replid.clone(),
            second_replid: self.second_replid.clone(),
            offset: self.offset,
            ..Self::new(self.role, now)
        }
    }

    /// When the last report came.
    pub fn at(&self) -> Option<u64> {
        self.requests.answered_at()
    }

    /// Takes a report, except for the role, whose change has consequences. Returns the replication ID before it.
    pub fn take(&mut self, text: Vec<u8>, report: &InfoReport, now: u64) -> Option<String> {
        self.requests.answered(now);
        self.text = Some(text);
        self.quorum.clone_from(&report.quorum);
        self.introduce = report.remembers;
        self.greeted |= report.remembers;
        self.second_replid.clone_from(&report.second_replid);
        self.never_replica = report.never_replica || report.served_ms.is_some();
        self.offset = report.offset;
        self.second_offset = report.second_offset;
        self.is_loading = report.loading;
        self.hands_over = report.hands_over;
        self.awaits_sentinels = report.awaits_sentinels;
        core::mem::replace(&mut self.replid, report.replid.clone())
    }
}
