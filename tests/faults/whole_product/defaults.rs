//! What a new group does at its limit of memory, and after a power cut with `--durability memory`.

use crate::support::Client;
use crate::support::client::{bulk, text, texts};
use crate::support::hosts::net::ip;
use crate::support::hosts::proxy::Proxy;
use crate::support::hosts::site::{CLIENT_HOSTS, Site, wait_for};
use resp::Value;
use std::time::{Duration, Instant};

const CONTAINER_BYTES: u64 = 256 << 20;
const JOB_BYTES: usize = 20_000;

fn job(number: usize) -> String {
    format!("{number:0JOB_BYTES$}")
}

/// Offers as many jobs as would fill a container, and notes those that the group has taken.
fn offer(writer: &mut Client, taken: &mut Vec<usize>, round: usize) {
    let count = CONTAINER_BYTES as usize / JOB_BYTES;
    for number in round * count..(round + 1) * count {
        match writer.call(&["LPUSH", "jobs", &job(number)]) {
            Value::Int(_) => taken.push(number),
            refusal => assert!(text(&refusal).starts_with("OOM "), "{refusal:?}"),
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_queue_that_outgrows_the_containers_kills_no_server_and_can_be_drained() {
    let Some(site) = Site::init().and_then(|site| site.in_containers(CONTAINER_BYTES)).map(Site::start) else { return };
    let first = site.settle();
    let limit = (CONTAINER_BYTES / 100 * 45).to_string();
    assert_eq!(texts(&site.admin(first).call(&["CONFIG", "GET", "maxmemory"])), ["maxmemory", &limit]);

    let proxy = Proxy::start(&site, CLIENT_HOSTS[0]);
    let mut session = proxy.session();
    let mut taken = Vec::new();
    offer(&mut session, &mut taken, 0);
    assert!(taken.len() * JOB_BYTES > CONTAINER_BYTES as usize / 4, "only {} jobs fit", taken.len());
    assert!(site.run(&["group"]).is_err());

    for host in site.machines() {
        site.admin(host).call(&["BGREWRITEAOF"]);
    }
    offer(&mut session, &mut taken, 1);

    // The primary returns without its disk, and so gets a full sync.
    let lost = site.settle();
    site.switch_off(lost);
    std::fs::remove_dir_all(site.data_of(lost)).unwrap();
    site.switch_on(lost);
    offer(&mut session, &mut taken, 2);
    assert_ne!(site.settle(), lost);

    for number in taken {
        let reply = session.call(&["BRPOP", "jobs", "0"]);
        assert!(reply.elements().get(1) == Some(&bulk(&job(number))), "job {number} is missing");
    }
    assert_eq!(session.call(&["LPUSH", "jobs", "next"]), Value::Int(1));
    assert!(site.containers.iter().all(|container| container.kills() == 0));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn with_durability_in_memory_a_group_without_power_waits_for_its_operator() {
    let Some(site) = Site::init_with(&["--durability", "memory"]) else { return };
    let site = site.with_faulty_disks().start();
    site.admin(site.settle()).ok(&["SET", "early", "yes"]);
    for host in site.machines() {
        wait_for("a sync of the write", || {
            let mut admin = site.admin(host);
            (admin.call(&["GET", "early"]) == bulk("yes")).then_some(())
        });
    }
    // The promise allows the loss of two seconds.
    std::thread::sleep(Duration::from_secs(3));

    for host in site.machines() {
        site.cut_power(host);
    }
    site.net.heal();
    for host in site.machines() {
        site.switch_on(host);
        wait_for("a server", || site.try_admin(host).ok());
    }

    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(10) {
        assert_eq!(site.primary(), None);
        std::thread::sleep(Duration::from_millis(200));
    }

    site.run(&["group", "recover", &ip(0).to_string(), "--yes"]).unwrap();
    assert_eq!(site.admin(site.settle()).call(&["GET", "early"]), bulk("yes"));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn an_implied_limit_holds_the_data_of_a_group_that_had_no_limit_and_evicts_nothing() {
    let Some(site) = Site::init().and_then(|site| site.in_containers(2 * CONTAINER_BYTES)) else { return };
    let write_limit = |site: &Site, line: &str| {
        for host in 0..3 {
            let file = site.file_of(host);
            let text = std::fs::read_to_string(&file).unwrap();
            let others: Vec<&str> = text.lines().filter(|line| !line.starts_with("maxmemory")).collect();
            std::fs::write(&file, format!("{}\nmaxmemory-policy allkeys-lru\n{line}\n", others.join("\n"))).unwrap();
        }
    };
    write_limit(&site, "maxmemory 0");
    let site = site.start();

    // With the backlog of 64 MB, that is about 55 % of a container.
    let value = "v".repeat(1 << 20);
    let set = |admin: &mut Client, number: i64| admin.text(&["SET", &format!("key:{number}"), &value]);
    let mut admin = site.admin(site.settle());
    let mut keys = 0;
    while client::Info::of(&admin.call(&["INFO", "memory"])).count("used_memory") < 2 * CONTAINER_BYTES / 100 * 55 {
        assert_eq!(set(&mut admin, keys), "OK");
        keys += 1;
    }

    write_limit(&site, "");
    for host in site.machines() {
        site.switch_off(host);
    }
    for host in site.machines() {
        site.switch_on(host);
    }

    let mut admin = site.admin(site.settle());
    let loaded_keys = keys;
    while set(&mut admin, keys) == "OK" {
        keys += 1;
    }
    assert!(keys > loaded_keys && set(&mut admin, keys).starts_with("OOM "));
    assert_eq!(admin.call(&["DBSIZE"]), Value::Int(keys));
    assert!(site.containers.iter().all(|container| container.kills() == 0));
}

#[test]
fn an_idle_primary_sends_its_archiver_short_answers() {
    /// The archiver asks 6.5 times a second, so this makes 150 MB a day.
    const ANSWER_BYTES_MAX: u64 = 260;

    let Some(site) = Site::found_patient() else { return };
    let mut admin = site.admin(site.settle());
    let mut traffic = || {
        let list = admin.text(&["CLIENT", "LIST", "TYPE", "normal"]);
        let sum = |name: &str| -> u64 {
            let fields = list.lines().filter(|line| line.contains(" user=archiver ")).flat_map(str::split_whitespace);
            fields.filter_map(|field| field.strip_prefix(name)?.parse::<u64>().ok()).sum()
        };
        [sum("tot-cmds="), sum("tot-net-out=")]
    };

    // The archiver surveys the group in full while it starts, so the first stretches may be longer.
    wait_for("a stretch of short answers", || {
        let before = traffic();
        let after = wait_for("20 questions", || Some(traffic()).filter(|now| now[0].abs_diff(before[0]) >= 20));
        let answers = after[0].checked_sub(before[0])?;
        (after[1].checked_sub(before[1])? <= answers * ANSWER_BYTES_MAX).then_some(())
    });
}
