//! A restore into a running server, group or cluster, through ordinary writes. Its replicas get the data as they get
//! any other.
//!
//! ```text
//!   find the primaries ─► read the source ─► check the target ─► lock ─► delete ─► write ─► wait for the replicas ─► unlock
//!                                                                 ▲                            │ a failover has lost writes
//!                                                                 └────────────────────────────┘
//! ```
//! Nothing is deleted before the whole source has proved readable. Several shards need not fit into memory together, so
//! they are read twice.
//!
//! Each part imports only those above it. This file has the order of the steps.
//!
//! | part | owns |
//! |---|---|
//! | `versions.rs` | which formats a server reads |
//! | `batch.rs` | keys as the commands that write them |
//! | `position.rs` | whether a failover has lost writes |
//! | `evictions.rs` | the keys that the target evicts meanwhile |
//! | `link.rs` | a session with one primary |
//! | `target.rs` | the primaries, and writing through redirections and failovers |
//! | `marker.rs` | the key that marks an unfinished restore |
//! | `contents.rs` | finding and deleting what the target has |
//! | `lock.rs` | keeping applications away from a Rekindle target |
//! | `beginning.rs` | continuing an interrupted restore |
//! | `lengths.rs` | the target's limits on a request |
//! | `rights.rs` | whether the user may run each command on each key |
//! | `room.rs` | whether the data fits into `maxmemory` |
//! | `needs.rs` | what the data needs of a target |
//! | `doubts.rs` | whether the command line means all that would be deleted |
//! | `sharing.rs` | shared users and options |
//! | `loader.rs` | writing the keys in batches |

mod batch;
mod beginning;
pub(super) mod contents;
mod doubts;
mod evictions;
mod lengths;
mod link;
mod loader;
mod lock;
pub(super) mod marker;
mod needs;
pub(super) mod position;
mod rights;
mod room;
mod sharing;
mod target;
mod versions;

use super::arguments::{Options, warn_of_no_keys};
use super::databases::KeyCounts;
use super::error::RestoreError;
use super::error::live::LiveError;
use super::part::{LoadedPart, report_expired};
use super::source::{Source, Version};
use crate::archive::recover::Pin;
use base::rights::Role;
use base::slots::SLOTS;
use beginning::{Beginning, Mode};
use client::group::Primary;
use client::tool::counted;
use contents::Deletion;
use loader::Loader;
use marker::{Marker, MarkerRenewal, Unfinished};
use needs::DataNeeds;
use sharing::SharedChanges;
use std::time::Duration;
use target::Target;

/// How often the restore begins before it gives up on a target that keeps losing writes.
const ATTEMPTS_MAX: usize = 5;
/// How long one node may take to say what it is.
const DISCOVERY_WAIT: Duration = Duration::from_secs(5);

pub fn restore(options: &Options) -> Result<(), RestoreError> {
    let mut options = options.clone();
    let mut target = connect(&options)?;
    let locks = lock::is_wanted(&target, &options)?;
    if options.only_missing {
        return add_missing(&mut target, &options);
    }

    let marker = Marker::of(&options);
    let beginning = beginning::decide(&mut target, &marker, &mut options)?;
    let options = &options;

    let (source, mode) = match beginning {
        Beginning::Write(source, mode) => (source, mode),
        Beginning::Release => return release(&mut target, &marker, options),
    };
    doubts::check_dropped_keys(&source, options)?;
    if options.dry_run {
        return print_plan(&source, mode, &mut target, options);
    }

    let version = source.version()?;
    let (needs, only_part) = survey(&source, &mut target, options)?;
    let doomed = count_doomed(&mut target, options)?;
    if let Some(database) = doubts::implied_database(Some(&needs.keys), &doomed, options)? {
        target.confine(database);
    }
    doubts::check_replacement(&source, &needs, &doomed, &target, options)?;

    target.forget_writes();
    let deletion = target.retry(|target| check(target, &needs, mode, options))?;
    let shared = plan_shared(&needs, &mut target, options)?;

    println!("Going to {}", intent(mode, &doomed, &target, options));
    if mode == Mode::Replace {
        println!("To delete: {doomed}");
    }
    println!("To write: {}", needs.keys);
    if let Some(pin) = repeatable_moment(version, options) {
        println!("To repeat exactly this restore later, name its moment: {pin}");
    }

    begin(&mut target, mode, locks, options)?;
    target.forget_evictions();
    let mut run = Run { options, deletion, locks, source, version, only_part, needs, shared, marker, target };
    run.repeat().inspect_err(|error| advise(error, locks))
}

