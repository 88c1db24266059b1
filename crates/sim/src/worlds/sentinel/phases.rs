//! The two phases of a world of sentinels: anything may fail, then everything is healed and all must agree.

use super::plan::Plan;
use super::world::World;
use crate::Violation;
use crate::explore::{Explored, Outcome};

/// How often it is looked whether all agree.
const LOOK_MS: u64 = 20;

/// Whether all agree: live sentinels on one primary that is one, and every live server follows it.
pub fn agreement(world: &World) -> Result<usize, String> {
    let mut primary: Option<(usize, u64)> = None;
    for node in 0..world.nodes.len() {
        let Some(view) = world.view(node) else { continue };
        let server = crate::replication::server_at(&view.host).ok_or("a primary that does not exist")?;
        if view.failover_epoch.is_some() || view.s_down || view.o_down {
            return Err(format!("sentinel {node} is not content: {view:?}"));
        }
        match primary {
            None => primary = Some((server, view.config_epoch)),
            Some(first) if first != (server, view.config_epoch) => {
                return Err(format!("sentinel {node} has server {server} in {}, another {first:?}", view.config_epoch));
            }
            Some(_) => {}
        }
    }
    let (primary, _) = primary.ok_or("no sentinel runs")?;
    if !world.server_runs(primary) {
        return Err(format!("the primary {primary} is dead"));
    }
    for i in (0..world.servers.len()).filter(|i| world.group.servers[*i].node.is_some()) {
        if i == primary {
            if let Some(other) = world.group.follows(i) {
                return Err(format!("the primary {i} is a replica of {other}"));
            }
            continue;
        }
        // Nobody can repair a replica of a replica that somebody made a primary before any sentinel heard of it.
        let name = format!("{}:6379", crate::replication::address(i));
        let known = |n: usize| world.view(n).is_some_and(|v| v.replicas.iter().any(|(r, _)| *r == name));
        if !(0..world.nodes.len()).any(known) {
            continue;
        }
        // Through a chain is fine, too.
        let mut at = i;
        for _ in 0..world.servers.len() {
            match world.group.follows(at) {
                Some(next) if world.is_linked(at) => at = next,
                _ => break,
            }
        }
        if at != primary {
            return Err(format!("server {i} does not follow the primary {primary} but ends at {at}"));
        }
    }
    Ok(primary)
}

/// What must hold in the end.
fn goal(world: &World) -> Result<(), String> {
    if world.plan.has_operator() { world.has_primary_by_files() } else { agreement(world).map(|_| ()) }
}

/// Runs a plan.
pub fn run(plan: &Plan, verbose: bool) -> Result<Outcome, Violation> {
    let mut world = World::new(plan.clone());
    if verbose {
        world.speak();
    }
    // First they must all have found each other: who knows few others needs few votes.
    let (sentinels, known) = (plan.sentinels - 1, known_replicas(plan));
    let settled = world.run_until_so(6000, |w| {
        (0..w.nodes.len()).all(|n| w.view(n).is_some_and(|v| v.sentinels == sentinels && v.replicas.len() >= known))
    });
    let first = |world: &World| world.checker.violations.first().cloned();
    if !settled {
        let what = "the sentinels did not find each other in six seconds of peace".to_owned();
        return Err(first(&world).unwrap_or(Violation { at: world.now, what }));
    }
    for net in [&mut world.net, &mut world.group.net] {
        net.lose(plan.lost_per_mille);
    }
    world.run_until(plan.heal_at);
    let victim = plan.kill_primary.then(|| world.believed_primary()).filter(|p| another_is_good(&world, *p));
    world.heal(victim);
    let healed_at = world.now;
    let (mut since, mut looked_at) = (None, 0);
    // All must agree for a while, not in passing.
    let agreed = world.run_until_so(plan.bound_ms(), |w| {
        if w.now < looked_at + LOOK_MS {
            return false;
        }
        looked_at = w.now;
        match goal(w) {
            Ok(()) => w.now > *since.get_or_insert(w.now) + 3 * w.plan.down_after_ms.min(1000),
            Err(_) => {
                since = None;
                false
            }
        }
    });
    if let Some(violation) = first(&world) {
        return Err(violation);
    }
    if !agreed {
        let what = format!(
            "no agreement within {} ms: {}",
            plan.bound_ms(),
            goal(&world).err().unwrap_or_else(|| "it does not last".into())
        );
        return Err(Violation { at: world.now, what });
    }
    Ok(Outcome { trace: world.trace, steps: world.steps, agreed_after_ms: world.now - healed_at })
}

/// Replicas of replicas are not in the primary's INFO.
fn known_replicas(plan: &Plan) -> usize {
    plan.follows.iter().filter(|f| **f == Some(0)).count()
}

/// Whether the group could go on without this server: another that may be promoted has been heard of, by all.
fn another_is_good(world: &World, victim: usize) -> bool {
    (0..world.servers.len()).any(|i| {
        let name = format!("{}:6379", crate::replication::address(i));
        let known = |n: usize| world.view(n).is_none_or(|v| v.replicas.iter().any(|(r, _)| *r == name));
        i != victim
            && world.servers[i].priority != 0
            && world.group.follows(i) == Some(victim)
            && world.is_linked(i)
            && (0..world.nodes.len()).all(known)
    })
}

impl Explored for Plan {
    const SIMPLER: &'static [fn(&mut Self)] = &[
        |p| p.write_ms = 0,
        |p| p.kill_primary = false,
        |p| p.lost_per_mille = 0,
        |p| p.delay_ms = (1, 1),
        |p| p.save_ms = (1, 1),
        |p| p.heal_at = p.faults.last().map_or(p.heal_at, |f| f.at + f.ms + 1000),
    ];

    fn from_seed(seed: u64) -> Self {
        Self::from_seed(seed)
    }

    fn run(&self, verbose: bool) -> Result<Outcome, Violation> {
        run(self, verbose)
    }

    fn faults(&self) -> usize {
        self.faults.len()
    }

    fn leave_out(&mut self, fault: usize) {
        self.faults.remove(fault);
    }
}
