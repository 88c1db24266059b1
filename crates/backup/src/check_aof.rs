//! `rekindle check-aof`: replays an append-only file as the server would, and reports what it cannot load. It cuts off only damage.
//!
//! The report has the lines of `redis-check-aof`, so that scripts which look for them keep working. Whatever is cut off is kept in a file
//! beside the original. Limit: the data is built in memory.

use crate::tool::{ServerOptions, ToolError, file_error, find_manifest, location_of, open, progress_of};
use aof::{AofError, Damage, End, Location, Manifest, Preamble, Refusal, Replay, StreamIndex};
use datafiles::disk::RealDisk;
use datafiles::replay::Rebuild;
use persist::RdbError;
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
    /// Truncate the last file before its first damaged command, after asking. A whole command that cannot run is no damage.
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

/// The files that the command line leads to.
struct Files {
    /// In the order of their replay.
    all: Vec<(PathBuf, Handle)>,
    /// How many of them are a base, if the command line names a manifest.
    bases: Option<usize>,
    /// The place of the file that the command line names by itself. The earlier files only provide the data that it builds on.
    named: Option<usize>,
    _lock: Option<Handle>,
}

impl Files {
    fn open(options: &Options) -> Result<Self, ToolError> {
        let path = find_manifest(&options.file)?.unwrap_or_else(|| options.file.clone());
        let is_manifest = location_of(&path).is_some();
        println!("Start checking {} AOF", if is_manifest { "Multi Part" } else { "Old-Style" });

        let path =
            if path.is_symlink() && !is_manifest { path.canonicalize().map_err(file_error(&path))? } else { path };
        let Some(location) = location_of(&path).or_else(|| owner_of(&path)) else {
            return Ok(Self { all: vec![(path.clone(), open(&path)?)], bases: None, named: Some(0), _lock: None });
        };

        let changes = options.fix || options.truncate_to_timestamp.is_some();
        let _lock = changes.then(|| location.lock(&RealDisk, !options.no_lock)).transpose()?;
        let manifest = Manifest::read(&RealDisk, &location.manifest())?;
        let named = manifest.files().position(|entry| path.file_name() == Some(entry.name.as_ref()));
        if !is_manifest && named.is_none() {
            return Ok(Self { all: vec![(path.clone(), open(&path)?)], bases: None, named: Some(0), _lock });
        }

        let all = aof::open_listed(&RealDisk, &location.dir, &manifest)?;
        Ok(Self { all, bases: is_manifest.then_some(manifest.base.iter().len()), named, _lock })
    }

    /// The files to replay.
    fn checked(&self) -> &[(PathBuf, Handle)] {
        &self.all[..self.named.map_or(self.all.len(), |named| named + 1)]
    }
}

/// The append-only file that this file belongs to: the one in its folder with the longest name that begins the file's own.
fn owner_of(file: &Path) -> Option<Location> {
    let name = file.file_name()?.to_str()?;
    let entries = std::fs::read_dir(parent(file)).ok()?;
    let locations = entries.flatten().filter_map(|entry| location_of(&entry.path()));
    locations.filter(|location| name.starts_with(&location.stem)).max_by_key(|location| location.stem.len())
}

/// Reads a file without running its commands, to tell damage from a command that cannot run here.
struct FormatOnly<'a>(Rebuild<'a>);

