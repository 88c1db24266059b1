//! Making sockets, their options and the text forms of their addresses, as Redis users know them.

use std::fs;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use rustix::event::Timespec;
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketAddrAny, SocketAddrUnix, SocketFlags, SocketType, ipproto, sockopt};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Probes without an answer after which a connection counts as dead; see [`set_keepalive`].
const KEEPALIVE_PROBES: u32 = 3;
/// The most connections that one listener brings in per poll.
const ACCEPTS_PER_POLL: usize = 1000;
/// A burst of connections leaves about so many descriptors free. The caller can refuse a connection only after the poll, and meanwhile
/// another thread may have to open a file.
const SPARED_FILES: u64 = 32;

fn tcp_socket(addr: SocketAddr) -> io::Result<OwnedFd> {
    let family = if addr.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    Ok(rustix::net::socket_with(family, SocketType::STREAM, flags, Some(ipproto::TCP))?)
}

/// A listening TCP socket: non-blocking, closed on exec, its address free for reuse; an IPv6 one takes only IPv6.
///
/// # Errors
/// Those of `socket`, `bind` and `listen`, such as an address in use.
pub fn listen_tcp(addr: SocketAddr, backlog: i32) -> io::Result<OwnedFd> {
    let fd = tcp_socket(addr)?;
    sockopt::set_socket_reuseaddr(&fd, true)?;
    if addr.is_ipv6() {
        sockopt::set_ipv6_v6only(&fd, true)?;
    }
    rustix::net::bind(&fd, &addr)?;
    rustix::net::listen(&fd, backlog)?;
    Ok(fd)
}

/// A listening Unix socket at `path` with the permission bits `perm`, if given. A socket that an earlier process left there is removed,
/// and an empty file, which keeps the name for it; a file with something in it is not.
///
/// # Errors
/// Those of `socket`, `bind` and `listen`, of removing the old socket and of setting the permissions; a path that is too long.
pub fn listen_unix(path: &Path, perm: Option<u32>, backlog: i32) -> io::Result<OwnedFd> {
    let is_left_over = |file: fs::Metadata| file.file_type().is_socket() || (file.is_file() && file.len() == 0);
    if fs::symlink_metadata(path).is_ok_and(is_left_over) {
        fs::remove_file(path)?;
    }
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let fd = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    rustix::net::bind(&fd, &SocketAddrUnix::new(path)?)?;
    if let Some(perm) = perm {
        fs::set_permissions(path, fs::Permissions::from_mode(perm))?;
    }
    rustix::net::listen(&fd, backlog)?;
    Ok(fd)
}

/// Accepts the connections that wait at a non-blocking listener, as many as one poll may bring: near the limit of open files only one.
/// The error is one that would come again at once.
pub(crate) fn accept_waiting(listener: &OwnedFd) -> (Vec<OwnedFd>, Option<io::Error>) {
    let files_max = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let mut accepted = Vec::new();
    for _ in 0..ACCEPTS_PER_POLL {
        match rustix::net::accept_with(listener, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK) {
            Ok(fd) => {
                // The kernel hands out the lowest free number, so all below it are in use.
                let is_scarce = fd.as_raw_fd() as u64 + SPARED_FILES >= files_max;
                accepted.push(fd);
                if is_scarce {
                    break;
                }
            }
            Err(Errno::AGAIN) => break,
            // Only this peer has gone away.
            Err(Errno::CONNABORTED | Errno::INTR | Errno::PROTO | Errno::PERM) => {}
            Err(error) => return (accepted, Some(error.into())),
        }
    }
    (accepted, None)
}

/// A socket that is connecting or already connected to `addr`; it becomes writable when that has come to an end.
pub(crate) fn start_connect(addr: SocketAddr, source: Option<IpAddr>) -> io::Result<OwnedFd> {
    let fd = tcp_socket(addr)?;
    if let Some(source) = source {
        sockopt::set_socket_reuseaddr(&fd, true)?;
        rustix::net::bind(&fd, &SocketAddr::new(source, 0))?;
    }
    match rustix::net::connect(&fd, &addr) {
        Ok(()) | Err(Errno::INPROGRESS | Errno::INTR) => Ok(fd),
        Err(error) => Err(error.into()),
    }
}

/// The error that is pending on a socket, which is the outcome of connecting it.
pub(crate) fn take_error(fd: impl AsFd) -> io::Result<()> {
    Ok(sockopt::socket_error(fd)??)
}

