//! `rekindle app list`: the applications with their connections, and the proxies.

use super::Report;
use super::decisions::Survey;
use super::error::Error;
use super::running::RunningGroup;
use super::usage::{self, Login, Proxy, Usage};
use crate::wording::columns;
use base::text::as_line;
use client::accounts::Account;
use serde_json::{Value, json};

pub fn run(group: &mut RunningGroup) -> Result<Report, Error> {
    group.require_all_primaries()?;
    let mut survey = group.survey()?;
    let absent = group.name_absent_servers("The connections and the logins there are not counted")?;
    survey.usage.proxies.sort();
    let Survey { accounts, usage, .. } = &survey;
    let applications: Vec<&Account> = accounts.iter().filter(|account| is_shown(&survey, account)).collect();

    let titles = ["APPLICATION", "DATA", "CONNECTIONS", "OLD PASSWORD"].map(String::from);
    let rows: Vec<_> = [titles.into()].into_iter().chain(applications.iter().map(|app| row(app, usage))).collect();
    let mut text = columns(&rows);
    if !usage.proxies.is_empty() {
        let titles = ["PROXY", "VERSION", "CLIENTS", "LOGIN"].map(String::from);
        let proxies = usage.proxies.iter().map(|proxy| row_of_proxy(&survey, proxy));
        text += &format!("\n{}", columns(&[titles.into()].into_iter().chain(proxies).collect::<Vec<_>>()));
    }

    let json = json!({
        "applications": applications.iter().map(|app| json_of(app, usage)).collect::<Vec<_>>(),
        "proxies": usage.proxies.iter().map(|proxy| json_of_proxy(&survey, proxy)).collect::<Vec<_>>(),
        "absent_servers": absent,
    });
    Ok(Report { text: text.trim_end().to_owned(), json })
}

/// A removed application is shown while its database has keys.
fn is_shown(survey: &Survey, account: &Account) -> bool {
    let may_have_keys = account.named_databases().any(|database| survey.used_databases.contains(&database));
    account.is_application() && (!account.is_removed() || may_have_keys)
}

/// An application's name and data, as all subcommands give them in JSON.
pub fn describe(account: &Account) -> Value {
    let place = account.place();
    json!({
        "name": account.name,
        "database": place.as_ref().map(|place| place.database),
        "prefix": place.as_ref().map(|place| &place.prefix).filter(|prefix| !prefix.is_empty()),
        "read_only": account.is_read_only(),
        "removed": account.is_removed(),
    })
}

/// Whether a login has another password of this user than the newest. That password may have been removed already.
fn is_old(account: &Account, login: &Login) -> bool {
    login.user == account.name && !login.hash.is_empty() && account.hashes().last() != Some(&login.hash.as_str())
}

fn row(account: &Account, usage: &Usage) -> Vec<String> {
    let old_connections = usage.connections(|login| is_old(account, login));
    let old = match usage.last_login(|login| is_old(account, login)) {
        Some((_, ago)) => format!("{old_connections} connected, last login {}", usage::ago(*ago)),
        None if old_connections > 0 => format!("{old_connections} connected"),
        None if account.old_hashes().is_empty() => "-".into(),
        None => "unused".into(),
    };

    let data = account.data_in_words();
    vec![
        as_line(&account.name).into_owned(),
        if account.is_removed() { format!("{data} (removed)") } else { data },
        usage.connections(|login| login.user == account.name).to_string(),
        old,
    ]
}

fn json_of(account: &Account, usage: &Usage) -> Value {
    let last_login = usage.last_login(|login| is_old(account, login));
    let mut json = describe(account);
    json["connections"] = json!(usage.connections(|login| login.user == account.name));
    json["old_passwords"] = json!(account.old_hashes().len());
    json["old_password_connections"] = json!(usage.connections(|login| is_old(account, login)));
    json["old_password_idle_seconds"] = json!(last_login.map(|(_, ago)| ago.as_secs()));
    json
}

fn has_old_password(survey: &Survey, proxy: &Proxy) -> bool {
    survey.account(&proxy.login.user).is_some_and(|account| is_old(account, &proxy.login))
}

fn row_of_proxy(survey: &Survey, proxy: &Proxy) -> Vec<String> {
    let (version, clients) = match proxy.version.as_str() {
        "" => ("older".to_owned(), "?".to_owned()),
        version => (as_line(version).into_owned(), proxy.clients.to_string()),
    };
    let remark = if has_old_password(survey, proxy) { ", with an old password" } else { "" };
    vec![as_line(&proxy.login.ip).into_owned(), version, clients, format!("{}{remark}", as_line(&proxy.login.user))]
}

fn json_of_proxy(survey: &Survey, proxy: &Proxy) -> Value {
    let has_told = !proxy.version.is_empty();
    json!({
        "address": proxy.login.ip,
        "version": has_told.then_some(&proxy.version),
        "clients": has_told.then_some(proxy.clients),
        "user": proxy.login.user,
        "has_old_password": has_old_password(survey, proxy),
    })
}
