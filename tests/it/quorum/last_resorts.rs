//! `FORCE` is final, a lone survivor can serve, and planned stops keep the majority (rules 12 to 14, and 33).

use crate::support::client::text;
use crate::support::groups::voters::{Voters, state, voter_file};
use crate::support::kept_copies::open_first_copy;
use crate::support::{Server, ours};
use std::fs;

const FORCE: [&str; 4] = ["REPLICAOF", "NO", "ONE", "FORCE"];
const DURABLE: [&str; 4] = ["--appendonly", "yes", "--quorum-failover-after", "1500"];

fn force(server: &Server, word: &str) -> String {
    server.text(&[&FORCE[..], &[word]].concat())
}

/// Repeats the command while the server still believes in its primary.
fn force_when_leaderless(group: &Voters, number: usize, word: &str) -> String {
    let mut reply = String::new();
    group.wait(|| {
        reply = force(&group.0[number], word);
        reply.starts_with("OK")
    });
    reply
}

fn has(server: &Server, key: &str, value: &str) -> bool {
    server.client().try_call(&["GET", key]).is_ok_and(|reply| reply.as_bytes() == Some(value.as_bytes()))
}

/// Writes on whichever of these servers leads.
fn write(group: &Voters, numbers: &[usize], key: &str, value: &str) {
    let sets =
        |at: &usize| group.0[*at].client().try_call(&["SET", key, value]).is_ok_and(|reply| text(&reply) == "OK");
    group.wait(|| numbers.iter().any(sets));
}

fn with_spares(options: &[&str]) -> Voters {
    let mut group = Voters::start(options);
    (0..2).for_each(|_| group.add(options));
    group.wait(|| group.0[3..].iter().all(|spare| state(spare) == "following"));
    group
}

#[test]
fn force_is_refused_while_a_primary_with_a_majority_answers() {
    let group = Voters::start(&[]);
    let epoch = group.0[0].info("quorum_epoch");
    group.wait(|| group.0[0].info("quorum_survives_primary_loss") == "1");
    for words in [&[][..], &["ANYWAY"], &["ALONE"]] {
        // On a stalled machine the last answers can be too old, and the order is then called off after its poll.
        group
            .wait(|| group.0[1].text(&[&FORCE[..], words].concat()).contains("a majority of the voters has a primary"));
        group.0[0].ok(&["SET", "k", "v"]);
    }
    group.wait_for(1, "following");
    assert_eq!(group.0[1].info("quorum_promised_epoch"), epoch);
}

#[test]
fn the_abandoned_voters_join_the_forced_group_and_keep_a_copy() {
    let (home, far) = ([0, 1], [2, 3, 4]);
    let mut group = with_spares(&DURABLE);
    write(&group, &home, "k", "before");
    let knows_spares =
        || crate::support::client::texts(&group.0[2].call(&[&FORCE[..], &["PREVIEW"]].concat())).len() == 5;
    group.wait(|| far.iter().all(|at| has(&group.0[*at], "k", "before")));
    home.iter().for_each(|at| group.0[*at].signal("KILL"));
    group.wait(knows_spares);
    group.0[..2].iter_mut().for_each(Server::kill);
    assert_eq!(force_when_leaderless(&group, 2, "ANYWAY"), "OK");
    write(&group, &far, "k", "forced");
    group.wait(|| group.0[2].info("quorum_abandoned") == "2");
    group.wait(|| fs::read_to_string(voter_file(&group.0[2])).unwrap().contains("\nabandoned "));

    // While the far side is frozen, home cannot know, and takes a write.
    for at in far {
        group.0[at].freeze();
    }
    group.0[..2].iter_mut().for_each(Server::restart);
    write(&group, &home, "k", "only at home");
    for at in far {
        group.0[at].thaw();
    }
    group.wait(|| group.0.iter().all(|server| has(server, "k", "forced")));
    for server in &group.0[..2] {
        assert_eq!(open_first_copy(server).text(&["GET", "k"]), "only at home");
    }
    group.wait(|| far.iter().all(|at| group.0[*at].info("quorum_abandoned") == "0"));
}

#[test]
fn the_only_survivor_says_what_it_lacks_serves_alone_and_grows_back() {
    let mut group = Voters::start(&DURABLE);
    write(&group, &[0, 1, 2], "k", "v");
    group.wait(|| has(&group.0[2], "k", "v"));
    group.0.drain(..2);
    let reply = force_when_leaderless(&group, 0, "ANYWAY");
    assert!(reply.contains("2 more voting servers") && reply.contains("FORCE ALONE"), "{reply}");
    group.wait_for(0, "founding");
    assert_eq!(force(&group.0[0], "ALONE"), "OK");
    write(&group, &[0], "k", "alone");
    group.0[0].kill();
    group.0[0].restart();
    group.wait(|| state(&group.0[0]) == "leading" && has(&group.0[0], "k", "alone"));

    assert_eq!(group.0[0].int(&["QUORUM", "FORGET"]), 2);
    (0..2).for_each(|_| group.add(&DURABLE));
    let primary = group.settle(3);
    group.0.remove(primary);
    group.wait(|| group.0.iter().any(|server| state(server) == "leading" && has(server, "k", "alone")));
}

#[test]
fn quorum_found_names_the_missing_rights_and_they_can_be_granted_first() {
    let options = ["--replicate-acl", "yes", "--masteruser", "voter", "--masterauth", "pw"];
    let mut group = Voters(vec![ours(&Voters::options(&options))]);
    group.0[0].ok(&["ACL", "SETUSER", "voter", "on", ">pw", "+psync", "+replconf", "+ping"]);
    assert!(group.0[0].text(&["SET", "k", "v"]).starts_with("MASTERDOWN"));
    for _ in 0..2 {
        group.add(&options);
    }
    group.0[1..].iter().for_each(Server::wait_for_link);
    let found = || group.0[0].text(&["QUORUM", "FOUND"]);
    let reply = found();
    for replica in &group.0[1..] {
        assert!(reply.contains(&format!("replica 127.0.0.1:{} needs +replicaof", replica.port)), "{reply}");
    }
    group.0[0].ok(&["ACL", "SETUSER", "voter", "+replicaof"]);
    group.wait(|| found().contains("refuses this server's masteruser"));
    group.0[0].ok(&["ACL", "SETUSER", "voter", "+quorum"]);
    group.settle(3);
    group.0[0].ok(&["SET", "k", "v"]);
}

#[test]
fn five_voters_become_three_whenever_two_are_stopped() {
    for stops_first in [false, true] {
        let mut group = with_spares(&[]);
        group.0[0].ok(&["CONFIG", "SET", "quorum-voters", "5"]);
        group.settle(5);
        let mut retired = vec![1, 2];
        if !stops_first {
            group.0[0].ok(&["CONFIG", "SET", "quorum-voters", "3"]);
            group.settle(3);
            group.wait(|| {
                retired = (1..5).filter(|at| group.0[*at].info("quorum_is_voter") == "1").collect();
                retired.len() == 2
            });
        }
        retired.iter().for_each(|at| group.0[*at].signal("TERM"));
        retired.iter().for_each(|at| assert!(group.0[*at].wait_for_end().success()));
        group.0[0].ok(&["CONFIG", "SET", "quorum-voters", "3"]);
        assert_eq!(group.settle(3), 0);
        group.0[0].ok(&["SET", "k", "v"]);
    }
}
