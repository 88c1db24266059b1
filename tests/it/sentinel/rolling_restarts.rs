//! Servers and sentinels are stopped and started again one after another, as an update does it, while clients write: no
//! acknowledged write is lost, with no option set.

use crate::support::load::{Load, Pace, Reconnecting};
use crate::support::sentinel::{Group, Sentinel, remembered};
use crate::support::{Client, PATIENCE, Product, Server, have, wait_until};
use resp::Value;

fn again(server: &mut Server) {
    server.signal("TERM");
    assert!(server.wait_for_end().success(), "{}", server.log());
    server.restart();
}

/// A number from the environment, for longer or harder rounds than every run takes.
fn from_environment(name: &str, default: u32) -> u32 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} is a number")))
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_rolling_restart_loses_no_acknowledged_write() {
    restart_in_turn([Product::Ours; 3]);
}

#[test]
#[ignore = "a measurement: a sentinel of Redis may depose a primary that is back, so nothing is promised on a busy machine"]
fn a_rolling_restart_with_sentinels_of_redis_loses_no_acknowledged_write() {
    if have("redis-sentinel") {
        restart_in_turn([Product::Ours, Product::Redis, Product::Ours]);
        restart_in_turn([Product::Redis; 3]);
    }
}

/// With `RESTART_RATE` writes a second, and `RESTART_KEYS` thousand keys beside them, whose loading may outlast `down-after-milliseconds`.
fn restart_in_turn(products: [Product; 3]) {
    let mut group = Group::with_files("");
    let fill = "for i=1,1000 do redis.call('SET','fill:'..ARGV[1]..':'..i,'some value') end";
    for thousand in 0..from_environment("RESTART_KEYS", 0) {
        group.0[0].call(&["EVAL", fill, "0", &thousand.to_string()]);
    }
    let mut sentinels = Sentinel::group(&products, &group.0[0], 2);
    Sentinel::all_use_short_timers(&sentinels);
    let pace = Pace::PerSecond(from_environment("RESTART_RATE", 1200).into());
    let writer = Load::of_keys(pace, "key:", Reconnecting::among(group.0.iter().map(|s| s.port).collect()));
    writer.wait_for_more(2000);
    for host in 0..3 {
        again(&mut group.0[host]);
        let primary = group.number_of(sentinels[0].primary_port());
        group.wait_for_replicas(primary);
        again(&mut sentinels[host]);
        sentinels.iter().for_each(|sentinel| sentinel.wait_to_know(2, 2));
        writer.wait_for_more(500);
    }
    let number = group.number_of(sentinels[0].primary_port());
    let primary = &group.0[number];
    let lost = writer.stop().lost_keys("key:", primary.client()).len();
    assert_eq!(lost, 0, "{}\n{}", primary.log(), sentinels[0].log());
}

#[test]
fn a_primary_that_was_replaced_asks_the_sentinels_that_it_remembers() {
    let mut group = Group::with_files("");
    let sentinels = Sentinel::group(&[Product::Ours; 3], &group.0[0], 2);
    sentinels.iter().for_each(Sentinel::hurry);
    wait_until(PATIENCE, || (remembered(&group.0[0], "sentinel "), remembered(&group.0[0], "replica ")) == (3, 2));
    group.0[0].ok(&["SET", "k", "1"]);
    let old = group.0[0].port;
    group.0[0].kill();
    Sentinel::all_use_short_timers(&sentinels);
    let new = group.number_of(sentinels[0].wait_for_switch_from(old));
    sentinels.iter().for_each(|sentinel| wait_until(PATIENCE, || sentinel.primary_port() == group.0[new].port));
    // It is still configured as a primary, and never answers as one.
    group.0[0].restart();
    let reply = group.0[0].text(&["SET", "k", "2"]);
    assert_eq!(reply, "READONLY You can't write against a read only replica.", "{}", group.0[0].log());
    group.wait_for_replicas(new);
}

#[test]
fn only_those_who_may_name_another_primary_are_remembered() {
    let mut server = Server::start(Product::Ours, &["--requirepass", "secret"]);
    let id = "a".repeat(40);
    let hello = format!("127.0.0.1,1,{id},1,mymaster,127.0.0.1,{},1", server.port);
    // Whoever publishes may be anybody.
    server.int(&["PUBLISH", "__sentinel__:hello", &hello]);
    let mut stranger = Client::tcp(server.port).unwrap();
    let refused = stranger.try_call(&["REPLCONF", "sentinel-hello", &hello]).unwrap();
    assert!(matches!(&refused, Value::Error(text) if text.starts_with(b"NOAUTH")), "{refused:?}");
    let malformed = server.text(&["REPLCONF", "sentinel-hello", "x"]);
    assert!(malformed.starts_with("ERR REPLCONF sentinel-hello needs"), "{malformed}");
    // What came before would be in the file together with this one.
    let other = hello.replace(&id, &"b".repeat(40));
    server.ok(&["REPLCONF", "sentinel-hello", &other]);
    wait_until(PATIENCE, || remembered(&server, "sentinel ") == 1);
    // One that never had a replica follows nobody, and asks nobody.
    server.kill();
    server.restart();
    assert!(!server.log().contains("remembered sentinels"), "{}", server.log());
}

/// The primary's machine has lost its disk, and it is back at the same address before anybody has found it down.
#[test]
fn a_primary_that_comes_back_without_its_data_is_replaced_by_a_replica_that_has_it() {
    lose_the_disk(Group::with_files(""));
    lose_the_disk(Group::with_files("appendonly yes\n"));
}

fn lose_the_disk(mut group: Group) {
    let sentinels = Sentinel::group(&[Product::Ours; 3], &group.0[0], 2);
    group.0[0].ok(&["MSET", "a", "1", "b", "2", "c", "3"]);
    // A session store has no key without an expiry.
    ["a", "b", "c"].into_iter().for_each(|key| assert_eq!(group.0[0].int(&["EXPIRE", key, "9000"]), 1));
    for replica in &group.0[1..] {
        replica.wait_for_offset_of(&group.0[0]);
    }
    let old = group.0[0].port;
    group.0[0].kill();
    for entry in std::fs::read_dir(group.0[0].folder.path()).unwrap().flatten() {
        if entry.file_name().to_string_lossy().starts_with("dump.rdb") {
            std::fs::remove_file(entry.path()).unwrap();
        } else if entry.file_name() == "appendonlydir" {
            std::fs::remove_dir_all(entry.path()).unwrap();
        }
    }
    group.0[0].restart();
    let new = group.number_of(sentinels[0].wait_for_switch_from(old));
    group.wait_for_replicas(new);
    for server in &group.0 {
        assert_eq!(server.int(&["DBSIZE"]), 3, "{}\n{}", server.log(), sentinels[0].log());
    }
}
