//! A machine of a group from `rekindle init` whose disk hangs: it keeps serving, or it closes its clients.

use super::bad_disks::{ALL, ask, on_faulty_disks, roles, wait_for_copies, wait_for_disks, write};
use crate::support::client::is_closing;
use crate::support::groups::shop::Shop;
use crate::support::time_bounds::expect_within;
use crate::support::{Client, PATIENCE, holds_within, wait_until};
use std::fs;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

/// Long enough for each of the server's timers that touch a file to run twice.
const TIMERS: Duration = Duration::from_millis(2500);

fn founded(options: &[&str]) -> Shop {
    let mut shop = on_faulty_disks();
    shop.options = options.iter().map(|word| word.to_string()).collect();
    shop.found();
    wait_for_disks(&shop, &ALL);
    shop
}

fn stored_promise(shop: &Shop, machine: usize) -> u64 {
    let text = fs::read_to_string(shop.file(machine, &format!("data/quorum-{}.voter", shop.port(machine)))).unwrap();
    text.lines().find_map(|line| line.strip_prefix("promised ")?.parse().ok()).unwrap()
}

/// Writes and reads through a machine for a while.
#[track_caller]
fn assert_serves(shop: &Shop, machine: usize) {
    let began = Instant::now();
    let mut rounds = 0;
    wait_until(PATIENCE, || {
        rounds += 1;
        let value = rounds.to_string();
        write(shop, machine, "k", &value);

        let mut client = shop.app(machine);
        for _ in 0..3 {
            match client.try_call(&["GET", "k"]) {
                Ok(reply) if reply.as_bytes() == Some(value.as_bytes()) => {}
                // A loaded machine may have another election.
                Ok(_) | Err(_) => return false,
            }
        }
        began.elapsed() > TIMERS && rounds > 3
    });
    assert_eq!(shop.info(machine, "role"), "slave");
}

#[test]
fn a_disk_that_slows_down_before_it_hangs_delays_no_failover() {
    let mut shop = founded(&[]);
    shop.use_default_timers();
    let [ill, other, _] = roles(&shop);

    // Two slow commits in a row would lengthen the primary's timers.
    shop.disks[ill].slow_down(700);
    for _ in 0..3 {
        write(&shop, other, "slow", "v");
    }

    let began = Instant::now();
    shop.disks[ill].set("hang", true);
    write(&shop, other, "k", "v");
    println!("writes resumed after {:.1?}", began.elapsed());

    // A disk that hangs without a warning costs 2.5 s.
    expect_within(Duration::from_secs(4), began.elapsed(), "the failover");
    assert_ne!(shop.info(ill, "quorum_state"), "leading");
}

#[test]
fn a_primary_whose_syncs_hang_relays_to_its_successor() {
    let mut shop = founded(&[]);
    shop.use_default_timers();
    let [hung, ..] = roles(&shop);

    let began = Instant::now();
    shop.disks[hung].set("hang", true);
    write(&shop, hung, "first", "v");
    println!("the first write took {:.1?}", began.elapsed());
    assert_serves(&shop, hung);
    // A refusal does not wait for the disk either.
    assert!(matches!(shop.admin(hung).call(&["SET", "k", "direct"]), resp::Value::Error(_)));

    shop.disks[hung].set("hang", false);
    write(&shop, hung, "last", "v");
    wait_for_copies(&shop, &ALL, "last", "v");
}

#[test]
fn a_voter_relays_through_an_election_while_its_data_its_secrets_and_its_log_hang() {
    let shop = founded(&["--logfile", "log"]);
    let [_, hung, successor] = roles(&shop);
    let log = || fs::read_to_string(shop.file(hung, "data/log")).unwrap();
    let logged = log().len();

    shop.disks[hung].set("hang", true);
    shop.disks[hung].set("hang-paths", true);
    assert_serves(&shop, hung);
    shop.admin(successor).call(&["REPLICAOF", "NO", "ONE"]);
    wait_until(PATIENCE, || shop.primary() == successor);
    assert_serves(&shop, hung);

    shop.disks[hung].set("hang", false);
    shop.disks[hung].set("hang-paths", false);
    wait_until(PATIENCE, || log()[logged..].contains(&shop.host(successor)));
}

