//! The way back with an append-only file: Redis and Valkey publish the messages in it while they load it.

use super::*;
use crate::support::client::{Client, texts};
use crate::support::peer_products;

const MESSAGES: usize = 30_000;

/// Starts a peer on these files, and returns the first message that its subscriber gets.
fn first_message(product: Product, files: &[PathBuf], expects_old: bool) -> String {
    let mut peer = Server::prepare(product, &[]);
    assert!(Command::new("cp").arg("-r").args(files).arg(peer.folder.path()).status().unwrap().success());

    // With this delay, the messages would take half a minute to load.
    peer.spawn_with(&["--appendonly", "yes", "--key-load-delay", "1000"]);
    wait_until(PATIENCE, || Client::tcp(peer.port).is_ok());
    let mut subscriber = Client::tcp(peer.port).unwrap();
    subscriber.call(&["SUBSCRIBE", "news"]);

    if !expects_old {
        wait_until(PATIENCE, || peer.number("loading") == 0);
        assert_eq!(peer.text(&["GET", "key"]), "value");
        peer.int(&["PUBLISH", "news", "new"]);
    }
    texts(&subscriber.reply()).remove(2)
}

#[test]
fn a_peer_publishes_no_old_message_after_a_rewrite_or_a_restore() {
    for product in peer_products() {
        let primary = appending(&[]);
        let _replica = replica_of(&primary, &[]);
        wait_for_rewrite(&primary);
        primary.client().pipeline(&vec![vec![b"PUBLISH".to_vec(), b"news".to_vec(), b"old".to_vec()]; MESSAGES]);
        primary.ok(&["SET", "key", "value"]);
        wait_until(PATIENCE, || fs::read(last_file(&primary)).unwrap().windows(5).any(|word| word == b"value"));
        assert_eq!(first_message(product, &[aof_dir(&primary)], true), "old", "{product:?}");

        tools::says(&primary, &["restore", "appendonlydir", "--into", "back", "--without-shared"], true, "Restored 1");
        let restored = primary.folder.path().join("back/appendonly.aof");
        fs::rename(primary.folder.file("back/dump.rdb"), &restored).unwrap();
        assert_eq!(first_message(product, &[restored], false), "new", "{product:?}");

        rewrite(&primary);
        wait_until(PATIENCE, || fs::read_dir(aof_dir(&primary)).unwrap().flatten().filter(is_increment).count() == 1);
        assert_eq!(first_message(product, &[aof_dir(&primary)], false), "new", "{product:?}");
    }
}

fn is_increment(file: &fs::DirEntry) -> bool {
    file.file_name().to_string_lossy().ends_with(".incr.aof")
}
