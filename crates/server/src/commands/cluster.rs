//! CLUSTER, and the subcommands of DEBUG for the bus: passes them to the cluster's driver.

use crate::drivers::cluster::Driver;
use crate::services::{Mode, Services};
use cluster::Event;
use cluster::moves::MoveEvent;
use engine::commands::options::{int, is};
use engine::engine::Engine;
use engine::error::{self, Result};
use resp::Args;

fn driver(mode: &mut Mode) -> Result<&mut Driver> {
    mode.cluster_mut().ok_or(error::NO_CLUSTER)
}

/// The subcommands of CLUSTER that the engine does not answer itself.
pub fn cluster(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let attempt = services.membership.attempt();
    driver(&mut services.mode)?.command(e, &mut services.membership, a)?;
    // Only a new primary counts as the operator's consent to give up data. Naming the current primary again begins no new attempt.
    if is(&a[1], "REPLICATE") && services.membership.attempt() != attempt {
        services.membership.handle(e, member::Event::OperatorChosePrimary);
    }
    Ok(())
}

/// Whether this request of DEBUG is for [`debug`].
pub fn is_debug(a: &Args) -> bool {
    match a.len() {
        3 => is(&a[1], "drop-cluster-packet-filter") || is(&a[1], "close-cluster-link-on-packet-drop"),
        4 => is(&a[1], "slotmigration") && (is(&a[2], "prevent-pause") || is(&a[2], "prevent-failover")),
        5 => is(&a[1], "clusterlink") && is(&a[2], "kill"),
        _ => false,
    }
}

/// DEBUG DROP-CLUSTER-PACKET-FILTER type | CLOSE-CLUSTER-LINK-ON-PACKET-DROP 0|1 | CLUSTERLINK KILL to|from|all id |
/// SLOTMIGRATION PREVENT-PAUSE|PREVENT-FAILOVER 0|1
pub fn debug(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let (driver, membership) = (driver(&mut services.mode)?, &mut services.membership);
    if is(&a[1], "clusterlink") {
        return driver.kill_links(e, membership, &a[3], &a[4]);
    }
    if is(&a[1], "slotmigration") {
        let event = if is(&a[2], "prevent-pause") { MoveEvent::PreventPause } else { MoveEvent::PreventFailover };
        driver.handle(e, membership, Event::Move(event(int(&a[3])? != 0)));
        e.core.out().ok();
        return Ok(());
    }
    let (is_filter, number) = (is(&a[1], "drop-cluster-packet-filter"), int(&a[2])?);
    driver.handle(e, membership, if is_filter { Event::DropPackets(number) } else { Event::CloseOnDrop(number != 0) });
    e.core.out().ok();
    Ok(())
}
