//! ACL: users, their rights and what was refused to them. The rules themselves are in [`acl`].

use crate::commands::options::{int, is};
use crate::engine::core::permissions;
use crate::engine::handlers::Run;
use crate::engine::sharing::Manner;
use crate::engine::{Core, Engine};
use crate::error::{Error, Result};
use crate::table::request::Request;
use acl::log::Entry;
use acl::rules::is_user_name;
use acl::{Denial, PasswordHash, Selector};
use resp::{Args, Out};
use spec::{Categories, Flags};
use std::collections::{BTreeMap, BTreeSet};

/// The handlers of this family. Those that need files or random bytes are in [`super::outside`].
pub(in crate::engine) const COMMANDS: super::Family = &[
    ("acl|cat", Run::Core(cat)),
    ("acl|deluser", Run::Sharing(deluser)),
    ("acl|dryrun", Run::Core(dryrun)),
    ("acl|getuser", Run::Core(getuser)),
    ("acl|help", Run::Core(help)),
    ("acl|list", Run::Core(list)),
    ("acl|log", Run::Admin(log)),
    ("acl|logins", Run::Core(logins)),
    ("acl|setuser", Run::Sharing(setuser)),
    ("acl|users", Run::Core(users)),
    ("acl|whoami", Run::Core(whoami)),
];

fn cat(core: &mut Core, a: &Args) -> Result {
    match a.len() {
        2 => {
            core.out.array(Categories::NAMES.len());
            for (_, name) in Categories::NAMES {
                core.out.bulk(name.as_bytes());
            }
        }
        3 => {
            let unknown = || Error::quoting("ERR Unknown category '", &a[2][..a[2].len().min(128)], "'");
            let wanted = Categories::NAMES.iter().find(|(_, name)| is(&a[2], name)).ok_or_else(unknown)?.0;
            let Core { out, table, .. } = core;
            out.counted(Out::array, |out| {
                let belonging = table.iter_all().filter(|command| command.spec.acl_categories().has(wanted));
                belonging.map(|command| out.bulk(command.spec.name.as_bytes())).count()
            });
        }
        _ => return Err(Error::subcommand_use("ACL", &a[1])),
    }
    Ok(())
}

fn setuser(e: &mut Engine, a: &Args) -> Result {
    if !is_user_name(&a[2]) {
        return Err(Error::fixed("ERR Usernames can't contain spaces or null characters"));
    }
    let rules: Vec<&[u8]> = a.iter_from(3).collect();
    let user =
        e.core.user_after(&a[2], &rules).map_err(|error| Error::new([b"ERR ", &error.in_command()[..]].concat()))?;
    let resets = rules.iter().any(|rule| rule.eq_ignore_ascii_case(b"reset"));
    if !resets {
        e.sharing.check_edit(&e.core, &a[2])?;
    }
    e.sharing.change_users(
        &mut e.core,
        vec![(a[2].into(), Some(user))],
        if resets { Manner::Replace } else { Manner::Edit },
    )?;
    e.core.out.ok();
    Ok(())
}

fn deluser(e: &mut Engine, a: &Args) -> Result {
    if a.iter_from(2).any(|name| name == acl::DEFAULT_NAME) {
        return Err(Error::fixed("ERR The 'default' user cannot be removed"));
    }
    let names: BTreeSet<&[u8]> = a.iter_from(2).collect();
    let deleted = names.iter().filter(|name| e.core.acl.users.find(name).is_some()).count();
    e.sharing.change_users(
        &mut e.core,
        names.into_iter().map(|name| (name.into(), None)).collect(),
        Manner::Replace,
    )?;
    e.core.out.int(deleted as i64);
    Ok(())
}

