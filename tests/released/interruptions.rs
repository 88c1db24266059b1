//! What an interrupted tool leaves behind, and a later release must still respect.

use super::ancestry::start_from;
use super::fixtures;

#[test]
fn the_file_of_an_unfinished_restore_stays_locked_until_the_operator_gives_it_up() {
    for fixture in fixtures("unfinished-restore.rdb") {
        let server = start_from(&fixture);
        server.ok(&["REPLICAOF", "NO", "ONE"]);
        assert!(server.text(&["GET", "k"]).contains("rekindle restore has not finished"));

        server.ok(&["CONFIG", "SET", "migration-lock", "no"]);
        assert_eq!(server.text(&["GET", "k"]), "v");
    }
}
