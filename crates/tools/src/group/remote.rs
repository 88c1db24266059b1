//! The running group as the subcommands reach it: looking at it, sending it commands, and waiting for it.

use super::state::{State, cause, name};
use super::view::{View, group_id, number};
use crate::wording::{list, progress};

use base::text::as_line;
use client::access::Access;
use client::admin_folder::VARIABLE;
use client::group::Identity;
use client::listing::Address;
use client::topology::{Discovery, Node, Question, Sessions, Standing, Topology};
use client::{AdminFolder, Failure, Refusal, Session};
use resp::Value;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How long one server may take to answer. Each look takes this long while a machine is off.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// The pause between two looks.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a refusal waits for its reason to pass. A server that was just started needs a moment.
const GRACE: Duration = Duration::from_secs(5);
/// How long an election, or a supervisor's restart of a server, may take.
const LONG_GRACE: Duration = Duration::from_secs(15);
/// A wait is reported after this time, and a command is sent again after it.
const MOMENT: Duration = Duration::from_secs(1);
/// The shortest time between two lines about the same stage of a wait.
const REPORT_PERIOD: Duration = Duration::from_secs(5);
/// Most waits end by themselves, so their hints are shown only after this time without progress.
const HINT_AFTER: Duration = Duration::from_secs(10);
/// The words with which a hint begins. It lasts to the end of its line.
const HINT: &str = ". If that lasts";

/// The parser of `--timeout`.
pub fn seconds() -> clap::builder::RangedU64ValueParser {
    clap::value_parser!(u64).range(1..=1_000_000)
}

/// How a subcommand finds the group, and how long it waits.
#[derive(clap::Args, Debug)]
pub struct Reach {
    /// Any member of the group, in place of REKINDLE_GROUP. The admin folder is then not updated.
    #[arg(long, value_name = "HOST:PORT")]
    member: Option<String>,
    #[command(flatten)]
    access: Access,
    /// Give up after this many seconds without progress. The default is 60, and 900 for add.
    #[arg(long, value_name = "SECONDS", value_parser = seconds())]
    timeout: Option<u64>,
}

/// What a wait is waiting for.
pub struct Pending {
    /// A sentence without a full stop.
    text: String,
    /// The wait has made progress if this is higher than ever before.
    stage: u64,
    /// The wait has also made progress if this has grown within a stage.
    amount: u64,
}

impl Pending {
    /// Something that has no measure of progress.
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), stage: 0, amount: 0 }
    }

    /// The machines among these that have not caught up, if there are any.
    pub fn machines(view: &View, machines: &[Address]) -> Option<Self> {
        let (mut texts, mut stage, mut amount) = (Vec::new(), 0, 0u64);
        for address in machines {
            let state = view.state(address);
            let progress = state.progress();
            (stage, amount) = (stage + progress.0, amount.saturating_add(progress.1));
            texts.extend((state != State::Ready).then(|| state.describe(address)));
        }
        (!texts.is_empty()).then(|| Self { text: texts.join(".\n  "), stage, amount })
    }

    /// The same wait, with a sentence before its own.
    pub fn because(self, text: &str) -> Self {
        Self { text: format!("{text}:\n  {}", self.text), ..self }
    }

    fn without_hints(self) -> Self {
        let lines: Vec<&str> =
            self.text.split(".\n").map(|line| line.split_once(HINT).map_or(line, |(fact, _)| fact)).collect();
        Self { text: lines.join(".\n"), ..self }
    }

    /// The same wait, as the last part of a longer one. Reaching it is progress.
    pub fn into_last_stage(self) -> Self {
        Self { stage: u64::MAX, ..self }
    }

    /// The wait for the primary to count a voter or to change their list. After a full sync that takes until the replica has written its
    /// append-only file, which reports no progress but its duration.
    pub fn voters(view: &View) -> Self {
        let writing = view.members().filter(|node| node.field("aof_rewrite_in_progress") == "1");
        let writing: Vec<&Node> = writing.filter(|node| !view.is_primary(&node.address)).collect();
        let amount =
            writing.iter().map(|node| number(node, "aof_current_rewrite_time_sec")).fold(0, u64::saturating_add);
        match writing.first() {
            Some(node) => {
                Self { amount, ..Self::new(format!("{} is writing the data to its disk", name(&node.address))) }
            }
            None => Self::new("the primary has not confirmed all voters"),
        }
    }

    /// The wait of a group that has no primary.
    pub fn primary(view: &View) -> Self {
        let mut voters: Vec<Address> = view.voters().into_iter().map(|voter| voter.address).collect();
        voters.retain(|voter| matches!(view.state(voter), State::Down(_) | State::Loading(_) | State::Stranger));
        let text = "the group has no primary";
        Self::machines(view, &voters).map_or_else(|| Self::new(text), |pending| pending.because(text))
    }
}

