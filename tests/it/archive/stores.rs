//! Buckets that are busy, slow, full or strict.

use super::bucket::{Bucket, Objects, Verdict};
use super::{Archive, address};
use crate::support::data::{Random, assert_same};
use crate::support::faulty_disk::FaultyDisk;
use crate::support::signals::{freeze, is_frozen, thaw};
use crate::support::{PATIENCE, Product, Server, free_port, ours, wait_until};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

/// Text that hardly compresses.
fn noise(seed: u64, len: usize) -> String {
    let mut random = Random::new(seed);
    (0..len).map(|_| char::from(33 + random.below(90) as u8)).collect()
}

fn archive_of(bucket: &Bucket, server: &Server, options: &[&str]) -> Archive {
    let mut archive = bucket.archive();
    archive.start(&address(server), options);
    archive.expect_log("Following");
    archive
}

#[test]
fn a_restore_outlasts_a_busy_store_and_resumes_a_download_that_breaks_again_and_again() {
    let (bucket, server) = (Bucket::start(), ours(&[]));
    server.ok(&["SET", "noise", &noise(1, 200_000)]);
    let mut archive = archive_of(&bucket, &server, &[]);
    server.ok(&["SET", "key", "1"]);
    archive.stop();
    let (began, starts) = (OnceLock::new(), Arc::new(Mutex::new(Vec::new())));
    let noted = starts.clone();
    bucket.set_rule(move |request, _| {
        if began.get_or_init(Instant::now).elapsed() < Duration::from_secs(3) {
            return Verdict::Refuse(503, "SlowDown");
        }
        let mut starts = noted.lock().unwrap();
        starts.extend(request.key.ends_with(".base").then(|| request.headers.contains_key("range")));
        // The library itself resumes three times.
        if request.key.ends_with(".base") && starts.len() <= 6 { Verdict::BreakOff } else { Verdict::Serve }
    });
    assert_same(&archive.restored(&[]), &server);
    assert_eq!(*starts.lock().unwrap(), [false, true, true, true, true, true, true]);
    bucket.set_rule(|_, _| Verdict::Refuse(400, "InvalidRequest"));
    assert!(archive.fails("archive list", &[]).contains("InvalidRequest"));
}

#[test]
fn a_restore_beside_a_long_round_of_merges_finds_no_damage() {
    let (bucket, server) = (Bucket::start(), ours(&[]));
    let mut archive = archive_of(&bucket, &server, &[]);
    wait_until(3 * PATIENCE, || {
        std::thread::sleep(Duration::from_millis(100));
        server.int(&["RPUSH", "list", "x"]);
        bucket.keys("stream").len() >= 28
    });
    archive.stop();
    let before = bucket.objects().clone();
    archive.start(&address(&server), &["--merge-every", "2s"]);
    archive.expect_log("Merged");
    archive.stop();
    let after = std::mem::replace(&mut *bucket.objects(), before.clone());
    // The merges happen again, one at a time, each just when the restore asks for one of its inputs.
    let times = |key: &str| (key[9..22].to_owned(), key[23..36].to_owned());
    let outputs: Objects =
        after.into_iter().filter(|(key, _)| key.contains("/stream/") && !before.contains_key(key)).collect();
    let merges = Arc::new(AtomicUsize::new(0));
    let (counted, is_due) = (merges.clone(), Mutex::new(false));
    bucket.set_rule(move |request, objects| {
        let (mut objects, mut is_due) = (objects.lock().unwrap(), is_due.lock().unwrap());
        *is_due |= request.key.ends_with(".base");
        let covers = |output: &str, key: &str| {
            key.contains("/stream/") && times(output).0 <= times(key).0 && times(key).1 <= times(output).1
        };
        let next = outputs.iter().find(|(output, _)| !objects.contains_key(*output));
        if let Some((output, bytes)) = next.filter(|(output, _)| *is_due && covers(output, &request.key)) {
            objects.retain(|key, _| !covers(output, key));
            objects.insert(output.clone(), bytes.clone());
            counted.fetch_add(1, Ordering::Relaxed);
            *is_due = false;
        }
        Verdict::Serve
    });
    assert_same(&archive.restored(&[]), &server);
    assert!(merges.load(Ordering::Relaxed) > 8, "{merges:?}");
}

