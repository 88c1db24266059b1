//! The options of servers with `group`: those that weaken a promise, differ between machines, or will not last.

use super::Severity::{Note, Warning};
use super::{Cure, Findings, disagreement};
use crate::server::{Change, Server, Setting, Settings};
use crate::topology::{Seen, Topology};
use base::promises::{Cost, override_by};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Reports the options, and returns the weaker promises that the operator has chosen.
pub(super) fn examine(topology: &Topology, found: &mut Findings) -> Vec<&'static str> {
    let servers = Vec::from_iter(topology.servers().filter_map(|seen| Some((seen, seen.server.settings.as_ref()?))));

    let mut trades = Vec::new();
    for (seen, settings) in &servers {
        overrides(*seen, settings, &mut trades, found);
        next_start(seen.at, settings, found);
    }
    differences(topology, &servers, found);
    trades
}

/// The steps that give an option a value which outlasts a restart.
pub fn how_to_set(server: &Server, option: &str, value: &str) -> Cure {
    let Some(settings) = &server.settings else {
        return format!("CONFIG SET {option} {value}, then CONFIG REWRITE.").into();
    };
    let change = settings.listed.get(option).map_or(Change::Live, |setting| setting.change);
    steps(settings, change, option, value)
}

/// The step that makes options last which `CONFIG SET` has changed on one server.
pub fn how_to_keep(server: &Server) -> Cure {
    match &server.settings {
        Some(settings) => Cure::from("Then put the options into ").then(file_of(settings)).then("."),
        None => "Then run CONFIG REWRITE.".into(),
    }
}

/// `CONFIG REWRITE` does not help a server with `group`: its file may be read-only, and `local.conf` overrides it.
fn file_of(settings: &Settings) -> Cure {
    if settings.has_local_file { Cure::LocalFile } else { "its configuration (with Helm, the chart's values)".into() }
}

/// A sentence that begins with `opening`, and has the operator add an option to a server's file.
fn put_line(opening: &str, settings: &Settings, option: &str, value: &str) -> Cure {
    Cure::from(format!("{opening} put the line {option} {value} at the end of ")).then(file_of(settings)).then(".")
}

fn steps(settings: &Settings, change: Change, option: &str, value: &str) -> Cure {
    let command = format!("config set {option} {value}");
    match change {
        Change::Shared => {
            Cure::from("Run ").then(Cure::OnPrimary(command)).then(", which reaches all machines and lasts.")
        }
        Change::Live => {
            let opening = format!("For each of these machines, run rekindle cli -h HOST -p PORT {command}, and");
            put_line(&opening, settings, option, value)
        }
        Change::Restart => {
            put_line("On each of these machines,", settings, option, value).then(" Then run ").then(Cure::Restart)
        }
    }
}

fn shown(value: &str) -> &str {
    if value.is_empty() { "\"\"" } else { value }
}

/// Whether the option only follows `appendonly no`, now or after a restart. That has a finding of its own.
fn follows_appendonly(settings: &Settings, option: &str) -> bool {
    let is_ever_off = |setting: &Setting| setting.value == "no" || setting.next.is_some();
    option == "stop-writes-on-bgsave-error" && settings.listed.get("appendonly").is_some_and(is_ever_off)
}

fn overrides(seen: Seen, settings: &Settings, trades: &mut Vec<&'static str>, found: &mut Findings) {
    for (option, Setting { value, .. }) in
        settings.listed.iter().filter(|(name, _)| !follows_appendonly(settings, name))
    {
        let Some(row) = override_by(option, value) else { continue };
        let reason = format!("{option} is {value}. {}", row.effect);
        let cure = how_to_set(seen.server, option, row.sound_value);

        match row.cost {
            Cost::Data => {
                let summary = format!("With {option} {value}, data can be lost");
                found.add(Warning, "unsafe-option", &[seen.at], &reason, cure).summarize(summary);
            }
            Cost::Trade => {
                found.add(
                    Note,
                    "weaker-promise",
                    &[seen.at],
                    &reason,
                    Cure::from("None, if that is intended. The next step undoes it. ").then(cure),
                );
                if !trades.contains(&row.effect) {
                    trades.push(row.effect);
                }
            }
        }
    }
}

fn next_start(at: usize, settings: &Settings, found: &mut Findings) {
    if let Some(error) = &settings.files_error {
        let reason = format!("This release could not start with the server's files as they are now. {error:.500}");
        let cure = "Correct that file before a restart, and let the server's user read it (systemctl reload rekindle).";
        found.add(Warning, "config-unusable", &[at], &reason, cure).summarize("A configuration file is unusable");
    }

    for (option, setting) in settings.listed.iter().filter(|(name, _)| !follows_appendonly(settings, name)) {
        // `rekindle group add` and `remove` rewrite that line, which needs no restart.
        if option == "group" {
            continue;
        }
        let Some(next) = &setting.next else { continue };
        let value = shown(&setting.value);
        let reason = format!("{option} is {value}, but the next start changes it to {}.", shown(next));
        let cure = put_line("To keep it,", settings, option, value);

        if let Some(row) = override_by(option, next).filter(|row| row.cost == Cost::Data) {
            let summary = format!("A restart would set {option} {next}");
            found.add(Warning, "unsafe-option", &[at], &format!("{reason} {}", row.effect), cure).summarize(summary);
        } else if option == "bind" && is_loopback(next) && !is_loopback(value) {
            let reason = format!("{reason} No other machine would reach the server.");
            found.add(Warning, "config-unusable", &[at], &reason, cure).summarize("A restart would cut a server off");
        } else if override_by(option, value).is_some() && override_by(option, next).is_none() {
            // The override has a finding of its own, and nobody should be advised to keep it.
            found.add(Note, "setting-will-not-last", &[at], &reason, "None: the next start restores the sound value.");
        } else {
            let cure = cure.then(" To apply the files instead, run ").then(Cure::Restart);
            found.add(Note, "setting-will-not-last", &[at], &reason, cure);
        }
    }
}

/// Whether a value of `bind` has only loopback addresses, as in the stock redis.conf.
fn is_loopback(bind: &str) -> bool {
    let mut hosts = bind.split(' ').map(|word| word.trim_start_matches('-'));
    hosts.all(|host| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()))
}

fn differences(topology: &Topology, servers: &[(Seen, &Settings)], found: &mut Findings) {
    let Some((first, first_settings)) = servers.first() else { return };
    let options = BTreeMap::from_iter(servers.iter().flat_map(|(_, settings)| &settings.listed));
    // A server that loads or lags gets the shared options by itself.
    let is_in_step = servers.iter().all(|(seen, _)| seen.server.sharing.digest == first.server.sharing.digest);

    for (option, model) in options {
        let Some(default) = &model.compared_default else { continue };
        let is_explained = servers.iter().any(|(_, settings)| follows_appendonly(settings, option));
        if is_explained || model.change == Change::Shared && !is_in_step {
            continue;
        }

        // Each machine's percentage depends on how many servers it has. `capacity.rs` judges the sizes.
        if option == "maxmemory" && servers.iter().all(|(seen, _)| seen.server.memory.is_limit_relative) {
            continue;
        }

        let value_in = |settings: &Settings| settings.listed.get(option).map_or(default, |own| &own.value).clone();
        let values = servers.iter().map(|(seen, settings)| (seen.at, value_in(settings))).collect();
        if let Some((nodes, words)) = disagreement(topology, values) {
            let cure = steps(first_settings, model.change, option, "VALUE");
            found.add(Note, "settings-differ", &nodes, &format!("{option} is {words}."), cure);
        }
    }
}
