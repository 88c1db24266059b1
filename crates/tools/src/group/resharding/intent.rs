//! Has a shard store that it is joining or leaving, and lets only one shard at a time do so. No I/O.
//!
//! Each shard stores its own intent, so two commands can store theirs at the same moment. Each then sees the other's. A
//! removal that has only just stored its intent withdraws it. If both intents stay, the shards take turns.

use crate::group::cluster::bus;
use crate::group::decisions::decision::{self, Decision, Next, Order, Request, wait};
use crate::group::decisions::error::Error;
use crate::group::decisions::shard_error::ShardError;
use base::shard::{ShardIntent, ShardNumber};
use client::group::Picture;
use client::mutants::{Mutant, breaks};
use std::time::{Duration, Instant};

/// Of two removals that begin at once, the one that goes first waits this long for the other to withdraw.
const WITHDRAWAL_TIME: Duration = Duration::from_secs(2);

/// What one command wants a shard's intent to be.
#[derive(Debug)]
pub struct Intention {
    wanted: ShardIntent,
    /// The command has `--undo`, so it may reverse the opposite intent.
    may_reverse: bool,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Unstored,
    /// The command has ordered a staying shard to leave.
    Ordered,
    /// The shard has stored that it is leaving, but the command has seen another shard's intent since this time.
    Contested(Instant),
    Stored,
}

impl Intention {
    pub fn new(wanted: ShardIntent, may_reverse: bool) -> Self {
        Self { wanted, may_reverse, state: State::Unstored }
    }

    /// Whether the command has seen its intent in the shard.
    pub fn is_stored(&self) -> bool {
        self.state == State::Stored
    }

    fn is_met_by(&self, present: ShardIntent) -> bool {
        present == self.wanted || self.wanted.is_departing() && present.is_departing()
    }

    /// Refuses if another command wants the opposite of this shard, or has called this one off.
    pub fn check(&self, shard: &Picture) -> Result<(), ShardError> {
        // A replica may report an old intent, so only the primary can show that a stored intent was called off.
        let is_told = shard.primary().is_some() || !self.is_stored();
        let Some((line, present)) = shard.line().zip(shard.intent()).filter(|_| is_told) else { return Ok(()) };
        if self.is_met_by(present) {
            return Ok(());
        }

        if self.is_stored() {
            Err(ShardError::CalledOff(line.number()))
        } else if present == ShardIntent::Staying || self.may_reverse && present.may_become(self.wanted) {
            Ok(())
        } else {
            Err(ShardError::Unfinished(line, present))
        }
    }

    /// Has the shard's primary commit the intent.
    pub fn store(&mut self, now: Instant, shard: &Picture) -> Decision<()> {
        let primary = decision::primary(shard)?;
        if breaks(Mutant::StoresNoIntent) {
            return Ok(());
        }

        let unreadable = || Error::Unreadable(primary.node.address.clone(), "its shard's intent");
        let present = primary.server.shard_intent.ok_or_else(unreadable)?;
        self.check(shard)?;
        if !self.is_met_by(present) {
            let may_withdraw = present == ShardIntent::Staying && self.wanted.is_departing() && shard.slot_count() > 0;
            self.state = if may_withdraw { State::Ordered } else { State::Unstored };
            return change(shard, present, self.wanted);
        }

        let since = match self.state {
            State::Ordered => Some(now),
            State::Contested(since) => Some(since),
            State::Unstored | State::Stored => None,
        };
        if let Some(since) = since.filter(|_| present == ShardIntent::Leaving)
            && let Some(rival) = first_rival(shard)
        {
            self.state = State::Contested(since);
            if turn_of(shard) < turn_of(&rival) && now - since < WITHDRAWAL_TIME {
                return wait("another command has begun at the same moment");
            }
            return change(shard, present, ShardIntent::Staying);
        }

        self.state = State::Stored;
        Ok(())
    }
}

/// Orders the shard's primary to change the intent. The order has no effect on another node, or after another change.
pub fn change<T>(shard: &Picture, from: ShardIntent, to: ShardIntent) -> Decision<T> {
    let primary = decision::primary(shard)?.node;
    let request = Request::new(primary, "cluster|intent", &[&bus::own_line(primary)?.id, from.name(), to.name()]);
    Err(Next::from(Order::new(request, format!("the shard has not stored the intent `{}` yet", to.name()))))
}

/// Whether the cluster knows this shard, and the shard is joining or leaving.
pub fn is_under_way(shard: &Picture) -> bool {
    shard.is_in_cluster() && shard.intent().is_some_and(|intent| intent != ShardIntent::Staying)
}

/// A joining shard goes first, because it adds room. One that has left moves nothing, and goes last.
fn turn_of<'a>(shard: &'a Picture) -> (bool, bool, Option<ShardNumber>, Option<&'a str>) {
    let intent = shard.intent().unwrap_or_default();
    (intent == ShardIntent::Left, intent.is_departing(), shard.shard(), shard.id())
}

/// Among the other shards that are joining or leaving, the one that goes first.
pub fn first_rival<'a>(shard: &'a Picture) -> Option<Picture<'a>> {
    let mut others = Picture::all_in(shard.topology());
    others.retain(|other| other.id() != shard.id() && is_under_way(other));
    others.into_iter().min_by(|one, other| turn_of(one).cmp(&turn_of(other)))
}

/// Refuses because this shard is being added or removed.
pub fn refuse_for(busy: &Picture) -> Result<(), ShardError> {
    match busy.line().zip(busy.intent()) {
        Some((line, intent)) => Err(ShardError::Unfinished(line, intent)),
        None => Ok(()),
    }
}

/// Refuses to begin with this shard while another is under way.
pub fn refuse_rivals(shard: &Picture) -> Result<(), ShardError> {
    match first_rival(shard) {
        Some(rival) if !is_under_way(shard) => refuse_for(&rival),
        Some(_) | None => Ok(()),
    }
}

/// Waits while another shard goes first.
pub fn await_turn(shard: &Picture) -> Decision<()> {
    let Some(rival) = first_rival(shard).filter(|rival| turn_of(rival) < turn_of(shard)) else { return Ok(()) };
    let Some((line, intent)) = rival.line().zip(rival.intent()) else { return Ok(()) };

    wait(format!(
        "shard {} is {} too, and goes first. If that lasts, finish it: {}",
        line.number(),
        intent.name(),
        line.command(intent)
    ))
}
