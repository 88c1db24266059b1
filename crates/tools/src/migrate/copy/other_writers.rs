//! Keeps applications from writing to the target of an unfinished copy. The comparison would undo their writes.
//!
//! Rekindle refuses them under the option `migration-lock`. A group shares that option, so there it outlasts a failover and a restart.
//! If another target has lost it, the copy does not continue.
//!
//! Redis and Valkey have no such lock. The marker then has a count of the writes that the tool has not sent, and the
//! copy does not continue if that count has changed or is lost. The count misses another client's `RESTORE` and `UNLINK`.

use super::keys::Pair;
use super::marker::{self, Marker};
use super::store::{Shard, Store};
use crate::migrate::node::Node;
use crate::migrate::{Halt, say};
use client::topology::Product;
use spec::{Flags, SPECS};
use std::time::Duration;

/// The marker's field, with [`LOCKED`] or with the word `RUN_ID:COUNT` for each of the target's primaries.
const FIELD: &str = "other-writes";
const LOCKED: &str = "locked";
const OPTION: &[u8] = b"migration-lock";
/// The tool sends these in pipelines, so after an interruption nobody knows how many have run.
const UNCOUNTED_COMMANDS: [&str; 3] = ["restore", "unlink", "function|restore"];

/// Whether each primary of the target has the lock. Fails if the user may not use it.
pub fn can_lock(to: &mut Store) -> Result<bool, Halt> {
    for shard in &mut to.shards {
        if shard.report().product().0 != Product::Rekindle {
            return Ok(false);
        }

        // Outside a group, `INFO` shows the option only while it is set.
        let has_option = match shard.try_call("config|get", &[OPTION])? {
            Ok(reply) => !reply.pairs().is_empty(),
            Err(refusal) if refusal.missing_rule().is_none() => false,
            Err(_) => return Err(lack_of_rights(shard)),
        };
        if !has_option {
            return Ok(false);
        }

        // The option has no such value, and the transaction is empty. So these commands change nothing.
        let may_set =
            !shard.try_call("config|set", &[OPTION, b"probe"])?.is_err_and(|refusal| refusal.denies_command());
        if !may_set || shard.try_call("multi", &[])?.is_err() || shard.try_call("exec", &[])?.is_err() {
            return Err(lack_of_rights(shard));
        }
    }
    Ok(true)
}

fn lack_of_rights(shard: &Shard) -> Halt {
    Halt::Refused(format!(
        "the tool must keep other writers off {}, since the copy would undo their writes. \
         For that its user there needs +config|get +config|set +multi +exec",
        shard.node
    ))
}

fn set_lock(to: &mut Store, value: &str) -> Result<(), Halt> {
    to.shards.iter_mut().try_for_each(|shard| shard.call("config|set", &[OPTION, value.as_bytes()]).map(drop))
}

/// Locks the target, or notes its counts, and places the marker. Returns new sessions with both sides.
pub fn begin(marker: &mut Marker, from: &Node, to: &Node, timeout: Duration) -> Result<Pair, Halt> {
    let mut pair = Pair::open(from, to, timeout)?;
    if !can_lock(&mut pair.to)? {
        say(&format!(
            "Warning: {to} cannot refuse other writers. Keep them off it: after a write the copy cannot finish."
        ));
        let counts = counts(&mut pair.to)?;
        return place(marker, &counts, from, to, timeout);
    }

    let placed = set_lock(&mut pair.to, "yes").and_then(|()| place(marker, LOCKED, from, to, timeout));
    // The marker may have arrived although its reply has not.
    if placed.is_err() && Marker::field(&mut pair.to, FIELD).is_ok_and(|noted| noted.is_empty()) && !marker.is_resumed {
        set_lock(&mut pair.to, "no")?;
    }
    placed
}

fn place(marker: &mut Marker, guard: &str, from: &Node, to: &Node, timeout: Duration) -> Result<Pair, Halt> {
    // A client may have written since the checks.
    let mut pair = Pair::open(from, to, timeout)?;
    Marker::read(&mut pair.to, from)?;
    refuse(&mut pair.to)?;

    marker.place(&pair.from, &mut pair.to, (FIELD, guard))?;
    Ok(pair)
}

/// Removes the marker and lifts the lock in one transaction, so that an interruption leaves both or neither.
pub fn end(to: &mut Store) -> Result<(), Halt> {
    if !to.shards.iter().any(|shard| shard.report().server.has_migration_lock == Some(true)) {
        return Marker::remove(to);
    }

    let owner = to.owner(0, marker::KEY.as_bytes())?;
    owner.call("multi", &[])?;
    owner.call("unlink", &[marker::KEY.as_bytes()])?;
    owner.call("config|set", &[OPTION, b"no"])?;
    owner.call("exec", &[])?;

    // The other shards of a group would follow a moment later, and those of a plain cluster never.
    set_lock(to, "no")
}

/// The word `RUN_ID:COUNT` of each primary.
fn counts(to: &mut Store) -> Result<String, Halt> {
    let own_writes = Marker::count_of_writes(to)?;
    let owner = to.owner(0, marker::KEY.as_bytes())?.first_slot();

    let mut words = Vec::new();
    for shard in &mut to.shards {
        let own = if shard.first_slot() == owner { own_writes } else { 0 };
        let count = count_writes(shard)?.wrapping_sub(own);
        words.push(format!("{}:{count}", shard.run_id()));
    }
    words.sort();
    Ok(words.join(" "))
}

fn count_writes(shard: &mut Shard) -> Result<u64, Halt> {
    let info = client::Info::of(&shard.call("info", &[b"commandstats"])?);
    let counted = SPECS.iter().filter(|spec| spec.flags.has(Flags::WRITE) && !UNCOUNTED_COMMANDS.contains(&spec.name));
    Ok(counted
        .map(|spec| info.part(&format!("cmdstat_{}", spec.name), "calls").parse().unwrap_or(0))
        .fold(0, u64::saturating_add))
}

/// Refuses a target to which clients may have written since the marker was placed.
pub fn refuse(to: &mut Store) -> Result<(), Halt> {
    let finding = match Marker::field(to, FIELD)?.as_str() {
        "" => return Ok(()),
        LOCKED => {
            let is_unlocked = |shard: &&Shard| shard.report().server.has_migration_lock != Some(true);
            let Some(shard) = to.shards.iter().find(is_unlocked) else { return Ok(()) };
            format!("{} has lost its migration-lock, so clients may have written to it", shard.node)
        }
        noted if noted == counts(to)? => return Ok(()),
        noted => match to.shards.iter().find(|shard| !noted.contains(shard.run_id())) {
            Some(shard) => format!("{} has restarted or failed over, so clients may have written to it", shard.node),
            None => "clients have written to TO".to_owned(),
        },
    };

    Err(Halt::Refused(format!(
        "{finding} during the move, and finishing it would undo their writes. Stop them, and save what you need. \
         Then send TO the command hdel {} {FIELD}, and repeat this command",
        marker::KEY
    )))
}
