//! The steps of charts and operators, in `operators.md`. Redis must give the same statuses and texts, which shows that the steps are right.

use crate::support::session::{document, replay, with_own_ports};
use crate::support::shell::Shell;
use crate::support::{have, program};

fn follow(heading: &str) {
    let text = document("tests/it/cluster/operators.md");
    let part = text.split("\n## ").find(|part| part.starts_with(heading)).unwrap();
    let ours = Shell::start();
    ["redis-server", "redis-cli"].iter().for_each(|name| ours.install(name, program().as_ref()));
    replay(&ours, &with_own_ports(part));
    drop(ours);
    if have("redis-server") && have("redis-cli") {
        replay(&Shell::start(), &with_own_ports(part));
    }
}

#[test]
#[ignore = "nightly"]
fn bitnami_s_script_creates_a_cluster_and_rewrites_its_addresses() {
    follow("Bitnami");
}

#[test]
#[ignore = "nightly"]
fn the_redis_operator_creates_scales_and_fails_over() {
    follow("OT-CONTAINER-KIT");
}

#[test]
#[ignore = "nightly"]
fn the_valkey_operator_builds_a_cluster_by_commands() {
    follow("hyperspike");
}
