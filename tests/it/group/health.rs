//! "Healthy" means healthy: the verdict on a group from `rekindle init` warns in time, and raises no false alarm.

use crate::support::client::texts;
use crate::support::groups::shop::{Running, Shop};
use crate::support::monitoring::{get, get_with};
use crate::support::small_disk::SmallDisk;
use crate::support::system::System;
use crate::support::{PATIENCE, free_port, ours, wait_until};
use std::fs;

const PLAIN: &[&str] = &["--no-tls"];
const NO_BACKUP: &str = "shop is degraded: there is no backup";

fn start_archiver(shop: &Shop, folder: &str, more: &[&str]) -> Running {
    let mut archiver = shop.command(&["archive", "run", "--spool", "spool"]);
    Running::start(archiver.args(more).env("REKINDLE_GROUP", folder), &shop.folder)
}

#[test]
fn a_group_without_its_archiver_is_not_healthy_however_it_came_to_that() {
    let mut shop = Shop::founded(3, &["--no-tls", "--archive", "archive"]);
    shop.run(&["group"]).expect(1, &[NO_BACKUP]);
    // The group itself knows, so the verdict needs no admin folder.
    let mut by_address =
        shop.command(&["group", &shop.host(1), "--user", "monitor", "--pass", &shop.read("monitor.password")]);
    Running::start(by_address.env_remove("REKINDLE_GROUP"), &shop.folder).finish().expect(1, &[NO_BACKUP]);

    let archiver = start_archiver(&shop, "shop/archiver", &[]);
    shop.run_until(&["group"], 0, &["shop is healthy", "The archive is"]);
    drop(archiver);
    // A group that an earlier release has founded lacks the option, and its folder still says that it has an archive.
    shop.admin(shop.primary()).ok(&["CONFIG", "SET", "archive-expected", "no"]);
    (0..3).for_each(|machine| shop.kill(machine));
    shop.use_default_timers();
    shop.start(&[0, 1, 2]);
    shop.run_until(&["group"], 1, &[NO_BACKUP]);
}

/// The steps are those of "Recover from the loss of all disks" in docs/reference/groups.md.
#[test]
#[ignore = "runs in .ci/nightly"]
fn after_a_total_loss_the_restore_brings_the_users_back_and_locks_nobody_out() {
    let mut shop = Shop::founded(3, &["--no-tls", "--archive", "archive"]);
    shop.run(&["cli", "acl", "setuser", "reports", "on", ">of-reports", "allkeys", "+get"]).expect(0, &["OK"]);
    let (archiver, old_password) = (start_archiver(&shop, "shop/archiver", &[]), shop.read("app.password"));
    shop.run_until(&["group"], 0, &["The archive is"]);
    shop.app(0).ok(&["SET", "order", "paid"]);
    wait_until(PATIENCE, || shop.run(&["archive", "log"]).printed.contains("\"paid\""));
    drop(archiver);
    // The folders are lost too, so the new group has new passwords.
    (0..3).for_each(|machine| shop.kill(machine));
    fs::remove_dir_all(shop.folder.file("shop")).unwrap();
    let hosts = [0, 1, 2].map(|machine| shop.host(machine));
    shop.run(&["init", "shop", &hosts[0], &hosts[1], &hosts[2], "--no-tls", "--archive", "archive"]).expect(0, &[]);
    shop.found();
    shop.run(&["group"]).expect(1, &[NO_BACKUP, "--accept-new-history"]);

    shop.run(&["restore", "--into-group", "--with-shared"]).expect(0, &["\"app\" keeps its present password"]);
    let _archiver = start_archiver(&shop, "shop/archiver", &["--accept-new-history"]);
    shop.run_until(&["group"], 0, &["shop is healthy", "The archive is"]);
    let mut app = shop.app(1);
    assert_eq!(app.text(&["GET", "order"]), "paid");
    assert!(app.text(&["AUTH", "app", &old_password]).starts_with("WRONGPASS"));
    app.ok(&["AUTH", "reports", "of-reports"]);
}

