//! A blocking client, small enough to send anything, also what is wrong.

use super::waiting::SILENCE_LIMIT;
use resp::Value;
use rustix::net::{RecvFlags, recv};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

/// Bounds waiting for a reply, and for the server to take any bytes of a request.
const REPLY_LIMIT: Duration = Duration::from_secs(90);

#[derive(Debug)]
enum Socket {
    Tcp(TcpStream),
    Tls(Box<tls::Stream<TcpStream>>),
    Unix(UnixStream),
}

impl Socket {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(s) => s.read(buf),
            Self::Tls(s) => s.read(buf),
            Self::Unix(s) => s.read(buf),
        }
    }

    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Tcp(s) => s.write_all(bytes),
            Self::Tls(s) => s.write_all(bytes),
            Self::Unix(s) => s.write_all(bytes),
        }
    }
}

/// A connection.
#[derive(Debug)]
pub struct Client {
    socket: Socket,
    input: Vec<u8>,
    at: usize,
}

/// The text of a reply: of a status, an error (as it came, without the `-`) or a string.
#[track_caller]
pub fn text(value: &Value) -> String {
    match value.as_bytes() {
        Some(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        None => panic!("not a text: {value:?}"),
    }
}

/// The elements of an array, as text.
#[track_caller]
pub fn texts(value: &Value) -> Vec<String> {
    match value {
        Value::Array(items) | Value::Set(items) | Value::Push(items) => items
            .iter()
            .map(|item| match item {
                Value::Int(n) => n.to_string(),
                Value::Null => "(nil)".into(),
                other => text(other),
            })
            .collect(),
        other => panic!("not an array: {other:?}"),
    }
}

/// Whether an error means that the other side has closed the connection.
pub fn is_closing(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
}

/// A string reply.
pub fn bulk(text: &str) -> Value {
    Value::Bulk(text.as_bytes().to_vec())
}

/// The bytes of a command.
pub fn encoded(words: &[&[u8]]) -> Vec<u8> {
    let mut out = Vec::new();
    resp::encode_command(&mut out, words.iter().copied());
    out
}

impl Client {
    /// Connects to a port of this machine.
    pub fn tcp(port: u16) -> io::Result<Self> {
        Self::host("127.0.0.1", port)
    }

    /// Connects to a port of an address.
    pub fn host(host: &str, port: u16) -> io::Result<Self> {
        Ok(Self::over(TcpStream::connect((host, port))?))
    }

    /// Over a connection that was made elsewhere.
    pub fn over(socket: TcpStream) -> Self {
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(REPLY_LIMIT)).unwrap();
        socket.set_write_timeout(Some(REPLY_LIMIT)).unwrap();
        Self { socket: Socket::Tcp(socket), input: Vec::new(), at: 0 }
    }

    /// Connects to a port of this machine, encrypted.
    pub fn secure(port: u16, settings: &tls::ClientSettings) -> io::Result<Self> {
        let socket = TcpStream::connect(("127.0.0.1", port))?;
        Self::secure_over(socket, settings, REPLY_LIMIT)
    }

    /// The same over a connection that was made elsewhere. `limit` bounds the handshake too.
    pub fn secure_over(socket: TcpStream, settings: &tls::ClientSettings, limit: Duration) -> io::Result<Self> {
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(limit)).unwrap();
        socket.set_write_timeout(Some(limit)).unwrap();
        Ok(Self {
            socket: Socket::Tls(Box::new(settings.connect(socket).map_err(io::Error::other)?)),
            input: Vec::new(),
            at: 0,
        })
    }

    /// Logs in. A refusal is an error of the kind `PermissionDenied`, with the server's reply.
    pub fn logged_in(mut self, user: &str, password: &str) -> io::Result<Self> {
        let reply = text(&self.try_call(&["AUTH", user, password])?);
        if reply == "OK" { Ok(self) } else { Err(io::Error::new(io::ErrorKind::PermissionDenied, reply)) }
    }

    /// Connects to a Unix socket.
    pub fn unix(path: &str) -> io::Result<Self> {
        let socket = UnixStream::connect(path)?;
        socket.set_read_timeout(Some(REPLY_LIMIT))?;
        socket.set_write_timeout(Some(REPLY_LIMIT))?;
        Ok(Self { socket: Socket::Unix(socket), input: Vec::new(), at: 0 })
    }

    /// A second handle of the socket, to write from another thread.
    pub fn writer(&self) -> TcpStream {
        match &self.socket {
            Socket::Tcp(s) => s.try_clone().unwrap(),
            Socket::Tls(_) | Socket::Unix(_) => panic!("only of a TCP connection"),
        }
    }

    /// Bounds waiting for replies.
    pub fn set_limit(&self, limit: Duration) {
        match &self.socket {
            Socket::Tcp(s) => s.set_read_timeout(Some(limit)).and(s.set_write_timeout(Some(limit))),
            Socket::Tls(s) => s.socket().set_read_timeout(Some(limit)).and(s.socket().set_write_timeout(Some(limit))),
            Socket::Unix(s) => s.set_read_timeout(Some(limit)).and(s.set_write_timeout(Some(limit))),
        }
        .unwrap();
    }

    /// Whether the end of a TCP connection has already arrived. It does not wait.
    pub fn has_been_closed(&self) -> bool {
        let Socket::Tcp(socket) = &self.socket else { panic!("only of a TCP connection") };
        match recv(socket, &mut [0], RecvFlags::PEEK | RecvFlags::DONTWAIT) {
            Ok((len, _)) => len == 0,
            Err(error) => is_closing(error.kind()),
        }
    }

    /// Whether the server answers and is not loading.
    pub fn answers(&mut self) -> bool {
        self.try_call(&["PING"]).is_ok_and(|v| !text(&v).starts_with("LOADING"))
    }

    /// Sends bytes as they are.
    pub fn raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.write_all(bytes)
    }

    /// Sends a command.
    #[track_caller]
    pub fn send(&mut self, words: &[&str]) {
        let words: Vec<&[u8]> = words.iter().map(|w| w.as_bytes()).collect();
        self.raw(&encoded(&words)).unwrap();
    }

    fn fill(&mut self) -> io::Result<()> {
        if self.at > 0 {
            self.input.drain(..self.at);
            self.at = 0;
        }
        let start = self.input.len();
        // Large replies are read in large steps, so that parsing does not start anew too often. Each step is zeroed first, so it has a limit.
        // These tests are not optimized, so `resize` would write the zeros one by one.
        self.input.extend_from_slice(&vec![0; start.clamp(64 << 10, 1 << 20)]);
        let result = self.socket.read(&mut self.input[start..]);
        self.input.truncate(start + *result.as_ref().unwrap_or(&0));
        match result {
            Ok(0) => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the server closed the connection")),
            // The system does not restart a read that has a time limit. The caller reads again.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
            other => other.map(drop),
        }
    }

    /// Reads a reply.
    pub fn try_reply(&mut self) -> io::Result<Value> {
        loop {
            match resp::parse_value(&self.input[self.at..]) {
                Ok(Some((value, len))) => {
                    self.at += len;
                    return Ok(value);
                }
                Ok(None) => self.fill()?,
                Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error.to_string())),
            }
        }
    }

    /// Reads a reply, which must come.
    #[track_caller]
    pub fn reply(&mut self) -> Value {
        match self.try_reply() {
            Ok(value) => value,
            Err(error) => panic!("no reply: {error}"),
        }
    }

    /// Runs a command.
    pub fn try_call(&mut self, words: &[&str]) -> io::Result<Value> {
        let words: Vec<&[u8]> = words.iter().map(|w| w.as_bytes()).collect();
        self.raw(&encoded(&words))?;
        self.try_reply()
    }

    /// Runs a command, which must be answered.
    #[track_caller]
    pub fn call(&mut self, words: &[&str]) -> Value {
        match self.try_call(words) {
            Ok(value) => value,
            Err(error) => panic!("{words:?}: {error}"),
        }
    }

    /// Runs a command whose reply is a text.
    #[track_caller]
    pub fn text(&mut self, words: &[&str]) -> String {
        text(&self.call(words))
    }

    /// Runs a command that answers OK.
    #[track_caller]
    pub fn ok(&mut self, words: &[&str]) {
        assert_eq!(self.call(words), Value::Simple(b"OK".to_vec()), "{words:?}");
    }

    /// Runs commands together and returns their replies.
    #[track_caller]
    pub fn pipeline(&mut self, commands: &[Vec<Vec<u8>>]) -> Vec<Value> {
        let mut out = Vec::new();
        for words in commands {
            resp::encode_command(&mut out, words.iter().map(|w| &w[..]));
        }
        self.raw(&out).unwrap();
        commands.iter().map(|_| self.reply()).collect()
    }

    /// The very bytes of the next reply.
    #[track_caller]
    pub fn reply_bytes(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        loop {
            if let Some((_, len)) = resp::parse_value(&bytes).unwrap() {
                assert_eq!(len, bytes.len(), "more than one reply: {}", bytes.escape_ascii());
                return bytes;
            }
            let mut part = [0; 65536];
            let n = self.socket.read(&mut part).unwrap();
            assert!(n > 0, "closed after {}", bytes.escape_ascii());
            bytes.extend_from_slice(&part[..n]);
        }
    }

    /// All bytes up to the end of the connection, with those that arrived together with the last reply.
    pub fn remaining_bytes(mut self) -> Vec<u8> {
        while self.fill().is_ok() {}
        self.input.split_off(self.at)
    }

    /// Whether the server closes the connection, after replies that are passed over.
    pub fn is_closed(&mut self) -> bool {
        let began = Instant::now();
        while began.elapsed() < SILENCE_LIMIT {
            if let Err(error) = self.try_reply() {
                return is_closing(error.kind());
            }
        }
        false
    }
}

pub fn id_of(session: &mut Client) -> String {
    let Value::Int(id) = session.call(&["CLIENT", "ID"]) else { panic!("an ID is a number") };
    id.to_string()
}

pub fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}
