//! The append-only file of a voter whose stream has receipts.

use super::ancestry::start_from;
use super::{FIXTURES, copy_folder, fixtures};
use crate::support::client::texts;
use crate::support::groups::replicas::start_following;
use crate::support::groups::voters::Voters;
use crate::support::{Client, free_port, ours};
use std::fs;
use std::path::Path;

/// Each but `MULTI` and the queued `INCR` gets a receipt.
const REQUESTS: [&[&str]; 7] = [
    &["INCR", "n"],
    &["RPUSH", "list", "a", "b"],
    &["BRPOP", "list", "0"],
    &["EVAL", "redis.call('INCR', 'n') return redis.call('INCR', 'n')", "0"],
    &["MULTI"],
    &["INCR", "n"],
    &["EXEC"],
];

#[test]
#[ignore = "writes the fixtures of a release"]
fn record() {
    let release = std::env::var("RELEASE").expect("RELEASE names the folder");
    let into = Path::new(FIXTURES).join(release).join("aof-receipts");
    let ports = [(); 3].map(|()| free_port());
    let mut group = Voters(start_following(3, |number, role| {
        let port = ports[number].to_string();
        let own = ["--primary-port", &port, "--primary-port-receipts", "yes", "--appendonly", "yes"];
        ours(&Voters::options(&[&own, role].concat()))
    }));
    group.found();

    let mut session = Client::tcp(ports[1]).unwrap();
    for request in REQUESTS {
        session.call(request);
    }

    group.0[2].wait_for_offset_of(&group.0[0]);
    group.0[2].shutdown(&[]);
    copy_folder(&group.0[2].folder.path().join("appendonlydir"), &into);
}

#[test]
fn a_file_with_receipts_opens_whole_and_at_its_position() {
    for fixture in fixtures("aof-receipts") {
        let mut files: Vec<_> = fs::read_dir(&fixture).unwrap().map(|entry| entry.unwrap().path()).collect();
        files.retain(|path| path.to_string_lossy().ends_with(".incr.aof"));
        files.sort();

        let bytes = fs::read(files.last().unwrap()).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        let (_, last_mark) = text.rsplit_once("#POS:").unwrap();
        assert_eq!(text.matches("\r\nrk-r").count(), REQUESTS.len() - 2);

        let server = start_from(&fixture);
        assert_eq!(server.text(&["GET", "n"]), "4");
        assert_eq!(texts(&server.call(&["LRANGE", "list", "0", "-1"])), ["a"]);
        assert_eq!(Some(&server.info("master_repl_offset")[..]), last_mark.split(' ').next());
    }
}
