//! The tasks of `rekindle group`: `add`, `remove`, `failover`, `restart` and `recover`.

use crate::support::groups::shop::{Outcome, Running, Shop};
use crate::support::load::{Load, Pace, acknowledgement};
use crate::support::waiting::SILENCE_LIMIT;
use crate::support::{Folder, PATIENCE, Server, client, free_port, holds_within, ours, program, wait_until};
use std::fs;
use std::process::Command;
use std::time::Duration;

const PLAIN: &[&str] = &["--no-tls"];

/// The machines in the primary's list of voters.
fn voters(shop: &Shop) -> Vec<usize> {
    let text = shop.admin(shop.primary()).text(&["INFO", "replication"]);
    let entries = text.lines().filter(|line| line.starts_with("quorum_voter") && line.contains("id="));
    let ports: Vec<u16> = entries.map(|line| line.rsplit("port=").next().unwrap().parse().unwrap()).collect();
    let mut machines: Vec<usize> =
        ports.iter().map(|port| (0..).find(|machine| shop.port(*machine) == *port).unwrap()).collect();
    machines.sort_unstable();
    machines
}

/// Asserts that the admin folder, Prometheus's file and each machine's file list just these machines.
#[track_caller]
fn assert_lists(shop: &Shop, machines: &[usize]) {
    let line =
        format!("group shop {}", machines.iter().map(|machine| shop.host(*machine)).collect::<Vec<_>>().join(" "));
    for file in
        machines.iter().map(|machine| shop.file(*machine, "rekindle.conf")).chain([shop.admin_file("group.conf")])
    {
        let text = fs::read_to_string(file).unwrap();
        assert!(text.lines().any(|own| own == line), "{line} is not in:\n{text}");
    }
    let targets: Vec<String> =
        machines.iter().map(|machine| format!("\"127.0.0.1:{}\"", shop.port(*machine) + 2)).collect();
    assert!(shop.read("prometheus.yml").contains(&format!("- targets: [{}]\n", targets.join(", "))));
}

