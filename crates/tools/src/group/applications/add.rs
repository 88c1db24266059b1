//! `rekindle app add`: chooses an application's data, creates its user, and writes its folder.

use super::Report;
use super::decisions::{Change, Survey};
use super::error::Error;
use super::rotate;
use super::running::RunningGroup;
use crate::init::app_folder::{self, Delivery};
use crate::init::applications::{Application, PasswordFiles};
use crate::set_up::hash;
use base::rights::{self, Role};
use client::accounts::{self, Account, Place, WILDCARDS};
use serde_json::json;

const NAME_BYTES_MAX: usize = 64;
const PREFIX_BYTES_MAX: usize = 256;

#[derive(clap::Args, Debug, Default)]
pub struct Options {
    /// The name of the application, of its user and of its directory.
    name: String,
    /// Confine it to the keys that begin with this text, instead of a database. A group with shards needs that.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Use this database. The default is the last one that is free, or 0 with --prefix.
    #[arg(long, value_name = "N")]
    database: Option<usize>,
    /// It may only read, as for reports. It reads database 0, unless another option names its data.
    #[arg(long)]
    read_only: bool,
    /// With --read-only, read the data of this application.
    #[arg(long, value_name = "NAME", requires = "read_only", conflicts_with_all = ["prefix", "database"])]
    of: Option<String>,
    /// Give it the keys that are there already, such as those of a removed application.
    #[arg(long, conflicts_with = "read_only")]
    adopt_data: bool,
}

pub fn run(group: &mut RunningGroup, options: &Options) -> Result<Report, Error> {
    let name = options.name.as_str();
    check_words(options)?;
    app_folder::path_of(group.admin(), group.admin().file(), &Application { name: name.into(), database: 0 })?;

    group.require_all_servers()?;
    let survey = group.begin_change(name)?;
    let place = choose_place(&survey, options, group.has_shards())?;
    let existing = survey.account(name).filter(|account| !account.is_removed());
    if let Some(place) = &place
        && existing.is_none()
        && !options.read_only
    {
        claim(group, &survey, options, place)?;
    }

    rotate::provide_proxy_login(group, &survey)?;
    let admin = group.admin().clone();
    let files = PasswordFiles::of(&admin, name);
    let password = match existing {
        Some(account) => known_password(&files, account)?,
        None => files.prepare_next()?,
    };

    let hash = hash(&password);
    let rights = match &place {
        Some(place) => rights::of_application(place.database, &place.prefix, options.read_only),
        None => Role::App.rules().to_owned(),
    };
    let rules = format!("reset on #{hash} {rights}").split(' ').map(String::from).collect();
    group.change(&Change { name, rules, is_forced: false }, |account| account.hashes().contains(&hash.as_str()))?;

    // The lock does not keep out a command that runs from another copy of the admin folder.
    let survey = group.survey()?;
    choose_place(&survey, options, group.has_shards())?;

    let app = Application { name: name.into(), database: place.as_ref().map_or(0, |place| place.database) };
    let delivery = files.adopt(&password, || app_folder::deliver(&admin, &app))?;
    let account = survey.account(name).ok_or_else(|| Error::Unknown(name.into()))?;
    Ok(report(group, account, existing.is_none(), &delivery))
}

fn check_words(Options { name, prefix, .. }: &Options) -> Result<(), Error> {
    // Some file systems do not tell names apart that differ only in case.
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let has_form = name.starts_with(is_plain) && name.chars().all(|c| is_plain(c) || "-_".contains(c));
    if !has_form || name.len() > NAME_BYTES_MAX {
        return Err(Error::BadName(name.clone()));
    }
    if name == "default" || Role::ALL.iter().any(|role| *role != Role::App && role.user() == name) {
        return Err(Error::NameTaken(name.clone()));
    }

    let is_special = |c: char| c.is_whitespace() || c.is_control() || WILDCARDS.contains(&c);
    let is_wrong =
        |prefix: &String| prefix.is_empty() || prefix.len() > PREFIX_BYTES_MAX || prefix.contains(is_special);
    if prefix.as_ref().is_some_and(is_wrong) { Err(Error::BadPrefix) } else { Ok(()) }
}

