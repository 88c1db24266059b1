//! Counts the syncs of servers and slows them down, by a library that the servers preload.

use crate::process::Folder;
use crate::server::Helper;
use anyhow::{Context, Result, ensure};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::Duration;

/// The library, and the numbers that it shares with all its servers.
pub struct Syncs {
    shared: File,
    /// The arguments of `env` that make a server one of them.
    variables: [String; 2],
    _folder: Folder,
}

impl Syncs {
    /// Compiles the library.
    pub fn new() -> Result<Syncs> {
        let folder = Folder::new()?;
        let [source, library, shared] =
            ["syncs.c", "syncs.so", "syncs"].map(|name| folder.path().join(name).display().to_string());
        std::fs::write(&source, include_str!("syncs.c"))?;
        std::fs::write(&shared, [0; 16])?;
        let compiler =
            Helper::start("cc", &["-shared", "-fPIC", "-o", &library, &source]).context("this needs a C compiler")?;
        let output = compiler.output(Duration::from_secs(60))?;
        ensure!(std::fs::exists(&library)?, "cc has failed: {output}");
        let variables = [format!("LD_PRELOAD={library}"), format!("SYNCS={shared}")];
        Ok(Syncs { shared: File::options().read(true).write(true).open(shared)?, variables, _folder: folder })
    }

    /// The arguments of `env` for a server.
    pub fn variables(&self) -> [&str; 2] {
        [&self.variables[0], &self.variables[1]]
    }

    /// The syncs of all servers so far.
    pub fn count(&self) -> Result<u64> {
        let mut bytes = [0; 8];
        self.shared.read_exact_at(&mut bytes, 0)?;
        Ok(u64::from_ne_bytes(bytes))
    }

    /// From now on each sync takes so much longer.
    pub fn delay(&self, time: Duration) -> Result<()> {
        Ok(self.shared.write_all_at(&(time.as_micros() as u64).to_ne_bytes(), 8)?)
    }
}
