//! Padded append-only files that a server which knows no padding has continued.

use super::ancestry::start_from;
use super::{FIXTURES, copy_folder, fixtures};
use crate::support::groups::voters::{Voters, voter_file};
use crate::support::lookups::aof_dir;
use crate::support::{Server, newest};
use std::fs;
use std::path::Path;

const BY_REDIS: &str = "aof-continued-by-redis";
const BY_RELEASE: &str = "aof-continued-by-release";
const DURABLE: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

/// Increments `n` on the first server, and kills the second when it has synced that.
fn count_and_kill(group: &mut Voters, times: usize) {
    for _ in 0..times {
        group.0[0].int(&["INCR", "n"]);
    }

    let offset = group.0[0].number("master_repl_offset");
    group.wait(|| group.0[1].number("aof_fsynced_offset") >= offset);
    group.0[1].kill();
}

#[test]
#[ignore = "writes the fixtures of a release"]
fn record() {
    let into = Path::new(FIXTURES).join(std::env::var("RELEASE").expect("RELEASE names the folder"));
    let mut group = Voters::start(&DURABLE);
    group.0[1].ok(&["CONFIG", "SET", "aof-padding", "yes"]);
    count_and_kill(&mut group, 300);

    let mut redis = Server::prepare(newest("redis-server").expect("the newest Redis is installed"), &DURABLE);
    copy_folder(&aof_dir(&group.0[1]), &aof_dir(&redis));
    redis.restart();
    for _ in 0..50 {
        redis.int(&["INCR", "n"]);
    }
    redis.kill();
    copy_folder(&aof_dir(&redis), &into.join(BY_REDIS));

    // With its voter file, the earlier release would cut the padding off.
    let earlier = &mut group.0[1];
    fs::remove_file(voter_file(earlier)).unwrap();
    let link = earlier.folder.path().join("redis-server");
    std::os::unix::fs::symlink(std::env::var_os("RELEASED_PROGRAM").expect("RELEASED_PROGRAM"), &link).unwrap();
    earlier.program = Some(link);
    earlier.restart();

    count_and_kill(&mut group, 50);
    copy_folder(&aof_dir(&group.0[1]), &into.join(BY_RELEASE));
}

/// What follows the padding in the files of a fixture.
fn continuation(fixture: &Path) -> String {
    let files = fs::read_dir(fixture).unwrap().map(|entry| fs::read(entry.unwrap().path()).unwrap());
    let mut texts = files.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    texts.find_map(|text| Some(text.split_once("\n#END:")?.1.to_owned())).expect("a file has padding")
}

#[test]
fn a_file_that_was_continued_after_its_padding_loads_whole() {
    for fixture in [BY_REDIS, BY_RELEASE].into_iter().flat_map(fixtures) {
        let continuation = continuation(&fixture);
        assert_eq!(continuation.matches("INCR").count(), 50);

        let server = start_from(&fixture);
        assert_eq!(server.text(&["GET", "n"]), "350", "{}", fixture.display());
        if let Some((_, last_mark)) = continuation.rsplit_once("#POS:") {
            assert_eq!(Some(&server.info("master_repl_offset")[..]), last_mark.split(' ').next());
        }
    }
}
