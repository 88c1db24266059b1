//! Failures at the worst moment: during a failover, right after one, or while the sentinels are in TILT.

use super::*;

#[test]
fn a_primary_that_was_replaced_while_frozen_acknowledges_no_write() {
    let mut world = written(3);
    world.group.servers[0].hung_until = world.now + 5000;
    world.run_for(4999);
    assert_ne!(world.believed_primary(), 0);
    world.run_for(1);
    assert!(!world.run_until_so(3000, |w| w.group.servers[0].takes_writes()));
    assert_ne!(agreed(&mut world, 10_000), 0);
}
