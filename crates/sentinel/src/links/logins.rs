//! How links log in, and how they change their login when a password file changes.
//!
//! The command connection sends `AUTH` again, and keeps its old login if that is refused. A subscribed connection takes no `AUTH`, so it
//! is made anew once the new password is known to work.

use crate::api::{LogLevel, Reply};
use crate::links::{Asked, ChannelState};
use crate::sentinel::Sentinel;
use crate::view::instance::{InstanceId, Kind};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The user, unless it is the default one, and the password.
pub(crate) type Login = (Option<String>, String);

/// Why an option and its file cannot be set together.
pub(crate) fn conflict(option: &str) -> String {
    format!("{option} and {option}-file cannot both be set: make one of them empty")
}

impl Sentinel {
    /// The files whose passwords the driver is to report with [`crate::Event::Passwords`].
    pub fn password_files(&self) -> BTreeSet<&str> {
        let of_primaries = self.primaries.values().map(|id| &self.at(*id).primary().auth_pass_file);
        of_primaries.chain([&self.options.auth_pass_file]).filter_map(Option::as_deref).collect()
    }

    fn password(&self, given: &Option<String>, file: &Option<String>) -> Option<String> {
        match file {
            Some(path) => self.passwords.get(path).cloned(),
            None => given.clone(),
        }
    }

    /// Without an option of its own, all sentinels are taken to have the same `requirepass`.
    pub(crate) fn login_for_sentinels(&self) -> Option<Login> {
        match self.password(&self.options.auth_pass, &self.options.auth_pass_file) {
            Some(password) => Some((self.options.auth_user.clone(), password)),
            None => Some((None, self.options.requirepass.clone()?)),
        }
    }

    pub(crate) fn login_for(&self, id: InstanceId) -> Option<Login> {
        match &self.at(id).kind {
            Kind::Primary(_) | Kind::Replica(_) => {
                let primary = self.owner(id);
                Some((primary.auth_user.clone(), self.password(&primary.auth_pass, &primary.auth_pass_file)?))
            }
            Kind::Sentinel(_) => self.login_for_sentinels(),
        }
    }

    fn has_password_file(&self, id: InstanceId) -> bool {
        match &self.at(id).kind {
            Kind::Primary(_) | Kind::Replica(_) => self.owner(id).auth_pass_file.is_some(),
            Kind::Sentinel(_) => self.options.auth_pass_file.is_some(),
        }
    }

    /// Logs in on a connection that has just opened.
    pub(crate) fn send_auth(&mut self, id: InstanceId, pubsub: bool) {
        let login = self.login_for(id);
        if let Some(login) = &login {
            self.send_login(id, pubsub, Asked::Auth, login);
        }
        let link = self.link_mut(id);
        let channel = if pubsub { &mut link.pubsub } else { &mut link.command };
        channel.login = login;
    }

    fn send_login(&mut self, id: InstanceId, pubsub: bool, asked: Asked, (user, password): &Login) {
        match user {
            Some(user) => self.send(id, pubsub, asked, &["AUTH", user, password]),
            None => self.send(id, pubsub, asked, &["AUTH", password]),
        }
    }

    /// The files have been read. Each link that lacks its present login tries it.
    pub(crate) fn handle_passwords(&mut self, passwords: BTreeMap<String, String>) {
        self.passwords = passwords;
        let users: Vec<InstanceId> = self.links.values().filter_map(|link| link.users.first().copied()).collect();
        for id in users {
            let Some(login) = self.login_for(id).filter(|_| self.has_password_file(id)) else { continue };
            let link = self.link(id);
            let is_trying = link.command.asked.contains(&Asked::NewLogin);
            if self.may_send(id) && !is_trying && link.command.login.as_ref() != Some(&login) {
                self.send_login(id, false, Asked::NewLogin, &login);
                self.link_mut(id).command.login = Some(login);
            }
        }
    }

    /// The reply to an `AUTH` on the command connection.
    pub(crate) fn handle_login(&mut self, id: InstanceId, asked: Asked, reply: &Reply) {
        if matches!(reply, Reply::Error(_)) {
            // The server may learn the password later, so the next report of the files tries it again.
            self.link_mut(id).command.login = None;
        } else if asked == Asked::NewLogin {
            self.log(LogLevel::Notice, format!("Logged in to {} with the new password", self.describe(id)));
            let link = self.link(id);
            if link.pubsub.state != ChannelState::Opening && link.pubsub.login != link.command.login {
                self.close_channel(self.at(id).link, true);
            }
        }
    }
}
