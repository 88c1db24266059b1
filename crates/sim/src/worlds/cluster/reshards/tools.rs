//! The commands that `--cluster reshard` and `--cluster fix` of Redis and Valkey send for one slot, and those of an operator by hand.

use super::keys::{Keys, keys_at, primaries};
use super::session::{CLOSING_MS, Session, Step, Stop};
use super::{TIMEOUT, Task, pick};

/// Whose `cli` runs. They differ in how they end a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tool {
    /// It tells the primaries in the order of its list, so the source may come before the target.
    Redis6,
    /// It tells the target, the source and the others, and stops at an error unless the source has become a replica.
    Redis7,
    /// It also continues if the source's replicas do not answer.
    Valkey,
}

/// What a tool has read from the primaries at its start.
struct Survey {
    primaries: Vec<usize>,
    owners: Vec<usize>,
    migrating: Vec<usize>,
    importing: Vec<usize>,
}

pub fn run(session: &mut Session, task: Task, tool: Tool) -> Step {
    match task {
        Task::Reshard | Task::Fix if needs_fix(session) => fix_slot(session, tool),
        Task::Reshard => reshard(session, tool),
        Task::Fix => Ok(()),
        Task::AddAgain => add_again(session),
        Task::GiveAndTake => give_and_take(session),
        Task::FinishEarly => {
            let (_, target) = open_move(session)?;
            set_slot(session, target, "NODE", target)
        }
        Task::Abandon => abandon(session),
        Task::FailOver => fail_over(session),
    }
}

fn needs_fix(session: &Session) -> bool {
    let world = &session.world;
    session.keys.owners(world).is_empty() || primaries(world).into_iter().any(|at| Keys::is_open(world, at))
}

/// Both tools refuse to work while a primary does not answer.
fn survey(session: &mut Session) -> Step<Survey> {
    let world = &mut session.world;
    if world.machines.iter().any(|machine| machine.core().is_none()) {
        return Err(Stop::Ended);
    }

    let mut primaries = primaries(world);
    let first = world.rng.below(primaries.len() as u64) as usize;
    primaries.rotate_left(first);

    let migrating = primaries.iter().copied().filter(|at| world.core(*at).migrating().next().is_some()).collect();
    let importing = primaries.iter().copied().filter(|at| world.core(*at).importing().next().is_some()).collect();
    Ok(Survey { owners: session.keys.owners(world), primaries, migrating, importing })
}

fn set_slot(session: &mut Session, at: usize, action: &str, about: usize) -> Step {
    let id = session.world.machines[about].core().ok_or(Stop::Ended)?.myself().id();
    session.call(at, &format!("SETSLOT {} {action} {id}", session.keys.slot))
}

/// The keys are exposed unless all agree that the slot is this node's.
fn close(session: &mut Session, at: usize) -> Step {
    session.reach(at)?;
    let is_undisputed = session.agrees() && session.keys.owners(&session.world) == [at];
    session.keys.closing = (!is_undisputed).then_some(at);

    let outcome = session.execute(at, &format!("SETSLOT {} STABLE", session.keys.slot));
    session.keys.exposed.extend(session.keys.closing.take());
    outcome
}

fn reshard(session: &mut Session, tool: Tool) -> Step {
    if !session.wait_until(TIMEOUT, Session::agrees)? {
        return Err(Stop::Ended);
    }

    let survey = survey(session)?;
    let source = *survey.owners.first().ok_or(Stop::Ended)?;
    let target = *survey.primaries.iter().find(|at| **at != source).ok_or(Stop::Ended)?;
    move_slot(session, tool, &survey, source, target)
}

fn move_slot(session: &mut Session, tool: Tool, survey: &Survey, source: usize, target: usize) -> Step {
    set_slot(session, target, "IMPORTING", source)?;
    set_slot(session, source, "MIGRATING", target)?;
    session.migrate(source, target)?;

    let mut order = survey.primaries.clone();
    if tool != Tool::Redis6 {
        order.sort_by_key(|at| (*at != target, *at != source));
    }
    for at in order {
        let is_harmless = |error: &str| match tool {
            Tool::Redis6 => false,
            Tool::Redis7 => error.contains("only with masters"),
            Tool::Valkey => error.contains("only with masters") || error.starts_with("NOREPLICAS"),
        };
        match set_slot(session, at, "NODE", target) {
            Err(Stop::Refused(error)) if at == source && is_harmless(&error) => {}
            outcome => outcome?,
        }
    }
    Ok(())
}

