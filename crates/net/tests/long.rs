//! Long values without copies: sends of shared pieces, and reads into the caller's memory.

use crate::support::{adopt, drive, each, pattern};
use crate::threads::add_thread;
use bytes::{BufMut, Bytes};
use net::{Event, Limits, SendFlags};
use std::io::{Read, Write};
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
            if net.send_with(conn, pieces, SendFlags { quiet, more: false }).is_none() {
                drive(&mut net, |_, event| matches!(event, Event::Sent { .. }));
            }
            assert!(reader.join().unwrap().unwrap().0 == bytes, "{len} bytes in pieces of {piece}");
            assert!(bytes.is_unique());
        }
    });
}

#[test]
fn direct_reads_and_events_together_give_the_bytes_in_order() {
    each(|make| {
        let mut net = make(Limits { slots: 4, slots_at_first: 4, slot_bytes: 512, ..Limits::default() });
        let ((mut peer, conn), bytes) = (adopt(&mut net), pattern(4 << 20));
        let sent = bytes.clone();
        let writer = thread::spawn(move || peer.write_all(&sent));
        let (mut received, mut direct, mut events) = (Vec::with_capacity(bytes.len() + 1), 0, 0);
        net.recv(conn);
        drive(&mut net, |net, event| match event {
            Event::Data { slot, .. } => {
                received.extend_from_slice(net.data(slot));
                events += 1;
                // In between, multishot receives resume and run out of slots, and bytes are kept during a pause.
                if events % 64 < 24 {
                    let mut second = Vec::with_capacity(3000);
                    direct += net.read_more(conn, slot, &mut [&mut (&mut received).limit(7000), &mut second]);
                    received.append(&mut second);
                } else if events % 64 == 50 {
                    net.pause(conn);
                    net.recv(conn);
                }
                false
            }
            Event::Eof { .. } => true,
            other => panic!("{other:?}"),
        });
        writer.join().unwrap().unwrap();
        assert!(received == bytes);
        assert!(direct > 0);
    });
}

#[test]
fn a_send_to_a_half_closed_peer_that_does_not_read_lets_the_poll_sleep() {
    each(|make| {
        let mut net = make(Limits::default());
        let (peer, conn) = adopt(&mut net);
        peer.shutdown(std::net::Shutdown::Write).unwrap();
        let piece = Bytes::from(vec![7; 1 << 20]);
        assert!(net.send_with(conn, vec![piece; 64], SendFlags::default()).is_none());
        // Once the socket is full, only the timeout ends a poll.
        crate::support::until(|| {
            let (started, timeout) = (std::time::Instant::now(), std::time::Duration::from_millis(300));
            net.poll(Some(timeout), &mut Vec::new()).unwrap();
            started.elapsed() >= timeout
        });
    });
}
