//! I/O threads serve sessions. `.ci/nightly` also runs the other tests of this folder with them.

use super::{group, runs_on};
use resp::Value;

#[test]
fn io_threads_serve_a_session_on_the_primary_and_on_a_replica_and_through_handovers() {
    for backend in ["io_uring", "epoll"] {
        let nodes = group(1, &["--io-threads", "3", "--io-backend", backend]);
        let mut counts = [0, 0];
        let mut sessions = [0, 1].map(|at| nodes[at].session());
        for primary in [0, 1, 0] {
            for (at, session) in sessions.iter_mut().enumerate() {
                let before = nodes[at].number("io_threaded_reads_processed");
                for _ in 0..50 {
                    assert_eq!(runs_on(session), nodes[primary].port);
                }
                assert!(nodes[at].number("io_threaded_reads_processed") >= before + 50, "{backend}: session {at}");
                // Longer than a receive slot, so that the handover finds requests that are cut.
                session.raw(&crate::support::client::encoded(&[b"INCR", &[b'a' + at as u8]]).repeat(3000)).unwrap();
            }
            nodes[primary].hand_over(&nodes[1 - primary]);
            for (session, count) in sessions.iter_mut().zip(&mut counts) {
                for _ in 0..3000 {
                    *count += 1;
                    assert_eq!(session.reply(), Value::Int(*count), "{backend}");
                }
            }
        }
    }
}