impl Replay for FormatOnly<'_> {
    fn preamble(&mut self, source: Cursor) -> Result<Preamble, Box<RdbError>> {
        self.0.preamble(source)
    }

    fn commands(&mut self, _: usize, _: &[resp::Args]) -> Result<(), (usize, Refusal)> {
        Ok(())
    }
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    crate::tool::run(args, |options: &Options| {
        let found = Files::open(options)?;
        let files = found.checked();
        let bases = found.bases;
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
            let is_last = index + 1 == found.all.len();
            let part = Part { label, path, file, is_first: index == 0, is_last, is_of_member };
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

/// Reports on one file and truncates it if asked to. Returns whether it can be loaded afterwards.
fn judge(part: &Part, scan: Result<aof::Scan, AofError>, options: &Options) -> Result<bool, ToolError> {
    let Err(error @ AofError::Damaged { offset, damage: Damage::Refused(refusal), .. }) = &scan else {
        return Ok(judge_bytes(part, scan, options)?.is_some());
    };
    println!("{error}");

    // A flipped bit can change a command's name, which only the checksum after it shows.
    let mut format_only = FormatOnly(Rebuild::new(&options.server.config(), crate::tool::now_ms(), &|_| {}));
    let scan = aof::read_file(part.file, part.path, &mut format_only, &mut StreamIndex::default());
    let is_whole = scan.as_ref().is_ok_and(|scan| scan.end == End::Whole);
    let has_bad_mark = part.is_of_member && !part.is_first && aof::verify_marks(part.file, part.path).1.is_some();
    if !is_whole || has_bad_mark {
        let Some(len) = judge_bytes(part, scan, options)? else { return Ok(false) };
        if len <= *offset {
            return Ok(true);
        }
    }

    println!("The command at byte {offset} is not damaged, so it is never cut off.");
    println!(
        "{}",
        match refusal {
            Refusal::UnknownCommand(_) =>
                "Open the file with the server that wrote it. If that server renames commands, give this tool the same names.",
            Refusal::Failed(_) =>
                "Name the manifest if earlier files have its keys, and give the server's --databases. --skip-failures checks the file without this command.",
        }
    );
    Ok(false)
}

/// Reports on the format of one file, and truncates it if asked to. Returns the length of its data, unless damage remains.
fn judge_bytes(part: &Part, scan: Result<aof::Scan, AofError>, options: &Options) -> Result<Option<u64>, ToolError> {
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
            return Ok(Some(size));
        }
        End::Torn if !options.fix => {
            println!("AOF {name} is not valid. Use the --fix option to try fixing it.");
            return Ok(None);
        }
        End::Torn => String::new(),
        End::Stopped if part.is_first && intact == 0 => return Err(ToolError::TooEarly),
        End::Stopped => format!(" to timestamp {}", options.truncate_to_timestamp.unwrap_or_default()),
    };
    if !part.is_last {
        println!(
            "Failed to truncate AOF {name}{goal} because it is not the last file. To give up the later files, remove their lines from the manifest."
        );
        return Ok(None);
    }
    if end == End::Torn {
        let later = count_later_commands(part.file, intact).map_err(file_error(part.path))?;
        if later > 0 {
            println!(
                "The cut also removes about {later} later commands, which may be intact but can depend on the damaged one. \
                 If a replica or an archive has the data, take it from there instead."
            );
        }
    }
    if end == End::Torn
        && !confirm(&format!(
            "This will shrink the AOF {name} from {size} bytes, with {} bytes, to {intact} bytes",
            size - intact
        ))
    {
        println!("Aborting...");
        return Ok(None);
    }
    crate::tool::remove_voter_files(&data_dir_of(part.path)?)?;
    let cut = aof::cut(&RealDisk, part.path, intact)?;
    println!(
        "Successfully truncated AOF {name}{goal}. The {} removed bytes are kept in {}",
        cut.bytes,
        cut.copy.display()
    );
    Ok(Some(intact))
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

/// How many commands seem to begin after the one at `offset`. Behind damage, only the look of a line can tell that.
fn count_later_commands(file: &Handle, offset: u64) -> io::Result<usize> {
    let mut reader = BufReader::with_capacity(1 << 20, Cursor::new(file.clone()));
    io::copy(&mut reader.by_ref().take(offset), &mut io::sink())?;
    reader.skip_until(b'\n')?;

    let mut count = 0;
    while let Some(&first) = reader.fill_buf()?.first() {
        count += usize::from(first == b'*');
        reader.skip_until(b'\n')?;
    }
    Ok(count)
}

fn confirm(question: &str) -> bool {
    print!("{question}\nContinue? [y/N]: ");
    let mut answer = String::new();
    client::output::check().is_ok() && io::stdin().read_line(&mut answer).is_ok() && answer.starts_with(['y', 'Y'])
}
