//! Servers with the option `group-shard`.

use crate::support::admission::admit;
use crate::support::groups::deployment::PATIENT_TIMERS;
use crate::support::groups::shards::Shards;
use crate::support::groups::shop::Running;
use crate::support::system::System;
use crate::support::{PATIENCE, have, wait_until};
use std::fs;
use std::process::Command;

const MISSED: &str = "has missed the conversion";

fn on_primary(shop: &Shards, words: &[&str]) {
    shop.admin(shop.primary(1), 1).unwrap().call(words).unwrap();
}

fn load_library(shop: &Shards, name: &str, result: &str) {
    let code = format!("#!lua name={name}\nredis.register_function('{name}', function() return '{result}' end)");
    on_primary(shop, &["FUNCTION", "LOAD", "REPLACE", &code]);
}

fn printed_by(shop: &Shards, machine: u16, shard: u16, line: &str) -> String {
    shop.spawn(&format!("cli -h 127.0.0.{machine} -p {} {line}", shop.port(shard))).finish().printed.trim().into()
}

fn group_info(shop: &Shards, machine: u16) -> String {
    shop.call(machine, 1, "INFO group")
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_conversion_is_not_undone_once_a_second_shard_has_existed() {
    let mut shop = Shards::founded(3, "--no-tls");
    shop.run("group convert --yes").expect(0, &["a way back"]);
    let old_copy = shop.read("group.conf");
    shop.run("group add-shard db1 db2 db3").expect(0, &[]);
    shop.run("group remove-shard 2").expect(0, &["shop has 1 shard."]);
    assert_has_no_way_back(&mut shop, &old_copy);
}

/// The archive has no archiver, so `add-shard` waits before it moves a slot.
#[test]
#[ignore = "runs in .ci/nightly"]
fn a_second_shard_rules_out_the_undo_although_it_never_had_a_slot() {
    let mut shop = Shards::founded(3, "--no-tls --archive backups");
    shop.run("group convert --yes").expect(0, &["a way back"]);
    let old_copy = shop.read("group.conf");
    let mut running = shop.spawn("group add-shard db1 db2 db3");
    assert!(shop.await_output(&mut running, "has no archiver"), "{}", running.printed());
    drop(running);
    shop.run("group add-shard db1 db2 db3 --undo").expect(0, &[]);
    assert_has_no_way_back(&mut shop, &old_copy);
}

#[test]
#[ignore = "nightly: needs RELEASED_PROGRAM"]
fn a_second_shard_from_the_last_release_rules_out_the_undo() {
    let mut shop = Shards::new();
    shop.program = std::env::var_os("RELEASED_PROGRAM").expect("RELEASED_PROGRAM").into();
    shop.init(3, "--no-tls --shards 2").expect(0, &[]);
    shop.found();

    shop.program = crate::support::program().into();
    restart_all(&mut shop);
    shop.run("group remove-shard 2").expect(0, &["shop has 1 shard."]);
    let present = shop.read("group.conf");
    assert_has_no_way_back(&mut shop, &present);
}

fn restart_all(shop: &mut Shards) {
    for machine in 1..=3 {
        shop.kill_machine(machine);
    }
    shop.start_all();
    shop.run_until("cli -e set k v", 0, &["OK"]);
}

/// Only the servers' files can show the second shard: the servers restart, and the admin folder gets this `group.conf`.
fn assert_has_no_way_back(shop: &mut Shards, group_file: &str) {
    restart_all(shop);
    fs::write(shop.admin_file("group.conf"), group_file).unwrap();

    shop.run("group convert --undo --yes").expect(1, &["cannot be undone", "rekindle migrate"]);
    assert_eq!(shop.read("group.conf"), group_file);
    assert!(fs::read_to_string(shop.file(1, "rekindle.conf")).unwrap().contains("group-shard 1"));
}

#[test]
fn a_second_conversion_shares_what_the_group_has_and_a_member_with_old_files_stands_back() {
    let mut shop = Shards::founded(3, "");
    let old_files = [1, 2, 3].map(|machine| fs::read_to_string(shop.file(machine, "rekindle.conf")).unwrap());
    for name in ["kept", "changed", "deleted"] {
        on_primary(&shop, &["ACL", "SETUSER", name, "on", ">secret", "~first"]);
        load_library(&shop, name, "first");
    }
    on_primary(&shop, &["CONFIG", "SET", "slowlog-max-len", "77"]);

    // The running server foresees what its next start would refuse.
    fs::write(shop.file(1, "rekindle.conf"), format!("{}group-shard 1\n", old_files[0])).unwrap();
    wait_until(PATIENCE, || group_info(&shop, 1).contains("name=group-shard,value=0,default=0,lasts=0,next=1"));
    fs::write(shop.file(1, "local.conf"), "pidfile rekindle.pid\n").unwrap();
    wait_until(PATIENCE, || group_info(&shop, 1).contains("group_files_error:local.conf must not set `pidfile`"));
    fs::remove_file(shop.file(1, "local.conf")).unwrap();
    fs::write(shop.file(1, "rekindle.conf"), &old_files[0]).unwrap();

    // Each server saves a copy of the cluster's users, which must not bring one back.
    shop.run("group convert --yes").expect(0, &[]);
    for machine in 1..=3 {
        let file = fs::read(shop.file(machine, "rekindle.conf")).unwrap();
        assert_eq!(shop.call(machine, 1, "CONFIG REWRITE"), "OK");
        fs::write(shop.file(machine, "rekindle.conf"), file).unwrap();
    }

    shop.run("group convert --undo --yes").expect(0, &[]);
    on_primary(&shop, &["ACL", "DELUSER", "deleted"]);
    on_primary(&shop, &["ACL", "SETUSER", "changed", "resetkeys", "~second"]);
    on_primary(&shop, &["FUNCTION", "DELETE", "deleted"]);
    load_library(&shop, "changed", "second");

    shop.run("group convert --yes").expect(0, &[]);
    shop.run("group add-shard db1 db2 db3").expect(0, &[]);
    for shard in [1, 2] {
        let primary = shop.primary(shard);
        let call = |line| printed_by(&shop, primary, shard, line);
        let users = call("ACL LIST");
        assert!(users.contains("user kept") && users.contains("~second") && !users.contains("deleted"), "{users}");
        assert_eq!([call("FCALL kept 0"), call("FCALL changed 0")], ["first", "second"]);
        assert!(!call("FUNCTION LIST").contains("deleted"));
        assert!(call("CONFIG GET slowlog-max-len").contains("77"));
    }

    let laggard = shop.primary(1) % 3 + 1;
    shop.kill((laggard, 1));
    fs::write(shop.file(laggard, "rekindle.conf"), &old_files[usize::from(laggard) - 1]).unwrap();
    shop.start_all();
    wait_until(PATIENCE, || shop.log((laggard, 1)).contains(MISSED));
    for line in ["GET key", "DBSIZE", "REPLICAOF NO ONE", "REPLICAOF NO ONE FORCE ALONE"] {
        let printed = printed_by(&shop, laggard, 1, line);
        assert!(printed.contains(MISSED), "{line}: {printed}");
    }

    // The primary commits with the laggard's vote.
    shop.kill((laggard % 3 + 1, 1));
    wait_until(PATIENCE, || printed_by(&shop, shop.primary(1), 1, "ACL SETUSER late reset") == "OK");
}

/// The company signs only for TLS servers. The stranger has a good certificate, and lacks only the password.
#[test]
#[ignore = "runs in .ci/nightly"]
fn shards_with_long_names_and_a_companys_ca_admit_only_servers_with_their_password() {
    if !have("openssl") {
        return;
    }
    let shop = Shards::new();
    let system = System::new();
    let start =
        |line: &str| Running::start(shop.command(line).envs(system.with("HOSTS", &shop.folder.file(""))), &shop.folder);
    let run = |line: &str| start(line).finish();
    let openssl = |line: &str| {
        let output = Command::new("openssl").args(line.split(' ')).current_dir(shop.folder.path()).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
    };

    let long = "n".repeat(50);
    let hosts = [format!("a{long}.group.test"), format!("b{long}.group.test"), "short.group.test".into()];
    let ports = [0, 3, 6].map(|step| shop.port(1) + step);
    let machines = [0, 1, 2].map(|at| format!("{}:{}", hosts[at], ports[at]));
    let folders = machines.each_ref().map(|machine| format!("shop/{}", machine.replace(':', "-")));

    openssl(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=root -keyout root.key -out root.crt",
    );
    run(&format!("init shop {} --shards 2 --ca root.crt", machines.join(" ")));
    for (host, folder) in hosts.iter().zip(&folders) {
        fs::write(shop.folder.file(host), "127.0.0.1").unwrap();
        fs::write(shop.folder.file("uses"), format!("extendedKeyUsage=serverAuth\nsubjectAltName=DNS:{host}")).unwrap();
        openssl(&format!(
            "x509 -req -in {folder}/server.csr -out {folder}/server.crt -CA root.crt -CAkey root.key -extfile uses"
        ));
    }

    admit(7);
    let options = format!("--bind 127.0.0.1 {PATIENT_TIMERS}");
    let mut servers = Vec::new();
    for folder in &folders {
        for file in ["rekindle", "shard-2"] {
            let data = shop.folder.file(&format!("{folder}/{file}"));
            servers.push(start(&format!("server {folder}/{file}.conf --dir {data} {options}")));
        }
    }
    for server in &servers {
        server.wait_for("Ready to accept");
    }
    run("group found").expect(0, &["Founded shop"]);

    let first = format!("cli -h {} -p {}", hosts[0], ports[0]);
    wait_until(PATIENCE, || run(&format!("{first} CLUSTER NODES")).printed.matches(".group.test:").count() == 6);
    assert!(!run(&format!("{first} CLUSTER SLOTS")).printed.contains("127.0.0.1"));
    for key in ["a", "b"] {
        run(&format!("{first} -c SET {key} value")).expect(0, &["OK"]);
    }

    let password = shop.folder.file("stranger.password");
    fs::write(&password, "guess").unwrap();
    let stranger = start(&format!(
        "server {}/shard-2.conf --group-machine {}:{} --masterauth-file {password} --dir {} --loglevel verbose {options}",
        folders[2],
        hosts[2],
        shop.port(3),
        shop.folder.file("stranger")
    ));
    stranger.wait_for("Ready to accept");
    let meet = || run(&format!("{first} CLUSTER MEET 127.0.0.1 {}", shop.port(3))).expect(0, &["OK"]);
    meet();
    stranger.wait_for("A link of the cluster bus has failed: TLS");
    assert!(!stranger.printed().contains("completed handshake"));

    run("group remove-shard 2").expect(0, &[]);
    run("cli DBSIZE").expect(0, &["2"]);

    fs::write(&password, shop.read("server.password")).unwrap();
    meet();
    stranger.wait_for("completed handshake");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn primaries_compare_their_users_over_one_connection_and_replace_a_broken_one() {
    let shop = Shards::founded(3, "--shards 2");
    let primary = shop.primary(1);
    let number = |line: &str, name: &str| -> i64 {
        line.split(' ').find_map(|field| field.strip_prefix(name)).unwrap().parse().unwrap()
    };
    // The checks are two seconds apart.
    let has_checked_twice =
        |line: &&str| line.contains("cmd=shared") && number(line, "age=") - number(line, "idle=") >= 2;

    for _ in 0..2 {
        wait_until(PATIENCE, || {
            let clients = shop.call(primary, 1, "CLIENT LIST");
            let Some(link) = clients.lines().find(has_checked_twice) else { return false };
            shop.call(primary, 1, &format!("CLIENT KILL ID {}", number(link, "id="))) == "1"
        });
    }
}
