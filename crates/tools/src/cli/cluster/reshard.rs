//! `reshard` and `rebalance`: which slots move where.

use super::group::Group;
use super::moving::{Progress, move_slots};
use super::{Failure, Result, ask, check, complaint};
use base::slots::{SLOTS, SlotSet};
use std::cmp::Reverse;

/// Splits `total` in proportion to the weights. The largest remainders get what rounding leaves.
fn apportion(total: usize, weights: &[f64]) -> Vec<usize> {
    let sum: f64 = weights.iter().sum();
    let exact: Vec<f64> = weights.iter().map(|weight| total as f64 * weight / sum).collect();
    let mut parts: Vec<usize> = exact.iter().map(|part| *part as usize).collect();
    let mut order: Vec<usize> = (0..weights.len()).filter(|at| weights[*at] > 0.0).collect();
    order.sort_by(|a, b| exact[*b].fract().total_cmp(&exact[*a].fract()));
    let rest = total.saturating_sub(parts.iter().sum());
    order.iter().take(rest).for_each(|at| parts[*at] += 1);
    parts
}

fn primary(group: &Group, id: &str) -> Result<usize> {
    group.find(id).filter(|at| group.nodes[*at].own.is_primary()).ok_or_else(|| {
        Failure::Finding(format!("*** The specified node ({id}) is not known or not a master, please retry."))
    })
}

pub fn reshard(group: &mut Group) -> Result {
    if !check::examine(group, true)?.is_empty() {
        return Err(complaint("*** Please fix your cluster problems before resharding"));
    }
    let options = &group.options.manager;
    let mut count = options.slots;
    while count == 0 {
        let answer = ask(&format!("How many slots do you want to move (from 1 to {SLOTS})? "))?;
        count = answer.parse().ok().filter(|count| *count <= SLOTS).unwrap_or(0);
    }
    let target = primary(group, &options.to.clone().map_or_else(|| ask("What is the receiving node ID? "), Ok)?)?;
    let mut sources = sources(group, target)?;
    println!("\nReady to move {count} slots.\n  Source nodes:");
    sources.iter().for_each(|at| println!("{}", group.describe(*at, "    ")));
    println!("  Destination node:\n{}\n  Resharding plan:", group.describe(target, "    "));

    let slots_of = |at: usize| &group.nodes[at].own.slots;
    sources.retain(|at| !slots_of(*at).is_empty());
    sources.sort_by_key(|at| Reverse(slots_of(*at).len()));
    let parts = apportion(count, &sources.iter().map(|at| slots_of(*at).len() as f64).collect::<Vec<_>>());
    let lowest = |(at, part): (usize, usize)| (slots_of(at).iter().take(part).collect(), at);
    let plan: Vec<(SlotSet, usize)> =
        sources.into_iter().zip(parts).filter(|(_, part)| *part > 0).map(lowest).collect();
    for (slots, source) in &plan {
        slots.iter().for_each(|slot| println!("    Moving slot {slot} from {}", group.nodes[*source].own.id));
    }
    if !options.has_agreed && ask("Do you want to proceed with the proposed reshard plan (yes/no)? ")? != "yes" {
        return Err(Failure::Quiet);
    }
    plan.into_iter().try_for_each(|(slots, source)| move_slots(group, &slots, source, target, Progress::Keys))?;
    // Replicas hear of the moves by gossip, and a check before that would fail.
    group.wait_for_agreement()
}

fn sources(group: &Group, target: usize) -> Result<Vec<usize>> {
    let ids = match &group.options.manager.from {
        Some(list) => list.split(',').filter(|id| !id.is_empty()).map(String::from).collect(),
        None => ask_for_sources()?,
    };
    let mut sources = Vec::new();
    for id in ids {
        let named = if id == "all" { group.primaries() } else { vec![primary(group, &id)?] };
        if id != "all" && named == [target] {
            println!("*** It is not possible to use the target node as source node.");
        }
        sources.extend(named.into_iter().filter(|at| *at != target));
    }
    sources.sort_unstable();
    sources.dedup();
    if sources.is_empty() { Err(complaint("*** No source nodes given, operation aborted.")) } else { Ok(sources) }
}

