//! What `REKINDLE_GROUP` gives a tool: the group's machines, its authority and a login.
//!
//! The authority and the login apply only to a port of one of the group's machines. The admin folder may be an old copy, so a machine
//! that it does not list counts if the group names it, or if it has a certificate of the group's own authority.
//! Options take precedence.

use crate::admin_folder::{FolderError, Problem, VARIABLE};
use crate::listing::{Address, Line};
use crate::server::{QuorumState, Server};
use crate::uri::Target;
use crate::{AccessError, AdminFolder, Connection, Endpoint, Failure, Link, Login, Session, group};
use base::machine::MACHINES_MAX;
use base::rights::Role;
use base::shard::{SHARDS_MAX, ShardNumber};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};

/// How long a tool waits for the group to elect a primary.
const ELECTION_WAIT: Duration = Duration::from_secs(10);
/// How long a tool waits for the primary of shard 1, before it takes that of another shard.
const FIRST_SHARD_WAIT: Duration = Duration::from_secs(1);
/// The most servers that are asked. Each takes a thread.
const ASKED_MAX: usize = 2 * MACHINES_MAX + 3 * SHARDS_MAX as usize;
/// How long one machine may take to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(5);
/// How long the group may take to say whether it has a machine, and that machine to show its certificate.
const MEMBERSHIP_WAIT: Duration = Duration::from_secs(2);
/// The pause between two questions to the same machine.
const POLL: Duration = Duration::from_millis(100);

/// Whether `REKINDLE_GROUP` is set, so that a tool needs no address.
pub fn has_group() -> bool {
    std::env::var_os(VARIABLE).is_some_and(|path| !path.is_empty())
}

/// The group of `REKINDLE_GROUP`, and the role in which a tool logs in there.
#[derive(Clone, Debug)]
pub struct KnownGroup {
    folder: AdminFolder,
    role: Role,
    /// The least time that the machines get for an answer, beside the constants above.
    patience: Duration,
}

impl KnownGroup {
    /// Opens the admin folder, if `REKINDLE_GROUP` names one.
    pub fn from_env(role: Role) -> Result<Option<Self>, AccessError> {
        Ok(AdminFolder::from_env()?.map(|folder| Self { folder, role, patience: Duration::ZERO }))
    }

    /// Opens the folder of `REKINDLE_GROUP` for a tool that runs any command: as the operator, or from the application's
    /// folder as the application.
    pub fn for_commands() -> Result<Option<Self>, AccessError> {
        match AdminFolder::from_env() {
            Ok(folder) => Ok(folder.map(|folder| Self { folder, role: Role::Admin, patience: Duration::ZERO })),
            Err(FolderError { path, problem: Problem::AppFolder }) => Ok(Self::of_app(&path)?),
            Err(error) => Err(error.into()),
        }
    }

    /// Opens the application's folder, if `path` is one.
    pub fn of_app(path: &Path) -> Result<Option<Self>, FolderError> {
        Ok(AdminFolder::of_app(path)?.map(|folder| Self { folder, role: Role::App, patience: Duration::ZERO }))
    }

    /// Opens a server's folder, if `path` is one. Its only login is that of the servers, which may run `INFO`.
    pub fn of_server(path: &Path) -> Result<Option<Self>, FolderError> {
        Ok(AdminFolder::of_server(path)?.map(|folder| Self { folder, role: Role::Server, patience: Duration::ZERO }))
    }

    /// Waits at least this long for an answer that decides which machine is the primary, or whether a host belongs to the group.
    #[must_use]
    pub fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// The archive that an argument names, or else the group's archive.
    pub fn archive_or(given: Option<&str>) -> Result<String, String> {
        if let Some(given) = given {
            return Ok(given.to_owned());
        }
        let folder = Self::from_env(Role::Archiver)?.ok_or("name the archive")?.folder;
        let lack =
            || format!("name the archive: the group.conf in {} has no line 'archive DEST'", folder.path().display());
        folder.archive().map(str::to_owned).ok_or_else(lack)
    }

    /// The admin folder.
    pub fn folder(&self) -> &AdminFolder {
        &self.folder
    }

    /// Whether a target is the ordinary port or the `primary-port` of one of the machines, or the folder's proxy.
    pub fn contains(&self, target: &Target) -> bool {
        /// The answers for unlisted addresses, since each takes a question to the group.
        static KNOWN: Mutex<BTreeMap<Address, bool>> = Mutex::new(BTreeMap::new());
        if target.socket.is_some() {
            return false;
        } else if self.folder.machines().iter().any(|machine| is_port_of(target, machine)) || self.is_proxy(target) {
            return true;
        }
        let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        let file = self.folder.file();
        (file.founded.is_some() || file.has_shards())
            && *known.entry(target.address()).or_insert_with(|| self.has_unlisted(target))
    }

    /// Whether this is the application's folder, and its URL leads to the target.
    fn is_proxy(&self, target: &Target) -> bool {
        if self.role != Role::App {
            return false;
        }

        let Some(proxy) = self.folder.url() else { return false };
        let is_same_host = target.host == proxy.host || (target.host == "localhost" && proxy.host == "127.0.0.1");
        is_same_host && target.port == proxy.port
    }

