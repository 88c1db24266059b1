//! What a sentinel knows of each primary, replica and other sentinel.

use crate::failover::leader::Failover;
use crate::formats::addr::Addr;
use crate::formats::info::Role;
use crate::judgement::data_loss::DataLossCheck;
use crate::judgement::quorum::{Membership, QuorumReport};
use crate::links::LinkKey;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

/// An instance that we watch. Never used twice: what arrives for one that is gone finds nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct InstanceId(pub u32);

/// One watched process. The same other sentinel is one instance for each primary that it watches with us.
#[derive(Debug)]
pub(crate) struct Instance {
    pub id: InstanceId,
    /// The primary that it belongs to; itself for a primary.
    pub owner: InstanceId,
    /// The primary's name, a replica's address, a sentinel's run id.
    pub name: String,
    pub addr: Addr,
    pub run_id: Option<String>,
    pub link: LinkKey,
    /// Subjectively down: it does not answer us.
    pub s_down: bool,
    /// When it last went down; kept after it is up again.
    pub s_down_since: Option<u64>,
    /// A busy script was killed since it went down.
    pub script_kill_sent: bool,
    /// When the next hello is to be published through it.
    pub hello_at: u64,
    /// When it has something to do next; its key in the table of timers.
    pub wake_at: u64,
    /// It is in the list of those to be looked at before the end of this event.
    pub touched: bool,
    pub kind: Kind,
}

/// What differs.
#[derive(Debug)]
pub(crate) enum Kind {
    Primary(Box<Primary>),
    Replica(Box<Replica>),
    Sentinel(Peer),
}

/// What `INFO` of a data server told us.
#[derive(Debug)]
pub(crate) struct Reports {
    /// The whole text.
    pub text: Option<Vec<u8>>,
    /// When the last one came.
    pub at: Option<u64>,
    /// It shall be asked at once.
    pub wanted: bool,
    /// When the one under way was asked for.
    pub asked_at: Option<u64>,
    /// When the last one that came was asked for.
    pub answered_ask: Option<u64>,
    /// It refused, and is not asked again before this moment.
    pub not_before: u64,
    pub role: Role,
    /// Since when it reports this role.
    pub role_since: u64,
    /// When it was seen to have been restarted.
    pub restarted_at: Option<u64>,
    /// Replication id of its history.
    pub replid: Option<String>,
    /// It has never been a replica since it started: it says so, or has no second replication id.
    pub never_replica: bool,
    /// Replication id of the history that its own one goes on from.
    pub second_replid: Option<String>,
    /// Where it does so: the first byte that is its own.
    pub second_offset: Option<u64>,
    /// `master_repl_offset`.
    pub offset: Option<u64>,
    /// It is handing its role over by itself.
    pub hands_over: bool,
    /// It has restarted, and refuses writes until a sentinel confirms its role.
    pub awaits_sentinels: bool,
    /// The next hello is also given to the server itself.
    pub introduce: bool,
    /// It has been since we are connected to it.
    pub greeted: bool,
    /// Its place in a commit quorum.
    pub quorum: QuorumReport,
    /// Its last answer to PING was `NOQUORUM`.
    pub cannot_commit: bool,
}

impl Reports {
    pub fn new(role: Role, now: u64) -> Self {
        Self {
            text: None,
            at: None,
            wanted: true,
            asked_at: None,
            not_before: 0,
            role,
            role_since: now,
            restarted_at: None,
            replid: None,
            never_replica: false,
            second_replid: None,
            second_offset: None,
            hands_over: false,
            awaits_sentinels: false,
            offset: None,
            introduce: false,
            greeted: false,
            answered_ask: None,
            quorum: QuorumReport::default(),
            cannot_commit: false,
        }
    }

    /// Fresh reports that keep only the role and the position in the replication history.
    pub fn history_only(&self, now: u64) -> Self {
        let (replid, second_replid) = (self.replid.clone(), self.second_replid.clone());
        Self { replid, second_replid, offset: self.offset, ..Self::new(self.role, now) }
    }
}

/// A vote of a sentinel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Vote {
    /// For whom. The file keeps the epoch alone, so after a restart it is unknown, but it is never given again.
    pub leader: Option<String>,
    /// In which epoch.
    pub epoch: u64,
}

