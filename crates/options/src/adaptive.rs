//! Options whose default adapts to the size of the data. `CONFIG GET` shows their plain default all the same. Once an
//! operator sets such an option, even to that value, it means just what it says.

use super::{Config, OptionSpec};

const REWRITE_PERCENTAGE: &str = "auto-aof-rewrite-percentage";
const BACKLOG_DISK_SIZE: &str = "repl-backlog-disk-size";

impl OptionSpec {
    /// Whether the default of this option adapts to the data.
    pub fn is_adaptive(&self) -> bool {
        [REWRITE_PERCENTAGE, BACKLOG_DISK_SIZE].contains(&self.name)
    }
}

impl Config {
    /// Whether a member with much data may rewrite its append-only file before that has doubled.
    pub fn rewrites_early(&self) -> bool {
        !self.is_chosen(REWRITE_PERCENTAGE)
    }

    /// Whether `repl-backlog-disk-size` grows with the data.
    pub fn scales_disk_backlog(&self) -> bool {
        !self.is_chosen(BACKLOG_DISK_SIZE)
    }

    /// Whether this option still has a default that adapts.
    pub fn adapts(&self, option: &OptionSpec) -> bool {
        option.is_adaptive() && !self.is_chosen(option.name)
    }

    /// Gives an adaptive option its default again.
    pub fn let_adapt(&mut self, option: &'static OptionSpec) {
        option.copy(&Self::default(), self);
        self.chosen.remove(option.name);
    }

    fn is_chosen(&self, name: &str) -> bool {
        self.given.contains_key(name) || self.chosen.contains(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_that_is_set_to_its_default_stops_adapting_and_survives_a_rewrite() {
        for (name, value) in [(REWRITE_PERCENTAGE, "100"), (BACKLOG_DISK_SIZE, "1073741824")] {
            let option = crate::find(name.as_bytes()).unwrap();
            let rewritten = |config: &Config| crate::file::rewrite(b"", config, &config.users().unwrap(), false);
            let mut config = Config::default();
            assert!(config.adapts(option) && rewritten(&config).is_empty());
            assert_eq!(option.show(&config), value);

            config.take(option, &Config::default());
            assert!(!config.adapts(option));
            assert!(String::from_utf8(rewritten(&config)).unwrap().contains(name));

            config.let_adapt(option);
            assert!(config.adapts(option));

            config.given.insert(name, crate::file::Place::default());
            assert!(!config.adapts(option));
        }
    }
}
