//! What a sentinel needs before it starts: a configuration file that is writable and valid.

use super::{Driver, now};
use crate::os::fill_random;
use ::sentinel::{IncludedLine, LogLevel, Sentinel, Setup};
use base::config_file::{Comment, Line, Text};
use datafiles::disk::RealDisk;
use datafiles::files;
use datafiles::mounted;
use options::{Config, SentinelLine, Source, values};
use persist::Disk;
use std::path::Path;

/// Reads the `sentinel` lines of the file that the settings came from.
///
/// # Errors
/// A message for the operator: the file is missing, is not writable, or has an invalid line.
pub fn read(config: &Config) -> Result<Box<Driver>, String> {
    let Some(file) = config.file.as_deref().map(Path::new) else {
        return Err("Sentinel needs a config file on disk, since it keeps what it learns there: \
                    start it as `rekindle sentinel /path/to/sentinel.conf`."
            .into());
    };
    let shown = file.display();
    mounted::announce(file);
    let mut text = RealDisk.read(file).map_err(|e| format!("Can't read the config file {shown}: {e}"))?;
    if mounted::is_shared() {
        text = without_id(&text);
    }
    RealDisk.open(file, persist::disk::Mode::Write).map_err(|e| {
        let cure = files::cure(file, &e);
        format!("Sentinel config file {shown} is not writable: {e}. Sentinel keeps its state there.{cure}")
    })?;
    let dir = Path::new(config.dir.get());
    let mut seed = [0; 8];
    fill_random(&mut seed);
    let password = config.requirepass.get();
    let given = config.sentinel_lines.iter().filter(|line| line.included_by.is_none());
    let included: Vec<IncludedLine> = config.sentinel_lines.iter().filter_map(included_line).collect();
    let setup = Setup {
        config_text: with_lines(&text, given.map(|line| &line.bytes[..])),
        port: config.servers_port(),
        requirepass: Some(password.to_owned()).filter(|p| !p.is_empty()),
        group_name: config.group_name,
        log_level: level(config.loglevel),
        seed: u64::from_le_bytes(seed),
    };
    let machine = Sentinel::with_included(setup, &included, now()).map_err(|e| {
        let shown = e.file.unwrap_or_else(|| shown.to_string());
        format!("In {shown}:\nReading the configuration file, at line {}\n>>> '{}'\n{}", e.line, e.text, e.reason)
    })?;
    Ok(Box::new(Driver::new(machine, file, dir)))
}

/// The sentinel that has started first may have saved its ID. The line stays, but empty, so that errors name the right lines.
fn without_id(file: &[u8]) -> Vec<u8> {
    let text = Text::new(file);
    let mut lines = Vec::new();
    for line in text.lines() {
        let is_id = line.keyword(0) == b"sentinel" && line.keyword(1) == b"myid";
        lines.push(if is_id { &b""[..] } else { line.bytes });
    }
    text.with_lines(lines)
}

fn included_line(SentinelLine { place, bytes, included_by }: &SentinelLine) -> Option<IncludedLine> {
    let (Source::File(file), Some(include)) = (&place.source, included_by) else { return None };
    let included_at = match include.source {
        Source::Environment(_) => Some(0),
        Source::File(_) | Source::Unnamed => Some(include.line),
        Source::StandardInput | Source::CommandLine | Source::GroupSecrets => None,
    };
    Some(IncludedLine { file: file.clone(), line: place.line, bytes: bytes.clone(), included_at })
}

/// The file, plus the lines from the command line and standard input. An earlier start may have saved those lines to
/// the file. A primary, replica, sentinel or renamed command must not appear twice, so its line is left out if the file
/// already has it.
fn with_lines<'a>(file: &[u8], given: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let subject = |bytes: &[u8]| {
        let line = Line::new(bytes);
        let (option, words) = match line.keyword(1).as_slice() {
            b"monitor" => ("monitor", 1),
            b"rename-command" => ("rename-command", 2),
            b"known-replica" | b"known-slave" => ("known-replica", 3),
            b"known-sentinel" => ("known-sentinel", 3),
            _ => return None,
        };
        let all = line.words(Comment::After(2 + words)).ok().filter(|_| line.keyword(0) == b"sentinel")?.words;
        Some((option, all[2..].iter().take(words).cloned().collect::<Vec<_>>()))
    };
    let text = Text::new(file);
    let mut lines: Vec<&[u8]> = text.lines().map(|line| line.bytes).collect();
    for line in given {
        let named = subject(line);
        if named.is_none() || !lines.iter().any(|known| subject(known) == named) {
            lines.push(line);
        }
    }
    text.with_lines(lines)
}

impl Driver {
    /// Checks that the configured scripts are executable. Their paths are relative to `dir`, so call this after
    /// changing to that folder.
    ///
    /// # Errors
    /// Names the script that is not executable.
    pub fn check_scripts(&self) -> Result<(), String> {
        let all = self.machine.configured_scripts();
        match all.iter().find(|(path, _)| !is_executable(path)) {
            Some((path, complaint)) => Err(format!("{complaint} It is {path}.")),
            None => Ok(()),
        }
    }
}

/// Whether this process may execute a file.
pub fn is_executable(path: &str) -> bool {
    rustix::fs::access(path, rustix::fs::Access::EXEC_OK).is_ok()
}

fn level(setting: values::LogLevel) -> LogLevel {
    match setting {
        values::LogLevel::Debug => LogLevel::Debug,
        values::LogLevel::Verbose => LogLevel::Verbose,
        values::LogLevel::Notice => LogLevel::Notice,
        values::LogLevel::Warning => LogLevel::Warning,
        values::LogLevel::Nothing => LogLevel::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use super::with_lines;

    #[test]
    fn lines_of_the_command_line_follow_those_of_the_file() {
        let lines = ["sentinel monitor m h 1 1", "sentinel monitor n h 2 1", "sentinel down-after-milliseconds n 777"];
        let with_lines = |file: &str| {
            String::from_utf8(with_lines(file.as_bytes(), lines.iter().map(|line| line.as_bytes()))).unwrap()
        };
        let file = "port 5\nsentinel monitor m h 1 2";
        let first = with_lines(file);
        assert_eq!(first, format!("{file}\n{}\n{}\n", lines[1], lines[2]));
        // The same lines again, after the file has been saved.
        assert_eq!(with_lines(&first), format!("{first}{}\n", lines[2]));
    }
}