/// This destroys nothing and can be repeated at any time, so it needs neither a marker nor a lock.
fn add_missing(target: &mut Target, options: &Options) -> Result<(), RestoreError> {
    let source = Source::open(options)?;
    if options.dry_run {
        source.print_plan(options)?;
        println!("Would add only the keys that the target lacks");
        return Ok(());
    }

    let (needs, only_part) = survey(&source, target, options)?;
    target.forget_writes();
    target.retry(|target| check(target, &needs, Mode::Fill, options))?;
    println!("To add unless they exist: {}", needs.keys);

    target.forget_evictions();
    let mut loader = Loader::new(target, &needs, options, None);
    match only_part {
        Some(mut part) => loader.load(&mut part)?,
        None => source.read(options, &mut |mut part| Ok(loader.load(&mut part)?))?,
    }
    let (keys, expired) = loader.finish();
    let lagging = target.await_replicas()?;
    target.check_evictions()?;

    let existing = target.existing_keys();
    println!("Added {}, and left {existing} as they were.", counted(keys.total().saturating_sub(existing), "key"));
    report_expired(expired);
    warn_of_lagging(lagging);
    Ok(())
}

fn warn_of_lagging(replicas: usize) {
    if replicas > 0 {
        eprintln!(
            "Warning: the data has not reached {} yet. A failover now would lose some of it.",
            counted(replicas as u64, "replica")
        );
    }
}

/// The keys that the restore would delete.
fn count_doomed(target: &mut Target, options: &Options) -> Result<KeyCounts, LiveError> {
    if options.replace { contents::count(target, options.pattern()) } else { Ok(KeyCounts::default()) }
}

fn print_plan(source: &Source, mode: Mode, target: &mut Target, options: &Options) -> Result<(), RestoreError> {
    let doomed = count_doomed(target, options)?;
    source.print_plan(options)?;
    println!("Would {}", intent(mode, &doomed, target, options));
    if mode == Mode::Replace {
        println!("To delete: {doomed}");
    }

    // The plan shows how to settle this doubt, so it is no reason to fail.
    if let Err(doubt) = doubts::check_archived(source, &doomed, target, options) {
        eprintln!("Warning: the restore would be refused: {doubt}");
    }
    doubts::implied_database(None, &doomed, options).map(drop)
}

/// The option that names the moment, if there is one.
fn repeatable_moment(version: Version, options: &Options) -> Option<Pin> {
    match version {
        Version::Moment(pin @ (Pin::Time(_) | Pin::Before(_))) => Some(pin),
        Version::Moment(Pin::Cut(_)) | Version::Bytes(_) => options.to.map(|to| Pin::Time(to.unix_ms)),
    }
}

/// Locks the target, and makes the last check. If either fails, the target is as it was.
fn begin(target: &mut Target, mode: Mode, locks: bool, options: &Options) -> Result<(), LiveError> {
    let was_locked = lock::is_found(target);
    let mut outcome = if locks { lock::take(target) } else { Ok(()) };
    if outcome.is_ok() && mode == Mode::Fill {
        // Clients may have written while the source was read.
        outcome = contents::require_none(target, options.pattern());
    }

    if outcome.is_err() && locks && !was_locked {
        target.forget_writes();
        // The server that has refused the lock refuses this too, and then the others must be open.
        let is_open = lock::lift(target).is_ok() || target.refresh().is_ok_and(|()| !lock::is_found(target));
        if !is_open {
            eprintln!(
                "The data is unchanged, but the target may be locked. Open it with CONFIG SET migration-lock no."
            );
        }
    }
    outcome
}

