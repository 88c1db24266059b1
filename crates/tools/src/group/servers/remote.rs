//! The running group as the subcommands reach it: the loop that looks at the group, asks for a decision, and carries it
//! out.

use crate::group::decisions::choice;
use crate::group::decisions::decision::{self, Decision, Next, Order, Replies, Request};
use crate::group::decisions::error::Error;
use crate::group::decisions::pending::{Pending, ProgressWatch};
use crate::inquiry::{self, ANSWER_TIME, Inquiry, PATIENCE, PAUSE, Paces, seconds};
use crate::wording::progress;
use base::shard::ShardNumber;
use client::access::Access;
use client::admin_folder::address_of;
use client::group::{Named, Picture, Tracker};
use client::health::{Health, SetUp};
use client::listed_quorum::ListedQuorum;
use client::listing::Address;
use client::topology::{Discovery, Node, Sessions, Topology};
use client::waiting::{poll, poll_within};
use client::{AdminFolder, Failure, Login, Pipeline, Refusal, Session};
use indicatif::ProgressBar;
use resp::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// `add` also waits for the operator, who has to copy a folder and start a server.
pub const PATIENCE_OF_ADD: Duration = Duration::from_secs(900);
/// A look asks all servers of all shards, so the pause grows with the shards, up to this factor.
const PAUSE_FACTOR_MAX: usize = 10;
/// How long a check is repeated before the command refuses, since a server that was just started needs a moment. A
/// check that depends on a silent server is repeated until `--timeout` instead.
const GRACE: Duration = Duration::from_secs(5);
/// How long an election, or a supervisor's restart of a server, may take.
const LONG_GRACE: Duration = Duration::from_secs(15);
/// How long a group may take to be as healthy as before a failover.
const SETTLING_TIME: Duration = Duration::from_secs(10);
/// A command is sent again after this time.
const RESEND_AFTER: Duration = Duration::from_secs(1);
/// Most waits end by themselves, so their hints are shown only after this time without progress.
const HINT_AFTER: Duration = Duration::from_secs(10);

/// How a subcommand finds the group, and how long it waits.
#[derive(clap::Args, Debug)]
pub struct ReachOptions {
    /// Any member of the group, in place of REKINDLE_GROUP. The admin directory is then not updated.
    #[arg(long, value_name = "HOST:PORT")]
    pub member: Option<String>,
    #[command(flatten)]
    pub access: Access,
    /// Give up after this many seconds without progress, or without an answer that is needed. The default is 60, and 900 for add.
    #[arg(long, value_name = "SECONDS", value_parser = seconds())]
    timeout: Option<u64>,
}

/// How long a subcommand waits that works only with the admin folder.
#[derive(clap::Args, Debug)]
pub struct Timeout {
    /// Give up after this many seconds without progress, or without an answer that is needed. The default is 60, and 900 while you copy files.
    #[arg(long, value_name = "SECONDS", value_parser = seconds())]
    timeout: Option<u64>,
}

impl Timeout {
    /// How long the servers may take.
    pub fn for_servers(&self) -> Duration {
        self.timeout.map_or(PATIENCE, Duration::from_secs)
    }

    /// How long the operator may take.
    pub fn for_operator(&self) -> Duration {
        self.timeout.map_or(PATIENCE_OF_ADD, Duration::from_secs)
    }
}

impl ReachOptions {
    /// The time of `--timeout`, or else the command's `default`.
    pub fn patience(&self, default: Duration) -> Duration {
        self.timeout.map_or(default, Duration::from_secs)
    }
}

/// A group, or one of its shards, whose servers can be asked.
pub struct Remote {
    /// The admin folder, unless the operator has named a member.
    pub admin: Option<AdminFolder>,
    inquiry: Inquiry,
    tracker: Tracker,
    /// The addresses at which each look begins. Every member is added, so looks still find the group after the first
    /// server has stopped.
    seeds: BTreeSet<Address>,
    /// The machines that should replicate directly from the primary: the admin folder's, and each voter or spare that
    /// this command has seen.
    direct: BTreeSet<Address>,
}

