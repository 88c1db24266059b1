//! Notices applications that write to the target of an unfinished copy. The comparison would undo their writes.
//!
//! The marker has a count of the commands that the tool never sends. So this misses a writer that sends only the
//! tool's own commands, and any writes before a failover or a restart of the target.

use super::marker::{self, Marker};
use super::store::{Shard, Store};
use crate::migrate::Halt;
use spec::{Flags, SPECS};

/// The marker's field, with the word `RUN_ID:COUNT` for each of the target's primaries.
const FIELD: &str = "other-writes";
const OWN_COMMANDS: [&str; 4] = ["restore", "unlink", "hset", "function|restore"];

/// Stores the present counts in the marker.
pub fn note(to: &mut Store) -> Result<(), Halt> {
    let mut words = Vec::new();
    for shard in &mut to.shards {
        let count = count_writes(shard)?;
        words.push(format!("{}:{count}", shard.run_id()));
    }
    Marker::note(to, FIELD, Some(words.join(" ").as_bytes()))
}

/// Refuses a target on which a count has risen since it was noted.
pub fn refuse(to: &mut Store) -> Result<(), Halt> {
    let noted = Marker::field(to, FIELD)?;

    for shard in &mut to.shards {
        let prefix = format!("{}:", shard.run_id());
        let Some(before) = noted.split(' ').find_map(|word| word.strip_prefix(&prefix)?.parse::<u64>().ok()) else {
            continue;
        };

        if count_writes(shard)? > before {
            return Err(Halt::Refused(format!(
                "clients have written to {} during the move, and finishing it would undo their writes. Stop them, and \
                 save what you need. Then run rekindle cli hdel {} {FIELD}, and repeat this command",
                shard.node,
                marker::KEY
            )));
        }
    }
    Ok(())
}

fn count_writes(shard: &mut Shard) -> Result<u64, Halt> {
    let info = client::Info::of(&shard.call("info", &[b"commandstats"])?);
    let others = SPECS.iter().filter(|spec| spec.flags.has(Flags::WRITE) && !OWN_COMMANDS.contains(&spec.name));
    Ok(others
        .map(|spec| info.part(&format!("cmdstat_{}", spec.name), "calls").parse().unwrap_or(0))
        .fold(0, u64::saturating_add))
}
