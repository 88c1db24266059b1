//! The TCP proxy that stands for a network between a client and a server.
//!
//! A test gives each connection a [`Route`]: its server, and a [`Shape`] for each direction. This proxy delays every
//! reply by 6 s:
//!
//! ```text
//! Proxy::start(move |_| Route::to(port).replies(Shape::new().delay(Duration::from_secs(6))))
//! ```

use super::data::Random;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// The longest fragment of a cut stream: the payload of an Ethernet frame.
const FRAGMENT_BYTES_MAX: u64 = 1448;
/// How long the proxy yields between the fragments of one piece.
const YIELDING_MAX: Duration = Duration::from_millis(10);
/// The receive buffer before a limited bandwidth. The kernel would otherwise buffer many seconds of the stream.
const QUEUE_BYTES: usize = 128 << 10;

/// A running proxy. When it is dropped, it stops listening, closes its connections, and discards the held bytes.
#[derive(Debug)]
pub struct Proxy {
    pub port: u16,
    listener: Arc<TcpListener>,
    /// `None` once the proxy has been dropped.
    connections: Arc<Mutex<Option<Vec<Weak<Connection>>>>>,
}

impl Proxy {
    /// Listens on a free port. `route` is called with the socket of each new client.
    pub fn start(route: impl FnMut(&TcpStream) -> Route + Send + 'static) -> Self {
        Self::listen(loopback(0), route)
    }

    /// Listens on this address.
    pub fn listen(address: SocketAddr, mut route: impl FnMut(&TcpStream) -> Route + Send + 'static) -> Self {
        let listener = Arc::new(TcpListener::bind(address).unwrap());
        let connections = Arc::new(Mutex::new(Some(Vec::new())));
        let port = listener.local_addr().unwrap().port();
        let proxy = Self { port, listener: listener.clone(), connections: connections.clone() };

        thread::spawn(move || {
            while connections.lock().unwrap().is_some() {
                let Ok((client, _)) = listener.accept() else { continue };
                let Route { servers, requests, replies } = route(&client);
                let Ok(server) = TcpStream::connect(&servers[..]) else { continue };

                let connection = Arc::new(Connection { client, server, is_closed: AtomicBool::new(false) });
                match connections.lock().unwrap().as_mut() {
                    Some(open) => open.push(Arc::downgrade(&connection)),
                    None => return,
                }

                let back = connection.clone();
                thread::spawn(move || requests.carry(&connection, &connection.client, &connection.server));
                thread::spawn(move || replies.carry(&back, &back.server, &back.client));
            }
        });
        proxy
    }

    /// A proxy before `port` that cuts both directions at random places.
    pub fn cutting(port: u16, mut seed: u64) -> Self {
        let mut shape = move || {
            seed += 1 << 32;
            Shape::new().cut(seed)
        };
        Self::start(move |_| Route::to(port).requests(shape()).replies(shape()))
    }

    /// A proxy before `port` that gives each direction of each connection this bandwidth.
    pub fn throttling(port: u16, bytes_per_s: usize) -> Self {
        let shape = move || Shape::new().piece_bytes(bytes_per_s / 50).bandwidth(Bandwidth::new(bytes_per_s as u64));
        Self::start(move |_| Route::to(port).requests(shape()).replies(shape()))
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let connections = self.connections.lock().unwrap().take().unwrap_or_default();
        for connection in connections.iter().filter_map(Weak::upgrade) {
            connection.close();
        }

        // This also wakes the thread that waits in `accept`.
        _ = rustix::net::shutdown(&*self.listener, rustix::net::Shutdown::Both);
    }
}

/// A port of 127.0.0.1.
pub fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// Where one connection goes, and what happens to its bytes.
pub struct Route {
    servers: Vec<SocketAddr>,
    requests: Shape,
    replies: Shape,
}

impl Route {
    /// Leads to a port of 127.0.0.1, and changes nothing.
    pub fn to(port: u16) -> Self {
        Self::to_first_of(&[loopback(port)])
    }

    /// Leads to the first of these servers that accepts. If none does, the proxy closes the client's connection.
    pub fn to_first_of(servers: &[SocketAddr]) -> Self {
        Self { servers: servers.to_vec(), requests: Shape::new(), replies: Shape::new() }
    }

    /// Shapes what the client sends.
    pub fn requests(self, requests: Shape) -> Self {
        Self { requests, ..self }
    }

    /// Shapes what the server sends.
    pub fn replies(self, replies: Shape) -> Self {
        Self { replies, ..self }
    }
}

#[derive(Debug)]
struct Connection {
    client: TcpStream,
    server: TcpStream,
    is_closed: AtomicBool,
}

impl Connection {
    fn close(&self) {
        _ = self.client.shutdown(Shutdown::Both);
        _ = self.server.shutdown(Shutdown::Both);
        // The flag releases held pieces, so it is set only when they can no longer be written.
        self.is_closed.store(true, Ordering::SeqCst);
    }
}

/// The bytes of one read. A filter may count, copy or change them. The end of the stream is an empty piece.
pub struct Piece<'a> {
    pub bytes: Vec<u8>,
    connection: &'a Connection,
}

