//! The users of the ACL file and of the configuration file: reading and writing them while a group shares its users, and noticing where
//! they differ from the group's.

use super::Engine;
use super::users::{decode, encode};
use crate::clients::action::Action;
use crate::error::{Error, Result};
use acl::file::{self, FileErrors};
use acl::{DEFAULT_NAME, Right, User, Users};
use base::private::Private;
use options::Config;
use shared::mutants::{Mutant, breaks};
use shared::{Entry, Key, Kind};
use std::collections::BTreeSet;

/// What a rewrite of the configuration file is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rewrite {
    /// A failover saves the role. The file gets no shared user, and keeps its own values of shared options for `SHARED RESET`.
    Role,
    /// An operator saves the options in force.
    Options,
    /// The same, with those that have their defaults.
    AllOptions,
}

/// How many shared users the files describe otherwise than the group does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disagreement {
    /// The files give them a password or a right that the group does not.
    pub granting: usize,
    /// The files list users, and only lack these or some of their rights.
    pub lacking: usize,
}

/// What a start without data would find in the files, as far as this server has read or written them.
#[derive(Debug)]
pub(super) struct Files {
    users: Users,
    /// The default user has a line of its own, and does not come from `requirepass`.
    has_default_line: bool,
    /// The group has changed the default user, so this server's `requirepass` does not describe it.
    is_requirepass_outdated: bool,
    /// See [`Files::password_note`].
    password_note: Option<Entry>,
    /// The users of [`Disagreement::granting`].
    granting: BTreeSet<Box<[u8]>>,
    lacking: usize,
    /// The files or the users in force have changed since they were compared.
    may_differ: bool,
}

impl Default for Files {
    fn default() -> Self {
        Self::new(Users::new(User::all_powerful()), false)
    }
}

fn password_note_key(config: &Config) -> Key {
    let password = Right::Password(acl::hash_password(config.requirepass.get().as_bytes()));
    Key::new(Kind::Option, format!("requirepass {}", password.word()).as_bytes())
}

impl Files {
    fn new(users: Users, has_default_line: bool) -> Self {
        Self {
            users,
            has_default_line,
            is_requirepass_outdated: false,
            password_note: None,
            granting: BTreeSet::new(),
            lacking: 0,
            may_differ: true,
        }
    }

    /// The users of a configuration that was just read.
    pub fn of_config(users: &Users, config: &Config) -> Self {
        Self::new(users.clone(), *users.default_user() != config.plain_default_user())
    }

    /// The default user that replaces a `requirepass`, for the saved copy of the users.
    ///
    /// A replica knows only the hash of the group's password, and beside an `aclfile` the configuration file takes no `user` line. So
    /// `CONFIG REWRITE` has no other place for that password.
    pub fn password_note(&self) -> Option<&Entry> {
        self.password_note.as_ref()
    }

    pub fn disagreement(&self) -> Disagreement {
        Disagreement { granting: self.granting.len(), lacking: self.lacking }
    }

    /// The users in force, or the options that say which of them are shared, have changed.
    pub fn note_change(&mut self) {
        self.may_differ = true;
    }

    /// The default user has been set by the group, or with `false` by this server's `requirepass`.
    pub fn set_requirepass_outdated(&mut self, is_outdated: bool) {
        self.is_requirepass_outdated = is_outdated;
    }

    fn note_acl_file(&mut self, mut users: Users, has_default_line: bool) {
        if has_default_line {
            self.password_note = None;
        } else if !self.has_default_line {
            users.set(DEFAULT_NAME, self.users.default_user().clone());
        }
        (self.users, self.has_default_line, self.may_differ) = (users, has_default_line, true);
    }
}

impl Engine {
    fn parse_acl_file(&self, text: &[u8]) -> std::result::Result<Users, FileErrors> {
        file::parse(self.config.aclfile.get(), text, self.config.plain_default_user(), self.config.terms())
    }

    /// Takes the users of the ACL file at the start.
    ///
    /// # Errors
    /// Some of its lines are invalid.
    pub fn start_with_acl_file(&mut self, text: &[u8]) -> std::result::Result<(), FileErrors> {
        let users = self.parse_acl_file(text)?;
        self.sharing.files.note_acl_file(users.clone(), file::defines(text, DEFAULT_NAME));
        self.replace_users(users);
        Ok(())
    }