/// The place that the options name, if they name one.
fn named_place(survey: &Survey, options: &Options) -> Result<Option<Place>, Error> {
    if let Some(name) = &options.of {
        let other = survey.account(name).filter(|account| account.is_application());
        let other = other.ok_or_else(|| Error::Unknown(name.clone()))?;
        let place = if other.is_first() { Some(Place::whole(0)) } else { other.place() };
        return place.map(Some).ok_or_else(|| Error::NoSinglePlace(name.clone()));
    }

    let is_named = options.prefix.is_some() || options.database.is_some() || options.read_only;
    let place = Place { database: options.database.unwrap_or(0), prefix: options.prefix.clone().unwrap_or_default() };
    if place.database >= survey.database_count {
        return Err(Error::NoSuchDatabase { wanted: place.database, last: survey.database_count.saturating_sub(1) });
    }
    Ok(is_named.then_some(place))
}

/// The place of the application, which is `None` for the first one. A repeated command chooses the same place.
fn choose_place(survey: &Survey, options: &Options, has_shards: bool) -> Result<Option<Place>, Error> {
    let name = &options.name;
    let account = survey.account(name);
    if account.is_some_and(|account| !account.is_application()) {
        return Err(Error::NameTaken(name.clone()));
    }

    let named = named_place(survey, options)?;
    if name == Role::App.user() {
        return if named.is_none() { Ok(None) } else { Err(Error::FirstIsUnconfined) };
    }

    let place = match named.or_else(|| account?.place()) {
        Some(place) => place,
        None if has_shards => return Err(Error::NeedsPrefix(name.clone())),
        None => Place::whole(free_database(survey).ok_or_else(|| Error::NoFreeDatabase(name.clone()))?),
    };
    if let Some(account) = account.filter(|account| !account.is_removed())
        && (account.place().as_ref() != Some(&place) || account.is_read_only() != options.read_only)
    {
        return Err(Error::Exists { name: name.clone(), data: account.data_in_words() });
    }
    if !options.read_only
        && let Some(other) = accounts::other_writer(&survey.accounts, name, &place)
    {
        return Err(Error::Overlap { other: other.name.clone(), data: other.data_in_words() });
    }
    Ok(Some(place))
}

/// A database without keys that no user names. That of a removed application is the last resort.
///
/// The search begins at the end. Programs that share the first application's login use the low numbers, and a queue can
/// be empty while it is in use.
fn free_database(survey: &Survey) -> Option<usize> {
    let users_of = |database: usize| {
        survey.accounts.iter().filter(move |account| account.named_databases().any(|named| named == database))
    };
    let empty = || (1..survey.database_count).rev().filter(|database| !survey.used_databases.contains(database));

    let unnamed = empty().find(|database| users_of(*database).next().is_none());
    unnamed.or_else(|| empty().find(|database| users_of(*database).all(Account::is_removed)))
}

/// Checks that a new application inherits no keys by accident, and ends the claims of removed applications to its place.
fn claim(group: &mut RunningGroup, survey: &Survey, options: &Options, place: &Place) -> Result<(), Error> {
    let has_left_it =
        |account: &&Account| account.is_removed() && account.places().iter().any(|own| own.overlaps(place));
    let is_other_former_owner = |account: &&Account| has_left_it(account) && account.name != options.name;
    let former_owners: Vec<&str> = survey.accounts.iter().filter(has_left_it).map(|account| &*account.name).collect();

    if !options.adopt_data && group.has_keys(place)? {
        let (origin, or_else) = match former_owners.first() {
            Some(owner) => (
                format!(", which the removed application {owner} has left"),
                format!(". To delete them: rekindle app remove {owner} --delete-data"),
            ),
            None => Default::default(),
        };
        return Err(Error::HasKeys { name: options.name.clone(), data: place.to_string(), origin, or_else });
    }

    // A reader was given the data of the former owner, and not that of the new one.
    let former_places: Vec<Place> =
        survey.accounts.iter().filter(is_other_former_owner).flat_map(Account::places).collect();
    let reads_there = |account: &&Account| {
        let is_left_over = |own: &Place| own.overlaps(place) && former_places.iter().any(|former| former.contains(own));
        account.is_read_only() && !account.is_removed() && account.places().iter().any(is_left_over)
    };
    if let Some(reader) = survey.accounts.iter().find(reads_there) {
        return Err(Error::LeftReader { reader: reader.name.clone(), data: place.to_string() });
    }

    for name in former_owners.into_iter().filter(|name| *name != options.name) {
        let change = Change { name, rules: vec!["resetdbs".into()], is_forced: false };
        group.change(&change, |account| account.places().is_empty())?;
    }
    Ok(())
}

