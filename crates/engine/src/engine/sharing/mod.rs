//! Users and options that are set once for a whole group: `replicate-acl` and `replicate-config`.
//!
//! ```text
//!   ACL SETUSER, CONFIG SET ─► a Record ─► the table ─► the users and options in force
//!                                 └► PING record ─► the stream ─► a replica's table ─► …
//! ```
//! Every server keeps the table, as a part of its data, so that it can pass it on. Only a server with the option follows it. The primary
//! follows its own records as a replica does, so both end the same.

mod conflicts;
mod conversion;
mod files;
mod libraries;
mod local_users;
mod lockout;
mod logins;
mod restore_lock;
mod rights;
mod saved;
mod settings;
mod shards;
mod users;
mod withdrawal;

use crate::engine::core::Core;
pub use files::{Disagreement, Rewrite};
pub(super) use libraries::Deleted;
pub(super) use rights::{Use, check_use};
pub use settings::SharedSettings;
pub use shards::{ClusterChange, FORGETS, HeldReply, NOT_SHARING, Place, release_reply};
pub(super) use users::Manner;

use crate::clients::action::Action;
use crate::engine::core::Conditions;
use crate::error::{self, Error, Result};
use crate::table::Command;
use base::private::Private;
use options::Config;
use resp::Args;
use restore_lock::is_lock;
use shared::{Entry, Key, Kind, Reach, Record, Table, Value};
use spec::Shares;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

/// What a server keeps of the users and options that its group shares.
#[derive(Debug, Default)]
pub struct Sharing {
    table: Table,
    /// The options by which the table was last followed.
    switches: Switches,
    /// The entries that this server should follow and cannot, each with the reason.
    unapplied: BTreeMap<Key, String>,
    /// For each option that the table overrides, the value that the server has by itself.
    own_values: BTreeMap<&'static str, settings::OwnValue>,
    /// Users that have stopped being local on this primary, and that it has not shared yet.
    adopted: Vec<String>,
    /// Entries of kinds that this primary does not share, which it has yet to withdraw.
    overruled: BTreeSet<Key>,
    /// The libraries of functions have to be compared with their entries, when this server is a primary.
    libraries_may_differ: bool,
    /// The table may have users from before this server became a primary that does not share them.
    may_have_leftovers: bool,
    /// This replica's primary is another product, which takes no change for the group.
    follows_other_product: bool,
    /// This primary has changed users since the commit gate last asked.
    has_changed_users: bool,
    /// The table's digest when this primary last looked for entries that later shards would lack.
    converted_digest: Option<u64>,
    shards: shards::Shards,
    files: files::Files,
    saved: saved::Saved,
}

/// The options that say which entries a server follows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Switches {
    users: bool,
    options: bool,
    libraries: bool,
    local_users: Vec<String>,
    local_options: Vec<&'static str>,
}

impl Switches {
    fn of(config: &Config) -> Self {
        Self {
            users: config.replicate_acl && !config.sentinel,
            options: config.replicate_config && !config.sentinel,
            libraries: config.replicate_functions && config.is_cluster(),
            local_users: config.replicate_acl_local.0.clone(),
            local_options: config.replicate_config_local.0.clone(),
        }
    }
}

/// Where a change takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Destination {
    /// On this server alone.
    Server,
    /// On all servers that follow the table.
    Group,
    /// A replica has this value from its primary already.
    Nowhere,
}

/// What a server does with an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryState<'a> {
    /// It is in force.
    Applied,
    /// The option for its kind is off, or it is about a local user or option.
    Ignored,
    /// It cannot be applied, for this reason. A user is then off.
    Failed(&'a str),
}

impl Sharing {
    /// The state of a server that has these users from this configuration.
    pub(super) fn new(users: &acl::Users, config: &Config) -> Self {
        Self { files: files::Files::of_config(users, config), ..Self::default() }
    }

    /// The entries.
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// How many entries cannot be applied.
    pub fn unapplied(&self) -> usize {
        self.unapplied.len()
    }

