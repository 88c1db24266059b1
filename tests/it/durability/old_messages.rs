//! The way back with an append-only file: Redis and Valkey would publish the messages in it while they load it.

use super::*;
use crate::support::client::{Client, encoded, texts};
use crate::support::peer_products;
use std::io::Write;

/// Messages of many sizes, so that the file has both wrapped forms.
fn messages() -> Vec<Vec<Vec<u8>>> {
    let message = |name: &str, len| vec![name.into(), b"news".to_vec(), vec![b'x'; len]];
    (0..120).flat_map(|len| ["PUBLISH", "publish", "SPUBLISH"].map(|name| message(name, len))).collect()
}

#[test]
fn a_peer_publishes_no_old_message_while_it_loads_our_file() {
    let mut primary = appending(&[]);
    let replica = replica_of(&primary, &[]);
    wait_for_rewrite(&primary);
    // A command that reads the channel's name as a key could fail on this one.
    primary.int(&["RPUSH", "news", "item"]);
    primary.client().pipeline(&messages());
    primary.text(&["EVAL", "redis.call('PUBLISH', 'news', 'old') return redis.call('SET', 'key', 'value')", "0"]);
    replica.wait_for_offset_of(&primary);
    primary.shutdown(&[]);

    for product in peer_products() {
        let mut peer = Server::prepare(product, &[]);
        assert!(
            Command::new("cp").arg("-r").arg(aof_dir(&primary)).arg(peer.folder.path()).status().unwrap().success()
        );
        peer.restart_with(&[&ON[..], &["--propagation-error-behavior", "panic"]].concat());
        wait_until(PATIENCE, || peer.number("loading") == 0);

        // This loads the file once more, now with subscribers.
        let subscribers = [("SUBSCRIBE", "PUBLISH"), ("SSUBSCRIBE", "SPUBLISH")].map(|(subscribe, publish)| {
            let mut subscriber = Client::tcp(peer.port).unwrap();
            subscriber.call(&[subscribe, "news"]);
            (subscriber, publish)
        });
        peer.ok(&["DEBUG", "LOADAOF"]);
        assert_eq!(peer.text(&["GET", "key"]), "value");

        for (mut subscriber, publish) in subscribers {
            peer.int(&[publish, "news", "new"]);
            assert_eq!(texts(&subscriber.reply())[2], "new", "{product:?}");
        }
    }
}

#[test]
fn a_replica_gets_the_messages_unchanged_from_the_files_of_a_restarted_primary() {
    let mut commands = messages();
    commands.push(vec![b"PUBLISH".to_vec(), b"news".to_vec(), vec![b'x'; 40_000]]);
    let encode = |words: &Vec<Vec<u8>>| encoded(&words.iter().map(Vec::as_slice).collect::<Vec<_>>());
    let expected: Vec<u8> = commands.iter().flat_map(encode).collect();

    // The start refills the first backlog. The second is too small, so the replica is fed from the disk.
    for options in [["--repl-backlog-size", "1mb"], ["--repl-backlog-size", "16kb"]] {
        let mut primary =
            appending(&[&options[..], &["--repl-backlog-disk", "yes", "--repl-ping-replica-period", "3600"]].concat());
        let mut replica = replica_of(&primary, &[]);
        wait_for_rewrite(&primary);
        primary.ok(&["SET", "key", "value"]);
        replica.wait_for_offset_of(&primary);
        replica.kill();

        let (id, offset) = (primary.info("master_replid"), primary.number("master_repl_offset"));
        primary.client().pipeline(&commands);
        assert_eq!((primary.number("master_repl_offset") - offset) as usize, expected.len());
        primary.shutdown(&[]);
        primary.restart();

        let mut link = primary.client().writer();
        link.write_all(format!("PSYNC {id} {}\r\n", offset + 1).as_bytes()).unwrap();
        let mut link = std::io::BufReader::new(link);
        let (mut line, mut stream) = (String::new(), vec![0; expected.len()]);
        std::io::BufRead::read_line(&mut link, &mut line).unwrap();
        assert!(line.starts_with("+CONTINUE"), "{line}");
        std::io::Read::read_exact(&mut link, &mut stream).unwrap();
        assert!(stream == expected, "{options:?}");
    }
}
