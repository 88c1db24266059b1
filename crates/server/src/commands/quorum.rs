//! QUORUM, REPLCONF quorum and REPLICAOF NO ONE FORCE: passes what other members and operators ask of the commit quorum to the member.

use super::replication::{current, ip_of, seen_ip};
use crate::os::log::log;
use crate::services::Services;
use engine::clients::ClientFlags;
use engine::engine::Engine;
use engine::error::{self, Error, Result};
use member::Event;
use member::quorum::{self, Finding, Force, Introduction, PeerAnswer, PeerError, PeerRequest, Sighting};
use resp::Args;

/// No request of a member has more words, so more are not looked at.
const WORDS_MAX: usize = 8;

/// Whether the current client may act as a member, which it then counts as.
fn has_right(e: &mut Engine) -> bool {
    let has_right = e.may_replace_primary();
    e.client().flags.set(ClientFlags::VOTER, has_right);
    has_right
}

/// QUORUM FOUND, which an operator sends.
fn found(services: &mut Services, e: &mut Engine) -> Result {
    if !e.may_replace_primary() {
        return Err(Error::new(PeerError::NoRight.to_string()));
    }
    if services.membership.is_starting() {
        return Err(error::LOADING);
    }
    services.membership.change(e, |member, _| member.found()).map_err(|error| Error::new(format!("ERR {error}")))?;
    e.out().ok();
    Ok(())
}

/// QUORUM FOUND | STATUS | ELECT … | PROBE … | STAND … | PEERS … | BUSY …
pub fn quorum(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    if a.len() == 2 && a[1].eq_ignore_ascii_case(b"found") {
        return found(services, e);
    }
    let (words, seen_ip) = (a.iter_from(1).take(WORDS_MAX).collect::<Vec<_>>(), seen_ip(e));
    let request = PeerRequest { words: &words, seen_ip: &seen_ip, has_right: has_right(e) };
    loop {
        match services.membership.change(e, |member, now| member.answer_peer(now, request)) {
            PeerAnswer::Line(line) => {
                e.out().simple(&line);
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
    e.out().simple(&answer.map_err(|error| Error::new(error.to_string()))?);
    Ok(())
}

/// REPLICAOF NO ONE FORCE [PREVIEW | ANYWAY]. `word` is the last of those.
pub fn force(services: &mut Services, e: &mut Engine, word: Option<&[u8]>) -> Result {
    let refused = |error: quorum::CommandError| Error::new(format!("ERR {error}"));
    if word.is_some_and(|word| word.eq_ignore_ascii_case(b"preview")) {
        let sightings = services.membership.preview_force().map_err(refused)?;
        let report = services.membership.quorum_report(crate::dispatch::membership::now(e));
        let data = Finding::Data { epoch: report.epoch, offset: services.membership.offset() };
        e.out().array(1 + sightings.len());
        e.out().bulk(format!("this server {}", if report.can_stand { data } else { Finding::NoData }).as_bytes());
        for Sighting { address: (host, port), finding } in sightings {
            e.out().bulk(format!("{host}:{port} {finding}").as_bytes());
        }
        return Ok(());
    }
    let (force, suffix) = if word.is_some() { (Force::Anyway, " ANYWAY") } else { (Force::IfAllAnswer, "") };
    services.membership.change(e, |member, now| member.force(now, force)).map_err(refused)?;
    log!(Warning, "REPLICAOF NO ONE FORCE{suffix} (user request from '{}')", e.client().addr);
    e.out().ok();
    Ok(())
}
