//! What a load balancer gets from a group of `rekindle init`: `/readyz?for=clients`, and the configuration of HAProxy.
//! The partitions are in `tests/faults/whole_product/`.

use crate::support::groups::shop::{Running, Shop};
use crate::support::monitoring::{get, monitored};
use crate::support::{Client, PATIENCE, free_port, have, ours, wait_until};
use std::fs;
use std::process::Command;
use std::time::Instant;

const FOR_CLIENTS: &str = "/readyz?for=clients";

fn probe(shop: &Shop, machine: usize, path: &str) -> (u16, String) {
    get(shop.port(machine) + 2, path)
}

#[track_caller]
fn wait_for_probe(shop: &Shop, machine: usize, body: &str) {
    wait_until(PATIENCE, || probe(shop, machine, FOR_CLIENTS).1.trim_end() == body);
}

/// Adds a machine with these flags, and returns its number and what the command has printed.
#[track_caller]
fn add(shop: &mut Shop, flags: &[&str]) -> (usize, String) {
    let (machine, host) = shop.reserve();
    let adding = shop.spawn(&[&["group", "add", &host], flags].concat());
    adding.wait_for("Prepared");
    shop.start(&[machine]);
    (machine, adding.finish().expect(0, &[]).printed)
}

#[test]
fn a_machine_takes_no_clients_before_the_founding_while_it_saves_to_stop_and_while_it_loads() {
    let mut shop = Shop::init(3, &["--no-tls"]);
    shop.start(&[0]);
    assert_eq!(probe(&shop, 0, FOR_CLIENTS), (503, "not ready: no commit quorum\n".into()));
    shop.found();
    let replica = (shop.primary() + 1) % 3;
    wait_for_probe(&shop, replica, "ready");
    for key in 0..200 {
        shop.admin(shop.primary()).ok(&["SET", &key.to_string(), "value"]);
    }
    wait_until(PATIENCE, || shop.info(replica, "db0").starts_with("keys=200,"));

    // The save and the load each take longer than this test.
    let mut admin = shop.admin(replica);
    admin.ok(&["CONFIG", "SET", "rdb-key-save-delay", "1000000"]);
    admin.send(&["SHUTDOWN", "SAVE"]);
    shop.expect_log(replica, "Saving the final RDB snapshot");
    for path in [FOR_CLIENTS, "/readyz", "/replica"] {
        wait_until(PATIENCE, || probe(&shop, replica, path) == (503, "not ready: shutting down\n".into()));
    }
    assert_eq!(probe(&shop, replica, "/readyz?for=clients&restarting=404").0, 404);
    shop.kill(replica);
    shop.options.extend(["--key-load-delay", "1000000"].map(String::from));
    shop.launch(replica);
    wait_for_probe(&shop, replica, "not ready: loading data");
    assert!(Client::tcp(shop.port(replica) + 1).is_err(), "a load balancer must try the next machine");
}

