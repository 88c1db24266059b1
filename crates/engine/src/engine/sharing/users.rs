//! Shared users: their entries, and changes that go to the group or stay on this server.

use super::{Destination, Sharing, conflicts};
use crate::clients::action::Action;
use crate::engine::core::Core;
use crate::error::{Error, Result};
use acl::rules::{Terms, is_user_name};
use acl::{DEFAULT_NAME, User, Users};
use base::private::Private;
use shared::{ALL_RIGHTS, Key, Kind, Reach, Record, Value};

/// A user's name, and what it becomes. `None` deletes it.
pub(in crate::engine) type UserChange = (Box<[u8]>, Option<User>);

/// How a command arrives at a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Manner {
    /// It builds on the present user, so it must not undo a revocation that this shard has missed.
    Edit,
    /// It states the whole user, or deletes it.
    Replace,
}

/// A change of users that has passed all checks.
#[derive(Debug, Default)]
pub(super) struct UserChanges {
    local: Vec<UserChange>,
    /// The entries for the group.
    pub shared: Vec<(Key, Value)>,
}

/// The rules of a user, each in quotes. They have only the hashes of its passwords.
pub(super) fn encode(user: &User) -> Value {
    let mut text = Vec::new();
    for rule in user.rules() {
        base::text::quote(&rule, &mut text);
        text.push(b' ');
    }
    text.pop();
    Some(text.into())
}

/// The error names no rule, because a rule may be a hash.
pub(super) fn decode(name: &[u8], value: &[u8]) -> std::result::Result<User, &'static str> {
    let rules = resp::split_args(value)
        .ok()
        .filter(|_| is_user_name(name))
        .ok_or("its entry is malformed, so the user is off")?;
    let rules: Vec<&[u8]> = rules.iter().map(Vec::as_slice).collect();
    User::new(Terms::default())
        .with(&rules, Terms::default())
        .map_err(|_| "this release does not know one of its rules, so the user is off")
}

/// Whether the running client has sent `SHARED FORCE`, which holds for one change of users.
fn take_force(core: &mut Core) -> bool {
    core.clients.caller_mut().is_some_and(|client| std::mem::take(&mut client.forces_change))
}

impl Sharing {
    /// Whether `replicate-acl` is on.
    pub(super) fn shares_users(&self) -> bool {
        self.switches.users
    }

    /// Changes users: all of them or none.
    pub(in crate::engine) fn change_users(
        &mut self,
        core: &mut Core,
        changes: Vec<UserChange>,
        manner: Manner,
    ) -> Result {
        self.check_local_users(core, &changes, manner)?;
        if !self.shares_users() {
            take_force(core);
            for (name, _) in &changes {
                self.overrule(core, Key::new(Kind::User, name));
            }
            core.put_users(changes);
            return Ok(());
        }
        let mut checked = self.check_user_changes(core, changes, manner)?;
        let shared = std::mem::take(&mut checked.shared);
        let record = if shared.is_empty() { Record::default() } else { self.record_of(core, shared)? };
        self.change_local_users(core, checked);
        self.publish_change(core, record);
        Ok(())
    }

    /// A change that builds on a user is shared as a whole user. This fails if the one here may not be the group's.
    pub(in crate::engine) fn check_edit(&self, core: &Core, name: &[u8]) -> Result {
        let key = Key::new(Kind::User, name);
        let is_forced = core.clients.caller().is_some_and(|client| client.forces_change);
        if is_forced || core.store.is_replica || !self.follows(&key) || core.acl.users.find(name).is_none() {
            return Ok(());
        }
        if self.unapplied.contains_key(&key) {
            let after = "' has a rule that this release does not know. Begin the rules with reset to replace the user";
            return Err(Error::quoting("ERR The shared user '", name, after));
        }
        if self.may_lack_entries(core) {
            let after = "' on another shard. Try again, begin the rules with reset, or send SHARED FORCE first";
            return Err(Error::quoting(
                "TRYAGAIN This primary has been away or is cut off, and may have missed a change of the user '",
                name,
                after,
            ));
        }
        Ok(())
    }

    /// `ACL LOAD`: these become all users. With `keeps_default` the default user stays as it is.
    pub(super) fn load_users(&mut self, core: &mut Core, mut users: Users, keeps_default: bool) -> Result {
        if keeps_default {
            users.set(DEFAULT_NAME, core.acl.users.default_user().clone());
        }
        if !self.shares_users() {
            self.overrule_all(core, &Kind::User);
            core.replace_users(users);
            return Ok(());
        }
        let present = &core.acl.users;
        // In a cluster, users that this shard has from its start must reach the other shards too.
        let is_unspread = |name: &[u8]| {
            let entry = || self.table.get(&Key::new(Kind::User, name));
            self.reach() == Reach::Cluster && !core.store.is_replica && entry().is_none_or(|entry| entry.version == 0)
        };
        let mut changes: Vec<UserChange> = Vec::new();
        // Both are in the order of their names, and one pass over them stalls the server less than a search for each user.
        let mut olds = present.iter().peekable();
        for (name, user) in users.iter() {
            while let Some((gone, _)) = olds.next_if(|(old, _)| *old < name) {
                changes.push((gone.into(), None));
            }
            if olds.next_if(|(old, _)| *old == name).is_none_or(|(_, old)| old != user) || is_unspread(name) {
                changes.push((name.into(), Some(user.clone())));
            }
        }
        changes.extend(olds.map(|(gone, _)| (gone.into(), None)));
        changes.retain(|(name, _)| !keeps_default || **name != *DEFAULT_NAME);
        self.change_users(core, changes, Manner::Replace)
    }

