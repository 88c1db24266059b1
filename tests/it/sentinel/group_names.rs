//! `group-name`: processes with different names refuse each other, whatever addresses they inherit.

use crate::support::groups::voters::Voters;
use crate::support::sentinel::{Group, NAME, Sentinel};
use crate::support::{Client, Product, Server, free_port, ours, products};
use resp::Value;

const SHOP: [&str; 2] = ["--group-name", "shop"];
const MAIL: [&str; 2] = ["--group-name", "mail"];

/// Starts a server on a port that another one has had.
fn start_at(port: u16, options: &[&str]) -> Server {
    let mut server = Server::prepare(Product::Ours, options);
    server.port = port;
    server.restart();
    server
}

fn sentinel_of(name: &str, primary: &Server) -> Sentinel {
    let monitor = format!("sentinel monitor {NAME} 127.0.0.1 {} 1", primary.port);
    let lines = format!("group-name {name}\n{monitor}\nsentinel down-after-milliseconds {NAME} 60000\n");
    let sentinel = Sentinel::start(Product::Ours, &lines);
    sentinel.hurry();
    sentinel
}

#[test]
fn a_replica_keeps_its_data_when_another_group_has_its_primarys_address() {
    let mut group = Group::start(Product::Ours, 1, &SHOP);
    group.0[0].ok(&["SET", "k", "shop"]);
    group.0[1].wait_for_offset_of(&group.0[0]);
    group.0[0].kill();
    let stranger = start_at(group.0[0].port, &MAIL);
    group.0[1].expect_log("its group-name is 'mail', not 'shop'");
    stranger.expect_log("its group-name is 'shop', not 'mail'");
    assert_eq!([group.0[1].text(&["GET", "k"]), stranger.info("sync_full")], ["shop", "0"]);
    assert_eq!(stranger.info("group_name"), "mail");
}

#[test]
fn a_refused_connection_runs_nothing_more_and_is_logged_once() {
    let server = ours(&SHOP);
    assert!(server.text(&["REPLCONF", "group-name", "a b"]).starts_with("ERR a group name has"));
    for _ in 0..3 {
        let mut client = server.client();
        client.raw(b"REPLCONF group-name mail\r\nSET k v\r\n").unwrap();
        assert!(matches!(client.reply(), Value::Error(text) if text.starts_with(b"WRONGGROUP ")));
        assert!(client.is_closed());
    }
    assert_eq!(
        (server.int(&["DBSIZE"]), server.expect_log("Refusing the server").matches("Refusing the server").count()),
        (0, 1)
    );
}

#[test]
fn a_named_server_replicates_with_unnamed_servers_of_all_products() {
    for product in products() {
        let options = ["--repl-diskless-sync-delay", "0"];
        let (first, named, last) = (Server::start(product, &options), ours(&SHOP), Server::start(product, &options));
        first.ok(&["SET", "k", "v"]);
        named.follow(&first);
        named.wait_for_link();
        last.follow(&named);
        last.wait_for_link();
        assert_eq!(last.text(&["GET", "k"]), "v", "{product:?}");
    }
}

#[test]
fn primary_port_relays_no_write_to_another_group() {
    let (stranger, port) = (ours(&MAIL), free_port());
    let replica = ours(&[&SHOP[..], &["--primary-port", &port.to_string(), "--primary-port-timeout", "1000"]].concat());
    replica.ok(&["REPLICAOF", "127.0.0.1", &stranger.port.to_string()]);
    let reply = Client::tcp(port).unwrap().try_call(&["SET", "k", "v"]);
    assert!(!matches!(reply, Ok(Value::Simple(_))), "{reply:?}");
    replica.expect_log("whose group-name is 'mail'");
    assert_eq!(stranger.int(&["DBSIZE"]), 0);
}

