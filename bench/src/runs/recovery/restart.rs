//! What the start of a member costs, after a kill.

use super::Sheet;
use super::data;
use super::disk::bytes_read;
use super::machines::Machines;
use crate::runs::init::MACHINES;
use crate::server::cpu;
use anyhow::Result;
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
        let info = machines.info(replica)?;
        let base_bytes = info.number("aof_base_size") as f64;
        let increment_bytes = info.number("aof_current_size") as f64 - base_bytes;

        machines.kill(replica);
        let began = Instant::now();
        machines.start(replica)?;
        machines.wait("the load", |machines| Ok(machines.info(replica)?.get("loading") == "0"))?;

        let id = machines.id(replica)?;
        sheet.add(product, case, "time, s", began.elapsed().as_secs_f64());
        sheet.add(product, case, "CPU, s", cpu(id)?);
        sheet.add(
            product,
            case,
            "bytes read / (base + 2 increments)",
            bytes_read(id)? as f64 / (base_bytes + 2.0 * increment_bytes),
        );
        sheet.add(product, case, "memory, MB", machines.info(replica)?.number("used_memory") as f64 / 1e6);
    }
    Ok(())
}
