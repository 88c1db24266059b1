//! A restore into a running server, group or cluster, through ordinary writes. Its replicas get the data as they get any other.
//!
//! ```text
//!   find the primaries ─► read the source ─► check the target ─► delete ─► write ─► wait for the replicas
//!                                                                  ▲                   │ a failover has lost writes
//!                                                                  └───────────────────┘
//! ```
//! Nothing is deleted before the whole source has proved readable. Several shards need not fit into memory together, so they are read twice.

mod batch;
pub(super) mod contents;
pub(super) mod error;
mod layout;
mod link;
mod loader;
pub(super) mod marker;
mod needs;
pub(super) mod position;
mod sharing;
mod target;

pub use error::LiveError;

use super::error::RestoreError;
use super::part::{Part, report_expired};
use super::source::{Source, Version};
use super::{Options, counted};
use loader::Loader;
use marker::Marker;
use needs::Needs;
use sharing::Shared;
use std::collections::BTreeMap;
use std::time::Duration;
use target::Target;

/// How often the restore begins before it gives up on a target that keeps losing writes.
const ATTEMPTS_MAX: usize = 5;
/// How long one node may take to say what it is.
const DISCOVERY_WAIT: Duration = Duration::from_secs(5);

pub fn restore(options: &Options) -> Result<(), RestoreError> {
    let mut source = Source::open(options)?;
    let (mut target, marker) = (connect(options)?, Marker::of(options));
    let unfinished = marker.read(&mut target)?;
    let mode = match unfinished {
        _ if options.replace => Mode::Replace,
        Some(_) => Mode::Repeat,
        None => Mode::Fill,
    };
    match (mode, unfinished) {
        (Mode::Repeat, Some(version)) if version == source.version()? => {}
        // The archive has grown since, and keys that were deleted meanwhile would stay behind.
        (Mode::Repeat, Some(Version::Moment(unix_ms))) => source = Source::archive_at(Some(unix_ms), options)?,
        (Mode::Repeat, _) => return Err(LiveError::SourceChanged.into()),
        (Mode::Fill, _) => contents::require_none(&mut target, options.keys.as_deref())?,
        (Mode::Replace, _) => {}
    }
    if options.dry_run {
        source.print_plan(options)?;
        println!("Would {}", intent(mode, &target, options));
        return Ok(());
    }
    let version = source.version()?;
    let (needs, only_part) = survey(&source, options)?;
    target.forget_writes();
    target.retry(|target| needs.check(target))?;
    let shared = plan_shared(&needs, &mut target, options)?;
    if mode == Mode::Fill {
        // Clients may have written while the source was read.
        contents::require_none(&mut target, options.keys.as_deref())?;
    }
    println!("Going to {}", intent(mode, &target, options));
    let has_marker = mode != Mode::Replace || unfinished.is_some();
    let evicted = evictions(&target);
    let mut run = Run { options, mode, source, version, only_part, needs, shared, marker, has_marker, evicted, target };
    run.repeat().inspect_err(|_| eprintln!("The target may hold a part of the data. Run the same command again."))
}

/// What happens to the data that the target has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// It has none that the restore covers.
    Fill,
    /// It is what an interrupted run has written, and is overwritten.
    Repeat,
    /// It is deleted.
    Replace,
}

fn connect(options: &Options) -> Result<Target, RestoreError> {
    let (first, login) = options.access.resolve(&options.into).map_err(RestoreError::Usage)?;
    if first.db > 0 {
        return Err(RestoreError::Usage(
            "the URI names a database, but each key returns to the one that it was in".into(),
        ));
    }
    // `redis://$UNSET` must not mean the default address.
    let after_scheme = options.into.split_once("://").map_or("", |(_, rest)| rest);
    if after_scheme.rsplit('@').next().is_none_or(|address| address.is_empty() || address.starts_with([':', '/', '?']))
    {
        return Err(RestoreError::Usage("the URI of the target names no host".into()));
    }
    let patience = Duration::from_secs(options.timeout);
    let discovery =
        options.sentinels.discovery(first, login, DISCOVERY_WAIT.min(patience)).map_err(RestoreError::Usage)?;
    Ok(Target::open(discovery, patience)?)
}

/// What is about to be done to the target, in words.
fn intent(mode: Mode, target: &Target, options: &Options) -> String {
    let primaries = target.layout().primaries();
    let place = primaries.iter().map(|primary| primary.address.bracketed()).collect::<Vec<_>>().join(", ");
    match mode {
        Mode::Fill => format!("write to {place}"),
        Mode::Repeat => format!("repeat the unfinished restore to {place}"),
        Mode::Replace if options.keys.is_some() => format!("delete the keys that match on {place}, and write there"),
        Mode::Replace => {
            let keys = primaries.iter().map(|primary| primary.report.keys()).fold(0, u64::saturating_add);
            format!("delete {} and all functions on {place}, and write there", counted(keys, "key"))
        }
    }
}