impl Piece<'_> {
    /// Holds this piece, and all behind it, while the condition is true. Neither end is told.
    pub fn hold_while(&self, condition: impl Fn() -> bool) {
        while condition() && !self.connection.is_closed.load(Ordering::SeqCst) {
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Closes the connection in place of passing this piece.
    pub fn close(&self) {
        self.connection.close();
    }

    /// The same with a TCP reset for each end.
    pub fn reset(&self) {
        for socket in [&self.connection.client, &self.connection.server] {
            _ = rustix::net::connect_unspec(socket);
        }
        self.close();
    }
}

type Filter = Box<dyn FnMut(&mut Piece) + Send>;

/// What happens to one direction of a connection. A piece passes the filter, the bandwidth, the delay and the cuts.
pub struct Shape {
    piece_bytes: usize,
    filter: Filter,
    bandwidth: Option<Arc<Bandwidth>>,
    delay: Duration,
    cuts: Option<Random>,
}

impl Shape {
    /// Passes everything at once.
    pub fn new() -> Self {
        Self { piece_bytes: 64 << 10, filter: Box::new(|_| ()), bandwidth: None, delay: Duration::ZERO, cuts: None }
    }

    /// Reads at most so many bytes at a time.
    pub fn piece_bytes(self, piece_bytes: usize) -> Self {
        Self { piece_bytes, ..self }
    }

    /// Shows each piece to a function, which may tap, garble or hold it, or close the connection.
    pub fn filter(self, filter: impl FnMut(&mut Piece) + Send + 'static) -> Self {
        Self { filter: Box::new(filter), ..self }
    }

    /// Limits the rate. Shapes with the same [`Bandwidth`] share it.
    pub fn bandwidth(self, bandwidth: Arc<Bandwidth>) -> Self {
        Self { bandwidth: Some(bandwidth), ..self }
    }

    /// Delivers each piece so much later. The delays of consecutive pieces overlap, as on a long link.
    pub fn delay(self, delay: Duration) -> Self {
        Self { delay, ..self }
    }

    /// Cuts the stream at random places, into fragments from one byte to a TCP segment.
    pub fn cut(self, seed: u64) -> Self {
        Self { cuts: Some(Random::new(seed)), ..self }
    }

    /// Passes one direction on, and then its end. The other direction stays open.
    fn carry(mut self, connection: &Connection, from: &TcpStream, to: &TcpStream) {
        _ = to.set_nodelay(true);
        if self.bandwidth.is_some() {
            _ = rustix::net::sockopt::set_socket_recv_buffer_size(from, QUEUE_BYTES);
        }

        let delay = self.delay;
        let mut cuts = self.cuts.take();
        let mut deliver = move |bytes: Vec<u8>| write(to, &bytes, cuts.as_mut()).is_ok();
        if delay.is_zero() {
            self.read_pieces(connection, from, deliver);
        } else {
            let (departures, arrivals) = mpsc::channel::<(Instant, Vec<u8>)>();
            thread::scope(|scope| {
                scope.spawn(move || {
                    for (due, bytes) in arrivals {
                        sleep_until(due);
                        if !deliver(bytes) {
                            break;
                        }
                    }
                });
                self.read_pieces(connection, from, move |bytes| {
                    departures.send((Instant::now() + delay, bytes)).is_ok()
                });
            });
        }

        _ = to.shutdown(Shutdown::Write);
    }

    /// Gives each piece to `send`, until the stream ends or `send` returns false.
    fn read_pieces(&mut self, connection: &Connection, mut from: &TcpStream, mut send: impl FnMut(Vec<u8>) -> bool) {
        let mut buffer = vec![0; self.piece_bytes];
        loop {
            let len = from.read(&mut buffer).unwrap_or(0);
            let mut piece = Piece { bytes: buffer[..len].to_vec(), connection };
            (self.filter)(&mut piece);

            if let Some(bandwidth) = &self.bandwidth {
                sleep_until(bandwidth.reserve(piece.bytes.len()));
            }

            let is_sent = send(piece.bytes);
            if !is_sent || len == 0 {
                return;
            }
        }
    }
}

fn sleep_until(due: Instant) {
    thread::sleep(due.saturating_duration_since(Instant::now()));
}

fn write(mut to: &TcpStream, mut bytes: &[u8], cuts: Option<&mut Random>) -> io::Result<()> {
    let Some(random) = cuts else { return to.write_all(bytes) };

    let began = Instant::now();
    while !bytes.is_empty() {
        // Half of the fragments are short, so that lines are cut too.
        let most = if random.below(2) == 0 { 12 } else { FRAGMENT_BYTES_MAX };
        let (fragment, rest) = bytes.split_at(bytes.len().min(1 + random.below(most) as usize));
        to.write_all(fragment)?;
        bytes = rest;

        // Yielding lets the receiver read each fragment alone. On a busy machine it costs a whole time slice, and
        // the proxy would fall behind the sender for good.
        if began.elapsed() < YIELDING_MAX {
            thread::yield_now();
        }
    }
    Ok(())
}

/// One direction of a link, which sends one piece at a time.
pub struct Bandwidth {
    pub bytes_per_s: AtomicU64,
    pub sent_bytes: AtomicU64,
    busy_until: Mutex<Instant>,
}

impl Bandwidth {
    pub fn new(bytes_per_s: u64) -> Arc<Self> {
        Arc::new(Self { bytes_per_s: bytes_per_s.into(), sent_bytes: 0.into(), busy_until: Mutex::new(Instant::now()) })
    }

    /// Queues so many bytes, and returns the time at which they have left.
    fn reserve(&self, bytes: usize) -> Instant {
        self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        let duration = Duration::from_secs_f64(bytes as f64 / self.bytes_per_s.load(Ordering::Relaxed) as f64);

        let mut busy_until = self.busy_until.lock().unwrap();
        *busy_until = Instant::now().max(*busy_until) + duration;
        *busy_until
    }
}
