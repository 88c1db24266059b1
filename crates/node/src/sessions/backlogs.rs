//! A member's logs, as the searches of `relay` read them.

use relay::Backlog;
use repl::Log;

/// The part of a log that is in memory.
pub struct InMemory<'a>(pub &'a Log);

impl Backlog for InMemory<'_> {
    fn end(&self) -> u64 {
        self.0.end()
    }

    fn boundary_before(&self, offset: u64) -> Option<u64> {
        self.0.boundary_before(offset)
    }

    fn read(&self, offset: u64) -> &[u8] {
        read(self.0, offset)
    }
}

/// The backlog that a winner has found, while it keeps that, continued by its own log.
pub struct Joined<'a> {
    pub inherited: Option<&'a Log>,
    pub own: &'a Log,
}

impl Backlog for Joined<'_> {
    fn end(&self) -> u64 {
        self.own.end()
    }

    fn boundary_before(&self, offset: u64) -> Option<u64> {
        self.own.boundary_before(offset).or_else(|| self.inherited?.boundary_before(offset))
    }

    fn read(&self, offset: u64) -> &[u8] {
        read(self.inherited.filter(|inherited| offset < inherited.end()).unwrap_or(self.own), offset)
    }
}

fn read(log: &Log, offset: u64) -> &[u8] {
    if (log.first_in_memory()..log.end()).contains(&offset) { log.read(offset) } else { &[] }
}
