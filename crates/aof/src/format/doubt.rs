//! What a voter's files may lack of the data that it has acknowledged. The doubt is stored before the files are changed, in `STEM.doubt`:
//!
//! ```text
//!   doubt:<1 if the end may be lost, or 0>:<epoch>:<offset> <CRC-32C of that word>
//! ```
//! Epoch and offset are those of the last mark of files that were set aside, or 0. Redis ignores the file.

use crate::format::record::crc32c;
use std::fmt;

/// What a voter's data may lack. The default is no doubt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileDoubt {
    /// Bytes at the end of the files were cut off or are missing, so the voter cannot know how much it has acknowledged.
    pub may_lack_end: bool,
    /// Damaged files were set aside. Their data reached at most this epoch and offset.
    pub last_mark: Option<(u64, u64)>,
}

impl FileDoubt {
    /// Only the end is in doubt.
    pub const END: Self = Self { may_lack_end: true, last_mark: None };

    /// Whether there is no doubt.
    pub fn is_none(self) -> bool {
        self == Self::default()
    }

    /// Reads the word that `Display` writes.
    pub fn parse(word: &str) -> Option<Self> {
        let number = |text: &str| u64::try_from(base::num::parse_i64(text.as_bytes())?).ok();
        let ["doubt", end @ ("0" | "1"), epoch, offset] = word.splitn(5, ':').collect::<Vec<_>>()[..] else {
            return None;
        };
        let last_mark = Some((number(epoch)?, number(offset)?)).filter(|(epoch, _)| *epoch > 0);
        Some(Self { may_lack_end: end == "1", last_mark })
    }

    pub(crate) fn to_file(self) -> String {
        format!("{self} {:08x}\n", crc32c(self.to_string().as_bytes()))
    }

    /// A damaged file still says that there was a doubt.
    pub(crate) fn from_file(bytes: &[u8]) -> Self {
        let word = str::from_utf8(bytes).ok().and_then(|text| text.split(' ').next());
        word.and_then(Self::parse).filter(|doubt| doubt.to_file().as_bytes() == bytes).unwrap_or(Self::END)
    }
}

impl fmt::Display for FileDoubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (epoch, offset) = self.last_mark.unwrap_or_default();
        write!(f, "doubt:{}:{epoch}:{offset}", u8::from(self.may_lack_end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_a_released_build_is_read() {
        let bytes = include_bytes!("../../../../tests/fixtures/released/31c3f379/appendonly.aof.doubt");
        assert_eq!(FileDoubt::from_file(bytes), FileDoubt { may_lack_end: false, last_mark: Some((7, 9120)) });
    }

    #[test]
    fn a_flipped_bit_leaves_the_end_in_doubt() {
        let bytes = FileDoubt { may_lack_end: false, last_mark: Some((7, 9120)) }.to_file().into_bytes();
        for (at, bit) in (0..bytes.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1 << bit;
            assert_eq!(FileDoubt::from_file(&damaged), FileDoubt::END);
        }
    }
}
