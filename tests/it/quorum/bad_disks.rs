//! A group from `rekindle init` with damaged, slow, hung and full disks (rules 34 and 51 to 53).

use crate::support::client::text;
use crate::support::faulty_disk::FaultyDisk;
use crate::support::groups::shop::{Outcome, Running, Shop};
use crate::support::{PATIENCE, holds_within, wait_until};
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

pub(super) const ALL: [usize; 3] = [0, 1, 2];
/// Several times as long as an election takes.
const NO_ELECTION: Duration = Duration::from_secs(4);
/// On slow disks, writes resume within this time.
const RESUME: Duration = Duration::from_secs(15);

pub(super) fn on_faulty_disks() -> Shop {
    let mut shop = Shop::init(3, &[]);
    shop.disks = ALL.map(|_| FaultyDisk::new()).into();
    shop
}

fn aof_dir(shop: &Shop, machine: usize) -> PathBuf {
    shop.file(machine, "data/appendonlydir").into()
}

/// The base and the incremental files.
pub(super) fn listed_files(shop: &Shop, machine: usize) -> Vec<PathBuf> {
    let manifest = fs::read_to_string(aof_dir(shop, machine).join("appendonly.aof.manifest")).unwrap();
    let listed = manifest.lines().filter(|line| line.starts_with("file ") && !line.contains(" type h"));
    listed.map(|line| aof_dir(shop, machine).join(line.split(' ').nth(1).unwrap())).collect()
}

fn last_file(shop: &Shop, machine: usize) -> PathBuf {
    listed_files(shop, machine).pop().unwrap()
}

/// Flips a bit in the last occurrence of `part`.
fn flip(path: &Path, part: &str) {
    let bytes = fs::read(path).unwrap();
    let at = bytes.windows(part.len()).rposition(|window| window == part.as_bytes()).unwrap() + part.len() / 2;
    fs::File::options().write(true).open(path).unwrap().write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
}

/// Sends a command through the applications' port of a machine.
pub(super) fn ask(shop: &Shop, machine: usize, words: &[&str]) -> Option<String> {
    let reply = shop.connect(shop.port(machine) + 1, "app").ok()?.try_call(words).ok()?;
    reply.as_bytes().map(|_| text(&reply))
}

#[track_caller]
pub(super) fn write(shop: &Shop, machine: usize, key: &str, value: &str) {
    wait_until(PATIENCE, || ask(shop, machine, &["SET", key, value]).is_some_and(|reply| reply == "OK"));
}

/// Waits until these machines have the value in their own memory, and no doubt.
#[track_caller]
pub(super) fn wait_for_copies(shop: &Shop, machines: &[usize], key: &str, value: &str) {
    let has_value = |machine: usize| {
        let client = shop.connect(shop.port(machine), "admin").ok();
        let reply = client.and_then(|mut client| client.try_call(&["GET", key]).ok());
        reply.is_some_and(|reply| reply.as_bytes() == Some(value.as_bytes()))
    };
    let is_sure = |machine: usize| !["end", "files"].contains(&&shop.info(machine, "quorum_doubt")[..]);
    wait_until(PATIENCE, || machines.iter().all(|machine| has_value(*machine) && is_sure(*machine)));
}

/// Waits until these machines have synced all that the primary has.
pub(super) fn wait_for_disks(shop: &Shop, machines: &[usize]) {
    let is_ready = |machine: &usize| shop.info(*machine, "aof_rewrite_in_progress") == "0";
    wait_until(PATIENCE, || machines.iter().all(is_ready));
    let (mut primary, replicas) = (shop.admin(shop.primary()), (machines.len() - 1).to_string());
    primary.ok(&["SET", "synced", "v"]);
    primary.call(&["WAITAOF", "1", &replicas, "0"]);
}

fn ids(shop: &Shop) -> [String; 3] {
    ALL.map(|machine| shop.info(machine, "quorum_id"))
}

fn anyone_leads(shop: &Shop) -> bool {
    ALL.iter().any(|machine| ["leading", "founding"].contains(&&shop.info(*machine, "quorum_state")[..]))
}

/// Waits for a verdict that has this warning, and nothing critical.
#[track_caller]
fn wait_for_warning(shop: &Shop, code: &str) {
    let warns = |verdict: Outcome| verdict.status == Some(1) && verdict.printed.contains(code);
    assert!(holds_within(PATIENCE, || warns(shop.run(&["group"]))), "{}", shop.run(&["group"]).printed);
}

