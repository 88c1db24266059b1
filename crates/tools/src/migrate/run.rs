//! One run of the tool: it looks at the servers, asks `plan.rs` for the next step, and carries that out, until the plan ends.

use super::checks::release;
use super::guard::{self, Guard};
use super::node::Node;
use super::plan::{self, Goal, Phase, Situation, Step};
use super::roles::{self, Roles, Seen};
use super::sentinels::{Group, HANDICAP};
use super::survey::{Scope, survey};
use super::{Halt, Options, say, sync, verify};
use client::Failure;
use client::listing::Address;
use client::topology::Discovery;
use std::io::{self, Write};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The time between two looks while the tool waits, and while writes do.
const POLL: Duration = Duration::from_millis(50);
const SWITCH_POLL: Duration = Duration::from_millis(5);
/// How long a server may take for a look during the switch, when a silent one must not delay the abort.
const SWITCH_LOOK_TIME: Duration = Duration::from_millis(500);
/// One switch changes the source three times.
const LOOKS_MAX: usize = 4;
/// For so long a `FAILOVER` whose reply has not come may still arrive.
const REQUEST_TIME: Duration = Duration::from_secs(2);
/// How long Rekindle's sentinels get to follow a switch by themselves.
const UNASKED_TIME: Duration = Duration::from_secs(2);
/// The pause that keeps the target unwritten between the last look and its demotion.
const DEMOTION_PAUSE: Duration = Duration::from_secs(2);
/// Redis and Valkey skip a write that fails on a replica, keep the link, and count it in this field of `INFO`.
const DROPPED_WRITES: &str = "unexpected_error_replies";

pub struct Run<'a> {
    options: &'a Options,
    from: Node,
    to: Node,
    discovery: Discovery,
    group: Option<Group>,
    guard: Option<Guard>,
    goal: Goal,
    phase: Phase,
    /// When this run asked for the switch.
    requested_at: Option<Instant>,
    /// The roles of the last look, and since when they are of that kind.
    roles: (Roles, Instant),
    /// Why a server has not answered the last look.
    silence: String,
    /// How many writes of a primary the target had failed to apply when the comparison began.
    dropped_writes: u64,
    /// The notes that were printed.
    notes: Vec<String>,
    /// What the user has to do afterwards.
    chores: Vec<String>,
}

impl<'a> Run<'a> {
    pub fn new(options: &'a Options, from: Node, to: Node, goal: Goal) -> Result<Self, String> {
        let discovery = options.sentinels.discovery(from.endpoint().clone())?;
        let (group, guard, requested_at, silence, dropped_writes, notes, chores) = Default::default();
        let (phase, roles) = (Phase::Begun, (Roles::Unknown, Instant::now()));
        Ok(Self {
            options,
            from,
            to,
            discovery,
            group,
            guard,
            goal,
            phase,
            requested_at,
            roles,
            silence,
            dropped_writes,
            notes,
            chores,
        })
    }

    /// The run of the guard.
    pub fn guard(mut self) -> Result<(), Halt> {
        self.find_group()?;
        if !guard::outlives_the_tool() {
            return Ok(());
        }
        say("rekindle migrate has died, and its guard winds the move down.");
        (self.goal, self.phase, self.requested_at) = (Goal::WindDown, Phase::Tried, Some(Instant::now()));
        self.drive()
    }

    pub fn drive(mut self) -> Result<(), Halt> {
        let outcome = self.take_steps();
        for address in self.group.iter().flat_map(Group::unrestored) {
            self.chores
                .push(format!("Subtract {HANDICAP} from the replica-priority of {address}, which cannot be reached."));
        }
        if outcome.is_ok() || matches!(self.roles.0, Roles::Switched { .. }) {
            self.conclude();
        }
        self.chores.iter().for_each(|chore| say(&format!("To do: {chore}")));
        if let Some(guard) = self.guard.take() {
            guard.dismiss();
        }
        outcome
    }

