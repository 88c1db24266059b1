//! The verdict on a group from `rekindle init`, and whether the commands accept what it advises.

use super::commands::{
    DB3_DOWN, MAJORITY_DOWN, SECOND_DISASTER, SITES, UNRESOLVED, addition, recovery, sightings, unlinked,
};
use super::shop::{Shop, shown};
use crate::group::decisions::choice;
use crate::group::decisions::decision::{self, Decision};
use crate::group::founding::found;
use crate::group::machines::remove;
use crate::group::primary::switch;
use base::rights::Role;
use client::group::Named;
use client::health::{Health, Level, SetUp, advise_for_pods};
use std::collections::BTreeSet;

/// The checks of the verdict that only sentinels, clusters and replicas without a commit quorum can have.
const OF_OTHER_GROUPS: [&str; 15] = [
    "memory-overbooked",
    "shards-not-founded",
    "shard-lost",
    "shard-unfinished",
    "half-converted",
    "not-converted",
    "archive-partial",
    "no-primary",
    "keys-without-slots",
    "slots-uncovered",
    "slots-stranded",
    "cluster-down",
    "cluster-not-joined",
    "node-replaced",
    "users-differ",
];

fn verdict(shop: &Shop) -> Health {
    Health::against(&shop.topology(), &SetUp { folder: Some(shop.file.clone()), ..SetUp::default() })
}

