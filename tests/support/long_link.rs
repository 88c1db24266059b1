//! The link between two sites, as proxies in front of all servers: what crosses it is late, slow and counted, and can be held up or damaged.
//!
//! A proxy tells the site of a connection by its source address, which a server gets from `bind-source-addr`. Tools and applications come
//! from 127.0.0.1, and are in both sites.

use super::data::Random;
use super::proxy::{Bandwidth, Proxy, Route, Shape, loopback};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

const DELAY: Duration = Duration::from_millis(30);
const BYTES_PER_S: u64 = 5_000_000;

/// The state of the link.
pub struct State {
    /// Nothing crosses, and nobody is told.
    pub is_cut: AtomicBool,
    /// One piece in four gets a byte that is no text. A wrong digit could turn a message into another valid one, which only TLS detects.
    pub is_garbling: AtomicBool,
    /// The bandwidth out of each site, which all connections share.
    pub out_of: [Arc<Bandwidth>; 2],
}

impl Default for State {
    fn default() -> Self {
        Self { is_cut: false.into(), is_garbling: false.into(), out_of: [BYTES_PER_S; 2].map(Bandwidth::new) }
    }
}

/// The link and its proxies, which stop listening when it is dropped.
#[derive(Default)]
pub struct LongLink {
    pub state: Arc<State>,
    proxies: Vec<Proxy>,
}

/// The source address of a site's servers.
pub fn source_of(site: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 1, 1 + site as u8)
}

impl LongLink {
    /// Listens on `port`, for a server of this site that listens on `real_port`.
    pub fn add(&mut self, port: u16, real_port: u16, site: usize) {
        let state = self.state.clone();
        self.proxies.push(Proxy::listen(loopback(port), move |client| {
            let route = Route::to(real_port);
            match client.peer_addr() {
                Ok(from) if from.ip() == source_of(1 - site) => {
                    let seed = u64::from(from.port());
                    route.requests(crossing(&state, 1 - site, seed)).replies(crossing(&state, site, seed << 16))
                }
                Ok(_) | Err(_) => route,
            }
        }));
    }
}

/// The shape of a stream that leaves the site `sender`.
fn crossing(state: &Arc<State>, sender: usize, seed: u64) -> Shape {
    let shape = Shape::new().piece_bytes(32 << 10).bandwidth(state.out_of[sender].clone()).delay(DELAY);
    let state = state.clone();
    let mut random = Random::new(seed);

    shape.filter(move |piece| {
        piece.hold_while(|| state.is_cut.load(Relaxed));

        let len = piece.bytes.len() as u64;
        if len > 0 && state.is_garbling.load(Relaxed) && random.below(4) == 0 {
            piece.bytes[random.below(len) as usize] = 0x80 + random.below(0x80) as u8;
        }
    })
}
