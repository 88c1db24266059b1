//! The archive of the last release, whose program `RELEASED_PROGRAM` names.

use super::{Archive, address};
use crate::support::data::assert_same;
use crate::support::{ours, program};

#[test]
#[ignore = "nightly: needs RELEASED_PROGRAM"]
fn an_archive_of_the_last_release_is_continued_and_restored() {
    let server = ours(&[]);
    server.ok(&["SET", "in-base", "1"]);
    let mut archive = Archive::new();
    archive.program = std::env::var_os("RELEASED_PROGRAM").expect("RELEASED_PROGRAM").into();
    archive.start(&address(&server), &[]);
    archive.expect_log("Following");
    server.ok(&["SET", "before", "1"]);
    archive.wait_for_key("before");
    archive.stop();

    server.ok(&["SET", "between", "1"]);
    archive.program = program().into();
    archive.restart();
    archive.expect_log("Following");
    server.ok(&["SET", "after", "1"]);
    archive.wait_for_key("after");
    archive.stop();

    assert_eq!(archive.objects("base").len(), 1, "{}", archive.log());
    let verdict = archive.ok("archive verify", &[]);
    assert!(!verdict.contains("Warning"), "{verdict}");
    assert_same(&archive.restored(&[]), &server);
}
