//! The sentinels of the source, and the other replicas that they could promote.
//!
//! A manual failover of Redis's sentinels leaves the old primary writable. So the servers switch first, and `SENTINEL FAILOVER` only
//! makes the sentinels promote the server that is the primary already. They choose by `replica-priority`, so each rival of the target
//! gets [`HANDICAP`] added to its own. That keeps the replicas' order for a real failover meanwhile, and any later run can subtract it.

use super::node::Node;
use super::plan::{Naming, Watched};
use client::reply::text;
use client::topology::{Discovery, HELLO_CHANNEL, Product, Role, Standing, Topology, Watch};
use client::{Failure, Login};
use resp::Value;
use std::time::Duration;

/// Priorities are below 2^31, so it can be added to any that is below itself.
pub const HANDICAP: u64 = 1_000_000_000;
/// `FAILOVER` waits for the target's acknowledgement, which comes once a second.
pub const PAUSE_MS_MIN: u64 = 1500;
/// How long a node may take for each question of a look. Clients have no primary while the looks after a switch last.
const LOOK_TIME: Duration = Duration::from_secs(1);
/// A sentinel closes the subscribers of a server that it repoints, so a search can miss the hellos.
const SEARCHES_MAX: usize = 3;

/// A server as a sentinel lists it.
#[derive(Debug, Default)]
struct Entry {
    address: String,
    run_id: String,
    flags: String,
    priority: u64,
}

/// What one sentinel says.
#[derive(Debug, Default)]
struct View {
    /// The address that clients get.
    named: String,
    primary: Entry,
    replicas: Vec<Entry>,
    is_tilted: bool,
}

/// Another replica.
struct Other {
    node: Node,
    run_id: String,
    /// `None` if it has not answered the last look.
    priority: Option<u64>,
}

pub struct Group {
    name: String,
    /// Rekindle's come first, because their failover loses nothing even if it comes at the wrong moment.
    sentinels: Vec<Node>,
    has_own_sentinels: bool,
    others: Vec<Other>,
    /// The run ids of the source and the target.
    pair: [String; 2],
    target_priority: u64,
    down_after_ms: u64,
    /// The first sentinel that has answered the last look, and its view.
    first: Option<(usize, View)>,
    /// Why the last look was [`Naming::Unsettled`].
    pub hindrance: String,
    /// What the search has found in the way of a move.
    obstacles: Vec<String>,
}

impl Entry {
    fn parse(entry: &Value) -> Self {
        let field = |name| client::reply::field(entry, name);
        let priority = field("slave-priority").parse().unwrap_or(0);
        Self {
            address: format!("{}:{}", field("ip"), field("port")),
            run_id: field("runid"),
            flags: field("flags"),
            priority,
        }
    }

    fn has(&self, flag: &str) -> bool {
        self.flags.split(',').any(|own| own == flag)
    }
}

impl View {
    fn of(sentinel: &mut Node, name: &str) -> Result<Self, String> {
        let is_tilted = sentinel.report_within(LOOK_TIME)?.info.get("sentinel_tilt") == "1";
        let mut ask =
            |command| sentinel.ask_within(LOOK_TIME, command, &[name]).map_err(|failure| sentinel.blame(&failure));
        let replicas = ask("sentinel|replicas")?.elements().iter().map(Entry::parse).collect();
        let named = ask("sentinel|get-master-addr-by-name")?.elements().iter().map(text).collect::<Vec<_>>().join(":");
        Ok(Self { named, primary: Entry::parse(&ask("sentinel|master")?), replicas, is_tilted })
    }

    /// Whom the sentinel names, or why that is not settled. Servers are told by their run ids, since addresses have many spellings.
    fn naming(&self, [source, target]: &[String; 2]) -> Result<Naming, String> {
        let entry = self.replicas.iter().find(|replica| replica.run_id == *target);
        if self.primary.run_id == *target || entry.is_some_and(|entry| entry.address == self.named) {
            return Ok(Naming::Target);
        }
        let is_rival = |other: &&Entry| {
            let outranks = |entry: &Entry| (1..=entry.priority).contains(&other.priority);
            other.run_id != *target && !other.has("s_down") && entry.is_some_and(outranks)
        };
        Err(match (entry, self.replicas.iter().find(is_rival)) {
            _ if self.primary.run_id != *source => format!("names {} as the primary", self.named),
            _ if self.primary.has("failover_in_progress") => "is failing over".into(),
            _ if self.is_tilted => "is in TILT".into(),
            (None, _) => {
                "has not heard from TO: check that TO accepts its auth-user and auth-pass, and is announced".into()
            }
            (Some(entry), _) if entry.has("s_down") || entry.has("disconnected") => "does not reach TO".into(),
            (Some(entry), _) if entry.priority == 0 => "finds replica-priority 0 on TO".into(),
            (Some(_), Some(rival)) => format!("might promote {}, by its replica-priority", rival.address),
            (Some(_), None) => return Ok(Naming::SourceThenTarget),
        })
    }
}