/// Takes the last steps of a run that was interrupted after it had written all data.
fn release(target: &mut Target, marker: &Marker, options: &Options) -> Result<(), RestoreError> {
    if options.dry_run {
        println!("Would only unlock the target, since an interrupted run of this command has written all data");
        return Ok(());
    }

    lock::lift(target)?;
    marker.remove(target)?;
    target.await_replicas()?;
    println!("Restored all keys in the interrupted run of this command. The target is unlocked now.");
    if options.with_shared {
        eprintln!("Warning: that run has not changed its own user, {}", target.user());
    }
    Ok(())
}

fn advise(error: &RestoreError, locks: bool) {
    let advice = if matches!(error, RestoreError::Live(error) if error.is_lack_of_memory()) {
        "Raise its maxmemory with CONFIG SET maxmemory SIZE and run the same command again, \
         or restore fewer keys with --keys"
    } else if matches!(error, RestoreError::Live(LiveError::Flushed(_))) {
        "Stop whatever has flushed it, and run the command again with --replace"
    } else {
        "Run the same command again"
    };
    eprintln!("The target may hold a part of the data. {advice}.");
    if locks && !matches!(error, RestoreError::Live(LiveError::Unlocked(_))) {
        eprintln!("It refuses applications until then. To give the restore up, run CONFIG SET migration-lock no.");
    }
}

fn connect(options: &Options) -> Result<Target, RestoreError> {
    let (uri, patience) =
        ((!options.into_group).then_some(options.into.as_str()), Duration::from_secs(options.timeout));
    let discovery = options.access.discovery(uri, &options.sentinels, Role::Admin, DISCOVERY_WAIT.min(patience));
    let discovery = discovery.map_err(|error| RestoreError::Usage(error.into()))?;
    if let Some(uri) = uri {
        check_uri(uri).map_err(|why| RestoreError::Usage(why.into()))?;
    }

    let mut target = Target::open(discovery, options.slots.clone(), patience)?;
    if let Some(databases) = &options.db {
        target.confine(databases.clone());
    }
    Ok(target)
}

fn check_uri(uri: &str) -> Result<(), &'static str> {
    let mut target = client::uri::Target::default();
    if target.apply_uri(uri).is_ok() && target.db > 0 {
        return Err("the URI names a database, but each key returns to the one that it was in");
    }
    // `redis://$UNSET` must not mean the default address.
    let after_scheme = uri.split_once("://").map_or("", |(_, rest)| rest);
    let address = after_scheme.rsplit('@').next().unwrap_or_default();
    if address.is_empty() || address.starts_with([':', '/', '?']) {
        Err("the URI of the target names no host")
    } else {
        Ok(())
    }
}

/// What is about to be done to the target, in words.
fn intent(mode: Mode, doomed: &KeyCounts, target: &Target, options: &Options) -> String {
    let primaries = target.primaries();
    let mut place = primaries.iter().map(|primary| primary.address.bracketed()).collect::<Vec<_>>().join(", ");
    if let Some(slots) = &options.slots {
        place += &format!(" (only the slots {slots})");
    }
    if let Some(databases) = options.some_databases() {
        place += &format!(" (only the databases {databases})");
    }

    match mode {
        Mode::Fill => format!("write to {place}"),
        Mode::Repeat => format!("repeat the unfinished restore to {place}"),
        Mode::Replace if options.keys.is_some() => format!("delete the keys that match on {place}, and write there"),
        Mode::Replace if options.pattern().is_some() => format!("delete the keys on {place}, and write there"),
        Mode::Replace => {
            format!("delete {} and all functions on {place}, and write there", counted(doomed.total(), "key"))
        }
    }
}