#[derive(Debug)]
pub(crate) struct Primary {
    pub reports: Reports,
    /// Whom it follows by its own word, while it says that it is a replica.
    pub follows: Option<(String, u16)>,
    /// Whether it says that its link to that one is up.
    pub link_up: bool,
    /// How long it says that its link to that one is down.
    pub link_down_ms: u64,
    /// The epoch of the fail-over that made this address the primary.
    pub config_epoch: u64,
    pub quorum: u32,
    pub parallel_syncs: u64,
    pub down_after_ms: u64,
    pub failover_timeout_ms: u64,
    pub reboot_down_after_ms: u64,
    pub auth_user: Option<String>,
    pub auth_pass: Option<String>,
    pub auth_pass_file: Option<String>,
    pub notification_script: Option<String>,
    pub client_reconfig_script: Option<String>,
    /// Original name in capitals to the new one as given, with the original as given.
    pub renamed: BTreeMap<String, (String, String)>,
    pub replicas: Vec<InstanceId>,
    /// By run id.
    pub sentinels: BTreeMap<String, InstanceId>,
    /// Objectively down: enough sentinels say so.
    pub o_down: bool,
    pub o_down_since: Option<u64>,
    /// Since when it is known to have restarted, while it does not answer PONG yet.
    pub rebooted_at: Option<u64>,
    /// Whether it had its data after that.
    pub data_loss: DataLossCheck,
    /// Whether it is in a commit quorum.
    pub membership: Membership,
    /// What we voted.
    pub vote: Vote,
    pub failover: Option<Failover>,
    /// When the last attempt at a fail-over began, ours or that of the one we voted for.
    pub attempt_at: Option<u64>,
    /// No attempt of ours before this moment.
    pub attempt_not_before: u64,
    /// Our last attempt found no replica that could be promoted.
    pub found_none: bool,
    /// Elections lost in a row for want of votes.
    pub elections_lost: u32,
    /// How often its address has changed since we started.
    pub switches: u64,
    /// The attempt whose delay was logged.
    pub delay_logged: Option<u64>,
    /// The moment drawn for our candidacy once the primary is objectively down.
    pub candidacy_at: Option<u64>,
}

/// Where a replica is in being pointed at the new primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reconf {
    None,
    /// `SLAVEOF` was sent then.
    Sent(u64),
    /// It says that it follows the new primary.
    InProgress,
    /// Its link to the new primary is up, or we gave up.
    Done,
}

impl Reconf {
    /// Whether the replica counts against `parallel-syncs`.
    pub fn is_under_way(self) -> bool {
        matches!(self, Self::Sent(_) | Self::InProgress)
    }
}

/// What a primary was when it lost its role; see `repair.rs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Deposed {
    /// Its replication id then.
    pub replid: Option<String>,
    /// The one that this goes on from: all that its data file names, where it has not been saved since its promotion.
    pub second_replid: Option<String>,
    /// Its run id then.
    pub run_id: Option<String>,
    /// It lost its role by failing, and not by handing over.
    pub has_failed: bool,
    /// `+convert-to-slave` has been emitted for it.
    pub is_converted: bool,
}

