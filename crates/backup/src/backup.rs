//! `rekindle backup`: copies a running server's data into an RDB file over the replication protocol.
//!
//! The file gets its name only after it has been read back and its checksum verified, so a failed backup never replaces a good one.
//! Data for the standard output is verified as it passes, and only the exit status says whether it is whole.

use crate::coverage::Coverage;
use crate::tool::{ToolError, file_error, progress_bar, progress_of, write_whole};
use client::feed::Snapshot;
use client::listing::Address;
use client::uri::Target;
use client::{Connection, Info, reason};
use datafiles::disk::RealDisk;
use datafiles::replay::Counted;
use persist::check::check_rdb;
use persist::disk::{Appender, Cursor, Disk};
use persist::reader::Summary;
use persist::{Source, SourceError};
use resp::Value;
use std::io::{self, IsTerminal, PipeReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Copies the data of a running Rekindle, Redis or Valkey server into an RDB file.
#[derive(clap::Parser, Debug)]
#[command(name = "rekindle backup", version, allow_missing_positional = client::has_group(), after_help = "The user needs SYNC and REPLCONF.")]
pub struct Options {
    /// HOST:PORT, or a redis:// or rediss:// URI. The default is the primary of REKINDLE_GROUP.
    #[arg(required = !client::has_group())]
    server: Option<String>,
    /// The file to write, a directory to write dump.rdb into, or - for the standard output.
    destination: PathBuf,
    /// Replace the file if it exists.
    #[arg(long)]
    force: bool,
    /// Receive at most this many bytes a second, for example 20mb.
    #[arg(long, value_parser = parse_rate)]
    rate: Option<u64>,
    #[command(flatten)]
    access: client::access::Access,
    /// Give up when the server is silent for this many seconds.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    timeout: u64,
}

fn parse_rate(text: &str) -> Result<u64, &'static str> {
    let bytes = options::values::parse_bytes(text.as_bytes()).and_then(|bytes| u64::try_from(bytes).ok());
    bytes.filter(|bytes| *bytes > 0).ok_or("expected a positive size, such as 20mb")
}

/// A file that takes bytes no faster than a rate.
struct Paced<W> {
    file: W,
    bar: indicatif::ProgressBar,
    began: Instant,
    bytes_per_s: Option<u64>,
}

impl<W: Write> Write for Paced<W> {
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
    crate::tool::run(args, |options: &Options| {
        let destination = options.destination.to_string_lossy();
        // The group's data must not go to a file that is named like the server that was meant.
        if options.server.is_none() && (destination.contains("://") || client::access::is_like_address(&destination)) {
            return Err(ToolError::Server("the only argument looks like a server: name the file to write too".into()));
        }
        if destination == "-" {
            let (keys, summary) = pass_on(options)?;
            eprintln!("{}", outcome(keys, "the standard output", summary));
            return Ok(true);
        }
        let mut path = options.destination.clone();
        if path.is_dir() || path.to_string_lossy().ends_with('/') {
            RealDisk.create_dir(&path).map_err(file_error(&options.destination))?;
            path.push("dump.rdb");
        }
        refuse_existing(&path, options.force)?;
        let (keys, summary) = download(&path, || connect(options), options.rate, options.force)?;
        println!("{}", outcome(keys, &path.to_string_lossy(), summary));
        Ok(true)
    })
}

fn refuse_existing(path: &Path, may_replace: bool) -> Result<(), ToolError> {
    if path.exists() && !may_replace { Err(ToolError::Exists(path.to_owned())) } else { Ok(()) }
}

fn outcome(keys: u64, place: &str, summary: Summary) -> String {
    let checksum = if summary.checksum.is_some() { "checksum verified" } else { "the server sent no checksum" };
    format!("Saved {keys} keys to {place} ({} bytes, {checksum})", summary.bytes)
}

/// Writes the server's data to `file`.
fn receive(mut connection: Connection, file: impl Write, bytes_per_s: Option<u64>) -> Result<(), ToolError> {
    // An older server refuses some of these and sends its data anyway. Valkey sends newer types only to a version that reads them.
    for (option, value) in [("capa", "eof"), ("rdb-only", "1"), ("version", repl::FieldFormat::ANNOUNCED)] {
        text(&mut connection, &["REPLCONF", option, value])?;
    }
    let snapshot = Snapshot::request(&mut connection).map_err(ToolError::Server)?;
    let bar = progress_bar(if let Snapshot::Length(len) = snapshot { Some(len) } else { None });
    let mut paced = Paced { file, bar, began: Instant::now(), bytes_per_s };
    snapshot.copy(&mut connection, &mut paced).map_err(ToolError::Server)
}

/// A source that copies what is read from it to the standard output.
struct Passing<'a> {
    input: PipeReader,
    output_error: &'a mut Option<io::Error>,
}

impl Source for Passing<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, SourceError> {
        let len = self.input.read(buffer).map_err(|error| SourceError::new(reason(&error)))?;
        let mut output = io::stdout().lock();
        *self.output_error = output.write_all(&buffer[..len]).and_then(|()| output.flush()).err();
        if self.output_error.is_some() { Err(SourceError::new("the output has failed")) } else { Ok(len) }
    }
}

