//! How long writes stop when a group's primary is killed, cut off or hands over. Each measurement has a new group.

use super::{Results, Row, VOTERS, await_info, leads_three, start_three};
use crate::figure::Better::Less;
use crate::group::{Group, Writer, longest_gap};
use crate::relay::Relays;
use crate::server::{Product, Server};
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};

const DETECTION_MS: u64 = 1000;
const WRITES_PER_SECOND: u64 = 5000;
/// How long the writer waits for a primary that is cut off. The measured time can be too long by this much.
const SHORT_TIMEOUT: Duration = Duration::from_millis(20);
const LONG_TIMEOUT: Duration = Duration::from_millis(500);

/// What happens to the primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Kill,
    Partition,
    Failover,
}

/// Each case with its row, its fault and whether it has sentinels.
const CASES: [(&str, Row, Fault, bool); 5] = [
    ("kill -9, no sentinels", Row::Kill, Fault::Kill, false),
    ("kill -9, sentinels", Row::Kill, Fault::Kill, true),
    ("partition, no sentinels", Row::Partition, Fault::Partition, false),
    ("partition, sentinels", Row::Partition, Fault::Partition, true),
    ("planned FAILOVER", Row::Failover, Fault::Failover, false),
];

/// Measures one round of those of the rows that are about failovers.
pub fn measure(product: &Product, round: usize, rows: &[Row], results: &mut Results) -> Result<()> {
    // The moment of a fault lies anywhere between two probes.
    let warm_up = Duration::from_millis(600 + (round * 37 % 100) as u64);
    for (case, _, fault, has_sentinels) in CASES.into_iter().filter(|case| rows.contains(&case.1)) {
        let time = one(product, fault, has_sentinels, warm_up).context(case)?;
        let unit = if fault == Fault::Failover { "longest gap, ms" } else { "first write elsewhere, ms" };
        results.add(case, unit, Less, 0, time.as_secs_f64() * 1000.0);
    }
    Ok(())
}

fn start_behind(relays: &mut Relays, product: &Product, options: &[&str]) -> Result<Vec<Server>> {
    let start = |relays: &mut Relays, role: &[&str]| {
        relays.add(|announced| {
            let server = product.start(&[options, announced, role].concat())?;
            let port = server.port;
            Ok((server, port))
        })
    };
    let primary = start(relays, &[])?;
    let role = ["--replicaof", "127.0.0.1", &relays.port(0).to_string()];
    Ok(vec![primary, start(relays, &role)?, start(relays, &role)?])
}

fn one(product: &Product, fault: Fault, has_sentinels: bool, warm_up: Duration) -> Result<Duration> {
    let after = if has_sentinels { 0 } else { DETECTION_MS }.to_string();
    let options = [&VOTERS[..], &["--quorum-failover-after", &after]].concat();
    let mut relays = Relays::default();
    let is_relayed = fault == Fault::Partition;
    let servers =
        if is_relayed { start_behind(&mut relays, product, &options)? } else { start_three(product, &options)? };
    await_info(&servers[0], leads_three)?;
    let mut group = if has_sentinels {
        let announced = if is_relayed { relays.port(0) } else { servers[0].port };
        Group::watch(product, servers, announced, DETECTION_MS)?
    } else {
        Group { servers, sentinels: Vec::new() }
    };
    let old = group.primary_port()?;
    let writer =
        Writer::with_timeout(&group, WRITES_PER_SECOND, 1, if is_relayed { SHORT_TIMEOUT } else { LONG_TIMEOUT });
    std::thread::sleep(warm_up);
    let began = Instant::now();
    match fault {
        Fault::Kill => group.servers[0].kill()?,
        Fault::Partition => relays.cut_off(0),
        Fault::Failover => drop(group.servers[0].control()?.ask("FAILOVER")?),
    }
    while writer.first_elsewhere(began, old).is_none() && began.elapsed() < Duration::from_secs(30) {
        std::thread::sleep(Duration::from_millis(5));
    }
    // The third server's move to the new primary may cause a second gap.
    std::thread::sleep(Duration::from_millis(200));
    let again = writer.first_elsewhere(began, old);
    let acknowledged = writer.finish();
    let again = again.with_context(|| format!("nobody took over\n{}", group.servers[1].log()))?;
    let last_before = acknowledged.iter().rposition(|write| write.at < began).context("no write before the fault")?;
    let lost = group.lost(&acknowledged)?;
    ensure!(lost == 0, "{lost} acknowledged writes were lost");
    Ok(if fault == Fault::Failover { longest_gap(&acknowledged[last_before..]) } else { again - began })
}