    /// Follows a [`Files::password_note`] at the start, unless the operator has given the default user another password since.
    pub(super) fn follow_password_note(&mut self, note: Entry) {
        let applies = note.key == password_note_key(&self.config) && !self.sharing.files.has_default_line;
        let Some(value) = note.value.as_deref().filter(|_| applies) else { return };
        let user = decode(DEFAULT_NAME, value).unwrap_or_else(|_| User::new(self.config.terms()));
        let files = &mut self.sharing.files;
        (files.password_note, files.is_requirepass_outdated) = (Some(note), true);
        self.put_users(vec![(DEFAULT_NAME.into(), Some(user))]);
        self.defer(Action::Notice(
            "The default user is as at the last CONFIG REWRITE, because the group had replaced this server's requirepass".into(),
        ));
    }

    /// `ACL LOAD`, with the text of the file.
    ///
    /// # Errors
    /// A line is invalid. Under `replicate-acl` also if a shared user would change on a replica, or a replica or sentinel would be locked out.
    pub fn load_acl_file(&mut self, text: &[u8]) -> Result {
        let users = self.parse_acl_file(text).map_err(|errors| Error::new(format!("ERR {errors}")))?;
        let has_default_line = file::defines(text, DEFAULT_NAME);
        self.sharing.files.note_acl_file(users.clone(), has_default_line);
        // The file says nothing about the default user then, and `requirepass` may be older than the group's password.
        let keeps_default = !has_default_line
            && (self.sharing.files.is_requirepass_outdated || self.sharing.is_group_user(DEFAULT_NAME))
            && !breaks(Mutant::LoadUsesOwnRequirepass);
        let outcome = self.load_users(users, keeps_default);
        self.compare_files();
        outcome
    }

    /// `ACL SAVE` has written the users in force.
    pub fn note_acl_file_saved(&mut self) {
        self.sharing.files.note_acl_file(self.acl.users.clone(), true);
        self.compare_files();
    }

    /// The text that replaces the configuration file `old`. [`Engine::note_config_rewritten`] must follow when it is written.
    ///
    /// # Errors
    /// An operator's rewrite could not save a user, because another file defines it.
    pub fn rewritten_config(&self, old: &[u8], purpose: Rewrite) -> Result<Vec<u8>> {
        let users = &self.acl.users;
        let is_left_out = |name: &[u8]| self.leaves_out_shared_users(purpose) && self.sharing.is_group_user(name);
        let overruled = self.config.user_overruled(users).filter(|(user, _)| !is_left_out(user.as_bytes()));
        if let Some((user, other)) = overruled.filter(|_| purpose != Rewrite::Role) {
            return Err(Error::new(format!(
                "ERR Rewriting config file: the line `user {user}` in {other} no longer says what is so, and would count at the next start. Take it out first"
            )));
        }
        let mut config = if purpose == Rewrite::Role { self.own_config() } else { self.config.clone() };
        if config.is_cluster() {
            // A node's primary is in nodes.conf, and the line would stop its next start.
            config.replicaof.0 = None;
        }
        Ok(if self.leaves_out_shared_users(purpose) {
            options::rewrite_role(old, &config, users, &is_left_out)
        } else {
            options::rewrite(old, &config, users, purpose == Rewrite::AllOptions)
        })
    }

    /// Under the option `group` no file holds a shared user, so a start without data cannot bring a deleted one back.
    fn leaves_out_shared_users(&self, purpose: Rewrite) -> bool {
        purpose == Rewrite::Role || self.config.group.is_set()
    }