/// Adds machines, and starts each when its folder is ready.
#[track_caller]
fn add(shop: &mut Shop, count: usize) -> Outcome {
    let (machines, hosts): (Vec<usize>, Vec<String>) = (0..count).map(|_| shop.reserve()).unzip();
    let adding = Running::start(shop.command(&["group", "add"]).args(hosts), &shop.folder);
    adding.wait_for("Prepared");
    shop.start(&machines);
    adding.finish()
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_dead_machine_is_replaced_and_stays_out_until_it_is_added_again() {
    let mut shop = Shop::founded(3, &[]);
    shop.app(0).ok(&["SET", "k", "v"]);
    shop.kill(2);
    let dead = shop.host(2);
    add(&mut shop, 1).expect(0, &["has caught up, and is a spare", &format!("rekindle group remove {dead}")]);
    for _ in 0..2 {
        shop.run(&["group", "remove", &dead]).expect(0, &[&format!("{dead} is removed. You may switch it off")]);
    }
    assert_eq!((voters(&shop), shop.admin(3).text(&["GET", "k"])), (vec![0, 1, 3], "v".into()));
    assert_lists(&shop, &[0, 1, 3]);

    shop.app(0).ok(&["SET", "k", "later"]);
    shop.start(&[2]);
    shop.expect_log(2, "removed");
    assert_ne!(shop.info(2, "master_link_status"), "up");
    shop.run(&["group", "failover", &dead]).expect(1, &["has been removed"]);
    shop.run(&["group", "add", &dead]).expect(0, &["is a spare", "shop has 4 machines and 3 voters"]);
    // A handover can leave a spare like this, where it could not replace a voter.
    shop.admin(2).ok(&["REPLICAOF", "127.0.0.1", &shop.port(3).to_string()]);
    wait_until(PATIENCE, || shop.info(2, "master_link_status") == "up");
    shop.run(&["group", "failover", &shop.host(1)]).expect(0, &[]);
    assert_eq!(shop.info(2, "master_port"), shop.port(1).to_string());
    assert_eq!(shop.admin(2).text(&["GET", "k"]), "later");
    assert_lists(&shop, &[0, 1, 3, 2]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_group_goes_to_five_and_back_without_its_primary() {
    let mut shop = Shop::founded(3, PLAIN);
    shop.app(0).ok(&["SET", "k", "v"]);
    add(&mut shop, 2).expect(0, &["shop has 5 machines and 5 voters, and survives the loss of 2."]);
    assert_eq!(voters(&shop), [0, 1, 2, 3, 4]);
    assert_lists(&shop, &[0, 1, 2, 3, 4]);
    let texts =
        ["Handing over", "3 machines and 3 voters, and survives the loss of 1.", "Give your applications the new URL"];
    shop.run(&["group", "remove", &shop.host(0), &shop.host(3)]).expect(0, &texts);
    [0, 3].into_iter().for_each(|machine| shop.kill(machine));
    assert_eq!((voters(&shop), shop.app(4).text(&["GET", "k"])), (vec![1, 2, 4], "v".into()));
    assert_eq!(client::texts(&shop.admin(shop.primary()).call(&["CONFIG", "GET", "quorum-voters"]))[1], "3");
    assert_lists(&shop, &[1, 2, 4]);
    assert!(shop.read("app.url").ends_with(&format!(":{}", shop.port(1) + 1)));
}

#[test]
fn what_would_end_the_majority_or_lose_data_is_refused() {
    let mut shop = Shop::founded(3, PLAIN);
    let [first, second, third] = [0, 1, 2].map(|machine| shop.host(machine));
    let loaded = ours(&["--quorum-voters", "3"]);
    let other_group = ours(&["--group-name", "mail"]);
    let refuse = |shop: &Shop, words: &[&str], cause: &str| {
        shop.run(&[&["group"], words, &["--timeout", "1"]].concat()).expect(1, &[cause]);
    };
    refuse(&shop, &["remove", &second, &third], &format!("would leave only {first}"));
    refuse(&shop, &["remove", &second], "the next failure would stop the group");
    refuse(&shop, &["remove", "127.0.0.9"], &format!("127.0.0.9 is no machine of the group, which has {first}"));
    refuse(&shop, &["add", &format!("127.0.0.1:{}", shop.port(0) + 1)], "need the same port");
    shop.run(&["group", "recover", &second, "--yes"]).expect(0, &["nothing to recover"]);
    shop.kill(2);
    refuse(&shop, &["remove", &second], &format!("would end the majority. First bring back or remove {third}"));
    refuse(&shop, &["restart"], "Nothing was restarted");
    refuse(&shop, &["restart", &second], &format!("a restart of {second} would end the majority"));
    refuse(&shop, &["failover", &third], &format!("{third} refuses connections"));
    assert_eq!((shop.supervise(), voters(&shop), shop.primary()), (vec![], vec![0, 1, 2], 0));

    loaded.ok(&["CONFIG", "SET", "quorum-voters", "0"]);
    loaded.ok(&["SET", "own", "1"]);
    let password = shop.read("admin.password");
    for (server, cause) in [(&loaded, "has 1 key of its own"), (&other_group, "belongs to another group")] {
        server.ok(&["ACL", "SETUSER", "admin", "on", &format!(">{password}"), "allcommands"]);
        refuse(&shop, &["add", &format!("127.0.0.2:{}", server.port)], cause);
        assert_eq!(server.info("role"), "master");
    }
}

#[test]
fn failovers_and_restarts_lose_no_write_and_take_the_primary_last() {
    let mut shop = Shop::founded(3, PLAIN);
    let password = shop.read("app.password");
    let ports = [0, 1, 2].map(|m| shop.port(m) + 1);
    let load = Load::start(Pace::PauseMs(20), move |number| {
        let reply = client::Client::tcp(ports[number as usize % 3]).and_then(|mut client| {
            client.try_call(&["AUTH", "app", &password])?;
            client.try_call(&["SET", &format!("k{number}"), "v"])
        });
        acknowledgement(reply).map(|_| 1)
    });
    let record = load.during(|_| {
        shop.run(&["group", "failover"]).expect(0, &["is the primary now"]);
        assert_ne!(shop.primary(), 0);
        for text in ["is the primary now", "is the primary already"] {
            shop.run(&["group", "failover", &shop.host(0)]).expect(0, &[text]);
            assert_eq!(shop.primary(), 0);
        }
        let (outcome, exits) = shop.run_supervised(&["group", "restart"]);
        outcome.expect(0, &["Handing over", &format!("is back, with version {}", env!("CARGO_PKG_VERSION"))]);
        assert_eq!(exits, [1, 2, 0]);
    });
    assert!(record.writes > 0);
    let mut app = shop.app(0);
    assert!(record.acknowledged.iter().all(|step| app.text(&["GET", &format!("k{}", step.number)]) == "v"));
}

#[test]
fn restart_stops_at_the_first_server_that_does_not_return() {
    let shop = Shop::founded(3, PLAIN);
    let run_ids = [0, 2].map(|machine| shop.info(machine, "run_id"));
    let rest = format!("rekindle group restart {} {}", shop.host(0), shop.host(2));
    shop.run(&["group", "restart", "--timeout", "4"])
        .expect(1, &[&format!("{} has not come back", shop.host(1)), &rest]);
    assert_eq!([0, 2].map(|machine| shop.info(machine, "run_id")), run_ids);
}

/// Kills a command after ever longer times, until a run ends by itself.
fn interrupt_until_done(shop: &mut Shop, args: &[&str]) -> Outcome {
    let mut time = Duration::from_millis(20);
    loop {
        let mut running = shop.spawn(args);
        let has_ended = holds_within(time, || {
            shop.supervise();
            running.has_ended()
        });
        if has_ended || time > PATIENCE {
            return running.finish();
        }
        time = time * 3 / 2;
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn commands_that_are_killed_at_any_point_can_be_repeated() {
    let mut shop = Shop::init(3, PLAIN);
    shop.start(&[0, 1, 2]);
    // A run that is killed after its last write has done its job, and the next one says so.
    let founding = interrupt_until_done(&mut shop, &["group", "found"]);
    assert!(["Founded shop", "founded already"].iter().any(|text| founding.printed.contains(text)), "{founding:?}");
    shop.app(0).ok(&["SET", "k", "v"]);
    let (machine, host) = shop.reserve();
    shop.spawn(&["group", "add", &host]).wait_for("Prepared");

    shop.launch(machine);
    interrupt_until_done(&mut shop, &["group", "add", &host]).expect(0, &["4 machines"]);

    let first = shop.host(0);
    interrupt_until_done(&mut shop, &["group", "remove", &first]).expect(0, &["3 machines and 3 voters"]);
    shop.kill(0);
    interrupt_until_done(&mut shop, &["group", "restart"]).expect(0, &["Restarted"]);
    assert_eq!((voters(&shop), shop.app(3).text(&["GET", "k"])), (vec![1, 2, 3], "v".into()));
    assert_lists(&shop, &[1, 2, 3]);
    (1..3).for_each(|machine| shop.kill(machine));
    interrupt_until_done(&mut shop, &["group", "recover", &host, "--yes"]).expect(0, &["To get back to three"]);
    // The lost machines return with their disks.
    shop.start(&[1, 2]);
    wait_until(PATIENCE, || {
        [1, 2].map(|machine| shop.info(machine, "master_port")) == [3, 3].map(|m| shop.port(m).to_string())
    });
    wait_until(PATIENCE, || voters(&shop) == [1, 2, 3]);
    assert_eq!(shop.app(1).text(&["GET", "k"]), "v");
}

#[test]
fn one_survivor_recovers_after_a_confirmation_and_gets_back_to_three() {
    let mut shop = Shop::founded(3, PLAIN);
    wait_until(PATIENCE, || shop.app(0).try_call(&["SET", "k", "v"]).is_ok_and(|reply| client::text(&reply) == "OK"));
    wait_until(PATIENCE, || shop.admin(2).call(&["GET", "k"]).as_bytes() == Some(b"v"));
    (0..2).for_each(|machine| shop.lose_disk(machine));
    let [first, second, survivor] = [0, 1, 2].map(|machine| shop.host(machine));
    shop.run(&["group", "failover", "--timeout", "1"]).expect(1, &["rekindle group recover HOST"]);
    let recover = ["group", "recover", &survivor];
    let answer = |shop: &Shop, text: &str| {
        fs::write(shop.folder.file("answer"), text).unwrap();
        Running::start(shop.command(&recover).stdin(fs::File::open(shop.folder.file("answer")).unwrap()), &shop.folder)
            .finish()
    };
    for text in ["", "no\n"] {
        answer(&shop, text)
            .expect(1, &[&format!("{first} does not answer"), "Acknowledged writes that only", "nothing was changed"]);
    }
    assert_ne!(shop.info(2, "quorum_state"), "leading");
    let way_back = format!("rekindle group add HOST HOST\n  rekindle group remove {first} {second}");
    answer(&shop, "yes\n").expect(0, &[&format!("{survivor} is the primary, and accepts writes"), &way_back]);
    shop.run(&recover).expect(0, &["nothing to recover", &way_back]);
    assert_eq!(shop.app(2).text(&["GET", "k"]), "v");
    shop.run(&["group", "restart", &survivor]).expect(1, &["would stop the group"]);

    add(&mut shop, 2).expect(0, &[]);
    shop.run(&["group", "remove", &first, &second])
        .expect(0, &["3 machines and 3 voters, and survives the loss of 1."]);
    assert_eq!(voters(&shop), [2, 3, 4]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn recover_prefers_the_machine_with_data_when_the_others_are_back_empty() {
    let mut shop = Shop::founded(3, PLAIN);
    shop.app(0).ok(&["SET", "k", "v"]);
    wait_until(PATIENCE, || shop.admin(2).call(&["GET", "k"]).as_bytes() == Some(b"v"));
    (0..2).for_each(|machine| shop.lose_disk(machine));
    shop.start(&[0, 1]);
    let advice = format!("rekindle group recover {}", shop.host(2));
    shop.run(&["group", "recover", &shop.host(0), "--yes"]).expect(1, &[&advice]);
    shop.run(&["group", "recover", &shop.host(2), "--yes"]).expect(0, &["Recovered shop"]);
    wait_until(PATIENCE, || voters(&shop) == [0, 1, 2]);
    assert_eq!(shop.app(0).text(&["GET", "k"]), "v");
}

#[test]
fn a_commit_quorum_that_init_did_not_make_is_operated_through_any_member() {
    let options = "--quorum-voters 3 --quorum-timeout 20000 --appendonly yes --requirepass pw --masterauth pw";
    let options: Vec<&str> = options.split(' ').collect();
    let mut servers: Vec<Server> = (0..4).map(|_| ours(&options)).collect();
    let hosts: Vec<String> = servers.iter().map(|server| format!("127.0.0.1:{}", server.port)).collect();
    let folder = Folder::new();
    let spawn = |member: usize, words: &[&str]| {
        let mut command = Command::new(program());
        command
            .arg("group")
            .args(words)
            .args(["--member", &hosts[member], "--pass", "pw"])
            .env_remove("REKINDLE_GROUP");
        Running::start(command.current_dir(folder.path()), &folder)
    };
    spawn(0, &["failover", "--timeout", "1"]).finish().expect(1, &["is in no commit quorum"]);
    (1..3).for_each(|at| servers[at].ok(&["REPLICAOF", "127.0.0.1", &servers[0].port.to_string()]));
    servers[0].call(&["QUORUM", "FOUND"]);
    wait_until(PATIENCE, || servers[0].info("quorum_state") == "leading");
    servers[0].ok(&["SET", "k", "v"]);

    spawn(1, &["add", &hosts[3]]).finish().expect(0, &["The group has 4 machines and 3 voters"]);
    spawn(0, &["remove", &hosts[0]]).finish().expect(0, &["The group has 3 machines and 3 voters"]);
    servers[0].kill();
    let dead_spare = format!("127.0.0.1:{}", free_port());
    spawn(1, &["remove", &dead_spare]).finish().expect(1, &["add --unknown"]);
    spawn(1, &["remove", &dead_spare, "--unknown"]).finish().expect(0, &["is removed"]);
    spawn(2, &["failover", &hosts[3]]).finish().expect(0, &[]);
    let restarting = spawn(1, &["restart", &hosts[1]]);
    servers[1].wait_for_end();
    servers[1].restart();
    restarting.finish().expect(0, &["Restarted"]);
    (2..4).for_each(|at| servers[at].kill());
    let lost = [2, 3].map(|at| format!("{} does not answer", hosts[at]));
    spawn(1, &["recover", &hosts[1], "--yes"]).finish().expect(0, &[&lost[0], &lost[1], "Recovered the group"]);
    assert_eq!(servers[1].text(&["GET", "k"]), "v");
}

/// The steps are those of "In a group from `rekindle init`" in docs/users.md.
#[test]
fn the_passwords_of_the_local_users_are_changed_while_the_group_serves() {
    // `printf old | sha256sum`
    let hash = "cba06b5736faf67e54b07b561eae94395e774c517a7d910a54369e1263ccfbd4  -\n";
    let mut shop = Shop::founded(3, PLAIN);
    let new = [("server", "between-us"), ("admin", "old")];
    let former = new.map(|(user, _)| (user, shop.read(&format!("{user}.password")).trim().to_owned()));
    for (machine, (user, password)) in (0..3).flat_map(|machine| new.map(|login| (machine, login))) {
        let (port, rule) = (shop.port(machine).to_string(), format!(">{password}"));
        shop.run(&["cli", "-h", "127.0.0.1", "-p", &port, "acl", "setuser", user, &rule]).expect(0, &["OK"]);
    }
    for (user, password) in new {
        fs::write(shop.admin_file(&format!("{user}.password")), password).unwrap();
    }
    for machine in 0..3 {
        fs::write(shop.file(machine, "server.password"), new[0].1).unwrap();
        fs::write(shop.file(machine, "admin.sha256"), hash).unwrap();
    }
    let mut restart = shop.spawn(&["group", "restart"]);
    wait_until(SILENCE_LIMIT, || {
        shop.supervise();
        restart.has_ended()
    });
    restart.finish().expect(0, &["Restarted"]);
    for (machine, (user, password)) in (0..3).flat_map(|machine| former.iter().map(move |login| (machine, login))) {
        assert!(shop.admin(machine).text(&["AUTH", user, password]).starts_with("WRONGPASS"), "{user}");
    }
}
