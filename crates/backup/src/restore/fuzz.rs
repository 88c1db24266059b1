//! Fuzzes what a restore parses itself: `nodes.json`, `--to`, `--slots`, `--db`, the record in a base, the target's replies,
//! a store's errors, and the framing of a snapshot. The target `doctor` has the discovery.

use super::cluster_backup;
use super::databases::Databases;
use super::live::marker;
use super::live::position::StreamEnd;
use super::slots::Slots;
use crate::time;
use client::{Info, Refusal};

/// The entry of the fuzz target `restore`. The input serves as each of these texts.
///
/// # Panics
/// If a backup's file would lie outside its folder, an error would have control characters other than tabs, or a primary would lack its own writes.
pub fn fuzz_restore(data: &[u8]) {
    for shard in cluster_backup::parse(data, &base::slots::SlotSet::EMPTY).unwrap_or_default() {
        assert!(!shard.file.contains('/') && !shard.slots.is_empty());
    }
    let text = String::from_utf8_lossy(data);
    if let Ok(time) = time::Time::parse(&text) {
        _ = (time.second(), time::shown(time.unix_ms));
    }
    if let Ok(slots) = Slots::parse(&text) {
        assert_eq!(Slots::parse(&slots.to_string()), Ok(slots));
    }
    if let Ok(databases) = Databases::parse(&text) {
        assert_eq!(Databases::parse(&databases.to_string()), Ok(databases));
    }
    crate::archive::fuzz_failure(&text);
    let refusal = Refusal::new("restore", data);
    assert!(!refusal.text.contains(|c: char| c.is_control() && c != '\t'));
    _ = (refusal.redirection("sender"), refusal.is_transient());
    _ = marker::decode(data);
    if let Ok(Some((reply, _))) = resp::parse_value(data) {
        _ = client::reply::page(&reply);
    }
    let (line, received) = text.split_once('\n').unwrap_or((&text, ""));
    _ = client::feed::Answer::parse(line);
    if let Some(mut snapshot) = client::feed::Snapshot::parse(line) {
        assert!(snapshot.take(received.as_bytes(), &mut Vec::new()).is_empty() || snapshot.is_complete());
    }
    let info = Info::parse(&text);
    let position = StreamEnd::of("run", &info);
    let (done, all) = position.replicated(&info);
    assert!(position.within("run", &info).is_some() && done <= all);
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_corpus_runs() {
        client::tool::run_corpus("restore", super::fuzz_restore);
    }
}
