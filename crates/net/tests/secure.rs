//! Encrypted connections over both backends; handshakes run at once.

use net::{BlockingReader, BlockingWriter, Choice, ConnId, Event, Limits, Net, listen_tcp};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};
use tls::trial::Trial;
use tls::{Authority, ClientSettings, Identity, Settings, Verify};

const LONG: Duration = Duration::from_secs(30);

/// Settings with certificates in a folder, which is removed in the end.
struct Certificates {
    folder: std::path::PathBuf,
    settings: Settings,
}

impl Certificates {
    fn new(name: &str) -> Self {
        let folder = std::env::temp_dir().join(format!("rekindle-net-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let mut trial = Trial::new().unwrap();
        let issued = trial.issue("server", 1, "").unwrap();
        let put = |name: &str, bytes: &[u8]| {
            std::fs::write(folder.join(name), bytes).unwrap();
            folder.join(name).to_str().unwrap().to_owned()
        };
        let settings = Settings {
            identity: Identity {
                certificate: put("crt", &issued.certificate),
                key: put("key", &issued.key),
                password: String::new(),
            },
            authority: Authority { file: put("ca", &trial.authority().unwrap()), folder: String::new() },
            verify: Verify::Required,
            ..Settings::default()
        };
        Self { folder, settings }
    }

    fn client(&self) -> ClientSettings {
        let Settings { authority, identity, .. } = self.settings.clone();
        ClientSettings { authority, identity, ..ClientSettings::default() }
    }
}

impl Drop for Certificates {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// Runs the test over each backend that there is.
fn each(name: &str, body: impl Fn(Net, &Certificates)) {
    crate::watchdog::watch();
    let certificates = Certificates::new(name);
    let limits = Limits { slots: 64, slot_bytes: 4096, ..Limits::default() };
    body(Net::new(Choice::Epoll, limits).unwrap().0, &certificates);
    match Net::new(Choice::IoUring, limits) {
        Ok((net, _)) => body(net, &certificates),
        Err(error) => crate::skipping::missing(&format!("io_uring ({error})")),
    }
}

/// Polls until `done`. Handshakes are run as they come.
fn drive(net: &mut Net, mut done: impl FnMut(&mut Net, Event) -> bool) {
    let (start, mut events) = (Instant::now(), Vec::new());
    loop {
        assert!(start.elapsed() < LONG, "it takes too long");
        net.poll(Some(Duration::from_millis(100)), &mut events).unwrap();
        let mut over = false;
        for event in events.drain(..) {
            if let Event::Handshake(mut handshake) = event {
                handshake.run();
                net.handshaken(handshake);
            } else {
                over |= done(net, event);
            }
        }
        if over {
            return;
        }
    }
}

fn listen(net: &mut Net, certificates: &Certificates) -> SocketAddr {
    net.set_acceptor(certificates.settings.acceptor().unwrap());
    let fd = listen_tcp("127.0.0.1:0".parse().unwrap(), 16).unwrap();
    let addr = net::local_addr(&fd).unwrap().parse().unwrap();
    net.listen_secure(fd);
    addr
}

fn pattern(len: usize) -> Vec<u8> {
    (0..len as u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 13) as u8).collect()
}

/// Two ends of one connection in the same `Net`: who connected, and who was connected to.
fn pair(net: &mut Net, certificates: &Certificates) -> (ConnId, ConnId) {
    let addr = listen(net, certificates);
    let client = net.connect_secure(addr, None, &certificates.settings.connector().unwrap()).unwrap();
    let (mut connected, mut secured) = (false, None);
    drive(net, |net, event| {
        match event {
            Event::Accepted { conn, .. } => net.recv(conn),
            Event::Connected { result, .. } => {
                result.unwrap();
                connected = true;
            }
            Event::Secured { conn } => secured = Some(conn),
            other => panic!("{other:?}"),
        }
        connected && secured.is_some()
    });
    (client, secured.unwrap())
}

/// Sends back what comes, until the first connection ends.
fn echo(net: &mut Net) {
    let (mut waiting, mut is_sending) = (Vec::new(), false);
    drive(net, |net, event| {
        let conn = match event {
            Event::Accepted { conn, .. } => {
                net.recv(conn);
                return false;
            }
            Event::Secured { conn } => {
                assert_eq!(net.peer(conn).unwrap().common_name.as_deref(), Some("server"));
                return false;
            }
            Event::Data { conn, slot } => {
                waiting.extend_from_slice(net.data(slot));
                conn
            }
            Event::Sent { conn, buf } => {
                assert!(buf.is_empty());
                is_sending = false;
                conn
            }
            Event::Eof { conn } => {
                net.close(conn);
                return true;
            }
            other => panic!("{other:?}"),
        };
        if !is_sending && !waiting.is_empty() {
            is_sending = net.send(conn, std::mem::take(&mut waiting)).is_none();
        }
        false
    });
    net.poll(Some(Duration::ZERO), &mut Vec::new()).unwrap();
}

#[test]
fn bytes_come_back_whatever_their_splits() {
    each("echo", |mut net, certificates| {
        let addr = listen(&mut net, certificates);
        let settings = certificates.client();
        let client = thread::spawn(move || {
            let mut stream = settings.connect(TcpStream::connect(addr).unwrap()).unwrap();
            for len in [1, 500, 16 << 10, 3 << 20] {
                for piece in pattern(len).chunks(100_000) {
                    stream.write_all(piece).unwrap();
                    let mut got = vec![0; piece.len()];
                    stream.read_exact(&mut got).unwrap();
                    assert!(got == piece);
                }
            }
        });
        echo(&mut net);
        client.join().unwrap();
    });
}

#[test]
fn who_is_not_trusted_gets_no_connection() {
    each("refused", |mut net, certificates| {
        let addr = listen(&mut net, certificates);
        let strangers = Certificates::new("strangers");
        let client = net.connect_secure(addr, None, &strangers.settings.connector().unwrap()).unwrap();
        let (mut refused, mut failed) = (false, false);
        drive(&mut net, |net, event| {
            match event {
                Event::Accepted { conn, .. } => net.recv(conn),
                Event::Connected { conn, result } => {
                    assert_eq!(conn, client);
                    let error = result.unwrap_err().to_string();
                    assert!(error.contains("certificate"), "{error}");
                    net.close(conn);
                    refused = true;
                }
                Event::Error { conn, error } => {
                    assert!(error.to_string().contains("TLS"), "{error}");
                    net.close(conn);
                    failed = true;
                }
                Event::Eof { conn } => {
                    net.close(conn);
                    failed = true;
                }
                other => panic!("{other:?}"),
            }
            refused && failed
        });
    });
}

#[test]
fn threads_take_over_both_directions() {
    each("threads", |mut net, certificates| {
        let (client, server) = pair(&mut net, certificates);
        // The server's end is written to by a thread, and goes on receiving; the client's is given away.
        let detached = net.detach(client).unwrap();
        assert!(detached.received.is_empty());
        let lent = net.lend(server).unwrap();
        let bytes = pattern(5 << 20);
        let expected = bytes.clone();
        let flag = Arc::default();
        let writer = thread::spawn(move || BlockingWriter::new(lent, LONG, flag).write_all(&bytes).unwrap());
        let reader = thread::spawn(move || {
            let copy = detached.connection.try_clone().unwrap();
            let mut got = vec![0; expected.len()];
            copy.send_if_room(b"alive");
            BlockingReader::new(copy, LONG, Arc::default()).read_exact(&mut got).unwrap();
            assert!(got == expected);
            detached.connection
        });
        let mut heard = Vec::new();
        drive(&mut net, |net, event| {
            if let Event::Data { slot, .. } = event {
                heard.extend_from_slice(net.data(slot));
            }
            heard == b"alive"
        });
        writer.join().unwrap();
        let client = net.adopt(reader.join().unwrap());
        net.recv(client);
        let _ = net.send(server, b"on".to_vec());
        let mut got = Vec::new();
        drive(&mut net, |net, event| {
            if let Event::Data { conn, slot } = event {
                assert_eq!(conn, client);
                got.extend_from_slice(net.data(slot));
            }
            got == b"on"
        });
    });
}

/// Whoever says nothing during its handshake costs a connection, and is forgotten when it goes.
#[test]
fn a_peer_that_leaves_during_the_handshake_is_told_of() {
    each("leaves", |mut net, certificates| {
        let addr = listen(&mut net, certificates);
        let socket = TcpStream::connect(addr).unwrap();
        let mut socket = Some(socket);
        drive(&mut net, |net, event| match event {
            Event::Accepted { conn, .. } => {
                net.recv(conn);
                assert_eq!(net.send(conn, b"early".to_vec()), None, "it waits for the end of the handshake");
                socket = None;
                false
            }
            Event::Eof { conn } => {
                net.close(conn);
                true
            }
            other => panic!("{other:?}"),
        });
    });
}

#[test]
fn no_byte_is_lost_or_reordered_while_connections_move_between_threads() {
    each("moves", |mut net, certificates| {
        crate::threads::add_thread(&mut net);
        let (client, server) = pair(&mut net, certificates);
        net::set_nodelay(net.fd(server).unwrap(), true).unwrap();
        crate::threads::check_moves(&mut net, server, client);
    });
}

#[test]
fn the_end_of_a_long_quiet_send_is_told_without_another_event() {
    each("quiet", |mut net, certificates| {
        crate::threads::add_thread(&mut net);
        let (client, server) = pair(&mut net, certificates);
        net.delegate(server);
        net.recv(client);
        net.send(server, vec![0]);
        drive(&mut net, |_, event| matches!(event, Event::Sent { conn, .. } if conn == server));
        // It is encrypted in several pieces.
        assert!(net.send_with(server, vec![7; 600_000], net::SendFlags { quiet: true, more: false }).is_none());
        drive(&mut net, |_, event| matches!(event, Event::Sent { conn, .. } if conn == server));
    });
}