/// Each state of a group, with the exit status and the checks of its verdict.
fn states() -> Vec<(String, u8, &'static str)> {
    let (silent, one_less) = (sightings("silent", "silent"), "db1 quorum_voters_up:2 quorum_survives_primary_loss:0");
    let relative = "memory_ceiling:100000 maxmemory:45000 maxmemory_percent:45";
    let disk = "aof_enabled:1 disk_size_bytes:1000000";
    let two_full = "db1 quorum_voters_up:1 quorum_can_store:0 group_writes:NOREPLICAS; db2 full; db3 full";
    let removed = "all quorum_removed0:host=db3,port=6379 voters:db1,db2,db4; db4 follows:db1";
    let far = |parts: &str| format!("{SITES}; db1 site_standby0:name=far,{parts}");
    let option = |parts: &str| format!("all group_has_local_file:1; db3 group_option0:name={parts}");
    vec![
        (String::new(), 0, ""),
        // Machines that are down, or only out of sight.
        (DB3_DOWN.into(), 1, "unreachable quorum-degraded"),
        ("db3 down; db2 down; db1 quorum_voters_up:1".into(), 1, "unreachable quorum-degraded"),
        (format!("{MAJORITY_DOWN}; {silent}"), 2, "quorum-lost unreachable"),
        ("all deposed".into(), 2, "quorum-lost"),
        ("db1 down; db2 follows:db3 unlinked quorum_has_data:0 quorum_can_stand:0 quorum_state:joining; db3 follows:db2 unlinked quorum_doubt:end group_sightings:0".into(), 2, "quorum-lost unreachable link-down"),
        (format!("db1 deposed; db2 empty; db3 empty; {}", sightings("no-data", "no-data")), 2, "quorum-lost quorum-not-joined"),
        ("db1 hidden".into(), 1, "not-examined"),
        ("db1 hidden; db3 hidden; db2 group_sightings:1 group_sighting0:host=db3,port=6379,finding=data".into(), 1, "not-examined"),
        ("db1 hidden; all master_last_io_seconds_ago:9 group_sightings:1 group_sighting0:host=db1,port=6379,finding=data".into(), 1, "not-examined"),
        ("db1 locked".into(), 1, "login-refused"),
        // Work in progress.
        (format!("db3 starting; {one_less}"), 1, "loading quorum-degraded"),
        (format!("db3 loading:1 deposed quorum_state:off group_writes:LOADING; {one_less}"), 1, "loading quorum-degraded"),
        ("db1 deposed; db2 starting; db3 down".into(), 2, "quorum-lost unreachable loading writes-refused"),
        ("db1 quorum_survives_primary_loss:0 group_event0:at_ms=9000 server_time_usec:10000000".into(), 1, "settling"),
        ("db1 quorum_survives_primary_loss:0 group_event0:at_ms=1000 server_time_usec:10000000".into(), 2, "no-election-possible"),
        ("db2 leads quorum_epoch:2; db3 follows:db2".into(), 0, ""),
        ("db2 leads quorum_epoch:2000000; db3 follows:db2; db1 archive_lag_ms:5 archive_lag_bytes:1".into(), 2, "abandoned-primary"),
        ("db3 unlinked".into(), 1, "link-down"),
        ("db3 deposed".into(), 1, "quorum-not-joined"),
        (format!("{}; db4 syncing; db5 follows:db4 unlinked", far("members=3,up=0,lag_ms=20000")), 1, "standby-behind link-down"),
        // Founding and joining.
        ("all empty".into(), 2, "quorum-not-founded"),
        ("all empty; db3 down".into(), 2, "quorum-not-founded unreachable"),
        ("all empty; db3 starting".into(), 2, "writes-refused loading"),
        (format!("db3 empty; {one_less}"), 1, "quorum-not-joined quorum-degraded"),
        (format!("db3 empty db0:keys=1; {one_less}"), 1, "quorum-not-joined quorum-degraded"),
        ("db3 group_machine:db2".into(), 2, "wrong-machine"),
        ("db1 quorum_denial0:host=db2,port=6379,by=peer".into(), 2, "rights-missing"),
        ("db1 quorum_duplicate_voter:db9:6379".into(), 2, "duplicate-voter"),
        ("db4 deposed quorum_state:off quorum_group: group_writes:ok".into(), 2, "several-primaries"),
        // Disks, memory and certificates.
        (two_full.into(), 2, "quorum-cannot-store persistence-failing"),
        (format!("all {disk} disk_free_bytes:100000"), 0, ""),
        (format!("all {disk} disk_free_bytes:99000"), 1, "disk-low"),
        (format!("all {disk} disk_free_bytes:500000 aof_base_size:200000"), 1, "disk-low"),
        ("all aof_enabled:1 disk_size_bytes:1000000000000 disk_free_bytes:50000000000".into(), 0, ""),
        ("db3 quorum_disk_hangs:1".into(), 1, "disk-hangs"),
        ("db3 quorum_unfit:disk-slow".into(), 1, "disk-slow"),
        ("db3 quorum_unfit:link-drops".into(), 1, "link-drops"),
        ("db3 quorum_unfit:stream-stalls".into(), 1, "stream-stalled"),
        ("db3 quorum_unfit:of-a-later-release".into(), 1, "unfit"),
        ("db3 quorum_damages:1".into(), 1, "files-damaged"),
        ("all total_system_memory:9000 memory_ceiling:1000 used_memory:700 maxmemory:0".into(), 0, ""),
        ("all total_system_memory:9000 memory_ceiling:1000 used_memory:700 used_memory_rss:750 group-shard:0".into(), 1, "memory-low"),
        (format!("all {relative} maxmemory_is_implied:1 maxmemory_policy:noeviction"), 0, ""),
        (format!("all {relative} maxmemory_is_implied:1 maxmemory_policy:allkeys-lru"), 1, "memory-limit-needed"),
        (format!("all {relative} maxmemory_is_implied:1 maxmemory_policy:noeviction maxmemory:60000"), 1, "memory-limit-needed"),
        ("db1 group_refuses_clients:1".into(), 2, "clients-refused"),
        ("db2 group_refuses_clients:1".into(), 1, "clients-refused"),
        ("all maxmemory:1000 used_memory:900 maxmemory_policy:noeviction".into(), 1, "memory-full"),
        ("all maxmemory:1000 used_memory:1000 maxmemory_policy:allkeys-lru".into(), 0, ""),
        (format!("all {relative}; db3 memory_ceiling:95000 maxmemory:42750"), 0, ""),
        (format!("all {relative}; db3 memory_ceiling:50000 maxmemory:22500"), 1, "memory-too-small"),
        (format!("all {relative}; db1 memory_ceiling:50000 maxmemory:22500"), 0, ""),
        ("all memory_ceiling:100000 maxmemory:45000; db3 memory_ceiling:50000".into(), 0, ""),
        ("db1 group_writes:BUSY".into(), 2, "script-running"),
        ("db1 group_migration_lock:1".into(), 1, "migration-locked"),
        ("db1 restore_unfinished:1".into(), 2, "restore-unfinished"),
        ("db1 revoked_login0:user=orders,connections=2,from=192.0.2.7".into(), 1, "login-revoked"),
        ("db1 refused_proxies:1 refused_proxies_from:192.0.2.7".into(), 1, "proxy-refused"),
        ("db1 group_writes:PAUSED".into(), 1, "writes-paused"),
        ("db2 tls_server_cert_serial:1 tls_server_cert_expires_in_seconds:9".into(), 1, "certificate-expiring"),
        ("db2 tls_files_error:garbled".into(), 1, "certificate-unusable"),
        ("db2 lag:20000".into(), 1, "replica-lagging"),
        ("db3 rekindle_version:0.11.0".into(), 2, "release-too-old"),
        // Clocks and options.
        ("db3 quorum_unfit:clock-wrong quorum_clock_offset_seconds:7200".into(), 1, "clock-wrong"),
        ("db3 quorum_clock_disputed_seconds:7200".into(), 1, "clock-wrong"),
        ("db3 group_has_local_file:1 group_files_error:garbled".into(), 1, "config-unusable"),
        (option("bind,value=*,lasts=0,next=127.0.0.1"), 1, "config-unusable"),
        (option("appendonly,value=no,change=live"), 1, "unsafe-option"),
        (option("appendfsync,value=everysec,change=live"), 0, "weaker-promise"),
        (option("maxclients,value=500,lasts=0,next=10000"), 0, "setting-will-not-last"),
        (option("databases,value=4,default=16,is_compared=1,change=restart"), 0, "settings-differ"),
        // The archive.
        ("all archive_expected:1".into(), 1, "archiver-missing"),
        ("all archive_expected:1; db1 connected_archivers:1 archive_lag_ms:5".into(), 0, ""),
        ("all archive_expected:1; db1 archive_lag_ms:5 archive_lag_bytes:1".into(), 1, "archiver-gone"),
        ("db1 connected_archivers:1 archive_lag_ms:70000".into(), 1, "archive-stalled"),
        ("db1 connected_archivers:1 archive_lag_ms:5 archive_base_overdue_ms:9000000".into(), 1, "archive-base-overdue"),
        // Zones and sites.
        ("all availability_zone:a; db1 quorum_survives_zone_loss:0 quorum_critical_zone:a".into(), 1, "zone-critical"),
        (far("members=2,up=2,is_known=1,lag_ms=5"), 1, "standby-too-small"),
        (format!("{SITES}; db1 site_switching:1"), 1, "switch-unfinished"),
        (format!("{SITES}; all group_sightings:0; db1 down; db2 down; db3 down"), 2, "quorum-lost unreachable link-down"),
        (SECOND_DISASTER.into(), 2, "quorum-lost unreachable link-down"),
        ("all quorum_epoch:2000000; db2 kept_copies:2".into(), 1, "replaced-data-kept"),
        ("db2 kept_copies:2".into(), 0, ""),
        // Machines that cannot be called.
        (format!("db4 spare; db1 {UNRESOLVED}"), 1, "not-callable"),
        ("db1 quorum_unreached0:host=db3,port=6379,cause=other-id".into(), 1, "not-callable"),
        (format!("db4 spare; db2 {}", unlinked("db2", "db4")), 1, "not-callable"),
        (format!("{DB3_DOWN}; db2 {}", unlinked("db2", "db3")), 1, "unreachable quorum-degraded"),
        // Shared users.
        ("db3 replicate_config:0".into(), 1, "sharing-off"),
        ("all shared_acl:1 shared_digest:a; db3 shared_digest:b".into(), 1, "shared-differs"),
        ("all shared_acl:1 shared_digest:a; db3 shared_digest:b master_repl_offset:1".into(), 1, "shared-lagging"),
        ("db3 shared_unapplied:1".into(), 1, "shared-unapplied"),
        // An old copy of the admin folder.
        ("db4 spare".into(), 0, "folder-outdated"),
        (format!("{removed}; db3 down"), 0, "folder-outdated"),
        (format!("{removed}; db3 spare unlinked"), 1, "quorum-not-joined"),
    ]
}

