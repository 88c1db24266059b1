//! The cluster's core, the state that was last reported to the core, and the work that is pending for it.

use super::deferred::Deferred;
use super::moves::Moves;
use super::setslot::SetSlots;
use super::{data, moment};
use cluster::file::NodesFile;
use cluster::{Action, Cluster, Data, Event, GroupRole, LogLevel, Millis, Settings};
use member::quorum::Roster;
use member::{HostPort, Member};
use std::sync::Arc;

/// What a node keeps in cluster mode.
#[derive(Debug)]
pub struct ClusterState {
    core: Cluster,
    /// The settings, the state of the data and the slot ownership, as last reported to the core.
    pub(super) settings: Settings,
    data: Data,
    ownership: Option<Arc<str>>,
    /// The revision of the view that the member was last told of.
    roster_revision: Option<u64>,
    /// Writes are paused, and the final offset has not been reported to the core yet.
    pub(super) owes_offset: bool,
    pub(super) deferred: Deferred,
    pub(super) setslots: SetSlots,
    pub(super) moves: Moves,
}

impl ClusterState {
    /// Builds the core from `nodes.conf`, or as a new node, and has `save` write that file before returning. A node must not reveal its ID
    /// before the ID is on the disk, and a node that cannot save could never vote.
    ///
    /// # Errors
    /// Any error that `save` returns.
    pub fn open<E>(
        clock: impl Fn() -> Millis,
        settings: Settings,
        file: Option<NodesFile>,
        entropy: [u8; 32],
        mut save: impl FnMut(String) -> Result<(), E>,
        log: impl Fn(LogLevel, &str),
    ) -> Result<Self, E> {
        let mut core = Cluster::new(clock(), settings.clone(), file, entropy);
        while let Some(action) = core.poll() {
            if let Action::Save { id, text } = action {
                save(text)?;
                core.handle(clock(), Event::Saved(id, Ok(())));
            } else if let Action::Log { level, text } = action {
                log(level, &text);
            } else {
                unreachable!("the core only saves and logs until the data is loaded, but asks for {action:?}");
            }
        }
        Ok(Self {
            core,
            settings,
            data: Data::default(),
            ownership: None,
            roster_revision: None,
            owes_offset: false,
            deferred: Deferred::default(),
            setslots: SetSlots::default(),
            moves: Moves::default(),
        })
    }

    /// The cluster's core.
    #[inline]
    pub fn core(&self) -> &Cluster {
        &self.core
    }

    #[inline]
    pub(crate) fn core_mut(&mut self) -> &mut Cluster {
        &mut self.core
    }

    /// The address of this node's primary, according to the core.
    pub fn primary(&self) -> Option<HostPort> {
        let id = self.core.myself().primary()?;
        let endpoint = self.core.nodes().find(|node| node.id() == id)?.endpoint();
        let port = if self.settings.tls_replication { endpoint.tls_port } else { endpoint.tcp_port };
        Some((self.core.host_of(id)?, port))
    }

    /// The node's role in a commit quorum, as last reported to the core.
    pub fn group_role(&self) -> Option<GroupRole> {
        self.data.group_role
    }

    /// Whether a manual failover has paused the writers, and waits for the writes that are under way.
    #[inline]
    pub fn owes_offset(&self) -> bool {
        self.owes_offset
    }

    /// Milliseconds from `steady_ms` until the core needs a round, if it needs one. With `is_timed` false its timers do not count.
    pub fn wakes_in_ms(&self, member: &Member, steady_ms: i64, is_timed: bool) -> Option<u64> {
        // A commit or an election can finish after the core has had its turn in the round. The core then needs another round at once.
        if data::group_role(member) != self.data.group_role && self.deferred.is_empty() {
            return Some(0);
        }
        let timer = self.core.next_deadline().filter(|_| is_timed);
        let deadline = timer.into_iter().chain(self.setslots.next_deadline()).min()?;
        Some(deadline.saturating_sub(moment(steady_ms)))
    }

    /// Returns the slot ownership in the member's data if it has changed since the last call.
    #[inline]
    pub(super) fn note_ownership(&mut self, member: &Member) -> Option<Option<Arc<str>>> {
        let (_, ownership) = member.shard();
        if ownership == self.ownership.as_ref() {
            return None;
        }
        self.ownership = ownership.cloned();
        Some(self.ownership.clone())
    }

    /// Returns the nodes that the core knows, if they may have changed since the last call.
    #[inline]
    pub(super) fn note_roster(&mut self) -> Option<Roster> {
        let revision = self.core.revision();
        if self.roster_revision.replace(revision) == Some(revision) {
            return None;
        }
        Some(data::roster(&self.core, &self.settings))
    }

    /// Remembers `data`, and returns whether it has changed since the last call.
    #[inline]
    pub(super) fn note_data(&mut self, data: Data) -> bool {
        std::mem::replace(&mut self.data, data) != data
    }
}
