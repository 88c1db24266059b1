//! Damaged objects, a store that goes away, and servers that send what they must not.

use super::{Archive, address};
use crate::support::data::{Random, assert_same};
use crate::support::{Client, PATIENCE, free_port, holds_within, ours, wait_until};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

#[test]
fn a_missing_truncated_or_altered_object_is_named_with_the_moment_that_is_still_reachable() {
    let server = ours(&[]);
    let mut archive = Archive::of(&server, &[]);
    let mut victim = None;
    for key in ["one", "two", "three"] {
        server.ok(&["SET", key, "1"]);
        archive.wait_for_key(key);
        victim = victim.or(archive.objects("stream").pop().filter(|_| key == "two"));
    }
    archive.stop();
    let victim = victim.unwrap();
    let (whole, name) = (fs::read(&victim).unwrap(), victim.file_name().unwrap().to_str().unwrap());
    let fields: Vec<&str> = name.split(['-', '.']).collect();
    let mut altered = whole.clone();
    altered[20] ^= 1;
    let other = fs::read(archive.objects("stream").pop().unwrap()).unwrap();
    for (bytes, words) in [
        (None, format!("bytes {} to {} of chain {} is missing", fields[4], fields[5], &fields[3][..8])),
        (Some(&whole[..whole.len() - 1]), format!("{name} is truncated")),
        (Some(&altered[..]), format!("{name} is altered")),
        (Some(&other[..]), format!("{name} is altered")),
    ] {
        bytes.map_or_else(|| fs::remove_file(&victim), |bytes| fs::write(&victim, bytes)).unwrap();
        let into = archive.folder.file("restored");
        let said = [
            archive.fails("archive verify", &[]),
            archive.fails("archive log", &[]),
            archive.fails("restore", &["--into", &into]),
        ];
        assert!(said.iter().all(|text| text.contains(&words)), "{words}: {said:#?}");
        assert!(!fs::exists(format!("{into}/dump.rdb")).unwrap());
        let moment = said[2].split("--to ").nth(1).unwrap().split_whitespace().next().unwrap();
        assert!(said[0].contains(moment), "{said:#?}");
        let restored = archive.restored(&["--to", moment]);
        assert_eq!((restored.int(&["EXISTS", "one"]), restored.int(&["DBSIZE"])), (1, 1));
    }
    fs::write(&victim, &whole).unwrap();
    archive.ok("archive verify", &[]);
    let base = archive.objects("base").remove(0);
    fs::write(&base, b"").unwrap();
    let said = archive.fails("restore", &["--into", &archive.folder.file("restored")]);
    assert!(said.contains(base.file_name().unwrap().to_str().unwrap()) && said.contains("No earlier moment"), "{said}");
}

#[test]
fn writes_wait_in_the_spool_through_an_outage_and_a_kill_and_a_full_spool_leaves_a_gap() {
    let server = ours(&["--repl-backlog-size", "16kb"]);
    let mut archive = Archive::of(&server, &["--spool-size", "1mb"]);
    let (dest, away, mut random) = (archive.dest.clone(), archive.folder.file("away"), Random::new(1));
    let mut noise = |len: usize| (0..len).map(|_| char::from(33 + random.below(90) as u8)).collect::<String>();
    fs::rename(&dest, &away).unwrap();
    // It is longer than the server's backlog, so only the spool has it.
    server.ok(&["SET", "spooled", &noise(100_000)]);
    let spooled_bytes = || {
        let spool = fs::read_dir(archive.folder.path())
            .unwrap()
            .flatten()
            .find(|entry| entry.file_name().to_string_lossy().contains("spool"));
        let objects = fs::read_dir(spool.unwrap().path())
            .unwrap()
            .flatten()
            .filter(|entry| entry.file_name().to_string_lossy().contains("stream"));
        objects.map(|entry| entry.metadata().unwrap().len()).sum::<u64>()
    };
    wait_until(PATIENCE, || spooled_bytes() > 50_000);
    archive.expect_log("the store does not exist");
    archive.restart();
    assert!(!archive.wait_for_end() && archive.log().contains("Mount its volume"), "{}", archive.log());
    fs::remove_dir_all(&dest).unwrap();
    fs::rename(&away, &dest).unwrap();
    archive.restart();
    archive.wait_for_key("spooled");
    archive.expect_log("Following");
    assert_eq!(server.number("sync_full"), 1);

    fs::rename(&dest, &away).unwrap();
    let is_full = || {
        server.int(&["RPUSH", "noise", &noise(100_000)]);
        std::thread::sleep(std::time::Duration::from_millis(100));
        archive.log().contains("the spool") && archive.log().lines().any(|line| line.contains("--spool-size"))
    };
    assert!(holds_within(PATIENCE, is_full), "{}", archive.log());
    server.ok(&["SET", "lost", &noise(300_000)]);
    server.ok(&["SET", "lost", &noise(300_000)]);
    fs::rename(&away, &dest).unwrap();
    archive.expect_log("Stored a base");
    archive.stop();
    let list = archive.ok("archive list", &[]);
    assert!(list.contains("a new base follows"), "{list}");
    archive.ok("archive verify", &[]);
    assert_same(&archive.restored(&[]), &server);
}

#[test]
fn an_archiver_whose_objects_were_deleted_takes_a_new_base() {
    let server = ours(&[]);
    let mut archive = Archive::of(&server, &["--merge-every", "1s"]);
    server.ok(&["SET", "key", "1"]);
    archive.wait_for_key("key");
    fs::remove_file(archive.objects("base").remove(0)).unwrap();
    archive.expect_log("The store has lost objects");
    wait_until(PATIENCE, || !archive.objects("base").is_empty());
    archive.stop();
    assert_same(&archive.restored(&[]), &server);
}

