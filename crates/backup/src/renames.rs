//! `--rename-command`, for the tools that replay the writes of a server with `rename-command`.

use options::Config;

/// The names that the server has given to commands.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct Renames {
    /// The server's option `rename-command`, which its stream and its files use too. May be repeated.
    #[arg(long, num_args = 2, value_names = ["COMMAND", "NEW"])]
    rename_command: Vec<String>,
}

impl Renames {
    /// Adds the new names to `config`.
    pub fn apply(&self, config: &mut Config) {
        for pair in self.rename_command.as_chunks::<2>().0 {
            config.renamed.push((pair[0].clone(), pair[1].clone()));
        }
    }
}
