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
