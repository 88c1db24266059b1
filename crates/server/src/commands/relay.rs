//! The options of `REPLCONF` for `primary-port`. With `relay` a replica introduces a client, with `read-offset` it asks for the primary's
//! offset before it answers that client's reads, and `relay-contact` and `relay-busy` keep up the contact between the two servers.
//! `relay-trunk` lets the links of many clients share one connection.

use super::replication::seen_ip;
use crate::dispatch::{accept, sessions};
use crate::services::Services;
use engine::clients::ClientFlags;
use engine::clients::sessions::Unfit;
use engine::engine::Engine;
use engine::error::{self, Error, Result};
use options::values::TlsAuthClientsUser;
use relay::{Answer, History, Introduction, Lapsed, Position, ReadOffset, Reason, Script, Support, Terms, Tie};
use resp::Args;

/// `REPLCONF relay`: the connection becomes the introduced client's, unless this server is not the primary or refuses the client.
pub fn introduce(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    admit_relay(e, "relay")?;
    let introduction = Introduction::parse(&a.iter_from(1).collect::<Vec<_>>()).ok_or(error::SYNTAX)?;
    refuse_reserve(services, e)?;
    services.membership.catch_up(e);
    let answer = admit(services, e, introduction);
    answer.encode(e.out());
    if let Answer::Relaying { support, .. } = answer {
        let answer_end = e.out().buf.len();
        e.clients_mut().begin_frames(answer_end, support != Support::Basic);
    }
    Ok(())
}

/// `REPLCONF relay-trunk 1 login password|none`: the connection stops being a client at the end of the round, and carries channels.
pub fn open_trunk(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    admit_relay(e, relay::TRUNK_OPTION)?;
    let no_trunk = |why: &str| Err(Error::new(format!("{} {why}", relay::NO_TRUNK)));
    if a[2] != *relay::TRUNK_VERSION.as_bytes() {
        return no_trunk("This server knows only version 1 of the frames");
    }
    // A trunk outlasts the removal of a user and the revocation of a certificate, so its certificate must not log its channels in.
    let has_password = a.get(4).is_some_and(|login| login == b"password");
    let may_be_certified = e.config().tls_auth_clients_user != TlsAuthClientsUser::Off;
    if !has_password && may_be_certified && e.client().flags.any(ClientFlags::TLS) {
        return no_trunk("A certificate logs in only the connection that has shown it");
    }
    refuse_reserve(services, e)?;
    services.relay.accept_trunk(e.client().id);
    e.out().ok();
    Ok(())
}

/// The reserve of `maxclients` is not for the clients of relays.
fn refuse_reserve(services: &Services, e: &mut Engine) -> Result {
    if services.sockets.reserve.has(e.client().id) {
        e.stats_mut().refused_connections += 1;
        return Err(Error::fixed("ERR max number of clients reached"));
    }
    Ok(())
}

/// `REPLCONF relay-contact TIE primary RUN-ID`: the connection becomes the contact link of a relay whose links this process has tied.
pub fn open_contact(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    admit_relay(e, relay::CONTACT_OPTION)?;
    let tie = Tie::parse(&a[2]).filter(|_| a.len() >= 5).ok_or(error::SYNTAX)?;
    // The process that had tied the links is gone, whatever the role of this one is.
    if a[4] != *services.facts.run_id.as_bytes() {
        Answer::Lapsed.encode(e.out());
        return Ok(());
    }
    let Some(tie) = usable_tie(services, e, tie) else {
        return Err(Error::fixed(
            "ERR This server is no primary of a commit quorum, or the user may not run REPLICAOF",
        ));
    };
    if services.relay.contacts.admit(e, &tie).is_ok() {
        services.relay.contacts.add_contact(e, &tie);
        e.out().ok();
    } else {
        Answer::Lapsed.encode(e.out());
    }
    Ok(())
}

/// `REPLCONF relay-busy RUN-ID`.
pub fn hear_busy(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    admit_relay(e, relay::BUSY_OPTION)?;
    services.relay.hear_busy(e.steady_ms(), &String::from_utf8_lossy(&a[2]));
    e.out().ok();
    Ok(())
}

/// Completes the tie that the running client has named, if this server ties that client's links. A busy primary logs in at the tie's
/// address, so the client must be one that could point this server at any address anyway.
fn usable_tie(services: &Services, e: &Engine, mut tie: Tie) -> Option<Tie> {
    if tie.address.0.is_empty() {
        tie.address.0 = seen_ip(e);
    }
    let is_primary = services.membership.group().is_some() && !services.membership.is_replica();
    (is_primary && e.may_replace_primary()).then_some(tie)
}