fn ask_for_sources() -> Result<Vec<String>> {
    println!("Please enter all the source node IDs.");
    println!("  Type 'all' to use all the nodes as source nodes for the hash slots.");
    println!("  Type 'done' once you entered all the source nodes IDs.");
    let mut ids = Vec::new();
    loop {
        match ask(&format!("Source node #{}: ", ids.len() + 1))? {
            id if id == "done" => return Ok(ids),
            id if id == "all" => return Ok(vec![id]),
            id => ids.push(id),
        }
    }
}

/// The primaries that take part in a rebalance, and their weights.
fn weighted(group: &Group) -> Result<(Vec<usize>, Vec<f64>)> {
    let (options, primaries) = (&group.options.manager, group.primaries());
    let mut weights = vec![1.0; group.nodes.len()];
    for (name, weight) in &options.weights {
        let is_named = |at: &usize| group.nodes[*at].own.id.starts_with(&name.to_ascii_lowercase());
        match primaries.iter().copied().filter(is_named).collect::<Vec<_>>()[..] {
            [at] => weights[at] = *weight,
            [] => return Err(Failure::Finding(format!("*** No such master node {name}"))),
            _ => return Err(Failure::Finding(format!("*** The IDs of several master nodes begin with {name}"))),
        }
    }
    let takes_part = |at: &usize| options.uses_empty_primaries || !group.nodes[*at].own.slots.is_empty();
    Ok(primaries.into_iter().filter(takes_part).map(|at| (at, weights[at])).unzip())
}

pub fn rebalance(group: &mut Group) -> Result {
    let (options, (nodes, weights)) = (&group.options.manager, weighted(group)?);
    if !check::examine(group, false)?.is_empty() {
        return Err(Failure::Finding("*** Please fix your cluster problems before rebalancing".into()));
    }
    let total: f64 = weights.iter().sum();
    if total == 0.0 {
        return Err(Failure::Finding("*** At least one master node needs a weight above 0".into()));
    }
    let counts: Vec<(usize, usize)> =
        nodes.iter().map(|at| group.nodes[*at].own.slots.len()).zip(apportion(SLOTS, &weights)).collect();
    let is_far_off = |&(has, due): &(usize, usize)| match has {
        0 => due > 1,
        _ => has.abs_diff(due) as f64 * 100.0 / has as f64 > options.threshold_percent,
    };
    // With `redis-cli`, too, a threshold of 0 turns rebalancing off.
    if options.threshold_percent == 0.0 || !counts.iter().any(is_far_off) {
        println!("*** No rebalancing needed! All nodes are within the {:.2}% threshold.", options.threshold_percent);
        return Ok(());
    }
    println!(">>> Rebalancing across {} nodes. Total weight = {total:.2}", nodes.len());
    let mut surpluses: Vec<(isize, usize)> =
        counts.iter().map(|(has, due)| *has as isize - *due as isize).zip(nodes).collect();
    surpluses.sort_unstable();
    for (surplus, at) in surpluses.iter().filter(|_| group.options.verbose) {
        println!("{} balance is {surplus} slots", group.nodes[*at].address());
    }
    surpluses.retain(|(surplus, _)| *surplus != 0);
    while let [(lack, target), .., (surplus, source)] = &mut surpluses[..] {
        let count = (*surplus).min(-*lack);
        if count <= 0 {
            return Err(Failure::Finding("*** Some slots have several owners: try --cluster fix".into()));
        }
        println!("Moving {count} slots from {} to {}", group.nodes[*source].address(), group.nodes[*target].address());
        if options.simulates {
            println!("{}", "#".repeat(count as usize));
        } else {
            let slots = group.nodes[*source].own.slots.iter().take(count as usize).collect();
            move_slots(group, &slots, *source, *target, Progress::Mark)?;
        }
        (*surplus, *lack) = (*surplus - count, *lack + count);
        surpluses.retain(|(surplus, _)| *surplus != 0);
    }
    group.wait_for_agreement()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_add_up_and_a_weight_of_zero_gets_nothing() {
        assert_eq!(apportion(10, &[1.0, 1.0, 1.0]), [4, 3, 3]);
        assert_eq!(apportion(SLOTS, &[0.0, 1.0, 2.0]), [0, 5461, 10923]);
        assert_eq!(apportion(1, &[]), [0; 0]);
    }
}
