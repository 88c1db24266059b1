//! Cluster clients with their default settings write through failovers and moves of slots. They may show no error, and lose no write.
//!
//! A writer prints a line for every 50 writes. When its input ends, it reads all keys back and prints how many are wrong.

use crate::support::Product;
use crate::support::groups::nodes::{Nodes, expect, ok, reshard};
use crate::support::languages::Language;
use crate::support::waiting::{Ending, SILENCE_LIMIT};
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::mpsc;

const ROUNDS: usize = 20;

fn rides_through(language: Language, job: &str) {
    let Some(packages) = language.packages() else { return };
    let nodes = Nodes::form(Product::Ours, &[0, 1], &[]);
    let mut command = language.job(packages, job, nodes[2].port, "600");
    let mut writer = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (output, (sender, lines)) = (BufReader::new(writer.stdout.take().unwrap()), mpsc::channel());
    std::thread::spawn(move || output.lines().try_for_each(|line| sender.send(line.unwrap())));
    let await_writes = || {
        for line in
            lines.try_iter().chain((0..2).map(|_| lines.recv_timeout(3 * SILENCE_LIMIT).expect("the writer goes on")))
        {
            assert_eq!(line, "written");
        }
    };
    // The primary and the replica of the two shards between which the slots move.
    let mut shards = [[0, 3], [1, 4]];
    for round in 0..ROUNDS {
        let (from, to) = (round % 2, 1 - round % 2);
        await_writes();
        shards[from].reverse();
        let [primary, replica] = shards[from];
        ok(&nodes[primary], "CLUSTER FAILOVER");
        nodes.wait_for_replica(replica, primary);
        nodes.settle();
        await_writes();
        let (method, report) =
            if round % 4 < 2 { ("atomic", " atomically") } else { ("classic", "Moving slot 0 from 127.0.0.1") };
        let command = reshard(&nodes, primary, shards[to][0], 5);
        expect(&format!("{command} --cluster-use-{method}-slot-migration"), true, report);
    }
    await_writes();
    drop(writer.stdin.take());
    assert_eq!(lines.iter().last().as_deref(), Some("wrong: 0"));
    assert!(writer.wait_for_end().success());
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn redis_py_rides_through_failovers_and_migrations() {
    rides_through(Language::Python, "cluster_writer");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn ioredis_rides_through_failovers_and_migrations() {
    rides_through(Language::Js, "cluster-writer");
}
