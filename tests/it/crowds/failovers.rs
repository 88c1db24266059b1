//! The primary of a group dies while a crowd connects to a survivor.

use super::{connector, has_files_for, hello};
use crate::support::client::{encoded, text};
use crate::support::groups::shop::Shop;
use crate::support::waiting::{StopAtEnd, connection};
use crate::support::{Client, PATIENCE, holds_within, wait_until};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use tls::{Connector, Priority, Session};

fn client_connector(shop: &Shop) -> Connector {
    connector(["server.crt", "server.key", "ca.crt"].map(|name| shop.file(0, name)), Priority::Ordinary)
}

/// A connection that has sent these bytes, and does not block.
fn knock(port: u16, bytes: &[u8]) -> TcpStream {
    let mut socket = connection(port);
    socket.write_all(bytes).unwrap();
    socket.set_nonblocking(true).unwrap();
    socket
}

/// Whether one of these servers acknowledges a write.
fn takes_writes(operators: &mut [Client]) -> bool {
    operators.iter_mut().any(|client| client.try_call(&["SET", "k", "v"]).is_ok_and(|reply| text(&reply) == "OK"))
}

#[test]
fn a_primary_is_elected_while_thousands_of_handshakes_wait() {
    const CROWD: usize = 3000;
    if !has_files_for(CROWD) {
        return;
    }
    let mut shop = Shop::with_default_timers(3, &[]);
    let primary = shop.primary();
    let survivors = [(primary + 1) % 3, (primary + 2) % 3];
    let mut operators = survivors.map(|machine| shop.admin(machine));
    let (port, first) = (shop.port(survivors[0]) + 1, hello(&client_connector(&shop)).1);
    let mut crowd: Vec<TcpStream> = (0..CROWD).map(|_| knock(port, &first)).collect();
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = StopAtEnd(&is_over);
        // A new client takes the place of each one that is answered.
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                for socket in crowd.iter_mut().filter(|socket| socket.peek(&mut [0]).is_ok()) {
                    *socket = knock(port, &first);
                }
                thread::sleep(Duration::from_millis(100));
            }
        });
        shop.kill(primary);
        assert!(holds_within(PATIENCE, || takes_writes(&mut operators)), "the group takes no write");
    });
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn more_sessions_than_one_trunk_carries_all_move_and_each_counts_once() {
    const IDLE: usize = 5000;
    if !has_files_for(IDLE) {
        return;
    }
    let shop = Shop::founded(3, &["--no-tls"]);
    let (relay, successor) = ((shop.primary() + 1) % 3, (shop.primary() + 2) % 3);
    // A busy machine may take longer than the default to open 5,000 links.
    shop.admin(shop.primary()).ok(&["CONFIG", "SET", "primary-port-timeout", "120000"]);
    let mut idle: Vec<Client> = (0..IDLE).map(|_| shop.app(relay)).collect();
    let mut workers: Vec<Client> = (0..200).map(|_| shop.app(relay)).collect();
    workers.iter_mut().for_each(|worker| worker.send(&["BLPOP", "jobs", "0"]));
    wait_until(PATIENCE, || shop.info(shop.primary(), "blocked_clients") == "200");
    shop.run(&["group", "failover", &shop.host(successor)]).expect(0, &[]);
    let lost = idle.iter_mut().map(|session| session.try_call(&["PING"])).filter(Result::is_err).count();
    assert_eq!(lost, 0, "{}", shop.admin(relay).text(&["INFO", "all"]));
    idle[0].call(&[&["RPUSH", "jobs"][..], &["job"; 200]].concat());
    assert!(workers.iter_mut().all(|worker| text(&worker.reply().elements()[1]) == "job"));
}

/// A client that logs in and writes. Like a library, it connects again after an error, or when it has waited too long.
struct Visitor {
    socket: TcpStream,
    session: Session,
    /// Its first message, until the server has answered it.
    unanswered: Option<Vec<u8>>,
    is_secured: bool,
    replies: Vec<u8>,
    deadline: Instant,
}

