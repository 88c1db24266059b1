//! Replies about streams without what depends on the clock, and without the differences that COMPAT.md names.

use crate::grammars::grammar::Words;
use crate::support::show;
use resp::Value;

const LEFT_OUT: [&str; 6] = ["radix-tree-keys", "radix-tree-nodes", "seen-time", "active-time", "idle", "inactive"];

/// Fields that we show only where a stream uses the feature, with the values that Redis shows otherwise.
const UNUSED: [(&str, i64); 7] = [
    ("idmp-duration", 100),
    ("idmp-maxsize", 100),
    ("pids-tracked", 0),
    ("iids-tracked", 0),
    ("iids-added", 0),
    ("iids-duplicates", 0),
    ("nacked-count", 0),
];

pub fn essence(request: &Words, reply: &Value) -> Vec<String> {
    // The grammars ask replicas with FULL. Duplicates are not replicated, and Redis cannot reset its greatest deleted id to 0-0.
    let is_probe = request.contains(&b"FULL".to_vec());
    vec![text(reply, &request[0], is_probe)]
}

fn text(value: &Value, command: &[u8], is_probe: bool) -> String {
    let (items, kind): (Vec<&Value>, _) = match value {
        Value::Array(items) => (items.iter().collect(), "array"),
        Value::Map(pairs) => (pairs.iter().flat_map(|(name, value)| [name, value]).collect(), "map"),
        other if is_probe && other.as_bytes() == Some(b"0-1") => return show(&Value::Bulk(b"0-0".to_vec())),
        other => return show(other),
    };
    let is_left_out = |pair: &[&Value]| {
        let (Some(name), Some(value)) = (pair[0].as_bytes().and_then(|name| str::from_utf8(name).ok()), pair.get(1))
        else {
            return false;
        };
        LEFT_OUT.contains(&name)
            || (is_probe && name == "iids-duplicates")
            || UNUSED.iter().any(|(unused, n)| *unused == name && **value == Value::Int(*n))
    };
    let kept = items.chunks(2).filter(|pair| !is_left_out(pair)).flatten();
    let mut parts: Vec<String> = kept.map(|item| text(item, command, is_probe)).collect();
    // A pending entry ends with a time and a count. Of the time only counts whether it is that of a released entry.
    if let [_, .., Value::Int(time), Value::Int(_)] = items[..] {
        let is_released = match command {
            b"XINFO" => *time == 0,
            b"XPENDING" => *time == -1,
            _ => *time > 1 << 39,
        };
        parts[items.len() - 2] = is_released.to_string();
    }
    format!("{kind}[{}]", parts.join(" "))
}
