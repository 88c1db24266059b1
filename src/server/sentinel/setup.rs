//! What a sentinel needs before it starts: a configuration file that it may write, and sense in its lines.

use super::{Driver, now};
use crate::disk::RealDisk;
use crate::server::{files, fill_random};
use ::sentinel::{LogLevel, Sentinel, Setup};
use engine::config::{Config, values};
use persist::Disk;
use std::path::Path;

/// Reads the `sentinel` lines of the file that the settings came from.
///
/// # Errors
/// Text for the operator: no file, a file that cannot be rewritten, a line that makes no sense.
pub fn read(config: &Config) -> Result<Box<Driver>, String> {
    let Some(file) = config.file.as_deref().map(Path::new) else {
        return Err("Sentinel needs a config file on disk, since it keeps what it learns there: \
                    start it as `rekindle sentinel /path/to/sentinel.conf`."
            .into());
    };
    let shown = file.display();
    let text = crate::disk::read_text(file).map_err(|e| format!("Can't read the config file {shown}: {e}"))?;
    RealDisk.open(file, persist::disk::Mode::Write).map_err(|e| {
        let cure = files::cure(file, &e);
        format!("Sentinel config file {shown} is not writable: {e}. Sentinel keeps its state there.{cure}")
    })?;
    // Without it there are no votes, so whether it can be saved is tried, and not concluded from permissions.
    let dir = std::path::Path::new(config.dir.get());
    files::replace_or_overwrite(file, text.as_bytes(), dir).map_err(|e| {
        let cure = files::cure(dir, &e);
        format!("Sentinel config file {shown} cannot be replaced: {e}. Sentinel keeps its state there, and writes a new file first, beside it or in `dir`.{cure}")
    })?;
    let mut seed = [0; 8];
    fill_random(&mut seed);
    let password = config.requirepass.get();
    let setup = Setup {
        config_text: with_lines(text, &config.sentinel_lines),
        port: config.servers_port(),
        requirepass: Some(password.to_owned()).filter(|p| !p.is_empty()),
        log_level: level(config.loglevel),
        seed: u64::from_le_bytes(seed),
    };
    let machine = Sentinel::new(setup, now()).map_err(|e| {
        format!("In {shown}:\nReading the configuration file, at line {}\n>>> '{}'\n{}", e.line, e.text, e.reason)
    })?;
    Ok(Box::new(Driver::new(machine, file, dir)))
}

/// The text of the file with the lines of the command line. A primary that it names may have been saved to the file at an earlier start.
fn with_lines(mut text: String, lines: &[String]) -> String {
    let monitored = |line: &str| {
        let mut words = line.split_whitespace().skip_while(|word| word.eq_ignore_ascii_case("sentinel"));
        words.next().filter(|word| word.eq_ignore_ascii_case("monitor")).and_then(|_| words.next().map(str::to_owned))
    };
    for line in lines {
        let name = monitored(line);
        if name.is_none() || !text.lines().any(|known| monitored(known) == name) {
            text = text.trim_end().to_owned() + "\n" + line + "\n";
        }
    }
    text
}

impl Driver {
    /// Whether the scripts that the file names can be executed. Their paths are meant from the folder of the option `dir`, so this is
    /// for when we are there.
    ///
    /// # Errors
    /// Says which one cannot.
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
        let lines = lines.map(str::to_owned);
        let file = "port 5\nsentinel monitor m h 1 2";
        let first = with_lines(file.into(), &lines);
        assert_eq!(first, format!("{file}\n{}\n{}\n", lines[1], lines[2]));
        // As it is after the file has been saved.
        assert_eq!(with_lines(first.clone(), &lines), format!("{first}{}\n", lines[2]));
    }
}
