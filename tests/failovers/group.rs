//! A commit quorum, by hand and from `rekindle init`.

use crate::support::groups::voters::Voters;

#[test]
fn a_candidate_that_is_behind_fetches_what_was_acknowledged() {
    let mut group = Voters::start(&[]);
    group.0[2].ok(&["REPLICAOF", "127.0.0.1", &crate::support::free_port().to_string()]);
    group.0[0].ok(&["SET", "k", "v"]);
    group.0[0].kill();
    assert_eq!(group.0[2].int(&["EXISTS", "k"]), 0);
    group.0[2].ok(&["REPLICAOF", "NO", "ONE"]);
    group.wait_for(2, "leading");
    assert_eq!(group.0[2].text(&["GET", "k"]), "v");
    assert_eq!(group.0[1].info("master_port"), group.0[2].port.to_string());
}

#[test]
fn the_voters_replace_a_dead_primary_by_priority_and_a_replica_that_does_not_vote_finds_the_winner() {
    let mut group = Voters::start(&[]);
    group.add(&["--replica-votes", "no"]);
    group.0[1].ok(&["CONFIG", "SET", "replica-priority", "0"]);
    group.0[0].ok(&["SET", "k", "v"]);
    group.wait_for(3, "following");
    group.0[0].kill();
    group.0[1..].iter().for_each(|server| server.ok(&["CONFIG", "SET", "quorum-failover-after", "500"]));
    group.wait(|| group.0[2].client().try_call(&["APPEND", "k", ""]).is_ok_and(|reply| reply == resp::Value::Int(1)));
    group.wait(|| group.0[3].info("master_port") == group.0[2].port.to_string());
    assert_eq!((group.0[1].number("quorum_elections"), group.0[3].number("quorum_is_voter")), (0, 0));
}
