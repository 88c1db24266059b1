//! The append-only file of a primary whose stream has messages.

use super::ancestry::start_from;
use super::{FIXTURES, copy_folder, fixtures};
use crate::support::client::encoded;
use crate::support::{PATIENCE, ours, wait_until};
use std::path::Path;

/// The second message has a size that only `TTL` can wrap.
const STREAM: [[&str; 3]; 4] =
    [["PUBLISH", "news", "hello"], ["publish", "c", ""], ["SPublish", "news", "hello"], ["SET", "after", "1"]];

#[test]
#[ignore = "writes the fixtures of a release"]
fn record() {
    let release = std::env::var("RELEASE").expect("RELEASE names the folder");
    let mut primary = ours(&["--appendonly", "yes"]);
    let replica = ours(&[]);
    replica.follow(&primary);
    replica.wait_for_link();

    for command in STREAM {
        primary.call(&command);
    }
    replica.wait_for_offset_of(&primary);
    primary.shutdown(&[]);
    copy_folder(&primary.folder.path().join("appendonlydir"), &Path::new(FIXTURES).join(release).join("aof-messages"));
}

#[test]
fn a_file_with_wrapped_messages_gives_a_replica_the_original_stream() {
    let expected = STREAM.map(|command| encoded(&command.map(str::as_bytes))).concat();
    for fixture in fixtures("aof-messages") {
        let server = start_from(&fixture);
        server.ok(&["REPLICAOF", "NO", "ONE"]);
        assert_eq!(server.text(&["GET", "after"]), "1");

        let mut link = server.client().writer();
        let request = ["PSYNC", &server.info("master_replid2"), &server.info("repl_backlog_first_byte_offset")];
        std::io::Write::write_all(&mut link, &encoded(&request.map(str::as_bytes))).unwrap();
        let mut bytes = [0; 4096];
        wait_until(PATIENCE, || {
            let len = link.peek(&mut bytes).unwrap();
            bytes[..len].windows(expected.len()).any(|part| part == expected)
        });
    }
}