/// Reads the whole source, and checks that the user may write its keys. Returns what the data needs of the target, and
/// the data itself if the source has only one shard.
fn survey(
    source: &Source,
    target: &mut Target,
    options: &Options,
) -> Result<(DataNeeds, Option<LoadedPart>), RestoreError> {
    let (mut needs, mut only_part, mut parts) = (DataNeeds::new(target.retry(lengths::stream_bytes_max)?), None, 0);
    target.retry(|target| rights::require(target, "restore", &[b"", b"0", b""]))?;
    let limit_on_keys = target.retry(rights::limit_on_keys)?;
    let has_all_keys = limit_on_keys.is_none();
    if let Some(refusal) = limit_on_keys.filter(|_| options.replace && options.pattern().is_none()) {
        // `FLUSHALL` would delete keys that the user may not touch.
        return Err(refusal.into());
    }
    source.read(options, &mut |part| {
        needs.add(&part, options.resume_ttl)?;
        if !has_all_keys {
            target.retry(|target| rights::check_source_keys(target, &part))?;
        }
        parts += 1;
        only_part = (parts == 1).then_some(part);
        Ok(())
    })?;
    needs.extras.compile()?;
    require_keys_for_slots(source, &needs, target, options)?;
    if needs.keys.total() == 0 {
        warn_of_no_keys(options);
    }
    Ok((needs, only_part))
}

/// Refuses `--slots` that the source probably does not cover, since `--replace` would only delete there.
fn require_keys_for_slots(
    source: &Source,
    needs: &DataNeeds,
    target: &Target,
    options: &Options,
) -> Result<(), RestoreError> {
    let (Some(chosen), None) = (&options.slots, &options.keys) else { return Ok(()) };
    let mut parts = vec![chosen.set().clone()];

    // A single file does not say which shard it is from, so each shard of the target must find keys in it.
    if let Source::Files(_) = source {
        let views = target.layout().primaries().iter().filter_map(|primary| primary.report.cluster.as_ref());
        parts.extend(views.map(|view| chosen.among(&view.myself.slots)));
    }

    match parts.iter().find(|part| !part.is_empty() && !part.iter().any(|slot| needs.slots.contains(slot))) {
        Some(part) => Err(RestoreError::EmptySlots(client::health::slot_ranges(part))),
        None => Ok(()),
    }
}

/// Checks the formats, rights and limits that the restore needs. Returns how it deletes, if it does.
fn check<'a>(
    target: &mut Target,
    needs: &DataNeeds,
    mode: Mode,
    options: &'a Options,
) -> Result<Option<Deletion<'a>>, LiveError> {
    needs.check(target)?;
    let pattern = options.pattern();
    let deletion = if mode == Mode::Replace { Some(rights::choose_deletion(target, pattern)?) } else { None };
    rights::check_commands(target, &needs.commands, deletion)?;
    if pattern.is_none() {
        // Both probes have a wrong argument, so they change nothing.
        let has_functions = |primary: &Primary| primary.report.count("number_of_libraries") > 0;
        if !needs.extras.libraries().is_empty() {
            rights::require(target, "function|restore", &[b""])?;
        } else if deletion.is_some() && target.layout().primaries().iter().any(has_functions) {
            rights::require(target, "function|flush", &[b"x"])?;
        }
    }
    if options.slots.is_some() && !needs.extras.libraries().is_empty() && !without_functions(target).is_empty() {
        rights::require(target, "function|restore", &[b""])?;
    }
    if deletion.is_some() {
        if let Some(pattern) = pattern
            && rights::limit_on_keys(target)?.is_some()
        {
            rights::check_doomed_keys(target, pattern)?;
        }
        needs.weights.check(target, pattern)?;
    }
    needs.longest.check(target)?;
    Ok(deletion)
}

