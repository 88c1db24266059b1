//! QUORUM and REPLCONF quorum: passes what other members ask to this one.

use super::replication::{current, ip_of, seen_ip};
use crate::services::Services;
use engine::client::ClientFlags;
use engine::engine::Engine;
use engine::error::{Error, Result};
use member::Event;
use member::quorum::{self, Introduction, PeerAnswer, PeerRequest};
use resp::Args;

/// No request of a member has more words, so more are not looked at.
const WORDS_MAX: usize = 8;

/// Whether the current client may act as a member, which it then counts as.
fn has_right(e: &mut Engine) -> bool {
    let has_right = e.may_replace_primary();
    e.client().flags.set(ClientFlags::VOTER, has_right);
    has_right
}

/// QUORUM STATUS | ELECT … | PROBE … | STAND …
pub fn quorum(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let (words, seen_ip) = (a.iter_from(1).take(WORDS_MAX).collect::<Vec<_>>(), seen_ip(e));
    let request = PeerRequest { words: &words, seen_ip: &seen_ip, has_right: has_right(e) };
    loop {
        match services.membership.change(e, |member, now| member.answer_peer(now, request)) {
            PeerAnswer::Line(line) => {
                e.out.simple(&line);
                return Ok(());
            }
            PeerAnswer::Error(error) => return Err(Error::new(error.to_string())),
            PeerAnswer::AfterStore(text) => {
                let is_stored = services.quorum.file.store(Some(&text));
                services.membership.handle(e, Event::Quorum(quorum::Event::Stored { is_stored }));
            }
        }
    }
}

/// REPLCONF quorum state.
pub fn introduce(services: &mut Services, e: &mut Engine, state: &[u8]) -> Result {
    let (client, seen_ip, own_ip) = (current(e), seen_ip(e), ip_of(&e.client().laddr));
    let from = Introduction { state, seen_ip: &seen_ip, own_ip: &own_ip, has_right: has_right(e) };
    let answer = services.membership.change(e, |member, now| member.introduce(now, client, from));
    e.out.simple(&answer.map_err(|error| Error::new(error.to_string()))?);
    Ok(())
}