#[test]
fn a_quorum_does_not_claim_an_empty_server_of_another_group() {
    let mut group = Voters::start(&SHOP);
    group.0[2].kill();
    let waits = ["--quorum-voters", "3"];
    let stranger = start_at(group.0[2].port, &[&MAIL[..], &waits].concat());
    stranger.expect_log("its group-name is 'shop', not 'mail'");
    group.0[0].ok(&["SET", "k", "v"]);
    assert_eq!([stranger.info("quorum_group"), stranger.info("role")], ["-", "master"]);
}

#[test]
fn two_sentinel_groups_stay_apart_when_one_reuses_an_address_of_the_other() {
    let mut shop = Group::start(Product::Ours, 1, &SHOP);
    let shop_sentinel = sentinel_of("shop", &shop.0[0]);
    shop_sentinel.wait_to_know(1, 0);
    shop.0[1].kill();
    let mail = start_at(shop.0[1].port, &MAIL);
    mail.ok(&["SET", "k", "mail"]);
    let mail_sentinel = sentinel_of("mail", &mail);
    // Without names, four hellos are enough to merge the groups.
    let mut hellos = mail.client();
    hellos.call(&["SUBSCRIBE", "__sentinel__:hello"]);
    for _ in 0..12 {
        hellos.reply();
    }
    assert_eq!([&shop_sentinel, &mail_sentinel].map(|sentinel| sentinel.list("SENTINELS").len()), [0, 0]);
    shop_sentinel.expect_log("its group-name is 'mail', not 'shop'");
    assert_eq!([mail.info("role"), mail.text(&["GET", "k"])], ["master", "mail"]);
    assert_eq!(shop_sentinel.expect_log("its group-name is").matches("its group-name is").count(), 1);
    assert!(shop_sentinel.file().contains("group-name shop") && shop_sentinel.info("group_name") == "shop");
}

#[test]
fn a_sentinel_sends_no_client_to_another_groups_server() {
    let stranger = ours(&MAIL);
    let sentinel = sentinel_of("shop", &stranger);
    sentinel.expect_log("its group-name is 'mail', not 'shop'");
    assert_eq!(sentinel.call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAME]), Value::Null);
}

#[test]
fn sentinels_that_share_an_unnamed_server_hear_only_their_own_group() {
    let server = ours(&[]);
    let [first, second, stranger] = ["shop", "shop", "mail"].map(|name| sentinel_of(name, &server));
    first.expect_log("its group-name is 'mail', not 'shop'");
    stranger.expect_log("its group-name is 'shop', not 'mail'");
    first.wait_to_know(0, 1);
    assert_eq!(first.list("SENTINELS")[0]["port"], second.port.to_string());
    assert!(stranger.list("SENTINELS").is_empty());
}

#[test]
fn a_starting_primary_does_not_believe_a_sentinel_of_another_group() {
    let mail = ours(&MAIL);
    let sentinel = sentinel_of("mail", &mail);
    let hint = format!("{NAME} 127.0.0.1:{}", sentinel.port);
    let [shop, own] = [SHOP, MAIL].map(|name| ours(&[&name[..], &["--sentinel-hint", &hint]].concat()));
    shop.expect_log("names no primary: its group-name is 'mail', not 'shop'");
    own.expect_log("becoming its replica");
    assert_eq!(shop.info("role"), "master");
}

#[test]
fn each_compose_example_gives_all_its_processes_a_name_of_its_own() {
    for example in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/compose")).unwrap().flatten() {
        let name = format!("group-name {}-example", example.file_name().to_string_lossy());
        for file in std::fs::read_dir(example.path()).into_iter().flatten().flatten() {
            let (path, text) = (file.path(), std::fs::read_to_string(file.path()).unwrap_or_default());
            if path.extension().is_some_and(|extension| extension == "conf" || extension == "sh") {
                assert!(text.contains(&name), "{path:?}");
            } else if path.ends_with("compose.yaml") {
                assert!(text.lines().all(|line| !line.contains("redis-server --") || line.contains(&name)), "{path:?}");
            }
        }
    }
}
