//! `--cluster`: the primaries that share the connections, and hash tags that lead a request to its connection's primary.

use super::load;
use base::slots::{SLOTS, Slot, slot_of};
use client::group::SlotOwners;
use client::listing::Line;
use client::uri::Target;
use std::sync::LazyLock;

/// The placeholder for a hash tag. A tag has as many characters as this one.
pub const TAG: &[u8] = b"{tag}";

/// A tag for each slot.
static TAGS: LazyLock<Vec<[u8; 3]>> = LazyLock::new(|| {
    let letters = || (b'0'..=b'z').filter(u8::is_ascii_alphanumeric);
    let mut tags = vec![[0; 3]; SLOTS];
    for tag in letters().flat_map(|a| letters().flat_map(move |b| letters().map(move |c| [a, b, c]))) {
        tags[usize::from(slot_of(&tag))] = tag;
    }
    tags
});

/// A primary that has slots.
#[derive(Clone)]
pub struct Primary {
    pub id: String,
    pub target: Target,
    /// One tag for each of its slots, and never none.
    tags: Vec<[u8; 3]>,
}

/// Asks a node for the cluster's primaries. They come in the order of their slots, so a failover keeps their places.
///
/// # Errors
/// A message if the node is not in a cluster, or if no primary has slots.
pub fn primaries(node: &Target, prefix: &[Vec<Vec<u8>>]) -> Result<Vec<Primary>, String> {
    let failed = |why: &str| format!("Failed to fetch cluster configuration from {}: {why}", node.shown());
    let reply = load::open(node, prefix)?.call(&[b"CLUSTER", b"NODES"]).map_err(|e| failed(&client::reason(&e)))?;
    let text = client::reply::text(&reply);
    if matches!(reply, resp::Value::Error(_)) {
        return Err(failed(&text));
    }
    let lines =
        SlotOwners::parse(&text).ok_or_else(|| failed("the reply to CLUSTER NODES cannot be read"))?.into_lines();
    let primary = |line: Line| {
        // A node that has met no other does not know its own address.
        let target = if line.address.host.is_empty() { node.clone() } else { node.at(&line.address) };
        Primary { id: line.id, target, tags: line.slots.iter().map(|slot: Slot| TAGS[usize::from(slot)]).collect() }
    };
    if lines.is_empty() { Err(failed("no node has slots")) } else { Ok(lines.into_iter().map(primary).collect()) }
}

/// Where the tags of one request are.
#[derive(Default)]
pub struct Tags {
    offsets: Vec<usize>,
    /// The offset of the random number in the first tagged word, if it has one.
    number: Option<usize>,
}

impl Tags {
    /// Finds them in a request. `is_random` says whether its placeholders for numbers will be filled.
    pub fn find(request: &[u8], is_random: bool) -> Self {
        let offsets: Vec<usize> = memchr::memmem::find_iter(request, TAG).collect();
        let number = offsets.first().filter(|_| is_random).and_then(|&tag| {
            let start = memchr::memrchr(b'\n', &request[..tag]).unwrap_or(0);
            let end = memchr::memchr(b'\r', &request[tag..]).map_or(request.len(), |length| tag + length);
            Some(start + memchr::memmem::find(&request[start..end], load::PLACEHOLDER)?)
        });
        Self { offsets, number }
    }

    pub fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    /// Writes the tags of a request whose numbers are filled in. The key's number chooses among the primary's slots, so that
    /// random keys spread over all of them, and a later test finds the keys of an earlier one.
    pub fn fill(&self, request: &mut [u8], primary: &Primary) {
        let digits = self.number.map_or(&[][..], |at| &request[at..at + load::PLACEHOLDER.len()]);
        let number = digits.iter().fold(0u64, |number, digit| number * 10 + u64::from(digit - b'0'));
        let tag = primary.tags[(number % primary.tags.len() as u64) as usize];
        for at in &self.offsets {
            request[at + 1..at + 1 + tag.len()].copy_from_slice(&tag);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slot_has_a_tag() {
        assert!(TAGS.iter().enumerate().all(|(slot, tag)| usize::from(slot_of(tag)) == slot && tag[0] != 0));
    }

    #[test]
    fn only_a_number_in_the_key_chooses_the_slot() {
        let primary = Primary { id: String::new(), target: Target::default(), tags: vec![*b"aaa", *b"bbb"] };
        let filled = |request: &str| {
            let mut bytes = request.replace("__rand_int__", "000000000013").into_bytes();
            Tags::find(request.as_bytes(), true).fill(&mut bytes, &primary);
            String::from_utf8(bytes).unwrap()
        };
        assert_eq!(filled("\n{tag}__rand_int__\r\n{tag}\r\n"), "\n{bbb}000000000013\r\n{bbb}\r\n");
        assert_eq!(filled("\nset:{tag}\r\n__rand_int__\r\n"), "\nset:{aaa}\r\n000000000013\r\n");
    }
}
