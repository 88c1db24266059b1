//! The I/O of a discovery: it asks the nodes that the crawl names, many at once, each on a thread of its own.

use super::{Answer, Crawl, HELLO_CHANNEL, Hello, Node, Peer, Product, Question, Standing, Topology, Watch};
use crate::listing::Address;
use crate::uri::Target;
use crate::{Endpoint, Failure, Info, Login, Pipeline, Refusal, Session};
use base::rights::Role;
use base::text::as_line;
use resp::Value;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};
use std::{fmt, io};

/// How many nodes are asked at once.
const THREADS_MAX: usize = 32;
/// How many sessions stay open, well below the usual limit of open files.
const SESSIONS_MAX: usize = 256;
/// A whole discovery may take this many timeouts, because silent nodes can cost one timeout on each level of a replication chain.
const TIMEOUTS_MAX: u32 = 6;
/// Sentinels send a hello every two seconds.
const HELLO_WAIT: Duration = Duration::from_millis(2500);
/// The most messages that are read from the hello channel.
const HELLOS_MAX: usize = 256;
/// How many servers are searched for hellos. Sentinels subscribe on the primary and on all of its direct replicas.
const PLACES_MAX: usize = 3;

/// The sections of `INFO` that a survey reads. Only Rekindle has `group`, and other servers ignore that name.
pub const SURVEYED_SECTIONS: [&str; 11] = [
    "server",
    "clients",
    "memory",
    "persistence",
    "stats",
    "replication",
    "cluster",
    "keyspace",
    "sentinel",
    "tls",
    "group",
];

/// The sections that an archiver needs. Only Rekindle has the last two.
const ARCHIVERS_SECTIONS: [&str; 8] =
    ["server", "persistence", "replication", "cluster", "keyspace", "sentinel", "group", "position"];

/// How to reach the nodes of a group.
#[derive(Clone, Debug)]
pub struct Discovery {
    /// The address of any node.
    pub first: Address,
    /// The machines of an admin folder. If there are any, all are asked and kept in the topology, and `first` need not answer.
    pub machines: Vec<Address>,
    /// The TLS settings for all nodes, if they speak TLS.
    pub tls: Option<tls::ClientSettings>,
    /// The login for servers.
    pub login: Option<Login>,
    /// The login for sentinels.
    pub sentinel_login: Option<Login>,
    /// The group's name, for sentinels that watch several.
    pub name: Option<String>,
    /// The total time limit for one node.
    pub timeout: Duration,
    /// The sessions that are kept open from earlier questions. Initialize this field with `Sessions::default()`.
    pub sessions: Sessions,
}

/// Sessions that are kept for the next question to the same node, which then costs no handshake and no login.
#[derive(Clone)]
pub struct Sessions {
    kept: Arc<Mutex<BTreeMap<Question, Session>>>,
    kept_max: usize,
    threads_max: usize,
    /// Encrypts new sessions, in place of [`Discovery::tls`].
    connector: Option<tls::Connector>,
}

impl Default for Sessions {
    fn default() -> Self {
        Self { kept: Arc::default(), kept_max: SESSIONS_MAX, threads_max: THREADS_MAX, connector: None }
    }
}

impl fmt::Debug for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sessions").field("kept", &self.kept).finish_non_exhaustive()
    }
}

impl Sessions {
    /// A handle to the same sessions with other limits, for a server that has few file descriptors to spare.
    pub(super) fn limited(&self, connector: Option<tls::Connector>, kept_max: usize, threads_max: usize) -> Self {
        Self { kept: self.kept.clone(), kept_max, threads_max, connector }
    }

    /// Closes the sessions of nodes that are gone.
    pub(super) fn keep_only(&self, topology: &Topology) {
        self.lock().retain(|question, _| topology.find(&question.address).is_some());
    }

