//! A group with shards from `rekindle init`, and a cluster by hand.

use super::writes::{Route, Writes, to};
use crate::support::groups::nodes::{KEYS, Nodes, ok};
use crate::support::groups::shards::Shards;
use crate::support::{PATIENCE, Product, wait_until};
use resp::Value;

/// Two shards on three machines, and the writes that each has acknowledged.
struct Written {
    shop: Shards,
    writes: [(u16, Writes); 2],
}

/// Sends each request to the servers of a shard, until one does not redirect or refuse it.
fn to_shard(shop: &Shards, shard: u16) -> impl Route {
    move |words: &[&str]| {
        let mut replies = (1..=3).filter_map(|machine| shop.ask((machine, shard), words));
        replies.find(|reply| !matches!(reply, Value::Error(_)))
    }
}

impl Written {
    fn start() -> Self {
        // Redis puts `b` into the slot 3300, and `a` into 15495.
        let writes = [(1, Writes::to_key("b")), (2, Writes::to_key("a"))];
        let mut group = Self { shop: Shards::founded(3, "--shards 2 --no-tls"), writes };
        group.add();
        group
    }

    #[track_caller]
    fn add(&mut self) {
        for (shard, writes) in &mut self.writes {
            writes.add(to_shard(&self.shop, *shard));
        }
    }

    /// Checks that each shard has its writes, and could bear the next failure.
    #[track_caller]
    fn expect_whole(&self) {
        for (shard, writes) in &self.writes {
            writes.expect_kept(to_shard(&self.shop, *shard));
            wait_until(PATIENCE, || {
                self.shop.info((self.shop.primary(*shard), *shard), "quorum_survives_primary_loss") == "1"
            });
        }
    }
}

#[test]
fn both_shards_take_writes_while_the_operator_moves_their_primaries_to_one_machine() {
    let mut group = Written::start();

    let mut failover = group.shop.spawn("group failover db3");
    wait_until(3 * PATIENCE, || {
        for (shard, writes) in &mut group.writes {
            writes.try_add(to_shard(&group.shop, *shard));
        }
        failover.has_ended()
    });
    failover.finish().expect(0, &[]);
    // Each shard returns to its preferred machine after a while, but the count of elections stays.
    for shard in [1, 2] {
        assert_eq!(group.shop.info((3, shard), "quorum_elections_won"), "1");
    }

    group.add();
    group.expect_whole();
}

#[test]
fn a_shard_replaces_its_killed_primary_and_the_other_shard_serves_meanwhile() {
    let mut group = Written::start();

    group.shop.kill((group.shop.primary(2), 2));
    group.writes[0].1.add(to_shard(&group.shop, 1));
    group.shop.use_default_timers();
    group.add();

    group.shop.start_all();
    group.expect_whole();
}

#[test]
fn the_shards_outlast_the_kill_of_a_whole_machine() {
    let mut group = Written::start();

    group.shop.kill_machine(group.shop.primary(1));
    group.shop.use_default_timers();
    group.add();

    group.shop.start_all();
    group.expect_whole();
}

#[test]
fn a_cluster_without_quorums_fails_over_on_request_and_after_a_kill() {
    const REPLICA: usize = 3;
    let mut nodes = Nodes::form(Product::Ours, &[0], &["--cluster-replica-validity-factor", "0"]);
    let mut writes = Writes::to_key(KEYS[0]);
    writes.add(to(&nodes[0]));

    nodes.set("cluster-manual-failover-timeout", "60000");
    ok(&nodes[REPLICA], "CLUSTER FAILOVER");
    wait_until(PATIENCE, || !writes.try_add(to(&nodes[0])));
    nodes.wait_for_primary(REPLICA);
    nodes.wait_for_replica(0, REPLICA);
    writes.add(to(&nodes[REPLICA]));
    nodes[0].wait_for_offset_of(&nodes[REPLICA]);

    nodes.all[REPLICA].kill();
    nodes.set("cluster-node-timeout", "1000");
    nodes.wait_for_primary(0);
    writes.add(to(&nodes[0]));
    writes.expect_kept(to(&nodes[0]));
}
