//! The hash that stands for a long reply in a receipt.

use crate::wire::doubt::Items;
use crate::wire::tag::Owner;
use resp::Out;
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

/// The hash of the last `len` bytes of an output.
pub fn of_bytes(out: &Out, len: usize, owner: Owner) -> u64 {
    if out.shared_len() == 0 {
        return xxh3_64_with_seed(&out.buf[out.buf.len() - len..], owner.seed);
    }

    let mut hasher = Xxh3::with_seed(owner.seed);
    out.read_last(len, |bytes| hasher.update(bytes));
    hasher.digest()
}

/// The same for one flat array, set or map, whatever the order of its items is.
pub fn of_items(out: &Out, len: usize, owner: Owner, items: Items) -> u64 {
    let mut sum = Sum::new(owner, items);
    out.read_last(len, |bytes| sum.add(bytes));
    sum.total
}

#[derive(Clone, Copy, Debug)]
enum Place {
    /// Outside a string and its header.
    Between,
    /// In the header of a string, with the length so far.
    Header(usize),
    /// In a string, of which so many bytes are left.
    Word(usize),
}

/// Adds up the hashes of a reply's items. An output never divides a string, so both servers hash the same pieces.
#[derive(Debug)]
struct Sum {
    seed: u64,
    items: Items,
    place: Place,
    /// The hash of the present item's words so far.
    item: u64,
    /// The next word ends a pair.
    has_field: bool,
    /// The hash of the bytes outside the strings. They are the same in any order of the items.
    frame: u64,
    total: u64,
}

impl Sum {
    fn new(owner: Owner, items: Items) -> Self {
        // Each kind of hash has its own seed, so that a reply can match only in the way that its primary has chosen.
        let seed = owner.seed.wrapping_add(1 + items as u64);
        Self { seed, items, place: Place::Between, item: seed, has_field: false, frame: seed, total: 0 }
    }

    fn add(&mut self, mut bytes: &[u8]) {
        while let Some((&byte, rest)) = bytes.split_first() {
            if let Place::Word(left) = self.place {
                let (word, rest) = bytes.split_at(left.min(bytes.len()));
                self.add_to_word(word, left - word.len());
                bytes = rest;
                continue;
            }

            match (self.place, byte) {
                (Place::Between, b'$') => self.place = Place::Header(0),
                (Place::Header(0), b'\n') => self.add_to_word(&[], 0),
                (Place::Header(len), b'\n') => self.place = Place::Word(len),
                (Place::Header(len), b'0'..=b'9') => {
                    self.place = Place::Header(len.saturating_mul(10).saturating_add((byte - b'0').into()));
                }
                (Place::Between | Place::Header(_) | Place::Word(_), b'\r' | b'\n') => {}
                (Place::Between | Place::Header(_) | Place::Word(_), other) => {
                    self.frame = xxh3_64_with_seed(&[other], self.frame);
                    self.total = self.total.wrapping_add(self.frame);
                }
            }
            bytes = rest;
        }
    }

    fn add_to_word(&mut self, bytes: &[u8], left: usize) {
        self.item = xxh3_64_with_seed(bytes, self.item);
        if left > 0 {
            self.place = Place::Word(left);
            return;
        }

        self.place = Place::Between;
        self.has_field = self.items == Items::Pairs && !self.has_field;
        if !self.has_field {
            self.total = self.total.wrapping_add(self.item);
            self.item = self.seed;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::tag::Tag;

    fn hash(words: &[&str], items: Items) -> u64 {
        let mut out = Out::default();
        out.ok();
        let start = out.len();

        out.array(words.len());
        for word in words {
            out.bulk(word.as_bytes());
        }
        of_items(&out, out.len() - start, Tag::new([7; 16]).owner(b"app"), items)
    }

    #[test]
    fn only_the_order_of_whole_items_leaves_the_hash_as_it_is() {
        let words = ["a", "", "$1\r\nb", "c"];
        assert_eq!(hash(&words, Items::Words), hash(&["c", "$1\r\nb", "a", ""], Items::Words));
        assert_eq!(hash(&words, Items::Pairs), hash(&["$1\r\nb", "c", "a", ""], Items::Pairs));
        assert_ne!(hash(&words, Items::Words), hash(&words, Items::Pairs));

        for other in [["", "a", "$1\r\nb", "c"], ["a", "c", "$1\r\nb", ""], ["a", "", "$1\r\nb", "d"]] {
            assert_ne!(hash(&words, Items::Pairs), hash(&other, Items::Pairs), "{other:?}");
        }
        for other in
            [&["a", "", "$1\r\nb", "d"][..], &["a", "", "b", "c"], &["a", "$1\r\nb", "c"], &["ac", "", "$1\r\nb", ""]]
        {
            assert_ne!(hash(&words, Items::Words), hash(other, Items::Words), "{other:?}");
        }
    }
}
