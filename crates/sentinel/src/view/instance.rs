//! One watched process: a primary, a replica or another sentinel.

use crate::formats::addr::Addr;
use crate::formats::info::{InfoReport, Role};
use crate::formats::quorum::QuorumState;
use crate::view::data_loss::DataLossCheck;
use crate::view::options::PrimaryOptions;
use crate::view::peer::{Peer, Vote};
use crate::view::reports::Reports;
use crate::view::verdict::Verdict;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

/// The number of an instance. It is never used twice, so a late reply about a forgotten instance finds nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct InstanceId(pub u32);

/// Another sentinel is one instance for each primary that it watches together with this one.
#[derive(Debug)]
pub(crate) struct Instance {
    pub id: InstanceId,
    /// The primary that it belongs to. A primary belongs to itself.
    pub owner: InstanceId,
    /// A primary's name, a replica's address, or a sentinel's run ID.
    pub name: String,
    pub addr: Addr,
    pub run_id: Option<String>,
    /// Subjectively down: in this sentinel's own judgement.
    pub s_down: Verdict,
    /// This sentinel has sent `SCRIPT KILL` since the instance went down.
    pub script_kill_sent: bool,
    /// When the next hello is to be published through it.
    pub hello_at: u64,
    pub kind: Kind,
}

#[derive(Debug)]
pub(crate) enum Kind {
    Primary(Box<Primary>),
    Replica(Box<Replica>),
    Sentinel(Peer),
}

#[derive(Debug)]
pub(crate) struct Primary {
    pub options: PrimaryOptions,
    pub reports: Reports,
    /// The address that it follows, while it reports the role of a replica.
    pub follows: Option<(String, u16)>,
    /// Whether its link to that address is up.
    pub link_up: bool,
    /// For how long that link has been down.
    pub link_down_ms: u64,
    /// It has refused a change of its role, and has since neither led, nor had a link, nor restarted.
    pub has_refused_role: bool,
    /// The epoch of the failover that made this address the primary.
    pub config_epoch: u64,
    pub replicas: Vec<InstanceId>,
    /// The replica that this sentinel has promoted, from its first report of the new role to the end of the failover.
    pub replaced_by: Option<InstanceId>,
    /// The other sentinels, by run ID.
    pub sentinels: BTreeMap<String, InstanceId>,
    /// Objectively down: enough sentinels say so.
    pub o_down: Verdict,
    /// When this sentinel saw that the server had restarted. This is cleared when it answers PONG.
    pub rebooted_at: Option<u64>,
    /// Whether it still had its data after its last restart.
    pub data_loss: DataLossCheck,
    pub membership: Membership,
    /// This sentinel's last vote.
    pub vote: Vote,
    /// How often the primary's address has changed since this sentinel started.
    pub switches: u64,
    /// An operator has named it by `SENTINEL MONITOR` since this sentinel started.
    pub is_named_by_command: bool,
}

impl Primary {
    pub fn new(options: PrimaryOptions, now: u64) -> Self {
        Self {
            options,
            reports: Reports::new(Role::Primary, now),
            follows: None,
            link_up: false,
            link_down_ms: 0,
            has_refused_role: false,
            config_epoch: 0,
            replicas: Vec::new(),
            replaced_by: None,
            sentinels: BTreeMap::new(),
            o_down: Verdict::default(),
            rebooted_at: None,
            data_loss: DataLossCheck::default(),
            membership: Membership::Unknown,
            vote: Vote::default(),
            switches: 0,
            is_named_by_command: false,
        }
    }

    /// Forgets what was learnt of the server at run time.
    pub fn reset(&mut self, now: u64) {
        self.reports = Reports::new(Role::Primary, now);
        self.o_down.come_up();
        self.rebooted_at = None;
        self.data_loss = DataLossCheck::default();
        // The vote's epoch stays, so that no second vote is given in it.
        self.vote.leader = None;
        self.replaced_by = None;
        self.follows = None;
        self.has_refused_role = false;
        self.membership = Membership::Unknown;
    }
}

/// Whether a watched primary is in a commit quorum. This outlasts a change of its address, and a restart without data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Membership {
    /// The primary has not said, so its replicas are believed.
    #[default]
    Unknown,
    Outside,
    /// The commit quorum's name, and the last of its epochs in which the watched primary was seen to lead.
    Member(String, u64),
}

