//! Shards as commit quorums of three voters, reduced to what a move can see of them: a log that commits, and primaries that change.
//!
//! A voter copies the whole log of the latest primary that it reaches, which commits it. Two voters that reach each other may elect one of
//! them at any time. A deposed primary keeps serving until it meets one of the two. Logs and promises survive a crash.

use super::ledger::Entry;
use super::streams;
use super::world::World;
use crate::Time;
use cluster::{Event, GroupOrder, GroupRole, PrimaryLink};

/// The voters of a shard.
pub const VOTERS: usize = 3;

/// What a machine keeps for its group.
#[derive(Debug, Default)]
pub struct Voter {
    /// `None` in a world without groups.
    pub group_role: Option<GroupRole>,
    promised: u64,
    /// The epoch of the primary that its log is from.
    log_epoch: u64,
    /// The number of a primary's last ownership record.
    written: u64,
    /// The entry with the ownership record that the core was last told of.
    told: Option<u32>,
    campaigns_at: Time,
}

impl Voter {
    /// The epoch in which it takes itself for the primary.
    fn leads(&self) -> Option<u64> {
        if let Some(GroupRole::Leader { epoch, .. }) = self.group_role { Some(epoch) } else { None }
    }
}

fn siblings(world: &World, at: usize) -> impl Iterator<Item = usize> + use<> {
    let shards = world.ledger.shards;
    (at % shards..world.machines.len()).step_by(shards).filter(move |other| *other != at)
}

fn reaches(world: &World, at: usize, other: usize) -> bool {
    world.is_awake(other) && world.net.cut_until(at, other).max(world.net.cut_until(other, at)) <= world.now
}

fn wait_for_primary(world: &mut World, at: usize) {
    let timeout = world.settings.node_timeout_ms;
    world.machines[at].voter.campaigns_at = world.now + timeout / 2 + world.rng.below(timeout / 2);
}

fn tell(world: &mut World, at: usize) {
    let ownership =
        world.ledger.last_ownership(&world.machines[at].writes).map(|(number, text)| (number, text.to_owned()));
    let number = ownership.as_ref().map(|(number, _)| *number);
    if std::mem::replace(&mut world.machines[at].voter.told, number) != number {
        world.handle(at, Event::SlotOwnership(ownership.as_ref().map(|(_, text)| text.as_str())));
    }
    world.handle(at, Event::Data(world.machines[at].data()));
}

/// Makes a group of each shard. The first machines are the primaries.
pub fn found(world: &mut World) {
    for at in 0..world.machines.len() {
        let group_role =
            if at < world.ledger.shards { GroupRole::Leader { epoch: 1, committed: 0 } } else { GroupRole::Follower };
        world.machines[at].voter =
            Voter { group_role: Some(group_role), promised: 1, log_epoch: 1, ..Voter::default() };
        wait_for_primary(world, at);
        tell(world, at);
    }
}

/// A process has started, and is about to load.
pub fn restart(world: &mut World, at: usize) {
    let voter = &mut world.machines[at].voter;
    if voter.group_role.is_some() {
        (voter.group_role, voter.told) = (Some(GroupRole::Follower), None);
        wait_for_primary(world, at);
        tell(world, at);
    }
}

pub fn obey(world: &mut World, at: usize, order: GroupOrder) {
    match order {
        GroupOrder::Record { epoch, number, ownership } => {
            if world.machines[at].voter.leads() == Some(epoch) {
                streams::append(world, at, |_| Entry::SlotOwnership(ownership));
                world.machines[at].voter.written = number;
            }
        }
        GroupOrder::Campaign => world.machines[at].voter.campaigns_at = 0,
        GroupOrder::Verdict { epoch, .. } => {
            let voter = &mut world.machines[at].voter;
            if epoch == voter.promised {
                voter.campaigns_at = 0;
            }
        }
        GroupOrder::HandOver { .. } | GroupOrder::PassOn { .. } => {
            let successor = siblings(world, at).find(|other| reaches(world, at, *other));
            if let Some(other) = successor {
                world.machines[other].voter.campaigns_at = 0;
            }
        }
        GroupOrder::Leave { .. } => unreachable!("no node of this world changes its shard"),
    }
}

