//! One machine: its disk, its data, and the process that does what the core asks.

use super::groups::Voter;
use super::net::End;
use super::streams::Streams;
use crate::Time;
use base::host::Host;
use base::slots::SlotSet;
use cluster::{Cluster, Data, Facts, LinkId, PrimaryLink, SaveId};
use std::collections::BTreeMap;
use std::net::IpAddr;

#[derive(Debug)]
pub struct Process {
    pub core: Cluster,
    pub ends: BTreeMap<LinkId, End>,
    /// The save under way, and its text.
    pub save: Option<(SaveId, String)>,
    pub follows: Option<Host>,
    pub primary_link: PrimaryLink,
    pub is_paused: bool,
    pub streams: Streams,
    /// The earliest tick on the agenda.
    pub tick_at: Option<Time>,
}

impl Process {
    pub fn new(core: Cluster) -> Self {
        let (ends, primary_link) = (BTreeMap::new(), PrimaryLink::NeverUp);
        Self {
            core,
            ends,
            save: None,
            follows: None,
            primary_link,
            is_paused: false,
            streams: Streams::default(),
            tick_at: None,
        }
    }
}

/// A machine of the world.
#[derive(Debug)]
pub struct Machine {
    /// Its address.
    pub ip: IpAddr,
    /// `cluster-announce-ip`.
    pub announced: Option<Host>,
    /// The writes in its data, by number. Their count is the offset.
    pub writes: Vec<u32>,
    /// Its log, over all starts.
    pub log: Vec<String>,
    /// `nodes.conf`.
    pub(super) file: Option<String>,
    pub(super) process: Option<Process>,
    /// The number of starts, which tells the steps of an ended process from those of the present one.
    pub(super) starts: u32,
    pub(super) voter: Voter,
    pub(super) is_removed: bool,
    /// Whether its disk began as a copy of the disk of a running machine.
    pub(super) is_copy: bool,
    pub(super) frozen_until: Time,
    pub(super) disk_fails_until: Time,
    pub(super) disk_is_slow_until: Time,
    pub(super) crashes_in_save: bool,
    pub(super) crashes_after_vote: bool,
}

impl Machine {
    pub(super) fn new(ip: IpAddr) -> Self {
        Self {
            ip,
            announced: None,
            writes: Vec::new(),
            log: Vec::new(),
            file: None,
            process: None,
            starts: 0,
            voter: Voter::default(),
            is_removed: false,
            is_copy: false,
            frozen_until: 0,
            disk_fails_until: 0,
            disk_is_slow_until: 0,
            crashes_in_save: false,
            crashes_after_vote: false,
        }
    }

    /// The address by which other nodes should know it.
    pub fn host(&self) -> Host {
        self.announced.unwrap_or(Host::Ip(self.ip))
    }

    /// The core, if the process runs.
    pub fn core(&self) -> Option<&Cluster> {
        self.process.as_ref().map(|process| &process.core)
    }

    /// Whether a manual failover holds the writers.
    pub fn is_paused(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.is_paused)
    }

    /// Whether the node would acknowledge a write, if it is not frozen.
    pub fn takes_writes(&self) -> bool {
        self.process.as_ref().is_some_and(|process| {
            !process.core.is_down() && !process.is_paused && !process.core.myself().slots().is_empty()
        })
    }

    /// Whether a move holds the writers of a slot.
    pub fn holds(&self, slot: u16) -> bool {
        self.process.as_ref().is_some_and(|process| process.streams.held.contains(slot))
    }

    /// Whether the node would acknowledge a write to this slot, if it is not frozen.
    pub fn takes_writes_to(&self, slot: u16) -> bool {
        self.takes_writes() && !self.holds(slot) && self.core().is_some_and(|core| core.myself().slots().contains(slot))
    }

    /// Whether the node would answer a read of this slot, if it is not frozen.
    pub fn serves_reads_of(&self, slot: u16) -> bool {
        self.process.as_ref().is_some_and(|Process { core, streams, .. }| {
            !core.is_down() && core.myself().slots().contains(slot) && !streams.sealed.contains(slot)
        })
    }

    /// Whether a line of the log contains these words.
    pub fn has_logged(&self, words: &str) -> bool {
        self.log.iter().any(|line| line.contains(words))
    }

    pub(super) fn data(&self) -> Data {
        let link = self.process.as_ref().map_or(PrimaryLink::NeverUp, |process| process.primary_link);
        Data { offset: self.writes.len() as u64, link, group_role: self.voter.group_role, ..Data::default() }
    }
}

/// The slots in which a machine has keys.
pub struct KeysIn(pub SlotSet);

impl Facts for KeysIn {
    fn has_keys(&self) -> bool {
        !self.0.is_empty()
    }

    fn has_keys_in(&self, slot: u16) -> bool {
        self.0.contains(slot)
    }

    fn send_buffer(&self, _: LinkId) -> (usize, usize) {
        (0, 0)
    }
}

/// The facts of a node without data.
pub struct NoKeys;

impl Facts for NoKeys {
    fn has_keys(&self) -> bool {
        false
    }

    fn has_keys_in(&self, _: u16) -> bool {
        false
    }

    fn send_buffer(&self, _: LinkId) -> (usize, usize) {
        (0, 0)
    }
}
