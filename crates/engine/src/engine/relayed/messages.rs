//! `quorum-commit-messages`: a message is committed like a write, so that a subscriber can resume from the stream of the
//! next primary. Comments cite the rules of `docs/developers/relay-protocol.md`.

use super::Relayed;
use crate::engine::core::Core;
use crate::engine::sharing::Sharing;
use crate::table::Command;
use relay::HELLO_CHANNEL;
use resp::Args;
use shared::{Key, Kind, Record};

/// What a primary remembers of its messages until it loses its role.
#[derive(Debug, Default)]
pub(super) struct MessageLog {
    /// A link relies on committed messages, whatever becomes of the option.
    is_promised: bool,
    /// A message has been answered without its commit.
    has_uncommitted: bool,
}

impl MessageLog {
    pub fn promise(&mut self) {
        self.is_promised = true;
    }
}

impl Relayed {
    /// Rule 35: whether messages are committed now.
    #[inline]
    pub fn commits_messages(&self, core: &Core) -> bool {
        self.messages.is_promised || core.is_told_to_commit_messages()
    }

    /// Whether this server has answered a message without its commit since it became the primary.
    pub fn has_uncommitted_messages(&self) -> bool {
        self.messages.has_uncommitted
    }

    /// A message is answered without its commit.
    pub(crate) fn note_uncommitted_message(&mut self) {
        self.messages.has_uncommitted = true;
    }

    /// This server has lost the role of primary.
    pub(crate) fn forget_messages(&mut self) {
        self.messages = MessageLog::default();
    }

    /// Whether the running client's request publishes a message that is committed.
    #[inline]
    pub(crate) fn is_committed_message(&self, core: &Core, command: &Command, args: &Args) -> bool {
        command.spec.publishes() && self.commits_message_on(core, &args[1])
    }

    /// Sentinels must find each other while nothing commits. A receipt must never be ahead of its commit, though.
    #[inline]
    pub(crate) fn commits_message_on(&self, core: &Core, channel: &[u8]) -> bool {
        self.commits_messages(core)
            && (channel != HELLO_CHANNEL || core.clients.caller().is_some_and(|client| client.has_receipts()))
    }

    /// Says whether messages may wait for the next write before they enter the stream (rule 64).
    #[inline]
    pub fn allow_deferred_messages(&self, core: &mut Core, is_allowed: bool) {
        let is_allowed = is_allowed && !self.commits_messages(core);
        core.allow_deferring(is_allowed);
    }
}

/// Whether a new link can rely on committed messages. A replay finds a message only under its command's usual name.
pub fn can_promise_messages(core: &Core) -> bool {
    let has_usual_name = |name: &[u8]| !core.renamed.contains_key(name);
    core.is_told_to_commit_messages()
        && !core.store.propagation.has_deferred_messages()
        && [&b"publish"[..], b"spublish"].into_iter().all(has_usual_name)
}

/// The end of the stream, if that has all messages which the clients of this primary have got.
#[inline]
pub fn end_of_messages(core: &Core) -> Option<u64> {
    let is_whole = !core.store.is_replica && !core.store.propagation.is_in_transaction() && !core.script_suspended();
    is_whole.then_some(core.store.propagation.end_offset)
}

/// Rule 40: whether a record of shared users and options changes the running client's user. One that cannot be read may do so.
pub fn changes_callers_user(core: &Core, record: &[u8]) -> bool {
    let Ok(record) = Record::parse(record) else { return true };
    let key = Key::new(Kind::User, core.acl.users.name(core.clients.client().user));

    record.is_whole || record.entries.iter().any(|entry| entry.key == key)
}

/// Rule 40: whether the running client's rights come from this server's files, and do not let it read the whole stream anyway.
pub fn has_rights_from_own_files(core: &Core, sharing: &Sharing) -> bool {
    let name = core.acl.users.name(core.clients.client().user);
    !sharing.is_group_user(name) && !core.may_run(&["psync", "?", "-1"])
}

/// Rule 40: the running client is a link that has just begun, and gets the messages that it has missed.
pub fn deliver_replay(core: &mut Core, replay: &[u8]) {
    if !replay.is_empty() {
        core.out.raw(replay);
        core.client().has_new_message = true;
        core.clients.note_output(core.clients.current);
    }
}