/// How many sentinels listen on a server.
pub fn subscribers(node: &mut Node) -> Result<i64, String> {
    Ok(node.ask("pubsub|numsub", &[HELLO_CHANNEL])?.elements().get(1).and_then(Value::as_int).unwrap_or(0))
}

/// The group of the source, if sentinels watch it. To overlook them would be worse than to fail: they would undo the switch.
fn search(from: &mut Node, discovery: &Discovery) -> Result<Option<Topology>, String> {
    for _ in 0..SEARCHES_MAX {
        let topology = discovery.discover().map_err(|error| error.to_string())?;
        if !topology.with_role(Role::Sentinel).is_empty() {
            return Ok(Some(topology));
        }
        if subscribers(from)? == 0 {
            return Ok(None);
        }
        if let Some(refusal) = topology.nodes.iter().find_map(|node| node.report.as_ref().ok()?.refusals.first()) {
            return Err(format!("{from}: {refusal}"));
        }
    }
    Err(format!("{from} has subscribers of {HELLO_CHANNEL}, but no sentinel of this group has announced itself there"))
}

impl Group {
    /// Finds the sentinels of the source, if it has any.
    pub fn find(from: &mut Node, to: &mut Node, discovery: &Discovery) -> Result<Option<Self>, String> {
        let (topology, target) = (search(from, discovery)?, to.report()?);
        let pair = [from.report()?.info.get("run_id").to_owned(), target.info.get("run_id").to_owned()];
        let is_known =
            topology.iter().flat_map(|topology| &topology.nodes).any(|node| node.info().get("run_id") == pair[1]);
        let is_apart = target.info.is_primary() && target.count("connected_slaves") == 0;
        if !is_known && (is_apart || topology.is_none()) && subscribers(to)? > 0 {
            return Err(format!(
                "{to} is watched by other sentinels than {from}: remove it from them with SENTINEL REMOVE"
            ));
        }
        let Some(topology) = topology else { return Ok(None) };
        let mut group = Self {
            name: topology.name.clone().unwrap_or_default(),
            sentinels: Vec::new(),
            has_own_sentinels: false,
            others: Vec::new(),
            pair,
            target_priority: to.setting("replica-priority")?.parse().unwrap_or(0),
            down_after_ms: u64::MAX,
            first: None,
            hindrance: String::new(),
            obstacles: Vec::new(),
        };
        let watches: Vec<&Watch> =
            topology.nodes.iter().filter_map(|node| node.report.as_ref().ok()?.watch.as_ref()).collect();
        group.add_sentinels(&topology, &watches, from, discovery.sentinel_login.as_ref())?;
        group.add_others(&topology, &watches, from);
        Ok(Some(group))
    }

    fn add_sentinels(
        &mut self,
        topology: &Topology,
        watches: &[&Watch],
        from: &Node,
        login: Option<&Login>,
    ) -> Result<(), String> {
        for at in topology.with_role(Role::Sentinel) {
            let found = &topology.nodes[at];
            let node = from.neighbour(&found.asked_at, login.cloned());
            let mut as_peer = watches.iter().flat_map(|watch| &watch.sentinels);
            let is_down = as_peer.any(|peer| peer.is_down && topology.find(&peer.address) == Some(at));
            match found.report.as_ref().map(|report| (report, &report.watch)) {
                Ok((report, Some(watch))) => {
                    let is_own = report.product().0 == Product::Rekindle;
                    self.sentinels.insert(if is_own { 0 } else { self.sentinels.len() }, node);
                    self.has_own_sentinels |= is_own;
                    self.down_after_ms = self.down_after_ms.min(watch.down_after_ms);
                }
                Ok((report, None)) => {
                    self.obstacles
                        .extend(report.refusals.first().map(|refusal| format!("The sentinel {node}: {refusal}.")));
                }
                // It learns of the new primary from the others when it is back.
                Err(Failure::Unreachable(_)) if is_down => {}
                Err(failure @ (Failure::NeedsLogin | Failure::LoginRefused)) => {
                    self.obstacles
                        .push(format!("The sentinel {node}: {failure}. Give --sentinel-user and --sentinel-pass."));
                }
                Err(failure) => self.obstacles.push(format!("The sentinel {node}: {failure}.")),
            }
        }
        if self.sentinels.is_empty() {
            return Err(format!(
                "no sentinel of {from} can be asked. {}",
                self.obstacles.first().map_or("", String::as_str)
            ));
        }
        Ok(())
    }

