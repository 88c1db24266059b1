//! The verdict on clusters and on machines with several voters. `tests/it/cluster/verdict.rs` has real servers.

use super::*;
use crate::topology::{Answer, Crawl, Question, Standing};
use crate::{Admission, Failure};
use resp::Value;

/// A server that answers: its address, the fields of its `INFO`, and its `CLUSTER NODES`.
pub(super) type Running = (String, String, String);

fn address(text: &str) -> Address {
    Address::parse(text).unwrap()
}

/// Asks all servers, as with an admin folder. The name `dbN` leads to `10.0.0.N`.
fn discover(servers: &[Running]) -> Topology {
    discover_with(servers, &[])
}

/// The same with further addresses, at which no server need run.
pub(super) fn discover_with(servers: &[Running], listed: &[Address]) -> Topology {
    let mut crawl = Crawl::new(address(&servers[0].0), None);
    for address in servers.iter().map(|(own, ..)| address(own)).chain(listed.iter().cloned()) {
        crawl.add_seed(Question { address, standing: Standing::Member });
    }

    let answer = |(_, info, nodes): &Running| {
        let info = Value::Bulk(info.replace(' ', "\n").into());
        let mut answer = Answer::new(&info, Admission::Open);
        if !nodes.is_empty() {
            answer.add_cluster(&Value::Bulk(nodes.as_str().into()), &info);
        }
        answer
    };
    while let questions @ [_, ..] = &crawl.poll_questions()[..] {
        for question in questions {
            let server = servers.iter().find(|(own, ..)| address(own) == question.address);
            crawl.handle_answer(question, server.map(answer).ok_or(Failure::Unreachable("silent".into())));
        }
    }

    crawl.handle_lookups(|host| host.replace("db", "10.0.0.").parse().into_iter().collect());
    crawl.finish()
}

/// A commit quorum of these voters, which the first leads. With `lines` it is a shard, whose nodes are `n0` and so on.
fn quorum(voters: &str, lines: &str) -> Vec<Running> {
    let voters: Vec<Address> = voters.split(' ').map(address).collect();
    let count = voters.len();
    let mut list = format!("cluster_enabled:{} quorum_group:g quorum_is_voter:1", u8::from(!lines.is_empty()));
    list += &format!(" quorum_voters:{count} quorum_voters_up:{count}");
    for (at, Address { host, port }) in voters.iter().enumerate() {
        list += &format!(" quorum_voter{at}:id=v{at},host={host},port={port}");
    }

    let Address { host, port } = &voters[0];
    let following =
        format!("role:slave quorum_state:following master_host:{host} master_port:{port} master_link_status:up");
    let server = |(at, voter): (usize, &Address)| {
        let role = if at == 0 { "role:master quorum_state:leading quorum_survives_primary_loss:1" } else { &following };
        (voter.to_string(), format!("{list} quorum_id:v{at} {role}"), view(lines, at))
    };
    voters.iter().enumerate().map(server).collect()
}

/// `CLUSTER NODES`, from lines of the form `ADDRESS FLAGS PRIMARY [SLOTS]` with semicolons between them.
pub(super) fn view(lines: &str, own: usize) -> String {
    let mut text = String::new();
    for (at, line) in lines.split_terminator("; ").enumerate() {
        let words: Vec<&str> = line.split(' ').collect();
        let myself = if at == own { "myself," } else { "" };
        text +=
            &format!("n{at} {} {myself}{} {} 0 0 1 connected {}\n", words[0], words[1], words[2], words[3..].join(" "));
    }
    text
}

pub(super) fn checks(health: &Health) -> Vec<&str> {
    health.findings.iter().map(|finding| finding.check).collect()
}

#[test]
fn the_losses_are_those_of_the_fullest_machines() {
    for (voters, of_group, of_shard) in [
        ("a:1 b:1 c:1", 1, 1),
        ("a:1 b:1 b:2", 0, 0),
        ("a:1 A:2 b:1", 0, 0),
        ("a:1 a:2 a:3", 0, 0),
        ("db1:1 10.0.0.1:2 db3:1", 0, 0),
        ("a:1 b:1 c:1 d:1 e:1", 2, 2),
        ("a:1 b:1 c:1 d:1 d:2", 1, 1),
        ("a:1 b:1 b:2 c:1 c:2", 1, 1),
        ("a:1 b:1 c:1 c:2 c:3", 0, 0),
        ("127.0.0.1:1 127.0.0.1:2 127.0.0.1:3", 1, 1),
        ("127.0.0.1:1 127.0.0.1:2 127.0.0.2:1", 1, 0),
    ] {
        let line = |(at, voter)| format!("{voter}@9 {}; ", if at == 0 { "master - 0-16383" } else { "slave n0" });
        let lines: String = voters.split(' ').enumerate().map(line).collect();

        for (lines, losses) in [("", of_group), (&lines, of_shard)] {
            let health = Health::of(&discover(&quorum(voters, lines)));
            assert_eq!(health.survivable_losses, Some(losses), "{voters} / {lines}");
            assert_eq!(checks(&health), if losses == 0 { &["voters-on-one-host"][..] } else { &[] }, "{voters}");
        }
    }
}

