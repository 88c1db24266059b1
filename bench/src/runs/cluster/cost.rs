//! CPU per request and memory per key of a node that owns all slots, beside a standalone server of the same product.

use super::nodes::{await_agreement, primaries, standalone};
use super::{Plan, Results};
use crate::figure::Better::Less;
use crate::load::fill;
use crate::runs::{fill_keys, overwrite};
use crate::server::{Product, Server};
use crate::work::{Number, Work};
use anyhow::Result;

const KEYS: u64 = 1_000_000;
/// How often the two servers take turns. The machine's speed changes from second to second, and the difference is small.
const TURNS: u64 = 6;
const REQUESTS_PER_TURN: u64 = 400_000;

/// The standalone server and the node, each with its resident bytes per key.
fn filled(product: &Product, keys: u64) -> Result<[(Server, f64); 2]> {
    let (alone, mut nodes) = (standalone(product)?, primaries(product, 1, 1, &[])?);
    let weigh = |server: Server| -> Result<(Server, f64)> {
        // The connections' buffers and the allocator's first blocks are not the data's.
        fill(server.port, 100_000, Work::new("ECHO @100", &[]))?;
        let before = server.rss_at_rest()?;
        fill_keys(&server, keys)?;
        let bytes = (server.rss_at_rest()? as f64 - before as f64) / keys as f64;
        Ok((server, bytes))
    };
    let alone = weigh(alone)?;
    await_agreement(&nodes, 0)?;
    Ok([alone, weigh(nodes.remove(0))?])
}

/// Measures one round.
pub fn measure(plan: &Plan, round: usize, results: &mut Results) -> Result<()> {
    let keys = plan.scaled(KEYS);
    let servers = plan.in_parallel(|product| filled(product, keys))?;
    let get = Work::new("GET key:00##########", &[Number::Random(keys)]);
    for (case, work) in [("SET, pipeline 16", overwrite(keys)), ("GET, pipeline 16", get)] {
        for product in plan.order(round) {
            let mut cpu = [0.0; 2];
            for turn in 0..TURNS {
                for mode in if turn.is_multiple_of(2) { [0, 1] } else { [1, 0] } {
                    let (server, work) = (&servers[product][mode].0, work.clone().seeded(turn));
                    cpu[mode] += crate::runs::measure(server, 16, plan.scaled(REQUESTS_PER_TURN), work)?.1;
                }
            }
            results.add(case, "CPU µs in cluster mode", Less, product, cpu[1] / TURNS as f64);
            results.add(case, "CPU over standalone, %", Less, product, (cpu[1] / cpu[0] - 1.0) * 100.0);
        }
    }
    for (product, [(_, alone), (_, node)]) in servers.iter().enumerate() {
        results.add("memory per key", "bytes in cluster mode", Less, product, *node);
        results.add("memory per key", "bytes over standalone", Less, product, node - alone);
    }
    Ok(())
}