    /// Whether too many abandoned threads are still running. Each thread holds a reference to `kept` until it ends.
    fn has_too_many_threads(&self) -> bool {
        Arc::strong_count(&self.kept) > 2 * self.threads_max
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Question, Session>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// All that a thread needs to ask one node.
struct Turn {
    question: Question,
    target: Target,
    logins: Vec<Login>,
    deadline: Instant,
    sessions: Sessions,
}

impl Turn {
    fn run<T>(self, visit: &dyn Fn(&mut Session) -> Result<T, Failure>) -> Result<T, Failure> {
        let kept = self.sessions.lock().remove(&self.question);
        // The node may have closed a session that was kept.
        let again = kept.and_then(|mut session| {
            session.set_deadline(self.deadline);
            Some((visit(&mut session).ok()?, session))
        });
        let (outcome, session) = match again {
            Some(done) => done,
            None => {
                let mut session =
                    Session::open_with(&self.target, self.sessions.connector.clone(), &self.logins, self.deadline)?;
                (visit(&mut session)?, session)
            }
        };
        let mut sessions = self.sessions.lock();
        if sessions.len() < self.sessions.kept_max {
            sessions.insert(self.question, session);
        }
        Ok(outcome)
    }
}

/// Why there is no topology.
#[derive(Debug)]
pub enum DiscoveryError {
    /// The node at the first address has not answered, for this reason.
    First(Address, Failure),
    /// No machine of the admin folder has answered, for these reasons.
    Silent(Vec<(Address, Failure)>),
    /// The first address is a sentinel, and the given name selects none of the groups that it watches, which are listed here.
    Name(Vec<String>),
}

impl DiscoveryError {
    /// Whether no node was reached, as opposed to a node that has refused.
    pub fn is_unreachable(&self) -> bool {
        match self {
            Self::First(_, failure) => matches!(failure, Failure::Unreachable(_)),
            Self::Silent(failures) => failures.iter().all(|(_, failure)| matches!(failure, Failure::Unreachable(_))),
            Self::Name(_) => false,
        }
    }
}

impl fmt::Display for DiscoveryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::First(address, failure) => write!(f, "{}: {failure}", address.bracketed()),
            Self::Silent(failures) => {
                f.write_str("no machine of the group answers")?;
                failures.iter().try_for_each(|(address, failure)| write!(f, ". {}: {failure}", address.bracketed()))
            }
            Self::Name(names) if names.is_empty() => f.write_str("this sentinel watches no primary"),
            Self::Name(names) => {
                write!(f, "choose a group with --name: this sentinel watches {}", as_line(&names.join(", ")))
            }
        }
    }
}

/// What is done with a node once the session is open.
pub(super) type Visit<T> = Arc<dyn Fn(&mut Session) -> Result<T, Failure> + Send + Sync>;

impl Discovery {
    /// Discovers the group. That takes at most six timeouts, plus 2.5 seconds to listen for sentinels' hellos, plus
    /// the time that slow name servers need.
    pub fn discover(&self) -> Result<Topology, DiscoveryError> {
        if !self.machines.is_empty() {
            let topology = self.revisit(&[], None);
            let failure = |node: &Node| Some((node.asked_at.clone(), node.report.as_ref().err()?.clone()));
            let failures: Option<Vec<_>> = topology.nodes.iter().map(failure).collect();
            return failures.map_or(Ok(topology), |failures| Err(DiscoveryError::Silent(failures)));
        }
        let mut deadline = Instant::now() + self.timeout * TIMEOUTS_MAX;
        let mut crawl = Crawl::new(self.first.clone(), self.name.clone());
        let mut first = Err(Failure::NotAsked);
        let questions = crawl.poll_questions();
        deadline += self.look_up_names(&questions);
        self.in_parallel(&questions, asking(crawl.name(), self.asker()), deadline, &mut |_, answer| first = answer);
        let failed = |failure| DiscoveryError::First(self.first.clone(), failure);
        let (answer, names) = first.map_err(failed)?;
        if answer.report.is_sentinel() && answer.report.watch.is_none() {
            return Err(answer
                .report
                .refusals
                .first()
                .map_or(DiscoveryError::Name(names), |refusal| failed(refusal.clone().into())));
        }
        crawl.handle_answer(&questions[0], Ok(answer));
        self.ask_all(&mut crawl, &mut deadline);
        deadline += HELLO_WAIT;
        self.listen(&mut crawl, deadline);
        self.ask_all(&mut crawl, &mut deadline);
        crawl.handle_lookups(crate::names::last_found);
        Ok(crawl.finish())
    }

    /// Asks a known group again, within six timeouts. It does not listen for hellos, so new sentinels are found only through known ones.
    pub fn refresh(&self, last: &Topology) -> Topology {
        self.revisit(&last.seeds(), last.name.as_deref())
    }

