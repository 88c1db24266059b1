//! Users and options that are set once for a whole group: `replicate-acl` and `replicate-config`.
//!
//! ```text
//!   ACL SETUSER, CONFIG SET ─► a Record ─► the table ─► the users and options in force
//!                                 └► PING record ─► the stream ─► a replica's table ─► …
//! ```
//! Every server keeps the table, as a part of its data, so that it can pass it on. Only a server with the option follows it. The primary
//! follows its own records as a replica does, so both end the same.

mod libraries;
mod lockout;
mod settings;
mod shards;
mod users;
mod withdrawal;

pub(super) use libraries::Deleted;
pub use settings::SharedSettings;
pub use shards::{ClusterChange, HeldReply, NOT_SHARING, Place};

use super::{Action, Conditions, Engine};
use crate::error::{self, Error, Result};
use crate::table::Command;
use base::private::Private;
use options::Config;
use resp::Args;
use shared::{Key, Kind, Reach, Record, Table, Value};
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
    own_values: BTreeMap<&'static str, String>,
    /// Users that have stopped being local on this primary, and that it has not shared yet.
    adopted: Vec<String>,
    /// Entries of kinds that this primary does not share, which it has yet to withdraw.
    overruled: BTreeSet<Key>,
    /// The libraries of functions have to be compared with their entries, when this server is a primary.
    libraries_may_differ: bool,
    shards: shards::Shards,
}

/// The options that say which entries a server follows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Switches {
    users: bool,
    options: bool,
    libraries: bool,
    local_users: Vec<String>,
}

