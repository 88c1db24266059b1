//! The append-only file of a voter that was killed, with its padding.

use super::ancestry::start_from;
use super::{FIXTURES, copy_folder, fixtures};
use crate::support::groups::voters::Voters;
use std::fs;
use std::path::Path;

#[test]
#[ignore = "writes the fixtures of a release"]
fn record() {
    let release = std::env::var("RELEASE").expect("RELEASE names the folder");
    let into = Path::new(FIXTURES).join(release).join("aof-padded");
    let mut group = Voters::start(&["--appendonly", "yes", "--appendfsync", "always", "--aof-padding", "yes"]);
    for _ in 0..300 {
        group.0[0].int(&["INCR", "n"]);
    }

    group.0[0].kill();
    copy_folder(&group.0[0].folder.path().join("appendonlydir"), &into);
}

#[test]
fn a_padded_file_still_loads_with_its_position() {
    for fixture in fixtures("aof-padded") {
        let text = fs::read_to_string(fixture.join("appendonly.aof.1.incr.aof")).unwrap();
        let (data, _padding) = text.rsplit_once("\r\n").unwrap();
        let (_, last_mark) = data.rsplit_once("#POS:").unwrap();
        assert!(text.contains("\n#END:"));

        let server = start_from(&fixture);
        assert_eq!(server.text(&["GET", "n"]), "300");
        assert_eq!(Some(&server.info("master_repl_offset")[..]), last_mark.split(' ').next());
    }
}
