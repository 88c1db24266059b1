//! `migrate --by-copy`: moves the data key by key, with commands that managed services allow.
//!
//! ```text
//!   check ─► copy all keys ─► copy those that notifications name ─► the writers stop ─► compare and repair, until nothing differs
//! ```
//!
//! Only the last step proves anything. So a key that changes while it is copied, a lost notification and an interruption cost time, but no data.
//!
//! `into_group.rs` takes the same steps, but learns of all changes from the replication stream, and stops the writers itself.

mod capacity;
mod events;
#[cfg(any(test, feature = "fuzz"))]
mod fuzz;
pub mod into_group;
mod keys;
mod marker;
mod other_writers;
mod retirement;
mod settings;
mod store;
mod stream;

#[cfg(any(test, feature = "fuzz"))]
pub use fuzz::fuzz_copy;

use super::checks::{KNOWN_TYPES, release, search_indexes, version};
use super::node::Node;
use super::{Halt, Options, progress_bar, say};
use crate::init::app_folder::url_file;
use client::topology::Product;
use events::Events;
use indicatif::ProgressBar;
use keys::Pair;
use marker::Marker;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use store::Store;

/// One pass repairs and the next finds nothing. The others are for keys and fields that expire meanwhile.
const PASSES_MAX: usize = 4;
const FOLLOW_POLL: Duration = Duration::from_millis(100);
/// How often a log gets a line in place of the bar.
const REPORT_PERIOD: Duration = Duration::from_secs(10);

/// What a pass over all keys does after each page.
type BetweenPages<'a> = &'a dyn Fn(&mut Pair) -> Result<(), Halt>;

struct Progress {
    what: &'static str,
    bar: ProgressBar,
    reported_at: Instant,
}

impl Progress {
    fn new(what: &'static str, keys: u64) -> Self {
        let bar = progress_bar(&format!("{what} {{wide_bar}} {{pos}}/{{len}} keys {{eta}}"), keys);
        Self { what, bar, reported_at: Instant::now() }
    }

    fn add(&mut self, keys: u64) {
        self.bar.inc(keys);
        if self.bar.is_hidden() && self.reported_at.elapsed() > REPORT_PERIOD {
            say(&format!("{}: {} of about {} keys.", self.what, self.bar.position(), self.bar.length().unwrap_or(0)));
            self.reported_at = Instant::now();
        }
    }
}

/// `folder` is the admin folder, if the target is its group.
pub fn run(options: &Options, from: &Node, to: &Node, folder: Option<&client::AdminFolder>) -> Result<(), Halt> {
    let timeout = Duration::from_secs(options.timeout);
    let open = || Pair::open(from, to, timeout);
    let mut pair = open()?;
    let (old, new) = (release(pair.from.report()), release(pair.to.report()));
    say(&format!("From {from} ({old}) to {to} ({new}), key by key."));
    let mut marker = check_all(&mut pair, from, options, folder.is_some())?;
    if options.check {
        return Ok(());
    }
    let events = Events::subscribe(&pair.from);
    pair = other_writers::begin(&mut marker, from, to, timeout)?;
    if folder.is_some() {
        settings::carry_over(&mut pair.from, &mut pair.to)?;
    }
    pair.copy_functions()?;
    copy_all(&mut pair, &marker, &|pair| copy_changed(pair, &events))?;
    if options.no_switch {
        say(&format!(
            "To do: Stop the writers of {from}, and run the tool again with --yes. Keep clients off {to} until then."
        ));
        return Ok(());
    }
    if !options.yes {
        follow(&mut pair, &events, from)?;
    }
    pair.copy_postponed()?;
    for _ in 0..PASSES_MAX {
        // A failover, a moved slot or a new database may have hidden keys from the pass.
        let mut pair = open()?;
        marker.require_intact(&pair.from)?;
        other_writers::refuse(&mut pair.to)?;
        pair.copy_functions()?;
        let (keys, repaired) = verify(&mut pair, &events, &|_| Ok(()))?;
        let mut after = open()?;
        other_writers::refuse(&mut after.to)?;
        if repaired > 0 {
            say(&format!("Repaired: {repaired} keys differed, so all are compared again."));
        } else if after.from.covers_as(&pair.from) && after.to.covers_as(&pair.to) {
            other_writers::end(&mut pair.to)?;
            say(&format!("Verified: no key differs. Keys compared: {keys}."));
            let to = folder.map_or(to.to_string(), |folder| format!("the URL in {}", url_file(folder).display()));
            say(&format!(
                "To do: Point all clients at {to}. {from} does not follow it, and later writes there are not copied."
            ));
            return Ok(());
        }
    }
    Err(Halt::Refused(format!(
        "keys still differ after {PASSES_MAX} passes, so clients write to {from} or {to}, or {to} evicts keys. Stop that, and run the tool again"
    )))
}

