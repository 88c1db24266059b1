//! Ending a save that is running: by FLUSHALL, by a stop, by an operator who insists.

use crate::support::client::texts;
use crate::support::lookups::temporary_files;
use crate::support::time_bounds::expect_within;
use crate::support::{Client, PATIENCE, Server, ours, wait_until};
use std::time::{Duration, Instant};

/// A server whose saves take a second a key.
fn slow_to_save(keys: usize, options: &[&str]) -> Server {
    let server = ours(options);
    for i in 0..keys {
        server.ok(&["SET", &format!("key:{i}"), "x"]);
    }
    server.ok(&["CONFIG", "SET", "rdb-key-save-delay", "1000000"]);
    server
}

fn begin_save(server: &Server) {
    assert_eq!(server.text(&["BGSAVE"]), "Background saving started");
    wait_until(PATIENCE, || server.number("rdb_bgsave_in_progress") == 1 && temporary_files(server) == 1);
}

#[test]
fn flushall_ends_a_save_of_the_old_data() {
    let server = slow_to_save(100, &[]);
    begin_save(&server);
    server.ok(&["FLUSHALL"]);
    assert_eq!(server.number("rdb_bgsave_in_progress"), 0);
    wait_until(PATIENCE, || temporary_files(&server) == 0);
    assert!(server.number("rdb_changes_since_last_save") >= 100, "nothing was saved");
    assert_eq!(server.info("rdb_last_bgsave_status"), "ok");
    assert!(!server.folder.path().join("dump.rdb").exists());
    // The next save is not disturbed by the end of the old one.
    server.ok(&["CONFIG", "SET", "rdb-key-save-delay", "0"]);
    server.ok(&["SET", "new", "x"]);
    server.text(&["BGSAVE"]);
    wait_until(PATIENCE, || server.number("rdb_bgsave_in_progress") == 0);
    assert_eq!(server.number("rdb_changes_since_last_save"), 0);
    assert!(server.folder.path().join("dump.rdb").exists());
}

#[test]
fn a_save_asked_for_after_flushall_in_one_packet_is_made() {
    let mut server = ours(&[]);
    server.ok(&["SET", "old", "x"]);
    let words = |words: &[&str]| words.iter().map(|w| w.as_bytes().to_vec()).collect::<Vec<_>>();
    let replies = server.client().pipeline(&[words(&["FLUSHALL"]), words(&["SET", "new", "x"]), words(&["BGSAVE"])]);
    assert_eq!(replies.len(), 3);
    wait_until(PATIENCE, || server.number("rdb_saves") == 1);
    server.kill();
    server.restart();
    assert_eq!((server.int(&["EXISTS", "old"]), server.int(&["EXISTS", "new"])), (0, 1));
}

#[test]
fn a_stop_does_not_wait_for_a_save_and_leaves_no_file_behind() {
    let mut server = slow_to_save(100, &[]);
    begin_save(&server);
    let began = Instant::now();
    server.shutdown(&["NOSAVE"]);
    expect_within(Duration::from_secs(10), began.elapsed(), "the stop");
    assert_eq!(temporary_files(&server), 0);
    assert!(!server.folder.path().join("dump.rdb").exists());
}

#[test]
fn a_second_interrupt_ends_the_last_save() {
    let mut server = slow_to_save(100, &["--save", "900 1"]);
    server.signal("INT");
    wait_until(PATIENCE, || temporary_files(&server) == 1);
    let began = Instant::now();
    server.signal("INT");
    assert_eq!(server.wait_for_end().code(), Some(1));
    expect_within(Duration::from_secs(10), began.elapsed(), "the stop");
    server.expect_log("You insist... exiting now.");
    assert_eq!(temporary_files(&server), 0);
    assert!(!server.folder.path().join("dump.rdb").exists());
}