/// The commands of `rekindle group` in a text, each as its words.
fn commands(text: &str) -> Vec<Vec<String>> {
    let words = |rest: &str| {
        let sentence = rest.split([',', '.']).next().unwrap();
        sentence.split(' ').map(|word| word.replace("NEW-HOST", "db9").replace("SITE", "main")).collect()
    };
    text.split("rekindle group ").skip(1).map(words).collect()
}

/// Runs the checks with which a command begins. A wait among them ends in a refusal.
fn begin(shop: &Shop, words: &[String]) -> Decision<String> {
    let group = shop.picture();
    let option = |name: &str| words.iter().position(|word| word == name).map(|at| words[at + 1].clone());
    if words[0] == "found" {
        found::check(&group, &shop.quorum(), &[])?;
        return Ok(String::new());
    }
    choice::has_group(&group, &Named::Listed(shop.quorum()))?;
    if words[0] == "recover" {
        return recovery(shop, Some(&words[1]));
    }
    decision::primary(&group)?;
    match words[0].as_str() {
        "add" => {
            let host = words.iter().find(|word| word.starts_with("db")).unwrap();
            addition(host, option("--zones").as_slice()).check(&group, option("--site").as_deref())?;
        }
        "remove" => _ = remove::plan(&group, &remove::choose(&group, &words[1..], false)?)?,
        "restart" => crate::group::primary::restart::all_run(&group, &group.machines())?,
        "convert" => shop.decide(&[], |group, _| crate::group::convert::check(group))?,
        // It follows the conversion.
        "add-shard" => assert_eq!(words[1..], ["HOST"; 3]),
        "switch" => switch::check_site(&group, &words[1])?,
        _ => panic!("the test does not know {words:?}"),
    }
    Ok(String::new())
}

