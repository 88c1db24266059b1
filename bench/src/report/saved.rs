//! The results of the report on disk: one JSON file for each part, written as soon as the part ends.

use super::setup::Setup;
use crate::figure::Figure;
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::fs;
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

impl Saved {
    /// Writes the file of a part.
    pub fn write(&self, root: &Path, part: &str) -> Result<()> {
        let path = path(root, part);
        fs::create_dir_all(path.parent().context("a folder")?)?;
        fs::write(&path, serde_json::to_string(self)? + "\n").with_context(|| path.display().to_string())
    }

    /// Reads the file of a part.
    pub fn read(root: &Path, part: &str) -> Result<Saved> {
        let path = path(root, part);
        let text = fs::read_to_string(&path)
            .with_context(|| format!("{} (measure it with `bench report --only {part}`)", path.display()))?;
        serde_json::from_str(&text).with_context(|| path.display().to_string())
    }
}
