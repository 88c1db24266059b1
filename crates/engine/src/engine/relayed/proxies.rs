//! The sessions of `rekindle proxy`. Whoever may run `CLIENT RELAY` can write any introduction. So by rule 18 of the
//! relay, a proxy gets only what the session's user could set up over a connection of its own.

use super::Relayed;
use super::sessions::may_subscribe_to_all;
use crate::clients::action::Action;
use crate::clients::sessions::{is_name_of_sentinel, request_for_switch};
use crate::clients::{ClientFlags, ClientKey};
use crate::engine::core::Core;
use crate::error::{Error, Result};
use relay::{Login, RestoreError, SessionToken, State};
use resp::Args;

impl Relayed {
    /// Rule 21: holds a link back while its proxy is silent, or lets it continue.
    pub fn set_unheard(&mut self, core: &mut Core, link: ClientKey, is_unheard: bool) {
        core.clients[link].flags.set(ClientFlags::UNHEARD, is_unheard);
        if is_unheard {
            return;
        }

        self.heard_again.push(link);
        if core.clients[link].flags.any(ClientFlags::POSTPONED) {
            core.clients.actions.push_back(Action::ResumePostponed);
        }
    }

    /// Signals the keys of the links that were passed over while they were unheard.
    /// The caller serves the blocked clients next, so nothing is signalled while no key may be removed.
    pub fn wake_heard_links(&mut self, core: &mut Core) {
        if self.heard_again.is_empty() || !core.may_remove_keys() {
            return;
        }

        while let Some(link) = self.heard_again.pop() {
            core.blocking.signal_keys_of(&mut core.store, link);
        }
    }
}

/// Makes the running client the user of a proxy's session. A wrong password is logged and delayed as in `AUTH`, and
/// then gets `refusal`. Returns false if that reply is not due yet.
///
/// # Errors
/// `refusal`, if the login fails.
pub fn log_in_proxied(core: &mut Core, args: &Args, state: &State, refusal: Error) -> Result<bool> {
    core.become_default_user(core.clients.current);
    let Login::Password { user, password } = &state.login else { return Ok(true) };
    if core.log_in(args, user, password) == Ok(true) {
        return Ok(true);
    }

    let delay_ms = core.config.auth_failure_delay.get();
    if delay_ms == 0 {
        return Err(refusal);
    }
    core.blocking.fail_at(&mut core.clients, args, refusal, core.clock.steady_ms.saturating_add(delay_ms));
    Ok(false)
}

/// Checks a proxy's session, as whose user the running client is logged in.
///
/// # Errors
/// If the user could not have made this state.
pub fn check_rights_of_proxied(
    core: &Core,
    state: &State,
    token: &SessionToken,
) -> std::result::Result<(), RestoreError> {
    if matches!(state.login, Login::Certificate(_)) {
        return Err(RestoreError::Unvouched);
    }
    if !may_set_up(core, state) {
        return Err(RestoreError::Rights);
    }
    if !may_subscribe_to_all(core, &token.subscriptions) {
        return Err(RestoreError::Subscription);
    }
    Ok(())
}

/// Removes from a proxy's session what it cannot claim.
pub fn strip_claims_of_proxied(core: &Core, state: &mut State, token: &mut SessionToken) {
    // Invalidations that are redirected to an ID would go to whoever takes it.
    let is_target = |(_, client): (_, &crate::clients::Client)| {
        client.tracking.as_ref().is_some_and(|interest| interest.redirect == Some(state.id))
    };
    let is_tracked = core.clients.sessions.has_redirected && core.clients.iter().any(is_target);
    if is_tracked || core.clients.key_of(state.id).is_some() {
        state.id = 0;
    }

    state.cursor_mark = 0;
    token.scripts.clear();
}

fn may_set_up(core: &Core, state: &State) -> bool {
    let db = state.db.to_string();
    let select = ["select", &db];
    let parts: [(bool, &[&str]); 3] = [
        (state.db > 0, &select),
        (!state.lib_name.is_empty() || !state.lib_version.is_empty(), &["client", "setinfo", "lib-name", "name"]),
        (state.transaction.queued.is_some(), &["multi"]),
    ];
    let of_parts = parts.into_iter().filter(|(is_set, _)| *is_set).map(|(_, request)| request);
    let mut requests = of_parts.chain(state.switches.iter().filter_map(|letter| request_for_switch(*letter)));

    // `HELLO` sets the name and the protocol for any user, but only together with a login.
    let is_logged_in = core.clients.client().authenticated;
    let needs_login = state.is_resp3 || !state.name.is_empty();
    !is_name_of_sentinel(&state.name)
        && (is_logged_in || !needs_login)
        && requests.all(|request| is_logged_in && core.may_run(request))
}
