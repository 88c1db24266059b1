//! The file `.hash-key`, which has the key of a server's hash function.
//!
//! ```text
//!   "rekindle hash key 1\n" │ 32 random bytes │ the same bytes, inverted
//! ```
//! A snapshot has its keys in the order of their hashes. Under the same hash key a load inserts them in order, which
//! spares it most cache misses. No load relies on that, so the file is not synced. Whoever knows the key can slow the
//! server down with colliding names, so the file is private. Damage could leave a key that is easy to guess, such as
//! zeros, which the inverted copy reveals.

use crate::disk::{self, RealDisk};
use persist::disk::{Disk, Mode};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

/// The file's name in the data directory.
pub const NAME: &str = ".hash-key";
const MAGIC: &[u8] = b"rekindle hash key 1\n";
const FILE_BYTES: usize = MAGIC.len() + 2 * size_of::<HashKey>();

/// The key of the hash function.
pub type HashKey = [u8; 32];

/// Why a directory gives no key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoKey {
    /// It has no such file.
    Missing,
    /// Another user may know the key, or may have chosen it.
    Exposed,
    /// The file is damaged, unreadable, or no regular file.
    Damaged,
}

/// The key in this directory.
///
/// # Errors
/// If the caller has to draw a new key.
pub fn read(dir: &Path) -> Result<HashKey, NoKey> {
    let path = dir.join(NAME);
    let file = fs::symlink_metadata(&path).map_err(|_| NoKey::Missing)?;
    if !file.is_file() {
        return Err(NoKey::Damaged);
    }
    if file.uid() != rustix::process::geteuid().as_raw() || file.mode() & 0o007 != 0 {
        return Err(NoKey::Exposed);
    }

    // Kubernetes gives the pod's own group access to all files of a volume, at each mount.
    if file.mode() & 0o070 != 0 {
        fs::set_permissions(&path, Permissions::from_mode(0o600)).map_err(|_| NoKey::Exposed)?;
    }

    let bytes = disk::read_regular(&path, FILE_BYTES as u64 + 1).map_err(|_| NoKey::Damaged)?;
    let key = bytes.get(MAGIC.len()..).and_then(<[u8]>::first_chunk).ok_or(NoKey::Damaged)?;
    if bytes == encode(key) { Ok(*key) } else { Err(NoKey::Damaged) }
}

/// Replaces the file.
///
/// # Errors
/// Those of the disk.
pub fn write(dir: &Path, key: &HashKey) -> io::Result<()> {
    RealDisk.open(&dir.join(NAME), Mode::CreatePrivate)?.write_at(&encode(key), 0)
}

fn encode(key: &HashKey) -> Vec<u8> {
    [MAGIC, key, &key.map(|byte| !byte)].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_and_private_file_gives_a_key() {
        let dir = std::env::temp_dir().join(format!("rekindle-hash-key-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let path = dir.join(NAME);
        let key: HashKey = std::array::from_fn(|at| at as u8);
        assert_eq!(read(&dir), Err(NoKey::Missing));

        write(&dir, &key).unwrap();
        let whole = fs::read(&path).unwrap();
        assert_eq!(whole, include_bytes!("../../../tests/fixtures/released/3c69ba37/hash-key"));
        for (mode, is_used) in [(0o600, true), (0o660, true), (0o604, false), (0o602, false)] {
            fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            assert_eq!(read(&dir), is_used.then_some(key).ok_or(NoKey::Exposed), "{mode:o}");
            assert!(!is_used || fs::metadata(&path).unwrap().mode() & 0o777 == 0o600);
        }

        write(&dir, &key).unwrap();
        let cuts = (0..whole.len()).map(|len| whole[..len].to_vec());
        let flips = (0..whole.len()).map(|at| [&whole[..at], &[whole[at] ^ 1], &whole[at + 1..]].concat());
        let others = [vec![0; whole.len()], [MAGIC, &[0; 64]].concat(), [&whole[..], b"\n"].concat()];
        for damaged in cuts.chain(flips).chain(others) {
            fs::write(&path, &damaged).unwrap();
            assert_eq!(read(&dir), Err(NoKey::Damaged), "{damaged:?}");
        }

        write(&dir, &key).unwrap();
        fs::rename(&path, dir.join("other")).unwrap();
        std::os::unix::fs::symlink("other", &path).unwrap();
        assert_eq!(read(&dir), Err(NoKey::Damaged));
        fs::remove_dir_all(dir).unwrap();
    }
}