/// Reads the whole source. Returns what it needs, and its data if that is one shard.
fn survey(source: &Source, options: &Options) -> Result<(Needs, Option<Part>), RestoreError> {
    let (mut needs, mut only_part, mut parts) = (Needs::default(), None, 0);
    source.read(options, &mut |part| {
        needs.add(&part)?;
        parts += 1;
        only_part = (parts == 1).then_some(part);
        Ok(())
    })?;
    needs.extras.compile()?;
    if needs.keys == 0 {
        eprintln!("Warning: the source has no keys{}", if options.keys.is_some() { " that match" } else { "" });
    }
    Ok((needs, only_part))
}

fn plan_shared(needs: &Needs, target: &mut Target, options: &Options) -> Result<Shared, LiveError> {
    let Some(what) = needs.extras.shared_in_words() else { return Ok(Shared::default()) };
    if !options.with_shared {
        println!("Leaving out {what}: the target keeps its own");
        return Ok(Shared::default());
    }
    let shared = target.retry(|target| Shared::plan(&needs.extras, target))?;
    println!("Bringing back {what}");
    Ok(shared)
}

/// How many keys each primary has evicted in its life, by its run ID.
fn evictions(target: &Target) -> BTreeMap<String, u64> {
    let primaries = target.layout().primaries().iter();
    primaries.map(|primary| (primary.run_id().to_owned(), primary.report.count("evicted_keys"))).collect()
}

/// A restore that has passed all checks.
struct Run<'a> {
    options: &'a Options,
    mode: Mode,
    source: Source,
    version: Version,
    only_part: Option<Part>,
    needs: Needs,
    shared: Shared,
    marker: Marker,
    /// The target may have the marker at the end.
    has_marker: bool,
    /// [`evictions`] before the first write.
    evicted: BTreeMap<String, u64>,
    target: Target,
}

impl Run<'_> {
    fn repeat(&mut self) -> Result<(), RestoreError> {
        for _ in 1..ATTEMPTS_MAX {
            match self.attempt() {
                Err(RestoreError::Live(lost @ LiveError::LostWrites(_))) => eprintln!("Beginning again: {lost}"),
                outcome => return outcome,
            }
            self.target.forget_writes();
        }
        self.attempt()
    }

    fn attempt(&mut self) -> Result<(), RestoreError> {
        let Self { options, target, .. } = self;
        match self.mode {
            Mode::Replace => contents::delete(target, options.keys.as_deref())?,
            Mode::Fill | Mode::Repeat => self.marker.place(target, self.version)?,
        }
        self.write_functions()?;
        let Self { options, target, .. } = self;
        let mut loader = Loader::new(target, self.needs.keys, options.resume_ttl);
        match &mut self.only_part {
            Some(part) => loader.load(part)?,
            None => self.source.read(options, &mut |mut part| Ok(loader.load(&mut part)?))?,
        }
        let (written, expired) = loader.finish();
        self.shared.apply(target)?;
        // The marker may be on another shard than the last keys, so it goes only when those are safe.
        let lagging = target.await_replicas()?;
        self.check_evictions()?;
        if self.has_marker {
            self.marker.remove(&mut self.target)?;
            if lagging == 0 {
                self.target.await_replicas()?;
            }
        }
        self.shared.apply_own_user(&mut self.target)?;
        println!("Restored {written} keys.");
        report_expired(expired);
        if lagging > 0 {
            eprintln!(
                "Warning: the data has not reached {} yet. A failover now would lose some of it.",
                counted(lagging as u64, "replica")
            );
        }
        Ok(())
    }

    /// Each primary of a cluster needs its own copy.
    fn write_functions(&mut self) -> Result<(), LiveError> {
        if self.options.keys.is_some() {
            return Ok(());
        }
        let libraries = self.needs.extras.libraries();
        let payload = persist::payload::encode_functions(&libraries).expect("a vector takes all bytes");
        let policy = if self.mode == Mode::Replace { "FLUSH" } else { "REPLACE" };
        self.target.retry(|target| {
            for primary in target.layout().primaries().to_vec() {
                // A service may forbid `FUNCTION`, so it is not sent without need.
                if !libraries.is_empty() {
                    target.change(&primary.address, "function|restore", &[&payload, policy.as_bytes()])?;
                } else if self.mode == Mode::Replace && primary.report.count("number_of_libraries") > 0 {
                    target.change(&primary.address, "function|flush", &[])?;
                }
            }
            Ok(())
        })
    }

    /// A target that is too small accepts every write, and drops other keys for it.
    fn check_evictions(&self) -> Result<(), LiveError> {
        for primary in self.target.layout().primaries() {
            let before = self.evicted.get(primary.run_id()).copied().unwrap_or(0);
            if let keys @ 1.. = primary.report.count("evicted_keys").saturating_sub(before) {
                return Err(LiveError::Evicted(primary.address.clone(), keys));
            }
        }
        Ok(())
    }
}
