//! What holds between two events, whatever servers, other sentinels, the file and the operator have said. Debug builds check it.
//!
//! The current epoch is no bound for a vote's epoch or a configuration's: the file and the hellos of others can name greater ones.

use crate::failover::leader::FailoverStep;
use crate::mutants;
use crate::sentinel::{NEVER, Sentinel};
use crate::view::instance::{Instance, InstanceId, Kind, Primary};

/// Up to this many instances are checked after every event. More are checked less often, at the same cost for each event.
const INSTANCES_PER_EVENT: usize = 8;

impl Sentinel {
    /// Checks all invariants.
    ///
    /// # Panics
    /// With the rule that is broken.
    pub fn check_invariants(&self) {
        self.check_tables();
        self.check_links();
        self.check_timers();
        assert!(self.saving.saved_epoch <= self.current_epoch, "the saved epoch never exceeds the current one");
        for id in self.primaries.values() {
            self.check_failover(self.at(*id).primary());
        }
    }

    /// Checks as often as a debug build can afford.
    pub(crate) fn check_invariants_after_event(&mut self) {
        // A planted fault is for the simulator's checkers to find.
        if mutants::is_any_broken() {
            return;
        }
        self.unchecked_events += 1;
        if self.unchecked_events * INSTANCES_PER_EVENT >= self.instances.len() {
            self.unchecked_events = 0;
            self.check_invariants();
        }
    }

    fn check_tables(&self) {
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

    fn check_links(&self) {
        let mut users = 0;
        for (key, link) in &self.links {
            assert!(!link.users.is_empty(), "a link goes with its last user");
            for user in &link.users {
                let uses_link = self.instances.get(user).is_some_and(|user| user.link == *key);
                assert!(uses_link, "a link lists only instances that use it");
            }
            users += link.users.len();
        }
        assert!(users == self.instances.len(), "each instance is a user of one link");
        for key in self.connections.values() {
            assert!(self.links.contains_key(key), "each connection belongs to a link");
        }
    }

    fn check_timers(&self) {
        for (at, id) in &self.timers {
            let is_awaited = self.instances.get(id).is_some_and(|instance| instance.wake_at == *at);
            assert!(is_awaited, "each timer is the deadline of an instance");
        }
        for instance in self.instances.values().filter(|instance| instance.wake_at != NEVER) {
            let has_timer = self.timers.contains(&(instance.wake_at, instance.id));
            assert!(has_timer, "each deadline has a timer: {}", instance.name);
        }
    }

    fn check_failover(&self, primary: &Primary) {
        let Some(failover) = &primary.failover else { return };
        assert!(failover.epoch <= self.current_epoch, "no failover is in an epoch after the current one");
        let needs_replica = match failover.step {
            FailoverStep::WaitStart | FailoverStep::SelectReplica => false,
            FailoverStep::HandOver(_)
            | FailoverStep::SendSlaveofNoOne
            | FailoverStep::WaitPromotion
            | FailoverStep::ReconfReplicas
            | FailoverStep::UpdateConfig => true,
        };
        match failover.promoted {
            Some(id) => assert!(primary.replicas.contains(&id), "a failover promotes a replica of its primary"),
            None => assert!(!needs_replica, "a failover that is past the selection has a replica"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LogLevel, Millis, Setup};
    use base::group_name::GroupName;

    const NOW: Millis = Millis { monotonic: 1, wall: 1 };

    /// A sound sentinel, and its primary, which has one replica.
    fn sentinel() -> (Sentinel, InstanceId) {
        let text = "sentinel monitor shop 192.0.2.1 6379 2\nsentinel known-replica shop 192.0.2.2 6379\n";
        let setup = Setup {
            config_text: text.into(),
            port: 26379,
            requirepass: None,
            group_name: GroupName::default(),
            log_level: LogLevel::Notice,
            seed: 1,
        };
        let sentinel = Sentinel::new(setup, NOW).unwrap();
        sentinel.check_invariants();
        let primary = sentinel.primaries["shop"];
        (sentinel, primary)
    }

    #[test]
    #[should_panic(expected = "each instance is listed once")]
    fn an_unlisted_replica_is_noticed() {
        let (mut sentinel, primary) = sentinel();
        sentinel.at_mut(primary).primary_mut().replicas.clear();
        sentinel.check_invariants();
    }

    #[test]
    #[should_panic(expected = "each deadline has a timer")]
    fn a_lost_timer_is_noticed() {
        let (mut sentinel, _) = sentinel();
        sentinel.timers.clear();
        sentinel.check_invariants();
    }

    #[test]
    #[should_panic(expected = "a failover that is past the selection has a replica")]
    fn a_promotion_of_nobody_is_noticed() {
        let (mut sentinel, primary) = sentinel();
        sentinel.start_failover(primary, None);
        sentinel.enter(primary, FailoverStep::WaitPromotion);
        sentinel.check_invariants();
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "the saved epoch never exceeds the current one")]
    fn an_epoch_that_went_back_is_noticed_at_the_next_event() {
        let (mut sentinel, _) = sentinel();
        sentinel.saving.saved_epoch = 1;
        sentinel.handle(NOW, crate::Event::Tick);
    }
}
