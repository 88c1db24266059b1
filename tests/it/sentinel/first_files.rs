//! An old primary follows its sentinels' choice although its file makes it a primary, and tools write that file anew.

use crate::support::proxy::{Proxy, Route};
use crate::support::sentinel::{NAME, Sentinel, remembered};
use crate::support::{PATIENCE, Product, Server, have, ours, wait_until};
use std::fs;

/// Each replica has only the rights that the manual asks for.
const LOGINS: &str = "requirepass secret\nuser follower on >other +psync +replconf +ping\n\
    masteruser follower\nmasterauth other\nsave 3600 1\n";

fn with_file(lines: &str) -> Server {
    let mut server = Server::prepare(Product::Ours, &["--requirepass", "secret"]);
    let file = server.folder.file("redis.conf");
    fs::write(&file, lines).unwrap();
    server.restart_with(&[&file]);
    server
}

fn file_of(server: &Server) -> String {
    fs::read_to_string(&server.options[0]).unwrap()
}

fn restore(server: &mut Server, lines: &str) {
    server.shutdown(&[]);
    fs::write(&server.options[0], lines).unwrap();
    server.restart();
}

/// Two servers, of which the first has died, has been replaced, and has returned.
struct Returned {
    old: Server,
    new: Server,
    /// The first day's file of `new`.
    replica_lines: String,
    sentinel: Sentinel,
}

fn returned(product: Product) -> Returned {
    let mut sentinel = Sentinel::prepare(product, "");
    let hint = if product == Product::Ours {
        String::new()
    } else {
        format!("sentinel-hint {NAME} 127.0.0.1:{}\n", sentinel.port)
    };
    let mut old = with_file(&format!("{LOGINS}{hint}"));
    let replica_lines = format!("{LOGINS}replicaof 127.0.0.1 {}\n", old.port);
    let new = with_file(&replica_lines);
    new.wait_for_link();

    sentinel.restart();
    sentinel.ok(&["SENTINEL", "MONITOR", NAME, "127.0.0.1", &old.port.to_string(), "1"]);
    sentinel.ok(&["SENTINEL", "SET", NAME, "auth-pass", "secret", "down-after-milliseconds", "600000"]);
    sentinel.wait_to_know(1, 0);
    wait_until(PATIENCE, || product != Product::Ours || remembered(&old, "replica ") == 1);

    old.kill();
    sentinel.ok(&["SENTINEL", "FAILOVER", NAME]);
    wait_until(PATIENCE, || sentinel.primary("port") == new.port.to_string());
    new.ok(&["SET", "k", "after the failover"]);

    // A sentinel that sees the server while it starts would demote it, and have its file rewritten.
    let takes_no_order = "rename-command SLAVEOF \"\"\nrename-command REPLICAOF \"\"\n";
    fs::write(&old.options[0], format!("{LOGINS}{hint}{takes_no_order}")).unwrap();
    old.restart();
    old.wait_for_link();
    Returned { old, new, replica_lines, sentinel }
}

#[test]
fn a_returned_primary_records_its_role_under_sentinels_of_either_maker() {
    for product in [Product::Ours, Product::Redis] {
        if product == Product::Redis && !have("redis-sentinel") {
            continue;
        }
        let Returned { mut old, new, sentinel, .. } = returned(product);
        wait_until(PATIENCE, || file_of(&old).contains(&format!("replicaof 127.0.0.1 {}", new.port)));

        drop(sentinel);
        old.shutdown(&[]);
        old.restart();
        assert!(old.text(&["SET", "k", "lost"]).starts_with("READONLY"), "{product:?}");
    }
}

#[test]
fn a_ring_from_the_first_days_files_ends_with_all_data_in_either_order() {
    for is_old_first in [true, false] {
        let Returned { mut old, mut new, replica_lines, sentinel: _sentinel } = returned(Product::Ours);
        old.wait_for_offset_of(&new);

        if is_old_first {
            restore(&mut old, LOGINS);
            wait_until(PATIENCE, || file_of(&old).contains("replicaof"));
            restore(&mut new, &replica_lines);
        } else {
            restore(&mut new, &replica_lines);
            restore(&mut old, LOGINS);
        }

        wait_until(PATIENCE, || old.text(&["SET", "other", "1"]) == "OK");
        old.expect_log("leads back to it");
        new.wait_for_offset_of(&old);
        assert_eq!(new.text(&["GET", "k"]), "after the failover");
        assert!(!file_of(&old).contains("replicaof"), "{}", file_of(&old));
    }
}

#[test]
fn a_sentinel_with_its_first_days_file_finds_the_present_primary() {
    let Returned { mut old, new, sentinel, .. } = returned(Product::Ours);
    wait_until(PATIENCE, || remembered(&old, "# primary ") == 1 && file_of(&old).contains("replicaof"));
    drop(sentinel);
    old.shutdown(&[]);
    old.restart();
    assert_eq!(old.info("master_sentinel_name"), NAME);

    let lines = format!(
        "sentinel monitor {NAME} 127.0.0.1 {} 1\nsentinel auth-pass {NAME} secret\nsentinel down-after-milliseconds {NAME} 600000\n",
        old.port
    );
    let sentinel = Sentinel::start(Product::Ours, &lines);
    wait_until(PATIENCE, || sentinel.primary("port") == new.port.to_string());
    old.wait_for_link();
    assert_eq!(old.text(&["GET", "k"]), "after the failover");
}

#[test]
fn a_primary_recognizes_itself_behind_a_port_that_it_does_not_know() {
    let mut primary = with_file(LOGINS);
    let port = primary.port;
    let published = Proxy::start(move |_| Route::to(port));
    let mut replica = with_file(&format!("{LOGINS}replicaof 127.0.0.1 {}\n", published.port));
    let lines = format!(
        "sentinel monitor {NAME} 127.0.0.1 {} 1\nsentinel auth-pass {NAME} secret\nsentinel down-after-milliseconds {NAME} 600000\n",
        published.port
    );
    let sentinel = Sentinel::start(Product::Ours, &lines);
    sentinel.wait_to_know(1, 0);
    wait_until(PATIENCE, || remembered(&primary, "replica ") == 1);
    replica.kill();

    let file = primary.options[0].clone();
    let hint = format!("{NAME} 127.0.0.1:{}", sentinel.port);
    for (options, source) in
        [(vec![&*file], "remembered sentinels"), (vec![&*file, "--sentinel-hint", &hint], "sentinel-hint")]
    {
        primary.shutdown(&[]);
        primary.restart_with(&options);
        primary.expect_log(&format!("{source}: this server is the primary"));
        primary.ok(&["SET", "k", "1"]);
    }
}

#[test]
fn a_word_after_quit_changes_its_reply_for_no_client() {
    let sentinel = Sentinel::start(Product::Ours, "");
    let server = ours(&["--sentinel-hint", &format!("{NAME} 127.0.0.1:{}", sentinel.port)]);
    for word in ["", &"0".repeat(40)] {
        assert_eq!(server.client().call(&["QUIT", word]), resp::Value::Simple(b"OK".to_vec()));
    }
}
