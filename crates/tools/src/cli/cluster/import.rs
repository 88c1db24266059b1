//! `import`: brings each key of a standalone server's database 0 to its owner. Each primary gets its functions.

use super::carrying::carry;
use super::group::Group;
use super::node::Link;
use super::{Failure, Result, check, complaint, migrate_options, progress_bar, show_progress};
use crate::cli::options::Options;
use base::slots::slot_of;
use client::listing::Address;
use client::uri::Target;
use resp::Value;
use std::collections::BTreeMap;

pub fn import(options: &Options, entry: &Address) -> Result {
    let from = options.manager.from.as_deref();
    let from = from.ok_or(complaint("[ERR] Option '--cluster-from' is required for subcommand 'import'."))?;
    let from = Address::parse(from).filter(|address| !address.host.is_empty()).ok_or(complaint(
        "[ERR] Invalid --cluster-from host. You need to pass a valid address (ie. 120.0.0.1:7000).",
    ))?;
    println!(">>> Importing data from {from} to cluster {entry}");
    let mut group = Group::load(options, entry)?;
    check::require_health(&mut group)?;
    let login = source_login(options, &from)?;
    let mut source = Link::open(options, &login, &from)?;
    source.wait_without_limit()?;
    let info = client::Info::parse(&source.text("INFO")?);
    if info.number("cluster_enabled") != 0 {
        return Err(Failure::Finding("[ERR] The source node should not be a cluster node.".into()));
    }
    let way = choose_way(options, &mut source, &login)?;
    if way == Way::ThroughTool && !info.is_primary() {
        return Err(Failure::Finding(format!("[ERR] The source node {from} is a replica. Name its primary.")));
    }

    let count = info.part("db0", "keys").parse().unwrap_or(0);
    println!("*** Importing {count} keys from DB 0");
    let others: Vec<String> = info.numbered("db").filter(|(db, _)| *db != 0).map(|(db, _)| db.to_string()).collect();
    for db in &others {
        println!("[WARNING] The keys of DB {db} are not imported.");
    }
    copy_functions(&mut group, &mut source)?;
    let (bar, mut cursor) = (progress_bar(count, "keys"), Some(b"0".to_vec()));
    while let Some(current) = cursor {
        let reply = source.call(&[b"SCAN", &current, b"COUNT", b"1000"])?;
        let keys;
        (keys, cursor) = client::reply::page(&reply).map_err(|_| source.puzzled_by("SCAN"))?;
        for key in &keys {
            send(&mut group, &mut source, key, way, bar.is_hidden())?;
            bar.inc(1);
        }
    }
    if others.is_empty() {
        return Ok(());
    }
    Err(Failure::Finding(format!(
        "[ERR] Only DB 0 is imported. The keys of DB {} are still only on {from}.",
        others.join(", ")
    )))
}

/// The source of each library by its name.
fn libraries(link: &mut Link) -> Result<BTreeMap<Vec<u8>, Vec<u8>>> {
    let listed = match link.list("FUNCTION LIST WITHCODE") {
        // Functions came with Redis 7.0.
        Err(Failure::Refused { error, .. }) if error.starts_with("ERR unknown command") => Vec::new(),
        listed => listed?,
    };
    let mut all = BTreeMap::new();
    for library in &listed {
        let pairs = library.pairs();
        let field = |name: &[u8]| pairs.iter().find(|(field, _)| field.as_bytes() == Some(name))?.1.as_bytes();
        let (name, code) =
            field(b"library_name").zip(field(b"library_code")).ok_or_else(|| link.puzzled_by("FUNCTION LIST"))?;
        all.insert(name.to_vec(), code.to_vec());
    }
    Ok(all)
}