    /// Asks the group whether it has this machine. Only if no member answers, as after a disaster, the machine itself gets a handshake.
    fn has_unlisted(&self, target: &Target) -> bool {
        let Ok(endpoint) = self.first(&Target::default()).map(|first| self.endpoint(first)) else { return false };
        let names_it = |server: &Server| named_by(server).any(|machine| is_port_of(target, machine));
        let answer = self.ask_machines(&endpoint, MEMBERSHIP_WAIT, |answers, nodes| {
            let mut members = answers.iter().flatten().filter(|server| self.is_member(server));
            match members.clone().any(names_it) || nodes.contains(&target.address()) {
                true => Some(Some(true)),
                // Only the primary knows all spares.
                false if members.any(|server| server.led_epoch().is_some()) => Some(Some(false)),
                false => (!answers.iter().any(|answer| matches!(answer, Err(Failure::NotAsked)))).then_some(None),
            }
        });
        answer.decision.flatten().unwrap_or_else(|| {
            let Some(tls) = self.folder.tls() else { return false };
            // A company's authority also signs for other servers, which must not get the group's password.
            if !self.folder.has_own_authority() {
                return false;
            }

            let secure = Target { is_secure: true, tls, ..Target::default() };
            Connection::target(&secure.at(&target.address()), MEMBERSHIP_WAIT.max(self.patience)).is_ok()
        })
    }

    fn is_member(&self, server: &Server) -> bool {
        server.group_id().is_some() && server.group_name.as_deref() == Some(self.folder.name())
    }

    /// Prefers the admin folder's login, because the user in the options may not be allowed to run `INFO`.
    fn endpoint(&self, target: Target) -> Endpoint {
        let login = self.folder.login(self.role).ok().or_else(|| target.login());
        Endpoint { target, login, timeout: ANSWER_WAIT }
    }

    /// Adds the group's TLS and login to a target in the group, where the options have given none. Another target stays as it is.
    pub fn complete(&self, mut target: Target) -> Result<Target, AccessError> {
        if !self.contains(&target) {
            return Ok(target);
        }
        if let Some(tls) = self.folder.tls()
            && !self.is_proxy(&target)
        {
            target.is_secure = true;
            if target.tls.authority == tls::Authority::default() {
                target.tls.authority = tls.authority;
                target.tls.required_host = tls.required_host;
            }
        }
        // Without a user, the password in `REDISCLI_AUTH` is meant for another server: the group's `default` user is off.
        let role = match &target.user {
            Some(user) => {
                target.password = target.password.or_else(|| std::env::var("REDISCLI_AUTH").ok());
                Role::ALL.into_iter().find(|role| role.user() == user && self.folder.has_login(*role))
            }
            None => Some(self.role),
        };
        if let Some(role) = role.filter(|_| target.password.is_none()) {
            let Login { user, password } = self.folder.login(role)?;
            (target.user, target.password) = (user, Some(password));
            if target.db == 0 {
                target.db = self.folder.url().map_or(0, |url| url.db);
            }
        }
        Ok(target)
    }

    /// The target for the group's first machine, completed as by [`KnownGroup::complete`]. `options` supplies everything but the address.
    pub fn first(&self, options: &Target) -> Result<Target, AccessError> {
        self.complete(options.at(&self.folder.machines()[0]))
    }

    /// The primary, completed as by [`KnownGroup::complete`]. It waits for an election, but not for a machine that is silent.
    /// In a cluster it is the primary of the lowest shard that has one.
    pub fn primary(&self, options: &Target) -> Result<Target, AccessError> {
        Ok(self.entrance(options)?.target)
    }

    /// The [primary](KnownGroup::primary), and whether it is only one of a cluster's.
    pub fn entrance(&self, options: &Target) -> Result<Entrance, AccessError> {
        let endpoint = self.endpoint(self.first(options)?);
        let began = Instant::now();
        let Survey { machines, answers, decision } =
            self.ask_machines(&endpoint, ELECTION_WAIT, |answers, _| match election(answers, began.elapsed()) {
                group::Election::Won(at) => Some(Some(at)),
                group::Election::Open => None,
                group::Election::Hopeless => Some(None),
            });
        if let Some(at) = decision.flatten() {
            let is_clustered = answers[at].as_ref().is_ok_and(|server| server.is_clustered);
            return Ok(Entrance { target: endpoint.target.at(&machines[at]), is_clustered });
        }
        let state = |answer: &Result<Server, Failure>| match answer.as_ref().map(Server::quorum_state) {
            Ok(Some(QuorumState::Founding)) => "it waits for rekindle group found".to_owned(),
            Ok(state) => format!("its quorum_state is {}", state.map_or("off", QuorumState::name)),
            Err(failure) => failure.to_string(),
        };
        let states = machines.iter().zip(&answers).map(|(machine, answer)| (machine.bracketed(), state(answer)));
        Err(AccessError::NoPrimary { group: self.folder.name().to_owned(), machines: states.collect() })
    }

