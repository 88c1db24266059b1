//! Clients that are done before their session has begun, or that connect in the middle of a failover.

use crate::support::client::{bulk, encoded};
use crate::support::groups::shop::Shop;
use crate::support::{Client, PATIENCE, wait_until};
use std::net::TcpStream;
use std::time::Duration;

const CLIENTS: usize = 10;

fn trust(shop: &Shop) -> tls::ClientSettings {
    let authority = tls::Authority { file: shop.admin_file("ca.crt"), folder: String::new() };
    tls::ClientSettings { authority, ..Default::default() }
}

#[test]
fn requests_run_although_their_client_closes_or_resets_its_connection_at_once() {
    let mut shop = Shop::init(3, &[]);
    shop.options.extend(["--enable-debug-command", "yes"].map(String::from));
    shop.found();

    let primary = shop.primary();
    let replica = (primary + 1) % 3;
    let settings = trust(&shop);
    let login = encoded(&[b"AUTH", b"app", shop.read("app.password").as_bytes()]);
    let mut observer = shop.app(replica);

    // Such requests would wait only a second for their link.
    shop.admin(replica).ok(&["DEBUG", "SESSION-GRACE", "60000"]);

    for (key, linger) in [("closed", None), ("reset", Some(Duration::ZERO))] {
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

        wait_until(PATIENCE, || observer.call(&["GET", key]) == bulk(&CLIENTS.to_string()));
    }

    drop(observer);
    wait_until(PATIENCE, || shop.info(replica, "relayed_clients") == "0");
}

#[test]
fn a_tls_handshake_outlasts_a_planned_failover() {
    let shop = Shop::founded(3, &[]);
    let primary = shop.primary();
    let socket = TcpStream::connect(("127.0.0.1", shop.port(primary) + 1)).unwrap();

    _ = shop.admin(primary).try_call(&["FAILOVER"]);
    wait_until(PATIENCE, || shop.info(primary, "role") == "slave");

    let mut client = Client::secure_over(socket, &trust(&shop), PATIENCE).unwrap();
    client.ok(&["AUTH", "app", &shop.read("app.password")]);
    client.ok(&["SET", "k", "v"]);
}
