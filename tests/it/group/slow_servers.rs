//! Silence proves nothing: `rekindle group` and `init --renew` wait for a server whose answer they need, and for no other.

use crate::support::groups::shop::{Outcome, Running, Shop};
use crate::support::proxy::{Proxy, Route, Shape};
use crate::support::system::System;
use crate::support::time_bounds::expect_within;
use crate::support::{PATIENCE, holds_within, signals, wait_until};
use std::fs;
use std::time::{Duration, Instant};

const ALL: [usize; 3] = [0, 1, 2];
/// Longer than the two seconds of one look, and than the five that a refusal waits for its reason to pass.
const DELAY: Duration = Duration::from_secs(6);
/// How long a command may take if each of its many replies is delayed.
const SLOW_COMMAND_LIMIT: Duration = Duration::from_secs(540);

/// Three running servers without a group.
fn unfounded(flags: &[&str]) -> Shop {
    let mut shop = Shop::init(3, flags);
    shop.start(&ALL);
    shop
}

/// Freezes a machine's server, and returns its process ID.
fn freeze(shop: &Shop, machine: usize) -> u32 {
    let pid = shop.info(machine, "process_id").parse().unwrap();
    signals::freeze(pid);
    pid
}

/// Waits until the tool says that it waits for this machine.
#[track_caller]
fn expect_announcement(tool: &Running, host: &str) {
    let names_it = |line: &str| line.starts_with("Waiting up to 600 s for an answer from") && line.contains(host);
    assert!(holds_within(PATIENCE, || tool.printed().lines().any(names_it)), "{}", tool.printed());
}

/// Runs a tool, under a supervisor of the servers. Each reply of these machines to the tool is delayed; the servers' own links are not.
fn run_delayed(shop: &mut Shop, machines: &[usize], delay: Duration, args: &[&str]) -> Outcome {
    let mut proxies = Vec::new();
    let mut detours = Vec::new();
    for machine in machines {
        let port = shop.port(*machine);
        let proxy = Proxy::start(move |_| Route::to(port).replies(Shape::new().delay(delay)));
        detours.push(format!("{port} {}", proxy.port));
        proxies.push(proxy);
    }

    let system = System::new();
    let mut tool = Running::start(shop.command(args).envs(system.with("DETOURS", &detours.join(" "))), &shop.folder);
    holds_within(SLOW_COMMAND_LIMIT, || {
        shop.supervise();
        tool.has_ended()
    });
    assert!(tool.has_ended(), "the tool does not end:\n{}", tool.printed());
    tool.finish()
}

#[test]
fn a_silent_server_is_named_at_once_and_waited_for() {
    let shop = unfounded(&["--no-tls"]);
    let pid = freeze(&shop, 2);

    let mut founding = shop.spawn(&["group", "found", "--timeout", "600"]);
    expect_announcement(&founding, &shop.host(2));
    assert!(!holds_within(DELAY + Duration::from_secs(2), || founding.has_ended()), "{}", founding.printed());

    signals::thaw(pid);
    founding.finish().expect(0, &["Founded shop"]);
}

#[test]
fn a_server_that_stays_silent_is_named_in_the_refusal() {
    let shop = unfounded(&[]);
    freeze(&shop, 2);

    let cause = format!("{} does not answer on port", shop.host(2));
    shop.run(&["group", "found", "--timeout", "3"]).expect(1, &[&cause, "Nothing was changed"]);
}

#[test]
fn renew_fails_if_a_file_stays_unwritten_and_waits_for_a_slow_server_to_write_it() {
    let mut shop = Shop::founded(3, &["--zones", "a,b,c"]);
    let file = shop.file(2, "rekindle.conf");
    let certificate = fs::read(shop.file(2, "server.crt")).unwrap();
    fs::remove_file(&file).unwrap();

    let pid = freeze(&shop, 2);
    let unwritten = format!("the zone and the site of {} are unknown, so no rekindle.conf was written", shop.host(2));
    shop.run(&["init", "--renew", "--timeout", "3"]).expect(1, &["Warning: no answer from", &unwritten]);
    assert!(!fs::exists(&file).unwrap());
    assert_ne!(fs::read(shop.file(2, "server.crt")).unwrap(), certificate);

    // The handshake, the login and the questions take five replies, so no ordinary look gets an answer.
    signals::thaw(pid);
    run_delayed(&mut shop, &[2], Duration::from_millis(1200), &["init", "--renew"]).expect(0, &["Waiting up to 60 s"]);
    assert!(fs::read_to_string(&file).unwrap().contains("\navailability-zone c\n"));
}

