//! The whole product as an operator runs it: the output of `rekindle init`, with TLS, supervisors, an archiver and applications, under
//! faults and the commands of `rekindle group`.
//!
//! A round takes each fault once, in a random order. `WHOLE_PRODUCT_SEED` chooses the first round, and `WHOLE_PRODUCT_SECONDS` repeats
//! rounds with new groups for so long.

mod applications;
mod balancer;
mod balancer_names;
mod defaults;
mod faults;
mod greedy_clients;
mod lost_proxies;
mod lost_relays;
mod narrow_links;
mod once;
mod probes;
mod proxy_names;
mod replies;
mod timers;

use crate::support::hosts::callers::{Callers, key_name};
use crate::support::hosts::history::{Call, KEYS, Step};
use crate::support::hosts::net::ip;
use crate::support::hosts::site::{self, CLIENT_HOSTS, Site, wait_for};
use crate::support::waiting::StopAtEnd;
use crate::support::{Client, Folder, client, ours};
use base::rng::Rng;
use faults::Fault;
use resp::Value;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::{Duration, Instant};

const LEAVER: (&str, &str) = ("leaver", "leaver-password");

#[test]
fn a_group_from_init_keeps_its_promises_under_faults_and_operations() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse::<u64>().expect(name));
    let end = Instant::now() + Duration::from_secs(number("WHOLE_PRODUCT_SECONDS", 0));
    for seed in number("WHOLE_PRODUCT_SEED", 1).. {
        let Some(site) = Site::found() else { return };
        round(&site, seed);
        if Instant::now() >= end {
            return;
        }
    }
}

fn round(site: &Site, seed: u64) {
    let (began, rng) = (Instant::now(), &mut Rng::new(seed));
    let mut load = Callers::of_applications(&site.net, CLIENT_HOSTS, site.application());
    site.wait_for_service(&load);
    delete_user_behind_a_dead_machine(site);

    let (is_over, refusals) = (AtomicBool::new(false), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        let _stop = StopAtEnd(&is_over);
        scope.spawn(|| try_deleted_user(site, &is_over, &refusals));
        site.machines().into_iter().for_each(|host| site.switch_on(host));
        for fault in Fault::shuffled(rng) {
            site.settle();
            println!("seed {seed}, at {:.1?}: {fault:?}", began.elapsed());
            fault.strike(site, &load, rng);
            site.wait_for_service(&load);
        }
        site.settle();
    });
    assert!(refusals.into_inner() > 0, "no server has answered the deleted user");
    for host in site.machines() {
        let users = client::texts(&site.admin(host).call(&["ACL", "USERS"]));
        assert!(users.contains(&"app".into()) && !users.contains(&LEAVER.0.into()), "host {host}: {users:?}");
    }

    let mut history = load.finish();
    let (last_reads, values) = wait_for("the last reads", || read_all(site));
    assert_eq!(history.lost(&last_reads), 0, "seed {seed}: acknowledged writes are lost");
    history.0.extend(last_reads);
    if let Some(calls) = history.violation() {
        panic!("seed {seed}: the history is not linearizable\n{calls}");
    }
    restore_and_compare(site, &values);
    site.wait_until_healthy();
    println!(
        "seed {seed}: {} writes acknowledged of {} calls, none lost; longest gap {} ms; {:.0?} in all",
        history.acknowledged().count(),
        history.0.len(),
        history.longest_gap().as_millis(),
        began.elapsed()
    );
}

/// A replica stores the user, and is switched off before the user is deleted.
fn delete_user_behind_a_dead_machine(site: &Site) {
    let on_primary = |words: &[&str]| site.try_admin(site.settle()).ok()?.try_call(words).ok();
    let is_done = |reply: &Value| !matches!(reply, Value::Error(_));
    let password = format!(">{}", LEAVER.1);
    wait_for("a new user", || on_primary(&["ACL", "SETUSER", LEAVER.0, "on", &password, "~*", "+get"]).filter(is_done));
    let primary = site.settle();
    let replica = site.machines().into_iter().find(|host| *host != primary).unwrap();
    wait_for("the user's login", || site.log_in(replica, site::PORT, LEAVER).ok());
    site.switch_off(replica);
    wait_for("the deletion", || {
        let mut primary = site.try_admin(site.primary()?).ok()?;
        primary.try_call(&["ACL", "DELUSER", LEAVER.0]).ok().filter(is_done)
    });
}

/// Keeps logging in as the deleted user at the applications' port of each machine.
fn try_deleted_user(site: &Site, is_over: &AtomicBool, refusals: &AtomicUsize) {
    for host in site::MACHINE_HOSTS.cycle().take_while(|_| !is_over.load(Relaxed)) {
        match site.log_in(host, site::APP_PORT, LEAVER) {
            Ok(_) => panic!("the deleted user has logged in at {}", ip(host)),
            Err(why) => refusals.fetch_add(usize::from(why.to_string().starts_with("WRONGPASS")), Relaxed),
        };
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn values_of(client: &mut Client) -> Option<Vec<Value>> {
    let names: Vec<String> = (0..KEYS).map(key_name).collect();
    let words: Vec<&str> = std::iter::once("MGET").chain(names.iter().map(String::as_str)).collect();
    if let Ok(Value::Array(values)) = client.try_call(&words) { Some(values) } else { None }
}

fn read_all(site: &Site) -> Option<(Vec<Call>, Vec<Value>)> {
    let host = site.primary()?;
    let mut client = site.try_admin(host).ok()?;
    let sent = Instant::now();
    // The primary runs commands in order, so this write follows all that the clients have left unanswered.
    client.try_call(&["SET", "end", "1"]).ok().filter(|reply| client::text(reply) == "OK")?;
    let (values, ended) = (values_of(&mut client)?, Instant::now());
    let reads = values.iter().enumerate().map(|(key, value)| Call { key, step: Step::read(value), host, sent, ended });
    Some((reads.collect(), values))
}

/// The archive is a second or two behind, so this restores until the last write is there.
fn restore_and_compare(site: &Site, values: &[Value]) {
    let restored = wait_for("the last write in the archive", || {
        let folder = Folder::new();
        let data = folder.file("data");
        site.run(&["restore", &site.archive(), "--with-shared", "--into", &data]).ok()?;
        let server = ours(&["--dir", &data]);
        (server.int(&["EXISTS", "end"]) == 1)
            .then(|| (server.int(&["DBSIZE"]), values_of(&mut server.client()).unwrap()))
    });
    assert!(restored.1 == values, "the restored values differ from the group's");
    assert_eq!(restored.0, 1 + values.iter().filter(|value| **value != Value::Null).count() as i64);
}

#[test]
fn a_folder_that_is_copied_to_the_wrong_machine_does_not_start() {
    let Some(site) = Site::init() else { return };
    let file = site.file_of(0);
    let output = site.command(1, &["server", &file, "--dir", &site.data_of(1)]).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    let cause = format!("This folder is for the machine {}, but this machine is {}", ip(0), ip(1));
    assert!(!output.status.success() && error.contains(&cause), "{error}");
}
