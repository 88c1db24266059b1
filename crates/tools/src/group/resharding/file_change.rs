//! The changes that `add-shard` and `remove-shard` make to the admin folder's file. No I/O.

use base::shard::ShardNumber;
use client::admin_folder::GroupFile;
use client::group::with_running_shards;
use client::shard_line::ShardLine;
use client::topology::Topology;

/// A change of one shard's line. It is applied to the present file, which another command may have changed meanwhile.
#[derive(Clone, Debug)]
pub enum FileChange {
    /// The file is outdated for this number, and needs this line, or none.
    Corrected(ShardNumber, Option<ShardLine>),
    /// The servers of this shard are running. A line without an ID marks the shard as unfinished.
    Begun(ShardLine),
    /// This shard is complete.
    Added(ShardLine),
    /// This shard has left the cluster.
    Removed(ShardLine),
}

impl FileChange {
    /// Changes the file. `topology` is the look that has led to this change.
    pub fn apply(&self, file: &mut GroupFile, topology: &Topology) {
        match self {
            Self::Corrected(_, Some(line)) => file.set_shard(line.clone()),
            Self::Corrected(number, None) => file.remove_shard(*number),
            Self::Begun(line) => {
                let mut line = present_line(file, line);
                line.id = None;
                file.set_shard(line);
            }
            Self::Added(line) => {
                *file = with_running_shards(file, topology);
                file.set_shard(present_line(file, line));
            }
            Self::Removed(line) => {
                *file = with_running_shards(file, topology);
                remove_line(file, line);
            }
        }
    }
}

/// Prefers the file's line with the same ID, since the shard may have got other machines meanwhile.
fn present_line(file: &GroupFile, line: &ShardLine) -> ShardLine {
    match file.shard(line.number()) {
        Some(listed) if listed.id.is_some() && listed.id == line.id => listed.clone(),
        Some(_) | None => line.clone(),
    }
}

/// Keeps the line of a later shard, which may have got the number while the command stalled.
fn remove_line(file: &mut GroupFile, line: &ShardLine) {
    let Some(listed) = file.shard(line.number()) else { return };

    let is_same_shard = if listed.id.is_none() { listed.overlaps(line) } else { listed.id == line.id };
    if is_same_shard {
        file.remove_shard(line.number());
    }
}
