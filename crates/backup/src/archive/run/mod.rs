//! `rekindle archive run`: the threads around the archiver's core.
//!
//! ```text
//!   source.rs ── which servers ──► link.rs ── stream ──┐                ┌─► spool.rs ─► storing.rs ─► the store
//!                                  sampler.rs ─ offsets ┴─► hub.rs: core ┘                  ▲
//!                                  base.rs ── snapshots ──► staging.rs ─────────────────────┘
//! ```
//!
//! `owner.rs` admits the source at the start, and `noting.rs` tells later runs and other archivers of it. Each shard has a link and a sampler. No thread holds the core while it waits for a server or the store.

mod base;
mod clock;
mod hub;
mod keep;
mod link;
mod noting;
mod owner;
mod sampler;
mod source;
mod spool;
mod staging;
mod storing;

use super::Place;
use super::error::ArchiveError;
use super::rebuild::is_command;
use super::store::Destination;
use super::words::{count, parse_duration, time};
use ::base::rights::Role;
use archive::catalog::Catalog;
use archive::error::StoreError;
use archive::note::Notes;
use archive::upkeep::{NoteWriter, Policy};
use archive::{Archiver, Settings};
use client::KnownGroup;
use client::access::{GroupAccess, is_in_group, is_like_address};
use hub::{Complaint, Hub, say};
use keep::Keep;
use owner::{Admitted, Start};
use signal_hook::consts::{SIGINT, SIGTERM};
use spool::Spool;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const TICK: Duration = Duration::from_millis(50);
const SEGMENT_MS: i64 = 1000;
const UPLOADERS: usize = 8;
/// After a signal the links stay until the writes from before it have arrived, but no longer than this.
const LAST_WRITES_MS: i64 = 3000;
/// Then the store gets this long. Docker kills a process after ten seconds.
const LAST_UPLOADS: Duration = Duration::from_secs(6);
const SPOOL_BYTES_MIN: u64 = 1 << 20;

#[derive(clap::Args, Debug)]
// Changing an argument moves it to the end, so both are named to keep their order.
#[command(mut_arg("node", |arg| arg.value_name("SOURCE")), mut_arg("dest", |arg| arg))]
pub struct Options {
    #[command(flatten)]
    source: GroupAccess,
    #[command(flatten)]
    place: Place,
    /// How long moments stay restorable. The last one always does. The default is the period that the archive has had so
    /// far, and 7d for a new archive.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    keep: Option<i64>,
    /// Take a new base at least this often, if there were writes.
    #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = parse_duration)]
    base_every: i64,
    /// How often small objects are merged, and old ones are deleted.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_duration)]
    merge_every: i64,
    /// The directory in which objects wait for the store. The default is a private directory in TMPDIR.
    #[arg(long, value_name = "DIR")]
    spool: Option<PathBuf>,
    /// The most that waits there. Beyond it the archive may get a gap.
    #[arg(long, value_name = "SIZE", default_value = "1gb", value_parser = parse_size)]
    spool_size: u64,
    /// Hand the archive to the source, although it belongs to another group. Retention deletes the earlier data in time.
    #[arg(long)]
    accept_new_history: bool,
}

impl Options {
    /// The archive's options. With `REKINDLE_GROUP` a single argument is the archive, unless it names the group.
    pub(super) fn place(&mut self) -> Result<&mut Place, String> {
        if let (Some(single), None) = (&self.source.node, &self.place.given)
            && !is_in_group(Some(single), KnownGroup::from_env(Role::Archiver)?.as_ref())
        {
            // Another server must not be stored in the group's archive, nor the group in a folder that is named like a server.
            if is_like_address(single) || (single.contains("://") && !single.starts_with("s3://")) {
                return Err("SOURCE is not in the group of REKINDLE_GROUP, so name its archive too".into());
            }
            self.place.given = self.source.node.take();
        }
        Ok(&mut self.place)
    }
}

fn parse_size(text: &str) -> Result<u64, &'static str> {
    let bytes = options::values::parse_bytes(text.as_bytes()).and_then(|bytes| u64::try_from(bytes).ok());
    bytes.filter(|bytes| *bytes >= SPOOL_BYTES_MIN).ok_or("expected a size of at least 1mb")
}

/// Takes passwords out of the list of processes. This works only before the first thread starts.
fn hide_passwords(args: &[String]) {
    let has_password = |arg: &String| {
        arg.contains('@') || ["-a", "--pass", "--sentinel-pass"].iter().any(|flag| arg.starts_with(flag))
    };
    if args.iter().any(has_password) {
        if sys::title::prepare() {
            sys::title::set("rekindle archive run");
        } else {
            say(format_args!("The list of processes shows the password. Give it in REDISCLI_AUTH instead"));
        }
    }
}

/// Lists the store, and waits while it is away or full. A refusal is most likely a mistake in the command, so that ends the start.
fn first_listing(
    store: &dyn Destination,
    is_stopped: &dyn Fn() -> bool,
) -> Result<Option<(Catalog, Notes)>, StoreError> {
    let mut complaint = Complaint::default();
    while !is_stopped() {
        let read = || Ok((Catalog::new(store.list()?), Notes::load(store)?));
        match read().and_then(|found| store.probe().map(|()| found)) {
            Ok(found) => return Ok(Some(found)),
            Err(error @ (StoreError::Denied(_) | StoreError::Absent(_))) => return Err(error),
            // Retention may make room.
            Err(StoreError::Full(_)) => return read().map(Some),
            Err(error @ StoreError::Failed(_)) => complaint.raise(format!("Waiting to start: {error}")),
        }
        std::thread::sleep(Duration::from_millis(500));
    }
    Ok(None)
}