    pub(super) fn check_user_changes(
        &self,
        core: &mut Core,
        changes: Vec<UserChange>,
        manner: Manner,
    ) -> Result<UserChanges> {
        let is_forced = take_force(core);
        let mut checked = UserChanges::default();
        for (name, user) in &changes {
            let (key, value) = (Key::new(Kind::User, name), user.as_ref().and_then(encode));
            match self.destination(core, &key, &value)? {
                Destination::Group => {
                    if self.reach() == Reach::Cluster {
                        let old = core.acl.users.find(name).filter(|_| manner == Manner::Edit);
                        let notes = match (old, user, &value) {
                            (Some(old), Some(new), Some(value)) => {
                                conflicts::losses(name, core.acl.users.get(old), new, value)
                            }
                            _ => vec![Key::loss(name, ALL_RIGHTS)],
                        };
                        checked.shared.extend(notes.into_iter().map(|note| (note, None)));
                    }
                    checked.shared.push((key, value));
                }
                Destination::Server => checked.local.push((name.clone(), user.clone())),
                Destination::Nowhere => {}
            }
        }
        if !is_forced {
            super::lockout::check(&core.clients, &core.acl.users, core.table, &changes)?;
            super::lockout::check_protected_mode(core, &changes)?;
        }
        Ok(checked)
    }

    pub(super) fn change_local_users(&mut self, core: &mut Core, checked: UserChanges) {
        for (name, _) in &checked.local {
            let key = Key::new(Kind::User, name);
            if !self.is_local(name) {
                self.disown(&key);
                self.files.note_change();
            } else if !core.store.is_replica && self.table.get(&key).is_some_and(|entry| entry.value.is_some()) {
                core.defer(Action::Warn(format!(
                    "The user {} is in replicate-acl-local, so this change stays here. The group's user of that name is unchanged, and returns when it leaves that list",
                    Private(base::text::quoted(name))
                )));
            }
        }
        core.put_users(checked.local);
    }

    /// The entries for the users that the table lacks: all of them, or only those that have stopped being local.
    pub(super) fn unshared_users(&self, core: &Core, all: bool) -> Vec<(Key, Value)> {
        let mut entries = Vec::new();
        for (name, user) in core.acl.users.iter().filter(|(name, _)| all || self.is_adopted(name)) {
            let key = Key::new(Kind::User, name);
            if self.follows(&key) && self.table.get(&key).is_none() {
                entries.push((key, encode(user)));
            }
        }
        entries
    }

    fn is_adopted(&self, name: &[u8]) -> bool {
        self.adopted.iter().any(|adopted| adopted.as_bytes() == name)
    }

    /// Makes these users what the table says. With `is_whole`, the table has all users that are not local.
    pub(super) fn apply_shared_users(&mut self, core: &mut Core, keys: &[&Key], is_whole: bool) {
        let mut changes: Vec<UserChange> = Vec::new();
        let has_all = is_whole && self.table.shares(&Kind::User) && !self.saved.voids_users();
        for &key in keys {
            let value = self.user_value(key).cloned().flatten();
            let user = value.map(|value| {
                decode(&key.name, &value).unwrap_or_else(|why| {
                    // The unknown rule may be one that denies something.
                    self.report_unapplied(core, key.clone(), why.into());
                    User::new(Terms::default())
                })
            });
            if let Some(user) = user.as_ref().filter(|_| *key.name == *DEFAULT_NAME) {
                self.files.set_requirepass_outdated(*user != core.config.plain_default_user());
            }
            if is_user_name(&key.name) {
                changes.push(((*key.name).into(), user));
            }
        }
        if has_all && self.shares_users() {
            changes.extend(self.users_outside_table(core).into_iter().map(|name| (name, None)));
        }
        let was_open = core.acl.users.default_user().is_open();
        core.put_users(changes);

        if core.config.protected_mode && !was_open && core.acl.users.default_user().is_open() {
            core.defer(Action::Warn(
                "The group's user default now needs no password, so this server's protected mode refuses clients from other machines. Give that user a password on the primary, or turn it off".into(),
            ));
        }
    }

    /// The users that this server has only from its own files, and logs that they go.
    fn users_outside_table(&self, core: &mut Core) -> Vec<Box<[u8]>> {
        let is_outside = |name: &[u8]| {
            let is_kept = name == DEFAULT_NAME || self.is_local(name) || self.is_adopted(name);
            !is_kept && self.user_value(&Key::new(Kind::User, name)).is_none()
        };
        let names: Vec<Box<[u8]>> =
            core.acl.users.iter().map(|(name, _)| name).filter(|name| is_outside(name)).map(Into::into).collect();
        if let Some(first) = names.first() {
            core.defer(Action::Warn(format!(
                "The group's shared users win over this server's own, so the users that the group lacks are removed: {} in all, such as {}. To keep a user, create it on the primary, or list it in replicate-acl-local",
                names.len(),
                Private(base::text::quoted(first))
            )));
        }
        names
    }
}
