//! Long values without copies: sends of shared pieces.

use crate::support::{adopt, drive, each, pattern};
use crate::threads::add_thread;
use bytes::Bytes;
use net::{Event, How, Limits};
use std::io::Read;
use std::thread;

#[test]
fn pieces_arrive_whole_and_in_order_and_are_let_go() {
    each(|make| {
        // All in one operation; more pieces than an operation takes; more bytes than the socket takes.
        let cases = [(100_000, 30_000), (100_000, 100), (6 << 20, 65_528)];
        for ((len, piece), [quiet, is_delegated]) in
            cases.into_iter().flat_map(|case| [[false, false], [true, false], [true, true]].map(|way| (case, way)))
        {
            let mut net = make(Limits::default());
            let (mut peer, conn) = adopt(&mut net);
            rustix::net::sockopt::set_socket_send_buffer_size(net.fd(conn).unwrap(), 40_000).unwrap();
            if is_delegated {
                add_thread(&mut net);
                net.recv(conn);
                net.delegate(conn);
            }
            let bytes = Bytes::from(pattern(len));
            let mut pieces: Vec<_> = bytes.chunks(piece).map(|slice| bytes.slice_ref(slice)).collect();
            pieces.insert(1, Bytes::new());
            let reader = thread::spawn(move || {
                let mut received = vec![0; len];
                peer.read_exact(&mut received).map(|()| (received, peer))
            });
            if net.send_with(conn, pieces, How { quiet, more: false }).is_none() {
                drive(&mut net, |_, event| matches!(event, Event::Sent { .. }));
            }
            assert!(reader.join().unwrap().unwrap().0 == bytes, "{len} bytes in pieces of {piece}");
            assert!(bytes.is_unique());
        }
    });
}