    fn add_others(&mut self, topology: &Topology, watches: &[&Watch], from: &Node) {
        for (at, found) in topology.nodes.iter().enumerate() {
            let mut listed = watches.iter().flat_map(|watch| &watch.replicas);
            let is_listed = listed.any(|peer| topology.find(&peer.address) == Some(at));
            let is_hidden = found.info().get("replica_announced") == "0";
            let run_id = found.info().get("run_id").to_owned();
            if found.report.is_err() || self.pair.contains(&run_id) {
                continue;
            }
            let node = from.neighbour(
                &found.asked_at,
                from.endpoint().login.clone().filter(|_| found.standing >= Standing::Member),
            );
            if is_hidden && self.is_rival(found.info().get("slave_priority").parse().unwrap_or(0)) {
                self.obstacles.push(format!(
                    "The sentinels might promote {node}, and do not show it (replica-announced no). Give it replica-priority 0."
                ));
            } else if is_listed
                || found.link.is_some_and(|link| self.pair[0] == topology.nodes[link.primary].info().get("run_id"))
            {
                self.others.push(Other { node, run_id, priority: None });
            }
        }
    }

    fn is_rival(&self, priority: u64) -> bool {
        (1..=self.target_priority).contains(&priority) && priority < HANDICAP
    }

    pub fn describe(&self) -> String {
        format!("Sentinels: {} watch {}. Other replicas: {}.", self.sentinels.len(), self.name, self.others.len())
    }

    /// Rekindle's sentinels notice a switch at once, and fail over to the new primary if enough of them agree.
    pub fn follows_unasked(&self) -> bool {
        self.has_own_sentinels
    }

    /// The longest wait for the target. Sentinels find the source down if it holds their hellos for `down-after-milliseconds`.
    pub fn pause_ms_max(&self) -> u64 {
        (self.down_after_ms / 2).max(PAUSE_MS_MIN)
    }

    /// What stands in the way of a switch.
    pub fn check(&mut self) -> Result<Vec<String>, String> {
        let mut obstacles = self.obstacles.clone();
        let commands = ["sentinel|failover n", "sentinel|master n", "sentinel|get-master-addr-by-name n"];
        for sentinel in &mut self.sentinels {
            obstacles.extend(sentinel.lack(&commands)?);
        }
        for other in &mut self.others {
            obstacles.extend(other.node.lack(&["config|get n", "config|set n v", "config|rewrite"])?);
        }
        if self.down_after_ms < 2 * PAUSE_MS_MIN {
            obstacles.push(format!(
                "The sentinels could take the pause of the switch for a failure. Run SENTINEL SET {} down-after-milliseconds {} on each.",
                self.name,
                2 * PAUSE_MS_MIN
            ));
        }
        Ok(obstacles)
    }

    /// Asks all nodes. Before the switch every sentinel has to answer; afterwards the clients must not wait for a silent one.
    pub fn look(&mut self, is_switched: bool) -> Watched {
        for other in &mut self.others {
            let reply = other.node.ask_within(LOOK_TIME, "config|get", &["replica-priority"]);
            other.priority = reply.ok().and_then(|reply| text(reply.elements().get(1)?).parse().ok());
        }
        let mut namings = Vec::new();
        self.first = None;
        self.hindrance = "the sentinels disagree".into();
        for (at, sentinel) in self.sentinels.iter_mut().enumerate() {
            let (hindrance, counts) = match View::of(sentinel, &self.name) {
                Ok(view) => {
                    let naming = view.naming(&self.pair);
                    self.first.get_or_insert((at, view));
                    namings.extend(naming.as_ref().ok());
                    let Err(why) = naming else { continue };
                    (format!("the sentinel {sentinel} {why}"), true)
                }
                Err(why) => (why, !is_switched),
            };
            self.hindrance = hindrance;
            namings.extend(counts.then_some(Naming::Unsettled));
        }
        let agreed = namings.first().filter(|first| namings.iter().all(|naming| naming == *first));
        let priorities = || self.others.iter().filter_map(|other| other.priority);
        Watched {
            naming: agreed.copied().unwrap_or(Naming::Unsettled),
            has_rivals: priorities().any(|priority| self.is_rival(priority)),
            has_handicaps: priorities().any(|priority| priority > HANDICAP),
        }
    }