    /// Before the switch, the first failure makes the run wind down. From then on, and after the switch, a step is repeated until
    /// it succeeds or the patience ends.
    fn take_steps(&mut self) -> Result<(), Halt> {
        let (mut first_halt, mut last) = (None, (Step::End, Instant::now()));
        loop {
            let step = plan::next(&self.look());
            let is_switched = matches!(self.roles.0, Roles::Switched { .. });
            if step == Step::End {
                return match first_halt {
                    _ if matches!(self.roles.0, Roles::Split { .. }) => Err(self.reason_to_give_up()),
                    Some(halt) if !is_switched => Err(halt),
                    Some(_) | None => Ok(()),
                };
            }
            if step == last.0 {
                sleep(if step == Step::AwaitSwitch { SWITCH_POLL } else { POLL });
            } else {
                last = (step, Instant::now());
            }
            // The patience may be shorter than the pause, and must not end the run while writes are held.
            let limit = self.patience() + if step == Step::AwaitSwitch { self.pause() * 2 } else { Duration::ZERO };
            let is_late = last.1.elapsed() > limit;
            let halt = match self.take(step) {
                Ok(()) if is_late => Halt::Failed(self.reason_of_delay(step)),
                Ok(()) => continue,
                Err(halt) => halt,
            };
            let is_bound = is_switched || matches!(self.roles.0, Roles::Switching { .. } | Roles::Unknown);
            let has_only_looked = self.phase == Phase::Begun && matches!(step, Step::Survey | Step::GiveUp);
            if self.goal == Goal::Check || has_only_looked || (is_late && (is_bound || self.goal == Goal::WindDown)) {
                return Err(halt);
            }
            if !is_bound && self.goal != Goal::WindDown {
                (self.goal, first_halt) = (Goal::WindDown, Some(halt));
            }
        }
    }

    fn patience(&self) -> Duration {
        Duration::from_secs(self.options.timeout)
    }

    /// How long the source may hold its writes for the target to catch up. The change of roles may take half as long again.
    fn pause(&self) -> Duration {
        Duration::from_millis(self.group.as_ref().map_or(u64::MAX, Group::pause_ms_max).min(self.options.max_pause))
    }

    fn look(&mut self) -> Situation {
        let roles = self.look_at_roles().unwrap_or_else(|silence| {
            self.silence = silence;
            Roles::Unknown
        });
        let is_same_kind = std::mem::discriminant(&roles) == std::mem::discriminant(&self.roles.0);
        self.roles = (roles, if is_same_kind { self.roles.1 } else { Instant::now() });
        let (is_switched, lasted) = (matches!(roles, Roles::Switched { .. }), self.roles.1.elapsed());
        let since_request = self.requested_at.map(|at| at.elapsed());
        let is_urgent = matches!(roles, Roles::Switching { .. } | Roles::Unknown);
        Situation {
            goal: self.goal,
            phase: self.phase,
            roles,
            watched: self.group.as_mut().filter(|_| !is_urgent).map(|group| group.look(is_switched)),
            is_request_fresh: since_request.is_some_and(|time| time < REQUEST_TIME),
            is_overdue: since_request.unwrap_or(lasted) > self.pause() * 3 / 2,
            may_follow_unasked: self.group.as_ref().is_some_and(Group::follows_unasked) && lasted < UNASKED_TIME,
        }
    }

    fn look_at_roles(&mut self) -> Result<Roles, String> {
        for _ in 0..LOOKS_MAX {
            let source = self.from.report()?;
            let limit = if roles::is_switching(&source.info) { SWITCH_LOOK_TIME } else { self.to.timeout() };
            let target = self.to.report_within(limit);
            // The two answers are of different moments, and fit together only if no switch lies between them.
            if roles::is_unchanged(&source.info, &self.from.report()?.info) {
                self.silence = target.as_ref().err().cloned().unwrap_or_default();
                let from = Seen { address: &self.from.address(), report: &source };
                return Ok(Roles::of(from, target.as_ref().ok(), &self.to.address(), self.phase == Phase::Tried));
            }
        }
        Err(format!("{} keeps changing its role", self.from))
    }

