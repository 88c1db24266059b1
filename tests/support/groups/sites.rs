//! A group from `rekindle init` with a standby site behind a long link.

use super::shop::Shop;
use crate::support::admission::admit;
use crate::support::free_port;
use crate::support::long_link::{LongLink, source_of};

pub const MAIN: [usize; 3] = [0, 1, 2];
pub const FAR: [usize; 3] = [3, 4, 5];

/// Each server is behind a proxy at its machine's port.
pub struct Sites {
    pub shop: Shop,
    pub link: LongLink,
    real_ports: Vec<u16>,
}

impl Sites {
    /// A group in which a busy machine causes no failover.
    pub fn found() -> Self {
        Self::found_from(Shop::init(3, &["--no-tls"]))
    }

    pub fn with_default_timers() -> Self {
        let mut shop = Shop::init(3, &["--no-tls"]);
        shop.use_default_timers();
        Self::found_from(shop)
    }

    fn found_from(shop: Shop) -> Self {
        admit(MAIN.len() + FAR.len());
        let mut sites = Self { shop, link: LongLink::default(), real_ports: Vec::new() };
        let hosts = FAR.map(|_| sites.shop.reserve().1);
        for machine in 0..6 {
            sites.real_ports.push(free_port());
            sites.link.add(sites.shop.port(machine), sites.real_ports[machine], machine / 3);
        }
        sites.start(&MAIN);
        sites.shop.run(&["group", "found"]).expect(0, &["Founded"]);
        sites.shop.app(0).ok(&["SET", "first", "1"]);
        let adding = sites.shop.spawn(&["group", "add", "--site", "far", &hosts[0], &hosts[1], &hosts[2]]);
        adding.wait_for("Prepared");
        sites.start(&FAR);
        adding.finish().expect(0, &["is a standby in far", "has 6 machines and 3 voters"]);
        sites
    }

    pub fn start(&mut self, machines: &[usize]) {
        for &machine in machines {
            let port = self.real_ports[machine];
            let announced = self.shop.port(machine);
            let source = source_of(machine / 3);
            let options = format!(
                "--port {port} --replica-announce-port {announced} --primary-port {} --admin-port {} --bind-source-addr {source}",
                announced + 1,
                announced + 2,
            );
            self.shop.options = options.split(' ').map(String::from).collect();
            self.shop.start(&[machine]);
        }
    }
}
