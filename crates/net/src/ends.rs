//! The ways in which a connection ends besides [`Net::close`]: half of it, abruptly, or unnoticed while it is paused.

use crate::{ConnId, Net, sock};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::time::Duration;

/// How a peer has ended a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerEnd {
    /// An orderly close, after all of the peer's bytes.
    Closed,
    /// A reset: some of the peer's bytes may be missing.
    Reset,
}

impl Net {
    /// Tells the peer that nothing more will be sent. No send may be under way.
    pub fn shut_output(&mut self, conn: ConnId) {
        if conn.is_channel() {
            self.trunks.shut_output(conn);
        } else if let Some(fd) = self.fd(conn) {
            // Errors are ignored: they mean that the peer is already gone.
            let _ = rustix::net::shutdown(fd, rustix::net::Shutdown::Write);
        }
    }

    /// How many bytes the kernel has taken, and the peer has not.
    pub fn queued_bytes(&self, conn: ConnId) -> usize {
        self.fd(conn).map_or(0, sock::queued_bytes)
    }

    /// For how long the peer's kernel has owed an acknowledgement, and has sent none.
    pub fn unacknowledged_for(&self, conn: ConnId) -> Option<Duration> {
        sock::unacknowledged_for(self.fd(conn)?)
    }

    /// Makes the coming [`Net::close`] a reset, which drops all that the peer has not received.
    pub fn reset_on_close(&mut self, conn: ConnId) {
        if conn.is_channel() {
            self.trunks.reset_on_close(conn);
        } else if let Some(fd) = self.fd(conn) {
            // Errors are ignored: they mean that the peer is already gone.
            let _ = rustix::net::sockopt::set_socket_linger(fd, Some(Duration::ZERO));
        }
    }

    /// How the peer has ended a connection, if it has. A paused connection reports no end by itself.
    pub fn peer_end(&self, conn: ConnId) -> Option<PeerEnd> {
        if conn.is_channel() {
            return self.trunks.peer_end(conn);
        }
        let mut polled = [PollFd::from_borrowed_fd(self.fd(conn)?, PollFlags::RDHUP)];
        poll(&mut polled, Some(&Timespec::default())).ok()?;
        let events = polled[0].revents();
        if events.contains(PollFlags::ERR) {
            Some(PeerEnd::Reset)
        } else {
            events.intersects(PollFlags::RDHUP | PollFlags::HUP).then_some(PeerEnd::Closed)
        }
    }
}