    fn take(&mut self, step: Step) -> Result<(), Halt> {
        match step {
            Step::Survey => {
                let (from, to) = (release(&self.from.report()?), release(&self.to.report()?));
                say(&format!("From {} ({from}) to {} ({to}).", self.from, self.to));
                self.find_group()?;
                self.group.iter().for_each(|group| say(&group.describe()));
                self.phase = Phase::Surveyed;
            }
            Step::Check => {
                self.check()?;
                say("Checked: nothing stands in the way.");
                self.phase = Phase::Checked;
            }
            Step::Replicate => {
                self.to.follow(&self.from)?;
                // If the target restarted as a primary with the data, the next run would have to refuse it.
                self.to.record()?;
                say(&format!("Replicating: {} follows {}.", self.to, self.from));
            }
            Step::AwaitSync => {
                let patience = self.patience();
                sync::await_link(&mut self.from, &mut self.to, patience)?;
            }
            Step::Verify => {
                let patience = self.patience();
                sync::listed_address(&mut self.from, &mut self.to).map_err(Halt::Refused)?;
                self.dropped_writes = self.to.report()?.count(DROPPED_WRITES);
                if !self.options.no_verify {
                    verify::verify(&mut self.from, &mut self.to, patience)?;
                }
                self.check_again()?;
                self.phase = Phase::Verified;
            }
            Step::Confirm => {
                self.confirm()?;
                self.phase = Phase::Confirmed;
            }
            Step::StartGuard => {
                self.guard =
                    Some(Guard::start().map_err(|error| format!("cannot start the guard of the switch: {error}"))?);
                if self.group.is_some() {
                    say("Preparing the sentinels, which notice a change only every 10 s.");
                }
                self.phase = Phase::Guarded;
            }
            Step::Switch => self.switch()?,
            Step::Abort => {
                self.from.order("failover", &["abort"]).map_err(|failure| self.from.blame(&failure))?;
                say(&format!("Aborted: {} has not handed over in time, and takes writes again.", self.from));
            }
            Step::Demote => self.demote()?,
            Step::Record => self.record()?,
            Step::Disconnect => {
                for kind in ["normal", "pubsub"] {
                    if let Err(error) = self.from.ask("client|kill", &["type", kind]) {
                        self.chores
                            .push(format!("Run CLIENT KILL TYPE {kind}, so that clients ask the sentinels ({error})."));
                    }
                }
                say(&format!("Announced: the sentinels name {}.", self.to));
                self.phase = Phase::Disconnected;
            }
            Step::Handicap => self.group.as_mut().map_or(Ok(()), Group::handicap)?,
            Step::Announce => self.group.as_mut().map_or(Ok(()), Group::announce)?,
            Step::Restore => {
                self.group.as_mut().map_or(Ok(()), Group::restore)?;
                if self.phase == Phase::Disconnected {
                    self.phase = Phase::Restored;
                }
            }
            Step::GiveUp => return Err(self.reason_to_give_up()),
            Step::AwaitServers | Step::AwaitSwitch | Step::AwaitSentinels | Step::AwaitWayBack | Step::End => {}
        }
        Ok(())
    }

    fn find_group(&mut self) -> Result<(), String> {
        self.group = Group::find(&mut self.from, &mut self.to, &self.discovery)?;
        Ok(())
    }

    fn check(&mut self) -> Result<(), Halt> {
        let is_synced = self.roles.0 == Roles::Following;
        let scope = Scope { is_watched: self.group.is_some(), is_synced, timeout: self.patience() };
        let mut verdict = survey(&mut self.from, &mut self.to, scope)?;
        verdict.obstacles.extend(self.group.as_mut().map(Group::check).transpose()?.unwrap_or_default());
        for note in verdict.notes {
            if !self.notes.contains(&note) {
                say(&format!("Note: {note}"));
                self.notes.push(note);
            }
        }
        verdict.obstacles.iter().for_each(|obstacle| say(&format!("Obstacle: {obstacle}")));
        match verdict.obstacles.is_empty() {
            true => Ok(()),
            false => {
                Err(Halt::Refused(format!("{} stays the primary. Remove the obstacles, and run this again", self.from)))
            }
        }
    }

    /// A sync, a comparison or a question may have taken hours.
    fn check_again(&mut self) -> Result<(), Halt> {
        self.find_group()?;
        self.check()
    }

    fn confirm(&mut self) -> Result<(), Halt> {
        if self.options.yes {
            return Ok(());
        }
        let (from, to) = (&self.from, &self.to);
        say(&match self.group {
            Some(_) => {
                format!("Clients that ask the sentinels follow the switch. Others get READONLY until they use {to}.")
            }
            None => format!("After the switch, clients that write to {from} get READONLY until they use {to}."),
        });
        let mut answer = String::new();
        let _ = write!(io::stderr(), "Switch now? [y/N] ");
        if io::stdin().read_line(&mut answer).is_err() || !["y", "yes"].contains(&answer.trim().to_lowercase().as_str())
        {
            return Err(Halt::Refused(format!(
                "{from} stays the primary, and {to} follows it. Run this again to switch"
            )));
        }
        self.check_again()
    }