impl Deposed {
    /// What a primary is now.
    pub fn of(primary: &Instance) -> Self {
        let reports = &primary.primary().reports;
        let restarted_as_replica = reports.role == Role::Replica && reports.restarted_at == Some(reports.role_since);
        Self {
            replid: reports.replid.clone(),
            second_replid: reports.second_replid.clone(),
            run_id: primary.run_id.clone(),
            has_failed: (primary.s_down && reports.role != Role::Replica) || restarted_as_replica,
            is_converted: false,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Replica {
    pub reports: Reports,
    pub priority: i64,
    /// Whether it wants to be listed.
    pub announced: bool,
    /// How long it says that its link to the primary is down.
    pub link_down_ms: u64,
    pub primary_host: Option<String>,
    pub primary_port: u16,
    pub link_up: bool,
    /// `slave_repl_offset`: how much of the primary's history it has.
    pub offset: u64,
    /// It has keys.
    pub has_keys: bool,
    /// When the address that it follows last changed.
    pub conf_changed_at: u64,
    pub reconf: Reconf,
    /// It was the primary until a fail-over, and has not been seen as a replica since.
    pub deposed: Option<Deposed>,
    /// It is a former primary that came back as a replica by itself, and that has not been announced yet.
    pub has_returned: bool,
    /// It said that it is a primary both before and after a restart. If it becomes ours, its data is judged then.
    pub data_loss: DataLossCheck,
    /// It was unreachable during a fail-over, and has not been seen following the new primary.
    pub missed_failover: bool,
    /// When it was last told whom to follow, outside a fail-over.
    pub repaired_at: Option<u64>,
    /// How often we have proposed it to the voters of its commit quorum in vain.
    pub candidacies_lost: u64,
}

#[derive(Debug)]
pub(crate) struct Peer {
    /// It says that the primary is down.
    pub primary_down: bool,
    /// When it last answered whether the primary is down.
    pub answered_at: u64,
    /// When it was last asked.
    pub asked_at: Option<u64>,
    /// The epoch of the vote that it was last asked for, or 0.
    pub asked_epoch: u64,
    /// The epoch of our candidacy to which it has answered, with a vote or without.
    pub answered_epoch: u64,
    /// Its vote.
    pub vote: Vote,
    pub last_hello: u64,
    /// It is no invention: it was reached, or has been heard for long. See `hello.rs`.
    pub verified: bool,
    /// When it was first heard.
    pub since: u64,
    /// The configuration epoch that it last told for this primary, and when. For knowing whether we are up to date.
    pub told: Option<(u64, u64)>,
}

impl Instance {
    /// What only a primary has.
    pub fn primary(&self) -> &Primary {
        match &self.kind {
            Kind::Primary(p) => p,
            Kind::Replica(_) | Kind::Sentinel(_) => unreachable!("asked for a primary"),
        }
    }

    pub fn primary_mut(&mut self) -> &mut Primary {
        match &mut self.kind {
            Kind::Primary(p) => p,
            Kind::Replica(_) | Kind::Sentinel(_) => unreachable!("asked for a primary"),
        }
    }

    /// What only a replica has.
    pub fn replica(&self) -> &Replica {
        match &self.kind {
            Kind::Replica(r) => r,
            Kind::Primary(_) | Kind::Sentinel(_) => unreachable!("asked for a replica"),
        }
    }

    pub fn replica_mut(&mut self) -> &mut Replica {
        match &mut self.kind {
            Kind::Replica(r) => r,
            Kind::Primary(_) | Kind::Sentinel(_) => unreachable!("asked for a replica"),
        }
    }

    /// What only another sentinel has.
    pub fn peer(&self) -> &Peer {
        match &self.kind {
            Kind::Sentinel(s) => s,
            Kind::Primary(_) | Kind::Replica(_) => unreachable!("asked for a sentinel"),
        }
    }

    pub fn peer_mut(&mut self) -> &mut Peer {
        match &mut self.kind {
            Kind::Sentinel(s) => s,
            Kind::Primary(_) | Kind::Replica(_) => unreachable!("asked for a sentinel"),
        }
    }

    /// What a data server reported; a sentinel reports nothing.
    pub fn reports(&self) -> Option<&Reports> {
        match &self.kind {
            Kind::Primary(p) => Some(&p.reports),
            Kind::Replica(r) => Some(&r.reports),
            Kind::Sentinel(_) => None,
        }
    }

    pub fn reports_mut(&mut self) -> Option<&mut Reports> {
        match &mut self.kind {
            Kind::Primary(p) => Some(&mut p.reports),
            Kind::Replica(r) => Some(&mut r.reports),
            Kind::Sentinel(_) => None,
        }
    }

    pub fn is_primary(&self) -> bool {
        matches!(self.kind, Kind::Primary(_))
    }

    /// The word for it on the wire.
    pub fn type_name(&self) -> &'static str {
        match self.kind {
            Kind::Primary(_) => "master",
            Kind::Replica(_) => "slave",
            Kind::Sentinel(_) => "sentinel",
        }
    }
}