/// The primary and the two other voters.
pub(super) fn roles(shop: &Shop) -> [usize; 3] {
    let primary = shop.primary();
    [primary, (primary + 1) % 3, (primary + 2) % 3]
}

#[test]
fn a_flipped_bit_in_the_file_of_the_primary_reaches_no_voter() {
    let mut shop = Shop::init(3, &[]);
    shop.options = ["--repl-backlog-size", "64kb"].map(String::from).into();
    shop.found();
    let ([primary, lagging, _], value) = (roles(&shop), "abcdefghij".repeat(30_000));
    wait_for_disks(&shop, &ALL);
    shop.kill(lagging);
    write(&shop, primary, "big", &value);
    flip(&last_file(&shop, primary), &value[..200_000]);
    (0..10).for_each(|number| write(&shop, primary, &format!("filler:{number}"), &"x".repeat(200_000)));
    shop.start(&[lagging]);
    wait_for_copies(&shop, &[lagging], "big", &value);
    wait_until(PATIENCE, || shop.info(primary, "quorum_damages") == "1");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_voter_that_has_lost_its_end_elects_nobody_with_one_that_lags() {
    let flip_last_write = |path: &Path| flip(path, "value-49");
    let shorten = |path: &Path| {
        let at = fs::read(path).unwrap().windows(8).position(|window| window == b"value-10").unwrap();
        fs::File::options().write(true).open(path).unwrap().set_len(at as u64).unwrap();
    };
    for damage in [&flip_last_write as &dyn Fn(&Path), &shorten] {
        let mut shop = Shop::founded(3, &[]);
        wait_for_disks(&shop, &ALL);
        let ([first, torn, lagging], before) = (roles(&shop), ids(&shop));
        shop.kill(lagging);
        (0..50).for_each(|number| write(&shop, first, "k", &format!("value-{number}")));
        [torn, first].into_iter().for_each(|machine| shop.kill(machine));
        damage(&last_file(&shop, torn));
        shop.use_default_timers();
        // The doubt outlasts a second start, which finds nothing to cut.
        shop.start(&[torn]);
        shop.kill(torn);
        shop.start(&[torn, lagging]);
        assert!(!holds_within(NO_ELECTION, || anyone_leads(&shop)));
        shop.run(&["group"]).expect(2, &["rekindle group recover"]);
        shop.start(&[first]);
        wait_for_copies(&shop, &ALL, "k", "value-49");
        assert_eq!(ids(&shop), before);
    }
}

#[test]
fn recover_continues_a_group_with_a_torn_end_and_a_dead_machine() {
    let mut shop = Shop::founded(3, &[]);
    write(&shop, 0, "k", "v");
    wait_for_disks(&shop, &ALL);
    for machine in ALL {
        shop.kill(machine);
    }
    let file = fs::File::options().write(true).open(last_file(&shop, 1)).unwrap();
    file.write_all_at(b"*3\r\n$3\r\nSE", file.metadata().unwrap().len()).unwrap();
    shop.use_default_timers();
    shop.start(&[1, 2]);
    assert_eq!(shop.info(1, "quorum_doubt"), "end");
    shop.run(&["group", "recover", &shop.host(2), "--yes"]).expect(0, &[]);
    write(&shop, 2, "later", "v");
    wait_for_copies(&shop, &[1, 2], "k", "v");
}

/// Kills all machines, flips a bit in an old write of the first, tears the last write of the second, and starts all.
fn restart_with_flipped_bit_and_torn_end(shop: &mut Shop, flipped: usize, torn: usize) {
    for machine in ALL {
        shop.kill(machine);
    }
    flip(&last_file(shop, flipped), "first-value");

    let path = last_file(shop, torn);
    let at = fs::read(&path).unwrap().windows(10).position(|window| window == b"last-value").unwrap();
    fs::File::options().write(true).open(path).unwrap().set_len(at as u64).unwrap();
    shop.use_default_timers();
    shop.start(&ALL);
}

#[test]
fn a_flipped_bit_and_a_torn_end_need_recover_if_no_voter_has_the_last_write() {
    let mut shop = Shop::founded(3, &[]);
    wait_for_disks(&shop, &ALL);
    write(&shop, 0, "k", "first-value");
    wait_for_disks(&shop, &ALL);
    let [flipped, torn, lagging] = roles(&shop);
    shop.kill(lagging);
    write(&shop, flipped, "k", "last-value");

    restart_with_flipped_bit_and_torn_end(&mut shop, flipped, torn);
    assert!(!holds_within(NO_ELECTION, || anyone_leads(&shop)), "an election has dropped an acknowledged write");
    shop.run(&["group"]).expect(2, &["rekindle group recover"]);

    shop.run(&["group", "recover", &shop.host(lagging), "--yes"]).expect(0, &[]);
    write(&shop, lagging, "later", "v");
    wait_for_copies(&shop, &ALL, "k", "first-value");
}

#[test]
fn a_flipped_bit_and_a_torn_end_need_no_operator_if_the_third_voter_has_the_last_write() {
    let mut shop = Shop::founded(3, &[]);
    wait_for_disks(&shop, &ALL);
    write(&shop, 0, "k", "first-value");
    wait_for_disks(&shop, &ALL);
    write(&shop, 0, "k", "last-value");
    wait_for_disks(&shop, &ALL);

    // Only the primary is sure to have all that the damaged files had.
    let [_, flipped, torn] = roles(&shop);
    restart_with_flipped_bit_and_torn_end(&mut shop, flipped, torn);
    wait_for_copies(&shop, &ALL, "k", "last-value");
}

#[test]
fn voters_with_damaged_files_copy_the_data_from_the_one_good_copy() {
    let mut shop = Shop::founded(3, &[]);
    write(&shop, 0, "k", "first-value");
    wait_for_disks(&shop, &ALL);
    let before = ids(&shop);
    for machine in ALL {
        shop.kill(machine);
    }
    let damaged = [(0, last_file(&shop, 0), "first-value"), (1, listed_files(&shop, 1).remove(0), "redis-ver")];
    damaged.iter().for_each(|(_, path, part)| flip(path, part));
    let logged = ALL.map(|machine| shop.log(machine).len());
    let contents = damaged.each_ref().map(|(_, path, _)| fs::read(path).unwrap());
    shop.use_default_timers();
    shop.start(&[0, 1]);
    assert!(!holds_within(NO_ELECTION, || anyone_leads(&shop)), "a server leads with the remains");
    shop.run(&["group"]).expect(2, &["No server", "damaged"]);
    shop.start(&[2]);
    wait_for_copies(&shop, &ALL, "k", "first-value");
    assert_eq!(ids(&shop), before);
    for ((machine, path, _), bytes) in damaged.iter().zip(contents) {
        let kept = aof_dir(&shop, *machine).join("damaged-1").join(path.file_name().unwrap());
        assert!(fs::read(kept).unwrap() == bytes);
        shop.expect_log(*machine, "set aside in");
        assert!(!shop.log(*machine)[logged[*machine]..].contains("QUORUM FOUND"));
    }
    wait_for_warning(&shop, "files-damaged");
}

fn fix_with_check_aof(shop: &Shop, machine: usize) {
    let answer = shop.folder.file("answer");
    fs::write(&answer, "y\n").unwrap();
    let mut check = shop.command(&["check-aof", "--fix", aof_dir(shop, machine).to_str().unwrap()]);
    Running::start(check.stdin(fs::File::open(answer).unwrap()), &shop.folder).finish().expect(0, &["truncated"]);
}

/// Puts all the data so far into a machine's base.
fn rewrite(shop: &Shop, machine: usize) {
    wait_for_disks(shop, &ALL);
    let old = listed_files(shop, machine).remove(0);
    shop.admin(machine).call(&["BGREWRITEAOF"]);
    wait_until(PATIENCE, || listed_files(shop, machine)[0] != old);
}

fn overwrite(path: &Path, at: usize) {
    fs::File::options().write(true).open(path).unwrap().write_all_at(b"?", at as u64).unwrap();
}

fn damage_first_mark(path: &Path) {
    let mark = fs::read(path).unwrap().windows(5).position(|window| window == b"#POS:").unwrap();
    overwrite(path, mark + 30);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_voter_follows_its_group_after_any_damage_with_or_without_check_aof() {
    let damages: [fn(&Path); 3] = [|path| flip(path, "first-value"), |path| overwrite(path, 1), damage_first_mark];
    let mut shop = Shop::founded(3, &[]);
    let [primary, damaged, _] = roles(&shop);
    for (damage, is_fixed) in damages.into_iter().flat_map(|damage| [(damage, true), (damage, false)]) {
        write(&shop, primary, "k", "in-the-base");
        rewrite(&shop, damaged);
        ["first-value", "second-value"].into_iter().for_each(|value| write(&shop, primary, "k", value));
        wait_for_disks(&shop, &ALL);
        shop.kill(damaged);
        damage(&last_file(&shop, damaged));
        if is_fixed {
            fix_with_check_aof(&shop, damaged);
        }
        shop.start(&[damaged]);
        wait_for_copies(&shop, &[damaged], "k", "second-value");
        wait_until(PATIENCE, || shop.info(damaged, "quorum_is_voter") == "1");
    }
}

#[test]
fn the_steps_of_the_manual_keep_the_base_when_all_members_are_damaged() {
    let mut shop = Shop::founded(3, &[]);
    write(&shop, 0, "k", "in-the-base");
    rewrite(&shop, 0);
    write(&shop, 0, "k", "after-the-damage");
    wait_for_disks(&shop, &ALL);
    for machine in ALL {
        shop.kill(machine);
    }
    damage_first_mark(&last_file(&shop, 0));
    (1..3).for_each(|machine| fs::write(&listed_files(&shop, machine)[0], "").unwrap());
    shop.use_default_timers();
    shop.start(&ALL);
    assert_eq!(ALL.map(|machine| shop.info(machine, "quorum_doubt")), ["files"; 3]);
    let aside = aof_dir(&shop, 0).join("damaged-1");
    shop.run(&["check-aof", aside.to_str().unwrap()]).expect(1, &["diff="]);
    shop.kill(0);
    for entry in fs::read_dir(aside).unwrap().map(Result::unwrap) {
        fs::rename(entry.path(), aof_dir(&shop, 0).join(entry.file_name())).unwrap();
    }
    fix_with_check_aof(&shop, 0);
    shop.start(&[0]);
    shop.run(&["group", "recover", &shop.host(0), "--yes"]).expect(0, &[]);
    write(&shop, 0, "later", "v");
    wait_for_copies(&shop, &ALL, "k", "in-the-base");
}

#[test]
fn running_members_rewrite_their_damaged_files() {
    let mut shop = Shop::founded(3, &[]);
    write(&shop, 0, "k", "first-value");
    wait_for_disks(&shop, &ALL);
    let (before, damaged) = (ids(&shop), ALL.map(|machine| last_file(&shop, machine)));
    damaged.iter().for_each(|path| flip(path, "first-value"));
    let is_repaired = |machine: usize| {
        !listed_files(&shop, machine).contains(&damaged[machine]) && shop.info(machine, "quorum_damages") == "1"
    };
    wait_until(2 * PATIENCE, || ALL.into_iter().all(is_repaired));
    for machine in ALL {
        shop.kill(machine);
    }
    shop.use_default_timers();
    shop.start(&ALL);
    wait_for_copies(&shop, &ALL, "k", "first-value");
    assert_eq!(ids(&shop), before);
}

#[test]
#[ignore = "waits for slow disks for two minutes, and compares times"]
fn writes_resume_on_slow_disks() {
    for (sync_ms, kills) in [(500, false), (700, false), (500, true), (700, true)] {
        let mut shop = on_faulty_disks();
        shop.use_default_timers();
        shop.found();
        wait_for_disks(&shop, &ALL);
        shop.disks.iter().for_each(|disk| disk.slow_down(sync_ms));
        let [primary, other, _] = roles(&shop);
        (0..3).for_each(|_| write(&shop, other, "k", "v"));
        if kills {
            shop.kill(primary);
        } else {
            shop.admin(primary).call(&["BGREWRITEAOF"]);
        }
        let (began, mut longest) = (Instant::now(), Duration::ZERO);
        while began.elapsed() < RESUME {
            let asked = Instant::now();
            write(&shop, other, "k", "v");
            longest = longest.max(asked.elapsed());
        }
        println!("syncs of {sync_ms} ms, kill {kills}: the longest write took {longest:.1?}");
        assert!(longest < RESUME);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_spare_replaces_a_voter_whose_disk_hangs() {
    let mut shop = on_faulty_disks();
    shop.found();
    wait_for_disks(&shop, &ALL);
    let [primary, hung, _] = roles(&shop);
    shop.disks[hung].set("hang", true);
    write(&shop, primary, "k", "v");
    wait_until(2 * PATIENCE, || shop.info(primary, "quorum_voters_up") == "2");
    assert_eq!(shop.info(primary, "quorum_survives_primary_loss"), "0");
    // The primary stops counting on the voter before that voter calls its disk hung.
    wait_for_warning(&shop, "disk-hangs");
    let (spare, host) = shop.reserve();
    let adding = shop.spawn(&["group", "add", &host]);
    adding.wait_for("Prepared");
    shop.start(&[spare]);
    wait_until(PATIENCE, || shop.info(spare, "quorum_is_voter") == "1");
    shop.disks[hung].set("hang", false);
    wait_until(PATIENCE, || shop.info(hung, "quorum_disk_hangs") == "0");
    wait_for_copies(&shop, &[hung], "k", "v");
}

#[test]
fn voters_whose_disks_fill_together_keep_their_ids_through_a_kill() {
    let mut shop = on_faulty_disks();
    // The write that no disk can store may wait for this timeout.
    shop.options = ["--quorum-timeout", "5000"].map(String::from).into();
    shop.found();
    write(&shop, 0, "k", "v");
    wait_for_disks(&shop, &ALL);
    let (before, primary) = (ids(&shop), shop.primary());
    shop.disks.iter().for_each(|disk| disk.set("full", true));
    assert_ne!(ask(&shop, primary, &["SET", "unstored", "v"]).as_deref(), Some("OK"));
    wait_until(PATIENCE, || ask(&shop, primary, &["GET", "k"]).is_some_and(|value| value == "v"));
    // redis-py sends this when it connects.
    assert!(
        ask(&shop, primary, &["CLIENT", "MAINT_NOTIFICATIONS", "ON"]).is_some_and(|reply| reply.starts_with("ERR"))
    );
    for machine in ALL {
        shop.kill(machine);
    }
    shop.disks.iter().for_each(|disk| disk.set("full", false));
    shop.use_default_timers();
    shop.start(&ALL);
    wait_for_copies(&shop, &ALL, "k", "v");
    assert_eq!(ids(&shop), before);
}

#[test]
fn a_machine_is_added_while_all_disks_are_full() {
    let mut shop = on_faulty_disks();
    // The write that no disk can store may wait for this timeout.
    shop.options = ["--quorum-timeout", "5000"].map(String::from).into();
    shop.found();
    write(&shop, 0, "k", "v");
    wait_for_disks(&shop, &ALL);
    let primary = shop.primary();
    shop.disks.iter().for_each(|disk| disk.set("full", true));
    assert_ne!(ask(&shop, primary, &["SET", "unstored", "v"]).as_deref(), Some("OK"));
    let (new, host) = shop.reserve();
    let adding = shop.spawn(&["group", "add", &host]);
    adding.wait_for("Prepared");
    shop.start(&[new]);
    adding.finish().expect(0, &["has caught up"]);
    wait_for_copies(&shop, &[new], "k", "v");
    wait_until(PATIENCE, || shop.info(new, "quorum_is_voter") == "1");
}

/// Cuts the power of all machines once `is_time` holds during `group found`, and repeats the command.
fn interrupt_founding(mut is_time: impl FnMut(&Shop) -> bool) {
    let mut shop = on_faulty_disks();
    shop.start(&ALL);
    shop.disks.iter().for_each(|disk| disk.slow_down(40));
    let founding = shop.spawn(&["group", "found"]);
    wait_until(PATIENCE, || is_time(&shop));
    for machine in ALL {
        shop.kill(machine);
    }
    drop(founding);
    for (machine, disk) in shop.disks.iter().enumerate() {
        disk.lose_power(&aof_dir(&shop, machine));
        disk.slow_down(0);
    }
    shop.use_default_timers();
    shop.start(&ALL);
    let repeated = shop.run(&["group", "found"]);
    // The first command may have finished.
    if !repeated.printed.contains("is founded already") {
        repeated.expect(0, &["Founded shop"]);
    }
    write(&shop, 0, "k", "v");
    wait_for_copies(&shop, &ALL, "k", "v");
}

#[test]
fn group_found_continues_after_a_power_loss() {
    interrupt_founding(|shop| ALL.iter().any(|machine| shop.log(*machine).contains("is a voter in the group")));
}

#[test]
#[ignore = "founds forty groups"]
fn group_found_continues_after_a_power_loss_at_any_moment() {
    for ms in (0..2000).step_by(50) {
        println!("the power fails after {ms} ms");
        interrupt_founding(|_| {
            sleep(Duration::from_millis(ms));
            true
        });
    }
}
