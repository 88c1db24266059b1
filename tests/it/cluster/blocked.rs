//! What each blocking command is told when its slot moves key by key. The peers run the same table.

use super::own_tools::pair;
use crate::support::groups::nodes::{flat, ok, run};
use crate::support::{Client, PATIENCE, Product, Server, newest_products, wait_until};

/// Each command, and its error. All keys are in slot 3300, and only the streams exist.
pub const WAITS: [(&str, &str); 11] = [
    ("XREADGROUP GROUP g c BLOCK 0 STREAMS b >", "ASK"),
    ("XREADGROUP GROUP g c BLOCK 0 STREAMS b {b}stays > >", "TRYAGAIN"),
    ("XREAD BLOCK 0 STREAMS b $", "MOVED"),
    ("BLPOP {b}1 0", "MOVED"),
    ("BRPOP {b}1 {b}2 0", "MOVED"),
    ("BLMOVE {b}1 {b}2 LEFT LEFT 0", "MOVED"),
    ("BRPOPLPUSH {b}1 {b}2 0", "MOVED"),
    ("BLMPOP 0 1 {b}1 LEFT", "MOVED"),
    ("BZPOPMIN {b}1 0", "MOVED"),
    ("BZPOPMAX {b}1 0", "MOVED"),
    ("BZMPOP 0 1 {b}1 MIN", "MOVED"),
];

pub fn block(server: &Server, mut client: Client, line: &str) -> Client {
    let before = server.number("blocked_clients");
    client.send(&line.split(' ').collect::<Vec<_>>());
    wait_until(PATIENCE, || server.number("blocked_clients") > before);
    client
}

fn move_under_blocked_clients(product: Product) {
    let nodes = pair(product, &[]);
    let (source, target) = (&nodes[0], &nodes[1]);
    for key in ["b", "{b}stays"] {
        ok(source, &format!("XGROUP CREATE {key} g $ MKSTREAM"));
    }
    let clients = WAITS.map(|(line, _)| block(source, source.client(), line));
    ok(target, &format!("CLUSTER SETSLOT 3300 IMPORTING {}", nodes.ids[0]));
    ok(source, &format!("CLUSTER SETSLOT 3300 MIGRATING {}", nodes.ids[1]));
    for key in ["b", "{b}stays"] {
        ok(source, &format!("MIGRATE 127.0.0.1 {} {key} 0 20000", target.port));
    }

    // The reader that has followed ASK is served there, although the slot is still open.
    let (mut reader, mut writer) = (target.client(), target.client());
    for client in [&mut reader, &mut writer] {
        client.ok(&["ASKING"]);
    }
    let mut reader = block(target, reader, WAITS[0].0);
    writer.call(&["XADD", "b", "1", "f", "v"]);
    assert_eq!(flat(&reader.reply()), "[[b [[1-0 [f v]]]]]");

    ok(target, &format!("CLUSTER SETSLOT 3300 NODE {}", nodes.ids[1]));
    run(source, &format!("CLUSTER SETSLOT 3300 NODE {}", nodes.ids[1]));
    for (mut client, (line, code)) in clients.into_iter().zip(WAITS) {
        let reply = flat(&client.reply());
        let is_right =
            reply == format!("{code} 3300 {}", nodes.address(1)) || code == "TRYAGAIN" && reply.starts_with(code);
        assert!(is_right, "{line} on {product:?}: {reply}");
    }
}

#[test]
fn blocked_commands_follow_their_keys_when_migrate_moves_them() {
    move_under_blocked_clients(Product::Ours);
}

#[test]
#[ignore = "nightly"]
fn the_peers_redirect_blocked_commands_alike() {
    for product in newest_products() {
        move_under_blocked_clients(product);
    }
}
