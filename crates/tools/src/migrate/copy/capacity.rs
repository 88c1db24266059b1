//! Whether the target can take a copy: the rights on both sides, the target's memory, and its limit on a payload. Nothing is changed.

use super::keys::Pair;
use super::store::{Shard, Store};
use crate::migrate::Halt;
use base::text::quoted;
use client::Pipeline;
use client::Refusal;
use client::reply::text;
use client::tool::size;
use resp::Value;

/// No server has this key.
const UNUSED_KEY: &[u8] = b"rekindle-migrate:probe";

/// Fails if a user may not run a command that the copy needs, or a server lacks one.
pub fn check_rights(pair: &mut Pair, is_resumed: bool) -> Result<(), Halt> {
    for shard in &mut pair.from.shards {
        require(shard, "dump", &[UNUSED_KEY])?;
        require(shard, "pexpiretime", &[UNUSED_KEY])?;
    }
    for shard in &mut pair.to.shards {
        // The payload is empty, and the last field lacks its value.
        require(shard, "restore", &[UNUSED_KEY, b"0", b""])?;
        // A resumed copy has sent `HSET` before, and would take this one for a client's write.
        if !is_resumed {
            require(shard, "hset", &[UNUSED_KEY, b"a", b"1", b"b"])?;
        }
        require(shard, "unlink", &[UNUSED_KEY])?;
    }
    super::other_writers::can_lock(&mut pair.to).map(drop)
}

fn require(shard: &mut Shard, command: &'static str, args: &[&[u8]]) -> Result<(), Halt> {
    match shard.try_call(command, args)? {
        Err(refusal) if refusal.denies_command() => Err(Halt::Failed(shard.node.blame(&refusal.into()))),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// The memory of a shard's keys, in bytes.
fn data_bytes(shard: &Shard) -> u64 {
    let others = ["used_memory_startup", "mem_clients_normal", "mem_total_replication_buffers", "mem_aof_buffer"];
    let count = |field| shard.report().count(field);
    others.into_iter().map(count).fold(count("used_memory"), u64::saturating_sub)
}

/// Names a shard of the target whose `maxmemory` or memory is below its part of the source's data. Keys are taken to be spread evenly over the slots.
pub fn lack_of_memory(from: &Store, to: &Store) -> Option<String> {
    for shard in &to.shards {
        let needed = from.shards.iter().map(|old| data_bytes(old) as f64 * old.overlap_with(shard)).sum::<f64>() as u64;
        let memory = &shard.report().server.memory;
        let ceiling = format!("{} has", memory.ceiling_name());
        let limits = [
            ("maxmemory is", shard.report().count("maxmemory"), ", which CONFIG SET maxmemory SIZE raises"),
            (&ceiling, memory.ceiling_bytes, ""),
        ];
        for (words, limit, cure) in limits {
            if limit > 0 && needed.saturating_add(shard.report().count("used_memory_startup")) > limit {
                let (node, needed, limit) = (&shard.node, size(needed), size(limit));
                return Some(format!("the data for {node} takes {needed} on FROM, and its {words} {limit}{cure}"));
            }
        }
    }
    None
}

/// The lowest limit on a payload that the target tells, with the name of its option.
fn payload_limit(to: &mut Store) -> Result<Option<(u64, &'static str)>, Halt> {
    let mut limits = Vec::new();
    for shard in &mut to.shards {
        for option in ["proto-max-bulk-len", "client-query-buffer-limit"] {
            let Ok(reply) = shard.try_call("config|get", &[option.as_bytes()])? else { continue };
            let bytes = reply.pairs().first().and_then(|(_, value)| text(value).parse().ok());
            limits.extend(bytes.map(|bytes| (bytes, option)));
        }
        let info = client::Info::of(&shard.call("info", &[b"clients"])?);
        limits.extend(info.request_bytes_max().map(|bytes| (bytes, "proto-max-request-len")));
    }
    Ok(limits.into_iter().min())
}

/// Fails if the payload of a key is too long for the target. A copy stops at such a key anyway, so only `--check` spends a pass on this.
pub fn check_payloads(pair: &mut Pair) -> Result<(), Halt> {
    let Some((limit, option)) = payload_limit(&mut pair.to)? else {
        crate::migrate::say(
            "Note: TO does not tell its proto-max-bulk-len, so the sizes of the values are not checked.",
        );
        return Ok(());
    };
    for (shard, db) in pair.from.parts() {
        // A payload is shorter than its key's memory.
        if data_bytes(&pair.from.shards[shard]) <= limit {
            continue;
        }
        let mut cursor = Some(b"0".to_vec());
        while let Some(current) = cursor {
            let keys;
            (keys, cursor) = pair.from.scan(shard, db, &current)?;
            let source = &mut pair.from.shards[shard];
            let usages = Pipeline::of(keys.iter().map(|key| [&b"MEMORY"[..], b"USAGE", key]));
            for (key, usage) in keys.iter().zip(source.with(|side| side.session.pipeline(&usages))?) {
                let Ok(usage) = Refusal::check("memory|usage", usage) else {
                    crate::migrate::say("Note: FROM refuses MEMORY USAGE, so the sizes of the values are not checked.");
                    return Ok(());
                };
                if usage.as_int().is_some_and(|bytes| bytes.unsigned_abs() > limit)
                    && matches!(source.call("dump", &[key])?, Value::Bulk(payload) if payload.len() as u64 > limit)
                {
                    let key = quoted(key);
                    return Err(Halt::Refused(format!(
                        "the key {key:.200} of database {db} is longer than the {option} of TO"
                    )));
                }
            }
        }
    }
    Ok(())
}
