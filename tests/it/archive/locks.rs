//! Buckets that refuse to replace or delete young objects, as Google's retention policy and R2's bucket lock do.

use super::bucket::{Bucket, Lock, Verdict};
use super::{Archive, address};
use crate::support::data::assert_same;
use crate::support::{PATIENCE, Server, ours, wait_until};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const DAY: Duration = Duration::from_secs(86_400);
const GOOGLE: Lock = Lock { age: DAY, status: 403, code: "RetentionPolicyNotMet" };
const R2: Lock = Lock { age: DAY, status: 409, code: "ObjectLockedByBucketPolicy" };

fn locked_bucket(lock: Lock) -> Bucket {
    let bucket = Bucket::start();
    bucket.set_lock(Some(lock));
    bucket
}

#[track_caller]
fn archive_of(bucket: &Bucket, server: &Server, options: &[&str]) -> Archive {
    let mut archive = bucket.archive();
    archive.start(&address(server), options);
    archive.expect_log("Following");
    archive
}

#[track_caller]
fn write_until(server: &Server, condition: impl Fn() -> bool) {
    wait_until(3 * PATIENCE, || {
        std::thread::sleep(Duration::from_millis(100));
        server.int(&["RPUSH", "list", "x"]);
        condition()
    });
}

/// Whether some note names the server's present history.
fn has_note_of(bucket: &Bucket, server: &Server) -> bool {
    let anchor = format!("anchor {}", server.info("master_replid"));
    bucket.objects().values().any(|bytes| String::from_utf8_lossy(bytes).contains(&anchor))
}

#[test]
fn a_locked_bucket_is_archived_although_each_first_answer_is_lost() {
    for lock in [GOOGLE, R2] {
        let (bucket, server) = (locked_bucket(lock), ours(&[]));
        let keys = Mutex::new(BTreeSet::new());
        bucket.set_rule(move |request, _| {
            let is_first = request.method == "PUT" && keys.lock().unwrap().insert(request.key.clone());
            if is_first { Verdict::LoseAnswer } else { Verdict::Serve }
        });

        server.ok(&["SET", "in-base", "1"]);
        let mut archive = archive_of(&bucket, &server, &[]);
        server.ok(&["SET", "in-stream", "1"]);
        archive.stop();
        assert_same(&archive.restored(&[]), &server);
    }
}

#[test]
fn a_key_that_cannot_write_ends_the_start_although_the_marker_is_there() {
    let (bucket, server) = (locked_bucket(GOOGLE), ours(&[]));
    let mut archive = archive_of(&bucket, &server, &[]);
    archive.stop();

    bucket.set_rule(|request, _| match request.method.as_str() {
        "GET" => Verdict::Serve,
        _ => Verdict::Refuse(403, "AccessDenied"),
    });
    archive.restart();
    assert!(!archive.wait_for_end() && archive.log().contains("AccessDenied"), "{}", archive.log());
}

#[test]
fn a_bucket_that_takes_one_write_a_second_for_a_key_gets_one_marker_and_the_last_note() {
    let (bucket, server) = (Bucket::start(), ours(&[]));
    let markers = Arc::new(AtomicUsize::new(0));
    let (counted, written) = (markers.clone(), Mutex::new(BTreeMap::<String, Instant>::new()));
    bucket.set_rule(move |request, _| {
        if request.method != "PUT" {
            return Verdict::Serve;
        }
        counted.fetch_add(usize::from(request.key == "p/rekindle-archive"), Ordering::Relaxed);

        let mut written = written.lock().unwrap();
        if written.get(&request.key).is_some_and(|at| at.elapsed() < Duration::from_secs(1)) {
            return Verdict::Refuse(429, "SlowDown");
        }
        written.insert(request.key.clone(), Instant::now());
        Verdict::Serve
    });

    archive_of(&bucket, &server, &[]).stop();
    assert_eq!(markers.load(Ordering::Relaxed), 1);
    assert_eq!(bucket.keys("probes"), [""; 0]);

    let [key] = &bucket.keys("archivers")[..] else { panic!("a run has one note") };
    let note = String::from_utf8(bucket.objects()[key].clone()).unwrap();
    let time = |name| note.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    assert_eq!(time("until "), time("written "));
}

#[test]
#[ignore = "nightly: waits until the lock of a base has ended"]
fn objects_are_deleted_when_their_lock_ends_and_what_is_left_restores() {
    for lock in [GOOGLE, R2] {
        let (bucket, server) = (locked_bucket(Lock { age: Duration::from_secs(6), ..lock }), ours(&[]));
        if lock.status == GOOGLE.status {
            bucket.set_rule(|request, _| match request.query.contains_key("delete") {
                true => Verdict::Refuse(400, "NotImplemented"),
                false => Verdict::Serve,
            });
        }

        let mut archive = archive_of(&bucket, &server, &["--base-every", "2s", "--merge-every", "2s", "--keep", "1s"]);
        wait_until(PATIENCE, || !bucket.keys("base").is_empty() && !bucket.keys("archivers").is_empty());
        let first = ["base", "archivers"].map(|folder| bucket.keys(folder).remove(0));
        write_until(&server, || first.iter().all(|key| !bucket.objects().contains_key(key)));
        archive.stop();

        let log = archive.log();
        assert!(log.contains("Some deletions wait") && !log.contains("unfinished"), "{log}");
        archive.ok("archive list", &[]);
        archive.ok("archive verify", &[]);
        assert_same(&archive.restored(&[]), &server);
    }
}