    /// The configuration file has been replaced by [`Engine::rewritten_config`].
    pub fn note_config_rewritten(&mut self, purpose: Rewrite) {
        let leaves_out = self.leaves_out_shared_users(purpose);
        let (in_force, plain, sharing) = (&self.acl.users, self.config.plain_default_user(), &mut self.sharing);
        let is_role = purpose == Rewrite::Role;
        if !is_role {
            sharing.own_values.clear();
        }
        if self.config.aclfile.get().is_empty() {
            let mut written = Users::new(plain.clone());
            for (name, user) in in_force.iter() {
                let old = &sharing.files.users;
                if !leaves_out || !sharing.is_group_user(name) {
                    written.set(name, user.clone());
                } else if let Some(id) =
                    old.find(name).filter(|_| name != DEFAULT_NAME || sharing.files.has_default_line)
                {
                    written.set(name, old.get(id).clone());
                }
            }
            sharing.files.has_default_line = *written.default_user() != plain;
            sharing.files.users = written;
        } else if !sharing.files.has_default_line {
            let (files, key) = (&mut sharing.files, password_note_key(&self.config));
            if !is_role && files.is_requirepass_outdated {
                files.password_note = Some(Entry { key, version: 0, value: encode(in_force.default_user()) });
                // The note lies with the data, so a start without data would still use `requirepass`.
                files.users.set(DEFAULT_NAME, plain);
            } else if !is_role || files.password_note.as_ref().is_none_or(|note| note.key != key) {
                files.password_note = None;
                files.users.set(DEFAULT_NAME, plain);
            }
        }
        sharing.files.note_change();
        self.compare_files();
    }

    /// Whether `CONFIG GET` must hide `requirepass`, because the group's default user does not have that password.
    pub fn is_requirepass_void(&self) -> bool {
        let user = self.acl.users.default_user();
        self.sharing.files.is_requirepass_outdated
            && (user.needs_no_password() || !user.may_log_in(self.config.requirepass.get().as_bytes()))
    }

    /// Compares the files with the group's users if either has changed, and logs the users that the files newly give too much.
    pub(super) fn compare_files(&mut self) {
        if !std::mem::take(&mut self.sharing.files.may_differ) {
            return;
        }
        let (sharing, in_force) = (&self.sharing, &self.acl.users);
        let (mut granting, mut lacking) = (BTreeSet::new(), 0);
        if sharing.switches.users {
            let mut written = sharing.files.users.iter().filter(|(name, _)| sharing.is_group_user(name)).peekable();
            let has_list = !self.config.aclfile.get().is_empty()
                || sharing.files.has_default_line
                || sharing.files.users.iter().len() > 1;
            let lists_users = has_list && written.peek().is_some() && !self.config.group.is_set();
            for (name, user) in written {
                let is_covered = |live: &User| live == user || live.covers(user);
                if user.is_enabled() && !in_force.find(name).is_some_and(|id| is_covered(in_force.get(id))) {
                    granting.insert(Box::from(name));
                }
            }
            for (name, live) in in_force.iter().filter(|_| lists_users) {
                let user = sharing.files.users.find(name).map(|id| sharing.files.users.get(id));
                let is_written = user.is_some_and(|user| user == live || user.covers(live));
                lacking += usize::from(!is_written && !granting.contains(name) && sharing.is_group_user(name));
            }
        }
        if let Some(name) = granting.difference(&sharing.files.granting).next() {
            self.defer(Action::Warn(format!(
                "This server's files disagree with the group's shared users, which win. The files give {} a password or a right that the group does not (users in all: {}), and a start without data would grant it. To keep the group's, run {}. To use the files' version, set it on the primary",
                if **name == *DEFAULT_NAME {
                    "the default user (requirepass)".into()
                } else {
                    format!("the user {}", Private(base::text::quoted(name)))
                },
                granting.len(),
                self.command_that_saves_users()
            )));
        }
        (self.sharing.files.granting, self.sharing.files.lacking) = (granting, lacking);
    }

    /// The same after a load or a full sync, when the log also tells of users that the files lack.
    pub(super) fn compare_files_with_data(&mut self) {
        self.sharing.files.note_change();
        self.compare_files();
        let lacking = self.sharing.files.lacking;
        if lacking > 0 {
            self.defer(Action::Warn(format!(
                "This server's files disagree with the group's shared users, which win. The files lack users or rights that the group has (users in all: {lacking}). To keep them, run {}. To remove them, use ACL DELUSER or ACL SETUSER on the primary",
                self.command_that_saves_users()
            )));
        }
    }

    fn command_that_saves_users(&self) -> &'static str {
        if self.config.aclfile.get().is_empty() { "CONFIG REWRITE" } else { "ACL SAVE" }
    }
}