#[test]
fn a_server_reports_the_room_on_its_disk_before_it_is_full() {
    let Some(disk) = SmallDisk::of_megabytes(10) else { return };
    let (dir, admin_port) = (disk.0.file(""), free_port());
    let server = ours(&["--dir", &dir, "--appendonly", "yes", "--admin-port", &admin_port.to_string()]);
    let (shop, address) = (Shop::init(3, PLAIN), format!("127.0.0.1:{}", server.port));
    shop.run(&["group", &address]).expect(0, &["healthy"]);
    fs::write(disk.0.file("ballast"), vec![0; 9500 << 10]).unwrap();
    shop.run(&["group", &address]).expect(1, &["a disk is nearly full", "of 10.0 MB left, and should have 1.0 MB"]);
    let metrics = get(admin_port, "/metrics").1;
    let value =
        |name: &str| metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok()).unwrap();
    assert_eq!(value("rekindle_disk_size_bytes"), 10 << 20);
    assert!((600 << 10..=740 << 10).contains(&value("rekindle_disk_free_bytes")), "{metrics}");
    assert!((1..=value("redis_total_system_memory_bytes")).contains(&value("rekindle_memory_ceiling_bytes")));
}

#[test]
fn a_certificate_file_that_would_block_the_next_start_is_reported_and_stops_a_restart() {
    let shop = Shop::founded(3, &[]);
    let (file, run_id) = (shop.file(1, "server.crt"), shop.info(1, "run_id"));
    let right = fs::read(&file).unwrap();
    fs::copy(shop.file(2, "server.crt"), &file).unwrap();
    shop.run_until(&["group"], 1, &[&format!("certificate-unusable {}", shop.host(1)), "would fail or be refused"]);
    shop.run(&["group", "restart"]).expect(1, &[&format!("{} would not come back", shop.host(1))]);
    assert_eq!(shop.info(1, "run_id"), run_id);
    fs::write(&file, right).unwrap();
    shop.run_until(&["group"], 0, &["shop is healthy"]);
}

#[test]
fn what_only_the_operator_cannot_see_and_a_server_that_loads_are_no_emergency() {
    let (mut shop, system) = (Shop::founded(3, PLAIN), System::new());
    shop.run_until(&["group"], 0, &["shop is healthy"]);
    let primary = shop.primary();
    let blocked = |args: &[&str]| {
        let port = shop.port(primary).to_string();
        Running::start(shop.command(args).envs(system.with("BLOCKED_PORTS", &port)), &shop.folder).finish()
    };
    // The links are idle, so their last use says nothing.
    wait_until(PATIENCE, || {
        shop.info((primary + 1) % 3, "master_last_io_seconds_ago").parse().is_ok_and(|s: u32| s >= 2)
    });
    blocked(&["group"]).expect(1, &["shop is only partly known"]);
    let refusal = blocked(&["group", "failover", "--timeout", "1"]).expect(1, &["which this command cannot reach"]);
    assert!(!refusal.printed.contains("recover"), "{refusal:?}");

    let replica = (primary + 1) % 3;
    shop.admin(primary).call(&["EVAL", "for i = 1, 100 do redis.call('SET', i, i) end", "0"]);
    wait_until(PATIENCE, || shop.admin(replica).call(&["GET", "100"]).as_bytes() == Some(b"100"));
    shop.admin(replica).call(&["BGREWRITEAOF"]);
    wait_until(PATIENCE, || shop.info(replica, "aof_rewrite_in_progress") == "0");
    shop.kill(replica);
    shop.options = ["--key-load-delay", "600000"].map(String::from).into();
    shop.launch(replica);
    let printed = shop.run_until(&["group"], 1, &["shop is degraded: a server is loading"]);
    assert!(printed.matches("Reason:").count() <= 2, "{printed}");

    let token = format!("Authorization: Bearer {}\r\n", shop.read("admin.token"));
    let page = |machine, path| get_with(shop.port(machine) + 2, path, &token).1;
    wait_until(PATIENCE, || page(replica, "/metrics").contains("redis_instance_info{role=\"slave\""));
    wait_until(PATIENCE, || page(primary, "/topology").matches("\"is_loading\":true").count() == 1);
    wait_until(PATIENCE, || page(replica, "/topology").contains("degraded: a server is loading"));
    assert_eq!(shop.info(replica, "loading"), "1");
}

