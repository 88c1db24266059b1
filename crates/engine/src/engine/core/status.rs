//! The server's role and what it may do, as the engine is told by `Engine::apply`. The engine decides none of it.

use super::{Conditions, Core};
use crate::clients::pause::Holder;
use crate::error::{self, Error};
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

impl Core {
    /// The status that was last applied.
    pub fn status(&self) -> &Status {
        &self.status
    }
}
