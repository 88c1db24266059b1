//! What this sentinel knows of each primary, its replicas and its other sentinels. Nothing here sends anything.

pub mod data_loss;
pub mod instance;
pub mod names;
pub mod options;
pub mod peer;
pub mod reports;
pub mod verdict;

use crate::formats::addr::Addr;
use crate::formats::quorum::QuorumReport;
use crate::view::instance::{Instance, InstanceId, Kind, Primary, Replica};
use crate::view::peer::Peer;
use crate::view::reports::Reports;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::{Index, IndexMut};

/// The table of instances. An ID indexes it, and so do the accessors by kind; they panic for an instance that is gone.
#[derive(Debug, Default)]
pub(crate) struct View {
    instances: BTreeMap<InstanceId, Instance>,
    primaries: BTreeMap<String, InstanceId>,
    next_id: u32,
}

impl Index<InstanceId> for View {
    type Output = Instance;

    fn index(&self, id: InstanceId) -> &Instance {
        self.instances.get(&id).expect("ids are kept only of instances that exist")
    }
}

impl IndexMut<InstanceId> for View {
    fn index_mut(&mut self, id: InstanceId) -> &mut Instance {
        self.instances.get_mut(&id).expect("ids are kept only of instances that exist")
    }
}

impl View {
    /// Adds an instance, and lists it. A primary has no `owner`.
    pub fn insert(&mut self, owner: Option<InstanceId>, name: String, addr: Addr, kind: Kind, now: u64) -> InstanceId {
        let id = InstanceId(self.next_id);
        self.next_id += 1;

        let instance = Instance::new(id, owner.unwrap_or(id), name, addr, kind, now);
        match instance.kind {
            Kind::Primary(_) => _ = self.primaries.insert(instance.name.clone(), id),
            Kind::Replica(_) => self.primary_mut(instance.owner).replicas.push(id),
            Kind::Sentinel(_) => _ = self.primary_mut(instance.owner).sentinels.insert(instance.name.clone(), id),
        }
        self.instances.insert(id, instance);
        id
    }

    /// Forgets an instance. A primary's replicas and sentinels must be gone before it.
    pub fn remove(&mut self, id: InstanceId) {
        let instance = self.instances.remove(&id).expect("ids are kept only of instances that exist");
        match instance.kind {
            Kind::Primary(_) => _ = self.primaries.remove(&instance.name),
            Kind::Replica(_) => self.primary_mut(instance.owner).replicas.retain(|replica| *replica != id),
            Kind::Sentinel(_) => _ = self.primary_mut(instance.owner).sentinels.remove(&instance.name),
        }
    }

    /// An instance that may be gone, such as the subject of a late reply.
    pub fn get(&self, id: InstanceId) -> Option<&Instance> {
        self.instances.get(&id)
    }

    pub fn get_mut(&mut self, id: InstanceId) -> Option<&mut Instance> {
        self.instances.get_mut(&id)
    }

    pub fn instances(&self) -> impl ExactSizeIterator<Item = &Instance> {
        self.instances.values()
    }

    /// The primary that is watched under this name.
    pub fn named(&self, name: &str) -> Option<InstanceId> {
        self.primaries.get(name).copied()
    }

    /// The watched primaries, ordered by name.
    pub fn primaries(&self) -> impl ExactSizeIterator<Item = InstanceId> {
        self.primaries.values().copied()
    }

    /// The same as a list, for a caller that changes the view.
    pub fn primary_ids(&self) -> Vec<InstanceId> {
        self.primaries().collect()
    }

    pub fn primary(&self, id: InstanceId) -> &Primary {
        self[id].primary()
    }

    pub fn primary_mut(&mut self, id: InstanceId) -> &mut Primary {
        self[id].primary_mut()
    }

    pub fn replica(&self, id: InstanceId) -> &Replica {
        self[id].replica()
    }

    pub fn replica_mut(&mut self, id: InstanceId) -> &mut Replica {
        self[id].replica_mut()
    }

    pub fn peer(&self, id: InstanceId) -> &Peer {
        self[id].peer()
    }

    pub fn peer_mut(&mut self, id: InstanceId) -> &mut Peer {
        self[id].peer_mut()
    }

    /// The primary that an instance belongs to.
    pub fn owner(&self, id: InstanceId) -> &Primary {
        self.primary(self[id].owner)
    }

    /// What a primary or a replica has reported.
    pub fn reports(&self, server: InstanceId) -> &Reports {
        self[server].reports().expect("only data servers report")
    }

    /// A server's place in a commit quorum.
    pub fn quorum_of(&self, server: InstanceId) -> &QuorumReport {
        &self.reports(server).quorum
    }

    /// Whether an instance is subjectively down.
    pub fn is_down(&self, id: InstanceId) -> bool {
        self[id].s_down.is_down()
    }

    /// The replica of a primary at an address.
    pub fn find_replica(&self, owner: InstanceId, addr: &Addr) -> Option<InstanceId> {
        self.primary(owner).replicas.iter().copied().find(|replica| self[*replica].addr.same(addr))
    }

    /// The other sentinels of a primary, ordered by run ID.
    pub fn sentinels_of(&self, id: InstanceId) -> Vec<InstanceId> {
        self.primary(id).sentinels.values().copied().collect()
    }

    /// The replicas of a primary, and then its other sentinels.
    pub fn others_of(&self, id: InstanceId) -> Vec<InstanceId> {
        let primary = self.primary(id);
        primary.replicas.iter().chain(primary.sentinels.values()).copied().collect()
    }

    /// Where clients find a primary. During a failover that is the promoted replica, once it reports its new role.
    pub fn current_address(&self, id: InstanceId) -> &Addr {
        &self[self.primary(id).replaced_by.unwrap_or(id)].addr
    }

    pub fn check_invariants(&self) {
        let mut listed = 0;
        for (name, &id) in &self.primaries {
            let instance = self.listed_instance(id, id);
            assert!(instance.is_primary() && instance.name == *name, "a primary is listed under its name: {name}");

            let primary = instance.primary();
            for &replica in &primary.replicas {
                let is_replica = matches!(self.listed_instance(replica, id).kind, Kind::Replica(_));
                assert!(is_replica, "only replicas are listed as replicas: {name}");
            }
            for (run_id, &peer) in &primary.sentinels {
                let peer = self.listed_instance(peer, id);
                let is_that_sentinel = matches!(peer.kind, Kind::Sentinel(_)) && peer.name == *run_id;
                assert!(is_that_sentinel, "a sentinel is listed under its run id: {run_id}");
            }
            listed += 1 + primary.replicas.len() + primary.sentinels.len();
        }
        assert!(listed == self.instances.len(), "each instance is listed once");
    }

    /// An instance that the tables of the primary `owner` name.
    fn listed_instance(&self, id: InstanceId, owner: InstanceId) -> &Instance {
        let instance = self.instances.get(&id).expect("only instances that exist are listed");
        assert!(instance.id == id, "an instance is kept under its id: {}", instance.name);
        assert!(instance.owner == owner, "an instance belongs to the primary that lists it: {}", instance.name);
        instance
    }
}