fn admit_relay(e: &Engine, option: &str) -> Result {
    if e.is_nested() || e.config().is_cluster() {
        return Err(Error::new(format!(
            "ERR REPLCONF {option} is not allowed in a transaction, a script or a cluster"
        )));
    }
    if !e.may_run(&["psync", "?", "-1"]) {
        return Err(Error::fixed("NOPERM this user may not run 'psync', as a relay has to"));
    }
    Ok(())
}

/// `REPLCONF read-offset`: tells a replica which offset its data must have reached, and notes the keys that the replica has read.
pub fn tell_offset(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    admit_relay(e, relay::QUESTION)?;
    if &a[2] != b"1" || a.len() > 3 + 2 * relay::ACCESSES_MAX {
        return Err(error::SYNTAX);
    }
    for at in (3..a.len()).step_by(2) {
        let db = base::num::parse_i64(&a[at]).and_then(|db| usize::try_from(db).ok()).ok_or(error::NOT_INTEGER)?;
        e.note_local_read(db, &a[at + 1]);
    }
    let reply = e.terms_of_local_reads().and_then(|terms| {
        let member::ReadOffset { history, offset, is_committed } =
            services.membership.read_offset(e).ok_or(Reason::Primary)?;
        let history = History::parse(history.as_str().as_bytes()).expect("it is a replication ID");
        Ok((
            ReadOffset {
                position: Position { history, offset },
                is_committed,
                deviation: e.store().deviation.number(),
                unix_ms: e.store().now_ms,
            },
            Terms { run_id: History::parse(services.facts.run_id.as_bytes()), ..terms },
        ))
    });
    relay::encode_reply(&reply, e.out());
    Ok(())
}

fn admit(services: &mut Services, e: &mut Engine, introduction: Introduction) -> Answer {
    let Introduction { address, token, lost, group, group_name, carries, tie } = introduction;
    if e.config().group_name.excludes(group_name.unwrap_or_default().as_bytes()) {
        return Answer::Later(format!("{} '{}'", relay::OTHER_NAME, e.config().group_name));
    }
    let (membership, run_id) = (&services.membership, services.facts.run_id.clone());
    if group.is_some() && group != membership.group().map(|name| format!("{name:016x}")) {
        return Answer::Later(relay::STRANGER.into());
    }
    let Some(history) = membership.serving_history().map(str::to_owned) else {
        let later = || Answer::Later("it does not serve as a primary now".into());
        return membership.primary().cloned().map_or_else(later, Answer::Follows);
    };
    // A lapse explains a lost link, so look at the tie first.
    let tie = tie.filter(|_| carries).and_then(|tie| usable_tie(services, e, tie));
    if tie.as_ref().is_some_and(|tie| services.relay.contacts.admit(e, tie) == Err(Lapsed)) {
        return Answer::Lapsed;
    }
    if lost.as_ref() == Some(&run_id) {
        return Answer::Gone("The primary has closed the session".into());
    }
    if accept::is_protected_from(e, &address) {
        return Answer::Denied("The primary runs in protected mode, and has no password for the default user".into());
    }
    let is_missing = |script: &Script| e.scripts().get(&script.sha).is_none();
    if token.scripts.iter().any(|script| is_missing(script) && script.text.is_none()) {
        return Answer::NeedsScripts(token.scripts.iter().map(is_missing).collect());
    }
    if e.script_suspended() && token.scripts.iter().any(is_missing) {
        return Answer::Later("it is running a long script, and cannot load another".into());
    }
    // A user who may change users could become any of them anyway, so such a relay may vouch for its client's user.
    let may_vouch = e.may_run(&["acl", "setuser", "default"]);
    let own_address = std::mem::replace(&mut e.client().addr, address);
    if let Err(unfit) = sessions::resume(e, &services.membership, &token, may_vouch) {
        e.client().addr = own_address;
        return if unfit == Unfit::Unvouched {
            Answer::Denied(unfit.to_string())
        } else {
            Answer::Gone(unfit.to_string())
        };
    }
    let support = match &tie {
        Some(tie) => {
            services.relay.contacts.add_session(e, tie);
            Support::Tied
        }
        None if carries => Support::Carried,
        None => Support::Basic,
    };
    Answer::Relaying { run_id, history, group, support }
}