fn plan_shared(needs: &DataNeeds, target: &mut Target, options: &Options) -> Result<SharedChanges, LiveError> {
    let Some(what) = needs.extras.shared_in_words() else { return Ok(SharedChanges::default()) };
    target.retry(|target| sharing::check_owners(&needs.extras, &needs.keys, target, options))?;
    if !options.with_shared {
        println!("Leaving out {what}: the target keeps its own. --with-shared would bring them back");
        return Ok(SharedChanges::default());
    }
    let group = client::KnownGroup::from_env(Role::Admin).unwrap_or_default();
    let has_admin_folder = options.into_group || client::access::is_in_group(Some(&options.into), group.as_ref());
    let shared = target.retry(|target| SharedChanges::plan(&needs.extras, target, has_admin_folder))?;
    println!("Bringing back {what}");
    Ok(shared)
}

fn libraries(primary: &Primary) -> u64 {
    primary.report.count("number_of_libraries")
}

/// The owners of the chosen slots that have no functions, and that will not get any from another shard.
fn without_functions(target: &Target) -> Vec<Primary> {
    let all = target.layout().primaries();
    let slots = |primary: &Primary| primary.report.cluster.as_ref().map_or(SLOTS, |view| view.myself.slots.len());
    let is_shard_unseen = all.iter().map(slots).sum::<usize>() < SLOTS;

    // Shared functions would spread from the restored shard, and replace newer ones.
    let are_shared = all.iter().any(|primary| primary.report.server.sharing.replicates_functions() == Some(true));
    if are_shared && (is_shard_unseen || all.iter().any(|primary| libraries(primary) > 0)) {
        return Vec::new();
    }
    target.primaries().into_iter().filter(|primary| libraries(primary) == 0).collect()
}

/// The source may lack functions that the other shards have got since.
fn warn_of_missing_functions(target: &Target) {
    let most = target.layout().primaries().iter().map(libraries).max().unwrap_or(0);
    for primary in target.primaries().iter().filter(|primary| libraries(primary) < most) {
        eprintln!("Warning: {} lacks functions that other shards have. Load them with FUNCTION LOAD", primary.address);
    }
}

/// A restore that has passed all checks.
struct Run<'a> {
    options: &'a Options,
    /// `None` without `--replace`.
    deletion: Option<Deletion<'a>>,
    /// Whether the target is locked against applications.
    locks: bool,
    source: Source,
    version: Version,
    only_part: Option<LoadedPart>,
    needs: DataNeeds,
    shared: SharedChanges,
    marker: Marker,
    target: Target,
}

/// The outcome of an attempt that has written all data.
struct Written {
    keys: KeyCounts,
    /// How many keys have expired since their moment.
    expired: u64,
    /// How many replicas lack some of the data.
    lagging: usize,
    has_marker: bool,
}