/// When each command of a wait was last sent, and why it has failed, if it has.
type Sent = BTreeMap<Request, (Instant, Option<Failure>)>;

/// The folder that `REKINDLE_GROUP` names. `takes_member` says whether the command has `--member` as an alternative.
pub fn admin_folder(takes_member: bool) -> Result<AdminFolder, Error> {
    AdminFolder::from_env()?.ok_or(Error::NoAdminFolder { takes_member })
}

impl Remote {
    /// Finds a group that has been founded. If no listed machine has it, the folder may be an old copy, so the
    /// command's `hosts` are asked.
    pub fn open(reach: &ReachOptions, patience: Duration, hosts: &[String]) -> Result<Self, Error> {
        let patience = reach.patience(patience);
        let mut remote = match reach.member.as_deref() {
            Some("") => return Err(Error::EmptyMember),
            Some(member) => Self::at(member, &reach.access, patience)?,
            None => Self::of_folder(admin_folder(true)?, &reach.access, patience)?,
        };
        if !hosts.is_empty() && remote.look()?.id().is_none() {
            remote.seeds.extend(hosts.iter().filter_map(|host| host.parse().ok()).map(|machine| address_of(&machine)));
        }
        remote.require_group()?;
        Ok(remote)
    }

    /// Checks that a running server has the group or the shard.
    pub fn require_group(&mut self) -> Result<(), Error> {
        let advice = if self.tracker.named().listed().is_some_and(|quorum| quorum.shard.is_none()) {
            "If the admin directory is an old copy, name a machine that it lacks, or give one with --member."
        } else {
            ""
        };
        self.require_group_with_advice(advice)
    }

    /// Like [`Self::require_group`], for a command that cannot be given a further machine.
    pub fn require_group_with_advice(&mut self, advice: &str) -> Result<(), Error> {
        let named = self.tracker.named().clone();
        self.require(advice, |group, _| choice::has_group(group, &named))
    }

    /// One commit quorum of this admin folder's group. Its looks show the servers of all shards.
    pub fn of_quorum(&self, quorum: &ListedQuorum) -> Self {
        Self {
            tracker: Tracker::new(Named::Listed(quorum.clone())),
            admin: self.admin.clone(),
            inquiry: Inquiry { bar: ProgressBar::hidden(), ..self.inquiry.clone() },
            seeds: self.seeds.iter().cloned().chain(quorum.addresses()).collect(),
            direct: BTreeSet::new(),
        }
    }

    /// The first commit quorum of an admin folder, which need not be founded yet.
    pub fn of_folder(admin: AdminFolder, access: &Access, patience: Duration) -> Result<Self, Error> {
        let remote = Self::at(&admin.machines()[0].bracketed(), access, patience)?;
        let tracker = Tracker::new(Named::Listed(admin.file().quorums().remove(0)));
        Ok(Self { seeds: admin.machines().iter().cloned().collect(), admin: Some(admin), tracker, ..remote })
    }

    /// The group of one server. For a machine of `REKINDLE_GROUP`, the admin folder supplies what the options leave
    /// out.
    fn at(server: &str, access: &Access, patience: Duration) -> Result<Self, Error> {
        let tell = || inquiry::say_waiting(patience, "the machines of the admin directory");
        let target = inquiry::telling_if_slow(tell, || access.target_within(Some(server), patience));
        let target = target.map_err(Error::Access)?;
        if !target.is_secure && target.tls != tls::ClientSettings::default() {
            return Err(Error::CertificatesWithoutTls);
        }
        let tracker = Tracker::new(Named::Member(target.address()));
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
        Ok(Self { admin: None, inquiry: Inquiry::new(discovery, patience), tracker, seeds, direct })
    }

