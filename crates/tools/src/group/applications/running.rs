//! The running group as the subcommands use it: its users, and the keys in a place.

use super::decisions::{self, Change, Survey};
use super::error::Error;
use crate::group::decisions::decision;
use crate::group::decisions::words::names;
use crate::group::servers::parts::{self, Deployment};
use crate::group::servers::remote::{self, Remote};
use crate::init::folders;
use crate::wording::{progress, warn};
use base::text::as_line;
use client::access::Access;
use client::accounts::{Account, Place};
use client::admin_folder::address_of;
use client::listing::Address;
use client::{AdminFolder, Failure, Pipeline, Refusal, Session};
use std::fs::File;
use std::time::{Duration, Instant};

const REPEAT: &str = "When that is fixed, repeat the command.";
const UNCHANGED: &str = "Nothing was changed.";
/// A page of this many keys delays other clients by about a millisecond.
const PAGE_KEYS: &[u8] = b"1000";
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);

/// A founded group, with or without shards.
pub struct RunningGroup {
    deployment: Deployment,
    /// The group, or its first shard. Any shard's primary passes a change of users on to all servers.
    remote: Remote,
    patience: Duration,
    /// Two commands that chose a database at the same time could choose the same.
    lock: Option<File>,
}

impl RunningGroup {
    /// Finds the group of `REKINDLE_GROUP`.
    pub fn open(patience: Duration) -> Result<Self, Error> {
        let admin = parts::update_old_copy(remote::admin_folder(false)?, &Access::default(), patience)?;
        let deployment = Deployment::open(admin, &Access::default(), patience)?;
        let mut remote = deployment.remote(&deployment.file.quorums()[0]);
        remote.require_group_with_advice("")?;
        Ok(Self { deployment, remote, patience, lock: None })
    }

    pub fn admin(&self) -> &AdminFolder {
        &self.deployment.admin
    }

    pub fn has_shards(&self) -> bool {
        self.deployment.file.has_shards()
    }

    fn listed(&self) -> Vec<Address> {
        self.deployment.file.servers().iter().map(address_of).collect()
    }

    /// Asks all servers about the users and their logins.
    pub fn survey(&mut self) -> Result<Survey, Error> {
        let survey = self.remote.expect_primary(decisions::survey)?;
        if survey.old_servers.is_empty() { Ok(survey) } else { Err(Error::OldServers(survey.old_servers)) }
    }

    /// Like [`Self::survey`], for a command that is about to change this user. It checks that the change can reach all servers.
    pub fn begin_change(&mut self, user: &str) -> Result<Survey, Error> {
        folders::check_writable(self.admin())?;
        self.lock = self.lock.take().or_else(|| folders::lock(&self.deployment.admin));

        let survey = self.survey()?;
        if survey.versions.len() > 1 {
            let versions: Vec<String> = survey
                .versions
                .iter()
                .map(|(version, servers)| format!("{} on {}", as_line(version), names(servers)))
                .collect();
            return Err(Error::MixedVersions(versions.join("; ")));
        }
        // The command has a better refusal for a user who is no application.
        let is_other_user = survey.account(user).is_some_and(|own| !own.is_application() && !own.is_of_proxies());
        if !is_other_user && survey.local_users.as_ref().is_none_or(|local| local.iter().any(|name| name == user)) {
            return Err(Error::NotShared(user.to_owned()));
        }
        Ok(survey)
    }

    /// Checks that all servers answer. One that is down may run a release that would turn a new application off.
    pub fn require_all_servers(&mut self) -> Result<(), Error> {
        let listed = self.listed();
        let advice = format!("Each server must show that it can take a new application. {UNCHANGED}");
        Ok(self.remote.require(&advice, |group, _| decisions::all_answer(group, &listed))?)
    }

    /// Checks that each shard has a primary, since the primaries have the applications' connections.
    pub fn require_all_primaries(&mut self) -> Result<(), Error> {
        for quorum in self.deployment.file.quorums() {
            self.deployment.remote(&quorum).within(Remote::await_primary)?;
        }
        Ok(())
    }

    /// Changes a user, and waits until `is_done` holds for it on each server that answers.
    pub fn change(&mut self, change: &Change, is_done: impl Fn(&Account) -> bool) -> Result<(), Error> {
        Ok(self.remote.wait(REPEAT, |group, replies| decisions::change(group, replies, change, &is_done))?)
    }

    /// Closes a user's connections, except those whose password has the hash `kept`.
    pub fn close(&mut self, user: &str, kept: Option<&str>) -> Result<(), Error> {
        Ok(self.remote.wait(REPEAT, |group, replies| decisions::close(group, replies, user, kept))?)
    }

    /// Names the servers that have missed the removal of a password, and returns them.
    pub fn warn_of_absent_servers(&mut self) -> Result<Vec<String>, Error> {
        self.name_absent_servers("A server accepts a removed password until it is back in the group")
    }

    /// Warns of the servers that do not answer and of what follows from that, and returns them.
    pub fn name_absent_servers(&mut self, consequence: &str) -> Result<Vec<String>, Error> {
        let absent = decisions::absent(&self.remote.look()?, &self.listed());
        if !absent.is_empty() {
            warn(format_args!("there is no answer from {}. {consequence}", names(&absent)));
        }
        Ok(absent.iter().map(Address::bracketed).collect())
    }

    /// Whether a place has a key.
    pub fn has_keys(&mut self, place: &Place) -> Result<bool, Error> {
        let mut has_keys = false;
        self.walk(place, |_, keys| {
            has_keys |= !keys.is_empty();
            Ok(!has_keys)
        })?;
        Ok(has_keys)
    }

    /// Deletes the keys in a place, and returns their number.
    pub fn delete_keys(&mut self, place: &Place) -> Result<u64, Error> {
        let mut deleted = 0;
        let mut shown_at = Instant::now();
        self.walk(place, |session, keys| {
            // With shards, one command can name only keys of one slot.
            let commands = Pipeline::of(keys.iter().map(|key| [b"UNLINK", key.as_slice()]));
            for reply in session.pipeline(&commands)? {
                deleted += u64::from(Refusal::check("unlink", reply)? == resp::Value::Int(1));
            }
            if shown_at.elapsed() >= PROGRESS_INTERVAL {
                progress(format_args!("Deleted {deleted} keys so far."));
                shown_at = Instant::now();
            }
            Ok(true)
        })?;
        Ok(deleted)
    }

    /// Gives `visit` the keys in a place on each primary, a page at a time, for as long as it returns true.
    fn walk(
        &self,
        place: &Place,
        mut visit: impl FnMut(&mut Session, &[Vec<u8>]) -> Result<bool, Failure>,
    ) -> Result<(), Error> {
        let pattern = format!("{}*", place.prefix);
        for quorum in self.deployment.file.quorums() {
            let mut remote = self.deployment.remote(&quorum);
            let primary = remote.expect_primary(|group, _| Ok(decision::primary(group)?.node.clone()))?;

            let mut walk_primary = || {
                let mut session = remote.connect(&primary)?;
                session.select(place.database)?;
                let mut cursor = Some(b"0".to_vec());
                while let Some(at) = cursor {
                    session.set_deadline(Instant::now() + self.patience);
                    let (keys, next) = session.scan(&at, &[b"MATCH", pattern.as_bytes(), b"COUNT", PAGE_KEYS])?;
                    cursor = if visit(&mut session, &keys)? { next } else { None };
                }
                Ok(())
            };
            walk_primary().map_err(|failure| Error::Keys(primary.address.clone(), failure))?;
        }
        Ok(())
    }
}
