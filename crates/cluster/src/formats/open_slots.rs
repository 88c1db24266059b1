//! The list of open slots in the header of a full sync.
//!
//! It has Valkey's form: `5<ID,7>ID,` imports slot 5 from a node and migrates slot 7 to one.

use super::wire::NodeId;
use super::words::parse_slot;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

/// The state of a slot between `CLUSTER SETSLOT … MIGRATING` or `IMPORTING` and the end of its move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    MigratingTo(NodeId),
    ImportingFrom(NodeId),
}

impl Open {
    pub fn peer(self) -> NodeId {
        let (Self::MigratingTo(id) | Self::ImportingFrom(id)) = self;
        id
    }
}

/// The list of these open slots.
pub(crate) fn write_list(slots: impl IntoIterator<Item = (u16, Open)>) -> String {
    let entry = |(slot, open)| match open {
        Open::ImportingFrom(id) => format!("{slot}<{id},"),
        Open::MigratingTo(id) => format!("{slot}>{id},"),
    };
    slots.into_iter().map(entry).collect()
}

/// The open slots in a list, unless it is malformed.
pub(crate) fn parse_list(list: &[u8]) -> Option<BTreeMap<u16, Open>> {
    let entry = |entry: &[u8]| {
        let entry = entry.strip_suffix(b",")?;
        let at = entry.iter().position(|byte| b"<>".contains(byte))?;
        let slot = parse_slot(&entry[..at])?;
        let id = NodeId::parse(&entry[at + 1..])?;
        Some((slot, if entry[at] == b'<' { Open::ImportingFrom(id) } else { Open::MigratingTo(id) }))
    };
    list.split_inclusive(|byte| *byte == b',').map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_taken_whole_or_not_at_all() {
        let id = NodeId::parse(&[b'a'; 40]).unwrap();
        let parse = |list: &str| parse_list(list.replace("ID", id.as_str()).as_bytes());
        assert_eq!(parse("5<ID,7>ID,"), Some([(5, Open::ImportingFrom(id)), (7, Open::MigratingTo(id))].into()));
        assert_eq!(parse(""), Some(BTreeMap::new()));
        for list in ["5<ID", "5<ID,7", "16384<ID,", "-1>ID,", "<ID,", "5=ID,", "5<IDa,", "5<,", ","] {
            assert_eq!(parse(list), None, "{list}");
        }
    }
}
