//! The primaries of several shards in one look: their slots, their moves, and whether they agree. No I/O.

use super::bus;
use crate::group::decisions::decision::{self, Decision, Order, Replies, Request, wait};
use crate::group::decisions::pending::Pending;
use crate::group::decisions::silence;
use crate::group::decisions::words::name;
use crate::jobs::Job;
use base::rights::Role;
use base::shard::ShardNumber;
use base::slots::{SLOTS, SlotSet};
use base::text::as_line;
use client::group::{Picture, ShardMap, covers_slots_once};
use client::listing::Line;
use client::reply::{field, text};
use client::server::Server;
use client::topology::{Node, Topology};
use std::collections::BTreeSet;

/// A shard that has a primary in cluster mode.
pub struct Primary<'a> {
    pub number: ShardNumber,
    pub shard: Picture<'a>,
    pub node: &'a Node,
    pub server: &'a Server,
    /// The primary's own line in its `CLUSTER NODES`.
    pub line: &'a Line,
}

/// The primaries of some shards.
pub struct Primaries<'a>(Vec<Primary<'a>>);

/// The wait for a shard that is not among the `running` commit quorums.
fn unseen(topology: &Topology, running: &[Picture], number: ShardNumber) -> Pending {
    match Pending::silence(topology, silence::outside(topology, running)) {
        Some(pending) => pending.because(&format!("it is unknown whether shard {number} is running")),
        None => Pending::new(format!("no running server has shard {number}")),
    }
}

impl<'a> Primaries<'a> {
    /// Waits until each of these shards has a primary.
    pub fn of(topology: &'a Topology, numbers: &[ShardNumber]) -> Decision<Self> {
        Self::among(topology, &Picture::all_in(topology), numbers)
    }

    /// The primaries of the cluster's other shards. A shard that has neither slots nor a primary is left out.
    pub fn beside(shard: &'a Picture) -> Decision<Self> {
        let topology = shard.topology();
        let mut others = Picture::all_in(topology);
        others.retain(|other| other.id() != shard.id() && other.is_in_cluster());

        let mut numbers = BTreeSet::from([ShardNumber::FIRST]);
        numbers.extend(others.iter().filter(|other| other.primary().is_some()).filter_map(Picture::shard));
        if let Some(map) = ShardMap::of(topology, None) {
            let owners = topology.shards.iter().filter_map(|owner| map.shard(owner.primary?));
            numbers.extend(owners.filter(|number| Some(*number) != shard.shard()));
        }
        Self::among(topology, &others, &Vec::from_iter(numbers))
    }

    /// The primaries of all the cluster's shards, with this shard's first.
    pub fn around(shard: &'a Picture) -> Decision<Self> {
        let mut all = Self::beside(shard)?;
        let number = shard.shard().expect("the command is about a shard");
        all.0.insert(0, Primary::of(shard.topology(), shard, number)?);
        Ok(all)
    }

