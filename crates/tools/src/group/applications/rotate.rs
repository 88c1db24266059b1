//! `rekindle app rotate`: a new password for an application or for the proxies, and the end of the old one.

use super::Report;
use super::decisions::{Change, Survey};
use super::error::Error;
use super::running::RunningGroup;
use super::usage::{self, Login};
use crate::init::app_folder;
use crate::init::applications::{Application, PasswordFiles};
use crate::set_up::hash;
use crate::wording::{confirm, list, progress};
use base::rights::Role;
use base::text::as_line;
use client::AdminFolder;
use client::accounts::Account;
use serde_json::json;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::time::Duration;

/// The pause between two looks while the old password has to stay unused.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(clap::Args, Debug)]
pub struct Options {
    /// The application. The name proxy stands for the login that all proxies share.
    name: String,
    /// Remove the old password. This shows its last use, and is refused while a client uses it.
    #[arg(long)]
    finish: bool,
    /// The old password has leaked: remove it at once, and close its clients. Without --finish, this makes a new one first.
    #[arg(long)]
    now: bool,
    /// With --finish, nobody may have logged in with the old password for this long. The command waits for that.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, requires = "finish", conflicts_with = "now")]
    unused_for: u32,
    /// With --finish in a terminal, do not ask for confirmation.
    #[arg(long, requires = "finish")]
    yes: bool,
}

pub fn run(group: &mut RunningGroup, options: &Options) -> Result<Report, Error> {
    let name = options.name.as_str();
    let mut survey = group.begin_change(name)?;
    if name == Role::Proxy.user() && survey.account(name).is_none() {
        provide_proxy_login(group, &survey)?;
        survey = group.survey()?;
    }

    let account = survey.account(name).filter(|account| account.is_application() || account.is_of_proxies());
    let account = account.filter(|account| !account.is_removed()).ok_or_else(|| Error::Unknown(name.into()))?;
    if options.finish {
        return finish(group, account, options);
    }

    if account.is_application() {
        app_folder::path_of(group.admin(), group.admin().file(), &application_of(account))?;
        provide_proxy_login(group, &survey)?;
    }
    begin(group, account, options.now)
}

fn application_of(account: &Account) -> Application {
    Application { name: account.name.clone(), database: account.named_databases().next().unwrap_or(0) }
}

fn is_newest(account: &Account, password: Option<&str>) -> bool {
    password.is_some_and(|password| account.hashes().last() == Some(&hash(password).as_str()))
}

/// Gives a group from an earlier release the user of the proxies, so that their folders need no application's password.
pub fn provide_proxy_login(group: &mut RunningGroup, survey: &Survey) -> Result<(), Error> {
    let name = Role::Proxy.user();
    let admin = group.admin().clone();
    let files = PasswordFiles::of(&admin, name);
    let works = |password: Option<String>| {
        survey
            .account(name)
            .zip(password)
            .is_some_and(|(account, password)| account.hashes().contains(&&*hash(&password)))
    };
    match survey.account(name) {
        // A proxy cannot serve shards.
        _ if group.has_shards() => return Ok(()),
        Some(account) if !account.is_of_proxies() => return Err(Error::ProxyNameTaken),
        Some(_) if works(files.present()?) => return Ok(()),
        Some(_) if !works(files.next()?) => return Err(Error::OldCopy(name.into())),
        Some(_) | None => {}
    }

    let password = files.prepare_next()?;
    let hash = hash(&password);
    let rules = ["reset", "on", &format!("#{hash}"), Role::Proxy.rules()].map(String::from).into();
    group.change(&Change { name, rules, is_forced: false }, |account| account.hashes().contains(&hash.as_str()))?;

    let changed = files.adopt(&password, || app_folder::refresh(&admin, admin.file()))?;
    progress(
        "The proxies now have a user of their own. A running one changes over when it restarts from a new copy of its directory.",
    );
    for folder in changed {
        progress(format_args!("{} has changed.", folder.display()));
    }
    Ok(())
}

/// Writes a user's present password into the files that have it. Returns the folders, or else the file, to pass on.
fn pass_on(admin: &AdminFolder, account: &Account) -> Result<Vec<PathBuf>, crate::init::Error> {
    if account.is_of_proxies() {
        app_folder::refresh(admin, admin.file())?;
        return Ok(app_folder::all(admin)?.into_iter().map(|(_, folder)| folder).collect());
    }

    let delivery = app_folder::deliver(admin, &application_of(account))?;
    let mut paths = Vec::from_iter(delivery.folder);
    if !paths.iter().any(|folder| delivery.url_file.starts_with(folder)) {
        paths.push(delivery.url_file);
    }
    Ok(paths)
}

fn steps_to_change_over(account: &Account) -> &'static str {
    if account.is_of_proxies() {
        "Give each proxy a new copy of its directory. It needs no restart."
    } else {
        "Copy the new directory to each of the application's machines, and restart the application there."
    }
}

