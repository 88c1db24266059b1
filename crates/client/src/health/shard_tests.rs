//! The verdict on a group with shards. `tests/it/shards/tools.rs` has real servers.

use super::cluster_tests::{Running, checks, discover_with, view};
use super::*;
use crate::admin_folder::{GroupFile, address_of};

const FIRST: &str = "shard 1 0000000000000001 db1 db2 db3\n";
const SECOND: &str = "shard 2 0000000000000002 db1 db2 db3\n";
const HALVES: &[&str] = &["0-8191", "8192-16383"];

/// Shards with these slots on db1, db2 and db3. Server `3 * (shard - 1)` is on db1, and leads.
fn shop(slots: &[&str]) -> Vec<Running> {
    let mut lines = String::new();
    let mut servers = Vec::new();
    for (index, slots) in slots.iter().enumerate() {
        let shard = index + 1;
        let port = 6379 + 10 * index;
        let voters = [1, 2, 3].map(|n| format!("quorum_voter{n}:id=v{n},host=db{n},port={port}")).join(" ");
        for n in 1..=3 {
            let mut info = format!("cluster_enabled:1 group_shard:{shard} group_machine:db{n}:{port} group_name:shop");
            info += &format!(" rekindle_version:1 quorum_group:{shard:016} quorum_id:v{n} {voters}");
            info += " quorum_is_voter:1 quorum_has_data:1 quorum_voters:3 quorum_voters_up:3";
            if n == 1 {
                info += " role:master quorum_state:leading quorum_settled:1 quorum_survives_primary_loss:1";
                lines += &format!("db1:{port}@9 master - {slots}; ");
            } else {
                info += " role:slave quorum_state:following master_link_status:up";
                info += &format!(" master_host:db1 master_port:{port}");
                lines += &format!("db{n}:{port}@9 slave n{}; ", 3 * index);
            }
            servers.push((format!("db{n}:{port}"), info));
        }
    }
    servers.into_iter().enumerate().map(|(at, (address, info))| (address, info, view(&lines, at))).collect()
}

/// `changes` are like `25 down; 0 field:value`, where each digit is a server.
fn verdict(slots: &[&str], lines: &str, changes: &str) -> Health {
    let mut servers = shop(slots);
    for change in changes.split_terminator("; ") {
        let (digits, change) = change.split_once(' ').unwrap();
        for digit in digits.bytes() {
            let (_, info, nodes) = &mut servers[usize::from(digit - b'0')];
            match change {
                "down" => info.clear(),
                "empty" => {
                    *info =
                        info.split(" quorum_group").next().unwrap().to_owned() + " role:master quorum_state:founding";
                    *nodes = view(":1@9 master -", 0).replace("n0", &format!("new{digit}"));
                }
                "plain" => {
                    *info += " cluster_enabled:0 group_shard:";
                    nodes.clear();
                }
                fields => *info += &format!(" {fields}"),
            }
        }
    }
    servers.retain(|(_, info, _)| !info.is_empty());

    let file = GroupFile::parse(format!("group shop db1 db2 db3\n{lines}").as_bytes()).unwrap();
    let listed: Vec<Address> = file.servers().iter().map(address_of).collect();
    Health::against(&discover_with(&servers, &listed), &SetUp { folder: Some(file), ..SetUp::default() })
}

