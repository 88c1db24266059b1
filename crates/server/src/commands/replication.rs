//! REPLICAOF, FAILOVER, PSYNC, SYNC, REPLCONF, WAIT, WAITAOF, ROLE: passes clients' requests to the member, and words
//! its answers as Redis does.

use crate::dispatch::accept::seen_ip;
use crate::dispatch::membership::replica_id;
use crate::os::log::log;
use crate::services::Services;
use base::group_name::{self, GroupName};
use base::listpack::Backlen;
use engine::clients::ClientFlags;
use engine::clients::blocking::{Acknowledgements, LocalSync};
use engine::commands::options::{int, is};
use engine::engine::{Action, Engine};
use engine::error::{self, Error, Result};
use member::{Event, PromoteError, SyncError, SyncRequest};
use repl::{Contact, FailoverError, FailoverRequest, Parts, PsyncAnswer, ReplicaId, Stage};
use resp::Args;

/// Servers of another group keep trying, so a refusal is logged only this often, milliseconds.
const STRANGER_LOG_MS: i64 = 60_000;

/// `REPLICAOF host port [FORCE] | NO ONE [FORCE [PREVIEW | ANYWAY | ALONE]]`.
pub fn replicaof(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    change_role(services, e, a)?;

    // The record of an earlier handover must not undo this change at the next start.
    let role = options::values::ReplicaOf(services.membership.primary().cloned());
    if e.core.client().is_sentinel() {
        services.replication.handover.remove_if_outdated(&role);
    } else {
        services.replication.handover.update(&role);
    }
    Ok(())
}

fn change_role(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let is_forced = a.len() >= 4;
    if e.core.client().flags.any(ClientFlags::REPLICA) {
        return Err(Error::fixed("ERR Command is not valid when client is a replica."));
    }
    if services.membership.failover_stage() != Stage::None {
        return Err(Error::fixed("ERR REPLICAOF not allowed while failing over."));
    }
    if is(&a[1], "NO") && is(&a[2], "ONE") {
        if is_forced {
            return super::quorum::force(services, e, a.get(4));
        }
        let (was_replica, by_sentinel) =
            (services.membership.is_replica(), e.core.client().flags.any(ClientFlags::SENTINEL));
        services.membership.change(e, |member, now| member.promote(now, by_sentinel)).map_err(|error| match error {
            PromoteError::Loading => error::LOADING,
            PromoteError::Quorum(error) => Error::new(format!("ERR {error}")),
            PromoteError::DataMissing => Error::fixed(
                "ERR This replica dropped its data for a full sync that has not succeeded yet, and would be an empty master. Let it follow a master, or restart it to load its data file",
            ),
        })?;
        if services.membership.is_candidate() {
            log!(Notice, "Commit quorum: a candidate now (user request from '{}')", e.core.client().addr);
        } else if was_replica {
            log!(Notice, "MASTER MODE enabled (user request from '{}')", e.core.client().addr);
        }
        e.core.out().ok();
        return Ok(());
    }
    let port = match base::num::parse_i64(&a[2]) {
        Some(port @ 0..=65535) => port as u16,
        Some(_) | None => return Err(Error::fixed("ERR Invalid master port")),
    };
    let host = String::from_utf8_lossy(&a[1]).into_owned();
    if !options::values::ReplicaOf::can_hold(&host) {
        return Err(Error::fixed("ERR Invalid master host: it is empty, or begins or ends with a space"));
    }
    if services.membership.primary() == Some(&(host.clone(), port)) && !is_forced && !services.membership.is_candidate()
    {
        log!(
            Notice,
            "REPLICAOF would result into synchronization with the master we are already connected with. No operation performed."
        );
        e.core.out().simple("OK Already connected to specified master");
        return Ok(());
    }
    log!(Notice, "REPLICAOF {host}:{port} enabled (user request from '{}')", e.core.client().addr);
    log!(Notice, "Connecting to MASTER {host}:{port}");
    if is_forced {
        services.membership.change(e, |member, now| member.leave(now, (host, port)));
    } else {
        services.membership.handle(e, Event::Follow((host, port)));
    }
    if !e.core.client().is_sentinel() {
        services.membership.handle(e, Event::OperatorChosePrimary);
    }
    e.core.out().ok();
    Ok(())
}

