//! Buckets that are busy, slow, full or strict.

use super::bucket::{Bucket, Objects, Verdict};
use super::{Archive, address};
use crate::support::data::{Random, assert_same};
use crate::support::{PATIENCE, Server, ours, wait_until};
use std::sync::atomic::{AtomicUsize, Ordering};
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
    archive.wait_for_log("Following");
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
    archive.wait_for_log("Merged");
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
