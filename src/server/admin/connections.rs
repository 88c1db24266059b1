//! The connections of the admin port, and the limits that keep hostile ones cheap.
//!
//! A connection carries one request and has [`LIFETIME`] for all of it, which covers slow writers and slow readers alike. When all places
//! are taken, a new connection evicts an old one, so idle connections cannot lock a probe out.

use super::pages::{Pages, Visitor};
use crate::server::log::log;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::cell::Cell;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, LocalSet, spawn_local, yield_now};
use tokio::time::{sleep, timeout};

/// Connections that are open at once.
pub const CONNECTIONS_MAX: usize = 128;
/// From accepting a connection to closing it.
const LIFETIME: Duration = Duration::from_secs(10);
/// Bytes of a request's line and headers.
const HEAD_BYTES_MAX: usize = 8 << 10;
/// The wait after `accept` has failed, usually for lack of descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

struct Connection {
    task: JoinHandle<()>,
    has_asked: Rc<Cell<bool>>,
}

/// Serves until the process ends.
///
/// # Errors
/// When the system refuses what the thread needs to begin.
pub fn serve(sockets: &[OwnedFd], pages: Pages) -> io::Result<Infallible> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let listen = |socket: &OwnedFd| {
        let listener = std::net::TcpListener::from(socket.try_clone()?);
        listener.set_nonblocking(true)?;
        TcpListener::from_std(listener)
    };
    LocalSet::new().block_on(&runtime, async {
        let mut listeners = sockets.iter().map(listen).collect::<io::Result<Vec<_>>>()?;
        let (pages, mut open) = (Rc::new(pages), Vec::<Connection>::new());
        loop {
            let Ok((socket, address)) = accept(&mut listeners).await else {
                sleep(ACCEPT_RETRY).await;
                continue;
            };
            open.retain(|connection| !connection.task.is_finished());
            if open.len() == CONNECTIONS_MAX {
                // The newer half may only not have had the time to ask.
                let idle = open[..CONNECTIONS_MAX / 2].iter().position(|connection| !connection.has_asked.get());
                open.remove(idle.unwrap_or(0)).task.abort();
            }
            let has_asked = Rc::new(Cell::new(false));
            let exchange = timeout(LIFETIME, exchange(socket, address, pages.clone(), has_asked.clone()));
            let task = spawn_local(async move {
                if let Err(error) = exchange.await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                    log!(Verbose, "Admin port: closed the connection of {address}: {error}");
                }
            });
            open.push(Connection { task, has_asked });
            yield_now().await;
        }
    })
}

/// The next connection of any listener. They take turns.
async fn accept(listeners: &mut [TcpListener]) -> io::Result<(TcpStream, SocketAddr)> {
    listeners.rotate_left(1);
    std::future::poll_fn(|context| {
        listeners.iter().map(|listener| listener.poll_accept(context)).find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}

async fn exchange(
    socket: TcpStream,
    address: SocketAddr,
    pages: Rc<Pages>,
    has_asked: Rc<Cell<bool>>,
) -> io::Result<()> {
    // A connection that sends nothing gets no buffers.
    socket.readable().await?;
    socket.set_nodelay(true)?;
    let mut visitor = Visitor { address, lacks_certificate: false };
    let stream: Box<dyn Stream> = match pages.acceptor() {
        Some(acceptor) => {
            let mut stream = tokio_openssl::SslStream::new(acceptor.lenient_session()?, socket)?;
            Pin::new(&mut stream).accept().await.map_err(io::Error::other)?;
            visitor.lacks_certificate = acceptor.requires_certificate() && stream.ssl().peer_certificate().is_none();
            Box::new(stream)
        }
        None => Box::new(socket),
    };
    let pages = &pages;
    let service = service_fn(|request: hyper::Request<_>| {
        has_asked.set(true);
        async move { Ok::<_, Infallible>(pages.answer(&request.into_parts().0, visitor).await) }
    });
    let mut http = http1::Builder::new();
    http.keep_alive(false).half_close(true).max_buf_size(HEAD_BYTES_MAX);
    http.serve_connection(TokioIo::new(stream), service).await.map_err(io::Error::other)
}