    /// Asks the first address and the remembered nodes in `seeds`. `name` is the group's name among sentinels. Does not listen for hellos.
    pub fn revisit(&self, seeds: &[Question], name: Option<&str>) -> Topology {
        let mut crawl = self.begin_revisit(seeds, name);
        self.ask_all(&mut crawl, &mut (Instant::now() + self.timeout * TIMEOUTS_MAX));
        self.finish_revisit(crawl)
    }

    /// Revisits the group for a caller with time limits of its own. `ask` gets questions and the group's name among sentinels, and
    /// returns the outcome of [`Discovery::examine`] for each question.
    pub fn revisit_by(
        &self,
        seeds: &[Question],
        mut ask: impl FnMut(&[Question], Option<&str>) -> Vec<Result<Answer, Failure>>,
    ) -> Topology {
        let mut crawl = self.begin_revisit(seeds, None);
        loop {
            let questions = crawl.poll_questions();
            if questions.is_empty() {
                return self.finish_revisit(crawl);
            }

            self.look_up_names(&questions);
            let outcomes = ask(&questions, crawl.name());
            for (question, outcome) in questions.iter().zip(outcomes) {
                crawl.handle_answer(question, outcome);
            }
        }
    }

    fn begin_revisit(&self, seeds: &[Question], name: Option<&str>) -> Crawl {
        let mut crawl = Crawl::new(self.first.clone(), self.name.as_deref().or(name).map(str::to_owned));
        for machine in &self.machines {
            crawl.add(machine.clone(), Standing::Member);
        }
        for seed in seeds {
            crawl.add_seed(seed.clone());
        }
        crawl
    }

    fn finish_revisit(&self, mut crawl: Crawl) -> Topology {
        crawl.handle_lookups(crate::names::last_found);
        let topology = crawl.finish();
        self.sessions.keep_only(&topology);
        topology
    }

    /// Asks one node for its state, on the calling thread. `name` is the group's name among sentinels.
    pub fn examine(&self, question: &Question, name: Option<&str>) -> Result<Answer, Failure> {
        let visit = asking(name, self.asker());
        let (answer, _) = self.turn(question, Instant::now() + self.timeout).run(&*visit)?;
        Ok(answer)
    }

    /// Sends one node commands, on the calling thread. If a kept session fails, they are sent again on a new one.
    pub fn call(&self, node: &Node, commands: &Pipeline) -> Result<Vec<Value>, Failure> {
        let turn = self.turn(&node.question(), Instant::now() + self.timeout);
        turn.run(&|session: &mut Session| session.pipeline(commands))
    }

    /// Sends these nodes the same commands, each with the password that it got in the discovery. Returns each node's replies.
    pub fn call_all<W: AsRef<str>>(&self, nodes: &[&Node], commands: Vec<Vec<W>>) -> Vec<Result<Vec<Value>, Failure>> {
        let questions: Vec<Question> = nodes.iter().map(|node| node.question()).collect();
        let pipeline = Pipeline::of(commands.iter().map(|words| words.iter().map(W::as_ref).collect::<Vec<&str>>()));
        let visit: Visit<Vec<Value>> = Arc::new(move |session| session.pipeline(&pipeline));
        let mut all = vec![Err(Failure::NotAsked); nodes.len()];
        let deadline = Instant::now() + self.timeout * TIMEOUTS_MAX;
        self.in_parallel(&questions, visit, deadline, &mut |at, replies| all[at] = replies);
        all
    }

    /// How to reach a server of this standing. Only a member gets the servers' login.
    pub fn endpoint(&self, address: &Address, standing: Standing) -> Endpoint {
        let target =
            Target { is_secure: self.tls.is_some(), tls: self.tls.clone().unwrap_or_default(), ..Target::default() };
        let login = self.login.clone().filter(|_| standing >= Standing::Member);
        Endpoint { target: target.at(address), login, timeout: self.timeout }
    }

    /// Whether the discovery logs in as the user of this role.
    pub fn is_by(&self, role: Role) -> bool {
        self.login.as_ref().is_some_and(|login| login.user.as_deref() == Some(role.user()))
    }

    fn asker(&self) -> Asker {
        if self.is_by(Role::Archiver) { Asker::Archiver } else { Asker::Tool }
    }

