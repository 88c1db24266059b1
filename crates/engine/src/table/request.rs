//! A request whose command is known, and what has been found out about it.
//!
//! ```text
//!   bytes ─► Args ─► the command, when they are parsed ─► prefetching: the first key, the end of a container
//!                       └─► Request, when it runs ─► rights, tracking, COMMAND GETKEYS: all keys
//! ```
//! Nobody else looks for the keys of a request. Most requests are never asked for them, so who asks first has them worked out.

use crate::table::Command;
use resp::Args;
use spec::request_keys::{KeyCache, KeyUse};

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
        self.keys.get(self.command.spec, self.args)
    }

    /// The request as the ACL checks it.
    #[inline]
    pub fn for_acl(&self) -> acl::Request<'_> {
        acl::Request { spec: self.command.spec, args: self.args, keys: &self.keys }
    }
}
