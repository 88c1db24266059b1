//! Servers and sentinels that know each other by IPv6 addresses.

use crate::support::sentinel::{NAME, Sentinel};
use crate::support::{PATIENCE, Product, ours, wait_until};

#[test]
fn a_group_fails_over_on_ipv6() {
    if std::net::TcpListener::bind("[::1]:0").is_err() {
        return crate::support::missing("IPv6");
    }
    let mut primary = ours(&["--bind", "127.0.0.1", "::1"]);
    let port = primary.port.to_string();
    let follower = |more: &[&str]| ours(&[&["--bind", "127.0.0.1", "::1", "--replicaof", "::1", &port], more].concat());
    let replicas = [follower(&["--replica-announce-ip", "::1", "--replica-priority", "1"]), follower(&[])];
    for replica in &replicas {
        replica.wait_for_link();
    }
    let lines = format!("sentinel monitor {NAME} ::1 {port} 2\nsentinel down-after-milliseconds {NAME} 1000\n");
    let sentinels = [(); 3].map(|()| Sentinel::start(Product::Ours, &lines));
    for sentinel in &sentinels {
        sentinel.wait_to_know(2, 2);
    }
    assert!(sentinels[0].list("SENTINELS").iter().all(|other| other["ip"] == "::1"));
    primary.kill();
    assert_eq!(sentinels[0].wait_for_switch_from(primary.port), replicas[0].port);
    wait_until(PATIENCE, || replicas[1].info("master_port") == replicas[0].port.to_string());
    replicas[1].wait_for_link();
    assert_eq!(replicas[1].info("master_host"), "::1");
}
