//! The options that a server from `rekindle init` would have after a restart. The verdict reports those that differ.

use super::ports::{self, Clash};
use super::read::read_again;
use crate::os::file_thread::{self, Latest};
use engine::engine::Engine;
use options::{Config, Hook, Mark, OPTIONS, OptionSpec, Source};
use shared::{Key, Kind};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The value of each option, in the order of [`OPTIONS`].
pub type Values = Vec<String>;

/// Why the next start would fail.
#[derive(Clone, Debug)]
pub enum Obstacle {
    /// A file is unreadable or invalid, as this message says.
    Files(String),
    Ports(Clash),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Files(message) => f.write_str(message),
            Self::Ports(clash) => clash.fmt(f),
        }
    }
}

/// How this process was started.
#[derive(Debug)]
pub struct NextStart {
    args: Vec<String>,
    working_folder: PathBuf,
    as_read: Values,
    /// A start adapts some options, such as `maxclients` to the limit of open files. The next one will do the same.
    as_adapted: Values,
}

fn values(config: &Config) -> Values {
    OPTIONS.iter().map(|option| option.as_set(config)).collect()
}

impl NextStart {
    /// Call this before the working directory changes. Returns `None` for a server without `group-secrets`, whose files
    /// a script may write for each start, and for sources that cannot be read twice.
    pub fn record(args: &[String], config: &Config) -> Option<Self> {
        let is_repeatable = Path::new(config.file.as_ref()?).is_file() && args.iter().all(|arg| arg != "-");
        if config.group_secrets.get().is_empty() || !is_repeatable {
            return None;
        }

        let working_folder = std::env::current_dir().ok()?;
        let as_read = values(&read_again(args, &working_folder).ok()?);
        Some(Self { args: args.to_vec(), working_folder, as_adapted: as_read.clone(), as_read })
    }

    /// Notes what the start has made of the options.
    pub fn adapted_to(self, config: &Config) -> Arc<Self> {
        Arc::new(Self { as_adapted: values(config), ..self })
    }

    /// Reads the files as they are now. While their disk hangs, returns the last result, if there is one.
    pub fn values(self: &Arc<Self>) -> Option<Result<Values, Obstacle>> {
        static LATEST: Latest<Result<Values, Obstacle>> = Latest::new(&file_thread::SECRETS);

        let start = self.clone();
        LATEST.refresh(move || start.read())
    }

    fn read(&self) -> Result<Values, Obstacle> {
        let config =
            read_again(&self.args, &self.working_folder).map_err(|error| Obstacle::Files(without_quote(&error)))?;
        ports::client_ports(&config).map_err(Obstacle::Ports)?;
        Ok(self.adapted_values(&config))
    }

    /// The options whose present values the next start will not keep although the main file has them, each with the
    /// file that overrides it: `local.conf`, or one that it includes. Unreadable files are left to the verdict.
    pub fn overridden(&self, e: &Engine) -> Vec<(&'static str, PathBuf)> {
        let Ok(config) = read_again(&self.args, &self.working_folder) else { return Vec::new() };

        let mut overridden = Vec::new();
        for (option, next) in OPTIONS.iter().zip(self.adapted_values(&config)) {
            let Some(Source::File(file)) = config.given.get(option.name).map(|place| &place.source) else { continue };
            if config.file.as_ref() != Some(file) && next != option.as_set(e.config()) && is_left_to_files(e, option) {
                overridden.push((option.name, Path::new(file).components().collect()));
            }
        }
        overridden
    }

    fn adapted_values(&self, config: &Config) -> Values {
        let mut next = values(config);
        for (at, value) in next.iter_mut().enumerate() {
            if *value == self.as_read[at] {
                value.clone_from(&self.as_adapted[at]);
            }
        }
        next
    }
}

/// Whether a change of the option on the primary reaches the whole group.
pub fn can_share(config: &Config, option: &OptionSpec) -> bool {
    option.is(Mark::Shared) && config.replicate_config && !config.replicate_config_local.0.contains(&option.name)
}

/// Whether the next start takes the option from the files, and not from the group's data.
pub fn is_left_to_files(e: &Engine, option: &OptionSpec) -> bool {
    let config = e.config();
    if option.is_group_state()
        || config.follows_maxmemory(option)
        || option.hook == Hook::Password && config.replicate_acl
    {
        return false;
    }
    if !can_share(config, option) {
        return true;
    }

    let entry = e.sharing.table().get(&Key::new(Kind::Option, option.name.as_bytes()));
    entry.is_none_or(|entry| entry.value.is_none())
}

/// An error up to the line that it quotes. That line may have a password, and any user with `INFO` reads the result.
fn without_quote(error: &str) -> String {
    Vec::from_iter(error.lines().take_while(|line| !line.starts_with(">>>"))).join(" ")
}
