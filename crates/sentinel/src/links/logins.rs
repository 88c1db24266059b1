//! How links log in, and how they change their login when a password file changes.
//!
//! The command connection sends `AUTH` again, and keeps its old login if that is refused. A subscribed connection takes
//! no `AUTH`, so it is made anew once the new password is known to work.

use crate::api::{LogLevel, Reply};
use crate::context::Context;
use crate::links::Links;
use crate::links::asked::Asked;
use crate::links::channel::ChannelState;
use crate::links::link::Lane;
use crate::view::instance::{InstanceId, Kind};
use crate::view::options::Options;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The user, unless it is the default one, and the password.
pub(crate) type Login = (Option<String>, String);

/// What the password files hold, by path. It is never saved.
#[derive(Debug, Default)]
pub(crate) struct Passwords(BTreeMap<String, String>);

impl Passwords {
    fn password(&self, given: &Option<String>, file: &Option<String>) -> Option<String> {
        match file {
            Some(path) => self.0.get(path).cloned(),
            None => given.clone(),
        }
    }

    /// Without `sentinel-pass`, all sentinels are taken to have the same `requirepass`.
    pub fn login_for_sentinels(&self, options: &Options) -> Option<Login> {
        match self.password(&options.auth_pass, &options.auth_pass_file) {
            Some(password) => Some((options.auth_user.clone(), password)),
            None => Some((None, options.requirepass.clone()?)),
        }
    }

    pub fn login_for(&self, cx: &Context, id: InstanceId) -> Option<Login> {
        match &cx.view[id].kind {
            Kind::Primary(_) | Kind::Replica(_) => {
                let options = cx.options_of(id);
                Some((options.auth_user.clone(), self.password(&options.auth_pass, &options.auth_pass_file)?))
            }
            Kind::Sentinel(_) => self.login_for_sentinels(&cx.options),
        }
    }
}

fn has_password_file(cx: &Context, id: InstanceId) -> bool {
    match &cx.view[id].kind {
        Kind::Primary(_) | Kind::Replica(_) => cx.options_of(id).auth_pass_file.is_some(),
        Kind::Sentinel(_) => cx.options.auth_pass_file.is_some(),
    }
}

/// Logs in on a connection that has just opened.
pub(super) fn log_in(cx: &mut Context, links: &mut Links, id: InstanceId, lane: Lane) {
    let login = links.passwords.login_for(cx, id);
    if let Some(login) = &login {
        send_login(cx, links, id, lane, Asked::Auth, login);
    }
    links.of_mut(id).channel_mut(lane).login = login;
}

fn send_login(cx: &mut Context, links: &mut Links, id: InstanceId, lane: Lane, asked: Asked, login: &Login) {
    match login {
        (Some(user), password) => links.send_on(cx, id, lane, asked, &["AUTH", user, password]),
        (None, password) => links.send_on(cx, id, lane, asked, &["AUTH", password]),
    }
}

/// The driver has read the password files. Each link whose login is out of date tries the new one.
pub(crate) fn handle_passwords(cx: &mut Context, links: &mut Links, passwords: BTreeMap<String, String>) {
    links.passwords = Passwords(passwords);

    let users: Vec<InstanceId> = links.table.values().map(|link| link.users[0]).collect();
    for id in users {
        if !has_password_file(cx, id) {
            continue;
        }
        let Some(login) = links.passwords.login_for(cx, id) else { continue };

        let link = links.of(id);
        if link.may_send() && !link.awaits(Asked::NewLogin) && link.command.login.as_ref() != Some(&login) {
            send_login(cx, links, id, Lane::Command, Asked::NewLogin, &login);
            links.of_mut(id).command.login = Some(login);
        }
    }
}

/// Takes the reply to an `AUTH` on the command connection.
pub(super) fn handle_reply(cx: &mut Context, links: &mut Links, id: InstanceId, asked: Asked, reply: &Reply) {
    let link = links.of_mut(id);
    if matches!(reply, Reply::Error(_)) {
        // The server may learn the password later, so the next report of the files tries it again.
        link.command.login = None;
    } else if asked == Asked::NewLogin {
        cx.out.log(LogLevel::Notice, format!("Logged in to {} with the new password", cx.describe(id)));
        if link.pubsub.state() != ChannelState::Opening && link.pubsub.login != link.command.login {
            links.close(cx, id, Lane::PubSub);
        }
    }
}
