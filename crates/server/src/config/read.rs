//! Reads the settings at startup: from [`DEFAULTS`], a file, standard input and the command line, in this order.
//!
//! A later setting overrides an earlier one, whatever its source. A setting that asks for an unsupported feature aborts
//! startup, unless `unsupported-options warn` is set: then [`warn`] logs what the server ignores.

use crate::os::log::log;
use datafiles::disk::RealDisk;
use datafiles::files;
use options::{Config, Include, RelativeDir, Source};
use persist::Disk;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The environment variable with default options. Unlike the command line, it is overridden by a file. The container image sets it.
const DEFAULTS: &str = "REKINDLE_DEFAULTS";

/// Applies these arguments on top of `config`.
///
/// # Errors
/// A message for the operator: which line of which source is invalid, why, and what to do.
pub fn read(args: &[String], config: Config) -> Result<Config, String> {
    let mut config = read_sources(args, Path::new(""), config)?;
    resolve_dir(&mut config)?;
    check(config)
}

/// The options of a server that started now with these arguments in the folder `base`, but for a relative `dir`.
pub(super) fn read_again(args: &[String], base: &Path) -> Result<Config, String> {
    check(read_sources(args, base, Config::default())?)
}

/// Reads all sources, and adds what `group` implies. Relative paths begin at `base`.
fn read_sources(args: &[String], base: &Path, mut config: Config) -> Result<Config, String> {
    let mut include = |pattern: &str| include(&base.join(pattern).to_string_lossy());
    options::measure_memory_with(crate::os::memory::ceiling_now);
    config.maxmemory.set_ceiling(crate::os::memory::ceiling());
    read_defaults(&mut config, &mut include)?;
    let mut args = args;
    if let Some(path) = args.first().filter(|a| !a.starts_with('-')) {
        args = &args[1..];
        read_file(&base.join(path).to_string_lossy(), &mut config, &mut include)?;
    }
    // A `-`, which asks to read options from standard input, may be the first or the last argument.
    let starts_with_dash = config.file.is_none() && args.first().is_some_and(|first| first == "-");
    let (options, ends_with_dash) = option_lines(&args[usize::from(starts_with_dash)..]);
    if starts_with_dash || ends_with_dash {
        let mut input = Vec::new();
        io::stdin()
            .read_to_end(&mut input)
            .map_err(|e| format!("Can't read the configuration from standard input: {e}"))?;
        config.source = Source::StandardInput;
        config.load(&input, &mut include).map_err(|e| e.to_string())?;
    }
    config.source = Source::CommandLine;
    config.load(options.as_bytes(), &mut include).map_err(|e| e.to_string())?;
    if let Some((host, _)) = &config.replicaof.0
        && host.is_empty()
    {
        return Err("replicaof needs a host and a port, such as: replicaof 192.0.2.1 6379".into());
    }
    if let Some((option, conflict)) = config.group_conflict() {
        return Err(at_line_of(option, &conflict, &config));
    }
    let secrets = super::group::read_secrets(&config).map_err(|error| error.to_string())?;
    config.imply_group_settings(secrets.as_ref());
    Ok(config)
}

/// A conflict, after the line that has given its option. An implied option has no line.
pub(super) fn at_line_of(option: &str, conflict: &str, config: &Config) -> String {
    config.given.get(option).map_or_else(|| conflict.into(), |place| format!("{place}\n{conflict}"))
}

/// Refuses options that are unsupported, or that conflict with each other.
fn check(mut config: Config) -> Result<Config, String> {
    config.reject_unsupported().map_err(|refusal| refusal.to_string())?;
    let of_cluster = config.cluster_conflicts().map(|conflict| (conflict.option, conflict.to_string()));
    let of_quorum = config.quorum_conflicts().map(|conflict| (conflict.option(), conflict.to_string()));
    // The error quotes the option's line, so choose the option that names the file, and not the one that holds the password.
    let of_passwords = config.password_conflicts().into_iter().map(|([_, file], why)| (file, why));
    let of_memory = config.maxmemory.objection().map(|why| ("maxmemory", why.to_owned()));
    let others = config.primary_port_conflict().into_iter().chain(of_passwords).chain(of_memory);
    if let Some((option, conflict)) = of_cluster.chain(of_quorum).chain(others).next() {
        return Err(at_line_of(option, &conflict, &config));
    }
    config.users().map_err(|e| e.to_string())?;
    Ok(config)
}

