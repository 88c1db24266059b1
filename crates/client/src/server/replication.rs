//! A server's history, its link to its primary, and its own replicas.

use super::address;
use crate::Info;
use crate::listing::Address;

/// A server's section of `INFO` on replication, apart from the commit quorum.
#[derive(Clone, Debug)]
pub struct Replication {
    /// The replication ID.
    pub id: String,
    /// The replication ID before the last fork, if there was one.
    pub previous_id: Option<String>,
    /// The offset of the end of the stream.
    pub offset: u64,
    /// On a replica, the offset up to which it has applied the stream.
    pub applied_offset: u64,
    /// The server that this one replicates from.
    pub source: Option<Address>,
    /// The link to that server. On a primary it is down.
    pub link: LinkState,
    /// Whole seconds since that link has carried anything.
    pub idle_s: Option<u64>,
    /// The bytes that a running full sync has received.
    pub synced_bytes: u64,
    /// The last full sync of this replica.
    pub last_full_sync: Option<FullSync>,
    /// A replica's `replica-priority`.
    pub priority: Option<u64>,
    /// A replica accepts writes.
    pub is_writable: bool,
    /// A primary is running `FAILOVER`.
    pub is_handing_over: bool,
    /// The replicas at which a client could connect.
    pub replicas: Vec<Replica>,
    /// The number of all replicas, which includes tools that copy the server.
    pub connected_replicas: u64,
    /// The size of the backlog in memory.
    pub backlog_bytes: u64,
    /// How fast the stream grows. Only Rekindle reports it.
    pub written_bytes_per_s: u64,
}

/// Whether writes flow over a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// The link is up.
    Up,
    /// A full sync is running.
    Syncing,
    /// The link is down, or neither end has reported that it is up.
    Down,
}

/// A full sync that has ended.
#[derive(Clone, Debug)]
pub struct FullSync {
    /// Why it was needed, as one word.
    pub reason: String,
    /// Its size.
    pub bytes: u64,
    /// Its duration.
    pub took_ms: u64,
}

/// A replica as its primary lists it. The three lags are known only once it is online.
#[derive(Clone, Debug)]
pub struct Replica {
    /// The address that the replica announces.
    pub address: Address,
    /// The replica has finished its full sync.
    pub is_online: bool,
    /// Bytes that the replica has not acknowledged.
    pub lag_bytes: Option<u64>,
    /// The age of the replica's data.
    pub lag_ms: Option<u64>,
    /// Whole seconds since the replica's last acknowledgement.
    pub silent_s: Option<u64>,
    /// The rate of the link. Only Rekindle reports it.
    pub link_bytes_per_s: u64,
}

impl Replication {
    pub(super) fn of(info: &Info) -> Self {
        let (history, offset) = (info.history(), info.count("master_repl_offset"));
        let replica = |(_, field)| {
            let part = |name| info.part(field, name);
            let is_online = part("state") == "online";
            let number = |name| part(name).parse::<u64>().ok().filter(|_| is_online);
            Some(Replica {
                address: address(part("ip"), part("port"))?,
                is_online,
                lag_bytes: number("offset").map(|own| offset.saturating_sub(own)),
                lag_ms: number("lag_ms"),
                silent_s: number("lag"),
                link_bytes_per_s: part("link_bytes_per_sec").parse().unwrap_or(0),
            })
        };
        Self {
            id: history.id.into(),
            previous_id: history.previous_id.bytes().any(|digit| digit != b'0').then(|| history.previous_id.into()),
            offset,
            applied_offset: info.count("slave_repl_offset"),
            source: address(info.get("master_host"), info.get("master_port")),
            link: match info.get("master_link_status") {
                "up" => LinkState::Up,
                _ if info.is_on("master_sync_in_progress") => LinkState::Syncing,
                _ => LinkState::Down,
            },
            idle_s: info.get("master_last_io_seconds_ago").parse().ok(),
            synced_bytes: info.count("master_sync_read_bytes"),
            last_full_sync: info.text("master_sync_last_reason").map(|reason| FullSync {
                reason,
                bytes: info.count("master_sync_last_bytes"),
                took_ms: info.count("master_sync_last_duration_ms"),
            }),
            priority: info.get("slave_priority").parse().ok(),
            is_writable: info.flag("slave_read_only") == Some(false),
            is_handing_over: !["", "no-failover"].contains(&info.get("master_failover_state")),
            replicas: info.numbered("slave").filter_map(replica).collect(),
            connected_replicas: info.count("connected_slaves"),
            backlog_bytes: info.count("repl_backlog_size"),
            written_bytes_per_s: info.count("repl_write_bytes_per_sec"),
        }
    }
}