    /// What this server does with an entry.
    pub fn state_of(&self, key: &Key) -> EntryState<'_> {
        match self.unapplied.get(key) {
            Some(why) => EntryState::Failed(why),
            None if self.follows(key) => EntryState::Applied,
            None => EntryState::Ignored,
        }
    }

    /// How this server's files differ from the group's users.
    pub fn disagreement(&self) -> Disagreement {
        self.files.disagreement()
    }

    /// Tells whether this replica's primary is another product. It may have taken over from one that shared, without a full sync.
    pub fn set_follows_other_product(&mut self, is_other: bool) {
        self.follows_other_product = is_other;
    }

    /// Whether this primary has changed users since the last call.
    #[inline]
    pub fn take_change_of_users(&mut self) -> bool {
        std::mem::take(&mut self.has_changed_users)
    }

    /// Whether all users but the local ones are as the table has them.
    pub(super) fn has_group_users(&self) -> bool {
        static MARKER: LazyLock<Key> = LazyLock::new(|| Key::marker(&Kind::User));
        self.switches.users
            && self.table.get(&MARKER).is_some_and(|marker| marker.value.is_some())
            && self.adopted.is_empty()
            && !self.saved.is_ahead()
            && self.unapplied.keys().all(|key| matches!(key.kind, Kind::Option | Kind::Library))
    }

    /// Whether the running command has made a change that the other shards must get.
    pub(super) fn has_untold_change(&self) -> bool {
        !self.shards.changed.is_empty()
    }

    fn is_on(&self, kind: &Kind) -> bool {
        match kind {
            Kind::User => self.switches.users,
            Kind::Option => self.switches.options,
            Kind::Library => self.switches.libraries,
            Kind::Sharing | Kind::Unknown(_) => self.switches.users || self.switches.options || self.switches.libraries,
        }
    }

    pub(super) fn is_local(&self, name: &[u8]) -> bool {
        self.switches.local_users.iter().any(|local| local.as_bytes() == name)
    }

    fn follows(&self, key: &Key) -> bool {
        let is_local = match key.kind {
            Kind::User => self.is_local(&key.name),
            Kind::Option => self.switches.local_options.iter().any(|local| *local.as_bytes() == *key.name),
            Kind::Sharing | Kind::Library | Kind::Unknown(_) => false,
        };
        (self.is_on(&key.kind) || is_lock(key)) && !is_local
    }

    /// Whether this is the key of a user that is not local.
    fn may_share(&self, key: &Key) -> bool {
        key.is_user() && !self.is_local(&key.name)
    }

    /// Whether the group decides about the user of this name.
    pub(super) fn is_group_user(&self, name: &[u8]) -> bool {
        static MARKER: LazyLock<Key> = LazyLock::new(|| Key::marker(&Kind::User));
        self.switches.users && !self.is_local(name) && self.table.get(&MARKER).is_some() && !self.saved.voids_users()
    }

    /// A replica whose primary shares nothing has changed a user or option itself. The entry would undo that change at the next start.
    fn disown(&mut self, key: &Key) {
        self.table.detach();
        self.table.forget(key);
        self.table.forget(&Key::horizon());
    }

    /// The kinds that this server shares as a primary, and whose markers the table lacks.
    fn unannounced(&self) -> impl Iterator<Item = Kind> {
        [Kind::User, Kind::Option].into_iter().filter(|kind| self.is_on(kind) && !self.table.shares(kind))
    }
}

impl Sharing {
    /// Whether a request would change what the group shares. On a primary it is then admitted as a write.
    #[inline]
    pub(super) fn changes_shared(&self, core: &Core, command: &Command, args: &Args) -> bool {
        command.spec.shares.is_some_and(|shares| self.names_shared(core, shares, args))
    }

    fn names_shared(&self, core: &Core, shares: Shares, args: &Args) -> bool {
        let is_shared_user = |name: &[u8]| self.follows(&Key::new(Kind::User, name));
        match shares {
            _ if core.store.is_replica => false,
            Shares::FirstUser => is_shared_user(&args[2]),
            Shares::Users => args.iter_from(2).any(is_shared_user),
            Shares::AllUsers => self.switches.users,
            Shares::Options => args.iter_from(2).step_by(2).zip(args.iter_from(3).step_by(2)).any(|(name, value)| {
                let key = options::find(name).and_then(|option| self.key_of(option));
                key.is_some_and(|key| self.is_on(&key.kind) || self.changes_lock_entry(value))
            }),
            Shares::Entries => self.is_on(&Kind::Sharing),
        }
    }

