//! `rekindle restore`: brings the data of a backup, an append-only file or an archive into a folder or into running
//! servers.
//!
//! ```text
//!   files.rs, cluster_backup.rs, an archive ─► source.rs ── one part for each shard ─► folder.rs   one dump.rdb
//!                                                           (part.rs)               └► live/       ordinary writes
//! ```
//! The source is only read, and all of it is read before anything is written.
//!
//! Each part imports only those above it, which `tests/tidy.rs` checks.
//!
//! | part | owns |
//! |---|---|
//! | `slots.rs` | the slots that `--slots` chooses |
//! | `databases.rs` | the databases that `--db` chooses, and their counts of keys |
//! | `arguments.rs` | the command's arguments |
//! | `cluster_backup.rs` | the folder of a cluster's backup, and its `nodes.json` |
//! | `error/` | why a restore fails, and why a running target does not take the data |
//! | `part.rs` | the data of one shard in memory: choosing keys, moving expiries, joining shards |
//! | `applications.rs` | the applications among the source's users, whose passwords never return |
//! | `files.rs` | an RDB file or an append-only file as a source |
//! | `source.rs` | each kind of source, read one shard after the other |
//! | `folder.rs` | a restore into a folder |
//! | `live/` | a restore into running servers |
//! | `fuzz.rs` | the fuzz target |

mod applications;
mod arguments;
mod cluster_backup;
mod databases;
mod error;
mod files;
mod folder;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod live;
mod part;
pub(crate) mod slots;
mod source;

pub use arguments::Options;

use arguments::complete;
use std::path::Path;
use std::process::ExitCode;

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    client::tool::run_completed(args, 1, complete, |options: &Options| {
        // A mistyped scheme must not become the name of a folder, with a password in it.
        if options.into_group || options.into.contains("://") {
            // Hide the arguments from the list of processes, since they may have a password.
            if sys::title::prepare() {
                sys::title::set("rekindle restore");
            }
            live::restore(options)
        } else {
            folder::restore(Path::new(&options.into), options)
        }
        .map(|()| 0)
    })
}
