//! A signal to stop while the append-only file has no base yet.

use crate::support::{PATIENCE, Server, ours, wait_until};

/// A server that has just turned `appendonly` on, and needs about `seconds` for the base.
fn writing_base(seconds: usize, timeout: &str) -> Server {
    let server = ours(&["--rdb-key-save-delay", "100000", "--shutdown-timeout", timeout]);
    (0..seconds * 10).for_each(|n| server.ok(&["SET", &n.to_string(), "v"]));
    server.ok(&["CONFIG", "SET", "appendonly", "yes"]);
    server
}

fn assert_stops_with(mut server: Server, keys: i64) {
    assert!(server.wait_for_end().success());
    server.restart_with(&["--appendonly", "yes"]);
    wait_until(PATIENCE, || server.number("loading") == 0);
    assert_eq!(server.int(&["DBSIZE"]), keys);
}

#[test]
fn a_signal_waits_for_the_base_and_then_stops() {
    for signal in ["TERM", "INT"] {
        let server = writing_base(1, "60");
        server.signal(signal);
        assert_stops_with(server, 10);
    }
}

#[test]
fn a_signal_is_kept_when_the_base_takes_longer_than_the_timeout() {
    let server = writing_base(4, "0");
    server.signal("TERM");
    server.expect_log("can't exit within shutdown-timeout");
    server.ok(&["SET", "meanwhile", "v"]);
    assert_stops_with(server, 41);
}

#[test]
fn the_wait_for_the_base_holds_writes_and_can_be_aborted_or_forced() {
    let mut server = writing_base(100, "100");
    assert!(server.text(&["SHUTDOWN"]).starts_with("ERR Errors trying to SHUTDOWN"), "a command gets its answer");
    let waits =
        |server: &Server, times| wait_until(PATIENCE, || server.log().matches("can't exit yet").count() == times);
    server.signal("TERM");
    waits(&server, 1);
    let mut writer = server.client();
    writer.send(&["SET", "k", "v"]);
    wait_until(PATIENCE, || server.number("blocked_clients") == 1);
    server.ok(&["SHUTDOWN", "ABORT"]);
    assert_eq!(crate::support::client::text(&writer.reply()), "OK");
    server.signal("TERM");
    waits(&server, 2);
    server.shutdown(&["FORCE"]);
}
