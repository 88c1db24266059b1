//! `quorum-commit-messages`: a message is committed like a write, so that a subscriber can resume from the stream of the
//! next primary. Comments cite the rules of `docs/developers/relay-protocol.md`.

use crate::engine::Engine;
use crate::table::Command;
use relay::HELLO_CHANNEL;
use resp::Args;

/// What a primary remembers of its messages until it loses its role.
#[derive(Debug, Default)]
pub(crate) struct MessageLog {
    /// A link relies on committed messages, whatever becomes of the option.
    is_promised: bool,
    /// A message has been answered without its commit.
    has_uncommitted: bool,
}

impl MessageLog {
    pub fn promise(&mut self) {
        self.is_promised = true;
    }

    pub fn note_uncommitted(&mut self) {
        self.has_uncommitted = true;
    }
}

impl Engine {
    /// Rule 35: whether messages are committed now.
    #[inline]
    pub fn commits_messages(&self) -> bool {
        self.message_log.is_promised || self.is_told_to_commit_messages()
    }

    #[inline]
    fn is_told_to_commit_messages(&self) -> bool {
        self.config.quorum_commit_messages && self.status.leads_quorum && !self.is_cluster()
    }

    /// Whether a new link can rely on committed messages. A replay finds a message only under its command's usual name.
    pub fn can_promise_messages(&self) -> bool {
        let has_usual_name = |name: &[u8]| !self.renamed.contains_key(name);
        self.is_told_to_commit_messages()
            && !self.store.propagation.has_deferred_messages()
            && [&b"publish"[..], b"spublish"].into_iter().all(has_usual_name)
    }

    /// Whether this server has answered a message without its commit since it became the primary.
    pub fn has_uncommitted_messages(&self) -> bool {
        self.message_log.has_uncommitted
    }

    /// Whether the running client's request publishes a message that is committed.
    #[inline]
    pub(crate) fn is_committed_message(&self, command: &Command, args: &Args) -> bool {
        command.spec.publishes() && self.commits_message_on(&args[1])
    }

    /// Sentinels must find each other while nothing commits. A receipt must never be ahead of its commit, though.
    #[inline]
    pub(crate) fn commits_message_on(&self, channel: &[u8]) -> bool {
        self.commits_messages()
            && (channel != HELLO_CHANNEL || self.clients.caller().is_some_and(|client| client.has_receipts()))
    }

    /// The end of the stream, if that has all messages which the clients of this primary have got.
    #[inline]
    pub fn end_of_messages(&self) -> Option<u64> {
        let is_whole =
            !self.store.is_replica && !self.store.propagation.is_in_transaction() && !self.script_suspended();
        is_whole.then_some(self.store.propagation.end_offset)
    }

    /// Rule 40: the running client is a link that has just begun, and gets the messages that it has missed.
    pub fn deliver_replay(&mut self, replay: &[u8]) {
        if !replay.is_empty() {
            self.out.raw(replay);
            self.client().has_new_message = true;
            self.clients.note_output(self.clients.current);
        }
    }
}
