//! Why a restore fails.

pub mod live;

use super::cluster_backup::BackupError;
use crate::archive::recover::ArchiveError;
use crate::tool::ToolError;
use aof::AofError;
use live::LiveError;
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// A file cannot be read or written.
    #[error("{0}")]
    Tool(#[from] ToolError),
    #[error("{0}")]
    Archive(#[from] ArchiveError),
    /// This `nodes.json` does not describe a whole backup.
    #[error("{}: {}", .0.display(), .1)]
    Backup(PathBuf, BackupError),
    /// The running target refuses the data, or cannot be reached.
    #[error("{0}")]
    Live(#[from] LiveError),
    /// The source does not cover these ranges of the chosen slots.
    #[error("the source lacks the slots {0}. Leave them out of --slots")]
    LacksSlots(String),
    /// The source has no key in these ranges of the chosen slots.
    #[error(
        "the source has no key in the slots {0}, so nothing was changed. It may be from another shard, \
         or from after the loss: --to chooses an earlier moment. To restore anyway, add --keys '*'"
    )]
    EmptySlots(String),
    /// The arguments do not fit together, for this reason.
    #[error("{0}")]
    Usage(String),
    /// The data has shared users or options, which the text counts, and the operator has not said whether to restore
    /// them.
    #[error("the data has {0}: --with-shared brings them back, and --without-shared leaves them out")]
    Undecided(String),
    /// The libraries of several shards cannot be loaded together, for this reason.
    #[error("the shards' libraries of functions conflict: {0}. --keys '*' restores the keys without them")]
    Functions(String),
    /// The shared entries of several shards do not fit into one table.
    #[error("the shards' shared users and options together are more than a server can hold")]
    TooMuchShared,
}

impl From<AofError> for RestoreError {
    fn from(error: AofError) -> Self {
        Self::Tool(error.into())
    }
}