#[test]
#[ignore = "nightly: waits for several bases"]
fn verify_takes_a_deletion_that_has_stopped_halfway_for_no_damage() {
    let (bucket, server) = (Bucket::start(), ours(&[]));
    let mut archive = archive_of(&bucket, &server, &["--base-every", "4s"]);
    write_until(&server, || bucket.keys("base").len() >= 2);
    let stored = bucket.keys("stream").len();
    write_until(&server, || bucket.keys("stream").len() >= stored + 4);
    archive.stop();

    // The first segment and its base are under a hold, and retention deletes those that follow them.
    let held = bucket.keys("stream").remove(0);
    bucket.set_rule(move |request, _| {
        let is_held = request.key == held || String::from_utf8_lossy(&request.body).contains(&held);
        let is_merge = request.method == "PUT" && request.key.contains("/stream/") && request.key[9..22] < held[23..36];
        match request.method.as_str() {
            "POST" | "DELETE" if is_held => Verdict::Refuse(403, "ObjectUnderActiveHold"),
            _ if is_merge => Verdict::Refuse(400, "InvalidRequest"),
            _ => Verdict::Serve,
        }
    });
    archive.start(&address(&server), &["--merge-every", "1s", "--keep", "1s"]);
    archive.expect_log("Some deletions wait");
    archive.stop();
    archive.ok("archive verify", &[]);

    // Without a note, nothing shows that the missing segments had expired.
    bucket.objects().retain(|key, _| !key.ends_with(".note"));
    assert!(archive.fails("archive verify", &[]).contains("is missing"));
}

#[test]
#[ignore = "nightly: watches a note for eight seconds"]
fn a_copy_with_the_originals_address_is_refused_by_the_renewals_in_a_locked_bucket() {
    let bucket = locked_bucket(R2);
    assert_copy_is_refused(&bucket, bucket.archive(), bucket.archive());
    assert!(bucket.keys("archivers").len() > 1);
}

/// Runs `original` on a server, and then `second` on a copy that seems to have the same address.
fn assert_copy_is_refused(bucket: &Bucket, mut original: Archive, mut second: Archive) {
    let mut server = ours(&["--group-name", "shop"]);
    original.start(&address(&server), &["--merge-every", "1s"]);
    original.expect_log("Following");
    wait_until(PATIENCE, || !bucket.keys("base").is_empty() && has_note_of(bucket, &server));

    // The original's archiver no longer reaches a server, and keeps renewing its note.
    server.kill();
    let copy = ours(&["--group-name", "shop"]);
    let (old, new) = (address(&server), address(&copy));
    bucket.set_rule(move |request, objects| {
        if request.method == "GET"
            && request.key.ends_with(".note")
            && let Some(note) = objects.lock().unwrap().get_mut(&request.key)
        {
            *note = String::from_utf8_lossy(note).replace(&old, &new).into_bytes();
        }
        Verdict::Serve
    });

    second.start(&address(&copy), &[]);
    second.expect_log("whether it is still running");
    wait_until(2 * PATIENCE, || second.log().contains("was seen storing other servers"));
    assert!(!second.wait_for_end());
}

/// Kills the archiver and the server, and archives the server's next history with the same spool.
fn crash_in_a_locked_bucket(bucket: &Bucket, server: &mut Server) -> Archive {
    let mut archive = archive_of(bucket, server, &[]);
    wait_until(PATIENCE, || has_note_of(bucket, server));
    archive.kill();
    server.kill();

    server.restart();
    server.ok(&["SET", "in-base", "1"]);
    archive.restart();
    archive.expect_log("Following");
    wait_until(PATIENCE, || has_note_of(bucket, server));
    server.ok(&["SET", "in-stream", "1"]);
    archive.stop();
    archive
}

/// Writes the objects into a folder, for `released::archives`.
fn record_fixture(bucket: &Bucket, release: &str) {
    let into = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/fixtures/released/{release}/archive-locked"));
    for (key, bytes) in bucket.objects().iter() {
        let path = into.join(key.strip_prefix("p/").unwrap());
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, bytes).unwrap();
    }
}

#[test]
fn the_locked_note_of_a_killed_run_makes_no_rival_of_its_successor() {
    let (bucket, mut server) = (locked_bucket(GOOGLE), ours(&["--save", ""]));
    let archive = crash_in_a_locked_bucket(&bucket, &mut server);
    if let Ok(release) = std::env::var("RELEASE") {
        record_fixture(&bucket, &release);
    }

    let said = archive.ok("restore", &["--dry-run"]);
    assert!(!said.contains("different histories at once"), "{said}");
    assert_same(&archive.restored(&[]), &server);
}
