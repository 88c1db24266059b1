//! Founding a group on command, and founding it again by `FORCE` (rules 13 and 14).

use crate::support::client::texts;
use crate::support::groups::voters::{Voters, state, voter_file};
use crate::support::{Folder, Product, Server, ours};
use std::fs;

/// Waits until both replicas of the first server have caught up, and have had some ticks to found a group in.
fn assert_founds_nothing(group: &Voters) {
    group.0[1..].iter().for_each(Server::wait_for_link);
    let uptime = group.0[0].number("uptime_in_seconds");
    group.wait(|| group.0[0].number("uptime_in_seconds") > uptime + 1);
    assert_eq!(group.0[0].info("quorum_group"), "-");
}

#[test]
fn only_the_command_founds_a_group_and_the_waiting_server_logs_it() {
    let mut group = Voters(vec![ours(&Voters::options(&[]))]);
    for _ in 0..2 {
        group.add(&[]);
    }
    assert_founds_nothing(&group);
    group.0[0].expect_log("For a new group, send it QUORUM FOUND");
    for server in [&group.0[1], &ours(&[])] {
        assert!(server.text(&["QUORUM", "FOUND"]).contains("only a primary with quorum-voters"));
    }
    group.0[0].ok(&["QUORUM", "FOUND"]);
    group.settle(3);
    assert!(group.0[0].text(&["QUORUM", "FOUND"]).contains("belongs to a commit quorum already"));
}

#[test]
fn three_servers_that_have_lost_their_disks_found_no_second_group() {
    let mut group = Voters::start(&["--appendonly", "yes"]);
    group.0[0].ok(&["SET", "k", "v"]);

    for server in &mut group.0 {
        server.kill();
        fs::remove_dir_all(server.folder.path()).unwrap();
        fs::create_dir(server.folder.path()).unwrap();
    }
    for server in &mut group.0 {
        server.restart();
    }

    assert_founds_nothing(&group);
    assert!(group.0[0].text(&["GET", "k"]).starts_with("MASTERDOWN"));
    group.0[0].expect_log("send it QUORUM FOUND");
}

/// The files are those of servers that have founded their group by themselves, when that was the default.
#[test]
fn a_group_that_has_founded_itself_restarts_without_the_option_and_without_a_command() {
    for is_rewritten in [false, true] {
        let folder = Folder::new();
        let file = folder.file("redis.conf");
        let options = ["--appendonly", "yes", "--quorum-failover-after", "1000"];
        let text = "quorum-voters 3\nquorum-timeout 60000\nappendonly yes\nquorum-bootstrap yes\n";
        fs::write(&file, text).unwrap();
        let mut group = Voters(vec![Server::start(Product::Ours, &[&file])]);
        for _ in 0..2 {
            group.add(&options);
        }
        group.settle(3);
        group.0[0].ok(&["SET", "k", "v"]);
        let name = group.0[0].info("quorum_group");
        if is_rewritten {
            group.0[0].ok(&["CONFIG", "REWRITE"]);
            assert!(fs::read_to_string(&file).unwrap().contains(&name));
        }

        for server in &mut group.0 {
            server.kill();
        }
        fs::write(&file, fs::read_to_string(&file).unwrap().replace("quorum-bootstrap yes", "")).unwrap();
        for server in &mut group.0 {
            server.restart();
        }

        let primary = &group.0[group.settle(3)];
        assert_eq!([primary.info("quorum_group"), primary.text(&["GET", "k"])], [&name, "v"]);
    }
}

#[test]
fn a_rewritten_configuration_remembers_its_group_until_the_group_ends() {
    let folder = Folder::new();
    let file = folder.file("redis.conf");
    fs::write(&file, "quorum-voters 3\nsave \"\"\n").unwrap();
    let mut group = Voters(vec![Server::start(Product::Ours, &[&file])]);
    for _ in 0..2 {
        group.add(&[]);
    }
    group.found();
    let name = group.0[0].info("quorum_group");
    for server in &group.0 {
        assert_eq!(texts(&server.call(&["CONFIG", "GET", "quorum-group"])), ["quorum-group", &name]);
    }
    group.0[0].ok(&["CONFIG", "REWRITE"]);
    assert!(fs::read_to_string(&file).unwrap().contains(&name));
    group.freeze_replicas();
    group.0[0].kill();
    fs::remove_file(voter_file(&group.0[0])).unwrap();
    group.0[0].restart();
    assert_eq!([state(&group.0[0]), group.0[0].info("quorum_group")], ["joining", &name]);
    group.thaw_replicas();
    group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
    assert_eq!(group.settle(3), 1);
    group.0[1].ok(&["CONFIG", "SET", "quorum-voters", "0"]);
    group.wait_for(0, "off");
    group.0[0].ok(&["CONFIG", "REWRITE"]);
    assert!(!fs::read_to_string(&file).unwrap().contains(&name));
}

