//! A blocking client connection, for the tools that come with the server.

use crate::uri::Target;
use crate::{Cause, Unreached, reason};
use resp::Value;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// [`Connection::write_while_it_moves`] restarts its idle timer after this many bytes.
const WATCHED_BYTES: usize = 64 << 10;

/// The first bytes of a TLS alert.
const TLS_ALERT: &[u8] = b"\x15\x03";

/// Opens a TCP connection within a time, or else within the system's.
pub type Dial = fn(SocketAddr, Option<Duration>) -> io::Result<TcpStream>;

static DIAL: OnceLock<Dial> = OnceLock::new();

/// From now on this function opens the connections of this process, as a server needs for its source address.
pub fn set_dial(dial: Dial) {
    DIAL.get_or_init(|| dial);
}

/// The [`Dial`] that lets the kernel choose the source address.
///
/// # Errors
/// The operating system's error.
pub fn dial_from_any_address(address: SocketAddr, timeout: Option<Duration>) -> io::Result<TcpStream> {
    match timeout {
        Some(timeout) => TcpStream::connect_timeout(&address, timeout),
        None => TcpStream::connect(address),
    }
}

fn process_dial() -> Dial {
    DIAL.get().copied().unwrap_or(dial_from_any_address)
}

/// The socket: TCP, with or without encryption, or Unix.
#[derive(Debug)]
enum Socket {
    Tcp(TcpStream),
    Tls(Box<tls::Stream<TcpStream>>),
    Unix(UnixStream),
}

impl Socket {
    /// Reads, and retries after a signal. The kernel does not restart a read that has a timeout, not even after Ctrl-Z and `fg`.
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.stream().read(buf) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }

    fn stream(&mut self) -> &mut dyn Stream {
        match self {
            Self::Tcp(s) => s,
            Self::Tls(s) => s.as_mut(),
            Self::Unix(s) => s,
        }
    }
}

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// Which addresses of a name are tried first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Prefer {
    /// IPv4 addresses.
    #[default]
    V4,
    /// IPv6 addresses.
    V6,
}

impl Prefer {
    /// Moves the preferred addresses to the front, keeping the order within each family.
    fn sort(self, addresses: &mut [SocketAddr]) {
        addresses.sort_by_key(|address| match self {
            Self::V4 => address.is_ipv6(),
            Self::V6 => address.is_ipv4(),
        });
    }
}

/// Commands that are sent together, before any reply is read.
#[derive(Debug, Default)]
pub struct Pipeline {
    /// The encoded commands.
    pub bytes: Vec<u8>,
    /// How many commands there are.
    pub count: usize,
}

impl Pipeline {
    /// Adds a command.
    pub fn push<W: AsRef<[u8]>>(&mut self, words: &[W]) {
        resp::encode_command(&mut self.bytes, words.iter().map(W::as_ref));
        self.count += 1;
    }

    /// Adds one command that is encoded already.
    pub fn push_encoded(&mut self, command: &[u8]) {
        self.bytes.extend_from_slice(command);
        self.count += 1;
    }

    /// A pipeline of these commands.
    pub fn of<W: AsRef<[u8]>>(commands: impl IntoIterator<Item = impl AsRef<[W]>>) -> Self {
        let mut pipeline = Self::default();
        for words in commands {
            pipeline.push(words.as_ref());
        }
        pipeline
    }
}

/// A connection to a server.
#[derive(Debug)]
pub struct Connection {
    socket: Socket,
    input: Vec<u8>,
    at: usize,
    /// A tool has connected over TCP without TLS and has received nothing yet, so a failure may mean that the port expects TLS.
    may_need_tls: bool,
}

impl Connection {
    /// Connects over TCP; `timeout` bounds connecting to each address, not waiting for replies.
    pub fn tcp(host: &str, port: u16, timeout: Duration) -> io::Result<Self> {
        Self::tcp_with(host, port, Some(timeout), Prefer::default())
    }

    /// Connects over TCP, trying each address of the host in turn. Without a timeout the system decides how long to
    /// try.
    pub fn tcp_with(host: &str, port: u16, timeout: Option<Duration>, prefer: Prefer) -> io::Result<Self> {
        Self::tcp_by(process_dial(), (host, port), timeout, prefer)
    }

