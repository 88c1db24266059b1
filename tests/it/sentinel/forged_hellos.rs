//! Redis lets any user who may publish use the channel of hellos, so the sentinels must not believe what they hear there.

use crate::support::sentinel::{Group, NAME, Sentinel};
use crate::support::{PATIENCE, Product, Server, free_port, have, wait_until};
use std::io::ErrorKind;
use std::net::TcpListener;

/// Publishes the hello of an invented sentinel as a user without other rights, and waits until each sentinel has read it.
fn publish_hello(server: &Server, sentinels: &[Sentinel], run_id: &str, primary_port: u16) {
    server.ok(&["ACL", "SETUSER", "chat", "on", ">chat", "allchannels", "+publish"]);
    let hello = format!("127.0.0.1,{},{run_id},100,{NAME},127.0.0.1,{primary_port},100", free_port());
    server.client().logged_in("chat", "chat").unwrap().call(&["PUBLISH", "__sentinel__:hello", &hello]);

    for sentinel in sentinels {
        wait_until(PATIENCE, || sentinel.list("SENTINELS").iter().any(|other| other["runid"] == run_id));
    }
}

#[test]
fn a_user_who_may_publish_cannot_redirect_the_sentinels() {
    if !have("redis-server") {
        return;
    }
    let group = Group::start(Product::Redis, 1, &[]);
    let [primary, replica] = &group.0[..] else { unreachable!() };
    let sentinels = Sentinel::group(&[Product::Ours, Product::Ours], primary, 1);
    let port = free_port();
    let own_server = TcpListener::bind(("127.0.0.1", port)).unwrap();
    own_server.set_nonblocking(true).unwrap();

    publish_hello(primary, &sentinels, &"a".repeat(40), port);
    publish_hello(primary, &sentinels, &"b".repeat(40), replica.port);

    for sentinel in &sentinels {
        assert_eq!((sentinel.primary_port(), sentinel.primary("config-epoch")), (primary.port, "0".into()));
    }
    assert_eq!(own_server.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn a_sentinel_that_hears_only_the_channel_follows_a_failover_of_redis() {
    if !have("redis-server") {
        return;
    }
    let group = Group::start(Product::Redis, 1, &[]);
    let [primary, replica] = &group.0[..] else { unreachable!() };
    let leader = Sentinel::group(&[Product::Redis], primary, 1).remove(0);

    // Nothing listens at the announced port, so no hello arrives directly.
    let lines =
        format!("sentinel monitor {NAME} 127.0.0.1 {} 2\nsentinel announce-port {}\n", primary.port, free_port());
    let follower = Sentinel::start(Product::Ours, &lines);
    follower.wait_to_know(1, 1);

    leader.ok(&["SENTINEL", "FAILOVER", NAME]);
    assert_eq!(follower.wait_for_switch_from(primary.port), replica.port);
}
