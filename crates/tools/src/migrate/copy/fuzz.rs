//! Fuzzes what a copy reads from its servers. The target `diff` has the replies of the comparison.

use super::events::Events;
use super::marker::{Marker, is_marker};
use super::{keys, store};
use crate::migrate::checks::{release, version};
use base::slots::slot_of;
use client::Admission;
use client::topology::Answer;
use resp::Value;

/// The entry of the fuzz target `migrate_copy`. The input is read as RESP, and also as lines of words, which a mutation breaks less often.
/// Each value serves as a notification, and as the reply to each command of a copy. The whole input serves as a replication stream, and as a user.
///
/// # Panics
/// If the marker would be copied, data without a marker would be overwritten, or a key would not have one owner.
pub fn fuzz_copy(data: &[u8]) {
    let mut replies = vec![Value::Bulk(data.to_vec())];
    let mut rest = data;
    while let Ok(Some((reply, len))) = resp::parse_value(rest) {
        replies.push(reply);
        rest = &rest[len..];
    }
    for line in data.split(|byte| *byte == b'\n').take(64) {
        replies.push(Value::Array(line.split(|byte| *byte == b' ').map(|word| Value::Bulk(word.to_vec())).collect()));
    }

    _ = super::retirement::Closure::parse(data);

    let events = Events::default();
    let taken = super::stream::Reader::default().take(data, &events);
    assert!(taken.unwrap_or(0) <= data.len() as u64);
    for reply in &replies {
        events.handle(reply);
        _ = client::reply::page(reply);
        if let Ok(marker) = Marker::parse(reply, "a:1".into(), true) {
            assert!(marker.is_resumed);
            _ = (marker.cursor("id:0"), marker.shard(0));
        }
    }
    for (db, keys) in events.take() {
        assert!(events.has_heard() && !keys.iter().any(|key| is_marker(db, key)));
    }
    for pair in replies.windows(2) {
        if let Ok(Some((_, at_ms))) = keys::dumped(pair[0].clone(), pair[1].clone()) {
            assert!(!at_ms.starts_with('-'), "RESTORE refuses a negative time");
        }
    }
    if let Ok(owners) = store::owners(&replies[0], "a:1") {
        assert_eq!(owners.into_lines().iter().filter(|line| line.slots.contains(slot_of(data))).count(), 1);
    }
    let report = Answer::new(&replies[0], Admission::Open).report;
    _ = (release(&report), version(&report), report.keys());
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_corpus_runs() {
        client::tool::run_corpus("migrate_copy", super::fuzz_copy);
    }
}