/// A time to wait in whole milliseconds, rounded up so that nothing wakes before its time, and at most about 24 days.
pub(crate) fn whole_millis(timeout: Duration) -> Timespec {
    let millis = timeout.as_nanos().div_ceil(1_000_000).min(i32::MAX as u128) as i64;
    Timespec { tv_sec: millis / 1000, tv_nsec: millis % 1000 * 1_000_000 }
}

/// Sends small segments at once (`TCP_NODELAY`).
///
/// # Errors
/// On a socket that is not TCP.
pub fn set_nodelay(fd: impl AsFd, on: bool) -> io::Result<()> {
    Ok(sockopt::set_tcp_nodelay(fd, on)?)
}

/// Notices a dead peer: the first probe after `secs` seconds of silence, then one each third of that, three in all.
/// 0 turns probing off.
///
/// # Errors
/// On a socket that is not TCP, or a time that the kernel does not take (above 32767 s).
pub fn set_keepalive(fd: impl AsFd, secs: u64) -> io::Result<()> {
    let fd = fd.as_fd();
    sockopt::set_socket_keepalive(fd, secs > 0)?;
    if secs > 0 {
        sockopt::set_tcp_keepidle(fd, Duration::from_secs(secs))?;
        sockopt::set_tcp_keepintvl(fd, Duration::from_secs((secs / 3).max(1)))?;
        sockopt::set_tcp_keepcnt(fd, KEEPALIVE_PROBES)?;
    }
    Ok(())
}

/// The option that limits the pause between two retransmissions. It is not in `libc` yet.
const TCP_RTO_MAX_MS: i32 = 44;
/// That limit for a socket of [`retransmit_each_second`].
const SHORT_PAUSE_MS: i32 = 1000;

/// Makes a TCP socket retransmit at least once a second, so that it resumes within a second of a cut's end. Otherwise
/// the pauses between its attempts double, up to two minutes.
///
/// # Errors
/// Before Linux 6.15. The socket is unchanged then.
pub fn retransmit_each_second(fd: impl AsFd) -> io::Result<()> {
    /// The kernel would otherwise give up after 15 of these short pauses. The limit also ends a connection whose peer
    /// reads nothing, so it must outlast a slow command.
    const GIVE_UP_MS: i32 = 600_000;

    let fd = fd.as_fd();
    set_option(fd, libc::IPPROTO_TCP, libc::TCP_USER_TIMEOUT, GIVE_UP_MS)?;
    let result = set_option(fd, libc::IPPROTO_TCP, TCP_RTO_MAX_MS, SHORT_PAUSE_MS);
    if result.is_err() {
        set_option(fd, libc::IPPROTO_TCP, libc::TCP_USER_TIMEOUT, 0)?;
    }
    result
}

/// Keeps a socket of [`retransmit_each_second`] open while its machine has no route. Call this each second.
///
/// Bytes that cannot leave the machine count as unanswered probes, and the kernel gives up after 15 of those, whatever the
/// time. So the pauses grow meanwhile. The socket still resumes at once, because each heartbeat tries the route again.
pub(crate) fn outlast_missing_route(fd: impl AsFd) -> io::Result<()> {
    const UNANSWERED_PROBES: u8 = 3;
    /// The remaining probes then take more than a minute.
    const LONG_PAUSE_MS: i32 = 10_000;

    let lacks_route = tcp_info(&fd).is_some_and(|info| info.tcpi_probes >= UNANSWERED_PROBES && info.tcpi_unacked == 0);
    set_option(fd, libc::IPPROTO_TCP, TCP_RTO_MAX_MS, if lacks_route { LONG_PAUSE_MS } else { SHORT_PAUSE_MS })
}

/// Whether this kernel supports [`retransmit_each_second`].
pub fn can_retransmit_each_second() -> bool {
    static ANSWER: std::sync::OnceLock<bool> = std::sync::OnceLock::new();

    *ANSWER.get_or_init(|| {
        let socket = rustix::net::socket(rustix::net::AddressFamily::INET, rustix::net::SocketType::STREAM, None);
        socket.is_ok_and(|socket| retransmit_each_second(socket).is_ok())
    })
}

/// The bytes that the kernel has taken for a socket and the peer has not acknowledged. It is 0 if the kernel does not tell.
pub fn queued_bytes(fd: impl AsFd) -> usize {
    /// The same number on x86-64 and arm64.
    const SIOCOUTQ: rustix::ioctl::Opcode = 0x5411;
    // SAFETY: `SIOCOUTQ` writes one `int`, and changes nothing.
    let queued = unsafe { rustix::ioctl::ioctl(fd, rustix::ioctl::Getter::<SIOCOUTQ, std::ffi::c_int>::new()) };
    queued.map_or(0, |bytes| bytes.max(0) as usize)
}