    /// The same with another function than that of [`set_dial`].
    pub fn tcp_by(
        dial: Dial,
        (host, port): (&str, u16),
        timeout: Option<Duration>,
        prefer: Prefer,
    ) -> io::Result<Self> {
        let unresolved = |why: Unreached| why.into_io(io::ErrorKind::NotFound);
        let mut last = unresolved(Unreached::new(Cause::Unresolved, format!("{host} has no address")));
        let mut addresses = crate::names::look_up(host, port).map_err(unresolved)?;
        prefer.sort(&mut addresses);
        for addr in addresses {
            match dial(addr, timeout).and_then(Self::over) {
                Ok(connection) => return Ok(connection),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Connects over TCP to one address.
    pub fn to_address(addr: SocketAddr, timeout: Option<Duration>) -> io::Result<Self> {
        Self::over(process_dial()(addr, timeout)?)
    }

    /// Takes over a connected socket.
    pub fn over(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self { socket: Socket::Tcp(stream), input: Vec::new(), at: 0, may_need_tls: false })
    }

    /// Connects over a Unix socket.
    pub fn unix(path: &str) -> io::Result<Self> {
        Ok(Self { socket: Socket::Unix(UnixStream::connect(path)?), input: Vec::new(), at: 0, may_need_tls: false })
    }

    /// Connects to a target, with the error as `redis-cli` words it.
    pub fn target(target: &Target, timeout: Duration) -> Result<Self, String> {
        Self::target_with(target, Some(timeout), Prefer::default())
    }

    /// Connects to a target as [`Connection::tcp_with`] does, with the error as `redis-cli` words it.
    pub fn target_with(target: &Target, timeout: Option<Duration>, prefer: Prefer) -> Result<Self, String> {
        Self::open(target, timeout, prefer)
            .map_err(|why| format!("Could not connect to Redis at {}: {why}", target.shown()))
    }

    /// Connects to a target as [`Connection::tcp_with`] does.
    pub(crate) fn open(target: &Target, timeout: Option<Duration>, prefer: Prefer) -> Result<Self, Unreached> {
        let mut connection = match &target.socket {
            Some(path) => Self::unix(path)?,
            None => Self::tcp_with(&target.host, target.port, timeout, prefer)?,
        };
        if let (true, Socket::Tcp(stream)) = (target.is_secure, &connection.socket) {
            let stream = stream.try_clone()?;
            stream.set_read_timeout(timeout)?;
            let stream = target.tls.clone().for_host(&target.host).connect(stream)?;
            stream.socket().set_read_timeout(None)?;
            connection.socket = Socket::Tls(Box::new(stream));
        }
        connection.may_need_tls = matches!(connection.socket, Socket::Tcp(_));
        Ok(connection)
    }

    /// The descriptor, to wait on.
    pub fn fd(&self) -> BorrowedFd<'_> {
        match &self.socket {
            Socket::Tcp(s) => s.as_fd(),
            Socket::Tls(s) => s.socket().as_fd(),
            Socket::Unix(s) => s.as_fd(),
        }
    }

    /// Makes reads and writes return at once instead of blocking.
    pub fn set_nonblocking(&self, on: bool) -> io::Result<()> {
        match &self.socket {
            Socket::Tcp(s) => s.set_nonblocking(on),
            Socket::Tls(s) => s.socket().set_nonblocking(on),
            Socket::Unix(s) => s.set_nonblocking(on),
        }
    }

    /// Whether the buffer holds bytes that the caller has not read yet.
    pub fn has_buffered(&self) -> bool {
        let in_session = matches!(&self.socket, Socket::Tls(s) if s.has_buffered());
        self.at < self.input.len() || in_session
    }

    /// Sends some bytes, and returns how many.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.socket.stream().write(bytes)
    }