impl Visitor {
    const TIMEOUT: Duration = Duration::from_secs(10);

    fn new(port: u16, (session, first): (Session, Vec<u8>)) -> Self {
        let (socket, deadline) = (knock(port, &first), Instant::now() + Self::TIMEOUT);
        Self { socket, session, unanswered: Some(first), is_secured: false, replies: Vec::new(), deadline }
    }

    /// Whether its write has been acknowledged, or `None` if it has to start again.
    fn advance(&mut self, requests: &[u8]) -> Option<bool> {
        let mut buf = [0; 4096];
        let len = match self.socket.read(&mut buf) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                return (Instant::now() < self.deadline).then_some(false);
            }
            read => read.ok().filter(|len| *len > 0)?,
        };
        self.unanswered = None;
        self.session.feed(&buf[..len]);
        if !self.is_secured && self.session.handshake().unwrap() {
            (self.is_secured, self.deadline) = (true, Instant::now() + Self::TIMEOUT);
            self.session.write(requests).unwrap();
        }
        self.socket.write_all(&self.session.take_output()).ok()?;
        while self.is_secured
            && let tls::Read::Bytes(len) = self.session.read(&mut buf).ok()?
        {
            self.replies.extend_from_slice(&buf[..len]);
        }
        (!self.replies.contains(&b'-')).then_some(self.replies == b"+OK\r\n+OK\r\n")
    }

    fn retry(self, port: u16, connector: &Connector) -> Self {
        // Keys that no server has seen yet are used again, to leave the processor to the servers.
        Self::new(port, self.unanswered.map_or_else(|| hello(connector), |first| (self.session, first)))
    }
}

#[test]
#[ignore = "a minute of handshakes"]
fn four_thousand_clients_that_connect_during_a_failover_are_all_served() {
    const CROWD: usize = 4000;
    if !has_files_for(2 * CROWD) {
        return;
    }
    let mut shop = Shop::with_default_timers(3, &[]);
    let primary = shop.primary();
    let survivors = [(primary + 1) % 3, (primary + 2) % 3];
    let mut operators = survivors.map(|machine| shop.admin(machine));
    let (port, connector) = (shop.port(survivors[0]) + 1, client_connector(&shop));
    let login = encoded(&[b"AUTH", b"app", shop.read("app.password").as_bytes()]);
    let requests = [login, encoded(&[b"SET", b"k", b"v"])].concat();
    let hellos: Vec<_> = (0..CROWD).map(|_| hello(&connector)).collect();
    let mut crowd: Vec<Visitor> = hellos.into_iter().map(|hello| Visitor::new(port, hello)).collect();
    shop.kill(primary);
    let (killed, mut served, mut next_report) = (Instant::now(), Vec::new(), Duration::from_secs(10));
    let first_write = thread::scope(|scope| {
        let writer = scope.spawn(|| holds_within(PATIENCE, || takes_writes(&mut operators)).then(|| killed.elapsed()));
        while !crowd.is_empty() && killed.elapsed() < 9 * PATIENCE {
            for mut visitor in std::mem::take(&mut crowd) {
                match visitor.advance(&requests) {
                    Some(true) => served.push(visitor),
                    Some(false) => crowd.push(visitor),
                    None => crowd.push(visitor.retry(port, &connector)),
                }
            }
            if killed.elapsed() >= next_report {
                println!("{} clients are served after {next_report:?}", served.len());
                next_report += Duration::from_secs(10);
            }
            thread::sleep(Duration::from_millis(50));
        }
        writer.join().unwrap()
    });
    println!("the first write took {first_write:?}, and {} clients {:?}", served.len(), killed.elapsed());
    assert!(first_write.is_some_and(|took| took < Duration::from_secs(10)));
    assert_eq!(served.len(), CROWD);
}
