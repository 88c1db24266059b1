//! A session's big reads run on the primary's workers, and follow the role.

use super::{group, runs_on};
use crate::support::big_reads::{BusyWorkers, LOW_THRESHOLD, fill_list};
use crate::support::client::texts;

#[test]
fn a_replica_leaves_a_big_local_read_to_the_primary() {
    let nodes = group(1, &[&LOW_THRESHOLD[..], &["--primary-port-reads", "local", "--replicate-acl", "yes"]].concat());
    fill_list(&nodes[0], 1000, 100);
    let mut session = nodes[1].session();
    let is_local = |session: &mut crate::support::Client| {
        assert_eq!(texts(&session.call(&["LRANGE", "list", "0", "99"])).len(), 100);
        nodes[1].text(&["INFO", "commandstats"]).contains("cmdstat_lrange")
    };
    crate::support::wait_until(crate::support::PATIENCE, || is_local(&mut session));
    assert_eq!(texts(&session.call(&["LRANGE", "list", "0", "-1"])), vec!["x".repeat(100); 1000]);
    assert_eq!((nodes[0].number("big_reads"), nodes[1].number("big_reads")), (1, 0));
}

#[test]
fn a_big_read_that_waits_during_a_handover_runs_on_the_next_primary() {
    let nodes = group(2, &LOW_THRESHOLD);
    fill_list(&nodes[0], 1000, 100);
    let (busy, mut sessions) = (BusyWorkers::of(&nodes[0]), [0, 1, 2].map(|at| nodes[at].session()));
    for session in &mut sessions {
        busy.queue(&nodes[0], session, &["LRANGE", "list", "0", "-1"]);
    }
    nodes[0].hand_over(&nodes[1]);
    for session in &mut sessions {
        assert_eq!((texts(&session.reply()).len(), runs_on(session)), (1000, nodes[1].port));
    }
}
