//! The time of one client's `SET` under `appendfsync always`, on a single server and on the disks of two.
//!
//! A peer's client follows each `SET` with `WAIT 1 0` in the same pipeline. Under `always` a replica syncs before it acknowledges, and
//! `WAITAOF` took Valkey 9.1 about 100 ms.

use super::{Results, VOTERS, await_info, leads_three};
use crate::figure::Better::Less;
use crate::load::Load;
use crate::runs::sync::until;
use crate::runs::{Plan, overwrite};
use crate::server::{Product, Server};
use crate::syncs::Syncs;
use crate::work::{Number, Work};
use anyhow::Result;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

const ALWAYS: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];
const KEYS: u64 = 1000;
const WRITES: u64 = 300;

/// A primary and so many replicas, each with a complete append-only file.
fn start(product: &Product, syncs: &Syncs, replicas: usize) -> Result<Vec<Server>> {
    let has_quorum = replicas > 0 && product.is_ours();
    let options = [&ALWAYS[..], if has_quorum { &VOTERS } else { &[] }].concat();
    let mut servers = vec![product.start_under("env", &syncs.variables(), &options)?];
    let port = servers[0].port.to_string();
    for _ in 0..replicas {
        let options = [&options[..], &["--replicaof", "127.0.0.1", &port]].concat();
        servers.push(product.start_under("env", &syncs.variables(), &options)?);
    }
    await_info(&servers[0], |info| {
        info.matches("state=online").count() == replicas && (!has_quorum || leads_three(info))
    })?;
    for server in &servers {
        let mut control = server.control()?;
        until("the first rewrite", || {
            let info = control.ask("INFO persistence")?;
            Ok(["loading:0", "aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0"]
                .iter()
                .all(|field| info.contains(field)))
        })?;
    }
    servers[0].control()?.await_fed_replicas(replicas)?;
    Ok(servers)
}

fn median_us(product: &Product, syncs: &Syncs, replicas: usize) -> Result<f64> {
    let servers = start(product, syncs, replicas)?;
    let work = if replicas == 0 || product.is_ours() {
        overwrite(KEYS)
    } else {
        Work::several(&["SET key:00########## @64", "WAIT 1 0"], &[Number::Random(KEYS)])
    };
    let load = Load { port: servers[0].port, clients: 1, pipeline: 1, rate: None, ops: WRITES, work };
    Ok(load.run(&AtomicBool::new(false))?.latency.value_at_quantile(0.5) as f64 / 1e3)
}

/// Measures one round.
pub fn measure(plan: &Plan, round: usize, results: &mut Results) -> Result<()> {
    let syncs = Syncs::new()?;
    for (disk, delay_ms) in [("this disk", 0), ("2 ms more per sync", 2)] {
        syncs.delay(Duration::from_millis(delay_ms))?;
        let case = format!("synced SET, {disk}");
        for i in plan.order(round) {
            let product = &plan.products[i];
            let (single, group) = (median_us(product, &syncs, 0)?, median_us(product, &syncs, 2)?);
            results.add(&case, "p50 µs, single server", Less, i, single);
            results.add(&case, "p50 µs, on two disks", Less, i, group);
            results.add(&case, "two disks / single server", Less, i, group / single);
        }
    }
    Ok(())
}