/// Writes the data to the standard output. It needs no disk, which a container may lack.
fn pass_on(options: &Options) -> Result<(u64, Summary), ToolError> {
    let failed = file_error(Path::new("standard output"));
    if io::stdout().is_terminal() {
        return Err(failed(io::Error::other("it is a terminal: redirect it to a file or a pipe")));
    }
    let (connection, rate) = (connect(options)?, options.rate);
    let ((input, pipe), mut output_error) = (io::pipe().map_err(&failed)?, None);
    let receiver = std::thread::spawn(move || receive(connection, pipe, rate));
    let report =
        check_rdb(Passing { input, output_error: &mut output_error }, Default::default(), crate::tool::now_ms());
    let received = receiver.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    // The failure of either end makes the other fail too.
    match (output_error, report.outcome.expect("the check sets its outcome")) {
        (Some(error), _) => Err(failed(error)),
        (None, Err(error)) if error.is_lasting() => Err(ToolError::Received(error)),
        (None, outcome) => received.and(outcome.map(|summary| (report.keys, summary)).map_err(ToolError::Received)),
    }
}

/// Saves the data of the server at the other end of `connection`, for `cli --cluster backup`.
pub fn save(connection: Connection, path: &Path) -> Result<(), String> {
    download(path, || Ok(connection), None, true).map(drop).map_err(|error| error.to_string())
}

/// Saves the data of a server that `connect` has logged in to. Returns the number of keys, and what the check has found.
fn download(
    path: &Path,
    connect: impl FnOnce() -> Result<Connection, ToolError>,
    bytes_per_s: Option<u64>,
    may_replace: bool,
) -> Result<(u64, Summary), ToolError> {
    write_whole(path, |file| {
        receive(connect()?, Appender::new(file.clone(), true), bytes_per_s)?;
        let bar = progress_of([&file]);
        let report =
            check_rdb(Counted(Cursor::new(file), &|bytes| bar.inc(bytes)), Default::default(), crate::tool::now_ms());
        let summary = report.outcome.expect("the check sets its outcome").map_err(ToolError::Received)?;
        // A download takes long, and another backup or a server may have written the file meanwhile.
        refuse_existing(path, may_replace)?;
        // A server in that folder loads this name by default. A backup under another name must not cost it its identity.
        if path.ends_with("dump.rdb") {
            crate::tool::remove_voter_files(persist::disk::parent(path))?;
        }
        Ok((report.keys, summary))
    })
}

/// The text of a reply, which may be an error.
fn text(connection: &mut Connection, words: &[&str]) -> Result<String, ToolError> {
    let reply = connection.send(words).and_then(|()| connection.reply());
    Ok(client::reply::text(&reply.map_err(|error| ToolError::Server(reason(&error)))?))
}

/// A `primary-port` relays no replication, so this asks the primary behind it for its own addresses, and connects to one of them.
fn connect_to_primary(options: &Options, target: &Target, session: &mut Connection) -> Result<Connection, ToolError> {
    let info = Info::parse(&text(session, &["INFO", "server"])?);
    let mut addresses = Vec::new();
    for field in text(session, &["CLIENT", "LIST", "TYPE", "replica"])?.split_whitespace() {
        if let Some(own) = field.strip_prefix("laddr=").and_then(Address::parse) {
            // The primary's loopback need not be ours.
            addresses.push(if own.is_loopback() { Address { host: target.host.clone(), ..own } } else { own });
        }
    }
    addresses.extend(info.get("tcp_port").parse().ok().map(|port| Address { host: target.host.clone(), port }));
    addresses.dedup();
    let mut causes = String::new();
    for address in addresses {
        let answer = log_in(options, &target.at(&address))
            .and_then(|mut connection| Ok((Info::parse(&text(&mut connection, &["INFO", "server"])?), connection)));
        let cause = match answer {
            Ok(_) if info.get("run_id").is_empty() => "INFO does not tell whether this is the primary".to_owned(),
            Ok((other, connection)) if other.get("run_id") == info.get("run_id") => return Ok(connection),
            Ok(_) => "another server answers".to_owned(),
            Err(error) => error.to_string(),
        };
        causes += &format!(" {address}: {cause}.");
    }
    Err(ToolError::Server(base::text::as_line(&format!(
        "this is a primary-port, and the primary's ordinary port was not reached. Name that port, or permit the user INFO and CLIENT LIST.{causes}"
    )).into_owned()))
}

fn connect(options: &Options) -> Result<Connection, ToolError> {
    let target = options.access.target(options.server.as_deref()).map_err(|error| ToolError::Server(error.into()))?;
    let mut connection = log_in(options, &target)?;
    // Without arguments the command changes nothing.
    if text(&mut connection, &["REPLCONF"])?.contains("primary-port") {
        return connect_to_primary(options, &target, &mut connection);
    }

    let coverage = Coverage::ask(&mut connection).map_err(|error| ToolError::Server(reason(&error)))?;
    if matches!(coverage, Coverage::Shard(_)) && names_whole_group(options) {
        let advice = "To save all shards, run rekindle cli --cluster backup DIR";
        return Err(ToolError::Server(format!(
            "the group is a cluster, and one file would have only one shard. {advice}"
        )));
    }
    coverage.warn();
    Ok(connection)
}

/// Whether the operator has asked for the data of `REKINDLE_GROUP`, and not for that of one server.
fn names_whole_group(options: &Options) -> bool {
    let Some(server) = &options.server else { return true };
    matches!(client::AdminFolder::from_env(), Ok(Some(folder)) if folder.name() == server)
}

fn log_in(options: &Options, target: &Target) -> Result<Connection, ToolError> {
    let (timeout, failed) = (Duration::from_secs(options.timeout), |error| ToolError::Server(reason(&error)));
    let mut connection = Connection::target(target, timeout).map_err(ToolError::Server)?;
    connection.set_timeout(timeout).map_err(failed)?;
    if let Some(words) = target.auth()
        && let Value::Error(text) = connection.call(&words).map_err(failed)?
    {
        return Err(ToolError::Server(format!("AUTH failed: {}", String::from_utf8_lossy(&text))));
    }
    Ok(connection)
}
