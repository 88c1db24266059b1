//! Moves slots between shards, in one atomic job at a time. No I/O.
//!
//! Each job is planned from a fresh look, and the servers end it by themselves. So the command only orders a job again
//! after a failover, and a command that was killed continues when it is repeated.

use super::balance::{self, Goal, Transfer};
use super::room;
use super::weights::Weights;
use crate::group::cluster::bus;
use crate::group::cluster::primaries::{Primaries, Primary, range_words};
use crate::group::decisions::decision::{Decision, Order, Replies, Request, wait};
use crate::group::decisions::pending::Pending;
use crate::group::decisions::shard_error::ShardError;
use crate::group::servers::voters;
use crate::init::shards::SET;
use base::shard::{ShardIntent, ShardNumber};
use base::text::as_line;
use client::group::Picture;

/// The move of slots that a command wants. Its decisions take a look at the shard of its goal.
#[derive(Debug)]
pub struct Move {
    pub goal: Goal,
    /// The admin folder says that the group has an archive.
    pub has_archive: bool,
}

/// The next job, and how many slots are left to move, including the job's.
#[derive(Clone, Debug)]
pub struct NextJob {
    pub job: Transfer,
    pub slots_left: u64,
}

impl Move {
    /// The primaries, once no slot moves and each has one owner.
    fn at_rest<'a>(&self, group: &'a Picture, replies: &Replies) -> Decision<Primaries<'a>> {
        let primaries = Primaries::around(group)?;
        primaries.are_still(replies)?;
        primaries.serve_all_slots()?;
        Ok(primaries)
    }

    /// The shards that may give or take slots. A shard without slots is left out, since a removal may have
    /// been interrupted before the shard stored its intent.
    fn partners<'a, 'b>(&self, primaries: &'b Primaries<'a>) -> impl Iterator<Item = &'b Primary<'a>> {
        let own = self.goal.shard();
        primaries.all().iter().filter(move |other| {
            let is_staying = other.server.shard_intent.is_none_or(|intent| intent == ShardIntent::Staying);
            let is_in_use = is_staying && !other.line.slots.is_empty();
            other.number != own && (is_in_use || other.number == ShardNumber::FIRST)
        })
    }

    fn transfers(&self, primaries: &Primaries) -> Vec<Transfer> {
        let involved = self.partners(primaries).chain([primaries.get(self.goal.shard())]);
        let owners = involved.map(|primary| (primary.number, primary.line.slots.clone())).collect();
        balance::transfers(&owners, self.goal)
    }

    /// The transfers that are left. A shard that is emptied sends its slots to wherever they fit.
    fn plan(&self, primaries: &Primaries, weights: &Weights) -> Vec<Transfer> {
        let equal_shares = self.transfers(primaries);
        match self.goal {
            Goal::Fill(_) => equal_shares,
            Goal::Empty(_) => {
                let rooms = self.partners(primaries).map(|target| (target.number, room::free_bytes(target))).collect();
                balance::within_rooms(&equal_shares, rooms, |slot| weights.bytes_of(slot))
            }
        }
    }

    /// Measures all slots that are to move, and waits until the targets that fit those sizes are ready.
    pub fn weigh(&self, group: &Picture, replies: &Replies) -> Decision<Weights> {
        let primaries = Primaries::around(group)?;
        let mut weights = Weights::default();
        for transfer in self.transfers(&primaries) {
            weights.measure(primaries.get(transfer.from), replies, &transfer.slots)?;
        }

        // The plan may send a full shard's slots to a shard that `can_begin` has not checked.
        for transfer in self.plan(&primaries, &weights) {
            self.may_receive(&primaries, replies, &transfer)?;
        }
        Ok(weights)
    }

    /// Waits until each target is as safe as the source, and would serve the same applications.
    pub fn can_begin(&self, group: &Picture, replies: &Replies) -> Decision<()> {
        let primaries = self.at_rest(group, replies)?;
        for primary in primaries.all() {
            bus::check_converted(&primary.shard, &primary.shard.machines())?;
        }

        for transfer in self.transfers(&primaries) {
            self.may_receive(&primaries, replies, &transfer)?;
        }
        Ok(())
    }

    fn may_receive(&self, primaries: &Primaries, replies: &Replies, transfer: &Transfer) -> Decision<()> {
        let target = primaries.get(transfer.to);
        has_voters(target)?;
        target.is_like(replies, primaries.get(transfer.from))?;
        self.is_archived(primaries)
    }

    /// Checks only the room. Later steps wait for any other obstacle, so that a failover does not look like a lack of
    /// room.
    pub fn fits(&self, group: &Picture, weights: &Weights) -> Decision<()> {
        match Primaries::around(group) {
            Ok(primaries) if primaries.serve_all_slots().is_ok() => {
                room::check(group.topology(), &primaries, weights, &self.plan(&primaries, weights))
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Checks the archiver of every shard, because a restore needs them all.
    fn is_archived(&self, primaries: &Primaries) -> Decision<()> {
        let wants_one = |primary: &Primary| primary.server.expects_archive || primary.server.has_archiver;
        if !self.has_archive && !primaries.all().iter().any(wants_one) {
            return Ok(());
        }

        let is_needed = |primary: &&Primary| primary.number == self.goal.shard() || !primary.line.slots.is_empty();
        for Primary { number, server, .. } in primaries.all().iter().filter(is_needed) {
            if !server.has_archiver {
                return wait(format!(
                    "shard {number} has no archiver. If that lasts, check that the archiver runs, and reaches the shard's ports"
                ));
            }
            if server.archive.is_none_or(|lag| lag.bytes.is_none() || lag.is_stalled()) {
                return wait(format!("the archiver has not stored shard {number} yet. If that lasts, read its log"));
            }
        }
        Ok(())
    }

    /// The next job, if any is left. A voter that has failed since the beginning does not stop the move.
    pub fn next(&self, group: &Picture, replies: &Replies, weights: &mut Weights) -> Decision<Option<NextJob>> {
        let primaries = self.at_rest(group, replies)?;
        let transfers = self.plan(&primaries, weights);
        let Some(first) = transfers.first() else { return Ok(None) };
        self.is_archived(&primaries)?;

        // The job's slots may have grown since the beginning.
        weights.measure(primaries.get(first.from), replies, &first.first_slots())?;
        let job = first.first_job(|slot| weights.bytes_of(slot));
        room::check(group.topology(), &primaries, weights, std::slice::from_ref(&job))?;
        Ok(Some(NextJob { job, slots_left: transfers.iter().map(|transfer| transfer.slots.len() as u64).sum() }))
    }

    /// Orders the job, until the source no longer has its slots.
    pub fn carry_out(&self, group: &Picture, replies: &Replies, job: &Transfer) -> Decision<()> {
        let primaries = self.at_rest(group, replies)?;
        // Since the job was planned, another command may have begun to remove the job's other shard.
        if !self.partners(&primaries).any(|partner| [job.from, job.to].contains(&partner.number)) {
            return Ok(());
        }

        let source = primaries.get(job.from);
        let target = primaries.get(job.to);
        if !job.slots.iter().all(|slot| source.line.slots.contains(slot)) {
            return Ok(());
        }

        let ranges = range_words(&job.slots);
        let mut words = vec!["SLOTSRANGE"];
        words.extend(ranges.iter().map(String::as_str));
        words.extend(["NODE", &target.line.id]);
        let request = Request::new(source.node, "cluster|migrateslots", &words);

        let mut pending = format!("shard {} is in a move of slots", job.from);
        if replies.times_accepted(request.name) > 0
            && let Some(last) = source.jobs(replies)?.first().filter(|last| !last.message.is_empty())
        {
            // The source may only have seen its connection close.
            let import = target.jobs(replies)?.into_iter().find(|import| import.name == last.name);
            if let Some(import) = import.filter(|import| import.message.starts_with(spec::error::IMPORT_OUT_OF_MEMORY))
            {
                return Err(ShardError::NoRoom(job.to, import.message).into());
            }
            pending = format!("a move from shard {} has failed, and is repeated: {}", job.from, as_line(&last.message));
        }
        Err(Order::new(request, pending).into())
    }
}

fn has_voters(target: &Primary) -> Decision<()> {
    let shard = &target.shard;
    if shard.voters().iter().filter(|voter| voter.is_ready).count() < SET {
        let text = format!("shard {} needs three voters that have caught up before it gets slots", target.number);
        return Err(Pending::with_machines(&text, shard, &shard.machines()).into());
    }
    voters::confirmed(shard)
}