#[test]
fn a_bucket_with_object_lock_encryption_foreign_keys_and_no_bulk_deletion_is_archived() {
    let (bucket, server) = (Bucket::start(), ours(&[]));
    for key in ["p//report.csv", "p/base//x", "p/stream/../y", "p/bell&#x7;"] {
        bucket.objects().insert(key.into(), Vec::new());
    }
    bucket.set_rule(|request, _| {
        let header = |name: &str| request.headers.get(name).map_or("", String::as_str);
        let is_encrypted = header("x-amz-server-side-encryption") == "aws:kms"
            && header("x-amz-server-side-encryption-aws-kms-key-id") == "alias/backups";
        match request.method.as_str() {
            "PUT" if header("content-md5").len() != 24 => Verdict::Refuse(400, "InvalidRequest"),
            "PUT" if !is_encrypted => Verdict::Refuse(403, "AccessDenied"),
            "POST" if request.query.contains_key("delete") => Verdict::Refuse(501, "NotImplemented"),
            _ => Verdict::Serve,
        }
    });
    let mut archive = bucket.archive();
    archive.start(&address(&server), &["--sse", "AES256"]);
    assert!(!archive.wait_for_end() && archive.log().contains("AccessDenied"), "{}", archive.log());
    let options = ["--sse-kms-key-id", "alias/backups", "--base-every", "1s", "--merge-every", "1s", "--keep", "1s"];
    let mut archive = archive_of(&bucket, &server, &options);
    let first_base = bucket.keys("base").pop().unwrap();
    wait_until(PATIENCE, || {
        std::thread::sleep(Duration::from_millis(100));
        server.int(&["RPUSH", "list", "x"]);
        !bucket.objects().contains_key(&first_base)
    });
    archive.stop();
    assert_same(&archive.restored(&[]), &server);
    assert!(bucket.objects().contains_key("p/base//x"));
}

#[test]
fn requests_over_https_go_to_the_proxy_unless_their_host_is_excepted() {
    let (proxy, store) = (TcpListener::bind(("127.0.0.1", free_port())).unwrap(), format!("127.0.0.1:{}", free_port()));
    let mut archive = Bucket::start().archive();
    archive.env[0].1 = format!("https://{store}");
    archive.env.push(("HTTPS_PROXY", format!("http://Aladdin:open%20sesame@{}", proxy.local_addr().unwrap())));
    proxy.set_nonblocking(true).unwrap();
    let heads = |archive: &Archive| {
        std::thread::scope(|scope| {
            let (list, mut heads) = (scope.spawn(|| archive.fails("archive list", &[])), String::new());
            wait_until(PATIENCE, || {
                if let Ok((mut client, _)) = proxy.accept() {
                    heads.extend(
                        BufReader::new(&client).lines().map_while(Result::ok).take_while(|line| !line.is_empty()),
                    );
                    let _ = client.write_all(b"HTTP/1.1 502 Bad Gateway\r\n\r\n");
                }
                list.is_finished()
            });
            assert!(!list.join().unwrap().contains("sesame"));
            heads
        })
    };
    // The login is the example of RFC 7617.
    let head = heads(&archive);
    assert!(head.starts_with(&format!("CONNECT {store} ")) && head.contains("QWxhZGRpbjpvcGVuIHNlc2FtZQ=="), "{head}");
    archive.env.push(("NO_PROXY", "127.0.0.1".into()));
    assert_eq!(heads(&archive), "");
}

#[test]
#[ignore = "nightly: waits for 17 seconds"]
fn a_multipart_upload_may_be_completed_in_silence() {
    let (bucket, server) = (Bucket::start(), ours(&["--rdbcompression", "no"]));
    let value = noise(1, 4 << 20);
    (0..6).for_each(|number| server.ok(&["SET", &format!("noise:{number}"), &value]));
    let completions = Arc::new(AtomicUsize::new(0));
    let counted = completions.clone();
    bucket.set_rule(move |request, _| {
        if request.method == "POST" && request.query.contains_key("uploadId") {
            counted.fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(Duration::from_secs(17));
        }
        Verdict::Serve
    });
    let mut archive = bucket.archive();
    archive.start(&address(&server), &[]);
    wait_until(4 * PATIENCE, || archive.log().contains("Stored a base"));
    assert_eq!(completions.load(Ordering::Relaxed), 1);
    archive.stop();
    archive.ok("archive verify", &[]);
}

