//! Options and the files that hold them.

mod config_files;
pub mod config_values;
mod documented;
mod mounted;
mod quorum_options;
mod read_back;
mod rewritten;
mod settings;
pub mod unsupported;