/// The outcome of one step of a wait: the result, or what the wait is still waiting for.
pub type Step<T> = Result<T, Pending>;

/// Lets a step of a wait send its command at once, and again only after a moment.
#[derive(Default)]
pub struct Pace(Option<Instant>);

impl Pace {
    /// Whether the command may be sent now. If so, the next one has to wait.
    pub fn take_turn(&mut self) -> bool {
        let is_due = self.0.is_none_or(|last| last.elapsed() >= MOMENT);
        if is_due {
            self.0 = Some(Instant::now());
        }
        is_due
    }
}

/// A group whose servers can be asked.
pub struct Remote {
    /// The admin folder, unless the operator has named a member.
    pub admin: Option<AdminFolder>,
    discovery: Discovery,
    /// The addresses at which each look begins. Members stay in it, so the group is still found after the first address has stopped.
    seeds: BTreeSet<Address>,
    /// The group's ID and identity, from the first look at which a server had a group.
    pinned: Option<(String, Identity)>,
    /// The machines that belong directly under the primary: those of the admin folder, and those that this command has seen there.
    direct: BTreeSet<Address>,
    first_commit: Option<u64>,
    patience: Duration,
}

/// The folder that `REKINDLE_GROUP` names. `otherwise` ends the message if the variable is not set.
pub fn admin_folder(otherwise: &str) -> Result<AdminFolder, String> {
    let admin = AdminFolder::from_env().map_err(|error| error.to_string())?;
    admin.ok_or_else(|| {
        format!("set {VARIABLE} to the admin folder that rekindle init has written, such as shop/admin{otherwise}")
    })
}

impl Remote {
    /// Finds a group that has been founded.
    pub fn open(reach: &Reach, patience: Duration) -> Result<Self, String> {
        let patience = reach.timeout.map_or(patience, Duration::from_secs);
        let mut remote = match reach.member.as_deref() {
            Some("") => return Err("--member needs HOST:PORT".into()),
            Some(member) => Self::at(member, &reach.access, patience)?,
            None => {
                Self::of_folder(admin_folder(", or give a member's address with --member")?, &reach.access, patience)?
            }
        };
        remote.require("", |remote, view| {
            let failure = |node: &Node| Some(cause(&node.address, node.report.as_ref().err()?));
            let failures: Vec<String> = view.topology.nodes.iter().filter_map(failure).collect();
            if view.topology.is_cluster() {
                Err("these servers are a cluster. Use rekindle cli --cluster for it".into())
            } else if view.id.is_some() {
                Ok(Ok(()))
            } else if failures.len() == view.topology.nodes.len() {
                Ok(Err(Pending::new(failures.join(".\n  ")).because("no server answers")))
            } else if remote.admin.as_ref().is_some_and(|admin| admin.file().founded.is_none()) {
                Err(format!("{} is not founded yet. Run rekindle group found", remote.title()))
            } else if remote.admin.is_some() {
                let text = "no running server has the group's data. Start a machine that has it. If all disks are lost, \
                            run rekindle group found and restore a backup";
                Ok(Err(Pending::new(text)))
            } else {
                Ok(Err(Pending::new(format!("{} is in no commit quorum", name(&remote.discovery.first)))))
            }
        })?;
        Ok(remote)
    }

