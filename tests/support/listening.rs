//! Whether a client hears of writes that are not committed.

use crate::support::Client;
use resp::Value;
use std::io;
use std::time::Duration;

/// Each key, channel and message of the writes has this word in it.
pub const GHOST: &str = "ghost";

/// A script's clock does not advance until the script has been suspended, and has passed `busy-reply-threshold`.
pub const SUSPENSION: &str =
    "local began = redis.call('TIME')[2] repeat for i = 1, 1e5 do end until redis.call('TIME')[2] ~= began";

fn mentions_ghost(value: &Value) -> bool {
    match value {
        Value::Array(parts) | Value::Push(parts) => parts.iter().any(mentions_ghost),
        other => other.as_bytes().is_some_and(|bytes| String::from_utf8_lossy(bytes).contains(GHOST)),
    }
}

/// Reads until the client hears of the writes. The error says why it has not.
pub fn hear(client: &mut Client, limit: Duration) -> io::Result<()> {
    client.set_limit(limit);
    while !mentions_ghost(&client.try_reply()?) {}
    Ok(())
}

/// Whether the client has heard of the writes by now.
pub fn has_heard(client: &mut Client) -> bool {
    hear(client, Duration::from_millis(5)).is_ok()
}
