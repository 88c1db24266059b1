//! The users of the ACL file and of the configuration file: reading and writing them while a group shares its users, and noticing where
//! they differ from the group's.

use super::Sharing;
use super::users::{decode, encode};
use crate::clients::action::Action;
use crate::engine::core::Core;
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

    /// A user as the files define it. The default user counts only if they give it a line or a password.
    pub fn user(&self, name: &[u8]) -> Option<&User> {
        let user = self.users.get(self.users.find(name)?);
        (name != DEFAULT_NAME || self.has_default_line || !user.needs_no_password()).then_some(user)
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

impl Sharing {
    /// Takes the users of the ACL file at the start.
    ///
    /// # Errors
    /// Some of its lines are invalid.
    pub fn start_with_acl_file(&mut self, core: &mut Core, text: &[u8]) -> std::result::Result<(), FileErrors> {
        let users = parse_acl_file(core, text)?;
        self.files.note_acl_file(users.clone(), file::defines(text, DEFAULT_NAME));
        core.replace_users(users);
        Ok(())
    }

    /// Follows a [`Files::password_note`] at the start, unless the operator has given the default user another password since.
    pub(super) fn follow_password_note(&mut self, core: &mut Core, note: Entry) {
        let applies = note.key == password_note_key(&core.config) && !self.files.has_default_line;
        let Some(value) = note.value.as_deref().filter(|_| applies) else { return };
        let user = decode(DEFAULT_NAME, value).unwrap_or_else(|_| User::new(core.config.terms()));
        let files = &mut self.files;
        (files.password_note, files.is_requirepass_outdated) = (Some(note), true);
        core.put_users(vec![(DEFAULT_NAME.into(), Some(user))]);
        core.defer(Action::Notice(
            "The default user is as at the last CONFIG REWRITE, because the group had replaced this server's requirepass".into(),
        ));
    }

    /// `ACL LOAD`, with the text of the file.
    ///
    /// # Errors
    /// A line is invalid. Under `replicate-acl` also if a shared user would change on a replica, or a replica or sentinel would be locked out.
    pub fn load_acl_file(&mut self, core: &mut Core, text: &[u8]) -> Result {
        let users = parse_acl_file(core, text).map_err(|errors| Error::new(format!("ERR {errors}")))?;
        let has_default_line = file::defines(text, DEFAULT_NAME);
        self.files.note_acl_file(users.clone(), has_default_line);
        // The file says nothing about the default user then, and `requirepass` may be older than the group's password.
        let keeps_default = !has_default_line
            && (self.files.is_requirepass_outdated || self.is_group_user(DEFAULT_NAME))
            && !breaks(Mutant::LoadUsesOwnRequirepass);
        let outcome = self.load_users(core, users, keeps_default);
        self.compare_files(core);
        outcome
    }

    /// `ACL SAVE` has written the users in force.
    pub fn note_acl_file_saved(&mut self, core: &mut Core) {
        self.files.note_acl_file(core.acl.users.clone(), true);
        self.compare_files(core);
    }

    /// The text that replaces the configuration file `old`. [`Sharing::note_config_rewritten`] must follow when it is written.
    ///
    /// # Errors
    /// An operator's rewrite could not save a user, because another file defines it.
    pub fn rewritten_config(&self, core: &Core, old: &[u8], purpose: Rewrite) -> Result<Vec<u8>> {
        let users = &core.acl.users;
        let is_left_out = |name: &[u8]| leaves_out_shared_users(core, purpose) && self.is_group_user(name);
        let overruled = core.config.user_overruled(users).filter(|(user, _)| !is_left_out(user.as_bytes()));
        if let Some((user, other)) = overruled.filter(|_| purpose != Rewrite::Role) {
            return Err(Error::new(format!(
                "ERR Rewriting config file: the line `user {user}` in {other} no longer says what is so, and would count at the next start. Take it out first"
            )));
        }
        let mut config = if purpose == Rewrite::Role { self.own_config(core) } else { core.config.clone() };
        if config.migration_lock == options::values::MigrationLock::Restore {
            // That lock is stored with the data. A line in the file would lock the finished data at the next start.
            config.migration_lock = options::values::MigrationLock::No;
        }
        if config.is_cluster() {
            // A node's primary is in nodes.conf, and the line would stop its next start.
            config.replicaof.0 = None;
        }
        Ok(if leaves_out_shared_users(core, purpose) {
            options::rewrite_role(old, &config, users, &is_left_out)
        } else {
            options::rewrite(old, &config, users, purpose == Rewrite::AllOptions)
        })
    }

    /// The configuration file has been replaced by [`Sharing::rewritten_config`].
    pub fn note_config_rewritten(&mut self, core: &mut Core, purpose: Rewrite) {
        let leaves_out = leaves_out_shared_users(core, purpose);
        let in_force = &core.acl.users;
        let plain = core.config.plain_default_user();
        let is_role = purpose == Rewrite::Role;
        if !is_role {
            self.own_values.clear();
        }
        if core.config.aclfile.get().is_empty() {
            let mut written = Users::new(plain.clone());
            for (name, user) in in_force.iter() {
                let old = &self.files.users;
                if !leaves_out || !self.is_group_user(name) {
                    written.set(name, user.clone());
                } else if let Some(id) = old.find(name).filter(|_| name != DEFAULT_NAME || self.files.has_default_line)
                {
                    written.set(name, old.get(id).clone());
                }
            }
            self.files.has_default_line = *written.default_user() != plain;
            self.files.users = written;
        } else if !self.files.has_default_line {
            let files = &mut self.files;
            let key = password_note_key(&core.config);
            if !is_role && files.is_requirepass_outdated {
                files.password_note = Some(Entry { key, version: 0, value: encode(in_force.default_user()) });
                // The note lies with the data, so a start without data would still use `requirepass`.
                files.users.set(DEFAULT_NAME, plain);
            } else if !is_role || files.password_note.as_ref().is_none_or(|note| note.key != key) {
                files.password_note = None;
                files.users.set(DEFAULT_NAME, plain);
            }
        }
        self.files.note_change();
        self.compare_files(core);
    }

    /// Whether `CONFIG GET` must hide `requirepass`, because the group's default user does not have that password.
    pub fn is_requirepass_void(&self, core: &Core) -> bool {
        let user = core.acl.users.default_user();
        self.files.is_requirepass_outdated
            && (user.needs_no_password() || !user.may_log_in(core.config.requirepass.get().as_bytes()))
    }

    /// Compares the files with the group's users if either has changed, and logs the users that the files newly give too much.
    pub(super) fn compare_files(&mut self, core: &mut Core) {
        if !std::mem::take(&mut self.files.may_differ) {
            return;
        }
        let in_force = &core.acl.users;
        let (mut granting, mut lacking) = (BTreeSet::new(), 0);
        if self.switches.users {
            let mut written = self.files.users.iter().filter(|(name, _)| self.is_group_user(name)).peekable();
            let has_list = !core.config.aclfile.get().is_empty()
                || self.files.has_default_line
                || self.files.users.iter().len() > 1;
            let lists_users = has_list && written.peek().is_some() && !core.config.group.is_set();
            for (name, user) in written {
                let is_covered = |live: &User| live == user || live.covers(user);
                if user.is_enabled() && !in_force.find(name).is_some_and(|id| is_covered(in_force.get(id))) {
                    granting.insert(Box::from(name));
                }
            }
            for (name, live) in in_force.iter().filter(|_| lists_users) {
                let user = self.files.users.find(name).map(|id| self.files.users.get(id));
                let is_written = user.is_some_and(|user| user == live || user.covers(live));
                lacking += usize::from(!is_written && !granting.contains(name) && self.is_group_user(name));
            }
        }
        if let Some(name) = granting.difference(&self.files.granting).next() {
            core.defer(Action::Warn(format!(
                "This server's files disagree with the group's shared users, which win. The files give {} a password or a right that the group does not (users in all: {}), and a start without data would grant it. To keep the group's, run {}. To use the files' version, set it on the primary",
                if **name == *DEFAULT_NAME {
                    "the default user (requirepass)".into()
                } else {
                    format!("the user {}", Private(base::text::quoted(name)))
                },
                granting.len(),
                command_that_saves_users(core)
            )));
        }
        (self.files.granting, self.files.lacking) = (granting, lacking);
    }

    /// The same after a load or a full sync, when the log also tells of users that the files lack.
    pub(super) fn compare_files_with_data(&mut self, core: &mut Core) {
        self.files.note_change();
        self.compare_files(core);
        let lacking = self.files.lacking;
        if lacking > 0 {
            core.defer(Action::Warn(format!(
                "This server's files disagree with the group's shared users, which win. The files lack users or rights that the group has (users in all: {lacking}). To keep them, run {}. To remove them, use ACL DELUSER or ACL SETUSER on the primary",
                command_that_saves_users(core)
            )));
        }
    }
}

fn parse_acl_file(core: &Core, text: &[u8]) -> std::result::Result<Users, FileErrors> {
    file::parse(core.config.aclfile.get(), text, core.config.plain_default_user(), core.config.terms())
}

/// Under the option `group` no file holds a shared user, so a start without data cannot bring a deleted one back.
fn leaves_out_shared_users(core: &Core, purpose: Rewrite) -> bool {
    purpose == Rewrite::Role || core.config.group.is_set()
}

fn command_that_saves_users(core: &Core) -> &'static str {
    if core.config.aclfile.get().is_empty() { "CONFIG REWRITE" } else { "ACL SAVE" }
}