    /// Bounds every wait, for replies and for room to send.
    pub fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        match &self.socket {
            Socket::Tcp(s) => s.set_write_timeout(Some(timeout))?,
            Socket::Tls(s) => s.socket().set_write_timeout(Some(timeout))?,
            Socket::Unix(s) => s.set_write_timeout(Some(timeout))?,
        }
        self.set_read_timeout(Some(timeout))
    }

    /// Upgrades the connection to TLS, if it is a TCP connection.
    pub fn secure(self, connector: &tls::Connector) -> io::Result<Self> {
        let Socket::Tcp(stream) = self.socket else { return Ok(self) };
        let stream = connector.open(stream).map_err(|error| Unreached::from(error).into_io(io::ErrorKind::Other))?;
        Ok(Self { socket: Socket::Tls(Box::new(stream)), ..self })
    }

    /// Bounds the wait for a reply. `None` waits forever.
    pub fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        match &self.socket {
            Socket::Tcp(s) => s.set_read_timeout(timeout),
            Socket::Tls(s) => s.socket().set_read_timeout(timeout),
            Socket::Unix(s) => s.set_read_timeout(timeout),
        }
    }

    /// Sends bytes as they are.
    pub fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.stream().write_all(bytes)
    }

    /// Sends raw bytes, and fails if the peer accepts nothing for `idle`. [`Connection::set_timeout`] is not enough:
    /// its limit applies to each system call, and a partial write is followed by another call.
    pub fn write_while_it_moves(&mut self, bytes: &[u8], idle: Duration) -> io::Result<()> {
        for mut chunk in bytes.chunks(WATCHED_BYTES) {
            let began = Instant::now();
            while !chunk.is_empty() {
                chunk = &chunk[self.write(chunk)?..];
                if !chunk.is_empty() && began.elapsed() >= idle {
                    return Err(io::ErrorKind::TimedOut.into());
                }
            }
        }
        Ok(())
    }

    /// Reads some bytes, buffered ones first. Returns 0 at the end of the stream.
    pub fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        if self.at < self.input.len() {
            let n = buf.len().min(self.input.len() - self.at);
            buf[..n].copy_from_slice(&self.input[self.at..self.at + n]);
            self.at += n;
            return Ok(n);
        }
        self.receive(buf)
    }

    /// Reads from the socket. A TLS port answers plain text with an alert or by closing, and the error then says so.
    fn receive(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let result = self.socket.read(buf);
        if !self.may_need_tls || buf.is_empty() {
            return result;
        }
        let error = match result {
            Ok(0) => closed(),
            Ok(len) if buf[..len].starts_with(TLS_ALERT) => closed(),
            Ok(len) => {
                self.may_need_tls = false;
                return Ok(len);
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => error,
            Err(error) => return Err(error),
        };
        let text = format!("{} (if this port speaks TLS, add --tls)", reason(&error));
        Err(Unreached::new(Cause::Tls, text).into_io(error.kind()))
    }

    /// Puts back bytes that were read too early. The next read returns them first.
    pub fn put_back(&mut self, bytes: &[u8]) {
        self.input.splice(..self.at, bytes.iter().copied());
        self.at = 0;
    }

    /// Reads bytes into the buffer. The end of the stream is an error.
    fn fill(&mut self) -> io::Result<()> {
        if self.at > 0 {
            self.input.drain(..self.at);
            self.at = 0;
        }
        let mut more = [0; 16 << 10];
        let n = self.receive(&mut more)?;
        if n == 0 {
            return Err(closed());
        }
        self.input.extend_from_slice(&more[..n]);
        Ok(())
    }

    /// Reads one reply.
    pub fn reply(&mut self) -> io::Result<Value> {
        self.reply_with(&Self::fill)
    }

    /// Reads one reply. Fails if the reply is not complete by `deadline`, even if bytes keep arriving, or is longer than about `bytes_max`.
    pub fn reply_by(&mut self, deadline: Instant, bytes_max: usize) -> io::Result<Value> {
        self.reply_with(&|connection| {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            if connection.input.len() - connection.at > bytes_max {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("a reply is longer than {bytes_max} bytes"),
                ));
            }
            connection.set_read_timeout(Some(left))?;
            connection.fill()
        })
    }

    fn reply_with(&mut self, fill: &dyn Fn(&mut Self) -> io::Result<()>) -> io::Result<Value> {
        let mut arrival = resp::Arrival::default();
        loop {
            // A large reply is parsed only once, when it is complete.
            while !arrival.is_whole(&self.input[self.at..]) {
                fill(self)?;
            }
            match resp::parse_value(&self.input[self.at..]) {
                Ok(Some((value, len))) => {
                    self.at += len;
                    return Ok(value);
                }
                Ok(None) => fill(self)?,
                Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error.to_string())),
            }
        }
    }

    /// Sends a command and reads its reply.
    pub fn call(&mut self, words: &[&[u8]]) -> io::Result<Value> {
        self.send(words)?;
        self.reply()
    }

    /// Sends a command.
    pub fn send<W: AsRef<[u8]>>(&mut self, words: &[W]) -> io::Result<()> {
        self.write_all(&Pipeline::of([words]).bytes)
    }

    /// Sends commands together, and reads their replies.
    pub fn pipeline(&mut self, pipeline: &Pipeline) -> io::Result<Vec<Value>> {
        self.write_all(&pipeline.bytes)?;
        (0..pipeline.count).map(|_| self.reply()).collect()
    }
}

impl Read for Connection {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        Connection::read(self, buf)
    }
}

pub(crate) fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "Server closed the connection")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_preferred_addresses_come_first_and_the_others_are_not_lost() {
        let [a, b, c]: [SocketAddr; 3] = ["[::1]:1", "127.0.0.1:1", "[::2]:1"].map(|a| a.parse().unwrap());
        for (prefer, want) in [(Prefer::V4, [b, a, c]), (Prefer::V6, [a, c, b])] {
            let mut addresses = [a, b, c];
            prefer.sort(&mut addresses);
            assert_eq!(addresses, want, "{prefer:?}");
        }
    }
}
