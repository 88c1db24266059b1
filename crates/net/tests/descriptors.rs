//! Running out of descriptors. The limit is the process's, so this test has a process of its own.

use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use net::{Choice, Event, Limits, Net};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

const PATIENCE: Duration = Duration::from_secs(20);

fn check(choice: Choice) {
    let before = getrlimit(Resource::Nofile);
    let mut net = Net::new(choice, Limits::default()).unwrap().0;
    let fd = net::listen_tcp("127.0.0.1:0".parse().unwrap(), 64).unwrap();
    let addr: SocketAddr = net::local_addr(&fd).unwrap().parse().unwrap();
    net.listen(fd);
    let _clients: Vec<_> = (0..20).map(|_| TcpStream::connect(addr).unwrap()).collect();
    // The lowest free descriptor tells how many are in use, as far as they have no holes.
    let free = std::os::fd::AsRawFd::as_raw_fd(&std::fs::File::open("/dev/null").unwrap());
    setrlimit(Resource::Nofile, Rlimit { current: Some(free as u64 + 5), maximum: before.maximum }).unwrap();
    let (mut conns, mut failures, mut polls) = (Vec::new(), 0, 0);
    let mut events = Vec::new();
    let start = Instant::now();
    while failures < 3 {
        assert!(start.elapsed() < PATIENCE, "{} accepted", conns.len());
        net.poll(Some(Duration::from_secs(1)), &mut events).unwrap();
        polls += 1;
        for event in events.drain(..) {
            match event {
                Event::Accepted { conn, .. } => conns.push(conn),
                Event::AcceptFailed { error, .. } => {
                    assert_eq!(error.raw_os_error(), Some(24), "{error}");
                    failures += 1;
                }
                other => panic!("unexpected {other:?}"),
            }
        }
    }
    assert!(start.elapsed() >= net::ACCEPT_REST, "accepting rests");
    assert!(polls < 30, "{polls} polls: the loop must not spin");
    assert!(!conns.is_empty() && conns.len() < 20);
    // Each descriptor that becomes free brings one more connection in.
    let mut total = conns.len();
    while total < 20 {
        assert!(start.elapsed() < PATIENCE, "{total} accepted");
        if let Some(conn) = conns.pop() {
            net.close(conn);
        }
        net.poll(Some(Duration::from_millis(300)), &mut events).unwrap();
        for event in events.drain(..) {
            if let Event::Accepted { conn, .. } = event {
                conns.push(conn);
                total += 1;
            }
        }
    }
    setrlimit(Resource::Nofile, before).unwrap();
}

/// The caller refuses every connection of a burst that is larger than the free descriptors.
fn check_burst(choice: Choice) {
    const CLIENTS: usize = 100;
    let before = getrlimit(Resource::Nofile);
    let mut net = Net::new(choice, Limits::default()).unwrap().0;
    let fd = net::listen_tcp("127.0.0.1:0".parse().unwrap(), 128).unwrap();
    let addr: SocketAddr = net::local_addr(&fd).unwrap().parse().unwrap();
    let _clients: Vec<_> = (0..CLIENTS).map(|_| TcpStream::connect(addr).unwrap()).collect();
    let free = std::os::fd::AsRawFd::as_raw_fd(&std::fs::File::open("/dev/null").unwrap());
    setrlimit(Resource::Nofile, Rlimit { current: Some(free as u64 + 50), maximum: before.maximum }).unwrap();
    net.listen(fd);
    let (mut refused, mut events, start) = (0, Vec::new(), Instant::now());
    while refused < CLIENTS {
        assert!(start.elapsed() < PATIENCE, "{refused} refused");
        net.poll(Some(Duration::from_secs(1)), &mut events).unwrap();
        std::fs::File::open("/dev/null").expect("a burst leaves descriptors for files");
        for event in events.drain(..) {
            let Event::Accepted { conn, .. } = event else { panic!("unexpected {event:?}") };
            net.close(conn);
            refused += 1;
        }
    }
    setrlimit(Resource::Nofile, before).unwrap();
}

/// One test, because the checks must not run at the same time.
#[test]
fn accepting_spares_the_last_descriptors_and_rests_without_any() {
    let has_io_uring = std::env::var_os("NET_TEST_WITHOUT_IO_URING").is_none();
    for choice in [Choice::Epoll].into_iter().chain(has_io_uring.then_some(Choice::IoUring)) {
        check(choice);
        check_burst(choice);
    }
}