/// What Redis 7.0 writes: the time of the save, the memory in use, and how long keys have not been used where the policy goes by that.
#[test]
fn a_file_says_when_it_was_made_and_how_long_keys_were_idle() {
    let mut server = ours(&["--maxmemory-policy", "allkeys-lru"]);
    server.ok(&["SET", "k", "v"]);
    wait_until(PATIENCE, || server.int(&["OBJECT", "IDLETIME", "k"]) >= 2);
    server.ok(&["SAVE"]);
    let now_s = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs();
    let output = std::process::Command::new(crate::support::program())
        .args(["check-rdb", &server.folder.file("dump.rdb")])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let aux = |name: &str| -> u64 {
        let (_, rest) =
            text.split_once(&format!("AUX FIELD {name} = '")).unwrap_or_else(|| panic!("no {name} in {text}"));
        rest.split_once('\'').unwrap().0.parse().unwrap()
    };
    assert!((now_s - 5..=now_s).contains(&aux("ctime")), "{text}");
    assert!(aux("used-mem") > 100_000, "{text}");
    let is_idle = |server: &crate::support::Server| (2..60).contains(&server.int(&["OBJECT", "IDLETIME", "k"]));
    server.kill();
    server.restart();
    assert!(is_idle(&server), "a restart keeps it");
    for diskless in ["yes", "no"] {
        server.ok(&["CONFIG", "SET", "repl-diskless-sync", diskless]);
        server.ok(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]);
        let replica = ours(&["--maxmemory-policy", "allkeys-lru"]);
        replica.follow(&server);
        assert!(is_idle(&replica), "a full sync keeps it, diskless: {diskless}");
    }
}

/// As [`a_file_says_when_it_was_made_and_how_long_keys_were_idle`], under a policy that counts uses.
#[test]
fn a_file_keeps_how_often_keys_were_used() {
    let mut server = ours(&["--maxmemory-policy", "allkeys-lfu", "--lfu-log-factor", "0"]);
    server.ok(&["SET", "k", "v"]);
    for _ in 0..50 {
        server.text(&["GET", "k"]);
    }
    let count = server.int(&["OBJECT", "FREQ", "k"]);
    assert!(count >= 50, "{count}");
    server.ok(&["SAVE"]);
    server.kill();
    server.restart();
    assert!((count - 1..=count).contains(&server.int(&["OBJECT", "FREQ", "k"])), "a restart keeps it");
    let replica = ours(&["--maxmemory-policy", "allkeys-lfu"]);
    replica.follow(&server);
    assert!((count - 1..=count).contains(&replica.int(&["OBJECT", "FREQ", "k"])), "a full sync keeps it");
}

/// Where the file is mounted by itself it is written in place, and a whole copy lies beside it until that is done.
#[test]
fn a_save_that_broke_off_in_place_is_loaded_from_its_copy() {
    let mut server = ours(&["--save", "900 1"]);
    server.ok(&["SET", "k", "1"]);
    server.shutdown(&["SAVE"]);
    let (file, copy) = (server.folder.file("dump.rdb"), server.folder.file("dump.rdb.rekindle-copy"));
    std::fs::copy(&file, &copy).unwrap();
    let whole = std::fs::read(&file).unwrap();
    std::fs::write(&file, &whole[..whole.len() / 2]).unwrap();
    server.restart();
    assert_eq!(server.text(&["GET", "k"]), "1");
}

#[test]
fn a_data_file_that_cannot_be_looked_at_is_no_missing_one() {
    let mut server = ours(&["--save", "900 1"]);
    server.kill();
    // Whoever follows the link goes in a circle.
    std::os::unix::fs::symlink("dump.rdb", server.folder.file("dump.rdb")).unwrap();
    assert!(!server.launch(), "it must not serve an empty data set");
    server.expect_log("Fatal error loading the DB");
}

#[test]
fn a_full_sync_leaves_the_data_files_permissions() {
    use std::os::unix::fs::PermissionsExt;
    let (primary, replica) = (ours(&[]), ours(&["--save", "900 1"]));
    primary.ok(&["SET", "k", "1"]);
    replica.ok(&["SET", "old", "1"]);
    replica.ok(&["SAVE"]);
    let file = replica.folder.file("dump.rdb");
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o640)).unwrap();
    let mode = || std::fs::metadata(&file).unwrap().permissions().mode() & 0o777;
    replica.follow(&primary);
    assert_eq!(mode(), 0o640);
}