    /// The machines of an admin folder, which need not have a group yet.
    pub fn of_folder(admin: AdminFolder, access: &Access, patience: Duration) -> Result<Self, String> {
        let remote = Self::at(&admin.machines()[0].bracketed(), access, patience)?;
        Ok(Self { seeds: admin.machines().iter().cloned().collect(), admin: Some(admin), ..remote })
    }

    /// The group of one server. For a machine of `REKINDLE_GROUP`, the admin folder supplies what the options leave out.
    fn at(server: &str, access: &Access, patience: Duration) -> Result<Self, String> {
        let target = access.target(Some(server))?;
        if !target.is_secure && target.tls != tls::ClientSettings::default() {
            return Err(
                "--cacert, --cert and --key need --tls: without it the password would be sent in the clear".into()
            );
        }
        let discovery = Discovery {
            first: target.address(),
            machines: Vec::new(),
            login: target.login(),
            tls: target.is_secure.then_some(target.tls),
            sentinel_login: None,
            name: None,
            timeout: ANSWER_TIME,
            sessions: Sessions::default(),
        };
        let (seeds, direct) = Default::default();
        Ok(Self { admin: None, discovery, seeds, pinned: None, direct, first_commit: None, patience })
    }

    /// The group's name for a sentence.
    pub fn title(&self) -> &str {
        self.admin.as_ref().map_or("the group", AdminFolder::name)
    }

    /// Also asks these new machines in each look. They get the password, so the operator must have named them.
    pub fn include(&mut self, machines: &[Address]) {
        self.seeds.extend(machines.iter().cloned());
        self.direct.extend(machines.iter().cloned());
    }

    /// Asks all servers for their state.
    pub fn look(&mut self) -> Result<View, String> {
        let seed = |address: &Address| Question { address: address.clone(), standing: Standing::Member };
        let topology = self.discovery.revisit(&self.seeds.iter().map(seed).collect::<Vec<_>>(), None);
        if self.pinned.is_none() {
            self.pinned = self.choose_id(&topology)?.map(|id| (id.to_owned(), Identity::parse(&format!("id {id}"))));
        }
        let id = self.pinned.as_ref().map(|(id, _)| id.clone());
        let verdict = self.pinned.as_mut().map(|(_, identity)| identity.judge_and_learn(&mut topology.clone(), None));
        let leads = |at: &usize| topology.nodes[*at].field("quorum_state") == "leading";
        let leader = verdict.and_then(|verdict| verdict.primaries.into_iter().find(leads));
        // A server without a group is no stranger here, because `add` and `found` have to ask it.
        let is_stranger =
            |node: &Node| self.has_other_name(node) || group_id(node).is_some_and(|own| Some(own) != id.as_deref());
        let strangers = topology.nodes.iter().map(is_stranger).collect();
        self.first_commit = self.first_commit.or(leader.map(|at| number(&topology.nodes[at], "quorum_commit_offset")));
        let listed = self.admin.as_ref().map_or(&[][..], AdminFolder::machines).to_vec();
        let view = View { topology, id, strangers, leader, listed, first_commit: self.first_commit.unwrap_or(0) };
        self.seeds.extend(view.members().map(|node| node.asked_at.clone()));
        let is_direct =
            |address: &Address| view.listed.contains(address) || view.is_spare(address) || view.votes(address);
        self.direct.extend(view.machines().into_iter().filter(is_direct));
        Ok(view)
    }

    fn has_other_name(&self, node: &Node) -> bool {
        self.admin.as_ref().is_some_and(|admin| !["", admin.name()].contains(&node.field("group_name")))
    }

