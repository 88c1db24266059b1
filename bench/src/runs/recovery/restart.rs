//! What the start of a member costs, after a kill.

use super::Sheet;
use super::data;
use super::disk::bytes_read;
use super::machines::Machines;
use crate::runs::init::MACHINES;
use crate::server::cpu;
use anyhow::Result;
use std::path::Path;
use std::time::Instant;

/// Short strings, for which inserting costs the most.
const KEYS: u64 = 2_000_000;
const VALUE_BYTES: usize = 16;

/// Restarts a replica with all data in its base, and again after a fifth of the keys was written anew.
pub fn measure(product: usize, sheet: &mut Sheet) -> Result<()> {
    let keys = sheet.plan.scaled(KEYS);
    let mut machines = Machines::found(&sheet.plan.products[product])?;
    data::fill(&mut machines, keys, VALUE_BYTES)?;
    restart(&mut machines, product, "a restart from a base", sheet)?;

    let primary = machines.await_whole()?;
    data::write(&mut machines.connect(primary)?, &mut (0..keys / 5), VALUE_BYTES)?;
    restart(&mut machines, product, "a restart with increments", sheet)
}

fn restart(machines: &mut Machines, product: usize, case: &str, sheet: &mut Sheet) -> Result<()> {
    for _ in 0..sheet.plan.rounds {
        let replica = (machines.await_whole()? + 1) % MACHINES;
        let folder = machines.folders.data_of(replica).join("appendonlydir");
        sheet.add(product, case, "base, MB", megabytes(&folder, ".base.")?);
        sheet.add(product, case, "increments, with those kept for replicas, MB", megabytes(&folder, ".incr.")?);

        machines.kill(replica);
        let began = Instant::now();
        machines.start(replica)?;
        machines.wait("the load", |machines| Ok(machines.info(replica)?.get("loading") == "0"))?;

        let id = machines.id(replica)?;
        sheet.add(product, case, "time, s", began.elapsed().as_secs_f64());
        sheet.add(product, case, "CPU, s", cpu(id)?);
        sheet.add(product, case, "read, MB", bytes_read(id)? as f64 / 1e6);
    }
    Ok(())
}

/// The size of the files whose names contain `kind`.
fn megabytes(folder: &Path, kind: &str) -> Result<f64> {
    let mut bytes = 0;
    for entry in folder.read_dir()? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().contains(kind) {
            bytes += entry.metadata()?.len();
        }
    }
    Ok(bytes as f64 / 1e6)
}
