//! What a server does for an archiver, which these tests play over a plain socket.

use crate::support::archive::link::Archiver;
use crate::support::client::text;
use crate::support::groups::voters::Voters;
use crate::support::{PATIENCE, ours, wait_until};
use std::io::Read;

#[test]
fn an_archiver_counts_for_nothing_and_its_lag_outlives_it() {
    let server = ours(&[]);
    let mut archiver = Archiver::attach(&server);
    let snapshot = archiver.finish_sync(&server);
    assert_eq!(server.number("archive_lag_bytes"), -1);
    let mut writer = server.client();
    writer.ok(&["SET", "key", "written"]);
    archiver.read_until("written");
    let end = server.number("master_repl_offset");
    archiver.send(&format!("REPLCONF ACK {end} FACK {end} STORED {snapshot}"));
    wait_until(PATIENCE, || server.number("archive_lag_bytes") >= end - snapshot);

    assert_eq!(writer.call(&["WAIT", "1", "1"]).as_int(), Some(0));
    assert_eq!(writer.call(&["WAITAOF", "0", "1", "1"]), resp::Value::Array(vec![resp::Value::Int(0); 2]));
    assert_eq!((server.number("connected_slaves"), server.number("connected_archivers")), (0, 1));
    assert!(matches!(server.call(&["ROLE"]), resp::Value::Array(role) if role[2] == resp::Value::Array(Vec::new())));
    assert!(!server.text(&["INFO", "everything"]).contains("port=7777"));
    assert!(text(&server.call(&["FAILOVER"])).contains("requires connected replicas"));
    server.ok(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    assert!(text(&server.call(&["SET", "key", "refused"])).contains("NOREPLICAS"));

    drop(archiver);
    wait_until(PATIENCE, || server.number("connected_archivers") == 0);
    let lag_ms = server.number("archive_lag_ms");
    wait_until(PATIENCE, || server.number("archive_lag_ms") > lag_ms);
    server.ok(&["CONFIG", "RESETSTAT"]);
    assert!(!server.text(&["INFO", "replication"]).contains("archive_lag"));
}

#[test]
fn an_archiver_of_a_commit_quorum_gets_nothing_that_a_majority_lacks() {
    let group = Voters::start(&[]);
    let primary = &group.0[0];
    let mut on_follower = Archiver::attach(&group.0[1]);
    on_follower.read_until("-NOMASTERLINK In a commit quorum");
    let mut streaming = Archiver::attach(primary);
    streaming.finish_sync(primary);
    primary.ok(&["SET", "first", "committed"]);
    streaming.read_until("committed");

    group.freeze_replicas();
    let (mut writer, before) = (primary.client(), primary.number("master_repl_offset"));
    writer.send(&["SET", "second", "pending"]);
    wait_until(PATIENCE, || primary.number("master_repl_offset") > before && primary.info("db0").contains("keys=2"));
    let mut syncing = Archiver::attach(primary);
    // A line that keeps the link alive comes after a second, which is time enough for anything else to come.
    syncing.read_until("\n");
    assert_eq!(syncing.text().trim(), "");
    streaming.socket.set_nonblocking(true).unwrap();
    let _ = streaming.socket.read_to_end(&mut streaming.received);
    assert!(!streaming.text().contains("pending"));
    streaming.socket.set_nonblocking(false).unwrap();

    group.thaw_replicas();
    assert_eq!(text(&writer.reply()), "OK");
    streaming.read_until("pending");
    syncing.read_until("pending");
    assert!(syncing.text().trim_start().starts_with("+FULLRESYNC"));
}
