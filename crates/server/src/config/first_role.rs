//! The role that a mounted configuration file gave before a failover changed it.
//!
//! A replica that is alone with such a file records its promotion there. Another container that mounts the file later
//! would start as a second primary. So the file keeps its first role in a comment, and gets it back once it is shared.

use base::config_file::{Line, Text};
use datafiles::disk::RealDisk;
use datafiles::{files, mounted};
use options::Config;
use options::values::{OptionValue, ReplicaOf};
use persist::Disk;
use std::path::Path;
use std::sync::OnceLock;

const COMMENT: &str = "# Before the first failover: ";
const NO_PRIMARY: &str = "replicaof no one";

/// The role with which this process has started. It is set only if the file is mounted.
static AT_START: OnceLock<ReplicaOf> = OnceLock::new();

/// Makes the server a replica again, if it shares a file that records the promotion of another process.
///
/// # Errors
/// A message for the operator, if the file cannot be read or its comment is invalid.
pub fn restore(config: &mut Config) -> Result<(), String> {
    if !mounted::is_mounted() {
        return Ok(());
    }

    if let Some(path) = config.file.clone()
        && config.replicaof.0.is_none()
        && mounted::is_shared()
    {
        let bytes = RealDisk.read(path.as_ref()).map_err(|e| format!("Can't read the config file {path}: {e}"))?;
        take_back(&Text::new(&bytes), path.as_ref(), config)?;
    }

    AT_START.get_or_init(|| config.replicaof.clone());
    Ok(())
}

fn take_back(text: &Text, path: &Path, config: &mut Config) -> Result<(), String> {
    let Some(first) = text.lines().find_map(role_in_comment) else { return Ok(()) };
    let loaded = config.load(first, &mut |_| Ok(Vec::new()));
    loaded.map_err(|error| format!("In {}, after '{COMMENT}':\n{error}", path.display()))?;
    if config.replicaof.0.is_none() {
        return Ok(());
    }

    // The next start may be the first of all containers. If this mount is read-only, the comment serves again.
    let others = text.lines().filter(|line| !is_role(*line) && role_in_comment(*line).is_none());
    _ = files::replace(path, &text.with_lines(others.map(|line| line.bytes).chain([first])));
    Ok(())
}

/// Adds the comment to a rewritten file, when that first records another role than the one of the start.
pub fn keep(rewritten: Vec<u8>, config: &Config) -> Vec<u8> {
    let Some(at_start) = AT_START.get() else { return rewritten };
    let text = Text::new(&rewritten);
    if *at_start == config.replicaof || text.lines().any(|line| role_in_comment(line).is_some()) {
        return rewritten;
    }

    let role = at_start.lines("replicaof").pop().unwrap_or_else(|| NO_PRIMARY.into());
    let comment = format!("{COMMENT}{role}");
    text.with_lines(text.lines().map(|line| line.bytes).chain([comment.as_bytes()]))
}

fn is_role(line: Line) -> bool {
    matches!(&line.keyword(0)[..], b"replicaof" | b"slaveof")
}

fn role_in_comment(line: Line<'_>) -> Option<&[u8]> {
    line.content().strip_prefix(COMMENT.as_bytes()).filter(|rest| is_role(Line::new(rest)))
}
