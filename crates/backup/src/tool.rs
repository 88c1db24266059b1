//! What `check-rdb`, `check-aof`, `backup` and `restore` share: errors, progress bars, and finding and writing files.

use aof::{AofError, Location};
use datafiles::disk::{self, RealDisk};
use indicatif::ProgressBar;
use options::Config;
use persist::RdbError;
use persist::disk::{Disk, Handle, Mode, parent};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::iterator::Signals;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fmt, io};

/// Why a tool failed.
#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    /// This file cannot be read or written.
    File(PathBuf, io::Error),
    /// The tool would overwrite this.
    Exists(PathBuf),
    /// The append-only file is damaged or in use.
    Aof(#[from] AofError),
    /// The server sent damaged data.
    Received(Box<RdbError>),
    /// The connection failed or the server refused, in the words of `redis-cli`.
    Server(String),
    /// This directory holds several append-only files.
    Ambiguous(PathBuf),
    /// The files have no timestamps.
    NoTimestamps,
    /// The files start after the requested time.
    TooEarly,
}

impl fmt::Display for ToolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path, error) => write!(f, "{}: {error}", path.display()),
            Self::Exists(path) => write!(f, "{} exists: move it away, or choose another destination", path.display()),
            Self::Aof(error) => error.fmt(f),
            Self::Received(error) if error.is_unsupported() => write!(f, "the received data cannot be read {error}"),
            Self::Received(error) => write!(f, "the received data is damaged {error}"),
            Self::Server(text) => f.write_str(text),
            Self::Ambiguous(dir) => write!(f, "{} holds several manifests: name one of them", dir.display()),
            Self::NoTimestamps => f.write_str("the commands have no timestamps: the server must run with `aof-timestamp-enabled yes`"),
            Self::TooEarly => f.write_str("the files have nothing before that time, aborting. `aof-disable-auto-gc yes` keeps the files that a rewrite replaces"),
        }
    }
}

pub fn file_error(path: &Path) -> impl Fn(io::Error) -> ToolError {
    move |error| ToolError::File(path.to_owned(), error)
}

/// Call this before data in `dir` is cut or replaced: a voter file claims that the data holds all that its server has acknowledged.
pub fn remove_voter_files(dir: &Path) -> Result<(), ToolError> {
    for path in datafiles::voter::remove_all(dir).map_err(file_error(dir))? {
        println!("Deleted {}: with other data, the server must join its commit quorum as a new voter", path.display());
    }
    Ok(())
}

/// Opens a file to read it. The system would open a folder too, and report a size for it.
pub fn open(path: &Path) -> Result<Handle, ToolError> {
    let file = RealDisk.open(path, Mode::Read).map_err(file_error(path))?;
    // The path is checked after the opening, because the folder may have been created a moment ago.
    if path.is_dir() {
        return Err(file_error(path)(std::io::ErrorKind::IsADirectory.into()));
    }
    Ok(file)
}

/// Parses the arguments and runs a tool, which returns whether it succeeded.
pub fn run<O: clap::Parser>(args: &[String], tool: impl FnOnce(&O) -> Result<bool, ToolError>) -> ExitCode {
    client::tool::run(args, 1, |options| tool(options).map(|is_good| u8::from(!is_good)))
}

/// The options of the server that matter for loading its files.
#[derive(clap::Args, Clone, Debug)]
pub struct ServerOptions {
    /// The server's option `databases`.
    #[arg(long, default_value_t = 16, value_parser = 1..=65536)]
    pub databases: i64,
    /// Skip commands that fail, as the server does with `propagation-error-behavior ignore`.
    #[arg(long)]
    skip_failures: bool,
    #[command(flatten)]
    renames: crate::renames::Renames,
}

impl ServerOptions {
    pub fn config(&self) -> Config {
        let mut config = Config::default();
        config.databases.0 = self.databases;
        self.renames.apply(&mut config);
        if self.skip_failures {
            config.propagation_error_behavior = options::values::PropagationError::Ignore;
        }
        config
    }
}

pub fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

/// A progress bar on the standard error, if that is a terminal. It disappears when it is dropped.
pub fn progress_bar(bytes: Option<u64>) -> ProgressBar {
    let Some(bytes) = bytes else {
        let bar = client::tool::progress_bar("{spinner} {bytes} {bytes_per_sec}", 0);
        bar.unset_length();
        return bar;
    };
    client::tool::progress_bar("{wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta}", bytes)
}

pub fn progress_of<'a>(files: impl IntoIterator<Item = &'a Handle>) -> ProgressBar {
    progress_bar(files.into_iter().map(|file| Some(file.stat().ok()?.len)).sum())
}

/// The location of the append-only file, if `path` is named like a manifest.
pub fn location_of(path: &Path) -> Option<Location> {
    Some(Location {
        dir: parent(path).to_owned(),
        stem: path.file_name()?.to_str()?.strip_suffix(".manifest")?.to_owned(),
    })
}

/// The manifest in `dir` or its `appendonlydir`, if there is one.
pub fn find_manifest(dir: &Path) -> Result<Option<PathBuf>, ToolError> {
    for dir in [dir.to_owned(), dir.join("appendonlydir")] {
        let names = RealDisk.list(&dir).unwrap_or_default();
        let is_manifest = |name: &&str| name.ends_with(".manifest") && !name.starts_with("temp-");
        match names.iter().filter_map(|name| name.to_str()).filter(is_manifest).collect::<Vec<_>>()[..] {
            [] => {}
            [name] => return Ok(Some(dir.join(name))),
            [..] => return Err(ToolError::Ambiguous(dir)),
        }
    }
    Ok(None)
}

/// A signal that ends the process removes this temporary file first. Signals that the process ignores stay ignored.
///
/// # Errors
/// If the signals cannot be taken over, or no thread can be started.
pub fn remove_when_stopped(temporary: PathBuf) -> io::Result<()> {
    let fatal = [SIGHUP, SIGINT, SIGQUIT, SIGTERM].into_iter().filter(|signal| !disk::ignores_signal(*signal));
    let mut signals = Signals::new(fatal)?;
    let body = move || {
        for signal in signals.forever() {
            disk::remove_written(&temporary);
            let _ = signal_hook::low_level::emulate_default_handler(signal);
        }
    };
    std::thread::Builder::new().name("rk-signals".into()).spawn(body).map(drop)
}

/// Atomically creates the file `path` with what `fill` writes.
pub fn write_whole<T>(path: &Path, fill: impl FnOnce(Handle) -> Result<T, ToolError>) -> Result<T, ToolError> {
    let temporary = path.with_file_name(format!("temp-{}.rdb", std::process::id()));
    remove_when_stopped(temporary.clone()).map_err(file_error(&temporary))?;
    let replacement = datafiles::files::Replacement::begin(path, temporary).map_err(file_error(path))?;
    let result = fill(replacement.file().clone())?;
    replacement.finish().map(|()| result).map_err(file_error(path))
}
