//! What commands leave for the server to do after the batch, since they themselves have no sockets, files or threads.

use crate::clients::ClientKey;
use options::Hook;
use options::values::ShutdownMode;

/// Work that a command leaves for the server, which does it after the batch, in this order: the one queue for what has to wait.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Close this client at once.
    Close(ClientKey),
    /// Send this client's replies, then close it.
    CloseAfterReply(ClientKey),
    /// This client is no longer blocked: go on with the requests it has sent meanwhile.
    Resume(ClientKey),
    /// This replica has sent a command that is answered, and an answer would spoil its stream: close it.
    CloseReplica(ClientKey, &'static str),
    /// The primary's stream holds what no replication stream may hold: the link cannot go on. The text says what it is.
    StreamBroken(ClientKey, String),
    /// This client has sent more than `client-query-buffer-limit` without having it run: close it.
    CloseForInput(ClientKey),
    /// This client's replies have passed the hard limit of `client-output-buffer-limit`: close it without sending them.
    CloseForOutput(ClientKey),
    /// All data is gone by FLUSHALL: the file that is there is out of date.
    Flushed,
    /// A pause has ended: go on with all clients that it held back.
    ResumePostponed,
    /// Tell the operator this.
    Warn(String),
    /// Log this at the level `notice`.
    Notice(String),
    /// Shared options have changed: give the member and the cluster their settings again.
    Reconfigure,
    /// A script wants this logged, at a level from 0 (debug) to 3 (warning).
    Log(u8, String),
    /// This client has become a replica: its connection is fed from the log now.
    FeedReplica(ClientKey),
    /// Tell our primary at once how far we are.
    Acknowledge,
    /// Our primary's heartbeat was run. It was written at this time of the primary's clock, Unix milliseconds.
    Heartbeat(i64),
    /// Ask the replicas how far they are; while writes wait, that waits too.
    AskReplicas,
    /// The stream now has commands that old replicas do not know.
    WarnOfOldReplicas(base::kind::Feature),
    /// A client has published a message: the other nodes of the cluster, or of the shard, are to get it.
    Publish {
        /// Whether the channel is a shard channel.
        sharded: bool,
        /// The channel.
        channel: Box<[u8]>,
        /// The message.
        message: Box<[u8]>,
    },
    /// Save in the background.
    Save,
    /// Load the append-only file again and answer this client (`DEBUG LOADAOF`).
    ReloadAof(ClientKey),
    /// Stop the server.
    Stop(ShutdownMode),
    /// A setting with this hook has changed.
    SettingChanged(Hook),
    /// Sleep, when the connections that were to be closed are closed (`DEBUG SLEEP`).
    Sleep(std::time::Duration),
}

impl Action {
    /// Whom it is about.
    pub(crate) fn client(&self) -> Option<ClientKey> {
        match self {
            Self::Close(key)
            | Self::CloseAfterReply(key)
            | Self::Resume(key)
            | Self::CloseReplica(key, _)
            | Self::StreamBroken(key, _)
            | Self::CloseForInput(key)
            | Self::CloseForOutput(key)
            | Self::ReloadAof(key)
            | Self::FeedReplica(key) => Some(*key),
            Self::Flushed | Self::ResumePostponed | Self::Warn(_) | Self::Log(..) | Self::Acknowledge => None,
            Self::Heartbeat(_)
            | Self::Notice(_)
            | Self::Reconfigure
            | Self::AskReplicas
            | Self::WarnOfOldReplicas(_)
            | Self::Publish { .. }
            | Self::Save
            | Self::Stop(_)
            | Self::SettingChanged(_)
            | Self::Sleep(_) => None,
        }
    }
}
