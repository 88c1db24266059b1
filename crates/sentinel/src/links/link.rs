//! One link: how an instance is reached, and whether it answers. Other parts can only read it.

use crate::context::NEVER;
use crate::limits::PENDING_MAX;
use crate::links::asked::Asked;
use crate::links::channel::{Channel, ChannelState};
use crate::links::complaints::Complaints;
use crate::links::pings::Pings;
use crate::view::instance::InstanceId;
use alloc::vec;
use alloc::vec::Vec;
use core::net::IpAddr;

/// Which of a link's two connections is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    Command,
    PubSub,
}

#[derive(Debug)]
pub(crate) struct Link {
    /// The instances that use it. Only sentinels share a link.
    pub(super) users: Vec<InstanceId>,
    pub(super) command: Channel,
    pub(super) pubsub: Channel,
    has_pubsub: bool,
    /// This sentinel's own address on the command connection.
    pub(super) local: Option<IpAddr>,
    /// When the last attempt to connect began.
    pub(super) attempt_at: Option<u64>,
    /// That attempt waits for the resolver.
    pub(super) awaits_name: bool,
    /// The attempts in a row in which the command connection did not open. Each moves on to the host's next address.
    failures: usize,
    pub(super) complaints: Complaints,
    pub(super) is_stranger: bool,
    pub(super) pings: Pings,
    /// When something last came over the Pub/Sub connection.
    pub(super) pubsub_activity: u64,
}

impl Link {
    pub(super) fn new(user: InstanceId, has_pubsub: bool, now: u64) -> Self {
        Self {
            users: vec![user],
            command: Channel::new(),
            pubsub: Channel::new(),
            has_pubsub,
            local: None,
            attempt_at: None,
            awaits_name: false,
            failures: 0,
            complaints: Complaints::default(),
            is_stranger: false,
            pings: Pings::new(now),
            pubsub_activity: now,
        }
    }

    pub fn users(&self) -> &[InstanceId] {
        &self.users
    }

    pub fn local(&self) -> Option<IpAddr> {
        self.local
    }

    pub fn pings(&self) -> &Pings {
        &self.pings
    }

    /// Whether the process that last told its `group-name` here belongs to another group.
    pub fn is_stranger(&self) -> bool {
        self.is_stranger
    }

    /// Whether one of its connections is missing.
    pub fn disconnected(&self) -> bool {
        self.lanes().any(|lane| self.channel(lane).state() != ChannelState::Open)
    }

    /// Whether a command can be sent at all.
    pub fn is_open(&self) -> bool {
        self.command.state() == ChannelState::Open
    }

    /// Whether a command that can wait may be sent now.
    pub fn may_send(&self) -> bool {
        self.is_open() && self.command.asked().len() < PENDING_MAX * self.users.len()
    }

    /// Whether this command awaits its reply on the command connection.
    pub fn awaits(&self, asked: Asked) -> bool {
        self.command.asked().contains(&asked)
    }

    pub fn commands_pending(&self) -> usize {
        self.command.asked().len() + self.pubsub.asked().len()
    }

    /// Lets the next attempt to connect wait for a whole period.
    pub fn delay_connecting(&mut self, now: u64) {
        self.attempt_at = Some(now);
    }

    /// The lanes that this link has.
    pub(super) fn lanes(&self) -> impl Iterator<Item = Lane> + use<> {
        core::iter::once(Lane::Command).chain(self.has_pubsub.then_some(Lane::PubSub))
    }

    pub(super) fn channel(&self, lane: Lane) -> &Channel {
        match lane {
            Lane::Command => &self.command,
            Lane::PubSub => &self.pubsub,
        }
    }

    pub(super) fn channel_mut(&mut self, lane: Lane) -> &mut Channel {
        match lane {
            Lane::Command => &mut self.command,
            Lane::PubSub => &mut self.pubsub,
        }
    }

    pub(super) fn failures(&self) -> usize {
        self.failures
    }

    /// A connection has not become usable.
    pub(super) fn note_failure(&mut self, lane: Lane) {
        if lane == Lane::Command {
            self.failures += 1;
        }
    }

    /// The command connection is usable. Returns its address, if other attempts have failed before it.
    pub(super) fn note_success(&mut self, now: u64) -> Option<IpAddr> {
        self.command.enter(ChannelState::Open, now);
        self.pings.connected();

        let failures = core::mem::take(&mut self.failures);
        if failures > 0 { self.command.address() } else { None }
    }

    /// Forgets how the instance has answered.
    pub(super) fn forget_past(&mut self, now: u64) {
        self.attempt_at = None;
        self.failures = 0;
        self.complaints = Complaints::default();
        self.is_stranger = false;
        self.pings = Pings::new(now);
        self.pubsub_activity = now;
    }

    /// When the next attempt to connect is due, or the present one times out.
    pub(super) fn connect_deadline(&self, now: u64, period: u64) -> u64 {
        let deadline = |lane| {
            let channel = self.channel(lane);
            // The resolver's answer is an event, so it needs no timer.
            if channel.state() == ChannelState::Closed && !self.awaits_name {
                return self.attempt_at.map_or(now, |at| at + period);
            }
            channel.times_out_at().unwrap_or(NEVER)
        };
        self.lanes().map(deadline).min().unwrap_or(NEVER)
    }
}
