//! A request whose command is known, and what has been found out about it.
//!
//! ```text
//!   bytes ─► Args ─► the command, when they are parsed ─► prefetching: the first key, the end of a container
//!                       └─► Request, when it runs ─► rights, tracking, COMMAND GETKEYS: all keys
//! ```
//! Nobody else looks for the keys of a request. Most requests are never asked for them, so who asks first has them worked out.

use crate::table::Command;
use resp::Args;
use resp::Span;
use spec::request_keys::{KeyCache, KeyUse};
use spec::{Flags, NoKeys};

/// A request whose command has been looked up.
#[derive(Debug)]
pub struct Request<'a> {
    /// What it names.
    pub command: &'static Command,
    /// Its words.
    pub args: &'a Args<'a>,
    keys: KeyCache,
}

impl<'a> Request<'a> {
    /// A request for this command, which takes so many arguments.
    #[inline]
    pub fn new(command: &'static Command, args: &'a Args<'a>) -> Self {
        Self { command, args, keys: KeyCache::default() }
    }

    /// The keys that it uses, and what it does with each. Where the arguments make no sense there are none.
    pub fn keys(&self) -> &[KeyUse] {
        self.try_keys().unwrap_or_default()
    }

    /// Like [`Request::keys`], but tells a malformed request from one without keys.
    ///
    /// # Errors
    /// The arguments are malformed.
    pub fn try_keys(&self) -> Result<&[KeyUse], NoKeys> {
        self.keys.get(self.command.spec, self.args)
    }

    /// The request as the ACL checks it, if it runs in the database `db` of a server that has `db_count`.
    #[inline]
    pub fn for_acl(&self, db: usize, db_count: usize) -> acl::Request<'_> {
        acl::Request { spec: self.command.spec, args: self.args, keys: &self.keys, db, db_count }
    }
}

/// A request kept beyond its buffer: queued by MULTI, or waiting in a blocking command.
#[derive(Clone, Debug)]
pub struct Kept {
    bytes: Box<[u8]>,
    spans: Box<[Span]>,
}

impl Kept {
    /// Copies a request.
    pub fn new(args: &Args) -> Self {
        Self { bytes: args.raw().into(), spans: args.spans().into() }
    }

    /// The request of these words.
    pub fn of_words<'a>(words: impl ExactSizeIterator<Item = &'a [u8]>) -> Self {
        let (mut bytes, mut spans) = (Vec::new(), Vec::new());
        resp::encode_command(&mut bytes, words);
        let limits = resp::Limits::NONE;
        resp::RequestParser::default().parse(&bytes, limits, &mut spans).expect("it was just encoded");
        Self { bytes: bytes.into(), spans: spans.into() }
    }

    /// The request as it was.
    pub fn args(&self) -> Args<'_> {
        Args::new(&self.bytes, &self.spans)
    }

    /// Bytes that it takes.
    pub fn memory_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&*self.spans) + size_of::<Self>()
    }
}

/// What a request wants to do: the flags of its command, or those of several commands that run as one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestFlags {
    /// Flags that at least one of the commands has.
    pub any: Flags,
    /// Flags that all of them have.
    pub all: Flags,
}

impl Default for RequestFlags {
    /// No command at all.
    fn default() -> Self {
        Self { any: Flags(0), all: Flags(u64::MAX) }
    }
}

impl RequestFlags {
    /// One command.
    pub fn of(flags: Flags) -> Self {
        Self { any: flags, all: flags }
    }

    /// These commands and others.
    pub fn and(self, others: Self) -> Self {
        Self { any: Flags(self.any.0 | others.any.0), all: Flags(self.all.0 & others.all.0) }
    }
}
