//! Addresses that change, lead to the wrong server, or are reused (rules 25 to 27).

use crate::support::admission::admit;
use crate::support::groups::voters::{Voters, state, voter_file};
use crate::support::system::System;
use crate::support::{Client, Folder, Product, Server, free_port, ours, program, redis};
use std::fs;

const ELECTING: [&str; 4] = ["--appendonly", "yes", "--quorum-failover-after", "1000"];

fn ids(group: &Voters) -> Vec<String> {
    let mut ids: Vec<_> = group.0.iter().map(|server| server.info("quorum_id")).collect();
    ids.sort();
    ids
}

/// Gives a stopped server another port. The voter file has the port in its name.
fn move_to(server: &mut Server, port: u16) {
    let old = voter_file(server);
    server.port = port;
    fs::rename(old, voter_file(server)).unwrap();
}

/// Waits until the list has the present ports.
fn settle_at_new_ports(group: &Voters) -> usize {
    let primary = group.settle(3);
    for server in &group.0 {
        let entry = format!("id={},host=127.0.0.1,port={}", server.info("quorum_id"), server.port);
        group.wait(|| group.0[primary].text(&["INFO", "replication"]).contains(&entry));
    }
    primary
}

#[test]
fn a_primary_and_a_replica_swap_addresses() {
    let mut group = Voters::start(&ELECTING);
    group.0[0].ok(&["SET", "k", "v"]);
    let (before, ports) = (ids(&group), [group.0[0].port, group.0[1].port]);
    group.0.iter_mut().for_each(|server| server.shutdown(&["NOW"]));
    move_to(&mut group.0[0], ports[1]);
    move_to(&mut group.0[1], ports[0]);
    group.0.iter_mut().for_each(Server::restart);
    let primary = settle_at_new_ports(&group);
    assert_eq!((ids(&group), group.0[primary].text(&["GET", "k"]).as_str()), (before, "v"));
}

#[test]
fn after_all_addresses_have_changed_one_replicaof_for_each_server_brings_the_group_back() {
    let mut group = Voters::start(&ELECTING);
    // The server that the others are pointed at lacks the last write.
    group.0[2].shutdown(&["NOW"]);
    group.0[0].ok(&["SET", "k", "v"]);
    group.0[..2].iter_mut().for_each(|server| server.shutdown(&["NOW"]));
    for server in &mut group.0 {
        move_to(server, free_port());
        server.restart();
    }
    let before = ids(&group);
    for (server, named) in [(0, 2), (1, 2), (2, 0)] {
        // The first two orders may be enough for an election, in which a server closes its clients.
        let port = group.0[named].port.to_string();
        group.wait(|| group.0[server].client().try_call(&["REPLICAOF", "127.0.0.1", &port]).is_ok());
    }
    let primary = settle_at_new_ports(&group);
    assert_eq!((ids(&group), group.0[primary].text(&["GET", "k"]).as_str()), (before, "v"));
}

#[test]
fn a_voter_keeps_its_id_when_bind_changes() {
    let mut group = Voters::start(&ELECTING);
    let (before, port) = (ids(&group), group.0[0].port.to_string());
    group.0.iter_mut().for_each(|server| server.shutdown(&["NOW"]));
    for (number, server) in group.0.iter_mut().enumerate() {
        let follows: &[&str] = if number == 0 { &[] } else { &["--replicaof", "127.0.0.1", &port] };
        server.restart_with(&[&Voters::options(&ELECTING)[..], &["--bind", "127.0.0.2 127.0.0.1"], follows].concat());
    }
    group.settle(3);
    assert_eq!(ids(&group), before);
}

#[test]
fn a_second_server_with_the_same_port_and_folder_leaves_the_voter_file_alone() {
    let group = Voters::start(&["--bind", "127.0.0.1"]);
    let (voter, folder) = (&group.0[1], group.0[1].folder.path().to_str().unwrap());
    let port = voter.port.to_string();
    let options = ["server", "--port", &port, "--bind", "127.0.0.2", "--dir", folder, "--logfile", "other.log"];
    let _other = crate::support::Killed(std::process::Command::new(program()).args(options).spawn().unwrap());
    group.wait(|| Client::host("127.0.0.2", voter.port).is_ok_and(|mut client| client.answers()));
    let mut other = Client::host("127.0.0.2", voter.port).unwrap();
    assert!(other.text(&["INFO", "replication"]).contains("quorum_group:-"));
    other.ok(&["CONFIG", "SET", "quorum-voters", "0"]);
    group.wait(|| other.text(&["SET", "k", "v"]) == "OK");
    assert!(fs::read_to_string(voter.folder.file("other.log")).unwrap().contains("another server with this port"));
    assert!(fs::read_to_string(voter_file(voter)).unwrap().contains(&voter.info("quorum_id")));
}

/// Three voters that announce names. Each has a resolver of its own, and listens on its own address and on 127.0.0.1.
struct Named {
    group: Voters,
    hosts: Vec<Folder>,
    _system: System,
}

