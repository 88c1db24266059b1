//! The server's role and what it may do, as the engine is told by [`Engine::apply`]. The engine decides none of it.

use crate::clients::pause::Holder;
use crate::engine::core::conditions::Conditions;
use crate::engine::relayed::messages::MessageLog;
use crate::engine::{Action, Engine};
use crate::error::{self, Error};
use crate::store::effects::Readers;
use options::Config;

/// The decisions about the server's role that the engine follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The server takes its writes from a primary.
    pub is_replica: bool,
    /// The host and port of that primary, if they are known.
    pub primary: Option<(String, u16)>,
    /// The replication ID. Sessions that leave this server take it with them.
    pub replication_id: String,
    /// Changes go into the replication log.
    pub records: bool,
    /// Another server may read the log, so Pub/Sub messages go into it too.
    pub is_shared: bool,
    /// There is an append-only file, which also takes the changes that stay out of the log.
    pub appends: bool,
    /// The append-only file holds all data.
    pub aof_is_complete: bool,
    /// On a replica, the database that the primary's stream has selected.
    pub followed_db: usize,
    /// The server is the primary of a commit quorum, even if `quorum_voters` is 0 already.
    pub leads_quorum: bool,
    /// The epoch of that quorum.
    pub led_epoch: Option<u64>,
    /// The number of voters in the commit quorum's configuration.
    pub quorum_voters: u8,
    /// The name of the commit quorum.
    pub quorum_group: Option<u64>,
    /// The server is a primary that is handing its role over.
    pub hands_over: bool,
    /// The server has been told to stop.
    pub is_stopping: bool,
    /// Connections named `sentinel-…` get an error for `PING`, so that sentinels replace a primary that cannot commit.
    pub fails_sentinel_pings: bool,
    /// Those of [`Conditions::OF_STATUS`] that hold.
    pub conditions: Conditions,
    /// The error that writers get while [`Conditions::MISCONF`] holds.
    pub disk_error: Error,
    /// The holders for which writes wait without a time limit.
    pub pauses: Vec<Holder>,
}

impl Status {
    /// The status of a server that has decided nothing yet.
    pub(crate) fn at_start(config: &Config) -> Self {
        Self {
            is_replica: false,
            primary: config.replicaof.0.clone(),
            replication_id: String::new(),
            records: false,
            is_shared: true,
            appends: false,
            aof_is_complete: false,
            followed_db: 0,
            leads_quorum: false,
            led_epoch: None,
            quorum_voters: config.quorum_voters.get() as u8,
            quorum_group: config.quorum_group.0,
            hands_over: false,
            is_stopping: false,
            fails_sentinel_pings: false,
            conditions: Conditions::default(),
            disk_error: error::MISCONF,
            pauses: Vec::new(),
        }
    }
}

impl Engine {
    /// The status that was last applied.
    pub fn status(&self) -> &Status {
        &self.status
    }

    /// Follows a new status. This is the only way in which the server's role reaches the engine.
    pub fn apply(&mut self, status: Status) {
        self.store.propagation.set_readers(Readers {
            log: status.records,
            other_servers: status.is_shared,
            local_file: status.appends,
        });
        self.store.propagation.followed_db = status.followed_db;
        self.store.leads_quorum = status.leads_quorum;
        self.store.removals.set_recording(status.appends || status.leads_quorum);
        if self.status.leads_quorum != status.leads_quorum {
            self.cluster.turns.end_all();
            self.store.propagation.allow_deferring(false);
        }
        if let Some(epoch) = status.led_epoch
            && self.status.led_epoch != Some(epoch)
        {
            self.clients.sessions.begin_epoch(epoch);
        }
        if self.status.primary != status.primary || self.store.is_replica != status.is_replica {
            self.change_role(&status);
        }
        // `CONFIG GET` and `CONFIG REWRITE` show the present role, and not the one of the start.
        self.config.replicaof.0.clone_from(&status.primary);
        self.config.quorum_voters.0 = status.quorum_voters.into();
        self.config.quorum_group.0 = status.quorum_group;

        for holder in [Holder::Failover, Holder::Shutdown, Holder::SlowReplica, Holder::Waking] {
            match (self.status.pauses.contains(&holder), status.pauses.contains(&holder)) {
                (false, true) => self.pause_begin(holder, i64::MAX, true),
                (true, false) => self.pause_end(holder),
                (true, true) | (false, false) => {}
            }
        }
        if self.conditions.any(Conditions::AWAITS_SUCCESSOR) && !status.conditions.any(Conditions::AWAITS_SUCCESSOR) {
            self.clients.actions.push_back(Action::ResumePostponed);
        }
        self.conditions.replace(Conditions::OF_STATUS, status.conditions);
        self.freeze_while_paused();
        let begins_handover = status.hands_over && !self.status.hands_over;
        self.status = status;
        crate::engine::core::footprints::choose_recording(&mut self.store, &self.status, &self.config);
        if begins_handover {
            self.store.propagation.append_deferred_messages();
            self.announce_subscribers();
        }
    }

    /// The server has another role or another primary. Clients that rely on the old one are sent away.
    fn change_role(&mut self, status: &Status) {
        let was_replica = self.store.is_replica;
        if status.is_replica && !was_replica {
            if self.is_cluster() && self.status.leads_quorum {
                let is_planned = self.status.hands_over && status.pauses.contains(&Holder::Failover);
                self.cluster.succession.begin(self.clock.steady_ms, is_planned);
            }
            self.move_sessions(&status.replication_id);
            self.message_log = MessageLog::default();
            if self.config.close_clients_on_demotion {
                self.clients.dismiss_clients();
            }
        }
        if status.is_replica {
            self.dismiss_blocked();
        }
        if status.is_replica != was_replica {
            self.dismiss_sentinels();
        }
        if was_replica && !status.is_replica {
            self.stats.promotions += 1;
            self.scripts.forget_offers();
            // A primary expires all its keys anyway.
            self.store.forget_own_expiring(..);
        }
        self.store.is_replica = status.is_replica;
        if status.is_replica != was_replica {
            self.expect_subscribers();
        }
    }
}
