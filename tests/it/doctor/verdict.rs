//! `rekindle group`, `doctor`, `top` and the page give one verdict on a group.

use super::{PASSWORD, at, expect, printed, send, start};
use crate::support::groups::replicas::start_following;
use crate::support::groups::voters::Voters;
use crate::support::monitoring::get;
use crate::support::{Folder, PATIENCE, Product, Server, free_port, holds_within, program};
use serde_json::Value as Json;
use std::process::{Command, Output};

fn tool(args: &[&str]) -> Output {
    Command::new(program()).args(args).env("REDISCLI_AUTH", PASSWORD).env_remove("REKINDLE_GROUP").output().unwrap()
}

/// Servers on the hosts 1, 2 and so on. The others follow the first, which has the admin port.
struct Examined {
    group: Voters,
    admin_port: u16,
}

impl Examined {
    fn start(more: &[&str]) -> Self {
        let options = Voters::options(&[&["--group-name", "shop", "--quorum-failover-after", "600000"], more].concat());
        let admin_port = free_port();
        let admin = ["--admin-port", &admin_port.to_string()];
        let servers = start_following(3, |number, role| {
            let own = if number == 0 { &admin } else { role };
            start(Product::Ours, number + 1, &[&options, own].concat())
        });
        Self { group: Voters(servers), admin_port }
    }

    fn address(&self, number: usize) -> String {
        at(number + 1, &self.group.0[number])
    }

    /// Waits until all four show this headline, and `group` and the page these checks. Returns the cures that `doctor` gives.
    #[track_caller]
    fn expect(&self, headline: &str, checks: &[&str], status: i32) -> String {
        let address = self.address(0);
        let (mut seen, mut cures) = (String::new(), String::new());
        let parts = |json: &Json, field: &str| -> Vec<String> {
            let findings = json["findings"].as_array().into_iter().flatten();
            findings.map(|finding| finding[field].as_str().unwrap().to_owned()).collect()
        };
        let agree = holds_within(PATIENCE, || {
            let page: Json = serde_json::from_str(&get(self.admin_port, "/topology").1).unwrap_or_default();
            seen = page["health"].to_string();
            if page["health"]["headline"] != headline || parts(&page["health"], "check") != checks {
                return false;
            }
            let outputs = [&["group", "--json"][..], &["doctor", "--json"], &["top"]]
                .map(|args| tool(&[args, &[&address]].concat()));
            seen = outputs.iter().map(printed).collect();
            let [group, doctor] =
                [0, 1].map(|at| serde_json::from_slice::<Json>(&outputs[at].stdout).unwrap_or_default());
            let top = printed(&outputs[2]);
            cures = parts(&doctor, "cure").join("\n");
            [&group, &doctor].iter().all(|json| json["health"]["headline"] == headline)
                && parts(&group, "check") == checks
                && parts(&group, "cure") == parts(&page["health"], "cure")
                && parts(&group, "cure").iter().all(|cure| cures.contains(cure))
                && top.starts_with(&format!("{headline}\n"))
                && checks.iter().all(|check| top.contains(check))
                && outputs[..2].iter().all(|output| output.status.code() == Some(status))
        });
        assert!(agree, "wanted {headline} with {checks:?}:\n{seen}");
        cures
    }
}

const HEALTHY: &str = "shop is healthy, and survives the loss of 1 machine.";

#[test]
fn the_tools_and_the_page_agree_while_a_group_loses_its_voters() {
    let mut shop = Examined::start(&[]);
    shop.group.found();
    shop.expect(HEALTHY, &[], 0);

    let set_priority = |shop: &Examined, priority| {
        shop.group.0[1..].iter().for_each(|replica| replica.ok(&["CONFIG", "SET", "replica-priority", priority]));
    };
    set_priority(&shop, "0");
    let headline = "shop is in a critical state: no election is possible. The next failure could stop it.";
    shop.expect(headline, &["no-election-possible"], 2);
    set_priority(&shop, "100");

    shop.group.0[2].kill();
    let headline = "shop is degraded: 1 node down. The next failure could stop it.";
    let cures = shop.expect(headline, &["unreachable", "quorum-degraded"], 1);
    assert!(cures.contains(&format!("rekindle group remove {}", shop.address(2))), "{cures}");

    shop.group.0[0].ok(&["CONFIG", "SET", "quorum-timeout", "200"]);
    shop.group.0[1].kill();
    let checks = ["quorum-lost", "unreachable", "unreachable"];
    let cures = shop.expect("shop is in a critical state: no commit quorum.", &checks, 2);
    assert!(cures.contains(&format!("rekindle group recover {}", shop.address(0))), "{cures}");
}