    pub fn handicap(&mut self) -> Result<(), String> {
        for at in 0..self.others.len() {
            if let Some(priority) = self.others[at].priority.filter(|priority| self.is_rival(*priority)) {
                self.others[at].node.ask("config|set", &["replica-priority", &(priority + HANDICAP).to_string()])?;
            }
        }
        Ok(())
    }

    /// A sentinel has a replica rewrite its file when it repoints it, so the handicap has to leave the file too.
    pub fn restore(&mut self) -> Result<(), String> {
        for other in &mut self.others {
            if let Some(priority) = other.priority.filter(|priority| *priority > HANDICAP) {
                other.node.ask("config|set", &["replica-priority", &(priority - HANDICAP).to_string()])?;
            }
        }
        self.others
            .iter_mut()
            .filter(|other| other.priority.is_some())
            .try_for_each(|other| other.node.record().map(drop))
    }

    /// The replicas that a sentinel shows with a handicap, and that the tool cannot reach to restore.
    pub fn unrestored(&self) -> Vec<&str> {
        let is_reached =
            |entry: &Entry| self.others.iter().any(|other| other.run_id == entry.run_id && other.priority.is_some());
        let replicas = self.first.iter().flat_map(|(_, view)| &view.replicas);
        replicas
            .filter(|entry| entry.priority > HANDICAP && !is_reached(entry))
            .map(|entry| entry.address.as_str())
            .collect()
    }

    /// Has one sentinel fail over to the target. If it named the target already, it would fail over to another server, so it is
    /// asked again just before.
    pub fn announce(&mut self) -> Result<(), String> {
        let Some(sentinel) = self.first.as_ref().map(|(at, _)| &mut self.sentinels[*at]) else { return Ok(()) };
        if View::of(sentinel, &self.name)?.naming(&self.pair) == Ok(Naming::SourceThenTarget) {
            sentinel.order("sentinel|failover", &[&self.name]).map_err(|failure| sentinel.blame(&failure))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each server is its run id, which is also its address, its priority and its flags. The primary comes first.
    fn naming(named: &str, servers: &[(&str, u64, &str)]) -> Result<Naming, String> {
        let entry = |&(id, priority, flags): &(&str, u64, &str)| Entry {
            address: id.into(),
            run_id: id.into(),
            flags: flags.into(),
            priority,
        };
        let (primary, replicas) = (entry(&servers[0]), servers[1..].iter().map(entry).collect());
        View { named: named.into(), primary, replicas, is_tilted: false }.naming(&["from".into(), "to".into()])
    }

    #[test]
    fn a_sentinel_is_ready_only_if_it_can_choose_no_other_replica_than_the_target() {
        let (from, to) = (("from", 0, "master"), ("to", 100, "slave"));
        for other in [("c", 101, "slave"), ("c", 0, "slave"), ("c", 1, "s_down,slave"), ("c", HANDICAP + 1, "slave")] {
            assert_eq!(naming("from", &[from, other, to]), Ok(Naming::SourceThenTarget), "{other:?}");
        }
        for (servers, words) in [
            (&[from, ("c", 100, "slave"), to][..], "might promote c"),
            (&[from, ("to", 0, "slave")], "priority 0"),
            (&[from, ("to", 100, "slave,disconnected")], "does not reach"),
            (&[from], "has not heard"),
            (&[("from", 0, "master,failover_in_progress"), to], "failing over"),
            (&[("c", 0, "master"), to], "as the primary"),
        ] {
            assert!(naming("from", servers).is_err_and(|why| why.contains(words)), "{servers:?}");
        }
    }

    #[test]
    fn the_leader_names_the_target_while_it_still_repoints_replicas() {
        let servers = [("from", 0, "master,failover_in_progress"), ("to", 100, "slave,promoted")];
        assert_eq!(naming("to", &servers), Ok(Naming::Target));
        assert_eq!(naming("to", &[("to", 0, "master")]), Ok(Naming::Target));
    }
}
