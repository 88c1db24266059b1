//! Two operators who drive the real state machine of `add-shard` and `remove-shard`, each with an admin folder.
//!
//! A look asks some servers later than the others, the decision comes after it, and its orders leave one by one. A
//! command can stall or die between any two of these.

use super::errands::{Effect, Errand, Mishap, Wish};
use super::looks::{self, NAME, Numbers, Outcome, SET, machines_of};
use super::oversight::Oversight;
use super::world::{SERVES_AT, World};
use crate::Time;
use crate::cluster::operator::Site;
use base::shard::ShardNumber;
use client::admin_folder::GroupFile;
use client::group::{Named, Tracker};
use client::health::{Health, SetUp};
use client::listing::Address;
use client::shard_line::ShardLine;
use client::topology::Topology;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};
use tools::group::{Action, Beginning, Next, Replies, Resharding, Subject, Task};

/// The pause between two looks, milliseconds.
const PAUSE_MS: u64 = 100;
/// An operator ends a command that has made no progress for so long, milliseconds.
const PATIENCE_MS: u64 = 5000;

/// The next step of a command.
enum Step {
    Look,
    /// Some servers have answered.
    FinishLook(BTreeMap<Address, Outcome>),
    Decide(Box<Topology>),
    Send(VecDeque<(Address, Vec<String>)>),
}

/// A command that runs.
struct Command {
    task: Task,
    set: usize,
    /// The verdict has asked for it at the end, so it is not counted among the errands.
    is_cure: bool,
    mishap: Option<Mishap>,
    /// `None` until the first look is over.
    resharding: Option<Box<Resharding>>,
    trackers: BTreeMap<Subject, Tracker>,
    step: Step,
    idle_ms: u64,
    /// It has reset a server, so that a later shard can take the machines.
    has_reset: bool,
}

#[derive(Default)]
struct Colleague {
    errands: VecDeque<Errand>,
    /// The file of the admin folder, once the shards are founded.
    file: Option<GroupFile>,
    command: Option<Command>,
    next_at: Time,
    awaits_other: bool,
    /// How the last command has ended: with nothing, or with the words of its refusal.
    last_refusal: Option<String>,
}

impl Colleague {
    fn is_done(&self) -> bool {
        self.errands.is_empty() && self.command.is_none()
    }
}

/// The operators, and what they know together.
pub struct Colleagues {
    pair: [Colleague; 2],
    numbers: Numbers,
    /// Each file that an admin folder has had.
    copies: Vec<GroupFile>,
    oversight: Oversight,
    /// The tools take a real clock's moments, and use only their differences.
    origin: Instant,
}

impl std::fmt::Debug for Colleagues {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Colleagues").field("numbers", &self.numbers).finish_non_exhaustive()
    }
}

/// Lets the operators take the steps that are due.
pub fn advance(world: &mut World) {
    let now = world.time();
    let Some(mut colleagues) = world.colleagues.take_if(|_| now >= SERVES_AT) else { return };

    colleagues.oversight.watch(world);
    if colleagues.copies.is_empty() {
        colleagues.copies.extend(first_file(world));
    }
    for who in 0..2 {
        let other = &colleagues.pair[1 - who];
        let is_released = other.is_done() || other.awaits_other && who == 0;
        let own = &mut colleagues.pair[who];
        own.awaits_other &= !is_released;

        if !own.awaits_other && own.next_at <= now && !colleagues.copies.is_empty() {
            colleagues.act(world, who);
        }
    }
    world.colleagues = Some(colleagues);
}

/// The file that `rekindle group found` leaves, once each shard has its ID.
fn first_file(world: &World) -> Option<GroupFile> {
    let mut file = GroupFile::new(NAME.into(), machines_of(0));
    for (set, number) in ShardNumber::all().take(world.plan.shards.len()).enumerate() {
        let mut reports = (set * SET..(set + 1) * SET).filter_map(|s| world.stage.report(s));
        let mut line = ShardLine::new(number, machines_of(set)).expect("the ports are low");
        line.id = Some(reports.find(|report| report.voters_up == SET)?.group);
        file.set_shard(line);
    }

    file.founded.clone_from(&file.shards[0].id);
    Some(file)
}

