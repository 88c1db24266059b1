//! The steps of receipts that need the engine or a socket. `node::sessions` has the rest.

use super::QUIETLY;
use crate::dispatch::{Context, sessions};
use node::sessions::Receipts;
use relay::{Doubt, Refusal, Resolution, SessionToken, State};

/// Follows the server's role, and settles the links when that is due. All replies of the round are in their outputs.
#[inline]
pub fn end_round(receipts: &mut Receipts, cx: &mut Context) {
    let config = cx.engine.config();
    receipts.observe(cx.engine.steady_ms(), cx.membership, config.primary_port_timeout.get());

    // A suspended script has taken its client's output away.
    if !cx.engine.script_suspended()
        && let Some(offset) = receipts.take_settling(cx.membership, config.repl_backlog_size.get() as u64)
    {
        settle(cx, offset);
    }
}

#[cold]
fn settle(cx: &mut Context, offset: u64) {
    for key in cx.engine.sessions().tagged_links().collect::<Vec<_>>() {
        let Some(id) = cx.conn_of(key) else { continue };
        let is_idle = cx.connections.get(id).is_some_and(|conn| !conn.is_sending());

        let frame = cx.engine.clients_mut()[key].settle(offset, is_idle);
        if !frame.is_empty() {
            cx.connections.send(id, frame, QUIETLY);
        }
    }
}

/// Resolves the doubt of one of this server's own sessions.
pub fn resolve_here(
    receipts: &mut Receipts,
    cx: &mut Context,
    token: &SessionToken,
    doubt: &Doubt,
) -> Result<Resolution, Refusal> {
    let state = State::decode(&token.state).ok_or(Refusal::Session)?;

    // The question needs the session's user, and its connection is still the relay's.
    let engine = &mut *cx.engine;
    let key = engine.add_client(String::new(), String::new(), -1);
    engine.begin(key);
    let answer = match engine.log_in_session(&state, true) {
        Ok(()) => sessions::resolve(engine, cx.membership, receipts, &state, doubt).map_err(Refusal::Unproven),
        Err(_) => Err(Refusal::Session),
    };
    engine.end();
    engine.remove_client(key);
    answer
}
