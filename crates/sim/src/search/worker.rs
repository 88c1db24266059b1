//! A worker process, and the lines on its socket.
//!
//! A request is `KIND SEED`. The reply is `CPU holds TRACE` or `CPU fails TEXT`, where `CPU` is all that the process
//! has used, in microseconds.

use super::Ending;
use crate::kinds::Kind;
use rustix::process::{Resource, Signal, getrlimit, set_parent_process_death_signal, setrlimit};
use rustix::time::{ClockId, clock_gettime};
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// A seed that allocates without end must abort its worker before the machine runs out of memory.
const MEMORY_BYTES_MAX: u64 = 4 << 30;

/// Runs the seeds that the search asks for. Standard input must be a socket to the search.
///
/// # Errors
/// The socket fails, or a request names none of these kinds.
pub fn serve(kinds: &[Kind]) -> io::Result<()> {
    // An endless seed would never notice that the socket has closed.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    limit_memory()?;

    let mut socket = &UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    for request in BufReader::new(socket).lines() {
        let request = request?;
        let Some((kind, seed)) = parse_request(kinds, &request) else {
            return Err(io::Error::other(format!("the request '{request}' is not a kind and a seed")));
        };

        let ending = match kind.check(seed) {
            Ok(trace) => format!("holds {trace}"),
            Err(violation) => format!("fails {}", violation.to_string().replace('\n', " ")),
        };
        let cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).map_err(io::Error::other)?;
        socket.write_all(format!("{} {ending}\n", cpu.as_micros()).as_bytes())?;
    }
    Ok(())
}

fn limit_memory() -> io::Result<()> {
    let mut limit = getrlimit(Resource::Data);
    limit.current = Some(limit.current.unwrap_or(u64::MAX).min(MEMORY_BYTES_MAX));
    Ok(setrlimit(Resource::Data, limit)?)
}

pub(super) fn request(kind: Kind, seed: u64) -> String {
    format!("{} {seed}\n", kind.name)
}

fn parse_request(kinds: &[Kind], line: &str) -> Option<(Kind, u64)> {
    let (name, seed) = line.split_once(' ')?;
    let kind = kinds.iter().find(|kind| kind.name == name)?;
    Some((*kind, seed.parse().ok()?))
}

/// How the seed has ended, and the worker's CPU time so far.
pub(super) fn parse_reply(line: &str) -> Option<(Ending, Duration)> {
    let (cpu, rest) = line.strip_suffix('\n')?.split_once(' ')?;
    let ending = match rest.split_once(' ')? {
        ("holds", trace) => Ending::Holds(trace.parse().ok()?),
        ("fails", what) => Ending::Fails(what.to_owned()),
        _ => return None,
    };
    Some((ending, Duration::from_micros(cpu.parse().ok()?)))
}