/// `FAILOVER [TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]`, or `FAILOVER SITE name`.
pub fn failover(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let refused = |error: FailoverError| Error::new(format!("ERR {error}"));
    if a.len() == 2 && is(&a[1], "abort") {
        services.membership.change(e, |member, now| member.failover(now, None)).map_err(refused)?;
        e.core.out().ok();
        return Ok(());
    }
    if a.len() == 3 && is(&a[1], "site") {
        return super::quorum::switch(services, e, &a[2]);
    }
    let mut request = FailoverRequest::default();
    let mut i = 1;
    while let Some(word) = a.get(i) {
        if is(word, "timeout") && i + 1 < a.len() && request.timeout_ms.is_none() {
            let ms = int(&a[i + 1])?;
            if ms <= 0 {
                return Err(Error::fixed("ERR FAILOVER timeout must be greater than 0"));
            }
            request.timeout_ms = Some(ms);
            i += 2;
        } else if is(word, "to") && i + 2 < a.len() && request.target.is_none() {
            request.target = Some((String::from_utf8_lossy(&a[i + 1]).into_owned(), int(&a[i + 2])?));
            i += 3;
        } else if is(word, "force") && !request.force {
            request.force = true;
            i += 1;
        } else {
            return Err(error::SYNTAX);
        }
    }
    services.membership.change(e, |member, now| member.failover(now, Some(request))).map_err(refused)?;
    e.core.out().ok();
    Ok(())
}

/// The member's ID for the current client.
pub(super) fn current(e: &Engine) -> ReplicaId {
    replica_id(e, e.core.current()).expect("the client that runs a command is there")
}

fn refused(error: SyncError) -> Error {
    Error::new(error.to_string())
}

/// Refuses a sync while replies are unsent, because they would end up in the middle of the replication data.
fn refuse_pending_output(e: &mut Engine) -> Result {
    let is_free = e.core.out().buf.is_empty();
    is_free.then_some(()).ok_or(Error::fixed("ERR SYNC and PSYNC are invalid with pending output"))
}

/// Refuses the command on a session of `primary-port`. Another server's requests must stay on this server, and a relay could not carry the
/// replication stream.
fn refuse_session(e: &mut Engine) -> Result {
    if e.core.client().flags.any(ClientFlags::SESSION) {
        Err(engine::clients::sessions::FOR_CLIENTS_ONLY)
    } else {
        Ok(())
    }
}

/// Refuses a sync on a cluster primary that has restarted empty, so that it does not empty its replicas.
fn refuse_while_standing_back(services: &Services) -> Result {
    let serves = services.membership.data_node().cluster().is_none_or(cluster::Cluster::serves_replicas);
    if serves { Ok(()) } else { Err(refused(SyncError::StartedEmpty)) }
}

/// `PSYNC id offset [FAILOVER]`. With FAILOVER, the primary asks this server to take over, and becomes its replica by
/// the same request.
pub fn psync(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    if e.core.client().flags.any(ClientFlags::REPLICA) {
        return Ok(());
    }
    refuse_session(e)?;
    refuse_pending_output(e)?;
    refuse_while_standing_back(services)?;
    if a.get(3).is_some_and(|word| is(word, "failover")) {
        services.membership.change(e, |member, now| member.take_over(now, &a[1])).map_err(refused)?;
        log!(Notice, "MASTER MODE enabled (failover request from '{}')", e.core.logged_client_line(e.core.current()));
    }
    let (client, seen_ip) = (current(e), &seen_ip(e));
    let Some(offset) = base::num::parse_i64(&a[2]) else {
        log!(Warning, "Replica {seen_ip} asks for synchronization but with a wrong offset");
        return Err(error::NOT_INTEGER);
    };
    let request =
        SyncRequest { client, seen_ip, id: &a[1], offset, newest_feature: e.store().keyspace.newest_feature() };
    match services.membership.change(e, |member, now| member.psync(now, request)).map_err(refused)? {
        PsyncAnswer::Continue(line) => {
            e.stats_mut().partial_syncs += 1;
            e.core.out().simple(&line);
        }
        PsyncAnswer::FullSync { refused } => {
            e.stats_mut().partial_sync_refusals += u64::from(refused);
            e.stats_mut().full_syncs += 1;
        }
    }
    attached(e);
    Ok(())
}

