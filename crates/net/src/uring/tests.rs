//! What the backend does on kernels other than the one that runs the tests.

use super::sending::SEND_BYTES_MAX;
use super::*;
use crate::SendFlags;
use std::io::Read;
use std::os::unix::net::UnixStream;

#[path = "../../../../tests/support/skipping.rs"]
mod skipping;

#[test]
fn a_quiet_send_waits_for_its_count_before_linux_6_1() {
    let limits = Limits::default();
    let Ok((ring, _)) = setup::ring(limits) else {
        return skipping::missing("io_uring");
    };
    let mut uring = Uring::with_ring(ring, false, limits).unwrap();
    let (ours, mut theirs) = UnixStream::pair().unwrap();
    ours.set_nonblocking(true).unwrap();
    // The socket takes only a part of the buffer at once.
    rustix::net::sockopt::set_socket_send_buffer_size(&ours, 4096).unwrap();
    let bytes: Vec<u8> = (0..SEND_BYTES_MAX).map(|at| (at % 251) as u8).collect();
    let key = uring.adopt(Arc::new(ours.into()));
    assert!(uring.send(key, bytes.clone().into(), SendFlags { quiet: true, more: false }).is_none());
    assert!(uring.silent.is_empty() && !uring.conns.get(key).unwrap().sending.as_ref().unwrap().silent);
    let reader = std::thread::spawn(move || {
        let mut received = Vec::new();
        theirs.read_to_end(&mut received).map(|_| received)
    });
    let (mut events, start, limit) = (Vec::new(), std::time::Instant::now(), std::time::Duration::from_secs(30));
    while events.is_empty() {
        uring.poll(Some(limit), &mut events).unwrap();
        assert!(start.elapsed() < limit, "the end of the send wakes nobody");
    }
    assert!(matches!(events[..], [Event::Sent { .. }]), "{events:?}");
    drop(uring);
    assert!(reader.join().unwrap().unwrap() == bytes);
}

#[test]
fn a_ring_starts_at_a_page_of_the_kernel() {
    let rings: Vec<_> = (0..8).map(|_| RingBuffers::new(4, 4, 16).unwrap()).collect();
    assert!(rings.iter().all(|ring| ring.ring_addr() % rustix::param::page_size() as u64 == 0));
}

#[test]
fn a_sparing_poll_fills_few_slots_and_the_others_return_afterwards() {
    let limits = Limits { slots: 256, slots_at_first: 256, slot_bytes: 16, ..Limits::default() };
    let Ok((ring, _)) = setup::ring(limits) else {
        return skipping::missing("io_uring");
    };
    let mut uring = Uring::with_ring(ring, false, limits).unwrap();
    let mut senders = Vec::new();
    for _ in 0..200 {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        ours.set_nonblocking(true).unwrap();
        std::io::Write::write_all(&mut theirs, &[0; 4096]).unwrap();
        let key = uring.adopt(Arc::new(ours.into()));
        uring.recv(key);
        senders.push(theirs);
    }

    let mut slots_of_fifth_poll = |is_sparing| {
        uring.receive_sparingly(is_sparing);
        let mut events = Vec::new();
        for _ in 0..5 {
            events.clear();
            uring.poll(Some(Duration::from_secs(30)), &mut events).unwrap();
        }
        events.len()
    };
    assert!((1..=usize::from(SPARING_SLOTS)).contains(&slots_of_fifth_poll(true)));
    assert!(slots_of_fifth_poll(false) > usize::from(SPARING_SLOTS));
}
