//! What the engine knows of one connection: who it is, what it has asked for, and what is to be sent to it.

use crate::clients::names::Watches;
use crate::clients::pubsub::Subscriptions;
use crate::clients::tracking::Interest;
use crate::clients::transaction::Queue;
use acl::UserId;
use resp::Out;

/// Facts of a client that change how its commands are treated; see [`Client::flags`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct ClientFlags(u64);

macro_rules! client_flags {
    ($($(#[$doc:meta])* $name:ident = $bit:literal;)*) => {
        impl ClientFlags {
            $($(#[$doc])* pub const $name: Self = Self(1 << $bit);)*
        }
    };
}

client_flags! {
    /// It is inside MULTI: commands are queued.
    MULTI = 0;
    /// A watched key was changed: EXEC will fail.
    DIRTY_CAS = 1;
    /// A queued command was refused: EXEC will fail.
    DIRTY_EXEC = 2;
    /// It waits in a blocking command.
    BLOCKED = 3;
    /// It has subscriptions.
    PUBSUB = 4;
    /// It gets a copy of every command (MONITOR).
    MONITOR = 5;
    /// It is a replica of ours: it asked for the replication stream.
    REPLICA = 6;
    /// It is our primary's link: its commands are the replication stream.
    PRIMARY = 7;
    /// It is closed when its replies have been sent.
    CLOSE_AFTER_REPLY = 8;
    /// CLIENT REPLY OFF.
    REPLY_OFF = 9;
    /// CLIENT REPLY SKIP: the reply of the running command is dropped.
    REPLY_SKIP = 10;
    /// CLIENT REPLY SKIP was just asked for: the next command's reply is dropped.
    REPLY_SKIP_NEXT = 11;
    /// CLIENT NO-EVICT.
    NO_EVICT = 12;
    /// CLIENT NO-TOUCH: its reads do not count as accesses.
    NO_TOUCH = 13;
    /// It came over a Unix socket.
    UNIX = 14;
    /// It is being closed; nothing more is run for it.
    CLOSING = 15;
    /// It has been put off by CLIENT PAUSE.
    POSTPONED = 16;
    /// READONLY: a replica answers its reads, although it could be sent to the primary.
    READONLY = 17;
    /// It is told when what it has read changes (CLIENT TRACKING).
    TRACKING = 18;
    /// Its user may not do everything: each request is looked at.
    LIMITED = 19;
    /// It is a sentinel that has introduced itself.
    SENTINEL = 20;
    /// SCRIPT DEBUG: its next script is debugged.
    DEBUGS = 21;
    /// Its script is debugged on the data itself, and not on a copy.
    DEBUGS_DATA = 22;
    /// It debugs a script: its requests are for the debugger.
    DEBUGGING = 23;
    /// CLIENT CAPA REDIRECT: where we are a replica it wants to hear of the primary.
    REDIRECTED = 24;
    /// It belongs to another member of our commit quorum.
    VOTER = 25;
    /// Its connection is encrypted.
    TLS = 26;
    /// ASKING came before the running command or transaction: a slot that is being imported serves it.
    ASKING = 27;
    /// ASKING is the running command.
    ASKING_NEXT = 28;
    /// It has come through `primary-port`, here or on a replica.
    SESSION = 29;
    /// It is a session that is leaving for the primary, and runs nothing more here.
    MOVING = 30;
    /// It is the stream of a slot import.
    IMPORT = 31;
    /// It is a link of a proxy that has fallen silent. It runs no request, and its blocked command gets no element.
    UNHEARD = 32;
    /// Its user has been deleted. It has no rights at all, although `user` names the default user until it is closed.
    ORPHANED = 33;
    /// Protected mode has admitted it only so that it can log in. It is never the default user without a password.
    MUST_LOG_IN = 34;
}

impl ClientFlags {
    /// Flags that take a command off the short way through dispatch.
    pub const SPECIAL: Self = Self(
        Self::MULTI.0
            | Self::BLOCKED.0
            | Self::PUBSUB.0
            | Self::MONITOR.0
            | Self::REPLICA.0
            | Self::PRIMARY.0
            | Self::REPLY_OFF.0
            | Self::REPLY_SKIP.0
            | Self::REPLY_SKIP_NEXT.0
            | Self::NO_TOUCH.0
            | Self::TRACKING.0
            | Self::LIMITED.0
            | Self::DEBUGS.0
            | Self::DEBUGGING.0
            | Self::REDIRECTED.0
            | Self::ASKING.0
            | Self::ASKING_NEXT.0
            | Self::IMPORT.0
            | Self::MOVING.0
            | Self::UNHEARD.0
            | Self::CLOSING.0
            | Self::CLOSE_AFTER_REPLY.0,
    );

    /// Whether any flag of `other` is set.
    #[inline]
    pub fn any(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Sets or clears the flags of `other`.
    #[inline]
    pub fn set(&mut self, other: Self, on: bool) {
        if on { self.0 |= other.0 } else { self.0 &= !other.0 }
    }

    /// A request is over: what it has asked for the next one applies now. ASKING lasts for a whole transaction.
    pub(crate) fn end_request(&mut self) {
        self.set(Self::REPLY_SKIP, self.any(Self::REPLY_SKIP_NEXT));
        if !self.any(Self::MULTI) {
            self.set(Self::ASKING, self.any(Self::ASKING_NEXT));
        }
        self.set(Self::REPLY_SKIP_NEXT | Self::ASKING_NEXT, false);
    }
}

impl core::ops::BitOr for ClientFlags {
    type Output = Self;
    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// Whether a client reads the replies that are being sent to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Intake {
    /// It has read none, and none of its requests waits for that.
    #[default]
    Idle,
    /// It has read some.
    Reading,
    /// It has read none since this time, and so holds its own requests back.
    Clogged(i64),
}

/// Where the bytes of a connection stand; kept up by the server for `CLIENT LIST` and limits.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    /// Bytes waiting in the query buffer; of an unfinished request, from the unfinished argument on.
    pub query_bytes: usize,
    /// Bytes of an unfinished request's finished arguments.
    pub argument_bytes: usize,
    /// The query buffer's capacity, with the memory of the values that are received apart from it.
    pub query_capacity: usize,
    /// The memory of those values.
    pub values_capacity: usize,
    /// Bytes handed to the socket and not sent yet.
    pub sending_bytes: usize,
    /// How many of these are strings that are shared with the data.
    pub sending_shared_bytes: usize,
    /// The capacity of the buffer that holds the others.
    pub sending_capacity: usize,
    /// Bytes that waited behind an unfinished send at the end of the last round.
    pub backed_up_bytes: usize,
    /// What it has done about a long send between the server's last two checks.
    pub intake: Intake,
    /// The capacity of the buffer kept for the next send.
    pub spare_bytes: usize,
    /// All bytes received.
    pub received_bytes: u64,
    /// All bytes sent.
    pub sent_bytes: u64,
    /// Commands run.
    pub commands: u64,
}

impl Traffic {
    /// A value of `len` bytes that was received apart from the query buffer is input no longer.
    pub(crate) fn forget_value(&mut self, len: usize, allocated: usize) {
        let allocated = allocated.min(self.values_capacity);
        self.query_bytes = self.query_bytes.saturating_sub(len);
        self.query_capacity -= allocated;
        self.values_capacity -= allocated;
    }
}

/// So much a client may always leave unread, as in Redis, which keeps the first replies in a buffer of this size: the
/// smallest limit still lets small replies through.
pub const OUTPUT_LIMIT_BYTES_MIN: usize = 16 << 10;

/// The class that output limits and `CLIENT KILL TYPE` go by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// An ordinary client.
    Normal,
    /// A replica.
    Replica,
    /// A client with subscriptions.
    PubSub,
    /// The link to our primary.
    Primary,
}

/// One connection.
#[derive(Debug)]
pub struct Client {
    /// Unique for the life of the process; rises with each connection. Sessions have a range of their own, and keep their IDs when they move.
    pub id: u64,
    /// The peer, `ip:port` or `path:0`.
    pub addr: String,
    /// Our end of it.
    pub laddr: String,
    /// The socket's descriptor, for `CLIENT LIST`; -1 where there is none.
    pub fd: i32,
    /// `CLIENT SETNAME`.
    pub name: Box<[u8]>,
    /// `CLIENT SETINFO LIB-NAME`.
    pub lib_name: Box<[u8]>,
    /// `CLIENT SETINFO LIB-VER`.
    pub lib_version: Box<[u8]>,
    /// The selected database.
    pub db: usize,
    /// The turn that its last `ASKING` has taken.
    pub turn: Option<base::turns::Turn>,
    /// State that changes how commands are treated.
    pub flags: ClientFlags,
    /// It has given a password, or needed none when it connected.
    pub logged_in: bool,
    /// Whether it may run commands that need authentication: it is logged in, or nobody needs to be.
    pub authenticated: bool,
    /// Whose rights it has.
    pub user: UserId,
    /// The hash of the password with which it has logged in.
    pub(crate) password_hash: Option<acl::PasswordHash>,
    /// When it has logged in, in Unix milliseconds.
    pub(crate) login_ms: i64,
    /// It has sent `SHARED FORCE`, and no change of users since.
    pub(crate) forces_change: bool,
    /// Replies waiting to be sent.
    pub out: Out,
    /// Whoever takes `out` sends shared strings too, so long values need not be copied into it.
    pub takes_shared: bool,
    /// Commands queued by MULTI.
    pub queued: Queue,
    /// Keys watched.
    pub watched: Watches,
    /// What it is subscribed to.
    pub subscriptions: Subscriptions,
    /// What it tracks; there while it has the flag `TRACKING`.
    pub tracking: Option<Box<Interest>>,
    /// When it connected, milliseconds on the steady clock.
    pub created_ms: i64,
    /// When it last sent a command, milliseconds on the steady clock.
    pub active_ms: i64,
    /// Its last command, an index into the command table.
    pub last_command: Option<u16>,
    /// The end of the replication stream after its last write, for WAIT.
    pub write_offset: u64,
    /// Byte counts of its connection.
    pub traffic: Traffic,
    /// When its output first passed the soft limit, milliseconds on the steady clock.
    pub soft_limit_since_ms: Option<i64>,
    /// What it takes of the memory of clients, where that is limited.
    pub counted_bytes: usize,
    /// What it takes of the budget of all clients.
    pub waiting: crate::clients::budget::Waiting,
    /// What `maxmemory` leaves out of its buffers.
    pub transit: crate::clients::transit::Share,
    /// Whether the server has been told that `out` holds something.
    pub in_dirty_list: bool,
    /// It has got a message, which can tell of another client's write. The server resets this for its commit gate.
    pub has_new_message: bool,
    /// What a proxy says of itself, if this is the connection on which it asks for the primary.
    pub proxy: Option<Box<relay::proxy::Profile>>,
    /// What moves with a client of `primary-port`.
    pub(crate) session: Option<Box<crate::clients::sessions::Session>>,
}

impl Client {
    /// The peer's address without its port.
    pub fn ip(&self) -> &str {
        base::host::ip_of(&self.addr)
    }

    /// Whether the client may be told that this key has changed.
    pub(crate) fn may_hear_of(&self, users: &acl::Users, db: usize, key: &[u8]) -> bool {
        !self.flags.any(ClientFlags::LIMITED) || users.get(self.user).may_hear_of(db, key)
    }

    /// The class that limits and filters go by.
    pub fn class(&self) -> Class {
        if self.flags.any(ClientFlags::PRIMARY) {
            Class::Primary
        } else if self.flags.any(ClientFlags::REPLICA) && !self.flags.any(ClientFlags::MONITOR) {
            Class::Replica
        } else if self.flags.any(ClientFlags::PUBSUB) {
            Class::PubSub
        } else {
            Class::Normal
        }
    }

    /// The hash of the password with which it has logged in, if it has given one.
    pub fn password_hash(&self) -> Option<acl::PasswordHash> {
        self.password_hash
    }

    /// Whether it is connected over IPv6.
    pub fn is_ipv6(&self) -> bool {
        self.addr.starts_with('[')
    }

    /// Whether it is a sentinel. Those of other products show that only by the name that they give their connections.
    pub fn is_sentinel(&self) -> bool {
        self.flags.any(ClientFlags::SENTINEL) || self.name.starts_with(b"sentinel-")
    }

    /// Bytes of the buffers of a send that is under way and of the next one.
    pub fn send_buffers(&self) -> usize {
        self.traffic.sending_capacity + self.traffic.spare_bytes
    }

    /// Bytes of memory that waiting replies take.
    pub fn output_bytes(&self) -> usize {
        self.out.len() + self.traffic.sending_bytes
    }

    pub(super) fn new(id: u64, addr: String, laddr: String, fd: i32, now_ms: i64) -> Self {
        Self {
            id,
            addr,
            laddr,
            fd,
            name: Box::default(),
            lib_name: Box::default(),
            lib_version: Box::default(),
            turn: None,
            db: 0,
            flags: ClientFlags::default(),
            logged_in: true,
            authenticated: true,
            user: UserId::DEFAULT,
            password_hash: None,
            login_ms: 0,
            forces_change: false,
            out: Out::default(),
            takes_shared: false,
            queued: Queue::default(),
            watched: Watches::default(),
            subscriptions: Subscriptions::default(),
            tracking: None,
            created_ms: now_ms,
            active_ms: now_ms,
            last_command: None,
            write_offset: 0,
            traffic: Traffic::default(),
            soft_limit_since_ms: None,
            counted_bytes: 0,
            waiting: crate::clients::budget::Waiting::default(),
            transit: crate::clients::transit::Share::default(),
            in_dirty_list: false,
            has_new_message: false,
            proxy: None,
            session: None,
        }
    }
}
