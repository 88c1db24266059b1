//! What [`Sessions`](super::Sessions) asks of its server. No method here decides anything.

use member::Member;
use relay::{Owner, RestoreError, SessionToken, Sha, State, Subscription, Tag};
use resp::{Args, Out};

/// Who brings a session.
#[derive(Clone, Copy, Debug)]
pub enum Bringer {
    /// A server.
    Server {
        /// The server is believed when it says that a certificate names the user.
        may_vouch: bool,
    },
    /// `rekindle proxy`, with the tag of the session's last link.
    Proxy(Option<Tag>),
}

impl Bringer {
    /// Whether the bringer is believed when it says that a certificate names the user.
    pub fn may_vouch(self) -> bool {
        matches!(self, Self::Server { may_vouch: true })
    }
}

/// Why the login of a proxy's session has not worked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginFailure {
    /// The password is wrong.
    Refused,
    /// The password is wrong, and the engine sends the refusal after `auth-failure-delay`.
    Delayed,
}

/// Runs a read again, and returns its reply. `None` if the request is no read, or is not allowed.
pub type Reader<'a> = dyn FnMut(&Args) -> Option<Out> + 'a;

/// The server's clients, users and scripts. The *caller* is the client whose request is running.
pub trait Engine {
    /// Names a connection from a relay.
    type Link: Copy;
    /// Names a socket, which may be a trunk.
    type Socket: Copy + Ord;

    /// The member.
    fn member(&self) -> &Member;

    /// Moves all pending changes of the data into the member's log.
    fn catch_up(&mut self);

    /// This server's `group-name`, if that excludes a relay with this name.
    fn name_that_excludes(&self, name: &str) -> Option<String>;

    /// The options that concern sessions.
    fn options(&self) -> Options;

    /// The time of day, in Unix milliseconds.
    fn unix_ms(&self) -> i64;

    /// Rule 35: whether this server commits each message from now on, and all earlier ones are in the stream.
    fn commits_messages(&self) -> bool;

    /// Whether this server has published a message without committing it since it became the primary.
    fn has_uncommitted_messages(&self) -> bool;

    /// For how long keyspace events have been off. That is `i64::MAX` if they have been off since the start.
    fn events_off_ms(&self) -> i64;

    /// A tag from the system's random source.
    fn new_tag(&mut self) -> Tag;

    /// Whether a script is in the middle of its work.
    fn is_script_suspended(&self) -> bool;

    /// Whether this script is cached.
    fn has_script(&self, sha: &Sha) -> bool;

    /// Rule 42: whether the command of the stream with this name and this first argument is known, and changes no key but
    /// those among its arguments.
    fn names_keys(&self, name: &[u8], first_argument: &[u8]) -> bool;

    /// Whether protected mode refuses a client at this address.
    fn is_protected_from(&self, address: &str) -> bool;

    /// Rule 40: a counter that rises with each change of users that the replication stream has no record of.
    fn unshared_user_changes(&self) -> u64;

    // Links.

    /// The link with this tag, if that is open.
    fn link_with(&self, tag: Tag) -> Option<Self::Link>;

    /// The first `count` links that have a tag, in the order of the tags. With a `cursor` they begin after that tag.
    fn links_after(&self, cursor: Option<Tag>, count: usize) -> Vec<(Tag, Self::Link)>;

    /// The bytes that a link has brought so far, or `None` if the link is closed.
    fn received_by(&self, link: Self::Link) -> Option<u64>;

    /// The bytes of a link's output that the kernel has not taken yet. A closed link has none.
    fn unsent_by(&self, link: Self::Link) -> usize;

    /// The bytes that a replica's replication link has brought so far, if that link was opened by `opened_ms`.
    fn received_by_replica(&self, replica: repl::ReplicaId, opened_ms: i64) -> Option<u64>;

    /// Closes a link. It runs no further request, and its blocked command gets no element.
    fn close(&mut self, link: Self::Link);

