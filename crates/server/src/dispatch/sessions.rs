//! Decides whether a session of `primary-port` may continue on this server. The check is the same for relayed and local sessions.

use super::Membership;
use engine::clients::sessions::Unfit;
use engine::engine::Engine;
use relay::{SessionToken, State};

/// Makes the running client the session of this token. See [`Engine::restore_session`].
///
/// # Errors
/// If the session does not fit this server.
pub fn resume(
    engine: &mut Engine,
    membership: &Membership,
    token: &SessionToken,
    may_vouch: bool,
) -> Result<(), Unfit> {
    let state = State::decode(&token.state).ok_or(Unfit::Malformed)?;
    if !token.subscriptions.is_empty() {
        // The engine knows only the messages since its own promotion, so the session must come straight from the primary before it.
        let is_from_predecessor = membership.history().second_id.as_str().as_bytes() == state.history;
        if !is_from_predecessor || !engine.admit_subscriber(state.id, &token.subscriptions) {
            return Err(Unfit::MissedMessage);
        }
    }
    // Refuse the session if this server lacks its last write. The client would not see that write, although `WAIT` would confirm it.
    if token.written > 0 && !membership.holds(&state.history, token.written) {
        return Err(Unfit::LostWrite);
    }
    let state = State { history: membership.history().id.as_str().into(), ..state };
    engine.restore_session(state, token, may_vouch)
}
