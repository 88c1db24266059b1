//! The options of a server with `group`, as far as the verdict needs them. They are in `INFO`, because neither the page
//! nor a tool with the servers' login may run `CONFIG GET`.

use super::{Snapshot, Source, rows};
use crate::config::next_start::{can_share, is_left_to_files};
use base::promises::{self, Cost};
use options::{Config, Hook, Mark, OPTIONS, OptionSpec, Support};

/// Stands for the value of a secret.
const HIDDEN: &str = "SECRET";
/// Stands for a value that follows from the machine's memory.
const IMPLIED: &str = "implied";

pub(super) fn count_unsafe(Source { e, .. }: Source, out: &mut Snapshot) {
    if !e.config().group.is_set() {
        return;
    }

    let guarded = OPTIONS.iter().filter(|option| promises::rests_on(option.name));
    let overrides = guarded.filter_map(|option| promises::override_by(option.name, &option.show(e.config())));
    rows!(out,
        "_" => overrides.filter(|row| row.cost == Cost::Data).count(),
            Gauge "rekindle_group_unsafe_options": "Options of this server with which its group can lose the data.";
    );
}

/// Lists the options that a promise rests on, that will not last, or that should be alike and are not at their default.
pub(super) fn list(Source { services, e, .. }: Source, out: &mut Snapshot) {
    let config = e.config();
    if !config.group.is_set() {
        return;
    }

    rows!(out, "group_has_local_file" => !config.group_secrets.get().is_empty(););
    let next_values = services.facts.next_start.as_ref().and_then(|start| start.values());
    if let Some(Err(error)) = &next_values {
        rows!(out, "group_files_error" => error.to_string(););
    }

    let defaults = Config::default();
    let mut count = 0;
    for (at, option) in OPTIONS.iter().enumerate().filter(|(_, option)| matches!(option.support, Support::Works(_))) {
        // Machines of different sizes then have different backlogs, which is no difference of their options.
        let follows_machine = config.follows_maxmemory(option) && config.maxmemory.percent().is_some();
        let value = if follows_machine { IMPLIED.to_owned() } else { option.as_set(config) };
        let default = option.show(&defaults);
        let next = match &next_values {
            Some(Ok(values)) if is_left_to_files(e, option) => &values[at],
            Some(_) | None => &value,
        };
        let is_listed = promises::rests_on(option.name) || *next != value || is_compared(option) && value != default;
        if !is_listed {
            continue;
        }

        let shown = |text: &str| if option.mutability.is_secret() { HIDDEN } else { text }.to_owned();
        out.record("group_option", count, |out| {
            rows!(out,
                "name" => option.name;
                "value" => shown(&value);
                "default" => default;
                "lasts" => *next == value;
                "next" => shown(next);
                "is_compared" => is_compared(option);
                "change" => way_to_change(config, option);
            );
        });
        count += 1;
    }
}

/// Whether a difference between machines is worth a finding. Some options exist in order to differ.
fn is_compared(option: &OptionSpec) -> bool {
    let is_individual =
        ["admin-hosts", "replica-priority", "replica-votes", "replica-announced"].contains(&option.name);
    option.is_usually_alike() && !is_individual && !option.is_group_state() && !option.mutability.is_hidden()
}

fn way_to_change(config: &Config, option: &OptionSpec) -> &'static str {
    if can_share(config, option) || option.hook == Hook::Voters {
        "shared"
    } else if option.mutability.is_live() && !option.is(Mark::Protected) {
        "live"
    } else {
        "restart"
    }
}
