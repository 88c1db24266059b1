//! A primary notices a link that drops the large packets which are sent to it, and blames no slow link (rule 56).

use crate::support::admission::admit;
use crate::support::groups::voters::{Voters, state};
use crate::support::proxy::{Bandwidth, Proxy, Route, Shape};
use crate::support::time_bounds::expect_within;
use crate::support::{PATIENCE, ours, wait_until};
use std::net::Ipv4Addr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// The first server's connections come from this address.
const SOURCE: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 1);
/// The largest packet that a narrow link carries.
const NARROW_BYTES: usize = 1450;
/// A new primary sends its first large checks after 14 s, and then two every 4 s.
const CHECKS: Duration = Duration::from_secs(30).saturating_add(PATIENCE);

/// The link of the first server.
struct Link {
    /// The bandwidth of each direction of each connection.
    bytes_per_s: u64,
    /// The large packets to the server vanish.
    is_narrow: AtomicBool,
    /// How many large answers to its checks the server has been sent.
    large_answers: AtomicUsize,
}

impl Link {
    fn new(bytes_per_s: u64) -> Arc<Self> {
        Arc::new(Self { bytes_per_s, is_narrow: false.into(), large_answers: 0.into() })
    }

    fn outward(&self) -> Shape {
        Shape::new().bandwidth(Bandwidth::new(self.bytes_per_s))
    }

    fn inward(self: &Arc<Self>) -> Shape {
        let link = self.clone();
        self.outward().filter(move |piece| {
            if piece.bytes.len() <= NARROW_BYTES {
                return;
            }

            // TCP delivers nothing that follows a lost packet.
            piece.hold_while(|| link.is_narrow.load(Relaxed));
            if piece.bytes.starts_with(b"+CHECKED") {
                link.large_answers.fetch_add(1, Relaxed);
            }
        })
    }
}

/// Three voters that reach each other through proxies, and replace their primary after a second. The first one leads.
fn group_behind(link: &Arc<Link>) -> (Voters, Vec<Proxy>) {
    admit(3);
    let mut group = Voters(Vec::new());
    let mut proxies: Vec<Proxy> = Vec::new();

    for number in 0..3 {
        let port = Arc::new(OnceLock::new());
        let proxy = proxy_before(number, port.clone(), link.clone());
        let announced = proxy.port.to_string();
        proxies.push(proxy);

        let source = SOURCE.to_string();
        let primary = proxies[0].port.to_string();
        let mut options =
            Voters::options(&["--replica-announce-ip", "127.0.0.1", "--replica-announce-port", &announced]);
        if number == 0 {
            options.extend(["--bind-source-addr", &source]);
        } else {
            options.extend(["--replicaof", "127.0.0.1", &primary]);
        }

        let server = ours(&options);
        port.set(server.port).unwrap();
        group.0.push(server);
    }

    group.found();
    assert_eq!(group.settle(3), 0);
    for server in &group.0 {
        server.ok(&["CONFIG", "SET", "quorum-failover-after", "1000"]);
    }
    (group, proxies)
}

/// The proxy of the server with this number, whose port is known once it has started.
fn proxy_before(number: usize, port: Arc<OnceLock<u16>>, link: Arc<Link>) -> Proxy {
    Proxy::start(move |client| {
        let route = Route::to(*port.wait());
        if number == 0 {
            route.requests(link.inward()).replies(link.outward())
        } else if client.peer_addr().is_ok_and(|from| from.ip() == SOURCE) {
            route.requests(link.outward()).replies(link.inward())
        } else {
            route
        }
    })
}

#[test]
#[ignore = "waits for the routine checks, and a busy machine causes failovers"]
fn a_primary_that_receives_no_large_packets_loses_its_role() {
    let link = Link::new(100_000_000);
    let (group, _proxies) = group_behind(&link);
    wait_until(CHECKS, || link.large_answers.load(Relaxed) >= 2);
    assert_eq!(state(&group.0[0]), "leading");

    let began = Instant::now();
    link.is_narrow.store(true, Relaxed);
    let mut successor = None;
    wait_until(CHECKS, || {
        successor = group.0[1..].iter().find(|server| state(server) == "leading");
        successor.is_some()
    });
    successor.unwrap().client().ok(&["SET", "large", &"x".repeat(3000)]);
    println!("large writes resumed after {:.1?}", began.elapsed());

    expect_within(Duration::from_secs(15), began.elapsed(), "the failover");
    assert_eq!(group.0[0].info("quorum_unfit"), "link-drops");

    link.is_narrow.store(false, Relaxed);
    group.wait(|| group.0[0].info("quorum_unfit") == "no");
    assert_ne!(group.settle(3), 0);
}

#[test]
#[ignore = "waits for the routine checks, and a busy machine causes failovers"]
fn a_link_that_needs_over_a_second_for_each_check_causes_no_failover() {
    let link = Link::new(16_000);
    let (group, _proxies) = group_behind(&link);

    // A primary that blamed its link would have stepped down before its third round of checks.
    wait_until(CHECKS, || link.large_answers.load(Relaxed) >= 6);

    assert!(!group.0[0].log().contains("unfit to lead"), "{}", group.0[0].log());
    for server in &group.0 {
        assert_eq!(server.number("quorum_promised_epoch"), 1, "{}", server.log());
    }
}