#[test]
fn one_frozen_machine_holds_up_neither_the_verdict_nor_a_command_that_can_do_without_it() {
    let shop = Shop::founded(3, &[]);
    let frozen = shop.host(2);
    freeze(&shop, 2);

    let began = Instant::now();
    shop.run(&["group"]).expect(1, &[&frozen]);
    expect_within(Duration::from_secs(10), began.elapsed(), "the verdict");

    // The harness gives up on a tool long before this timeout.
    for (words, text) in [
        (&["init", "--renew"][..], "Wrote certificates"),
        (&["group", "recover", "--yes"], "nothing to recover"),
        (&["group", "failover"], "is the primary now"),
        (&["group", "remove", &frozen], "is removed"),
    ] {
        let began = Instant::now();
        shop.run(&[words, &["--timeout", "600"]].concat()).expect(0, &[text]);
        expect_within(Duration::from_secs(6), began.elapsed(), &words.join(" "));
    }
}

#[test]
fn the_verdict_knows_what_the_others_have_noticed_while_it_waited_for_a_frozen_machine() {
    let shop = Shop::founded(3, &["--no-tls"]);
    freeze(&shop, 2);

    let printed = shop.run(&["group"]).expect(1, &["degraded"]).printed;
    assert!(!printed.contains("survives the loss of 1"), "{printed}");
}

#[test]
fn the_verdict_does_not_deny_a_group_that_only_a_silent_server_may_have() {
    let shop = unfounded(&[]);
    freeze(&shop, 2);

    shop.run(&["group"]).expect(2, &["not founded, or only on servers that do not answer"]);
}

#[test]
fn recover_waits_for_silent_servers_and_then_goes_on_without_them() {
    const TIMEOUT: Duration = Duration::from_secs(10);
    let shop = Shop::founded(3, &["--no-tls"]);
    freeze(&shop, 1);
    freeze(&shop, 2);
    shop.admin(0).ok(&["CONFIG", "SET", "quorum-failover-after", "1000"]);
    wait_until(PATIENCE, || !["", "leading"].contains(&shop.info(0, "quorum_state").as_str()));

    let began = Instant::now();
    let outcome = shop.run(&["group", "recover", &shop.host(0), "--yes", "--timeout", &TIMEOUT.as_secs().to_string()]);
    assert!(began.elapsed() >= TIMEOUT, "{outcome:?}");

    let printed = outcome.expect(0, &["Recovered shop"]).printed;
    let warning = printed.lines().find(|line| line.starts_with("Warning: no answer from")).expect(&printed);
    assert!(warning.contains(&shop.host(1)) && warning.contains(&shop.host(2)), "{warning}");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn found_succeeds_when_every_reply_takes_six_seconds() {
    let mut shop = unfounded(&[]);

    run_delayed(&mut shop, &ALL, DELAY, &["group", "found"]).expect(0, &["Waiting up to 60 s", "Founded shop"]);
    shop.app(1).ok(&["SET", "k", "v"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn restart_succeeds_when_every_reply_takes_six_seconds() {
    let mut shop = Shop::founded(3, &[]);
    let before = ALL.map(|machine| shop.info(machine, "run_id"));

    run_delayed(&mut shop, &ALL, DELAY, &["group", "restart"]).expect(0, &["Waiting up to 60 s", "Restarted"]);
    for machine in ALL {
        assert!(!["", &before[machine]].contains(&shop.info(machine, "run_id").as_str()), "machine {machine}");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn renew_succeeds_when_every_reply_takes_six_seconds() {
    let mut shop = Shop::founded(3, &["--zones", "a,b,c"]);
    let files = ALL.map(|machine| shop.file(machine, "rekindle.conf"));
    for file in &files {
        fs::remove_file(file).unwrap();
    }

    run_delayed(&mut shop, &ALL, DELAY, &["init", "--renew"]).expect(0, &["Waiting up to 60 s", "Wrote certificates"]);
    for (file, zone) in files.iter().zip(["a", "b", "c"]) {
        assert!(fs::read_to_string(file).unwrap().contains(&format!("\navailability-zone {zone}\n")), "{file}");
    }
}
