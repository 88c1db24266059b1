//! `bind-source-addr`: a firewall lets only one address of each process through.

use crate::support::admission::admit;
use crate::support::monitoring::get;
use crate::support::proxy::{Proxy, Route};
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::{PATIENCE, Product, free_port, have, ours, wait_until};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

const SOURCE: &str = "127.0.0.7";

/// A proxy before a port, which records where its connections come from.
struct Watch {
    proxy: Proxy,
    sources: Arc<Mutex<Vec<String>>>,
}

impl Watch {
    fn before(port: u16) -> Self {
        let sources = Arc::<Mutex<Vec<String>>>::default();
        let seen = sources.clone();
        let proxy = Proxy::start(move |client| {
            seen.lock().unwrap().extend(client.peer_addr().map(|address| address.ip().to_string()));
            Route::to(port)
        });
        Self { proxy, sources }
    }

    fn count(&self) -> usize {
        self.sources.lock().unwrap().len()
    }

    /// Waits for so many connections, and checks all that have come.
    #[track_caller]
    fn assert_all_from_source(&self, count: usize) {
        wait_until(PATIENCE, || self.count() >= count);
        let sources: BTreeSet<String> = self.sources.lock().unwrap().iter().cloned().collect();
        assert_eq!(sources, [SOURCE.to_owned()].into());
    }
}

#[test]
fn a_sentinel_of_either_maker_connects_from_its_source_address() {
    for product in [Product::Ours].into_iter().chain(have("redis-sentinel").then_some(Product::Redis)) {
        let primary = ours(&[]);
        let watch = Watch::before(primary.port);
        let lines = format!("bind-source-addr {SOURCE}\nsentinel monitor {NAME} 127.0.0.1 {} 1\n", watch.proxy.port);
        let _sentinel = Sentinel::start(product, &lines);

        // One link is for commands, and one for hellos.
        watch.assert_all_from_source(2);
    }
}

#[test]
fn a_server_asks_its_sentinels_from_its_source_address() {
    admit(3);
    let primary = ours(&[]);
    let sentinel = Sentinel::start(Product::Ours, &format!("sentinel monitor {NAME} 127.0.0.1 {} 1\n", primary.port));
    let watch = Watch::before(sentinel.port);

    let hint = format!("127.0.0.1:{}", watch.proxy.port);
    ours(&["--bind-source-addr", SOURCE, "--sentinel-hint", NAME, &hint]).wait_for_link();
    watch.assert_all_from_source(1);
}

#[test]
fn the_admin_port_surveys_from_the_source_address_that_is_set_now() {
    let primary = ours(&[]);
    let watch = Watch::before(primary.port);
    let admin_port = free_port();
    let replica = ours(&["--admin-port", &admin_port.to_string()]);

    replica.ok(&["CONFIG", "SET", "bind-source-addr", SOURCE]);
    replica.ok(&["REPLICAOF", "127.0.0.1", &watch.proxy.port.to_string()]);
    replica.wait_for_link();

    let links = watch.count();
    wait_until(PATIENCE, || get(admin_port, "/topology").0 == 200 && watch.count() > links);
    watch.assert_all_from_source(links + 1);
}