#[test]
fn a_promise_leaves_only_after_its_voter_file_is_synced() {
    let mut shop = founded(&[]);
    shop.use_default_timers();
    let [primary, voter, other] = roles(&shop);
    shop.kill(other);
    shop.kill(primary);

    let state = shop.admin(voter).text(&["QUORUM", "STATUS"]);
    let group = state.split(' ').next().unwrap();
    let elect = |epoch: &str| {
        let mut candidate = shop.admin(voter);
        candidate.send(&["QUORUM", "ELECT", group, epoch, "00000000000000aa"]);
        shop.expect_log(voter, &format!("epoch {epoch} is promised"));
        candidate
    };
    shop.disks[voter].set("hang", true);
    let mut earlier = elect("100");
    let mut later = elect("101");
    assert_eq!(shop.info(voter, "blocked_clients"), "2");
    assert!(stored_promise(&shop, voter) < 100);

    shop.disks[voter].slow_down(200);
    shop.disks[voter].set("hang", false);
    assert!(later.reply().as_bytes().unwrap().starts_with(b"PROMISE"));
    assert_eq!(stored_promise(&shop, voter), 101);
    assert!(earlier.reply().as_bytes().unwrap().starts_with(b"REFUSED"));
}

#[test]
fn a_voter_acknowledges_nothing_in_an_epoch_that_it_has_not_stored() {
    let mut shop = founded(&[]);
    shop.use_default_timers();
    let [primary, hung, successor] = roles(&shop);
    shop.disks[hung].set("hang-voter-file", true);
    shop.admin(successor).call(&["REPLICAOF", "NO", "ONE"]);
    wait_until(PATIENCE, || shop.primary() == successor);
    write(&shop, hung, "k", "v");
    wait_for_copies(&shop, &ALL, "k", "v");

    shop.kill(primary);
    let reply = shop.admin(successor).try_call(&["SET", "k", "unsafe"]);
    assert!(!reply.is_ok_and(|reply| reply.as_bytes() == Some(b"OK")));

    shop.disks[hung].set("hang-voter-file", false);
    write(&shop, hung, "k", "safe");
}

#[test]
fn a_stop_waits_for_the_voter_file() {
    let mut shop = founded(&[]);
    let [_, voter, _] = roles(&shop);
    let id = shop.info(voter, "quorum_id");

    shop.disks[voter].set("hang-voter-file", true);
    shop.terminate(voter);
    shop.disks[voter].wait_for_hanging_sync();
    assert!(!holds_within(Duration::from_secs(1), || !shop.supervise().is_empty()));

    shop.disks[voter].set("hang-voter-file", false);
    wait_until(PATIENCE, || shop.supervise() == [voter]);
    wait_until(PATIENCE, || shop.info(voter, "quorum_id") == id);
}

#[test]
fn a_member_whose_appends_hang_closes_its_ports_until_the_disk_answers() {
    let mut shop = founded(&[]);
    shop.use_default_timers();
    let [hung, other, _] = roles(&shop);
    let mut writer = shop.app(hung);
    let mut operator = shop.admin(hung);

    let began = Instant::now();
    shop.disks[hung].set("hang-writes", true);
    let error = writer.try_call(&["SET", "k", "lost"]).unwrap_err();
    println!("the client was closed after {:.1?}", began.elapsed());
    assert!(is_closing(error.kind()), "{error}");
    expect_within(Duration::from_secs(15), began.elapsed(), "closing the client");
    assert!(operator.is_closed());
    for port in [shop.port(hung), shop.port(hung) + 1] {
        wait_until(PATIENCE, || Client::tcp(port).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused));
    }
    write(&shop, other, "k", "v");

    shop.disks[hung].set("hang-writes", false);
    wait_until(PATIENCE, || ask(&shop, hung, &["GET", "k"]).is_some_and(|value| value == "v"));
    wait_for_copies(&shop, &ALL, "k", "v");
}

#[test]
fn info_shows_the_last_free_space_while_its_measurement_hangs() {
    let shop = founded(&[]);
    let [_, hung, _] = roles(&shop);
    wait_until(PATIENCE, || !shop.info(hung, "disk_free_bytes").is_empty());

    shop.disks[hung].set("hang-statfs", true);
    shop.disks[hung].wait_for_hanging_sync();
    assert!(shop.info(hung, "disk_free_bytes").parse::<u64>().unwrap() > 0);
    assert_serves(&shop, hung);
}
