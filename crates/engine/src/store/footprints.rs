//! The keys that commands have read and changed since the server last asked. By these *footprints* the commit gate
//! lets a request that has changed nothing wait only for its own keys.
//!
//! Where footprints are missing, the server judges a request by its command. That is safe unless a read has changed
//! a key, which then counts as a general change.

use super::ClientKey;
use std::collections::BTreeMap;

/// A round with more footprints than this counts as having none. Its clients then mostly wait for each other anyway.
/// It is a power of two, because it is checked only when the list doubles.
const FOOTPRINTS_MAX: usize = 8192;

/// One thing that a command has done. A key is named by its hash, whatever its database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Footprint {
    /// The following footprints belong to the part of the batch with this index.
    Part(usize),
    /// The reply may show this key, or that it is missing.
    Read(u64),
    /// The reply may show any key.
    ReadAll,
    /// The command has had an effect, and this is one of its keys.
    Changed(u64),
    /// The command has published a message that is committed.
    Message,
    /// The command shows no key by itself, as a script.
    NoKey,
    /// No key describes what the command has done, or it was refused.
    Unknown,
}

/// The footprints of one round.
#[derive(Debug, Default)]
pub struct Footprints {
    is_recording: bool,
    has_gap: bool,
    has_unknown: bool,
    has_general_change: bool,
    has_change_by_read: bool,
    all: Vec<Footprint>,
    /// The keys of the blocking commands that have timed out.
    timeouts: BTreeMap<ClientKey, Vec<u64>>,
}

impl Footprints {
    /// Nothing is recorded unless somebody asks for it.
    pub fn set_recording(&mut self, is_recording: bool) {
        self.has_gap |= self.is_recording != is_recording;
        self.is_recording = is_recording;
    }

    /// Whether commands leave footprints.
    #[inline(always)]
    pub fn is_recording(&self) -> bool {
        self.is_recording
    }

    /// Adds a footprint.
    #[inline(always)]
    pub fn note(&mut self, footprint: Footprint) {
        if !self.is_recording {
            return;
        }

        if matches!(footprint, Footprint::Unknown) {
            self.has_unknown = true;
        }
        if self.all.len() < self.all.capacity() { self.all.push(footprint) } else { self.note_when_full(footprint) }
    }

    #[cold]
    fn note_when_full(&mut self, footprint: Footprint) {
        if self.all.len() < FOOTPRINTS_MAX { self.all.push(footprint) } else { self.has_gap = true }
    }

    /// Something has changed that any request may depend on, such as a user, a function or a script of the group.
    pub fn note_general_change(&mut self) {
        self.has_general_change |= self.is_recording;
    }

    /// A command without the flag `write` has changed a key.
    pub fn note_change_by_read(&mut self) {
        self.has_change_by_read = true;
    }

    /// Whether something has changed that neither the footprints nor the commands show.
    pub fn has_general_change(&self) -> bool {
        self.has_general_change || self.has_change_by_read && self.has_gap
    }

    /// All footprints in their order, unless some are missing.
    #[inline]
    pub fn complete(&self) -> Option<&[Footprint]> {
        (self.is_recording && !self.has_gap).then_some(&self.all)
    }

    /// The same, unless one of them is [`Footprint::Unknown`].
    #[inline]
    pub fn all_known(&self) -> Option<&[Footprint]> {
        if self.has_unknown { None } else { self.complete() }
    }

    /// A client's blocking command has timed out, which shows that these keys had nothing for it.
    pub fn note_timeout(&mut self, client: ClientKey, hashes: Vec<u64>) {
        self.timeouts.insert(client, hashes);
    }

    /// The keys of [`Footprints::note_timeout`].
    pub fn timeout_of(&self, client: ClientKey) -> Option<&[u64]> {
        self.timeouts.get(&client).map(Vec::as_slice)
    }

    /// Begins the next round.
    #[inline]
    pub fn clear(&mut self) {
        self.all.clear();
        if !self.timeouts.is_empty() {
            self.timeouts.clear();
        }
        self.has_gap = false;
        self.has_unknown = false;
        self.has_general_change = false;
        self.has_change_by_read = false;
    }
}
