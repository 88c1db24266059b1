//! A connection in the hands of a thread that is not the event loop's.
//!
//! ```text
//!   Net::detach ──► Lent ──► Net::adopt     the thread has it alone, in between: a full sync is received
//!   Net::lend   ──► Lent ──► dropped        the thread writes while the event loop reads: a full sync is sent
//! ```

use rustix::net::SendFlags;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use tls::Session;

/// The encryption of a connection, which two threads may use in turn.
#[derive(Clone, Debug)]
pub(crate) struct Shared(Arc<Mutex<Session>>);

impl Shared {
    pub(crate) fn new(session: Session) -> Self {
        Self(Arc::new(Mutex::new(session)))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Session> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn downgrade(&self) -> WeakShared {
        WeakShared(Arc::downgrade(&self.0))
    }
}

/// The encryption of a connection, for as long as that is open.
#[derive(Debug)]
pub(crate) struct WeakShared(Weak<Mutex<Session>>);

impl WeakShared {
    pub(crate) fn upgrade(&self) -> Option<Shared> {
        self.0.upgrade().map(Shared)
    }
}

/// A non-blocking socket, with its encryption if it has one.
#[derive(Debug)]
pub struct Lent {
    fd: Arc<OwnedFd>,
    session: Option<Shared>,
}

impl From<OwnedFd> for Lent {
    fn from(fd: OwnedFd) -> Self {
        Self { fd: Arc::new(fd), session: None }
    }
}

impl Lent {
    pub(crate) fn new(fd: Arc<OwnedFd>, session: Option<Shared>) -> Self {
        Self { fd, session }
    }

    pub(crate) fn into_parts(self) -> (Arc<OwnedFd>, Option<Shared>) {
        (self.fd, self.session)
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }

    pub(crate) fn session(&self) -> Option<&Shared> {
        self.session.as_ref()
    }

    /// A second handle of the same connection.
    ///
    /// # Errors
    /// No descriptor is left.
    pub fn try_clone(&self) -> io::Result<Self> {
        Ok(Self { fd: Arc::new(self.fd.try_clone()?), session: self.session.clone() })
    }

    /// Sends a few bytes if the socket has room for them, and else forgets them: signs of life.
    pub fn send_if_room(&self, bytes: &[u8]) {
        send_if_room(self.fd(), self.session(), bytes);
    }
}

pub(crate) fn send_if_room(fd: BorrowedFd<'_>, session: Option<&Shared>, bytes: &[u8]) {
    let send = |bytes: &[u8]| rustix::net::send(fd, bytes, SendFlags::NOSIGNAL | SendFlags::DONTWAIT).unwrap_or(0);
    let Some(session) = session else {
        send(bytes);
        return;
    };
    let mut session = session.lock();
    // Encrypted bytes must all leave, in their order: what was kept back goes first, and while it does not fit nothing is added.
    if !session.has_output() && session.write(bytes).is_err() {
        return;
    }
    let output = session.take_output();
    let sent = send(&output);
    session.put_back(&output[sent..]);
}