/// The password of an application that exists, from an earlier run of the command.
fn known_password(files: &PasswordFiles, account: &Account) -> Result<String, Error> {
    let is_newest = |password: &String| account.hashes().last() == Some(&hash(password).as_str());
    let known = [files.next()?, files.present()?].into_iter().flatten().find(is_newest);
    known.ok_or_else(|| Error::OldCopy(account.name.clone()))
}

fn report(group: &RunningGroup, account: &Account, is_new: bool, delivery: &Delivery) -> Report {
    let name = &account.name;
    let data = account.data_in_words();
    let mut text =
        if is_new { format!("Added {name}, with {data}.") } else { format!("{name} exists already, with {data}.") };

    let url = delivery.url_file.display();
    text += &match &delivery.folder {
        Some(folder) if !group.has_shards() && group.admin().file().address.is_none() => {
            format!(" Wrote {}.\n{}", folder.display(), app_folder::how_to_connect(folder))
        }
        Some(_) | None if group.has_shards() => format!(" Its URL is in {url}. It needs a cluster client."),
        Some(_) | None => format!(" Its URL is in {url}."),
    };

    let mut json = super::list::describe(account);
    json["added"] = json!(is_new);
    json["directory"] = json!(delivery.folder.as_ref().map(|folder| folder.display().to_string()));
    json["url_file"] = json!(url.to_string());
    Report { text, json }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        options: Options,
    }

    #[test]
    fn an_application_gets_data_that_no_other_writes() {
        let users = [
            "app on #a ~* +@all",
            "ops on #a ~* +@all",
            "orders on #a ~* db=7 +@all",
            "gone off ~* db=6 -@all",
            "mail on #a ~mail:* db=0 +@all",
            "reports on #a %R~* db=4 +@all",
        ];
        let mut survey = Survey {
            accounts: users.iter().map(|user| Account::parse(&format!("user {user}")).unwrap()).collect(),
            database_count: 8,
            used_databases: [0, 5].into(),
            ..Survey::default()
        };
        let outcome = |survey: &Survey, words: &str, has_shards: bool| {
            let Line { options } = Line::parse_from(["add"].into_iter().chain(words.split(' ')));
            match check_words(&options).and_then(|()| choose_place(survey, &options, has_shards)) {
                Ok(place) => place.map_or("everything".into(), |place| place.to_string()),
                Err(error) => format!("{error:?}"),
            }
        };

        for (words, expected) in [
            ("new", "database 3"),
            ("orders", "database 7"),
            ("gone", "database 6"),
            ("mail", "the prefix 'mail:'"),
            ("app", "everything"),
            ("new --prefix mailer:", "the prefix 'mailer:'"),
            ("new --read-only", "database 0"),
            ("new --read-only --of orders", "database 7"),
            ("new --database 4", "database 4"),
            ("new --prefix mail", "Overlap"),
            ("new --prefix mail:eu:", "Overlap"),
            ("new --database 0", "Overlap"),
            ("new --database 7 --prefix x", "Overlap"),
            ("new --database 8", "NoSuchDatabase"),
            ("new --prefix x*", "BadPrefix"),
            ("new --read-only --of ops", "Unknown"),
            ("orders --read-only", "Exists"),
            ("orders --prefix o:", "Exists"),
            ("reports", "Exists"),
            ("app --prefix a:", "FirstIsUnconfined"),
            ("ops", "NameTaken"),
            ("admin", "NameTaken"),
            ("../x", "BadName"),
            ("Orders", "BadName"),
        ] {
            let outcome = outcome(&survey, words, false);
            assert!(outcome.starts_with(expected), "{words}: {outcome}");
        }

        assert!(outcome(&survey, "new", true).starts_with("NeedsPrefix"));
        survey.used_databases.extend(1..=3);
        assert_eq!(outcome(&survey, "new", false), "database 6");
        survey.used_databases.insert(6);
        assert!(outcome(&survey, "new", false).starts_with("NoFreeDatabase"));
    }
}
