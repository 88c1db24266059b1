//! The sends of the io_uring backend.

use std::io;
use std::mem;
use std::os::fd::AsRawFd;

use io_uring::types::Fd;
use io_uring::{opcode, squeue};
use rustix::io::Errno;
use rustix::net::SendFlags as MessageFlags;

use super::{KIND_MASK, SEND, Uring};
use crate::{ConnId, Event, Outgoing, SendFlags};

/// The most bytes in one send operation; a longer buffer takes several.
pub(super) const SEND_BYTES_MAX: usize = 256 << 10;
/// The same for pieces. Their operation ends when the socket is full, so it may be longer and still show that the peer reads.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// `MSG_WAITALL`, which rustix does not name for sending.
const WAITALL: u32 = 0x100;

/// A buffer that belongs to the kernel until the completion of the send.
pub(super) struct Sending {
    buf: Outgoing,
    /// What the operation refers to, if `buf` is in pieces.
    message: Option<Box<Message>>,
    how: SendFlags,
    /// The operation that is queued has a completion only if it leaves something over.
    pub(super) silent: bool,
    /// The last operation could not wait for room. That happens to a vectored send once the peer has closed its side, and repeating it
    /// would spin. A plain send does wait.
    is_refused: bool,
}

/// The arguments of a vectored send.
struct Message {
    header: libc::msghdr,
    _vectors: Vec<libc::iovec>,
}

impl Message {
    /// The next pieces of `buf`. Their bytes stay where they are until it advances.
    fn new(buf: &Outgoing) -> Box<Message> {
        let vector = |slice: &[u8]| libc::iovec { iov_base: slice.as_ptr().cast_mut().cast(), iov_len: slice.len() };
        let mut vectors: Vec<_> = buf.slices(MESSAGE_BYTES_MAX).map(vector).collect();
        // SAFETY: the header has only numbers and pointers, for which zero means none. Some systems give it private padding.
        let mut header: libc::msghdr = unsafe { mem::zeroed() };
        header.msg_iov = vectors.as_mut_ptr();
        header.msg_iovlen = vectors.len() as _;
        Box::new(Message { header, _vectors: vectors })
    }
}

impl Uring {
    pub(crate) fn send(&mut self, key: u64, buf: Outgoing, how: SendFlags) -> Option<Vec<u8>> {
        let allows_silent = self.allows_silent;
        let conn = self.open(key).expect("looked up before");
        if conn.broken {
            return Some(buf.into_spare());
        }

        assert!(conn.sending.is_none(), "one buffer is sent at a time");
        assert!(!conn.connecting, "a connection sends after it is connected");

        // What takes several operations must see the first one end.
        let silent = how.quiet && allows_silent && buf.left() <= SEND_BYTES_MAX && buf.has_few_pieces();
        conn.sending = Some(Sending { buf, message: None, how, silent, is_refused: false });
        self.outstanding += 1;
        if silent {
            self.silent.push(key);
        }
        self.push_send(key);
        None
    }

    pub(crate) fn has_silent_sends(&self) -> bool {
        !self.silent.is_empty()
    }

    pub(crate) fn want_completions(&mut self) {
        self.hurried |= !self.silent.is_empty();
    }

    /// Queues what is left of the buffer.
    ///
    /// A silent send never waits for room in the socket, so that it has ended when it has been submitted. It has a completion, which ends the
    /// next wait, only if it leaves something over; that follows as an ordinary one.
    fn push_send(&mut self, key: u64) {
        let Some(conn) = self.conns.get_mut(key) else {
            return;
        };
        let fd = Fd(conn.fd.as_raw_fd());
        let sending = conn.sending.as_mut().expect("called while sending");

        // With MSG_WAITALL the kernel itself goes on after it could send only a part, or takes a part for a failure where it must not wait.
        let (wait, entry_flags) = match sending.silent {
            true => (MessageFlags::DONTWAIT.bits() | WAITALL, squeue::Flags::SKIP_SUCCESS),
            false => (0, squeue::Flags::empty()),
        };
        let more = if sending.how.more { MessageFlags::MORE } else { MessageFlags::empty() };
        let flags = MessageFlags::NOSIGNAL.union(more).bits() | wait;

        let send =
            match if sending.is_refused { sending.buf.slices(SEND_BYTES_MAX).next() } else { sending.buf.as_slice() } {
                Some(left) => {
                    let len = left.len().min(SEND_BYTES_MAX) as u32;
                    opcode::Send::new(fd, left.as_ptr(), len).flags((flags | WAITALL) as i32).build()
                }
                None => {
                    let message = sending.message.insert(Message::new(&sending.buf));
                    opcode::SendMsg::new(fd, &message.header).flags(flags).build()
                }
            };
        self.push(send.flags(entry_flags).user_data(key | SEND));
    }

    /// Whether the kernel has been handed everything, and all completions that there are can be seen.
    pub(super) fn is_handed_over(&mut self) -> bool {
        let queue = self.ring.submission();
        queue.is_empty() && !queue.cq_overflow() && self.waiting.is_empty()
    }

    /// The silent sends that have had no completion have sent everything.
    pub(super) fn end_silent(&mut self, events: &mut Vec<Event>) {
        let mut silent = mem::take(&mut self.silent);
        for key in silent.drain(..) {
            let sending = self.conns.get(key).and_then(|conn| conn.sending.as_ref());
            if let Some(sending) = sending.filter(|sending| sending.silent) {
                self.on_send(key, sending.buf.left() as i32, events);
            }
        }
        self.silent = silent;
    }

    pub(crate) fn unsent(&self, key: u64) -> usize {
        let sending = self.conns.get(key).and_then(|conn| conn.sending.as_ref());
        sending.map_or(0, |sending| sending.buf.left())
    }

    pub(crate) fn is_sending(&self, key: u64) -> bool {
        self.conns.get(key).is_some_and(|conn| conn.sending.is_some())
    }

    pub(super) fn on_send(&mut self, key: u64, result: i32, events: &mut Vec<Event>) {
        let conn = self.conns.get_mut(key).expect("a connection stays until its operations have completed");
        let sending = conn.sending.as_mut().expect("a send has a buffer");
        let again = [Errno::INTR, Errno::AGAIN].iter().any(|errno| errno.raw_os_error() == -result);
        if result > 0 {
            sending.buf.advance(result as usize);
        }

        sending.is_refused = again && !sending.silent;
        sending.silent = false;
        let unfinished = sending.buf.left() > 0;
        if unfinished && (result > 0 || again) && !conn.closing && !conn.broken {
            self.push_send(key);
            return;
        }

        let buf = conn.sending.take().expect("it is there").buf;
        self.outstanding -= 1;
        if conn.closing {
            self.drop_if_done(key);
        } else if conn.broken {
            // The error has been reported; the buffer went with it.
        } else if unfinished {
            let error = match result {
                0 => io::ErrorKind::WriteZero.into(),
                _ => io::Error::from_raw_os_error(-result),
            };
            self.fail(key, error, events);
        } else {
            events.push(Event::Sent { conn: ConnId(key), buf: buf.into_spare() });
        }
    }

    /// Notes for `drop` that a send is counted as ended.
    pub(super) fn no_longer_silent(&mut self, user_data: u64) {
        if user_data & KIND_MASK != SEND {
            return;
        }

        let conn = self.conns.get_mut(user_data & !KIND_MASK);
        if let Some(sending) = conn.and_then(|conn| conn.sending.as_mut()) {
            sending.silent = false;
        }
    }
}