    fn among(topology: &'a Topology, quorums: &[Picture<'a>], numbers: &[ShardNumber]) -> Decision<Self> {
        let mut primaries = Vec::new();
        for &number in numbers {
            let own = || quorums.iter().filter(|shard| shard.shard() == Some(number));
            let led: Vec<&Picture> = own().filter(|shard| shard.primary().is_some()).collect();
            match (&led[..], own().next()) {
                ([only], _) => primaries.push(Primary::of(topology, only, number)?),
                ([], Some(shard)) => return Err(Pending::primary(shard).into()),
                ([], None) => return Err(unseen(topology, quorums, number).into()),
                ([..], _) => {
                    return wait(format!(
                        "two commit quorums run as shard {number}. Stop the one that does not belong here"
                    ));
                }
            }
        }
        Ok(Self(primaries))
    }

    pub fn all(&self) -> &[Primary<'a>] {
        &self.0
    }

    /// The primary of one of the shards that were asked for.
    pub fn get(&self, number: ShardNumber) -> &Primary<'a> {
        self.0.iter().find(|primary| primary.number == number).expect("each shard has a primary")
    }

    /// The slots that none of these shards owns.
    pub fn unowned(&self) -> SlotSet {
        let mut unowned = [u8::MAX; SLOTS / 8];
        for primary in &self.0 {
            for (bits, owned) in unowned.iter_mut().zip(primary.line.slots.as_bytes()) {
                *bits &= !owned;
            }
        }
        SlotSet::from_bytes(&unowned)
    }

    /// Waits until no slots are moving.
    pub fn are_still(&self, replies: &Replies) -> Decision<()> {
        for primary in &self.0 {
            if let Some(job) = primary.jobs(replies)?.into_iter().find(Job::is_running) {
                let obstacle = if job.message.is_empty() {
                    String::new()
                } else {
                    format!(": {}", as_line(job.message.trim_end_matches('.')))
                };
                return wait(format!(
                    "shard {} is in a move of slots{obstacle}. If that lasts, see Between commit quorums in docs/reference/cluster.md",
                    primary.number
                ));
            }
        }
        Ok(())
    }

    /// Waits until each slot belongs to exactly one of these primaries, and all of them agree on the owners and serve.
    pub fn serve_all_slots(&self) -> Decision<()> {
        if !covers_slots_once(self.0.iter().map(|primary| &primary.line.slots)) {
            return wait("some slots have no owner, or two. If that lasts, rekindle group shows why");
        }

        let owners =
            |primary: &Primary| primary.node.cluster().filter(|view| !view.is_down).map(|view| view.owners_hash);
        // Shard 1 is the oldest, so the message blames the shard that differs from it.
        let expected = self.0.iter().min_by_key(|primary| primary.number).and_then(owners);
        match self.0.iter().find(|primary| owners(primary).is_none() || owners(primary) != expected) {
            Some(primary) => wait(format!("{} does not know the owners of all slots yet", name(&primary.node.address))),
            None => Ok(()),
        }
    }

    /// Introduces the running servers of one shard to the servers of all other shards.
    pub fn introduce(&self, replies: &Replies, number: ShardNumber) -> Decision<()> {
        let new = &self.get(number).shard;
        let mut others = Vec::new();
        for other in self.0.iter().filter(|primary| primary.number != number) {
            others.extend(bus::known_to(new, replies, other.node)?);
        }
        bus::introduce(new, replies, &bus::running(new, &new.machines()), &others)
    }
}

impl<'a> Primary<'a> {
    fn of(topology: &'a Topology, shard: &Picture<'a>, number: ShardNumber) -> Decision<Self> {
        let seen = topology.server(decision::primary(shard)?.at).expect("a primary has answered");
        let line = bus::own_line(seen.node)?;
        Ok(Self { number, shard: shard.clone(), node: seen.node, server: seen.server, line })
    }

    /// The moves of slots in which this server takes or took part, the newest first.
    pub fn jobs(&self, replies: &Replies) -> Decision<Vec<Job>> {
        Ok(Job::parse_all(replies.to(Request::new(self.node, "cluster|getslotmigrations", &[]))?))
    }

    /// Waits until this shard has the users, the functions and the shared options of another.
    pub fn is_like(&self, replies: &Replies, model: &Self) -> Decision<()> {
        let lack = match model.entries(replies)?.difference(&self.entries(replies)?).next() {
            Some((title, _)) => as_line(title).into_owned(),
            None if self.server.sharing.cluster_digest != model.server.sharing.cluster_digest => {
                "the shared settings".into()
            }
            None => return Ok(()),
        };
        wait(format!(
            "shard {} does not have {lack} as shard {} has. If that lasts, compare their local.conf, and run rekindle group",
            self.number, model.number
        ))
    }

    /// The users and libraries that applications rely on, each with its title and its definition.
    fn entries(&self, replies: &Replies) -> Decision<BTreeSet<(String, String)>> {
        let mut entries = BTreeSet::new();
        for line in replies.to(Request::new(self.node, "acl|list", &[]))?.elements().iter().map(text) {
            let user = line.split(' ').nth(1).unwrap_or_default();
            if ![Role::Server.user(), Role::Admin.user()].contains(&user) {
                entries.insert((format!("the user {user}"), line));
            }
        }

        for library in replies.to(Request::new(self.node, "function|list", &["WITHCODE"]))?.elements() {
            entries.insert((format!("the library {}", field(library, "library_name")), field(library, "library_code")));
        }
        Ok(entries)
    }
}

/// The first and the last slot of each range, as the commands take them.
pub fn range_words(slots: &SlotSet) -> Vec<String> {
    slots.ranges().flat_map(|range| [range.start().to_string(), range.end().to_string()]).collect()
}

/// The order that gives a primary slots which nobody owns.
pub fn claim(primary: &Node, slots: &SlotSet) -> Order {
    let words = range_words(slots);
    let request = Request::new(primary, "cluster|addslotsrange", &words.iter().map(String::as_str).collect::<Vec<_>>());
    Order::new(request, format!("{} has not taken its slots", name(&primary.address)))
}
