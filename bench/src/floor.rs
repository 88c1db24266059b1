//! A server that answers without looking at the request: what it costs is the kernel's work for the sockets.
//!
//! All requests of a load have one length, so the number of bytes that have arrived tells how many replies are due.

use crate::deadline::THIS_PROGRAM;
use crate::resp;
use crate::server::Helper;
use anyhow::{Context, Result, ensure};
use rustix::event::epoll;
use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::num::NonZeroUsize;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

/// The arguments of `bench floor-server`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// The port on the loopback
    port: u16,
    /// The length of each request
    request_bytes: NonZeroUsize,
    /// The reply to each request, in its wire form
    reply: String,
}

/// Starts the server in a child process, whose CPU time is its own, and returns it with its port.
pub fn start(request_bytes: usize, reply: &str) -> Result<(Helper, u16)> {
    let port = TcpListener::bind(("127.0.0.1", 0))?.local_addr()?.port();
    let server = Helper::start(THIS_PROGRAM, &["floor-server", &port.to_string(), &request_bytes.to_string(), reply])?;
    let limit = Instant::now() + Duration::from_secs(20);
    while resp::connect(port).is_err() {
        ensure!(Instant::now() < limit, "the floor's server does not listen");
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok((server, port))
}

/// Serves until the process is ended.
pub fn run(options: &Options) -> Result<()> {
    serve(&TcpListener::bind(("127.0.0.1", options.port))?, options.request_bytes.get(), options.reply.as_bytes())
}

struct Client {
    stream: TcpStream,
    /// The bytes that have come of a request that is not complete.
    begun: usize,
}

impl Client {
    /// Reads once and sends the replies that are due. An error ends the connection.
    fn answer(&mut self, input: &mut [u8], request_bytes: usize, replies: &[u8], reply_bytes: usize) -> io::Result<()> {
        let read = self.stream.read(input)?;
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let bytes = self.begun + read;
        self.begun = bytes % request_bytes;
        // The load always reads, and its batches fit a socket's buffer, so a blocking write does not wait.
        self.stream.write_all(&replies[..bytes / request_bytes * reply_bytes])
    }
}

fn serve(listener: &TcpListener, request_bytes: usize, reply: &[u8]) -> Result<()> {
    const LISTENER: u64 = u64::MAX;
    let poll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    epoll::add(&poll, listener, epoll::EventData::new_u64(LISTENER), epoll::EventFlags::IN)?;
    let mut input = vec![0; 64 << 10];
    let replies = reply.repeat(input.len() / request_bytes + 1);
    let mut clients = HashMap::new();
    let mut events: Vec<epoll::Event> = Vec::with_capacity(1024);
    loop {
        events.clear();
        match epoll::wait(&poll, rustix::buffer::spare_capacity(&mut events), None) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(e) => return Err(e).context("waiting for requests"),
        }
        for id in events.iter().map(|event| event.data.u64()) {
            if id == LISTENER {
                let (stream, _) = listener.accept()?;
                stream.set_nodelay(true)?;
                stream.set_write_timeout(Some(Duration::from_secs(10)))?;
                let id = stream.as_raw_fd() as u64;
                epoll::add(&poll, &stream, epoll::EventData::new_u64(id), epoll::EventFlags::IN)?;
                clients.insert(id, Client { stream, begun: 0 });
            } else if let Some(client) = clients.get_mut(&id)
                && client.answer(&mut input, request_bytes, &replies, reply.len()).is_err()
            {
                clients.remove(&id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::Load;
    use crate::work::{Number, Work};
    use std::net::Shutdown;
    use std::sync::atomic::AtomicBool;

    fn serving(request_bytes: usize) -> u16 {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        std::thread::spawn(move || serve(&listener, request_bytes, b"+OK\r\n"));
        port
    }

    #[test]
    fn each_complete_request_gets_one_reply_however_the_bytes_are_cut() {
        let port = serving(10);
        for (pieces, requests) in
            [(&[9][..], 0), (&[10], 1), (&[3, 3, 4], 1), (&[15, 15, 9], 3), (&[7, 200_003], 20_001)]
        {
            let mut client = resp::connect(port).unwrap();
            for &piece in pieces {
                client.write_all(&vec![b'?'; piece]).unwrap();
                // So that the server reads each piece by itself.
                std::thread::sleep(Duration::from_millis(5));
            }
            client.shutdown(Shutdown::Write).unwrap();
            assert!(io::read_to_string(client).unwrap() == "+OK\r\n".repeat(requests), "{pieces:?}");
        }
    }

    #[test]
    fn a_load_of_many_connections_is_answered_in_full() {
        let work = Work::new("SET key:########## @64", &[Number::Random(1000)]);
        let load =
            Load { port: serving(work.request_bytes()), clients: 50, pipeline: 16, rate: None, ops: 10_001, work };
        assert_eq!(load.run(&AtomicBool::new(false)).unwrap().ops, 10_001);
    }
}
