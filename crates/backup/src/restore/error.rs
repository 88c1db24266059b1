//! Why a restore fails.

use super::cluster_backup::BackupError;
use super::live::LiveError;
use crate::archive::recover::ArchiveError;
use crate::tool::ToolError;
use aof::AofError;
use std::fmt;
use std::path::PathBuf;

#[derive(Debug)]
pub enum RestoreError {
    /// A file cannot be read or written.
    Tool(ToolError),
    Archive(ArchiveError),
    /// This `nodes.json` does not describe a whole backup.
    Backup(PathBuf, BackupError),
    /// The running target refuses, or is not there.
    Live(LiveError),
    /// The source does not cover these ranges of the chosen slots.
    LacksSlots(String),
    /// The source has no key in these ranges of the chosen slots.
    EmptySlots(String),
    /// The arguments do not fit together, for this reason.
    Usage(String),
    /// The data has shared users or options, as these words say, and nobody has said whether to restore them.
    Undecided(String),
    /// The libraries of several shards cannot be loaded together, for this reason.
    Functions(String),
    /// The shared entries of several shards do not fit into one table.
    TooMuchShared,
}

impl From<ToolError> for RestoreError {
    fn from(error: ToolError) -> Self {
        Self::Tool(error)
    }
}

impl From<AofError> for RestoreError {
    fn from(error: AofError) -> Self {
        Self::Tool(error.into())
    }
}

impl From<ArchiveError> for RestoreError {
    fn from(error: ArchiveError) -> Self {
        Self::Archive(error)
    }
}

impl From<LiveError> for RestoreError {
    fn from(error: LiveError) -> Self {
        Self::Live(error)
    }
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tool(error) => error.fmt(f),
            Self::Archive(error) => error.fmt(f),
            Self::Backup(path, error) => write!(f, "{}: {error}", path.display()),
            Self::Live(error) => error.fmt(f),
            Self::LacksSlots(ranges) => write!(f, "the source lacks the slots {ranges}. Leave them out of --slots"),
            Self::EmptySlots(ranges) => write!(
                f,
                "the source has no key in the slots {ranges}, so nothing was changed. It may be from another shard, \
                 or from after the loss: --to chooses an earlier moment. To restore anyway, add --keys '*'",
            ),
            Self::Usage(text) => f.write_str(text),
            Self::Undecided(what) => {
                write!(f, "the data has {what}: --with-shared brings them back, and --without-shared leaves them out")
            }
            Self::Functions(why) => write!(
                f,
                "the shards' libraries of functions conflict: {why}. --keys '*' restores the keys without them"
            ),
            Self::TooMuchShared => {
                f.write_str("the shards' shared users and options together are more than a server can hold")
            }
        }
    }
}
