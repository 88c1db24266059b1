//! `CLUSTERSCAN`: a walk over the keys of all slots, whose cursor clients route as a key.

use super::ReadCall;
use super::scan::{self, Over, ScanOptions};
use crate::error::{Error, Result};
use base::slots::{SLOTS, Slot, hash_tag, slot_of};
use keyspace::db::slot_of_cursor;
use resp::Args;
use std::sync::OnceLock;

const LAST_SLOT: Slot = SLOTS as Slot - 1;

/// A hash tag of each slot.
fn tag_of(slot: Slot) -> [u8; 3] {
    static TAGS: OnceLock<Vec<[u8; 3]>> = OnceLock::new();
    let build = || {
        let letters = || (b'0'..=b'z').filter(u8::is_ascii_alphanumeric).rev();
        let mut tags = vec![[0; 3]; SLOTS];
        for tag in letters().flat_map(|a| letters().flat_map(move |b| letters().map(move |c| [a, b, c]))) {
            tags[usize::from(slot_of(&tag))] = tag;
        }
        tags
    };
    TAGS.get_or_init(build)[usize::from(slot)]
}

/// Tells this process's order of keys within a slot from that of any other.
fn fingerprint() -> String {
    format!("{:x}", keyspace::hash(b"the order of keys") as u32)
}

/// A cursor of CLUSTERSCAN is `fingerprint-{tag}-position`. Clients route it as a key, by its tag.
///
/// The beginning of a slot is the same in every process, so its fingerprint is 0.
fn cursor_text(slot: Slot, position: u64) -> Vec<u8> {
    let fingerprint = if position == 0 { "0".to_owned() } else { fingerprint() };
    [fingerprint.as_bytes(), b"-{", &tag_of(slot), b"}-", position.to_string().as_bytes()].concat()
}

/// The slot of a cursor and the position in it. A cursor from another process begins its slot anew.
fn read_cursor(text: &[u8]) -> Option<(Slot, u64)> {
    let tag = hash_tag(text)?;
    let open = text.iter().position(|byte| *byte == b'{')?;
    let own = text[..open].strip_suffix(b"-")?;
    let digits = text[open + tag.len() + 2..].strip_prefix(b"-")?;
    let position: u64 = str::from_utf8(digits).ok()?.parse().ok()?;
    let slot = slot_of(text);
    let is_known = own == fingerprint().as_bytes() && slot_of_cursor(position) == slot;
    Some((slot, if is_known { position } else { 0 }))
}

/// One call walks over neighbouring slots, as far as `is_of_shard` holds.
pub(crate) fn clusterscan(e: &mut ReadCall, a: &Args, is_of_shard: impl Fn(Slot) -> bool) -> Result {
    let options = ScanOptions::read(a, 2, Over::Cluster)?;
    let place = (a[1] != *b"0").then(|| read_cursor(&a[1]).ok_or(Error::fixed("ERR Invalid cursor"))).transpose()?;
    if place.zip(options.slot).is_some_and(|((slot, _), wanted)| slot != wanted) {
        return Err(Error::fixed("ERR Cursor slot mismatch with SLOT argument"));
    }
    let only = options.slot.or(options.slot_of_pattern());
    let reply_only = |e: &mut ReadCall, cursor: &[u8]| {
        e.out.array(2);
        e.out.bulk(cursor);
        e.out.array(0);
        Ok(())
    };
    if options.slot_of_pattern().is_some_and(|slot| Some(slot) != only) {
        return reply_only(e, b"0");
    }
    let Some((first, position)) = place.filter(|(slot, _)| only.is_none_or(|only| only == *slot)) else {
        return reply_only(e, &cursor_text(only.unwrap_or(0), 0));
    };
    let end = only.unwrap_or(LAST_SLOT);
    let last = (first..end).find(|slot| !is_of_shard(slot + 1)).unwrap_or(end);
    scan::reply_keys(e, Some(first..=last), position, options.count.into(), &options, |next| match next {
        0 if last == end => b"0".to_vec(),
        0 => cursor_text(last + 1, 0),
        next => cursor_text(slot_of_cursor(next), next),
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cursor_of_each_slot_is_routed_to_it() {
        for slot in 0..=LAST_SLOT {
            assert_eq!(read_cursor(&cursor_text(slot, 0)), Some((slot, 0)));
        }
    }
}
