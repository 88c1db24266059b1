//! How much receipts add to the replication stream and to the archive, in the group of `rekindle init`.

use crate::figure::Better::Less;
use crate::process::Folder;
use crate::runs::Plan;
use crate::runs::init::{Case, Client, Folders, MACHINES, load, start_ours};
use crate::runs::results::Results;
use crate::runs::sync::until;
use crate::server::Helper;
use anyhow::Result;
use std::path::Path;
use std::time::Duration;

/// Measures and prints the bytes of a write. All clients are relayed, so each write has a receipt.
pub fn measure(plan: &Plan) -> Result<()> {
    let mut results = Results::new(plan);
    for receipts in ["no", "yes"] {
        let folders = Folders::write(&plan.products[0])?;
        let group = start_ours(&plan.products[0], &folders, &["--primary-port-receipts", receipts])?;
        let mut admin = folders.client_as("admin", folders.ports[0], Duration::from_secs(60))?;

        let archive = Folder::new()?;
        let variable = format!("REKINDLE_GROUP={}", folders.file("admin"));
        let program = plan.products[0].path.display().to_string();
        let source = format!("127.0.0.1:{}", folders.ports[0]);
        let destination = archive.path().display().to_string();
        let _archiver = Helper::start("env", &[&variable, &program, "archive", "run", &source, &destination])?;

        for command in ["SET", "INCR"] {
            let requests = plan.scaled(100_000);
            let before = archived(&mut admin, archive.path())?;
            load(plan, &folders, &group.ports[1..], Case { command, clients: 24, pipeline: 4 }, requests)?;
            let after = archived(&mut admin, archive.path())?;

            for (at, place) in ["stream", "archive"].into_iter().enumerate() {
                let per_write = (after[at] - before[at]) as f64 / ((MACHINES as u64 - 1) * requests) as f64;
                results.add(command, &format!("bytes in the {place}, receipts {receipts}"), Less, 0, per_write);
            }
        }
    }

    results.print(plan, "The bytes of a relayed write");
    Ok(())
}

/// Waits until the archive has the whole stream. Returns the sizes of both.
fn archived(admin: &mut Client, archive: &Path) -> Result<[u64; 2]> {
    let offset: u64 = admin.info("replication", "master_repl_offset")?.parse()?;
    until("archiving", || {
        let line = admin.info("replication", "archiver0").unwrap_or_default();
        let stored = line.split(',').find_map(|field| field.strip_prefix("stored=")?.parse().ok());
        Ok(stored >= Some(offset))
    })?;

    Ok([offset, size_of_files(archive)?])
}

fn size_of_files(folder: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        bytes += if metadata.is_dir() { size_of_files(&entry.path())? } else { metadata.len() };
    }
    Ok(bytes)
}
