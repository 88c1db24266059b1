//! How the engine follows the [`Status`] of the server.

use crate::clients::action::Action;
use crate::clients::pause::Holder;
use crate::engine::core::footprints;
use crate::engine::core::status::Status;
use crate::engine::{Conditions, Engine, relayed};
use crate::store::effects::Readers;

impl Engine {
    /// Follows a new status. This is the only way in which the server's role reaches the engine.
    pub fn apply(&mut self, status: Status) {
        self.core.store.propagation.set_readers(Readers {
            log: status.records,
            other_servers: status.is_shared,
            local_file: status.appends,
        });
        self.core.store.propagation.followed_db = status.followed_db;
        self.core.store.leads_quorum = status.leads_quorum;
        self.core.store.removals.set_recording(status.appends || status.leads_quorum);
        if self.core.status.leads_quorum != status.leads_quorum {
            self.cluster.end_turns();
            self.core.store.propagation.allow_deferring(false);
        }
        if let Some(epoch) = status.led_epoch
            && self.core.status.led_epoch != Some(epoch)
        {
            self.core.clients.sessions.begin_epoch(epoch);
        }
        if self.core.status.primary != status.primary || self.core.store.is_replica != status.is_replica {
            self.change_role(&status);
        }
        // `CONFIG GET` and `CONFIG REWRITE` show the present role, and not the one of the start.
        self.core.config.replicaof.0.clone_from(&status.primary);
        self.core.config.quorum_voters.0 = status.quorum_voters.into();
        self.core.config.quorum_group.0 = status.quorum_group;

        for holder in [Holder::Failover, Holder::Shutdown, Holder::SlowReplica, Holder::Waking] {
            match (self.core.status.pauses.contains(&holder), status.pauses.contains(&holder)) {
                (false, true) => self.core.pause_begin(holder, i64::MAX, true),
                (true, false) => self.core.pause_end(holder),
                (true, true) | (false, false) => {}
            }
        }
        if self.core.conditions.any(Conditions::AWAITS_SUCCESSOR)
            && !status.conditions.any(Conditions::AWAITS_SUCCESSOR)
        {
            self.core.clients.actions.push_back(Action::ResumePostponed);
        }
        self.core.conditions.replace(Conditions::OF_STATUS, status.conditions);
        self.core.freeze_while_paused();
        let begins_handover = status.hands_over && !self.core.status.hands_over;
        let has_loaded =
            self.core.status.conditions.any(Conditions::LOADING) && !status.conditions.any(Conditions::LOADING);
        let begins_to_lead = status.leads_quorum && !self.core.status.leads_quorum;
        self.core.status = status;
        if has_loaded || begins_to_lead {
            self.core.fit_implied_limit();
        }
        footprints::choose_recording(&mut self.core.store, &self.core.status, &self.core.config);
        if begins_handover {
            self.core.store.propagation.append_deferred_messages();
            relayed::announce_subscribers(&mut self.core);
        }
    }

    /// The server has another role or another primary. Clients that rely on the old one are sent away.
    fn change_role(&mut self, status: &Status) {
        let was_replica = self.core.store.is_replica;
        if status.is_replica && !was_replica {
            if self.core.is_cluster() && self.core.status.leads_quorum {
                let is_planned = self.core.status.hands_over && status.pauses.contains(&Holder::Failover);
                self.cluster.begin_succession(self.core.clock.steady_ms, is_planned);
            }
            relayed::move_sessions(&mut self.core, &self.workers, &status.replication_id);
            self.relayed.forget_messages();
            if self.core.config.close_clients_on_demotion {
                self.core.clients.dismiss_clients();
            }
        }
        if status.is_replica {
            self.core.dismiss_blocked(self.cluster.succession().holds_blocked());
        }
        if status.is_replica != was_replica {
            self.core.dismiss_sentinels();
        }
        if was_replica && !status.is_replica {
            self.core.stats.promotions += 1;
            self.core.scripts.forget_offers();
            // A primary expires all its keys anyway.
            self.core.store.forget_own_expiring(..);
        }
        self.core.store.is_replica = status.is_replica;
        if status.is_replica != was_replica {
            relayed::expect_subscribers(&mut self.core);
        }
    }
}
