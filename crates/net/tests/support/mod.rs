//! What tests of `Net` share: both backends, peers, and waiting for what happens.

use std::net::{TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::thread;
use std::time::{Duration, Instant};

use net::{Choice, ConnId, Event, Limits, Net};

pub const PATIENCE: Duration = Duration::from_secs(30);

/// Runs a test body with epoll, with io_uring's single receives and with its multishot receives.
pub fn each(body: impl Fn(&dyn Fn(Limits) -> Net)) {
    crate::watchdog::watch();
    body(&|limits| Net::new(Choice::Epoll, limits).unwrap().0);
    if std::env::var_os("NET_TEST_WITHOUT_IO_URING").is_some() {
        return;
    }
    for multishot in [false, true] {
        body(&|limits| Net::new(Choice::IoUring, Limits { multishot, ..limits }).unwrap().0);
    }
}

/// What is received from `conn` is bytes that differ from place to place.
pub fn pattern(len: usize) -> Vec<u8> {
    // Copying is far quicker than computing in a build for tests. The period is prime, so it matches no buffer's size.
    const PERIOD: usize = 100_003;
    let first: Vec<u8> = (0..len.min(PERIOD)).map(|i| ((i * 31) ^ (i >> 8) ^ (i >> 16)) as u8).collect();

    let mut bytes = first.repeat(len.div_ceil(PERIOD));
    bytes.truncate(len);
    bytes
}

/// Polls until `done` says so; gives each event to it.
pub fn drive(net: &mut Net, mut done: impl FnMut(&mut Net, Event) -> bool) {
    let start = Instant::now();
    let mut events = Vec::new();
    loop {
        assert!(start.elapsed() < PATIENCE, "nothing happened for too long");
        net.poll(Some(Duration::from_millis(200)), &mut events).unwrap();
        let mut finished = false;
        for event in events.drain(..) {
            finished |= done(net, event);
        }
        if finished {
            return;
        }
    }
}

/// Polls for a while and returns what happened.
pub fn quiet(net: &mut Net, time: Duration) -> Vec<Event> {
    let (start, mut all, mut events) = (Instant::now(), Vec::new(), Vec::new());
    while start.elapsed() < time {
        net.poll(Some(Duration::from_millis(20)), &mut events).unwrap();
        all.append(&mut events);
    }
    all
}

pub fn tcp_pair() -> (TcpStream, OwnedFd) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    client.set_read_timeout(Some(PATIENCE)).unwrap();
    client.set_write_timeout(Some(PATIENCE)).unwrap();
    (client, listener.accept().unwrap().0.into())
}

/// Waits until this holds.
#[track_caller]
pub fn until(mut condition: impl FnMut() -> bool) {
    let limit = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < limit, "this did not come about within {PATIENCE:?}");
        thread::yield_now();
    }
}

/// Whether all that was written to a socket has reached the other end: nothing is left in its queue (see proc(5)).
pub fn has_arrived(socket: &TcpStream) -> bool {
    let port = format!(":{:04X}", socket.local_addr().unwrap().port());
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let mut lines = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let line = lines.find(|words| words[1].ends_with(&port) && words[3] == "01").expect("the socket is connected");
    line[4].starts_with("00000000:")
}

/// Whether a thread, named by its place below `/proc`, waits for something.
pub fn is_asleep(thread: &std::path::Path) -> bool {
    let stat = std::fs::read_to_string(std::path::Path::new("/proc").join(thread).join("stat")).unwrap();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('S'))
}

pub fn adopt(net: &mut Net) -> (TcpStream, ConnId) {
    let (client, fd) = tcp_pair();
    (client, net.adopt(fd))
}
