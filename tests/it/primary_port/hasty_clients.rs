//! The requests of a client that does not wait for its replies run, on whichever machine it has connected.

use crate::support::client::encoded;
use crate::support::shop::Shop;
use crate::support::{Client, PATIENCE, holds_within, wait_until};
use std::net::TcpStream;
use std::time::Duration;

const CLIENTS: usize = 10;

#[test]
fn requests_run_although_their_client_closes_or_resets_its_connection_at_once() {
    let shop = Shop::steady(3, &[]);
    let primary = shop.primary();
    let replica = (primary + 1) % 3;
    let authority = tls::Authority { file: shop.admin_file("ca.crt"), folder: String::new() };
    let settings = tls::ClientSettings { authority, ..Default::default() };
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