    /// Keeps asking the folder's machines, and those that members name, until `decide` has a decision or the time is over.
    /// `decide` also gets the nodes that members list in their cluster.
    fn ask_machines<T>(
        &self,
        endpoint: &Endpoint,
        limit: Duration,
        decide: impl Fn(&[Result<Server, Failure>], &BTreeSet<Address>) -> Option<T>,
    ) -> Survey<T> {
        let mut survey = Survey { machines: self.folder.machines().to_vec(), answers: Vec::new(), decision: None };
        crate::names::prepare(survey.machines.iter().map(|machine| machine.host.as_str()));
        let deadline = Instant::now() + limit.max(self.patience);
        let answer_wait = ANSWER_WAIT.max(self.patience);
        let (sender, news) = mpsc::channel();
        let mut nodes = BTreeSet::new();
        loop {
            while let Some(machine) = survey.machines.get(survey.answers.len()) {
                let (at, mut link, sender) = (survey.answers.len(), Link::new(endpoint.at(machine)), sender.clone());
                let ask = move || {
                    while sender.send((at, link.retry(answer_wait, ask_server))).is_ok() {
                        std::thread::sleep(POLL);
                    }
                };
                let thread = std::thread::Builder::new().name("rk-discovery".into()).spawn(ask);
                survey.answers.push(Err(thread.map_or_else(Failure::from, |_| Failure::NotAsked)));
            }
            survey.decision = decide(&survey.answers, &nodes);
            let left = deadline.checked_duration_since(Instant::now()).filter(|_| survey.decision.is_none());
            let Some((at, answer)) = left.and_then(|left| news.recv_timeout(left).ok()) else { return survey };
            if let Ok((server, lines)) = &answer
                && self.is_member(server)
            {
                nodes.extend(lines.iter().map(|line| line.address.clone()));
                let owners = lines.iter().filter(|line| !line.slots.is_empty()).map(|line| &line.address);
                for machine in may_lead(server).chain(owners) {
                    if !survey.machines.contains(machine) && survey.machines.len() < ASKED_MAX {
                        survey.machines.push(machine.clone());
                    }
                }
            }
            survey.answers[at] = answer.map(|(server, _)| server);
        }
    }
}

/// The server at which a tool enters its group.
#[derive(Clone, Debug)]
pub struct Entrance {
    /// A primary, with the group's TLS and login.
    pub target: Target,
    /// The server runs in cluster mode, so it may have only some of the keys.
    pub is_clustered: bool,
}

/// What a server says of itself, and the other nodes of its cluster if it is in one.
fn ask_server(session: &mut Session) -> Result<(Server, Vec<Line>), Failure> {
    let mut server = Server::of(&session.info(&["server", "replication", "cluster"])?);
    if !server.is_clustered {
        return Ok((server, Vec::new()));
    }

    server.shard = Server::of(&session.info(&["group"])?).shard;
    let mut lines = Line::parse_all(&crate::reply::text(&session.call(&["CLUSTER", "NODES"])?)).unwrap_or_default();
    lines.retain(|line| !["myself", "handshake", "noaddr"].iter().any(|flag| line.has_flag(flag)));
    Ok((server, lines))
}

/// Prefers shard 1 for a moment, so that one call after another reaches the same server.
fn election(answers: &[Result<Server, Failure>], waited: Duration) -> group::Election {
    let of_group = group::elected(answers);
    let has_shards = answers.iter().flatten().any(|server| server.is_clustered && server.quorum.is_some());
    if !has_shards || of_group == group::Election::Hopeless {
        return of_group;
    }

    match group::elected_in_cluster(answers) {
        Some((shard, at)) if shard == ShardNumber::FIRST || waited >= FIRST_SHARD_WAIT => group::Election::Won(at),
        Some(_) | None => group::Election::Open,
    }
}

/// The machines that were asked, the latest answer of each, and what was decided from those.
struct Survey<T> {
    machines: Vec<Address>,
    answers: Vec<Result<Server, Failure>>,
    decision: Option<T>,
}

/// Whether a target is the ordinary port of this machine, or the `primary-port` after it.
fn is_port_of(target: &Target, machine: &Address) -> bool {
    machine.host.eq_ignore_ascii_case(&target.host)
        && [machine.port, machine.port.saturating_add(1)].contains(&target.port)
}

/// The machines of which a member's record or link says that they may be the primary.
fn may_lead(server: &Server) -> impl Iterator<Item = &Address> {
    let voters = server.quorum.iter().flat_map(|quorum| &quorum.voters).map(|voter| &voter.address);
    voters.chain(&server.replication.source)
}

/// The machines of the group that a member knows of.
fn named_by(server: &Server) -> impl Iterator<Item = &Address> {
    let residents = server.quorum.iter().flat_map(|quorum| &quorum.sites.members).map(|(_, address)| address);
    may_lead(server).chain(residents).chain(server.replication.replicas.iter().map(|replica| &replica.address))
}