#[test]
fn a_slow_name_server_is_not_blamed_on_the_servers() {
    let (server, shop, system) = (ours(&[]), Shop::init(3, PLAIN), System::new());
    let mut command = shop.command(&["group", &format!("localhost:{}", server.port), "--timeout", "2"]);
    Running::start(command.envs(system.with("LOOKUP_MS", "2500")), &shop.folder)
        .finish()
        .expect(0, &["is healthy", "to look the name localhost up", "/etc/resolv.conf"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_group_is_healthy_as_soon_as_a_restart_or_a_failover_has_ended() {
    let mut shop = Shop::with_default_timers(3, &["--archive", "archive"]);
    let _archiver = start_archiver(&shop, "shop/archiver", &[]);
    shop.run_until(&["group"], 0, &["The archive is"]);
    for command in ["restart", "failover"].repeat(4) {
        shop.run_supervised(&["group", command]).0.expect(0, &[]);
        shop.run(&["group"]).expect(0, &["shop is healthy"]);
    }
}

#[test]
fn only_a_group_from_an_earlier_release_has_save_points_and_keeps_them_when_its_files_are_rewritten() {
    for is_new in [true, false] {
        let mut shop = Shop::init(3, &[]);
        if !is_new {
            let file = shop.admin_file("group.conf");
            fs::write(&file, fs::read_to_string(&file).unwrap().replace("save-points no\n", "")).unwrap();
            for file in (0..3).map(|machine| shop.file(machine, "rekindle.conf")) {
                fs::write(&file, fs::read_to_string(&file).unwrap().replace("save \"\"\n", "")).unwrap();
            }
        }
        shop.found();

        for machine in 0..3 {
            let save_points = &texts(&shop.admin(machine).call(&["CONFIG", "GET", "save"]))[1];
            assert_eq!(save_points.is_empty(), is_new, "{save_points}");
        }
        let advice = shop.run(&["doctor"]).printed;
        assert_eq!(advice.contains("needless-snapshots"), !is_new, "{advice}");

        let file = shop.file(0, "rekindle.conf");
        fs::remove_file(&file).unwrap();
        shop.run(&["init", "--renew"]).expect(0, &[]);
        assert_eq!(fs::read_to_string(&file).unwrap().contains("save \"\""), is_new);
    }
}

#[test]
fn a_server_of_a_group_stops_without_a_snapshot_unless_it_is_asked_for_one() {
    let mut shop = Shop::founded(3, PLAIN);
    shop.app(0).ok(&["SET", "k", "v"]);
    for (machine, words, saves) in [(1, &["SHUTDOWN"][..], false), (2, &["SHUTDOWN", "SAVE"], true)] {
        wait_until(PATIENCE, || shop.admin(machine).call(&["GET", "k"]).as_bytes() == Some(b"v"));
        shop.admin(machine).ok(&["CONFIG", "SET", "save", "3600 1"]);
        let before = (shop.info(machine, "quorum_id"), shop.info(0, "sync_full"));
        _ = shop.admin(machine).try_call(words);
        wait_until(PATIENCE, || shop.supervise() == [machine]);
        assert_eq!(fs::exists(shop.file(machine, "data/dump.rdb")).unwrap(), saves);
        wait_until(PATIENCE, || shop.info(machine, "master_link_status") == "up");
        assert_eq!((shop.info(machine, "quorum_id"), shop.info(0, "sync_full")), before);
    }
}
