//! `run`, `list`, `log` and `verify` on one server and a folder.

use super::{Archive, address, now_ms, time};
use crate::support::data::{assert_same, fill};
use crate::support::{PATIENCE, Server, holds_within, ours, products, wait_until};

#[test]
fn a_bad_flushall_is_found_in_the_log_and_undone() {
    for product in products() {
        let (server, twin) = (Server::start(product, &[]), Server::start(product, &[]));
        fill(&server, 100, 1);
        twin.follow(&server);
        twin.wait_for_link();
        let mut archive = Archive::of(&server, &[]);
        let mut client = server.client();
        // The log learns a database only from a `SELECT` in the archived stream, and an expiry may have selected 3 before the base.
        client.ok(&["SET", "in-db-0", "1"]);
        for line in ["SELECT 3", "RPUSH list a", "MULTI", "INCR user:1", "RPUSH list b", "EXEC", "SET long 1 EX 1000"] {
            client.call(&line.split(' ').collect::<Vec<_>>());
        }
        client.ok(&["SET", "user:\n\x1b[2J\"", &"v".repeat(700_000)]);
        twin.wait_for_offset_of(&server);
        twin.ok(&["REPLICAOF", "NO", "ONE"]);
        client.ok(&["FLUSHALL"]);
        client.ok(&["SET", "after", "1"]);
        archive.stop();

        let log = archive.ok("archive log", &["--keys", "user:*"]);
        let lines: Vec<Vec<&str>> = log.lines().map(|line| line.splitn(3, ' ').collect()).collect();
        let long = format!(r#"db3 "SET" "user:\n\x1b[2J\"" "{}"...(700000 bytes)"#, "v".repeat(128));
        assert_eq!(
            lines.iter().map(|line| line[2]).collect::<Vec<_>>(),
            [r#"db3 "INCR" "user:1""#, &long, r#"db3 "FLUSHALL""#]
        );
        assert_eq!(archive.ok("archive log", &["--command", "flushall,flushdb"]), format!("{}\n", lines[2].join(" ")));
        assert_eq!(archive.ok("archive log", &["--from", &time(now_ms())]), "");
        assert_same(&archive.restored(&["--before", lines[2][1]]), &twin);
        assert_same(&archive.restored(&[]), &server);

        // The offset of a write in a transaction is that of the transaction.
        let mut before = archive.restored(&["--before", lines[0][1]]);
        let mut client = before.client();
        client.ok(&["SELECT", "3"]);
        assert_eq!(
            (client.call(&["LLEN", "list"]).as_int(), client.call(&["EXISTS", "user:1"]).as_int()),
            (Some(1), Some(0))
        );
        before.kill();
        let (id, offset) = lines[2][1].split_once(':').unwrap();
        let inside = format!("{id}:{}", offset.parse::<u64>().unwrap() + 1);
        assert!(archive.fails("restore", &["--before", &inside, "--dry-run"]).contains("no write begins at"));
        assert!(archive.ok("archive verify", &[]).contains("no damage"));
    }
}

#[test]
fn a_moment_has_the_earlier_writes_and_no_later_one_and_idle_time_costs_no_object() {
    let server = ours(&["--repl-ping-replica-period", "1"]);
    let mut archive = Archive::of(&server, &[]);
    server.ok(&["SET", "early", "1"]);
    archive.wait_for_key("early");
    let (objects, offset) = (archive.objects("stream"), server.number("master_repl_offset"));
    let (idle_from, moment) = (now_ms(), now_ms() + 1000);
    wait_until(PATIENCE, || now_ms() > idle_from + 2500 && server.number("master_repl_offset") > offset);
    assert_eq!(archive.objects("stream"), objects);
    let refusal = archive.fails("restore", &["--to", &time(moment), "--dry-run"]);
    assert!(refusal.contains("its last moment is"), "{refusal}");
    server.ok(&["SET", "late", "1"]);
    archive.stop();
    let restored = archive.restored(&["--to", &time(moment)]);
    assert_eq!((restored.int(&["EXISTS", "early"]), restored.int(&["EXISTS", "late"])), (1, 0));
    assert!(archive.fails("restore", &["--to", "1000000000", "--dry-run"]).contains("its first moment is"));
}

#[test]
fn a_write_in_a_gap_is_marked_and_times_to_live_count_from_the_gap_s_beginning() {
    let mut server = ours(&[]);
    let mut archive = Archive::of(&server, &[]);
    archive.stop();
    // The FLUSHALL deletes the key long before its expiry, which is over when the archiver returns.
    let mut client = server.client();
    for line in ["MULTI", "SET grüße\u{202e} 1 PX 1000", "EXEC", "FLUSHALL"] {
        client.call(&line.split(' ').collect::<Vec<_>>());
    }
    let flushed_ms = now_ms();
    wait_until(PATIENCE, || now_ms() > flushed_ms + 1100);
    archive.restart();
    archive.expect_log("Following");
    archive.stop();
    let log = archive.ok("archive log", &["--from", &time(flushed_ms), "--to", &time(flushed_ms)]);
    assert!(log.starts_with('~') && log.contains(r#""grüße\xe2\x80\xae""#), "{log}");
    let offset = log.lines().find(|line| line.contains("FLUSHALL")).unwrap().split(' ').nth(1).unwrap();
    let printed = archive.ok("restore", &["--before", offset, "--into", &archive.folder.file("restored")]);
    assert!(printed.contains("is in a gap") && printed.contains("expired since"), "{printed}");

    let is_late = |path: &std::path::PathBuf| path.extension().is_some_and(|extension| extension == "late");
    let objects = archive.objects("stream");
    objects.iter().rev().take_while(|path| !is_late(path)).for_each(|path| std::fs::remove_file(path).unwrap());
    let list = archive.ok("archive list", &[]);
    assert!(list.lines().nth_back(2).unwrap().contains("gap of"), "{list}");
    assert!(archive.fails("archive log", &["--from", "2000", "--to", "1000"]).contains("is later than"));
    assert!(archive.fails("restore", &["--to", &flushed_ms.to_string(), "--dry-run"]).contains("Give seconds"));

    archive.restart();
    archive.expect_log("Following");
    server.kill();
    server.restart();
    archive.expect_log("has a history that is unrelated");
}

#[test]
fn merges_new_bases_and_retention_keep_the_archive_small_and_whole() {
    let server = ours(&[]);
    let mut archive = Archive::of(&server, &["--base-every", "2s", "--merge-every", "3s", "--keep", "2s"]);
    let first_base = archive.objects("base").remove(0);
    let is_tidied = || {
        server.int(&["RPUSH", "list", "x"]);
        std::thread::sleep(std::time::Duration::from_millis(50));
        !first_base.exists() && archive.log().lines().any(|line| line.contains("Merged") && !line.contains("Merged 0"))
    };
    assert!(holds_within(PATIENCE, is_tidied), "{}", archive.log());
    archive.stop();
    archive.ok("archive verify", &[]);
    assert_same(&archive.restored(&[]), &server);
}

#[test]
fn another_servers_archive_is_refused_unless_the_flag_accepts_it() {
    let (first, second) = (ours(&[]), ours(&[]));
    first.ok(&["SET", "whose", "first"]);
    second.ok(&["SET", "whose", "second"]);
    let mut archive = Archive::of(&first, &[]);
    archive.stop();
    let moment = archive.spans()[0].1;
    archive.start(&address(&second), &[]);
    assert!(!archive.wait_for_end() && archive.log().contains("--accept-new-history"), "{}", archive.log());
    assert_eq!(second.number("sync_full"), 0);
    archive.start(&address(&second), &["--accept-new-history"]);
    archive.expect_log("Following");
    archive.stop();
    assert!(archive.ok("archive list", &[]).contains("a new base follows"));
    assert_eq!(archive.restored(&[]).text(&["GET", "whose"]), "second");
    assert_eq!(archive.restored(&["--to", &time(moment)]).text(&["GET", "whose"]), "first");
}

#[test]
fn a_moment_of_two_chains_is_restored_only_after_a_choice() {
    let servers = [ours(&[]), ours(&[])];
    let mut archive = Archive::of(&servers[0], &[]);
    let mut other = Archive::new();
    other.dest = archive.dest.clone();
    other.start(&address(&servers[1]), &["--accept-new-history"]);
    other.expect_log("Following");
    for (server, key) in servers.iter().zip(["zero", "one"]) {
        server.ok(&["SET", key, "1"]);
        archive.wait_for_key(key);
    }
    let moment = time(now_ms());
    archive.stop();
    other.stop();
    let (refusal, id) = (archive.fails("restore", &["--to", &moment, "--dry-run"]), servers[1].info("master_replid"));
    assert!(refusal.contains(&format!("--chain {}", &id[..8])), "{refusal}");
    assert_same(&archive.restored(&["--to", &moment, "--chain", &id[..8]]), &servers[1]);
}

#[test]
fn passwords_and_keys_reach_neither_the_log_nor_the_list_of_processes() {
    let server = ours(&["--requirepass", "s3cret-one"]);
    server.ok(&[
        "ACL",
        "SETUSER",
        "archiver",
        "on",
        ">s3cret-two",
        "+ping",
        "+info",
        "+psync",
        "+replconf",
        "+cluster|nodes",
    ]);
    let mut archive = Archive::new();
    archive.start(&format!("redis://archiver:s3cret-two@{}", address(&server)), &[]);
    archive.expect_log("Following");
    let shown = std::fs::read_to_string(format!("/proc/{}/cmdline", archive.pid())).unwrap();
    assert!(shown.starts_with("rekindle archive run") && !shown.contains("s3cret"), "{shown}");
    server.ok(&["SET", "key", "1"]);
    archive.wait_for_key("key");
    let mut said = archive.log();
    archive.start(&address(&server), &["--pass", "s3cret-wrong"]);
    assert!(!archive.wait_for_end() && archive.log().contains("refuses the user or the password"), "{}", archive.log());
    said += &archive.log();
    server.ok(&["ACL", "SETUSER", "archiver", "-psync"]);
    archive.start(&format!("redis://archiver:s3cret-two@{}", address(&server)), &[]);
    assert!(!archive.wait_for_end() && archive.log().contains("+psync"), "{}", archive.log());

    let endpoint = format!("127.0.0.1:{}", crate::support::free_port());
    archive.dest = "s3://bucket/prefix".into();
    assert!(
        archive.fails("archive list", &["--endpoint", &format!("http://{endpoint}")]).contains("AWS_ACCESS_KEY_ID")
    );
    archive.env = vec![("AWS_ACCESS_KEY_ID", "id".into()), ("AWS_SECRET_ACCESS_KEY", "s3cret-key".into())];
    said += &archive.fails("archive list", &["--endpoint", &format!("http://id:s3cret@{endpoint}")]);
    said += &archive.fails("archive list", &["--endpoint", &format!("http://{endpoint}")]);
    archive.dest = "s3://id:s3cret@bucket".into();
    said += &archive.fails("archive list", &["--endpoint", &format!("http://{endpoint}")]);
    assert!(said.contains("Connection refused") && !said.contains("s3cret"), "{said}");
}

#[test]
fn a_renamed_command_is_reported_costs_only_the_moments_until_the_next_base_and_can_be_named() {
    for product in products() {
        let server = Server::start(product, &["--rename-command", "INCR", "bump"]);
        let mut archive = Archive::of(&server, &[]);
        server.ok(&["SET", "early", "1"]);
        archive.wait_for_key("early");
        server.int(&["bump", "counter"]);
        archive.expect_log("a command that Rekindle does not know");
        wait_until(PATIENCE, || {
            archive.objects("base").len() == 2 && archive.log().matches("Stored a base").count() == 2
        });
        server.ok(&["SET", "late", "1"]);
        archive.wait_for_key("late");
        assert_eq!(archive.restored(&[]).text(&["GET", "counter"]), "1");

        // No further base follows within the hour.
        server.int(&["bump", "counter"]);
        archive.stop();
        assert!(archive.ok("archive list", &[]).contains("need --rename-command") && !archive.log().contains("bump"));
        let said = archive.fails("archive verify", &[]);
        let restored =
            archive.restored(&["--to", said.split("still reachable: ").nth(1).unwrap().lines().next().unwrap()]);
        assert_eq!((restored.text(&["GET", "counter"]), restored.int(&["DBSIZE"])), ("1".into(), 3), "{said}");
        let renamed = ["--rename-command", "INCR", "bump"];
        archive.ok("archive verify", &renamed);
        assert_eq!(archive.restored(&renamed).text(&["GET", "counter"]), "2");
    }
}

#[test]
fn verify_prints_the_warnings_of_a_restore() {
    let mut server = ours(&[]);
    let mut archive = Archive::of(&server, &[]);
    server.kill();
    server.restart();
    wait_until(PATIENCE, || archive.log().matches("Following").count() == 2);
    archive.stop();
    let plan = archive.ok("restore", &["--dry-run"]);
    let warning = plan.lines().find(|line| line.starts_with("Warning: ")).unwrap();
    assert!(archive.ok("archive verify", &[]).contains(warning));
}
