//! `init --renew` with an old copy of the directories renews each machine's certificate, or says that it has not.

use crate::support::groups::shards::Shards;
use crate::support::groups::shop::{Outcome, Running};
use std::fs;
use std::process::Command;

/// Copies the group's directories to `NAME/shop`, without the servers' data.
fn back_up(shop: &Shards, name: &str) {
    let script = format!("mkdir {name} && tar -c --exclude data shop | tar -x -C {name}");
    assert!(Command::new("sh").args(["-c", &script]).current_dir(shop.folder.path()).status().unwrap().success());
}

/// Runs a tool with the admin directory of a backup.
fn run_with(shop: &mut Shards, backup: &str, line: &str) -> Outcome {
    let mut command = shop.command(line);
    command.current_dir(shop.folder.file(backup));
    let running = Running::start(&mut command, &shop.folder);
    shop.finish(running)
}

fn read_in(shop: &Shards, backup: &str, machine: u16, name: &str) -> Option<String> {
    fs::read_to_string(shop.folder.file(&format!("{backup}/shop/127.0.0.{machine}-{}/{name}", shop.port(1)))).ok()
}

/// The machines that have a certificate in the backup, and another one than they run with.
fn renewed(shop: &Shards, backup: &str) -> Vec<u16> {
    let is_new = |machine: &u16| {
        let in_use = fs::read_to_string(shop.file(*machine, "server.crt")).ok();
        read_in(shop, backup, *machine, "server.crt").is_some_and(|certificate| Some(certificate) != in_use)
    };
    (1..=6).filter(is_new).collect()
}

#[test]
fn a_copy_from_before_the_conversion_renews_the_machines_of_all_shards() {
    let mut shop = Shards::new();
    shop.init(3, "").expect(0, &[]);
    back_up(&shop, "unfounded");
    shop.found();
    back_up(&shop, "first");
    back_up(&shop, "second");
    shop.run("group convert --yes").expect(0, &[]);
    shop.run("group add-shard db4 db5 db6").expect(0, &[]);

    run_with(&mut shop, "first", "init --renew").expect(0, &["from before the conversion"]);
    assert_eq!(renewed(&shop, "first"), [1, 2, 3, 4, 5, 6]);
    assert!(read_in(&shop, "first", 1, "rekindle.conf").unwrap().contains("\ngroup-shard 1\n"));
    assert!(read_in(&shop, "first", 4, "shard-2.conf").unwrap().contains("\ngroup-shard 2\n"));
    assert_eq!(read_in(&shop, "first", 4, "rekindle.conf"), None);

    run_with(&mut shop, "unfounded", "init --renew").expect(0, &["no server was asked", "init shop HOST… --renew"]);
    run_with(&mut shop, "unfounded", "init shop db4 db5 db6 --renew").expect(0, &[]);
    assert_eq!(renewed(&shop, "unfounded"), [1, 2, 3, 4, 5, 6]);

    // The servers of shard 2 do not answer, as when an earlier renewal has missed their certificates.
    (4..=6).for_each(|machine| shop.kill_machine(machine));
    let servers = [4, 5, 6].map(|machine| format!("127.0.0.{machine}:{}", shop.port(2)));
    run_with(&mut shop, "second", "init --renew").expect(1, &[&servers[0], &servers[1], &servers[2], "no certificate"]);
    assert_eq!(renewed(&shop, "second"), [1, 2, 3]);

    run_with(&mut shop, "second", "init shop db4 db5 db6 --renew").expect(0, &[]);
    assert_eq!(renewed(&shop, "second"), [1, 2, 3, 4, 5, 6]);
}