/// For how long the peer of a TCP socket has owed an acknowledgement, and has sent none. `None` if it owes none, or if
/// the kernel does not tell. A peer that merely reads nothing owes none while it answers the probes of its window.
pub fn unacknowledged_for(fd: impl AsFd) -> Option<Duration> {
    let info = tcp_info(fd)?;
    // The answer to one probe may be on its way.
    let owes = info.tcpi_unacked > 0 || info.tcpi_probes > 1;
    owes.then(|| Duration::from_millis(info.tcpi_last_ack_recv.into()))
}

fn tcp_info(fd: impl AsFd) -> Option<libc::tcp_info> {
    // SAFETY: the struct has only integers, for which zero is a valid value.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let mut len = size_of_val(&info) as libc::socklen_t;
    let fd = fd.as_fd().as_raw_fd();

    // SAFETY: the kernel writes at most `len` bytes, which is the size of `info`.
    let result = unsafe { libc::getsockopt(fd, libc::IPPROTO_TCP, libc::TCP_INFO, (&raw mut info).cast(), &mut len) };
    (result == 0).then_some(info)
}

/// Makes a TCP socket take no more bytes while this many have not left (`TCP_NOTSENT_LOWAT`).
pub(crate) fn limit_unsent(fd: impl AsFd, bytes: u32) -> io::Result<()> {
    set_option(fd, libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, bytes as i32)
}

/// Makes a listening socket refuse new connections for good, while it still accepts those that have begun. Closing the
/// socket would reset those, and their clients take them for established.
///
/// # Errors
/// Before Linux 5.7, unless the process has `CAP_NET_RAW`.
pub fn refuse_new_connections(listener: impl AsFd) -> io::Result<()> {
    // No interface has this number, so no further packet finds the socket.
    set_option(listener, libc::SOL_SOCKET, libc::SO_BINDTOIFINDEX, i32::MAX)
}

