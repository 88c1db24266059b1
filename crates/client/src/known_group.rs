//! What `REKINDLE_GROUP` gives a tool: the group's machines, its authority and a login.
//!
//! The authority and the login apply only to a port of a machine that the admin folder lists. Options take precedence over both.

use crate::admin_folder::{VARIABLE, address_of};
use crate::listing::Address;
use crate::server::{QuorumState, Server};
use crate::uri::Target;
use crate::{AdminFolder, Endpoint, Failure, Link, Login, group};
use base::rights::Role;
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// How long a tool waits for the group to elect a primary.
const ELECTION_WAIT: Duration = Duration::from_secs(10);
/// How long one machine may take to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(5);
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
}

impl KnownGroup {
    /// Opens the admin folder, if `REKINDLE_GROUP` names one.
    pub fn from_env(role: Role) -> Result<Option<Self>, String> {
        Ok(AdminFolder::from_env().map_err(|error| error.to_string())?.map(|folder| Self { folder, role }))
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

    /// Whether a target is the ordinary port or the `primary-port` of one of the machines.
    pub fn contains(&self, target: &Target) -> bool {
        let mut machines = self.folder.file().machines.iter();
        target.socket.is_none()
            && machines.any(|machine| {
                machine.host().eq_ignore_ascii_case(&target.host)
                    && [machine.port(), machine.app_port()].contains(&target.port)
            })
    }

    /// Adds the group's TLS and login to a target in the group, where the options have given none. Another target stays as it is.
    pub fn complete(&self, mut target: Target) -> Result<Target, String> {
        if !self.contains(&target) {
            return Ok(target);
        }
        if let Some(tls) = self.folder.tls() {
            target.is_secure = true;
            if target.tls.authority == tls::Authority::default() {
                target.tls.authority = tls.authority;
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
            let Login { user, password } = self.folder.login(role).map_err(|error| error.to_string())?;
            (target.user, target.password) = (user, Some(password));
        }
        Ok(target)
    }

    /// The target for the group's first machine, completed as by [`KnownGroup::complete`]. `options` supplies everything but the address.
    pub fn first(&self, options: &Target) -> Result<Target, String> {
        self.complete(options.at(&address_of(&self.folder.file().machines[0])))
    }

    /// The primary, completed as by [`KnownGroup::complete`]. It waits for an election, but not for a machine that is silent.
    pub fn primary(&self, options: &Target) -> Result<Target, String> {
        let target = self.first(options)?;
        // Prefer the admin folder's login, because the user in the options may not be allowed to run `INFO`.
        let login = self.folder.login(self.role).ok().or_else(|| target.login());
        let endpoint = Endpoint { target, login, timeout: ANSWER_WAIT };
        Ok(endpoint.target.at(self.find_primary(&endpoint)?))
    }

    fn find_primary(&self, endpoint: &Endpoint) -> Result<&Address, String> {
        let (machines, (sender, news)) = (self.folder.machines(), mpsc::channel());
        for (at, machine) in machines.iter().enumerate() {
            let (mut link, sender) = (Link::new(endpoint.at(machine)), sender.clone());
            let ask = move || {
                while sender.send((at, link.retry(ANSWER_WAIT, |session| session.info(&["replication"])))).is_ok() {
                    std::thread::sleep(POLL);
                }
            };
            let thread = std::thread::Builder::new().name("rk-discovery".into()).spawn(ask);
            thread.map_err(|error| format!("cannot start a thread: {error}"))?;
        }
        let (deadline, mut answers) = (Instant::now() + ELECTION_WAIT, vec![Err(Failure::NotAsked); machines.len()]);
        while let Some(left) = deadline.checked_duration_since(Instant::now())
            && let Ok((at, answer)) = news.recv_timeout(left)
        {
            answers[at] = answer.map(|info| Server::of(&info));
            match group::elected(&answers) {
                group::Election::Won(at) => return Ok(&machines[at]),
                group::Election::Open => {}
                group::Election::Hopeless => break,
            }
        }
        let state = |answer: &Result<Server, Failure>| match answer.as_ref().map(Server::quorum_state) {
            Ok(Some(QuorumState::Founding)) => "it waits for rekindle group found".to_owned(),
            Ok(state) => format!("its quorum_state is {}", state.map_or("off", QuorumState::name)),
            Err(failure) => failure.to_string(),
        };
        let states = machines
            .iter()
            .zip(&answers)
            .map(|(machine, answer)| format!(" {}: {}.", machine.bracketed(), state(answer)));
        Err(format!("no primary of {} answers.{}", self.folder.name(), states.collect::<String>()))
    }
}
