//! `REPLCONF relay`, by which a replica introduces a client of its `primary-port`, and `REPLCONF read-offset`, by which the replica asks
//! for the primary's offset before it answers that client's reads.

use crate::dispatch::{accept, sessions};
use crate::services::Services;
use engine::clients::sessions::Unfit;
use engine::engine::Engine;
use engine::error::{self, Error, Result};
use relay::{Answer, History, Introduction, Position, ReadOffset, Reason, Terms};
use resp::Args;

/// `REPLCONF relay`: the connection becomes the introduced client's, unless this server is not the primary or refuses the client.
pub fn introduce(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    admit_relay(e, "relay")?;
    let introduction = Introduction::parse(&a.iter_from(1).collect::<Vec<_>>()).ok_or(error::SYNTAX)?;
    services.membership.catch_up(e);
    let answer = admit(services, e, introduction);
    answer.encode(e.out());
    if matches!(answer, Answer::Relaying { .. }) {
        let answer_end = e.out().buf.len();
        e.clients_mut().begin_frames(answer_end);
    }
    Ok(())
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

fn admit(services: &Services, e: &mut Engine, introduction: Introduction) -> Answer {
    let Introduction { address, token, lost, group, group_name } = introduction;
    if e.config().group_name.excludes(group_name.unwrap_or_default().as_bytes()) {
        return Answer::Later(format!("{} '{}'", relay::OTHER_NAME, e.config().group_name));
    }
    let (membership, run_id) = (&services.membership, services.facts.run_id.clone());
    if group.is_some() && group != membership.group().map(|name| format!("{name:016x}")) {
        return Answer::Later(relay::STRANGER.into());
    }
    let Some(history) = membership.serving_history() else {
        let later = || Answer::Later("it does not serve as a primary now".into());
        return membership.primary().cloned().map_or_else(later, Answer::Follows);
    };
    if lost.as_ref() == Some(&run_id) {
        return Answer::Gone("The primary has closed the session".into());
    }
    if accept::is_protected_from(e, &address) {
        return Answer::Denied("The primary runs in protected mode, and has no password for the default user".into());
    }
    // A user who may change users could become any of them anyway, so such a relay may vouch for its client's user.
    let may_vouch = e.may_run(&["acl", "setuser", "default"]);
    match sessions::resume(e, membership, &token, may_vouch) {
        Ok(()) => {
            e.client().addr = address;
            Answer::Relaying { run_id, history: history.into(), group }
        }
        Err(unfit @ Unfit::Unvouched) => Answer::Denied(unfit.to_string()),
        Err(unfit @ (Unfit::Malformed | Unfit::LostWrite | Unfit::Login | Unfit::Database)) => {
            Answer::Gone(unfit.to_string())
        }
    }
}
