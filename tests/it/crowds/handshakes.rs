//! The order of one server's handshakes. The server is frozen while the test sends, and the kernel records the order of the answers.

use super::{connector, has_files_for, hello};
use crate::support::certificates::Certificates;
use crate::support::waiting::{connection, impatient};
use crate::support::{PATIENCE, Server, free_port, ours, wait_until};
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use tls::{Connector, Priority};

const CROWD: usize = 1500;

struct Door {
    server: Server,
    certificates: Certificates,
    ordinary_port: u16,
    primary_port: u16,
}

impl Door {
    fn open(more: &[&str]) -> Self {
        let (certificates, primary_port) = (Certificates::new(), free_port());
        let (mut options, ordinary_port) = certificates.options();
        options.extend(["--tls-primary-port", &primary_port.to_string(), "--tcp-backlog", "4096"].map(String::from));
        let words: Vec<&str> = options.iter().map(String::as_str).chain(more.iter().copied()).collect();
        Self { server: ours(&words), certificates, ordinary_port, primary_port }
    }

    fn connector(&self, priority: Priority) -> Connector {
        connector(["all.crt", "all.key", "ca.crt"].map(|name| self.certificates.file(name)), priority)
    }

    /// Connections that the server has accepted.
    fn connections(&self, port: u16, count: usize) -> Vec<TcpStream> {
        let before = self.server.number("total_connections_received");
        let sockets = (0..count).map(|_| connection(port)).collect();
        wait_until(PATIENCE, || self.server.number("total_connections_received") >= before + count as i64);
        sockets
    }

    /// Sends these bytes in their order, and returns how many of the crowd are answered before the last of the others.
    fn answered_before(&self, crowd: &[(&TcpStream, &[u8])], others: &[(&TcpStream, &[u8])]) -> usize {
        // The list of an epoll instance has the sockets in the order in which they became readable.
        let answers = epoll::create(CreateFlags::CLOEXEC).unwrap();
        self.server.freeze();
        for (at, (mut socket, bytes)) in crowd.iter().chain(others).copied().enumerate() {
            epoll::add(&answers, socket, EventData::new_u64(at as u64), EventFlags::IN | EventFlags::ONESHOT).unwrap();
            socket.write_all(bytes).unwrap();
        }
        self.server.thaw();
        let (mut of_crowd, mut of_others) = (0, 0);
        while of_others < others.len() {
            let mut events = Vec::with_capacity(1);
            let limit = Timespec::try_from(PATIENCE).unwrap();
            if epoll::wait(&answers, rustix::buffer::spare_capacity(&mut events), Some(&limit)).is_err() {
                continue;
            }
            match events.first().expect("the server answers").data.u64() as usize {
                at if at < crowd.len() => of_crowd += 1,
                _ => of_others += 1,
            }
        }
        for (socket, _) in others {
            assert_eq!(socket.peek(&mut [0]).unwrap(), 1, "the server has answered, and not closed");
        }
        of_crowd
    }
}

#[test]
fn servers_and_operators_go_before_a_crowd_and_its_relay_links() {
    if !has_files_for(CROWD) {
        return;
    }
    let door = Door::open(&[]);
    let [group, ordinary, relayed] =
        [Priority::Group, Priority::Ordinary, Priority::Crowd].map(|class| hello(&door.connector(class)).1);
    // On `primary-port` a hint counts for nothing.
    for (port, of_crowd, urgent) in [
        (door.primary_port, &group, vec![&group, &ordinary]),
        (door.ordinary_port, &relayed, vec![&group, &ordinary]),
        (door.ordinary_port, &ordinary, vec![&group]),
    ] {
        let (crowd, others) = (door.connections(port, CROWD), door.connections(door.ordinary_port, urgent.len()));
        let crowd: Vec<_> = crowd.iter().map(|socket| (socket, &of_crowd[..])).collect();
        let others: Vec<_> = others.iter().zip(urgent).map(|(socket, bytes)| (socket, &bytes[..])).collect();
        let answered = door.answered_before(&crowd, &others);
        assert!(answered < CROWD * 3 / 4, "{answered} of the crowd went first");
    }
}

#[test]
fn a_handshake_that_has_begun_ends_before_new_ones_begin() {
    if !has_files_for(CROWD) {
        return;
    }
    let door = Door::open(&[]);
    let (mut session, first) = hello(&door.connector(Priority::Ordinary));
    let (mut socket, mut buf) = (connection(door.primary_port), [0; 16 << 10]);
    socket.write_all(&first).unwrap();
    loop {
        let len = socket.read(&mut buf).unwrap();
        assert!(len > 0);
        session.feed(&buf[..len]);
        if session.handshake().unwrap() {
            break;
        }
        socket.write_all(&session.take_output()).unwrap();
    }
    session.write(b"PING\r\n").unwrap();
    let crowd = door.connections(door.primary_port, CROWD);
    let crowd: Vec<_> = crowd.iter().map(|socket| (socket, &first[..])).collect();
    let answered = door.answered_before(&crowd, &[(&socket, &session.take_output())]);
    assert!(answered < CROWD * 3 / 4, "{answered} of the crowd went first");
}

#[test]
fn no_handshake_is_run_for_clients_that_have_given_up() {
    if !has_files_for(CROWD) {
        return;
    }
    for backend in ["io_uring", "epoll"] {
        let door = Door::open(&["--io-backend", backend]);
        let first = hello(&door.connector(Priority::Ordinary)).1;
        let crowd = door.connections(door.primary_port, CROWD);
        door.server.freeze();
        for mut socket in &crowd {
            socket.write_all(&first).unwrap();
            socket.shutdown(Shutdown::Write).unwrap();
        }
        door.server.thaw();
        let answered = crowd.iter().filter(|socket| socket.peek(&mut [0]).unwrap() > 0).count();
        assert!(answered < CROWD * 3 / 4, "{backend}: {answered} were answered");
    }
}

#[test]
fn neither_the_link_of_a_replica_nor_its_trunk_waits_behind_a_crowd() {
    let primary = TcpListener::bind("127.0.0.1:0").unwrap();
    let (primary_port, port) = (primary.local_addr().unwrap().port().to_string(), free_port());
    let _door = Door::open(&["--replicaof", "127.0.0.1", &primary_port, "--primary-port", &port.to_string()]);
    let next_link = || {
        let (mut link, mut buf) = (impatient(&primary).accept().unwrap().0, [0; 4096]);
        let len = link.read(&mut buf).unwrap();
        (link, Priority::hinted_by(&buf[..len]))
    };
    let (_replication, class) = next_link();
    assert_eq!(class, Priority::Group);
    let mut client = connection(port);
    client.write_all(b"PING\r\n").unwrap();
    assert_eq!(next_link().1, Priority::Group);
}