/// Makes all checks, and changes nothing. Returns how far an earlier run has come.
fn check_all(pair: &mut Pair, from: &Node, options: &Options, is_into_group: bool) -> Result<Marker, Halt> {
    let marker = check(pair, from)?;
    capacity::check_rights(pair, marker.is_resumed)?;
    other_writers::refuse(&mut pair.to)?;
    compare_settings(pair, is_into_group)?;

    let lack = capacity::lack_of_memory(&pair.from, &pair.to);
    if options.check {
        check_types(&mut pair.from)?;
        capacity::check_payloads(pair)?;
    }
    match lack {
        Some(lack) if options.check => {
            return Err(Halt::Refused(format!("{lack}. TO would evict keys or refuse them")));
        }
        // Products need different amounts for the same data, and a copy that does not fit loses nothing.
        Some(lack) => say(&format!("Warning: {lack}. The copy fails if TO evicts keys or refuses them.")),
        None => say("Checked: nothing stands in the way."),
    }
    Ok(marker)
}

/// Checks the servers themselves. Returns how far an earlier run has come.
fn check(pair: &mut Pair, from: &Node) -> Result<Marker, Halt> {
    if pair.from.shares_a_server_with(&pair.to) {
        return Err(Halt::Refused("FROM and TO are the same server".into()));
    }
    for report in [pair.from.report(), pair.to.report()] {
        if report.product().0 != Product::Rekindle && version(report) < [7, 0] {
            return Err(Halt::Refused(format!(
                "{} is older than 7.0, and cannot tell when a key expires",
                release(report)
            )));
        }
    }
    let marker = Marker::read(&mut pair.to, from)?;
    marker.require_intact(&pair.from)?;
    for db in pair.from.databases() {
        pair.to.require_database(db)?;
    }
    for shard in &mut pair.from.shards {
        let modules = shard.try_call("info", &[b"modules"])?.map(|reply| client::Info::of(&reply));
        if let Some(obstacle) = modules.ok().as_ref().and_then(search_indexes) {
            return Err(Halt::Refused(obstacle));
        }
    }
    if pair.from.report().info.get("number_of_libraries").is_empty() {
        say("Note: FROM does not tell whether it has functions, so none are copied.");
    }
    Ok(marker)
}

fn compare_settings(pair: &mut Pair, is_into_group: bool) -> Result<(), Halt> {
    for field in ["maxmemory", "maxmemory_policy"] {
        let (old, new) = (pair.from.report().info.get(field), pair.to.report().info.get(field));
        if old != new {
            say(&format!("Note: {} is \"{old:.40}\" on FROM and \"{new:.40}\" on TO.", field.replace('_', "-")));
        }
    }

    let changes = if is_into_group { settings::Changes::find(&mut pair.from, &mut pair.to)? } else { None };
    if let Some(changes) = changes {
        changes.announce();
        say("Note: Users are neither copied nor compared.");
    } else {
        settings::name_differences(&mut pair.from, &mut pair.to)?;
        say("Note: Users and other settings are neither copied nor compared.");
    }
    Ok(())
}