    /// Returns the time that the lookups have taken, which is not the servers' fault.
    fn look_up_names(&self, questions: &[Question]) -> Duration {
        let new: Vec<&Question> =
            questions.iter().filter(|question| !self.sessions.lock().contains_key(question)).collect();
        let began = Instant::now();
        crate::names::prepare(new.into_iter().map(|question| question.address.host.as_str()));
        began.elapsed()
    }

    fn ask_all(&self, crawl: &mut Crawl, deadline: &mut Instant) {
        loop {
            let questions = crawl.poll_questions();
            if questions.is_empty() {
                return;
            }
            *deadline += self.look_up_names(&questions);
            self.in_parallel(&questions, asking(crawl.name(), self.asker()), *deadline, &mut |at, answer| {
                crawl.handle_answer(&questions[at], answer.map(|(answer, _)| answer));
            });
        }
    }

    /// Servers do not list their sentinels, so the discovery listens for hellos as sentinels do.
    fn listen(&self, crawl: &mut Crawl, deadline: Instant) {
        // Use separate sessions, because a session that has subscribed cannot be reused.
        let patient = Self { timeout: self.timeout + HELLO_WAIT, sessions: Sessions::default(), ..self.clone() };
        for place in crawl.places_to_listen().chunks(1).take(PLACES_MAX) {
            let mut heard = Err(Failure::NotAsked);
            patient.in_parallel(place, Arc::new(hellos), deadline, &mut |_, hellos| heard = hellos);
            match heard {
                Ok(Some(hellos)) => return crawl.handle_hellos(&place[0].address, Ok(hellos)),
                Err(Failure::Refused(refusal)) => return crawl.handle_hellos(&place[0].address, Err(refusal)),
                Ok(None) | Err(_) => {}
            }
        }
    }

    /// Visits the nodes, and passes each outcome to `take` with the index of its question. A node that is not reached before `deadline`
    /// gets no outcome. A thread that overruns its time is abandoned, because nothing else bounds a DNS lookup or a slow TLS handshake.
    pub(super) fn in_parallel<T: Send + 'static>(
        &self,
        questions: &[Question],
        visit: Visit<T>,
        deadline: Instant,
        take: &mut dyn FnMut(usize, Result<T, Failure>),
    ) {
        let (sender, outcomes) = mpsc::channel();
        let mut waiting = questions.iter().enumerate();
        let mut running: VecDeque<(usize, Instant)> = VecDeque::new();
        loop {
            while running.len() < self.sessions.threads_max
                && !self.sessions.has_too_many_threads()
                && Instant::now() < deadline
                && let Some((at, question)) = waiting.next()
            {
                let limit = deadline.min(Instant::now() + self.timeout);
                let (sender, visit, turn) = (sender.clone(), visit.clone(), self.turn(question, limit));
                match spawn(Box::new(move || _ = sender.send((at, turn.run(&*visit))))) {
                    Ok(()) => running.push_back((at, limit)),
                    Err(error) => take(at, Err(error.into())),
                }
            }
            let Some(&(oldest, limit)) = running.front() else { return };
            let timed_out = |_| (oldest, Err(io::Error::from(io::ErrorKind::TimedOut).into()));
            let (at, outcome) =
                outcomes.recv_timeout(limit.saturating_duration_since(Instant::now())).unwrap_or_else(timed_out);
            if let Some(position) = running.iter().position(|(own, _)| *own == at) {
                running.remove(position);
                take(at, outcome);
            }
        }
    }

    fn turn(&self, question: &Question, deadline: Instant) -> Turn {
        let logins = match question.standing {
            Standing::First => [&self.login, &self.sentinel_login],
            Standing::Member => [&self.login, &None],
            Standing::Sentinel => [&self.sentinel_login, &None],
            Standing::Hearsay => [&None, &None],
        };
        Turn {
            question: question.clone(),
            target: self.endpoint(&question.address, question.standing).target,
            logins: logins.into_iter().flatten().cloned().collect(),
            deadline,
            sessions: self.sessions.clone(),
        }
    }
}

fn spawn(body: Box<dyn FnOnce() + Send>) -> io::Result<()> {
    std::thread::Builder::new().name("rk-discovery".into()).spawn(body).map(drop)
}

