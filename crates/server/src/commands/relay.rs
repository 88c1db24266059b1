//! The options of `REPLCONF` for `primary-port`. With `relay` a replica introduces a client, with `read-offset` it asks for the primary's
//! offset before it answers that client's reads, and `relay-contact` and `relay-busy` keep up the contact between the two servers.
//! `relay-trunk` lets the links of many clients share one connection. `rekindle proxy` uses `CLIENT RELAY` instead.

use super::replication::seen_ip;
use crate::dispatch::sessions::{self, Bringer};
use crate::dispatch::{accept, membership};
use crate::os::fill_random;
use crate::services::Services;
use engine::clients::ClientFlags;
use engine::clients::sessions::LinkTerms;
use engine::commands::options::is;
use engine::engine::Engine;
use engine::error::{self, Error, Result};
use options::values::TlsAuthClientsUser;
use relay::proxy;
use relay::{Answer, Grant, Introduction, Lapsed, Script, State, Support, Tag, Tie, Unfit, Unproven};
use relay::{History, Position, ReadOffset, Reason, Terms};
use resp::Args;

/// `REPLCONF relay`: the connection becomes the introduced client's, unless this server is not the primary or refuses the client.
pub fn introduce(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    admit_relay(e, "relay")?;
    let introduction = parse_introduction(a).filter(|introduction| introduction.address.is_some());
    take_session(services, e, a, introduction.ok_or(error::SYNTAX)?)
}

/// `CLIENT RELAY where|trunk|session …`: what `rekindle proxy` asks, with the rights of an application.
pub fn serve_proxy(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    if e.config().is_cluster() {
        return Err(Error::new(format!("{} A proxy cannot serve a group with shards or a cluster", proxy::NO_PROXY)));
    }
    let roles =
        ClientFlags::SESSION | ClientFlags::REPLICA | ClientFlags::PRIMARY | ClientFlags::VOTER | ClientFlags::SENTINEL;
    // The session's user must inherit nothing of the proxy's login.
    let state = ClientFlags::PUBSUB | ClientFlags::TRACKING | ClientFlags::MONITOR | ClientFlags::DEBUGS;
    if e.is_nested() || e.client().flags.any(roles | state) || !e.client().watched.is_empty() {
        return Err(Error::fixed("ERR CLIENT RELAY needs a new connection to the ordinary port"));
    }

    if is(&a[2], proxy::WHERE) {
        services.relay.note_proxy(e);
        let group_name = e.config().group_name.to_string();
        node::proxies::whereabouts(&services.membership, membership::now(e), group_name).encode(e.out());
        Ok(())
    } else if is(&a[2], proxy::TRUNK) {
        promise_trunk(services, e, &a[3], a.get(5))
    } else {
        let introduction = parse_introduction(a).filter(|introduction| introduction.address.is_none());
        take_session(services, e, a, introduction.ok_or(error::SYNTAX)?)
    }
}

fn parse_introduction(a: &Args) -> Option<Introduction> {
    Introduction::parse(&a.iter_from(1).collect::<Vec<_>>())
}

fn take_session(services: &mut Services, e: &mut Engine, a: &Args, introduction: Introduction) -> Result {
    refuse_reserve(services, e)?;
    services.membership.catch_up(e);

    let is_proxy = introduction.address.is_none();
    let Some(mut state) = State::decode(&introduction.token.state) else {
        Answer::Gone(Unfit::Malformed.to_string()).encode(e.out());
        return Ok(());
    };
    if let Some(refusal) = refuse_elsewhere(services, e, &introduction) {
        refusal.encode(e.out());
        return Ok(());
    }
    if is_proxy && !e.log_in_proxy(a, &state, Error::new(format!("GONE {}", Unfit::Login)))? {
        return Ok(());
    }

    let answer = admit(services, e, introduction, &mut state).unwrap_or_else(|refusal| refusal);
    answer.encode(e.out());
    if let Answer::Relaying { support, grant, .. } = answer {
        e.begin_frames(LinkTerms { carries: support != Support::Basic, is_proxy, grant });
    }
    Ok(())
}

/// `REPLCONF relay-trunk 1 login password|none`.
pub fn open_trunk(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    admit_relay(e, relay::TRUNK_OPTION)?;
    promise_trunk(services, e, &a[2], a.get(4))
}