fn set_option(fd: impl AsFd, level: i32, name: i32, value: i32) -> io::Result<()> {
    let fd = std::os::fd::AsRawFd::as_raw_fd(&fd.as_fd());
    let len = size_of::<i32>() as libc::socklen_t;

    // SAFETY: the kernel reads `len` bytes from `value` during the call.
    let result = unsafe { libc::setsockopt(fd, level, name, (&raw const value).cast(), len) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// The text of an address; `None` for a Unix socket without a name.
fn text(addr: SocketAddrAny) -> Option<String> {
    match addr.address_family() {
        AddressFamily::UNIX => {
            let addr = SocketAddrUnix::try_from(addr).ok()?;
            let path = addr.path()?;
            Some(format!("{}:0", path.to_string_lossy()))
        }
        // `SocketAddr` prints the scope of a link-local address, which Redis leaves out.
        _ => match SocketAddr::try_from(addr).ok()? {
            SocketAddr::V4(a) => Some(format!("{}:{}", a.ip(), a.port())),
            SocketAddr::V6(a) => Some(format!("[{}]:{}", a.ip(), a.port())),
        },
    }
}

/// This end's address: `127.0.0.1:6379`, `[::1]:6379`, or `/path/of/socket:0` (of whichever end has a path).
///
/// # Errors
/// On a descriptor that is no socket.
pub fn local_addr(fd: impl AsFd) -> io::Result<String> {
    let fd = fd.as_fd();
    let own = rustix::net::getsockname(fd)?;
    let other = || rustix::net::getpeername(fd).ok().flatten().and_then(text);
    Ok(text(own).or_else(other).unwrap_or_else(|| ":0".to_owned()))
}

/// The other end's address, in the form of [`local_addr`].
///
/// # Errors
/// On a socket that is not connected (any more).
pub fn peer_addr(fd: impl AsFd) -> io::Result<String> {
    let fd = fd.as_fd();
    let other = rustix::net::getpeername(fd)?.and_then(text);
    let own = || rustix::net::getsockname(fd).ok().and_then(text);
    Ok(other.or_else(own).unwrap_or_else(|| ":0".to_owned()))
}

/// Raises the number of descriptors that this process may open to `limit`, or as near as it is allowed to; returns the number it now has.
pub fn raise_nofile(limit: u64) -> u64 {
    let now = getrlimit(Resource::Nofile);
    let Some(soft) = now.current else {
        return u64::MAX;
    };
    if soft >= limit {
        return soft;
    }
    let allowed = now.maximum.map_or(limit, |hard| hard.min(limit));
    // Beyond the hard limit only a privileged process may go; without the privilege, the hard limit has to do.
    let tries = [
        Rlimit { current: Some(limit), maximum: now.maximum.map(|hard| hard.max(limit)) },
        Rlimit { current: Some(allowed), maximum: now.maximum },
    ];
    for wanted in tries {
        let given = wanted.current;
        if setrlimit(Resource::Nofile, wanted).is_ok() {
            return given.unwrap_or(u64::MAX);
        }
    }
    soft
}

/// Receives what is there into the next chunks of `rooms`, one after another. At the end of the stream that is nothing, and the next
/// receive finds it again. The socket does not block.
pub(crate) fn read_into(fd: &OwnedFd, rooms: &mut [&mut dyn bytes::BufMut]) -> io::Result<usize> {
    let chunks = rooms.iter_mut().map(|room| room.chunk_mut());
    let vectors: Vec<_> =
        chunks.map(|chunk| libc::iovec { iov_len: chunk.len(), iov_base: chunk.as_mut_ptr().cast() }).collect();
    // SAFETY: each vector names a chunk that may be written, and nothing has touched its room since.
    let result = unsafe { libc::readv(std::os::fd::AsRawFd::as_raw_fd(fd), vectors.as_ptr(), vectors.len() as _) };
    let Ok(len) = usize::try_from(result) else {
        let error = io::Error::last_os_error();
        let is_passing = [io::ErrorKind::WouldBlock, io::ErrorKind::Interrupted].contains(&error.kind());
        return if is_passing { Ok(0) } else { Err(error) };
    };
    let mut left = len;
    for (room, vector) in rooms.iter_mut().zip(&vectors) {
        let written = left.min(vector.iov_len);
        // SAFETY: the kernel has filled the chunks in order, so it has written so many bytes of this one.
        unsafe { room.advance_mut(written) };
        left -= written;
    }
    Ok(len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_have_the_usual_text() {
        let check = |addr: &str| {
            let parsed: SocketAddr = addr.parse().unwrap();
            assert_eq!(text(parsed.into()).unwrap(), addr);
        };
        check("127.0.0.1:6379");
        check("[::1]:6379");
        let scoped: SocketAddr = "[fe80::1%3]:1".parse().unwrap();
        assert_eq!(text(scoped.into()).unwrap(), "[fe80::1]:1");
    }

    #[test]
    fn waits_are_rounded_up() {
        let check = |nanos: u64, secs: i64, rest: i64| {
            let t = whole_millis(Duration::from_nanos(nanos));
            assert_eq!((t.tv_sec, t.tv_nsec), (secs, rest));
        };
        check(0, 0, 0);
        check(1, 0, 1_000_000);
        check(1_000_000, 0, 1_000_000);
        check(1_999_000_001, 2, 0);
        assert_eq!(whole_millis(Duration::MAX).tv_sec, i64::from(i32::MAX) / 1000);
    }

    #[test]
    fn keepalive_is_set_as_asked() {
        let fd = tcp_socket("127.0.0.1:0".parse().unwrap()).unwrap();
        set_keepalive(&fd, 300).unwrap();
        assert!(sockopt::socket_keepalive(&fd).unwrap());
        assert_eq!(sockopt::tcp_keepidle(&fd).unwrap(), Duration::from_secs(300));
        assert_eq!(sockopt::tcp_keepintvl(&fd).unwrap(), Duration::from_secs(100));
        assert_eq!(sockopt::tcp_keepcnt(&fd).unwrap(), 3);
        set_keepalive(&fd, 1).unwrap();
        assert_eq!(sockopt::tcp_keepintvl(&fd).unwrap(), Duration::from_secs(1));
        set_keepalive(&fd, 0).unwrap();
        assert!(!sockopt::socket_keepalive(&fd).unwrap());
        set_nodelay(&fd, true).unwrap();
        assert!(sockopt::tcp_nodelay(&fd).unwrap());
    }

    #[test]
    fn the_descriptor_limit_is_never_lowered() {
        let before = getrlimit(Resource::Nofile).current.unwrap();
        assert_eq!(raise_nofile(10), before);
        assert_eq!(getrlimit(Resource::Nofile).current.unwrap(), before);
    }
}