/// SYNC: a full sync without a reply line.
pub fn sync(services: &mut Services, e: &mut Engine) -> Result {
    if e.core.client().flags.any(ClientFlags::REPLICA) {
        return Ok(());
    }
    refuse_session(e)?;
    refuse_pending_output(e)?;
    refuse_while_standing_back(services)?;
    let (client, seen_ip) = (current(e), seen_ip(e));
    services.membership.change(e, |member, now| member.sync(now, client, &seen_ip)).map_err(refused)?;
    e.stats_mut().full_syncs += 1;
    attached(e);
    Ok(())
}

/// Marks the current client as a replica.
fn attached(e: &mut Engine) {
    e.core.client().flags.set(ClientFlags::REPLICA, true);
    e.core.defer(Action::FeedReplica(e.core.current()));
}

/// What the current client has announced about itself as a replica.
fn contact<'a>(services: &'a mut Services, e: &Engine) -> &'a mut Contact {
    services.membership.contact_mut(current(e), &seen_ip(e))
}

/// REPLCONF option value …
pub fn replconf(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    if a.len().is_multiple_of(2) {
        return Err(error::SYNTAX);
    }
    refuse_session(e)?;
    if a.get(1).is_some_and(|option| is(option, "relay")) {
        return super::relay::introduce(services, e, a);
    }
    if a.get(1).is_some_and(|option| is(option, relay::TRUNK_OPTION)) {
        return super::relay::open_trunk(services, e, a);
    }
    if a.get(1).is_some_and(|option| is(option, relay::QUESTION)) {
        return super::relay::tell_offset(services, e, a);
    }
    if a.get(1).is_some_and(|option| is(option, relay::CONTACT_OPTION)) {
        return super::relay::open_contact(services, e, a);
    }
    if a.get(1).is_some_and(|option| is(option, relay::BUSY_OPTION)) {
        return super::relay::hear_busy(services, e, a);
    }
    // Recognize a recent Redis, which announces no version. It sends this option only from 8.8 on, and only if it loads without a disk.
    // Redis ignores the error that the loop below returns for the option.
    if a.iter_from(1).step_by(2).any(|option| is(option, "rdb-no-checksum")) {
        contact(services, e).backlen.get_or_insert(Backlen::Short);
    }
    for i in (1..a.len()).step_by(2) {
        let (option, value) = (&a[i], &a[i + 1]);
        let number = || base::num::parse_i64(value).ok_or(error::NOT_INTEGER);
        match () {
            () if is(option, "listening-port") => {
                let port = number()?;
                contact(services, e).port = u16::try_from(port).map_err(|_| error::NOT_INTEGER)?;
            }
            () if is(option, "ip-address") => {
                if value.len() > 255 {
                    return Err(Error::new(format!(
                        "ERR REPLCONF ip-address provided by replica instance is too long: {} bytes",
                        value.len()
                    )));
                }
                // Sentinels read this value from INFO, and it ends up in their files and this server's.
                if !value.iter().all(|byte| byte.is_ascii_graphic() && !b",=".contains(byte)) {
                    return Err(Error::fixed(
                        "ERR REPLCONF ip-address provided by replica instance is neither an address nor a host name",
                    ));
                }
                contact(services, e).announced_ip = String::from_utf8_lossy(value).into_owned();
            }
            // `archived` is sent as a capability, because all servers ignore capabilities that they do not know.
            () if is(option, "capa") && is(value, "archived") => services.membership.handle(e, Event::GroupIsArchived),
            () if is(option, "capa") => {
                let capabilities = &mut contact(services, e).capabilities;
                capabilities.eof |= is(value, "eof");
                capabilities.psync2 |= is(value, "psync2");
                capabilities.replid2 |= is(value, "replid2");
                capabilities.history |= is(value, "history");
                capabilities.archiver |= is(value, "archiver");
                capabilities.zstd |= is(value, "zstd");
                capabilities.zstd_pieces |= is(value, "zstd-pieces");
                if let Some(megabytes) = value.strip_prefix(b"room-") {
                    capabilities.room_mb = String::from_utf8_lossy(megabytes).parse().unwrap_or(0);
                }
            }
            () if is(option, "zone") => contact(services, e).zone = base::zone::label(value),
            () if is(option, "node-id") => {
                let id = cluster::wire::NodeId::parse(value);
                let id = id.ok_or(Error::fixed("ERR a node ID has 40 lowercase letters and digits"))?;
                contact(services, e).node_id = Some(*id.as_bytes());
            }
            () if is(option, "site") => {
                let name = str::from_utf8(value).ok().filter(|name| base::site::is_name(name));
                let name = name.ok_or_else(|| Error::new(format!("ERR a site's name has {}", base::site::FORM)))?;
                contact(services, e).site = Some(name.to_owned());
            }
            () if is(option, "version") => {
                let (contact, format) = (contact(services, e), repl::FieldFormat::of_version(value));
                contact.field_format = format;
                let numbers = value.split(|byte| *byte == b'.').map_while(base::num::parse_i64);
                contact.backlen = Some(if numbers.ge([9, 1]) { Backlen::Short } else { Backlen::Long });
                // Every build of Rekindle announces the same version, including builds that do not know `CLUSTER SYNCSLOTS`.
                contact.knows_syncslots =
                    format == repl::FieldFormat::Valkey && value != repl::FieldFormat::ANNOUNCED.as_bytes();
            }
            () if is(option, "group-name") => compare_groups(services, e, value)?,
            // The `OK` tells a replica that `AUTH` on its link gets no reply. A reply would break the stream.
            () if is(option, "auth-on-link") => {}
            () if is(option, "quorum") => return super::quorum::introduce(services, e, value),
            () if is(option, "role") => return tell_role(services, e),
            () if is(option, "sentinel-hello") => watched(services, e, value)?,
            () if is(option, "sentinel-confirms") => confirmed(services, e, value)?,
            () if is(option, "rdb-only") => contact(services, e).data_only = number()? != 0,
            () if is(option, "rdb-filter-only") => {
                let names = resp::split_args(value).map_err(|_| Error::fixed("ERR Missing rdb-filter-only values"))?;
                if let Some(name) = names.iter().find(|name| !is(name, "functions")) {
                    return Err(Error::quoting("ERR Unsupported rdb-filter-only option: ", name, ""));
                }
                contact(services, e).parts = if names.is_empty() { Parts::Nothing } else { Parts::Functions };
            }
            () if is(option, "ack") => {
                let offset = number()?;
                acknowledged(services, e, offset);
                let mut is_stored = true;
                for at in (i + 2..a.len()).step_by(2) {
                    let number = base::num::parse_i64(&a[at + 1]);
                    if is(&a[at], "priority") {
                        // Only Rekindle replicas send this option, and only once the priority has differed from the default.
                        contact(services, e).priority =
                            Some(number.and_then(|number| u32::try_from(number).ok()).ok_or(error::NOT_INTEGER)?);
                    } else if is(&a[at], "listeners") {
                        contact(services, e).lacks_listeners = number == Some(0);
                    } else if is(&a[at], "unstored") {
                        // A voter sends this option before `EPOCH`, which reads `is_stored`.
                        is_stored = false;
                    } else if is(&a[at], "epoch")
                        && let (Ok(offset), Some(Ok(epoch))) = (u64::try_from(offset), number.map(u64::try_from))
                    {
                        let holding = member::quorum::Holding { offset, is_stored };
                        let event = member::quorum::Event::Acknowledged { replica: current(e), holding, epoch };
                        services.membership.handle(e, Event::Quorum(event));
                    } else if is(&a[at], "fack")
                        && let Some(offset) = number.and_then(|number| u64::try_from(number).ok())
                    {
                        services.membership.handle(e, Event::ReplicaSynced(current(e), offset));
                        services.membership.answer_fsync_waiters(e);
                    } else if is(&a[at], "stored")
                        && let Some(offset) = number.and_then(|number| u64::try_from(number).ok())
                    {
                        services.membership.handle(e, Event::ArchiverStored(current(e), offset));
                    } else if is(&a[at], "received")
                        && let Some(offset) = number.and_then(|number| u64::try_from(number).ok())
                    {
                        let event = member::quorum::Event::Arriving { replica: current(e), offset };
                        services.membership.handle(e, Event::Quorum(event));
                    } else if is(&a[at], "base-age")
                        && a.get(at + 2).is_some_and(|next| is(next, "base-due"))
                        && let (Some(ms @ 0..), Some(overdue_ms @ 0..)) = (number, base::num::parse_i64(&a[at + 3]))
                    {
                        services
                            .membership
                            .handle(e, Event::ArchiverBase(current(e), repl::BaseAge { ms, overdue_ms }));
                    }
                }
                return Ok(());
            }
            () if is(option, "getack") => {
                if services.membership.is_replica() && e.core.client().flags.any(ClientFlags::PRIMARY) {
                    e.core.defer(Action::Acknowledge);
                }
                return Ok(());
            }
            () => {
                return Err(Error::quoting("ERR Unrecognized REPLCONF option: ", option, ""));
            }
        }
    }
    e.core.out().ok();
    Ok(())
}

