//! The options of `REPLCONF` for `primary-port`. With `relay` a replica introduces a client, with `read-offset` it asks for the primary's
//! offset before it answers that client's reads, and `relay-contact` and `relay-busy` keep up the contact between the two servers.
//! `relay-trunk` lets the links of many clients share one connection. `rekindle proxy` uses `CLIENT RELAY` instead.

use crate::dispatch::membership;
use crate::dispatch::sessions::{SessionHost, wrong_login};
use crate::services::Services;
use engine::clients::ClientFlags;
use engine::clients::sessions::LinkTerms;
use engine::commands::options::is;
use engine::engine::Engine;
use engine::engine::relayed;
use engine::error::{self, Error, Result};
use node::sessions::{Event, LoginFailure, NoContact, Response};
use options::values::TlsAuthClientsUser;
use relay::proxy;
use relay::{Answer, BadIntroduction, Introduction, Tie};
use relay::{History, Position, ReadOffset, Reason, Terms};
use resp::Args;

/// `REPLCONF relay`: the connection becomes the introduced client's, unless this server is not the primary or refuses the client.
pub fn introduce(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    admit_relay(e, "relay")?;
    take_session(services, e, a, Caller::Server)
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
    if e.core.is_nested() || e.core.client().flags.any(roles | state) || !e.core.client().watched.is_empty() {
        return Err(Error::fixed("ERR CLIENT RELAY needs a new connection to the ordinary port"));
    }

    if is(&a[2], proxy::WHERE) {
        take_news(services, e, a)?;

        let group_name = e.config().group_name.to_string();
        node::proxies::whereabouts(&services.membership, membership::now(e), group_name).encode(e.core.out());
        Ok(())
    } else if is(&a[2], proxy::TRUNK) {
        promise_trunk(services, e, &a[3], a.get(5))
    } else {
        take_session(services, e, a, Caller::Proxy)
    }
}

/// Notes what a proxy says after `where 1`, and closes the links that it names.
fn take_news(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let mut question = proxy::Question::parse(a.iter_from(4)).ok_or(error::SYNTAX)?;
    let tags = std::mem::take(&mut question.fences);
    *e.core.client().proxy.get_or_insert_default().as_mut() = std::mem::take(&mut question.profile);
    services.relay.proxies.note(e, question);

    let now_ms = e.core.steady_ms();
    let host = &mut SessionHost::new(e, &mut services.membership);
    for tag in tags {
        services.relay.primary.sessions.handle(now_ms, Event::Fence(tag), host);
    }
    Ok(())
}

/// Whose command has brought an introduction.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    Server,
    Proxy,
}

fn take_session(services: &mut Services, e: &mut Engine, a: &Args, caller: Caller) -> Result {
    let is_proxy = caller == Caller::Proxy;
    let introduction = match Introduction::parse(&a.iter_from(1).collect::<Vec<_>>()) {
        Ok(introduction) if introduction.is_of_proxy() == is_proxy => introduction,
        Ok(_) | Err(BadIntroduction::Malformed) => return Err(error::SYNTAX),
        Err(BadIntroduction::Outdated) => {
            Answer::for_outdated_relay().encode(e.core.out());
            return Ok(());
        }
    };
    refuse_reserve(services, e)?;

    let flushes_caches = introduction.flushes_caches;
    let now_ms = e.core.steady_ms();
    let host = &mut SessionHost::introducing(e, &mut services.membership, a);
    let Response { answer, replay } = match services.relay.primary.sessions.introduce(now_ms, introduction, host) {
        Ok(response) => response,
        Err(LoginFailure::Refused) => return Err(wrong_login()),
        Err(LoginFailure::Delayed) => return Ok(()),
    };

    answer.encode(e.core.out());
    if is_proxy && matches!(answer, Answer::Gone(_)) {
        // A proxy introduces a killed session once more. Until it closes this link, `CLIENT LIST` would still show that session's user.
        e.core.become_default_user(e.core.current());
    }
    if let Answer::Relaying { has_messages, grant, .. } = answer {
        e.relayed.begin_frames(&mut e.core, LinkTerms { is_proxy, has_messages, flushes_caches, grant });
        relayed::deliver_replay(&mut e.core, &replay);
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
    if !has_password && may_be_certified && e.core.client().flags.any(ClientFlags::TLS) {
        return no_trunk("A certificate logs in only the connection that has shown it");
    }
    refuse_reserve(services, e)?;
    services.relay.accept_trunk(e.core.client().id);
    e.core.out().ok();
    Ok(())
}

/// The reserve of `maxclients` is not for the clients of relays.
fn refuse_reserve(services: &Services, e: &mut Engine) -> Result {
    if services.sockets.reserve.has(e.core.client().id) {
        e.stats_mut().refused_connections += 1;
        return Err(Error::fixed("ERR max number of clients reached"));
    }
    Ok(())
}

/// `REPLCONF relay-contact TIE primary RUN-ID`: the connection becomes the contact link of a relay whose links this process has tied.
pub fn open_contact(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    admit_relay(e, relay::CONTACT_OPTION)?;
    let tie = Tie::parse(&a[2]).filter(|_| a.len() >= 5).ok_or(error::SYNTAX)?;

    let now_ms = e.core.steady_ms();
    let host = &mut SessionHost::new(e, &mut services.membership);
    match services.relay.primary.sessions.open_contact(now_ms, (tie, &a[4]), host) {
        Ok(()) => {
            e.core.client().flags.set(ClientFlags::NO_EVICT, true);
            e.core.out().ok();
        }
        Err(NoContact::Lapsed) => Answer::Lapsed.encode(e.core.out()),
        Err(NoContact::Untied) => {
            return Err(Error::fixed(
                "ERR This server is no primary of a commit quorum, or the user may not run REPLICAOF",
            ));
        }
    }
    Ok(())
}

/// `REPLCONF relay-busy RUN-ID`.
pub fn hear_busy(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    admit_relay(e, relay::BUSY_OPTION)?;

    // The busy server may be this server's primary, or one of its relays.
    let now_ms = e.core.steady_ms();
    let run_id = String::from_utf8_lossy(&a[2]);
    services.relay.hear_busy(now_ms, &run_id);
    let host = &mut SessionHost::new(e, &mut services.membership);
    services.relay.primary.sessions.handle(now_ms, Event::Busy(&run_id), host);

    e.core.out().ok();
    Ok(())
}

fn admit_relay(e: &Engine, option: &str) -> Result {
    if e.core.is_nested() || e.config().is_cluster() {
        return Err(Error::new(format!(
            "ERR REPLCONF {option} is not allowed in a transaction, a script or a cluster"
        )));
    }
    if !e.core.may_run(&["psync", "?", "-1"]) {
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
        relayed::note_local_read(&mut e.core, db, &a[at + 1]);
    }
    let reply = relayed::terms_of_local_reads(&mut e.core, &e.sharing).and_then(|terms| {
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
    relay::encode_reply(&reply, e.core.out());
    Ok(())
}