#[test]
fn retention_makes_room_in_a_full_store_that_refuses_the_merges() {
    let (bucket, server) = (Bucket::start(), ours(&[]));
    let mut archive = archive_of(&bucket, &server, &["--base-every", "1s"]);
    wait_until(PATIENCE, || {
        std::thread::sleep(Duration::from_millis(100));
        server.int(&["RPUSH", "list", "x"]);
        bucket.keys("stream").len() >= 6 && bucket.keys("base").len() >= 3
    });
    archive.stop();
    let first_base = bucket.keys("base").remove(0);
    bucket.set_rule(move |request, objects| match request.method.as_str() {
        "PUT" if objects.lock().unwrap().contains_key(&first_base) => Verdict::Refuse(507, "XMinioStorageFull"),
        _ => Verdict::Serve,
    });
    server.ok(&["SET", "waiting", "1"]);
    archive.start(&address(&server), &["--merge-every", "3s", "--keep", "1s"]);
    archive.expect_log("unfinished, because the store is full");
    archive.wait_for_key("waiting");
    archive.stop();
    assert_same(&archive.restored(&[]), &server);
}

/// Holds each upload of a base back until the first counter has reached its number. The second one counts the uploads.
fn stall_bases(bucket: &Bucket) -> (Arc<AtomicUsize>, Arc<AtomicUsize>) {
    let released = Arc::new(AtomicUsize::new(0));
    let uploads = Arc::new(AtomicUsize::new(0));

    let last_released = released.clone();
    let counted = uploads.clone();
    bucket.set_rule(move |request, _| {
        if request.method != "GET" && request.key.contains("/base/") {
            let number = counted.fetch_add(1, Ordering::Relaxed) + 1;
            crate::support::holds_within(PATIENCE, || last_released.load(Ordering::Relaxed) >= number);
        }
        Verdict::Serve
    });
    (released, uploads)
}

/// Writes far more than an output limit of 4 MB and the sockets' buffers, as fast as the archiver reads.
///
/// The archiver is frozen at first, as on a busy machine. If the writes did not wait for it, the server would cut it
/// off, and the next base would begin a new chain in place of renewing the old one.
fn write_far_beyond_the_output_limit(server: &Server, archive: &Archive) {
    let value = "x".repeat(1 << 20);
    freeze(archive.pid());

    for _ in 0..24 {
        server.ok(&["SET", "key", &value]);
        wait_until(PATIENCE, || {
            // `omem` of `CLIENT LIST` would not do: Rekindle leaves out what still waits in the replication log.
            let is_behind = server.number("mem_total_replication_buffers") >= 2 << 20;
            if is_behind && is_frozen(archive.pid()) {
                thaw(archive.pid());
            }
            !is_behind
        });
    }

    thaw(archive.pid());
    assert!(!server.log().contains("output buffer limits"), "the server has cut the archiver off");
}

#[test]
fn a_busy_server_gets_its_bases_although_the_store_is_slower_than_its_output_limit_allows() {
    for product in crate::support::products() {
        let (bucket, server) = (Bucket::start(), Server::start(product, &["--repl-backlog-size", "16kb"]));
        server.ok(&["CONFIG", "SET", "client-output-buffer-limit", "replica 4mb 0 0", "repl-diskless-sync-delay", "0"]);
        if product == Product::Ours {
            // With its log on the disk, the server would forgive a lag beyond the limit for some seconds.
            server.ok(&["CONFIG", "SET", "repl-backlog-disk-size", "1"]);
        }

        let (released, uploads) = stall_bases(&bucket);
        let mut archive = bucket.archive();
        archive.start(&address(&server), &["--base-every", "2s"]);
        for stored in [1, 2] {
            wait_until(PATIENCE, || uploads.load(Ordering::Relaxed) == stored);
            write_far_beyond_the_output_limit(&server, &archive);
            if product == Product::Ours && stored == 2 {
                // The server has this field only once the archiver has told it of the first base.
                wait_until(PATIENCE, || server.info("archive_base_overdue_ms").parse().is_ok_and(|ms: u64| ms > 0));
                assert!(server.number("archive_base_age_ms") >= 2000);
            }
            // The second base may be due already, and must stay held back when the first one passes.
            released.store(if stored == 1 { 1 } else { usize::MAX }, Ordering::Relaxed);
            wait_until(PATIENCE, || bucket.keys("base").len() >= stored);
        }
        archive.stop();
        assert!(
            !archive.log().contains("Not following") && !archive.log().contains("has to wait"),
            "{}",
            archive.log()
        );
        assert_same(&archive.restored(&[]), &server);
    }
}

