//! In a group, an application may switch keyspace events on, although it has no right to `CONFIG`.
//!
//! Traefik and Spring Session do that by themselves, and Traefik ignores a refusal. All applications share the option, so
//! `CONFIG SET` only adds classes for such a user.

use super::Core;
use crate::clients::Kept;
use crate::table::request::Request;
use acl::User;
use spec::Flags;

/// The option's name.
pub const EVENTS_OPTION: &str = "notify-keyspace-events";

impl Core {
    /// Whether this request reads or sets only that option, and its user could make use of all events.
    #[cold]
    pub(super) fn is_request_for_events(&self, user: &User, request: &Request) -> bool {
        let args = request.args;
        // The shortest form of such a command names one option.
        let is_shortest = args.len() == request.command.spec.arity.unsigned_abs() as usize;
        let is_alone = request.command.flags.has(Flags::NAMES_OPTIONS) && is_shortest;
        let names_option = is_alone && args[2].eq_ignore_ascii_case(EVENTS_OPTION.as_bytes());
        names_option && self.config.group.is_set() && self.may_hear_all_events(user)
    }

    /// Events show the names of all keys in the user's databases, so they must be no news to the user.
    fn may_hear_all_events(&self, user: &User) -> bool {
        let subscription = Kept::of_words([&b"psubscribe"[..], b"*"].into_iter());
        let args = subscription.args();
        let may_hear = |command| user.may_read_all_keys(&Request::new(command, &args).for_acl(0, 1));
        self.table.resolve(&args).is_ok_and(may_hear)
    }

    /// Whether the running client has got to `CONFIG SET` only by that exception.
    pub fn may_only_add_events(&self) -> bool {
        !self.may_run(&["config", "set", "maxmemory", "0"])
    }
}
