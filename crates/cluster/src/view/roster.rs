//! The nodes of a view, in the order of their ids, with an index that spares each packet a visit to all of them.
//!
//! A node is large, and a cluster has up to thousands. The index has the few facts that are asked of all nodes at every event. Every
//! change of a node passes through the roster, so the index cannot fall behind.

use crate::formats::wire::NodeId;
use crate::view::node::{Health, Node, Role};
use alloc::boxed::Box;
use alloc::vec::Vec;

/// The position of a node in the roster. It is valid until a node is inserted or removed.
pub type Place = usize;

/// Whether gossip tells of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Topic {
    #[default]
    Never,
    Sometimes,
    Always,
}

/// What the index knows of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Traits {
    slots: u16,
    is_reachable: bool,
    is_failed: bool,
    is_heard: bool,
    topic: Topic,
}

impl Traits {
    fn of(node: &Node) -> Self {
        let topic = if node.role == Role::Handshake {
            Topic::Never
        } else if node.health == Health::Suspected || (node.is_failed() && node.is_voter()) {
            Topic::Always
        } else if node.endpoint.host.is_some() && (node.contact.outbound.is_some() || node.is_voter()) {
            Topic::Sometimes
        } else {
            Topic::Never
        };
        let (slots, is_heard) = (node.owned.count() as u16, node.contact.heard_at.is_some());
        Self { slots, is_reachable: node.is_reachable(), is_failed: node.is_failed(), is_heard, topic }
    }
}

/// The nodes that gossip tells of, in ascending order.
#[derive(Clone, Debug)]
pub struct Topics {
    /// Each packet has a random part of these.
    pub ordinary: Vec<Place>,
    /// Each packet has all of these: the suspected nodes, and the failed ones that still have slots.
    pub urgent: Vec<Place>,
}

/// Counts of the primaries with slots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Census {
    pub voters: usize,
    pub reachable: usize,
    pub failed: usize,
    /// Those of which a packet has come since the start.
    pub heard: usize,
    /// The slots that they have together.
    pub slots: usize,
}

impl Census {
    fn count(&mut self, node: Traits, apply: impl Fn(usize, usize) -> usize) {
        if node.slots > 0 {
            self.voters = apply(self.voters, 1);
            self.reachable = apply(self.reachable, node.is_reachable.into());
            self.failed = apply(self.failed, node.is_failed.into());
            self.heard = apply(self.heard, node.is_heard.into());
            self.slots = apply(self.slots, node.slots.into());
        }
    }

    fn replace(&mut self, old: Traits, new: Traits) {
        self.count(old, |sum, part| sum - part);
        self.count(new, |sum, part| sum + part);
    }
}

#[derive(Clone, Debug)]
struct Entry {
    node: Box<Node>,
    traits: Traits,
}

#[derive(Clone, Debug, Default)]
pub struct Roster {
    entries: Vec<Entry>,
    /// The beginning of each id. It nearly always decides a comparison.
    prefixes: Vec<u64>,
    /// When each node needs a look.
    alarms: Vec<u64>,
    /// The earliest alarm, unless one has changed since it was asked for.
    earliest: Option<u64>,
    census: Census,
    /// `None` from a change until the next use.
    topics: Option<Topics>,
    /// The node that was last handed out for a change. Only its traits can be out of date.
    lent: Option<Place>,
}

impl Roster {
    fn search(&self, id: &NodeId) -> Result<Place, Place> {
        let first = self.prefixes.partition_point(|&prefix| prefix < id.prefix());
        if self.entries.get(first).is_some_and(|entry| entry.node.id == *id) {
            return Ok(first);
        }
        let alike = self.prefixes[first..].partition_point(|&prefix| prefix == id.prefix());
        let found = self.entries[first..first + alike].binary_search_by(|entry| entry.node.id.cmp(id));
        found.map(|at| first + at).map_err(|at| first + at)
    }

    pub fn place_of(&self, id: &NodeId) -> Option<Place> {
        self.search(id).ok()
    }