    /// Where the change of an entry to `value` takes effect.
    ///
    /// # Errors
    /// The group shares the entry, and this server cannot change it now.
    fn destination(&self, core: &Core, key: &Key, value: &Value) -> Result<Destination> {
        if !self.follows(key) {
            return Ok(Destination::Server);
        }
        self.destination_if_followed(core, key, value)
    }

    fn destination_if_followed(&self, core: &Core, key: &Key, value: &Value) -> Result<Destination> {
        // The data that is coming has a table of its own, which would undo the change.
        if core.conditions.any(Conditions::LOADING | Conditions::RECEIVING) {
            return Err(error::LOADING);
        }
        if !core.store.is_replica {
            return Ok(Destination::Group);
        }
        if !self.table.shares(&key.kind) {
            return Ok(Destination::Server);
        }
        // Tools send one command to all servers, and the primary's change may have arrived first.
        if self.table.get(key).and_then(|entry| entry.value.as_ref()) == value.as_ref() {
            return Ok(Destination::Nowhere);
        }
        if self.follows_other_product {
            return Ok(Destination::Server);
        }
        let primary = match &core.status.primary {
            Some((host, port)) => format!("the primary, {host}:{port}"),
            None => "the primary, once the group has one".into(),
        };
        let before = format!("READONLY The {} '", key.kind.word());
        Err(Error::quoting(&before, &key.name, &format!("' is shared by the group. Change it on {primary}")))
    }

    /// The record of a change on this primary.
    fn record_of(&mut self, core: &mut Core, changes: Vec<(Key, Value)>) -> Result<Record> {
        self.announce(core)?;
        let mut record = self.table.change(core.store.now_ms, self.reach(), changes).map_err(too_large)?;
        self.stamp(core, &mut record);
        Ok(record)
    }

    /// Outside a cluster users have no versions, so a record that changes them notes the time.
    fn stamp(&self, core: &Core, record: &mut Record) {
        if !core.is_cluster() && record.entries.iter().any(|entry| entry.key.is_user()) {
            let version = self.table.next_version(core.store.now_ms).max(self.saved.next_version());
            record.entries.push(Entry { key: Key::clock(), version: version.min(i64::MAX as u64), value: None });
        }
    }

    /// Puts a client's change into force, here, on the replicas and in the other shards.
    fn publish_change(&mut self, core: &mut Core, record: Record) {
        self.note_for_shards(core, &record);
        self.publish_in_shard(core, record);
    }

    /// Puts a record into force, here and on the replicas.
    fn publish_in_shard(&mut self, core: &mut Core, record: Record) {
        if !record.entries.is_empty() {
            // It counts towards the `save` points.
            core.stats.note_changes(1);
            self.send_and_follow(core, record);
            // The commit gate knows which requests write by their commands, so it must be told that this reply waits for a write.
            if core.clients.caller().is_some() {
                core.clients.note_output(core.clients.current);
            }
        }
    }

    fn send_and_follow(&mut self, core: &mut Core, record: Record) {
        // Other products ignore the argument of `PING`.
        core.tell_replicas(&[b"PING", &record.encode()]);
        self.has_changed_users |= record.entries.iter().any(|entry| entry.key.is_user());
        self.follow(core, record);
    }

    /// A primary that begins to share says so, and sends the whole table. Its users become the group's, and stay within its shard until they
    /// are changed: those of a new node must not replace a cluster's.
    fn announce(&mut self, core: &mut Core) -> Result {
        self.publish_saved_users(core);
        self.demote_foreign_entries(core);
        let kinds: Vec<Kind> = self.unannounced().collect();
        if kinds.is_empty() && self.adopted.is_empty() {
            return Ok(());
        }
        if kinds.contains(&Kind::User) {
            self.withdraw_leftovers(core);
        }
        let mut changes: Vec<(Key, Value)> = kinds.iter().map(|kind| (Key::marker(kind), Some([].into()))).collect();
        changes.extend(self.unshared_users(core, kinds.contains(&Kind::User)));
        let mut added = self.table.change(core.store.now_ms, Reach::Group, changes).map_err(too_large)?;
        self.stamp(core, &mut added);
        let mut record = self.table.whole();
        record.entries.extend(added.entries);
        self.adopted.clear();
        self.send_and_follow(core, record);
        Ok(())
    }

