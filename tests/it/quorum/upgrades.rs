//! A commit quorum beside other releases: the last one is upgraded while it runs, and older ones are refused.

use super::recoveries::{DURABLE, replace_primary, write_tail};
use crate::support::data::{assert_same, fill};
use crate::support::groups::replicas::start_following;
use crate::support::groups::voters::Voters;
use crate::support::{Product, Server, program};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

const CURE: &str = "Stop the old group and its proxies, install the new version, and start";
/// The state of a server that is in no group.
const STATE: &str = "- 0123456789abcdef 0 0 0 follower 1 100 0";

/// Starts a mock server, which replies to each command as `reply_to` says. Returns its port.
fn mock_server(reply_to: fn(&[String]) -> String) -> u16 {
    let serve = move |mut stream: TcpStream| {
        let mut input = Vec::new();
        let mut chunk = [0; 4096];
        while let Ok(count @ 1..) = stream.read(&mut chunk) {
            input.extend_from_slice(&chunk[..count]);
            while let Some((command, len)) = resp::parse_value(&input).unwrap() {
                input.drain(..len);
                _ = stream.write_all(reply_to(&crate::support::client::texts(&command)).as_bytes());
            }
        }
    };

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || serve(stream));
        }
    });
    port
}

#[test]
fn a_member_whose_handshake_lacks_a_capability_is_refused_with_the_cure() {
    let group = Voters::start(&[]);
    let mut peer = group.0[0].client();
    peer.ok(&["REPLCONF", "listening-port", "1", "capa", "psync2", "capa", "lone-voter"]);

    let refusal = peer.text(&["REPLCONF", "quorum", STATE]);
    assert!(refusal.starts_with("NOQUORUM") && refusal.contains(CURE), "{refusal}");
    group.0[0].expect_log(CURE);

    peer.ok(&["REPLCONF", "capa", "history"]);
    assert!(peer.text(&["REPLCONF", "quorum", STATE]).starts_with(&group.0[0].info("quorum_group")));
}

#[test]
fn a_member_that_does_not_know_a_request_is_logged_with_the_cure() {
    let mut group = Voters::start(&[]);
    let mock = mock_server(|_| "-ERR expected QUORUM STATUS, ELECT, PROBE or STAND\r\n".into());

    // The voter now announces the mock's port, so the others send their requests there.
    group.0[2].shutdown(&["SAVE"]);
    let primary = group.0[0].port.to_string();
    let options = ["--replicaof", "127.0.0.1", &primary, "--replica-announce-port", &mock.to_string()];
    group.0[2].restart_with(&Voters::options(&options));

    group.0[0].expect_log(&format!("so its release is too old. {CURE}"));
}

#[test]
fn the_tools_refuse_a_server_that_is_too_old_and_name_the_cure() {
    let port = mock_server(|words| match &*words[0].to_uppercase() {
        "INFO" => {
            let info = "redis_version:7.2.4\r\nrekindle_version:0.11.0\r\nrun_id:old\r\nrole:master\r\n\
                        quorum_state:leading\r\nquorum_group:0123456789abcdef\r\n";
            format!("${}\r\n{info}\r\n", info.len())
        }
        "PING" => "+PONG\r\n".into(),
        "CLIENT" => "+OK\r\n".into(),
        _ => "-ERR unknown command\r\n".into(),
    });

    let address = format!("127.0.0.1:{port}");
    for (line, status) in [("group failover --member", 1), ("group restart --member", 1), ("group", 2), ("doctor", 2)] {
        let mut command = Command::new(program());
        let output = command.args(line.split(' ')).arg(&address).env_remove("REKINDLE_GROUP").output().unwrap();

        let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let in_one_line = Vec::from_iter(printed.split_whitespace()).join(" ");
        assert!(in_one_line.contains("too old") && in_one_line.contains(CURE), "{line}: {printed}");
        assert_eq!(output.status.code(), Some(status), "{line}: {printed}");
    }
}

/// `RELEASED_PROGRAM` names a build of the last release.
#[test]
#[ignore = "needs the build of the last release, which .ci/nightly makes"]
fn the_voters_of_the_last_release_keep_their_ids_and_writes_through_a_rolling_upgrade() {
    let released = std::env::var_os("RELEASED_PROGRAM").expect("RELEASED_PROGRAM");
    let options = Voters::options(&["--appendonly", "yes"]);
    let mut group = Voters(start_following(3, |_, role| {
        let mut server = Server::prepare(Product::Ours, &[&options, role].concat());
        // The program acts by the name that it is called by.
        let link = server.folder.path().join("redis-server");
        std::os::unix::fs::symlink(&released, &link).unwrap();
        server.program = Some(link);
        server.restart();
        server
    }));
    // The last release founds the group by itself.
    assert_eq!(group.settle(3), 0);
    let ids = |group: &Voters| Vec::from_iter(group.0.iter().map(|server| server.info("quorum_id")));
    let first_ids = ids(&group);

    // After each step, both releases lead the others once, while there are both.
    let mut count = 0;
    for number in [2, 1, 0] {
        let primary = group.settle(3);
        assert_ne!(primary, number);
        group.0[number].shutdown(&[]);
        group.0[number].program = None;
        let port = group.0[primary].port.to_string();
        group.0[number].restart_with(&[&options[..], &["--replicaof", "127.0.0.1", &port]].concat());

        for successor in [number, if number == 1 { 2 } else { 0 }] {
            group.settle(3);
            group.0[successor].ok(&["REPLICAOF", "NO", "ONE"]);
            group.wait_for(successor, "leading");
            count += 1;
            assert_eq!(group.0[successor].int(&["INCR", "n"]), count);
        }
    }

    group.wait(|| group.0[0].info("quorum_survives_primary_loss") == "1");
    assert_eq!(ids(&group), first_ids);
    assert!(group.0.iter().all(|server| !server.log().contains("too old")));
}

#[test]
fn redis_reads_the_files_of_a_rollback_and_of_a_full_sync() {
    if !crate::support::have("redis-server") {
        return;
    }

    let mut group = Voters::start(&DURABLE);
    fill(&group.0[0], 300, 1);
    write_tail(&mut group, &[]);
    group.0[0].kill();
    replace_primary(&mut group);
    group.0[0].restart();
    group.settle(3);
    assert_eq!(group.0[0].number("quorum_rollbacks"), 1);

    group.add(&DURABLE);
    for number in [3, 0] {
        group.0[number].wait_for_offset_of(&group.0[1]);
        group.wait(|| group.0[number].info("aof_rewrite_in_progress") == "0");
        group.0[number].shutdown(&["NOW"]);

        let mut redis = Server::prepare(Product::Redis, &DURABLE);
        let files = group.0[number].folder.path().join("appendonlydir");
        assert!(Command::new("cp").arg("-r").arg(files).arg(redis.folder.path()).status().unwrap().success());
        redis.restart();
        assert_same(&redis, &group.0[1]);
    }
}
