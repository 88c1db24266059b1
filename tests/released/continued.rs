//! Padded append-only files that a server which knows no padding has continued.

use super::ancestry::start_from;
use super::fixtures;
use std::fs;
use std::path::Path;

const BY_REDIS: &str = "aof-continued-by-redis";
const BY_RELEASE: &str = "aof-continued-by-release";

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
