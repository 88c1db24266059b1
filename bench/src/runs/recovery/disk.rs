//! What a server has read and written, and the room that its files take.

use anyhow::{Context, Result};
use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// What a process has written since its start.
pub struct Written {
    /// The bytes of its calls of `write` and their kin. Those that wake a thread count too, so this is an upper bound.
    pub bytes: u64,
    /// The pages that it has made dirty. A page counts again after each sync.
    pub page_bytes: u64,
}

impl Written {
    pub fn by(process: u32) -> Result<Written> {
        Ok(Written { bytes: counter(process, "wchar:")?, page_bytes: counter(process, "write_bytes:")? })
    }
}

/// The bytes of a process's calls of `read` and their kin, since its start.
pub fn bytes_read(process: u32) -> Result<u64> {
    counter(process, "rchar:")
}

fn counter(process: u32, name: &str) -> Result<u64> {
    let text = fs::read_to_string(format!("/proc/{process}/io"))?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.with_context(|| format!("/proc/PID/io has no {name}"))
}

/// The room that the files in a folder take, with those that have no name but are open in the process.
pub fn used_bytes(folder: &Path, process: u32) -> u64 {
    // Files come and go during the walk, so one that cannot be read is left out.
    let entries = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut paths: Vec<_> = entries(Path::new(&format!("/proc/{process}/fd"))).collect();
    paths.retain(|path| path.is_file() && path.read_link().is_ok_and(|target| target.starts_with(folder)));
    paths.push(folder.to_owned());

    let mut by_inode = HashMap::new();
    while let Some(path) = paths.pop() {
        let Ok(metadata) = path.metadata() else { continue };
        if metadata.is_dir() {
            paths.extend(entries(&path));
        } else {
            by_inode.insert(metadata.ino(), metadata.blocks() * BLOCK_BYTES);
        }
    }
    by_inode.values().sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_counts_once_whether_it_has_two_names_or_none() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().canonicalize().unwrap();
        let mut megabyte = vec![0; 1 << 20];
        openssl::rand::rand_bytes(&mut megabyte).unwrap();

        fs::create_dir(root.join("inner")).unwrap();
        fs::write(root.join("inner/base"), &megabyte).unwrap();
        fs::hard_link(root.join("inner/base"), root.join("inner/link")).unwrap();

        fs::write(root.join("spool"), &megabyte).unwrap();
        let _open = fs::File::open(root.join("spool")).unwrap();
        fs::remove_file(root.join("spool")).unwrap();

        assert_eq!(used_bytes(&root, std::process::id()) >> 20, 2);
    }
}
