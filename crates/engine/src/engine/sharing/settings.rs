//! Shared options: `CONFIG SET` for the whole group, and giving an option back to each server's file.

use super::logins::UNCONFIRMED;
use super::restore_lock::is_lock;
use super::rights::{Use, check_use};
use super::users::{Manner, UserChanges};
use super::{Destination, Sharing};
use crate::clients::action::Action;
use crate::engine::core::Core;
use crate::error::{Error, Result};
use acl::DEFAULT_NAME;
use options::{Config, Hook, Mark, OptionSpec};
use shared::{Key, Kind, Record, Value};

/// The shared part of a `CONFIG SET`, which has passed all checks.
#[derive(Debug)]
pub struct SharedSettings {
    record: Record,
    /// The default user, if the command sets `requirepass`.
    users: UserChanges,
    /// The options that this replica changes itself, because its primary shares none.
    disowned: Vec<Key>,
}

/// What an option would be on this server, if the group did not share it.
#[derive(Clone, Debug)]
pub(super) enum OwnValue {
    /// This value, as it was set.
    Fixed(String),
    /// The backlog that `group` implies, which follows `maxmemory`.
    ImpliedBacklog,
    /// The `maxmemory` that `group` implies.
    ImpliedLimit,
    /// A default that adapts to the data.
    Adaptive,
}

impl OwnValue {
    fn of(config: &Config, option: &OptionSpec) -> Self {
        if config.follows_maxmemory(option) {
            Self::ImpliedBacklog
        } else if config.is_implied_limit(option) {
            Self::ImpliedLimit
        } else if config.adapts(option) {
            Self::Adaptive
        } else {
            Self::Fixed(option.as_set(config))
        }
    }

    fn restore(&self, config: &mut Config, option: &'static OptionSpec) -> std::result::Result<(), String> {
        match self {
            Self::Fixed(value) => set(config, option, value.as_bytes())?,
            Self::ImpliedBacklog => config.imply_backlog(),
            Self::ImpliedLimit => config.maxmemory.imply(),
            Self::Adaptive => config.let_adapt(option),
        }
        Ok(())
    }
}

/// The entry that a change of this option changes.
fn entry_of(option: &OptionSpec) -> Option<Key> {
    if option.hook == Hook::Password {
        Some(Key::new(Kind::User, DEFAULT_NAME))
    } else {
        option.is(Mark::Shared).then(|| Key::new(Kind::Option, option.name.as_bytes()))
    }
}

/// What the `requirepass` of `next` does to the default user.
fn change_of_password(core: &Core, next: &Config) -> super::users::UserChange {
    let mut user = core.acl.users.default_user().clone();
    user.set_password(next.requirepass.get().as_bytes());
    (DEFAULT_NAME.into(), Some(user))
}

impl Sharing {
    /// The entry that a change of this option changes, if this server follows that entry.
    pub(super) fn key_of(&self, option: &OptionSpec) -> Option<Key> {
        entry_of(option).filter(|key| self.follows(key))
    }
}

/// Sets an option to a value as it was set on some server, unless `CONFIG SET` would refuse that.
fn set(config: &mut Config, option: &'static OptionSpec, value: &[u8]) -> std::result::Result<(), String> {
    let words = if option.takes_many() {
        resp::split_args(value).map_err(|_| "unbalanced quotes")?
    } else {
        vec![value.to_vec()]
    };
    let mut next = config.clone();
    option.parse(&mut next, &words.iter().map(Vec::as_slice).collect::<Vec<_>>())?;
    if let Some(objection) = next.objection_to(option) {
        return Err(objection);
    }
    config.take(option, &next);
    Ok(())
}