/// The connection stops being a client at the end of the round, and carries channels.
fn promise_trunk(services: &mut Services, e: &mut Engine, version: &[u8], login: Option<&[u8]>) -> Result {
    let no_trunk = |why: &str| Err(Error::new(format!("{} {why}", relay::NO_TRUNK)));
    if version != relay::TRUNK_VERSION.as_bytes() {
        return no_trunk("This server knows only version 1 of the frames");
    }
    // A trunk outlasts the removal of a user and the revocation of a certificate, so its certificate must not log its channels in.
    let has_password = login == Some(b"password");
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

/// The answer, if this server is not the primary that the relay is looking for.
fn refuse_elsewhere(services: &Services, e: &Engine, introduction: &Introduction) -> Option<Answer> {
    let Introduction { address, group, group_name, .. } = introduction;
    let membership = &services.membership;

    if e.config().group_name.excludes(group_name.as_deref().unwrap_or_default().as_bytes()) {
        Some(Answer::Later(format!("{} '{}'", relay::Code::OtherName.text(), e.config().group_name)))
    } else if (group.is_some() || address.is_none()) && (group.is_none() || *group != membership.group_text()) {
        Some(Answer::Later(relay::Code::Stranger.text().into()))
    } else if membership.serving_history().is_none() {
        let later = || Answer::Later("it does not serve as a primary now".into());
        Some(membership.primary().cloned().map_or_else(later, Answer::Follows))
    } else {
        None
    }
}

/// Makes the running client the introduced session. The error is the refusal.
fn admit(
    services: &mut Services,
    e: &mut Engine,
    introduction: Introduction,
    state: &mut State,
) -> std::result::Result<Answer, Answer> {
    let Introduction { address, mut token, lost, group, carries, tie, wants_receipts, doubt, earlier, .. } =
        introduction;
    let run_id = services.facts.run_id.clone();
    let history = services.membership.history().id.to_string();

    // A lapse explains a lost link, so look at the tie first. A primary logs in at a tie's address, so a proxy has none.
    let tie = if carries && address.is_some() { tie.and_then(|tie| usable_tie(services, e, tie)) } else { None };
    if tie.as_ref().is_some_and(|tie| services.relay.contacts.admit(e, tie) == Err(Lapsed)) {
        return Err(Answer::Lapsed);
    }
    // A primary that steps down closes links too, and may win the next election.
    if lost.as_ref() == Some(&run_id) && doubt.as_ref().is_none_or(|doubt| doubt.history == history) {
        return Err(Answer::Gone("The primary has closed the session".into()));
    }

    let bringer = match &address {
        Some(address) => {
            check_for_server(e, address, &token.scripts)?;
            // A user who may change users could become any of them anyway, so such a relay may vouch for its client's user.
            Bringer::Server { may_vouch: e.may_run(&["acl", "setuser", "default"]) }
        }
        None => {
            e.vet_proxy(state, &mut token, earlier).map_err(refusal_of)?;
            Bringer::Proxy(earlier)
        }
    };

    let mut resolution = None;
    if let Some(doubt) = &doubt {
        e.log_in_session(state, bringer.may_vouch()).map_err(refusal_of)?;
        let receipts = &mut services.relay.receipts;
        let found =
            sessions::resolve(e, &mut services.membership, receipts, state, doubt).map_err(
                |unproven| match unproven {
                    Unproven::NotYet => Answer::Later(unproven.to_string()),
                    Unproven::Backlog | Unproven::Reply | Unproven::State => Answer::Gone(unproven.to_string()),
                },
            )?;
        // Rule 12: the receipt has proven that this server has all of the session's answered writes.
        if found.written > 0 {
            token.written = found.written;
            state.history = history.clone().into();
        }
        resolution = Some(Box::new(found));
    }

    let own_address = e.client().addr.clone();
    e.client().addr = address.unwrap_or_else(|| own_address.clone());
    if let Err(unfit) = sessions::resume(e, &services.membership, (state.clone(), &token), bringer) {
        e.client().addr = own_address;
        return Err(refusal_of(unfit));
    }

    let support = match &tie {
        Some(tie) => {
            services.relay.contacts.add_session(e, tie);
            Support::Tied
        }
        None if carries => Support::Carried,
        None => Support::Basic,
    };
    let grant = if wants_receipts && carries { grant(services, e) } else { None };
    Ok(Answer::Relaying { run_id, history, group, support, resolution: grant.and(resolution), grant })
}

/// Whether a client at this address may connect, and whether its scripts are at hand.
fn check_for_server(e: &Engine, address: &str, scripts: &[Script]) -> std::result::Result<(), Answer> {
    let is_missing = |script: &Script| e.scripts().get(&script.sha).is_none();

    if accept::is_protected_from(e, address) {
        Err(Answer::Denied("The primary runs in protected mode, and has no password for the default user".into()))
    } else if scripts.iter().any(|script| is_missing(script) && script.text.is_none()) {
        Err(Answer::NeedsScripts(scripts.iter().map(is_missing).collect()))
    } else if e.script_suspended() && scripts.iter().any(is_missing) {
        Err(Answer::Later("it is running a long script, and cannot load another".into()))
    } else {
        Ok(())
    }
}

fn refusal_of(unfit: Unfit) -> Answer {
    if unfit == Unfit::Unvouched { Answer::Denied(unfit.to_string()) } else { Answer::Gone(unfit.to_string()) }
}

/// Rule 1: the tag of a new link. Outside a commit quorum no receipt would prove anything.
fn grant(services: &Services, e: &Engine) -> Option<Grant> {
    services.membership.commit_offset()?;

    let mut random = [0; 16];
    fill_random(&mut random);
    let settled = e.config().primary_port_receipts.then(|| services.membership.offset());
    Some(Grant { tag: Tag::new(random), settled })
}