#[test]
fn force_waits_for_a_survivor_that_loads_and_refuses_while_one_is_silent() {
    let mut group = Voters::start(&[]);
    (0..40).for_each(|number| group.0[0].ok(&["SET", &format!("key:{number}"), "v"]));
    group.0[2].wait_for_offset_of(&group.0[0]);
    group.0[2].shutdown(&["SAVE"]);
    for server in &mut group.0[..2] {
        server.kill();
        _ = fs::remove_file(server.folder.file("dump.rdb"));
    }
    group.0[..2].iter_mut().for_each(Server::restart);
    let (port, force) = (group.0[2].port, ["REPLICAOF", "NO", "ONE", "FORCE"]);
    let preview = |group: &Voters| texts(&group.0[0].call(&[&force[..], &["PREVIEW"]].concat()));
    let empty = format!("127.0.0.1:{} has no data of this group", group.0[1].port);
    group.wait(|| preview(&group).contains(&empty));
    assert_eq!(preview(&group)[0], "this server has no data of this group");
    assert!(preview(&group).contains(&format!("127.0.0.1:{port} does not answer")));
    assert!(group.0[0].text(&force).contains("may have more data"));

    let primary = group.0[0].port.to_string();
    group.0[2].spawn_with(&Voters::options(&["--key-load-delay", "100000", "--replicaof", "127.0.0.1", &primary]));
    group.wait(|| preview(&group).contains(&format!("127.0.0.1:{port} is loading its data")));
    group.0[0].ok(&force);
    group.wait_for(0, "leading");
    assert_eq!(group.0[0].client().call(&["DBSIZE"]), resp::Value::Int(40));
}

#[test]
fn force_anyway_gives_up_the_data_of_a_silent_member() {
    let mut group = Voters::start(&[]);
    group.0[0].ok(&["SET", "k", "v"]);
    group.0[2].wait_for_offset_of(&group.0[0]);
    group.0[..2].iter_mut().for_each(Server::kill);
    let silent = || texts(&group.0[2].call(&["REPLICAOF", "NO", "ONE", "FORCE", "PREVIEW"]));
    group.wait(|| silent()[1..].iter().all(|line| line.ends_with("does not answer")));
    assert!(group.0[2].text(&["REPLICAOF", "NO", "ONE", "FORCE"]).contains("FORCE ANYWAY"));
    assert!(group.0[2].text(&["REPLICAOF", "NO", "ONE", "FORCE", "NOW"]).contains("wrong number of arguments"));
    assert!(group.0[2].text(&["REPLICAOF", "NO", "ONE", "FORCE", "ANYWAY"]).starts_with("OK but"));
    group.0.drain(..2);
    for _ in 0..2 {
        group.add(&[]);
    }
    assert_eq!((group.settle(3), group.0[0].text(&["GET", "k"]).as_str()), (0, "v"));
}

/// The servers that lose their disks have only `quorum-group` left, so they know no other member.
#[test]
fn force_on_a_server_without_its_voter_file_overlooks_no_member() {
    let mut group = Voters::start(&["--appendonly", "yes"]);
    let (name, first) = (group.0[0].info("quorum_group"), group.0[0].port.to_string());
    group.0[0].ok(&["SET", "old", "v"]);
    group.0[2].wait_for_offset_of(&group.0[0]);
    group.0[2].kill();
    group.0[0].ok(&["SET", "new", "v"]);
    group.0[..2].iter_mut().for_each(Server::kill);
    fs::remove_file(voter_file(&group.0[0])).unwrap();
    fs::remove_dir_all(group.0[0].folder.file("appendonlydir")).unwrap();
    let empty = Voters::options(&["--quorum-group", &name]);
    group.0[0].restart_with(&empty);
    group.0.push(ours(&[&empty[..], &["--replicaof", "127.0.0.1", &first]].concat()));
    let force = ["REPLICAOF", "NO", "ONE", "FORCE"];
    let preview = |group: &Voters| texts(&group.0[0].call(&[&force[..], &["PREVIEW"]].concat()));
    group.wait(|| preview(&group).len() == 2);
    assert!(group.0[0].text(&force).contains("may have more data"));

    // The member that is behind names the one that has all.
    group.0[2].restart();
    group.wait(|| preview(&group).iter().any(|line| line.contains("has the data")));
    group.wait(|| group.0[0].text(&force) == "OK");
    group.0[0].expect_log("FORCE waits");
    assert_ne!(group.0[0].info("role"), "master");
    group.0[1].restart();
    group.wait(|| group.0[0].client().try_call(&["EXISTS", "old", "new"]).ok() == Some(resp::Value::Int(2)));
}
