//! Clients that are done before their session has begun, or that connect in the middle of a failover.

use crate::support::client::encoded;
use crate::support::shop::Shop;
use crate::support::{Client, PATIENCE, holds_within, wait_until};
use std::net::TcpStream;
use std::time::Duration;

const CLIENTS: usize = 10;

fn trust(shop: &Shop) -> tls::ClientSettings {
    let authority = tls::Authority { file: shop.admin_file("ca.crt"), folder: String::new() };
    tls::ClientSettings { authority, ..Default::default() }
}

#[test]
fn requests_run_although_their_client_closes_or_resets_its_connection_at_once() {
    let shop = Shop::steady(3, &[]);
    let primary = shop.primary();
    let replica = (primary + 1) % 3;
    let settings = trust(&shop);
    let login = encoded(&[b"AUTH", b"app", shop.read("app.password").as_bytes()]);
    let mut observer = shop.app(replica);
    let mut attempt = 0;

    for linger in [None, Some(Duration::ZERO)] {
        // Such requests wait only a second for their link, which a busy machine may exceed.
        wait_until(PATIENCE, || {
            attempt += 1;
            let key = format!("count:{attempt}");

            for _ in 0..CLIENTS {
                let socket = TcpStream::connect(("127.0.0.1", shop.port(replica) + 1)).unwrap();
                let probe = socket.try_clone().unwrap();
                rustix::net::sockopt::set_socket_linger(&socket, linger).unwrap();
                let mut client = Client::secure_over(socket, &settings, PATIENCE).unwrap();
                if linger.is_some() {
                    // No server finishes a handshake after a reset. The session ticket shows that this one has.
                    wait_until(PATIENCE, || probe.peek(&mut [0]).is_ok());
                }
                client.raw(&[login.clone(), encoded(&[b"INCR", key.as_bytes()])].concat()).unwrap();
            }

            holds_within(Duration::from_secs(3), || {
                observer.call(&["GET", &key]).as_bytes() == Some(CLIENTS.to_string().as_bytes())
            })
        });
    }

    drop(observer);
    wait_until(PATIENCE, || shop.info(replica, "relayed_clients") == "0");
}

#[test]
fn a_tls_handshake_outlasts_a_planned_failover() {
    let shop = Shop::steady(3, &[]);
    let primary = shop.primary();
    let socket = TcpStream::connect(("127.0.0.1", shop.port(primary) + 1)).unwrap();

    _ = shop.admin(primary).try_call(&["FAILOVER"]);
    wait_until(PATIENCE, || shop.info(primary, "role") == "slave");

    let mut client = Client::secure_over(socket, &trust(&shop), PATIENCE).unwrap();
    client.ok(&["AUTH", "app", &shop.read("app.password")]);
    client.ok(&["SET", "k", "v"]);
}