impl Named {
    fn start() -> Self {
        admit(3);
        let (mut named, port) =
            (Self { group: Voters(Vec::new()), hosts: Vec::new(), _system: System::new() }, free_port());
        named.hosts.extend([(); 3].map(|()| Folder::new()));
        (0..3).for_each(|number| named.point(0..3, number, "127.0.0.1"));
        for number in 0..3 {
            let (name, first) = (format!("{number}.group.test"), port.to_string());
            let follows: &[&str] = if number == 0 { &[] } else { &["--replicaof", "0.group.test", &first] };
            let own = ["--bind", "127.0.0.1", "--replica-announce-ip", &name];
            let mut server = Server::prepare(Product::Ours, &[&Voters::options(&ELECTING)[..], &own, follows].concat());
            server.env = named._system.with("HOSTS", named.hosts[number].path().to_str().unwrap());
            if number == 0 {
                server.port = port;
            }
            server.restart();
            named.group.0.push(server);
        }
        named.group.found();
        named.wait_until_survival_is("1");
        named
    }

    /// For these servers the name of one leads to this address.
    fn point(&self, seen_by: impl IntoIterator<Item = usize>, name: usize, address: &str) {
        for number in seen_by {
            fs::write(self.hosts[number].file(&format!("{name}.group.test")), address).unwrap();
        }
    }

    fn close_all_links(&self) {
        for server in &self.group.0 {
            server.call(&["CLIENT", "KILL", "TYPE", "normal"]);
            server.call(&["CLIENT", "KILL", "TYPE", "replica"]);
        }
    }

    fn wait_until_survival_is(&self, wanted: &str) {
        let line = format!("quorum_survives_primary_loss:{wanted}");
        let has_line = |server: &Server| {
            server
                .client()
                .try_call(&["INFO"])
                .is_ok_and(|info| format!("{:?}", crate::support::client::text(&info)).contains(&line))
        };
        self.group.wait(|| self.group.0.iter().filter(|server| server.launched()).any(has_line));
    }
}

#[test]
fn voters_elect_a_primary_while_the_resolver_fails_or_hangs() {
    for answer in ["", "hang"] {
        let mut named = Named::start();
        (0..3).for_each(|name| named.point(0..3, name, answer));
        named.close_all_links();
        named.group.0[0].kill();
        let leader = || named.group.0[1..].iter().find(|server| state(server) == "leading");
        named.group.wait(|| leader().is_some());
        leader().unwrap().client().ok(&["SET", "k", "v"]);
    }
}

#[test]
fn a_link_that_a_stale_name_has_led_to_a_stranger_is_opened_again() {
    let named = Named::start();
    let port = named.group.0[2].port.to_string();
    let folder = Folder::new();
    let options = ["server", "--port", &port, "--bind", "127.0.0.2", "--save", "", "--logfile", "log"];
    let stranger = std::process::Command::new(program()).args(options).current_dir(folder.path()).spawn().unwrap();
    let _stranger = crate::support::Killed(stranger);
    named.group.wait(|| Client::host("127.0.0.2", named.group.0[2].port).is_ok_and(|mut client| client.answers()));
    named.point([0], 2, "127.0.0.2");
    named.group.0[2].call(&["CLIENT", "KILL", "TYPE", "normal"]);
    named.group.wait(|| fs::read_to_string(folder.file("log")).unwrap().contains("is ignored"));
    named.group.wait(|| named.group.0[0].info("quorum_voters_up") == "2");
    named.point([0], 2, "127.0.0.1");
    named.group.settle(3);
}

#[test]
fn the_primary_tells_when_the_other_voters_cannot_reach_each_other() {
    let named = Named::start();
    // Nobody listens there.
    named.point([1], 2, "127.0.0.3");
    named.point([2], 1, "127.0.0.3");
    named.group.0[1..].iter().for_each(|server| drop(server.call(&["CLIENT", "KILL", "TYPE", "normal"])));
    // The primary's own links were closed too, and for a moment that alone gives the same answer.
    named.group.wait(|| {
        let info = named.group.0[0].text(&["INFO", "replication"]);
        info.contains("quorum_voters_up:3") && info.contains("quorum_survives_primary_loss:0")
    });
    named.point([1], 2, "127.0.0.1");
    named.point([2], 1, "127.0.0.1");
    named.wait_until_survival_is("1");
}

