//! Clients that leave: what they are still sent, and what others see of them.

use crate::support::client::{encoded, text};
use crate::support::{PATIENCE, Server, ours};
use resp::Value;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

fn on_each_path(test: impl Fn(Server, &str)) {
    for (backend, threads) in [("io_uring", "1"), ("epoll", "1"), ("io_uring", "3"), ("epoll", "3")] {
        test(ours(&["--io-backend", backend, "--io-threads", threads]), &format!("{backend}, io-threads {threads}"));
    }
}

#[test]
fn a_client_that_closes_its_writing_side_gets_all_replies() {
    on_each_path(|server, path| {
        server.int(&["SETRANGE", "long", "99999", "x"]);
        // Requests, and the length of each reply. Their counts lie around one receive buffer, one batch, and the pause for full output.
        type Case<'a> = (&'a [&'a [u8]], usize, &'a [usize]);
        let cases: [Case; 2] =
            [(&[b"PING"], 7, &[1, 1170, 1171, 3000, 4097, 20_000]), (&[b"GET", b"long"], 100_011, &[1, 11, 40])];
        for (request, reply_len, counts) in cases {
            for count in counts.repeat(5) {
                let mut socket = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
                socket.set_read_timeout(Some(PATIENCE)).unwrap();
                socket.set_write_timeout(Some(PATIENCE)).unwrap();
                socket.write_all(&encoded(request).repeat(count)).unwrap();
                socket.shutdown(Shutdown::Write).unwrap();
                let len = socket.read_to_end(&mut Vec::new()).unwrap();
                assert_eq!(len, count * reply_len, "{path}: {count} requests");
            }
        }
    });
}

#[test]
fn a_half_closed_client_gets_the_replies_before_a_request_that_waits_and_takes_nothing() {
    on_each_path(|server, path| {
        let waiting: [&[&[u8]]; 4] = [
            &[b"BLPOP", b"list", b"0"],
            &[b"XREAD", b"BLOCK", b"0", b"STREAMS", b"s", b"$"],
            &[b"WAIT", b"1", b"0"],
            &[b"SET", b"k", b"v"],
        ];
        for request in waiting.repeat(5) {
            let is_paused = request[0] == b"SET";
            if is_paused {
                server.ok(&["CLIENT", "PAUSE", "60000", "WRITE"]);
            }
            let mut socket = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
            socket.set_read_timeout(Some(PATIENCE)).unwrap();
            socket.write_all(&[encoded(&[b"PING"]).repeat(3000), encoded(request)].concat()).unwrap();
            socket.shutdown(Shutdown::Write).unwrap();
            assert_eq!(socket.read_to_end(&mut Vec::new()).unwrap(), 3000 * 7, "{path}: {request:?}");
            server.ok(&["CLIENT", "UNPAUSE"]);
            assert_eq!((server.int(&["RPUSH", "list", "x"]), server.int(&["DEL", "list", "k"])), (1, 1), "{path}");
        }
    });
}

#[test]
fn a_subscriber_that_has_quit_is_gone_for_tracking_and_for_publish() {
    on_each_path(|server, path| {
        for _ in 0..50 {
            let (mut listener, mut tracker) = (server.client(), server.client());
            let Value::Int(id) = listener.call(&["CLIENT", "ID"]) else { panic!("an id is a number") };
            listener.call(&["SUBSCRIBE", "__redis__:invalidate"]);
            tracker.call(&["HELLO", "3"]);
            tracker.ok(&["CLIENT", "TRACKING", "ON", "REDIRECT", &id.to_string()]);
            tracker.call(&["GET", "k"]);
            listener.ok(&["QUIT"]);
            let words = |words: &[&str]| words.iter().map(|word| word.as_bytes().to_vec()).collect();
            let replies = server
                .client()
                .pipeline(&[words(&["SET", "k", "1"]), words(&["PUBLISH", "__redis__:invalidate", "m"])]);
            assert_eq!(replies[1], Value::Int(0), "{path}");
            let next = tracker.call(&["PING"]);
            assert!(format!("{next:?}").contains("Push"), "{path}: {}", text(&next));
            assert_eq!(crate::support::client::texts(&next)[0], "tracking-redir-broken");
        }
    });
}