impl Membership {
    /// Takes a report of the primary.
    pub fn note(&mut self, report: &InfoReport) {
        let quorum = &report.quorum;
        if quorum.state == QuorumState::Off && !report.loading {
            *self = Self::Outside;
        } else if let Some(group) = &quorum.group
            && quorum.is_member()
        {
            let known = match self {
                Self::Member(name, epoch) if name == group => *epoch,
                Self::Member(..) | Self::Unknown | Self::Outside => 0,
            };
            // A deposed primary reports its successor's epoch.
            let led = if report.role == Role::Primary { quorum.epoch } else { 0 };
            *self = Self::Member(group.clone(), known.max(led));
        }
    }
}

/// How far a failover has got with pointing a replica at the new primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reconf {
    None,
    /// `SLAVEOF` was sent at this moment.
    Sent(u64),
    /// The replica says that it follows the new primary.
    InProgress,
    /// Its link to the new primary is up, or the failover has stopped waiting for it.
    Done,
}

impl Reconf {
    /// Whether the replica counts against `parallel-syncs`.
    pub fn is_under_way(self) -> bool {
        matches!(self, Self::Sent(_) | Self::InProgress)
    }
}

/// What a primary was when it lost its role. `repair/` recognizes it by this.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Deposed {
    pub replid: Option<String>,
    /// The ID of the history before that. Its data file has only this one, if it has not saved since its promotion.
    pub second_replid: Option<String>,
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
            has_failed: (primary.s_down.is_down() && reports.role != Role::Replica) || restarted_as_replica,
            is_converted: false,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Replica {
    pub reports: Reports,
    pub priority: i64,
    /// Whether it wants to be listed to clients.
    pub announced: bool,
    /// For how long its link to its primary has been down.
    pub link_down_ms: u64,
    pub primary_host: Option<String>,
    pub primary_port: u16,
    pub link_up: bool,
    /// `slave_repl_offset`: how much of the primary's history it has.
    pub offset: u64,
    pub has_keys: bool,
    /// When the address that it follows last changed.
    pub conf_changed_at: u64,
    pub reconf: Reconf,
    /// It was the primary until a failover, and has not been seen as a replica since.
    pub deposed: Option<Deposed>,
    /// It is a former primary that came back as a replica by itself, and that has not been announced yet.
    pub has_returned: bool,
    /// It reported the role of a primary both before and after a restart. If it is promoted, its data is judged then.
    pub data_loss: DataLossCheck,
    /// It was unreachable during a failover, and has not been seen following the new primary.
    pub missed_failover: bool,
    /// How many elections of its commit quorum it has lost after this sentinel had proposed it.
    pub candidacies_lost: u64,
}

impl Replica {
    pub fn new(now: u64) -> Self {
        Self {
            reports: Reports::new(Role::Replica, now),
            priority: 100,
            announced: true,
            link_down_ms: 0,
            primary_host: None,
            primary_port: 0,
            link_up: false,
            offset: 0,
            has_keys: false,
            conf_changed_at: now,
            reconf: Reconf::None,
            deposed: None,
            has_returned: false,
            data_loss: DataLossCheck::default(),
            missed_failover: false,
            candidacies_lost: 0,
        }
    }

    /// Takes a report. Most fields exist only while the server has the role of a replica.
    pub fn note(&mut self, report: &InfoReport, now: u64) {
        self.link_down_ms = report.link_down_ms;
        if report.role != Role::Replica {
            return;
        }

        if let Some(host) = &report.primary_host
            && self.primary_host.as_ref().is_none_or(|known| !known.eq_ignore_ascii_case(host))
        {
            self.primary_host = Some(host.clone());
            self.conf_changed_at = now;
        }
        if let Some(port) = report.primary_port
            && self.primary_port != port
        {
            self.primary_port = port;
            self.conf_changed_at = now;
        }

        self.link_up = report.link_up.unwrap_or(self.link_up);
        self.priority = report.priority.unwrap_or(self.priority);
        self.offset = report.replica_offset.unwrap_or(self.offset);
        self.announced = report.announced.unwrap_or(self.announced);
        self.has_keys = report.has_keys;

        // The server follows somebody now, so its past as a primary is over.
        if let Some(deposed) = self.deposed.take() {
            let was_away = deposed.has_failed || deposed.run_id.is_some_and(|run_id| report.run_id != Some(run_id));
            self.has_returned = was_away && !deposed.is_converted;
        }
        self.data_loss = DataLossCheck::default();
    }
}

impl Instance {
    pub(super) fn new(id: InstanceId, owner: InstanceId, name: String, addr: Addr, kind: Kind, now: u64) -> Self {
        let s_down = Verdict::default();
        Self { id, owner, name, addr, run_id: None, s_down, script_kill_sent: false, hello_at: now, kind }
    }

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