#[test]
fn a_stranger_at_the_primary_s_address_gets_no_session_of_primary_port() {
    let is_redis_here = redis(&[]).is_some();
    for product in [Product::Ours].into_iter().chain(is_redis_here.then_some(Product::Redis)) {
        let (mut group, one) = (Voters(vec![ours(&Voters::options(&[]))]), free_port());
        group.add(&["--primary-port", &one.to_string(), "--primary-port-timeout", "500"]);
        group.add(&[]);
        group.found();
        Client::tcp(one).unwrap().ok(&["SET", "before", "1"]);
        group.0[0].kill();
        let mut stranger = Server::prepare(product, &[]);
        stranger.port = group.0[0].port;
        stranger.restart();
        assert!(Client::tcp(one).unwrap().text(&["SET", "k", "v"]).starts_with("MASTERDOWN"), "{product:?}");
        assert_eq!(stranger.int(&["DBSIZE"]), 0);
        group.0[1].expect_log("it is not a member of the relay's commit quorum");
    }
}

#[test]
fn a_stranger_with_data_at_a_voter_s_address_keeps_its_data_until_it_is_told_to_follow() {
    let (mut group, mut stranger) = (Voters::start(&[]), ours(&[]));
    stranger.ok(&["SET", "own", "1"]);
    stranger.shutdown(&["SAVE"]);
    let file = fs::read(stranger.folder.file("dump.rdb")).unwrap();
    group.0[2].kill();
    stranger.port = group.0[2].port;
    stranger.restart_with(&["--quorum-voters", "3"]);
    stranger.expect_log("its data is not that group's, and is kept");
    assert_eq!((state(&stranger).as_str(), stranger.info("db0").starts_with("keys=1,")), ("founding", true));
    assert_eq!(fs::read(stranger.folder.file("dump.rdb")).unwrap(), file);
    stranger.ok(&["REPLICAOF", "127.0.0.1", &group.0[0].port.to_string()]);
    group.0[2] = stranger;
    group.settle(3);
}

#[test]
fn a_stopping_primary_hands_over_to_the_voter_whose_name_it_can_resolve() {
    let mut named = Named::start();
    let primary = named.group.settle(3);
    let (lost, fine) = ((primary + 1) % 3, (primary + 2) % 3);
    named.group.0[lost].ok(&["CONFIG", "SET", "replica-priority", "1"]);
    named.group.0[primary].ok(&["CONFIG", "SET", "shutdown-on-sigterm", "failover"]);
    named.point([primary], lost, "127.0.0.9");
    named.group.0[lost].call(&["CLIENT", "KILL", "TYPE", "normal"]);
    named.group.wait(|| {
        named.group.0[primary].log().contains("cannot be reached: Connection refused")
            || named.group.0[primary].info("quorum_voters_up") == "2"
    });
    named.group.0[primary].ok(&["SET", "k", "v"]);
    assert_eq!(named.group.0[primary].int(&["WAIT", "2", "0"]), 2);
    named.group.0[primary].signal("TERM");
    named.group.0[primary].wait_for_end();
    let log = named.group.0[primary].log();
    assert!(log.contains(&format!("it hands over to {fine}.group.test")), "{log}");
    named.group.wait_for(fine, "leading");
}

#[test]
fn the_successor_of_a_stopping_primary_commits_although_its_name_has_just_begun_to_lead_nowhere() {
    let mut named = Named::start();
    let primary = named.group.settle(3);
    let (successor, other) = ((primary + 1) % 3, (primary + 2) % 3);
    named.group.0[successor].ok(&["CONFIG", "SET", "replica-priority", "1"]);
    named.group.0[primary].ok(&["CONFIG", "SET", "shutdown-on-sigterm", "failover"]);
    named.group.0[primary].ok(&["SET", "k", "v"]);
    assert_eq!(named.group.0[primary].int(&["WAIT", "2", "0"]), 2);
    // The open links still work, so the primary cannot know. Nobody listens there.
    named.point(0..3, successor, "127.0.0.9");
    named.group.0[primary].signal("TERM");
    named.group.0[primary].wait_for_end();
    let writes =
        |server: &Server| server.client().try_call(&["APPEND", "k", ""]).is_ok_and(|len| len.as_int() == Some(1));
    named.group.wait(|| writes(&named.group.0[successor]) || writes(&named.group.0[other]));
}

#[test]
fn the_copy_of_a_running_voter_does_not_start_until_its_voter_file_is_removed() {
    let group = Voters::start(&[]);
    group.0[0].ok(&["SET", "k", "v"]);
    let port = group.0[0].port.to_string();
    let mut copy = Server::prepare(Product::Ours, &Voters::options(&["--replicaof", "127.0.0.1", &port]));
    for original in &group.0 {
        let address = format!("127.0.0.1:{}", original.port);
        group.wait(|| fs::read_to_string(voter_file(original)).is_ok_and(|text| text.contains(&address)));
        fs::copy(voter_file(original), voter_file(&copy)).unwrap();
        assert!(!copy.launch());
        assert_eq!(copy.wait_for_end().code(), Some(1));
        copy.expect_log(&format!("the server at {address} runs with the same voter ID"));
    }
    fs::remove_file(voter_file(&copy)).unwrap();
    copy.restart();
    copy.wait_for_link();
    assert_eq!(copy.text(&["GET", "k"]), "v");
}