/// The first command in a cure, or the last one in a refusal.
fn task_in(text: &str, is_last: bool) -> Option<Task> {
    let mut commands = text.split("rekindle group ").skip(1);
    let command = if is_last { commands.last() } else { commands.next() }?;
    let words = Vec::from_iter(command.split(". ").next()?.split(',').next()?.split_whitespace());

    let machines = || words[1..].iter().filter_map(|word| word.parse().ok().filter(|_| *word != "--undo")).collect();
    Some(match (words[0], words.contains(&"--undo")) {
        ("add-shard", false) => Task::Add(machines()),
        ("add-shard", true) => Task::UndoAdd(machines()),
        ("remove-shard", false) => Task::Remove(words[1].parse().ok()?),
        _ => return None,
    })
}

impl Colleagues {
    pub fn new(shards: usize, spare_sets: usize, errands: &[Errand]) -> Self {
        let colleague = |who: usize| Colleague {
            errands: errands.iter().filter(|errand| errand.operator == who).copied().collect(),
            ..Colleague::default()
        };
        let numbers = ShardNumber::all().take(shards).map(Some).chain(vec![None; spare_sets]).collect();

        Self {
            pair: [colleague(0), colleague(1)],
            numbers: Numbers(numbers),
            copies: Vec::new(),
            oversight: Oversight::default(),
            origin: Instant::now(),
        }
    }

    pub fn are_done(&self) -> bool {
        !self.copies.is_empty() && self.pair.iter().all(Colleague::is_done)
    }

    /// The cluster, as a third person finds it who has only the first admin folder.
    fn look_from_start(&self, world: &World) -> Topology {
        looks::topology(&self.copies[0], &[], |address| self.numbers.examine(world, address))
    }

    /// What the verdict tells that person to do about an unfinished shard.
    pub fn cure(&self, world: &World) -> Option<String> {
        let set_up = SetUp { folder: Some(self.copies[0].clone()), ..SetUp::default() };
        let findings = Health::against(&self.look_from_start(world), &set_up).findings;
        findings.into_iter().find(|finding| finding.check == "shard-unfinished").map(|finding| finding.cure)
    }

    /// Begins the command of a cure, or the one that the last refusal has named instead.
    pub fn follow(&mut self, cure: &str) {
        let own = &mut self.pair[0];
        let named = own.last_refusal.take().and_then(|refusal| task_in(&refusal, true));
        let task = named.or_else(|| task_in(cure, false)).expect("the cure has a command");

        own.file = own.file.take().or(Some(self.copies[0].clone()));
        own.command = Some(Command { is_cure: true, ..Command::new(task, 0, None) });
    }

    /// The servers that the cluster does not know, which the operator would stop.
    pub fn outsiders(&self, world: &World) -> Vec<usize> {
        let topology = self.look_from_start(world);
        let is_listed = |s: &usize| {
            let id = world.running(*s).map(|core| core.myself().id().to_string());
            topology.listed.iter().any(|listed| Some(&listed.id) == id.as_ref())
        };
        (0..world.machine_count()).filter(|s| !is_listed(s)).collect()
    }

    fn act(&mut self, world: &mut World, who: usize) {
        let Some(mut command) = self.pair[who].command.take().or_else(|| self.begin(world, who)) else { return };

        if let Some(effect) = command.mishap_before_step() {
            world.stage.wire.tell(|| format!("operator {who}: {effect:?}"));
            world.stage.check.counts.operator_mishaps += 1;
            match effect {
                Effect::Dies => return self.oversight.end(who),
                Effect::Stalls(ms) => self.pair[who].next_at = world.time() + ms,
                Effect::StallsLong => self.pair[who].awaits_other = true,
            }
            self.pair[who].command = Some(command);
            return;
        }

        match self.take_step(world, who, &mut command) {
            Some(pause_ms) if command.idle_ms < PATIENCE_MS => {
                self.pair[who].next_at = world.time() + pause_ms;
                self.pair[who].command = Some(command);
            }
            Some(_) | None => self.oversight.end(who),
        }

        let file = self.pair[who].file.as_ref().expect("a command has a folder");
        if !self.copies.contains(file) {
            self.copies.push(file.clone());
        }
    }