pub fn run(options: &Options, args: &[String]) -> Result<(), ArchiveError> {
    hide_passwords(args);
    // Huge pages would round each thread's small buffers up to megabytes.
    let _ = sys::huge_pages::forbid();
    // An archiver that has lost a thread must not look healthy.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(101);
    }));
    let signalled = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register_conditional_default(signal, signalled.clone()).map_err(ArchiveError::System)?;
        signal_hook::flag::register(signal, signalled.clone()).map_err(ArchiveError::System)?;
    }
    let is_stopped = || signalled.load(Ordering::Relaxed);
    let discovery = options.source.discovery_as(Role::Archiver).map_err(|error| ArchiveError::Usage(error.into()))?;
    let mut store = options.place.store.open(&options.place.dest, true)?;
    let mut spool = Spool::open(options.spool.as_deref(), &store.identity())?;
    store.stage_in(spool.path());
    store.stop_on(signalled.clone());
    let Some((listed, notes)) = first_listing(&*store, &is_stopped)? else { return Ok(()) };
    let (left, catalog) = spool.recover(&listed, options.accept_new_history)?;
    for name in &notes.damaged {
        say(format_args!("Warning: {name} cannot be read. Retention pauses until it is deleted"));
    }
    let start = Start {
        discovery,
        dest: &options.place.dest,
        catalog: &catalog,
        notes: &notes,
        store: &*store,
        spool: &spool,
        accepts_new_history: options.accept_new_history,
    };
    let Some(Admitted { source, mut note, predecessors }) = start.admit(&is_stopped)? else { return Ok(()) };
    source.describe_in(&mut note);
    say(format_args!(
        "Archiving {} to {}, with the spool in {}",
        source.description(),
        store.identity(),
        spool.path().display()
    ));
    let keep = Keep::choose(options.keep, &notes, &catalog, clock::now().ms);
    clock::resume_from(&notes, &catalog);
    let newest_ms = catalog.entries().iter().map(|entry| entry.name.period().last_ms).max();
    if let Some(newest_ms) = newest_ms.filter(|newest_ms| *newest_ms > clock::now().ms + archive::SLACK_MS) {
        say(format_args!("Check the clock: the archive has data from {}, which is in the future", time(newest_ms)));
    }
    if !left.is_empty() {
        say(format_args!("Uploading {} that an earlier run has left in the spool", count(left.len(), "object")));
    }
    let spool_bytes = spool.bound(options.spool_size, left.iter().map(|(_, entry)| entry.bytes).sum());
    let settings = Settings {
        scope: source.scope(),
        spool_bytes,
        segment_ms: SEGMENT_MS,
        base_ms: options.base_every,
        is_command,
    };
    let own_runs = [&predecessors[..], &[note.run]].concat();
    let writer = NoteWriter::new(&note, &notes);
    let hub = Arc::new(Hub::new(Archiver::new(settings, clock::now(), &left), spool, store, note));
    for _ in 0..UPLOADERS {
        hub.spawn("rk-upload", storing::upload);
    }
    let policy = Policy { merge_ms: options.merge_every, keep_ms: keep.at_start_ms() };
    hub.spawn("rk-upkeep", move |hub| storing::keep_up(hub, policy, keep, &own_runs));
    hub.spawn("rk-note", move |hub| noting::keep_note(hub, policy, writer));
    hub.spawn("rk-source", move |hub| source.watch(hub, catalog));
    tick(&hub, &is_stopped)?;
    stop(&hub)
}

fn tick(hub: &Hub, is_stopped: &dyn Fn() -> bool) -> Result<(), ArchiveError> {
    let (mut signalled, mut cuts_at, mut complaint) = (None, Instant::now(), Complaint::default());
    loop {
        std::thread::sleep(TICK);
        let has_cuts = hub.with(|core, now| {
            core.handle_tick(now);
            // A jump of the clock has its own line in the log.
            core.has_timely_cuts() || !now.agrees_with_system
        });
        hub.check()?;
        if has_cuts == Some(true) || hub.scope() == archive::Scope::Server {
            cuts_at = Instant::now();
            complaint.clear("All slots are being archived");
        } else if cuts_at.elapsed() > Duration::from_secs(10) {
            complaint.raise("Some slots are not being archived, so the present cannot be restored".into());
        }
        if is_stopped() {
            let signalled = *signalled.get_or_insert_with(clock::now);
            if hub.with(|core, _| core.has_all_before(signalled.ms)) == Some(true) {
                return Ok(());
            } else if clock::now().steady_ms - signalled.steady_ms > LAST_WRITES_MS {
                say(format_args!("The source may have writes that have not arrived. The next start asks for them"));
                return Ok(());
            }
        }
    }
}

fn stop(hub: &Hub) -> Result<(), ArchiveError> {
    hub.stop();
    let deadline = Instant::now() + LAST_UPLOADS;
    loop {
        hub.check()?;
        let waiting = hub.with(|core, _| core.backlog().0).unwrap_or_default();
        // A base that is cut short aborts its upload.
        let is_done = !hub.has_bases() && hub.has_last_note.load(Ordering::Relaxed);
        if waiting == 0 && (is_done || Instant::now() >= deadline) {
            say(format_args!("Stopped. All that was received is in the store"));
            hub.close_spool();
            return Ok(());
        } else if Instant::now() >= deadline {
            return Err(ArchiveError::Unsent(waiting, hub.spool_path.clone()));
        }
        std::thread::sleep(TICK / 5);
    }
}