/// Another server announces its `group-name`. If this server's name excludes it, the connection is closed after an error.
fn compare_groups(services: &mut Services, e: &mut Engine, name: &[u8]) -> Result {
    let own = e.config().group_name;
    let theirs = GroupName::parse(name).map_err(|error| Error::new(format!("ERR {error}")))?;
    if !own.excludes(name) {
        return Ok(());
    }
    if services.stranger_logged_ms.is_none_or(|at_ms| e.core.steady_ms() - at_ms >= STRANGER_LOG_MS) {
        services.stranger_logged_ms = Some(e.core.steady_ms());
        log!(Warning, "Refusing the server at {}: its group-name is '{theirs}', not '{own}'", seen_ip(e));
    }
    let key = e.core.current();
    e.clients_mut().close_after_reply(key);
    Err(Error::new(format!("{} its group-name is '{own}', not '{theirs}'", group_name::REFUSAL)))
}

/// Tells a replica whom this server follows, in the fields of `INFO`. A replica's user may lack the right to that command.
fn tell_role(services: &Services, e: &mut Engine) -> Result {
    let member = &services.membership;
    let mut text = format!("loading:{}\r\nmaster_repl_offset:{}\r\n", u8::from(member.is_starting()), member.offset());
    if member.failover_stage() != Stage::None {
        text.push_str("master_failover_state:failover-in-progress\r\n");
    }

    match member.primary() {
        Some((host, port)) => {
            let status = if member.is_linked() { "up" } else { "down" };
            let host = host.escape_default();
            text.push_str(&format!(
                "role:slave\r\nmaster_host:{host}\r\nmaster_port:{port}\r\nmaster_link_status:{status}\r\n"
            ));
        }
        None => text.push_str("role:master\r\n"),
    }
    e.core.out().bulk(text.as_bytes());
    Ok(())
}

