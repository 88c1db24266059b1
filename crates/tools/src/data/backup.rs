//! `rekindle backup`: copies a running server's data into an RDB file over the replication protocol.
//!
//! The file gets its name only after it has been read back and its checksum verified, so a failed backup never replaces a good one.

use super::{ToolError, file_error, progress_bar, progress_of, write_whole};
use crate::cli::{begin_sync, copy_snapshot};
use client::uri::Target;
use client::{Connection, reason};
use datafiles::disk::RealDisk;
use datafiles::replay::Counted;
use persist::check::check_rdb;
use persist::disk::{Appender, Cursor, Disk};
use persist::reader::Summary;
use resp::Value;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Copies the data of a running Rekindle, Redis or Valkey server into an RDB file.
#[derive(clap::Parser, Debug)]
#[command(name = "rekindle backup", version)]
pub struct Options {
    /// HOST:PORT, or a redis:// or rediss:// URI.
    server: String,
    /// The file to write, or a directory to write dump.rdb into.
    destination: PathBuf,
    /// Replace the file if it exists.
    #[arg(long)]
    force: bool,
    /// Receive at most this many bytes a second, for example 20mb.
    #[arg(long, value_parser = parse_rate)]
    rate: Option<u64>,
    /// The ACL user. It needs SYNC and REPLCONF.
    #[arg(long)]
    user: Option<String>,
    /// The password. The default is the environment variable REDISCLI_AUTH.
    #[arg(short = 'a', long)]
    pass: Option<String>,
    /// Connect with TLS.
    #[arg(long)]
    tls: bool,
    /// The CA certificate that signed the server's.
    #[arg(long)]
    cacert: Option<String>,
    /// The client certificate.
    #[arg(long)]
    cert: Option<String>,
    /// The client certificate's private key.
    #[arg(long)]
    key: Option<String>,
    /// Give up when the server is silent for this many seconds.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    timeout: u64,
}

fn parse_rate(text: &str) -> Result<u64, &'static str> {
    let bytes = engine::config::values::parse_bytes(text.as_bytes()).and_then(|bytes| u64::try_from(bytes).ok());
    bytes.filter(|bytes| *bytes > 0).ok_or("expected a positive size, such as 20mb")
}

/// A file that takes bytes no faster than a rate.
struct Paced {
    file: Appender,
    bar: indicatif::ProgressBar,
    began: Instant,
    bytes_per_s: Option<u64>,
}

impl Write for Paced {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bar.inc(bytes.len() as u64);
        if let Some(rate) = self.bytes_per_s {
            let due = Duration::from_secs_f64(self.bar.position() as f64 / rate as f64);
            std::thread::sleep(due.saturating_sub(self.began.elapsed()));
        }
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    super::run(args, |options: Options| {
        let mut path = options.destination.clone();
        if path.is_dir() || path.to_string_lossy().ends_with('/') {
            RealDisk.create_dir(&path).map_err(file_error(&options.destination))?;
            path.push("dump.rdb");
        }
        if path.exists() && !options.force {
            return Err(ToolError::Exists(path));
        }
        let (keys, summary) = download(&path, || connect(&options), options.rate)?;
        let checksum = if summary.checksum.is_some() { "checksum verified" } else { "the server sent no checksum" };
        println!("Saved {keys} keys to {} ({} bytes, {checksum})", path.display(), summary.bytes);
        Ok(true)
    })
}

/// Saves the data of a server that `connect` has logged in to. Returns the number of keys, and what the check has found.
pub(crate) fn download(
    path: &Path,
    connect: impl FnOnce() -> Result<Connection, ToolError>,
    bytes_per_s: Option<u64>,
) -> Result<(u64, Summary), ToolError> {
    write_whole(path, |file| {
        let mut connection = connect()?;
        // An older server refuses some of these and sends its data anyway. Valkey sends newer types only to a version that reads them.
        for (option, value) in [("capa", "eof"), ("rdb-only", "1"), ("version", repl::FieldFormat::ANNOUNCED)] {
            connection
                .call(&[b"REPLCONF", option.as_bytes(), value.as_bytes()])
                .map_err(|error| ToolError::Server(reason(&error)))?;
        }
        let (mark, len) = begin_sync(&mut connection).map_err(ToolError::Server)?;
        let bar = progress_bar(mark.is_none().then_some(len));
        let mut paced = Paced { file: Appender::new(file.clone(), true), bar, began: Instant::now(), bytes_per_s };
        copy_snapshot(&mut connection, mark.as_deref(), len, &mut paced).map_err(ToolError::Server)?;
        drop((paced, connection));
        let bar = progress_of([&file]);
        let report =
            check_rdb(Counted(Cursor::new(file), &|bytes| bar.inc(bytes)), Default::default(), super::now_ms());
        let summary = report.outcome.expect("the check sets its outcome").map_err(ToolError::Received)?;
        // A server in that folder loads this name by default. A backup under another name must not cost it its identity.
        if path.ends_with("dump.rdb") {
            super::remove_voter_files(persist::disk::parent(path))?;
        }
        Ok((report.keys, summary))
    })
}

fn connect(options: &Options) -> Result<Connection, ToolError> {
    let mut target = Target::default();
    let scheme = if options.server.contains("://") { "" } else { "redis://" };
    target.apply_uri(&format!("{scheme}{}", options.server)).map_err(ToolError::Server)?;
    target.is_secure |= options.tls;
    target.tls.authority.file = options.cacert.clone().unwrap_or_default();
    target.tls.identity.certificate = options.cert.clone().unwrap_or_default();
    target.tls.identity.key = options.key.clone().unwrap_or_default();
    let (timeout, failed) = (Duration::from_secs(options.timeout), |error| ToolError::Server(reason(&error)));
    let mut connection = Connection::target(&target, timeout).map_err(ToolError::Server)?;
    connection.set_timeout(timeout).map_err(failed)?;
    if let Some(password) = options.pass.clone().or(target.password).or_else(|| std::env::var("REDISCLI_AUTH").ok()) {
        let words = [Some("AUTH"), options.user.as_deref().or(target.user.as_deref()), Some(&password)];
        if let Value::Error(text) =
            connection.call(&words.into_iter().flatten().map(str::as_bytes).collect::<Vec<_>>()).map_err(failed)?
        {
            return Err(ToolError::Server(format!("AUTH failed: {}", String::from_utf8_lossy(&text))));
        }
    }
    Ok(connection)
}