/// A primary takes writes; a follower copies, or campaigns.
pub fn work(world: &mut World, at: usize) {
    let near: Vec<_> = siblings(world, at).filter(|other| reaches(world, at, *other)).collect();
    let voter = |at: usize| &world.machines[at].voter;
    if let Some(epoch) = voter(at).leads() {
        if near.iter().any(|other| voter(*other).promised > epoch) {
            world.machines[at].voter.group_role = Some(GroupRole::Follower);
            wait_for_primary(world, at);
        } else {
            streams::write(world, at);
        }
        return tell(world, at);
    }
    let primary = near.iter().copied().filter(|other| voter(*other).leads() >= Some(voter(at).promised));
    let primary = primary.max_by_key(|other| voter(*other).promised);
    if voter(at).campaigns_at <= world.now && !near.is_empty() {
        let elector = near[world.rng.below(near.len() as u64) as usize];
        elect(world, at, elector);
    } else if let Some(primary) = primary {
        wait_for_primary(world, at);
        if world.replicates && world.rng.below(4) != 0 {
            copy(world, at, primary);
        }
    } else if world.process(at).primary_link == PrimaryLink::Up {
        world.process(at).primary_link = PrimaryLink::DownSince(world.now);
        tell(world, at);
    }
}

fn elect(world: &mut World, at: usize, elector: usize) {
    let epoch = 1 + world.machines[at].voter.promised.max(world.machines[elector].voter.promised);
    let position = |at: usize| (world.machines[at].voter.log_epoch, world.machines[at].writes.len());
    if position(elector) > position(at) {
        world.machines[at].writes = world.machines[elector].writes.clone();
    }
    world.say(at, format_args!("wins epoch {epoch} of its group"));
    let voter = &mut world.machines[elector].voter;
    (voter.group_role, voter.promised) = (Some(GroupRole::Follower), epoch);
    wait_for_primary(world, elector);
    tell(world, elector);
    let voter = &mut world.machines[at].voter;
    (voter.group_role, voter.promised, voter.log_epoch) =
        (Some(GroupRole::Leader { epoch, committed: 0 }), epoch, epoch);
    world.process(at).primary_link = PrimaryLink::DownSince(world.now);
    tell(world, at);
}

fn copy(world: &mut World, at: usize, primary: usize) {
    let Voter { promised: epoch, written, .. } = world.machines[primary].voter;
    let log = world.machines[primary].writes.clone();
    let known = world.machines[at].writes.iter().zip(&log).take_while(|(own, other)| own == other).count();
    world.ledger.see_commit(primary, &log[known..]);
    let machine = &mut world.machines[at];
    (machine.writes, machine.voter.promised, machine.voter.log_epoch) = (log, epoch, epoch);
    let before = std::mem::replace(&mut world.process(at).primary_link, PrimaryLink::Up);
    tell(world, at);
    streams::follow(world, at, primary, before != PrimaryLink::Up);
    // A primary that a majority follows can confirm reads, so no other shard's may serve the same slot.
    let is_latest = |at: usize| {
        let leads = world.machines[at].voter.leads();
        siblings(world, at).all(|other| Some(world.machines[other].voter.promised) <= leads)
    };
    let readers = |slot| {
        (0..world.machines.len()).filter(|at| world.machines[*at].serves_reads_of(slot) && is_latest(*at)).count()
    };
    let shared = world.ledger.slots.iter().copied().find(|slot| readers(*slot) > 1);
    world.judge(primary, shared.map_or(Ok(()), |slot| Err(format!("commits while two shards serve slot {slot}"))));
    world.machines[primary].voter.group_role = Some(GroupRole::Leader { epoch, committed: written });
    tell(world, primary);
}