fn getuser(core: &mut Core, a: &Args) -> Result {
    let Core { acl, out, .. } = core;
    let Some(id) = acl.users.find(&a[2]) else {
        out.null();
        return Ok(());
    };
    let user = acl.users.get(id);
    // Only a user with a rule for databases gets Valkey's field, since some clients of Redis read the fields by position.
    let has_databases = user.is_confined();
    out.map(6 + usize::from(has_databases));
    out.bulk(b"flags");
    let flags = user.flags();
    out.set(flags.len());
    flags.iter().for_each(|flag| out.bulk(flag.as_bytes()));
    out.bulk(b"passwords");
    let hashes = user.password_hashes();
    out.array(hashes.len());
    hashes.for_each(|hash| out.bulk(hash.as_bytes()));
    selector(out, user.root(), has_databases);
    out.bulk(b"selectors");
    out.array(user.further_selectors().len());
    for further in user.further_selectors() {
        out.map(3 + usize::from(has_databases));
        selector(out, further, has_databases);
    }
    Ok(())
}

/// What a selector allows, as pairs of a map.
fn selector(out: &mut Out, selector: &Selector, has_databases: bool) {
    let mut field = |name: &[u8], describe: &dyn Fn(&mut Vec<u8>)| {
        let mut text = Vec::new();
        describe(&mut text);
        out.bulk(name);
        out.bulk(&text);
    };
    field(b"commands", &|text| selector.commands.describe(text));
    field(b"keys", &|text| selector.keys.describe(text));
    field(b"channels", &|text| selector.channels.describe(text));
    if has_databases {
        field(b"databases", &|text| selector.databases.describe(text));
    }
}

fn list(core: &mut Core, _: &Args) -> Result {
    let Core { acl, out, .. } = core;
    out.array(acl.users.iter().len());
    for (name, user) in acl.users.iter() {
        out.bulk(&acl::file::line(name, user));
    }
    Ok(())
}

fn users(core: &mut Core, _: &Args) -> Result {
    let Core { acl, out, .. } = core;
    out.array(acl.users.iter().len());
    acl.users.iter().for_each(|(name, _)| out.bulk(name));
    Ok(())
}

fn whoami(core: &mut Core, _: &Args) -> Result {
    let user = core.client().user;
    core.out.bulk(core.acl.users.name(user));
    Ok(())
}

fn dryrun(core: &mut Core, a: &Args) -> Result {
    let user = core.acl.users.find(&a[2]).ok_or_else(|| Error::quoting("ERR User '", &a[2], "' not found"))?;
    let request = Args::new(a.raw(), &a.spans()[3..]);
    let command = core.table.find_renamed(&request[0], &core.renamed).and_then(|command| match request.get(1) {
        Some(name) if !command.subcommands.is_empty() => command.subcommand(name),
        Some(_) | None => Some(command),
    });
    let command = command.ok_or_else(|| Error::quoting("ERR Command '", &request[0], "' not found"))?;
    if !command.spec.accepts_length_of(&request) {
        return Err(Error::arity(command.spec.name));
    }
    match core.check_rights_of_user(core.acl.users.get(user), core.store.db, &Request::new(command, &request)) {
        // A request whose keys cannot be found fails for its syntax, whoever sends it.
        Ok(()) | Err(Denial::UnknownKeys) => core.out.ok(),
        Err(denial) => core.out.bulk(&permissions::full_text(denial, &a[2], command, &request)),
    }
    Ok(())
}

fn log(e: &mut Engine, a: &Args) -> Result {
    let count = match a.len() {
        2 => 10,
        3 if is(&a[2], "RESET") => {
            if let Some(error) = e.sharing.refusal_while_loading(&e.core, Flags::CHANGES_SERVER) {
                return Err(error);
            }
            e.core.acl.log.clear();
            e.core.out.ok();
            return Ok(());
        }
        3 => usize::try_from(int(&a[2])?).unwrap_or(0),
        _ => return Err(Error::subcommand_use("ACL", &a[1])),
    };
    let Core { acl, out, store, .. } = &mut e.core;
    out.array(acl.log.entries().len().min(count));
    for entry in acl.log.entries().take(count) {
        log_entry(out, entry, store.now_ms);
    }
    Ok(())
}