impl Switches {
    fn of(config: &Config) -> Self {
        Self {
            users: config.replicate_acl && !config.sentinel,
            options: config.replicate_config && !config.sentinel,
            libraries: config.replicate_functions && config.is_cluster(),
            local_users: config.replicate_acl_local.0.clone(),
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
    /// The option for its kind is off, or it is about a local user.
    Ignored,
    /// It cannot be applied, for this reason. A user is then off.
    Failed(&'a str),
}

impl Sharing {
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

    /// `CONFIG REWRITE` has written the values in force, so they are now the file's too.
    pub fn forget_own_values(&mut self) {
        self.own_values.clear();
    }

    /// Whether all users but the local ones are as the table has them.
    pub(super) fn has_group_users(&self) -> bool {
        static MARKER: LazyLock<Key> = LazyLock::new(|| Key::marker(&Kind::User));
        self.switches.users
            && self.table.get(&MARKER).is_some_and(|marker| marker.value.is_some())
            && self.adopted.is_empty()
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
        self.is_on(&key.kind) && !(key.kind == Kind::User && self.is_local(&key.name))
    }

    /// The kinds that this server shares as a primary, and whose markers the table lacks.
    fn unannounced(&self) -> impl Iterator<Item = Kind> {
        [Kind::User, Kind::Option].into_iter().filter(|kind| self.is_on(kind) && !self.table.shares(kind))
    }
}

impl Engine {
    /// Whether a request would change what the group shares. On a primary it is then admitted as a write.
    #[inline]
    pub(super) fn changes_shared(&self, command: &Command, args: &Args) -> bool {
        command.spec.shares.is_some_and(|shares| self.names_shared(shares, args))
    }

    fn names_shared(&self, shares: Shares, args: &Args) -> bool {
        let is_shared_user = |name: &[u8]| self.sharing.follows(&Key::new(Kind::User, name));
        match shares {
            _ if self.store.is_replica => false,
            Shares::FirstUser => is_shared_user(&args[2]),
            Shares::Users => args.iter_from(2).any(is_shared_user),
            Shares::AllUsers => self.sharing.switches.users,
            Shares::Options => args
                .iter_from(2)
                .step_by(2)
                .filter_map(options::find)
                .any(|option| self.sharing.key_of(option).is_some()),
            Shares::Entries => self.sharing.is_on(&Kind::Sharing),
        }
    }

    /// Where the change of an entry to `value` takes effect.
    ///
    /// # Errors
    /// The group shares the entry, and this server cannot change it now.
    fn destination(&self, key: &Key, value: &Value) -> Result<Destination> {
        if !self.sharing.follows(key) {
            return Ok(Destination::Server);
        }
        // The data that is coming has a table of its own, which would undo the change.
        if self.conditions.any(Conditions::LOADING | Conditions::RECEIVING) {
            return Err(error::LOADING);
        }
        if !self.store.is_replica {
            return Ok(Destination::Group);
        }
        if !self.sharing.table.shares(&key.kind) {
            return Ok(Destination::Server);
        }
        // Tools send one command to all servers, and the primary's change may have arrived first.
        if self.sharing.table.get(key).and_then(|entry| entry.value.as_ref()) == value.as_ref() {
            return Ok(Destination::Nowhere);
        }
        let primary = match &self.status.primary {
            Some((host, port)) => format!("the primary, {host}:{port}"),
            None => "the primary, once the group has one".into(),
        };
        let before = format!("READONLY The {} '", key.kind.word());
        Err(Error::quoting(&before, &key.name, &format!("' is shared by the group. Change it on {primary}")))
    }

    /// The record of a change on this primary.
    fn record_of(&mut self, changes: Vec<(Key, Value)>) -> Result<Record> {
        self.announce()?;
        self.sharing.table.change(self.store.now_ms, self.reach(), changes).map_err(too_large)
    }

    /// Puts a client's change into force, here, on the replicas and in the other shards.
    fn publish_change(&mut self, record: Record) {
        self.note_for_shards(&record);
        self.publish_in_shard(record);
    }

    /// Puts a record into force, here and on the replicas.
    fn publish_in_shard(&mut self, record: Record) {
        if !record.entries.is_empty() {
            // It counts towards the `save` points.
            self.stats.note_changes(1);
            self.send_and_follow(record);
            // The commit gate knows which requests write by their commands, so it must be told that this reply waits for a write.
            if self.clients.caller().is_some() {
                self.clients.note_output(self.clients.current);
            }
        }
    }

    fn send_and_follow(&mut self, record: Record) {
        // Other products and earlier releases ignore the argument of `PING`.
        self.tell_replicas(&[b"PING", &record.encode()]);
        self.follow(record);
    }

    /// A primary that begins to share says so, and sends the whole table. Its users become the group's, and stay within its shard until they
    /// are changed: those of a new node must not replace a cluster's.
    fn announce(&mut self) -> Result {
        self.demote_foreign_entries();
        let kinds: Vec<Kind> = self.sharing.unannounced().collect();
        if kinds.is_empty() && self.sharing.adopted.is_empty() {
            return Ok(());
        }
        let mut changes: Vec<(Key, Value)> = kinds.iter().map(|kind| (Key::marker(kind), Some([].into()))).collect();
        changes.extend(self.unshared_users(kinds.contains(&Kind::User)));
        let added = self.sharing.table.change(self.store.now_ms, Reach::Group, changes).map_err(too_large)?;
        let mut record = self.sharing.table.whole();
        record.entries.extend(added.entries);
        self.sharing.adopted.clear();
        self.send_and_follow(record);
        Ok(())
    }

    /// Whether this server may change the table without a client's write that has been admitted.
    fn may_write_by_itself(&self) -> bool {
        !self.store.is_replica && !self.conditions.any(Conditions::OF_STATUS | Conditions::PAUSED | Conditions::SCRIPT)
    }

    /// Lets a primary begin or cease to share, as soon as it takes writes. The server calls this at each tick.
    pub fn tend_sharing(&mut self) {
        self.withdraw_entries();
        if self.store.is_replica {
            self.sharing.adopted.clear();
            self.sharing.overruled.clear();
        } else if self.sharing.is_on(&Kind::Sharing) && self.may_write_by_itself() {
            let marker = Key::marker(&Kind::User);
            if !self.sharing.unapplied.contains_key(&marker)
                && let Err(error) = self.announce()
            {
                self.report_unapplied(marker, error.logged());
            }
            self.follow_libraries();
        }
    }

    /// The primary's stream has brought a record.
    pub(super) fn receive_shared(&mut self, bytes: &[u8]) {
        match Record::parse(bytes) {
            Ok(mut record) => {
                self.leave_out_unannounced(&mut record);
                // A failover may come between an entry and the `FUNCTION` command that follows it.
                self.sharing.libraries_may_differ = true;
                self.stats.note_changes(1);
                self.follow(record);
            }
            // It may hold a deletion, so nothing after it may run.
            Err(malformed) => self.clients.break_stream(malformed.to_string()),
        }
    }

    /// Behind another product, a replica has synced without the table. It could not tell a deletion from a withdrawal, so it takes no change.
    fn leave_out_unannounced(&self, record: &mut Record) {
        if record.is_whole || record.entries.iter().any(|entry| entry.key.kind == Kind::Sharing) {
            return;
        }
        let table = &self.sharing.table;
        record.entries.retain(|entry| {
            let is_new = entry.value.is_some() && table.get(&entry.key).is_none_or(|old| old.value != entry.value);
            let needs_marker = entry.version == 0 && matches!(entry.key.kind, Kind::User | Kind::Option);
            !(is_new && needs_marker) || table.shares(&entry.key.kind)
        });
    }

    /// The data has been replaced by a file's or a primary's, which has this table.
    pub fn replace_shared(&mut self, table: &Table) {
        self.sharing.libraries_may_differ = true;
        // The table does not show that a user was removed and made again.
        self.acl.removals += 1;
        if table.is_empty() {
            self.sharing.table.detach();
            return;
        }
        let had_own_users = !self.sharing.table.shares(&Kind::User);
        self.follow(table.whole());
        if had_own_users && self.sharing.table.shares(&Kind::User) && self.shares_users() {
            self.close_outdated_logins();
        }
    }

    /// Takes a record into the table, and puts its entries into force.
    fn follow(&mut self, record: Record) {
        let is_whole = record.is_whole;
        let keys = self.sharing.table.apply(record);
        self.apply_entries(&keys, is_whole);
    }

    /// Follows a change of `replicate-acl`, `replicate-acl-local`, `replicate-config` or `replicate-functions`.
    pub(super) fn apply_sharing_config(&mut self) {
        let switches = Switches::of(&self.config);
        if switches == self.sharing.switches {
            return;
        }
        const KINDS: [Kind; 3] = [Kind::User, Kind::Option, Kind::Library];
        self.withdraw_entries();
        let were_on = KINDS.map(|kind| self.sharing.is_on(&kind));
        let old = std::mem::replace(&mut self.sharing.switches, switches);
        for (kind, was_on) in KINDS.iter().zip(were_on) {
            if self.sharing.is_on(kind) {
                // What could not be withdrawn until now is the group's again.
                self.sharing.overruled.retain(|key| key.kind != *kind);
            } else if was_on {
                self.overrule_all(kind);
            }
        }
        self.withdraw_entries();
        if !self.store.is_replica && self.sharing.switches.users {
            let adopted: Vec<String> =
                old.local_users.into_iter().filter(|name| !self.sharing.is_local(name.as_bytes())).collect();
            self.sharing.adopted.extend(adopted);
        }
        self.sharing.unapplied.clear();
        self.sharing.libraries_may_differ = true;
        let keys: Vec<Key> = self.sharing.table.iter().map(|entry| entry.key.clone()).collect();
        self.apply_entries(&keys, true);
    }

    /// Makes the users and options with these keys what the table says. With `is_whole`, users that the table lacks are deleted too.
    fn apply_entries(&mut self, keys: &[Key], is_whole: bool) {
        let (mut users, mut options) = (Vec::new(), Vec::new());
        for key in keys {
            self.sharing.unapplied.remove(key);
            match key.kind {
                _ if !self.sharing.follows(key) => {}
                // The primary does not share this kind, so the lack of an entry says nothing.
                _ if !self.sharing.table.shares(&key.kind) && self.sharing.table.get(key).is_none() => {}
                Kind::User => users.push(key),
                Kind::Option => options.push(key),
                Kind::Unknown(_) if self.sharing.table.get(key).is_some_and(|entry| entry.value.is_some()) => {
                    self.report_unapplied(key.clone(), "this release does not know its kind".into());
                }
                Kind::Sharing | Kind::Library | Kind::Unknown(_) => {}
            }
        }
        self.apply_shared_users(&users, is_whole);
        self.apply_shared_options(&options);
    }

    fn report_unapplied(&mut self, key: Key, why: String) {
        let (kind, name) = (key.kind.word(), base::text::quoted(&key.name));
        let name = if key.kind == Kind::Option || matches!(key.kind, Kind::Unknown(_)) {
            name
        } else {
            Private(name).to_string()
        };
        self.defer(Action::Warn(format!("The shared {kind} {name} is kept and passed on, but not applied: {why}")));
        self.sharing.unapplied.insert(key, why);
    }
}

fn too_large(error: shared::TooLarge) -> Error {
    Error::new(format!("ERR Nothing was changed: {error}"))
}