const NO_SENTINEL: &str = "NOPERM this user may not run 'replicaof', as a sentinel has to";

/// A sentinel tells this server, which could not ask at its start, that it is still the primary of this name.
fn confirmed(services: &mut Services, e: &mut Engine, name: &[u8]) -> Result {
    if !e.core.may_replace_primary() {
        return Err(Error::fixed(NO_SENTINEL));
    }
    services.membership.handle(e, Event::SentinelConfirms(String::from_utf8_lossy(name).into_owned()));
    Ok(())
}

/// A sentinel that watches this server introduces itself, with the hello that it also publishes.
fn watched(services: &mut Services, e: &mut Engine, hello: &[u8]) -> Result {
    if e.config().is_cluster() {
        return Err(Error::fixed("ERR A node of a cluster takes no orders from sentinels"));
    }
    let Ok(hello) = sentinel::Hello::parse(hello) else {
        return Err(Error::fixed("ERR REPLCONF sentinel-hello needs the message that sentinels publish"));
    };
    // This needs the right to run `REPLICAOF`, because at the next start the remembered sentinels decide which primary this server follows.
    if !e.core.may_replace_primary() {
        return Err(Error::fixed(NO_SENTINEL));
    }
    e.core.client().flags.set(ClientFlags::SENTINEL, true);
    let sentinel::Hello { name, run_id, host, port, primary_host, primary_port, config_epoch, .. } = hello;
    let primary = (primary_host, primary_port);
    services.membership.handle(e, Event::SentinelHello { name, run_id, address: (host, port), primary, config_epoch });
    Ok(())
}

/// A replica acknowledges its offset. It gets no reply.
fn acknowledged(services: &mut Services, e: &mut Engine, offset: i64) {
    let id = current(e);
    services.membership.handle(e, Event::ReplicaAcknowledged(id, offset));
    if let Some(replica) = services.membership.replicas().get(id).filter(|replica| replica.is_online()) {
        e.core.note_lag(replica.lag_ms(e.core.steady_ms()) as u64);
    }
    if e.blocking().awaiting_acknowledgements() > 0 {
        let offsets: Vec<u64> = services.membership.replicas().acknowledged().collect();
        e.core.replicas_acknowledged(&offsets);
    }
}