/// A relative `dir` is resolved against the previous `dir`, as in Redis. Earlier versions resolved it against the
/// working directory, and may have left the data there.
fn resolve_dir(config: &mut Config) -> Result<(), String> {
    let Some(RelativeDir { before, last }) = config.relative_dir.clone() else { return Ok(()) };
    let Ok(old) = datafiles::disk::canonicalize(&last) else { return Ok(()) };
    let new = match datafiles::disk::canonicalize(config.dir.get()) {
        Ok(new) => new,
        // Redis would refuse to start. This happens with `--dir data` after CONFIG REWRITE has written that folder into
        // the file.
        Err(error) if error.kind() == io::ErrorKind::NotFound && Path::new(&before).is_dir() => {
            config.dir.0 = last;
            return Ok(());
        }
        Err(_) => config.dir.get().into(),
    };
    let snapshot = Some(old.join(&config.dbfilename.0)).filter(|file| has_bytes(file));
    match snapshot.or_else(|| append_only_data(&old, config)).filter(|_| new != old && !config.sentinel) {
        None => Ok(()),
        Some(data) => Err(format!(
            "{place}\nThis `dir` follows `dir {before}`, so the data folder is {new}. Earlier versions of Rekindle used {old}, and there \
             is data: {data}. Move the data files to {new}, or name the folder that you want with an absolute `dir`.",
            place = config.given.get("dir").cloned().unwrap_or_default(),
            new = new.display(),
            old = old.display(),
            data = data.display(),
        )),
    }
}

fn read_defaults(config: &mut Config, include: Include) -> Result<(), String> {
    let Some(text) = std::env::var_os(DEFAULTS) else { return Ok(()) };
    let words = resp::split_args(text.as_encoded_bytes()).map_err(|_| format!("Unbalanced quotes in {DEFAULTS}"))?;
    let words: Result<Vec<_>, _> = words.iter().map(|word| str::from_utf8(word).map(str::to_owned)).collect();
    let (lines, reads_input) = option_lines(&words.map_err(|_| format!("{DEFAULTS} is not UTF-8"))?);
    if reads_input {
        return Err(format!("{DEFAULTS} takes only options: put the `-` on the command line"));
    }
    config.source = Source::Environment(DEFAULTS);
    config.load_defaults(lines.as_bytes(), include).map_err(|e| e.to_string())
}

fn read_file(path: &str, config: &mut Config, include: Include) -> Result<(), String> {
    let text =
        RealDisk.read(path.as_ref()).map_err(|e| format!("Fatal error, can't open config file '{path}': {e}"))?;
    let absolute = datafiles::disk::canonicalize(path).map_or_else(|_| path.to_owned(), |p| p.display().to_string());
    config.source = Source::File(absolute.clone());
    let mut included = Vec::new();
    let mut include_and_note = |pattern: &str| {
        let files = include(pattern)?;
        included.extend(files.iter().filter_map(|(name, _)| datafiles::disk::canonicalize(name).ok()));
        Ok(files)
    };
    let loaded = config.load(&text, &mut include_and_note);
    loaded.map_err(|e| format!("{e}{}", files::hint_at_copy(Path::new(&absolute))))?;
    config.file = Some(absolute);
    let before = config.given.clone();
    let is_unread = |file: &PathBuf| !datafiles::disk::canonicalize(file).is_ok_and(|file| included.contains(&file));
    if let Some(file) = super::group::local_file(config).filter(is_unread) {
        let name = file.display().to_string();
        let text = RealDisk.read(&file).map_err(|e| format!("Fatal error, can't open config file '{name}': {e}"))?;
        config.source = Source::File(name);
        config.load(&text, include).map_err(|e| e.to_string())?;
    }
    super::group::check_local_options(config, |option, place| before.get(option) != Some(place))
        .map_err(|error| error.to_string())
}