#[test]
fn a_base_of_any_size_passes_through_a_small_spool() {
    // It fits, it ends while its upload catches up, and most of it goes straight to the store.
    for len in [100_000, 3_800_000, 6_000_000] {
        let server = ours(&["--rdbcompression", "no"]);
        server.ok(&["SET", "noise", &noise(1, len)]);
        let mut archive = Archive::of(&server, &["--spool-size", "7mb"]);
        archive.stop();
        assert_same(&archive.restored(&[]), &server);
    }
}

#[test]
#[ignore = "nightly: waits for a minute"]
fn a_restore_waits_for_a_slow_listing() {
    let (bucket, server) = (Bucket::start(), ours(&[]));
    server.ok(&["SET", "key", "1"]);
    let mut archive = archive_of(&bucket, &server, &[]);
    archive.stop();

    let is_first = AtomicBool::new(true);
    bucket.set_rule(move |_, _| {
        if is_first.swap(false, Ordering::Relaxed) {
            std::thread::sleep(Duration::from_secs(62));
        }
        Verdict::Serve
    });
    let said = archive.ok("restore", &["--dry-run"]);
    assert!(said.contains("slow to list"), "{said}");
}

#[test]
fn a_signal_ends_the_wait_for_the_first_listing() {
    let (bucket, server) = (Bucket::start(), ours(&[]));
    let is_listing = Arc::new(AtomicBool::new(false));
    let flag = is_listing.clone();
    bucket.set_rule(move |_, _| {
        flag.store(true, Ordering::Relaxed);
        crate::support::holds_within(2 * PATIENCE, || !flag.load(Ordering::Relaxed));
        Verdict::Serve
    });

    let mut archive = bucket.archive();
    archive.start(&address(&server), &[]);
    wait_until(PATIENCE, || is_listing.load(Ordering::Relaxed));
    archive.stop();
    assert!(archive.log().contains("before the stop"), "{}", archive.log());
    is_listing.store(false, Ordering::Relaxed);
}

#[test]
fn words_in_the_prefix_or_in_a_proxys_page_do_not_end_the_wait_for_a_store() {
    let server = ours(&[]);
    let outages = [("redirects", ""), ("p", "<html>No redirect. Upstream status code: 403</html>")];
    for (prefix, page) in outages {
        let bucket = Bucket::start();
        bucket.set_rule(|_, _| Verdict::Answer(502, page.into()));
        let mut archive = bucket.archive();
        archive.dest = format!("s3://bucket/{prefix}");
        archive.start(&address(&server), &[]);
        archive.expect_log("Waiting to start: the store is unavailable");
    }
}

#[test]
fn a_bucket_in_another_region_ends_the_start() {
    let (bucket, server) = (Bucket::start(), ours(&[]));
    bucket.set_rule(|_, _| Verdict::Refuse(301, "PermanentRedirect"));
    let mut archive = bucket.archive();
    archive.start(&address(&server), &[]);
    assert!(!archive.wait_for_end() && archive.log().contains("configured region"), "{}", archive.log());
}

#[test]
#[ignore = "nightly: stores 20 MB"]
fn a_prefix_with_the_name_of_an_error_takes_multipart_uploads_and_bulk_deletions() {
    let (bucket, server) = (Bucket::start(), ours(&["--rdbcompression", "no"]));
    let value = noise(1, 4 << 20);
    for number in 0..6 {
        server.ok(&["SET", &format!("noise:{number}"), &value]);
    }

    let mut archive = bucket.archive();
    archive.dest = "s3://bucket/SlowDown/InternalError".into();
    archive.start(&address(&server), &["--merge-every", "3s"]);
    wait_until(3 * PATIENCE, || {
        std::thread::sleep(Duration::from_millis(100));
        server.int(&["RPUSH", "list", "x"]);
        archive.log().contains("Merged")
    });
    archive.stop();
    assert!(!archive.log().contains("unavailable"), "{}", archive.log());
}

#[test]
fn a_folder_that_cannot_be_synced_is_archived() {
    let (disk, server) = (FaultyDisk::new(), ours(&[]));
    disk.set("no-directory-sync", true);
    let mut archive = Archive::new();
    archive.env = disk.env();

    archive.start(&address(&server), &[]);
    archive.expect_log("Following");
    server.ok(&["SET", "key", "1"]);
    archive.stop();
    assert_same(&archive.restored(&[]), &server);
}
