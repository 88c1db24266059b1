//! What a voter's files may lack of the data that it has acknowledged. The doubt is stored before the files are changed, in `STEM.doubt`:
//!
//! ```text
//!   doubt:<1 if the end may be lost, or 0>:<epoch>:<offset> <CRC-32C of that word>
//! ```
//! Epoch and offset are those of the last mark of files that were set aside, or 0. Redis and earlier releases ignore the file.

use crate::files::directory::{Directory, Location};
use crate::format::error::{AofError, Operation};
use crate::format::record::crc32c;
use crate::recovery::damage::is_bad_sector;
use persist::disk::{Cursor, Mode, found};
use std::fmt;
use std::io::Read;
use std::path::PathBuf;

/// A longer file is damaged.
const FILE_BYTES_MAX: u64 = 128;

/// What a voter's data may lack. The default is no doubt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Doubt {
    /// Bytes at the end of the files were cut off or are missing, so the voter cannot know how much it has acknowledged.
    pub may_lack_end: bool,
    /// Damaged files were set aside. Their data reached at most this epoch and offset.
    pub last_mark: Option<(u64, u64)>,
}

impl Doubt {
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

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (epoch, offset) = self.last_mark.unwrap_or_default();
        write!(f, "doubt:{}:{epoch}:{offset}", u8::from(self.may_lack_end))
    }
}

fn path(location: &Location) -> PathBuf {
    location.dir.join(format!("{}.doubt", location.stem))
}

/// The stored doubt.
pub(crate) fn read(directory: &Directory) -> Result<Doubt, AofError> {
    let (path, mut bytes) = (path(directory.location()), Vec::new());
    let Some(file) = found(directory.disk().open(&path, Mode::Read)).map_err(Operation::Open.on(&path))? else {
        return Ok(Doubt::default());
    };
    match Cursor::new(file).take(FILE_BYTES_MAX).read_to_end(&mut bytes) {
        Ok(_) => Ok(Doubt::from_file(&bytes)),
        Err(error) if is_bad_sector(&error) => Ok(Doubt::END),
        // The file may be intact, and may have a last mark.
        Err(error) => Err(Operation::Read.on(&path)(error)),
    }
}

/// Durably adds a doubt to the stored one.
pub(crate) fn add(directory: &Directory, new: Doubt) -> Result<(), AofError> {
    let (old, location, disk) = (read(directory)?, directory.location(), directory.disk());
    let both =
        Doubt { may_lack_end: old.may_lack_end || new.may_lack_end, last_mark: old.last_mark.max(new.last_mark) };
    if both != old {
        let next = location.dir.join(format!("temp-{}.doubt", location.stem));
        let file = disk.open(&next, Mode::Create).map_err(Operation::Open.on(&next))?;
        file.write_at(both.to_file().as_bytes(), 0).map_err(Operation::Write.on(&next))?;
        file.sync().map_err(Operation::Sync.on(&next))?;
        disk.rename(&next, &path(location)).map_err(Operation::Rename.on(&next))?;
    }
    // An earlier run may have ended between its rename and this sync.
    directory.sync_dir(&location.dir)
}

/// Durably removes the stored doubt.
pub(crate) fn remove(directory: &Directory) -> Result<(), AofError> {
    let path = path(directory.location());
    found(directory.disk().remove(&path)).map_err(Operation::Remove.on(&path))?;
    directory.sync_dir(&directory.location().dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_a_released_build_is_read() {
        let bytes = include_bytes!("../../../../tests/fixtures/released/31c3f379/appendonly.aof.doubt");
        assert_eq!(Doubt::from_file(bytes), Doubt { may_lack_end: false, last_mark: Some((7, 9120)) });
    }

    #[test]
    fn a_flipped_bit_leaves_the_end_in_doubt() {
        let bytes = Doubt { may_lack_end: false, last_mark: Some((7, 9120)) }.to_file().into_bytes();
        for (at, bit) in (0..bytes.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1 << bit;
            assert_eq!(Doubt::from_file(&damaged), Doubt::END);
        }
    }
}