    pub fn at(&self, place: Place) -> &Node {
        &self.entries[place].node
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Node> {
        self.entries.iter().map(|entry| &*entry.node)
    }

    /// Hands a node out for a change of anything but its id, and sets off its alarm.
    pub fn at_mut(&mut self, place: Place) -> &mut Node {
        if self.lent != Some(place) {
            self.update_index();
            self.lent = Some(place);
        }
        self.set_alarm(place, 0);
        &mut self.entries[place].node
    }

    pub fn change_where(&mut self, is_wanted: impl Fn(&Node) -> bool, mut change: impl FnMut(&mut Node)) {
        for place in 0..self.entries.len() {
            if is_wanted(self.at(place)) {
                change(self.at_mut(place));
            }
        }
    }

    fn update_index(&mut self) {
        if let Some(place) = self.lent.take() {
            let entry = &mut self.entries[place];
            let old = core::mem::replace(&mut entry.traits, Traits::of(&entry.node));
            self.census.replace(old, entry.traits);
            self.topics.take_if(|_| old.topic != entry.traits.topic);
        }
    }

    /// Whether the index says what a visit to all nodes would, apart from the changes of the node that is lent.
    pub fn is_index_current(&self) -> bool {
        let mut census = Census::default();
        for (place, entry) in self.entries.iter().enumerate() {
            if self.lent != Some(place) && entry.traits != Traits::of(&entry.node) {
                return false;
            }
            census.replace(Traits::default(), entry.traits);
        }
        census == self.census && self.alarms.len() == self.entries.len() && self.prefixes.len() == self.entries.len()
    }

    /// Adds a node, or replaces the one with its id.
    pub fn insert(&mut self, node: Node) {
        self.update_index();
        match self.search(&node.id) {
            Ok(place) => *self.at_mut(place) = node,
            Err(place) => {
                self.prefixes.insert(place, node.id.prefix());
                self.entries.insert(place, Entry { node: Box::new(node), traits: Traits::default() });
                self.alarms.insert(place, 0);
                self.earliest = None;
                self.topics = None;
                self.lent = Some(place);
            }
        }
    }

    pub fn remove(&mut self, place: Place) {
        self.update_index();
        self.census.replace(self.entries.remove(place).traits, Traits::default());
        self.prefixes.remove(place);
        self.alarms.remove(place);
        self.earliest = None;
        self.topics = None;
    }

    pub fn census(&mut self) -> Census {
        self.update_index();
        self.census
    }

    pub fn topics(&mut self) -> &Topics {
        self.update_index();
        let places = |topic| (0..self.entries.len()).filter(|&at| self.entries[at].traits.topic == topic).collect();
        self.topics.get_or_insert_with(|| Topics { ordinary: places(Topic::Sometimes), urgent: places(Topic::Always) })
    }

    /// Notes when the node needs a look, unless it changes before then. `u64::MAX` means never.
    pub fn set_alarm(&mut self, place: Place, moment: u64) {
        self.alarms[place] = moment;
        self.earliest = None;
    }

    pub fn set_off_alarms(&mut self) {
        self.alarms.fill(0);
        self.earliest = None;
    }

    /// The first node at or after `from` whose alarm has gone off.
    pub fn next_ringing(&self, from: Place, now: u64) -> Option<Place> {
        if self.earliest.is_some_and(|earliest| earliest > now) {
            return None;
        }
        self.alarms[from..].iter().position(|&alarm| alarm <= now).map(|distance| from + distance)
    }

    pub fn earliest_alarm(&mut self) -> u64 {
        *self.earliest.get_or_insert_with(|| self.alarms.iter().copied().fold(u64::MAX, u64::min))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::file::Endpoint;

    /// Ids that differ only in their last character.
    fn id(last: u8) -> NodeId {
        NodeId::from_random(core::array::from_fn(|at| if at == 19 { last } else { 7 }))
    }

    fn roster_of(lasts: &[u8]) -> Roster {
        let mut roster = Roster::default();
        for &last in lasts {
            roster.insert(Node::new(id(last), id(last), Endpoint::default(), Role::Primary, 0));
        }
        roster
    }

    #[test]
    fn ids_with_the_same_beginning_are_told_apart() {
        let roster = roster_of(&[3, 1, 5, 3]);
        assert!(roster.iter().map(Node::id).eq([1, 3, 5].map(id)));
        assert_eq!([0, 1, 3, 4, 5].map(|last| roster.place_of(&id(last))), [None, Some(0), Some(1), None, Some(2)]);
    }

    #[test]
    fn the_census_follows_changes_and_removals() {
        let mut roster = roster_of(&[1, 2, 3]);
        roster.at_mut(0).owned.add(&(0..10).collect());
        roster.at_mut(2).owned.add(&(10..15).collect());
        roster.at_mut(2).health = Health::Failed(0);
        roster.at_mut(0).contact.heard_at = Some(0);
        assert_eq!(roster.census(), Census { voters: 2, reachable: 1, failed: 1, heard: 1, slots: 15 });
        roster.at_mut(2).health = Health::Suspected;
        roster.remove(0);
        assert_eq!(roster.census(), Census { voters: 1, reachable: 0, failed: 0, heard: 0, slots: 5 });
    }

    #[test]
    fn a_change_sets_off_the_alarm_of_that_node() {
        let mut roster = roster_of(&[1, 2, 3]);
        for (place, moment) in [30, 10, 20].into_iter().enumerate() {
            roster.set_alarm(place, moment);
        }
        assert_eq!((roster.next_ringing(0, 9), roster.earliest_alarm()), (None, 10));
        roster.at_mut(2).offset = 1;
        assert_eq!([9, 10].map(|now| roster.next_ringing(0, now)), [Some(2), Some(1)]);
    }
}