#[test]
fn each_state_has_its_findings_and_no_others() {
    let mut wrong = Vec::new();
    for (description, status, checks) in states() {
        let health = verdict(&Shop::new(&description));
        let mut found: BTreeSet<&str> = health.findings.iter().map(|finding| finding.check).collect();
        // The folder lists only the first three machines.
        found.retain(|check| *check != "folder-outdated" || checks.contains(check));
        if (health.level.exit_status(), &found) != (status, &checks.split_whitespace().collect()) {
            wrong.push(format!("{description}: {} with {found:?}", health.level.name()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn no_command_refuses_what_the_verdict_advises() {
    let (mut wrong, mut advised) = (Vec::new(), BTreeSet::new());
    for (description, ..) in states() {
        let shop = Shop::new(&description);
        for finding in verdict(&shop).findings {
            if ["REPLICAOF", "masterauth", "QUORUM ", "REWRITE"].iter().any(|word| finding.cure.contains(word)) {
                wrong.push(format!("{description}: {}", finding.cure));
            }
            for words in commands(&finding.cure) {
                let outcome = shown(begin(&shop, &words));
                if !outcome.starts_with("done") && !outcome.starts_with("send") {
                    wrong.push(format!("{description}: {} advises {words:?}, which gives: {outcome}", finding.check));
                }
                advised.insert(words[0].clone());
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(
        Vec::from_iter(advised),
        ["add", "add-shard", "convert", "found", "recover", "remove", "restart", "switch"]
    );
}

#[test]
fn the_states_cover_every_check_of_the_verdict() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../client/src/health");
    // These come from the tool's side, and have tests of their own.
    let others = ["password-differs", "names-slow", "permission-missing", "shared-shards-differ", "voters-on-one-host"];
    let states = states();
    let covered: BTreeSet<&str> =
        states.iter().flat_map(|(.., checks)| checks.split(' ')).chain(others).chain(OF_OTHER_GROUPS).collect();
    let mut all = BTreeSet::new();
    for file in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let calls = std::fs::read_to_string(file).unwrap();
        all.extend(calls.split(".add(").skip(1).filter_map(|call| call.split('"').nth(1)).map(String::from));
    }
    assert!(all.len() > 30, "{all:?}");
    all.retain(|check| !covered.contains(check.as_str()) && !check.starts_with("sentinel"));
    assert!(all.is_empty(), "{all:?}");
}

#[test]
fn work_in_progress_and_a_failing_disk_get_their_own_words() {
    let failing =
        "db1 quorum_voters_up:1 quorum_can_store:0; db2 full; db3 full aof_disk_is_full:0 aof_last_write_error:EIO";
    let copying = format!("{SITES}; db4 syncing; db5 follows:db4 unlinked");
    for (description, words) in [
        (failing, "Writes fail: the disks fail"),
        (failing, "has failed (EIO)"),
        (&failing.replace("aof_disk_is_full:0", ""), "Writes fail: the disks are full"),
        (&copying, "Wait: db4 is still getting the data"),
        ("db1 deposed; db2 starting; db3 down", "Wait until the data is loaded on db2."),
    ] {
        let health = verdict(&Shop::new(description));
        assert!(format!("{health:?}").contains(words), "{description}: {health:#?}");
    }
}

#[test]
fn the_admin_folder_says_what_the_group_should_have() {
    let mut shop = Shop::new("");
    let with = |locked_out| Health::against(&shop.topology(), &SetUp { locked_out, ..SetUp::default() }).level;
    assert_eq!((with(vec![Role::Monitor]), with(vec![Role::App])), (Level::Healthy, Level::Degraded));
    shop.file.archive = Some("/backups".into());
    assert_eq!(verdict(&shop).summary, "There is no backup");
}

#[test]
fn in_a_pod_the_verdict_is_the_same_and_advises_only_what_works_there() {
    let foreign =
        ["rekindle init", "archive run", "systemctl", ".conf", "admin directory", "own directory", "/etc/hosts"];
    let mut wrong = Vec::new();

    for (description, status, _) in states() {
        let shop = Shop::new(&description).into_pods();
        let set_up =
            SetUp { folder: Some(shop.file.clone()), with_more_passwords: vec![Role::App], ..SetUp::default() };
        let health = Health::against(&shop.topology(), &set_up);
        assert_eq!(health.level.exit_status(), status, "{description}");

        // `doctor` words the verdict's findings once more, together with its own.
        let mut again = health.findings.clone();
        advise_for_pods(&shop.topology(), &mut again);

        for (finding, again) in health.findings.iter().zip(&again) {
            let cure = &finding.cure;
            assert_eq!(again.cure, *cure, "{description}");
            let is_refused = commands(cure).iter().any(|words| !["recover", "switch"].contains(&&*words[0]));
            let lacks_host = cure.matches("rekindle cli ").count() > cure.matches("rekindle cli -h ").count();
            let risks_data = cure.contains("delete pvc") && shop.picture().primary().is_none();
            if is_refused || lacks_host || risks_data || foreign.iter().any(|words| cure.contains(words)) {
                wrong.push(format!("{description}: {}: {cure}", finding.check));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));

    let cure = &verdict(&Shop::new(DB3_DOWN).into_pods()).findings[0].cure;
    assert!(cure.contains("kubectl -n live delete pvc data-shop-2 "), "{cure}");
}

#[test]
fn voters_that_are_still_joining_elect_nobody_so_recover_goes_ahead() {
    let joining = "unlinked quorum_state:joining quorum_has_data:0 quorum_can_stand:0 quorum_epoch:0";
    let shop = Shop::new(&format!("db1 deposed; db2 {joining}; db3 {joining}; {}", sightings("no-data", "no-data")));

    let cure = &verdict(&shop).findings[0].cure;
    assert!(cure.ends_with("rekindle group recover db1"), "{cure}");
    assert_eq!(shown(recovery(&shop, Some("db1"))), "send db1: replicaof NO ONE FORCE");
}
