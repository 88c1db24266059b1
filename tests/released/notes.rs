//! The files of a voter have its group's scripts. Older ones also have a note on cursors, which is skipped.

use super::ancestry::{FILES, copy_each_kind_of_file, start_from};
use super::{FIXTURES, fixtures};
use crate::support::groups::voters::Voters;
use crate::support::{Server, free_port, ours};
use std::path::Path;

/// The server's next snapshot, as text.
fn snapshot(server: &Server) -> String {
    server.ok(&["CONFIG", "SET", "rdbcompression", "no"]);
    server.ok(&["SAVE"]);
    String::from_utf8_lossy(&std::fs::read(server.folder.file("dump.rdb")).unwrap()).into_owned()
}

#[test]
#[ignore = "writes the fixtures of a release"]
fn record() {
    let release = std::env::var("RELEASE").expect("RELEASE names the folder");
    let options = ["--appendonly", "yes", "--appendfsync", "always", "--quorum-voters", "3"];
    let mut group = Voters(vec![ours(&[&options[..], &["--primary-port", &free_port().to_string()]].concat())]);
    group.add(&options);
    group.add(&options);
    group.found();

    let server = &group.0[0];
    server.call(&["SCRIPT", "LOAD", "return 'flushed'"]);
    server.ok(&["SCRIPT", "FLUSH"]);
    server.call(&["SCRIPT", "LOAD", "return 'loaded'"]);
    for number in 0..=500 {
        server.call(&["EVAL", &format!("return({number})"), "0"]);
    }
    server.ok(&["SET", "k", "v"]);
    copy_each_kind_of_file(&group, &Path::new(FIXTURES).join(release).join("notes"));
}

#[test]
fn each_kind_of_file_still_has_the_notes() {
    for path in fixtures("notes").into_iter().flat_map(|fixture| FILES.map(|name| fixture.join(name))) {
        let server = start_from(&path);
        assert_eq!(server.text(&["GET", "k"]), "v", "{path:?}");

        let snapshot = snapshot(&server);
        let counts = ["cursors small", "load return 'loaded'", "eval return(", "return(0)", "flushed"]
            .map(|text| snapshot.matches(text).count());
        assert_eq!(counts, [0, 1, 500, 0, 0], "{path:?}");
    }
}