fn log_entry(out: &mut Out, entry: &Entry, now_ms: i64) {
    let Entry { refusal, count, id, created_ms, updated_ms } = entry;
    let age_s = (now_ms - updated_ms) as f64 / 1000.0;
    out.map(10);
    out.bulk(b"count");
    out.int(*count as i64);
    for (name, value) in [
        ("reason", refusal.reason.name().as_bytes()),
        ("context", refusal.context.name().as_bytes()),
        ("object", &refusal.object),
        ("username", &refusal.user),
    ] {
        out.bulk(name.as_bytes());
        out.bulk(value);
    }
    out.bulk(b"age-seconds");
    out.double(base::num::format_f64(age_s, &mut [0; base::num::F64_TEXT_MAX]));
    out.bulk(b"client-info");
    out.bulk(refusal.client.as_bytes());
    for (name, value) in
        [("entry-id", *id as i64), ("timestamp-created", *created_ms), ("timestamp-last-updated", *updated_ms)]
    {
        out.bulk(name.as_bytes());
        out.int(value);
    }
}

/// Three lists of maps: the last login with each password, the connections by password and address, and the proxies.
fn logins(core: &mut Core, _: &Args) -> Result {
    let Core { acl, clients, clock, out, .. } = core;
    out.map(3);

    out.bulk(b"last-logins");
    out.array(acl.uses.last_logins().count());
    for (user, hash, last) in acl.uses.last_logins() {
        begin_login(out, 1, user, Some(hash), &last.ip);
        out.bulk(b"idle-ms");
        out.int(clock.steady_ms - last.at_ms);
    }

    let logged_in = || clients.iter().map(|(_, client)| client).filter(|client| client.logged_in);
    let mut counts = BTreeMap::new();
    for client in logged_in().filter(|client| client.proxy.is_none()) {
        *counts.entry((client.user, client.password_hash.as_ref(), client.ip())).or_default() += 1;
    }
    out.bulk(b"connections");
    out.array(counts.len());
    for ((user, hash, ip), count) in counts {
        begin_login(out, 1, acl.users.name(user), hash, ip);
        out.bulk(b"count");
        out.int(count);
    }

    let proxies: Vec<_> = logged_in().filter_map(|client| Some((client, client.proxy.as_ref()?))).collect();
    out.bulk(b"proxies");
    out.array(proxies.len());
    for (client, profile) in proxies {
        begin_login(out, 2, acl.users.name(client.user), client.password_hash.as_ref(), client.ip());
        out.bulk(b"version");
        out.bulk(profile.version.as_bytes());
        out.bulk(b"clients");
        out.int(profile.clients.into());
    }
    Ok(())
}

/// Begins a map of `ACL LOGINS` that has so many `further` fields. A login without a password has an empty hash.
fn begin_login(out: &mut Out, further: usize, user: &[u8], hash: Option<&PasswordHash>, ip: &str) {
    let hash = hash.map(acl::hash_in_hex).unwrap_or_default();
    out.map(3 + further);
    for (name, value) in [("user", user), ("hash", hash.as_bytes()), ("ip", ip.as_bytes())] {
        out.bulk(name.as_bytes());
        out.bulk(value);
    }
}

fn help(core: &mut Core, _: &Args) -> Result {
    crate::commands::help(
        &mut core.out,
        "ACL",
        &[
            ("CAT [<category>]", "The categories of commands; the commands of one if given."),
            ("DELUSER <username> [<username> ...]", "Delete users and close their connections."),
            ("DRYRUN <username> <command> [<arg> ...]", "Whether a user may run a request, without running it."),
            ("GENPASS [<bits>]", "A random password, of 256 bits unless told otherwise."),
            ("GETUSER <username>", "What a user may do."),
            ("LIST", "All users as lines of a file."),
            ("LOAD", "Read all users from the ACL file."),
            ("LOG [<count> | RESET]", "What was refused lately, or forget it."),
            ("LOGINS", "Who is logged in with which password, the last login with each, and the proxies."),
            ("SAVE", "Write all users to the ACL file."),
            ("SETUSER <username> <rule> [<rule> ...]", "Make a user, or change what it may do."),
            ("USERS", "The names of all users."),
            ("WHOAMI", "The user of this connection."),
        ],
    )
}
