//! The target's limits on the length of a request: `proto-max-bulk-len`, `proto-max-request-len` and `client-query-buffer-limit`.

use super::batch::STREAM_BYTES_MAX;
use super::target::Target;
use crate::restore::error::live::LiveError;
use client::Failure;
use client::listing::Address;
use client::tool::size;

/// The lowest value that any server accepts for either limit.
const LIMIT_MIN: usize = 1 << 20;

/// Lengths in bytes: the longest that a restore sends, or the longest that a server takes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lengths {
    pub argument: usize,
    pub request: usize,
}

/// The limits of a primary, unless it does not tell them.
fn limits_of(target: &mut Target, primary: &Address) -> Result<Option<Lengths>, LiveError> {
    let mut read = |option: &str| {
        let reply = target.ask(primary, |link| link.session.try_run("config|get", &[option.as_bytes()]))?;
        Ok::<_, LiveError>(reply.ok().and_then(|reply| client::reply::field(&reply, option).parse().ok()))
    };
    let limits = read("proto-max-bulk-len")?.zip(read("client-query-buffer-limit")?);
    Ok(limits.map(|(argument, request)| Lengths { argument, request }))
}

/// The longest request that a primary takes under `proto-max-request-len`, whose default depends on the primary's machine.
fn request_bytes_max(target: &mut Target, primary: &Address) -> Result<usize, LiveError> {
    let info = target.ask(primary, |link| link.session.info(&["clients"]))?;
    Ok(info.request_bytes_max().map_or(usize::MAX, |bytes| bytes as usize))
}

/// The memory of the largest stream whose payload all primaries take. It is half of their limits, because that memory
/// is an estimate.
pub fn stream_bytes_max(target: &mut Target) -> Result<usize, LiveError> {
    let mut bytes_max = STREAM_BYTES_MAX;
    for primary in target.primaries() {
        bytes_max = bytes_max.min(request_bytes_max(target, &primary.address)? / 2);
        if let Some(limits) = limits_of(target, &primary.address)? {
            bytes_max = bytes_max.min(limits.argument.min(limits.request) / 2);
        }
    }
    Ok(bytes_max)
}

impl Lengths {
    /// Checks that every primary takes such requests, since the slot of the longest may move.
    pub fn check(self, target: &mut Target) -> Result<(), LiveError> {
        if self.argument.max(self.request) <= LIMIT_MIN {
            return Ok(());
        }
        for primary in target.primaries() {
            let is_too_long = self.request > request_bytes_max(target, &primary.address)?;
            let too_low = match limits_of(target, &primary.address)? {
                _ if is_too_long => Some(("proto-max-request-len", self.request)),
                Some(limits) if self.argument > limits.argument => Some(("proto-max-bulk-len", self.argument)),
                Some(limits) if self.request > limits.request => Some(("client-query-buffer-limit", self.request)),
                Some(_) => None,
                None if self.is_taken_by(target, &primary.address)? => None,
                None => Some(("proto-max-bulk-len or client-query-buffer-limit", self.argument.max(self.request))),
            };
            if let Some((option, bytes)) = too_low {
                let what =
                    format!("a {option} of at least {bytes} bytes ({}), which the data needs", size(bytes as u64));
                return Err(LiveError::Lacks(primary.address, what));
            }
        }
        Ok(())
    }

    /// Sends a server that hides its limits a `PING` of these lengths. It has too many arguments, so a short error
    /// shows that it was read.
    fn is_taken_by(self, target: &mut Target, primary: &Address) -> Result<bool, LiveError> {
        let filler = vec![b'x'; self.argument];
        let rest = self.request.saturating_sub(self.argument);
        let mut args = vec![&filler[..], &filler[..rest % self.argument]];
        args.resize(2 + rest / self.argument, &filler);
        let is_taken = target.ask(primary, |link| match link.session.run("ping", &args) {
            Err(Failure::Refused(refusal)) => Ok(!refusal.text.contains("Protocol error")),
            Ok(_) => Ok(true),
            // A server closes the connection for a request that is too long.
            Err(_) => Ok(false),
        })?;
        if !is_taken {
            // If the server is gone instead, this fails, and the whole check is repeated.
            target.drop_link(primary);
            target.ask(primary, |link| link.session.info(&["server"]))?;
        }
        Ok(is_taken)
    }
}
