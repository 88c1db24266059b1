//! CONFIG GET, SET, REWRITE, RESETSTAT.

use crate::os::log::{self, log};
use crate::services::Services;
use base::glob::glob_matches;
use engine::engine::Engine;
use engine::engine::core::event_rights::EVENTS_OPTION;
use engine::error::{self, Error, Result};
use options::notify::Classes;
use options::{Hook, Mark, OPTIONS, OptionSpec};
use resp::Args;
use std::collections::BTreeMap;

/// CONFIG GET pattern …
pub fn get(e: &mut Engine, a: &Args) -> Result {
    let mut found: BTreeMap<&str, (&[u8], String)> = BTreeMap::new();
    for pattern in a.iter_from(2) {
        let exact = !pattern.iter().any(|b| b"*?[".contains(b));
        for option in OPTIONS {
            for name in option.names() {
                let matches = if exact {
                    name.as_bytes().eq_ignore_ascii_case(pattern)
                } else {
                    glob_matches(pattern, name.as_bytes(), true)
                };
                if matches && (exact || !option.mutability.is_hidden()) {
                    // An option requested by its exact name is returned in the client's spelling.
                    let spelling = if exact { pattern } else { name.as_bytes() };
                    let is_void = option.hook == Hook::Password && e.sharing.is_requirepass_void(&e.core);
                    let value = || if is_void { String::new() } else { option.show(e.config()) };
                    found.entry(name).or_insert_with(|| (spelling, value()));
                }
            }
        }
    }
    e.core.out().map(found.len());
    for (name, value) in found.into_values() {
        e.core.out().bulk(name);
        e.core.out().bulk(value.as_bytes());
    }
    Ok(())
}

fn refused(name: &[u8], reason: &str) -> Error {
    Error::quoting("ERR CONFIG SET failed (possibly related to argument '", name, &format!("') - {reason}"))
}

