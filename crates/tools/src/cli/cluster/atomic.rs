//! Moving slots at once, with `CLUSTER MIGRATESLOTS`. The nodes do the work, so a move goes on if this program is stopped.

use super::group::Group;
use super::node::Node;
use super::{Failure, Result};
use crate::jobs::Job;
use base::slots::SlotSet;
use client::waiting::poll;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(50);

/// How a move has ended.
pub enum Outcome {
    Moved,
    /// One of the two nodes has no atomic moves.
    NotOffered(String),
    /// The target lacks the memory, as this message says.
    NoRoom(String),
    /// The slots are still the source's, for this reason.
    Failed(String),
}

fn jobs(node: &mut Node) -> Result<Vec<Job>> {
    Ok(Job::parse_all(&node.link.run("CLUSTER GETSLOTMIGRATIONS")?))
}

/// Fails if a move keeps meeting an obstacle, while which its slots may serve nobody.
pub fn require_none_stuck(group: &mut Group) -> Result {
    let mut lines = Vec::new();
    for at in group.primaries() {
        let node = &mut group.nodes[at];
        let listed = match jobs(node) {
            // Redis has no such jobs.
            Err(Failure::Refused { .. }) => continue,
            listed => listed?,
        };
        for Job { ranges, message, .. } in listed.iter().filter(|job| job.is_running() && !job.message.is_empty()) {
            lines.push(format!(
                "[ERR] Node {} is stuck in an atomic move of the slots {ranges}: {message}",
                node.address()
            ));
        }
    }
    if lines.is_empty() { Ok(()) } else { Err(Failure::Finding(lines.join("\n"))) }
}

/// Waits until a job has ended on a node, and returns it, unless the node keeps no record. The nodes end a job that is stuck.
fn await_end(node: &mut Node, is_it: impl Fn(&Job) -> bool, show: impl Fn(&str)) -> Result<Option<Job>> {
    poll(POLL, || match jobs(node)?.into_iter().find(&is_it) {
        Some(job) if job.is_running() => {
            show(&job.state);
            Ok(None)
        }
        ended => Ok(Some(ended)),
    })
}

/// Moves the slots if both nodes can. `show` is told the job's states.
pub fn move_slots(
    group: &mut Group,
    slots: &SlotSet,
    source: usize,
    target: usize,
    show: impl Fn(&str),
) -> Result<Outcome> {
    let mut earlier = Vec::new();
    for at in [target, source] {
        earlier = match jobs(&mut group.nodes[at]) {
            Err(Failure::Refused { by, error }) => return Ok(Outcome::NotOffered(format!("{by}: {error}"))),
            listed => listed?,
        };
    }
    let ranges: Vec<String> = slots.ranges().map(|range| format!("{} {}", range.start(), range.end())).collect();
    let id = group.nodes[target].own.id.clone();
    match group.nodes[source].link.run(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {} NODE {id}", ranges.join(" "))) {
        Err(Failure::Refused { error, .. }) => return Ok(Outcome::Failed(error)),
        reply => reply?,
    };
    let is_new = |job: &Job| job.is_export && job.target == id && earlier.iter().all(|old| old.name != job.name);
    let job = await_end(&mut group.nodes[source], is_new, &show)?;
    // A source that has lost contact reports a failure, although the target may still take the slots. So the target decides.
    let is_same = |other: &Job| job.as_ref().map_or_else(|| other.target == id, |job| job.name == other.name);
    let import = await_end(&mut group.nodes[target], is_same, &show)?;
    group.nodes[target].refresh()?;
    if slots.iter().all(|slot| group.nodes[target].own.slots.contains(slot)) {
        // The next target must have heard of this epoch.
        return group.wait_for_agreement().map(|()| Outcome::Moved);
    }
    // The source may only have seen its connection close.
    if let Some(import) = import.filter(|import| import.message.starts_with(spec::error::IMPORT_OUT_OF_MEMORY)) {
        return Ok(Outcome::NoRoom(import.message));
    }
    match job {
        Some(job) if job.state == "cancelled" => {
            Err(Failure::Finding("[ERR] The slot migration was cancelled.".into()))
        }
        Some(job) => Ok(Outcome::Failed(job.message)),
        None => Ok(Outcome::Failed("the source keeps no record of the job".into())),
    }
}