#[test]
fn a_missing_right_and_a_forgotten_founding_get_their_own_cures() {
    let folder = Folder::new();
    let file = folder.file("password");
    std::fs::write(&file, "s3cret-of-copier").unwrap();
    let user = "--user copier on >s3cret-of-copier +ping +info +psync +replconf +replicaof --masteruser copier";
    let mut options: Vec<&str> = user.split(' ').collect();
    options.extend(["--masterauth", "", "--masterauth-file", &file]);
    let shop = Examined::start(&options);
    let misleads = |cures: &str| ["FORCE", "recover", "Start"].iter().any(|word| cures.contains(word));

    let checks = ["rights-missing", "quorum-not-founded"];
    let cures = shop.expect("shop is in a critical state: voters refuse each other.", &checks, 2);
    // The second cure comes from the doctor's own trial of the user that `masteruser` names.
    assert!(cures.contains("+replicaof +quorum") && cures.contains("<user> +quorum") && !misleads(&cures), "{cures}");

    shop.group.0.iter().for_each(|server| send(server, "ACL SETUSER copier +quorum"));
    let cures = shop.expect("shop is in a critical state: not founded.", &["quorum-not-founded"], 2);
    assert!(cures.contains(&format!("QUORUM FOUND on {}", shop.address(0))) && !misleads(&cures), "{cures}");

    send(&shop.group.0[0], "QUORUM FOUND");
    shop.group.settle(3);
    expect(&[&shop.address(0)], &[]);
}

#[test]
fn the_table_marks_spares_and_is_the_same_from_any_member() {
    let mut shop = Examined::start(&[]);
    shop.group.found();
    let primary = shop.group.0[0].port.to_string();
    let join = |host, votes| -> Server {
        let options = ["--group-name", "shop", "--replica-votes", votes, "--replicaof", "127.0.0.1", &primary];
        start(Product::Ours, host, &options)
    };
    shop.group.0.extend([join(4, "yes"), join(5, "no")]);
    let roles = ["primary yes", "replica yes", "replica yes", "replica spare", "replica no"];
    let wanted: Vec<String> =
        roles.iter().enumerate().map(|(at, role)| format!("{} {role}", shop.address(at))).collect();
    for first in [0, 3] {
        let mut text = String::new();
        let is_shown = holds_within(PATIENCE, || {
            let output = tool(&["group", &shop.address(first)]);
            text = printed(&output);
            let cells = |line: &str| line.split_whitespace().take(3).collect::<Vec<_>>().join(" ");
            output.status.success() && text.lines().skip(2).map(cells).eq(wanted.iter().cloned())
        });
        assert!(is_shown && text.starts_with(HEALTHY), "{text}");
        let titles: Vec<&str> = text.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(titles, ["MACHINE", "ROLE", "VOTES", "LAG", "VERSION", "CERTIFICATE"]);
        assert!(text.lines().skip(2).all(|line| line.ends_with(env!("CARGO_PKG_VERSION"))), "{text}");
    }
}

#[test]
fn a_host_in_the_style_of_redis_cli_is_not_answered_with_the_status_of_health() {
    for (name, status) in [("doctor", 3), ("group", 3), ("diff", 2), ("top", 1)] {
        let output = tool(&[name, "-h", "127.0.0.1", "-p", "1"]);
        assert_eq!(output.status.code(), Some(status), "{name}");
        assert!(output.stdout.is_empty() && printed(&output).contains("HOST:PORT"), "{name}");
        assert!(tool(&[name, "-h"]).status.success(), "{name}");
    }
}

#[test]
fn the_tools_and_the_page_say_when_the_loss_of_a_zone_would_stop_the_group() {
    let shop = Examined::start(&["--availability-zone", "east"]);
    shop.group.found();
    shop.group.0[1].ok(&["CONFIG", "SET", "availability-zone", "west"]);
    let headline = "shop is degraded: the loss of one zone would stop it. It still survives the loss of 1 machine.";
    assert!(shop.expect(headline, &["zone-critical"], 1).contains("--zones"));
    shop.group.0[2].ok(&["CONFIG", "SET", "availability-zone", "far north"]);
    shop.expect("shop is healthy, and survives the loss of 1 machine or any one zone.", &[], 0);
    let table = printed(&tool(&["group", &shop.address(0)]));
    assert!(table.contains("ZONE\n") && table.contains(" far%20north\n"), "{table}");
    assert!(get(shop.admin_port, "/metrics").1.contains("\nrekindle_quorum_survives_zone_loss 1\n"));
}
