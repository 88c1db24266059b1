//! The results of the report on disk: one JSON file for each part, written as soon as the part ends.

use super::setup::Setup;
use crate::figure::Figure;
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The results of one part, and how they were obtained.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Saved {
    /// The subcommand and its arguments, without the products.
    pub arguments: Vec<String>,
    /// The products and the machine.
    pub setup: Setup,
    /// How long it took.
    pub seconds: u64,
    /// What was found.
    pub figures: Vec<Figure>,
}

/// The file of a part, below the repository's root.
pub fn path(root: &Path, part: &str) -> PathBuf {
    root.join(format!("bench/results/{part}.json"))
}

/// Replaces a file in one step, so that a failure or a crash leaves either the old text or the new one.
pub fn replace(path: &Path, text: &str) -> Result<()> {
    let folder = path.parent().context("a folder")?;
    let replace = || -> Result<()> {
        fs::create_dir_all(folder)?;
        // A temporary file is private by default; this one gets what the umask allows, as any other.
        let mut file = tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o666)).tempfile_in(folder)?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(path)?;
        Ok(())
    };
    replace().with_context(|| path.display().to_string())
}

impl Saved {
    /// Replaces the file of a part.
    pub fn write(&self, root: &Path, part: &str) -> Result<()> {
        replace(&path(root, part), &(serde_json::to_string(self)? + "\n"))
    }

    /// Reads the file of a part.
    pub fn read(root: &Path, part: &str) -> Result<Saved> {
        let path = path(root, part);
        let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        serde_json::from_str(&text).with_context(|| path.display().to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_replaced_whole_and_never_overwritten_in_place() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("part.json");
        fs::write(&path, "old").unwrap();
        let reader = fs::File::open(&path).unwrap();
        replace(&path, "new").unwrap();
        assert_eq!(std::io::read_to_string(reader).unwrap(), "old");
        assert_eq!(fs::read_to_string(&path).unwrap(), "new");
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1, "a temporary file is left");
    }
}