/// Repairs a slot that is open or has no owner.
pub fn fix_slot(session: &mut Session, tool: Tool) -> Step {
    let mut survey = survey(session)?;

    // A node with keys counts as an owner, and as an importer unless the slot is open there.
    let mut holders = Vec::new();
    for &at in &survey.primaries {
        if survey.owners.contains(&at) || session.count_keys(at)? > 0 {
            holders.push(at);
        }
    }

    let owner = if let [only] = holders[..]
        && !survey.owners.is_empty()
    {
        only
    } else {
        let owner = give_to_fullest(session, &survey)?;
        survey.migrating.retain(|at| *at != owner && !holders.contains(at));
        survey.importing.retain(|at| *at != owner && !holders.contains(at));
        for &at in holders.iter().filter(|at| **at != owner) {
            // The slot may have no owner in this node's view.
            match session.call(at, &format!("DELSLOTS {}", session.keys.slot)) {
                Ok(()) | Err(Stop::Refused(_)) => {}
                Err(stop) => return Err(stop),
            }
            set_slot(session, at, "NODE", owner)?;
            set_slot(session, at, "IMPORTING", owner)?;
            survey.importing.push(at);
        }
        owner
    };

    match (&survey.migrating[..], &survey.importing[..]) {
        (&[source], &[target]) => move_slot(session, tool, &survey, source, target),
        ([], importers) => {
            for &at in importers.iter().filter(|at| **at != owner) {
                session.migrate(at, owner)?;
                close(session, at)?;
            }
            survey.primaries.iter().filter(|at| **at != owner).try_for_each(|at| set_slot(session, *at, "NODE", owner))
        }
        // No node but the owner has keys.
        (sources, importers) => sources.iter().chain(importers).try_for_each(|at| close(session, *at)),
    }
}

/// Gives the slot to the primary with most keys, before the former owner is told.
fn give_to_fullest(session: &mut Session, survey: &Survey) -> Step<usize> {
    let mut counts = Vec::new();
    for &at in &survey.primaries {
        counts.push((session.count_keys(at)?, at));
    }
    let (_, owner) = counts.into_iter().max().ok_or(Stop::Ended)?;

    close(session, owner)?;
    let slot = session.keys.slot;
    session.transact(owner, &[&format!("DELSLOTS {slot}"), &format!("ADDSLOTS {slot}"), "BUMPEPOCH"])?;

    // An owner that has crashed meanwhile starts with the open slots that the tool has seen.
    let world = &session.world;
    let crashed = survey.owners.iter().copied().filter(|at| world.machines[*at].core().is_none());
    let mut rivals: Vec<_> = crashed.filter(|at| !survey.migrating.contains(at)).collect();
    rivals.extend(session.keys.owners(world).into_iter().filter(|at| *at != owner && !Keys::is_open(world, *at)));
    session.keys.exposed.extend(rivals);
    Ok(owner)
}

/// The source and the target of a move that has stopped half-way, once all agree.
fn open_move(session: &mut Session) -> Step<(usize, usize)> {
    if !session.wait_until(TIMEOUT, Session::agrees)? {
        return Err(Stop::Ended);
    }

    let survey = survey(session)?;
    match (&survey.migrating[..], &survey.importing[..]) {
        (&[source], &[target]) if survey.owners == [source] => Ok((source, target)),
        _ => Err(Stop::Ended),
    }
}

fn add_again(session: &mut Session) -> Step {
    let (source, _) = open_move(session)?;
    let slot = session.keys.slot;
    session.call(source, &format!("DELSLOTS {slot}"))?;
    session.call(source, &format!("ADDSLOTS {slot}"))?;
    session.call(source, "BUMPEPOCH")
}

fn give_and_take(session: &mut Session) -> Step {
    let (source, target) = open_move(session)?;
    let [give, take] =
        [target, source].map(|at| format!("SETSLOT {} NODE {}", session.keys.slot, session.world.id(at)));

    // A source that has keys refuses the first command.
    if session.world.rng.below(2) == 0 {
        session.migrate(source, target)?;
    }
    session.transact(source, &[&give, &take, "BUMPEPOCH"])
}

/// Closes a slot whose keys a node has kept, and may begin to move the slot back to that node at once.
fn abandon(session: &mut Session) -> Step {
    if !session.wait_until(TIMEOUT, Session::agrees)? {
        return Err(Stop::Ended);
    }

    let survey = survey(session)?;
    let (&[keeper], &[owner]) = (&survey.migrating[..], &survey.owners[..]) else { return Err(Stop::Ended) };
    if keeper == owner {
        return Err(Stop::Ended);
    }

    close(session, keeper)?;
    let abandoned = keys_at(&session.world, keeper);
    session.keys.forget(abandoned);

    if session.world.rng.below(2) == 0 {
        match set_slot(session, keeper, "IMPORTING", owner) {
            Ok(()) => return set_slot(session, owner, "MIGRATING", keeper),
            Err(Stop::Ended | Stop::Refused(_)) => {}
            Err(stop) => return Err(stop),
        }
    }
    Ok(session.wait(CLOSING_MS)?)
}

fn fail_over(session: &mut Session) -> Step {
    session.await_calm()?;
    if !session.wait_until(TIMEOUT, Session::agrees)? {
        return Err(Stop::Ended);
    }

    let world = &mut session.world;
    let primaries = primaries(world);
    let replicas: Vec<_> = (0..world.machines.len()).filter(|at| !primaries.contains(at)).collect();
    if replicas.is_empty() {
        return Ok(());
    }
    let replica = pick(&mut world.rng, &replicas);
    let primary = world.core(replica).myself().primary();
    if session.keys.exposed.iter().any(|at| Some(world.id(*at)) == primary) {
        session.keys.exposed.insert(replica);
    }

    session.execute(replica, "FAILOVER")?;
    session
        .wait_until(4 * TIMEOUT, |session| !session.world.core(replica).myself().is_replica() && session.agrees())?;
    Ok(())
}