/// Adds a new password, unless a rotation is under way. With `is_leaked`, a new one replaces all others.
fn begin(group: &mut RunningGroup, account: &Account, is_leaked: bool) -> Result<Report, Error> {
    let name = account.name.as_str();
    let admin = group.admin().clone();
    let files = PasswordFiles::of(&admin, name);
    let is_under_way =
        !account.old_hashes().is_empty() && is_newest(account, files.present()?.as_deref()) && files.next()?.is_none();
    let password = if is_under_way && !is_leaked { files.required()? } else { files.prepare_next()? };

    let hash = hash(&password);
    if is_leaked {
        keep_only(group, name, &hash, true)?;
    } else {
        let change = Change { name, rules: vec![format!("#{hash}")], is_forced: false };
        group.change(&change, |account| account.hashes().contains(&hash.as_str()))?;
    }

    let paths = files.adopt(&password, || pass_on(&admin, account))?;
    let paths: Vec<String> = paths.iter().map(|path| path.display().to_string()).collect();
    let place = if paths.is_empty() { "the admin directory".to_owned() } else { list(&paths) };
    let steps = steps_to_change_over(account);

    let mut absent = Vec::new();
    let text = if is_leaked {
        absent = group.warn_of_absent_servers()?;
        format!(
            "{name} has a new password, which is in {place}. The old one is removed, and its clients are closed.\n{steps}"
        )
    } else {
        let news = if is_under_way { "has a new password already" } else { "has a new password" };
        format!(
            "{name} {news}, which is in {place}. The old one still works.\n{steps} Then run:\n     \
             rekindle app rotate {name} --finish"
        )
    };
    Ok(Report { text, json: json!({"name": name, "finished": is_leaked, "paths": paths, "absent_servers": absent}) })
}

/// Removes all passwords but one. With `is_leaked`, no proxy can prevent that, and the clients of the others are closed.
fn keep_only(group: &mut RunningGroup, name: &str, hash: &str, is_leaked: bool) -> Result<(), Error> {
    let change = Change { name, rules: vec!["resetpass".into(), format!("#{hash}")], is_forced: is_leaked };
    group.change(&change, |account| account.hashes() == [hash])?;
    if is_leaked { group.close(name, Some(hash)) } else { Ok(()) }
}

fn finish(group: &mut RunningGroup, account: &Account, options: &Options) -> Result<Report, Error> {
    let name = account.name.as_str();
    let admin = group.admin().clone();
    let files = PasswordFiles::of(&admin, name);
    if files.next()?.is_some() {
        return Err(Error::Interrupted(name.into()));
    }
    let password = files.present()?.filter(|password| is_newest(account, Some(password)));
    let password = password.ok_or_else(|| Error::OldCopy(name.into()))?;

    let has_old_password = !account.old_hashes().is_empty();
    if has_old_password && !options.now {
        let was_used = await_disuse(group, account, Duration::from_secs(options.unused_for.into()))?;
        if was_used && !options.yes && io::stdin().is_terminal() && !confirm("remove it") {
            return Err(Error::Declined);
        }
    }

    keep_only(group, name, &hash(&password), options.now)?;
    let absent = group.warn_of_absent_servers()?;
    let text = match (has_old_password, options.now) {
        (true, true) => format!("Removed the old password of {name}, and closed its clients."),
        (true, false) => format!("Removed the old password of {name}."),
        (false, _) => format!("{name} has no old password."),
    };
    Ok(Report { text, json: json!({"name": name, "finished": true, "absent_servers": absent}) })
}

/// Shows the last login with an old password, and waits until it is `unused_for` ago. Cron jobs and PHP hold no
/// connection, so only that shows them. Returns whether any server has seen such a login.
fn await_disuse(group: &mut RunningGroup, account: &Account, unused_for: Duration) -> Result<bool, Error> {
    let old_hashes = account.old_hashes();
    let is_old = |login: &Login| login.user == account.name && old_hashes.contains(&login.hash.as_str());
    let in_use =
        |users: String| Error::InUse { name: account.name.clone(), users, steps: steps_to_change_over(account) };

    group.require_all_primaries()?;
    let mut earlier: Option<Duration> = None;
    loop {
        let usage = group.survey()?.usage;
        let last = usage.last_login(is_old);
        if earlier.is_none() {
            progress(match last {
                Some((login, ago)) => {
                    format!(
                        "The last login with the old password was {}, from {}.",
                        usage::ago(*ago),
                        as_line(&login.ip)
                    )
                }
                None => "No server has seen a login with the old password since that server's start.".into(),
            });
        }
        if let Some(users) = usage.users_in_words(is_old) {
            return Err(in_use(users));
        }

        let Some((login, ago)) = last else { return Ok(earlier.is_some()) };
        match earlier.replace(*ago) {
            Some(earlier) if *ago <= earlier => {
                return Err(in_use(format!("a client that has just logged in from {}", as_line(&login.ip))));
            }
            _ if *ago >= unused_for => return Ok(true),
            None => progress(format_args!("Waiting until it has been unused for {} s.", unused_for.as_secs())),
            Some(_) => {}
        }
        std::thread::sleep(PAUSE);
    }
}