#[test]
fn others_may_read_no_file_that_can_hold_password_hashes() {
    use std::os::unix::fs::PermissionsExt;
    use std::path::{Path, PathBuf};
    fn files_in(folder: &Path) -> Vec<PathBuf> {
        let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
    }
    let options = ["--replicate-acl", "yes", "--appendonly", "yes", "--save", "900 1", "--rdbcompression", "no"];
    let (primary, replica, copies) = (ours(&options), ours(&options), crate::support::Folder::new());
    // A full sync becomes the base of one replica, and the snapshot of the other.
    let without_aof = ours(&[&options[..], &["--appendonly", "no"]].concat());
    let hash = "c0ffee".repeat(11)[..64].to_owned();
    replica.ok(&["SET", "old", "1"]);
    without_aof.ok(&["SET", "old", "1"]);
    for server in [&primary, &replica, &without_aof] {
        // An earlier release has left a file that everybody may read.
        server.ok(&["SAVE"]);
        std::fs::set_permissions(server.folder.file("dump.rdb"), std::fs::Permissions::from_mode(0o644)).unwrap();
    }
    primary.ok(&["ACL", "SETUSER", "alice", "on", &format!("#{hash}")]);
    primary.ok(&["SAVE"]);
    replica.follow(&primary);
    without_aof.follow(&primary);
    wait_until(PATIENCE, || replica.info("aof_rewrite_in_progress") == "0");
    let (port, address) = (primary.port.to_string(), format!("127.0.0.1:{}", primary.port));
    let tools: [&[&str]; 2] = [&["cli", "-p", &port, "--rdb", "cli.rdb"], &["backup", &address, "backup.rdb"]];
    for words in tools {
        let mut tool = std::process::Command::new(crate::support::program());
        let output = tool.args(words).current_dir(copies.path()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    for (folder, least) in [(&primary.folder, 2), (&replica.folder, 1), (&without_aof.folder, 1), (&copies, 2)] {
        let has_hash = |path: &PathBuf| {
            std::fs::read(path).is_ok_and(|bytes| bytes.windows(hash.len()).any(|window| window == hash.as_bytes()))
        };
        let holders: Vec<PathBuf> = files_in(folder.path()).into_iter().filter(has_hash).collect();
        assert!(holders.len() >= least, "{holders:?}");
        // The tests' own umask decides about the group, as it does for this file.
        std::fs::write(folder.file("reference"), "").unwrap();
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode();
        let group_reads = mode(folder.file("reference").as_ref()) & 0o040;
        for path in holders {
            assert_eq!(mode(&path) & (group_reads | 0o007), group_reads, "{path:?}");
        }
    }
}

#[test]
fn one_interrupt_does_not_end_a_shutdown_that_waits() {
    let (mut primary, replica) = (ours(&["--save", "3600 1"]), ours(&[]));
    replica.follow(&primary);
    replica.freeze();
    primary.ok(&["SET", "k", "v"]);
    primary.client().send(&["SHUTDOWN"]);
    primary.expect_log("User requested shutdown");
    primary.signal("INT");
    primary.expect_log("Received SIGINT");
    replica.thaw();
    assert!(primary.wait_for_end().success());
    primary.restart();
    assert_eq!(primary.text(&["GET", "k"]), "v");
}

#[test]
fn a_reload_during_the_load_of_the_start_leaves_the_file() {
    let options = ["--enable-debug-command", "yes", "--save", "3600 1"];
    let mut server = ours(&options);
    server.ok(&["DEBUG", "POPULATE", "3000"]);
    server.shutdown(&["SAVE"]);
    server.spawn_with(&[&options[..], &["--key-load-delay", "1000"]].concat());
    wait_until(PATIENCE, || Client::tcp(server.port).is_ok());
    let error = Client::tcp(server.port).unwrap().text(&["DEBUG", "RELOAD"]);
    assert!(error.contains("not been loaded yet"), "{error}");
    server.kill();
    server.restart_with(&options);
    assert_eq!(server.int(&["DBSIZE"]), 3000);
}

#[test]
fn a_data_folder_that_is_renamed_is_still_saved_to() {
    let server = ours(&["--enable-protected-configs", "yes"]);
    let (old, new) = (server.folder.path().join("data"), server.folder.path().join("renamed"));
    std::fs::create_dir(&old).unwrap();
    server.ok(&["CONFIG", "SET", "dir", &old.display().to_string()]);
    server.ok(&["SET", "key", "value"]);
    std::fs::rename(&old, &new).unwrap();
    wait_until(PATIENCE, || texts(&server.call(&["CONFIG", "GET", "dir"]))[1] == new.display().to_string());
    server.ok(&["SAVE"]);
    assert!(new.join("dump.rdb").exists());
}
