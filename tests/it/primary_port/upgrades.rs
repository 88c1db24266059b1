//! What a commit quorum does only once all its members are upgraded.

use super::failovers::{voters, voters_with};
use super::{assert_cut, runs_on};
use crate::it::quorum::{Voters, state};
use crate::it::sentinel::upgrades::start_earlier_release;
use crate::support::client::{text, texts};
use crate::support::{Client, Server};
use resp::Value;
use std::collections::BTreeSet;

const FILL: &str = "for i = 1, 3000 do redis.call('SADD', 'set', 'm' .. i) end";

fn scan(session: &mut Client, cursor: u64, seen: &mut BTreeSet<String>) -> u64 {
    let reply = session.call(&["SSCAN", "set", &cursor.to_string(), "COUNT", "1000"]);
    seen.extend(texts(&reply.elements()[1]));
    text(&reply.elements()[0]).parse().unwrap()
}

fn has_small_cursors(port: u16) -> bool {
    scan(&mut Client::tcp(port).unwrap(), 0, &mut BTreeSet::new()) < 1 << 31
}

fn hand_over(group: &Voters, successor: &Server) {
    let primary = &group.0[group.settle(3)];
    group.wait(|| primary.number("quorum_voters_up") == 3);
    _ = primary.client().try_call(&["FAILOVER", "TO", "127.0.0.1", &successor.port.to_string()]);
    group.wait(|| state(successor) == "leading");
}

#[test]
fn cursors_stay_small_while_a_member_is_away() {
    let (mut group, ports) = voters("lease");
    group.0[0].call(&["EVAL", FILL, "0"]);
    group.wait(|| has_small_cursors(ports[2]));
    group.0[0].ok(&["SET", "committed", "after the note"]);

    group.0[0].kill();
    group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
    group.wait(|| state(&group.0[1]) == "leading" && has_small_cursors(ports[2]));
}

#[test]
#[ignore = "needs the build of an earlier release, which .ci/nightly makes"]
fn sessions_move_between_releases_whole_or_not_at_all() {
    let (mut group, ports) = voters_with("lease", &["--appendonly", "yes"]);
    group.0[0].call(&["EVAL", FILL, "0"]);
    group.wait(|| has_small_cursors(ports[0]));
    let mut early_scanner = Client::tcp(ports[0]).unwrap();
    scan(&mut early_scanner, 0, &mut BTreeSet::new());

    // The earlier release reads the notes in its files and in the stream.
    group.0[2].shutdown(&[]);
    start_earlier_release(&mut group.0[2]);
    group.wait(|| !has_small_cursors(ports[0]));
    let sha = group.0[0].text(&["SCRIPT", "LOAD", "return 7"]);

    for (successor, moves_transactions) in [(1, true), (2, false), (0, false)] {
        let mut cases = ports.map(|port| {
            let [mut scanner, mut queueing, mut watching] = [(); 3].map(|()| Client::tcp(port).unwrap());
            let mut seen = BTreeSet::new();
            let cursor = scan(&mut scanner, 0, &mut seen);
            assert!(cursor >= 1 << 46);

            queueing.ok(&["MULTI"]);
            queueing.call(&["INCR", "count"]);
            watching.ok(&["WATCH", "count"]);
            (scanner, cursor, seen, queueing, watching)
        });
        hand_over(&group, &group.0[successor]);

        for (scanner, cursor, seen, queueing, watching) in &mut cases {
            while *cursor != 0 {
                *cursor = scan(scanner, *cursor, seen);
            }
            assert_eq!((seen.len(), runs_on(scanner)), (3000, group.0[successor].port));

            if moves_transactions {
                assert_eq!(queueing.call(&["EXEC"]).elements().len(), 1);
                assert!(watching.answers());
            } else {
                assert_cut(queueing);
                assert_cut(watching);
            }
        }
        assert_eq!(group.0[successor].text(&["GET", "count"]), "3");
    }
    assert_cut(&mut early_scanner);

    group.0[2].shutdown(&[]);
    assert!(!has_small_cursors(ports[1]));
    group.0[2].program = None;
    group.0[2].restart();
    group.wait(|| has_small_cursors(ports[2]));
    hand_over(&group, &group.0[2]);
    assert_eq!(group.0[2].call(&["EVALSHA", &sha, "0"]), Value::Int(7));
}
