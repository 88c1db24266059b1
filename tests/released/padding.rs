//! The append-only file of a voter that was killed, with its padding.

use super::ancestry::start_from;
use super::{copy_folder, fixtures};
use crate::support::lookups::aof_dir;
use crate::support::{PATIENCE, Product, Server, program, wait_until};
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

const INCREMENT: &str = "appendonly.aof.1.incr.aof";

/// A single server with a copy of these files, and with the option that has padded them.
fn prepare(fixture: &Path) -> Server {
    let server =
        Server::prepare(Product::Ours, &["--appendonly", "yes", "--appendfsync", "always", "--aof-padding", "yes"]);
    copy_folder(fixture, &aof_dir(&server));
    server
}

#[test]
fn a_padded_file_still_loads_with_its_position() {
    for fixture in fixtures("aof-padded") {
        let text = fs::read_to_string(fixture.join(INCREMENT)).unwrap();
        let (data, _padding) = text.rsplit_once("\r\n").unwrap();
        let (_, last_mark) = data.rsplit_once("#POS:").unwrap();
        assert!(text.contains("\n#END:"));

        let server = start_from(&fixture);
        assert_eq!(server.text(&["GET", "n"]), "300");
        assert_eq!(Some(&server.info("master_repl_offset")[..]), last_mark.split(' ').next());
    }
}

#[test]
fn a_padded_file_takes_further_writes_and_loads_again() {
    for fixture in fixtures("aof-padded") {
        let mut server = prepare(&fixture);
        // No interface has this address, so the server cannot call the voters that the file lists.
        server.restart_with(&["--appendonly", "yes", "--aof-padding", "yes", "--bind-source-addr", "192.0.2.1"]);

        // The data has the record of a commit quorum whose other voters are gone.
        let force = ["REPLICAOF", "NO", "ONE", "FORCE", "ALONE"];
        wait_until(PATIENCE, || server.text(&force).starts_with("OK"));
        wait_until(PATIENCE, || server.info("quorum_state") == "leading");
        for count in 301..=303 {
            assert_eq!(server.int(&["INCR", "n"]), count);
        }
        server.kill();

        let text = fs::read_to_string(aof_dir(&server).join(INCREMENT)).unwrap();
        assert_eq!(text.matches("INCR").count(), 303);
        assert!(!text.contains("##") && !text.contains("#END:"));
        assert_eq!(start_from(&aof_dir(&server)).text(&["GET", "n"]), "303");
    }
}

#[test]
fn a_padded_file_with_a_hole_is_refused_until_it_is_cut_there() {
    for fixture in fixtures("aof-padded") {
        let mut server = prepare(&fixture);
        let path = aof_dir(&server).join(INCREMENT);
        let mut text = fs::read_to_string(&path).unwrap();
        let last_write = text.rfind("*2\r\n$4\r\nINCR").unwrap()..text.rfind("\r\n").unwrap() + 2;
        text.replace_range(last_write.clone(), &("#".repeat(last_write.len() - 1) + "\n"));
        fs::write(&path, text).unwrap();

        assert!(!server.launch());
        assert!(!server.wait_for_end().success());
        server.expect_log("padding stands in the place of writes");

        let mut fix = Command::new(program());
        fix.args(["check-aof", "--fix"]).arg(aof_dir(&server)).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut fix = fix.spawn().unwrap();
        fix.stdin.take().unwrap().write_all(b"y\n").unwrap();
        let output = fix.wait_with_output().unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(start_from(&aof_dir(&server)).text(&["GET", "n"]), "299");
    }
}

#[test]
fn the_option_is_accepted_in_a_file_and_by_config_set() {
    let mut server = Server::prepare(Product::Ours, &[]);
    let file = server.folder.file("redis.conf");
    fs::write(&file, "aof-padding yes\n").unwrap();
    server.restart_with(&[&file]);
    for value in ["no", "yes"] {
        server.ok(&["CONFIG", "SET", "aof-padding", value]);
    }
}