    /// The ID of the group that the operator means: that of the named member, or the one that the admin folder's machines have.
    fn choose_id<'a>(&self, topology: &'a Topology) -> Result<Option<&'a str>, String> {
        let Some(admin) = &self.admin else {
            return Ok(topology.find(&self.discovery.first).and_then(|at| group_id(&topology.nodes[at])));
        };
        let own = topology.nodes.iter().filter(|node| !self.has_other_name(node));
        let claims: Vec<(&Node, &str)> = own.filter_map(|node| Some((node, group_id(node)?))).collect();
        let recorded = claims.iter().find(|(_, id)| Some(*id) == admin.file().founded.as_deref());
        if recorded.is_none() && claims.iter().any(|(_, id)| *id != claims[0].1) {
            let claims = claims.iter().map(|(node, id)| format!("{} is in {}", name(&node.address), as_line(id)));
            return Err(format!(
                "the machines belong to different groups: {}. Stop the servers that do not belong here",
                list(claims)
            ));
        }
        Ok(recorded.or(claims.first()).map(|(_, id)| *id))
    }

    /// A new session with a server of the group.
    pub fn session(&self, node: &Node) -> Result<Session, Failure> {
        self.discovery.endpoint(&node.asked_at, node.standing).open()
    }

    /// Sends a command once. `command` is its name as an ACL rule has it. Only a missing permission is an error: any other failure may
    /// pass, for instance after a failover.
    pub fn send(&self, node: &Node, command: &'static str, args: &[&str]) -> Result<Step<Value>, String> {
        let words: Vec<&str> = command.split('|').chain(args.iter().copied()).collect();
        let machine = name(&node.address);
        match self
            .session(node)
            .and_then(|mut session| session.call(&words))
            .map(|reply| Refusal::check(command, reply))
        {
            Ok(Ok(reply)) => Ok(Ok(reply)),
            Ok(Err(refusal)) if refusal.denies_command() => Err(format!("on {machine}, {refusal}")),
            Ok(Err(refusal)) => {
                Ok(Err(Pending::new(format!("on {machine}, {}", refusal.to_string().trim_end_matches('.')))))
            }
            Err(failure) => Ok(Err(Pending::new(cause(&node.address, &failure)))),
        }
    }

    /// The value of an option on a server.
    pub fn option(&self, node: &Node, option: &str) -> Result<Step<String>, String> {
        Ok(self.send(node, "config|get", &[option])?.map(|reply| client::reply::field(&reply, option)))
    }

    /// Repeats `step` with a new look until it has a result, or has made no progress for `--timeout`. `advice` ends the message then.
    pub fn wait<T>(
        &mut self,
        advice: &str,
        mut step: impl FnMut(&Self, &View) -> Result<Step<T>, String>,
    ) -> Result<T, String> {
        let patience = self.patience;
        let outcome = self.repeat(patience, true, |remote, view| match remote.unchain(view)? {
            Ok(()) => step(remote, view),
            Err(pending) => Ok(Err(pending)),
        })?;
        outcome
            .map_err(|pending| format!("no progress for {} s: {}", patience.as_secs(), with_advice(&pending, advice)))
    }

    /// After a handover, a spare can stay behind as a replica of the former primary, where it cannot become a voter. This points it at
    /// the primary. In a group with sites each member finds its source by itself.
    fn unchain(&self, view: &View) -> Result<Step<()>, String> {
        let is_left_behind = |address: &Address| {
            self.direct.contains(address)
                && view.residents().is_empty()
                && view.is_chained(address)
                && !view.votes(address)
                && !view.is_standby(address)
        };
        let spare = view.machines().into_iter().find(is_left_behind).and_then(|address| view.node(&address));
        let Some((spare, primary)) = spare.zip(view.primary()) else { return Ok(Ok(())) };
        let Address { host, port } = view.announced(&primary.address);
        let sent = self.send(spare, "replicaof", &[&host, &port.to_string()])?;
        Ok(sent.and(Err(Pending::new(format!("{} still replicates from another replica", name(&spare.address))))))
    }

    /// Checks a condition of a command. The refusal comes only if the condition stays unmet for a few seconds.
    pub fn require<T>(
        &mut self,
        advice: &str,
        step: impl FnMut(&Self, &View) -> Result<Step<T>, String>,
    ) -> Result<T, String> {
        self.repeat(self.patience.min(GRACE), false, step)?.map_err(|pending| with_advice(&pending, advice))
    }

    /// Like [`Remote::require`], for a condition that an election or a restart may take longer to meet.
    pub fn expect<T>(
        &mut self,
        advice: &str,
        step: impl FnMut(&Self, &View) -> Result<Step<T>, String>,
    ) -> Result<T, String> {
        self.repeat(self.patience.min(LONG_GRACE), true, step)?.map_err(|pending| with_advice(&pending, advice))
    }

    /// Waits until the group has a primary, and returns the look that has shown it.
    pub fn await_primary(&mut self) -> Result<View, String> {
        let advice = "Start the servers that are down. If a majority of the voters is lost for good: rekindle group recover HOST";
        self.expect(advice, |_, view| Ok(view.primary().map(|_| view.clone()).ok_or_else(|| Pending::primary(view))))
    }

    fn repeat<T>(
        &mut self,
        patience: Duration,
        is_reported: bool,
        mut step: impl FnMut(&Self, &View) -> Result<Step<T>, String>,
    ) -> Result<Step<T>, String> {
        let mut watch = Watch::new(Instant::now());
        loop {
            let view = self.look()?;
            let pending = match step(self, &view)? {
                Ok(result) => return Ok(Ok(result)),
                Err(pending) => pending,
            };
            let now = Instant::now();
            let standstill = watch.note(now, &pending);
            if standstill >= patience {
                return Ok(Err(pending));
            }
            let pending = if standstill < HINT_AFTER { pending.without_hints() } else { pending };
            if (is_reported || pending.amount > 0) && watch.take_report(now, &pending) {
                progress(format_args!("Waiting: {}.", pending.text));
            }
            std::thread::sleep(PAUSE);
        }
    }
}

