//! Writing this sentinel's state to its configuration file. `context/saving.rs` knows when that is needed.

use crate::api::{Action, LogLevel, SaveId};
use crate::context::Context;
use crate::context::saving::SaveEnd;
use crate::formats::addr::Addr;
use crate::formats::config::{File, Wanted, level_name, line};
use crate::view::instance::InstanceId;
use crate::view::options::Periods;
use alloc::borrow::ToOwned;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use core::net::IpAddr;

/// Begins a save, if there are unsaved changes and no save is under way.
pub(crate) fn save_if_needed(cx: &mut Context, file: &mut File) {
    if let Some(save) = cx.saving.begin(cx.now, cx.epochs.current()) {
        let text = configuration_text(cx, file);
        cx.out.push(Action::Save { save, text });
    }
}

/// A save has ended.
pub(crate) fn handle_saved(cx: &mut Context, save: SaveId, error: Option<String>) {
    let Some(end) = cx.saving.end(save, error.is_none(), cx.now) else { return };
    match end {
        SaveEnd::Saved(last_change) => {
            cx.out.log(LogLevel::Notice, "Sentinel new configuration saved on disk".into());
            cx.answers.settle_saved(last_change, true, &mut cx.out);
        }
        SaveEnd::Failed => {
            let error = error.unwrap_or_default();
            let text = format!(
                "WARNING: Sentinel was not able to save the new configuration on disk!!!: {error} \
                 This sentinel still votes, and a restart would make it forget its votes."
            );
            cx.out.log(LogLevel::Warning, text);
            cx.answers.settle_saved(cx.saving.last_change(), false, &mut cx.out);
        }
        SaveEnd::FailedAgain => cx.answers.settle_saved(cx.saving.last_change(), false, &mut cx.out),
    }

    // Hellos and requests for votes may have waited for this save.
    cx.touch_all();
}

/// The whole file, with everything that must survive a restart.
fn configuration_text(cx: &Context, file: &mut File) -> Vec<u8> {
    let mut wanted = Vec::new();
    let mut add = |always: bool, words: &[&str]| wanted.push(Wanted { text: line(words), always });
    let yes = |b: bool| if b { "yes" } else { "no" };
    let options = &cx.options;
    add(true, &["myid", &cx.my_id]);
    add(!options.deny_scripts_reconfig, &["deny-scripts-reconfig", yes(options.deny_scripts_reconfig)]);
    add(options.resolve_hostnames, &["resolve-hostnames", yes(options.resolve_hostnames)]);
    add(options.announce_hostnames, &["announce-hostnames", yes(options.announce_hostnames)]);
    for id in cx.view.primaries() {
        for (always, words) in primary_lines(cx, id) {
            add(always, &words.iter().map(String::as_str).collect::<Vec<_>>());
        }
    }
    add(true, &["current-epoch", &cx.epochs.current().to_string()]);
    let texts = [
        ("announce-ip", &options.announce_ip),
        ("sentinel-user", &options.auth_user),
        ("sentinel-pass", &options.auth_pass),
        ("sentinel-pass-file", &options.auth_pass_file),
    ];
    for (name, value) in texts {
        if let Some(value) = value {
            add(true, &[name, value]);
        }
    }
    if options.announce_port != 0 {
        add(true, &["announce-port", &options.announce_port.to_string()]);
    }
    if file.log_level_changed {
        wanted.push(Wanted { text: format!("loglevel {}", level_name(options.log_level)), always: true });
    }
    file.rewrite(wanted)
}

/// The lines of one primary.
fn primary_lines(cx: &Context, id: InstanceId) -> Vec<(bool, Vec<String>)> {
    let instance = &cx.view[id];
    let primary = instance.primary();
    let options = &primary.options;
    let name = &instance.name;
    let addr = cx.view.current_address(id);
    let mut lines = Vec::new();
    let mut add = |always: bool, option: &str, values: &[&str]| {
        let mut words = vec![option.to_owned(), name.clone()];
        words.extend(values.iter().map(|v| (*v).to_owned()));
        lines.push((always, words));
    };
    let place = |addr: &Addr| {
        // Without `resolve-hostnames` the next start would refuse a name.
        let needs_ip = !cx.options.resolve_hostnames && addr.host.parse::<IpAddr>().is_err();
        let host = match addr.ip {
            Some(ip) if needs_ip => ip.to_string(),
            Some(_) | None => cx.announced(addr),
        };
        (host, addr.port.to_string())
    };

    let (host, port) = place(addr);
    add(true, "monitor", &[&host, &port, &options.quorum.to_string()]);
    let mut number = |option: &str, value: u64, default: u64| add(value != default, option, &[&value.to_string()]);
    // A restart takes these defaults, even if `SENTINEL DEBUG` has changed the present ones.
    let defaults = Periods::default();
    number("down-after-milliseconds", options.down_after_ms, defaults.default_down_after);
    number("failover-timeout", options.failover_timeout_ms, defaults.default_failover_timeout);
    number("parallel-syncs", options.parallel_syncs, 1);
    number("master-reboot-down-after-period", options.reboot_down_after_ms, 0);
    let texts = [
        ("notification-script", &options.notification_script),
        ("client-reconfig-script", &options.client_reconfig_script),
        ("auth-pass", &options.auth_pass),
        ("auth-pass-file", &options.auth_pass_file),
        ("auth-user", &options.auth_user),
    ];
    for (option, value) in texts {
        if let Some(value) = value {
            add(true, option, &[value]);
        }
    }
    add(true, "config-epoch", &[&primary.config_epoch.to_string()]);
    add(true, "leader-epoch", &[&primary.vote.epoch.to_string()]);

    let is_replaced = !addr.same(&instance.addr);
    // One replica's name can come to resolve to another's address. A file with both would be refused.
    let mut written = BTreeSet::new();
    for replica in &primary.replicas {
        let replica = &cx.view[*replica].addr;
        // Once the promoted replica is written as the primary, the old primary is one of its replicas.
        let (host, port) = place(if is_replaced && replica.same(addr) { &instance.addr } else { replica });
        if written.insert((host.parse::<IpAddr>().map_err(|_| host.to_ascii_lowercase()), port.clone())) {
            add(true, "known-replica", &[&host, &port]);
        }
    }
    for (run_id, sentinel) in primary.sentinels.iter().filter(|(_, id)| cx.view.peer(**id).verified) {
        let (host, port) = place(&cx.view[*sentinel].addr);
        add(true, "known-sentinel", &[&host, &port, run_id]);
    }
    for (from, to) in options.renamed.values() {
        add(true, "rename-command", &[from, to]);
    }
    lines
}