/// WAIT numreplicas timeout: blocks until that many replicas have this client's writes.
pub fn wait(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    if services.membership.is_replica() {
        return Err(Error::fixed(
            "ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 if a replica is configured to be writable (which is not the default) writes to replicas are just local and are not propagated.",
        ));
    }
    let replicas = int(&a[1])?.max(0) as usize;
    let reported: Vec<_> = services.membership.replicas().acknowledged().collect();
    wait_for(services, e, a, replicas, None, &reported)
}

/// WAITAOF numlocal numreplicas timeout: blocks until this server and that many replicas have synced this client's
/// writes to disk.
pub fn waitaof(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let local = int(&a[1])?;
    if !(0..=1).contains(&local) {
        return Err(Error::fixed("ERR value is out of range, value must between 0 and 1"));
    }
    let replicas = base::num::parse_i64(&a[2]).and_then(|count| usize::try_from(count).ok());
    let replicas = replicas.ok_or(Error::fixed("ERR value is out of range, must be positive"))?;
    if services.membership.is_replica() {
        return Err(Error::fixed(
            "ERR WAITAOF cannot be used with replica instances. Please also note that writes to replicas are just local and are not propagated.",
        ));
    }
    if local == 1 && !e.config().appendonly {
        return Err(error::AOF_DISABLED);
    }
    let reported = services.membership.await_fsyncs();
    wait_for(services, e, a, replicas, Some(LocalSync { is_wanted: local == 1, is_done: false }), &reported)
}

/// Answers WAIT or WAITAOF if the offsets that replicas have `reported` are enough, and blocks the client otherwise.
fn wait_for(
    services: &Services,
    e: &mut Engine,
    a: &Args,
    replicas: usize,
    local: Option<LocalSync>,
    reported: &[u64],
) -> Result {
    let timeout_ms = base::num::parse_i64(&a[a.len() - 1]).ok_or(error::TIMEOUT_NOT_INTEGER)?;
    if timeout_ms < 0 {
        return Err(error::TIMEOUT_NEGATIVE);
    }
    if timeout_ms.checked_add(e.core.steady_ms()).is_none() {
        return Err(Error::fixed("ERR timeout is out of range"));
    }
    // The client's last write may belong to a longer history that a full sync has replaced.
    let offset = e.core.client().write_offset.min(e.propagation().end_offset);
    let mut wanted = Acknowledgements { offset, replicas, have: 0, local };
    if wanted.count(services.membership.synced_offset(), reported) || e.core.is_nested() {
        wanted.reply(e.core.out());
        return Ok(());
    }
    e.core.block_for_replicas(a, wanted, timeout_ms);
    if wanted.have < replicas && !e.actions().contains(&Action::AskReplicas) {
        e.core.defer(Action::AskReplicas);
    }
    Ok(())
}

/// ROLE.
pub fn role(services: &mut Services, e: &mut Engine) -> Result {
    services.membership.catch_up(e);
    if let Some(link) = services.membership.link() {
        let (host, port) = link.primary();
        e.core.out().array(5);
        e.core.out().bulk(b"slave");
        e.core.out().bulk(host.as_bytes());
        e.core.out().int(i64::from(*port));
        e.core.out().bulk(link.state_name().as_bytes());
        e.core.out().int(if link.is_up() { services.membership.offset() as i64 } else { -1 });
        return Ok(());
    }
    let replicas = services.membership.replicas();
    e.core.out().array(3);
    e.core.out().bulk(b"master");
    e.core.out().int(services.membership.offset() as i64);
    e.core.out().array(replicas.iter().filter(|(_, replica)| replica.is_online()).count());
    for (id, replica) in replicas.iter().filter(|(_, replica)| replica.is_online()) {
        let (ip, port) = replicas.contact(id).map_or(("", 0), |contact| (contact.ip(), contact.port));
        e.core.out().array(3);
        e.core.out().bulk(ip.as_bytes());
        e.core.out().bulk(port.to_string().as_bytes());
        e.core.out().bulk(replica.acknowledged().to_string().as_bytes());
    }
    Ok(())
}
