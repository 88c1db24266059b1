//! Connections that are delegated to I/O threads behave as all others do, with each backend.

use crate::support::{PATIENCE, adopt, drive, each, is_asleep, pattern, until};
use net::{ConnId, Event, Limits, Net, Notes, SendFlags, Worker};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::PathBuf;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

/// Remembers each piece, and calls what follows its last line feed unfinished.
#[derive(Default)]
struct Lines(Vec<Vec<u8>>);

impl Notes for Lines {
    fn take(&mut self, piece: &[u8]) -> usize {
        self.0.push(piece.to_vec());
        piece.iter().rev().take_while(|byte| **byte != b'\n').count()
    }

    fn clear(&mut self) {
        self.0.clear();
    }

    fn capacity(&self) -> usize {
        0
    }
}

/// Adds an I/O thread, which ends with the `Net`, and returns its place below `/proc`.
pub fn add_thread(net: &mut Net) -> PathBuf {
    let (plan, (sender, receiver)) = (net.plan_thread(), mpsc::channel());
    thread::spawn(move || {
        let (worker, link) = Worker::new(plan, &|| Box::new(Lines::default())).unwrap();
        sender.send((link, std::fs::read_link("/proc/thread-self").unwrap())).unwrap();
        worker.run(&mut |_| {}).unwrap();
    });
    let (link, place) = receiver.recv_timeout(PATIENCE).unwrap();
    net.add_thread(link);
    place
}

fn with_threads(body: impl Fn(Net)) {
    each(|make| {
        let mut net = make(Limits { slots: 64, slot_bytes: 4096, ..Limits::default() });
        add_thread(&mut net);
        add_thread(&mut net);
        body(net);
    });
}

/// A connection that an I/O thread is known to serve.
fn delegated(net: &mut Net) -> (TcpStream, ConnId) {
    let (mut peer, conn) = adopt(net);
    net.recv(conn);
    net.delegate(conn);
    peer.write_all(b"\n").unwrap();
    drive(net, |net, event| matches!(event, Event::Data { slot, .. } if net.noted(slot).is_some()));
    (peer, conn)
}

/// Sends `from` many bytes to `to` in small steps, while both keep moving between the threads and `to` is paused now and then.
pub fn check_moves(net: &mut Net, from: ConnId, to: ConnId) {
    let (bytes, mut arrived) = (pattern(1 << 20), Vec::new());
    let (mut sent, mut is_sending, mut pieces, mut random) = (0, false, [0, 0], 1u32);
    let (mut events, started) = (Vec::new(), std::time::Instant::now());
    net.recv(from);
    while arrived.len() < sent || is_sending || pieces.iter().any(|count| *count < 100) {
        assert!(started.elapsed() < PATIENCE, "{} of {sent} bytes have arrived, in {pieces:?} pieces", arrived.len());
        random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        net.recv(to);
        match random >> 27 {
            0 => net.delegate(from),
            1 => net.recall(from),
            2 => net.delegate(to),
            3 => net.recall(to),
            4 => net.pause(to),
            _ => {}
        }
        if !is_sending && pieces.iter().any(|count| *count < 100) {
            let (start, len) = (sent % bytes.len(), 1 + (random >> 8) as usize % 20_000);
            let buf = bytes[start..bytes.len().min(start + len)].to_vec();
            sent += buf.len();
            is_sending = net.send_with(from, buf, SendFlags { quiet: random & 16 == 0, more: false }).is_none();
        }
        net.poll(Some(Duration::from_millis(1)), &mut events).unwrap();
        for event in events.drain(..) {
            match event {
                Event::Data { conn, slot } if conn == to => {
                    pieces[usize::from(net.noted(slot).is_some())] += 1;
                    arrived.extend_from_slice(net.data(slot));
                }
                Event::Sent { conn, .. } if conn == from => assert!(std::mem::take(&mut is_sending)),
                Event::Woken => {}
                other => panic!("{other:?}"),
            }
        }
    }
    assert!(arrived.len() == sent && arrived.chunks(bytes.len()).all(|part| bytes.starts_with(part)));
}

#[test]
fn no_byte_is_lost_or_reordered_while_connections_move_between_threads() {
    with_threads(|mut net| {
        let (peer, to) = adopt(&mut net);
        peer.set_nodelay(true).unwrap();
        let from = net.adopt(std::os::fd::OwnedFd::from(peer));
        check_moves(&mut net, from, to);
    });
}