impl Run<'_> {
    fn repeat(&mut self) -> Result<(), RestoreError> {
        let mut outcome = self.write();
        for _ in 1..ATTEMPTS_MAX {
            let Err(RestoreError::Live(lost @ LiveError::LostWrites(_))) = &outcome else { break };
            eprintln!("Beginning again: {lost}");
            self.target.forget_writes();
            outcome = self.lock_again().and_then(|()| self.write());
        }

        // Applications may write from here on, so no failure begins the restore again.
        Ok(self.finish(outcome?)?)
    }

    /// A server that has lost its data has lost the lock too.
    fn lock_again(&mut self) -> Result<(), RestoreError> {
        if self.locks {
            lock::take(&mut self.target)?;
        }
        Ok(())
    }

    fn unfinished(&self) -> Unfinished {
        let to_ms = self.options.to.filter(|to| to.ago_ms.is_some()).map(|to| to.unix_ms);
        Unfinished { version: self.version, replaces: self.deletion.is_some(), to_ms, is_written: false }
    }

    /// Places the marker, and deletes what is to be replaced. Returns whether the target has the marker.
    fn prepare(&mut self) -> Result<bool, LiveError> {
        let restore = self.unfinished();
        let Self { options, target, marker, .. } = self;
        if let Some(deletion) = self.deletion {
            let is_placed = match marker.place(target, restore) {
                // A target that is full takes the marker only after the deletion.
                Err(error) if error.is_lack_of_memory() => false,
                outcome => outcome?,
            };
            contents::delete(target, deletion, is_placed.then_some((&*marker, restore)))?;
            if options.pattern().is_none() {
                // A full cache evicts for the marker, and those keys were to be deleted anyway.
                target.retry(Target::refresh)?;
                target.forget_evictions();
            }
        }
        marker.place(target, restore)
    }

    /// One attempt to give the primaries and their replicas all data.
    fn write(&mut self) -> Result<Written, RestoreError> {
        let has_marker = self.prepare()?;
        if !has_marker {
            eprintln!(
                "Warning: the user may not set rekindle-restore:unfinished:*, so another run cannot tell that this one is unfinished"
            );
        }
        self.write_functions()?;
        let renewal = if has_marker { Some(MarkerRenewal::new(&self.marker, self.unfinished())) } else { None };
        let (options, target) = (self.options, &mut self.target);
        let mut loader = Loader::new(target, &self.needs, options, renewal);
        match &mut self.only_part {
            Some(part) => loader.load(part)?,
            None => self.source.read(options, &mut |mut part| Ok(loader.load(&mut part)?))?,
        }
        let (keys, expired) = loader.finish();
        self.shared.apply(target)?;
        // The marker may be on another shard than the last keys, so it goes only when those are safe.
        let lagging = target.await_replicas()?;
        target.check_evictions()?;
        if has_marker {
            self.marker.require(&mut self.target)?;
        }
        if self.locks {
            lock::require(&self.target)?;
        }
        Ok(Written { keys, expired, lagging, has_marker })
    }

    /// Opens the target to applications.
    fn finish(&mut self, Written { keys, expired, lagging, has_marker }: Written) -> Result<(), LiveError> {
        if self.locks {
            // The shards open one after another. A later run must not write to those that are open.
            let written = Unfinished { is_written: true, ..self.unfinished() };
            match self.marker.place(&mut self.target, written) {
                // The last key may have filled the target, which is no reason to keep it locked.
                Err(error) if error.is_lack_of_memory() => {}
                outcome => _ = outcome?,
            }
            lock::lift(&mut self.target)?;
        }
        if has_marker {
            self.marker.remove(&mut self.target)?;
        }
        if lagging == 0 {
            self.target.await_replicas()?;
        }

        self.shared.apply_own_user(&mut self.target)?;
        println!("Written: {keys}");
        println!("Restored {}.", counted(keys.total(), "key"));
        report_expired(expired);
        if self.options.slots.is_some() {
            warn_of_missing_functions(&self.target);
        }
        warn_of_lagging(lagging);
        Ok(())
    }

    /// Gives the functions to the shards of `--slots` that have none, as after a loss.
    fn supply_functions(&mut self, payload: &[u8]) -> Result<(), LiveError> {
        self.target.retry(|target| {
            for primary in without_functions(target) {
                target.change(&primary.address, "function|restore", &[payload, b"REPLACE"])?;
            }
            target.refresh()
        })
    }

    /// Each primary of a cluster needs its own copy.
    fn write_functions(&mut self) -> Result<(), LiveError> {
        let libraries = self.needs.extras.libraries();
        let payload = persist::payload::encode_functions(&libraries).expect("a vector takes all bytes");
        if self.options.pattern().is_some() {
            return if libraries.is_empty() { Ok(()) } else { self.supply_functions(&payload) };
        }

        let replaces = self.deletion.is_some();
        let policy = if replaces { "FLUSH" } else { "REPLACE" };
        self.target.retry(|target| {
            for primary in target.layout().primaries().to_vec() {
                // A service may forbid `FUNCTION`, so it is not sent without need.
                if !libraries.is_empty() {
                    target.change(&primary.address, "function|restore", &[&payload, policy.as_bytes()])?;
                } else if replaces && primary.report.count("number_of_libraries") > 0 {
                    target.change(&primary.address, "function|flush", &[])?;
                }
            }
            Ok(())
        })
    }
}
