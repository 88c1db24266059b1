//! A system that lacks locks or threads, has a wrong clock, or has a host name with several addresses; see `system.c`.

use super::Folder;
use std::process::Command;

/// The compiled library.
pub struct System(Folder);

impl System {
    pub fn new() -> Self {
        let (folder, source) = (Folder::new(), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/system.c"));
        let compiled = Command::new("cc").args(["-shared", "-fPIC", "-o", &folder.file("system.so"), source]).status();
        assert!(compiled.unwrap().success());
        Self(folder)
    }

    /// The environment of a process for which this switch of the library is set.
    pub fn with(&self, switch: &'static str, value: &str) -> Vec<(&'static str, String)> {
        vec![("LD_PRELOAD", self.0.file("system.so")), (switch, value.to_owned())]
    }
}