#[test]
fn a_failed_node_counts_once_if_its_name_belongs_to_its_address() {
    for (voter, listed, summary) in [
        ("c:1", "c:1@9", "1 node down"),
        ("c:1", "10.0.0.3:1@9,c", "1 node down"),
        ("db3:1", "10.0.0.3:1@9", "1 node down"),
        ("10.0.0.3:1", "db3:1@9", "1 node down"),
        ("db3:2", "10.0.0.3:1@9,db3", "2 nodes down"),
        ("db4:1", "10.0.0.3:1@9", "2 nodes down"),
        ("balancer:1", "10.0.0.3:1@9,balancer", "2 nodes down"),
    ] {
        let lines = format!("a:1@9 master - 0-16383; b:1@9,balancer slave n0; {listed} master,fail -");
        let health = Health::of(&discover(&quorum(&format!("a:1 b:1 {voter}"), &lines)[..2]));
        assert_eq!((health.level, health.summary.as_str()), (Level::Degraded, summary), "{voter} {listed}");
    }
}

#[test]
fn an_empty_node_is_outside_whenever_it_answers_and_whatever_the_bus_has_noticed() {
    let empty = "role:master cluster_enabled:1 cluster_state:fail quorum_state:founding group_writes:MASTERDOWN";
    let alone = view(":1@9 master -", 0);
    for (own, former, own_view) in [
        ("a:1", ":1@9 slave,noaddr n0", alone.as_str()),
        ("z:1", ":1@9 master,fail,noaddr -", &alone),
        ("z:1", "z:1@9 slave n0", &alone),
        ("z:1", ":1@9 slave,noaddr n0", ""),
    ] {
        let mut servers =
            quorum(&format!("b:1 c:1 {own}"), &format!("b:1@9 master - 0-16383; c:1@9 slave n0; {former}"));
        servers[2] = (own.into(), empty.into(), own_view.replace("n0", "new"));

        let health = Health::of(&discover(&servers));
        let command = format!("add-node {own} b:1 --cluster-slave --cluster-master-id n0");
        assert_eq!((health.level, checks(&health)[0]), (Level::Degraded, "cluster-not-joined"), "{own} {former}");
        assert!(health.findings[0].cure.ends_with(&command), "{:?}", health.findings);
    }
}

#[test]
fn the_cluster_is_down_only_if_an_owner_of_slots_finds_so() {
    for (at, level) in [(0, Level::Critical), (1, Level::Degraded)] {
        let mut servers = quorum("a:1 b:1 c:1", "a:1@9 master - 0-16383; b:1@9 slave n0; c:1@9 slave n0");
        servers[at].1 += " cluster_state:fail";
        assert_eq!(Health::of(&discover(&servers)).level, level);
    }
}

#[test]
fn a_shard_without_voters_voids_the_promise_of_the_others() {
    let lines = "a:1@9 master - 0-99; b:1@9 slave n0; c:1@9 slave n0; d:1@9 master - 100-16383";
    let mut servers = quorum("a:1 b:1 c:1", lines);
    servers.push(("d:1".into(), "role:master cluster_enabled:1".into(), view(lines, 3)));
    assert_eq!(Health::of(&discover(&servers)).survivable_losses, None);
}

#[test]
fn each_shard_must_admit_the_users_of_the_others() {
    let lines = "a:1@9 master - 0-99; b:1@9 master - 100-16383";
    let bulks = |texts: &[&str]| Value::Array(texts.iter().map(|text| Value::Bulk((*text).into())).collect());
    let users = |own, user, local| {
        ShardUsers::parse(address(own), &[bulks(&[user]), bulks(&["replicate-acl-local", local])]).unwrap()
    };

    for (user, local, fields, summary) in [
        ("user app on #2 #1 ~*", "", "", "Healthy"),
        ("user other off", "", "", "A shard lacks a user"),
        ("user app off #1 #2", "", "", "A shard lacks a user"),
        ("user app on #1", "", "", "The shards have different passwords"),
        ("user other off", "admin app", "shared_entries:1 shared_local_users:2", "Healthy"),
        ("user app on #1 #2", "", "shared_entries:1", "Users or settings differ"),
    ] {
        let info = |more| format!("role:master cluster_enabled:1 replicate_acl:1 shared_entries:2 {more}");
        let topology =
            discover(&[("a:1".into(), info(""), view(lines, 0)), ("b:1".into(), info(fields), view(lines, 1))]);
        let shard_users = vec![users("a:1", "user app on #1 #2", ""), users("b:1", user, local)];

        let health = Health::against(&topology, &SetUp { shard_users, ..SetUp::default() });
        assert_eq!(health.summary, summary, "{user} {fields}");
    }
}
