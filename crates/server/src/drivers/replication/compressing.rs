//! Which links are compressed, and how a change of `repl-compression` or of the zone reaches the links that are open.

use crate::dispatch::Context;
use crate::os::log::log;
use compression::Framing;
use options::Config;
use options::values::ReplCompression;
use repl::ReplicaId;

/// What a replica has said about itself in its handshake, as far as an option can change it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Announced {
    pub zone: String,
    pub reads_zstd: bool,
}

impl Announced {
    pub fn of(config: &Config) -> Self {
        Self { zone: config.zone(), reads_zstd: config.repl_compression != ReplCompression::No }
    }

    /// Whether the link must be made anew, so that the primary learns of a change. A zone matters only to a commit quorum and to compression.
    pub fn is_outdated(&self, cx: &Context) -> bool {
        let now = Self::of(cx.engine.config());
        now.reads_zstd != self.reads_zstd
            || now.zone != self.zone && (now.reads_zstd || cx.membership.group().is_some())
    }
}

/// How a replica's stream is compressed under the present options, if it is.
pub(super) fn framing_for(cx: &Context, replica: ReplicaId) -> Option<Framing> {
    let (config, contact) = (cx.engine.config(), cx.membership.replicas().contact(replica)?);
    if config.repl_compression == ReplCompression::No || !contact.capabilities.zstd {
        return None;
    }
    // Traffic within a zone is fast and free.
    let is_in_zone = !contact.zone.is_empty() && contact.zone == config.zone();
    if contact.site() == config.site.0 && (is_in_zone || config.repl_compression == ReplCompression::Sites) {
        return None;
    }
    Some(if contact.capabilities.zstd_pieces { Framing::Pieces } else { Framing::Frames })
}

/// Disconnects a replica whose compression is no longer what the options say, if it can resume from the backlog. Only one is disconnected
/// each second, so that a commit quorum keeps its majority.
pub(super) fn reconnect_outdated_replica(cx: &mut Context) {
    let resumes_from = cx.membership.offset().saturating_sub(cx.engine.config().repl_backlog_size.get() as u64 / 2);
    let replicas = cx.membership.replicas();
    let is_outdated = |replica| {
        replicas.contact(replica).is_some_and(|contact| contact.is_compressed != framing_for(cx, replica).is_some())
    };
    let found = replicas.iter().find(|(replica, progress)| progress.has_all(resumes_from) && is_outdated(*replica));
    let Some((replica, _)) = found else { return };
    if let Some(id) = super::conn_of(cx, replica) {
        let name = replicas.name(replica);
        log!(Notice, "Disconnecting replica {name}, so that it resumes with the new repl-compression or zone");
        cx.close(id);
    }
}
