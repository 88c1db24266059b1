//! The connections of the admin port, and the limits that keep hostile ones cheap.
//!
//! A connection carries one request and must finish within [`LIFETIME`], which covers both slow writers and slow
//! readers. At the connection limit a new connection evicts an old one, so idle connections cannot lock a probe out. A
//! connection that waits for the event loop is never evicted: new ones then wait in the kernel.

use super::pages::{Pages, Visitor};
use crate::os::descriptors::ADMIN_CONNECTIONS_MAX as CONNECTIONS_MAX;
use crate::os::log::log;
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

/// From accepting a connection to closing it.
const LIFETIME: Duration = Duration::from_secs(10);
/// Bytes of a request's line and headers.
const HEAD_BYTES_MAX: usize = 8 << 10;
/// The wait after `accept` has failed, usually for lack of descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// The wait while no connection can be evicted.
const ROOM_RETRY: Duration = Duration::from_millis(5);

trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// The stage of a connection. Earlier stages are evicted first.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Reading,
    Writing,
    AwaitingAnswer,
}

struct Connection {
    task: JoinHandle<()>,
    stage: Rc<Cell<Stage>>,
}

/// Serves until the process ends.
///
/// # Errors
/// If the system refuses a resource that the thread needs to start.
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
            while !make_room(&mut open) {
                sleep(ROOM_RETRY).await;
            }
            let stage = Rc::new(Cell::new(Stage::Reading));
            let exchange = timeout(LIFETIME, exchange(socket, address, pages.clone(), stage.clone()));
            let task = spawn_local(async move {
                if let Err(error) = exchange.await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                    log!(Verbose, "Admin port: closed the connection of {address}: {error}");
                }
            });
            open.push(Connection { task, stage });
            yield_now().await;
        }
    })
}

/// Evicts a connection if need be; returns whether there is room for another.
fn make_room(open: &mut Vec<Connection>) -> bool {
    open.retain(|connection| !connection.task.is_finished());
    if open.len() < CONNECTIONS_MAX {
        return true;
    }
    // Connections in the newer half have not had time to show that they are slow.
    let oldest = |stage| open[..CONNECTIONS_MAX / 2].iter().position(|connection| connection.stage.get() == stage);
    let Some(victim) = oldest(Stage::Reading).or(oldest(Stage::Writing)) else { return false };
    open.remove(victim).task.abort();
    true
}

/// Accepts the next connection, taking the listeners in turn.
async fn accept(listeners: &mut [TcpListener]) -> io::Result<(TcpStream, SocketAddr)> {
    listeners.rotate_left(1);
    std::future::poll_fn(|context| {
        listeners.iter().map(|listener| listener.poll_accept(context)).find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}

async fn exchange(socket: TcpStream, address: SocketAddr, pages: Rc<Pages>, stage: Rc<Cell<Stage>>) -> io::Result<()> {
    // A connection that sends nothing gets no buffers.
    if socket.peek(&mut [0]).await? == 0 {
        return Ok(());
    }
    socket.set_nodelay(true)?;
    let mut visitor = Visitor { address, lacks_certificate: false };
    let stream: Box<dyn Stream> = match pages.acceptor() {
        Some(acceptor) => {
            let mut stream = tokio_openssl::SslStream::new(acceptor.lenient_session()?, socket)?;
            Pin::new(&mut stream)
                .accept()
                .await
                .inspect_err(|error| pages.log_refusal(visitor, format_args!("TLS: {error}")))
                .map_err(io::Error::other)?;
            visitor.lacks_certificate = acceptor.requires_certificate() && stream.ssl().peer_certificate().is_none();
            Box::new(stream)
        }
        None => Box::new(socket),
    };
    let (pages, stage) = (&pages, &stage);
    let service = service_fn(|request: hyper::Request<_>| async move {
        stage.set(Stage::AwaitingAnswer);
        let response = pages.answer(&request.into_parts().0, visitor).await;
        stage.set(Stage::Writing);
        Ok::<_, Infallible>(response)
    });
    let mut http = http1::Builder::new();
    http.keep_alive(false).half_close(true).max_buf_size(HEAD_BYTES_MAX);
    http.serve_connection(TokioIo::new(stream), service).await.map_err(io::Error::other)
}
