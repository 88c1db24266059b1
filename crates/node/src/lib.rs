//! A data node without its I/O: the member, the cluster's core, what passes between the two, and the order of a round.
//!
//! ```text
//!             ┌───────────────── DataNode ─────────────────┐
//!             │           offset, link, role ──►           │
//!   round ───►│  Member                           Cluster  │◄─── clustered
//!             │           ◄── follow, promote, pause       │
//!             └─────────────────────┬──────────────────────┘
//!                                   ▼
//!                 Host: the keys, clients, sockets, files and clocks
//! ```
//! The server and the simulators are the hosts, so the simulators test the order that the server runs.
//!
//! The host owns the [`DataNode`], and the steps in [`round`] and [`clustered`] take the host. A step cannot borrow the node for its
//! whole duration, because the host calls the member again while it carries an action out.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

pub mod clustered;
pub mod proxies;
pub mod round;
pub mod sessions;

use cluster::Cluster;
use clustered::ClusterState;
use member::{Event, Member, Now};

/// The state machines of one data server.
#[derive(Debug)]
pub struct DataNode {
    member: Member,
    cluster: Option<Box<ClusterState>>,
}

/// The process around a [`DataNode`].
pub trait Host {
    /// The node.
    fn node(&self) -> &DataNode;

    /// The node, mutably.
    fn node_mut(&mut self) -> &mut DataNode;

    /// Moves all pending changes of the data into the log, runs `call` on the member, and then applies the member's status to the engine.
    fn change<T>(&mut self, call: impl FnOnce(&mut Member, Now) -> T) -> T;

    /// Gives the member an event. Its actions wait for the next step of the round.
    fn handle(&mut self, event: Event) {
        self.change(|member, now| member.handle(now, event));
    }
}

impl DataNode {
    /// A node outside cluster mode. [`round::start`] starts it.
    pub fn new(member: Member) -> Self {
        Self { member, cluster: None }
    }

    /// Turns cluster mode on, before the start.
    pub fn enable_cluster(&mut self, state: ClusterState) {
        assert!(self.cluster.is_none() && self.member.is_starting(), "cluster mode is chosen once, before the start");
        self.cluster = Some(Box::new(state));
    }

    /// The member.
    #[inline]
    pub fn member(&self) -> &Member {
        &self.member
    }

    /// The member, for [`Host::change`] and for the calls that leave its status alone.
    #[inline]
    pub fn member_mut(&mut self) -> &mut Member {
        &mut self.member
    }

    /// The cluster's core, in cluster mode.
    #[inline]
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster_state().map(ClusterState::core)
    }

    /// The cluster's core, within [`clustered::call`].
    ///
    /// # Panics
    /// Outside cluster mode.
    pub fn cluster_mut(&mut self) -> &mut Cluster {
        self.parts().1.core_mut()
    }

    /// The cluster's core and the node's state around it, in cluster mode.
    #[inline]
    pub fn cluster_state(&self) -> Option<&ClusterState> {
        self.cluster.as_deref()
    }

    #[inline]
    fn parts(&mut self) -> (&Member, &mut ClusterState) {
        (&self.member, self.cluster.as_mut().expect("the node is in cluster mode"))
    }
}
