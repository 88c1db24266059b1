//! Starting a cluster of one product.

use crate::server::{Product, Server};
use anyhow::{Result, ensure};
use std::net::TcpListener;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The number of hash slots.
pub const SLOTS: usize = 16_384;
const PATIENCE: Duration = Duration::from_secs(60);

/// Held from choosing a node's free ports until it listens, so that two clusters that start at once never choose the same.
static STARTING: Mutex<()> = Mutex::new(());

/// Waits until a condition holds.
pub fn wait_until(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    let limit = Instant::now() + PATIENCE;
    while !holds()? {
        ensure!(Instant::now() < limit, "not after {} s: {what}", PATIENCE.as_secs());
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Starts a server without cluster mode, while clusters may be starting.
pub fn standalone(product: &Product) -> Result<Server> {
    let _alone = STARTING.lock().unwrap_or_else(PoisonError::into_inner);
    product.start(&[])
}

/// Starts `count` primaries that have met. The first `owners` of them share the slots evenly.
pub fn primaries(product: &Product, count: usize, owners: usize, options: &[&str]) -> Result<Vec<Server>> {
    let (mut nodes, mut meetings) = (Vec::new(), Vec::new());
    for at in 0..count {
        let alone = STARTING.lock().unwrap_or_else(PoisonError::into_inner);
        let bus = TcpListener::bind(("127.0.0.1", 0))?.local_addr()?.port().to_string();
        let node = product.start(&[&["--cluster-enabled", "yes", "--cluster-port", &bus], options].concat())?;
        drop(alone);
        let mut control = node.control()?;
        control.ask(&format!("CLUSTER SET-CONFIG-EPOCH {}", at + 1))?;
        if at < owners {
            control.ask(&format!("CLUSTER ADDSLOTSRANGE {} {}", at * SLOTS / owners, (at + 1) * SLOTS / owners - 1))?;
        }
        meetings.iter().try_for_each(|meeting: &String| control.ask(meeting).map(drop))?;
        meetings.push(format!("CLUSTER MEET 127.0.0.1 {} {bus}", node.port));
        nodes.push(node);
    }
    Ok(nodes)
}

/// Waits until all nodes serve, know each other, and see so many replicas, which are in sync.
pub fn await_agreement(nodes: &[Server], replicas: usize) -> Result<()> {
    nodes.iter().try_for_each(|node| {
        let mut control = node.control()?;
        wait_until("the nodes agree", || {
            let lines = control.ask("CLUSTER NODES")?;
            Ok(lines.matches(" connected").count() == nodes.len()
                && !lines.contains("handshake")
                && lines.matches("slave").count() == replicas
                && control.ask("CLUSTER INFO")?.contains("cluster_state:ok")
                && control.info("replication", "master_link_status")? != "down")
        })
    })
}

/// Starts three primaries, followed by a replica of each.
pub fn three_shards(product: &Product, node_timeout_ms: u64) -> Result<Vec<Server>> {
    let nodes = primaries(product, 6, 3, &["--cluster-node-timeout", &node_timeout_ms.to_string()])?;
    await_agreement(&nodes, 0)?;
    for (primary, replica) in nodes.iter().zip(&nodes[3..]) {
        replica.control()?.ask(&format!("CLUSTER REPLICATE {}", id(primary)?))?;
    }
    await_agreement(&nodes, 3)?;
    Ok(nodes)
}

/// A node's id.
pub fn id(node: &Server) -> Result<String> {
    node.control()?.ask("CLUSTER MYID")
}
