//! The search's end of a worker process: gives it seeds, and notices when it dies or does not answer.
//!
//! The limit of a seed is CPU time, since a search at the lowest priority may wait long for a core.

use super::Ending;
use super::worker::{parse_reply, request};
use crate::kinds::Kind;
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// How often the supervisor looks at a worker that has not answered.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// A worker process, which ends with this value.
pub(super) struct Worker {
    child: Child,
    socket: BufReader<UnixStream>,
    /// Its CPU time at the end of its last seed.
    cpu: Duration,
}

/// What the kernel says of a process.
struct Usage {
    cpu: Duration,
    is_asleep: bool,
}

impl Worker {
    pub(super) fn start(mut command: Command) -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        ours.set_read_timeout(Some(LOOK_EVERY))?;

        let spawned = command.stdin(OwnedFd::from(theirs)).stdout(Stdio::null()).spawn();
        let child = spawned.map_err(|error| io::Error::other(format!("cannot start {command:?}: {error}")))?;
        Ok(Self { child, socket: BufReader::new(ours), cpu: Duration::ZERO })
    }

    /// Runs a seed. Returns how it has ended, and its CPU time.
    pub(super) fn run(&mut self, kind: Kind, seed: u64, patience: Duration) -> io::Result<(Ending, Duration)> {
        self.socket.get_mut().write_all(request(kind, seed).as_bytes())?;
        let (ending, cpu) = self.await_ending(patience)?;

        let used = cpu.saturating_sub(self.cpu);
        self.cpu = cpu;
        Ok((ending, used))
    }

    fn await_ending(&mut self, patience: Duration) -> io::Result<(Ending, Duration)> {
        let mut reply = Vec::new();
        let mut last_cpu = self.cpu;
        let mut slept = Duration::ZERO;

        while !self.read_reply(&mut reply)? {
            let Usage { cpu, is_asleep } = self.usage()?;
            slept = if is_asleep && cpu == last_cpu { slept + LOOK_EVERY } else { Duration::ZERO };
            last_cpu = cpu;

            if cpu.saturating_sub(self.cpu) >= patience {
                return Ok((Ending::Lost(format!("the seed has not ended after {patience:?} of CPU time")), cpu));
            }
            if slept >= patience {
                return Ok((Ending::Lost(format!("the seed has been blocked for {patience:?}")), cpu));
            }
        }

        if let Some(answer) = parse_reply(&String::from_utf8_lossy(&reply)) {
            return Ok(answer);
        }

        // The kernel forgets the usage once the process has been waited for.
        let cpu = self.usage()?.cpu;
        self.socket.get_ref().shutdown(std::net::Shutdown::Both)?;
        let status = self.child.wait()?;
        Ok((Ending::Lost(format!("the seed has ended its process with {status}")), cpu))
    }

    /// Reads for a moment. Returns whether the line is complete, or the worker has closed the socket.
    fn read_reply(&mut self, reply: &mut Vec<u8>) -> io::Result<bool> {
        match self.socket.read_until(b'\n', reply) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
            // The worker has not even read the request, so the seed is not to blame.
            Err(error) => Err(io::Error::other(format!("a worker has ended before its seed began: {error}"))),
        }
    }

    fn usage(&self) -> io::Result<Usage> {
        let path = format!("/proc/{}/stat", self.child.id());
        let text = std::fs::read_to_string(&path).map_err(|error| io::Error::other(format!("{path}: {error}")))?;
        parse_usage(&text).ok_or_else(|| io::Error::other(format!("{path} has an unknown format: {text}")))
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // Both calls fail only for a process that is gone.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

/// Reads `state`, `utime` and `stime` of proc_pid_stat(5). The name before them may contain spaces.
fn parse_usage(stat: &str) -> Option<Usage> {
    let fields: Vec<_> = stat.rsplit_once(") ")?.1.split(' ').collect();
    let user_ticks: u64 = fields.get(11)?.parse().ok()?;
    let system_ticks: u64 = fields.get(12)?.parse().ok()?;

    let cpu_ms = (user_ticks + system_ticks) * 1000 / rustix::param::clock_ticks_per_second();
    Some(Usage { cpu: Duration::from_millis(cpu_ms), is_asleep: fields[0] == "S" })
}