/// Converts command-line options to configuration lines, and returns whether to read standard input before them. The
/// word after an option's bare name is its value, even if it looks like an option. Elsewhere two dashes start a new
/// option, and any other word is a further value.
pub(super) fn option_lines(args: &[String]) -> (String, bool) {
    let mut text = String::new();
    let mut awaits_value = false;
    let mut rest = args.iter().peekable();
    while let Some(arg) = rest.next() {
        if arg == "-" && rest.peek().is_none() {
            return (text, true);
        }
        match arg.strip_prefix("--") {
            // A bare `--sentinel` selects the mode, which was handled earlier. With arguments it is a configuration
            // line.
            Some("sentinel") if rest.peek().is_none_or(|next| next.starts_with("--")) => {}
            Some(option) if !awaits_value => {
                text.push('\n');
                text.push_str(option);
                awaits_value = !option.trim().contains(' ');
                if option.trim().eq_ignore_ascii_case("save") && rest.peek().is_none_or(|next| next.starts_with("--")) {
                    text.push_str(" \"\"");
                    awaits_value = false;
                }
            }
            _ => {
                let mut quoted = Vec::new();
                base::text::quote(arg.as_bytes(), &mut quoted);
                text.push(' ');
                text.push_str(&String::from_utf8_lossy(&quoted));
                awaits_value = false;
            }
        }
    }
    (text, false)
}

/// Reads included files. A name may contain wildcards, which need not match anything.
pub(super) fn include(pattern: &str) -> Result<Vec<(String, Vec<u8>)>, String> {
    let files = match pattern.contains(WILDCARDS) {
        true => matching(Path::new(pattern)).into_iter().filter(|path| !path.is_dir()).collect(),
        false => vec![PathBuf::from(pattern)],
    };
    let read = |file: PathBuf| {
        let name = file.display().to_string();
        let text = RealDisk.read(&file).map_err(|e| format!("Fatal error, can't open config file '{name}': {e}"))?;
        Ok((name, text))
    };
    files.into_iter().map(read).collect()
}

const WILDCARDS: [char; 3] = ['*', '?', '['];

/// Expands wildcards as a shell does: hidden names match only a pattern that starts with a dot.
fn matching(pattern: &Path) -> Vec<PathBuf> {
    let mut found = vec![PathBuf::new()];
    for part in pattern.components() {
        let part = part.as_os_str();
        let text = part.to_string_lossy();
        if !text.contains(WILDCARDS) {
            found.iter_mut().for_each(|path| path.push(part));
            continue;
        }
        let fits = |name: &[u8]| {
            (text.starts_with('.') || !name.starts_with(b".")) && base::glob::glob_matches(text.as_bytes(), name, false)
        };
        let inside = |folder: &PathBuf| {
            let listed = if folder.as_os_str().is_empty() { Path::new(".") } else { folder };
            let names = RealDisk.list(listed).into_iter().flatten();
            names.filter(|name| fits(name.as_encoded_bytes())).map(|name| folder.join(name)).collect::<Vec<_>>()
        };
        found = found.iter().flat_map(inside).collect();
        found.sort();
    }
    found.retain(|path| path.exists());
    found
}

fn has_bytes(path: &Path) -> bool {
    RealDisk.stat(path).is_ok_and(|stat| stat.is_file && stat.len > 0)
}

/// The path of a non-empty append-only file in `dir`, if any: a Redis 7 folder, or a file of older versions.
fn append_only_data(dir: &Path, config: &Config) -> Option<PathBuf> {
    let folder = dir.join(&config.appenddirname.0);
    if RealDisk.list(&folder).is_ok_and(|names| names.iter().any(|name| has_bytes(&folder.join(name)))) {
        return Some(folder);
    }
    Some(dir.join(&config.appendfilename.0)).filter(|file| has_bytes(file))
}

/// Logs the unsupported settings, and any data that is not loaded or cannot be saved. The working directory must
/// already be `dir`.
pub fn warn(config: &Config) {
    for ask in &config.ignored {
        log!(Warning, "WARNING: {}", ask.to_string().replace('\n', " "));
    }
    let writes_files = config.appendonly || !config.save.0.is_empty() || config.replicaof.0.is_some();
    let dir = Path::new(config.dir.get());
    if !config.has_no_data()
        && writes_files
        && let Err(error) = datafiles::disk::check_writable(dir)
    {
        log!(Warning, "WARNING: No data can be saved in {}: {error}.{}", dir.display(), files::cure(dir, &error));
    }
    if !config.has_no_data() && config.dbfilename.0.is_empty() && !config.save.0.is_empty() {
        log!(
            Warning,
            "WARNING: dbfilename is empty, so every save will fail. Name a file, or turn saving off with `save \"\"`."
        );
    }
    if !config.has_no_data()
        && !config.appendonly
        && let Some(path) = append_only_data(dir, config)
    {
        log!(
            Warning,
            "WARNING: The data in {} is NOT loaded, because appendonly is off. To load it, restart with `appendonly yes`.",
            path.display()
        );
    }
}
