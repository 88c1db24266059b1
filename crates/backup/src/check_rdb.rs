//! `rekindle check-rdb`: reads a whole RDB file and reports whether it is valid, and if not, where it failed and what
//! was being read.
//!
//! `persist::check` checks the file, and then the server's own loader does, so that no file passes that a server would
//! refuse. The report has the lines of `redis-check-rdb`, so that scripts which look for them keep working. Limit: the
//! file's auxiliary fields are reported without their offsets.

use crate::tool::{ServerOptions, ToolError, open, progress_of};
use base::text::quoted;
use clap::Parser;
use datafiles::replay::Counted;
use engine::rdb::{self, LoadOptions};
use persist::check::check_rdb;
use persist::disk::Cursor;
use persist::error::Fault;
use std::process::ExitCode;

/// Checks that an RDB file can be read to its end; the exit status is 1 if it can't.
#[derive(Parser, Debug)]
#[command(name = "rekindle check-rdb", version)]
pub struct Options {
    /// The file to check.
    file: String,
    /// Load the data into memory, and print the keys and memory of each type and the biggest keys.
    #[arg(long)]
    stats: bool,
    #[command(flatten)]
    server: ServerOptions,
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    crate::tool::run(args, check)
}

fn check(options: &Options) -> Result<bool, ToolError> {
    println!("[offset 0] Checking RDB file {}", options.file);
    let (file, now_ms) = (open(options.file.as_ref())?, crate::tool::now_ms());
    // The file is read twice.
    let bar = progress_of([&file, &file]);
    let progress = |bytes| bar.inc(bytes);
    let source = || Counted(Cursor::new(file.clone()), &progress);
    let report = check_rdb(source(), Default::default(), now_ms);
    // A server may refuse a file that parses, so the server's loader checks it too.
    let load = LoadOptions::from_config(&options.server.config(), now_ms);
    let loaded = match (report.is_good(), options.stats) {
        (false, _) => Ok(None),
        (true, false) => rdb::check_names(source(), &load).map(|()| None),
        (true, true) => rdb::load(source(), &load).map(|(loaded, _, _)| Some(loaded.keyspace)),
    };
    bar.finish_and_clear();
    // A note can be a whole script.
    for (name, value) in report.aux.iter().filter(|(name, _)| name != engine::notes::NAME) {
        // The record has hashes of passwords. In a damaged file, either its name or its start may be all that shows what it is.
        if name != shared::MAGIC.trim_ascii_end() && !value.starts_with(shared::MAGIC) {
            println!("[info] AUX FIELD {} = '{}'", String::from_utf8_lossy(name), String::from_utf8_lossy(value));
        } else if let Ok(record) = shared::Record::parse(value) {
            let mut table = shared::Table::default();
            table.apply(record);
            println!("[info] {} shared entries read", table.values());
        }
    }
    for db in &report.databases {
        println!("[info] Selecting DB ID {db}");
    }
    if report.functions > 0 {
        println!("[info] {} function libraries read", report.functions);
    }
    let good = match report.outcome.as_ref().expect("the check sets its outcome") {
        Ok(summary) => {
            match summary.checksum {
                Some(_) => println!("[offset {}] Checksum OK", summary.bytes),
                None => println!(
                    "[offset {}] RDB file was saved with checksum disabled: no check performed.",
                    summary.bytes
                ),
            }
            match &loaded {
                Ok(_) => {
                    println!("[offset {}] \\o/ RDB looks OK! \\o/", summary.bytes);
                    true
                }
                Err(error) => {
                    println!("--- RDB ERROR DETECTED ---");
                    println!("The file is whole, and the server refuses it: {error}");
                    false
                }
            }
        }
        Err(error) => {
            println!("--- RDB ERROR DETECTED ---");
            println!("[offset {}] {}", error.offset, error.fault);
            if error.is_unsupported() {
                println!("[additional info] The file may well be intact: check it with the server that wrote it");
            }
            if let Fault::Truncated { expected } = &error.fault {
                println!("[additional info] While doing: {expected}");
            }
            if let Some(key) = &error.key {
                println!("[additional info] Reading key {}", quoted(key));
            }
            if let Some((_, kind)) = report.last_key.as_ref().filter(|_| error.key.is_some()) {
                println!("[additional info] Reading type {kind} ({})", persist::format::kind_name(*kind));
            }
            false
        }
    };
    println!("[info] {} keys read", report.keys);
    println!("[info] {} expires", report.expires);
    println!("[info] {} already expired", report.already_expired);
    if report.empty_keys > 0 {
        println!("[info] {} empty keys skipped", report.empty_keys);
    }
    if let Ok(Some(keyspace)) = &loaded {
        crate::stats::print(keyspace);
    }
    Ok(good)
}