    fn begin(&mut self, world: &mut World, who: usize) -> Option<Command> {
        let own = &mut self.pair[who];
        let errand = own.errands.front().copied().filter(|errand| errand.at <= world.time())?;
        own.errands.pop_front();
        if errand.copy.is_some() || own.file.is_none() {
            own.file = Some(self.copies[errand.copy.unwrap_or(0) % self.copies.len()].clone());
        }

        let number = self.numbers.0[errand.set].or(ShardNumber::new(errand.set as u16 + 1))?;
        let task = match errand.wish {
            Wish::Add => Task::Add(machines_of(errand.set)),
            Wish::UndoAdd => Task::UndoAdd(machines_of(errand.set)),
            Wish::Remove => Task::Remove(number),
            Wish::UndoRemove => Task::UndoRemove(number),
        };
        world.stage.wire.tell(|| format!("operator {who} begins {task:?}"));
        Some(Command::new(task, errand.set, errand.mishap))
    }

    /// Returns the pause before the next step, unless the command has ended.
    fn take_step(&mut self, world: &mut World, who: usize, command: &mut Command) -> Option<u64> {
        match std::mem::replace(&mut command.step, Step::Look) {
            Step::Look => {
                let mask = world.rng().next_u64();
                let early = (0..world.machine_count()).filter(|s| mask & 1 << s != 0);
                let addresses = early.filter_map(|s| self.numbers.address(s));
                let answer = |address: Address| (address.clone(), self.numbers.examine(world, &address));

                command.step = Step::FinishLook(addresses.map(answer).collect());
                Some(world.rng().below(5))
            }
            Step::FinishLook(mut early) => {
                let file = self.pair[who].file.as_ref().expect("a command has a folder");
                let further = match &command.resharding {
                    Some(resharding) => resharding.next_look().quorum.addresses(),
                    None => Vec::new(),
                };
                let answer =
                    |address: &Address| early.remove(address).unwrap_or_else(|| self.numbers.examine(world, address));

                command.step = Step::Decide(Box::new(looks::topology(file, &further, answer)));
                Some(0)
            }
            Step::Decide(topology) if command.resharding.is_none() => self.choose_shard(world, who, command, &topology),
            Step::Decide(topology) => self.decide(world, who, command, *topology),
            Step::Send(mut orders) => {
                let (address, words) = orders.pop_front().expect("an order has a command");
                world.stage.wire.tell(|| format!("operator {who} sends {address}: {}", words.join(" ")));
                self.oversight.see_order(who, &command.task, self.numbers.server_at(&address), &words);
                self.numbers.send(world, &address, &words);
                command.has_reset |= words[1] == "reset";

                if orders.is_empty() {
                    return Some(PAUSE_MS);
                }
                command.step = Step::Send(orders);
                Some(0)
            }
        }
    }

    /// Begins the state machine with the command's first look.
    fn choose_shard(
        &mut self,
        world: &mut World,
        who: usize,
        command: &mut Command,
        topology: &Topology,
    ) -> Option<u64> {
        let file = self.pair[who].file.as_mut().expect("a command has a folder");

        // These servers have no user for each other, so any password passes.
        let refusal = match Resharding::begin(&command.task, file, topology, || Ok(String::new())) {
            Ok(Beginning::Running(resharding)) => {
                self.oversight.begin(&command.task);
                command.resharding = Some(resharding);
                return Some(0);
            }
            Ok(Beginning::Outdated(change, refusal)) => {
                change.apply(file, topology);
                refusal.to_string()
            }
            Err(error) => error.to_string(),
        };
        self.note_refusal(world, who, command, refusal);
        None
    }