    /// The group's name for a sentence.
    pub fn title(&self) -> String {
        let name = self.admin.as_ref().map_or("the group", AdminFolder::name);
        self.shard().map_or(name.to_owned(), |shard| format!("shard {shard} of {name}"))
    }

    /// The shard's number, if this is one shard of a group.
    pub fn shard(&self) -> Option<ShardNumber> {
        self.tracker.named().shard()
    }

    /// Sets how long later waits may go without progress.
    pub fn set_patience(&mut self, patience: Duration) {
        self.inquiry.patience = patience;
    }

    /// Shares the measured response times of the servers with other looks.
    pub fn share_paces(&mut self, paces: &Paces) {
        self.inquiry.paces = paces.clone();
    }

    /// Prints the lines about a wait above this bar.
    pub fn print_above(&mut self, bar: &ProgressBar) {
        self.inquiry.bar = bar.clone();
    }

    /// Runs `work`, and adds the shard's number to its error.
    pub fn within<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        work(self).map_err(|error| match self.shard() {
            Some(shard) => Error::InShard(shard, Box::new(error)),
            None => error,
        })
    }

    /// In a shard, later looks count these servers as removed once the cluster has forgotten them.
    pub fn expect_removal(&mut self, servers: &[Address]) {
        self.tracker.expect_removal(servers);
    }

    /// The login with which the servers are asked.
    pub fn login(&self) -> Option<&Login> {
        self.inquiry.discovery.login.as_ref()
    }

    /// Also asks these new machines in each look. They get the password, so the operator must have named them.
    pub fn include(&mut self, machines: &[Address]) {
        self.seeds.extend(machines.iter().cloned());
        self.direct.extend(machines.iter().cloned());
    }

    /// Asks all servers for their state, and waits until `--timeout` for the silent ones that `awaited` names.
    pub fn hear_out(&self, awaited: impl Fn(&Topology) -> Vec<Address>) -> Topology {
        self.inquiry.hear_out(&Vec::from_iter(self.seeds.iter().cloned()), awaited)
    }

    /// Asks all servers for their state, and finds the group or the shard among them. Refuses a release that is too old.
    pub fn look(&mut self) -> Result<Picture<'static>, Error> {
        let topology = self.inquiry.look(&self.seeds);
        if let Some(old) = topology.servers().find(|seen| seen.server.is_too_old()) {
            return Err(Error::TooOld(old.node.address.clone(), old.server.version.clone()));
        }

        let group = self.tracker.picture(topology).map_err(Error::SeveralGroups)?;
        self.seeds.extend(group.members().map(|member| member.node.asked_at.clone()));
        let is_direct =
            |address: &Address| group.listed().contains(address) || group.is_spare(address) || group.votes(address);
        self.direct.extend(group.machines().into_iter().filter(is_direct));
        Ok(group)
    }

    /// Sends a request once, on a new connection. For a transaction, returns the first error.
    pub fn send(&self, group: &Picture, request: &Request) -> Result<Value, Failure> {
        let node = group.node(&request.to).expect("a request is for a node of its picture");
        let mut replies = self.inquiry.send(node, &Pipeline::of(&request.commands))?;
        let last = replies.pop().expect("a request has a command");
        let executed = if replies.is_empty() { &[] } else { last.elements() };
        for reply in replies.iter().chain(executed) {
            Refusal::check(request.name, reply.clone())?;
        }
        Ok(Refusal::check(request.name, last)?)
    }

    /// Opens a connection of the command's own to a server of a look.
    pub fn connect(&self, node: &Node) -> Result<Session, Failure> {
        self.inquiry.connect(node)
    }

    /// Asks a question on the look's connection. The question may be sent twice, so orders use [`Self::send`].
    fn ask(&self, group: &Picture, request: &Request) -> Result<Value, Failure> {
        let node = group.node(&request.to).expect("a request is for a node of its picture");
        let mut replies = self.inquiry.ask(node, &Pipeline::of(&request.commands))?;
        Ok(Refusal::check(request.name, replies.pop().expect("a request has a command"))?)
    }

    /// Looks at the group once, and carries one decision out. Returns a result, a wait or a refusal.
    pub fn step<T>(&mut self, mut decide: impl Decide<T>) -> Decision<T> {
        let group = self.look()?;
        let mut replies = Replies::default();

        match replies.supply(|request| self.ask(&group, request), |replies| decide(&group, replies)) {
            Err(Next::Send(order)) => Err(self.carry_out(&group, *order, &mut replies, &mut Sent::new())),
            decision => decision,
        }
    }

    /// Carries decisions out until one has a result. After `--timeout` without progress, fails with a message that ends
    /// in `advice`.
    pub fn wait<T>(&mut self, advice: &str, decide: impl Decide<T>) -> Result<T, Error> {
        self.repeat(Manner::Work, advice, decide)
    }

    /// Checks a condition of a command. The refusal comes only if the condition stays unmet for a few seconds, or until
    /// `--timeout` while a silent server could meet it.
    pub fn require<T>(&mut self, advice: &str, decide: impl Decide<T>) -> Result<T, Error> {
        self.repeat(Manner::Check, advice, decide)
    }

    /// Like [`Remote::require`], for a condition that an election or a restart may take longer to meet.
    pub fn expect<T>(&mut self, advice: &str, decide: impl Decide<T>) -> Result<T, Error> {
        self.repeat(Manner::PatientCheck, advice, decide)
    }

    /// Waits until the group has a primary, and returns the look that has shown it.
    pub fn await_primary(&mut self) -> Result<Picture<'static>, Error> {
        self.expect_primary(|group, _| decision::primary(group).map(|_| group.clone()))
    }

    /// Like [`Remote::expect`], for a decision that waits for a primary. The last look decides the advice.
    pub fn expect_primary<T>(&mut self, mut decide: impl Decide<T>) -> Result<T, Error> {
        let mut advice = "";
        let outcome = self.expect("", |group, replies| {
            advice = choice::advice_without_primary(group);
            decide(group, replies)
        });
        match outcome {
            Err(Error::Unmet { pending, stalled, .. }) => Err(Error::Unmet { pending, stalled, advice: advice.into() }),
            outcome => outcome,
        }
    }

    /// Waits until the verdict is as good as in the look `before`, since links and the archiver take a moment to follow
    /// a change. Gives up without a message, because `rekindle group` reports any lasting problem.
    pub fn await_health(&mut self, before: &Picture) -> Result<(), Error> {
        let set_up = SetUp { folder: self.admin.as_ref().map(|admin| admin.file().clone()), ..SetUp::default() };
        let wanted = Health::against(before.topology(), &set_up).level;
        // A restart may have cured the warning that the group had before.
        let is_behind = |group: &Picture| {
            let health = Health::against(group.topology(), &set_up);
            health.level > wanted || health.findings.iter().any(|finding| finding.check == "settling")
        };

        let pause = self.pause();
        poll_within(SETTLING_TIME, pause, |_| Ok((!is_behind(&self.look()?)).then_some(()))).map(drop)
    }

    fn pause(&self) -> Duration {
        let shards = self.admin.as_ref().map_or(0, |admin| admin.file().shards.len());
        PAUSE * shards.clamp(1, PAUSE_FACTOR_MAX) as u32
    }

    fn repeat<T>(&mut self, manner: Manner, advice: &str, mut decide: impl Decide<T>) -> Result<T, Error> {
        let mut watch = ProgressWatch::new(Instant::now());
        let mut replies = Replies::default();
        let mut sent = Sent::new();

        poll(self.pause(), || {
            let group = self.look()?;
            // A request can take long, so the command gives up only on what a later look shows.
            let looked_at = Instant::now();
            replies.begin_look(self.inquiry.overdue(group.topology()));
            watch.note_answers(looked_at, group.topology().servers().map(|seen| &seen.node.address));

            let accepted_before = replies.accepted_requests();
            let pending = match self.advance(manner, &group, &mut replies, &mut sent, &mut decide) {
                Ok(result) => return Ok(Some(result)),
                Err(Next::Wait(pending)) => pending,
                Err(Next::Refuse(error)) => return Err(*error),
                Err(Next::Ask(_) | Next::Send(_)) => unreachable!("questions and orders have been carried out"),
            };
            if replies.accepted_requests() > accepted_before {
                watch.note_progress(Instant::now());
            }

            let standstill = watch.note(looked_at, &pending);
            let expected = replies.still_expected(pending.awaited());
            let patience = manner.patience(self.inquiry.patience, &expected);
            if standstill >= patience {
                let stalled = (manner == Manner::Work).then_some(patience);
                return Err(Error::Unmet { pending, stalled, advice: advice.to_owned() });
            }

            // With `Manner::Work`, the report below names the silent servers already.
            if manner != Manner::Work {
                self.inquiry.announce(&expected);
            }
            self.report(manner, &mut watch, if standstill < HINT_AFTER { pending.without_hints() } else { pending });
            Ok(None)
        })
    }

    /// Makes the decision for one look, and carries it out. Returns a result, a wait or a refusal.
    fn advance<T>(
        &self,
        manner: Manner,
        group: &Picture<'static>,
        replies: &mut Replies,
        sent: &mut Sent,
        decide: &mut impl Decide<T>,
    ) -> Decision<T> {
        let mut decide = |replies: &mut Replies| {
            if manner == Manner::Work {
                choice::unchain(group, &self.direct)?;
            }
            replies.supply(|request| self.ask(group, request), |replies| decide(group, replies))
        };

        match decide(replies) {
            Err(Next::Send(order)) => {
                let next = self.carry_out(group, *order, replies, sent);
                // The acceptance of a command may be all that the task needs.
                decide(replies).map_err(|_| next)
            }
            decision => decision,
        }
    }

    fn report(&self, manner: Manner, watch: &mut ProgressWatch, pending: Pending) {
        let is_shown = manner != Manner::Check || pending.is_measured();
        if is_shown && watch.take_report(Instant::now(), &pending) {
            self.inquiry.bar.suspend(|| progress(format_args!("Waiting: {}.", pending.text())));
        }
    }

    /// Sends those commands of an order that are due. Returns what the task then waits for, or its refusal.
    fn carry_out(&self, group: &Picture, order: Order, replies: &mut Replies, sent: &mut Sent) -> Next {
        for request in order.requests {
            if sent.get(&request).is_none_or(|(last, _)| last.elapsed() >= RESEND_AFTER) {
                let failure = self.send(group, &request).err();
                if failure.is_none() {
                    replies.note_accepted(&request);
                    order.notice.iter().for_each(progress);
                }
                sent.insert(request.clone(), (Instant::now(), failure));
            }
            match sent[&request].1.as_ref().map(|failure| request.judge(failure)) {
                Some(Next::Wait(_)) if !order.reports_failure => {}
                Some(next) => return next,
                None => {}
            }
        }
        order.pending.into()
    }
}

/// A decision of a command, which is made again for each look.
pub trait Decide<T>: FnMut(&Picture<'static>, &Replies) -> Decision<T> {}

impl<T, F: FnMut(&Picture<'static>, &Replies) -> Decision<T>> Decide<T> for F {}

/// How patient a wait is, and how much it says.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Manner {
    Work,
    Check,
    PatientCheck,
}

impl Manner {
    /// How long the wait may go without progress. `expected` are the silent servers whose answer could end it.
    fn patience(self, timeout: Duration, expected: &[Address]) -> Duration {
        match self {
            Self::Check if expected.is_empty() => timeout.min(GRACE),
            Self::PatientCheck if expected.is_empty() => timeout.min(LONG_GRACE),
            Self::Work | Self::Check | Self::PatientCheck => timeout,
        }
    }
}
