//! `rekindle check-aof`: replays an append-only file as the server would, and reports or cuts off what it cannot load.
//!
//! The report has the lines of `redis-check-aof`, so that scripts which look for them keep working. Whatever is cut off is kept in a file
//! beside the original. Limit: the data is built in memory.

use crate::tool::{ServerOptions, ToolError, file_error, find_manifest, location_of, open, progress_of};
use aof::{AofError, Damage, End, Manifest, StreamIndex};
use datafiles::disk::RealDisk;
use datafiles::replay::Rebuild;
use persist::disk::{Cursor, Handle, parent};
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Checks that an append-only file can be loaded; the exit status is 1 if it can't.
#[derive(clap::Parser, Debug)]
#[command(name = "rekindle check-aof", version)]
pub struct Options {
    /// A manifest, the directory that holds it, or a single AOF file.
    file: PathBuf,
    /// Truncate the last file before its first damaged command, after asking.
    #[arg(long)]
    fix: bool,
    /// Truncate the last file after this Unix second. `rekindle restore --to` leaves the files unchanged.
    #[arg(long, value_name = "SECONDS", conflicts_with = "fix")]
    truncate_to_timestamp: Option<i64>,
    /// Change the files even if their file system has no locks. Stop the server first.
    #[arg(long)]
    no_lock: bool,
    /// Print the keys and memory of each type, and the biggest keys.
    #[arg(long)]
    stats: bool,
    #[command(flatten)]
    server: ServerOptions,
}

/// One file to check.
struct Part<'a> {
    /// `BASE AOF`, `INCR AOF` or `AOF`.
    label: &'static str,
    path: &'a Path,
    file: &'a Handle,
    is_first: bool,
    is_last: bool,
    /// A member of a commit quorum has written it.
    is_of_member: bool,
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    crate::tool::run(args, |options: &Options| {
        let path = find_manifest(&options.file)?.unwrap_or_else(|| options.file.clone());
        let location = location_of(&path);
        println!("Start checking {} AOF", if location.is_some() { "Multi Part" } else { "Old-Style" });
        let (files, bases) = match &location {
            Some(location) => {
                let manifest = Manifest::read(&RealDisk, &path)?;
                (aof::open_listed(&RealDisk, &location.dir, &manifest)?, Some(manifest.base.iter().len()))
            }
            None => (vec![(path.clone(), open(&path)?)], None),
        };
        let changes = options.fix || options.truncate_to_timestamp.is_some();
        let _lock =
            location.filter(|_| changes).map(|location| location.lock(&RealDisk, !options.no_lock)).transpose()?;
        let bar = progress_of(files.iter().map(|(_, file)| file));
        let progress = |bytes| bar.inc(bytes);
        let mut rebuild = Rebuild::new(&options.server.config(), crate::tool::now_ms(), &progress);
        rebuild.until_s = options.truncate_to_timestamp;
        for (index, (path, file)) in files.iter().enumerate() {
            let label = bases.map_or("AOF", |bases| if index < bases { "BASE AOF" } else { "INCR AOF" });
            if Some(index) < bases {
                println!("Start to check BASE AOF ({} format).", if aof::has_preamble(file) { "RDB" } else { "RESP" });
            } else if Some(index) == bases {
                bar.suspend(|| println!("Start to check INCR files."));
            }
            let scan = aof::read_file(file, path, &mut rebuild, &mut StreamIndex::default());
            if rebuild.until_s.is_some_and(|until_s| rebuild.base_s > Some(until_s)) {
                return Err(ToolError::TooEarly);
            }
            let is_of_member = rebuild.replayer.record().is_some() || is_beside_voter_file(path);
            let part =
                Part { label, path, file, is_first: index == 0, is_last: index + 1 == files.len(), is_of_member };
            if !bar.suspend(|| judge(&part, scan, options))? {
                return Ok(false);
            }
        }
        bar.finish_and_clear();
        rebuild.replayer.warnings.iter().for_each(|text| eprintln!("Warning: a command failed: {text}"));
        if rebuild.until_s.is_some() && rebuild.has_undated {
            return Err(ToolError::NoTimestamps);
        }
        if bases.is_some() {
            println!("All AOF files and manifest are valid");
        }
        if options.stats {
            crate::stats::print(&rebuild.replayer.engine().store().keyspace);
        }
        Ok(true)
    })
}