/// Who asks, which decides the questions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Asker {
    Tool,
    /// Its user may not run `CLUSTER INFO`, and each attempt would look like an attack in the ACL log.
    Archiver,
    Survey,
}

/// Asks a node for its role and the nodes that it knows. A sentinel's answer comes with the names of all groups that it watches. A survey
/// skips `CLUSTER NODES`: it already has that list, and should not make every node generate the list each second.
pub(super) fn asking(name: Option<&str>, asker: Asker) -> Visit<(Answer, Vec<String>)> {
    let is_survey = asker == Asker::Survey;
    let name = name.map(str::to_owned);
    Arc::new(move |session| {
        let sections = match asker {
            Asker::Tool => &[][..],
            Asker::Archiver => &ARCHIVERS_SECTIONS,
            Asker::Survey => &SURVEYED_SECTIONS,
        };
        let mut info = session.call(&[&["INFO"], sections].concat())?;
        // Before Redis 7, INFO takes only one section.
        if !sections.is_empty() && matches!(&info, Value::Error(error) if error.starts_with(b"ERR")) {
            info = session.call(&["INFO"])?;
        }
        let mut answer = Answer::new(&Refusal::check("info", info)?, session.admission());
        // A plain `INFO` leaves out the section `group`, which the verdict on the group's health needs.
        if sections.is_empty() && answer.report.product().0 == Product::Rekindle && !answer.report.is_sentinel() {
            let group = Info::of(&session.call(&["INFO", "group"])?);
            let mut info = answer.report.info;
            group.names().for_each(|name| info.insert(name.into(), group.get(name).into()));
            answer = Answer::of(info, session.admission());
        }
        let (mut names, mut refusals) = (Vec::new(), Vec::new());
        let mut call = |command, words: &[&str]| {
            let reply = Refusal::check(command, session.call(words)?);
            Ok::<_, Failure>(reply.map_err(|refusal| refusals.push(refusal)).ok())
        };
        if answer.report.is_sentinel() {
            let mut all =
                call("sentinel|masters", &["SENTINEL", "MASTERS"])?.as_ref().map(Watch::parse_all).unwrap_or_default();
            names = all.iter().map(|watch| watch.name.clone()).collect();
            all.retain(|watch| name.as_ref().map_or(names.len() == 1, |name| watch.name == *name));
            if let Some(mut watch) = all.pop()
                && let (Some(replicas), Some(sentinels)) = (
                    call("sentinel|replicas", &["SENTINEL", "REPLICAS", &watch.name])?,
                    call("sentinel|sentinels", &["SENTINEL", "SENTINELS", &watch.name])?,
                )
            {
                (watch.replicas, watch.sentinels) = (Peer::parse_all(&replicas), Peer::parse_all(&sentinels));
                answer.report.watch = Some(watch);
            }
        } else if !is_survey && answer.report.server.is_clustered {
            let nodes = call("cluster|nodes", &["CLUSTER", "NODES"])?;
            let info = if asker == Asker::Archiver { None } else { call("cluster|info", &["CLUSTER", "INFO"])? };
            if let Some(nodes) = nodes {
                answer.add_cluster(&nodes, &info.unwrap_or(Value::Null));
            }
        }
        answer.report.refusals.append(&mut refusals);
        Ok((answer, names))
    })
}

/// Listens until each subscriber of the hello channel has announced itself, or the time is over. `None` if there is no subscriber.
fn hellos(session: &mut Session) -> Result<Option<Vec<Hello>>, Failure> {
    let counts = Refusal::check("pubsub|numsub", session.call(&["PUBSUB", "NUMSUB", HELLO_CHANNEL])?)?;
    let subscribers = counts.elements().get(1).and_then(Value::as_int).unwrap_or(0);
    if subscribers <= 0 {
        return Ok(None);
    }
    Refusal::check("subscribe", session.call(&["SUBSCRIBE", HELLO_CHANNEL])?)?;
    session.set_deadline(Instant::now() + HELLO_WAIT);
    let mut hellos = Vec::new();
    for message in std::iter::from_fn(|| session.reply().ok()).take(HELLOS_MAX) {
        hellos.extend(Hello::parse(&message).filter(|hello| !hellos.contains(hello)));
        if hellos.len() as i64 >= subscribers {
            break;
        }
    }
    Ok(Some(hellos))
}
