//! `REPLCONF relay`: a replica introduces a client of its `primary-port`.

use crate::dispatch::{accept, sessions};
use crate::services::Services;
use engine::clients::sessions::Unfit;
use engine::engine::Engine;
use engine::error::{self, Error, Result};
use relay::{Answer, Introduction};
use resp::Args;

/// The connection becomes that client's, unless this server is not the primary or refuses it.
pub fn introduce(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    if e.is_nested() || e.config().is_cluster() {
        return Err(Error::fixed("ERR REPLCONF relay is not allowed in a transaction, a script or a cluster"));
    }
    if !e.may_run(&["psync", "?", "-1"]) {
        return Err(Error::fixed("NOPERM this user may not run 'psync', as a relay has to"));
    }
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
    // Whoever may change users can become any of them anyway.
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