/// Reports on one file and truncates it if asked to. Returns whether it is valid afterwards.
fn judge(part: &Part, scan: Result<aof::Scan, AofError>, options: &Options) -> Result<bool, ToolError> {
    let name = part.path.file_name().unwrap_or_default().display();
    let (marked, damage) =
        if part.is_of_member && !part.is_first { Some(aof::verify_marks(part.file, part.path)) } else { None }.unzip();
    // A member takes a last mark that does not match for damage, and not for an edit.
    let scan = scan.and_then(|scan| damage.flatten().filter(|_| scan.end == End::Whole).map_or(Ok(scan), Err));
    let (intact, end) = match scan {
        Ok(scan) => (scan.intact, scan.end),
        // RDB data cannot be truncated.
        Err(error @ AofError::Damaged { damage: Damage::Preamble(_), .. }) => return Err(error.into()),
        Err(error @ AofError::Damaged { intact, .. }) => {
            println!("{error}");
            if matches!(error, AofError::Damaged { damage: Damage::Refused(aof::Refusal::Failed(_)), .. }) {
                println!("--fix drops every later write too. --skip-failures checks the file without this command.");
            }
            (intact, End::Torn)
        }
        Err(error) => return Err(error.into()),
    };
    // Only data that ends in a mark has a position, and a member without one would not find its group again.
    let intact = marked.filter(|_| end == End::Torn).map_or(intact, |marked| marked.min(intact));
    if aof::has_preamble(part.file) {
        println!("RDB preamble is OK, proceeding with AOF tail...");
    }
    let size = aof::data_len(part.file).map_err(file_error(part.path))?;
    let line = count_lines(part.file, intact).map_err(file_error(part.path))? + 1;
    println!(
        "AOF analyzed: filename={name}, size={size}, ok_up_to={intact}, ok_up_to_line={line}, diff={}",
        size - intact
    );
    let padding = part.file.stat().map_err(file_error(part.path))?.len.saturating_sub(size);
    if padding > 0 && part.is_of_member {
        println!("{padding} bytes of padding follow, which are no data");
    }

    let goal = match end {
        End::Whole => {
            println!("{} {name} is {}", part.label, if size == 0 { "empty" } else { "valid" });
            return Ok(true);
        }
        End::Torn if !options.fix => {
            println!("AOF {name} is not valid. Use the --fix option to try fixing it.");
            return Ok(false);
        }
        End::Torn => String::new(),
        End::Stopped if part.is_first && intact == 0 => return Err(ToolError::TooEarly),
        End::Stopped => format!(" to timestamp {}", options.truncate_to_timestamp.unwrap_or_default()),
    };
    if !part.is_last {
        println!(
            "Failed to truncate AOF {name}{goal} because it is not the last file. To give up the later files, remove their lines from the manifest."
        );
        return Ok(false);
    }
    if end == End::Torn
        && !confirm(&format!(
            "This will shrink the AOF {name} from {size} bytes, with {} bytes, to {intact} bytes",
            size - intact
        ))
    {
        println!("Aborting...");
        return Ok(false);
    }
    crate::tool::remove_voter_files(&data_dir_of(part.path)?)?;
    let cut = aof::cut(&RealDisk, part.path, intact)?;
    println!(
        "Successfully truncated AOF {name}{goal}. The {} removed bytes are kept in {}",
        cut.bytes,
        cut.copy.display()
    );
    Ok(true)
}

fn is_beside_voter_file(file: &Path) -> bool {
    data_dir_of(file).is_ok_and(|dir| datafiles::voter::find_all(&dir).is_ok_and(|files| !files.is_empty()))
}

/// The server's `dir`. It holds a single file itself, and the files of a manifest in a folder of their own.
fn data_dir_of(file: &Path) -> Result<PathBuf, ToolError> {
    let folder = parent(file);
    let is_listed =
        std::fs::read_dir(folder).map_err(file_error(folder))?.flatten().any(|e| location_of(&e.path()).is_some());
    // `..` would leave a folder that is a symbolic link on the wrong side.
    let above = if folder.file_name().is_some() { parent(folder).to_owned() } else { folder.join("..") };
    Ok(if is_listed { above } else { folder.to_owned() })
}

fn count_lines(file: &Handle, len: u64) -> io::Result<usize> {
    let (mut reader, mut lines) = (BufReader::with_capacity(1 << 20, Cursor::new(file.clone()).take(len)), 0);
    while !reader.fill_buf()?.is_empty() {
        lines += memchr::memchr_iter(b'\n', reader.buffer()).count();
        reader.consume(reader.buffer().len());
    }
    Ok(lines)
}

fn confirm(question: &str) -> bool {
    print!("{question}\nContinue? [y/N]: ");
    let mut answer = String::new();
    client::output::check().is_ok() && io::stdin().read_line(&mut answer).is_ok() && answer.starts_with(['y', 'Y'])
}
