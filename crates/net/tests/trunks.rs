//! Channels behave as sockets do, with each backend, and also when an I/O thread has their trunk.

use crate::support::{PATIENCE, drive, each, pattern, tcp_pair};
use crate::threads::add_thread;
use net::{ConnId, Event, Limits, Net, PeerEnd, Side};
use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

#[derive(Debug, Default)]
struct Seen {
    bytes: Vec<u8>,
    sent: usize,
    has_eof: bool,
    error: Option<ErrorKind>,
}

/// Both ends of a trunk in one `Net`.
struct Pair {
    net: Net,
    opening: ConnId,
    accepting: ConnId,
    opened: Vec<ConnId>,
    seen: BTreeMap<ConnId, Seen>,
}

impl Pair {
    fn until(&mut self, done: impl Fn(&Self) -> bool) {
        let (start, mut events) = (Instant::now(), Vec::new());
        while !done(self) {
            assert!(start.elapsed() < PATIENCE, "nothing happened for too long");
            self.net.poll(Some(Duration::from_millis(5)), &mut events).unwrap();
            for event in events.drain(..) {
                match event {
                    Event::Opened { trunk, conn } => {
                        assert_eq!(trunk, self.accepting);
                        self.opened.push(conn);
                        self.seen.insert(conn, Seen::default());
                        self.net.recv(conn);
                    }
                    Event::Data { conn, slot } => self.seen.get_mut(&conn).unwrap().bytes.extend(self.net.data(slot)),
                    Event::Sent { conn, .. } => self.seen.get_mut(&conn).unwrap().sent += 1,
                    Event::Eof { conn } => self.seen.entry(conn).or_default().has_eof = true,
                    Event::Error { conn, error } => self.seen.entry(conn).or_default().error = Some(error.kind()),
                    Event::Woken => {}
                    other => panic!("{other:?}"),
                }
            }
        }
    }

    /// Both ends of a new channel. All that the trunk was given before has arrived then.
    fn open(&mut self) -> (ConnId, ConnId) {
        let near = self.net.open_channel(self.opening).unwrap();
        self.seen.insert(near, Seen::default());
        self.net.recv(near);
        self.until(|pair| !pair.opened.is_empty());
        (near, self.opened.pop().unwrap())
    }
}

fn with_pairs(body: impl Fn(Pair)) {
    each(|make| {
        for has_thread in [false, true] {
            let mut net = make(Limits::default());
            let (near, far) = tcp_pair();
            let (opening, accepting) = (net.adopt(OwnedFd::from(near)), net.adopt(far));
            if has_thread {
                add_thread(&mut net);
            }
            for (conn, side) in [(opening, Side::Opening), (accepting, Side::Accepting)] {
                net::set_nodelay(net.fd(conn).unwrap(), true).unwrap();
                net.recv(conn);
                net.delegate(conn);
                net.begin_trunk(conn, side, Vec::new(), false);
            }
            body(Pair { net, opening, accepting, opened: Vec::new(), seen: BTreeMap::new() });
        }
    });
}

#[test]
fn channels_carry_their_own_bytes_both_ways_and_have_no_descriptor() {
    with_pairs(|mut pair| {
        let ends: Vec<ConnId> = (0..4).flat_map(|_| <[ConnId; 2]>::from(pair.open())).collect();
        let bytes = |at: usize| pattern([10, 20_000, 300_000, 3_000_000][at / 2] + at).split_off(at);
        for (at, conn) in ends.iter().enumerate() {
            assert!(conn.is_channel() && pair.net.is_open(*conn) && pair.net.fd(*conn).is_none());
            assert_eq!(pair.net.send(*conn, bytes(at)).is_some(), at < 2, "only a short buffer comes back at once");
        }
        for (at, conn) in ends.iter().enumerate() {
            let expected = bytes(at ^ 1);
            pair.until(|pair| pair.seen[conn].bytes.len() >= expected.len() && (at < 2 || pair.seen[conn].sent == 1));
            assert!(pair.seen[conn].bytes == expected);
        }
        let mut indices: Vec<usize> =
            ends.iter().chain([&pair.opening, &pair.accepting]).map(|conn| conn.index()).collect();
        indices.sort_unstable();
        indices.dedup();
        assert_eq!(indices.len(), 10);
    });
}

