//! The file `.hash-key`, which has the key of a server's hash function.
//!
//! ```text
//!   "rekindle hash key 1\n" │ 32 random bytes
//! ```
//! A snapshot has its keys in the order of their hashes. Under the same hash key a load inserts them in order, which
//! saves nearly half of its work. No load relies on that, so the file is not synced. Whoever knows the key can slow the
//! server down with colliding names, so the file is private.

use crate::disk::{self, RealDisk};
use persist::disk::{Disk, Mode};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

/// The file's name in the data directory.
pub const NAME: &str = ".hash-key";
/// A file that a power loss has filled with zeros lacks this.
const MAGIC: &[u8] = b"rekindle hash key 1\n";

/// The key of the hash function.
pub type HashKey = [u8; 32];

/// The key in this directory, unless its file is missing or damaged, or another user may know it.
pub fn read(dir: &Path) -> Option<HashKey> {
    let path = dir.join(NAME);
    let file = fs::symlink_metadata(&path).ok()?;
    if !file.is_file() || file.uid() != rustix::process::geteuid().as_raw() || file.mode() & 0o007 != 0 {
        return None;
    }

    // Kubernetes gives the pod's own group access to all files of a volume, at each mount.
    if file.mode() & 0o070 != 0 {
        fs::set_permissions(&path, Permissions::from_mode(0o600)).ok()?;
    }

    let bytes = disk::read_regular(&path, (MAGIC.len() + size_of::<HashKey>() + 1) as u64).ok()?;
    bytes.strip_prefix(MAGIC)?.try_into().ok()
}

/// Replaces the file.
///
/// # Errors
/// Those of the disk.
pub fn write(dir: &Path, key: &HashKey) -> io::Result<()> {
    RealDisk.open(&dir.join(NAME), Mode::CreatePrivate)?.write_at(&[MAGIC, key].concat(), 0)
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
        assert_eq!(read(&dir), None);

        write(&dir, &key).unwrap();
        let whole = fs::read(&path).unwrap();
        assert_eq!(whole, include_bytes!("../../../tests/fixtures/released/3c69ba37/hash-key"));
        for (mode, is_used) in [(0o600, true), (0o660, true), (0o604, false), (0o602, false)] {
            fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            assert_eq!(read(&dir), is_used.then_some(key), "{mode:o}");
            assert!(!is_used || fs::metadata(&path).unwrap().mode() & 0o777 == 0o600);
        }

        write(&dir, &key).unwrap();
        let cuts = (0..whole.len()).map(|len| whole[..len].to_vec());
        for damaged in cuts.chain([vec![0; whole.len()], [&whole[..], b"\n"].concat()]) {
            fs::write(&path, &damaged).unwrap();
            assert_eq!(read(&dir), None, "{damaged:?}");
        }

        write(&dir, &key).unwrap();
        fs::rename(&path, dir.join("other")).unwrap();
        std::os::unix::fs::symlink("other", &path).unwrap();
        assert_eq!(read(&dir), None);
        fs::remove_dir_all(dir).unwrap();
    }
}