    /// Gives the state machine a look, and the replies that it asks for.
    fn decide(&mut self, world: &mut World, who: usize, command: &mut Command, topology: Topology) -> Option<u64> {
        let resharding = command.resharding.as_mut().expect("the first look is over");
        let next = resharding.next_look();
        let tracker = command.trackers.entry(next.subject).or_insert_with(|| Tracker::new(Named::Listed(next.quorum)));
        let look = match tracker.picture(topology) {
            Ok(look) => look,
            Err(several) => {
                self.note_refusal(world, who, command, format!("{several:?}"));
                return None;
            }
        };

        let now = self.origin + Duration::from_millis(world.time());
        let decision = Replies::default().supply(
            |request| self.numbers.ask(world, &request.to, &request.commands[0]),
            |replies| resharding.step(now, &look, replies),
        );
        world.stage.wire.tell(|| format!("operator {who}: {decision:?}"));

        command.idle_ms += PAUSE_MS;
        match decision {
            Ok(action) => self.carry_out(world, who, command, action, look.topology()),
            Err(Next::Wait(_)) => Some(PAUSE_MS),
            Err(Next::Send(order)) if order.requests.is_empty() => Some(PAUSE_MS),
            Err(Next::Send(order)) => {
                let mut orders = VecDeque::new();
                for request in order.requests {
                    orders.extend(request.commands.into_iter().map(|words| (request.to.clone(), words)));
                }
                command.step = Step::Send(orders);
                Some(0)
            }
            Err(Next::Refuse(error)) => {
                self.note_refusal(world, who, command, error.to_string());
                None
            }
            Err(Next::Ask(_)) => unreachable!("the questions have been answered"),
        }
    }

    fn carry_out(
        &mut self,
        world: &mut World,
        who: usize,
        command: &mut Command,
        action: Action,
        topology: &Topology,
    ) -> Option<u64> {
        let file = self.pair[who].file.as_mut().expect("a command has a folder");
        match action {
            Action::TrackAnew => _ = command.trackers.remove(&Subject::OwnShard),
            Action::StartServers => self.start_servers(world, command)?,
            Action::ListServers(change) => change.apply(file, topology),
            Action::Finish(change) => {
                change.apply(file, topology);
                command.count_success(world);
                return None;
            }
            Action::ReportAbsence(_) => {
                command.count_success(world);
                return None;
            }
            Action::Continue | Action::Confirm | Action::ReportFounding | Action::ReportEmptying => {}
            Action::ShowJob(_) | Action::ReportMove(_) | Action::HideJobs => {}
        }

        command.idle_ms = 0;
        Some(0)
    }

    fn note_refusal(&mut self, world: &mut World, who: usize, command: &Command, words: String) {
        world.stage.wire.tell(|| format!("operator {who} is refused: {words}"));
        world.stage.check.counts.refused_reshardings += u64::from(!command.is_cure);
        self.pair[who].last_refusal = Some(words);
    }

    /// Real machines could run a second shard. Here the operator gives up if the set's servers are in use.
    fn start_servers(&mut self, world: &World, command: &Command) -> Option<()> {
        let line = command.resharding.as_ref()?.line()?;
        let is_unused = |s: usize| world.running(s).is_some_and(|core| core.nodes().count() == 1);
        if (command.set * SET..(command.set + 1) * SET).all(is_unused) {
            self.numbers.0[command.set] = Some(line.number());
        }

        let server = self.numbers.server_at(&line.addresses()[0]);
        server.map(drop)
    }
}

impl Command {
    fn new(task: Task, set: usize, mishap: Option<Mishap>) -> Self {
        Self {
            task,
            set,
            is_cure: false,
            mishap,
            resharding: None,
            trackers: BTreeMap::new(),
            step: Step::Look,
            idle_ms: 0,
            has_reset: false,
        }
    }

    fn count_success(&self, world: &mut World) {
        if self.is_cure {
            return;
        }

        let counts = &mut world.stage.check.counts;
        match self.task {
            Task::Add(_) => counts.added_shards += 1,
            Task::Remove(_) => counts.removed_shards += 1,
            Task::UndoAdd(_) | Task::UndoRemove(_) => counts.undone_reshardings += 1,
        }
    }

    fn mishap_before_step(&mut self) -> Option<Effect> {
        let mishap = self.mishap.as_mut()?;
        let is_meant = match &self.step {
            Step::Look => false,
            Step::FinishLook(_) => mishap.before == "look" || mishap.before == "last-look" && self.has_reset,
            Step::Decide(_) => mishap.before == "decide" || mishap.before == "last-decision" && self.has_reset,
            // The last word of `CLUSTER INTENT` says what it is for.
            Step::Send(orders) => orders.front().is_some_and(|(_, words)| {
                words[1] == mishap.before || words[1] == "intent" && words[words.len() - 1] == mishap.before
            }),
        };
        if !is_meant {
            return None;
        }

        if mishap.after_steps > 0 {
            mishap.after_steps -= 1;
            return None;
        }
        self.mishap.take().map(|mishap| mishap.effect)
    }
}
