//! What the engine knows of a commit quorum: how a group's record travels. The rules are in the crate `member`.
//!
//! A record is the argument of a `PING` in the replication stream, and an aux field of RDB files. The engine passes its text on unread.
//! The *ancestry*, which lists the replication IDs of the group's last primaries, travels in the same way.

/// The longest record, bytes. That of a shard lists its slots, and with whom each is moving.
pub const RECORD_BYTES_MAX: usize = 1 << 20;

/// The aux field of an RDB file that holds the record.
pub(crate) const AUX_RECORD: &[u8] = b"quorum";

/// The aux field that holds the ancestry.
pub(crate) const AUX_ANCESTRY: &[u8] = b"quorum-ids";
/// The longest ancestry, bytes.
const ANCESTRY_BYTES_MAX: usize = 4096;

/// The text of an ancestry, if these bytes can be one.
pub(crate) fn ancestry_of(bytes: &[u8]) -> Option<String> {
    if !bytes.starts_with(b"quorum-ids ") || bytes.len() > ANCESTRY_BYTES_MAX {
        return None;
    }

    String::from_utf8(bytes.to_vec()).ok()
}

/// The text of a record, if these bytes can be one.
pub(crate) fn record_of(bytes: &[u8]) -> Option<String> {
    let is_record = bytes.starts_with(b"quorum ") && bytes.len() <= RECORD_BYTES_MAX;
    is_record.then(|| String::from_utf8_lossy(bytes).into_owned()).filter(|text| text.len() <= RECORD_BYTES_MAX)
}
