//! What a reply on a link will answer.

use crate::api::Reply;
use crate::view::instance::InstanceId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    /// A command whose reply is ignored, since its effect shows elsewhere.
    Nothing,
    Auth,
    /// `AUTH` on a connection that is in use.
    NewLogin,
    /// The `INFO` that tells the `group-name`.
    Group,
    /// A command of the transaction that changes a server's role.
    RoleChange(&'static str),
    Ping,
    Subscribe,
    Info(InstanceId),
    Publish(InstanceId),
    /// The question to a peer whether the primary is down. It asks for a vote in this epoch, unless that is 0.
    PrimaryDown(InstanceId, u64),
    /// Another sentinel's run id.
    Identity,
    /// `CLIENT PAUSE` before a handover.
    Pause(InstanceId),
    /// `FAILOVER TO`.
    HandOver(InstanceId),
}

impl Asked {
    /// Whether a reply can answer this command: it is an error, or has the one shape that the command returns.
    pub(super) fn accepts(self, reply: &Reply) -> bool {
        let shape = match self {
            Asked::Nothing | Asked::Auth | Asked::NewLogin | Asked::RoleChange(_) | Asked::Subscribe => true,
            Asked::Ping | Asked::Pause(_) | Asked::HandOver(_) => matches!(reply, Reply::Status(_)),
            Asked::Info(_) | Asked::Group | Asked::Identity => matches!(reply, Reply::Bulk(_)),
            Asked::Publish(_) => matches!(reply, Reply::Int(_)),
            Asked::PrimaryDown(_, _) => matches!(reply, Reply::Array(_)),
        };
        shape || matches!(reply, Reply::Error(_))
    }

    pub(super) fn command(self) -> &'static str {
        match self {
            Asked::Nothing => "a command",
            Asked::Auth | Asked::NewLogin => "AUTH",
            Asked::RoleChange(command) => command,
            Asked::Ping => "PING",
            Asked::Subscribe => "SUBSCRIBE",
            Asked::Info(_) | Asked::Group => "INFO",
            Asked::Publish(_) => "PUBLISH",
            Asked::PrimaryDown(_, _) => "SENTINEL is-master-down-by-addr",
            Asked::Identity => "SENTINEL MYID",
            Asked::Pause(_) => "CLIENT PAUSE",
            Asked::HandOver(_) => "FAILOVER",
        }
    }
}
