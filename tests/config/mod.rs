//! Options and the files that hold them.

mod compose;
mod config_files;
mod config_values;
mod documented;
mod mounted;
mod quorum_options;
mod read_back;
mod rewritten;
mod settings;
mod unsupported;
