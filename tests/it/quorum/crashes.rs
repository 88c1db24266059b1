//! Voters that find the primary's process gone do not wait for their timer.

use crate::support::Server;
use crate::support::groups::voters::Voters;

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
