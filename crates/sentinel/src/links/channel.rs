//! One connection of a link.
//!
//! ```text
//!   Closed ─► Opening ─► Checking ─┬────────────────► Open      commands
//!                                  └─► Subscribing ─► Open      Pub/Sub
//! ```

use crate::api::LinkId;
use crate::links::asked::Asked;
use crate::links::logins::Login;
use alloc::collections::VecDeque;
use core::net::IpAddr;

/// A connection that is not open after this long is tried anew, since the system's own retries grow rare during a
/// partition. The limit doubles up to the maximum, for peers that really are that far away.
const CONNECT_LIMIT_MS: u64 = 1000;
const CONNECT_LIMIT_MAX_MS: u64 = 4000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChannelState {
    Closed,
    Opening,
    /// The other side has not told its `group-name` yet.
    Checking,
    /// The subscription is not confirmed yet.
    Subscribing,
    Open,
}

#[derive(Debug)]
pub(super) struct Channel {
    id: LinkId,
    state: ChannelState,
    /// Since when it is in this state.
    since: u64,
    /// How long each state before `Open` may last.
    limit_ms: u64,
    address: Option<IpAddr>,
    /// The commands that are sent and not answered, the oldest first.
    asked: VecDeque<Asked>,
    /// A reply has come over the present connection. For Pub/Sub, only a message counts.
    has_received: bool,
    /// The last login that was sent on the present connection, unless it was refused.
    pub login: Option<Login>,
}

impl Channel {
    pub fn new() -> Self {
        Self {
            id: LinkId(u64::MAX),
            state: ChannelState::Closed,
            since: 0,
            limit_ms: CONNECT_LIMIT_MS,
            address: None,
            asked: VecDeque::new(),
            has_received: false,
            login: None,
        }
    }

    pub fn id(&self) -> LinkId {
        self.id
    }

    pub fn state(&self) -> ChannelState {
        self.state
    }

    pub fn since(&self) -> u64 {
        self.since
    }

    pub fn address(&self) -> Option<IpAddr> {
        self.address
    }

    pub fn asked(&self) -> &VecDeque<Asked> {
        &self.asked
    }

    pub fn has_received(&self) -> bool {
        self.has_received
    }

    /// When the present attempt to connect times out, if there is one.
    pub fn times_out_at(&self) -> Option<u64> {
        match self.state {
            ChannelState::Opening | ChannelState::Checking | ChannelState::Subscribing => {
                Some(self.since + self.limit_ms)
            }
            ChannelState::Closed | ChannelState::Open => None,
        }
    }

    pub fn double_limit(&mut self) {
        self.limit_ms = (self.limit_ms * 2).min(CONNECT_LIMIT_MAX_MS);
    }

    /// Begins an attempt to connect.
    pub fn connect(&mut self, id: LinkId, address: IpAddr, now: u64) {
        debug_assert_eq!(self.state, ChannelState::Closed);
        self.id = id;
        self.address = Some(address);
        self.enter(ChannelState::Opening, now);
    }

    pub fn enter(&mut self, state: ChannelState, now: u64) {
        self.state = state;
        self.since = now;
        match state {
            ChannelState::Closed => {
                self.asked.clear();
                self.has_received = false;
            }
            ChannelState::Open => self.limit_ms = CONNECT_LIMIT_MS,
            ChannelState::Opening | ChannelState::Checking | ChannelState::Subscribing => {}
        }
    }

    /// The subscription is confirmed. Replies come in order, so no command waits for one any more.
    pub fn subscribed(&mut self, now: u64) {
        self.asked.clear();
        self.enter(ChannelState::Open, now);
    }

    /// Notes a command that is being sent. Returns the connection for it.
    pub fn ask(&mut self, asked: Asked) -> LinkId {
        debug_assert!(!matches!(self.state, ChannelState::Closed | ChannelState::Opening));
        self.asked.push_back(asked);
        self.id
    }

    /// Takes the oldest command without a reply.
    pub fn pop_asked(&mut self) -> Option<Asked> {
        self.asked.pop_front()
    }

    /// Notes that something has come. Returns whether it is the first on this connection.
    pub fn note_received(&mut self) -> bool {
        !core::mem::replace(&mut self.has_received, true)
    }
}