    fn switch(&mut self) -> Result<(), Halt> {
        let (pause, [host, port]) = (self.pause(), sync::listed_address(&mut self.from, &mut self.to)?);
        if !sync::is_online(&self.from.report()?.info, &host, &port) {
            return Ok(());
        }
        // Writes are not held for a target that is far behind.
        if !sync::catch_up(&mut self.from, &mut self.to, pause / 4)? {
            return Ok(());
        }
        if self.to.report()?.count(DROPPED_WRITES) > self.dropped_writes {
            let (from, to) = (&self.from, &self.to);
            return Err(Halt::Refused(format!(
                "{to} has dropped writes of {from} that it does not understand. Its log names them"
            )));
        }
        (self.phase, self.requested_at) = (Phase::Tried, Some(Instant::now()));
        match self.from.order("failover", &["to", &host, &port, "timeout", &pause.as_millis().to_string()]) {
            Err(failure @ Failure::Refused(_)) => Err(self.from.blame(&failure).into()),
            // Without a reply, the next looks show whether the request has arrived.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn demote(&mut self) -> Result<(), String> {
        let began = Instant::now();
        self.to.ask("client|pause", &[&DEMOTION_PAUSE.as_millis().to_string(), "write"])?;
        if !self.to.report()?.info.history().has_grown() && began.elapsed() < DEMOTION_PAUSE / 2 {
            self.to.follow(&self.from)?;
            self.to.record()?;
            say(&format!(
                "Undone: {} had taken over without {} learning of it, and follows it again.",
                self.to, self.from
            ));
        }
        Ok(())
    }

    fn record(&mut self) -> Result<(), String> {
        let waited = self.requested_at.filter(|_| self.guard.is_some()).map(|at| at.elapsed().as_millis());
        let (to, from) = (self.to.record()?, self.from.record()?);
        if let Some(ms) = waited {
            say(&format!("Switched: writes were held for at most {ms} ms."));
        }
        if let Some(why) = to {
            self.chores.push(format!("Start {} without replicaof from now on: {why}.", self.to));
        }
        if let Some(why) = from {
            let Address { host, port } = self.to.address();
            let words = format!(
                "Start {} with replicaof {host} {port} from now on, or it is a second primary: {why}.",
                self.from
            );
            self.chores.push(words);
        }
        self.phase = Phase::Recorded;
        Ok(())
    }

    fn conclude(&mut self) {
        let (from, to) = (&self.from, &self.to);
        match self.roles.0 {
            Roles::Switched { .. } => {
                say(&format!("{to} is the primary, and {from} follows it. The way back: rekindle migrate {to} {from}"));
                let clients =
                    if self.group.is_some() { "clients that do not ask the sentinels" } else { "all clients" };
                self.chores.insert(0, format!("Point {clients} at {to}. Those that write to {from} get READONLY."));
            }
            Roles::Syncing | Roles::Following => say(&format!("{from} is the primary, and {to} follows it.")),
            Roles::Apart | Roles::Switching { .. } | Roles::Split { .. } => {}
            Roles::TargetSilent | Roles::Unknown | Roles::Unfit(_) => {}
        }
    }

    fn reason_to_give_up(&self) -> Halt {
        let (from, to) = (&self.from, &self.to);
        Halt::Failed(match self.roles.0 {
            Roles::Unfit(words) => return Halt::Refused(words.into()),
            Roles::TargetSilent | Roles::Unknown => self.silence.clone(),
            Roles::Switching { .. } => format!("{from} is in the middle of a switch"),
            Roles::Split { .. } => format!(
                "both servers are primaries, because {from} has not learnt that {to} took over. Its clients still write to {from}. \
                 Unless others have written to {to}, send it REPLICAOF {} {}, and run this again",
                from.address().host,
                from.address().port
            ),
            Roles::Apart => format!("{to} has stopped following {from}"),
            Roles::Syncing | Roles::Following | Roles::Switched { .. } => format!(
                "{to} has not taken over, so {from} is still the primary. Its log has the cause: it must be able to connect to \
                 {to}, and that must catch up within --max-pause"
            ),
        })
    }

    /// Why a step that is repeated has come to no end.
    fn reason_of_delay(&self, step: Step) -> String {
        let (from, to) = (&self.from, &self.to);
        let why = match (self.roles.0, &self.group) {
            (Roles::Unknown, _) => self.silence.clone(),
            (Roles::Switching { .. }, _) => {
                format!("{to} has taken over, but {from} has not learnt of it and holds its writes")
            }
            (_, Some(group)) if step == Step::AwaitSentinels => group.hindrance.clone(),
            _ if step == Step::AwaitWayBack => format!("{to} is the primary, but {from} has no link to it"),
            _ if step == Step::Switch => format!("{to} stays too far behind {from} for a short pause"),
            _ => format!("the step {step:?} has no effect"),
        };
        format!("{why}. Nothing has changed for {} s. Remove the cause, and run this again", self.options.timeout)
    }
}