#[test]
fn the_notes_see_an_unfinished_end_again_with_its_rest() {
    with_threads(|mut net| {
        let (mut peer, _) = delegated(&mut net);
        for (new, repeated) in [(&b"one\ntw"[..], &b""[..]), (b"o\n", b"tw"), (b"three\n", b"")] {
            peer.write_all(new).unwrap();
            drive(&mut net, |net, event| {
                let Event::Data { slot, .. } = event else { return false };
                let noted = net.noted(slot).unwrap();
                let (seen, whole) = (&noted.notes.downcast_ref::<Lines>().unwrap().0, [repeated, new].concat());
                assert_eq!((net.data(slot), noted.repeated), (new, repeated));
                assert_eq!((net.data(noted.whole), &seen[noted.number]), (&whole[..], &whole));
                true
            });
        }
    });
}

#[test]
fn a_half_closed_peer_is_told_of_once_and_gets_its_answer_although_it_is_recalled() {
    with_threads(|mut net| {
        let (mut peer, conn) = delegated(&mut net);
        peer.shutdown(Shutdown::Write).unwrap();
        net.recall(conn);
        let (mut ends, mut is_sent) = (0, net.send(conn, b"bye".to_vec()).is_some());
        drive(&mut net, |_, event| {
            ends += usize::from(matches!(event, Event::Eof { .. }));
            is_sent |= matches!(event, Event::Sent { .. });
            is_sent && ends > 0
        });
        let later = crate::support::quiet(&mut net, Duration::from_millis(50));
        assert!(ends == 1 && later.iter().all(|event| matches!(event, Event::Woken)), "{later:?}");
        net.close(conn);
        net.poll(Some(Duration::ZERO), &mut Vec::new()).unwrap();
        let mut answer = Vec::new();
        peer.read_to_end(&mut answer).unwrap();
        assert_eq!(answer, b"bye");
    });
}

#[test]
fn a_closed_connection_gives_no_event_and_its_place_serves_the_next() {
    with_threads(|mut net| {
        let (mut peer, closed) = delegated(&mut net);
        peer.write_all(b"late\n").unwrap();
        net.close(closed);
        let (mut peer, conn) = adopt(&mut net);
        assert_eq!(conn.index(), closed.index());
        net.recv(conn);
        net.delegate(conn);
        peer.write_all(b"new\n").unwrap();
        drive(&mut net, |net, event| match event {
            Event::Data { conn: of, slot } => {
                assert_eq!((of, net.data(slot)), (conn, &b"new\n"[..]));
                true
            }
            other => {
                assert!(matches!(other, Event::Woken), "{other:?}");
                false
            }
        });
    });
}

#[test]
fn a_connection_is_lent_only_after_it_has_come_back() {
    with_threads(|mut net| {
        let (_peer, conn) = delegated(&mut net);
        net.recall(conn);
        assert!(net.lend(conn).is_none());
        until(|| {
            net.poll(Some(Duration::from_millis(10)), &mut Vec::new()).unwrap();
            !net.is_delegated(conn)
        });
        assert!(net.lend(conn).is_some());
    });
}

#[test]
fn the_progress_of_a_long_send_is_known() {
    with_threads(|mut net| {
        let (mut peer, conn) = delegated(&mut net);
        let len = 64 << 20;
        assert!(net.send(conn, vec![7; len]).is_none());
        assert_eq!(net.unsent(conn), len);
        net.poll(Some(Duration::ZERO), &mut Vec::new()).unwrap();
        peer.read_exact(&mut vec![0; 2 << 20]).unwrap();
        let started = std::time::Instant::now();
        while net.unsent(conn) > len - (1 << 20) {
            assert!(started.elapsed() < PATIENCE);
            net.poll(Some(Duration::from_millis(10)), &mut Vec::new()).unwrap();
        }
        assert!(net.unsent(conn) > 0);
    });
}

#[test]
fn what_was_sent_before_the_end_of_the_net_arrives() {
    with_threads(|mut net| {
        let (mut peer, conn) = delegated(&mut net);
        net.send(conn, b"last words".to_vec());
        drop(net);
        let mut answer = Vec::new();
        peer.read_to_end(&mut answer).unwrap();
        assert_eq!(answer, b"last words");
    });
}

#[test]
fn a_thread_whose_parcels_are_not_taken_sleeps_and_loses_nothing() {
    each(|make| {
        let mut net = make(Limits { slots: 64, slot_bytes: 4096, ..Limits::default() });
        let place = add_thread(&mut net);
        let (mut peer, _) = delegated(&mut net);
        // More than all parcels and the kernel's buffers hold.
        let (bytes, mut written) = (pattern(1_000_003).repeat(32), 0);
        peer.set_nonblocking(true).unwrap();
        while let Ok(len @ 1..) = peer.write(&bytes[written..]) {
            written += len;
        }
        assert!(written < bytes.len());
        until(|| is_asleep(&place));
        let mut arrived = Vec::new();
        drive(&mut net, |net, event| {
            if let Event::Data { slot, .. } = event {
                arrived.extend_from_slice(net.data(slot));
            }
            arrived.len() >= written
        });
        assert!(arrived == bytes[..written]);
    });
}