/// CONFIG SET name value … : applies all settings or none.
pub fn set(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    if !a.len().is_multiple_of(2) {
        return Err(error::SYNTAX);
    }
    let mut chosen: Vec<(&'static OptionSpec, &[u8])> = Vec::new();
    for i in (2..a.len()).step_by(2) {
        let name = &a[i];
        let Some(option) = options::find(name) else {
            return Err(Error::quoting("ERR Unknown option or number of arguments for CONFIG SET - '", name, "'"));
        };
        if !option.mutability.is_live() {
            return Err(refused(name, "can't set immutable config"));
        }
        let loading = !matches!(services.membership.loading(), member::Loading::No | member::Loading::Missing);
        if loading && option.is(Mark::NotWhileLoading) {
            return Err(error::LOADING);
        }
        if option.is(Mark::Protected) && !protected_allowed(e) {
            return Err(refused(name, "can't set protected config"));
        }
        if chosen.iter().any(|(other, _)| std::ptr::eq(*other, option)) {
            return Err(refused(name, "duplicate parameter"));
        }
        chosen.push((option, name));
    }
    let mut next = e.config().clone();
    for (n, (option, name)) in chosen.iter().enumerate() {
        let value = &a[3 + 2 * n];
        let words: Vec<Vec<u8>> = if option.takes_many() {
            resp::split_args(value).map_err(|_| refused(name, "unbalanced quotes"))?
        } else {
            vec![value.to_vec()]
        };
        let words: Vec<&[u8]> = words.iter().map(|w| &w[..]).collect();
        option.parse(&mut next, &words).map_err(|reason| refused(name, &reason))?;
    }
    if chosen.iter().any(|(option, _)| option.name == EVENTS_OPTION) && e.core.may_only_add_events() {
        let present = e.config().notify_keyspace_events.0;
        let added = next.notify_keyspace_events.0;
        if added.any(Classes::KEY_MISS) && !present.any(Classes::KEY_MISS) {
            return Err(refused(
                &a[2],
                "only a user who may run CONFIG SET can add the class m, since it slows all reads",
            ));
        }
        next.notify_keyspace_events.0 = present.with(added);
    }
    for (option, name) in &chosen {
        if let Some(objection) = next.objection_to(option) {
            return Err(refused(name, &objection));
        }
    }
    let options: Vec<&'static OptionSpec> = chosen.iter().map(|(option, _)| *option).collect();
    let shared = e.sharing.prepare_shared_settings(&mut e.core, &options, &next)?;
    // Sockets change last, so that they stay untouched if another setting is refused.
    let (sockets, others): (Vec<_>, Vec<_>) = chosen.iter().partition(|(option, _)| option.hook.changes_sockets());
    let mut applied: Vec<&OptionSpec> = Vec::new();
    for (option, name) in others.into_iter().chain(sockets) {
        // An unchanged value needs no action.
        if option.show(&next) == option.show(e.config()) && !option.is(Mark::NamesFile) {
            continue;
        }
        if let Err(reason) = apply_outside(services, option.hook, &mut next) {
            // The command is atomic, so the settings applied so far are rolled back.
            let mut old = e.config().clone();
            for option in applied {
                if let Err(error) = apply_outside(services, option.hook, &mut old) {
                    log!(Warning, "{} could not be set back: {error}", option.name);
                }
            }
            return Err(refused(name, &reason));
        }
        applied.push(option);
    }
    e.sharing.set_options(&mut e.core, &options, &next, shared);
    crate::os::dialer::set_source(next.bind_source_addr.0);
    if chosen.iter().any(|(option, _)| option.hook == Hook::Voters) {
        let voters = next.quorum_voters.get() as u8;
        services.membership.change(e, |member, now| member.set_voters(now, voters));
    }
    services.membership.configure(e);
    if let Some(driver) = services.mode.cluster_mut() {
        driver.configure(e, &mut services.membership);
    }
    e.core.out().ok();
    Ok(())
}

fn protected_allowed(e: &mut Engine) -> bool {
    use options::values::Protected;
    match e.config().enable_protected_configs {
        Protected::Yes => true,
        Protected::No => false,
        Protected::Local => base::host::is_local_client(&e.core.client().addr),
    }
}

/// Applies the immediate side effects of a change, which may fail.
fn apply_outside(services: &mut Services, hook: Hook, next: &mut options::Config) -> std::result::Result<(), String> {
    match hook {
        Hook::LogLevel => log::set_level(next.loglevel),
        Hook::UserData => base::private::hide(next.hide_user_data_from_log),
        Hook::AppendOnly if next.appendonly => services.persistence.appending.directory.lock().attach().map_err(|error| format!("Unable to turn on AOF: {error}"))?,
        Hook::Dir if !services.membership.aof().is_idle() => return Err("the append only file would stay behind: turn appendonly off first".into()),
        Hook::Dir if next.is_cluster() && std::path::Path::new(next.cluster_config_file.get()).is_relative() => return Err("the cluster configuration file would stay behind".into()),
        Hook::Dir => {
            std::env::set_current_dir(next.dir.get()).map_err(|e| format!("Changing directory: {e}"))?;
            let absolute = std::env::current_dir().map_err(|e| format!("Changing directory: {e}"))?;
            next.dir.0 = absolute.display().to_string();
        }
        // If one command sets both options, the first applies the whole change and the second has nothing left to do.
        Hook::OomScore => services.membership.set_oom_score(next).map_err(|e| format!("Failed to set oom_score_adj: {e}"))?,
        Hook::Port => services.sockets.change(next).map_err(|e| format!("Unable to listen on this port: {e}"))?,
        Hook::TlsPort => {
            services.encryption.change(next).map_err(|e| format!("Unable to update TLS configuration: {e}"))?;
            services.sockets.change(next).map_err(|e| format!("Unable to listen on this port: {e}"))?;
        }
        Hook::Tls => {
            if next.is_cluster() {
                crate::config::cluster::own_port(next).map_err(|error| error.to_string())?;
            }
            services.encryption.change(next).map_err(|e| format!("Unable to update TLS configuration: {e}"))?;
            if next.is_cluster() {
                services.sockets.change(next).map_err(|e| format!("Unable to listen on the cluster bus: {e}"))?;
            }
        }
        Hook::Bind => services.sockets.change(next).map_err(|e| format!("Failed to bind to specified addresses: {e}"))?,
        Hook::Voters => services.membership.may_set_voters(next.quorum_voters.get() as u8).map_err(|error| error.to_string())?,
        Hook::MaxClients => crate::os::descriptors::make_room_for_clients(next).map_err(|shortage| {
            let clients = shortage.clients;
            format!(
                "The operating system is not able to handle the specified number of clients, try with {clients}. Raise the limit of open files (ulimit -n) to serve more."
            )
        })?,
        Hook::Nothing
        | Hook::AppendOnly
        | Hook::AdminToken
        | Hook::Password
        | Hook::AofHistory
        | Hook::PrimaryLink
        | Hook::ReplTimeout
        | Hook::MaxMemory
        | Hook::Allocator
        | Hook::Title
        | Hook::CrashLog
        | Hook::Cluster
        | Hook::Watchdog => {}
    }
    Ok(())
}

/// CONFIG REWRITE. With `all`, options at their default values are written too.
pub fn rewrite(services: &mut Services, e: &mut Engine, all: bool) -> Result {
    use crate::config::Rewrite;
    let purpose = if all {
        Rewrite::AllOptions
    } else if e.core.client().is_sentinel() {
        Rewrite::Role
    } else {
        Rewrite::Options
    };
    crate::config::rewrite_file(e, &mut services.replication.handover, purpose)?;

    // The value stays out of the log, since it may be a password.
    for (option, file) in services.facts.next_start.iter().flat_map(|start| start.overridden(e)) {
        log!(
            Warning,
            "CONFIG REWRITE has saved {option}, but {} overrides it at the next start. Change the option in that file.",
            file.display()
        );
    }
    e.core.out().ok();
    Ok(())
}

/// CONFIG HELP.
pub fn help(e: &mut Engine) -> Result {
    engine::commands::help(
        e.core.out(),
        "CONFIG",
        &[
            ("GET <pattern> [<pattern> ...]", "The options whose names fit, and their values."),
            ("SET <option> <value> [<option> <value> ...]", "Change options: all of these or none."),
            ("RESETSTAT", "Set the counters of INFO back."),
            ("REWRITE", "Write the present settings into the configuration file."),
        ],
    )
}

/// CONFIG RESETSTAT.
pub fn reset_stat(services: &mut Services, e: &mut Engine) -> Result {
    e.stats_mut().reset();
    e.core.reset_slot_stats();
    services.membership.handle(e, member::Event::ResetStats);
    if let Some(driver) = services.mode.cluster_mut() {
        driver.reset_stats(e, &mut services.membership);
    }
    services.defragmenter.reset_stats();
    (services.persistence.appending.loop_ns, services.persistence.saving.saves) = (0, 0);
    services.freer.counts.reset();
    e.store_mut().stats = engine::store::StoreStats::default();
    e.scripts_mut().evicted = 0;
    e.core.out().ok();
    Ok(())
}
