//! An operator learns what a proxy cannot reach, without looking at the proxy's machine.

use crate::support::hosts::net::ip;
use crate::support::hosts::proxy::Proxy;
use crate::support::hosts::site::{CLIENT_HOSTS, PORT, Site, wait_for};
use std::fs;

/// What `rekindle group` prints. It must report health.
fn verdict(site: &Site) -> String {
    let log = site.folder().file("operator.log");
    let before = fs::read_to_string(&log).unwrap().len();
    site.run(&["group"]).unwrap();
    fs::read_to_string(&log).unwrap().split_off(before)
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_machine_that_a_firewall_hides_from_a_proxy_is_named_by_the_proxy_and_by_the_group() {
    let Some(site) = Site::found_patient() else { return };
    let primary = site.settle();
    let hidden = (primary + 1) % 3;
    let machine = format!("{}:{PORT}", ip(hidden));
    // The operator's own machine still reaches all.
    let proxy_host = CLIENT_HOSTS[0];
    site.wait_until_healthy();

    site.net.cut(&[proxy_host], &[hidden]);
    let proxy = Proxy::start(&site, proxy_host);
    let has_metric = |value: u8| {
        let line = format!("rekindle_proxy_machine_reachable{{machine=\"{machine}\"}} {value}\n");
        proxy.get("/metrics").unwrap().contains(&line).then_some(())
    };
    let has_field = |text: &str| site.admin(primary).text(&["INFO", "clients"]).contains(text).then_some(());

    proxy.process.wait_for(&format!("The proxy cannot reach {machine}: it does not answer"));
    wait_for("the proxy's metric", || has_metric(0));
    wait_for("the primary's field", || has_field(&format!("machine={machine},proxies=1,from={}\r", ip(proxy_host))));
    let note = format!("The proxy at {} says that it cannot reach {}.", ip(proxy_host), ip(hidden));
    let printed = verdict(&site).split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(printed.contains("is healthy") && printed.contains(&note), "{printed}");
    assert_eq!(printed.matches("cannot reach").count(), 1, "{printed}");

    site.net.heal();
    proxy.process.wait_for(&format!("The proxy reaches {machine} again"));
    wait_for("the proxy's metric", || has_metric(1));
    wait_for("the primary's field", || has_field(&format!("machine={machine},proxies=0")));
    assert!(!verdict(&site).contains("cannot reach"));
}
