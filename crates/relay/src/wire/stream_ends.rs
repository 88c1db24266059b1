//! Rule 43: the IDs at which a blocked `XREAD` with `$` or `+` waits, so that it skips no entry on the next primary.

use crate::wire::parser::{Front, Parser};
use alloc::string::ToString;
use alloc::vec::Vec;

/// A reader of more streams than fit into this is closed in a crash.
const IDS_BYTES_MAX: usize = 4 << 10;

/// What the IDs of a blocked request stand for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamEnds {
    /// Where the request ends among the bytes of its link.
    request_end: u64,
    /// The words that replace the last ones of the request.
    ids: Vec<Vec<u8>>,
}

impl StreamEnds {
    /// `None` if there is no ID, or if the IDs do not fit into a state.
    pub fn new(request_end: u64, ids: Vec<Vec<u8>>) -> Option<Self> {
        let bytes: usize = ids.iter().map(|id| id.len() + 1).sum();
        let are_words = ids.iter().all(|id| !id.is_empty() && !id.contains(&b' '));

        (!ids.is_empty() && are_words && bytes <= IDS_BYTES_MAX).then_some(Self { request_end, ids })
    }

    /// Whether these IDs are those of the request that ends at this position of the link.
    pub fn is_for(&self, request_end: u64) -> bool {
        self.request_end == request_end
    }

    /// The request with these IDs. `None` unless `request` is exactly one request with room for them.
    pub fn put_into(&self, request: &[u8]) -> Option<Vec<u8>> {
        let mut parser = Parser::default();
        let Front::Request(args, len) = parser.any_front(request) else { return None };
        if len != request.len() || args.len() <= self.ids.len() {
            return None;
        }

        let mut words: Vec<&[u8]> = args.iter().take(args.len() - self.ids.len()).collect();
        words.extend(self.ids.iter().map(Vec::as_slice));

        let mut named = Vec::new();
        resp::encode_command(&mut named, words.into_iter());
        Some(named)
    }

    /// `POSITION ID …`.
    pub(super) fn encode(&self) -> Vec<u8> {
        [self.request_end.to_string().into_bytes(), self.ids.join(&b' ')].join(&b' ')
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut words = bytes.split(|byte| *byte == b' ');
        let request_end = str::from_utf8(words.next()?).ok()?.parse().ok()?;
        Self::new(request_end, words.map(<[u8]>::to_vec).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ids_replace_only_the_last_words_of_a_lone_request() {
        let ends = StreamEnds::decode(b"40 5-1 7-0").unwrap();
        let named = ends.put_into(b"XREAD STREAMS $ b $ 7-0\r\n").unwrap();
        assert_eq!(named, b"*6\r\n$5\r\nXREAD\r\n$7\r\nSTREAMS\r\n$1\r\n$\r\n$1\r\nb\r\n$3\r\n5-1\r\n$3\r\n7-0\r\n");

        for requests in [&b"XREAD STREAMS a b $ $\r\nPING\r\n"[..], b"XREAD $\r\n", b"XREAD STREAMS a b $ $"] {
            assert_eq!(ends.put_into(requests), None, "{}", requests.escape_ascii());
        }
    }
}
