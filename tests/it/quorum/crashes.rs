//! Voters that find the primary's process gone do not wait for their timer.

use crate::support::groups::replicas::start_following;
use crate::support::groups::voters::Voters;
use crate::support::logs::expect_log;
use crate::support::{Product, Server};

/// No test waits this long.
const TIMER: [&str; 2] = ["--quorum-failover-after", "600000"];

fn kill_known_primary(group: &mut Voters) {
    group.wait(|| group.0[0].info("quorum_survives_primary_loss") == "1");
    assert_eq!(group.0[0].int(&["INCR", "n"]), 1);
    group.0[0].kill();
}

fn await_successor(group: &Voters) -> &Server {
    let leader = || group.0[1..].iter().find(|server| server.info("quorum_state") == "leading");
    group.wait(|| leader().is_some());
    leader().unwrap()
}

#[test]
fn a_killed_primary_is_replaced_long_before_the_timer() {
    let mut group = Voters::start(&TIMER);
    kill_known_primary(&mut group);

    let successor = await_successor(&group);
    assert_eq!(successor.int(&["INCR", "n"]), 2);
    assert!(successor.log().contains("the primary's process seems gone"));
}

#[test]
fn a_voter_reports_a_crash_only_when_asked_and_only_with_the_option() {
    let mut group = Voters::start(&[]);
    group.0[1].ok(&["CONFIG", "SET", "quorum-failover-after", TIMER[1]]);
    kill_known_primary(&mut group);

    let reports_crash = |server: &Server| server.text(&["QUORUM", "STATUS", "CRASH"]).starts_with("CRASHED ");
    let silent_ms =
        |server: &Server| server.text(&["QUORUM", "STATUS"]).split(' ').nth(8).unwrap().parse::<u64>().unwrap();
    group.wait(|| reports_crash(&group.0[1]) && silent_ms(&group.0[1]) > 1000);

    assert!(!reports_crash(&group.0[2]));
    for voter in &group.0[1..] {
        assert_eq!(voter.number("quorum_promised_epoch"), 1, "one voter is no majority");
    }
}

/// `RELEASED_PROGRAM` names a build of a release that does not know the word `CRASH`.
#[test]
#[ignore = "needs the build of an earlier release, which .ci/nightly makes"]
fn a_voter_of_a_release_without_crash_reports_counts_by_its_timer() {
    let old = std::env::var_os("RELEASED_PROGRAM").expect("RELEASED_PROGRAM");
    let mut group = Voters(start_following(3, |number, role| {
        let priority = if number == 2 { "0" } else { "100" };
        let options = Voters::options(&["--quorum-failover-after", "3000", "--replica-priority", priority]);
        let mut server = Server::prepare(Product::Ours, &[&options, role].concat());
        if number == 2 {
            let link = server.folder.path().join("redis-server");
            std::os::unix::fs::symlink(&old, &link).unwrap();
            server.program = Some(link);
        }
        server.restart();
        server
    }));
    group.settle(3);
    kill_known_primary(&mut group);

    assert_eq!(await_successor(&group).int(&["INCR", "n"]), 2);
    let log = expect_log(|| group.0[1].log(), "no probe for ");
    let silent_ms = log.split_once("no probe for ").unwrap().1.split_once(' ').unwrap().0;
    assert!(silent_ms.parse::<u64>().unwrap() > 2500, "{log}");
    assert_eq!(group.0[2].log().matches("QUORUM STATUS CRASH").count(), 1);
}
