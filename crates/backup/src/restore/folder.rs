//! A restore into a folder: one `dump.rdb`, however many shards the source has.
//!
//! The file has no replication position, so no replica resumes on data that went back in time, and no record of a commit quorum. Shared
//! users and options go back in time too, so they are kept only if the operator says so.

use super::applications;
use super::arguments::{Options, warn_of_no_keys};
use super::databases::KeyCounts;
use super::error::RestoreError;
use super::part::{Extras, LoadedPart, report_expired};
use super::source::Source;
use crate::tool::{ToolError, file_error, now_ms, remove_voter_files, write_whole};
use client::access::is_like_address;
use client::tool::counted;
use datafiles::disk::RealDisk;
use datafiles::replay::Base;
use engine::engine::replay::Replayer;
use engine::rdb::Loaded;
use indicatif::ProgressBar;
use persist::disk::Disk;
use std::io::{self, IsTerminal};
use std::path::Path;
use std::time::Duration;

pub fn restore(folder: &Path, options: &Options) -> Result<(), RestoreError> {
    if options.replace || options.only_missing {
        let target = if client::has_group() { "--into-group" } else { "--into redis://HOST:PORT" };
        return Err(RestoreError::Usage(format!(
            "{} is for a running target: {target}",
            if options.replace { "--replace" } else { "--only-missing" }
        )));
    }
    if is_like_address(&options.into) && !folder.exists() {
        return Err(RestoreError::Usage(
            "--into looks like an address. Write redis://HOST:PORT for a running server, or ./NAME for a directory"
                .into(),
        ));
    }
    let path = folder.join("dump.rdb");
    // A server would load an append-only file there instead of the restored data.
    let refuse_data = || {
        let taken = [path.clone(), folder.join("appendonlydir"), folder.join("appendonly.aof")];
        taken.into_iter().find(|path| path.exists()).map_or(Ok(()), |taken| Err(ToolError::Exists(taken)))
    };
    refuse_data()?;
    let source = Source::open(options)?;
    if options.dry_run {
        source.print_plan(options)?;
        println!("Would write {}", path.display());
        if !options.with_shared && !options.without_shared {
            println!(
                "If the data has shared users or options, it would need --with-shared or --without-shared, or ask"
            );
        }
        return Ok(());
    }
    let (mut data, expired) = read(&source, options)?;
    let (keys, keeps_shared) = (data.keys(), keeps_shared(&data.extras, options)?);
    if keeps_shared {
        applications::replace_passwords(&mut data.extras);
    }
    let mut counts = KeyCounts::default();
    counts.extend(data.counts());
    let server = serve(data, options)?;
    let mut base = Base::new(server.engine(), true, None);
    base.options.is_aof_base = false;
    // No client waits for this disk, so one sync at the end will do.
    base.options.syncs_incrementally = false;
    if !keeps_shared {
        base.options.shared = None;
    }
    RealDisk.create_dir(folder).map_err(file_error(folder))?;
    let bar = ProgressBar::new_spinner().with_message(format!("Writing {}", path.display()));
    bar.enable_steady_tick(Duration::from_millis(200));
    let written = write_whole(&path, |file| {
        base.write(file).map_err(io::Error::other).map_err(file_error(&path))?;
        // A server or another restore may have written there since this one began.
        refuse_data()?;
        bar.suspend(|| remove_voter_files(folder))
    });
    bar.finish_and_clear();
    written?;
    // The process is about to end, which is quicker than freeing each key.
    std::mem::forget(server);
    let (file, dir) = (shell_word(&path.to_string_lossy()), shell_word(&folder.to_string_lossy()));
    println!("Written: {counts}");
    println!("Restored {} to {}. To serve them: rekindle server --dir {dir}", counted(keys, "key"), path.display());
    report_expired(expired);
    let target = if client::has_group() { "--into-group" } else { "--into redis://HOST:PORT" };
    let mut command = format!("rekindle restore {file} {target} --replace");
    if let Some(slots) = &options.slots {
        command += &format!(" --slots {slots}");
    }
    if let Some(databases) = &options.db {
        command += &format!(" --db {databases}");
    }
    match &options.keys {
        _ if keys == 0 => warn_of_no_keys(options),
        // Without the pattern, `--replace` would delete all other keys.
        Some(pattern) => {
            println!("To replace these keys in a running group or cluster: {command} --keys={}", shell_word(pattern));
        }
        None if options.slots.is_some() => println!("To replace these slots in a running cluster: {command}"),
        None if options.some_databases().is_some() => {
            println!("To replace these databases in a running group: {command}")
        }
        None => println!("To replace the data of a running group or cluster: {command}"),
    }
    Ok(())
}

/// The text as one word of a shell.
fn shell_word(text: &str) -> String {
    if !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-:".contains(c)) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// All shards as one, and how many of their keys have expired since.
fn read(source: &Source, options: &Options) -> Result<(LoadedPart, u64), RestoreError> {
    let (mut all, mut expired) = (None::<LoadedPart>, 0);
    source.read(options, &mut |mut part| {
        if options.resume_ttl {
            part.resume_expiries(now_ms());
        } else {
            expired += part.expired_since(now_ms());
        }
        match &mut all {
            Some(all) => all.join(part)?,
            None => all = Some(part),
        }
        Ok(())
    })?;
    Ok((all.expect("each source has a shard"), expired))
}

/// An engine with the data, which knows how to save it.
fn serve(data: LoadedPart, options: &Options) -> Result<Replayer, RestoreError> {
    let new = || Replayer::new(&options.server.config(), now_ms());
    let (functions, mut server) = (data.extras.compile()?, new());
    server.start_from(Loaded { keyspace: data.keyspace, functions, shared: data.extras.shared, ..new().finish() });
    Ok(server)
}

/// Neither answer is a safe default: one revives deleted users and old passwords, and the other may lock the applications out.
fn keeps_shared(extras: &Extras, options: &Options) -> Result<bool, RestoreError> {
    let Some(what) = extras.shared_in_words() else { return Ok(!options.without_shared) };
    let answer = if options.with_shared || options.without_shared { Some(options.with_shared) } else { ask(&what) };
    let Some(keeps) = answer else { return Err(RestoreError::Undecided(what)) };
    println!("{} {what}", if keeps { "Bringing back" } else { "Leaving out" });
    Ok(keeps)
}

/// The operator's answer, if there is a terminal and its input does not end.
fn ask(what: &str) -> Option<bool> {
    if !io::stdin().is_terminal() {
        return None;
    }
    eprintln!(
        "The data has {what}. With them, users that were deleted since return, and so do old passwords.
Without them, the primary has the users and options of its own files."
    );
    loop {
        eprint!("Bring them back? [y/n]: ");
        match io::stdin().lines().next()?.ok()?.trim().to_lowercase().as_str() {
            "y" | "yes" => return Some(true),
            "n" | "no" => return Some(false),
            _ => {}
        }
    }
}
