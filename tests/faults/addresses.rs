//! Which addresses a server takes for its own.

use crate::support::hosts::net::{Net, ip};
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::{PATIENCE, Product, missing, ours, wait_until};
use std::process::Command;

#[test]
fn another_hosts_address_is_not_ours_although_we_may_bind_to_it() {
    let net = match Net::new(2) {
        Ok(net) => net,
        Err(why) => return missing(&format!("network namespaces ({})", why.trim())),
    };
    net.enter(0);
    for family in ["ipv4", "ipv6"] {
        // A kernel without IPv6 has no such setting.
        let _ = std::fs::write(format!("/proc/sys/net/{family}/ip_nonlocal_bind"), "1");
    }
    assert!(std::net::UdpSocket::bind((ip(1), 0)).is_ok());
    let add = |address: &str, flags: &[&str]| {
        Command::new("ip").args(["address", "add", address, "dev", "eth0"]).args(flags).status().unwrap().success()
    };
    let second = ip(7).to_string();
    assert!(add(&format!("{second}/24"), &[]));
    let mut cases = vec![(ip(0).to_string(), "master"), (second, "master"), (ip(1).to_string(), "slave")];
    if add("2001:db8::1/64", &["nodad"]) {
        cases.extend([("2001:db8::1".into(), "master"), ("2001:db8::2".into(), "slave")]);
    }
    for (primary, role) in cases {
        let sentinel = Sentinel::start(Product::Ours, &format!("sentinel monitor {NAME} {primary} 7000 2\n"));
        let hint = format!("{NAME} 127.0.0.1:{}", sentinel.port);
        let server = ours(&["--sentinel-hint", &hint, "--replica-announce-port", "7000"]);
        wait_until(PATIENCE, || server.info("loading") == "0");
        assert_eq!(server.info("role"), role, "{primary}\n{}", server.log());
    }
}