fn with_advice(pending: &Pending, advice: &str) -> String {
    let stop = if pending.text.ends_with('?') { "" } else { "." };
    format!("{}{stop}\n{advice}", pending.text).trim_end().to_owned()
}

/// Tells the progress of a wait from its standstill, and decides when the wait is reported.
struct Watch {
    /// When the first step ended, or the last one that made progress.
    moved: Option<Instant>,
    best_stage: u64,
    /// The stage and the amount of the last step.
    last: (u64, u64),
    /// When the wait began or was last reported, and the stage and the text of that report.
    reported: (Instant, Option<(u64, String)>),
}

impl Watch {
    fn new(now: Instant) -> Self {
        Self { moved: None, best_stage: 0, last: (0, 0), reported: (now, None) }
    }

    /// Takes the outcome of a step, and returns the time since the last progress. A server that keeps falling back and reaching the same
    /// stage again makes no progress.
    fn note(&mut self, now: Instant, pending: &Pending) -> Duration {
        if pending.stage > self.best_stage || pending.stage == self.last.0 && pending.amount > self.last.1 {
            self.moved = None;
        }
        self.best_stage = self.best_stage.max(pending.stage);
        self.last = (pending.stage, pending.amount);
        now - *self.moved.get_or_insert(now)
    }

    /// Whether to report this step. If so, it counts as reported.
    fn take_report(&mut self, now: Instant, pending: &Pending) -> bool {
        let pause = match &self.reported.1 {
            Some((_, text)) if *text == pending.text => return false,
            Some((stage, _)) if *stage == pending.stage => REPORT_PERIOD,
            Some(_) | None => MOMENT,
        };
        let is_due = now - self.reported.0 >= pause;
        if is_due {
            self.reported = (now, Some((pending.stage, pending.text.clone())));
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds without progress after steps that are a minute apart.
    fn standstill(steps: &[(u64, u64)]) -> u64 {
        let began = Instant::now();
        let mut watch = Watch::new(began);
        let times = steps.iter().zip(0..).map(|(&(stage, amount), minute)| {
            watch.note(began + Duration::from_secs(60 * minute), &Pending { text: String::new(), stage, amount })
        });
        times.collect::<Vec<_>>().pop().unwrap().as_secs()
    }

    #[test]
    fn a_slow_copy_is_progress_and_a_server_that_keeps_crashing_is_none() {
        assert_eq!(standstill(&[(0, 0), (3, 1), (3, 2), (3, 3)]), 0);
        assert_eq!(standstill(&[(3, 900), (0, 0), (3, 1), (3, 2)]), 0, "a second copy begins at zero");
        assert_eq!(standstill(&[(3, 1), (3, 2), (3, 2), (3, 2)]), 120);
        assert_eq!(standstill(&[(2, 0), (0, 0), (2, 0), (0, 0), (2, 0)]), 240);
    }
}