    /// Lets a primary begin or cease to share, as soon as it takes writes. The server calls this at each tick.
    pub fn update_sharing(&mut self, core: &mut Core) {
        self.shards.started_ms.get_or_insert(core.store.now_ms);
        self.withdraw_entries(core);
        if core.store.is_replica {
            self.adopted.clear();
            self.overruled.clear();
            self.may_have_leftovers = true;
            self.converted_digest = None;
            self.forget_unused_users();
        } else if self.is_on(&Kind::Sharing) && core.may_write_by_itself() {
            let marker = Key::marker(&Kind::User);
            if !self.unapplied.contains_key(&marker)
                && let Err(error) = self.announce(core)
            {
                self.report_unapplied(core, marker, error.logged());
            }
            self.follow_libraries(core);
            self.share_with_later_shards(core);
        }
        self.compare_files(core);
    }

    /// The primary's stream has brought a record.
    pub(super) fn receive_shared(&mut self, core: &mut Core, bytes: &[u8]) {
        match Record::parse(bytes) {
            Ok(mut record) => {
                self.leave_out_unannounced(&mut record);
                // A failover may come between an entry and the `FUNCTION` command that follows it.
                self.libraries_may_differ = true;
                core.stats.note_changes(1);
                // A record in the file of an earlier release does not note when users changed. Nor does one of a shard that only forgets deleted ones.
                let is_live = |key: &Key| self.table.get(key).is_some_and(|old| old.value.is_some());
                let is_undated = time_of_user_change(&record) == Some(0)
                    && record.entries.iter().any(|new| new.key.is_user() && (new.value.is_some() || is_live(&new.key)));
                if is_undated {
                    self.saved.give_up();
                }
                self.follow(core, record);
                if is_undated && self.table.shares(&Kind::User) {
                    self.end_logins_before_link(core);
                }
            }
            // It may hold a deletion, so nothing after it may run.
            Err(malformed) => core.clients.break_stream(malformed.to_string()),
        }
    }

    /// Behind another product, a replica has synced without the table. It could not tell a deletion from a withdrawal, so it takes no change.
    fn leave_out_unannounced(&self, record: &mut Record) {
        if record.is_whole || record.entries.iter().any(|entry| entry.key.kind == Kind::Sharing) {
            return;
        }
        let table = &self.table;
        record.entries.retain(|entry| {
            let is_new = entry.value.is_some() && table.get(&entry.key).is_none_or(|old| old.value != entry.value);
            let needs_marker = entry.version == 0 && matches!(entry.key.kind, Kind::User | Kind::Option);
            !(is_new && needs_marker) || table.shares(&entry.key.kind) || is_lock(&entry.key)
        });
    }

    /// The data has been replaced by a file's or a primary's, which has this table.
    pub fn replace_shared(&mut self, core: &mut Core, table: &Table) {
        self.libraries_may_differ = true;
        // The table does not show that a user was removed and made again.
        core.acl.removals += 1;
        self.may_have_leftovers = true;
        if table.is_empty() {
            self.table.detach();
            self.follow(core, self.lock_removal());
        } else {
            self.follow(core, table.whole());
            self.end_outdated_logins(core);
            self.report_older_data(core);
        }
        self.compare_files_with_data(core);
    }

    /// Takes a record into the table, and puts its entries into force.
    fn follow(&mut self, core: &mut Core, record: Record) {
        let (mut is_whole, changed_ms) = (record.is_whole, time_of_user_change(&record));
        let mut keys = self.table.apply(record);
        let is_cluster = core.is_cluster();
        let was_ahead = self.saved.is_ahead();
        keys.extend(self.saved.compare(&self.table, is_cluster));
        is_whole |= was_ahead && !self.saved.is_ahead();
        // The stream has a record of this change, so it does not count as an unshared one.
        let unshared_changes = core.acl.unshared_changes;
        self.apply_entries(core, &keys, is_whole);
        core.acl.unshared_changes = unshared_changes;
        // The change may reach this server long after it was made: a replica has been down, or a shard has been cut off.
        if let Some(changed_ms @ 1..) = changed_ms {
            self.end_logins_after(core, changed_ms);
        }
    }

