//! The folder that `cli --cluster backup` writes, as `redis-cli` does too: an RDB file of each primary, and
//! `nodes.json` with its slots.

use base::slots::{SLOTS, Slot, SlotSet};
use serde_json::Value;
use std::path::{Path, PathBuf};

const LIST: &str = "nodes.json";
/// A thousand nodes with a range for each slot take less than a megabyte.
pub const LIST_BYTES_MAX: u64 = 16 << 20;

/// One primary's file.
#[derive(Debug, PartialEq, Eq)]
pub struct ShardFile {
    /// The file's name in the backup's folder.
    pub file: String,
    /// The slots that the primary owned or was importing. The file may also have stale keys of other slots.
    pub slots: SlotSet,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The text is no JSON, for this reason.
    #[error("this is no list of nodes: {0}")]
    Syntax(String),
    /// The entry with this number, counted from 1, is no node.
    #[error("entry {0} lacks a valid name, host, port or list of slots")]
    Node(usize),
    /// The backup's files lack this many slots.
    #[error("the backup lacks {0} slots. --allow-missing-slots restores the others")]
    MissingSlots(usize),
    /// No file has the keys of these ranges of `--slots`.
    #[error("the backup lacks the slots {0}. Leave them out of --slots")]
    MissingChosen(String),
}

/// The path of `nodes.json`, if the argument is that file or a folder that has it and is no server's data directory.
pub fn list_of(source: &Path) -> Option<PathBuf> {
    if source.ends_with(LIST) {
        return Some(source.to_owned());
    }
    let has = |name| source.join(name).exists();
    (has(LIST) && !has("dump.rdb") && !has("appendonlydir")).then(|| source.join(LIST))
}

/// The shards that have slots. Importing shards come last, so that their copy of a moving key wins.
/// Each of the `required` slots must have an owner.
pub fn parse(json: &[u8], required: &SlotSet) -> Result<Vec<ShardFile>, BackupError> {
    let nodes: Vec<Value> = serde_json::from_slice(json).map_err(|error| BackupError::Syntax(error.to_string()))?;
    let (mut shards, mut owned) = (Vec::new(), SlotSet::EMPTY);
    for (at, node) in nodes.iter().enumerate().filter(|(_, node)| node["replicate"].is_null()) {
        let (Some(file), Some(mut slots), Some(importing)) = (file_of(node), slots_of(node), importing_of(node)) else {
            return Err(BackupError::Node(at + 1));
        };
        owned.extend(slots.iter());
        slots.extend(importing.iter());
        if !slots.is_empty() {
            shards.push((!importing.is_empty(), ShardFile { file, slots }));
        }
    }
    let lacking: SlotSet = required.iter().filter(|slot| !owned.contains(*slot)).collect();
    if !lacking.is_empty() && required.len() < SLOTS {
        return Err(BackupError::MissingChosen(client::health::slot_ranges(&lacking)));
    }
    if !lacking.is_empty() || owned.is_empty() {
        return Err(BackupError::MissingSlots(SLOTS - owned.len()));
    }
    shards.sort_by_key(|(imports, _)| *imports);
    Ok(shards.into_iter().map(|(_, shard)| shard).collect())
}

fn file_of(node: &Value) -> Option<String> {
    let (host, port, name) = (node["host"].as_str()?, node["port"].as_u64()?, node["name"].as_str()?);
    // The list must not lead out of the folder.
    let file = format!("redis-node-{host}-{port}-{name}.rdb").replace('/', "_");
    (!file.contains(char::is_control)).then_some(file)
}

fn slot(number: u64) -> Option<Slot> {
    Slot::try_from(number).ok().filter(|slot| usize::from(*slot) < SLOTS)
}

fn slots_of(node: &Value) -> Option<SlotSet> {
    // Ranges that repeat would let a short list cost much time.
    let (mut slots, mut left) = (SlotSet::EMPTY, SLOTS);
    for range in node["slots"].as_array()? {
        let ends = range.as_array()?;
        let range = slot(ends.first()?.as_u64()?)?..=slot(ends.last()?.as_u64()?)?;
        left = left.checked_sub(range.len())?;
        slots.extend(range);
    }
    Some(slots)
}

fn importing_of(node: &Value) -> Option<SlotSet> {
    let open = node["importing"].as_object().into_iter().flat_map(|open| open.keys());
    open.map(|number| slot(number.parse().ok()?)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, rest: &str) -> String {
        format!(r#"{{"name": "{name}", "host": "::1", "port": 7000, {rest}}}"#)
    }

    #[test]
    fn a_shard_that_was_importing_comes_last_and_replicas_have_no_file() {
        let nodes = [
            node("../a", r#""replicate": null, "slots": [[0,8],[10]], "importing": {"9": "b"}"#),
            node("b", r#""replicate": null, "slots": [[9],[11,16383]], "migrating": {"9": "a"}"#),
            node("c", r#""replicate": "b", "slots": []"#),
            node("d", r#""replicate": null, "slots": []"#),
        ];
        let expected = [
            ShardFile { file: "redis-node-::1-7000-b.rdb".into(), slots: [9].into_iter().chain(11..=16383).collect() },
            ShardFile { file: "redis-node-::1-7000-.._a.rdb".into(), slots: (0..=10).collect() },
        ];
        assert_eq!(parse(format!("[{}]", nodes.join(",")).as_bytes(), &(0..16384).collect()).unwrap(), expected);
    }

    #[test]
    fn a_list_that_lacks_slots_or_is_malformed_is_refused() {
        let list = |slots: &str| format!("[{}]", node("a", &format!(r#""slots": {slots}"#))).into_bytes();
        assert_eq!(parse(&list("[[0,16380]]"), &(0..16384).collect()), Err(BackupError::MissingSlots(3)));
        assert_eq!(parse(&list("[[0,16380]]"), &SlotSet::EMPTY).unwrap().len(), 1);
        assert_eq!(parse(b"[]", &SlotSet::EMPTY), Err(BackupError::MissingSlots(16384)));
        for bad in ["[[0,16384]]", "[[]]", "[0]", "null", "[[0,16383],[0]]"] {
            assert_eq!(parse(&list(bad), &SlotSet::EMPTY), Err(BackupError::Node(1)), "{bad}");
        }
        assert!(matches!(parse(b"{", &SlotSet::EMPTY), Err(BackupError::Syntax(_))));
    }
}
