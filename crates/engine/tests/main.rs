//! Commands on an engine without a server, compared with real peers where those are installed.

mod acknowledgements;
mod big_reads;
mod cluster;
mod conditions;
mod databases;
mod differential;
mod differential_acl;
mod differential_keys;
mod differential_scripts;
mod footprints;
mod grammars;
mod group_scripts;
mod harness;
mod hashes_and_sets;
mod key_states;
mod keys;
mod lists;
mod long_values;
mod models;
mod moves;
mod names;
mod quorum;
mod random_programs;
mod receipts;
mod replicated_programs;
mod restored_bytes;
mod script_limits;
mod shared_faults;
#[path = "../../../tests/support/skipping.rs"]
mod skipping;
mod slow_scripts;
mod sorted_sets;
mod support;
mod tracking;
mod types;
mod uncommitted;
mod users;
#[path = "../../../tests/support/watchdog.rs"]
mod watchdog;
