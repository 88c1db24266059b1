//! What a commit quorum does only once all its members are upgraded.

use super::failovers::{count_through, voters, voters_with};
use super::messages::{COMMITS, assert_hears, crash_behind, publish, session_after};
use super::proxy::{APP, Proxy};
use super::receipts::{RECEIPTS, receipts_in_files, write_with_receipts};
use super::stream_readers::{add, await_frames, block, ids};
use super::watches::commits;
use super::{assert_cut, runs_on};
use crate::support::client::{text, texts};
use crate::support::data::assert_same;
use crate::support::groups::replicas::start_following;
use crate::support::groups::voters::{Voters, state};
use crate::support::starts::start_earlier_release;
use crate::support::{Client, Product, Server, free_port};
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

pub(super) fn hand_over(group: &Voters, successor: &Server) {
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

/// A server of `RELEASED_PROGRAM`.
fn start_released(options: &[&str]) -> Server {
    let mut server = Server::prepare(Product::Ours, options);
    start_earlier_release(&mut server);
    server
}

#[test]
#[ignore = "needs the build of c9429e4c, which .ci/nightly makes"]
fn a_release_without_receipts_is_upgraded_under_writers_and_reads_the_new_stream_and_files() {
    let ports = [(); 3].map(|()| free_port());
    let mut group = Voters(start_following(3, |number, role| {
        let own = ["--primary-port", &ports[number].to_string(), "--appendonly", "yes"];
        start_released(&Voters::options(&[&own, role].concat()))
    }));
    assert_eq!(group.settle(3), 0);

    // After each step, both releases lead the others once, while there are both.
    for (number, successors) in [(2, [2, 0]), (1, [1, 0]), (0, [0, 1])] {
        if number == 0 {
            hand_over(&group, &group.0[1]);
        }
        group.0[group.settle(3)].ok(&["FLUSHALL"]);

        let others: Vec<u16> = ports.into_iter().filter(|port| *port != ports[number]).collect();
        count_through(&others, 3, |round| {
            if round > 0 {
                return hand_over(&group, &group.0[successors[round - 1]]);
            }
            let server = &mut group.0[number];
            server.shutdown(&[]);
            server.program = None;
            server.options.extend(RECEIPTS.map(String::from));
            server.restart();
        });

        let primary = group.settle(3);
        for replica in &group.0 {
            assert_same(&group.0[primary], replica);
        }
    }

    // The way back.
    write_with_receipts(ports[0]);
    group.0[2].wait_for_offset_of(&group.0[1]);
    group.0[2].shutdown(&[]);
    assert!(receipts_in_files(&group.0[2]) > 0);

    let full_syncs = group.0[1].number("sync_full");
    let server = &mut group.0[2];
    server.options.truncate(server.options.len() - RECEIPTS.len());
    std::fs::remove_file(server.folder.file("redis-server")).unwrap();
    start_earlier_release(server);
    server.wait_for_link();

    write_with_receipts(ports[0]);
    assert_same(&group.0[1], &group.0[2]);
    assert_eq!(group.0[1].number("sync_full"), full_syncs);
}

#[test]
#[ignore = "needs the build of c9429e4c, which .ci/nightly makes"]
fn a_release_without_receipts_refuses_a_proxy_which_says_what_to_do() {
    let options = Voters::options(&APP.split(' ').collect::<Vec<_>>());
    let group = Voters(start_following(3, |_, role| start_released(&[&options, role].concat())));
    group.settle(3);

    let ports: Vec<u16> = group.0.iter().map(|server| server.port).collect();
    Proxy::start(&ports, &[]).assert_refused("upgrade the group first");
}

/// Three voters of `RELEASED_PROGRAM` that take proxies.
fn released_group(more: &[&str]) -> Voters {
    let own = format!("{APP} --appendonly yes --replicate-config yes");
    let options = [&own.split(' ').collect::<Vec<_>>(), &RECEIPTS[..], more].concat();
    let group = Voters(start_following(3, |_, role| {
        let mut server = Server::prepare(Product::Ours, &Voters::options(&[&options, role].concat()));
        // That release may have the same version as this one.
        let link = server.folder.path().join("redis-server");
        std::os::unix::fs::symlink(released_program(), &link).unwrap();
        server.program = Some(link);
        server.restart();
        server
    }));
    assert_eq!(group.settle(3), 0);
    group
}

/// Upgrades the servers of 22f73d74 one by one under the clients of a proxy, which is of either release.
fn upgrade_behind(proxy_program: &str) -> (Voters, Proxy) {
    let mut group = released_group(&[]);
    assert_eq!(texts(&group.0[0].call(&["CONFIG", "GET", "quorum-commit-messages"])), [""; 0]);

    let ports: Vec<u16> = group.0.iter().map(|server| server.port).collect();
    let proxy = Proxy::start_program(proxy_program, &ports, &[]);
    let mut subscriber = session_after(&proxy, "SUBSCRIBE news");
    let mut writer = proxy.session();
    let mut count = 0;

    // After each step, both releases lead the others once, while there are both.
    for (number, successors) in [(2, [2, 0]), (1, [0, 1]), (0, [0, 2])] {
        let server = &mut group.0[number];
        server.shutdown(&[]);
        server.program = None;
        server.restart();

        for successor in successors {
            if group.settle(3) != successor {
                hand_over(&group, &group.0[successor]);
            }
            assert_eq!(writer.call(&["INCR", "n"]), Value::Int(i64::from(count) + 1));
            publish(&mut writer, count..count + 1);
            assert_hears(&mut subscriber, count..count + 1);
            count += 1;
        }
    }

    assert_eq!(texts(&group.0[2].call(&["CONFIG", "GET", "quorum-commit-messages"]))[1], "no");
    group.0[2].ok(&["CONFIG", "SET", "quorum-commit-messages", "yes"]);
    hand_over(&group, &group.0[0]);
    publish(&mut writer, count..count + 1);
    assert_hears(&mut subscriber, count..count + 1);
    (group, proxy)
}

fn released_program() -> String {
    std::env::var("RELEASED_PROGRAM").expect("RELEASED_PROGRAM")
}

#[test]
#[ignore = "needs the build of 22f73d74, which .ci/nightly makes"]
fn a_release_without_replays_is_upgraded_with_its_proxies_first_or_last() {
    for (program, is_upgraded) in [(crate::support::program().to_owned(), true), (released_program(), false)] {
        let (mut group, proxy) = upgrade_behind(&program);
        let last = Proxy::before(&group, &[]);
        let mut subscribers = [&proxy, &last].map(|proxy| session_after(proxy, "SUBSCRIBE news"));

        group.0[0].kill();
        group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
        publish(&mut last.session(), 0..1);

        assert_hears(&mut subscribers[1], 0..1);
        if is_upgraded {
            assert_hears(&mut subscribers[0], 0..1);
        } else {
            assert_cut(&mut subscribers[0]);
        }
    }
}

/// Sessions that watch a calm key and a busy one, and a reader at the end of a stream.
fn watch_and_wait(proxy: &Proxy, primary: &Server) -> [Client; 3] {
    let reader = block(session_after(proxy, "PING"), primary, "XREAD BLOCK 0 STREAMS log $");
    [session_after(proxy, "WATCH calm"), session_after(proxy, "WATCH n"), reader]
}

#[test]
#[ignore = "needs the build of 3f8ca973, which .ci/nightly makes"]
fn a_release_without_moved_watches_is_upgraded_with_its_proxies_first_or_last() {
    for (program, is_upgraded) in [(crate::support::program().to_owned(), true), (released_program(), false)] {
        let mut group = released_group(&COMMITS);
        let ports: Vec<u16> = group.0.iter().map(|server| server.port).collect();
        let proxy = Proxy::start_program(&program, &ports, &["--primary-port-timeout", "120000"]);
        let mut subscribers = ["SUBSCRIBE news", "PSUBSCRIBE *"].map(|line| session_after(&proxy, line));
        let mut writer = proxy.session();
        let mut count = 0;

        // After each step, both releases lead the others once, while there are both.
        for (number, successors) in [(2, [2, 0]), (1, [2, 1]), (0, [2, 0])] {
            let server = &mut group.0[number];
            server.shutdown(&[]);
            server.program = None;
            server.restart();

            for successor in successors {
                let leader = &group.0[group.settle(3)];
                let [mut calm, mut busy, mut reader] = watch_and_wait(&proxy, leader);
                hand_over(&group, &group.0[successor]);

                assert_eq!(writer.call(&["INCR", "n"]), Value::Int(i64::from(count) + 1));
                publish(&mut writer, count..count + 1);
                for subscriber in &mut subscribers {
                    assert_hears(subscriber, count..count + 1);
                }
                count += 1;

                let id = format!("{count}-1");
                add(&group.0[successor], "log", &[&id]);
                assert_eq!(ids(&reader.reply()), [id]);
                assert_eq!(commits(&mut calm), leader.program.is_none() && group.0[successor].program.is_none());
                assert!(!commits(&mut busy));
            }
        }

        let [mut calm, mut busy, mut reader] = watch_and_wait(&proxy, &group.0[0]);
        writer.ok(&["SET", "k", "v"]);
        await_frames(proxy.session());
        crash_behind(&proxy, &mut group, |primary| {
            primary.call(&["INCR", "n"]);
            add(primary, "log", &["100-1"]);
        });

        assert!(commits(&mut calm) && !commits(&mut busy));
        if is_upgraded {
            assert_eq!(ids(&reader.reply()), ["100-1"]);
        } else {
            assert_cut(&mut reader);
        }
    }
}