/// Runs longer and longer transactions of reads, until one has taken more time than a server needs to notice a cut.
fn block_event_loop(client: &mut Client) {
    const LIMIT_MS: u128 = 5000;
    client.ok(&["SET", "text", &"x".repeat(2000)]);
    let mut reads = 1;
    loop {
        client.ok(&["MULTI"]);
        for _ in 0..reads {
            client.call(&["LCS", "text", "text", "LEN"]);
        }
        let began = Instant::now();
        assert_eq!(client.call(&["EXEC"]).elements().len() as u128, reads);
        let took_ms = began.elapsed().as_millis();
        if took_ms > LIMIT_MS {
            return;
        }
        reads = (reads * LIMIT_MS * 5 / 4).div_ceil(took_ms.max(LIMIT_MS / 10));
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_busy_primary_is_no_cut_for_voters_spares_and_standbys() {
    let mut shop = Shop::founded(3, &["--no-tls"]);
    add(&mut shop, &[]);
    let (standby, _) = add(&mut shop, &["--site", "far"]);
    let primary = shop.primary();
    let replicas: Vec<usize> = (0..5).filter(|machine| *machine != primary).collect();
    for machine in &replicas {
        wait_for_probe(&shop, *machine, "ready");
    }
    let mut runner = shop.admin(primary);
    std::thread::scope(|scope| {
        let work = scope.spawn(|| block_event_loop(&mut runner));
        while !work.is_finished() {
            for machine in &replicas {
                assert_eq!(probe(&shop, *machine, FOR_CLIENTS), (200, "ready\n".into()), "machine {machine}");
            }
            for machine in [(primary + 1) % 3, standby] {
                assert_eq!(probe(&shop, machine, "/readyz"), (200, "ready\n".into()), "machine {machine}");
            }
        }
    });
    runner.ok(&["CONFIG", "SET", "busy-reply-threshold", "1"]);
    runner.send(&["EVAL", "while true do end", "0"]);
    wait_until(PATIENCE, || probe(&shop, primary, "/readyz").1 == "not ready: a script keeps the server busy\n");
    // A load balancer would close this machine's clients, and lead them to the same script.
    assert_eq!(probe(&shop, primary, FOR_CLIENTS).0, 200);
}

#[test]
fn outside_a_commit_quorum_a_server_takes_clients_while_its_primary_port_leads_to_a_primary() {
    let (mut primary, port) = (ours(&[]), free_port().to_string());
    let (replica, admin) = monitored(&["--primary-port", &port]);
    assert_eq!(get(admin, FOR_CLIENTS).0, 200);
    replica.follow(&primary);
    assert_eq!(get(admin, FOR_CLIENTS).0, 200);
    primary.kill();
    wait_until(PATIENCE, || get(admin, FOR_CLIENTS) == (503, "not ready: the link to the primary is down\n".into()));
    let (_plain, admin) = monitored(&[]);
    assert_eq!(get(admin, FOR_CLIENTS), (503, "not ready: primary-port is off\n".into()));
}

/// The lines of the file for HAProxy that begin with this word, without it.
fn lines(shop: &Shop, word: &str) -> Vec<String> {
    let text = shop.read("haproxy.cfg");
    text.lines().filter_map(|line| Some(line.trim().strip_prefix(word)?.strip_prefix(' ')?.to_owned())).collect()
}

#[test]
fn the_file_for_haproxy_follows_the_machines_and_the_address_and_keeps_the_operators_lines() {
    let mut shop = Shop::founded(3, &["--no-tls"]);
    let line = |shop: &Shop, machine| {
        let port = shop.port(machine);
        format!("127.0.0.1-{port} 127.0.0.1:{} port {} tcp-ut 20s", port + 1, port + 2)
    };
    let (_, printed) = add(&mut shop, &[]);
    assert!(!printed.contains("HAProxy") && !fs::exists(shop.admin_file("haproxy.cfg")).unwrap());
    shop.run(&["init", "--renew", "--address", "db.group.test:7000"]).expect(0, &["shop/admin/haproxy.cfg"]);
    assert_eq!(lines(&shop, "server"), [0, 1, 2, 3].map(|machine| line(&shop, machine)));
    assert_eq!(lines(&shop, "bind"), [":7000"]);

    fs::write(shop.admin_file("haproxy.cfg"), shop.read("haproxy.cfg") + "\n    maxconn 99\n").unwrap();
    shop.run(&["group", "remove", &shop.host(3)]).expect(0, &["reload HAProxy"]);
    wait_for_probe(&shop, 3, "not ready: removed from the commit quorum");
    assert!(add(&mut shop, &["--site", "far"]).1.contains("reload HAProxy"));
    shop.run(&["init", "--renew", "--address", "127.0.0.9:7001"]).expect(0, &[]);
    let standby = line(&shop, 4).replace("tcp-ut", "backup tcp-ut");
    assert_eq!(lines(&shop, "server"), [line(&shop, 0), line(&shop, 1), line(&shop, 2), standby]);
    assert_eq!([lines(&shop, "bind"), lines(&shop, "maxconn")], [["127.0.0.9:7001"], ["99"]]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn haproxy_accepts_the_file_for_each_kind_of_host() {
    if !have("haproxy") {
        return;
    }
    let shop = Shop::init(3, &[]);
    for words in [
        "plain 192.0.2.1 192.0.2.2:7000 [2001:db8::1]:7000 --no-tls --address [2001:db8::9]:443",
        "named db1.invalid db_2.invalid db3.invalid. --address db.invalid",
    ] {
        let words: Vec<&str> = words.split(' ').collect();
        shop.run(&[&["init"], &words[..]].concat()).expect(0, &["haproxy.cfg"]);
        let mut check = Command::new("haproxy");
        check.args(["-c", "-f", &shop.folder.file(&format!("{}/admin/haproxy.cfg", words[0]))]);
        Running::start(&mut check, &shop.folder).finish().expect(0, &[]);
    }
}