#[test]
fn after_a_full_sync_the_new_base_is_the_latest_data_and_the_old_chain_keeps_the_lost_writes() {
    let mut server = ours(&[]);
    server.ok(&["SET", "saved", "1"]);
    server.ok(&["SAVE"]);
    let mut archive = Archive::of(&server, &[]);
    server.ok(&["SET", "lost", "1"]);
    archive.wait_for_key("lost");
    let old_chain = server.info("master_replid");
    server.kill();
    server.restart();
    wait_until(PATIENCE, || archive.objects("base").len() == 2);
    archive.kill();
    assert_same(&archive.restored(&[]), &server);
    let plan = archive.ok("restore", &["--dry-run"]);
    assert!(plan.contains(&format!("--chain {} restores that one", &old_chain[..8])), "{plan}");
    assert!(archive.ok("restore", &["--dry-run", "--chain", &old_chain]).contains("This data is from that chain"));
    assert_eq!(archive.restored(&["--chain", &old_chain]).int(&["EXISTS", "saved", "lost"]), 2);
}

#[test]
fn a_snapshot_that_is_cut_short_or_damaged_never_becomes_a_base() {
    let (id, port) = ("a".repeat(40), free_port());
    let listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let real = ours(&[]);
    real.ok(&["SAVE"]);
    let mut rdb = fs::read(real.folder.file("dump.rdb")).unwrap();
    rdb[12] ^= 1;
    let answers = [
        ([format!("${}\r\n", rdb.len()).as_bytes(), &rdb].concat(), "does not match its own checksum"),
        (b"$4611686018427387904\r\nREDIS0011".to_vec(), "closed the connection"),
        (b"$12\r\nhello, world".to_vec(), "no RDB file"),
    ];
    let next = std::sync::Arc::new(std::sync::Mutex::new(Vec::new()));
    let snapshot = next.clone();
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let (mut writer, mut client, id, snapshot) =
                (socket.try_clone().unwrap(), Client::over(socket), id.clone(), snapshot.clone());
            std::thread::spawn(move || {
                while let Ok(request) = client.try_reply() {
                    let info = format!("role:master\r\nmaster_replid:{id}\r\nmaster_repl_offset:0\r\n");
                    let _ = match request.elements()[0].as_bytes().unwrap() {
                        b"INFO" => write!(writer, "${}\r\n{info}\r\n", info.len()),
                        b"PSYNC" => {
                            return drop(writer.write_all(
                                &[format!("+FULLRESYNC {id} 0\r\n").as_bytes(), &snapshot.lock().unwrap()].concat(),
                            ));
                        }
                        _ => writer.write_all(b"+OK\r\n"),
                    };
                }
            });
        }
    });
    for (bytes, cause) in answers {
        *next.lock().unwrap() = bytes;
        let mut archive = Archive::new();
        archive.start(&format!("127.0.0.1:{port}"), &[]);
        archive.expect_log(cause);
        assert!(archive.objects("base").is_empty());
        assert!(archive.fails("archive verify", &[]).contains("no moment"));
    }
}

#[test]
fn a_spool_serves_one_archiver_and_one_destination() {
    let server = ours(&[]);
    let (mut first, mut second) = (Archive::new(), Archive::new());
    let spool = first.folder.file("spool");
    first.start(&address(&server), &["--spool", &spool]);
    first.expect_log("Following");
    second.start(&address(&server), &["--spool", &spool]);
    assert!(!second.wait_for_end() && second.log().contains("another archiver uses it"), "{}", second.log());
    fs::remove_dir_all(&first.dest).unwrap();
    server.ok(&["SET", "key", "1"]);
    first.expect_log("Writes wait in the spool");
    first.kill();
    second.restart();
    assert!(!second.wait_for_end() && second.log().contains("it holds objects for"), "{}", second.log());
}

#[test]
fn the_length_that_a_store_announces_decides_no_allocation() {
    let listener = TcpListener::bind(("127.0.0.1", free_port())).unwrap();
    listener.set_nonblocking(true).unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let key = format!("p/stream/1700000000000-1700000000010-server-{}-0-10.timely", "a".repeat(40));
    let list = format!(
        "<ListBucketResult><Contents><Key>{key}</Key><Size>300</Size><LastModified>2023-11-14T22:13:20Z</LastModified></Contents></ListBucketResult>"
    );
    let mut archive = Archive::new();
    archive.dest = "s3://bucket/p".into();
    archive.env = vec![("AWS_ACCESS_KEY_ID", "key".into()), ("AWS_SECRET_ACCESS_KEY", "secret".into())];
    let said = std::thread::scope(|scope| {
        let verify = scope.spawn(|| archive.fails("archive verify", &["--endpoint", &endpoint]));
        let mut open = Vec::new();
        wait_until(PATIENCE, || {
            if let Ok((mut client, _)) = listener.accept() {
                let head: Vec<String> =
                    BufReader::new(&client).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
                let is_listing = head.first().is_some_and(|line| line.contains("list-type"));
                let (len, body) = if is_listing { (list.len(), list.clone()) } else { (1 << 50, "x".repeat(50_000)) };
                let _ = write!(client, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {len}\r\n\r\n{body}");
                open.push(client);
            }
            verify.is_finished()
        });
        verify.join().unwrap()
    });
    assert!(said.contains(&format!("{} is", &key[2..])), "{said}");
}