/// A library that a primary has already is no conflict, so an import can be repeated.
fn copy_functions(group: &mut Group, source: &mut Link) -> Result {
    let wanted = libraries(source)?;
    if wanted.is_empty() {
        return Ok(());
    }
    println!("*** Importing {} function libraries", wanted.len());
    let mut loads = Vec::new();
    for at in group.primaries() {
        let present = libraries(&mut group.nodes[at].link)?;
        for (name, code) in wanted.iter().filter(|(name, code)| present.get(*name) != Some(code)) {
            if present.contains_key(name) && !group.options.manager.replaces {
                return Err(Failure::Finding(format!(
                    "[ERR] Node {} has another library named {}. --cluster-replace overwrites it.",
                    group.nodes[at].address(),
                    base::text::quoted(name)
                )));
            }
            loads.push((at, code));
        }
    }
    for (at, code) in loads {
        group.nodes[at].link.call(&[b"FUNCTION", b"LOAD", b"REPLACE", code])?;
    }
    Ok(())
}

/// The source has a login of its own, and never gets the cluster's for it.
fn source_login(options: &Options, address: &Address) -> Result<Target> {
    let user = options.manager.from_user.clone();
    let mut password = options.manager.from_password.clone();
    if options.manager.asks_from_password {
        let typed = crate::cli::repl::ask_password("Please input import source node password: ");
        password = Some(typed.map_err(|error| complaint(format!("Error: {error}")))?);
    }
    let login = Target { user, password, ..options.target.at(address) };

    let failed = |error| complaint(format!("Error: {error}"));
    match options.started_as.group(true).map_err(failed)? {
        // The options for TLS describe the cluster, and a group has an authority of its own.
        Some(group) if group.contains(&login) => {
            group.complete(Target { is_secure: false, tls: tls::ClientSettings::default(), ..login }).map_err(failed)
        }
        Some(_) | None => Ok(login),
    }
}

/// How the keys get into the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Migrate,
    ThroughTool,
}

/// `MIGRATE` uses TLS exactly if the source has `tls-cluster`. Trying it out would send the password unencrypted.
fn choose_way(options: &Options, source: &mut Link, login: &Target) -> Result<Way> {
    let cluster = &options.target;
    if !cluster.is_secure && !login.is_secure {
        return Ok(Way::Migrate);
    }

    let reply = source.call_raw(&[b"CONFIG", b"GET", b"tls-cluster"])?;
    let can_migrate = match client::reply::field(&reply, "tls-cluster").as_str() {
        "yes" => cluster.is_secure && login.tls.authority == cluster.tls.authority,
        "no" => !cluster.is_secure,
        // A user that is made for `redis-cli` may have no right but to `MIGRATE`.
        _ => matches!(source.call_raw(&[b"DUMP", b""])?, Value::Error(_)),
    };
    Ok(if can_migrate { Way::Migrate } else { Way::ThroughTool })
}

fn send(group: &mut Group, source: &mut Link, key: &[u8], way: Way, is_printed: bool) -> Result {
    let slot = slot_of(key);
    let owner = group.nodes.iter_mut().find(|node| node.own.slots.contains(slot));
    let owner = owner.ok_or_else(|| Failure::Finding(format!("[ERR] Slot {slot} has no owner.")))?;
    let mut head = format!("Migrating {} to {}: ", String::from_utf8_lossy(key), owner.address());
    if is_printed {
        show_progress(&std::mem::take(&mut head));
    }

    let outcome = match way {
        Way::Migrate => migrate(group.options, source, owner.address(), key),
        Way::ThroughTool => carry(source, &mut owner.link, key, &group.options.manager),
    };
    if let Err(Failure::Refused { by, error }) = outcome {
        let side = if by == source.address { "Source" } else { "Target" };
        return Err(Failure::Finding(format!("{head}{side} {by} replied with error:\n{error}")));
    }

    outcome?;
    if is_printed {
        println!("OK");
    }
    Ok(())
}

fn migrate(options: &Options, source: &mut Link, to: &Address, key: &[u8]) -> Result {
    let port = to.port.to_string();
    let timeout = options.manager.timeout_ms.to_string();
    let mut words = vec!["MIGRATE", &to.host, &port, "", "0", &timeout];
    words.extend(options.manager.copies.then_some("COPY"));
    words.extend(migrate_options(options));
    source.call(&words.into_iter().map(str::as_bytes).chain([&b"KEYS"[..], key]).collect::<Vec<_>>()).map(drop)
}