#[test]
fn each_fault_has_its_command() {
    let both = &format!("{FIRST}{SECOND}")[..];
    let adding = &format!("{FIRST}shard 2 - db1 db2 db3")[..];
    let new = "shard 1 - db1 db2 db3\nshard 2 - db1 db2 db3";
    let whole = &["0-16383"][..];
    let archived = "0 connected_archivers:1 archive_lag_ms:0 archive_lag_bytes:0";
    let disk = "14 aof_enabled:1 aof_base_size:100 disk_size_bytes:1000 disk_free_bytes:500";
    let replaced = "34 quorum_voter3:id=v4,host=db4,port=6389; 5 empty";

    for (slots, lines, changes, summary, cure) in [
        (HALVES, new, "012345 empty", "Not founded", "run rekindle group found"),
        (HALVES, both, "25 down", "1 machine down", "add NEW-HOST --like db3, then rekindle group remove db3"),
        (HALVES, FIRST, "5 down", "1 server down", "On db3, run systemctl start rekindle@2,"),
        (HALVES, both, "25 empty", "A node is outside the cluster", "Run rekindle group add db3"),
        (HALVES, both, replaced, "1 machine down", "systemctl disable --now rekindle@2 on db3"),
        (
            HALVES,
            both,
            "34 down; 5 quorum_state:no-quorum master_link_status:down",
            "Shard 2 has no primary",
            "Start db1, db2. Only if a majority is lost for good, run rekindle group recover db3",
        ),
        (HALVES, both, "345 empty", "Shard 2 is down", "rekindle group found --empty-shard 2"),
        (HALVES, FIRST, "345 down", "Shard 2 is down", "Start rekindle@2 on db1, db2, db3."),
        (HALVES, adding, "", "Shard 2 is unfinished", "rekindle group add-shard db1 db2 db3"),
        (whole, adding, "", "Shard 2 is only in this directory", "rekindle group add-shard db1 db2 db3 --undo"),
        (&["0-16383", ""], both, "", "Shard 2 has no slots", "rekindle group remove-shard 2"),
        (HALVES, FIRST, "345 group_shard_intent:joining", "Shard 2 is being added", "add-shard db1 db2 db3 --undo"),
        (HALVES, both, "345 group_shard_intent:leaving", "Shard 2 is being removed", "remove-shard 2 --undo"),
        (&["0-16383", ""], FIRST, "345 group_shard_intent:left", "Shard 2 is being removed", "remove-shard 2"),
        (
            HALVES,
            adding,
            "345 group_shard_intent:staying",
            "Healthy",
            "To update the directory, run rekindle group add-shard",
        ),
        (
            HALVES,
            both,
            "0 cluster_slots_stranded:384",
            "Slots without service",
            "Keep the servers of that shard running",
        ),
        (whole, both, "", "Healthy", "rekindle group remove-shard 2"),
        (HALVES, FIRST, "", "Healthy", "Replace its group.conf"),
        (HALVES, "", "", "Healthy", "Replace its group.conf"),
        (&[""], FIRST, "0 plain", "The conversion is unfinished", "Give db1 the new rekindle.conf"),
        (&[""], FIRST, "", "The conversion is unfinished", "Run rekindle group convert."),
        (HALVES, both, "2 plain", "A server has missed the conversion", "rekindle group convert"),
        (HALVES, both, archived, "The archive lacks a shard", "Read the archiver's log"),
        (HALVES, both, disk, "A disk is nearly full", "Enlarge"),
        (
            HALVES,
            both,
            "14 used_memory_rss:400 total_system_memory:1000",
            "Memory is nearly used up",
            "run rekindle group add-shard",
        ),
        (
            whole,
            "",
            "012 plain; 0 used_memory_rss:800 total_system_memory:1000",
            "Memory is nearly used up",
            "convert, then rekindle group add-shard",
        ),
    ] {
        let health = verdict(slots, lines, changes);
        let cures: String = health.findings.iter().map(|finding| finding.cure.as_str()).collect();
        let is_by_hand = ["CLUSTER ", "--cluster", "REPLICAOF", "QUORUM "].iter().any(|word| cures.contains(word));

        assert_eq!(health.archive, None, "no state has the lag of all shards");
        assert!(health.summary == summary && cures.contains(cure) && !is_by_hand, "{lines} {changes}: {health:#?}");
    }
}

#[test]
fn a_machine_that_has_gained_a_shard_is_reported_until_its_limits_fit() {
    let with_limits = |first: u64, second: u64, is_relative: bool| {
        let fields = |percent| format!("maxmemory:{percent}00 maxmemory_percent:{}", percent * u64::from(is_relative));
        let changes = format!("012345 total_system_memory:10000; 012 {}; 345 {}", fields(first), fields(second));
        verdict(HALVES, &format!("{FIRST}{SECOND}"), &changes).findings
    };

    let findings = with_limits(45, 22, true);
    assert_eq!(findings.iter().map(|finding| finding.check).collect::<Vec<_>>(), ["memory-overbooked"]);
    assert!(findings[0].cure.contains("rekindle cli config set maxmemory 22%"), "{findings:?}");
    assert!(with_limits(22, 22, true).is_empty() && with_limits(45, 22, false).is_empty());
}

#[test]
fn servers_count_together_only_on_one_machine_and_one_disk() {
    for changes in [
        "",
        "15 used_memory_rss:400 total_system_memory:1000",
        "14 used_memory_rss:400 memory_ceiling:1000 total_system_memory:9000",
        "14 aof_enabled:1 aof_base_size:100 disk_size_bytes:1000 disk_free_bytes:500; 4 disk_size_bytes:2000",
    ] {
        assert_eq!(checks(&verdict(HALVES, &format!("{FIRST}{SECOND}"), changes)), [""; 0], "{changes}");
    }
}