    /// Follows a change of `replicate-acl`, `replicate-config`, their lists of local names, or `replicate-functions`.
    pub(super) fn apply_sharing_config(&mut self, core: &mut Core) {
        let switches = Switches::of(&core.config);
        if switches == self.switches {
            return;
        }
        const KINDS: [Kind; 3] = [Kind::User, Kind::Option, Kind::Library];
        self.withdraw_entries(core);
        let were_on = KINDS.map(|kind| self.is_on(&kind));
        let old = std::mem::replace(&mut self.switches, switches);
        for (kind, was_on) in KINDS.iter().zip(were_on) {
            if self.is_on(kind) {
                // What could not be withdrawn until now is the group's again.
                self.overruled.retain(|key| key.kind != *kind);
            } else if was_on {
                self.overrule_all(core, kind);
            }
        }
        self.withdraw_entries(core);
        if !core.store.is_replica && self.switches.users {
            let adopted: Vec<String> =
                old.local_users.into_iter().filter(|name| !self.is_local(name.as_bytes())).collect();
            self.adopted.extend(adopted);
        }
        // An option that becomes local keeps the value in force.
        let Self { own_values, switches, .. } = self;
        own_values.retain(|name, _| !switches.local_options.contains(name));
        self.unapplied.clear();
        self.libraries_may_differ = true;
        let keys: Vec<Key> = self.table.iter().map(|entry| entry.key.clone()).collect();
        self.apply_entries(core, &keys, true);
    }

    /// Makes the users and options with these keys what the table says. With `is_whole`, users that the table lacks are deleted too.
    fn apply_entries(&mut self, core: &mut Core, keys: &[Key], is_whole: bool) {
        let (mut users, mut options) = (Vec::new(), Vec::new());
        for key in keys {
            self.unapplied.remove(key);
            match key.kind {
                _ if !self.follows(key) => {}
                // The primary does not share this kind, so the lack of an entry says nothing.
                _ if !self.table.shares(&key.kind) && self.table.get(key).is_none() && !is_lock(key) => {}
                Kind::User if key.is_note() || self.saved.voids_users() || self.is_leftover(core, key) => {}
                Kind::User => users.push(key),
                Kind::Option => options.push(key),
                Kind::Unknown(_) if self.table.get(key).is_some_and(|entry| entry.value.is_some()) => {
                    self.report_unapplied(core, key.clone(), "this release does not know its kind".into());
                }
                Kind::Sharing | Kind::Library | Kind::Unknown(_) => {}
            }
        }
        self.apply_shared_users(core, &users, is_whole);
        self.apply_shared_options(core, &options);
        self.files.note_change();
    }

    fn report_unapplied(&mut self, core: &mut Core, key: Key, why: String) {
        let (kind, name) = (key.kind.word(), base::text::quoted(&key.name));
        let name = if key.kind == Kind::Option || matches!(key.kind, Kind::Unknown(_)) {
            name
        } else {
            Private(name).to_string()
        };
        core.defer(Action::Warn(format!("The shared {kind} {name} is kept and passed on, but not applied: {why}")));
        self.unapplied.insert(key, why);
    }
}

/// When the earliest change of a user in a record was made, in Unix milliseconds, or 0 if the record does not tell. `None` if it changes no user.
fn time_of_user_change(record: &Record) -> Option<i64> {
    let users = || record.entries.iter().filter(|entry| entry.key.is_user());
    users().next()?;
    let clock = record.entries.iter().rfind(|entry| entry.key == Key::clock());
    let version = clock.or(users().filter(|entry| entry.version > 0).min_by_key(|entry| entry.version));
    Some(version.map_or(0, |entry| entry.version as i64))
}

fn too_large(error: shared::TooLarge) -> Error {
    Error::new(format!("ERR Nothing was changed: {error}"))
}