/// A copy stops at the first such key anyway, so only `--check` spends a pass on this.
fn check_types(from: &mut Store) -> Result<(), Halt> {
    for shard in &mut from.shards {
        let types = shard.with(|side| side.count_types(&|_| {}))?;
        if let Some((kind, count)) = types.iter().find(|(kind, _)| !KNOWN_TYPES.contains(&kind.as_str())) {
            return Err(Halt::Refused(format!(
                "keys of the type {kind:.40} cannot move, and {} has {count}",
                shard.node
            )));
        }
        if let Some(obstacle) = shard.with(super::newer_types::expiring_members)? {
            return Err(Halt::Refused(obstacle));
        }
    }
    Ok(())
}

fn copy_all(pair: &mut Pair, marker: &Marker, between_pages: BetweenPages) -> Result<(), Halt> {
    let (mut progress, mut copied) = (Progress::new("Copying", pair.from.keys()), 0);
    if marker.is_resumed {
        let present = pair.to.keys().saturating_sub(1);
        say(&format!("Resuming: TO has {present} keys from an earlier run."));
        progress.add(present);
    }
    for (shard, db) in pair.from.parts() {
        let part = format!("{}:{db}", pair.from.shards[shard].run_id());
        let mut cursor = marker.cursor(&part);
        while let Some(current) = cursor {
            let keys;
            (keys, cursor) = pair.from.scan(shard, db, &current)?;
            pair.copy(db, &keys)?;
            Marker::note(&mut pair.to, &part, cursor.as_deref())?;
            between_pages(pair)?;
            progress.add(keys.len() as u64);
            copied += keys.len();
        }
    }
    drop(progress);
    say(&format!("Copied: {copied} keys."));
    Ok(())
}

fn copy_changed(pair: &mut Pair, events: &Events) -> Result<(), Halt> {
    for (db, keys) in events.take() {
        pair.copy_changed(db, keys)?;
    }
    Ok(())
}

/// Copies the keys that change, until the user says that the writers have stopped.
fn follow(pair: &mut Pair, events: &Events, from: &Node) -> Result<(), Halt> {
    say(if events.has_heard() {
        "Following: keys that change are copied again. Big ones wait until the writers have stopped."
    } else {
        "Following: no keyspace notification has come yet. With notify-keyspace-events EA on FROM, the last pass has less to repair."
    });
    say(&format!("Stop all writers of {from}, and then type yes for the last pass."));
    await_yes(pair, events)
}

/// Copies the keys that change, until the user types yes.
fn await_yes(pair: &mut Pair, events: &Events) -> Result<(), Halt> {
    let (sender, answers) = mpsc::channel();
    std::thread::spawn(move || sender.send(std::io::stdin().lines().next()));
    loop {
        match answers.recv_timeout(FOLLOW_POLL) {
            Ok(Some(Ok(line))) if line.trim() == "yes" => return copy_changed(pair, events),
            Ok(_) | Err(RecvTimeoutError::Disconnected) => {
                return Err(Halt::Refused("the copy is not verified. Run the tool again to resume".into()));
            }
            Err(RecvTimeoutError::Timeout) => {
                copy_changed(pair, events)?;
                // A server may close idle connections.
                pair.from.ping()?;
                pair.to.ping()?;
            }
        }
    }
}

/// Compares all keys, and copies those that differ. Returns how many there are, and how many have differed.
fn verify(pair: &mut Pair, events: &Events, between_pages: BetweenPages) -> Result<(u64, u64), Halt> {
    let (mut progress, mut compared, mut repaired) =
        (Progress::new("Verifying", pair.from.keys() + pair.to.keys()), 0, 0);
    for is_source in [true, false] {
        for (shard, db) in if is_source { pair.from.parts() } else { pair.to.parts() } {
            let mut cursor = Some(b"0".to_vec());
            while let Some(current) = cursor {
                let mut keys;
                (keys, cursor) = if is_source { &mut pair.from } else { &mut pair.to }.scan(shard, db, &current)?;
                progress.add(keys.len() as u64);
                if !is_source {
                    keys = pair.missing_in_source(db, keys)?;
                }
                compared += keys.len() as u64;
                repaired += pair.repair(db, keys)?;
                between_pages(pair)?;
            }
        }
    }
    // These may have been written after the pass had come by.
    for (db, keys) in events.take() {
        repaired += pair.repair(db, keys)?;
    }
    Ok((compared, repaired))
}