#[test]
fn a_paused_channel_holds_its_sender_back_and_no_other() {
    with_pairs(|mut pair| {
        let ((stuck, stuck_far), (other, other_far)) = (pair.open(), pair.open());
        pair.net.pause(stuck_far);
        pair.net.send(stuck, pattern(4 << 20));
        pair.net.send(other, pattern(4 << 20));
        pair.until(|pair| pair.seen[&other_far].bytes.len() == 4 << 20);
        assert_eq!((pair.seen[&stuck_far].bytes.len(), pair.net.unsent(stuck)), (128 << 10, (4 << 20) - (128 << 10)));
        pair.net.recv(stuck_far);
        pair.until(|pair| pair.seen[&stuck_far].bytes.len() == 4 << 20);
    });
}

#[test]
fn a_half_closed_channel_still_receives() {
    with_pairs(|mut pair| {
        let (near, far) = pair.open();
        pair.net.send(near, b"last".to_vec());
        pair.net.shut_output(near);
        pair.until(|pair| pair.seen[&far].has_eof);
        assert_eq!(pair.seen[&far].bytes, b"last");
        pair.net.send(far, b"reply".to_vec());
        pair.net.close(far);
        pair.until(|pair| pair.seen[&near].has_eof);
        assert_eq!((&pair.seen[&near].bytes[..], pair.seen[&near].error), (&b"reply"[..], None));
        assert!(pair.net.send(near, b"too late".to_vec()).is_none());
        pair.until(|pair| pair.seen[&near].error == Some(ErrorKind::BrokenPipe));
    });
}

#[test]
fn the_end_of_a_paused_channel_waits_and_can_be_asked_for() {
    with_pairs(|mut pair| {
        for how in [PeerEnd::Closed, PeerEnd::Reset] {
            let (near, far) = pair.open();
            pair.net.pause(far);
            assert_eq!(pair.net.peer_end(far), None);
            if how == PeerEnd::Reset {
                pair.net.reset_on_close(near);
            }
            pair.net.close(near);
            pair.open();
            assert_eq!(
                (pair.net.peer_end(far), pair.seen[&far].has_eof, pair.seen[&far].error),
                (Some(how), false, None)
            );
            pair.net.recv(far);
            pair.until(|pair| match how {
                PeerEnd::Closed => pair.seen[&far].has_eof,
                PeerEnd::Reset => pair.seen[&far].error == Some(ErrorKind::ConnectionReset),
            });
        }
    });
}

#[test]
fn a_trunk_that_is_closed_ends_its_channels_at_both_ends() {
    with_pairs(|mut pair| {
        let ((idle, idle_far), (stuck, stuck_far)) = (pair.open(), pair.open());
        pair.net.pause(stuck);
        pair.net.pause(stuck_far);
        pair.net.send(stuck_far, pattern(1 << 20));
        pair.until(|pair| pair.seen[&stuck].bytes.len() == 128 << 10);
        pair.net.close(pair.opening);
        pair.until(|pair| pair.seen.contains_key(&pair.accepting) && pair.seen[&idle].error.is_some());
        assert!(pair.seen[&idle_far].has_eof || pair.seen[&idle_far].error.is_some());
        assert!(pair.seen[&stuck_far].error.is_some(), "a send that cannot end is reported despite the pause");
        assert_eq!(pair.net.peer_end(stuck), Some(PeerEnd::Reset));
        assert_eq!(pair.net.open_channel(pair.opening), None);
    });
}

#[test]
fn bytes_that_are_no_frame_end_the_trunk_with_the_cause() {
    each(|make| {
        let (mut net, (mut peer, fd)) = (make(Limits::default()), tcp_pair());
        let trunk = net.adopt(fd);
        net.recv(trunk);
        net.begin_trunk(trunk, Side::Accepting, Vec::new(), false);
        peer.write_all(b"*1\r\n$4\r\nPING\r\n").unwrap();
        drive(
            &mut net,
            |_, event| matches!(event, Event::Error { conn, error } if conn == trunk && error.to_string().contains("no frame")),
        );
    });
}

#[test]
fn the_last_frames_leave_when_the_net_is_dropped() {
    each(|make| {
        let (mut net, (mut peer, fd)) = (make(Limits::default()), tcp_pair());
        let trunk = net.adopt(fd);
        net.begin_trunk(trunk, Side::Opening, b"first".to_vec(), false);
        let channel = net.open_channel(trunk).unwrap();
        net.send(channel, b"last".to_vec());
        drop(net);
        let mut bytes = Vec::new();
        peer.read_to_end(&mut bytes).unwrap();
        assert_eq!(bytes, b"firstO\0\0\x01\0\0\0\0\0\0\0D\0\0\x01\0\0\0\x04\0\0\0last");
    });
}