    /// Takes the client ID away from a link that was just closed, so that the session's next link can have it.
    fn free_id(&mut self, link: Self::Link);

    /// While a link is unheard, it runs no request, and its blocked command gets no element.
    fn set_unheard(&mut self, link: Self::Link, is_unheard: bool);

    // Sockets. These are asked only at the end of a round.

    /// The socket that carries a link: its trunk, or its own.
    fn carrier_of(&self, link: Self::Link) -> Option<Self::Socket>;

    /// What a socket shows of its peer, or `None` if it is closed.
    fn signs_of(&self, socket: Self::Socket) -> Option<Signs>;

    // The caller.

    /// The caller's connection.
    fn caller(&self) -> Self::Link;

    /// The IP address that the caller has connected from.
    fn caller_host(&self) -> String;

    /// Whether the caller may point this server at another primary.
    fn may_replace_primary(&self) -> bool;

    /// Whether the caller may change users.
    fn may_change_users(&self) -> bool;

    /// Rule 40: whether this record of shared users and options changes the caller's user.
    fn changes_callers_user(&self, record: &[u8]) -> bool;

    /// Rule 40: whether the caller's rights come from this server's files, and do not let it read the whole stream anyway.
    fn has_rights_from_own_files(&self) -> bool;

    /// Whether this link is logged in as the caller's user.
    fn has_callers_user(&self, link: Self::Link) -> bool;

    /// Whose receipts a link with this tag gets while it is the caller's user.
    fn owner(&self, tag: Tag) -> Owner;

    /// Makes the caller the user of a proxy's session. A wrong password is logged and delayed as in `AUTH`.
    ///
    /// # Errors
    /// If the password is wrong.
    fn log_in_proxied(&mut self, state: &State) -> Result<(), LoginFailure>;

    /// Rule 18: checks that the caller could have set this session up over a connection of its own.
    ///
    /// # Errors
    /// If its user lacks a right.
    fn check_rights(&self, state: &State, token: &SessionToken) -> Result<(), RestoreError>;

    /// Rule 18: removes from a proxy's session what nobody may claim, such as an ID that is in use.
    fn strip_claims(&self, state: &mut State, token: &mut SessionToken);

    /// Makes the caller the user of a session with this state.
    ///
    /// # Errors
    /// If the session's login or its database is not valid here.
    fn log_in(&mut self, state: &State, bringer: Bringer) -> Result<(), RestoreError>;

    /// Runs `call` with the member, and with a reader that has the caller's rights and this state.
    fn with_reader<T>(&mut self, state: &State, call: impl FnOnce(&Member, &mut Reader) -> T) -> T;

    /// A subscriber has come from this server's predecessor. Returns whether it has missed no message.
    fn admit_subscriber(&mut self, id: u64, subscriptions: &[Subscription], bringer: Bringer) -> bool;

    /// Makes the caller the session with this state and this token. Without an `address` the caller keeps its own.
    /// The state has watched keys only if the stream has spared them.
    ///
    /// # Errors
    /// If the session does not fit this server. The caller may have lost its login then.
    fn restore(
        &mut self,
        session: (State, &SessionToken),
        address: Option<String>,
        by: Bringer,
    ) -> Result<(), RestoreError>;
}

/// The options that concern a primary's sessions.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// `primary-port-receipts`.
    pub writes_receipts: bool,
    /// `primary-port-timeout`: a relay asks about a lost link within this time.
    pub timeout_ms: i64,
    /// `repl-backlog-size`.
    pub backlog_bytes: u64,
}

/// What a socket shows of the proxy at its other end.
#[derive(Clone, Copy, Debug)]
pub struct Signs {
    /// The socket is a trunk.
    pub is_trunk: bool,
    /// All bytes that the proxy has sent over it.
    pub received_bytes: u64,
    /// The proxy has sent a heartbeat over it, so it will send more.
    pub has_heartbeats: bool,
    /// The proxy's kernel has acknowledged all that was sent, or some of that within the last half second.
    pub is_acknowledged: bool,
}
