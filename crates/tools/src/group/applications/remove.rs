//! `rekindle app remove`: ends an application's login and its connections, and deletes its data if that is asked for.

use super::Report;
use super::decisions::{Change, Survey};
use super::error::Error;
use super::running::RunningGroup;
use crate::init::app_folder;
use crate::init::applications::Application;
use crate::wording::{count, warn};
use client::accounts::{self, Account, Place};
use serde_json::json;

/// A move of slots can take keys past a walk over the shards, so the walk is repeated until it finds none.
const WALKS_MAX: usize = 4;

#[derive(clap::Args, Debug)]
pub struct Options {
    /// The application.
    name: String,
    /// Also delete its keys. This works for an application that has been removed earlier, too.
    #[arg(long)]
    delete_data: bool,
}

pub fn run(group: &mut RunningGroup, options: &Options) -> Result<Report, Error> {
    let name = options.name.as_str();
    let survey = group.begin_change(name)?;
    let account = survey.account(name).filter(|account| account.is_application());
    let account = account.ok_or_else(|| Error::Unknown(name.into()))?;
    let doomed = options.delete_data.then(|| own_place(&survey, account)).transpose()?;

    let rules = ["reset", "resetchannels"].map(String::from).into_iter().chain(account.reserving_rules()).collect();
    group.change(&Change { name, rules, is_forced: true }, Account::is_removed)?;
    group.close(name, None)?;
    app_folder::discard(group.admin(), &Application { name: name.into(), database: 0 })?;

    let absent = group.warn_of_absent_servers()?;
    if survey.usage.proxies.iter().any(|proxy| proxy.login.user == name) {
        warn(format_args!("some proxies have logged in as {name}. Restart them from another application's directory"));
    }

    let deleted = doomed.map(|place| delete(group, &place)).transpose()?;
    let mut text = if account.is_removed() {
        format!("{name} was removed already.")
    } else {
        format!("Removed {name}, and closed its connections.")
    };
    match (deleted, own_place(&survey, account)) {
        (Some(keys), Ok(place)) => text += &format!(" Deleted {} in {place}.", count(keys as usize, "key")),
        (None, Ok(place)) => {
            text +=
                &format!(" Its keys stay in {place}. To delete them:\n     rekindle app remove {name} --delete-data");
        }
        (_, Err(_)) => text += " No key was deleted.",
    }
    Ok(Report { text, json: json!({"name": name, "removed": true, "deleted_keys": deleted, "absent_servers": absent}) })
}

/// The place whose keys belong to this application alone.
fn own_place(survey: &Survey, account: &Account) -> Result<Place, Error> {
    let (Some(place), false) = (account.place(), account.is_read_only()) else {
        return Err(Error::NoOwnData(account.name.clone()));
    };
    match accounts::other_writer(&survey.accounts, &account.name, &place) {
        Some(other) => Err(Error::SharedData { other: other.name.clone(), data: place.to_string() }),
        None => Ok(place),
    }
}

fn delete(group: &mut RunningGroup, place: &Place) -> Result<u64, Error> {
    let mut deleted = 0;
    for _ in 0..WALKS_MAX {
        match group.delete_keys(place)? {
            0 => return Ok(deleted),
            keys => deleted += keys,
        }
    }
    Err(Error::KeysReturn(place.to_string()))
}