impl Sharing {
    /// Checks the shared part of a `CONFIG SET` that gives the options `chosen` their values in `next`.
    ///
    /// # Errors
    /// This server cannot change one of them for the group, or `requirepass` would lock out a replica or sentinel.
    pub fn prepare_shared_settings(
        &mut self,
        core: &mut Core,
        chosen: &[&'static OptionSpec],
        next: &Config,
    ) -> Result<SharedSettings> {
        let (mut changes, mut users, mut disowned) = (Vec::new(), UserChanges::default(), Vec::new());
        for option in chosen {
            // Tools set the same values on all servers.
            let is_in_force = option.hook != Hook::Password && option.as_set(next) == option.as_set(&core.config);
            if is_in_force && core.store.is_replica && option.is(Mark::Shared) {
                continue;
            }
            // Without its login a replica could not finish the sync.
            if self.is_caller_unconfirmed(core) && !(core.store.is_replica && option.is(Mark::PrimaryLogin)) {
                return Err(UNCONFIRMED);
            }
            if option.hook == Hook::Password {
                self.check_local_users(core, &[change_of_password(core, next)], Manner::Edit)?;
            }
            if next.replicate_config_local.0.contains(&option.name) {
                continue;
            }
            if option.hook == Hook::Password && self.shares_users() {
                self.check_edit(core, DEFAULT_NAME)?;
                let change = change_of_password(core, next);
                users = self.check_user_changes(core, vec![change], Manner::Edit)?;
                changes.append(&mut users.shared);
            } else if let Some(key) = entry_of(option).filter(|key| self.is_on(&key.kind)) {
                let value = Some(option.as_set(next).as_bytes().into());
                match self.destination_if_followed(core, &key, &value)? {
                    Destination::Group => changes.push((key, value)),
                    Destination::Server => disowned.push(key),
                    Destination::Nowhere => {}
                }
            }
        }
        let mut record = if changes.is_empty() { Record::default() } else { self.record_of(core, changes)? };
        if chosen.iter().any(|option| entry_of(option).is_some_and(|key| is_lock(&key))) {
            record.entries.extend(self.lock_entries(core, next)?);
        }
        Ok(SharedSettings { record, users, disowned })
    }

    /// Sets the options `chosen` to their values in `next`, and passes the shared ones on.
    pub fn set_options(
        &mut self,
        core: &mut Core,
        chosen: &[&'static OptionSpec],
        next: &Config,
        shared: SharedSettings,
    ) {
        self.change_local_users(core, shared.users);
        self.publish_change(core, shared.record);
        for key in &shared.disowned {
            self.disown(key);
        }
        for option in chosen {
            if let Some(key) = entry_of(option) {
                self.overrule(core, key);
            }
            if option.hook == Hook::Password {
                self.files.set_requirepass_outdated(false);
            }
            if self.key_of(option).is_none_or(|key| self.table.get(&key).is_none()) {
                self.own_values.remove(option.name);
            }
            core.config.take(option, next);
            core.defer(Action::SettingChanged(option.hook));
        }
        core.apply_options();
        self.apply_sharing_config(core);
    }

    /// The options that this server has by itself, without what the group shares.
    pub fn own_config(&self, core: &Core) -> Config {
        let mut config = core.config.clone();
        for (name, own) in &self.own_values {
            if let Some(option) = options::find(name.as_bytes()) {
                // A value that conflicts with a later change of another option stays as it is in force.
                _ = own.restore(&mut config, option);
            }
        }
        config
    }

    /// `SHARED RESET`: each server of the group uses its own values of these options again. Returns how many were shared.
    pub(in crate::engine) fn reset_shared_options<'a>(
        &mut self,
        core: &mut Core,
        names: impl Iterator<Item = &'a [u8]>,
    ) -> Result<usize> {
        check_use(core, Use::Reset, &Kind::Option, &Record::default())?;
        let mut changes: Vec<(Key, Value)> = Vec::new();
        for name in names {
            // An option of a later release can be reset too.
            let key = Key::new(Kind::Option, options::find(name).map_or(name, |option| option.name.as_bytes()));
            let is_shared = self.table.get(&key).is_some_and(|entry| entry.value.is_some());
            if !is_shared && !options::find(name).is_some_and(|option| option.is(Mark::Shared)) {
                return Err(Error::quoting("ERR '", name, "' is not an option that a group can share"));
            }
            if !self.is_on(&key.kind) || self.destination_if_followed(core, &key, &None)? != Destination::Group {
                return Err(Error::fixed("ERR SHARED RESET needs a primary with replicate-config yes"));
            }
            if is_shared && changes.iter().all(|(other, _)| *other != key) {
                changes.push((key, None));
            }
        }
        let count = changes.len();
        let record = self.record_of(core, changes)?;
        self.publish_change(core, record);
        Ok(count)
    }

    /// Makes these options what the table says.
    pub(super) fn apply_shared_options(&mut self, core: &mut Core, keys: &[&Key]) {
        for &key in keys {
            let value = self.table.get(key).and_then(|entry| entry.value.clone());
            let outcome = match (options::find(&key.name).filter(|option| option.is(Mark::Shared)), value) {
                (Some(option), Some(value)) => self.override_option(core, option, &value),
                (Some(option), None) => self.restore_option(core, option),
                (None, Some(_)) => Err("this release shares no option of that name".into()),
                (None, None) => Ok(()),
            };
            if let Err(why) = outcome {
                self.report_unapplied(core, key.clone(), why);
            }
        }
        if !keys.is_empty() {
            core.apply_options();
            core.defer(Action::Reconfigure);
        }
    }

    fn override_option(
        &mut self,
        core: &mut Core,
        option: &'static OptionSpec,
        value: &[u8],
    ) -> std::result::Result<(), String> {
        let own = OwnValue::of(&core.config, option);
        let before = option.as_set(&core.config);
        set(&mut core.config, option, value)?;
        let name = option.name;
        let after = option.as_set(&core.config);
        if after != before && !self.own_values.contains_key(name) {
            core.defer(Action::Notice(format!(
                "{name} is {after:?}, as the group shares it. That wins over this server's own {before:?}; SHARED RESET {name} on the primary gives it back"
            )));
        }
        self.own_values.entry(name).or_insert(own);
        core.defer(Action::SettingChanged(option.hook));
        Ok(())
    }

    fn restore_option(&mut self, core: &mut Core, option: &'static OptionSpec) -> std::result::Result<(), String> {
        let Some(own) = self.own_values.remove(option.name) else { return Ok(()) };
        own.restore(&mut core.config, option)?;
        if matches!(own, OwnValue::ImpliedLimit) {
            core.fit_implied_limit();
        }
        let own = option.as_set(&core.config);
        core.defer(Action::Notice(format!(
            "{} is no longer shared, and is this server's own {own:?} again",
            option.name
        )));
        core.defer(Action::SettingChanged(option.hook));
        Ok(())
    }
}
