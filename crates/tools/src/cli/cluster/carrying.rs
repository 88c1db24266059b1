//! Moves a key over the tool's own connections, for a source whose `MIGRATE` cannot reach the cluster.

use super::node::Link;
use super::{ClusterOptions, Failure, Result};
use resp::Value;

/// How often a key is copied before the tool gives up on a source whose clients keep changing it.
const ATTEMPTS_MAX: usize = 10;

/// Like `MIGRATE`, it deletes at the source only the value that the target has acknowledged.
pub fn carry(source: &mut Link, target: &mut Link, key: &[u8], options: &ClusterOptions) -> Result {
    for attempt in 0..ATTEMPTS_MAX {
        let has_stale_copy = attempt > 0;
        source.call(&[b"WATCH", key])?;
        let ttl_ms = source.call(&[b"PTTL", key])?.as_int().ok_or_else(|| source.puzzled_by("PTTL"))?;
        let payload = source.call(&[b"DUMP", key])?;

        let Some(payload) = payload.as_bytes() else {
            if has_stale_copy {
                target.call(&[b"DEL", key])?;
            }
            return source.run("UNWATCH").map(drop);
        };

        // For `RESTORE`, 0 means no expiry.
        let ttl_ms = if ttl_ms < 0 { 0 } else { ttl_ms.max(1) }.to_string();
        let mut words = vec![b"RESTORE", key, ttl_ms.as_bytes(), payload];
        if options.replaces || has_stale_copy {
            words.push(b"REPLACE");
        }
        target.call(&words)?;

        if finish_if_unchanged(source, key, options.copies)? {
            return Ok(());
        }
    }
    Err(Failure::Finding(format!(
        "[ERR] The key {} keeps changing on {}. Stop its writers, and import again with --cluster-replace.",
        base::text::quoted(key),
        source.address
    )))
}

/// Returns whether the watched key is still what was copied. In that case it is deleted, unless it `stays`.
fn finish_if_unchanged(source: &mut Link, key: &[u8], stays: bool) -> Result<bool> {
    source.run("MULTI")?;
    if !stays {
        source.call(&[b"DEL", key])?;
    }

    let Value::Array(replies) = source.run("EXEC")? else { return Ok(false) };
    for reply in replies {
        source.checked(reply)?;
    }
    Ok(true)
}
